// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"iter"
	"slices"

	"lethe"
)

// The Go client has no copies. This is what an application would keep with Sync, Watch and History.
type cache map[string]*channelCopy

type channelCopy struct {
	Messages    []lethe.Message `json:"messages"`
	Position    string          `json:"position"`
	UnreadCount int64           `json:"unread_count"`
	readSeq     int64
	mustCount   bool // the next sync reads the channel anew, because it would leave out one that has not changed
}

func (c cache) places(channels []string) (places []lethe.Place) {
	for _, channel := range channels {
		one := cmp.Or(c[channel], &channelCopy{})
		place := lethe.Place{Channel: channel, ReadSeq: one.readSeq}
		if !one.mustCount {
			place.Position = one.Position
		}
		places = append(places, place)
	}
	return places
}

func (c cache) markRead(channel string, seq int64) {
	c[channel].readSeq, c[channel].mustCount = seq, true
}

// apply keeps the newest messages, or all if newest is 0.
func (d *driver) apply(ctx context.Context, change lethe.Change, newest int) error {
	next := *cmp.Or(d.cache[change.Channel], &channelCopy{})
	if change.Reset || change.Gap != nil || next.mustCount {
		next.Messages = nil
	}
	var kept []lethe.Message
	for _, m := range next.Messages {
		if at := slices.IndexFunc(change.Edited, func(edit lethe.Message) bool { return edit.Seq == m.Seq }); at >= 0 {
			m = change.Edited[at]
		}
		if !slices.ContainsFunc(change.Deleted, func(gone lethe.SeqRange) bool { return gone.Contains(m.Seq) }) {
			kept = append(kept, m)
		}
	}
	kept = append(kept, change.Messages...)

	if newest > 0 && len(kept) >= newest {
		kept = kept[len(kept)-newest:]
	} else if newest > 0 && len(change.Deleted) > 0 {
		options := &lethe.HistoryOptions{BeforeSeq: change.LastSeq + 1, Limit: newest - len(kept)}
		if len(kept) > 0 {
			options.BeforeSeq = kept[0].Seq
		}
		older, err := d.client.History(change.Channel, options).Collect(ctx)
		if err != nil {
			return err
		}
		kept = append(older, kept...)
	}
	if slices.ContainsFunc(kept, func(m lethe.Message) bool { return m.Payload.String() == "too large" }) {
		return &lethe.Error{Code: "full", Detail: "the cache is full"}
	}
	next.Messages, next.Position, next.UnreadCount = kept, change.Position, change.UnreadCount
	next.mustCount = false
	d.cache[change.Channel] = &next
	return nil
}

// newestOf remembers the limit of a copy for a later call that has none.
func (d *driver) newestOf(c *call, channels []string) int {
	if newest := c.options.take("newest"); newest != nil {
		d.newest[channels[len(channels)-1]] = newest.count()
	}
	return d.newest[channels[len(channels)-1]]
}

func (d *driver) sync(ctx context.Context, c *call) (changed []string, first error) {
	channels, wait := c.at(1).as[[]string](), c.options.take("wait")
	if wait != nil && wait.isNull() {
		panic(notInGo("a duration cannot be nil"))
	}
	options := &lethe.SyncOptions{Newest: d.newestOf(c, channels), Wait: wait.duration()}
	for change, err := range d.client.Sync(d.cache.places(channels), options).All(ctx) {
		if err == nil {
			changed, err = append(changed, change.Channel), d.apply(ctx, change, options.Newest)
		}
		first = cmp.Or(first, err)
	}
	return slices.Compact(changed), first
}

func (d *driver) watch(ctx context.Context, c *call) iter.Seq2[[]string, error] {
	channels := c.at(1).as[[]string]()
	options := &lethe.WatchOptions{Newest: d.newestOf(c, channels), Heartbeat: c.options.take("heartbeat").duration()}
	stream := d.client.Watch(d.cache.places(channels), options)
	return func(yield func([]string, error) bool) {
		for changes, err := range stream.All(ctx) {
			var changed []string
			for _, change := range changes {
				changed, err = append(changed, change.Channel), cmp.Or(err, d.apply(ctx, change, options.Newest))
			}
			if !yield(changed, err) {
				return
			}
		}
	}
}

// sendAgain sends the payloads of a channel, first from its history, and then from a copy that was saved as JSON.
func (d *driver) sendAgain(ctx context.Context, source, target string) (any, error) {
	var saved []lethe.Message
	must(json.Unmarshal(mustHave(json.Marshal(d.cache[source].Messages)), &saved))
	var messages []lethe.NewMessage
	for _, m := range append(mustHave(d.client.History(source, nil).Collect(ctx)), saved...) {
		messages = append(messages, lethe.NewMessage{FromUID: "ann", Payload: m.Payload})
	}
	return d.client.Batch(ctx, target, messages, nil)
}
