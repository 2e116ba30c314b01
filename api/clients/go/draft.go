// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// docs/reference/api.md describes how a streamed answer is stored.

const piecePrefix = "lethe-piece-" // of the ClientMsgNo

// An Answer names a streamed answer, for its writer and for its readers.
type Answer struct {
	Channel     string
	QuestionSeq int64  // of the message that it answers
	FromUID     string // who answers
	// ClientMsgNo is that of the finished message, by default "answer-SEQ". Set it for a second answer to one question.
	ClientMsgNo string
}

// A piece is the payload of a message that has a part of an answer. No member is optional.
type piece struct {
	Answer      *string `json:"answer"`
	QuestionSeq *int64  `json:"question_seq"`
	Number      *int    `json:"number"`
	Text        *string `json:"text"`
}

func pieceOf(m Message) *piece {
	if !strings.HasPrefix(m.ClientMsgNo, piecePrefix) || m.ExpiresAt.IsZero() || m.Payload.encoding != EncodingJSON {
		return nil
	}
	var p piece
	err := json.Unmarshal(m.Payload.Bytes(), &p, plainDecoding)
	if err != nil || p.Answer == nil || p.QuestionSeq == nil || p.Number == nil || p.Text == nil {
		return nil
	}
	return &p
}

// IsPiece reports whether the message is a piece of a streamed answer. Leave those out when you show or copy a channel.
func (m Message) IsPiece() bool { return pieceOf(m) != nil }

// A draft is what a channel has of one answer, as of the last update.
type draft struct {
	Answer
	client   *Client
	address  address
	path     string // of the channel
	position string
	messages map[int64]draftMessage // by seq: the question, the pieces and the finished answer
}

type draftMessage struct {
	Message
	piece *piece
}

func (c *Client) newDraft(answer Answer) (*draft, error) {
	a, badChannel := addressOf(answer.Channel)
	path, badPath := channelPath(answer.Channel, "")
	if err := cmp.Or(badChannel, badPath); err != nil {
		return nil, err
	}
	if answer.FromUID == "" || answer.QuestionSeq < 1 {
		return nil, invalid("an answer must have a FromUID, and a QuestionSeq of at least 1")
	}
	answer.ClientMsgNo = cmp.Or(answer.ClientMsgNo, fmt.Sprint("answer-", answer.QuestionSeq))
	return &draft{Answer: answer, client: c, address: a, path: path, messages: map[int64]draftMessage{}}, nil
}

func (d *draft) hasQuestion() bool {
	_, found := d.messages[d.QuestionSeq]
	return found
}

func (d *draft) find(key string) (Message, bool) {
	for seq, one := range d.messages {
		if seq > d.QuestionSeq && one.ClientMsgNo == key {
			return one.Message, true
		}
	}
	return Message{}, false
}

// pieces returns those that make up the text: the ones from the last number 0 on. If one is missing, none do.
func (d *draft) pieces() (found []draftMessage) {
	for _, seq := range slices.Sorted(maps.Keys(d.messages)) {
		if one := d.messages[seq]; seq > d.QuestionSeq && one.piece != nil {
			if *one.piece.Number != len(found) {
				found = nil
			}
			if *one.piece.Number == len(found) {
				found = append(found, one)
			}
		}
	}
	return found
}

// isFresh is for a legal hold, which keeps pieces that have expired. The node's clock decides, as ours can be wrong.
func (d *draft) isFresh(ctx context.Context, piece Message) (bool, error) {
	since := query("").with("since", fmt.Sprintf("-%dms", piece.ExpiresAt.Sub(piece.Timestamp).Milliseconds()))
	oldest, err := d.client.messagePages(d.Channel, list{start: since, limit: 1}).Collect(ctx)
	return len(oldest) > 0 && oldest[0].Seq <= piece.Seq, err
}

func (d *draft) take(m Message) {
	p := pieceOf(m)
	isItsPiece := p != nil && *p.Answer == d.ClientMsgNo && *p.QuestionSeq == d.QuestionSeq
	isNamed := isItsPiece || m.ClientMsgNo == d.ClientMsgNo
	if _, isKnown := d.messages[m.Seq]; isKnown || m.Seq == d.QuestionSeq || (isNamed && m.FromUID == d.FromUID) {
		d.messages[m.Seq] = draftMessage{m, p}
	}
}

func (d *draft) load(ctx context.Context) error {
	clear(d.messages)
	pages := d.client.messagePages(d.Channel, list{start: query("order=asc").withNumber("start_seq", d.QuestionSeq)})
	for m, err := range pages.All(ctx) {
		if err != nil {
			return err
		}
		d.take(m)
	}
	d.position = pages.Position()
	return nil
}

// update reads all changes, and reports whether there were any. It waits up to the given time for one.
func (d *draft) update(ctx context.Context, wait time.Duration) (hasChanged bool, _ error) {
	for a := d.client.newAttempts(nil); ; {
		if d.position == "" {
			if err := d.load(ctx); err != nil {
				return false, err
			}
			hasChanged = true
		}
		if hasChanged {
			wait = 0
		}
		reply, err := a.sync(ctx, []wirePlace{{address: d.address, Position: d.position}}, 0, wait)
		if err != nil || (len(reply.channels) == 0 && !reply.hasMore) {
			return hasChanged, err
		}

		for _, one := range reply.channels {
			switch {
			case one.Status >= 500:
				if err := a.failed(ctx, &failure{problem: one.problem()}); err != nil {
					return false, err
				}
			case one.Code == "unknown_history": // the cluster was restored
				d.position = ""
			case one.Status != http.StatusOK:
				return false, one.problem().refusal()
			default:
				d.apply(one.Change)
				if hasChanged = true; !reply.hasMore {
					return true, nil
				}
			}
		}
	}
}

func (d *draft) apply(change Change) {
	for _, gone := range change.Deleted {
		maps.DeleteFunc(d.messages, func(seq int64, _ draftMessage) bool { return gone.Contains(seq) })
	}
	for _, m := range slices.Concat(change.Edited, change.Messages) {
		d.take(m)
	}
	d.position = change.Position
}
