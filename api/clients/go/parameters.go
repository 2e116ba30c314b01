// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"crypto/rand"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// AllChannels is the prefix of all channels, for the methods that take a prefix as an argument. They refuse the empty
// string, so that a missing value selects nothing.
const AllChannels = "*"

const maxIDBytes = 255

func orZero[T any](pointer *T) (value T) {
	if pointer != nil {
		value = *pointer
	}
	return value
}

// newKey returns a retry key, or a salt.
func newKey() string {
	var key [16]byte
	rand.Read(key[:])
	return hex.EncodeToString(key[:])
}

func isVisibleASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

func isText(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f })
}

func fitsPath(text string) bool {
	return text != "" && text != "." && text != ".."
}

// escape writes a space as %20, because a node refuses "+" in a name.
func escape(text string) string {
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// pathWith returns a path that ends in the value.
func pathWith(start, name, value string) (string, error) {
	if !isText(value) || !fitsPath(value) {
		return "", invalid(name + " must be a text without control characters, and not empty, '.' or '..'")
	}
	return start + escape(value), nil
}

// An address is a channel as requests and replies have it.
type address struct {
	ChannelType int    `json:"channel_type"`
	ChannelID   string `json:"channel_id"`
}

func (a address) name() string {
	return strconv.Itoa(a.ChannelType) + "/" + a.ChannelID
}

func badChannel() error {
	return &Error{kind: ErrInvalid, Code: "bad_channel", Detail: "a channel is TYPE/ID, such as 2/room-1: TYPE is " +
		"0 to 255, and ID has 1 to 255 bytes of UTF-8, has no control character, and is not '.' or '..'"}
}

// split takes a channel or a prefix. The id of a prefix can be empty: "2/" selects a whole type.
func split(name string) (address, error) {
	digits, id, found := strings.Cut(name, "/")
	number, err := strconv.ParseUint(digits, 10, 8)
	if !found || err != nil || (len(digits) > 1 && digits[0] == '0') || len(id) > maxIDBytes || !isText(id) {
		return address{}, badChannel()
	}
	return address{int(number), id}, nil
}

func addressOf(channel string) (address, error) {
	a, err := split(channel)
	if err == nil && !fitsPath(a.ChannelID) {
		err = badChannel()
	}
	return a, err
}

func channelPath(channel, rest string) (string, error) {
	a, err := addressOf(channel)
	return "/v1/channels/" + strconv.Itoa(a.ChannelType) + "/" + escape(a.ChannelID) + rest, err
}

// A filter is a prefix as requests and replies have it. Without a type, it has all channels.
type filter struct {
	ChannelType   *int   `json:"channel_type,omitzero"`
	ChannelPrefix string `json:"channel_prefix,omitzero"`
}

func filterOf(prefix string) (filter, error) {
	if prefix == AllChannels {
		return filter{}, nil
	}
	a, err := split(prefix)
	return filter{&a.ChannelType, a.ChannelID}, err
}

func (f filter) prefix() string {
	if f.ChannelType == nil {
		return AllChannels
	}
	return address{*f.ChannelType, f.ChannelPrefix}.name()
}

func (f filter) query() query {
	if f.ChannelType == nil {
		return ""
	}
	return query("").with("channel_type", strconv.Itoa(*f.ChannelType)).with("channel_prefix", f.ChannelPrefix)
}

// A query is the encoded parameters of a URL. Its methods leave out zero values.
type query string

func (q query) join(other query) query {
	if q == "" || other == "" {
		return q + other
	}
	return q + "&" + other
}

func (q query) with(name, value string) query {
	if value == "" {
		return q
	}
	return q.join(query(name + "=" + escape(value)))
}

func (q query) withNumber(name string, value int64) query {
	if value == 0 {
		return q
	}
	return q.with(name, strconv.FormatInt(value, 10))
}

func (q query) withSeq(name string, seq *int64) query {
	if seq == nil {
		return q
	}
	return q.with(name, strconv.FormatInt(*seq, 10))
}

func (q query) withFlag(name string, isSet bool) query {
	if !isSet {
		return q
	}
	return q.with(name, "true")
}

func (q query) withPeriod(since, until time.Time) query {
	return q.with("since", timeText(since)).with("until", timeText(until))
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}

// boundOf takes a time that selects what to delete. A missing one must not select more than was meant, so it refuses
// the zero time, and also time.UnixMilli(0).
func boundOf(name string, t time.Time) (string, error) {
	if t.UnixMilli() <= 0 {
		return "", invalid(name + " must be a time after the start of 1970")
	}
	return timeText(t), nil
}

// durationText does not round, because a number without its unit is nanoseconds, and would expire everything.
func durationText(name string, d time.Duration) (string, error) {
	if d < 0 || d%time.Millisecond != 0 {
		return "", invalid(name + " must be positive, and whole milliseconds, such as 24 * time.Hour")
	}
	if d == 0 {
		return "", nil
	}
	return strconv.FormatInt(d.Milliseconds(), 10) + "ms", nil
}
