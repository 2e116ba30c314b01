// SPDX-License-Identifier: Apache-2.0

// Uses the client that generated.py generates from api/openapi.yaml. The only argument is the address of a node.
package main

import (
	"context"
	"log"
	"os"

	"client/lethe"
)

func check(isRight bool, what string, reply []byte, err error) {
	if err != nil || !isRight {
		log.Fatalf("%s: %v: %s", what, err, reply)
	}
}

func main() {
	log.SetFlags(0)
	ctx := context.Background()
	client, err := lethe.NewClientWithResponses(os.Args[1])
	check(err == nil, "new client", nil, err)

	const kind, id = 2, "from/go"
	const seq int64 = 1
	const reason = "round trip"
	message := lethe.NewMessage{Payload: "hello", ClientMsgNo: new("go-1")}
	sent, err := client.SendMessageWithResponse(ctx, kind, id, nil, message)
	check(err == nil && sent.JSON201 != nil && sent.JSON201.MessageSeq == 1, "send", sent.Body, err)
	again, err := client.SendMessageWithResponse(ctx, kind, id, nil, message)
	check(err == nil && again.JSON200 != nil && again.JSON200.Duplicate, "send again", again.Body, err)

	page, err := client.ReadMessagesWithResponse(ctx, kind, id, &lethe.ReadMessagesParams{StartSeq: new(seq)})
	check(err == nil && page.JSON200 != nil && len(page.JSON200.Messages) == 1 &&
		page.JSON200.Messages[0].Payload == "hello" && page.JSON200.Messages[0].PayloadEncoding == "utf8",
		"read", page.Body, err)

	request := lethe.DeleteRequest{Ranges: &[]lethe.SeqRange{{StartSeq: seq, EndSeq: seq}}, Reason: new(reason)}
	deleted, err := client.DeleteMessagesWithResponse(ctx, kind, id, nil, request)
	check(err == nil && deleted.JSON200 != nil && deleted.JSON200.DeletedCount == 1 &&
		*deleted.JSON200.DeletedAt > int64(1)<<40, "delete", deleted.Body, err)
	list, err := client.ListChannelDeletesWithResponse(ctx, kind, id, nil)
	check(err == nil && list.JSON200 != nil && len(list.JSON200.Deletes) == 1 &&
		list.JSON200.Deletes[0].Reason == reason, "list deletes", list.Body, err)

	gone, err := client.ReadMessageWithResponse(ctx, kind, id, seq, nil)
	check(err == nil && gone.ApplicationproblemJSONDefault != nil &&
		gone.ApplicationproblemJSONDefault.Code == "seq_deleted", "read a deleted message", gone.Body, err)
}
