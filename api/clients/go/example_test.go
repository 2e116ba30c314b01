// SPDX-License-Identifier: Apache-2.0

package lethe_test

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"

	"lethe"
)

func Example() {
	ctx := context.Background()
	client, err := lethe.New(os.Getenv("LETHE_SERVER"), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	sent, err := client.Send(ctx, "2/examples/hello", "ann", lethe.Text("hello"), nil)
	if err != nil {
		log.Fatal(err)
	}
	for message, err := range client.History("2/examples/hello", &lethe.HistoryOptions{Limit: 50}).All(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(message.FromUID, message.Payload)
	}
	if _, err := client.Delete(ctx, "2/examples/hello", []int64{sent.Seq}, nil); err != nil {
		log.Fatal(err)
	}
	// Output: ann hello
}

// The other examples share these two.
var ctx = context.Background()

func connect() *lethe.Client {
	client, err := lethe.New(os.Getenv("LETHE_SERVER"), &lethe.Options{Token: os.Getenv("LETHE_TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func ExampleJSON() {
	client := connect()
	defer client.Close()

	type order struct {
		ID    uint64 `json:"id"`
		Title string `json:"title"`
	}
	sent, err := client.Send(ctx, "2/examples/orders", "ann", lethe.JSON(order{1 << 63, "tea"}), nil)
	if err != nil {
		log.Fatal(err)
	}
	message, err := client.Message(ctx, "2/examples/orders", sent.Seq)
	if err != nil {
		log.Fatal(err)
	}
	var received order
	if err := message.Payload.Decode(&received); err != nil {
		log.Fatal(err)
	}
	fmt.Println(received.ID, received.Title)
	// Output: 9223372036854775808 tea
}

func ExampleError() {
	client := connect()
	defer client.Close()

	sent, err := client.Send(ctx, "2/examples/edits", "ann", lethe.Text("helo"), nil)
	if err != nil {
		log.Fatal(err)
	}
	for _, text := range []string{"hello", "hi"} { // both have read version 1
		_, err := client.Edit(ctx, "2/examples/edits", sent.Seq, 1, lethe.Text(text), nil)
		if problem, ok := errors.AsType[*lethe.Error](err); ok && errors.Is(err, lethe.ErrConflict) {
			fmt.Println("someone was faster: the version is now", problem.Version)
		} else if err != nil {
			log.Fatal(err)
		}
	}
	// Output: someone was faster: the version is now 2
}

// A room shows its newest messages, and then follows the changes without a gap.
func ExampleClient_Tail() {
	client := connect()
	defer client.Close()

	const room = "2/examples/tail"
	history := client.History(room, &lethe.HistoryOptions{Limit: 50})
	if _, err := history.Collect(ctx); err != nil {
		log.Fatal(err)
	}
	if _, err := client.Send(ctx, room, "bob", lethe.Text("anyone here?"), nil); err != nil {
		log.Fatal(err)
	}

	for event, err := range client.Tail(room, &lethe.TailOptions{Position: history.Position()}).All(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		if event.Kind == lethe.EventMessage {
			fmt.Println(event.Message.Payload)
			break
		}
	}
	// Output: anyone here?
}

// An inbox has the last message of each room, and counts the unread ones.
func ExampleClient_Sync() {
	client := connect()
	defer client.Close()

	sent, err := client.Batch(ctx, "2/examples/inbox", []lethe.NewMessage{
		{FromUID: "bob", Payload: lethe.Text("one")},
		{FromUID: "bob", Payload: lethe.Text("two")},
		{FromUID: "bob", Payload: lethe.Text("three")},
	}, nil)
	if err != nil {
		log.Fatal(err)
	}

	places := []lethe.Place{{Channel: "2/examples/inbox", ReadSeq: sent[0].Seq}}
	for change, err := range client.Sync(places, &lethe.SyncOptions{Newest: 1}).All(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		for _, last := range change.Messages {
			fmt.Println(change.Channel, last.Payload, change.UnreadCount)
		}
	}
	// Output: 2/examples/inbox three 2
}

// Any process can follow the answer. Here another goroutine does.
func ExampleClient_StreamAnswer() {
	client := connect()
	defer client.Close()

	question, err := client.Send(ctx, "2/examples/assistant", "ann", lethe.Text("Why?"), nil)
	if err != nil {
		log.Fatal(err)
	}
	answer := lethe.Answer{Channel: "2/examples/assistant", QuestionSeq: question.Seq, FromUID: "bot"}

	var reader sync.WaitGroup
	reader.Go(func() {
		for event, err := range client.FollowAnswer(answer, nil).All(ctx) {
			if err != nil {
				log.Fatal(err)
			}
			// A page would show event.Text meanwhile, and drop it after lethe.AnswerGone.
			if event.Kind == lethe.AnswerDone {
				fmt.Println(event.Message.Payload)
			}
		}
	})

	model := func(yield func(string, error) bool) {
		for _, piece := range []string{"Be", "cause", "."} {
			if !yield(piece, nil) {
				return
			}
		}
	}
	if _, err := client.StreamAnswer(ctx, answer, model, nil); err != nil {
		log.Fatal(err)
	}
	reader.Wait()
	// Output: Because.
}

func ExampleClient_Erase() {
	client := connect()
	defer client.Close()

	if _, err := client.Send(ctx, "2/examples/erase", "carl", lethe.Text("my address"), nil); err != nil {
		log.Fatal(err)
	}
	carl := lethe.FromUser("carl").InPrefix("2/examples/")
	var random [16]byte
	rand.Read(random[:])
	salt := hex.EncodeToString(random[:]) // Store it with the request first. After a crash, repeat the call with it.
	erasure, err := client.Erase(ctx, carl, &lethe.EraseOptions{Reason: "request 17", Salt: salt, Resume: true})
	if err != nil {
		log.Fatal(err)
	}
	// Keep erasure.Certificate and erasure.Salt.

	left, err := client.Count(ctx, carl)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(erasure.Certificate) > 0, left.MessageCount)
	// Output: true 0
}
