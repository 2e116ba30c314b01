// SPDX-License-Identifier: Apache-2.0

// Package lethe is the client of Lethe, a message store in which what was deleted stays deleted.
//
// A channel is "TYPE/ID", such as "2/room-1". A prefix is "TYPE/" with the start of an id, and stands for all channels
// whose names begin with it. Each pointer to options may be nil.
//
// If a request fails, the client repeats it at the next node. The error of a call says whether it has changed anything:
// see [Error].
package lethe

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Options are those of a [Client].
type Options struct {
	// Token is the access token, if the cluster requires one.
	Token string
	// Timeout is how long a node may be silent. The default is 15 seconds. A context limits a whole call.
	Timeout time.Duration
	// RetryFor is how long a call keeps trying after its first failure. The default is 30 seconds. If it is negative,
	// a call does not try again.
	RetryFor time.Duration
	// TLS has your own certificate authority, or a certificate of the client.
	TLS *tls.Config
	// Transport replaces the client's own, which ignores $http_proxy. It must end a request when its context ends, and
	// must not repeat a write by itself. It cannot be combined with TLS. Set its ExpectContinueTimeout, as
	// http.DefaultTransport does: otherwise the refusal of a large write can be lost, and its outcome is then unknown.
	Transport http.RoundTripper
	// Logger gets a record at the level Info for each retry.
	Logger *slog.Logger
}

// A Client talks to the nodes of one cluster. It keeps connections open, so make one for the whole program. All
// goroutines can share it.
type Client struct {
	servers       []string
	authorization *string // a pointer, so that no format prints it; nil without a token
	timeout       time.Duration
	retryFor      time.Duration
	transport     http.RoundTripper
	own           *http.Transport // nil if the transport is the caller's
	logger        *slog.Logger
	leaders       *leaders
	feeds         *sync.Map     // for each consumer, a channel that is full while Feed runs
	writers       *sync.RWMutex // each writer of an answer holds it for reading, so that Close can wait for all

	life context.Context // ends with Close
	end  context.CancelCauseFunc
}

const (
	maxIdleConnections = 256              // to each node
	idleTime           = 90 * time.Second // less than that after which a node closes a connection
	continueTime       = time.Second      // after which a body is sent anyway, because a proxy may not answer "Expect"
)

var serverEntry = regexp.MustCompile(`^([hH][tT][tT][pP][sS]?://)?([\w.-]+|\[[0-9a-fA-F:.]+\])(?::(\d{1,5}))?(/[^\s?#]*)?$`)

// urlOf returns the URL for an entry of a list of servers, and whether the entry is valid.
func urlOf(entry string) (string, bool) {
	parts := serverEntry.FindStringSubmatch(entry)
	if parts == nil {
		return "", false
	}
	scheme, host, port, path := parts[1], parts[2], cmp.Or(parts[3], "5001"), parts[4]
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "", false
	}
	if scheme == "" {
		return "http://" + host + ":" + port, path == ""
	}
	return strings.ToLower(scheme) + entry[len(scheme):], true
}

// urlsOf reads a list of servers. Either all have TLS or none, so that no failover can send the token in clear.
func urlsOf(servers string) ([]string, error) {
	var urls []string
	for entry := range strings.SplitSeq(servers, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		server, ok := urlOf(strings.TrimRight(entry, "/"))
		if !ok {
			return nil, invalid("servers must be URLs without a user name, such as http://localhost:5001")
		}
		urls = append(urls, server)
		if strings.HasPrefix(server, "https:") != strings.HasPrefix(urls[0], "https:") {
			return nil, invalid("if one server has https://, all must have it")
		}
	}
	if urls == nil {
		return nil, invalid("no server given")
	}
	return urls, nil
}

// New returns a client. It makes no request.
//
// servers has the URLs of the nodes, separated by commas. Name all nodes, because the client uses no others. If one
// URL begins with https://, all must.
func New(servers string, options *Options) (*Client, error) {
	urls, err := urlsOf(servers)
	if err != nil {
		return nil, err
	}
	o := orZero(options)
	c := &Client{
		servers:   urls,
		timeout:   cmp.Or(o.Timeout, 15*time.Second),
		retryFor:  max(cmp.Or(o.RetryFor, 30*time.Second), 0),
		transport: o.Transport,
		logger:    cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		feeds:     new(sync.Map),
		writers:   new(sync.RWMutex),
	}

	switch {
	case !isVisibleASCII(o.Token):
		return nil, invalid("Token must be ASCII without white space")
	case c.timeout < time.Millisecond:
		return nil, invalid("Timeout must be at least a millisecond")
	case o.Transport != nil && o.TLS != nil:
		return nil, invalid("give TLS or Transport, not both")
	}
	if o.Token != "" {
		c.authorization = new("Bearer " + o.Token)
	}
	if c.transport == nil {
		c.own = newTransport(c.timeout, o.TLS)
		c.transport = c.own
	}
	c.leaders = newLeaders(len(c.servers))
	c.life, c.end = context.WithCancelCause(context.Background())
	return c, nil
}

// newTransport speaks only HTTP/1, where giving up a request closes its connection. That tells a node which has hung
// not to carry the request out.
func newTransport(timeout time.Duration, config *tls.Config) *http.Transport {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	return &http.Transport{
		DialContext:           (&net.Dialer{Timeout: timeout}).DialContext,
		TLSClientConfig:       config.Clone(),
		TLSHandshakeTimeout:   timeout,
		ExpectContinueTimeout: min(continueTime, timeout/2),
		MaxIdleConnsPerHost:   maxIdleConnections,
		IdleConnTimeout:       idleTime,
		Protocols:             &protocols,
	}
}

// Close ends the streams that wait for changes, and closes the idle connections. Other requests that are on their way
// get their replies. All later ones fail with [ErrClosed]. It always returns nil.
//
// It also stops each [Client.StreamAnswer], and waits up to five seconds until their answers are deleted.
func (c *Client) Close() error {
	c.end(ErrClosed)
	c.writers.Lock()
	defer c.writers.Unlock()
	if c.own != nil {
		c.own.CloseIdleConnections()
	}
	return nil
}

// untilClosed returns a context that also ends with Close.
func (c *Client) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.life, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// String names the servers, so that a client in a log does not show its token.
func (c *Client) String() string {
	return "lethe.Client(" + strings.Join(c.servers, ",") + ")"
}
