// SPDX-License-Identifier: Apache-2.0

package lethe

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strings"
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
	// Salt is only for that of an ErrOutcomeUnknown, to continue its erasure. That spares the messages that came since.
	Salt string
	// Wait is how long the call waits, by default an hour. If it is negative, the call looks once.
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
	// Certificate is JSON, with the bytes that the node has sent. With an own prefix, it covers both jobs.
	Certificate      []byte `json:"certificate"`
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

func (c *Client) beginJobs(ctx context.Context, selector Selector, o JobOptions, salt string) (Erasure, error) {
	wire, err := selector.checked()
	if err != nil {
		return Erasure{}, err
	}
	body := struct {
		wireSelector
		JobOptions
		Salt string `json:"salt"`
	}{wire, o, salt}
	type reply struct {
		ID        string   `json:"id"`
		OwnID     string   `json:"own_channels_job_id"`
		Unmatched []string `json:"unmatched_from_uids"`
	}
	convert := func(r *reply, _ http.Header) (Erasure, bool) {
		begun := Erasure{JobID: r.ID, Salt: salt, UnmatchedFromUIDs: r.Unmatched, OwnChannelsJobID: r.OwnID}
		return begun, r.ID != "" && (r.OwnID != "" || wire.OwnPrefix == "")
	}
	return c.newAttempts(&effect{}).fetch(ctx, post("/v1/messages:delete", &body), plainDecoding, convert)
}

// StartDelete starts a job that deletes the selected messages, and does not wait for it.
func (c *Client) StartDelete(ctx context.Context, selector Selector, options *JobOptions) (StartedJob, error) {
	selector = selector.refuseIf(selector.wire.OwnPrefix != "", "an own prefix is for Erase, not for StartDelete")
	// With an old salt, the node would return the old job and delete nothing.
	begun, err := c.beginJobs(ctx, selector, orZero(options), newKey())
	return begun.StartedJob, err
}

// Erase removes the selected messages from every file of every node, and returns the certificate. It returns when the
// nodes, the schedule of backups and all consumers have confirmed.
//
// It refuses a selector with a time, so that it never succeeds after it has spared some messages of a user. For a
// period, use [Client.StartDelete] with Erase.
//
// When the wait or the context ends, it fails with [ErrOutcomeUnknown], and the erasure goes on. It fails with
// [ErrHeld] if a legal hold keeps some messages, and with [ErrIncomplete] if a job is cancelled.
//
// If an own channel is left at the end, for example because someone wrote to it meanwhile, it fails with [ErrConflict]
// and the code "incomplete". It then also returns the result, for what was erased. Keep that, stop the writer, and
// erase again without a Salt. With a token that may not read, it notices only the own channels that have messages.
func (c *Client) Erase(ctx context.Context, selector Selector, options *EraseOptions) (Erasure, error) {
	o := orZero(options)
	salt, end := keyOr(o.Salt), time.Now().Add(cmp.Or(o.Wait, time.Hour))
	selector = selector.refuseIf(selector.hasTime(), "Erase takes no times: for a period, call StartDelete")
	erasure, err := c.beginJobs(ctx, selector, JobOptions{true, o.Reason, o.Operator, o.Block, o.ForgetChannels}, salt)
	if err != nil {
		if errors.Is(err, ErrOutcomeUnknown) {
			problemOf(err).Salt = salt
		}
		return Erasure{}, err
	}

	erasure.Certificate, err = c.confirmedCertificate(ctx, erasure.JobID, end)
	if err == nil && erasure.OwnChannelsJobID != "" {
		var own []byte
		own, err = c.confirmedCertificate(ctx, erasure.OwnChannelsJobID, end)
		const format = `{"format":"lethe-case-certificate-1","user":%s,"own_channels":%s}` + "\n"
		erasure.Certificate = fmt.Appendf(nil, format, erasure.Certificate, own)
	}
	isLeft := false
	if err == nil && erasure.OwnChannelsJobID != "" {
		isLeft, err = c.hasOwnChannel(ctx, selector.wire)
	}
	switch {
	case err == nil && isLeft:
		const detail = "an own channel is still there, for example because someone wrote to it after the erasure " +
			"began: stop that writer, and erase again without a salt"
		return erasure, &Error{kind: ErrConflict, Status: http.StatusConflict, Code: "incomplete", Detail: detail}
	case err == nil:
		return erasure, nil
	case errors.Is(err, ErrHeld), errors.Is(err, ErrIncomplete):
		return Erasure{}, err
	}
	unknown := problemOf(err).as(ErrOutcomeUnknown) // the detail of a conflict says what is open
	unknown.JobID, unknown.Salt = erasure.JobID, salt
	return Erasure{}, unknown
}

// hasOwnChannel also finds a channel of which only the name is left, unless the token may not list channels.
func (c *Client) hasOwnChannel(ctx context.Context, selector wireSelector) (bool, error) {
	prefix := filter{selector.OwnChannelType, selector.OwnPrefix}.prefix()
	left, err := c.Channels(prefix, &ChannelsOptions{Limit: 1}).Collect(ctx)
	if !errors.Is(err, ErrDenied) || problemOf(err).Code == "http_error" { // a proxy says nothing about the roles
		return len(left) > 0, err
	}

	body := struct {
		wireSelector
		DryRun bool `json:"dry_run"`
	}{selector, true}
	type reply struct {
		Own *PartCounts `json:"own_channels"`
	}
	r := post("/v1/messages:delete", &body)
	r.silence = scanTime
	counts, err := c.fetch(ctx, r, nil, func(w *reply) bool { return w.Own != nil })
	return orZero(counts.Own).ChannelCount > 0, err
}

// confirmedCertificate returns one in which no consumer is pending. The node itself waits only for nodes and backups.
func (c *Client) confirmedCertificate(ctx context.Context, jobID string, end time.Time) ([]byte, error) {
	for {
		text, err := c.JobCertificate(ctx, jobID, time.Until(end))
		if err != nil || hasNoPendingConsumer(text) {
			return text, err
		}
		job, err := c.job(ctx, jobID, Confirmed, end)
		if err != nil {
			return nil, err
		}
		if !job.ConfirmedEverywhere {
			var names []string
			for _, consumer := range job.Consumers {
				if consumer.State != "confirmed" {
					names = append(names, consumer.Name)
				}
			}
			who := cmp.Or(strings.Join(names, ", "), "some that this token does not see")
			detail := "these consumers have not confirmed: " + who
			return nil, &Error{kind: ErrConflict, Status: http.StatusConflict, Code: "conflict", Detail: detail}
		}
		if err := sleep(ctx, waitPause); err != nil {
			return nil, err
		}
	}
}

// hasNoPendingConsumer is true without the member "consumers", and false if that is null: the node does not know.
func hasNoPendingConsumer(certificate []byte) bool {
	type counts struct {
		Pending int64 `json:"pending_count"`
	}
	members := struct {
		Consumers *counts `json:"consumers"`
	}{&counts{}}
	return json.Unmarshal(certificate, &members) == nil && members.Consumers != nil && members.Consumers.Pending == 0
}

// Job returns the state of a job.
func (c *Client) Job(ctx context.Context, jobID string, options *WaitOptions) (Job, error) {
	stage, end := options.goal()
	return c.job(ctx, jobID, stage, end)
}

func (c *Client) job(ctx context.Context, jobID string, stage Stage, end time.Time) (Job, error) {
	path, err := jobPath(jobID)
	if err != nil {
		return Job{}, err
	}
	isOver := func(j Job) bool { return j.hasReached(stage) || j.hasStopped() }
	return c.await(ctx, path, stage, end, (*Job).isOurs, isOver)
}

// checkJob returns an error if the job will never have a certificate.
func (c *Client) checkJob(ctx context.Context, path string) error {
	job, err := c.fetch(ctx, get(path, ""), nil, (*Job).isOurs)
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
	return err
}

// JobCertificate is [Client.Certificate] for a job. It fails with [ErrHeld] or [ErrIncomplete] as [Client.Erase] does.
func (c *Client) JobCertificate(ctx context.Context, jobID string, wait time.Duration) ([]byte, error) {
	path, err := jobPath(jobID)
	if err != nil {
		return nil, err
	}
	return c.certificate(ctx, path, time.Now().Add(wait), true)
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
