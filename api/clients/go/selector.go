// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"slices"
	"time"
)

// A Selector chooses messages in many channels. Begin with [FromUser], [FromUsers], [FromAnyone] or [Everything], and
// add conditions with its methods, which return a new selector. A message must meet all conditions.
//
// A missing value never means "any". A call refuses the zero Selector, and a selector with an empty name, an empty
// list, a zero time, or the same condition twice. With a token for a prefix, the selector must have a place.
type Selector struct {
	wire     wireSelector
	hasStart bool
	err      error // the first mistake
}

type wireSelector struct {
	All      bool     `json:"all,omitzero"`
	FromUID  string   `json:"from_uid,omitzero"`
	FromUIDs []string `json:"from_uids,omitzero"`
	filter
	ChannelID      string `json:"channel_id,omitzero"`
	Since          string `json:"since,omitzero"`
	Before         string `json:"before,omitzero"`
	OwnChannelType *int   `json:"own_channel_type,omitzero"`
	OwnPrefix      string `json:"own_prefix,omitzero"`
	ForcePrefix    bool   `json:"force_prefix,omitzero"`
}

// FromUser selects the messages of one user.
func FromUser(uid string) Selector {
	return Selector{wire: wireSelector{FromUID: uid}, hasStart: true}.refuseIf(uid == "", "the user has no name")
}

// FromUsers selects the messages of 1 to 1,000 users.
func FromUsers(uids []string) Selector {
	s := Selector{wire: wireSelector{FromUIDs: slices.Compact(slices.Sorted(slices.Values(uids)))}, hasStart: true}
	return s.refuseIf(len(uids) == 0 || slices.Contains(uids, ""), "give at least one user, each with a name")
}

// FromAnyone selects the messages of all users. It needs a place or a time.
func FromAnyone() Selector {
	return Selector{hasStart: true}
}

// Everything selects every message of the cluster. It takes no conditions.
func Everything() Selector {
	return Selector{wire: wireSelector{All: true}, hasStart: true}
}

func (s Selector) refuseIf(isWrong bool, detail string) Selector {
	if isWrong && s.err == nil {
		s.err = invalid(detail)
	}
	return s
}

// adding checks a new condition.
func (s Selector) adding(name string, hasIt bool, err error) Selector {
	s.err = cmp.Or(s.err, err)
	return s.refuseIf(hasIt, "a selector can have only one "+name)
}

// InChannel sets the place to one channel.
func (s Selector) InChannel(channel string) Selector {
	a, err := addressOf(channel)
	s = s.adding("channel or prefix", s.wire.ChannelType != nil, err)
	s.wire.ChannelType, s.wire.ChannelID = &a.ChannelType, a.ChannelID
	return s
}

// InPrefix sets the place to the channels whose names begin with the prefix.
func (s Selector) InPrefix(prefix string) Selector {
	a, err := split(prefix)
	s = s.adding("channel or prefix", s.wire.ChannelType != nil, err)
	s.wire.filter = filter{&a.ChannelType, a.ChannelID}
	return s
}

// Since keeps the messages from a time on.
func (s Selector) Since(t time.Time) Selector {
	text, err := boundOf("Since", t)
	s = s.adding("Since", s.wire.Since != "", err)
	s.wire.Since = text
	return s
}

// Before keeps the messages from before a time.
func (s Selector) Before(t time.Time) Selector {
	text, err := boundOf("Before", t)
	s = s.adding("Before", s.wire.Before != "", err)
	s.wire.Before = text
	return s
}

// WithOwnPrefix adds all that anyone wrote in the own channels of one user, such as "2/customers/ann/". An erasure also
// removes their names. The prefix must have the user's name between "/" or ":". It is not for [Client.StartDelete].
func (s Selector) WithOwnPrefix(prefix string) Selector {
	a, err := split(prefix)
	s = s.adding("own prefix", s.wire.OwnChannelType != nil, err)
	s.wire.OwnChannelType, s.wire.OwnPrefix = &a.ChannelType, a.ChannelID
	return s.refuseIf(a.ChannelID == "", "an own prefix must have a part of the id")
}

// ForcePrefix accepts an own prefix that does not have the user's name.
func (s Selector) ForcePrefix() Selector {
	s.wire.ForcePrefix = true
	return s
}

func (s Selector) hasTime() bool {
	return s.wire.Since != "" || s.wire.Before != ""
}

func (s Selector) checked() (wireSelector, error) {
	w := s.wire
	hasCondition := w.FromUID != "" || w.FromUIDs != nil || w.ChannelType != nil || s.hasTime()
	s = s.refuseIf(!s.hasStart, "a selector must begin with FromUser, FromUsers, FromAnyone or Everything")
	s = s.refuseIf(!w.All && !hasCondition, "FromAnyone needs a place or a time: to select all, use Everything")
	s = s.refuseIf(w.All && hasCondition, "Everything takes no conditions: begin with FromAnyone")
	return w, s.err
}
