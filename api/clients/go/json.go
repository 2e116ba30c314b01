// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"strconv"
	"strings"
	"time"
)

// A payload is the user's: it keeps its escapes and its repeated names, and must not make its page unreadable.
// Maps are sorted, so that a value has the same bytes in each retry.
var (
	encoding = json.JoinOptions(
		jsontext.PreserveRawStrings(true), jsontext.AllowDuplicateNames(true), json.Deterministic(true))
	plainDecoding = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
)

// timeDecoding also reads the API's times and durations. It is slower, so messages do without it.
var timeDecoding = json.JoinOptions(plainDecoding, json.WithUnmarshalers(json.JoinUnmarshalers(
	json.UnmarshalFromFunc(func(in *jsontext.Decoder, t *time.Time) error {
		var milliseconds int64
		err := json.UnmarshalDecode(in, &milliseconds)
		*t = timeOf(milliseconds)
		return err
	}),
	json.UnmarshalFromFunc(func(in *jsontext.Decoder, d *time.Duration) (err error) {
		var text string
		if err = json.UnmarshalDecode(in, &text); err == nil {
			*d, err = parseDuration(text)
		}
		return err
	}),
)))

func timeOf(milliseconds int64) time.Time {
	if milliseconds == 0 {
		return time.Time{}
	}
	return time.UnixMilli(milliseconds)
}

func millisecondsOf(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// parseDuration is time.ParseDuration with days.
func parseDuration(text string) (time.Duration, error) {
	var days int64
	if digits, rest, found := strings.Cut(text, "d"); found {
		var err error
		if days, err = strconv.ParseInt(digits, 10, 64); err != nil {
			return 0, err
		}
		text = rest
	}
	return time.ParseDuration(strconv.FormatInt(24*days, 10) + "h" + text)
}

// toJSON returns an error that does not quote the value. Its cause may.
func toJSON(value any) ([]byte, error) {
	data, err := json.Marshal(value, encoding)
	if err == nil {
		return data, nil
	}
	detail := "a value cannot be written as JSON: each text must be UTF-8 without half of a character, each number " +
		"must be finite, and each type must be one that encoding/json/v2 can write"
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok && semantic.GoType != nil {
		detail += "; see the " + semantic.GoType.String()
	}
	return nil, &Error{kind: ErrInvalid, Code: "bad_json", Detail: detail, cause: err}
}
