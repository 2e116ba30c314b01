# SPDX-License-Identifier: Apache-2.0
"""The errors of the client. None of them contains a payload, so they are safe to log."""
from typing import Any


class LetheError(Exception):
    """`status`, `code` and `detail` are those of the server, and `problem` is its whole reply (RFC 9457).
    `status` is 0 if no server has replied."""

    def __init__(self, problem: dict[str, Any]) -> None:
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
    """The channel or the message has changed (409, 412). Read it again, then decide."""


class Unavailable(LetheError):
    """No node could serve the request in time, or the disk is full. The request was not applied."""


class OutcomeUnknown(LetheError):
    """The write may have been applied. To finish it, repeat the call with `retry_key` as its `client_msg_no`
    (send, batch) or `salt` (erase). An edit or a delete needs no key. A new `clear` would also delete later messages."""

    def __init__(self, problem: dict[str, Any], retry_key: str | None = None) -> None:
        super().__init__(problem)
        self.retry_key = retry_key


def problem_of(code: str, detail: str, status: int = 0) -> dict[str, Any]:
    return {"status": status, "code": code, "detail": detail}


def error_of(problem: dict[str, Any]) -> LetheError:
    kinds = {401: Denied, 403: Denied, 404: NotFound, 410: NotFound, 409: Conflict, 412: Conflict}
    return kinds.get(problem["status"], Invalid)(problem)


def require(condition: object, detail: str, code: str = "bad_parameter") -> None:
    if not condition:
        raise Invalid(problem_of(code, detail))
