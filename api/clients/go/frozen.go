// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"net/http"
	"time"
)

const (
	watchAfter   = 850 * time.Millisecond // an attempt waits this long before any node is asked
	watchTick    = 300 * time.Millisecond // between two looks at such an attempt
	answerTime   = 500 * time.Millisecond // a node that works replies to something in this time
	questionTime = 2 * time.Second        // the timeout of a question
)

// A watch finds out whether the node at which an attempt waits is frozen or cut off.
//
// Silence alone proves nothing, because requests can wait in a queue of the client. Another node must answer, and name
// another leader. Even then the attempt goes on if its node does so too, because it then forwards the request.
type watch struct {
	route      route
	node, home int
	id         uint64 // of the node
	cluster    string // of the home
	begunAt    time.Time
}

type inquiryKey struct{ node, slot int }

// An inquiry has the questions about one slot while attempts wait at one node, and the last answers. The attempts share
// it, under the lock of leaders.
type inquiry struct {
	node             int
	begunAt, askedAt time.Time
	turn             int
	own, other       opinion
}

// An opinion is the answer of a node to the question who leads.
type opinion struct {
	leader  uint64
	askedAt time.Time
}

// isReplaced returns true as soon as the attempt must be given up, and false when the context ends.
func (c *Client) isReplaced(ctx context.Context, w *watch) bool {
	for ctx.Err() == nil {
		isReplaced, q, nodes := c.leaders.look(w)
		if isReplaced {
			return true
		}
		c.ask(nodes, w.route, q)
		select {
		case <-ctx.Done():
		case <-time.After(watchTick):
		}
	}
	return false
}

// look also returns whom to ask: the attempt's node and the next other one, or none if another attempt has just asked.
func (l *leaders) look(w *watch) (isReplaced bool, q *inquiry, nodes []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, key := time.Now(), inquiryKey{w.node, l.slotOf(w.route)}
	if q = l.inquiries[key]; q == nil || q.askedAt.Before(w.begunAt) {
		q = &inquiry{node: w.node, begunAt: now}
		l.inquiries[key] = q
	}

	namesAnother := func(o opinion) bool { return o.leader != 0 && o.leader != w.id }
	switch {
	case q.other.askedAt.Before(w.begunAt) || !namesAnother(q.other):
	case !q.own.askedAt.Before(q.other.askedAt):
		isReplaced = !namesAnother(q.own) // it is cut off
	default: // it is frozen
		isReplaced = min(now.Sub(l.nodes[w.node].repliedAt), now.Sub(q.begunAt)) >= answerTime
	}
	if isReplaced || now.Sub(q.askedAt) < watchTick*9/10 {
		return isReplaced, q, nil
	}

	var others []int
	for step := range l.nodes {
		if node := (w.home + step) % len(l.nodes); node != w.node {
			others = append(others, node)
		}
	}
	nodes = []int{w.node, others[q.turn%len(others)]}
	q.askedAt = now
	q.turn++
	return false, q, nodes
}

// ask asks the nodes who they are, and who leads the channel. No call waits for the answers. q may be nil.
func (c *Client) ask(nodes []int, r route, q *inquiry) {
	if len(nodes) == 0 {
		return
	}
	askedAt := time.Now()
	for _, node := range nodes {
		go func() {
			ctx, cancel := context.WithTimeout(c.life, questionTime)
			defer cancel()
			// A failure shows as the lack of an answer.
			question, err := c.newRequest(ctx, node, &request{method: http.MethodOptions, path: r.path}, nil)
			if err != nil {
				return
			}
			if reply, err := c.transport.RoundTrip(question); err == nil {
				reply.Body.Close()
				c.leaders.answered(node, reply, q, askedAt)
			}
		}()
	}
}

func (l *leaders) answered(node int, reply *http.Response, q *inquiry, askedAt time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.identify(node, reply) || q == nil {
		return
	}
	if l.nodes[q.node].cluster != "" && !l.inOneCluster(node, q.node) { // q.node may never have replied
		return
	}
	last := &q.other
	if node == q.node {
		last = &q.own
	}
	if askedAt.After(last.askedAt) {
		*last = opinion{numberIn(reply.Header, "Lethe-Leader"), askedAt}
	}
}
