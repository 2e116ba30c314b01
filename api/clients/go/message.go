// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"encoding/json/v2"
	"time"
)

// A SeqRange includes both ends.
type SeqRange struct {
	Start int64 `json:"start_seq"`
	End   int64 `json:"end_seq"`
}

// Contains reports whether the seq is in the range.
func (r SeqRange) Contains(seq int64) bool { return r.Start <= seq && seq <= r.End }

// A State is that of an answer that is not complete. A complete one has none, like any other message.
type State string

// The states of an answer.
const (
	StateOpen      State = "open"      // its text still grows
	StateStopped   State = "stopped"   // it was stopped, and keeps its text
	StateAbandoned State = "abandoned" // it has lost its writer, and only a legal hold keeps it
)

// A Message is a stored message. Its channel and its seq identify it. As JSON, it has the form of the HTTP API, with
// the member "channel".
type Message struct {
	Channel     string
	Seq         int64
	ID          uint64
	ClientMsgNo string
	FromUID     string
	Timestamp   time.Time
	Version     int64     // 1 until the first edit
	EditedAt    time.Time // zero until then
	ExpiresAt   time.Time // zero without a TTL
	Payload     Payload
	State       State
	QuestionSeq int64 // of an answer

	// These come from the routes of WuKongIM.
	Topic   string
	Setting int
	Header  map[string]int

	// Only the feed sets these. They identify the channel also after its name was forgotten.
	Slot          int
	ChannelNumber int64
}

type wireMessage struct {
	Seq         int64          `json:"message_seq"`
	ID          uint64         `json:"message_id,string"`
	ClientMsgNo string         `json:"client_msg_no"`
	FromUID     string         `json:"from_uid"`
	Timestamp   int64          `json:"timestamp"`
	Version     int64          `json:"version"`
	EditedAt    int64          `json:"edited_at,omitzero"`
	ExpiresAt   int64          `json:"expires_at,omitzero"`
	State       State          `json:"state,omitzero"`
	QuestionSeq int64          `json:"question_seq,omitzero"`
	Topic       string         `json:"topic,omitzero"`
	Setting     int            `json:"setting,omitzero"`
	Header      map[string]int `json:"header,omitzero"`
	wirePayload
}

// placedMessage is a message outside a reply about its channel.
type placedMessage struct {
	wireMessage
	Slot          int   `json:"slot,omitzero"`
	ChannelNumber int64 `json:"channel_number,omitzero"`
}

// savedMessage is the JSON of a Message.
type savedMessage struct {
	Channel string `json:"channel"`
	placedMessage
}

func (w *wireMessage) message(channel string) (Message, error) {
	payload, err := w.payload()
	return Message{
		Channel: channel, Seq: w.Seq, ID: w.ID, ClientMsgNo: w.ClientMsgNo, FromUID: w.FromUID,
		Timestamp: time.UnixMilli(w.Timestamp), Version: cmp.Or(w.Version, 1),
		EditedAt: timeOf(w.EditedAt), ExpiresAt: timeOf(w.ExpiresAt), State: w.State, QuestionSeq: w.QuestionSeq,
		Payload: payload, Topic: w.Topic, Setting: w.Setting, Header: w.Header,
	}, err
}

func (w *placedMessage) message(channel string) (Message, error) {
	m, err := w.wireMessage.message(channel)
	m.Slot, m.ChannelNumber = w.Slot, w.ChannelNumber
	return m, err
}

func messagesOf(channel string, wires []wireMessage) (messages []Message, err error) {
	messages = make([]Message, len(wires))
	for i := range wires {
		if messages[i], err = wires[i].message(channel); err != nil {
			return nil, err
		}
	}
	return messages, nil
}

// MarshalJSON implements [json.Marshaler]. The zero Message is null.
func (m Message) MarshalJSON() ([]byte, error) {
	if m.Seq == 0 && m.Payload == (Payload{}) {
		return []byte("null"), nil
	}
	payload, err := m.Payload.wire()
	if err != nil {
		return nil, err
	}
	return toJSON(&savedMessage{
		Channel: m.Channel, Seq: m.Seq, ID: m.ID, ClientMsgNo: m.ClientMsgNo, FromUID: m.FromUID,
		Timestamp: millisecondsOf(m.Timestamp), Version: m.Version,
		EditedAt: millisecondsOf(m.EditedAt), ExpiresAt: millisecondsOf(m.ExpiresAt),
		State: m.State, QuestionSeq: m.QuestionSeq,
		wirePayload: payload, Topic: m.Topic, Setting: m.Setting, Header: m.Header,
		Slot: m.Slot, ChannelNumber: m.ChannelNumber,
	})
}

// UnmarshalJSON implements [json.Unmarshaler].
func (m *Message) UnmarshalJSON(data []byte) error {
	var saved *savedMessage
	err := json.Unmarshal(data, &saved, plainDecoding)
	if err == nil && saved != nil {
		*m, err = saved.message(saved.Channel)
	}
	return err
}
