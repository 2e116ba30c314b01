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
	a, badChannel := addressOf(answer.Channel)
	heartbeat, badHeartbeat := heartbeatOf(o.Heartbeat)
	if err := cmp.Or(badChannel, badHeartbeat); err != nil {
		return refusedStream[AnswerEvent](err)
	}
	f, s, end := &follower{}, &Stream[AnswerEvent]{}, time.Now().Add(cmp.Or(o.Wait, 15*time.Second))
	s.read = func(ctx context.Context) (_ []AnswerEvent, err error) {
		if f.known.Seq != 0 {
			end = time.Now().Add(heartbeat)
		}
		for err == nil {
			if f.tail == nil {
				if f.foundAnswer, err = c.findAnswer(ctx, answer); err != nil {
					break
				}
				f.tail = &tail{client: c, address: a, place: tailPlace{position: f.Position}}
			}
			if event := f.event(time.Until(end) <= 0); event.Kind != "" {
				s.isDone = event.Kind != AnswerText
				return []AnswerEvent{event}, nil
			}
			err = f.update(ctx, answer.FromUID, end)
		}
		return nil, err
	}
	return s
}

type follower struct {
	foundAnswer
	tail  *tail   // nil: the server must be asked again
	known Message // what the caller has
}

func (f *follower) update(ctx context.Context, sender string, end time.Time) error {
	f.tail.heartbeat = time.Until(end)
	events, err := f.tail.read(ctx)
	for _, event := range events {
		if event.Kind == EventEdit && event.Message.State != StateAbandoned {
			if event.Message.Seq == f.known.Seq {
				f.message = event.Message
			}
		} else if event.Kind == EventMessage {
			if f.known.Seq == 0 && event.Message.FromUID == sender {
				f.tail = nil
			}
		} else if event.Kind != EventHeartbeat {
			f.tail = nil
		}
	}
	return err
}

// event has no Kind if there is nothing to say yet.
func (f *follower) event(isDue bool) AnswerEvent {
	m, known, hasBegun := f.message, f.known.Payload.String(), f.known.Seq != 0
	event := AnswerEvent{Kind: AnswerText, Text: known}
	if m.Payload.Encoding() == EncodingText {
		event.Text = m.Payload.String()
	}
	added, hasGrown := strings.CutPrefix(event.Text, known) // if not, the cluster was restored, or it is an edit
	if hasGrown {
		event.Added = added
	}

	switch isOpen := m.State == StateOpen; {
	case !isDue && !hasBegun && m.Seq == 0 && f.HasQuestion:
		return AnswerEvent{}
	case m.Seq == 0 || (hasBegun && m.Seq != f.known.Seq) || (isOpen && !hasGrown):
		return AnswerEvent{Kind: AnswerGone}
	case !isOpen:
		event.Kind, event.Message = AnswerDone, m
	case !isDue && hasBegun && added == "":
		return AnswerEvent{}
	}
	f.known = m
	return event
}
