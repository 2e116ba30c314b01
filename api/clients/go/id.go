// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"net/http"
	"time"
)

// An ID names a message by the ClientMsgNo that it was sent with. If several messages match, it means the newest.
type ID struct {
	ClientMsgNo string
	// FromUID, such as new("ann"), allows only a message of this sender. One of the last day is then found without a
	// scan.
	FromUID *string
	// SentBefore allows only a message from before this time, where the scan begins.
	SentBefore time.Time
}

// check refuses an empty name, which a request would leave out.
func (id ID) check() error {
	if id.ClientMsgNo == "" || (id.FromUID != nil && *id.FromUID == "") {
		return invalid("the ClientMsgNo and the FromUID of an ID must not be empty")
	}
	return nil
}

func (id ID) request(method, channel, route string) (*request, error) {
	path, badPath := channelPath(channel, route)
	q := query("").with("client_msg_no", id.ClientMsgNo).with("from_uid", orZero(id.FromUID))
	r := &request{method: method, path: path, query: q.with("sent_before", timeText(id.SentBefore))}
	return r, cmp.Or(badPath, id.check())
}

// MessageByID returns one message. It fails with [ErrNotFound] if none matches.
func (c *Client) MessageByID(ctx context.Context, channel string, id ID) (Message, error) {
	r, err := id.request(http.MethodGet, channel, "/messages:find")
	if err != nil {
		return Message{}, err
	}
	return c.message(ctx, channel, r)
}

// EditByID is [Client.Edit] for the message that [Client.MessageByID] finds.
func (c *Client) EditByID(
	ctx context.Context, channel string, id ID, expectedVersion int64, payload Payload, options *EditOptions,
) (Edited, error) {
	r, err := id.request(http.MethodPost, channel, "/messages:edit")
	if err != nil {
		return Edited{}, err
	}
	return c.edit(ctx, r, expectedVersion, payload, options)
}

// DeleteByID deletes the message that [Client.MessageByID] finds, or fails with [ErrNotFound].
func (c *Client) DeleteByID(ctx context.Context, channel string, id ID, options *DeleteOptions) (Deleted, error) {
	if err := id.check(); err != nil {
		return Deleted{}, err
	}
	s := selection{ClientMsgNo: id.ClientMsgNo, FromUID: id.FromUID, SentBefore: timeText(id.SentBefore)}
	return c.delete(ctx, channel, s, options)
}
