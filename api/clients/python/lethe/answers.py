# SPDX-License-Identifier: Apache-2.0
"""Writes an answer as an open message, and stops one."""
import contextlib
import time
from collections.abc import AsyncIterable, Callable

from . import writes
from .errors import Conflict, LetheError, NotFound, OutcomeUnknown, Unavailable, problem_of, require
from .follow import Answer
from .parameters import Members, whole
from .payloads import Json, payload_members
from .pieces import Pieces, Source
from .shapes import Message, Payload, Sent
from .transport import Attempts, Request, Write, logger
from .waiting import BlockingWaiter, Stop, Stopped

OnBegin = Callable[[Sent], object]

FIRST_PAUSE = 0.1  # seconds before the first append. Each reply names the next pause
RENEW_PAUSE = 1  # seconds between two appends while the source is silent. Their refusal is how a stop arrives
GRACE = 5  # seconds for which a cancelled call waits until its answer is deleted
LATE = ("client_msg_no_reused", "seq_deleted", "seq_not_found")  # of a begin that another request has overtaken
DELETED = "answer_deleted", "the question or the answer was deleted, so the answer is not stored"
IN_PROGRESS = "answer_in_progress", "another call is writing this answer"


async def post(answer: Answer, seq: int, verb: str, body: Members, key: str | None = None) -> Json:
    request = Request("POST", f"{answer.path}/{seq}:{verb}", body, expect="length")
    final = (404, 409, 410)  # after these, it does not matter whether an earlier attempt was applied
    return await answer.net.write(request, Write(key, is_harmless_late=True, final_statuses=final))


async def stop(answer: Answer) -> Message:
    await answer.load()
    if answer.message and answer.message.get("state") == "open":
        try:
            await post(answer, answer.message["message_seq"], "close", {"state": "stopped"})
        except LetheError as error:
            if error.code != "message_closed":
                raise
        await answer.load()
    if not answer.message:
        raise NotFound(problem_of("not_found", "the answer has not begun, or was deleted"))
    return answer.message


async def begin(answer: Answer, members: Members) -> Sent:
    """Returns a `duplicate` if the answer is stored already. A name stays taken after the delete of its message."""
    key, may_be_ours = answer.key, False
    while not (message := answer.message):
        if answer.question_seq not in answer.seen:
            raise Conflict(problem_of(*DELETED))
        body = writes.message_body({"payload": "", "from_uid": answer.from_uid, "state": "open", **members}, key)
        request = Request("POST", answer.path, body | {"question_seq": answer.question_seq}, expect="message_seq")
        attempts = Attempts(answer.net, writes.send_write(key))
        try:
            sent: Sent = (await answer.net.call(request, attempts)).value
        except LetheError as error:
            if error.code in LATE:
                await answer.load()
                if answer.message or answer.question_seq not in answer.seen:
                    continue
            if isinstance(error, OutcomeUnknown):  # at most an empty message is left to its lease
                raise Unavailable(error.problem) from None
            raise
        if not sent["duplicate"]:
            return sent

        may_be_ours = attempts.is_unknown  # if it is not, one of the two writers gets "offset_mismatch"
        if not sent.get("is_deleted"):
            await answer.load()
        if not answer.message and not answer.later_key:
            require(sent["message_seq"] > answer.question_seq, "the name is taken", "client_msg_no_reused")
            writes.check_stored([sent | {"is_deleted": True}])
        key = f"{answer.later_key}{sent['message_seq']}"

    is_open = message.get("state") == "open"
    if is_open and (message["payload"] or not may_be_ours):
        raise Conflict(problem_of(*IN_PROGRESS))
    found: Json = {name: value for name, value in message.items() if name in Sent.__annotations__}
    sent = found | {"duplicate": not is_open}
    return sent


class Writer:
    def __init__(self, answer: Answer, pieces: Pieces, lease: int) -> None:
        is_right = isinstance(pieces, AsyncIterable) != isinstance(answer.net.waiter, BlockingWaiter)
        require(is_right, "'pieces' must be an iterable for Client, and an async iterable for AsyncClient")
        self.answer, self.waiter, self.lease = answer, answer.net.waiter, whole("ttl", lease, 1)
        self.source, self.has_read = Source(pieces), False
        self.seq = self.offset = 0  # of the message while we can still write it, and its confirmed bytes

    async def post(self, verb: str, body: Members, key: str | None = None) -> Json:
        """key: of a request that stores the answer. After the failure of any other, it is certainly not stored."""
        try:
            return await post(self.answer, self.seq, verb, {"offset": self.offset} | body, key)
        except (Conflict, NotFound, Unavailable, OutcomeUnknown) as error:
            self.seq = 0
            if isinstance(error, NotFound) or error.problem.get("state") == "abandoned":
                raise Conflict(problem_of(*DELETED)) from None
            if error.code == "offset_mismatch":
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
                        pause = (await self.post("append", {"text": added.decode()}))["pause_ms"] / 1000
                        self.offset += len(added)
            reading.result()

    async def begin(self, members: Members) -> Sent:
        async with self.waiter.turn(self):
            require(self.source.is_wanted, "the answer has ended")
            sent = await begin(self.answer, members | {"lease": self.lease})
            self.seq = 0 if sent["duplicate"] else sent["message_seq"]
            return sent

    async def abandon(self) -> None:
        try:
            async with self.waiter.turn(self):  # after a begin that is on its way
                if self.seq:
                    await post(self.answer, self.seq, "close", {"state": "abandoned"})
        except LetheError as failure:  # it must not hide the cause
            logger.info("an answer is left to its lease, after %s", failure.code)

    async def write(self, members: Members, payload: Callable[[str], Payload], on_begin: OnBegin | None) -> Sent:
        """The begin and the cleanup outlast a cancel, which anyio repeats at each `await`."""
        try:
            await self.answer.load()
            await self.waiter.wait(None, beginning := self.waiter.start(lambda: self.begin(members)))
            sent: Sent = beginning.result()
            if sent["duplicate"]:
                return sent
            if on_begin:
                await self.waiter.result_of(on_begin(sent))
            await self.append_all()

            final = payload(text := self.source.text.decode())
            rest: Members = {"text": self.source.text[self.offset :].decode()}
            await self.post("close", rest if final == text else payload_members(final), sent["client_msg_no"])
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
