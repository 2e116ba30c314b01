// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

func messagePath(channel string, seq int64) (string, error) {
	if seq < 1 {
		return "", invalid("a seq must be at least 1")
	}
	return channelPath(channel, "/messages/"+strconv.FormatInt(seq, 10))
}

// Message returns one message. It fails with [ErrNotFound], whose code is "seq_deleted" if the message was deleted.
func (c *Client) Message(ctx context.Context, channel string, seq int64) (Message, error) {
	path, err := messagePath(channel, seq)
	if err != nil {
		return Message{}, err
	}
	return c.message(ctx, channel, get(path, ""))
}

func (c *Client) message(ctx context.Context, channel string, r *request) (Message, error) {
	convert := func(w *wireMessage, _ http.Header) (Message, bool) {
		m, err := w.message(channel)
		return m, err == nil
	}
	return c.newAttempts(nil).fetch(ctx, r, plainDecoding, convert)
}

// HistoryOptions select a part of a channel. A field that is zero sets no bound.
type HistoryOptions struct {
	AfterSeq     *int64
	BeforeSeq    int64
	Since, Until time.Time
	NewestFirst  bool

	// Limit selects the newest messages, or with AfterSeq or Since the oldest. With NewestFirst, it always selects the
	// newest.
	Limit int
}

type messagePage struct {
	paging
	Messages []wireMessage `json:"messages"`
}

func (c *Client) messagePages(channel string, l list) *Stream[Message] {
	var err error
	if l.path, err = channelPath(channel, "/messages"); err != nil {
		return refusedStream[Message](err)
	}
	l.decoding = plainDecoding
	return c.pages(l, func(page *messagePage) ([]Message, bool) {
		messages, err := messagesOf(channel, page.Messages)
		return messages, err == nil && page.Messages != nil
	})
}

// History has the messages of a channel, oldest first. It reads pages as it needs them.
//
// If some messages are damaged, the others come first, and then [ErrUnavailable] with the code "damaged".
func (c *Client) History(channel string, options *HistoryOptions) *Stream[Message] {
	o := orZero(options)
	isReversed := !o.NewestFirst && o.Limit != 0 && o.AfterSeq == nil && o.Since.IsZero()
	start := query("order=asc")
	if o.NewestFirst || isReversed {
		start = "order=desc"
	}
	start = start.withSeq("after_seq", o.AfterSeq).withNumber("before_seq", o.BeforeSeq).withPeriod(o.Since, o.Until)
	pages := c.messagePages(channel, list{start: start, limit: o.Limit})
	if !isReversed {
		return pages
	}
	return reversed(pages, func(seqs SeqRange) *Stream[Message] {
		bounds := HistoryOptions{AfterSeq: new(seqs.Start - 1), BeforeSeq: seqs.End + 1, Until: o.Until}
		return c.History(channel, &bounds)
	})
}

// reversed has the messages of descending pages, oldest first. If they are too many to keep, it reads them twice:
// backwards to find the oldest one, and then forwards.
func reversed(backwards *Stream[Message], between func(SeqRange) *Stream[Message]) *Stream[Message] {
	const maxKeptPages = 8 // each has up to about 1 MiB
	var (
		kept      []Message
		pageCount int
		seqs      SeqRange
		damage    error
		forwards  *Stream[Message]
	)
	s := &Stream[Message]{}
	s.read = func(ctx context.Context) ([]Message, error) {
		for !backwards.isDone {
			page, err := backwards.read(ctx)
			if damage = err; err != nil && !backwards.isDone {
				return nil, err
			}
			if len(page) == 0 {
				continue
			}
			seqs = SeqRange{page[len(page)-1].Seq, max(seqs.End, page[0].Seq)}
			switch pageCount++; {
			case pageCount == 1:
				kept = page
			case pageCount <= maxKeptPages:
				kept = append(kept, page...)
			default:
				kept = nil
			}
		}
		s.position = backwards.position // it is older than all messages of both directions

		if s.isDone = pageCount <= maxKeptPages; s.isDone {
			slices.Reverse(kept)
			return kept, damage
		}
		if forwards == nil {
			forwards = between(seqs)
		}
		page, err := forwards.read(ctx)
		if s.isDone = forwards.isDone; s.isDone {
			err = cmp.Or(err, damage)
		}
		return page, err
	}
	return s
}

// Messages has those of up to 1,000 given messages that exist, oldest first.
func (c *Client) Messages(channel string, seqs []int64) *Stream[Message] {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	if len(seqs) == 0 {
		return &Stream[Message]{isDone: true}
	}
	if seqs[0] < 1 || len(seqs) > maxPage {
		return refusedStream[Message](invalid("give at most 1,000 seqs, each of at least 1"))
	}
	texts, _ := convertAll(seqs, func(seq int64) string { return strconv.FormatInt(seq, 10) })
	return c.messagePages(channel, list{filters: query("").with("seqs", strings.Join(texts, ",")), isListed: true})
}

// A Channel is the state of a channel.
type Channel struct {
	Name           string          `json:"channel"`
	FirstSeq       int64           `json:"first_seq"`
	LastSeq        int64           `json:"last_seq"`
	MessageCount   int64           `json:"message_count"`
	Bytes          int64           `json:"bytes"`
	LastTimestamp  time.Time       `json:"last_timestamp"`
	Held           bool            `json:"held"`                     // a legal hold covers it
	ImportPosition *ImportPosition `json:"import_position,omitzero"` // if messages were imported into it

	ETag         string     `json:"etag,omitzero"`          // changes with each send, edit and delete; not in lists
	FirstMessage *Message   `json:"first_message,omitzero"` // with IncludeFirstMessage
	Retention    *Retention `json:"retention,omitzero"`     // only in lists
}

// An ImportPosition says how far an import has come.
type ImportPosition struct {
	Timestamp time.Time `json:"timestamp"`
	Count     int64     `json:"count"`
}

type wireChannel struct {
	Channel
	address
}

func (w wireChannel) channel() Channel {
	w.Name = w.name()
	if w.FirstMessage != nil {
		w.FirstMessage.Channel = w.Name
	}
	return w.Channel
}

func etagIn(header http.Header) string {
	return strings.TrimPrefix(header.Get("ETag"), "W/") // a proxy that compresses adds W/
}

// Channel returns the state of a channel. One that was never used is empty.
func (c *Client) Channel(ctx context.Context, channel string) (Channel, error) {
	path, err := channelPath(channel, "")
	if err != nil {
		return Channel{}, err
	}
	convert := func(w *wireChannel, header http.Header) (Channel, bool) {
		w.ETag = etagIn(header)
		return w.channel(), w.ChannelID != ""
	}
	return c.newAttempts(nil).fetch(ctx, get(path, ""), timeDecoding, convert)
}

// ChannelsOptions are those of [Client.Channels]. The first two need a prefix with a part of the id.
type ChannelsOptions struct {
	Recent              bool // the channel with the latest message comes first
	SkipEmpty           bool // leaves out the channels that have no message now
	IncludeFirstMessage bool
	Limit               int
}

// Channels has the channels of a prefix, or [AllChannels], by name.
func (c *Client) Channels(prefix string, options *ChannelsOptions) *Stream[Channel] {
	o := orZero(options)
	f, err := filterOf(prefix)
	if err != nil {
		return refusedStream[Channel](err)
	}
	q := f.query().withFlag("include_first_message", o.IncludeFirstMessage)
	if o.Recent {
		q = q.with("order", "recent")
	}
	if o.SkipEmpty {
		q = q.with("include_empty", "false")
	}

	type page struct {
		paging
		Channels []wireChannel `json:"channels"`
	}
	l := list{path: "/v1/channels", filters: q, limit: o.Limit, decoding: timeDecoding}
	return c.pages(l, func(p *page) ([]Channel, bool) { return convertAll(p.Channels, wireChannel.channel) })
}
