// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"time"
)

// An Answer names a streamed answer, for its writer and for its readers.
type Answer struct {
	Channel     string
	QuestionSeq int64  // of the message that it answers
	FromUID     string // who answers
	// ClientMsgNo is that of its message, by default "answer-SEQ". Set it for a second answer to one question.
	ClientMsgNo string
}

// A foundAnswer is what the server says of an answer.
type foundAnswer struct {
	Wire        *wireMessage `json:"message"`
	HasQuestion bool         `json:"has_question"`
	Position    string       `json:"position"`
	message     Message      // zero if there is none
}

func (a Answer) path() (string, error) {
	if a.FromUID == "" || a.QuestionSeq < 1 {
		return "", invalid("an answer must have a FromUID, and a QuestionSeq of at least 1")
	}
	return channelPath(a.Channel, "/messages")
}

func (c *Client) findAnswer(ctx context.Context, a Answer) (foundAnswer, error) {
	path, err := a.path()
	if err != nil {
		return foundAnswer{}, err
	}
	q := query("").withNumber("question_seq", a.QuestionSeq).with("from_uid", a.FromUID)
	r := get(path+":answer", q.with("client_msg_no", a.ClientMsgNo))
	return c.newAttempts(nil).fetch(ctx, r, plainDecoding, func(f *foundAnswer, _ http.Header) (foundAnswer, bool) {
		var err error
		if f.Wire != nil {
			f.message, err = f.Wire.message(a.Channel)
		}
		return *f, err == nil && f.Position != ""
	})
}

// AnswerOptions are those of [Client.StreamAnswer].
type AnswerOptions struct {
	// Payload makes the final payload from the whole text. The default is Text.
	Payload func(text string) Payload
	// TTL is the time after which the answer of a writer that has died is deleted: whole seconds, up to an hour. The
	// default is a minute.
	TTL       time.Duration
	Timestamp time.Time // as in SendOptions
}

// An AnswerSource returns the pieces of an answer that has just begun. Its context ends with the answer, also if that
// is stopped or deleted: make the request to the model with it.
type AnswerSource func(ctx context.Context, begun Sent) iter.Seq2[string, error]

// StreamAnswer writes an answer: one message that is open, and grows with the pieces of a text, until they end. A
// character may be split between two pieces. An answer that is stored already, or is stopped, is a Duplicate.
//
// If the pieces end with an error, StreamAnswer returns that unchanged. The answer is deleted then, and also when the
// context ends before them, which takes up to five more seconds. It fails with [ErrConflict] if the question or the
// answer is deleted meanwhile, or if another call is writing this answer.
//
// Another goroutine ranges over the pieces. If the answer ends before them, the call does not wait for it.
func (c *Client) StreamAnswer(
	ctx context.Context, answer Answer, pieces iter.Seq2[string, error], options *AnswerOptions,
) (Sent, error) {
	source := func(context.Context, Sent) iter.Seq2[string, error] { return pieces }
	return c.StreamAnswerFrom(ctx, answer, source, options)
}

// StreamAnswerFrom is [Client.StreamAnswer] with a source that learns of the begin and the end of the answer.
func (c *Client) StreamAnswerFrom(
	caller context.Context, answer Answer, source AnswerSource, options *AnswerOptions,
) (Sent, error) {
	c.writers.RLock()
	defer c.writers.RUnlock()
	ctx, stop := c.untilClosed(caller)
	defer stop()

	// These requests outlast the context and Close, so that one on its way gets its reply, and the writer cleans up.
	work, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { time.AfterFunc(answerGrace, func() { cancel(ended(ctx).cause) }) })()
	lasting := *c
	lasting.life = work

	path, err := answer.path()
	w := &writer{client: &lasting, path: path, AnswerOptions: orZero(options), ends: []context.Context{caller, c.life}}
	if err := cmp.Or(err, w.interrupted()); err != nil {
		return Sent{}, err
	}
	w.TTL = cmp.Or(w.TTL, time.Minute)
	return w.run(ctx, work, answer, source)
}

// StopAnswer ends a [Client.StreamAnswer], in any process, and returns the answer with its text so far. An answer that
// has ended stays as it is. It fails with [ErrNotFound] if the answer has not begun, or was deleted.
func (c *Client) StopAnswer(ctx context.Context, answer Answer) (Message, error) {
	found, err := c.findAnswer(ctx, answer)
	if path, _ := answer.path(); found.message.State == StateOpen {
		_, err = c.grow(ctx, path, found.message.Seq, ":close", &wireAppend{State: StateStopped})
		if found.message = (Message{}); err == nil || problemOf(err).Code == "message_closed" {
			found, err = c.findAnswer(ctx, answer)
		}
	}
	if err == nil && found.message.Seq == 0 {
		err = &Error{kind: ErrNotFound, Code: "not_found", Detail: "the answer has not begun, or was deleted"}
	}
	return found.message, err
}
