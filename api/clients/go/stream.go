// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"iter"
)

// A Stream has results that come in several replies. It makes no request before the first iteration, and holds no
// connection between two items, so it needs no closing. It is for one goroutine at a time.
//
// A stream is read once. After a break or an error, another iteration continues where the last one has ended.
type Stream[T any] struct {
	// read returns the next items, which may be none. Its error comes after them. It moves on only after a complete
	// reply, and sets isDone with the last one.
	read   func(context.Context) ([]T, error)
	isDone bool
	items  []T
	err    error

	position  string
	unmatched []string
}

// refusedStream fails each time, so that it never looks empty.
func refusedStream[T any](err error) *Stream[T] {
	return &Stream[T]{read: func(context.Context) ([]T, error) { return nil, err }}
}

// All iterates over the items. An error is the last pair of an iteration. That includes the end of the context, so a
// part never looks like the whole.
func (s *Stream[T]) All(ctx context.Context) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		for {
			if hasItem, err := s.fill(ctx); !hasItem {
				if err != nil {
					yield(none, err)
				}
				return
			}
			item := s.items[0]
			s.items[0], s.items = none, s.items[1:]
			if !yield(item, nil) {
				return
			}
		}
	}
}

// Collect returns all items of a stream that ends. With an error, it returns those before it.
func (s *Stream[T]) Collect(ctx context.Context) (all []T, _ error) {
	for {
		if hasItem, err := s.fill(ctx); !hasItem {
			return all, err
		}
		if all == nil {
			all = s.items
		} else {
			all = append(all, s.items...)
		}
		s.items = nil
	}
}

func (s *Stream[T]) fill(ctx context.Context) (hasItem bool, err error) {
	for {
		switch {
		case len(s.items) == 0 && (s.err != nil || s.isDone):
			err, s.err = s.err, nil
			return false, err
		case ctx.Err() != nil:
			return false, ended(ctx)
		case len(s.items) > 0:
			return true, nil
		}
		s.items = nil
		s.items, s.err = s.read(ctx)
	}
}

// Position is that of a [Client.History] that you have read to its end. A [Client.Tail] or a [Client.Sync] from there
// has all later messages, edits and deletes. After a break or an error, it can be past messages that you have not seen.
func (s *Stream[T]) Position() string { return s.position }

// UnmatchedFromUIDs are those of a [Client.Export] after its last message, as in [Counts].
func (s *Stream[T]) UnmatchedFromUIDs() []string { return s.unmatched }
