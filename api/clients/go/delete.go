// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"
)

// DeleteOptions are those of a delete in one channel.
type DeleteOptions struct {
	// Erase makes the nodes remove the messages from all files now, not within a day.
	Erase bool
	// Reason and Operator stay in the delete log, so put no personal data there.
	Reason, Operator string
	// DryRun returns the same result, and deletes nothing.
	DryRun bool
	// IfMatch makes the delete fail with ErrConflict if the channel has another ETag.
	IfMatch *string
	// Clamp shortens a range that ends after the last message, which is otherwise refused. It is only for DeleteRanges.
	Clamp bool
}

// Deleted is the result of a delete in one channel.
type Deleted struct {
	DeleteID            string     `json:"delete_id,omitzero"` // empty if the delete log needs no record
	Ranges              []SeqRange `json:"ranges"`
	LastSeq             int64      `json:"last_seq"` // that the channel has had; 0 if none, or if it is forgotten
	DeletedCount        int64      `json:"deleted_count"`
	AlreadyDeletedCount int64      `json:"already_deleted_count"` // includes those of an attempt whose reply was lost
	PurgedEverywhere    bool       `json:"purged_everywhere"`     // false while that is pending, also with Erase
	DryRun              bool       `json:"dry_run"`
	Period
}

// A Period has the times of a request as the node has read them. One that was not given is zero.
type Period struct {
	Since  time.Time `json:"since_timestamp,omitzero"`
	Before time.Time `json:"before_timestamp,omitzero"`
}

// A selection is what a delete in one channel deletes.
type selection struct {
	Seqs   []int64    `json:"seqs,omitzero"`
	Ranges []SeqRange `json:"ranges,omitzero"`
	Keep   *int64     `json:"keep,omitzero"`
	Since  string     `json:"since,omitzero"`
	Before string     `json:"before,omitzero"`
	Clamp  bool       `json:"clamp,omitzero"`

	ClientMsgNo string  `json:"client_msg_no,omitzero"`
	FromUID     *string `json:"from_uid,omitzero"`
	SentBefore  string  `json:"sent_before,omitzero"`
}

// Delete deletes 1 to 10,000 messages.
func (c *Client) Delete(ctx context.Context, channel string, seqs []int64, options *DeleteOptions) (Deleted, error) {
	if len(seqs) == 0 {
		return Deleted{}, invalid("give at least one seq")
	}
	return c.delete(ctx, channel, selection{Seqs: seqs}, options)
}

// DeleteRanges deletes 1 to 10,000 ranges, such as those of a dry run.
func (c *Client) DeleteRanges(
	ctx context.Context, channel string, ranges []SeqRange, options *DeleteOptions,
) (Deleted, error) {
	if len(ranges) == 0 {
		return Deleted{}, invalid("give at least one range")
	}
	return c.delete(ctx, channel, selection{Ranges: ranges, Clamp: orZero(options).Clamp}, options)
}

// DeleteBefore deletes the messages from before a time.
func (c *Client) DeleteBefore(
	ctx context.Context, channel string, before time.Time, options *DeleteOptions,
) (Deleted, error) {
	end, err := boundOf("before", before)
	if err != nil {
		return Deleted{}, err
	}
	return c.delete(ctx, channel, selection{Before: end}, options)
}

// DeleteSince deletes the messages from a time up to now.
// It can take along what arrives during the call, but a retry deletes nothing newer.
func (c *Client) DeleteSince(
	ctx context.Context, channel string, since time.Time, options *DeleteOptions,
) (Deleted, error) {
	start, err := boundOf("since", since)
	if err != nil {
		return Deleted{}, err
	}
	return c.delete(ctx, channel, selection{Since: start}, options)
}

// DeleteBetween deletes the messages from one time up to just before another.
func (c *Client) DeleteBetween(
	ctx context.Context, channel string, since, before time.Time, options *DeleteOptions,
) (Deleted, error) {
	start, badStart := boundOf("since", since)
	end, badEnd := boundOf("before", before)
	if err := cmp.Or(badStart, badEnd); err != nil {
		return Deleted{}, err
	}
	return c.delete(ctx, channel, selection{Since: start, Before: end}, options)
}

// Clear deletes the messages that the channel has now.
// It can take along what arrives during the call, but a retry deletes nothing newer.
func (c *Client) Clear(ctx context.Context, channel string, options *DeleteOptions) (Deleted, error) {
	return c.delete(ctx, channel, selection{Keep: new(int64)}, options)
}

// KeepNewest is [Client.Clear], except for the newest messages. It refuses a count of 0.
func (c *Client) KeepNewest(ctx context.Context, channel string, count int64, options *DeleteOptions) (Deleted, error) {
	if count < 1 {
		return Deleted{}, invalid("count must be at least 1: to delete all messages, call Clear")
	}
	return c.delete(ctx, channel, selection{Keep: &count}, options)
}

// delete first turns a selection that depends on the state of the channel into ranges, which can be repeated.
func (c *Client) delete(ctx context.Context, channel string, s selection, options *DeleteOptions) (Deleted, error) {
	o := orZero(options)
	path, badPath := channelPath(channel, "/deletes")
	header, badCondition := condition(o.IfMatch, false)
	if err := cmp.Or(badPath, badCondition); err != nil {
		return Deleted{}, err
	}
	if o.Clamp && s.Ranges == nil {
		return Deleted{}, invalid("Clamp is only for DeleteRanges")
	}
	bodyOf := func(s selection, isDry bool) any {
		return &struct {
			selection
			EditOptions
			DryRun bool `json:"dry_run,omitzero"`
		}{s, EditOptions{o.Erase, o.Reason, o.Operator}, isDry}
	}
	run := func(e *effect, body, retryBody any) (Deleted, error) {
		r := &request{method: http.MethodPost, path: path, header: header, body: body, retryBody: retryBody}
		return c.fetch(ctx, r, e, func(d *Deleted) bool { return d.Ranges != nil })
	}

	e := &effect{isHarmlessLate: true} // it names seqs, which are never used again
	if isFixed := (s.Seqs != nil || s.Ranges != nil) && !s.Clamp; isFixed && !o.DryRun {
		return run(e, bodyOf(s, false), nil)
	}
	planned, err := run(nil, bodyOf(s, true), nil)
	if planned.DryRun = o.DryRun; err != nil || o.DryRun || len(planned.Ranges) == 0 {
		return planned, err
	}

	// With Clamp, it also succeeds if the channel was forgotten meanwhile. One message is not worth its read.
	fixed := bodyOf(selection{Ranges: planned.Ranges, Clamp: s.ClientMsgNo == ""}, false)
	first := fixed
	if o.IfMatch == nil && ((s.Keep != nil && *s.Keep == 0) || (s.Since != "" && s.Before == "")) {
		first, e = bodyOf(s, false), &effect{} // only the node can find the end so that no conditional send survives
	}
	deleted, err := run(e, first, fixed)
	if errors.Is(err, ErrOutcomeUnknown) {
		problemOf(err).Ranges = planned.Ranges
	} else if err == nil {
		deleted.Period = planned.Period
	}
	return deleted, err
}

// A DeleteRecord is an entry of the delete log.
type DeleteRecord struct {
	Channel      string     `json:"channel"`
	DeleteID     string     `json:"delete_id"`
	Ranges       []SeqRange `json:"ranges"`
	DeletedCount int64      `json:"deleted_count"`
	DeletedAt    time.Time  `json:"deleted_at"`
	Erase        bool       `json:"erase"`
	Operator     string     `json:"operator"`
	Reason       string     `json:"reason"`
}

// DeletesOptions select records of the delete log.
type DeletesOptions struct {
	Since, Until     time.Time
	Operator, Reason string
	// IncludeAutomatic says whether to list expiries and edits. By default, only Operator or Reason list them.
	IncludeAutomatic *bool
	Limit            int
}

// Deletes has the delete log of a channel.
func (c *Client) Deletes(channel string, options *DeletesOptions) *Stream[DeleteRecord] {
	path, err := channelPath(channel, "/deletes")
	if err != nil {
		return refusedStream[DeleteRecord](err)
	}
	return c.deleteRecords(path, "", orZero(options))
}

// DeletesOfPrefix has the delete log of a prefix, or of [AllChannels].
func (c *Client) DeletesOfPrefix(prefix string, options *DeletesOptions) *Stream[DeleteRecord] {
	f, err := filterOf(prefix)
	if err != nil {
		return refusedStream[DeleteRecord](err)
	}
	return c.deleteRecords("/v1/deletes", f.query(), orZero(options))
}

func (c *Client) deleteRecords(path string, q query, o DeletesOptions) *Stream[DeleteRecord] {
	q = q.withPeriod(o.Since, o.Until).with("operator", o.Operator).with("reason", o.Reason)
	if o.IncludeAutomatic != nil {
		q = q.with("include_automatic", strconv.FormatBool(*o.IncludeAutomatic))
	}
	type record struct {
		DeleteRecord
		address
	}
	type page struct {
		paging
		Deletes []record `json:"deletes"`
	}
	l := list{path: path, filters: q, limit: o.Limit, decoding: timeDecoding}
	return c.pages(l, func(p *page) ([]DeleteRecord, bool) {
		return convertAll(p.Deletes, func(r record) DeleteRecord {
			r.Channel = r.name()
			return r.DeleteRecord
		})
	})
}
