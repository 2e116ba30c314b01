# SPDX-License-Identifier: Apache-2.0
"""How an answer begins and ends. The client's `stream_answer` writes it, in a thread of its own.

That thread runs asyncio, so that a stop or a delete cancels the request to the model, also while that is silent.
"""
import asyncio
import atexit
import concurrent.futures
import contextlib
import logging
import threading
import urllib.parse
from collections.abc import AsyncIterator

import model
from conversations import OPTIONS, ROOT, SERVERS, Conversation, Refused, Tree, lethe, payload_of

from lethe import AsyncClient, Conflict, Denied, Held, LetheError, NotFound

ANSWER_CHARACTERS = 150_000  # so that a turn fits into a message of 1 MiB
TTL = 15  # seconds for which the answer of a process that has died keeps its conversation busy

log = logging.getLogger("assistant")
running: dict[threading.Thread, Conversation] = {}


def ask(conversation: Conversation, key: str, text: str, parent: str | None) -> None:
    """Stores a question after `parent`, by default in the current branch, and begins its answer.

    key: the id of the question. A second call with the same key does only what the first one has left undone.
    """
    while key not in (tree := conversation.read()).seqs:
        request = {"role": "user", "text": text, "parent": tree.current if parent is None else parent}
        store_request(conversation, tree, key, request)
    begin(conversation, tree, key, f"{key}-answer")


def regenerate(conversation: Conversation, key: str, question: str | None) -> None:
    """Begins another answer to a question, by default to the last one. The earlier answer stays as a branch."""
    while True:
        tree = conversation.read()
        questions = [turn["id"] for turn in tree.branch(tree.current) if turn["role"] == "user"]
        question = tree.find(question or [ROOT, *questions][-1])["id"]
        if key in tree.seqs:
            return begin(conversation, tree, question, f"{key}-answer")
        store_request(conversation, tree, key, {"role": "choice", "parent": question, "is_request": True})


def store_request(conversation: Conversation, tree: Tree, key: str, request: dict) -> None:
    """Stores the message that asks for an answer, unless the conversation has changed. So one of two requests wins."""
    tree.branch(request["parent"])  # refuses a parent that is deleted
    if tree.answering or is_beginning(conversation, tree, key):
        raise Refused(409, "Another answer is being written. Wait for it, or stop it.")
    try:
        lethe.send(conversation.channel, request, from_uid=conversation.user, client_msg_no=key, if_match=tree.etag)
    except Conflict as error:
        if error.code != "seq_mismatch":
            raise


def is_beginning(conversation: Conversation, tree: Tree, key: str) -> bool:
    """Returns whether the last message has just asked for an answer. Lethe's clock decides, as ours can be wrong."""
    path = f"/v1/channels/2/{urllib.parse.quote(conversation.channel[2:], safe='')}/messages"
    page = lethe.request("GET", path, query={"since": "-5s", "order": "desc", "limit": 1})
    last = [one for one in page["messages"] if one["message_seq"] == tree.last_seq and one["client_msg_no"] != key]
    return any(payload.get("role") == "user" or "is_request" in payload for payload in map(payload_of, last))


def begin(conversation: Conversation, tree: Tree, question: str, answer: str) -> None:
    """Returns when the answer has begun, or if another request has begun it."""
    begun: concurrent.futures.Future[None] = concurrent.futures.Future()
    turns, turn = tree.branch(question), {"role": "assistant", "parent": question}

    async def write() -> None:
        try:
            async with AsyncClient(SERVERS, **OPTIONS) as writer:
                await writer.stream_answer(
                    conversation.channel,
                    tree.seqs[question],
                    words_of(turns, turn),
                    from_uid=conversation.user,
                    client_msg_no=answer,
                    payload=lambda text: turn | {"text": text},
                    ttl=TTL,
                    on_begin=lambda _: begun.set_result(None),
                )
        except LetheError as error:
            if not begun.done() and error.code != "answer_in_progress":
                begun.set_exception(error)
            elif not isinstance(error, (Conflict, Denied)):  # the conversation was deleted, or the account erased
                log.warning("an answer is lost: %s", error)
        finally:
            del running[thread]
            if not begun.done():
                begun.set_result(None)

    thread = threading.Thread(target=lambda: asyncio.run(write()), daemon=True)
    running[thread] = conversation
    thread.start()
    begun.result()


async def words_of(turns: list[dict], turn: dict) -> AsyncIterator[str]:
    """Yields the words of the model. If it does not finish its answer, that is noted in `turn`."""
    length = 0
    try:
        async with contextlib.aclosing(model.generate(turns)) as words:
            async for word in words:
                length += len(word)
                if length > ANSWER_CHARACTERS:
                    raise OverflowError("the answer is too long")
                yield word
    except Exception as error:  # its text may quote the user, and no erasure reaches a log
        status = getattr(getattr(error, "response", None), "status_code", "")
        log.error("the model has failed: %s %s", type(error).__name__, status)
        length = 0
    if not length:
        turn["ending"] = "failed"


def stop(conversation: Conversation) -> None:
    """Keeps the text so far, and ends the writer, in whichever process it runs."""
    if answering := conversation.read().answering:
        options = {"from_uid": conversation.user, "client_msg_no": answering["id"]}
        with contextlib.suppress(NotFound):  # it has just been deleted
            lethe.stop_answer(conversation.channel, answering["seq"], **options)


@atexit.register
def interrupt_all() -> None:
    """A process that exits in good order keeps the text of its answers. A send with the id of one stops it too."""
    for conversation in list(running.values()):
        if answering := conversation.read().answering:
            turn = {"role": "assistant", "text": answering["text"], "parent": answering["parent"]}
            try:
                conversation.append(turn | {"ending": "interrupted"}, answering["id"])
            except Held:  # it has grown since, and a legal hold forbids to lose that text
                stop(conversation)
            except LetheError as error:
                if not isinstance(error, Conflict) and error.code != "client_msg_no_reused":  # it has just ended
                    raise
