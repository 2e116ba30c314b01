// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

const (
	firstPause = 50 * time.Millisecond
	maxPause   = 2 * time.Second
)

// An effect is what the attempts of a call must know about its write. A read has none.
type effect struct {
	retryKey       string
	isSingle       bool // it must not be repeated after an attempt that may have been applied
	isHarmlessLate bool // an attempt changes nothing if it is applied after its retry and later writes
	// The node looks for the retry key before it checks a condition. So a conflict shows that nothing was stored.
	isConflictFinal bool
}

// A failure is that of one attempt. Another one may succeed.
type failure struct {
	problem    *Error
	isUnknown  bool // the request may have been applied
	isLasting  bool // another attempt at the same address would hardly succeed
	retryAfter time.Duration
}

func (f *failure) Error() string { return f.problem.Detail }

// attempts are those of one call: which node is next, how long to pause, and when to give up.
type attempts struct {
	client    *Client
	effect    *effect
	node      int
	isUnknown bool
	end       time.Time // of the retries; zero before the first failure
	pause     time.Duration
	hasFailed bool  // also at the node of a hint
	unusable  []int // the nodes with a lasting failure
}

func (c *Client) newAttempts(e *effect) *attempts {
	return &attempts{client: c, effect: e, node: c.leaders.begin(), pause: firstPause}
}

// progress gives a call that takes several requests its whole time for retries again.
func (a *attempts) progress() {
	a.end, a.pause, a.hasFailed, a.unusable = time.Time{}, firstPause, false, nil
}

// mayGiveUp reports whether an attempt may end before its timeout. A node that was only frozen applies it late, so a
// write must be harmless then. A retry is never given up.
func (a *attempts) mayGiveUp() bool {
	return !a.hasFailed && (a.effect == nil || a.effect.isHarmlessLate)
}

func (a *attempts) note(f *failure) {
	a.hasFailed = true
	a.isUnknown = a.isUnknown || (a.effect != nil && f.isUnknown)
}

// giveUp returns the error of a call that has got no answer.
func (a *attempts) giveUp(problem *Error) *Error {
	if !a.isUnknown {
		return problem.as(ErrUnavailable)
	}
	err := problem.as(ErrOutcomeUnknown)
	err.RetryKey = a.effect.retryKey
	return err
}

// refused returns the error for a refusal, which mostly says nothing about an earlier attempt whose reply was lost.
func (a *attempts) refused(problem *Error) *Error {
	// Each attempt of a request gets the same one of these.
	malformed := []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType}
	err := problem.refusal()
	isMalformed := err.Code != "http_error" && slices.Contains(malformed, err.Status)
	if !a.isUnknown || isMalformed || (a.effect.isConflictFinal && err.Is(ErrConflict)) {
		return err
	}
	return a.giveUp(problem)
}

// failed pauses before the next attempt, or returns the error of the call.
func (a *attempts) failed(ctx context.Context, f *failure) error {
	c, server := a.client, a.client.servers[a.node]
	if f.isLasting && !slices.Contains(a.unusable, a.node) {
		a.unusable = append(a.unusable, a.node)
	}
	a.node = c.leaders.leave(a.node)
	a.note(f)
	if a.end.IsZero() {
		a.end = time.Now().Add(c.retryFor)
	}
	pause := max(f.retryAfter, a.pause/2+rand.N(a.pause/2))
	a.pause = min(2*a.pause, maxPause)
	if pause >= time.Until(a.end) || len(a.unusable) == len(c.servers) || (a.isUnknown && a.effect.isSingle) {
		return a.giveUp(f.problem)
	}

	c.logger.InfoContext(ctx, "lethe: retrying", "pause", pause, "code", f.problem.Code, "server", server)
	if err := sleep(ctx, pause); err != nil {
		problem := problemOf(err)
		problem.Detail += ", after " + f.problem.Code + ": " + f.problem.Detail
		return a.giveUp(problem)
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ended(ctx)
	case <-time.After(d):
		return nil
	}
}

// call makes attempts until one has taken its reply.
func (a *attempts) call(ctx context.Context, r *request) error {
	c := a.client
	body, err := r.content()
	if err != nil {
		return err
	}
	if len(c.servers) > 1 {
		r.route = routeOf(r.path)
	}

	node, w := a.firstNode(r)
	for {
		if err := a.interrupted(ctx); err != nil {
			return err
		}
		begun := time.Now()
		err := a.attempt(ctx, node, r, body, w)
		f, ok := errors.AsType[*failure](err)
		if !ok {
			return err
		}
		a.note(f)
		if ctx.Err() != nil {
			c.leaders.abandoned(node, begun.Add(max(r.wait, 0)))
			return a.giveUp(ended(ctx))
		}

		c.leaders.failed(node, f.problem.Code, time.Since(begun))
		if node != a.node { // a hint must not use up the time for retries, or move the home node
			c.logger.InfoContext(ctx, "lethe: retrying", "code", f.problem.Code, "server", c.servers[node])
		} else if err := a.failed(ctx, f); err != nil {
			return err
		}
		if r.retryBody != nil {
			r.body = r.retryBody
			if body, err = r.content(); err != nil {
				return err
			}
		}
		node, w = a.node, nil
	}
}

func (a *attempts) interrupted(ctx context.Context) error {
	for _, one := range [...]context.Context{ctx, a.client.life} {
		if one.Err() != nil {
			return a.giveUp(ended(one))
		}
	}
	return nil
}

// firstNode follows a hint only with an attempt that is watched. A request that may wait is not watched, because the
// watch would ask about its leader all the time.
func (a *attempts) firstNode(r *request) (int, *watch) {
	c := a.client
	if r.route.path == "" || r.wait > 0 || r.silence > 0 || !a.mayGiveUp() {
		return a.node, nil
	}
	w, unknown := c.leaders.choose(r.route, a.node)
	c.ask(unknown, r.route, nil)
	if w.node == a.node && c.retryFor <= firstPause { // no retry would follow
		return a.node, nil
	}
	return w.node, w
}
