// SPDX-License-Identifier: Apache-2.0

package lethe

import "context"

const exportBytes = 1 << 20 // of one request

// Counts say how much a [Selector] selects.
type Counts struct {
	PartCounts
	Bytes            int64 `json:"bytes"`
	HeldMessageCount int64 `json:"held_message_count"`
	Period
	// OwnChannels is the part of the counts that is in the channels of WithOwnPrefix.
	OwnChannels PartCounts `json:"own_channels,omitzero"`
	// UnmatchedFromUIDs are the users who have no message, with FromUsers or WithOwnPrefix. If a name is misspelt, that
	// person's messages stay.
	UnmatchedFromUIDs []string `json:"unmatched_from_uids,omitzero"`
}

// PartCounts are a part of [Counts].
type PartCounts struct {
	MessageCount int64 `json:"message_count"`
	ChannelCount int64 `json:"channel_count"`
}

// Count counts the selected messages. It is the dry run of [Client.StartDelete] and [Client.Erase].
func (c *Client) Count(ctx context.Context, selector Selector) (Counts, error) {
	body, err := selector.checked()
	if err != nil {
		return Counts{}, err
	}
	type reply struct {
		Counts
		Count *int64 `json:"message_count"`
	}
	r := post("/v1/messages:count", &body)
	r.silence = scanTime
	counts, err := c.fetch(ctx, r, nil, func(w *reply) bool { return w.Count != nil })
	counts.MessageCount = orZero(counts.Count)
	return counts.Counts, err
}

// Export has the selected messages, each once. Those of one channel are in order. Its memory does not grow with their
// number.
func (c *Client) Export(selector Selector) *Stream[Message] {
	body, err := selector.checked()
	if err != nil {
		return refusedStream[Message](err)
	}
	type line struct {
		wireMessage
		address
		Cursor    string   `json:"cursor"`
		Done      bool     `json:"done"`
		Unmatched []string `json:"unmatched_from_uids"`
	}

	s := &Stream[Message]{}
	var cursor string
	s.read = func(ctx context.Context) ([]Message, error) {
		r := post("/v1/messages:export", &body)
		r.query, r.silence = query("").with("cursor", cursor), scanTime
		var last *line
		var messages []Message
		err := c.fetchLines(ctx, r, func() { messages = nil }, func(l *line, size int) (bool, error) {
			if last = l; l.Done {
				return true, nil
			}
			m, err := l.message(l.name())
			messages = append(messages, m)
			return size >= exportBytes && l.Cursor != "", err
		})
		if err != nil {
			return nil, err
		}
		cursor, s.isDone, s.unmatched = last.Cursor, last.Done, last.Unmatched
		return messages, nil
	}
	return s
}
