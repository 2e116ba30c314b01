# SPDX-License-Identifier: Apache-2.0
"""Sends requests to the nodes of a cluster, and repeats them at the next node after a failure."""
import asyncio
import json
import math
import random
import re
import ssl
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Any

import httpx

from .errors import LetheError, OutcomeUnknown, Unavailable, error_of, problem_of, require

HEARTBEAT = 15  # seconds between the events of an idle stream
UNKNOWN, NOT_APPLIED = (408, 500, 502, 504), (429, 503, 507, 511)  # the statuses of a failed attempt
# A payload can have a number of any length, and int() refuses long ones. They become strings.
DECODER = json.JSONDecoder(parse_int=lambda digits: int(digits) if len(digits) <= 100 else digits)


def seconds(name: str, value: float, lowest: float = 0.001) -> float:
    require(isinstance(value, (int, float)) and lowest <= value <= 86400, f"'{name}' must be {lowest} to 86400 seconds")
    return value


def given(members: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def encode(body: Any) -> bytes:
    try:  # a lone surrogate becomes an escape, which the server refuses
        return json.dumps(body, ensure_ascii=False, allow_nan=False).encode("utf-8", "backslashreplace")
    except (TypeError, ValueError, RecursionError):
        pass  # not the cause of the next error, because its text can quote the payload
    raise error_of(problem_of("bad_json", "a payload must be str, bytes or a JSON value"))


class Failed(Exception):
    """One attempt has failed, and another one may succeed."""

    def __init__(self, problem: dict[str, Any], is_unknown: bool = False, retry_after: float = 0) -> None:
        self.problem, self.is_unknown, self.retry_after = problem, is_unknown, retry_after


def decode(data: bytes) -> Any:
    try:
        return DECODER.decode(data.decode())
    except ValueError:  # the reply was cut off, or is the login page of a network
        raise Failed(problem_of("no_reply", "the reply is not JSON"), True) from None


def failure_of(response: httpx.Response, body: bytes) -> Failed | LetheError:
    status, after = response.status_code, response.headers.get("Retry-After", "")
    is_ours = response.headers.get("Content-Type", "").startswith("application/problem+json")  # and not from a proxy
    problem = decode(body) if is_ours else problem_of("http_error", f"HTTP status {status}", status)
    if status >= 400 and status not in UNKNOWN + NOT_APPLIED:
        return error_of(problem)
    # A 503 has `ranges` if only a part of a delete was applied. A full disk (507) is not worth waiting for.
    return Failed(problem, status in UNKNOWN or "ranges" in problem,
                  math.inf if status == 507 else int(after) if after.isdecimal() else 0)


class Attempts:
    """The attempts of one call: which node is next, how long to pause, and when to give up."""

    def __init__(self, transport: "Transport", is_write: bool = False, retry_key: str | None = None) -> None:
        self.transport, self.is_write, self.retry_key = transport, is_write, retry_key
        self.node, self.is_unknown = transport.node, False
        self.progress()

    def progress(self) -> None:
        self.end: float | None = None
        self.pause = 0.05

    async def failed(self, failure: Failed) -> None:
        """Pauses before the next attempt, or raises the error of the call."""
        self.node = self.transport.node = (self.node + 1) % len(self.transport.servers)
        self.is_unknown |= self.is_write and failure.is_unknown
        self.end = self.end or time.monotonic() + self.transport.retry_for
        pause = max(failure.retry_after, self.pause * random.uniform(0.5, 1))
        self.pause = min(2 * self.pause, 2)
        if time.monotonic() + pause < self.end:
            return await self.transport.sleep(pause)
        raise (OutcomeUnknown(failure.problem, self.retry_key) if self.is_unknown else Unavailable(failure.problem)) from None


class Transport:
    """For asyncio. BlockingTransport replaces the methods that wait."""
    http_class: Any = httpx.AsyncClient

    def __init__(self, servers: str | Sequence[str], token: str | None, timeout: float, retry_for: float,
                 verify: ssl.SSLContext | bool) -> None:
        names = [name.strip().rstrip("/") for name in (servers.split(",") if isinstance(servers, str) else servers)]
        self.servers = [name if "://" in name else "http://" + name for name in names]
        require(names and all(re.fullmatch(r"https?://[^\s?#]+", name) for name in self.servers),
                "'servers' must be URLs, such as http://localhost:5001")
        require(not token or re.fullmatch(r"[!-~]+", token), "'token' must be ASCII without white space")
        self.timeout, self.retry_for = seconds("timeout", timeout), seconds("retry_for", retry_for, 0)
        self.node = random.randrange(len(names))  # where the next call begins
        self.http = self.http_class(headers={"Authorization": f"Bearer {token}"} if token else {}, verify=verify,
                                    limits=httpx.Limits(max_connections=None, max_keepalive_connections=20))

    async def sleep(self, duration: float) -> None:
        await asyncio.sleep(duration)

    async def close(self) -> None:
        await self.http.aclose()

    async def receive(self, **request: Any) -> AsyncGenerator[tuple[httpx.Response, bytes], None]:
        async with self.http.stream(**request) as response:
            yield response, b""
            async for chunk in response.aiter_bytes():
                yield response, chunk

    async def attempt(self, node: int, path: str, wait: float, **request: Any) -> AsyncGenerator[bytes, None]:
        """Yields the parts of a successful reply."""
        refusal = b""
        try:
            async with aclosing(self.receive(url=self.servers[node] + path, **request,
                                             timeout=httpx.Timeout(self.timeout, read=self.timeout + wait))) as parts:
                async for response, chunk in parts:
                    if response.is_success:
                        yield chunk
                    else:
                        refusal += chunk
        except httpx.RequestError as error:
            raise Failed(problem_of("no_reply", f"{self.servers[node]}: {error!r}"),
                         not isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout))) from None
        if not response.is_success:
            raise failure_of(response, refusal)

    async def json(self, method: str, path: str, body: Any = None, query: dict[str, Any] | None = None,
                   headers: dict[str, str] | None = None, wait: float = 0, attempts: Attempts | None = None,
                   as_text: bool = False) -> Any:
        """The request must be safe to repeat. wait: how long the server may hold it, in seconds."""
        attempts = attempts or Attempts(self, method != "GET")
        content = None if body is None else encode(body)
        headers = {**(headers or {}), **({"Content-Type": "application/json"} if content else {})}
        params = given({**(query or {}), "wait": f"{int(wait * 1000)}ms" if wait > 0 else None})
        while True:
            try:
                data = b"".join([part async for part in self.attempt(
                    attempts.node, path, wait, method=method, content=content, headers=headers, params=params or None)])
                value = decode(data)
                return data.decode() if as_text else value
            except Failed as failure:
                await attempts.failed(failure)

    async def events(self, node: int, path: str, query: dict[str, Any]) -> AsyncGenerator[Any, None]:
        """Yields the events of one connection. A stream has no regular end, so it ends with Failed."""
        rest = b""
        async with aclosing(self.attempt(node, path, HEARTBEAT, method="GET", params=given(query),
                                         headers={"Accept": "application/x-ndjson"})) as parts:
            async for part in parts:
                *lines, rest = (rest + part).split(b"\n")
                for line in filter(None, lines):
                    yield decode(line)
        raise Failed(problem_of("no_reply", f"{self.servers[node]} has ended the stream"))
