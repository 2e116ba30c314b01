// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"slices"
	"time"
)

// A Search says what [Client.Search] finds. It needs Words, and either Channels or Prefix.
type Search struct {
	// Words are 1 to 16 words or phrases, such as strings.Fields of a search box. All must occur, in any case.
	Words []string
	// Channels are up to 1,024 names.
	Channels []string
	// Prefix must have a part of the id, as "2/ann/" has.
	Prefix  string
	FromUID string
	// PayloadMember limits the search to this member of JSON payloads.
	PayloadMember string
	Since, Before time.Time
	// Limit is the most hits; 0 means all.
	Limit int
}

type wireSearch struct {
	Words    []string  `json:"words"`
	Channels []address `json:"channels,omitzero"`
	filter
	FromUID       string `json:"from_uid,omitzero"`
	PayloadMember string `json:"payload_member,omitzero"`
	Since         string `json:"since,omitzero"`
	Before        string `json:"before,omitzero"`
	Limit         int    `json:"limit"`
	Cursor        string `json:"cursor,omitzero"`
}

func (s Search) wire() (w wireSearch, err error) {
	w = wireSearch{
		Words: slices.Clone(s.Words), FromUID: s.FromUID, PayloadMember: s.PayloadMember,
		Since: timeText(s.Since), Before: timeText(s.Before),
	}
	for _, channel := range s.Channels {
		a, err := addressOf(channel)
		if err != nil {
			return w, err
		}
		w.Channels = append(w.Channels, a)
	}
	if s.Prefix != "" {
		w.filter, err = filterOf(s.Prefix)
	}
	return w, err
}

// Search has the messages with all given words, newest first. It scans older messages as it needs them.
func (c *Client) Search(search Search) *Stream[Message] {
	body, err := search.wire()
	if err != nil {
		return refusedStream[Message](err)
	}
	type reply struct {
		paging
		Messages []struct {
			wireMessage
			address
		} `json:"messages"`
	}

	l := list{limit: search.Limit, decoding: plainDecoding, request: func(size int, cursor string) *request {
		body.Limit, body.Cursor = size, cursor
		r := post("/v1/messages:search", &body)
		r.silence = scanTime
		return r
	}}
	return c.pages(l, func(page *reply) ([]Message, bool) {
		messages := make([]Message, len(page.Messages))
		for i, hit := range page.Messages {
			var err error
			if messages[i], err = hit.message(hit.name()); err != nil {
				return nil, false
			}
		}
		return messages, page.Messages != nil
	})
}
