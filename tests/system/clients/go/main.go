// SPDX-License-Identifier: Apache-2.0

// The driver calls the Go client for the shared suite, with the protocol and the names of driver.py: one JSON line in,
// one out. During each call, other goroutines use the same client, and are cancelled at random moments.
package main

import (
	"bufio"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"lethe"
)

const otherChannel = "9/other"

type object = map[string]any

type driver struct {
	client   *lethe.Client
	isDirect bool // false: each request counts for the faults of a proxy
	cache    cache
	newest   map[string]int // of the copies, by the last channel of a sync
	store    store
}

// asPython writes results as the Python client has them.
var asPython = json.JoinOptions(jsontext.AllowDuplicateNames(true), json.WithMarshalers(json.JoinMarshalers(
	json.MarshalFunc(func(t time.Time) ([]byte, error) { return json.Marshal(t.UnixMilli()) }),
	json.MarshalFunc(func(d time.Duration) ([]byte, error) {
		return json.Marshal(strings.Replace(d.String(), "h0m0s", "h", 1))
	}),
	json.MarshalFunc(func(l lethe.LimitsInForce) ([]byte, error) {
		return json.Marshal(object{"max_messages": orNull(l.MaxMessages), "sources": l.Sources})
	}),
	json.MarshalFunc(func(e lethe.AnswerEvent) ([]byte, error) {
		if e.Kind == lethe.AnswerText {
			return json.Marshal(e)
		}
		return json.Marshal(struct {
			Kind    lethe.AnswerEventKind `json:"event"`
			Message lethe.Message         `json:"message,omitzero"`
		}{e.Kind, e.Message})
	}),
	json.MarshalFunc(func(m lethe.Message) ([]byte, error) {
		if m.Payload.Encoding() == lethe.EncodingBytes {
			var numbers []int
			for _, b := range m.Payload.Bytes() {
				numbers = append(numbers, int(b))
			}
			m.Payload = lethe.JSON(numbers)
		} else if len(m.Payload.String()) > 4000 && m.Payload.Encoding() == lethe.EncodingJSON {
			m.Payload = lethe.Text(m.Payload.String()) // Python refuses a number with so many digits
		}
		return m.MarshalJSON()
	}),
)))

func orNull[T comparable](value T) any {
	var zero T
	if value == zero {
		return nil
	}
	return value
}

// with returns the members of a result, and some more.
func with(result any, more object) object {
	var members map[string]jsontext.Value
	must(json.Unmarshal(mustHave(json.Marshal(result, asPython)), &members))
	for name, value := range members {
		if _, ok := more[name]; !ok {
			more[name] = value
		}
	}
	return more
}

func must(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func mustHave[T any](value T, err error) T {
	must(err)
	return value
}

var kinds = []struct {
	name string
	err  error
}{
	{"AlreadyDeleted", lethe.ErrAlreadyDeleted}, {"Conflict", lethe.ErrConflict}, {"Invalid", lethe.ErrInvalid},
	{"Denied", lethe.ErrDenied}, {"NotFound", lethe.ErrNotFound}, {"Held", lethe.ErrHeld},
	{"Unavailable", lethe.ErrUnavailable}, {"OutcomeUnknown", lethe.ErrOutcomeUnknown},
	{"Incomplete", lethe.ErrIncomplete},
}

func problemOf(err error) *lethe.Error {
	problem, ok := errors.AsType[*lethe.Error](err)
	if !ok {
		log.Panic("no error of the client: ", err)
	}
	return problem
}

func replyOf(err error, result any) object {
	problem, kind := problemOf(err), "LetheError"
	for _, one := range slices.Backward(kinds) {
		if errors.Is(problem, one.err) {
			kind = one.name
		}
	}
	var erasure any
	if members, ok := result.(object); ok && members["certificate"] != nil {
		erasure = result
	}
	return object{
		"error": []string{kind, problem.Code}, "text": err.Error(), "problem": with(problem, object{"results": result}),
		"retry_key": orNull(problem.RetryKey), "job_id": orNull(problem.JobID), "salt": orNull(problem.Salt),
		"erasure": erasure,
	}
}

func (d *driver) disturb(ctx context.Context) {
	for ctx.Err() == nil {
		short, cancel := context.WithTimeout(ctx, rand.N(5*time.Millisecond))
		state, err := d.client.Channel(short, otherChannel)
		cancel()
		if (err != nil && !errors.Is(err, lethe.ErrUnavailable)) || (err == nil && state.Name != otherChannel) {
			log.Panic("a wrong reply: ", state, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(40 * time.Millisecond):
		}
	}
}

func (d *driver) perform(c *call) (reply object) {
	defer func() {
		switch fault := recover().(type) {
		case nil:
		case notInGo:
			reply = object{"error": []string{"Invalid", "bad_parameter"}, "text": string(fault)}
		default:
			panic(fault)
		}
	}()
	if d.isDirect && c.method != "connect" {
		var others sync.WaitGroup
		defer others.Wait()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for range 2 {
			others.Go(func() { d.disturb(ctx) })
		}
	}

	result, err := d.dispatch(context.Background(), c)
	if len(c.options) > 0 {
		log.Panic("the driver has not passed on: ", c.method, slices.Collect(maps.Keys(c.options)))
	}
	if err != nil {
		return replyOf(err, result)
	}
	return object{"result": result, "position": orNull(c.position), "unmatched": c.unmatched}
}

func main() {
	d := &driver{cache: cache{}, newest: map[string]int{}}
	for in := bufio.NewReader(os.Stdin); ; {
		line, err := in.ReadBytes('\n')
		if err == io.EOF {
			return
		}
		must(err)
		reply := d.perform(parseCall(line))
		reply["cache"], reply["rows"] = d.cache, d.store.rows
		fmt.Printf("%s\n", mustHave(json.Marshal(reply, asPython)))
	}
}
