# SPDX-License-Identifier: Apache-2.0
"""How an answer grows and ends.

A thread writes the parts of the answer to the draft channel, where every page can follow them. Each part is
{"answer", "question", "text"}. At the end, the text becomes one turn with the id `answer`, and the parts are deleted.

- Each part is sent with `expected_last_seq`. So of two requests only one begins an answer, and any other message in the
  draft channel stops the thread, in whichever process it runs.
- The thread writes at least every HEARTBEAT seconds. A draft that is silent for longer than LEASE has lost its
  process, and whoever sees that ends it.
- If a legal hold keeps the parts, a part with "is_last" ends them.
- Several processes may end the same answer. They use the same id, so Lethe stores it once.
"""
import atexit
import codecs
import contextlib
import dataclasses
import logging
import queue
import threading
import time
import urllib.parse

import model
from conversations import ROOT, Conversation, Refused, Tree, lethe, payload_of

from lethe import Conflict, Denied, Held, LetheError, Message

# In seconds
PART_INTERVAL = 0.1  # words that come faster share a part
HEARTBEAT = 3
LEASE = 15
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


def draft_of(messages: list[Message], tree: Tree) -> Draft | None:
    """Returns the answer that is growing. A legal hold can keep the parts of earlier ones in the channel."""
    parts = [part for part in map(payload_of, messages) if "answer" in part and "question" in part]
    if not parts or parts[-1].get("is_last") or parts[-1]["answer"] in tree.turns:
        return None

    answer, question = parts[-1]["answer"], parts[-1]["question"]
    texts = [part["text"] for part in parts if part["answer"] == answer]
    return Draft(answer, question, texts, messages[-1]["message_seq"])


def is_abandoned(conversation: Conversation) -> bool:
    """Lethe's clock decides. If that of this machine were fast, it would cut off every answer."""
    channel_type, channel_id = conversation.draft_channel.split("/", 1)
    path = f"/v1/channels/{channel_type}/{urllib.parse.quote(channel_id, safe='')}/messages"
    return not lethe.request("GET", path, query={"since": f"-{LEASE}s", "limit": 1})["messages"]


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
    try:
        lethe.delete_range(conversation.draft_channel, 1, draft.last_seq, clamp=True)
    except Held:
        end = {"answer": draft.answer, "question": draft.question, "is_last": True}
        options = {"ttl": DRAFT_TTL, "expected_last_seq": draft.last_seq}
        with contextlib.suppress(Conflict, Denied):  # another answer has begun, or the account is closed
            lethe.send(conversation.draft_channel, end, from_uid=conversation.user, **options)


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

    key: the id of the question. A second call with the same key does only what the first one has left undone.
    """
    with claim(conversation, f"{key}-answer", key) as (tree, draft):
        if key in tree.turns:
            turns = tree.branch(key)
        else:
            question = {"role": "user", "text": text, "parent": tree.current if parent is None else parent}
            turns = [*tree.branch(question["parent"]), question]
            if tree.title:
                conversation.append(question, key)
            else:
                conversation.begin(key, question)

        if draft:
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
        if other and not is_abandoned(conversation):
            raise Refused(409, "Another answer is being written. Wait for it, or stop it.")
        if other and other.question in tree.turns:
            stop(conversation, "interrupted")
            continue
        draft = Draft(answer, question, [], last_seq)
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
            self.write(self.take_words())  # also if it is empty: a new conversation may have the name by now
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
            decoder = codecs.getincrementaldecoder("utf-16-le")("replace")  # a word can end in the middle of an emoji
            with contextlib.closing(model.generate(self.turns)) as words:
                for word in words:
                    if self.is_over.is_set():
                        return
                    length += len(word)
                    if length > ANSWER_CHARACTERS:
                        raise OverflowError("the answer is too long")
                    self.words.put(decoder.decode(word.encode("utf-16-le", "surrogatepass")))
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
                self.write(text)
                written_at = time.monotonic()

    def write(self, text: str) -> None:
        add_part(self.conversation, self.draft, text, expected_last_seq=self.draft.last_seq, unless_empty=True)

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
