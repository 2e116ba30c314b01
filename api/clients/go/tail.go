// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An EventKind says what an [Event] is.
type EventKind string

// The kinds of events.
const (
	EventMessage   EventKind = "message"
	EventEdit      EventKind = "edit"      // replace the message, if you have it
	EventDelete    EventKind = "delete"    // drop the messages in the ranges
	EventHeartbeat EventKind = "heartbeat" // nothing has happened
	EventReset     EventKind = "reset"     // the cluster was restored: drop all messages, because they come again
)

// An Event is one of a [Client.Tail].
type Event struct {
	Kind     EventKind  `json:"event"`
	Message  Message    `json:"message,omitzero"` // of a message or an edit
	Ranges   []SeqRange `json:"ranges,omitzero"`  // of a delete
	Position string     `json:"position"`         // a later tail can continue here, in any client
}

// TailOptions say where a tail begins: at the Position, else after AfterSeq, else at its first iteration.
type TailOptions struct {
	// Position is that of an Event, a History or a Change. Only a position brings earlier deletes. No message then
	// comes twice, but an edit or a delete can.
	Position  string
	AfterSeq  *int64
	Heartbeat time.Duration // by default 15 seconds
}

// Tail has the new messages, edits and deletes of a channel, until its context ends.
func (c *Client) Tail(channel string, options *TailOptions) *Stream[Event] {
	o := orZero(options)
	a, badChannel := addressOf(channel)
	heartbeat, badHeartbeat := heartbeatOf(o.Heartbeat)
	place, badPosition := parseTailPlace(o.Position)
	if err := cmp.Or(badChannel, badHeartbeat, badPosition); err != nil {
		return refusedStream[Event](err)
	}
	t := &tail{client: c, address: a, heartbeat: heartbeat, place: place, afterSeq: orZero(o.AfterSeq)}
	if o.Position == "" {
		t.place.seq, t.isAtEnd = t.afterSeq, o.AfterSeq == nil
	}
	return &Stream[Event]{read: t.read}
}

// A tailPlace is the position of an event. The node has one position for a whole reply. An event inside a reply gets
// the position before the reply, with a note of what the caller has received since: POSITION~SEQ~CHECKSUM. A tail that
// starts there skips the messages up to SEQ, and the deletes and edits that have this checksum. If it has received
// open messages, ~OPEN follows, with the first seq: those from there on may have changed without a new version.
type tailPlace struct {
	position string // of the node; empty: the start of the channel
	seq      int64
	checksum uint32
	openSeq  int64
}

var tailPosition = regexp.MustCompile(`^([\w-]*)(?:~([0-9]+)~([0-9]+)(?:~([0-9]+))?)?$`)

func parseTailPlace(text string) (tailPlace, error) {
	if found := tailPosition.FindStringSubmatch(text); found != nil {
		seq, badSeq := strconv.ParseInt(cmp.Or(found[2], "0"), 10, 64)
		checksum, badChecksum := strconv.ParseUint(cmp.Or(found[3], "0"), 10, 32)
		openSeq, badOpenSeq := strconv.ParseInt(cmp.Or(found[4], "0"), 10, 64)
		if badSeq == nil && badChecksum == nil && badOpenSeq == nil {
			return tailPlace{found[1], seq, uint32(checksum), openSeq}, nil
		}
	}
	detail := "Position must be that of an event, a history or a change"
	return tailPlace{}, &Error{kind: ErrInvalid, Code: "bad_position", Detail: detail}
}

func (p tailPlace) String() string {
	if p.position != "" && p.seq == 0 && p.checksum == 0 {
		return p.position
	}
	if p.openSeq != 0 {
		return fmt.Sprintf("%s~%d~%d~%d", p.position, p.seq, p.checksum, p.openSeq)
	}
	return fmt.Sprintf("%s~%d~%d", p.position, p.seq, p.checksum)
}

// eventsOf returns the events of a change that the caller has not received, and the place after them.
func (p tailPlace) eventsOf(change Change) (events []Event, after tailPlace) {
	var checksum uint32
	update := func(event Event, summary string) {
		checksum = crc32.ChecksumIEEE(fmt.Appendf(nil, "%d %s", checksum, summary))
		event.Position = tailPlace{p.position, p.seq, checksum, p.openSeq}.String()
		if events = append(events, event); checksum == p.checksum {
			events = nil
		}
	}
	if len(change.Deleted) > 0 {
		texts, _ := convertAll(change.Deleted, func(r SeqRange) string { return fmt.Sprintf("%d-%d", r.Start, r.End) })
		update(Event{Kind: EventDelete, Ranges: change.Deleted}, strings.Join(texts, ","))
	}
	edits := slices.Clip(change.Edited)
	for _, m := range change.Messages {
		if m.Seq <= p.seq && (m.Version > 1 || (p.openSeq != 0 && p.openSeq <= m.Seq)) {
			edits = append(edits, m)
		}
	}
	for _, m := range edits {
		summary := fmt.Sprintf("%d.%d", m.Seq, m.Version)
		if m.State == StateOpen {
			summary += fmt.Sprint(".", len(m.Payload.String()))
		}
		update(Event{Kind: EventEdit, Message: m}, summary)
	}

	if len(events) == 0 {
		checksum = p.checksum
	}
	after = tailPlace{position: change.Position, seq: p.seq, openSeq: p.openSeq}
	for _, m := range change.Messages {
		if m.Seq > p.seq {
			if p.openSeq == 0 && m.State == StateOpen {
				p.openSeq = m.Seq
			}
			inside := tailPlace{p.position, m.Seq, checksum, p.openSeq}
			events = append(events, Event{Kind: EventMessage, Message: m, Position: inside.String()})
		}
		if m.Seq >= p.seq {
			after.seq, after.openSeq = 0, 0
		}
	}
	if len(events) > 0 {
		events[len(events)-1].Position = after.String()
	}
	return events, after
}

// A tail reads the events of one channel with long polls of channels:sync.
type tail struct {
	client    *Client
	address   address
	heartbeat time.Duration
	place     tailPlace
	afterSeq  int64 // where it begins again after a reset
	isAtEnd   bool  // it has no place yet, and begins after the newest message
}

func (t *tail) read(ctx context.Context) ([]Event, error) {
	ctx, cancel := t.client.untilClosed(ctx)
	defer cancel()
	end := time.Now().Add(t.heartbeat)
	if t.place.position == "" {
		if events, err := t.begin(ctx); len(events) > 0 || err != nil {
			return events, err
		}
	}

	for a := t.client.newAttempts(nil); ; {
		reply, err := a.sync(ctx, []wirePlace{{address: t.address, Position: t.place.position}}, 0, time.Until(end))
		if err != nil {
			return nil, err
		}
		if len(reply.channels) > 0 && reply.channels[0].Status >= 500 {
			if err := a.failed(ctx, &failure{problem: reply.channels[0].problem()}); err != nil {
				return nil, err
			}
			continue
		}
		if len(reply.channels) > 0 {
			if events, err := t.apply(reply.channels[0]); len(events) > 0 || err != nil {
				return events, err
			}
		}

		if !reply.hasMore {
			if err := sleep(ctx, min(time.Until(end), quietPause)); err != nil {
				return nil, err
			}
		}
		if time.Until(end) <= 0 {
			return []Event{{Kind: EventHeartbeat, Position: t.place.String()}}, nil
		}
		a.progress()
	}
}

// begin gets a position from a page: the newest message, or the first one after the seq of the place. No message comes
// without one, because only a position brings the delete of a channel that is forgotten.
func (t *tail) begin(ctx context.Context) ([]Event, error) {
	channel, q := t.address.name(), query("limit=1")
	path, err := channelPath(channel, "/messages")
	if err != nil {
		return nil, err
	}
	if !t.isAtEnd {
		q = q.withSeq("after_seq", &t.place.seq)
	}
	convert := func(page *messagePage, _ http.Header) (Change, bool) {
		messages, err := messagesOf(channel, page.Messages)
		return Change{Messages: messages, Position: page.Position}, err == nil && page.Position != ""
	}
	page, err := t.client.newAttempts(nil).fetch(ctx, get(path, q), plainDecoding, convert)
	if err != nil {
		return nil, err
	}

	if t.isAtEnd || len(page.Messages) == 0 {
		t.place, t.isAtEnd = tailPlace{position: page.Position, seq: t.place.seq}, false
		return nil, nil
	}
	t.place = tailPlace{position: page.Position}
	return []Event{{Kind: EventMessage, Message: page.Messages[0], Position: page.Position}}, nil
}

func (t *tail) apply(one syncedChannel) (events []Event, _ error) {
	switch {
	case one.Code == "unknown_history":
		t.place = tailPlace{seq: t.afterSeq}
		return []Event{{Kind: EventReset, Position: t.place.String()}}, nil
	case one.Status != http.StatusOK:
		return nil, one.problem().refusal()
	}
	events, t.place = t.place.eventsOf(one.Change)
	return events, nil
}
