// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
)

const (
	firstPage  = 16 // each page is twice as long as the one before, so a caller that stops early has read little
	maxPage    = 1000
	smallLimit = 100 // is read in one request
)

// paging has the members of each page. The type of a page embeds it.
type paging struct {
	More       *bool      `json:"more"`
	NextCursor string     `json:"next_cursor"`
	Position   string     `json:"position"`
	Unknown    string     `json:"unknown"` // why the list is incomplete
	Damaged    []SeqRange `json:"damaged"`
}

func (p paging) pagingOf() paging { return p }

// A list says which pages to read.
type list struct {
	path     string
	filters  query // of each request
	start    query // of the first request
	limit    int   // of all items; 0: none
	isListed bool  // the filters name the items, and the request takes no limit
	decoding json.Options
	request  func(size int, cursor string) *request // in place of path, filters and start; may be nil
}

// pages returns the items of all pages. items takes them from a page, and reports whether that is from Lethe.
func (c *Client) pages[W interface{ pagingOf() paging }, T any](l list, items func(*W) ([]T, bool)) *Stream[T] {
	if l.limit < 0 {
		return refusedStream[T](invalid("Limit must not be negative"))
	}
	place, size, left := l.start, firstPage, l.limit
	if 0 < l.limit && l.limit <= smallLimit {
		size = l.limit
	}
	var damaged []SeqRange
	var cursor string

	s := &Stream[T]{}
	s.read = func(ctx context.Context) ([]T, error) {
		if l.limit > 0 {
			size = min(size, left)
		}
		q := l.filters.join(place)
		if !l.isListed {
			q = q.withNumber("limit", int64(size))
		}
		r := get(l.path, q)
		if l.request != nil {
			r = l.request(size, cursor)
		}
		var page paging
		found, err := c.newAttempts(nil).fetch(ctx, r, l.decoding, func(w *W, _ http.Header) ([]T, bool) {
			page = (*w).pagingOf()
			found, ok := items(w)
			return found, ok && page.More != nil && (!*page.More || page.NextCursor != "")
		})
		if err != nil {
			return nil, err
		}
		if page.Unknown != "" {
			return nil, unavailable("no_leader", "the list is incomplete: "+page.Unknown)
		}

		size, left, s.position = min(2*size, maxPage), left-len(found), page.Position
		damaged = append(damaged, page.Damaged...)
		if s.isDone = !*page.More || (l.limit > 0 && left <= 0); !s.isDone {
			place, cursor = query("").with("cursor", page.NextCursor), page.NextCursor
		} else if len(damaged) > 0 {
			problem := unavailable("damaged", fmt.Sprint("damaged messages: ", damaged))
			problem.Ranges = damaged
			return found, problem
		}
		return found, nil
	}
	return s
}

// convertAll reports false if the reply had no such list.
func convertAll[W, T any](wires []W, convert func(W) T) ([]T, bool) {
	items := make([]T, len(wires))
	for i, wire := range wires {
		items[i] = convert(wire)
	}
	return items, wires != nil
}
