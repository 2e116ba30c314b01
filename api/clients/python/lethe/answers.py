# SPDX-License-Identifier: Apache-2.0
"""Writes an answer as an open message, and stops one."""
import contextlib
import time
from collections.abc import AsyncIterable, Callable

from . import writes
from .errors import Conflict, LetheError, NotFound, OutcomeUnknown, Unavailable, problem_of, require
from .follow import Answer
from .parameters import Members, Time, whole
from .payloads import Json, payload_members
from .pieces import Pieces, Source
from .shapes import Message, Payload, Sent
from .transport import Request, Write, logger
from .waiting import BlockingWaiter, Stop, Stopped

OnBegin = Callable[[Sent], object]

FIRST_PAUSE = 0.1  # seconds before the first append. Each reply names the next pause
RENEW_PAUSE = 1  # seconds between two appends while the source is silent. Their refusal is how a stop arrives
GRACE = 5  # seconds for which a cancelled call waits until its answer is deleted
DELETED = "answer_deleted", "the question or the answer was deleted, so the answer is not stored"
IN_PROGRESS = "answer_in_progress", "another call is writing this answer"


async def post(answer: Answer, end: str, body: Members, key: str | None = None, retry: Members | None = None) -> Json:
    request = Request("POST", answer.path + end, body, expect="message_seq", retry_body=retry)
    final = (404, 409, 410, 422)  # after these, it does not matter whether an earlier attempt was applied
    return await answer.net.write(request, Write(key, is_harmless_late=True, final_statuses=final))


async def stop(answer: Answer) -> Message:
    await answer.load()
    if answer.message and answer.message.get("state") == "open":
        try:
            await post(answer, f"/{answer.message['message_seq']}:close", {"state": "stopped"})
        except LetheError as error:
            if error.code != "message_closed":
                raise
        await answer.load()
    if not answer.message:
        raise NotFound(problem_of("not_found", "the answer has not begun, or was deleted"))
    return answer.message


class Writer:
    def __init__(self, answer: Answer, pieces: Pieces, lease: int) -> None:
        is_right = isinstance(pieces, AsyncIterable) != isinstance(answer.net.waiter, BlockingWaiter)
        require(is_right, "'pieces' must be an iterable for Client, and an async iterable for AsyncClient")
        self.answer, self.waiter, self.lease = answer, answer.net.waiter, whole("ttl", lease, 1)
        self.source, self.has_read = Source(pieces), False
        self.seq = self.offset = 0  # of the message while we can still write it, and its confirmed bytes

    async def post(self, end: str, body: Members, key: str | None = None, retry: Members | None = None) -> Json:
        """key: of a request that stores the answer. After the failure of any other, it is certainly not stored."""
        try:
            return await post(self.answer, end, body, key, retry)
        except (Conflict, NotFound, Unavailable, OutcomeUnknown) as error:
            self.seq = 0
            if error.code in ("seq_deleted", "seq_not_found") or error.problem.get("state") == "abandoned":
                raise Conflict(problem_of(*DELETED)) from None
            if error.code in ("offset_mismatch", "message_open"):
                raise Conflict(problem_of(*IN_PROGRESS)) from None
            if isinstance(error, OutcomeUnknown) and not key:
                raise Unavailable(error.problem) from None
            raise

    async def append_all(self) -> None:
        """Returns when the source has ended, or raises its error."""
        silence = min(RENEW_PAUSE, self.lease / 3)
        pause, written_at, ended = FIRST_PAUSE, time.monotonic(), Stop()
        self.has_read = True
        async with self.waiter.running(self.source.read) as reading:
            reading.add_done_callback(lambda _: ended.set())
            with contextlib.suppress(Stopped):
                while True:
                    await self.waiter.wait(ended, timeout=min(pause, silence))
                    added = self.source.text[self.offset :]
                    if added or time.monotonic() + pause >= written_at + silence:
                        written_at = time.monotonic()
                        body: Members = {"offset": self.offset, "text": added.decode()}
                        pause = (await self.post(f"/{self.seq}:append", body))["pause_ms"] / 1000
                        self.offset += len(added)
            reading.result()

    async def begin(self, timestamp: Time | None) -> Sent:
        members = {"payload": "", "state": "open", "lease": self.lease, "timestamp": timestamp}
        body = writes.message_body(self.answer.name | members, None)
        async with self.waiter.turn(self):
            require(self.source.is_wanted, "the answer has ended")
            sent: Sent = await self.post(":answer", body, retry=body | {"resume": True})
            writes.check_stored([sent])
            self.seq = 0 if sent["duplicate"] else sent["message_seq"]
            return sent

    async def abandon(self) -> None:
        try:
            async with self.waiter.turn(self):  # after a begin that is on its way
                if self.seq:
                    await post(self.answer, f"/{self.seq}:close", {"state": "abandoned"})
        except LetheError as failure:  # it must not hide the cause
            logger.info("an answer is left to its lease, after %s", failure.code)

    async def write(self, timestamp: Time | None, payload: Callable[[str], Payload], on_begin: OnBegin | None) -> Sent:
        """The begin and the cleanup outlast a cancel, which anyio repeats at each `await`."""
        try:
            await self.waiter.wait(None, beginning := self.waiter.start(lambda: self.begin(timestamp)))
            sent: Sent = beginning.result()
            if sent["duplicate"]:
                return sent
            if on_begin:
                await self.waiter.result_of(on_begin(sent))
            await self.append_all()

            final = payload(text := self.source.text.decode())
            rest: Members = {"text": self.source.text[self.offset :].decode()}
            body = {"offset": self.offset} | (rest if final == text else payload_members(final))
            await self.post(f"/{self.seq}:close", body, sent["client_msg_no"])
            return sent
        except BaseException as error:
            self.source.is_wanted = False
            if isinstance(error, Conflict) and error.code == "message_closed" and not self.seq:  # a stop
                sent["duplicate"] = True
                return sent
            grace = None if isinstance(error, Exception) else GRACE
            await self.waiter.wait(None, self.waiter.start(self.abandon), grace)
            raise
        finally:
            if not self.has_read:
                await self.source.close()
