// SPDX-License-Identifier: Apache-2.0

// The caller of tests/bench/clients.py for Go.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"lethe"
)

var text = strings.Repeat("text ", 20)

// A way returns the number of messages that a call has read or sent.
type way map[string]func(channel string) int

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func decode[T any](reply *http.Response, err error) (result T) {
	defer must(reply, err).Body.Close()
	must(0, json.Unmarshal(must(io.ReadAll(reply.Body)), &result))
	return result
}

// bare decodes into structs, which is the cheapest way.
func bare(server string) way {
	channels := "http://" + strings.TrimPrefix(server, "http://") + "/v1/channels/"
	type message struct {
		Seq         int64  `json:"message_seq,omitzero"`
		ID          string `json:"message_id,omitzero"`
		Timestamp   int64  `json:"timestamp,omitzero"`
		ClientMsgNo string `json:"client_msg_no"`
		FromUID     string `json:"from_uid"`
		Payload     string `json:"payload"`
	}
	type page struct {
		Messages []message `json:"messages"`
	}
	return way{
		"page": func(channel string) int {
			return len(decode[page](http.Get(channels + channel + "/messages?limit=50")).Messages)
		},
		"send": func(channel string) int {
			body := must(json.Marshal(&message{ClientMsgNo: rand.Text(), FromUID: "ann", Payload: text}))
			sent := decode[message](http.Post(channels+channel+"/messages", "application/json", bytes.NewReader(body)))
			return int(min(sent.Seq, 1))
		},
	}
}

func withClient(servers string) way {
	ctx, client := context.Background(), must(lethe.New(servers, nil))
	return way{
		"page": func(channel string) int {
			return len(must(client.History(channel, &lethe.HistoryOptions{Limit: 50}).Collect(ctx)))
		},
		"send": func(channel string) int {
			return int(min(must(client.Send(ctx, channel, "ann", lethe.Text(text), nil)).Seq, 1))
		},
		"export": func(channel string) (count int) {
			for message, err := range client.Export(lethe.FromAnyone().InChannel(channel)).All(ctx) {
				must(message, err)
				count++
			}
			return count
		},
	}
}

func main() {
	servers := os.Args[1]
	calls := withClient(servers)
	if os.Args[2] == "bare" {
		calls = bare(strings.Split(servers, ",")[0])
	}
	for {
		var kind, channel string
		var times, count int
		_, err := fmt.Scanln(&kind, &channel, &times)
		if err == io.EOF {
			return
		}
		for range must(times, err) {
			count += calls[kind](channel)
		}
		fmt.Println(count)
	}
}
