// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"fmt"
	"strings"
)

// laterAnswer joins the default name with the seq of the deleted answer that a new one replaces.
const laterAnswer = "-after-"

// An answerLookup has what a channel has of one answer. An abandoned message, which a legal hold keeps, is gone.
type answerLookup struct {
	Answer
	client      *Client
	address     address
	path, key   string
	hasQuestion bool
	message     Message // zero if there is none
}

func (c *Client) newLookup(answer Answer) (*answerLookup, error) {
	a, badChannel := addressOf(answer.Channel)
	path, badPath := channelPath(answer.Channel, "/messages")
	if answer.FromUID == "" || answer.QuestionSeq < 1 {
		return nil, invalid("an answer must have a FromUID, and a QuestionSeq of at least 1")
	}
	key := cmp.Or(answer.ClientMsgNo, fmt.Sprint("answer-", answer.QuestionSeq))
	return &answerLookup{Answer: answer, client: c, address: a, path: path, key: key}, cmp.Or(badChannel, badPath)
}

func (s *answerLookup) take(m Message) {
	isNamed := m.ClientMsgNo == s.key || (s.ClientMsgNo == "" && strings.HasPrefix(m.ClientMsgNo, s.key+laterAnswer))
	switch {
	case m.State == StateAbandoned:
		s.drop(SeqRange{m.Seq, m.Seq})
	case m.Seq == s.QuestionSeq:
		s.hasQuestion = true
	case m.Seq > s.QuestionSeq && isNamed && m.FromUID == s.FromUID && (s.message.Seq == 0 || s.message.Seq == m.Seq):
		s.message = m
	}
}

func (s *answerLookup) drop(ranges ...SeqRange) {
	for _, gone := range ranges {
		s.hasQuestion = s.hasQuestion && !gone.Contains(s.QuestionSeq)
		if gone.Contains(s.message.Seq) {
			s.message = Message{}
		}
	}
}

// load reads from the question to the answer, and returns the position.
func (s *answerLookup) load(ctx context.Context) (string, error) {
	s.hasQuestion, s.message = false, Message{}
	pages := s.client.messagePages(s.Channel, list{start: query("order=asc").withNumber("start_seq", s.QuestionSeq)})
	for m, err := range pages.All(ctx) {
		if err != nil {
			return "", err
		}
		if s.take(m); s.message.Seq != 0 {
			break
		}
	}
	return pages.Position(), nil
}
