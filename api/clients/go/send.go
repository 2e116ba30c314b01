// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// SendOptions are those of [Client.Send]. A condition that does not hold makes it fail with [ErrConflict].
type SendOptions struct {
	ClientMsgNo string        // the retry key; by default a random one
	TTL         time.Duration // the message is deleted after this time, which must be whole seconds
	Timestamp   time.Time     // the original time of the message; not before that of the channel's last one

	ExpectedLastSeq *int64  // a condition: the last seq of the channel
	IfMatch         *string // a condition: the ETag of the channel
	UnlessEmpty     bool    // a condition: the channel has a message
}

// A NewMessage is one of a [Client.Batch]. The last four fields are optional, and as in [SendOptions].
type NewMessage struct {
	FromUID string
	Payload Payload

	ClientMsgNo     string
	TTL             time.Duration
	Timestamp       time.Time
	ExpectedLastSeq *int64
}

// BatchOptions are those of [Client.Batch], and as in [SendOptions].
type BatchOptions struct {
	ClientMsgNo string // the keys of the messages that have none are made from it
	IfMatch     *string
	UnlessEmpty bool
}

// An AddressedMessage is one of a [Client.SendMany].
type AddressedMessage struct {
	Channel string
	NewMessage
}

// SendManyOptions are those of [Client.SendMany].
type SendManyOptions struct {
	ClientMsgNo string // the keys of the messages that have none are made from it
}

// Sent says how a message was stored.
type Sent struct {
	Seq         int64     `json:"message_seq"`
	ID          uint64    `json:"message_id,string"`
	ClientMsgNo string    `json:"client_msg_no"`
	Timestamp   time.Time `json:"timestamp"`
	Duplicate   bool      `json:"duplicate"`           // an earlier attempt has stored the message
	IsDeleted   bool      `json:"is_deleted,omitzero"` // and it was deleted since; only with ErrAlreadyDeleted
}

// A SendResult is that of one message of a [Client.SendMany].
type SendResult struct {
	Sent
	Err error // why the message was refused
}

type wireNewMessage struct {
	*address
	wirePayload
	FromUID         string `json:"from_uid"`
	ClientMsgNo     string `json:"client_msg_no,omitzero"`
	TTL             string `json:"ttl,omitzero"`
	Timestamp       *int64 `json:"timestamp,omitzero"`
	ExpectedLastSeq *int64 `json:"expected_last_seq,omitzero"`

	// Of an answer:
	State       State  `json:"state,omitzero"`
	QuestionSeq int64  `json:"question_seq,omitzero"`
	Lease       string `json:"lease,omitzero"`
	Resume      bool   `json:"resume,omitzero"`
}

func (m NewMessage) wire(key string) (w wireNewMessage, err error) {
	if m.FromUID == "" {
		return w, invalid("FromUID must name a user, so that its messages can be erased")
	}
	w = wireNewMessage{FromUID: m.FromUID, ClientMsgNo: cmp.Or(m.ClientMsgNo, key), ExpectedLastSeq: m.ExpectedLastSeq}
	if !m.Timestamp.IsZero() {
		w.Timestamp = new(m.Timestamp.UnixMilli())
	}
	if w.TTL, err = durationText("TTL", m.TTL); err == nil {
		w.wirePayload, err = m.Payload.wire()
	}
	return w, err
}

type wireSent struct {
	Sent
	Timestamp int64 `json:"timestamp"`
	LastSeq   int64 `json:"last_seq"`
	outcome
}

func (w *wireSent) sent() Sent {
	w.Sent.Timestamp = time.UnixMilli(w.Timestamp)
	return w.Sent
}

type wireResults struct {
	Results []wireSent `json:"results"`
}

type wireBatch[T any] struct {
	Messages []T `json:"messages"`
}

func keyOr(given string) string {
	if given == "" {
		return newKey()
	}
	return given
}

func sendEffect(key string) *effect {
	return &effect{retryKey: key, isHarmlessLate: true, isConflictFinal: true}
}

func condition(ifMatch *string, unlessEmpty bool) (http.Header, error) {
	switch {
	case ifMatch == nil && unlessEmpty:
		return http.Header{"If-Match": {"*"}}, nil
	case ifMatch == nil:
		return nil, nil
	case unlessEmpty:
		return nil, invalid("give IfMatch or UnlessEmpty, not both")
	case *ifMatch == "" || !isText(*ifMatch):
		return nil, invalid("IfMatch is empty, or not an ETag: a proxy may hide that header")
	}
	return http.Header{"If-Match": {*ifMatch}}, nil
}

func alreadyDeleted() error {
	detail := "the ClientMsgNo belongs to a message that was deleted, so the message was not stored again"
	return &Error{kind: ErrAlreadyDeleted, Code: "already_deleted", Detail: detail}
}

// Send stores a message once, also if it has to repeat the request.
func (c *Client) Send(
	ctx context.Context, channel, fromUID string, payload Payload, options *SendOptions,
) (Sent, error) {
	o := orZero(options)
	key := keyOr(o.ClientMsgNo)
	path, badPath := channelPath(channel, "/messages")
	header, badCondition := condition(o.IfMatch, o.UnlessEmpty)
	body, badMessage := NewMessage{fromUID, payload, key, o.TTL, o.Timestamp, o.ExpectedLastSeq}.wire(key)
	if err := cmp.Or(badPath, badCondition, badMessage); err != nil {
		return Sent{}, err
	}

	r := &request{method: http.MethodPost, path: path, header: header, body: &body}
	convert := func(w *wireSent, _ http.Header) (Sent, bool) { return w.sent(), w.Seq > 0 }
	sent, err := c.newAttempts(sendEffect(key)).fetch(ctx, r, plainDecoding, convert)
	if sent.IsDeleted {
		err = alreadyDeleted()
	}
	return sent, err
}

// Batch stores all messages in their order, or none: at most 1,024 messages and 8 MiB. With [ErrAlreadyDeleted], it
// also returns the results, and those without IsDeleted are stored.
func (c *Client) Batch(
	ctx context.Context, channel string, messages []NewMessage, options *BatchOptions,
) ([]Sent, error) {
	o := orZero(options)
	key := keyOr(o.ClientMsgNo)
	path, badPath := channelPath(channel, "/messages:batch")
	header, badCondition := condition(o.IfMatch, o.UnlessEmpty)
	if err := cmp.Or(badPath, badCondition); err != nil || len(messages) == 0 {
		return nil, err
	}
	var body wireBatch[wireNewMessage]
	for i, message := range messages {
		w, err := message.wire(key + "-" + strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		body.Messages = append(body.Messages, w)
	}

	r := &request{method: http.MethodPost, path: path, query: "atomic=true", header: header, body: &body}
	convert := func(w *wireResults, _ http.Header) (results []Sent, _ bool) {
		for i := range w.Results {
			if w.Results[i].Seq > 0 && w.Results[i].Status < 300 {
				results = append(results, w.Results[i].sent())
			}
		}
		return results, len(results) == len(messages)
	}
	results, err := c.newAttempts(sendEffect(key)).fetch(ctx, r, plainDecoding, convert)
	if slices.ContainsFunc(results, func(one Sent) bool { return one.IsDeleted }) {
		err = alreadyDeleted()
	}
	return results, err
}

// SendMany stores up to 1,024 messages, each in its own channel. If some are refused, the others are stored. It then
// returns [ErrIncomplete] and the results, which are in the order of the messages. It also returns them with
// [ErrAlreadyDeleted].
func (c *Client) SendMany(
	ctx context.Context, messages []AddressedMessage, options *SendManyOptions,
) ([]SendResult, error) {
	key := keyOr(orZero(options).ClientMsgNo)
	results := make([]SendResult, len(messages))
	var bodies []jsontext.Value
	var places []int // of the bodies among the messages
	for i, message := range messages {
		if body, err := message.encode(key + "-" + strconv.Itoa(i)); err != nil {
			refusal := problemOf(err).as(ErrInvalid)
			refusal.Status = http.StatusBadRequest
			results[i].Err = refusal
		} else {
			bodies, places = append(bodies, body), append(places, i)
		}
	}

	replies, err := c.sendBodies(ctx, bodies, key)
	if err != nil {
		return nil, err
	}
	for i, reply := range replies {
		if reply.Status < 300 {
			results[places[i]].Sent = reply.sent()
			continue
		}
		refusal := reply.problem().refusal()
		refusal.LastSeq = reply.LastSeq
		results[places[i]].Err = refusal
	}
	return results, checkStored(results)
}

func (m AddressedMessage) encode(key string) ([]byte, error) {
	a, badChannel := addressOf(m.Channel)
	w, badMessage := m.wire(key)
	if err := cmp.Or(badChannel, badMessage); err != nil {
		return nil, err
	}
	w.address = &a
	return toJSON(&w)
}

// sendBodies repeats the whole request while a slot is unavailable. The keys keep a message from being stored twice.
func (c *Client) sendBodies(ctx context.Context, bodies []jsontext.Value, key string) ([]wireSent, error) {
	if len(bodies) == 0 {
		return nil, nil
	}
	r, a := post("/v1/messages:batch", wireBatch[jsontext.Value]{bodies}), c.newAttempts(&effect{retryKey: key})
	for {
		replies, err := a.fetch(ctx, r, plainDecoding, func(w *wireResults, _ http.Header) ([]wireSent, bool) {
			isStrange := func(one wireSent) bool { return one.Status < 300 && one.Seq == 0 }
			return w.Results, len(w.Results) == len(bodies) && !slices.ContainsFunc(w.Results, isStrange)
		})
		failed := slices.IndexFunc(replies, func(one wireSent) bool { return one.Status >= 500 })
		if failed < 0 {
			return replies, err
		}
		mayBeStored := func(one wireSent) bool { return one.Status < 300 || mayBeApplied(one.Status) }
		f := &failure{problem: replies[failed].problem(), isUnknown: slices.ContainsFunc(replies, mayBeStored)}
		if err := a.failed(ctx, f); err != nil {
			return nil, err
		}
	}
}

func checkStored(results []SendResult) error {
	refused := slices.DeleteFunc(slices.Clone(results), func(one SendResult) bool { return one.Err == nil })
	if len(refused) > 0 {
		err := problemOf(refused[0].Err).as(ErrIncomplete)
		const format = "%d of %d messages were not stored, the first because: %s"
		err.Detail = fmt.Sprintf(format, len(refused), len(results), err.Detail)
		return err
	}
	if slices.ContainsFunc(results, func(one SendResult) bool { return one.IsDeleted }) {
		return alreadyDeleted()
	}
	return nil
}

// EditOptions are as in [DeleteOptions], for the old payload.
type EditOptions struct {
	Erase    bool   `json:"erase,omitzero"`
	Reason   string `json:"reason,omitzero"`
	Operator string `json:"operator,omitzero"`
}

// Edited is the result of an edit.
type Edited struct {
	Version          int64     `json:"version"`
	EditedAt         time.Time `json:"edited_at"`
	DeleteID         string    `json:"delete_id"`         // of the old payload
	PurgedEverywhere bool      `json:"purged_everywhere"` // false if that is pending, or not known
}

// Edit replaces a payload. expectedVersion is the Version of the message as you have read it. It fails with
// [ErrConflict] if the message has another version, and with [ErrNotFound] if it was deleted.
func (c *Client) Edit(
	ctx context.Context, channel string, seq, expectedVersion int64, payload Payload, options *EditOptions,
) (Edited, error) {
	path, err := messagePath(channel, seq)
	if err != nil {
		return Edited{}, err
	}
	return c.edit(ctx, &request{method: http.MethodPut, path: path}, expectedVersion, payload, options)
}

func (c *Client) edit(
	ctx context.Context, r *request, expectedVersion int64, payload Payload, options *EditOptions,
) (Edited, error) {
	wire, err := payload.wire()
	if err != nil {
		return Edited{}, err
	}
	r.body = &struct {
		wirePayload
		EditOptions
		ExpectedVersion int64 `json:"expected_version"`
	}{wire, orZero(options), expectedVersion}
	e := &effect{isHarmlessLate: true} // it names a version
	return c.fetch(ctx, r, e, func(edited *Edited) bool { return edited.Version > 0 })
}
