# SPDX-License-Identifier: Apache-2.0
"""Sends requests to the nodes of a cluster, and repeats them at the next node after a failure."""
import dataclasses
import functools
import logging
import math
import random
import re
import ssl
import time
from collections.abc import Callable, Mapping, Sequence

import httpx

from .connections import Look, Pool
from .errors import Invalid, LetheError, OutcomeUnknown, Problem, Unavailable, error_of, problem_of, require
from .exchanges import Exchange
from .httpx_clients import HttpClient
from .leaders import CHANNEL_PATH, Answer, Inquiry, Leaders, Watch, digits_in
from .parameters import given, query_text, seconds
from .payloads import Json, from_json, to_json
from .sockets import MAX_UNASKED_BYTES
from .waiting import Pending, Stop

MAX_WAIT = 20  # seconds for which a node is asked to hold one request
SCAN_TIME = 60  # seconds for which a node may be silent while it reads many channels
QUESTION_TIME = 2  # seconds for which a node may be silent when it is asked for its id and a leader
FIRST_PAUSE = 0.05
MAX_PAUSE = 2
SERVER = re.compile(r"(https?://)?([\w.-]+|\[[0-9a-f:.]+\])(:\d{1,5})?(/[^\s?#]*)?", re.ASCII | re.IGNORECASE)
# No node accepts more. It may close the connection while such a request is written, and then its refusal is lost.
MAX_BODY_BYTES = 8 << 20
MAX_HEAD_BYTES = 24 << 10  # the path, the query and the headers
MAYBE_APPLIED = (408, 500, 502, 504)
NOT_APPLIED = (429, 503, 507)
MALFORMED = (400, 413, 415)  # each attempt of a request gets the same one of these
ABOUT_DATA = (404, 409, 410, 412, 423)  # only a node can know these. A proxy that sends one has not reached Lethe

logger = logging.getLogger("lethe")
chance = random.SystemRandom()  # leaves the sequence of the program's own `random` alone


class Failed(Exception):
    """One attempt has failed, and another one may succeed. `is_lasting`: but hardly one at the same address."""

    def __init__(
        self, problem: Problem, is_unknown: bool = False, retry_after: float = 0, is_lasting: bool = False
    ) -> None:
        self.problem = problem
        self.is_unknown = is_unknown
        self.retry_after = retry_after
        self.is_lasting = is_lasting


def strange_reply() -> Failed:
    """The reply was cut off, or is the login page of a network."""
    return Failed(problem_of("no_reply", "the reply is incomplete, or not from Lethe"), is_unknown=True)


def decode(data: bytes, expect: str | None = None) -> Json:
    try:
        value = from_json(data)
    except ValueError:
        raise strange_reply() from None
    if expect and not (isinstance(value, dict) and expect in value):
        raise strange_reply()
    return value


class Lines:
    """Reads lines of JSON, up to the first one that `is_last` accepts. It also gets the number of bytes so far."""

    def __init__(self, is_last: Callable[[Json, int], bool]) -> None:
        self.is_last = is_last
        self.items: list[Json] = []
        self.size = 0
        self.rest = b""
        self.is_complete = False

    def take(self, part: bytes) -> bool:
        *lines, self.rest = (self.rest + part).split(b"\n")
        for line in filter(None, lines):
            self.size += len(line)
            self.items.append(decode(line))
            if self.is_last(self.items[-1], self.size):
                self.is_complete = True
                break
        return self.is_complete


@dataclasses.dataclass
class Request:
    method: str
    path: str
    body: object = None
    query: Mapping[str, object] = dataclasses.field(default_factory=dict)
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    expect: str | None = None  # a member of each reply that is from Lethe
    wait: float = 0  # seconds for which the node should wait for a change
    silence: float = 0  # seconds for which the node may be silent, in addition to `wait` and the timeout
    is_last_line: Callable[[Json, int], bool] | None = None  # the reply is lines of JSON; see Lines
    retry_body: object = None  # replaces the body after the first attempt


@dataclasses.dataclass
class Reply:
    value: Json
    body: bytes
    headers: Mapping[str, str]  # by their names in lower case


@dataclasses.dataclass
class Write:
    """What the attempts of a call must know about its effect."""

    retry_key: str | None = None
    is_repeatable: bool = True
    is_harmless_late: bool = False  # an attempt changes nothing if it is applied after its retry and later writes
    final_statuses: tuple[int, ...] = ()  # these refusals show that no earlier attempt was applied either


class Attempts:
    """The attempts of one call: which node is next, how long to pause, and when to give up."""

    def __init__(self, transport: "Transport", write: Write | None = None, stop: Stop | None = None) -> None:
        self.transport = transport
        self.write = write
        self.stop = stop
        self.node = transport.node = transport.leaders.home_for(transport.node)
        self.is_unknown = False
        self.progress()

    def progress(self) -> None:
        self.end: float | None = None
        self.pause = FIRST_PAUSE
        self.is_retry = False
        self.unusable: set[int] = set()  # the nodes with a lasting failure

    def refused(self, problem: Problem) -> LetheError:
        """Returns the error for a refusal. It says nothing about an earlier attempt whose reply was lost."""
        if self.write and self.is_unknown:
            is_final = problem["code"] != "http_error" and problem["status"] in MALFORMED + self.write.final_statuses
            if not is_final:
                return OutcomeUnknown(problem, self.write.retry_key)
        return error_of(problem)

    def may_give_up(self) -> bool:
        """A node that was only frozen applies an attempt late. So only a write that is harmless then is given up
        before its timeout. A retry never is."""
        return not self.is_retry and (self.write is None or self.write.is_harmless_late)

    def note(self, failure: Failed) -> None:
        self.is_retry = True
        if self.write:
            self.is_unknown |= failure.is_unknown

    def failed_at_leader(self, failure: Failed, server: str) -> None:
        """A hint must not use up the time for retries, or move the home node."""
        self.note(failure)
        logger.info("retrying after %s at the leader %s", failure.problem["code"], server)

    async def failed(self, failure: Failed) -> None:
        """Pauses before the next attempt, or raises the error of the call."""
        transport = self.transport
        server = transport.servers[self.node]
        if failure.is_lasting:
            self.unusable.add(self.node)
        self.node = transport.node = transport.leaders.after(self.node)
        self.note(failure)
        self.end = self.end or time.monotonic() + transport.retry_for
        pause = max(failure.retry_after, self.pause * chance.uniform(0.5, 1))
        self.pause = min(2 * self.pause, MAX_PAUSE)
        is_late = time.monotonic() + pause >= self.end or len(self.unusable) == len(transport.servers)
        if self.write and self.is_unknown and (is_late or not self.write.is_repeatable):
            raise OutcomeUnknown(failure.problem, self.write.retry_key) from None
        if is_late:
            raise Unavailable(failure.problem) from None
        logger.info("retrying in %.2f s after %s at %s", pause, failure.problem["code"], server)
        await transport.waiter.wait(self.stop, timeout=pause)


def url_of(entry: str) -> str:
    found = SERVER.fullmatch(entry)
    scheme, host, port, path = found.groups("") if found else ("", "", "", "")
    is_valid = host and (scheme or not path) and 0 < int(port[1:] or 1) < 65536
    require(is_valid, "'servers' must be URLs without a user name, such as http://localhost:5001")
    return f"{scheme.lower()}{host}{port}{path}" if scheme else f"http://{host}{port or ':5001'}"


def urls_of(servers: str | Sequence[str]) -> list[str]:
    """Either all servers have TLS or none, so that no failover can send the token in clear."""
    entries = (servers if isinstance(servers, str) else ",".join(servers)).split(",")
    urls = [url_of(entry.strip().rstrip("/")) for entry in entries if entry.strip()]
    require(urls, "no server given")
    require(len({url.startswith("https:") for url in urls}) == 1, "if one server has https://, all must have it")
    return urls


def tls_context(urls: list[str], verify: ssl.SSLContext | bool) -> ssl.SSLContext:
    """All connections share one context, because it takes long to load the certificates."""
    if isinstance(verify, ssl.SSLContext):
        verify.set_alpn_protocols(["http/1.1"])  # another library may have offered HTTP/2 with it
        return verify
    if any(url.startswith("https:") for url in urls):
        return httpx.create_ssl_context(verify=verify)
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class Transport:
    def __init__(
        self,
        pool_class: type[Pool],
        servers: str | Sequence[str],
        token: str | None,
        timeout: float,
        retry_for: float,
        verify: ssl.SSLContext | bool,
        http_client: HttpClient | None,
    ) -> None:
        require(not token or re.fullmatch(r"[!-~]+", token), "'token' must be ASCII without white space")
        self.servers = urls_of(servers)
        self.headers = {"authorization": f"Bearer {token}"} if token else {}
        self.timeout = seconds("timeout", timeout, 0.001)
        self.retry_for = seconds("retry_for", retry_for)
        self.node = chance.randrange(len(self.servers))  # the home node: where a call begins without a hint
        self.leaders = Leaders(len(self.servers))
        self.pool = pool_class(tls_context(self.servers, verify), http_client)
        self.knows_token: set[int] = set()  # the nodes that have not refused the token in `check_token`
        self.waiter = self.pool.waiter
        self.stop = Stop()  # of each tail, watch and waiting sync

    async def close(self) -> None:
        stop, self.stop = self.stop, Stop()
        stop.set()
        await self.pool.close()

    async def read(self, request: Request, stop: Stop | None = None) -> Json:
        return (await self.call(request, Attempts(self, stop=stop))).value

    async def write(self, request: Request, write: Write | None = None) -> Json:
        return (await self.call(request, Attempts(self, write or Write()))).value

    async def call(self, request: Request, attempts: Attempts) -> Reply:
        content = None if request.body is None else to_json(request.body).encode()
        node, watch = await self.first_node(request, attempts)
        while True:
            begun = time.monotonic()
            try:
                return await self.attempt(node, request, content, attempts, watch)
            except Failed as failure:
                self.leaders.failed(node, failure.problem["code"], time.monotonic() - begun)
                if node == attempts.node:
                    await attempts.failed(failure)
                else:
                    attempts.failed_at_leader(failure, self.servers[node])
            except LetheError:
                raise
            except BaseException:  # a cancel, a stop, or the exception of a signal handler
                if self.leaders.abandoned(node, begun + max(request.wait, 0)) and node == self.node:
                    self.node = self.leaders.after(node)
                raise
            node, watch = attempts.node, None
            if request.retry_body is not None:
                content = to_json(request.retry_body).encode()

    async def first_node(self, request: Request, attempts: Attempts) -> tuple[int, Watch | None]:
        """Only an attempt that is watched follows a hint. A request that may wait is not watched, because the Watch
        would ask about its leader all the time."""
        home, can_ask = attempts.node, len(self.servers) > 1 and CHANNEL_PATH.match(request.path)
        if request.wait > 0 or request.silence > 0 or not (can_ask and attempts.may_give_up()) or self.pool.is_shared:
            return home, None
        node, unknown = self.leaders.route(request.path, home)
        await self.ask(unknown, request.path)
        has_retry = node != home or self.retry_for > FIRST_PAUSE
        return node, Watch(self.leaders, node, home, request.path) if has_retry else None

    async def ask(self, nodes: list[int], path: str, inquiry: Inquiry | None = None) -> None:
        """Asks the nodes who they are, and who leads the channel in the path. No call waits for the answers."""
        if not nodes or not (channel := CHANNEL_PATH.match(path)):
            return
        asked_at = time.monotonic()

        def take(node: int, exchange: Exchange, pending: Pending) -> None:
            if pending.cancelled() or pending.result():  # a failure shows as the lack of an answer
                return
            status, headers = exchange.status, exchange.reply_headers
            works = self.leaders.identify(node, status, headers)
            if works and inquiry and self.leaders.may_judge(node, inquiry.node):
                inquiry.take(node, Answer(digits_in(headers, "lethe-leader"), asked_at))

        for node in nodes:
            exchange = self.exchange_of(Request("OPTIONS", channel[0]), self.servers[node], None)
            exchange.connect_timeout = exchange.write_timeout = exchange.read_timeout = QUESTION_TIME
            (await self.pool.start(exchange)).add_done_callback(functools.partial(take, node, exchange))

    async def look(self, watch: Watch) -> bool:
        """Returns whether to give up an attempt, because its node is frozen or cut off."""
        if not (inquiry := watch.inquiry()):
            return False
        if watch.is_replaced(inquiry):
            return True
        await self.ask(watch.nodes_to_ask(inquiry), watch.path, inquiry)
        return False

    async def attempt(
        self, node: int, request: Request, content: bytes | None, attempts: Attempts, watch: Watch | None
    ) -> Reply:
        server = self.servers[node]
        lines = Lines(request.is_last_line) if request.is_last_line else None
        exchange = self.exchange_of(request, server, content)
        exchange.reader = lines
        if watch and node != attempts.node:
            # The address of a leader may have passed to another cluster, which then refuses.
            exchange.headers["lethe-cluster"] = watch.cluster
        look = functools.partial(self.look, watch) if watch else None
        if self.pool.http_client and len(content or b"") > MAX_UNASKED_BYTES and node not in self.knows_token:
            await self.check_token(node, exchange, attempts, look)
        try:
            await self.pool.run(exchange, attempts.stop, look)
            if exchange.status == 417 and exchange.has_asked:  # a proxy refuses the header Expect
                exchange = dataclasses.replace(exchange, may_ask=False)
                await self.pool.run(exchange, attempts.stop, look)
        except (httpx.InvalidURL, httpx.LocalProtocolError, UnicodeError):
            raise Invalid(problem_of("bad_parameter", "the path, the query or a header is not valid in HTTP")) from None
        except (httpx.RequestError, ssl.SSLError) as error:
            self.knows_token.discard(node)  # it may have been revoked
            raise failure_without_reply(server, error) from None
        body, headers = b"".join(exchange.parts), exchange.reply_headers
        logger.debug("%s at %s: status %d", request.method, server, exchange.status)
        self.leaders.learn(node, request.path, exchange.status, headers)
        if exchange.status == 401:
            self.knows_token.discard(node)
        if not exchange.is_success:
            raise failure_of(exchange.status, headers, body, attempts)
        if lines is None:
            return Reply(value_of(request, headers, body), body, headers)
        if not lines.is_complete:
            raise strange_reply()
        return Reply(lines.items, body, headers)

    async def check_token(self, node: int, large: Exchange, attempts: Attempts, look: Look | None) -> None:
        """Raises the refusal of the token, which a large body could destroy. httpx cannot wait for "100 Continue", so
        this asks with a small request. To ask only after a lost reply would not show that nothing was applied."""
        headers = {name: large.headers[name] for name in ("authorization", "lethe-cluster") if name in large.headers}
        exchange = self.exchange_of(Request("GET", "/v1/cluster", headers=headers), large.server, None)
        try:
            await self.pool.run(exchange, attempts.stop, look)
        except (httpx.InvalidURL, httpx.LocalProtocolError, UnicodeError):
            return  # the large request is not valid either, and reports that
        except (httpx.RequestError, ssl.SSLError) as error:
            failure = failure_without_reply(large.server, error)
            failure.is_unknown = False
            raise failure from None
        if exchange.status == 401 and (problem := problem_in(401, exchange.reply_headers, b"".join(exchange.parts))):
            raise attempts.refused(problem)
        if exchange.status < 500:
            self.knows_token.add(node)

    def exchange_of(self, request: Request, server: str, content: bytes | None) -> Exchange:
        headers = self.headers.copy()
        if content:
            headers["content-type"] = "application/json"
        if request.is_last_line:
            headers["accept"] = "application/x-ndjson"
        for name, value in request.headers.items():
            headers[name.lower()] = value

        query = given(request.query)
        if request.wait > 0:
            query["wait"] = f"{math.ceil(request.wait * 1000)}ms"
        target = request.path
        if query:
            target += ("&" if "?" in target else "?") + query_text(query)

        check_size(len(target) + sum(map(len, [*headers, *headers.values()])), len(content or b""))
        read_timeout = self.timeout + max(request.wait, 0) + request.silence
        return Exchange(server, request.method, target, headers, content, self.timeout, self.timeout, read_timeout)


def check_size(head_bytes: int, body_bytes: int) -> None:
    """Raises the refusal that a node would send."""
    if head_bytes > MAX_HEAD_BYTES:
        detail = f"the path, the query and the headers have {head_bytes} bytes, but no node accepts that many"
        raise Invalid(problem_of("headers_too_large", detail, 431))
    if body_bytes > MAX_BODY_BYTES:
        detail = f"the body has {body_bytes} bytes, but no node accepts more than {MAX_BODY_BYTES}"
        raise Invalid(problem_of("too_large", detail, 413))


def value_of(request: Request, headers: Mapping[str, str], body: bytes) -> Json:
    """Returns decoded JSON, or the text or the bytes of a reply of another type."""
    kind = headers.get("content-type", "")
    if request.expect or (body and kind.startswith("application/json")):
        return decode(body, request.expect)
    if kind.startswith("text/html"):
        raise strange_reply()
    return body.decode(errors="replace") if kind.startswith("text/") or "json" in kind else body


def failure_without_reply(server: str, error: Exception) -> Failed:
    # httpx wraps the error of ssl in several ways, but keeps its text.
    if isinstance(error, (httpx.ConnectError, ssl.SSLError)) and "CERTIFICATE_VERIFY_FAILED" in str(error):
        return Failed(problem_of("tls_untrusted", f"{server}: {error}"), is_lasting=True)
    was_sent = not isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout))
    return Failed(problem_of("no_reply", f"{server}: {error!r}"), was_sent)


def problem_in(status: int, headers: Mapping[str, str], body: bytes) -> Problem | None:
    """Returns the error of a node, or None if the reply comes from a proxy."""
    if not headers.get("content-type", "").startswith("application/problem+json"):
        return None
    try:
        problem = from_json(body)
    except ValueError:
        return None
    is_ours = isinstance(problem, dict) and {"status", "code", "detail"} <= problem.keys()
    return problem if is_ours and problem["status"] == status else None


def failure_of(status: int, headers: Mapping[str, str], body: bytes, attempts: Attempts) -> Failed | LetheError:
    if problem := problem_in(status, headers, body):
        is_unknown = status in MAYBE_APPLIED
    elif status in ABOUT_DATA:
        return Failed(problem_of("http_error", f"HTTP status {status}, not from Lethe", status), is_lasting=True)
    else:  # a proxy can fail after it has forwarded the request, with any status from 500 on
        problem = problem_of("http_error", f"HTTP status {status}", status)
        is_unknown = status in MAYBE_APPLIED or status >= 500
    if status >= 400 and not is_unknown and status not in NOT_APPLIED:
        return attempts.refused(problem)
    if status == 507:  # a full disk is not worth waiting for
        return Failed(problem, is_unknown, math.inf)
    retry_after = headers.get("retry-after", "")
    return Failed(problem, is_unknown, float(retry_after) if retry_after.isdecimal() else 0)
