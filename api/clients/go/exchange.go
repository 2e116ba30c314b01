// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxWait       = 20 * time.Second // a node is asked to hold one request this long
	scanTime      = time.Minute      // a node may be silent this long while it reads many channels
	maxBodyBytes  = 8 << 20          // no node accepts more
	maxHeadBytes  = 24 << 10         // nor more in the path, the query and the headers
	longBodyBytes = 64 << 10         // a body that can take longer than the timeout to send
	pooledBytes   = 1 << 20          // a larger buffer is not kept
)

var (
	errSilent  = errors.New("the node is silent")
	errFrozen  = errors.New("the node is frozen or cut off")
	errStrange = errors.New("the reply is incomplete, or not from Lethe") // such as the login page of a network
)

type request struct {
	method, path string
	query        query
	header       http.Header
	body         any
	retryBody    any           // replaces the body after the first attempt
	wait         time.Duration // the node should wait this long for a change
	silence      time.Duration // the node may be silent this long, in addition to wait and the timeout
	route        route

	// take reads a successful reply. After an error, it is called for the next attempt, and must begin anew.
	take func(header http.Header, body io.Reader) error
}

func get(path string, q query) *request {
	return &request{method: http.MethodGet, path: path, query: q}
}

func post(path string, body any) *request {
	return &request{method: http.MethodPost, path: path, body: body}
}

// content refuses a request that is too large. A node would stop reading it, and that looks like an outage.
func (r *request) content() ([]byte, error) {
	size := len(r.path) + len(r.query)
	for name, values := range r.header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	if size > maxHeadBytes {
		detail := fmt.Sprintf("the path, the query and the headers have %d bytes, but no node accepts that many", size)
		return nil, outcome{http.StatusRequestHeaderFieldsTooLarge, "headers_too_large", detail}.problem().refusal()
	}
	if r.body == nil {
		return nil, nil
	}
	body, err := toJSON(r.body)
	if len(body) > maxBodyBytes {
		detail := fmt.Sprintf("the request has %d bytes, and a node accepts at most %d", len(body), maxBodyBytes)
		return nil, outcome{http.StatusRequestEntityTooLarge, "too_large", detail}.problem().refusal()
	}
	return body, err
}

func (c *Client) newRequest(ctx context.Context, node int, r *request, body []byte) (*http.Request, error) {
	q, target := r.query, c.servers[node]+r.path
	if r.wait > 0 {
		q = q.with("wait", fmt.Sprintf("%dms", (r.wait+time.Millisecond-1).Milliseconds()))
	}
	if q != "" && strings.Contains(r.path, "?") {
		target += "&" + string(q)
	} else if q != "" {
		target += "?" + string(q)
	}

	var content io.Reader
	if body != nil {
		content = bytes.NewReader(body)
	}
	out, err := http.NewRequestWithContext(ctx, r.method, target, content)
	if err != nil {
		return nil, invalid("the method or the path is not valid in HTTP")
	}
	if c.authorization != nil {
		out.Header["Authorization"] = []string{*c.authorization}
	}
	if body != nil {
		out.Header["Content-Type"] = []string{"application/json"}
	}
	maps.Copy(out.Header, r.header)
	return out, nil
}

// A lively reader puts off the timeout whenever bytes move.
type lively struct {
	io.ReadCloser
	timer *time.Timer
	limit time.Duration
}

func (l *lively) Read(buffer []byte) (int, error) {
	n, err := l.ReadCloser.Read(buffer)
	if err == nil {
		l.timer.Reset(l.limit)
	}
	return n, err
}

// attempt sends the request to one node. It returns a *failure if another attempt may succeed. It uses the transport
// without an http.Client, because a redirect would turn a POST into a GET, which succeeds without writing.
func (a *attempts) attempt(ctx context.Context, node int, r *request, body []byte, w *watch) error {
	c := a.client
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := c.timeout + max(r.wait, 0) + r.silence
	timer := time.AfterFunc(limit, func() { cancel(errSilent) })
	defer timer.Stop()
	if w != nil {
		defer time.AfterFunc(watchAfter, func() {
			if c.isReplaced(ctx, w) {
				cancel(errFrozen)
			}
		}).Stop()
	}

	// A write is known to be unsent only if the transport has looked for a connection, and has got none.
	var wanted, got atomic.Bool
	traced := ctx
	if a.effect != nil {
		traced = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
			GetConn: func(string) { wanted.Store(true) },
			GotConn: func(httptrace.GotConnInfo) { got.Store(true) },
		})
	}
	noReply := func(err error) error {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		problem := &Error{Code: "no_reply", Detail: c.servers[node] + ": " + err.Error(), cause: err}
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			problem.Code = "tls_untrusted"
			return &failure{problem: problem, isLasting: true}
		}
		return &failure{problem: problem, isUnknown: got.Load() || !wanted.Load()}
	}

	out, err := c.newRequest(traced, node, r, body)
	if err != nil {
		return err
	}
	if node != a.node { // the address of a leader may have passed to another cluster, which then refuses
		out.Header["Lethe-Cluster"] = []string{w.cluster}
	}
	var reply *http.Response
	if len(body) > longBodyBytes {
		reply, err = c.sendLong(out, func() io.ReadCloser {
			return &lively{io.NopCloser(bytes.NewReader(body)), timer, limit}
		})
	} else {
		reply, err = c.transport.RoundTrip(out)
	}
	if err != nil {
		return noReply(err)
	}
	defer reply.Body.Close()
	got.Store(true)

	c.leaders.learn(node, r.route, reply)
	content := &lively{reply.Body, timer, limit}
	if reply.StatusCode/100 != 2 {
		return a.errorIn(reply, content)
	}
	if err := r.take(reply.Header, content); err != nil {
		return noReply(err)
	}
	return nil
}

// sendLong asks before it sends the body. A node that refuses the token closes the connection at once, and a body that
// is on its way would turn that refusal into a lost reply.
func (c *Client) sendLong(out *http.Request, newBody func() io.ReadCloser) (*http.Response, error) {
	asking := out.Clone(out.Context())
	asking.Header.Set("Expect", "100-continue")
	asking.Body = newBody()
	reply, err := c.transport.RoundTrip(asking)
	if err != nil || reply.StatusCode != http.StatusExpectationFailed {
		return reply, err
	}
	reply.Body.Close() // a proxy refuses that header
	out.Body = newBody()
	return c.transport.RoundTrip(out)
}

// errorIn returns the refusal or the failure in a reply.
func (a *attempts) errorIn(reply *http.Response, body io.Reader) error {
	status, problem := reply.StatusCode, &Error{}
	isOurs := strings.HasPrefix(reply.Header.Get("Content-Type"), "application/problem+json") &&
		json.UnmarshalRead(io.LimitReader(body, maxBodyBytes), problem, plainDecoding) == nil &&
		problem.Status == status && problem.Code != ""
	if !isOurs {
		problem = &Error{Status: status, Code: "http_error", Detail: fmt.Sprint("HTTP status ", status)}
		if isAboutData(status) {
			problem.Detail += ", not from Lethe"
			return &failure{problem: problem, isLasting: true}
		}
	}

	// A proxy can fail after it has forwarded the request, with any status from 500 on.
	f := &failure{problem: problem, isUnknown: mayBeApplied(status) || (!isOurs && status >= 500)}
	switch {
	case status == http.StatusInsufficientStorage: // a full disk is not worth waiting for
		f.retryAfter = math.MaxInt64
	case status < 400, f.isUnknown, status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable:
		f.retryAfter = time.Duration(min(numberIn(reply.Header, "Retry-After"), math.MaxInt32)) * time.Second
	default:
		return a.refused(problem)
	}
	return f
}

// isAboutData reports whether only a node can know what the status says. A proxy that sends it has not reached Lethe.
func isAboutData(status int) bool {
	switch status {
	case http.StatusNotFound, http.StatusConflict, http.StatusGone, http.StatusPreconditionFailed, http.StatusLocked:
		return true
	}
	return false
}

func mayBeApplied(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusInternalServerError, http.StatusBadGateway, http.StatusGatewayTimeout:
		return true
	}
	return false
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// decode reads a whole reply. Its errors do not quote the reply.
func decode(body io.Reader, target any, options json.Options) error {
	buffer := buffers.Get().(*bytes.Buffer)
	defer func() {
		if buffer.Reset(); buffer.Cap() <= pooledBytes {
			buffers.Put(buffer)
		}
	}()
	if _, err := buffer.ReadFrom(body); err != nil {
		return err
	}
	if json.Unmarshal(buffer.Bytes(), target, options) != nil {
		return errStrange
	}
	return nil
}

// fetch makes a call whose reply is a W. convert turns that into the result, and reports whether it is from Lethe.
func (a *attempts) fetch[W, T any](
	ctx context.Context, r *request, options json.Options, convert func(*W, http.Header) (T, bool),
) (T, error) {
	var result T
	r.take = func(header http.Header, body io.Reader) error {
		var wire W
		if err := decode(body, &wire, options); err != nil {
			return err
		}
		converted, ok := convert(&wire, header)
		if !ok {
			return errStrange
		}
		result = converted
		return nil
	}
	err := a.call(ctx, r)
	return result, err
}

// fetch makes a call whose reply is its result. isOurs reports whether that is from Lethe. e is nil for a read.
func (c *Client) fetch[T any](ctx context.Context, r *request, e *effect, isOurs func(*T) bool) (T, error) {
	return c.newAttempts(e).fetch(ctx, r, timeDecoding, func(reply *T, _ http.Header) (T, bool) {
		return *reply, isOurs(reply)
	})
}

// fetchLines reads lines of JSON, up to the first one that take accepts as the last. That also gets the number of bytes
// so far. restart is called before each reply.
func (c *Client) fetchLines[W any](
	ctx context.Context, r *request, restart func(), take func(line *W, size int) (isLast bool, err error),
) error {
	r.header = http.Header{"Accept": {"application/x-ndjson"}}
	r.take = func(_ http.Header, body io.Reader) error {
		restart()
		lines, size := bufio.NewScanner(body), 0
		lines.Buffer(make([]byte, longBodyBytes), math.MaxInt)
		for lines.Scan() {
			if len(lines.Bytes()) == 0 {
				continue
			}
			var line W
			if json.Unmarshal(lines.Bytes(), &line, plainDecoding) != nil {
				break
			}
			size += len(lines.Bytes())
			if isLast, err := take(&line, size); err != nil {
				break
			} else if isLast {
				return nil
			}
		}
		if err := lines.Err(); err != nil {
			return err
		}
		return errStrange
	}
	return c.newAttempts(nil).call(ctx, r)
}
