// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"
)

const (
	feedHeartbeat = 15 * time.Second // between the events of an idle feed
	stepTime      = 2 * time.Second  // one commit has the events of this time,
	stepBytes     = 4 << 20          // or of this size
)

// A Store is a database of your own in which [Client.Feed] keeps all messages, such as a search index. Any call can be
// repeated. After an error, the next Feed begins at the cursor of the last commit.
type Store interface {
	// Cursor returns that of the last commit, or "".
	Cursor(ctx context.Context) (string, error)
	// Put stores the message with its Slot and ChannelNumber. It replaces one with the same Channel and Seq.
	Put(ctx context.Context, message Message) error
	// Drop removes these messages of the channel.
	Drop(ctx context.Context, channel string, seqs SeqRange) error
	// Forget removes the messages of the slot whose ChannelNumber is from start to end, both included.
	Forget(ctx context.Context, slot int, start, end int64) error
	// Clear removes all messages.
	Clear(ctx context.Context) error
	// Commit saves the changes and the cursor in one transaction. Afterwards no file may have a removed text.
	Commit(ctx context.Context, cursor string) error
}

// A Consumer confirms deletes for a [Store].
type Consumer struct {
	Confirmation
	Prefix    string        `json:"prefix"` // or AllChannels
	UpdatedAt time.Time     `json:"updated_at"`
	Lag       time.Duration `json:"-"`
}

type wireConsumer struct {
	Consumer
	filter
	LagMilliseconds int64  `json:"lag_ms"`
	Cursor          string `json:"cursor"`
}

func (w wireConsumer) consumer() Consumer {
	w.Prefix, w.Lag = w.prefix(), time.Duration(w.LagMilliseconds)*time.Millisecond
	return w.Consumer
}

func consumerPath(name string) (string, error) {
	return pathWith("/v1/consumers/", "the name of a consumer", name)
}

// Consumers returns all consumers that the token may see.
func (c *Client) Consumers(ctx context.Context) ([]Consumer, error) {
	type reply struct {
		Consumers []wireConsumer `json:"consumers"`
	}
	convert := func(r *reply, _ http.Header) ([]Consumer, bool) {
		return convertAll(r.Consumers, wireConsumer.consumer)
	}
	return c.newAttempts(nil).fetch(ctx, get("/v1/consumers", ""), timeDecoding, convert)
}

// Consumer returns one consumer.
func (c *Client) Consumer(ctx context.Context, name string) (Consumer, error) {
	path, err := consumerPath(name)
	if err != nil {
		return Consumer{}, err
	}
	convert := func(w *wireConsumer, _ http.Header) (Consumer, bool) { return w.consumer(), w.Name != "" }
	return c.newAttempts(nil).fetch(ctx, get(path, ""), timeDecoding, convert)
}

// RemoveConsumer makes deletes and certificates no longer include the consumer. Destroy its store first.
func (c *Client) RemoveConsumer(ctx context.Context, name string) error {
	path, err := consumerPath(name)
	if err != nil {
		return err
	}
	return c.remove(ctx, path, &effect{})
}

// Feed brings a store of the channels of a prefix, or of [AllChannels], up to date. It confirms that under the name of
// the consumer, but only after the store has committed it. Erasures wait for that confirmation.
//
// Call it about once a second, from one process. After a restore, or with another prefix, it clears the store and fills
// it again. It returns an error of the store unchanged.
func (c *Client) Feed(ctx context.Context, consumer, prefix string, store Store) error {
	path, badName := consumerPath(consumer)
	filter, badPrefix := filterOf(prefix)
	if err := cmp.Or(badName, badPrefix); err != nil {
		return err
	}
	value, _ := c.feeds.LoadOrStore(consumer, make(chan struct{}, 1))
	turn := value.(chan struct{})
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return ended(ctx)
	}

	f := &feed{client: c, path: path, filter: filter, store: store}
	cursor, err := store.Cursor(ctx)
	if err != nil {
		return err
	}
	if cursor != "" {
		if err := f.follow(ctx, cursor); !f.hasLostPlace {
			return err
		}
	}
	if cursor, err = f.startAgain(ctx); err != nil {
		return err
	}
	return f.follow(ctx, cursor)
}

type feed struct {
	client       *Client
	path         string // of the consumer
	filter       filter
	store        Store
	hasLostPlace bool // the cluster does not know the cursor or the consumer
}

type feedEvent struct {
	Event string `json:"event"`
	Data  struct {
		placedMessage
		address
		Ranges  []SeqRange `json:"ranges"`
		Numbers []struct {
			Start int64 `json:"start_number"`
			End   int64 `json:"end_number"`
		} `json:"channel_numbers"`
		Cursor           string `json:"cursor"`
		UnavailableSlots []int  `json:"unavailable_slots"`
		CaughtUp         bool   `json:"caught_up"`
	} `json:"data"`
}

// startAgain empties the store, and then creates the consumer. It returns its cursor.
func (f *feed) startAgain(ctx context.Context) (string, error) {
	if err := f.store.Clear(ctx); err != nil {
		return "", err
	}
	if err := f.store.Commit(ctx, ""); err != nil {
		return "", err
	}
	// After any other error the consumer may still exist, and would continue at its old cursor.
	if err := f.client.remove(ctx, f.path, nil); err != nil && problemOf(err).Code != "not_found" {
		return "", err
	}
	return f.confirm(ctx, "")
}

// confirm is no write of unknown outcome, because a confirmation that arrives late is still true.
func (f *feed) confirm(ctx context.Context, cursor string) (string, error) {
	body := struct {
		filter
		Cursor string `json:"cursor,omitzero"`
	}{f.filter, cursor}
	r := &request{method: http.MethodPut, path: f.path, body: &body}
	reply, err := f.client.fetch(ctx, r, nil, func(w *wireConsumer) bool {
		return w.Name != "" && (cursor != "" || w.Cursor != "")
	})
	return reply.Cursor, f.noting(err)
}

// noting takes the error of a request.
func (f *feed) noting(err error) error {
	unknownPlace := []int{http.StatusBadRequest, http.StatusNotFound, http.StatusConflict, http.StatusGone}
	problem := problemOf(err)
	isOfProxy := problem.Code == "http_error" // which cannot know that
	f.hasLostPlace = slices.Contains(unknownPlace, problem.Status) && !isOfProxy
	return err
}

func (f *feed) follow(ctx context.Context, cursor string) error {
	a := f.client.newAttempts(nil)
	for {
		events, err := f.read(ctx, cursor)
		if err != nil {
			return err
		}
		for _, event := range events {
			if err := f.apply(ctx, event); err != nil {
				return err
			}
		}
		place := events[len(events)-1].Data
		cursor = place.Cursor
		if err := f.store.Commit(ctx, cursor); err != nil {
			return err
		}
		if _, err := f.confirm(ctx, cursor); err != nil {
			return err
		}

		switch {
		case len(place.UnavailableSlots) > 0:
			outage := outcome{http.StatusServiceUnavailable, "no_leader", "some slots cannot be read"}
			if err := a.failed(ctx, &failure{problem: outage.problem()}); err != nil {
				return err
			}
		case place.CaughtUp:
			return nil
		default:
			a.progress()
		}
	}
}

// read returns the events of one commit. The last one is a cursor.
func (f *feed) read(ctx context.Context, cursor string) (events []*feedEvent, _ error) {
	end := time.Now().Add(stepTime)
	r := get("/v1/changes", f.filter.query().with("cursor", cursor))
	r.silence = feedHeartbeat
	err := f.client.fetchLines(ctx, r, func() { events = nil }, func(event *feedEvent, size int) (bool, error) {
		events = append(events, event)
		if event.Event == "" || (event.Event == "cursor" && event.Data.Cursor == "") {
			return false, errStrange
		}
		return event.Event == "cursor" && (event.Data.CaughtUp || size >= stepBytes || time.Now().After(end)), nil
	})
	return events, f.noting(err)
}

func (f *feed) apply(ctx context.Context, event *feedEvent) error {
	data := &event.Data
	switch event.Event {
	case "message", "edit":
		message, err := data.message(data.name())
		if err != nil {
			return unsupported("a payload with the encoding '" + string(data.Encoding) + "'")
		}
		return f.store.Put(ctx, message)
	case "delete":
		for _, gone := range data.Ranges {
			if err := f.store.Drop(ctx, data.name(), gone); err != nil {
				return err
			}
		}
	case "forget":
		for _, gone := range data.Numbers {
			if err := f.store.Forget(ctx, data.Slot, gone.Start, gone.End); err != nil {
				return err
			}
		}
	case "cursor":
	default: // to skip the event could keep deleted messages
		return unsupported("the event '" + event.Event + "'")
	}
	return nil
}

func unsupported(what string) error {
	return &Error{kind: errors.ErrUnsupported, Code: "not_supported", Detail: "upgrade the client to read " + what}
}
