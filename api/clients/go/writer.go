// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	piecePause      = 100 * time.Millisecond // text that comes faster shares a piece
	lookPause       = time.Second            // between two looks at the channel while the source is silent
	editPause       = 500 * time.Millisecond // between two edits. Each has the whole text, so a long text adds
	editPauseOfByte = 20 * time.Microsecond  // this much for each byte
)

// finished ends a writer because someone else has stored the answer.
type finished struct{ sent Sent }

func (*finished) Error() string { return "the answer is stored" }

func duplicateOf(m Message) Sent {
	return Sent{Seq: m.Seq, ID: m.ID, ClientMsgNo: m.ClientMsgNo, Timestamp: m.Timestamp, Duplicate: true}
}

func answerDeleted() error {
	detail := "the question or a piece of the answer was deleted, so the answer is not stored"
	return &Error{kind: ErrConflict, Code: "answer_deleted", Detail: detail}
}

// A writer makes the requests of a streamed answer.
type writer struct {
	*draft
	ttl    time.Duration
	text   answerText
	prefix string // of the keys of its pieces
	sends  int

	etag      string  // of the last state of the channel in which the answer could go on
	seqs      []int64 // of the pieces that make up the text
	version   int64   // of the first of them
	renewedAt time.Time
	isCounted bool // retention limits the number or the size of the channel's messages
}

// look fails unless the answer may go on. It returns the message of a send with the key whose reply was lost, or nil.
//
// The ETag is read first. So a send with it succeeds only if all that was checked here still holds.
func (w *writer) look(ctx context.Context, key string) (*Message, error) {
	state, err := w.client.Channel(ctx, w.Channel)
	switch {
	case err != nil:
		return nil, err
	case state.ETag == "":
		return nil, invalid("a streamed answer needs the header ETag, which a proxy hides")
	case state.ETag == w.etag:
		return nil, nil
	}

	if _, err := w.update(ctx, 0); err != nil {
		return nil, err
	}
	if message, found := w.find(key); found && key != "" {
		return &message, nil
	}
	if message, found := w.find(w.ClientMsgNo); found {
		return nil, &finished{duplicateOf(message)}
	}

	pieces := w.pieces()
	areOurs := slices.EqualFunc(pieces, w.seqs, func(one draftMessage, seq int64) bool { return one.Seq == seq })
	if !w.hasQuestion() || (len(w.seqs) > 0 && !areOurs) {
		return nil, answerDeleted()
	}
	if len(w.seqs) == 0 && len(pieces) > 0 {
		if isFresh, err := w.isFresh(ctx, pieces[0].Message); err != nil {
			return nil, err
		} else if isFresh {
			const detail = "another call is writing this answer"
			return nil, &Error{kind: ErrConflict, Code: "answer_in_progress", Detail: detail}
		}
	}
	w.etag = state.ETag
	return nil, nil
}

// written is the reply to a send or to an edit.
type written struct {
	wireSent
	Version int64 `json:"version"`
	etag    string
}

// write sends a message with the key, or else makes an edit. Each attempt follows a look, because even a request that
// is refused leaves its text on the disks for a day.
func (w *writer) write(ctx context.Context, r *request, key string) (_ Sent, version int64, _ error) {
	a, end := w.client.newAttempts(sendEffect(key)), time.Now().Add(w.client.retryFor)
	a.isChecked = true
	convert := func(reply *written, header http.Header) (written, bool) {
		if key != "" {
			reply.etag = etagIn(header)
		}
		return *reply, reply.Seq > 0
	}
	for {
		stored, err := w.look(ctx, key)
		if problem, ok := errors.AsType[*Error](err); ok && a.isUnknown && !problem.Is(ErrConflict) {
			return Sent{}, 0, a.giveUp(problem)
		} else if err != nil {
			return Sent{}, 0, err
		} else if stored != nil {
			return duplicateOf(*stored), 1, nil
		}

		if key != "" {
			r.header = http.Header{"If-Match": {w.etag}}
		}
		reply, err := a.fetch(ctx, r, plainDecoding, convert)
		switch code := problemOf(err).Code; {
		case err == errCheckAgain:
		case code == "seq_mismatch" && time.Now().Before(end):
		case code == "seq_mismatch":
			return Sent{}, 0, unavailable("busy", "the channel changes too fast for an answer")
		case code == "client_msg_no_reused": // someone else may just have stored the answer
			if _, other := w.look(ctx, ""); other != nil {
				err = other
			}
			return Sent{}, 0, err
		case err != nil:
			return Sent{}, 0, err
		case reply.IsDeleted:
			return Sent{}, 0, alreadyDeleted()
		default:
			w.etag = reply.etag
			return reply.sent(), reply.Version, nil
		}
	}
}

func (w *writer) send(ctx context.Context, payload Payload, key string, ttl time.Duration) (Sent, error) {
	body, err := NewMessage{FromUID: w.FromUID, Payload: payload, TTL: ttl}.wire(key)
	if err != nil {
		return Sent{}, err
	}
	sent, _, err := w.write(ctx, post(w.path+"/messages", &body), key)
	return sent, err
}

// delete leaves the pieces that a legal hold or the token does not let it delete to their TTL.
func (w *writer) delete(ctx context.Context, seqs []int64, isErasure bool) error {
	if len(seqs) == 0 {
		return nil
	}
	_, err := w.client.Delete(ctx, w.Channel, seqs, &DeleteOptions{Erase: isErasure})
	if errors.Is(err, ErrHeld) || errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

func (w *writer) piece(number int, text string) Payload {
	return JSON(piece{&w.ClientMsgNo, &w.QuestionSeq, &number, &text})
}

func (w *writer) sendPiece(ctx context.Context, number int, text string) error {
	w.sends++
	sent, err := w.send(ctx, w.piece(number, text), fmt.Sprint(w.prefix, w.sends), w.ttl)
	if err == nil {
		w.seqs = append(w.seqs[:number:number], sent.Seq)
	}
	return err
}

// renew replaces all pieces with one that has the whole text, before they expire.
func (w *writer) renew(ctx context.Context, text string) error {
	retention, err := w.client.Retention(ctx, w.Channel)
	if err != nil {
		return err
	}
	w.isCounted = retention.InForce.MaxMessages > 0 || retention.InForce.MaxBytes > 0
	earlier := w.seqs
	w.renewedAt, w.version = time.Now(), 1
	if err := w.sendPiece(ctx, 0, text); err != nil {
		return err
	}
	return w.delete(ctx, earlier, false)
}

// extend lets a single piece grow where retention counts messages, because each piece would push one of them out.
func (w *writer) extend(ctx context.Context, text, added string) error {
	if w.isCounted && len(w.seqs) == 1 {
		r, err := editRequest(w.Channel, w.seqs[0], w.version, w.piece(0, text), nil)
		if err == nil {
			_, w.version, err = w.write(ctx, r, "")
		}
		if errors.Is(err, ErrNotFound) {
			return answerDeleted()
		}
		if !errors.Is(err, ErrHeld) { // a hold suspends retention too
			return err
		}
	}
	return w.sendPiece(ctx, len(w.seqs), added)
}

// writePieces returns the payload of the finished answer. It fails if the source or the caller's context ends without.
func (w *writer) writePieces(caller, ctx context.Context, final <-chan Payload) (Payload, error) {
	length, activeAt := 0, time.Now()
	for {
		pause := piecePause
		if w.isCounted {
			pause = editPause + time.Duration(length)*editPauseOfByte
		}
		untilRenewal := time.Until(w.renewedAt.Add(w.ttl / 3))
		select {
		case payload, isWhole := <-final:
			if isWhole {
				return payload, nil
			}
			return Payload{}, errStopped
		case <-caller.Done():
			return Payload{}, errStopped
		case <-time.After(min(pause, untilRenewal)):
		}

		var err error
		text := w.text.String()
		switch {
		case untilRenewal <= pause:
			err = w.renew(ctx, text)
		case len(text) > length:
			err = w.extend(ctx, text, text[length:])
		case time.Since(activeAt) >= lookPause:
			_, err = w.look(ctx, "")
		default:
			continue
		}
		if err != nil {
			return Payload{}, err
		}
		length, activeAt = len(text), time.Now()
	}
}

var errStopped = errors.New("the source of the answer has failed")

// complete writes the pieces and then the answer. Its requests have ctx, which outlasts the caller's context.
func (w *writer) complete(caller, ctx context.Context, final <-chan Payload) (Sent, error) {
	payload, err := w.writePieces(caller, ctx, final)
	if err != nil {
		if err = w.abandon(ctx, err); err == errStopped && caller.Err() != nil {
			err = ended(caller)
		}
		return Sent{}, err
	}
	sent, err := w.send(ctx, payload, w.ClientMsgNo, 0)
	if isDeleted := w.end(ctx, sent.Seq); isDeleted {
		return Sent{}, answerDeleted()
	}
	return sent, err
}

// abandon takes the error of a step that writes pieces. No answer is stored after it, and the pieces are deleted.
func (w *writer) abandon(ctx context.Context, err error) error {
	if errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOutcomeUnknown) { // a request to delete them would fail too
		problem := problemOf(err).as(ErrUnavailable)
		problem.RetryKey = ""
		return problem
	}
	w.end(ctx, 0)
	return err
}

// end reports whether the stored answer had to be deleted too. A failure must not hide the outcome of the answer.
func (w *writer) end(ctx context.Context, storedSeq int64) (isDeleted bool) {
	if err := w.cleanUp(ctx, storedSeq); err != nil {
		w.client.logger.InfoContext(ctx, "lethe: pieces are left to expire", "code", problemOf(err).Code)
		return false
	}
	return storedSeq != 0 && !w.hasQuestion()
}

// cleanUp deletes what this call has written and must not stay.
//
// A delete selects its messages a moment before it removes them, and so misses what we send in between. Only messages
// that exist are deleted, because the request would write the name of a forgotten channel to disk.
func (w *writer) cleanUp(ctx context.Context, storedSeq int64) (err error) {
	if _, err := w.update(ctx, 0); err != nil {
		return err
	}
	var ours []int64
	for seq, one := range w.messages {
		if strings.HasPrefix(one.ClientMsgNo, w.prefix) || (seq == storedSeq && !w.hasQuestion()) {
			ours = append(ours, seq)
		}
	}
	isErasure := false
	if len(ours) > 0 && !w.hasQuestion() {
		if isErasure, err = w.wasErased(ctx); err != nil {
			return err
		}
	}
	return w.delete(ctx, ours, isErasure)
}

// wasErased reports whether an erasure has removed the question.
func (w *writer) wasErased(ctx context.Context) (bool, error) {
	since := query("").with("since", fmt.Sprintf("-%dms", w.ttl.Milliseconds()))
	hasQuestion := func(r SeqRange) bool { return r.Contains(w.QuestionSeq) }
	for record, err := range w.client.deleteRecords(w.path+"/deletes", since, DeletesOptions{}).All(ctx) {
		if err != nil || (record.Erase && slices.ContainsFunc(record.Ranges, hasQuestion)) {
			return err == nil, err
		}
	}
	return false, nil
}
