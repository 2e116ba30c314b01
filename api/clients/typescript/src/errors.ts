// SPDX-License-Identifier: Apache-2.0
// The errors of the client. None of them contains a payload or a token, so they are safe to log.
import type { Erasure, Problem } from "./shapes.js";

/**
 * `status`, `code` and `detail` are those of the server, and `problem` is its whole reply.
 *
 * `status` is 0 if the error comes from the client. A call that fails has changed nothing, unless its error is
 * OutcomeUnknown or Incomplete, or the error's own description says so.
 */
export class LetheError extends Error {
  override name = "LetheError";
  readonly status: number;
  readonly code: string;
  readonly detail: string;

  constructor(readonly problem: Problem) {
    super(`${problem.code}: ${problem.detail}`);
    this.status = problem.status;
    this.code = problem.code;
    this.detail = problem.detail;
  }
}

/** The request is wrong (400, 413, 422). Correct it. */
export class Invalid extends LetheError {
  override name = "Invalid";
}

/** The token does not allow the request, or the sender is blocked (401, 403). */
export class Denied extends LetheError {
  override name = "Denied";
}

/** The object does not exist, or was deleted (404, 410). */
export class NotFound extends LetheError {
  override name = "NotFound";
}

/**
 * The channel or the message has changed, or a certificate is not ready (409, 412).
 *
 * From `erase`, the code "incomplete" means that an own channel is left, and "outdated" that the salt is that of an
 * earlier erasure, so that nothing was done. `erasure` then has the certificate.
 */
export class Conflict extends LetheError {
  override name = "Conflict";
  erasure?: Erasure;
}

/**
 * The `clientMsgNo` of a send belongs to a message that was deleted. It was not stored again.
 *
 * `problem.results` has a Sent for each message of the call. Those of a batch without `is_deleted` are stored.
 */
export class AlreadyDeleted extends Conflict {
  override name = "AlreadyDeleted";
}

/**
 * A legal hold forbids the delete or the edit (423).
 *
 * A job has then deleted all that is not held, and `problem.held_message_count` counts what it has left.
 */
export class Held extends LetheError {
  override name = "Held";
}

/** No node could serve the request in time, or the disk is full. The request was not applied. */
export class Unavailable extends LetheError {
  override name = "Unavailable";
}

/**
 * The write may have been applied. To finish it:
 *
 * - send, batch, sendMany: repeat the call with `retryKey` as its `clientMsgNo`.
 * - clear, deleteBefore, clamp: pass `problem.ranges` to deleteRanges. A repetition could select later messages.
 * - erase: repeat the call with `salt` and `resume`. Save `erasure` if it is set: only consumers are missing then.
 * - request: repeat the call only if the route is idempotent.
 * - Otherwise, repeat the call.
 */
export class OutcomeUnknown extends LetheError {
  override name = "OutcomeUnknown";
  jobId?: string;
  salt?: string;
  erasure?: Erasure;

  constructor(problem: Problem, readonly retryKey?: string) {
    super(problem);
  }
}

/**
 * Only a part was applied: a job was cancelled or has failed, or sendMany could not store some messages.
 *
 * For sendMany, `problem.results` has a Sent or a problem for each message.
 */
export class Incomplete extends LetheError {
  override name = "Incomplete";
}

const KINDS: Record<number, typeof LetheError> = {
  401: Denied,
  403: Denied,
  404: NotFound,
  409: Conflict,
  410: NotFound,
  412: Conflict,
  423: Held,
};

export function problemOf(code: string, detail: string, status = 0): Problem {
  return { status, code, detail };
}

/** Returns the error for a refusal of the server. */
export function errorOf(problem: Problem): LetheError {
  const kind = KINDS[problem.status] ?? Invalid;
  return new kind(problem);
}

export function demand(condition: unknown, detail: string, code = "bad_parameter"): asserts condition {
  if (!condition) throw new Invalid(problemOf(code, detail));
}
