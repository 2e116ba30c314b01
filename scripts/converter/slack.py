# SPDX-License-Identifier: Apache-2.0
"""Slack: lists of conversations, and a folder for each, with a file for each day."""
import argparse
import collections
import os
import re
import unicodedata
from typing import Any

from .files import Files, files_of, leave_out_file
from .output import DIRECT, GROUP, Channel, Output
from .reader import Reader, Spool
from .values import Item, Unreadable, content_in, dict_in, join_lines, list_in, text_in, time_in

LISTS = {"channels.json": GROUP, "groups.json": GROUP, "mpims.json": GROUP, "dms.json": DIRECT}
DAY = re.compile(r"\d{4}-\d\d-\d\d.*\.json", re.IGNORECASE)
UPLOADS = {"__uploads", "attachments"}  # folders in which other tools save the files of messages
FILE_COMMENTS = re.compile(r"FC:\w+")  # a folder that no list names; the rest of its name is a title
USED = {"type", "subtype", "ts", "user", "bot_id", "text", "thread_ts", "edited", "files"}
DROPPED = {
    "reactions",
    "user_profile",
    "team",
    "user_team",
    "source_team",
    "client_msg_id",
    "parent_user_id",
    "replies",
    "reply_count",
    "reply_users",
    "reply_users_count",
    "latest_reply",
    "last_read",
    "subscribed",
    "is_locked",
    "is_starred",
    "pinned_to",
    "pinned_info",
    "root",
    "bot_profile",
    "icons",
    "upload",
    "display_as_bot",
}
# How the member `text` of a message writes the elements that have no text of their own.
MARKUP = {
    "link": ("url", "<{}>"),
    "user": ("user_id", "<@{}>"),
    "channel": ("channel_id", "<#{}>"),
    "usergroup": ("usergroup_id", "<!subteam^{}>"),
    "broadcast": ("range", "<!{}>"),
    "emoji": ("name", ":{}:"),
}
RUNNING_TEXTS = {"rich_text_section", "rich_text_quote", "rich_text_preformatted"}
WITH_WORDS = ("pretext", "title", "text", "value", "fields", "elements", "blocks", "rows")


def words_of(part: Any) -> str:
    """The words of blocks, or of the cards that Slack and Mattermost call attachments."""
    if isinstance(part, list):
        return join_lines(*map(words_of, part))
    if not isinstance(part, dict):
        return part if isinstance(part, str) else ""

    kind = text_in(part, "type")
    if kind in RUNNING_TEXTS:
        return "".join(map(words_of, list_in(part, "elements")))
    if kind in MARKUP and not part.get("text"):
        return MARKUP[kind][1].format(text_in(part, MARKUP[kind][0]))
    return words_of([part.get(name) for name in WITH_WORDS if name != "value" or not kind]) or text_in(part, "fallback")


def spoken_words(out: Output, entry: Item) -> str:
    previews = [dict_in(dict_in(file, "transcription"), "preview") for file in list_in(entry, "files")]
    out.lost["ends of transcripts, which the export lacks"] += sum(bool(one.get("has_more")) for one in previews)
    return join_lines(*(text_in(one, "content") for one in previews))


class History:
    """Exports with a history of changes have an entry for each edit and delete. Earlier texts are left out."""

    def __init__(self, out: Output) -> None:
        self.out = out
        self.deleted: set[str] = set()
        self.edits: dict[str, tuple[int, Item]] = {}

    def takes(self, entry: Item) -> bool:
        """Returns False for a message."""
        kind = text_in(entry, "subtype")
        if kind not in ("message_deleted", "message_changed", "tombstone"):
            return False

        original = text_in(entry, "original_ts") or text_in(entry.get("original"), "ts")
        if kind == "message_deleted":
            self.deleted.add(original or text_in(entry, "deleted_ts"))
            self.out.lost["records of deletes; their messages are left out"] += 1
        elif kind == "message_changed":
            new = dict_in(entry, "message") or entry
            edit = time_in(entry, "ts", 10**6) or 0, {
                name: new.get(name) for name in ("text", "blocks", "attachments")
            }
            changed = original or text_in(new, "ts")
            self.edits[changed] = max(edit, self.edits.get(changed, edit), key=lambda one: one[0])
            self.out.lost["records of edits; the last text is kept"] += 1
        else:
            self.out.lost["placeholders of deleted messages"] += 1
        return True


def add_messages(out: Output, channel: Channel, messages: Spool, history: History) -> None:
    place, unused_edits = 0, history.edits.keys() - history.deleted
    for entry in messages:
        number, parent, time_us = text_in(entry, "ts"), text_in(entry, "thread_ts"), time_in(entry, "ts", 10**6)
        place, edited_us = time_us or place, time_in(entry.get("edited"), "ts", 10**6)
        if number:
            unused_edits.discard(number)
        if number and number in history.deleted:
            continue
        if number and number in history.edits and history.edits[number][0] > (edited_us or 0):
            edited_us, new = history.edits[number]
            out.lost["cards from before an edit"] += bool(entry.get("attachments")) and not new["attachments"]
            entry |= new

        text, blocks = content_in(entry, "text"), list_in(entry, "blocks")
        if text and blocks and all(text_in(block, "type") == "rich_text" for block in blocks):
            entry["blocks"] = None  # they repeat the text
            out.lost["formats of text"] += 1
        text = text or words_of([blocks, list_in(entry, "attachments")])
        files = [text_in(file, "name") or text_in(file, "id") for file in list_in(entry, "files")]
        if files:
            out.lost["contents of files"] += len(files)
            text = join_lines(text, spoken_words(out, entry))

        sender = text_in(entry, "user") or text_in(entry, "bot_id") or text_in(entry.get("comment"), "user")
        out.add(
            channel,
            place,
            number,
            time_us,
            sender,
            edited_us,
            text,
            kind=text_in(entry, "subtype"),
            reply_to=parent != number and parent,
            files=files,
            extra=out.extra(entry, USED, DROPPED),
        )
    out.lost["edits of messages that the export lacks"] += len(unused_edits)


def convert_channel(out: Output, channel: Channel, files: Files, names: list[str]) -> None:
    history = History(out)
    with Spool() as messages:
        for name in names:
            with out.part(os.path.basename(name), [channel]), files[name]() as file:
                for entry in out.objects(Reader(file).items(), "its entries"):
                    if not history.takes(entry):
                        messages.append(entry)
        add_messages(out, channel, messages, history)


def read_lists(out: Output, files: Files) -> dict[str, list[Channel]]:
    """Returns the types and ids of the conversations that claim each folder. Removes the lists from files."""
    names = sorted(name for name in files if os.path.basename(name) in LISTS)
    channels: dict[str, list[Channel]] = {}
    for name in names:
        folder, base = os.path.split(name)
        with out.part(name), files.pop(name)() as file:
            entries = out.objects(Reader(file).items(), "its channels")
            # A list counts only if it is whole, because damage can have changed an id.
            for title, number in [(text_in(one, "name"), text_in(one, "id")) for one in entries]:
                if place := unicodedata.normalize("NFC", title or number):
                    channels.setdefault(os.path.join(folder, place), []).append((LISTS[base], number or place))
                out.lost["descriptions of channels: name, topic, members"] += 1
    if not names:
        out.fail("not an export of Slack: it has no list of channels")
    return channels


def convert(out: Output, arguments: argparse.Namespace) -> None:
    files = files_of(out, arguments.export)
    tops = {"", *(os.path.dirname(name) for name in files if os.path.basename(name) in LISTS)}
    channels = read_lists(out, files)

    days, unread = collections.defaultdict(list), []
    for name in sorted(files):
        folder, base = os.path.split(name)

        # Slack also puts other records into the folder of a channel, such as its canvas. They are no messages.
        is_day = DAY.search(base) and not base.startswith(".")
        if folder not in channels and UPLOADS & set(folder.split("/")):
            out.lost["other files"] += 1
        elif is_day and folder not in tops:
            days[folder].append(name)
        elif base in ("users.json", "org_users.json"):
            out.lost["lists of users, with their profiles"] += 1
        else:
            unread += leave_out_file(out, name, files[name], DAY)
    out.lost["channels without files, which Slack writes only for days with messages"] += len(channels.keys() - days)

    for folder, names in days.items():
        with out.part(folder):
            comments = FILE_COMMENTS.match(os.path.basename(folder))
            owners = channels.get(folder) or ([(GROUP, comments[0])] if comments else [])
            # Under the name of the folder, a later export would store all messages again, also the deleted ones.
            if len({number for _, number in owners}) != 1:
                unread += names
                cause = "several channels have the name of" if owners else "no list of channels names"
                raise Unreadable(f"{cause} this folder, so its id is unknown")
            convert_channel(out, out.channel(*owners[-1]), files, names)

    # An export in several parts has a folder of the same name in each.
    folders = {os.path.basename(os.path.dirname(name)) for name in unread}
    for folder, owners in channels.items():
        out.damaged.update(out.channel(*one) for one in owners if os.path.basename(folder) in folders)
