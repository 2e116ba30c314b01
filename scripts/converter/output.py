# SPDX-License-Identifier: Apache-2.0
"""Collects the messages of an export, accounts for all that is left out, and writes the lines of an import."""
import collections
import contextlib
import hashlib
import itertools
import json
import lzma
import operator
import re
import sqlite3
import sys
import zipfile
import zlib
from collections.abc import Container, Iterable, Iterator
from typing import Any

from .values import DAY_US, NOW_US, UNUSABLE, Item, Unreadable

Channel = tuple[int, str]

DIRECT, GROUP = 1, 2  # channel types
ANY_CHANNEL: Channel = (0, "")
NAME_MAX, NUMBER_MAX = 255, 128  # bytes of a channel id or a sender, and of a client_msg_no
PAYLOAD_MAX, DEPTH_MAX, KEYS_MAX = 2**20, 60, 65000  # what Lethe takes by default, with room for the rest of a line
SURROGATE = re.compile("[\ud800-\udfff]")
CONTROL = re.compile("[\x00-\x1f\x7f-\x9f]")
# What reading a file can raise. zipfile uses RuntimeError for encrypted files and for unknown kinds of compression.
READ_FAULTS = (
    Unreadable,
    OSError,
    EOFError,
    UnicodeError,
    RuntimeError,
    zipfile.BadZipFile,
    zlib.error,
    lzma.LZMAError,
)

json_of = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def size_of(value: Any) -> int:
    return len(json_of(value).encode())


def is_parsable(value: Any, depth: int = 0, keys: int = 0) -> bool:
    """Whether Lethe can parse this value. keys: those of the objects around it."""
    if isinstance(value, dict):
        value, keys = list(value.values()), keys + len(value)
    if depth > DEPTH_MAX or keys > KEYS_MAX:
        return False
    return not isinstance(value, list) or all(is_parsable(one, depth + 1, keys) for one in value)


def label_of(channel: Channel, number: str | None = None) -> str:
    label = f"channel {channel[0]}/{channel[1]}"
    return label if number is None else f"message {number or 'without id'} of {label}"


def report(line: str) -> None:
    """Names from the export must not fake a line, or turn its direction."""
    print("".join(one if one.isprintable() else "?" for one in line), file=sys.stderr)


class Output:
    """Collects messages in a temporary database, which sorts them without holding them in memory."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.lost: collections.Counter[str] = collections.Counter()
        self.odd: collections.Counter[str] = collections.Counter()  # carried over, but perhaps not as expected
        self.parts: list[str] = []
        self.failures, self.first_failure = 0, ""
        # The channels that lack a part. An import could never add it to them, nor the deletes that it may record.
        self.damaged: set[Channel] = set()
        self.db = sqlite3.connect("")
        self.db.execute("CREATE TABLE message (type, channel, id, place, time, members, UNIQUE (type, channel, id))")
        self.db.execute("CREATE TABLE seen (digest PRIMARY KEY, count)")

    def fail(self, reason: str) -> None:
        """Reports that the current part, or something in it, is left out. The reason must not quote a message."""
        self.failures, self.first_failure = self.failures + 1, self.first_failure or reason
        report(": ".join(["convert-export", *self.parts, reason]))

    @contextlib.contextmanager
    def part(self, name: str, channels: Iterable[Channel] = ()) -> Iterator[None]:
        """A part of the export, such as a file or a line. If it cannot be read, its channels are left out, and the
        conversion goes on after it."""
        self.parts.append(name)
        try:
            yield
        except READ_FAULTS as fault:
            self.fail(str(fault) or "ends too early")
            self.damaged.update(channels)
        finally:
            self.parts.pop()

    def payload_text(self, payload: Item, channel: Channel, number: str) -> str:
        """Leaves out the members that Lethe would refuse. The message stays, so that the import positions of the
        others do not depend on its size."""
        text, count = SURROGATE.subn("\ufffd", json_of(payload))
        if not count and len(text) < KEYS_MAX and text.count("{") + text.count("[") < DEPTH_MAX:
            return text
        self.lost["broken characters, replaced by U+FFFD"] += count
        payload = json.loads(text) if count else payload  # parsing also merges keys that have become equal

        left_out = [name for name, value in payload.items() if not is_parsable(value)]
        while True:
            kept = {name: value for name, value in payload.items() if name not in left_out}
            fitting = {"text": ""} | kept | ({"left_out": left_out} if left_out else {})
            if size_of(fitting) <= PAYLOAD_MAX:
                break
            left_out.append(max(kept, key=lambda name: size_of(kept[name])))

        if left_out:
            label = label_of(channel, number)
            self.fail(f"{label} is too large or too deeply nested, and is written without: {', '.join(left_out)}")
        return json_of(fitting)

    def name(self, text: str, prefix: str = "", limit: int = NAME_MAX, reserved: Container[str] = ()) -> str:
        """A valid name. Different names stay different."""
        data = text.encode("utf-8", "surrogatepass")
        is_valid = not CONTROL.search(text) and not SURROGATE.search(text) and prefix + text not in reserved
        if is_valid and len(prefix.encode()) + len(data) <= limit:
            return prefix + text
        self.lost["names that are too long or invalid, replaced by their SHA-256"] += 1
        return prefix + hashlib.sha256(data).hexdigest()

    def channel(self, kind: int, name: str, folder: str = "") -> Channel:
        return kind, self.name(name, self.prefix + folder, reserved=(".", ".."))

    def claim(self, channel: Channel, conversation: str) -> None:
        """Leaves out a channel that two conversations would share. `conversation` tells them apart."""
        if self.count("claim", channel, conversation) == 1 and self.count("claims", channel) > 1:
            self.damaged.add(channel)
            raise Unreadable(f"another conversation has the same id, so both would be in {label_of(channel)}")

    def extra(self, item: Item, used: Container[str], dropped: Container[str]) -> Item:
        """The members that may have content: all that are not known. All others that are not used are counted."""
        kept = {}
        for name, value in item.items():
            if name in dropped:
                self.lost[f"messages with '{name}'"] += bool(value)
            elif name not in used and value not in (None, "", [], {}):
                self.odd[f"messages with '{name}', which is kept in 'extra'"] += 1
                kept[name] = value
        return kept

    def objects(self, entries: Iterable[Any], what: str) -> Iterator[Item]:
        """Yields the entries of an array that should have only objects."""
        others = 0
        for entry in entries:
            if isinstance(entry, dict):
                yield entry
            else:
                others += 1
        if others:
            self.fail(f"{others} of {what} are not objects")

    def count(self, *key: Any) -> int:
        """Returns how often this key has been counted, including now."""
        digest = hashlib.sha256(json.dumps(key, sort_keys=True).encode()).digest()[:16]
        self.db.execute("INSERT INTO seen VALUES (?, 1) ON CONFLICT (digest) DO UPDATE SET count = count + 1", [digest])
        return int(self.db.execute("SELECT count FROM seen WHERE digest = ?", [digest]).fetchone()[0])

    def add(
        self,
        channel: Channel,
        place: int,
        number: str,
        time_us: int | None,
        sender: str,
        edited_us: int | None,
        text: str,
        is_marker: bool = False,
        **more: Any,
    ) -> None:
        """Messages are sorted by place, and then keep the order in which they are added. A place must not depend on
        what a later export adds. number and time_us can be missing: the import then takes the time of a neighbour.
        is_marker: the converter has made this message."""
        members: Item = {"timestamp": time_us // 1000} if time_us else {}
        if number:
            number = members["client_msg_no"] = self.name(number, limit=NUMBER_MAX)
        if sender:
            members["from_uid"] = self.name(sender)
        if edited_us and time_us:
            edited_us = max(edited_us, time_us) if edited_us <= NOW_US else time_us
            members |= {"version": 2, "edited_at": edited_us // 1000}
        elif edited_us is not None:
            self.lost["marks of edits without a usable time"] += 1

        payload = self.payload_text({"text": text} | {name: one for name, one in more.items() if one}, channel, number)
        line = f'{json_of(members)[:-1]}{"," if members else ""}"payload":{payload}}}'
        row = (*channel, number or None, place, time_us, line)
        if not self.db.execute("INSERT OR IGNORE INTO message VALUES (?, ?, ?, ?, ?, ?)", row).rowcount:
            self.check_repetition(channel, number, json.loads(line))
        elif not (text and sender and time_us) and not is_marker:
            self.odd["messages with an empty text"] += not text
            self.odd["messages without a sender, which no erasure of a user finds"] += not sender
            self.odd["messages without a time"] += time_us is None
            self.lost["times that are no number, or not from 1981 to ten years ahead"] += time_us == UNUSABLE

    def check_repetition(self, channel: Channel, number: str, members: Item) -> None:
        query = "SELECT members FROM message WHERE type = ? AND channel = ? AND id = ?"
        first = json.loads(self.db.execute(query, (*channel, number)).fetchone()[0])
        if first.get("from_uid") == members.get("from_uid") and first["payload"]["text"] == members["payload"]["text"]:
            self.lost["repetitions of a message"] += 1
        else:
            self.fail(f"different messages have the id {number}; the first is kept")

    def channels(self, columns: str) -> Iterator[tuple[Channel, Iterator[Any]]]:
        """Yields each channel that is not damaged, and these columns of its messages in their order."""
        if ANY_CHANNEL in self.damaged:
            return
        rows = self.db.execute(f"SELECT type, channel, {columns} FROM message ORDER BY type, channel, place, rowid")
        for channel, group in itertools.groupby(rows, operator.itemgetter(0, 1)):
            if channel not in self.damaged:
                yield channel, (row[2:] for row in group)

    def leave_out_timeless_channels(self) -> None:
        """The import would give all their messages the present time, and would then refuse the corrected export."""
        query = "SELECT type, channel FROM message GROUP BY type, channel HAVING max(time) = ?"
        for channel in self.db.execute(query, [UNUSABLE]):
            self.fail(f"{label_of(channel)} has no usable time; check whether its times are in another unit")
            self.damaged.add(channel)

    def drop_late_times(self) -> None:
        """Removes each time that is far later than those around it. If it is in the future, it would stop its channel.
        The clock must not decide that: when the time has come, the messages after it would be imported again."""
        late = []
        for _, rows in self.channels("rowid, time"):
            before_us = 0
            for (rowid, time_us), (_, next_us) in itertools.pairwise(row for row in rows if row[1]):
                if before_us <= next_us < time_us - DAY_US:
                    late.append(rowid)
                else:
                    before_us = time_us

        for rowid in late:
            members = json.loads(self.db.execute("SELECT members FROM message WHERE rowid = ?", [rowid]).fetchone()[0])
            for name in ("timestamp", "version", "edited_at"):
                members.pop(name, None)
            self.db.execute("UPDATE message SET time = NULL, members = ? WHERE rowid = ?", [json_of(members), rowid])
        self.lost["times that are far later than those around them"] += len(late)

    def write_channel(self, channel: Channel, rows: Iterable[Any]) -> int:
        """Returns the number of messages."""
        head, count = f'{{"channel_type":{channel[0]},"channel_id":{json_of(channel[1])},', 0
        for number, time_us, members in rows:
            if time_us and time_us > NOW_US:
                label = label_of(channel, number or "")
                self.fail(f"{label} is in the future. It is left out, with any after it, until its time has come")
                break
            sys.stdout.buffer.write(f"{head}{members[1:]}\n".encode())
            count += 1
        return count

    def write(self) -> int:
        """Returns the number of messages."""
        self.leave_out_timeless_channels()
        if ANY_CHANNEL in self.damaged:
            self.fail("nothing is written, because what cannot be read may belong to any channel")
        for channel in sorted(self.damaged - {ANY_CHANNEL}):
            self.fail(f"{label_of(channel)} is left out, because a part of it cannot be read")

        self.drop_late_times()
        counts = [self.write_channel(channel, rows) for channel, rows in self.channels("id, time, members")]
        sys.stdout.buffer.flush()
        report(f"converted {sum(counts)} messages in {sum(count > 0 for count in counts)} channels")
        for heading, counter in ("not carried over:", self.lost), ("carried over:", self.odd):
            for at, (what, count) in enumerate(sorted((+counter).items()) if sum(counts) else ()):
                report(f"{heading if at == 0 else '':17} {count:7} {what}")
        return sum(counts)
