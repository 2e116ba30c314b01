// SPDX-License-Identifier: Apache-2.0
// The errors of the client. None of them contains a payload, so they are safe to log.
import type { Problem } from "./shapes.js";

/** `status`, `code` and `detail` are those of the server. `status` is 0 if no server has replied. */
export class LetheError extends Error {
  override name = "LetheError";
  readonly status: number;
  readonly code: string;
  readonly detail: string;

  constructor(readonly problem: Problem) {
    super(`${problem.code}: ${problem.detail}`);
    ({ status: this.status, code: this.code, detail: this.detail } = problem);
  }
}

/** The request is wrong (400, 413, 422). Correct it. */
export class Invalid extends LetheError { override name = "Invalid"; }
/** The token does not allow the request, or the sender is blocked (401, 403). */
export class Denied extends LetheError { override name = "Denied"; }
/** The object does not exist, or was deleted (404, 410). */
export class NotFound extends LetheError { override name = "NotFound"; }
/** The channel or the message has changed (409, 412). Read it again, then decide. */
export class Conflict extends LetheError { override name = "Conflict"; }
/** No node could serve the request in time, or the disk is full. The request was not applied. */
export class Unavailable extends LetheError { override name = "Unavailable"; }

/** The write may have been applied. To finish it, repeat the call with `retry_key` as its `client_msg_no`
 * (send, batch) or `salt` (erase). An edit or a delete needs no key. A new `clear` would also delete later messages. */
export class OutcomeUnknown extends LetheError {
  override name = "OutcomeUnknown";
  constructor(problem: Problem, readonly retry_key?: string) { super(problem); }
}

export function errorOf(problem: Problem): LetheError {
  const kinds: Record<number, typeof LetheError> = { 401: Denied, 403: Denied, 404: NotFound, 410: NotFound, 409: Conflict, 412: Conflict };
  return new (kinds[problem.status] ?? Invalid)(problem);
}

export function demand(condition: unknown, detail: string, code = "bad_parameter"): asserts condition {
  if (!condition) throw new Invalid({ status: 0, code, detail });
}
