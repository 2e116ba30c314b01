// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	firstAppendPause = 100 * time.Millisecond // each reply names the next pause
	renewPause       = time.Second            // between appends while the source is silent. Their refusal brings a stop
	answerGrace      = 5 * time.Second        // for which a writer may clean up after its context has ended
)

// wireAppend is the body of an append or a close.
type wireAppend struct {
	Offset *int    `json:"offset,omitzero"`
	Text   *string `json:"text,omitzero"`
	State  State   `json:"state,omitzero"`
	*wirePayload
}

func (c *Client) grow(ctx context.Context, path string, seq int64, verb string, body any) (time.Duration, error) {
	type appended struct {
		Seq   int64 `json:"message_seq"`
		Pause int64 `json:"pause_ms"`
	}
	r := post(fmt.Sprint(path, "/", seq, verb), body)
	reply, err := c.fetch(ctx, r, sendEffect(""), func(a *appended) bool { return a.Seq > 0 })
	return time.Duration(reply.Pause) * time.Millisecond, certain(err)
}

// certain takes an error about what is deleted. It does not matter then whether an earlier attempt was applied.
func certain(err error) error {
	if problem := problemOf(err); problem.Code == "seq_deleted" || problem.Code == "seq_not_found" {
		return problem.refusal()
	}
	return err
}

// A writer makes the requests of a streamed answer.
type writer struct {
	AnswerOptions
	client *Client
	path   string
	ends   []context.Context // of the caller and the client. A derived context would end a moment later
	text   answerText
	sent   Sent
	offset int  // the bytes that are confirmed
	isOurs bool // the message is open, and no other call writes it
}

func (w *writer) interrupted() error {
	for _, ctx := range w.ends {
		if ctx.Err() != nil {
			return ended(ctx)
		}
	}
	return nil
}

// begin returns a Duplicate if the answer is stored already.
func (w *writer) begin(work context.Context, answer Answer) (Sent, error) {
	body, _ := NewMessage{FromUID: answer.FromUID, Payload: Text(""), Timestamp: w.Timestamp}.wire(answer.ClientMsgNo)
	lease, err := durationText("TTL", w.TTL)
	if err != nil {
		return Sent{}, err
	}
	body.State, body.QuestionSeq, body.Lease = StateOpen, answer.QuestionSeq, lease
	retry := body
	retry.Resume = true
	r := &request{method: http.MethodPost, path: w.path + ":answer", body: &body, retryBody: &retry}
	convert := func(reply *wireSent, _ http.Header) (Sent, bool) { return reply.sent(), reply.Seq > 0 }
	sent, err := w.client.newAttempts(sendEffect("")).fetch(work, r, plainDecoding, convert)
	if sent.IsDeleted {
		return Sent{}, alreadyDeleted()
	}
	return sent, notStored(answerError(certain(err)))
}

func answerError(err error) error {
	switch problem := problemOf(err); {
	case problem.Code == "seq_deleted" || problem.Code == "seq_not_found" || problem.State == StateAbandoned:
		detail := "the question or the answer was deleted, so the answer is not stored"
		return &Error{kind: ErrConflict, Code: "answer_deleted", Detail: detail}
	case problem.Code == "offset_mismatch" || problem.Code == "message_open":
		return &Error{kind: ErrConflict, Code: "answer_in_progress", Detail: "another call is writing this answer"}
	}
	return err
}

// notStored takes the error of any request but the last. The answer is certainly not stored after it.
func notStored(err error) error {
	if errors.Is(err, ErrOutcomeUnknown) {
		return problemOf(err).as(ErrUnavailable)
	}
	return err
}

func (w *writer) write(ctx context.Context, verb string, body wireAppend) (time.Duration, error) {
	body.Offset = &w.offset
	pause, err := w.client.grow(ctx, w.path, w.sent.Seq, verb, &body)
	isOutage := errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) // a further request would fail too
	w.isOurs = !errors.Is(err, ErrConflict) && !errors.Is(err, ErrNotFound) && (!isOutage || ctx.Err() != nil)
	return pause, answerError(err)
}

// appendAll returns when the source has ended, with its error.
func (w *writer) appendAll(ctx context.Context, source AnswerSource) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result, silence := w.text.start(ctx, source, w.sent), min(renewPause, w.TTL/3)
	for pause, writtenAt := firstAppendPause, time.Now(); ; {
		select {
		case outcome := <-result:
			return outcome()
		case <-ctx.Done():
			return ended(ctx)
		case <-time.After(min(pause, silence)):
		}
		if added := w.text.String()[w.offset:]; added != "" || time.Since(writtenAt)+pause >= silence {
			var err error
			writtenAt = time.Now()
			if pause, err = w.write(ctx, ":append", wireAppend{Text: &added}); err != nil {
				return notStored(err)
			}
			w.offset += len(added)
		}
	}
}

func (w *writer) complete(work context.Context) error {
	text := w.text.String()
	body := wireAppend{Text: new(text[w.offset:])}
	if w.Payload != nil {
		final, err := w.Payload(text).wire()
		if body = (wireAppend{wirePayload: &final}); err != nil {
			return err
		}
	}
	if err := w.interrupted(); err != nil { // a source may end quietly with the context
		return err
	}
	_, err := w.write(work, ":close", body)
	if errors.Is(err, ErrOutcomeUnknown) {
		problemOf(err).RetryKey = w.sent.ClientMsgNo
	}
	w.isOurs = w.isOurs && err != nil
	return err
}

func (w *writer) run(ctx, work context.Context, answer Answer, source AnswerSource) (_ Sent, err error) {
	if w.sent, err = w.begin(work, answer); err != nil || w.sent.Duplicate {
		return w.sent, err
	}
	w.isOurs = true
	defer func() { // also after a panic. Its failure must not hide the cause
		if w.isOurs {
			if _, err := w.client.grow(work, w.path, w.sent.Seq, ":close", &wireAppend{State: StateAbandoned}); err != nil {
				w.client.logger.InfoContext(work, "lethe: an answer is left to its lease", "code", problemOf(err).Code)
			}
		}
	}()

	if err = w.appendAll(ctx, source); err == nil {
		err = w.complete(work)
	}
	if w.sent.Duplicate = !w.isOurs && problemOf(err).Code == "message_closed"; err != nil && !w.sent.Duplicate {
		return Sent{}, err
	}
	return w.sent, nil
}
