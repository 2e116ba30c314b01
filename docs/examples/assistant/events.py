# SPDX-License-Identifier: Apache-2.0
"""What an open page receives: first the conversation, and then only its changes. Each event has these members:

title, current    as in Tree
turns             the turns that are new or have changed
removed           the ids of the turns that were deleted
answering         {"id", "parent"} of the answer that is growing, or null
draft             the new text of that answer; all of it if its id is new
"""
from collections.abc import Iterator

import accounts
from conversations import Conversation, Tree, lethe

from lethe import messages_of

QUIET_SECONDS = 5  # between two looks at the account, and at the connection of the browser


def follow(conversation: Conversation) -> Iterator[dict | None]:
    """Yields events until it is closed, and None when there is nothing to send."""
    cache: dict = {}
    page, is_closed = Page(), None

    with lethe.watch(cache, [conversation.channel], heartbeat=QUIET_SECONDS) as changes:
        for changed in changes:
            if is_closed is None or not changed:
                is_closed = accounts.is_closed(conversation.user)

            yield page.update(Tree([] if is_closed else messages_of(cache[conversation.channel])))


class Page:
    """Remembers what one page has received."""

    def __init__(self) -> None:
        self.state: dict = {}
        self.turns: dict[str, dict] = {}
        self.length = 0  # of the draft

    def update(self, tree: Tree) -> dict | None:
        answering = tree.answering and {name: tree.answering[name] for name in ("id", "parent")}
        draft = tree.answering["text"] if answering else ""
        state = {"title": tree.title, "current": tree.current, "answering": answering}
        is_same_answer = answering == self.state.get("answering")
        changes = {
            "turns": [turn for key, turn in tree.turns.items() if self.turns.get(key) != turn],
            "removed": [key for key in self.turns if key not in tree.turns],
            "draft": draft[self.length if is_same_answer else 0 :],
        }
        has_news = state != self.state or any(changes.values())
        self.state, self.turns, self.length = state, tree.turns, len(draft)
        return state | changes if has_news else None
