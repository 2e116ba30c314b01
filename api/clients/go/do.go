// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"encoding/json/jsontext"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A Request is any request of the HTTP API.
type Request struct {
	Method string // by default GET
	Path   string // such as "/v1/cluster", percent-encoded
	Query  url.Values
	Header http.Header
	Body   any // is written as JSON, unless it is nil

	// Repeatable says whether the request may be sent again after an attempt that may have been applied. By default,
	// only GET, HEAD and PUT are. The others then fail with ErrOutcomeUnknown.
	Repeatable *bool
	// Wait is how long the node may be silent, in addition to the timeout.
	Wait time.Duration
}

var headerName = regexp.MustCompile(`^[\w.-]+$`)

// Do sends a request for which there is no method, with the same retries and errors. It returns the body of the reply.
func (c *Client) Do(ctx context.Context, req Request) ([]byte, error) {
	if !strings.HasPrefix(req.Path, "/") || strings.Contains(req.Path, "#") || !isVisibleASCII(req.Path) {
		return nil, invalid("Path must begin with '/', be percent-encoded, and have no '#'")
	}
	r := &request{
		method: strings.ToUpper(req.Method), path: req.Path, body: req.Body, silence: max(req.Wait, 0),
		header: http.Header{},
	}
	for _, name := range slices.Sorted(maps.Keys(req.Query)) {
		r.query = r.query.join(query(escape(name) + "=" + escape(strings.Join(req.Query[name], ","))))
	}
	for name, values := range req.Header {
		for _, value := range values {
			if !headerName.MatchString(name) || !isText(value) {
				return nil, invalid("a header is not valid in HTTP")
			}
			r.header.Add(name, value)
		}
	}

	var e *effect
	switch {
	case r.method == "", r.method == http.MethodGet, r.method == http.MethodHead:
	case req.Repeatable != nil:
		e = &effect{isSingle: !*req.Repeatable}
	default:
		e = &effect{isSingle: r.method != http.MethodPut}
	}

	var result []byte
	r.take = func(header http.Header, body io.Reader) error {
		data, err := io.ReadAll(body)
		if err != nil {
			return err
		}
		kind := header.Get("Content-Type")
		isJSON := len(data) > 0 && strings.HasPrefix(kind, "application/json")
		if strings.HasPrefix(kind, "text/html") || (isJSON && !jsontext.Value(data).IsValid(plainDecoding)) {
			return errStrange
		}
		result = data
		return nil
	}
	err := c.newAttempts(e).call(ctx, r)
	return result, err
}
