# SPDX-License-Identifier: Apache-2.0
"""What an open page receives: first the conversation, and then only its changes. Each event has these members:

title, current    as in Tree
turns             the turns that are new or have changed
removed           the ids of the turns that were deleted
answering         {"id", "parent"} of the answer that is growing, or null
draft             the new parts of that answer; all of them if its id is new
"""
import contextlib
from collections.abc import Iterator

import accounts
import answers
from conversations import Conversation, Tree, lethe

from lethe import Denied, messages_of

QUIET_SECONDS = 5  # between two looks at the account, at the lease of a draft, and at the connection of the browser


def follow(conversation: Conversation) -> Iterator[dict | None]:
    """Yields events until it is closed, and None when there is nothing to send."""
    cache: dict = {}
    page, tree, is_closed = Page(), None, False
    with lethe.watch(cache, [conversation.channel, conversation.draft_channel], heartbeat=QUIET_SECONDS) as changes:
        for changed in changes:
            must_look = tree is None or not changed
            if must_look:
                is_closed = accounts.is_closed(conversation.user)

            if tree is None or conversation.channel in changed:
                tree = Tree(messages_of(cache[conversation.channel]))
            draft = answers.draft_of(messages_of(cache[conversation.draft_channel]), tree)
            if draft and (is_closed or draft.question not in tree.turns):
                draft = None  # its question is on the way, or was deleted
            if draft and must_look and answers.is_abandoned(conversation):
                with contextlib.suppress(Denied):  # the account has just been closed
                    answers.stop(conversation, "interrupted")
                draft = None

            yield page.update(Tree([]) if is_closed else tree, draft)


class Page:
    """Remembers what one page has received."""

    def __init__(self) -> None:
        self.state: dict = {}
        self.turns: dict[str, dict] = {}
        self.parts_count = 0

    def update(self, tree: Tree, draft: answers.Draft | None) -> dict | None:
        answering = draft and {"id": draft.answer, "parent": draft.question}
        state = {"title": tree.title, "current": tree.current, "answering": answering}
        parts = draft.parts if draft else []
        is_same_answer = answering == self.state.get("answering")
        changes = {
            "turns": [turn for key, turn in tree.turns.items() if self.turns.get(key) != turn],
            "removed": [key for key in self.turns if key not in tree.turns],
            "draft": parts[self.parts_count :] if is_same_answer else parts,
        }
        has_news = state != self.state or any(changes.values())
        self.state, self.turns, self.parts_count = state, tree.turns, len(parts)
        return state | changes if has_news else None
