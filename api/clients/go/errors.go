// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// The kinds of an [Error], for [errors.Is]. A call that fails has changed nothing, unless its kind says otherwise.
var (
	// ErrInvalid: the request is wrong or too large (400, 413, 422). Correct it.
	ErrInvalid = errors.New("invalid request")
	// ErrDenied: the token does not allow the request, or the sender is blocked (401, 403).
	ErrDenied = errors.New("denied")
	// ErrNotFound: the object does not exist, or was deleted (404, 410).
	ErrNotFound = errors.New("not found")
	// ErrConflict: the channel or the message has changed, or a certificate is not ready (409, 412). From Erase, the
	// code "incomplete" means that an own channel is left, and "outdated" that the salt is that of an earlier erasure.
	ErrConflict = errors.New("conflict")
	// ErrAlreadyDeleted: the ClientMsgNo of a send belongs to a message that was deleted, so it was not stored again.
	// The other messages of a batch are stored. It is a kind of ErrConflict.
	ErrAlreadyDeleted = fmt.Errorf("%w with a deleted message", ErrConflict)
	// ErrHeld: a legal hold forbids the delete or the edit (423). A job has deleted all that is not held.
	ErrHeld = errors.New("held")
	// ErrUnavailable: no node could serve the request in time, the disk is full, or the context has ended.
	ErrUnavailable = errors.New("unavailable")
	// ErrIncomplete: only a part was applied. A job was cancelled or has failed, or SendMany has stored only some
	// messages.
	ErrIncomplete = errors.New("incomplete")

	// ErrOutcomeUnknown: the write may have been applied. To finish it:
	//
	//   - Send, Batch, SendMany: repeat the call with the error's RetryKey as ClientMsgNo.
	//   - If the error has Ranges, pass them to DeleteRanges. A repetition of the call could delete later messages.
	//   - Erase: repeat the call with the error's Salt, and Resume. If the error has a JobID, the erasure goes on.
	//   - Do: repeat the call only if it is safe to carry out twice.
	//   - Otherwise, repeat the call.
	ErrOutcomeUnknown = errors.New("outcome unknown")
)

// ErrClosed is the cause of an [Error] after [Client.Close].
var ErrClosed = errors.New("the client is closed")

// An Error is the failure of a call. Its text has no payload and no token, so it is safe to log.
//
// [errors.Is] finds its kind, such as [ErrConflict], and its cause, such as [context.Canceled]. A write whose context
// ends may have been applied, so test for [ErrOutcomeUnknown] first.
type Error struct {
	Status    int    `json:"status"` // of HTTP; 0 if the error comes from the client
	Code      string `json:"code"`   // for programs, such as "seq_deleted"
	Detail    string `json:"detail"` // for people
	RequestID string `json:"request_id,omitzero"`

	Channel          string `json:"channel,omitzero"`            // the one that has failed, in Sync and Watch
	LastSeq          int64  `json:"last_seq,omitzero"`           // of the channel, if a condition does not hold
	Version          int64  `json:"version,omitzero"`            // of the message, if an edit has expected another
	DeleteID         string `json:"delete_id,omitzero"`          // of the delete that has removed the message
	Hold             string `json:"hold,omitzero"`               // the name of the legal hold
	State            State  `json:"state,omitzero"`              // of a message that is no longer open
	HeldMessageCount int64  `json:"held_message_count,omitzero"` // what a job has left

	// See ErrOutcomeUnknown.
	RetryKey string     `json:"retry_key,omitzero"`
	Ranges   []SeqRange `json:"ranges,omitzero"`
	JobID    string     `json:"job_id,omitzero"`
	Salt     string     `json:"-"` // shows whom a certificate is for, so it stays out of logs

	kind, cause error
}

func (e *Error) Error() string {
	return fmt.Sprintf("lethe: %v: %s: %s", e.kind, e.Code, e.Detail)
}

// Is reports whether target is the kind of the error.
func (e *Error) Is(target error) bool { return errors.Is(e.kind, target) }

// Unwrap returns the cause, or nil.
func (e *Error) Unwrap() error { return e.cause }

// as returns a copy of another kind.
func (e *Error) as(kind error) *Error {
	other := *e
	other.kind = kind
	return &other
}

// refusal returns a copy whose kind is that of its status.
func (e *Error) refusal() *Error {
	switch e.Status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return e.as(ErrDenied)
	case http.StatusNotFound, http.StatusGone:
		return e.as(ErrNotFound)
	case http.StatusConflict, http.StatusPreconditionFailed:
		return e.as(ErrConflict)
	case http.StatusLocked:
		return e.as(ErrHeld)
	}
	return e.as(ErrInvalid)
}

func invalid(detail string) *Error {
	return &Error{kind: ErrInvalid, Code: "bad_parameter", Detail: detail}
}

func unavailable(code, detail string) *Error {
	return &Error{kind: ErrUnavailable, Code: code, Detail: detail}
}

// ended returns the error for a context that has ended. It does not wrap a cause of the caller: that may be the error
// of another call, whose kind would pass for that of this one.
func ended(ctx context.Context) *Error {
	cause := context.Cause(ctx)
	if cause != ErrClosed && cause != context.DeadlineExceeded {
		cause = ctx.Err()
	}
	err := unavailable("context_ended", cause.Error())
	err.cause = cause
	if cause == ErrClosed {
		err.Code = "closed"
	}
	return err
}

// problemOf returns the Error in err, or an empty one.
func problemOf(err error) *Error {
	if problem, ok := errors.AsType[*Error](err); ok {
		return problem
	}
	return &Error{}
}

// An outcome is the status of one item in a reply that has several.
type outcome struct {
	Status int    `json:"status"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
}

func (o outcome) problem() *Error {
	return &Error{Status: o.Status, Code: o.Code, Detail: o.Detail}
}
