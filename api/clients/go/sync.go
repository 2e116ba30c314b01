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
	maxSyncChannels = 1024                   // of one request
	quietPause      = 250 * time.Millisecond // after a reply that came early and had nothing new
	pollPause       = time.Second            // between two rounds, if one request cannot wait for all channels
)

// A Place says how much you know of a channel.
type Place struct {
	Channel  string
	Position string // of your last Change, or of a History; empty only if you keep nothing of the channel
	ReadSeq  int64  // UnreadCount counts the messages after this seq
}

// A Change brings what you keep of a channel up to date. Apply its fields in their order, in one transaction.
type Change struct {
	Channel string `json:"channel"`
	// Reset says to drop all messages of the channel, because no delete would reach them any more. The cluster was
	// restored, the position is damaged, or the token does not allow the channel. The other fields are then empty.
	Reset    bool       `json:"reset,omitzero"`
	Edited   []Message  `json:"edited"`   // replace those that you have, unless yours has a higher Version
	Deleted  []SeqRange `json:"deleted"`  // drop these
	Messages []Message  `json:"messages"` // add these; oldest first
	Position string     `json:"position"` // for the next Place

	Gap                *SeqRange `json:"gap,omitzero"` // the new messages that Newest has left out
	LastSeq            int64     `json:"last_seq"`
	UnreadCount        int64     `json:"unread_count"`
	UnreadIsLowerBound bool      `json:"unread_is_lower_bound"` // show "at least"
}

// SyncOptions are those of [Client.Sync].
type SyncOptions struct {
	Newest int           // brings at most this many new messages of each channel; 1 is an inbox. It limits no deletes
	Wait   time.Duration // if nothing has changed, the sync waits this long for a change
}

// WatchOptions are those of [Client.Watch].
type WatchOptions struct {
	Newest    int           // as in SyncOptions
	Heartbeat time.Duration // by default 15 seconds
}

// Sync has the changes of any number of channels since their places. A channel can have none, or several. Whoever has
// applied them all keeps no deleted message, however old the places were.
//
// If some channels fail, the changes of the others come first. The error then joins an [Error] for each of them.
func (c *Client) Sync(places []Place, options *SyncOptions) *Stream[Change] {
	o := orZero(options)
	y, err := c.newSyncer(places, o.Newest)
	if err != nil {
		return refusedStream[Change](err)
	}
	s := &Stream[Change]{}
	var end time.Time
	s.read = func(ctx context.Context) ([]Change, error) {
		if end.IsZero() {
			end = time.Now().Add(o.Wait)
		}
		changes, isSettled, err := y.step(ctx, end)
		if len(changes) > 0 {
			end = time.Now()
		}
		s.isDone = isSettled && err == nil && time.Until(end) <= 0
		return changes, err
	}
	return s
}

// Watch repeats [Client.Sync] on one connection, until its context ends. Each item has the changes of one reply. The
// first one comes at once. An item is empty if nothing had changed by then, or for the time of Heartbeat.
func (c *Client) Watch(places []Place, options *WatchOptions) *Stream[[]Change] {
	o := orZero(options)
	y, badPlaces := c.newSyncer(places, o.Newest)
	heartbeat, badHeartbeat := heartbeatOf(o.Heartbeat)
	if err := cmp.Or(badPlaces, badHeartbeat); err != nil {
		return refusedStream[[]Change](err)
	}
	var wait time.Duration
	return &Stream[[]Change]{read: func(ctx context.Context) ([][]Change, error) {
		for end := time.Now().Add(wait); ; {
			changes, isSettled, err := y.step(ctx, end)
			if len(changes) > 0 || (err == nil && isSettled && time.Until(end) <= 0) {
				wait = heartbeat
				return [][]Change{changes}, err
			}
			if err != nil {
				return nil, err
			}
		}
	}}
}

func heartbeatOf(given time.Duration) (time.Duration, error) {
	if given != 0 && given < time.Millisecond {
		return 0, invalid("Heartbeat must be at least a millisecond")
	}
	return cmp.Or(given, 15*time.Second), nil
}

type wirePlace struct {
	address
	Position string `json:"position,omitzero"`
	ReadSeq  int64  `json:"read_seq,omitzero"`
}

// A syncedChannel is one of the reply to a sync.
type syncedChannel struct {
	Change
	outcome
}

type synced struct {
	channels []syncedChannel
	hasMore  bool
}

// sync makes one request.
func (a *attempts) sync(ctx context.Context, places []wirePlace, newest int, wait time.Duration) (synced, error) {
	r := post("/v1/channels:sync", &struct {
		Newest   int         `json:"newest,omitzero"`
		Channels []wirePlace `json:"channels"`
	}{newest, places})
	r.wait = min(wait, maxWait)
	type reply struct {
		More     bool `json:"more"`
		Channels []struct {
			syncedChannel
			address
			Edited   []wireMessage `json:"edited"`
			Messages []wireMessage `json:"messages"`
		} `json:"channels"`
	}
	return a.fetch(ctx, r, plainDecoding, func(w *reply, _ http.Header) (synced, bool) {
		result := synced{hasMore: w.More}
		for _, one := range w.Channels {
			var badEdit, badMessage error
			one.Channel = one.name()
			one.Change.Edited, badEdit = messagesOf(one.Channel, one.Edited)
			one.Change.Messages, badMessage = messagesOf(one.Channel, one.Messages)
			if badEdit != nil || badMessage != nil || (one.Status < 400 && one.Position == "") {
				return result, false
			}
			result.channels = append(result.channels, one.syncedChannel)
		}
		return result, w.Channels != nil
	})
}

// A syncer works in rounds. Each does all that it can for each channel. What has failed for some of them is retried or
// reported after it.
type syncer struct {
	client *Client
	newest int
	names  []string
	places map[string]*wirePlace
	bad    []error // of the names that are no channels; the node would refuse the whole request for one

	// Of this round:
	pending []string         // the channels to ask for
	errs    map[string]error // the channels that have failed
	outages map[string]*Error
	isQuiet bool // nothing has changed

	retries *attempts // since the outages began
}

func (c *Client) newSyncer(places []Place, newest int) (*syncer, error) {
	y := &syncer{client: c, newest: newest, places: map[string]*wirePlace{}}
	for _, p := range places {
		a, err := addressOf(p.Channel)
		switch {
		case err != nil:
			problemOf(err).Channel = p.Channel
			y.bad = append(y.bad, err)
		case y.places[p.Channel] != nil:
			return nil, invalid("a channel must have only one place")
		default:
			y.names = append(y.names, p.Channel)
			y.places[p.Channel] = &wirePlace{a, p.Position, p.ReadSeq}
		}
	}
	return y, nil
}

// step makes at most one request, which may wait until the end. isSettled reports that a round has left nothing to do.
func (y *syncer) step(ctx context.Context, end time.Time) (changes []Change, isSettled bool, err error) {
	ctx, cancel := y.client.untilClosed(ctx)
	defer cancel()
	canWait := 0 < len(y.names) && len(y.names) <= maxSyncChannels

	var wait time.Duration
	if y.errs == nil { // a round begins
		y.pending, y.errs, y.outages, y.isQuiet = slices.Clone(y.names), map[string]error{}, map[string]*Error{}, true
		if canWait && y.retries == nil && len(y.bad) == 0 {
			wait = time.Until(end)
		}
	}
	if len(y.pending) > 0 {
		changes, err = y.ask(ctx, wait)
		y.isQuiet = y.isQuiet && len(changes) == 0
		return changes, false, err
	}

	if isSettled, err = y.endRound(ctx); isSettled && err == nil && y.isQuiet && time.Until(end) > 0 {
		pause := pollPause
		if canWait {
			pause = quietPause
		}
		err = sleep(ctx, min(time.Until(end), pause))
	}
	return nil, isSettled, err
}

// endRound pauses before another round that retries the outages. After the time for retries, they become errors.
func (y *syncer) endRound(ctx context.Context) (isSettled bool, _ error) {
	errs := y.errs
	y.errs = nil
	for _, outage := range y.outages {
		if y.retries == nil {
			y.retries = y.client.newAttempts(nil)
		}
		if err := y.retries.failed(ctx, &failure{problem: outage}); err == nil || ctx.Err() != nil {
			return false, err
		}
		break
	}

	y.retries = nil
	all := slices.Clone(y.bad)
	for _, name := range y.names {
		if outage := y.outages[name]; outage != nil {
			all = append(all, outage.as(ErrUnavailable))
		} else if err := errs[name]; err != nil {
			all = append(all, err)
		}
	}
	return true, errors.Join(all...)
}

func (y *syncer) ask(ctx context.Context, wait time.Duration) (changes []Change, _ error) {
	part := y.pending[:min(len(y.pending), maxSyncChannels)]
	places, _ := convertAll(part, func(name string) wirePlace { return *y.places[name] })
	reply, err := y.client.newAttempts(nil).sync(ctx, places, y.newest, wait)
	if err != nil {
		return nil, err
	}

	isLost := map[string]bool{}
	for _, one := range reply.channels {
		name, place := one.Channel, y.places[one.Channel]
		if place == nil {
			continue
		}
		if one.Status == http.StatusOK {
			place.Position = one.Position
			changes = append(changes, one.Change)
			continue
		}

		problem := one.problem()
		problem.Channel = name
		isLost[name] = place.Position != "" && (one.Code == "unknown_history" || one.Code == "bad_position")
		if isLost[name] || one.Status == http.StatusForbidden {
			place.Position = ""
			changes = append(changes, Change{Channel: name, Reset: true})
		}
		if one.Status >= 500 {
			y.outages[name] = problem
		} else if !isLost[name] {
			y.errs[name] = problem.refusal()
		}
	}

	y.pending = y.pending[len(part):]
	for _, name := range part {
		if (reply.hasMore || isLost[name]) && y.errs[name] == nil && y.outages[name] == nil {
			y.pending = append(y.pending, name)
		}
	}
	return changes, nil
}
