# SPDX-License-Identifier: Apache-2.0
"""How an answer grows and ends.

A thread writes the parts of the answer to the draft channel, where every page can follow them. Each part is
{"answer", "question", "text"}. At the end, the text becomes one turn with the id `answer`, and the parts are deleted.

- Each part is sent with `expected_last_seq`. So of two requests only one begins an answer, and any other message in the
  draft channel stops the thread, in whichever process it runs.
- The thread writes at least every HEARTBEAT seconds. A draft that is silent for longer than LEASE has lost its
  process, and whoever sees that ends it.
- Several processes may end the same answer. They use the same id, so Lethe stores it once.
"""
import atexit
import contextlib
import dataclasses
import logging
import queue
import threading
import time

import model
from conversations import ROOT, Conversation, Refused, Tree, lethe

from lethe import Conflict, Denied, Held, LetheError, Message

# In seconds
PART_INTERVAL = 0.1  # words that come faster share a part
HEARTBEAT = 3
LEASE = 15  # the clocks of this machine and of Lethe must differ by much less
DRAFT_TTL = 12 * 3600  # for a dead draft that no one opens

ANSWER_CHARACTERS = 150_000  # so that a turn fits into a message of 1 MiB

log = logging.getLogger("assistant")
is_exiting = threading.Event()


@dataclasses.dataclass
class Draft:
    answer: str  # the id that the turn will have
    question: str
    parts: list[str]
    last_seq: int
    written_at: float

    @property
    def is_abandoned(self) -> bool:
        return time.time() - self.written_at > LEASE


def draft_of(messages: list[Message], tree: Tree) -> Draft | None:
    """Returns the answer that is growing. A legal hold can keep the parts of earlier ones in the channel."""
    if not messages or messages[-1]["payload"]["answer"] in tree.turns:
        return None
    last = messages[-1]
    answer, question = last["payload"]["answer"], last["payload"]["question"]
    parts = [one["payload"]["text"] for one in messages if one["payload"]["answer"] == answer]
    return Draft(answer, question, parts, last["message_seq"], last["timestamp"] / 1000)


def read(conversation: Conversation) -> tuple[Tree, Draft | None]:
    """Reads the draft first, so that an answer which ends meanwhile is in one of the two."""
    messages = list(lethe.history(conversation.draft_channel))
    tree = conversation.read()
    return tree, draft_of(messages, tree)


def add_part(conversation: Conversation, draft: Draft, text: str, **conditions: int | bool) -> None:
    part = {"answer": draft.answer, "question": draft.question, "text": text}
    sent = lethe.send(conversation.draft_channel, part, from_uid=conversation.user, ttl=DRAFT_TTL, **conditions)
    draft.parts.append(text)
    draft.last_seq = sent["message_seq"]


def discard(conversation: Conversation, draft: Draft) -> None:
    with contextlib.suppress(Held):
        lethe.delete_range(conversation.draft_channel, 1, draft.last_seq, clamp=True)


def store(conversation: Conversation, draft: Draft, ending: str | None) -> None:
    turn = {"role": "assistant", "text": "".join(draft.parts), "parent": draft.question}
    if ending:
        turn["ending"] = ending
    with contextlib.suppress(Conflict):  # the conversation was deleted
        conversation.append(turn, draft.answer)
    discard(conversation, draft)


# Beginning


def ask(conversation: Conversation, key: str, text: str, parent: str | None) -> None:
    """Stores a question after `parent`, by default in the current branch, and begins its answer.

    key: the id of the question. A second call with the same key does nothing.
    """
    with claim(conversation, f"{key}-answer", key) as (tree, draft):
        if not draft:
            return
        question = {"role": "user", "text": text, "parent": tree.current if parent is None else parent}
        turns = [*tree.branch(question["parent"]), question]
        if tree.title or tree.turns:
            conversation.append(question, key)
        else:
            conversation.begin(key, question)
        Writer(conversation, draft, turns).start()


def regenerate(conversation: Conversation, key: str, question: str | None) -> None:
    """Begins another answer to a question, by default to the last one. The earlier answer stays as a branch."""
    if question is None:
        tree = conversation.read()
        questions = [turn["id"] for turn in tree.branch(tree.current) if turn["role"] == "user"]
        question = questions[-1] if questions else ROOT
    with claim(conversation, f"{key}-answer", question) as (tree, draft):
        if draft:
            Writer(conversation, draft, tree.branch(tree.find(question)["id"])).start()


@contextlib.contextmanager
def claim(conversation: Conversation, answer: str, question: str):
    """Yields the tree and a new draft, which an error in the block removes. The draft is None if the answer has
    begun."""
    while True:
        last_seq = lethe.channel(conversation.draft_channel)["last_seq"]
        tree, other = read(conversation)
        if answer in tree.turns or (other and other.answer == answer):
            yield tree, None
            return
        if other and not other.is_abandoned:
            raise Refused(409, "Another answer is being written. Wait for it, or stop it.")
        if other and other.question in tree.turns:
            stop(conversation, "interrupted")
            continue
        draft = Draft(answer, question, [], last_seq, time.time())
        with contextlib.suppress(Conflict):  # another request was faster: look again
            add_part(conversation, draft, "", expected_last_seq=last_seq)
            break
    try:
        yield tree, draft
    except Exception:
        discard(conversation, draft)
        raise


# Ending


def stop(conversation: Conversation, ending: str) -> None:
    """Ends the answer that is growing, and keeps its text."""
    tree, draft = read(conversation)
    if not draft or draft.question not in tree.turns:
        return
    try:
        add_part(conversation, draft, "", unless_empty=True)  # the next part of the writer is refused
    except Conflict:
        return  # it has just ended
    store(conversation, draft, ending)


class Writer(threading.Thread):
    """Writes one answer. The model has a thread of its own, so that the heartbeat continues while it is silent."""

    def __init__(self, conversation: Conversation, draft: Draft, turns: list[dict]) -> None:
        super().__init__(daemon=True)
        self.conversation = conversation
        self.draft = draft
        self.turns = turns
        self.words: queue.SimpleQueue[str] = queue.SimpleQueue()
        self.is_over = threading.Event()  # the model has ended, or is no longer needed
        self.ending: str | None = "interrupted"

    def run(self) -> None:
        threading.Thread(target=self.run_model, daemon=True).start()
        try:
            self.write_parts()
            ending = self.ending  # before the last words, which the model may still be adding
            self.draft.parts.append(self.take_words())
            store(self.conversation, self.draft, ending)
        except (Conflict, Denied):
            pass  # the answer was stopped, the conversation deleted, or the account erased
        except LetheError as error:
            log.warning("an answer is left unfinished: %s", error)
        finally:
            self.is_over.set()

    def run_model(self) -> None:
        try:
            length = 0
            with contextlib.closing(model.generate(self.turns)) as words:
                for word in words:
                    if self.is_over.is_set():
                        return
                    length += len(word)
                    if length > ANSWER_CHARACTERS:
                        raise OverflowError("the answer is too long")
                    self.words.put(word)
            self.ending = None if length else "failed"
        except Exception as error:  # its text may quote the user, and no erasure reaches a log
            status = getattr(getattr(error, "response", None), "status_code", "")
            log.error("the model has failed: %s %s", type(error).__name__, status)
            self.ending = "failed"
        finally:
            self.is_over.set()

    def write_parts(self) -> None:
        written_at = time.monotonic()
        while not self.is_over.wait(PART_INTERVAL) and not is_exiting.is_set():
            text = self.take_words()
            if text or time.monotonic() - written_at >= HEARTBEAT:
                add_part(self.conversation, self.draft, text, expected_last_seq=self.draft.last_seq, unless_empty=True)
                written_at = time.monotonic()

    def take_words(self) -> str:
        return "".join(self.words.get() for _ in range(self.words.qsize()))


@atexit.register
def interrupt_all() -> None:
    """Stores the answers of a process that exits in good order, so that no one waits for their leases."""
    is_exiting.set()
    end = time.monotonic() + 5
    for thread in threading.enumerate():
        if isinstance(thread, Writer):
            thread.join(max(0, end - time.monotonic()))
