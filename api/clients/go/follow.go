// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"strings"
	"time"
)

// An AnswerEventKind says what an [AnswerEvent] is.
type AnswerEventKind string

// The kinds of events of an answer. The last event is AnswerDone or AnswerGone.
const (
	AnswerText AnswerEventKind = "text"
	AnswerDone AnswerEventKind = "done"
	AnswerGone AnswerEventKind = "gone" // the answer was deleted, or has no writer: drop its text
)

// An AnswerEvent is one of [Client.FollowAnswer].
//
// With AnswerDone, Text is that of the stored message. If its payload is not text, Text stays as in the event before,
// and only Message has the whole answer.
type AnswerEvent struct {
	Kind    AnswerEventKind `json:"event"`
	Text    string          `json:"text"`             // all of it so far
	Added   string          `json:"added"`            // its end, which is new since the last event
	Message Message         `json:"message,omitzero"` // of AnswerDone
}

// FollowOptions are those of [Client.FollowAnswer].
type FollowOptions struct {
	// Wait is the time after which an answer that has not begun is gone. The default is 15 seconds. If it is negative,
	// the stream looks once.
	Wait time.Duration
	// Heartbeat is the quiet time after which the text comes again. The default is 15 seconds.
	Heartbeat time.Duration
}

// FollowAnswer has the text so far of a [Client.StreamAnswer], whenever it grows. The writer can be any client.
func (c *Client) FollowAnswer(answer Answer, options *FollowOptions) *Stream[AnswerEvent] {
	o := orZero(options)
	d, badAnswer := c.newDraft(answer)
	heartbeat, badHeartbeat := heartbeatOf(o.Heartbeat)
	if err := cmp.Or(badAnswer, badHeartbeat); err != nil {
		return refusedStream[AnswerEvent](err)
	}
	f := &follower{draft: d}
	beginsBy := time.Now().Add(cmp.Or(o.Wait, 15*time.Second))

	s := &Stream[AnswerEvent]{}
	s.read = func(ctx context.Context) ([]AnswerEvent, error) {
		ctx, cancel := c.untilClosed(ctx)
		defer cancel()
		end := beginsBy
		if f.hasBegun {
			end = time.Now().Add(heartbeat)
		}
		event, err := f.await(ctx, end)
		if err != nil {
			return nil, err
		}
		s.isDone = event.Kind != AnswerText
		return []AnswerEvent{*event}, nil
	}
	return s
}

type follower struct {
	*draft
	hasBegun bool
	text     string // what the caller has
}

func (f *follower) await(ctx context.Context, end time.Time) (*AnswerEvent, error) {
	for {
		hasChanged, err := f.update(ctx, time.Until(end))
		if err != nil {
			return nil, err
		}
		if event, err := f.event(ctx, time.Until(end) <= 0); event != nil || err != nil {
			return event, err
		}
		if !hasChanged {
			if err := sleep(ctx, min(time.Until(end), quietPause)); err != nil {
				return nil, err
			}
		}
	}
}

// event returns nil if there is nothing to say yet.
func (f *follower) event(ctx context.Context, isDue bool) (_ *AnswerEvent, err error) {
	if message, found := f.find(f.ClientMsgNo); found {
		done := &AnswerEvent{Kind: AnswerDone, Text: f.text, Message: message}
		if message.Payload.Encoding() == EncodingText {
			done.Text = message.Payload.String()
		}
		if added, hasGrown := strings.CutPrefix(done.Text, f.text); hasGrown {
			done.Added = added
		}
		return done, nil
	}
	gone := &AnswerEvent{Kind: AnswerGone}
	if !f.hasQuestion() {
		return gone, nil
	}

	pieces := f.pieces()
	isAlive := len(pieces) > 0
	if isAlive && (!f.hasBegun || isDue) {
		if isAlive, err = f.isFresh(ctx, pieces[0].Message); err != nil {
			return nil, err
		}
	}
	parts, _ := convertAll(pieces, func(one draftMessage) string { return *one.piece.Text })
	text := strings.Join(parts, "")
	added, hasGrown := strings.CutPrefix(text, f.text) // if not, someone has deleted a piece
	switch {
	case !isAlive && !f.hasBegun && !isDue:
		return nil, nil
	case !isAlive || !hasGrown:
		return gone, nil
	case f.hasBegun && added == "" && !isDue:
		return nil, nil
	}
	f.hasBegun, f.text = true, text
	return &AnswerEvent{Kind: AnswerText, Text: text, Added: added}, nil
}
