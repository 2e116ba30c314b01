// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"time"
)

const (
	waitPause = 200 * time.Millisecond // before a node is asked again to wait
)

// A Stage is a step in the life of a delete.
type Stage string

// The stages, in their order. A job has only the last two.
const (
	Applied   Stage = "applied"   // no replica serves the messages
	Purged    Stage = "purged"    // no file of a node has them
	Confirmed Stage = "confirmed" // all consumers have dropped them
)

// WaitOptions make a call return when a stage is reached everywhere, or when a time is over. So check its result.
type WaitOptions struct {
	For  Stage
	Wait time.Duration // by default 30 seconds
}

// Progress says how far a delete or a job has come.
type Progress struct {
	PurgedEverywhere    bool           `json:"purged_everywhere"`
	ConfirmedEverywhere bool           `json:"confirmed_everywhere"` // false also if that is not known
	Consumers           []Confirmation `json:"consumers"`
}

func (p Progress) hasReached(stage Stage) bool {
	return (stage == Purged && p.PurgedEverywhere) || (stage == Confirmed && p.ConfirmedEverywhere)
}

// A Confirmation is that of one consumer.
type Confirmation struct {
	Name  string `json:"name"`
	State string `json:"state"` // "pending" or "confirmed"
}

// A DeleteStatus is the state of a delete, or of the old payload of an edit.
type DeleteStatus struct {
	DeleteID          string         `json:"delete_id"`
	Replicas          []ReplicaState `json:"replicas"`
	AppliedEverywhere bool           `json:"applied_everywhere"`
	PurgedAt          time.Time      `json:"purged_at"`
	Progress
}

// A ReplicaState is the state of a delete at one node.
type ReplicaState struct {
	Node      uint64   `json:"node"`
	State     string   `json:"state"` // "pending", "applied", "unknown" or "purged"
	BlockedBy []string `json:"blocked_by"`
}

// DeleteStatus returns the state of a delete or an edit.
func (c *Client) DeleteStatus(ctx context.Context, deleteID string, options *WaitOptions) (DeleteStatus, error) {
	path, err := pathWith("/v1/deletes/", "a delete id", deleteID)
	if err != nil {
		return DeleteStatus{}, err
	}
	stage, end := options.goal()
	isOurs := func(s *DeleteStatus) bool { return s.DeleteID != "" }
	return c.await(ctx, path, stage, end, isOurs, func(s DeleteStatus) bool {
		return s.hasReached(stage) || (stage == Applied && s.AppliedEverywhere)
	})
}

func (o *WaitOptions) goal() (Stage, time.Time) {
	return orZero(o).For, time.Now().Add(cmp.Or(orZero(o).Wait, 30*time.Second))
}

// await reads a delete or a job until the wait for the stage is over, or until the end.
func (c *Client) await[T any](
	ctx context.Context, path string, stage Stage, end time.Time, isOurs func(*T) bool, isOver func(T) bool,
) (T, error) {
	for {
		r := get(path, "")
		if hold := min(time.Until(end), maxWait); stage != "" && hold > 0 {
			r.query, r.wait = r.query.with("wait_for", string(stage)), hold
		}
		state, err := c.fetch(ctx, r, nil, isOurs)
		if err != nil || stage == "" || isOver(state) || time.Until(end) <= 0 {
			return state, err
		}
		if err := sleep(ctx, waitPause); err != nil {
			return state, err
		}
	}
}

// Certificate returns the certificate of erasure of a delete: JSON, with the bytes that the node has sent. It fails
// with [ErrConflict] if the delete is not purged after the wait.
func (c *Client) Certificate(ctx context.Context, deleteID string, wait time.Duration) ([]byte, error) {
	path, err := pathWith("/v1/deletes/", "a delete id", deleteID)
	if err != nil {
		return nil, err
	}
	return c.certificate(ctx, path, time.Now().Add(wait), "")
}

func (c *Client) certificate(ctx context.Context, path string, end time.Time, jobID string) ([]byte, error) {
	var text []byte
	r := get(path+"/certificate", "")
	r.take = func(_ http.Header, body io.Reader) (err error) {
		var signed struct {
			Format string `json:"format"`
		}
		text, err = io.ReadAll(body)
		if err == nil && (json.Unmarshal(text, &signed) != nil || signed.Format == "") {
			err = errStrange
		}
		return err
	}

	var open error // the last refusal, which says what the certificate waits for
	for {
		r.wait = min(time.Until(end), maxWait)
		err := c.newAttempts(nil).call(ctx, r)
		if err == nil {
			return text, nil
		}
		isPending := errors.Is(err, ErrConflict)
		if isPending {
			open = err
		}
		if jobID != "" && (isPending || errors.Is(err, ErrHeld)) {
			job, err := c.Job(ctx, jobID, nil)
			if err := cmp.Or(err, checkJob(job)); err != nil && !errors.Is(err, ErrUnavailable) {
				return nil, err
			}
		}
		if ctx.Err() == nil {
			mayCome := isPending || (errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrClosed))
			if !mayCome || time.Until(end) <= 0 {
				return nil, err
			}
		}
		if err := sleep(ctx, waitPause); err != nil {
			if open != nil {
				problemOf(err).Detail += ", and " + problemOf(open).Detail
			}
			return nil, err
		}
	}
}
