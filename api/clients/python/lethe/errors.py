# SPDX-License-Identifier: Apache-2.0
"""The errors of the client. None of them contains a payload or a token, so they are safe to log."""
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .shapes import Erasure

Problem = dict[str, Any]  # the body of an error (RFC 9457)


class LetheError(Exception):
    """`status`, `code` and `detail` are those of the server, and `problem` is its whole reply.

    `status` is 0 if the error comes from the client. A call that fails has changed nothing, unless its error is
    OutcomeUnknown or Incomplete, or the error's own description says so.
    """

    def __init__(self, problem: Problem) -> None:
        super().__init__(problem)
        self.problem = problem
        self.status: int = problem["status"]
        self.code: str = problem["code"]
        self.detail: str = problem["detail"]

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class Invalid(LetheError):
    """The request is wrong (400, 413, 422). Correct it."""


class Denied(LetheError):
    """The token does not allow the request, or the sender is blocked (401, 403)."""


class NotFound(LetheError):
    """The object does not exist, or was deleted (404, 410)."""


class Conflict(LetheError):
    """The channel or the message has changed, or a certificate is not ready (409, 412).

    From `erase`, the code "incomplete" means that an own channel is left, and "outdated" that the salt is that of an
    earlier erasure, so that nothing was done. `erasure` then has the certificate.
    """

    erasure: "Erasure | None" = None


class AlreadyDeleted(Conflict):
    """The `client_msg_no` of a send belongs to a message that was deleted. It was not stored again.

    `problem["results"]` has a Sent for each message of the call. Those of a batch without `is_deleted` are stored.
    """


class Held(LetheError):
    """A legal hold forbids the delete or the edit (423).

    A job has then deleted all that is not held, and `problem["held_message_count"]` counts what it has left.
    """


class Unavailable(LetheError):
    """No node could serve the request in time, or the disk is full. The request was not applied."""


class OutcomeUnknown(LetheError):
    """The write may have been applied. To finish it:

    - send, batch, send_many: repeat the call with `retry_key` as its `client_msg_no`.
    - clear, delete_before, delete_since, clamp: pass `problem["ranges"]` to delete_ranges. A repetition could select
      later messages.
    - erase: repeat the call with `salt` and `resume`. Save `erasure` if it is set: only consumers are missing then.
    - request: repeat the call only if the route is idempotent.
    - Otherwise, repeat the call.
    """

    def __init__(self, problem: Problem, retry_key: str | None = None) -> None:
        super().__init__(problem)
        self.retry_key = retry_key
        self.job_id: str | None = None
        self.salt: str | None = None
        self.erasure: Erasure | None = None


class Incomplete(LetheError):
    """Only a part was applied: a job was cancelled or has failed, or send_many could not store some messages.

    For send_many, `problem["results"]` has a Sent or a problem for each message.
    """


KINDS: dict[int, type[LetheError]] = {
    401: Denied,
    403: Denied,
    404: NotFound,
    409: Conflict,
    410: NotFound,
    412: Conflict,
    423: Held,
}


def problem_of(code: str, detail: str, status: int = 0) -> Problem:
    return {"status": status, "code": code, "detail": detail}


def error_of(problem: Problem) -> LetheError:
    """Returns the error for a refusal of the server."""
    return KINDS.get(problem["status"], Invalid)(problem)


def require(condition: object, detail: str, code: str = "bad_parameter") -> None:
    if not condition:
        raise Invalid(problem_of(code, detail))
