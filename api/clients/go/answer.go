// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	maxAnswerBytes = 1 << 20
	answerGrace    = 5 * time.Second // for which a writer may clean up after its context has ended
)

// AnswerOptions are those of [Client.StreamAnswer].
type AnswerOptions struct {
	// Payload makes the payload of the finished message from the whole text. The default is Text.
	Payload func(text string) Payload
	// TTL is the time after which the pieces of a writer that has died expire: whole seconds, from 3 to 3,600. The
	// default is a minute.
	TTL time.Duration
}

// StreamAnswer shows the pieces of a text to [Client.FollowAnswer] as they come, and then stores the text as one
// message. A character may be split between two pieces. If the answer is stored already, it is returned as a Duplicate.
//
// If the pieces end with an error, StreamAnswer returns that unchanged. Nothing is stored then, or when the context
// ends before them: the call takes up to five more seconds to delete what it has written. It fails with [ErrConflict]
// if the question or a piece is deleted meanwhile, or if another call is writing this answer.
//
// It ranges over the pieces in the caller's goroutine, so they must end with the context too.
func (c *Client) StreamAnswer(
	ctx context.Context, answer Answer, pieces iter.Seq2[string, error], options *AnswerOptions,
) (Sent, error) {
	o := orZero(options)
	d, err := c.newDraft(answer)
	ttl := cmp.Or(o.TTL, time.Minute)
	switch {
	case err != nil:
		return Sent{}, err
	case ttl < 3*time.Second || ttl > time.Hour || ttl%time.Second != 0:
		return Sent{}, invalid("TTL must be whole seconds, from 3 to 3,600")
	case ctx.Err() != nil:
		return Sent{}, ended(ctx)
	}
	if o.Payload == nil {
		o.Payload = Text
	}

	w := &writer{draft: d, ttl: ttl, prefix: piecePrefix + newKey() + "-"}
	sent, err := w.run(ctx, pieces, o.Payload)
	if other, ok := errors.AsType[*finished](err); ok {
		return other.sent, nil
	}
	return sent, err
}

// run only collects the text. Another goroutine writes it, and so goes on while the source is silent.
func (w *writer) run(
	caller context.Context, pieces iter.Seq2[string, error], payload func(string) Payload,
) (Sent, error) {
	ctx, stop := w.client.untilClosed(caller)
	defer stop()
	work, cancel := withGrace(ctx)
	defer cancel()
	release, err := w.begin(work)
	if err != nil {
		return Sent{}, err
	}

	var sent Sent
	var failure error
	final, done := make(chan Payload, 1), make(chan struct{})
	go func() {
		defer release()
		defer close(done)
		sent, failure = w.complete(ctx, work, final)
	}()
	finish := sync.OnceFunc(func() {
		close(final)
		<-done
	})
	defer finish() // also after a panic of the source

	isWhole, err := w.text.collect(pieces, done)
	if caller.Err() != nil {
		<-ctx.Done() // a derived context ends a moment later
	}
	if isWhole && ctx.Err() == nil { // a source may end silently with the context
		final <- payload(w.text.String())
	}
	finish()
	if err != nil {
		return Sent{}, err
	}
	return sent, failure
}

// begin writes the first piece. Close then waits for release, and the writer's requests go on until work ends.
func (w *writer) begin(work context.Context) (release func(), err error) {
	c := w.client
	c.writers.RLock()
	defer func() {
		if release == nil {
			c.writers.RUnlock()
		}
	}()
	if c.life.Err() != nil {
		return nil, ended(c.life)
	}
	lasting := *c
	lasting.life = work
	w.client = &lasting
	if err := w.renew(work, ""); err != nil {
		return nil, w.abandon(work, err)
	}
	return c.writers.RUnlock, nil
}

// withGrace returns a context that ends later, so that a request on its way gets its reply, and the writer cleans up.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	work, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-time.After(answerGrace):
			cancel(ended(ctx).cause)
		case <-work.Done():
		}
	})
	return work, func() {
		stop()
		cancel(nil)
	}
}

// An answerText is the text so far, which one goroutine extends and another reads.
type answerText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (t *answerText) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

// add turns what is not UTF-8 into U+FFFD.
func (t *answerText) add(text string) error {
	text = strings.ToValidUTF8(text, "\ufffd")
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.text.Len()+len(text) > maxAnswerBytes {
		return &Error{kind: ErrInvalid, Code: "too_large", Detail: "the answer has more than 1 MiB"}
	}
	t.text.WriteString(text)
	return nil
}

// collect takes pieces until they end, or until nothing more can be written.
func (t *answerText) collect(pieces iter.Seq2[string, error], done <-chan struct{}) (isWhole bool, _ error) {
	var rest string // the start of a character
	for piece, err := range pieces {
		select {
		case <-done:
			return false, err
		default:
		}
		if err != nil {
			return false, err
		}
		piece, rest = cutPartialRune(rest + piece)
		if err := t.add(piece); err != nil {
			return false, err
		}
	}
	err := t.add(rest)
	return err == nil, err
}

func cutPartialRune(text string) (whole, rest string) {
	for at := len(text) - 1; at >= max(len(text)-utf8.UTFMax+1, 0); at-- {
		if !utf8.FullRuneInString(text[at:]) {
			return text[:at], text[at:]
		}
	}
	return text, ""
}
