# SPDX-License-Identifier: Apache-2.0
"""Mattermost: a line for each post, in any order, with its replies inside."""
import argparse
import contextlib
import os
import re
import zipfile
from typing import IO, Any

from .files import files_of, leave_out_file
from .output import ANY_CHANNEL, DIRECT, GROUP, Channel, Output
from .reader import ITEM_MAX, TOO_LONG, parse_object, text_file
from .slack import words_of
from .values import Item, Unreadable, content_in, list_in, text_in, time_in

USED = {
    "team",
    "channel",
    "channel_members",
    "user",
    "type",
    "message",
    "create_at",
    "edit_at",
    "replies",
    "attachments",
}
DROPPED = {"reactions", "flagged_by", "is_pinned", "thread_followers"}
WITHOUT_POSTS = {"scheme", "role", "team", "channel", "direct_channel", "user", "bot", "emoji"}
FILE = re.compile(r"\.jsonl", re.IGNORECASE)
CHANNEL = re.compile(r'"team": ?"[^"]*", ?"channel": ?"[^"]*"|"channel_members": ?\[[^]]*]')


def add_post(out: Output, channel: Channel, post: Item, parent: str = "", parent_us: int = 0) -> None:
    """Posts have no ids. The time serves as one, with a number if it is taken. A reply follows its parent."""
    time_us = time_in(post, "create_at", 1000)
    place, number = max(time_us or 0, parent_us), str(time_us // 1000) if time_us else ""
    if number and out.count(channel, parent, post) > 1:
        out.lost["repetitions of a message"] += 1
        return
    count = out.count(channel, number) if number else 1
    if count > 1:
        number = f"{number}-{count}"
    if time_us and time_us < place:
        out.lost["times of replies that are older than their post, whose time they get"] += 1
        time_us = place

    files = [os.path.basename(text_in(file, "path")) for file in list_in(post, "attachments")]
    out.lost["contents of files"] += len(files)
    out.add(
        channel,
        place,
        number,
        time_us,
        text_in(post, "user"),
        time_in(post, "edit_at", 1000),
        content_in(post, "message") or words_of(list_in(post.get("props"), "attachments")),
        kind=text_in(post, "type"),
        reply_to=parent,
        files=files,
        extra=out.extra(post, USED, DROPPED),
    )
    if post.get("replies") and not isinstance(post["replies"], list):
        out.fail("its replies are not an array")
    for reply in out.objects(list_in(post, "replies"), "its replies"):
        add_post(out, channel, reply, number, place)


def channel_of(out: Output, post: Any) -> Channel:
    if text_in(post, "team") and text_in(post, "channel"):
        return out.channel(GROUP, f"{post['team']}/{post['channel']}")
    members = sorted({name for name in list_in(post, "channel_members") if isinstance(name, str) and name})
    if members:
        return out.channel(DIRECT if len(members) <= 2 else GROUP, ",".join(members))
    raise Unreadable("the post has no channel")


def claim_members(out: Output, conversation: Any, export: int) -> None:
    """Old versions omit deactivated users, so the posts of several conversations can name the same members."""
    if members := list_in(conversation, "members"):
        channel = channel_of(out, {"channel_members": members})
        if out.count("members", channel, export) > 1:
            out.damaged.add(channel)
            raise Unreadable("two conversations have the same members: export again with a newer Mattermost")


def parse_line(out: Output, text: str) -> Item:
    """A damaged line usually still names its channel. If the file is cut off in it, any channel may lack posts."""
    try:
        return parse_object(text)
    except Unreadable:
        channels = []
        if text.endswith("\n"):
            with contextlib.suppress(Unreadable):  # the channel stays unknown
                channels = [channel_of(out, parse_object(f"{{{found}}}")) for found in CHANNEL.findall(text)]
        out.damaged.update(channels or [ANY_CHANNEL])
        raise


def convert_line(out: Output, line: Item, export: int) -> None:
    """export: tells apart the exports of a folder, or of a file in which they were joined."""
    kind = text_in(line, "type").strip().lower()
    if kind in ("post", "direct_post"):
        channel = channel_of(out, line.get(kind))
        try:
            add_post(out, channel, line[kind])
        except RecursionError:
            out.damaged.add(channel)
            raise
    elif kind in WITHOUT_POSTS:
        out.lost[f"lines of type '{kind}'"] += 1
        if kind == "direct_channel":
            claim_members(out, line.get(kind), export)
    elif kind != "version":
        raise Unreadable("its type is unknown")


def convert_file(out: Output, file: IO[bytes]) -> None:
    lines, export = text_file(file), out.count("exports")
    for number, text in enumerate(iter(lambda: lines.readline(ITEM_MAX + 1), ""), 1):
        if len(text) > ITEM_MAX:
            raise Unreadable(f"line {number}: {TOO_LONG}")
        text = text.lstrip("\ufeff \t\n")  # files that were joined have several marks
        if text.rstrip() in ("{", "["):
            raise Unreadable(
                f"line {number}: the JSON is indented, but each object must be one line, as from 'jq -c .'"
            )

        line = {}
        with out.part(f"line {number}"):
            if text:
                line = parse_line(out, text)
                convert_line(out, line, export)
        if ANY_CHANNEL in out.damaged:  # nothing will be written
            return
        if line.get("type") == "version":
            export = out.count("exports")
            if line.get("version") != 1:
                raise Unreadable("only version 1 of the bulk file is known")


def convert(out: Output, arguments: argparse.Namespace) -> None:
    if not os.path.isdir(arguments.export) and not zipfile.is_zipfile(arguments.export):
        with open(arguments.export, "rb") as plain_file:
            convert_file(out, plain_file)
        return

    files = files_of(out, arguments.export)
    # The uploads are in a folder "data" beside the bulk file, and can have any name.
    folders = {os.path.dirname(name) for name in files if name.lower().endswith(".jsonl")}
    uploads = tuple(os.path.join(folder, "data", "") for folder in folders)
    for name in sorted(files):
        if name.startswith(uploads):
            continue
        if name.lower().endswith(".jsonl"):
            with out.part(name, [ANY_CHANNEL]), files[name]() as file:
                convert_file(out, file)
        elif leave_out_file(out, name, files[name], FILE):
            out.damaged.add(ANY_CHANNEL)
