// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// JobOptions are those of [Client.StartDelete].
type JobOptions struct {
	// Erase, Reason and Operator are as in DeleteOptions.
	Erase    bool   `json:"erase,omitzero"`
	Reason   string `json:"reason,omitzero"`
	Operator string `json:"operator,omitzero"`
	// Block refuses later messages of the user.
	Block bool `json:"block,omitzero"`
	// ForgetChannels also removes the selected channels that are then empty, with their names.
	ForgetChannels bool `json:"forget_channels,omitzero"`
}

// EraseOptions are those of [Client.Erase]. The first four are as in [JobOptions].
type EraseOptions struct {
	Reason, Operator      string
	Block, ForgetChannels bool
	// Salt is 32 random hex digits, new for each erasure. Store it first: after a crash, only it leads to the proof.
	Salt string
	// Resume says that Salt was made for this request, so messages that came after its erasure began are no failure.
	Resume bool
	// Wait is by default an hour, or less if only consumers that have stopped are missing. If it is negative, the call
	// looks once.
	Wait time.Duration
}

// A StartedJob runs in the cluster, and goes on even if your program ends.
type StartedJob struct {
	JobID string `json:"job_id"`
	// Salt shows whom the certificate is for. Keep it with the certificate, because no node does.
	Salt string `json:"salt"`
	// UnmatchedFromUIDs is as in Counts. It is nil if that is not known.
	UnmatchedFromUIDs []string `json:"unmatched_from_uids,omitzero"`
}

// An Erasure is the result of [Client.Erase].
type Erasure struct {
	StartedJob
	Certificate    []byte `json:"certificate"` // JSON, with the bytes that the node has sent
	MessageCount   int64  `json:"message_count"`
	NothingMatched bool   `json:"nothing_matched"` // no message at all, or none for one of the names
	Repeated       bool   `json:"repeated"`        // an earlier request with the given salt has begun the erasure
	// These came after it began, and remain. They may be those of a new account.
	NewerMessageCount    int64 `json:"newer_message_count"`
	NewerOwnChannelCount int64 `json:"newer_own_channel_count"`
	// OwnChannelsJobID is the request id of the own channels' records in the delete log.
	OwnChannelsJobID string `json:"own_channels_job_id,omitzero"`
}

// A Job is the state of a job.
type Job struct {
	ID               string  `json:"id"`
	Kind             string  `json:"kind"`
	State            string  `json:"state"`         // "queued", "running", "done", "failed", "cancelled" or "held"
	Fraction         float64 `json:"progress"`      // of its work that is done, from 0 to 1
	MessageCount     int64   `json:"message_count"` // deleted so far
	HeldMessageCount int64   `json:"held_message_count"`
	Operator         string  `json:"operator"`
	Reason           string  `json:"reason"`
	Detail           string  `json:"detail"`
	Period                   // the job spares the messages of other times
	Progress
}

func (j *Job) isOurs() bool     { return j.State != "" }
func (j *Job) hasStopped() bool { return j.State == "failed" || j.State == "cancelled" }

func jobPath(jobID string) (string, error) {
	return pathWith("/v1/jobs/", "a job id", jobID)
}

type jobBody struct {
	wireSelector
	JobOptions
	Salt string `json:"salt"`
}

// A jobReply is the reply to a jobBody.
type jobReply struct {
	Erasure
	ID      string         `json:"id"`
	State   string         `json:"state"`
	Summary string         `json:"summary"`
	Held    int64          `json:"held_message_count"`
	Stalled bool           `json:"stalled"`
	Resume  bool           `json:"resume"`
	Proof   jsontext.Value `json:"certificate"`
}

// StartDelete starts a job that deletes the selected messages, and does not wait for it.
func (c *Client) StartDelete(ctx context.Context, selector Selector, options *JobOptions) (StartedJob, error) {
	selector = selector.refuseIf(selector.wire.OwnPrefix != "", "an own prefix is for Erase, not for StartDelete")
	wire, err := selector.checked()
	if err != nil {
		return StartedJob{}, err
	}
	body := jobBody{wire, orZero(options), newKey()} // with an old salt, the node would delete nothing
	isOurs := func(r *jobReply) bool { return r.ID != "" }
	begun, err := c.fetch(ctx, post("/v1/messages:delete", &body), &effect{}, isOurs)
	begun.JobID = begun.ID
	return begun.StartedJob, err
}

// Erase removes the selected messages from every file of every node, and returns the certificate. It returns when the
// nodes, the schedule of backups and all consumers have confirmed.
//
// It refuses a selector with a time, so that it never succeeds after it has spared some messages of a user. For a
// period, use [Client.StartDelete] with Erase.
//
// When the wait or the context ends, it fails with [ErrOutcomeUnknown], and the erasure goes on. It fails with
// [ErrHeld] if a legal hold keeps some messages, with [ErrIncomplete] after a cancel, and with [ErrConflict]. If a
// certificate exists, it returns the result also with an error. Keep that.
func (c *Client) Erase(ctx context.Context, selector Selector, options *EraseOptions) (Erasure, error) {
	o := orZero(options)
	wire, err := selector.refuseIf(selector.hasTime(), "Erase takes no times: for a period, call StartDelete").checked()
	if err != nil {
		return Erasure{}, err
	}
	salt, end := keyOr(o.Salt), time.Now().Add(cmp.Or(o.Wait, time.Hour))
	r := post("/v1/erasures", &jobBody{wire, JobOptions{true, o.Reason, o.Operator, o.Block, o.ForgetChannels}, salt})
	ask := func(resume bool, wait time.Duration, e *effect) (jobReply, error) {
		r.query, r.wait, r.silence = query("").withFlag("resume", resume), wait, scanTime
		return c.fetch(ctx, r, e, func(reply *jobReply) bool { return reply.State != "" })
	}
	reply, err := ask(o.Resume || o.Salt == "", 0, &effect{}) // it does not wait, so that the id is known
	if err != nil {
		if errors.Is(err, ErrOutcomeUnknown) {
			problemOf(err).Salt = salt
		}
		return Erasure{}, err
	}

	var erasure Erasure
	for isRepeated := reply.Repeated && o.Salt != ""; ; {
		if reply.Proof != nil && (reply.Resume || reply.State != "open") {
			erasure = reply.Erasure
			erasure.JobID, erasure.Salt, erasure.Certificate, erasure.Repeated = reply.ID, salt, reply.Proof, isRepeated
		}
		if reply.State != "open" || time.Until(end) <= 0 || (o.Wait == 0 && reply.Stalled) {
			break
		}
		var next jobReply
		if err = sleep(ctx, waitPause); err == nil {
			next, err = ask(reply.Resume, min(time.Until(end), maxWait), nil)
		}
		if err == nil {
			reply = next
		} else if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrClosed) || ctx.Err() != nil {
			break
		}
	}

	problem := &Error{kind: ErrConflict, Status: http.StatusConflict, Code: "conflict", Detail: reply.Summary}
	switch {
	case reply.State == "closed" && erasure.Certificate != nil:
		return erasure, nil
	case reply.State == "held", reply.State == "cancelled":
		return Erasure{}, checkJob(Job{ID: reply.ID, State: reply.State, HeldMessageCount: reply.Held})
	case reply.State == "incomplete", reply.State == "outdated":
		problem.Code = reply.State
		return erasure, problem
	case err != nil:
		problem = problemOf(err)
		problem.Detail += ", and " + reply.Summary
	}
	problem.JobID, problem.Salt = reply.ID, salt
	return erasure, problem.as(ErrOutcomeUnknown)
}

// Job returns the state of a job.
func (c *Client) Job(ctx context.Context, jobID string, options *WaitOptions) (Job, error) {
	stage, end := options.goal()
	path, err := jobPath(jobID)
	if err != nil {
		return Job{}, err
	}
	isOver := func(j Job) bool { return j.hasReached(stage) || j.hasStopped() }
	return c.await(ctx, path, stage, end, (*Job).isOurs, isOver)
}

// checkJob returns an error if the job will never have a certificate.
func checkJob(job Job) error {
	switch {
	case job.State == "held":
		const format = "a legal hold keeps %d messages, and the others are deleted: erase again when it is lifted"
		return &Error{
			kind: ErrHeld, Status: http.StatusLocked, Code: "held", Detail: fmt.Sprintf(format, job.HeldMessageCount),
			JobID: job.ID, HeldMessageCount: job.HeldMessageCount,
		}
	case job.hasStopped():
		detail := "the job has ended in the state '" + job.State + "', so messages may remain: erase again"
		return &Error{kind: ErrIncomplete, Code: job.State, Detail: detail, JobID: job.ID}
	}
	return nil
}

// JobCertificate is [Client.Certificate] for a job. It fails with [ErrHeld] or [ErrIncomplete] as [Client.Erase] does.
func (c *Client) JobCertificate(ctx context.Context, jobID string, wait time.Duration) ([]byte, error) {
	path, err := pathWith("/v1/erasures/", "a job id", jobID)
	if err != nil {
		return nil, err
	}
	return c.certificate(ctx, path, time.Now().Add(wait), jobID)
}

// JobsOptions are those of [Client.Jobs].
type JobsOptions struct {
	State string // that of a Job, or "open"
	Limit int
}

// Jobs has the jobs that the token may see.
func (c *Client) Jobs(options *JobsOptions) *Stream[Job] {
	o := orZero(options)
	type page struct {
		paging
		Jobs []Job `json:"jobs"`
	}
	l := list{path: "/v1/jobs", filters: query("").with("state", o.State), limit: o.Limit, decoding: timeDecoding}
	return c.pages(l, func(p *page) ([]Job, bool) { return p.Jobs, p.Jobs != nil })
}

// CancelJob stops a job. What it has deleted stays deleted.
func (c *Client) CancelJob(ctx context.Context, jobID string) (Job, error) {
	path, err := jobPath(jobID)
	if err != nil {
		return Job{}, err
	}
	return c.fetch(ctx, post(path+":cancel", struct{}{}), &effect{}, (*Job).isOurs)
}

type block struct {
	FromUID string `json:"from_uid"`
}

// Blocks has the users whose messages are refused.
func (c *Client) Blocks() *Stream[string] {
	type page struct {
		paging
		Blocks []block `json:"blocks"`
	}
	return c.pages(list{path: "/v1/blocks", decoding: plainDecoding}, func(p *page) ([]string, bool) {
		return convertAll(p.Blocks, func(b block) string { return b.FromUID })
	})
}

// Unblock admits the messages of a user again.
func (c *Client) Unblock(ctx context.Context, fromUID string) error {
	path, err := pathWith("/v1/blocks/", "a user", fromUID)
	if err == nil {
		r := &request{method: http.MethodDelete, path: path}
		_, err = c.fetch(ctx, r, &effect{}, func(b *block) bool { return b.FromUID != "" })
	}
	return err
}
