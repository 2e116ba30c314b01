// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"slices"

	"lethe"
)

type store struct {
	cursor string
	rows   []lethe.Message
}

func (s *store) remove(isGone func(lethe.Message) bool) error {
	s.rows = slices.DeleteFunc(s.rows, isGone)
	return nil
}

func (s *store) Cursor(context.Context) (string, error) { return s.cursor, nil }

func (s *store) Commit(_ context.Context, cursor string) error {
	s.cursor = cursor
	return nil
}

func (s *store) Clear(context.Context) error {
	return s.remove(func(lethe.Message) bool { return true })
}

func (s *store) Put(ctx context.Context, m lethe.Message) error {
	err := s.Drop(ctx, m.Channel, lethe.SeqRange{Start: m.Seq, End: m.Seq})
	s.rows = append(s.rows, m)
	return err
}

func (s *store) Drop(_ context.Context, channel string, seqs lethe.SeqRange) error {
	return s.remove(func(m lethe.Message) bool { return m.Channel == channel && seqs.Contains(m.Seq) })
}

func (s *store) Forget(_ context.Context, slot int, start, end int64) error {
	return s.remove(func(m lethe.Message) bool {
		return m.Slot == slot && start <= m.ChannelNumber && m.ChannelNumber <= end
	})
}
