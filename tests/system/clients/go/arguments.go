// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"
	"math"
	"net/http"
	"time"

	"lethe"
)

// notInGo is the panic for a call that would not compile, such as one with a list in place of a user. A null does
// compile: it becomes the zero value, which the client must then refuse.
type notInGo string

// A value is an argument, or nil if it is not given.
type value jsontext.Value

func (v *value) UnmarshalJSON(text []byte) error {
	*v = append(value{}, text...)
	return nil
}

func (v value) isNull() bool { return v == nil || string(v) == "null" }

func (v value) as[T any]() (result T) {
	if v != nil && json.Unmarshal(v, &result) != nil {
		panic(notInGo("a value of the wrong type"))
	}
	return result
}

func (v value) text() string  { return v.as[string]() }
func (v value) flag() bool    { return v.as[bool]() }
func (v value) number() int64 { return v.as[int64]() }
func (v value) count() int    { return v.as[int]() }

// duration turns a given 0 into a negative duration, because 0 is the default in Go.
func (v value) duration() time.Duration {
	if v.isNull() {
		return 0
	}
	if seconds := v.as[float64](); seconds != 0 {
		return time.Duration(math.Round(seconds*1000)) * time.Millisecond
	}
	return -time.Second
}

func (v value) time() time.Time {
	switch {
	case v.isNull():
		return time.Time{}
	case v[0] == '"':
		return mustHave(time.Parse(time.DateOnly, v.text()))
	}
	return time.UnixMilli(v.number())
}

func (v value) prefix() string {
	if v.isNull() {
		return lethe.AllChannels
	}
	return v.text()
}

func (v value) payload() lethe.Payload {
	if v == nil {
		return lethe.Payload{}
	}
	if v[0] != '"' {
		return lethe.JSON(jsontext.Value(v))
	}
	switch text := v.text(); text {
	case "$bytes":
		return lethe.Bytes([]byte{0, 255})
	case "$half":
		return lethe.JSON(object{"text": "secret \xf0\x9f"})
	case "$nan":
		return lethe.JSON([]float64{math.NaN()})
	case "$set":
		type set chan string
		return lethe.JSON(object{"secret": make(set)})
	default:
		return lethe.Text(text)
	}
}

// named are options, or the members of a message. The driver takes each one out, so that it forgets none.
type named map[string]value

func (n named) take(name string) value {
	defer delete(n, name)
	return n[name]
}

func (n named) message() lethe.NewMessage {
	return lethe.NewMessage{
		FromUID: n.take("from_uid").text(), Payload: n.take("payload").payload(),
		ClientMsgNo: n.take("client_msg_no").text(), TTL: n.take("ttl").duration(),
		Timestamp: n.take("timestamp").time(), ExpectedLastSeq: n.take("expected_last_seq").as[*int64](),
	}
}

func (n named) deleteOptions() *lethe.DeleteOptions {
	return &lethe.DeleteOptions{
		Erase: n.take("erase").flag(), Reason: n.take("reason").text(), Operator: n.take("operator").text(),
		DryRun: n.take("dry_run").flag(), IfMatch: n.take("if_match").as[*string](), Clamp: n.take("clamp").flag(),
	}
}

func (n named) waitOptions() *lethe.WaitOptions {
	return &lethe.WaitOptions{For: n.take("wait_for").as[lethe.Stage](), Wait: n.take("wait").duration()}
}

func (n named) limits() lethe.Limits {
	return lethe.Limits{
		MaxAge: n.take("max_age").duration(), MaxIdle: n.take("max_idle").duration(),
		MaxMessages: n.take("max_messages").number(), MaxBytes: n.take("max_bytes").number(),
	}
}

func (n named) selector(users value) (s lethe.Selector) {
	switch {
	case n.take("all").flag():
		s = lethe.Everything()
	case users == nil || string(users) == `"$anyone"`:
		s = lethe.FromAnyone()
	case users[0] == '{':
		s = lethe.FromUsers(users.as[named]()["$users"].as[[]string]())
	default:
		s = lethe.FromUser(users.text())
	}
	if v := n.take("channel"); v != nil {
		s = s.InChannel(v.text())
	}
	if v := n.take("prefix"); v != nil {
		s = s.InPrefix(v.text())
	}
	if v := n.take("since"); v != nil {
		s = s.Since(v.time())
	}
	if v := n.take("before"); v != nil {
		s = s.Before(v.time())
	}
	if v := n.take("own_prefix"); v != nil {
		s = s.WithOwnPrefix(v.text())
	}
	if n.take("force_prefix").flag() {
		s = s.ForcePrefix()
	}
	return s
}

// A call is one line of the input.
type call struct {
	method    string
	arguments []value
	options   named
	take      int // of the items of a stream
	outcomes  int // if it is not 0, this many items are taken, with the code of each error in its place

	// Of the stream:
	position  string
	unmatched []string
}

func parseCall(line []byte) *call {
	parts := value(line).as[[4]value]()
	return &call{
		method: parts[0].text(), arguments: parts[1].as[[]value](), options: parts[2].as[named](),
		take: parts[3].count(),
	}
}

func (c *call) id() lethe.ID {
	id := lethe.ID{ClientMsgNo: c.at(1).text(), SentBefore: c.options.take("sent_before").time()}
	if sender := c.options.take("from_uid"); sender != nil {
		id.FromUID = new(sender.text())
	}
	return id
}

func (c *call) answer() lethe.Answer {
	return lethe.Answer{
		Channel: c.at(0).text(), QuestionSeq: c.at(1).number(),
		FromUID: c.options.take("from_uid").text(), ClientMsgNo: c.options.take("client_msg_no").text(),
	}
}

// piecesAt asks the test, which replies with a piece, with null for the end, or with false for a failure.
func piecesAt(url string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for {
			var piece any
			reply := mustHave(http.Post(url, "", nil))
			must(json.UnmarshalRead(reply.Body, &piece))
			must(reply.Body.Close())
			if piece == false {
				yield("", &lethe.Error{Code: "model", Detail: "the model has failed"})
			}
			if text, ok := piece.(string); !ok || !yield(text, nil) {
				return
			}
		}
	}
}

func (c *call) at(place int) value {
	if place >= len(c.arguments) {
		return nil
	}
	return c.arguments[place]
}
