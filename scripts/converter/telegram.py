# SPDX-License-Identifier: Apache-2.0
"""Telegram: one chat, or all chats of an account."""
import argparse
import datetime
import re
import zoneinfo
from collections.abc import Iterator
from typing import Any

from .output import DIRECT, GROUP, Channel, Output
from .reader import Reader, Spool
from .values import TIMES_US, UNUSABLE, Item, Unreadable, content_in, join_lines, list_in, text_in, time_in

DIRECT_CHATS = {"personal_chat", "bot_chat", "saved_messages"}
# The id of any other chat is that of the partner, so it is unique only in one account.
SHARED_CHATS = {"private_group", "private_supergroup", "public_supergroup", "private_channel", "public_channel"}
# Older versions write control characters as \x1B, which is not JSON.
ESCAPE = re.compile(r"\\(?:x(?=[0-9A-Fa-f]{2})|\\)")
USED = {
    "id",
    "type",
    "date",
    "date_unixtime",
    "edited",
    "edited_unixtime",
    "from_id",
    "actor_id",
    "action",
    "text",
    "text_entities",
    "reply_to_message_id",
    "forwarded_from",
    "photo",
    "file",
    "file_name",
}
DROPPED = {"reactions", "from", "actor", "thumbnail", "thumbnail_file_size"}
ABSENT = re.compile(r"\(File (not included|exceeds|unavailable)")
# The members of a rich message and of its blocks that have words, in the order of reading.
WITH_WORDS = (
    "title author text formula source description block blocks items rows buttons articles caption credit".split()
)


def repair_escapes(text: str) -> str:
    return ESCAPE.sub(lambda match: "\\u00" if match[0] == "\\x" else match[0], text) if "\\x" in text else text


def time_of(item: Item, name: str, zone: zoneinfo.ZoneInfo | None, after_us: int) -> int | None:
    """Old exports have only local times. Of an hour that occurs twice, this takes the first that keeps the order."""
    if name + "_unixtime" in item:
        return time_in(item, name + "_unixtime", 10**6)
    if not item.get(name) or text_in(item, name).startswith(("1969", "1970")):  # stands for "never"
        return None
    try:
        local = datetime.datetime.fromisoformat(text_in(item, name))
        first, second = (int(local.replace(tzinfo=local.tzinfo or zone, fold=fold).timestamp()) for fold in (0, 1))
    except (ValueError, OverflowError):
        return UNUSABLE
    time_us = (first if first * 10**6 >= after_us else max(first, second)) * 10**6
    return time_us if (zone or local.tzinfo) and time_us in TIMES_US else UNUSABLE


def sender_of(entry: Item) -> str:
    """Old exports have a number in place of "user123". Some add 2^32 to that of a user, and 2^33 to that of a
    channel."""
    sender = text_in(entry, "from_id") or text_in(entry, "actor_id")
    if not re.fullmatch(r"[0-9]{1,20}", sender):
        return sender
    kind, number = divmod(int(sender), 2**32)
    return f"{'channel' if kind == 2 else 'user'}{number if kind <= 2 else sender}"


def parts_of(entry: Item) -> list[Any]:
    """The pieces of the text: strings, and objects for formatted text."""
    if isinstance(entry.get("text"), list):
        return list_in(entry, "text")
    text = content_in(entry, "text")
    return [text] if text else list_in(entry, "text_entities")


def rich_words(out: Output, part: Any, links: list[str]) -> str:
    """The words of a rich message, with a line for each block, and a tab between the cells of a table."""
    if isinstance(part, list):
        return join_lines(*(rich_words(out, one, links) for one in part))
    if not isinstance(part, dict):
        return part if isinstance(part, str) else ""

    out.lost["blocks of rich messages that Telegram has not exported"] += part.get("type") == "unsupported"
    if text_in(part, "href"):
        links.append(text_in(part, "href"))
    if part.get("type") == "concat":
        return "".join(rich_words(out, one, links) for one in list_in(part, "text"))
    if "cells" in part:
        return "\t".join(rich_words(out, one, links) for one in list_in(part, "cells"))
    return rich_words(out, [part[name] for name in WITH_WORDS if name in part], links)


def add_message(out: Output, channel: Channel, entry: Item, time_us: int | None, edited_us: int | None) -> None:
    if edited_us and entry.get("reactions"):
        out.lost["marks of edits, which a reaction may have set"] += 1
        edited_us = None

    parts = parts_of(entry)
    text = "".join(part if isinstance(part, str) else text_in(part, "text") for part in parts)
    links = [text_in(part, "href") for part in parts if text_in(part, "href")]
    out.lost["formats of text"] += sum(not isinstance(part, str) for part in parts)
    if "rich_message" in entry:
        words = rich_words(out, entry["rich_message"], links)
        text = words if text in words else join_lines(text, words)

    names = {"photo": text_in(entry, "photo"), "file": text_in(entry, "file_name") or text_in(entry, "file")}
    files = [what if ABSENT.match(name) else name for what, name in names.items() if name]
    out.lost["contents of files"] += len(files)
    out.add(
        channel,
        0,
        text_in(entry, "id"),
        time_us,
        sender_of(entry),
        edited_us,
        text,
        kind=text_in(entry, "action"),
        reply_to="reply_to_peer_id" not in entry and text_in(entry, "reply_to_message_id"),
        files=files,
        links=links,
        forwarded_from=text_in(entry, "forwarded_from"),
        extra=out.extra(entry, USED, DROPPED),
    )


class Chat:
    """Its members can come in any order, so the messages wait until all have been read."""

    def __init__(self, messages: Spool) -> None:
        self.messages = messages
        self.members: Item = {}
        self.has_local_times = self.has_unix_times = self.has_numeric_senders = False

    def read_member(self, reader: Reader, name: str) -> None:
        if name != "messages" or reader.peek() != "[":
            self.members[name] = reader.value()
            return

        self.members[name] = []
        for _ in reader.places():
            entry = reader.value()
            self.messages.append(entry)
            if isinstance(entry, dict):
                self.has_local_times |= "date" in entry
                self.has_unix_times |= "date_unixtime" in entry
                self.has_numeric_senders |= isinstance(entry.get("from_id", entry.get("actor_id")), int)

    def find_channel(self, out: Output, arguments: argparse.Namespace) -> Channel:
        name, kind = text_in(self.members, "id"), text_in(self.members, "type")
        if not name:
            raise Unreadable("it has no id")
        if isinstance(self.members["id"], int) and self.members["id"] > 0 and self.has_numeric_senders:
            name = str(self.members["id"] % 2**32)  # as in later exports

        is_private = "type" in self.members and kind not in SHARED_CHATS  # null stands for an unknown type
        if is_private and not arguments.owner and not arguments.one_account:
            raise SystemExit(
                "convert-export: the export has private chats, whose ids are unique only in one account. Name that "
                "account with --owner. If you have imported its chats without --owner, give --one-account instead, "
                "or you get a second copy of them"
            )
        folder = f"{arguments.owner}/" if is_private and arguments.owner else ""
        channel = out.channel(DIRECT if kind in DIRECT_CHATS else GROUP, name, folder)
        out.claim(channel, kind if kind == "private_group" or is_private else "")  # each has its own range of ids
        return channel

    def convert(self, out: Output, arguments: argparse.Namespace) -> None:
        if not isinstance(self.members.get("messages"), list):
            raise Unreadable("its messages are not an array")
        channel, last_us = self.find_channel(out, arguments), 0
        if self.has_local_times and not self.has_unix_times and arguments.timezone is None:
            raise Unreadable("it has local times: name their zone with --timezone, for example Europe/Berlin")

        out.lost["names of chats"] += bool(self.members.get("name"))
        try:
            for entry in out.objects(self.messages, "its messages"):
                if entry.get("type") == "unsupported" and entry.keys() <= {"id", "type"}:
                    out.lost["messages that Telegram has not exported; a newer version of it may"] += 1
                    continue
                time_us = time_of(entry, "date", arguments.timezone, last_us)
                last_us = time_us or last_us
                add_message(out, channel, entry, time_us, time_of(entry, "edited", arguments.timezone, last_us))
        except RecursionError:
            out.damaged.add(channel)
            raise


def chat_places(out: Output, reader: Reader, section: str) -> Iterator[None]:
    """Stops at each chat of the section "chats" or "left_chats"."""
    has_list = False
    if reader.peek() != "{":
        reader.value()
    else:
        for name in reader.members():
            if name == "list" and reader.peek() == "[":
                has_list = True
                yield from reader.places()
            else:
                reader.value()
    if not has_list:
        out.fail(f"its {section} are not an array")


def convert_section(out: Output, reader: Reader, section: str, arguments: argparse.Namespace) -> None:
    for number, _ in enumerate(chat_places(out, reader, section), 1):
        with Spool() as messages:
            chat = Chat(messages)
            if reader.peek() == "{":
                for name in reader.members():
                    chat.read_member(reader, name)
            else:
                reader.value()
            with out.part(f"chat {text_in(chat.members, 'id') or f'number {number}'}"):
                chat.convert(out, arguments)


def convert(out: Output, arguments: argparse.Namespace) -> None:
    with open(arguments.export, "rb") as file, Spool() as messages:
        reader, top, has_sections = Reader(file, repair_escapes), Chat(messages), False
        if reader.peek() != "{":
            reader.value()
            raise Unreadable("not a JSON object")
        for name in reader.members():
            if name in ("chats", "left_chats"):
                has_sections = True
                convert_section(out, reader, name, arguments)
            else:
                top.read_member(reader, name)
        reader.take("")

        if "messages" in top.members:
            with out.part(f"chat {text_in(top.members, 'id') or 'number 1'}"):
                top.convert(out, arguments)
        elif has_sections:
            out.lost.update(f"section '{name}'" for name in top.members if name != "about")
        else:
            raise Unreadable("not an export of Telegram: it has no chats")
