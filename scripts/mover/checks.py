# SPDX-License-Identifier: Apache-2.0
"""Finds out whether a room can move. It takes no lock, and changes nothing."""
from collections.abc import Iterable, Iterator

from .channels import Channels, batches_of
from .database import Database, Room, Row
from .report import Findings, Progress
from .survey import Survey


def fault_of(row: Row) -> str | None:
    if row.is_too_large:
        return "body is too large"
    if row.id is None or row.sender is None or row.body is None:
        return f"{next(name for name in ('id', 'sender', 'body') if getattr(row, name) is None)} is NULL"
    if row.sent_at is None:
        return "sent_at is NULL or infinite"
    if not row.has_possible_edit:
        return "edited_at is infinite, or not after sent_at (for no edit, make it NULL)"
    return None if row.has_own_position else "position is NULL, or the same as that of another message"


class Checks:
    def __init__(self, database: Database, channels: Channels, survey: Survey, progress: Progress) -> None:
        self.database, self.channels, self.survey, self.progress = database, channels, survey, progress
        self.blocked = set(channels.client.blocks())

    def _complete_rows(self, room: Room, findings: Findings) -> Iterator[Row]:
        latest_time = None
        for row in self.database.messages(room.name):
            fault = fault_of(row)
            if row.id is not None and row.sent_at is not None and fault is None:
                if latest_time is not None and row.sent_at < latest_time:
                    fault = "sent_at is before that of an earlier position"
                elif row.sender in self.blocked and not self.database.has_seq(room.name, row.id):
                    fault = "the sender is blocked in Lethe"
                else:
                    latest_time = row.sent_at
            if fault is None:
                yield row
            else:
                findings.add(fault, f"id {row.id or 'NULL'}")

    def _tried(self, channel: str, rows: Iterable[Row], findings: Findings) -> Iterator[Row]:
        for batch in batches_of(rows):
            for row, reason in self.channels.refusals(channel, batch):
                findings.add(f"Lethe would refuse it ({reason})", f"id {row.id}")
            self.database.keep_alive()
            self.progress.advance(len(batch))
            yield from batch

    def of(self, room: Room) -> list[str]:
        """Returns the reasons for which the room cannot move."""
        assert room.channel is not None
        if not room.owns_channel:
            with self.database.transaction():
                self.channels.check_free(room.channel, lambda: self.database.first_time(room.name))
        self.channels.check_retention(room.channel)

        findings = Findings()
        with self.database.transaction():
            self.survey.read_ids(self._tried(room.channel, self._complete_rows(room, findings), findings))
        for key in self.survey.repeated_ids():
            findings.add("more than one row has this id", f"id {key}")
        return findings.lines()
