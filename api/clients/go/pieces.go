// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"iter"
	"runtime"
	"strings"
	"sync"
	"unicode/utf8"
)

const maxAnswerBytes = 1 << 20

// An answerText is the text so far, which one goroutine extends and another reads.
type answerText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (t *answerText) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

// add turns what is not UTF-8 into U+FFFD.
func (t *answerText) add(text string) error {
	text = strings.ToValidUTF8(text, "\ufffd")
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.text.Len()+len(text) > maxAnswerBytes {
		return &Error{kind: ErrInvalid, Code: "too_large", Detail: "the answer has more than 1 MiB"}
	}
	t.text.WriteString(text)
	return nil
}

// start collects the text in a goroutine. The function that this sends at its end returns its error, or panics as it.
func (t *answerText) start(ctx context.Context, source AnswerSource, begun Sent) <-chan func() error {
	result := make(chan func() error, 1)
	go func() {
		outcome := func() error { runtime.Goexit(); return nil }
		defer func() {
			if cause := recover(); cause != nil {
				outcome = func() error { panic(cause) }
			}
			result <- outcome
		}()
		err := t.collect(ctx, source(ctx, begun))
		outcome = func() error { return err }
	}()
	return result
}

// collect takes pieces until they or the context end.
func (t *answerText) collect(ctx context.Context, pieces iter.Seq2[string, error]) error {
	var rest string // the start of a character
	for piece, err := range pieces {
		if err != nil {
			return err
		} else if ctx.Err() != nil {
			return ended(ctx)
		}
		piece, rest = cutPartialRune(rest + piece)
		if err := t.add(piece); err != nil {
			return err
		}
	}
	return t.add(rest)
}

func cutPartialRune(text string) (whole, rest string) {
	for at := len(text) - 1; at >= max(len(text)-utf8.UTFMax+1, 0); at-- {
		if !utf8.FullRuneInString(text[at:]) {
			return text[:at], text[at:]
		}
	}
	return text, ""
}
