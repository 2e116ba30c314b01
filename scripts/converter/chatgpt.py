# SPDX-License-Identifier: Apache-2.0
"""ChatGPT: a list of conversations, each a tree of messages."""
import argparse
import collections
import math
import os
import re
import zipfile

from .files import Files, files_of, leave_out_file, opener_of
from .output import GROUP, NUMBER_MAX, Output
from .reader import Reader, Spool
from .values import TIMES_US, UNUSABLE, Item, Unreadable, dict_in, join_lines, list_in, text_in, time_in

FILE = re.compile(r"\bconversations[^/]*\.json", re.IGNORECASE)
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
KEPT = ("citations", "content_references", "user_context_message_data")  # of the metadata
KNOWN_METADATA = {*KEPT, "attachments", "model_slug"}
CONVERSATION = {"id", "conversation_id", "title", "create_time", "update_time", "mapping", "current_node"}
MESSAGE = {"id", "author", "create_time", "content", "metadata", "recipient"}
TITLE = "title"  # the client_msg_no of the title, which is the root of the tree
UNNAMED = "unnamed"  # that of a message with the empty id, so that its answers can name it


def content_of(out: Output, message: Item) -> Item:
    """The members of a payload. Parts that are not text, such as images, and other kinds of content stay as they are.
    A part with a member `text`, such as the transcript of a spoken turn, gives that to the text of the message."""
    content, metadata = dict_in(message, "content"), dict_in(message, "metadata")
    if not content:
        content = {"parts": message.get("content") or None}
    parts = (list_in(content, "parts") or [content.get("parts") or None]) + [content.get("text")]
    others = [part for part in parts if part is not None and not isinstance(part, str)]
    files = [text_in(file, "name") or text_in(file, "id") for file in list_in(metadata, "attachments")]

    members = content | {"text": None, "parts": others} | {name: metadata.get(name) for name in KEPT}
    out.lost["contents of files"] += len(files) + sum("asset_pointer" in one for one in others if isinstance(one, dict))
    out.lost["other metadata of messages"] += bool(metadata.keys() - KNOWN_METADATA)
    return {
        "text": join_lines(*(part if isinstance(part, str) else text_in(part, "text") for part in parts)),
        "files": files,
        "extra": out.extra(members, {"content_type"}, ()),
    }


def node_in(item: Item, name: str, nodes: dict[str, Item]) -> str | None:
    """The node that a member names. A node can have the empty id, which an absent member does not name."""
    key = text_in(item, name)
    return key if key in nodes and (key or item.get(name) == "") else None


def parent_of(key: str, nodes: dict[str, Item]) -> str | None:
    parent = node_in(nodes[key], "parent", nodes)
    return None if parent == key == "" else parent


def messages_of(out: Output, conversation: Item, nodes: dict[str, Item]) -> tuple[list[Item], dict[str, str]]:
    """Returns the messages that have content, each after its parent, as arguments of Output.add. Also returns, for each
    node, the number of the nearest such message at or above it."""
    children = collections.defaultdict(list)
    for key in nodes:
        children[parent_of(key, nodes)].append(key)
    has_times = any(time_in(node.get("message"), "create_time", 10**6) for node in nodes.values())
    messages, nearest = [], {}
    todo = [(key, TITLE, 0) for key in reversed(children[None])]
    while todo:
        key, parent, place = todo.pop()
        message = dict_in(nodes[key], "message")
        time_us = time_in(message, "create_time", 10**6)
        if not has_times and (conversation_us := time_in(conversation, "create_time", 10**6)) is not None:
            out.lost["unusable times, replaced by that of the conversation"] += time_us == UNUSABLE
            time_us = conversation_us

        place, content = max(place, time_us or 0), content_of(out, message)
        if any(content.values()):
            kind, recipient = text_in(message.get("content"), "content_type"), text_in(message, "recipient")
            out.lost.update(f"messages with '{name}'" for name, one in message.items() if one and name not in MESSAGE)
            if not content["text"] and kind not in ("", "text", "multimodal_text"):
                out.odd[f"messages of the kind '{kind}', whose content is only in 'extra'"] += 1
            messages.append(
                dict(
                    place=place,
                    number=key or UNNAMED,
                    time_us=time_us,
                    role=text_in(message.get("author"), "role"),
                    parent=parent,
                    name=text_in(message.get("author"), "name"),
                    model=text_in(message.get("metadata"), "model_slug"),
                    kind=kind != "text" and kind,
                    recipient=recipient != "all" and recipient,
                    **content,
                )
            )
            parent = out.name(key or UNNAMED, limit=NUMBER_MAX)
        else:
            out.lost["empty messages; their children take their parent"] += bool(message)

        nearest[key] = parent
        order = {child: at for at, child in enumerate(list_in(nodes[key], "children")) if isinstance(child, str)}
        in_order = sorted(children[key], key=lambda one: order.get(one, math.inf))
        todo += [(child, parent, place) for child in reversed(in_order)]
    if len(nearest) < len(nodes):
        out.fail(f"{len(nodes) - len(nearest)} of its messages are their own ancestors, or follow such a one")
    return messages, nearest


def add_conversation(out: Output, conversation: Item, owner: str) -> None:
    """Adds the title, the messages, and the choice of a branch. The branches are merged by time, so a new one is at the
    end."""
    mapping = conversation.get("mapping")
    if not isinstance(mapping, dict):
        raise Unreadable("it has no object 'mapping'")
    if not mapping:
        out.lost["conversations without messages"] += 1
        return

    nodes = {key: one for key, one in mapping.items() if isinstance(one, dict)}
    nodes = {key: one for key, one in nodes.items() if isinstance(one.get("message") or {}, dict)}
    if len(nodes) < len(mapping):
        out.fail(f"{len(mapping) - len(nodes)} of its messages are not objects")
    roots = [key for key in nodes if parent_of(key, nodes) is None]
    if not roots:
        raise Unreadable("it has no first message")
    # Many conversations have a root with the same fixed name.
    name = text_in(conversation, "conversation_id") or text_in(conversation, "id")
    if not name and not UUID.fullmatch(min(roots)):
        raise Unreadable("it has no id")

    name = name or min(roots)
    channel = out.channel(GROUP, name if out.prefix else f"{owner}/{name}")
    out.claim(channel, owner)
    out.lost.update(
        f"conversations with '{key}'" for key, one in conversation.items() if one and key not in CONVERSATION
    )
    messages, nearest = messages_of(out, conversation, nodes)
    times = [one["time_us"] for one in messages]

    first_us = min((one for one in [time_in(conversation, "create_time", 10**6), *times] if one), default=None)
    # Also without a text, so that a title in a later export does not shift the import positions.
    out.add(channel, -1, TITLE, first_us, owner, None, text_in(conversation, "title"), is_marker=True, role="title")
    for one in messages:
        out.add(channel, sender=owner, edited_us=None, **one)

    current = node_in(conversation, "current_node", nodes)
    chosen = TITLE if current is None else nearest.get(current, TITLE)
    has_branches = len({one["parent"] for one in messages}) < len(messages)
    if has_branches and chosen != TITLE:
        last_us = max((one for one in [time_in(conversation, "update_time", 10**6), *times] if one), default=None)
        number = f"choice-{last_us or 0}"
        out.add(channel, TIMES_US.stop, number, last_us, owner, None, "", is_marker=True, role="choice", parent=chosen)


def convert_file(out: Output, files: Files, name: str, owner: str | None) -> None:
    user = os.path.join(os.path.dirname(name), "user.json")
    if not owner and user in files:
        with out.part("user.json"), files[user]() as file:
            reader = Reader(file)
            found = reader.value()
            reader.take("")
            owner = text_in(found, "id")

    with files[name]() as file, Spool() as conversations:
        reader = Reader(file)
        if not owner:
            raise Unreadable("no user.json names its owner: give --owner")
        if reader.peek() == "[":
            for one in reader.items():
                conversations.append(one)
        else:
            one = reader.value()
            reader.take("")
            if not isinstance(one, dict) or "mapping" not in one:
                raise Unreadable("must be a conversation of ChatGPT, or an array of them")
            conversations.append(one)

        for number, one in enumerate(out.objects(conversations, "its conversations"), 1):
            with out.part(f"conversation {text_in(one, 'id') or f'number {number}'}"):
                add_conversation(out, one, owner)


def convert(out: Output, arguments: argparse.Namespace) -> None:
    path = arguments.export
    if not os.path.isdir(path) and not zipfile.is_zipfile(path):
        names = filter(os.path.exists, [os.path.join(os.path.dirname(path), "user.json")])
        convert_file(out, {name: opener_of(name) for name in (path, *names)}, path, arguments.owner)
        return

    files = files_of(out, path)
    for name in sorted(files):
        if FILE.fullmatch(os.path.basename(name)):
            with out.part(name):
                convert_file(out, files, name, arguments.owner)
        elif os.path.basename(name) == "group_chats.json":
            out.lost["files group_chats.json, with any chats of several people"] += 1
        else:
            leave_out_file(out, name, files[name], FILE)
