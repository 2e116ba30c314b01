// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"
)

// Limits are those beyond which Lethe deletes the oldest messages of a channel, within seconds. Zero is no limit.
type Limits struct {
	MaxAge      time.Duration `json:"max_age"`
	MaxMessages int64         `json:"max_messages"`
	MaxBytes    int64         `json:"max_bytes"`
	// MaxIdle deletes all messages of a channel this long after its last one. Only a rule can have it.
	MaxIdle time.Duration `json:"max_idle"`
}

// Retention has the own limits of a channel, and those in force.
type Retention struct {
	Limits
	OverrideRules bool          `json:"override_rules"` // only the channel's own limits apply
	InForce       LimitsInForce `json:"in_force"`
	Held          bool          `json:"held"`          // a legal hold suspends the limits; not in lists
	MessageCount  int64         `json:"message_count"` // what a dry run would delete
}

// LimitsInForce come from a channel and from its rules.
type LimitsInForce struct {
	Limits
	Sources []LimitSource `json:"sources"`
}

// A LimitSource says where a limit in force comes from.
type LimitSource struct {
	Name   string `json:"name"`          // of the limit, such as "max_age"
	Source string `json:"source"`        // "channel" or "rule"
	Rule   string `json:"rule,omitzero"` // its name
}

// A Rule has the limits of each channel of a prefix.
type Rule struct {
	Name   string `json:"name"`
	Prefix string `json:"prefix"` // or AllChannels
	Limits
	MessageCount int64 `json:"message_count"` // what a dry run would delete
}

// RetentionOptions are those of [Client.SetRetention].
type RetentionOptions struct {
	// OverrideRules, if true, exempts the channel from all rules, so without a limit it is kept for ever. If the
	// channel overrides the rules now, the call must set this field, and otherwise fails with ErrConflict.
	OverrideRules *bool
	DryRun        bool // only counts what would be deleted
}

// DryRunOptions are those of the other calls that change limits.
type DryRunOptions struct {
	DryRun bool // only counts what would be deleted
}

type wireLimits struct {
	MaxAge      string `json:"max_age,omitzero"`
	MaxMessages int64  `json:"max_messages,omitzero"`
	MaxBytes    int64  `json:"max_bytes,omitzero"`
	MaxIdle     string `json:"max_idle,omitzero"`
	DryRun      bool   `json:"dry_run,omitzero"`
}

func (l Limits) wire(isDry bool) (wireLimits, error) {
	age, badAge := durationText("MaxAge", l.MaxAge)
	idle, badIdle := durationText("MaxIdle", l.MaxIdle)
	return wireLimits{age, l.MaxMessages, l.MaxBytes, idle, isDry}, cmp.Or(badAge, badIdle)
}

func effectUnless(isRead bool) *effect {
	if isRead {
		return nil
	}
	return &effect{}
}

func (c *Client) retention(ctx context.Context, channel string, r *request, isRead bool) (_ Retention, err error) {
	if r.path, err = channelPath(channel, "/retention"); err != nil {
		return Retention{}, err
	}
	type reply struct {
		Retention
		address
	}
	result, err := c.fetch(ctx, r, effectUnless(isRead), func(w *reply) bool { return w.ChannelID != "" })
	return result.Retention, err
}

// Retention returns the limits of a channel.
func (c *Client) Retention(ctx context.Context, channel string) (Retention, error) {
	return c.retention(ctx, channel, &request{method: http.MethodGet}, true)
}

// SetRetention replaces all own limits of a channel.
func (c *Client) SetRetention(
	ctx context.Context, channel string, limits Limits, options *RetentionOptions,
) (Retention, error) {
	o := orZero(options)
	wire, err := limits.wire(o.DryRun)
	if err != nil {
		return Retention{}, err
	}
	body := struct {
		wireLimits
		OverrideRules *bool `json:"override_rules,omitzero"`
	}{wire, o.OverrideRules}
	return c.retention(ctx, channel, &request{method: http.MethodPut, body: &body}, o.DryRun)
}

// RemoveRetention removes the own limits of a channel, so that the rules apply.
func (c *Client) RemoveRetention(ctx context.Context, channel string, options *DryRunOptions) (Retention, error) {
	isDry := orZero(options).DryRun
	r := &request{method: http.MethodDelete, query: query("").withFlag("dry_run", isDry)}
	return c.retention(ctx, channel, r, isDry)
}

type wireRule struct {
	Rule
	filter
}

func (w wireRule) rule() Rule {
	w.Prefix = w.prefix()
	return w.Rule
}

// Rules returns all retention rules.
func (c *Client) Rules(ctx context.Context) ([]Rule, error) {
	type reply struct {
		Rules []wireRule `json:"rules"`
	}
	convert := func(r *reply, _ http.Header) ([]Rule, bool) { return convertAll(r.Rules, wireRule.rule) }
	return c.newAttempts(nil).fetch(ctx, get("/v1/retention", ""), timeDecoding, convert)
}

// SetRule creates or replaces a retention rule for each channel of a prefix, or for [AllChannels].
func (c *Client) SetRule(
	ctx context.Context, name, prefix string, limits Limits, options *DryRunOptions,
) (Rule, error) {
	isDry := orZero(options).DryRun
	path, badName := pathWith("/v1/retention/", "the name of a rule", name)
	f, badPrefix := filterOf(prefix)
	wire, badLimits := limits.wire(isDry)
	if err := cmp.Or(badName, badPrefix, badLimits); err != nil {
		return Rule{}, err
	}
	body := struct {
		wireLimits
		filter
		All bool `json:"all,omitzero"`
	}{wire, f, prefix == AllChannels}
	r := &request{method: http.MethodPut, path: path, body: &body}
	if isDry {
		r.silence = scanTime
	}
	convert := func(w *wireRule, _ http.Header) (Rule, bool) { return w.rule(), w.Name != "" }
	return c.newAttempts(effectUnless(isDry)).fetch(ctx, r, timeDecoding, convert)
}

// RemoveRule removes a retention rule.
func (c *Client) RemoveRule(ctx context.Context, name string) error {
	path, err := pathWith("/v1/retention/", "the name of a rule", name)
	if err != nil {
		return err
	}
	return c.remove(ctx, path, &effect{})
}

// remove removes a rule or a consumer.
func (c *Client) remove(ctx context.Context, path string, e *effect) error {
	type reply struct {
		Name string `json:"name"`
	}
	r := &request{method: http.MethodDelete, path: path}
	_, err := c.fetch(ctx, r, e, func(removed *reply) bool { return removed.Name != "" })
	if errors.Is(err, ErrOutcomeUnknown) && problemOf(err).Code == "not_found" { // an earlier attempt has removed it
		return nil
	}
	return err
}
