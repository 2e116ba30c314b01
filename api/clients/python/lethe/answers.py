# SPDX-License-Identifier: Apache-2.0
"""Writes a streamed answer. docs/reference/api.md describes how it is stored.

The caller's thread or task only collects the text. Another one writes it, and so goes on while the source is silent.
"""
import asyncio
import codecs
import concurrent.futures
import contextlib
import logging
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Generator, Iterable
from typing import NoReturn

from . import writes
from .drafts import PIECE_PREFIX, Draft
from .errors import Conflict, Denied, Held, LetheError, NotFound, OutcomeUnknown, Unavailable, problem_of, require
from .parameters import Members, whole
from .payloads import Json, payload_members
from .shapes import Message, Payload, Sent
from .streams import Pages
from .transport import Attempts, Failed, Request, Transport
from .waiting import BlockingWaiter, Pending, Stop, Stopped, finish

Pieces = Iterable[str] | AsyncIterable[str]

MAX_BYTES = 1 << 20  # of a payload
PIECE_PAUSE = 0.1  # seconds; text that comes faster shares a piece
LOOK_PAUSE = 1  # seconds between two looks at the channel while the source is silent
EDIT_PAUSE = 0.5  # seconds between two edits. Each has the whole text, so a long text adds time at this rate:
EDIT_BYTES_PER_SECOND = 50_000

logger = logging.getLogger("lethe")


class LookAgain(Exception):
    """An attempt has failed. The conversation may be gone before the next one."""


class Finished(Exception):
    """Someone else has stored the answer."""

    def __init__(self, message: Message) -> None:
        self.sent = sent_of(message)


class CheckedAttempts(Attempts):
    async def failed(self, failure: Failed) -> None:
        await super().failed(failure)
        raise LookAgain

    def failed_at_leader(self, failure: Failed, server: str) -> None:
        super().failed_at_leader(failure, server)
        raise LookAgain


def sent_of(message: Message) -> Sent:
    return {
        "message_seq": message["message_seq"],
        "message_id": message["message_id"],
        "client_msg_no": message["client_msg_no"],
        "timestamp": message["timestamp"],
        "duplicate": True,
    }


def refuse_deleted() -> NoReturn:
    detail = "the question or a piece of the answer was deleted, so the answer is not stored"
    raise Conflict(problem_of("answer_deleted", detail))


class Text:
    """The text so far. A character can come in two halves; a half that stays alone becomes U+FFFD."""

    def __init__(self) -> None:
        self.parts: list[str] = []
        self.size = 0
        self.decoder = codecs.getincrementaldecoder("utf-16-le")("replace")

    def add(self, piece: str, is_last: bool = False) -> None:
        require(isinstance(piece, str), "each piece must be a string")
        text = self.decoder.decode(piece.encode("utf-16-le", "surrogatepass"), is_last)
        self.size += len(text.encode())
        require(self.size <= MAX_BYTES, "the answer has more than 1 MiB", "too_large")
        if text:
            self.parts.append(text)


class Writer:
    def __init__(self, draft: Draft, ttl: int) -> None:
        self.draft = draft
        self.net: Transport = draft.net
        self.ttl = whole("ttl", ttl, 3, 3600)
        self.prefix = f"{PIECE_PREFIX}{writes.new_key()}-"
        self.sends_count = 0
        self.text = Text()
        self.ended = Stop()  # the source has ended or failed
        self.body: Members | None = None  # of the finished answer
        self.etag = ""  # of the last state of the channel in which the answer could go on
        self.seqs: list[int] = []  # of the pieces that make up the text
        self.version = 1  # of the first of them
        self.renewed_at = 0.0
        self.is_counted = False  # retention limits the number or the size of the channel's messages

    # Requests

    async def look(self, pending_key: str = "") -> Message | None:
        """Raises an error unless the answer may go on. Returns the message of a send whose reply was lost.

        The ETag is read first. So a send with it succeeds only if all that was checked here still holds.
        """
        draft = self.draft
        reply = await self.net.call(Request("GET", draft.path, expect="last_seq"), Attempts(self.net))
        etag = reply.headers.get("etag", "").removeprefix("W/")
        require(etag, "a streamed answer needs the header ETag, which a proxy hides")
        if etag == self.etag:
            return None

        await draft.update()
        if pending_key and (message := draft.find(pending_key)):
            return message
        if message := draft.find(draft.key):
            raise Finished(message)

        pieces = draft.pieces()
        if not draft.has_question() or (self.seqs and self.seqs != [one["message_seq"] for one in pieces]):
            refuse_deleted()
        if not self.seqs and pieces and await draft.is_fresh(pieces[0]):
            raise Conflict(problem_of("answer_in_progress", "another call is writing this answer"))
        self.etag = etag
        return None

    async def write(self, request: Request, key: str = "") -> Json:
        """Sends a message with this key, or else makes an edit.

        Each attempt follows a look, because even a request that is refused leaves its text on the disks for a day.
        """
        attempts = CheckedAttempts(self.net, writes.send_write(key))
        end = time.monotonic() + self.net.retry_for
        while True:
            try:
                if message := await self.look(key):
                    return sent_of(message)
            except LetheError as error:
                if attempts.is_unknown and not isinstance(error, Conflict):
                    raise OutcomeUnknown(error.problem, key) from None
                raise

            request.headers = {"If-Match": self.etag} if key else {}
            try:
                reply = await self.net.call(request, attempts)
            except LookAgain:
                continue
            except LetheError as error:
                if error.code == "client_msg_no_reused":  # someone else may just have stored the answer
                    await self.look()
                if error.code != "seq_mismatch":
                    raise
                if time.monotonic() >= end:
                    raise Unavailable(problem_of("busy", "the channel changes too fast for an answer")) from None
                continue

            writes.check_stored([reply.value])
            self.etag = reply.headers.get("etag", "").removeprefix("W/") if key else ""
            return reply.value

    async def send(self, body: Members) -> Sent:
        request = Request("POST", self.draft.path + "/messages", body, expect="message_seq")
        sent: Sent = await self.write(request, str(body["client_msg_no"]))
        return sent

    async def delete(self, seqs: list[int], erase: bool = False) -> None:
        """Pieces that a legal hold or the token does not let us delete are left to their ttl."""
        if seqs:
            with contextlib.suppress(Held, Denied):
                options: Members = {"dry_run": None, "erase": erase}
                await writes.delete(self.net, self.draft.channel, {"seqs": seqs}, options, None)

    # Pieces

    def piece(self, number: int, text: str) -> Payload:
        return {"answer": self.draft.key, "question_seq": self.draft.question_seq, "number": number, "text": text}

    async def send_piece(self, number: int, text: str) -> None:
        self.sends_count += 1
        message = {"payload": self.piece(number, text), "from_uid": self.draft.from_uid, "ttl": self.ttl}
        sent = await self.send(writes.message_body(message, f"{self.prefix}{self.sends_count}"))
        self.seqs = [*self.seqs[:number], sent["message_seq"]]

    async def renew(self, text: str) -> None:
        """Replaces all pieces with one that has the whole text, before they expire."""
        limits = await self.net.read(Request("GET", self.draft.path + "/retention", expect="in_force"))
        self.is_counted = bool(limits["in_force"]["max_messages"] or limits["in_force"]["max_bytes"])
        earlier, self.renewed_at = self.seqs, time.monotonic()
        await self.send_piece(0, text)
        self.version = 1
        await self.delete(earlier)

    async def extend(self, text: str, added: str) -> None:
        """Where retention counts messages, each piece would push one of them out. So there a single piece grows."""
        if self.is_counted and len(self.seqs) == 1:
            body = payload_members(self.piece(0, text)) | {"expected_version": self.version}
            request = Request("PUT", f"{self.draft.path}/messages/{self.seqs[0]}", body, expect="version")
            try:
                self.version = (await self.write(request))["version"]
                return
            except NotFound:
                refuse_deleted()
            except Held:  # it suspends retention too
                pass
        await self.send_piece(len(self.seqs), added)

    async def write_pieces(self) -> None:
        """Returns when the source has ended."""
        written, active_at = 0, time.monotonic()
        while True:
            pause = EDIT_PAUSE + self.text.size / EDIT_BYTES_PER_SECOND if self.is_counted else PIECE_PAUSE
            until_renewal = self.renewed_at + self.ttl / 3 - time.monotonic()
            try:
                await self.net.waiter.wait(self.ended, timeout=max(min(pause, until_renewal), 0))
            except Stopped:
                return

            count, parts = len(self.text.parts), self.text.parts
            if until_renewal <= pause:
                await self.renew("".join(parts[:count]))
            elif count > written:
                await self.extend("".join(parts[:count]) if self.is_counted else "", "".join(parts[written:count]))
            elif time.monotonic() >= active_at + LOOK_PAUSE:
                await self.look()
            else:
                continue
            written, active_at = count, time.monotonic()

    async def clean_up(self, stored_seq: int | None = None) -> bool:
        """Deletes what this call has written and must not stay. Returns whether that includes the stored answer.

        A delete selects its messages a moment before it removes them, and so misses what we send in between. Only
        messages that exist are deleted, because the request would write the name of a forgotten channel to disk.
        """
        draft = self.draft
        await draft.update()
        ours = [
            one
            for seq, one in draft.messages.items()
            if one["client_msg_no"].startswith(self.prefix) or (seq == stored_seq and not draft.has_question())
        ]
        erase = bool(ours) and not draft.has_question() and await self.was_erased()
        await self.delete([one["message_seq"] for one in ours], erase)
        return stored_seq is not None and not draft.has_question()

    async def was_erased(self) -> bool:
        """Returns whether an erasure has removed the question."""
        filters = {"since": f"-{self.ttl}s"}
        pages: Pages[Json] = Pages(self.net, self.draft.path + "/deletes", "deletes", dict, None, filters)
        while not pages.is_done:
            for record in await pages.read(None):
                ranges = record["ranges"] if record.get("erase") else []
                if any(one["start_seq"] <= self.draft.question_seq <= one["end_seq"] for one in ranges):
                    return True
        return False

    # The course of an answer

    async def end(self, stored_seq: int | None = None) -> None:
        try:
            is_deleted = await self.clean_up(stored_seq)
        except LetheError as error:  # it must not hide the outcome of the answer
            logger.info("the pieces of an answer are left to expire, after %s", error.code)
            return
        if is_deleted:
            refuse_deleted()

    async def run(self, step: Awaitable[None]) -> None:
        """Runs a step that writes pieces. After its failure, no answer is stored, and the pieces are deleted."""
        try:
            await step
        except (Unavailable, OutcomeUnknown) as error:  # a request to delete them would fail too
            raise Unavailable(error.problem) from None
        except (Exception, asyncio.CancelledError):
            await self.end()
            raise

    async def complete(self) -> Sent | None:
        """Returns None if the source has failed."""
        await self.run(self.write_pieces())
        try:
            sent = await self.send(self.body) if self.body else None
        except Exception:
            await self.end()
            raise
        await self.end(sent["message_seq"] if sent else None)
        return sent


def in_background(writer: Writer) -> Pending:
    if not isinstance(writer.net.waiter, BlockingWaiter):
        return asyncio.ensure_future(writer.complete())
    future: concurrent.futures.Future[Sent | None] = concurrent.futures.Future()

    def work() -> None:
        try:
            future.set_result(finish(writer.complete()))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=work, name="lethe-answer", daemon=True).start()
    return future


async def collect(pieces: Pieces, text: Text, writing: Pending) -> None:
    """Takes pieces until they end, or until nothing more can be written."""
    if isinstance(pieces, AsyncIterable):
        async for piece in pieces:
            if writing.done():
                return
            text.add(piece)
    else:
        for piece in pieces:
            if writing.done():
                return
            text.add(piece)
    text.add("", is_last=True)


async def write_answer(writer: Writer, pieces: Pieces, payload: Callable[[str], Payload]) -> Sent:
    await writer.run(writer.renew(""))
    writing = in_background(writer)
    try:
        await collect(pieces, writer.text, writing)
        if not writing.done():
            message = {"payload": payload("".join(writer.text.parts)), "from_uid": writer.draft.from_uid}
            writer.body = writes.message_body(message, writer.draft.key)
    finally:
        writer.ended.set()
        await writer.net.waiter.wait(None, writing)
        writing.exception()  # an error of the source comes first, and asyncio must not log this one
    sent: Sent = writing.result()
    return sent


async def stream(draft: Draft, pieces: Pieces, payload: Callable[[str], Payload], ttl: int) -> Sent:
    is_async = not isinstance(draft.net.waiter, BlockingWaiter)
    is_right = isinstance(pieces, AsyncIterable) if is_async else not isinstance(pieces, AsyncIterable)
    require(is_right, "'pieces' must be an iterable for Client, and an async iterable for AsyncClient")
    try:
        return await write_answer(Writer(draft, ttl), pieces, payload)
    except Finished as finished:
        return finished.sent
    finally:  # a generator then ends its request to the model
        if isinstance(pieces, AsyncGenerator):
            await pieces.aclose()
        elif isinstance(pieces, Generator):
            pieces.close()
