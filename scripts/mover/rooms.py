# SPDX-License-Identifier: Apache-2.0
"""Moves, mends and compares one room. The public methods return what differs, as lines for the operator."""
from collections.abc import Iterable, Iterator
from typing import TypeVar

from .channels import Channels, Members
from .checks import fault_of
from .database import Database, Room, Row, State
from .report import Findings, Progress, Refusal
from .survey import LEFT_OUT, Kind, Survey

T = TypeVar("T")

# A channel takes messages only at its end, and keeps their senders and times.
NEED_NEW_CHANNEL = {Kind.MISSING, Kind.HEADER, Kind.ORDER}
REASON = "move-rooms"  # for the delete log


class Rooms:
    def __init__(self, database: Database, channels: Channels, survey: Survey, progress: Progress) -> None:
        self.database, self.channels, self.survey, self.progress = database, channels, survey, progress
        self.client = channels.client
        # As of the last comparison:
        self.compared_count = 0
        self.channel_state: Members = {}

    def _counted(self, items: Iterable[T], share: float) -> Iterator[T]:
        """share: how much of the work on a room it is to read these."""
        for count, item in enumerate(items, 1):
            self.database.keep_alive()
            if count % 200 == 0:
                self.progress.advance(200 * share)
            yield item

    def _differences(self, room: str, channel: str, copy_after: int | None, share: float) -> set[Kind]:
        self.compared_count = self.survey.read_rows(self._counted(self.database.messages(room), share / 2))
        self.survey.read_seqs(self.database.seqs(room))
        state = self.channel_state = self.channels.state(channel)
        self.survey.read_messages(self._counted(self.client.history(channel), share / 2) if state["last_seq"] else ())
        return self.survey.compare(state, copy_after)

    def _claim(self, room: Room) -> None:
        """Records, before the first message is sent, that the channel is the room's and that a copy begins."""
        with self.database.transaction():
            state = self.database.lock(room.name)
            if state.store == "lethe":
                raise Refusal("it is finished, so only Lethe has its new messages")

            channel = (state.channel or room.channel) if room.owns_channel else room.channel
            assert channel is not None
            if channel != state.channel:
                last_seq = self.channels.check_free(channel, lambda: self.database.first_time(room.name))
                if channel in state.old_channels:
                    raise Refusal(f"the channel {channel} has been used before: choose another name")
                state = self._leave_channel(room.name, state)._replace(channel=channel, copy_after=last_seq)
            else:
                last_seq = self.channels.state(channel)["last_seq"]
                self.database.forget_seqs(room.name, after=last_seq)  # Lethe has lost them, and may use them again
                if state.copy_after is None or state.copy_after > last_seq:
                    state = state._replace(copy_after=last_seq)
            self.database.save(room.name, state._replace(store="postgres"))

    def _leave_channel(self, room: str, state: State) -> State:
        if state.channel is None:
            return state
        kinds = self._differences(room, state.channel, state.copy_after, share=0)
        # A new channel would bring the first kind back, and the second would be lost with the old one.
        if unsettled := [kind for kind in (Kind.DELETED, Kind.FOREIGN) if kind in kinds]:
            raise Refusal(f"before it gets a new channel, settle the messages that are {' or '.join(unsettled)}")
        self.database.forget_seqs(room)
        end = self.channels.state(state.channel)["last_seq"]
        return state._replace(old_channels=[*state.old_channels, state.channel], old_ends=[*state.old_ends, end])

    def _rows_with(self, kind: Kind, room: str, share: float) -> Iterator[tuple[Row, int, int]]:
        for row in self._counted(self.database.messages(room), share):
            if found := self.survey.find(kind, row):
                if fault := fault_of(row):
                    raise Refusal(f"{fault}: id {row.id}")
                yield row, *found

    def _mend(self, room: str, channel: str, old_channels: list[str], kinds: set[Kind]) -> None:
        for batch in self.survey.batches(Kind.STALE):
            self.client.delete(channel, [seq for _, seq in batch], reason=REASON)
            self.database.keep_alive()

        if Kind.CONTENT in kinds:
            for row, seq, version in self._rows_with(Kind.CONTENT, room, share=0):
                self.client.edit(channel, seq, self.channels.payload_of(row), expected_version=version, reason=REASON)

        if Kind.BEHIND in kinds and not kinds & NEED_NEW_CHANNEL:
            rows = (row for row, _, _ in self._rows_with(Kind.BEHIND, room, share=0.5))
            old_channel = old_channels[0] if old_channels else None
            for row in self.channels.append(channel, self.channel_state, rows, old_channel):
                self.database.save_seqs(room, [(str(row.id), LEFT_OUT)])

    def move(self, room: Room, store: str) -> list[str]:
        """Makes the channel equal to the room, and then gives the room this store. Otherwise it is left in postgres."""
        self._claim(room)
        with self.database.transaction():
            state = self.database.lock(room.name)
            if state.store != "postgres" or state.channel is None or state.copy_after is None:
                raise Refusal("another run of move-rooms is working on it")

            kinds = self._differences(room.name, state.channel, state.copy_after, share=0.1)
            # With a foreign message, the application may be using only Lethe. Then its edits must not be undone.
            if kinds and Kind.FOREIGN not in kinds:
                self._mend(room.name, state.channel, state.old_channels, kinds)
                kinds = self._differences(room.name, state.channel, None, share=0.4)
            if Kind.SEQ in kinds:
                for batch in self.survey.batches(Kind.SEQ):
                    self.database.save_seqs(room.name, batch)
                self.survey.read_seqs(self.database.seqs(room.name))
                kinds = self.survey.compare(self.channel_state, None)

            if kinds:
                self.database.save(room.name, state._replace(copy_after=None))
                return self.survey.lines()
            for old_channel, end in zip(state.old_channels, state.old_ends):
                if end > 0:
                    self.client.delete_range(old_channel, 1, end, clamp=True, reason=REASON)
            self.database.save(room.name, State(store, state.channel, None, [], []))
            return []

    def forget(self, room: Room, own_name: str | None) -> bool:
        """Removes a room from the tables of the move if neither store has a message of it. They must not keep the name
        of someone who was erased, or hold a channel for a room that is gone. Returns whether it has done so.

        own_name: the channel that the room would get if it returned.
        """
        with self.database.transaction():
            state = self.database.lock(room.name)
            if state.store == "lethe" or state.old_channels or not self.database.is_empty(room.name):
                return False
            if state.channel is not None:
                channel = self.channels.state(state.channel)
                is_chosen = own_name not in (None, state.channel) and channel["last_seq"] > 0  # with --channel
                if channel["message_count"] > 0 or is_chosen:
                    return False
            self.database.forget(room.name)
            return True

    def compare(self, room: Room) -> list[str]:
        assert room.channel is not None
        with self.database.transaction():
            if not self._differences(room.name, room.channel, None, share=1):
                return []
        return self.compare_locked(room, "both")  # the difference may have been a write in progress

    def compare_locked(self, room: Room, store: str) -> list[str]:
        """Gives a room that is in both stores this store, if they are equal."""
        with self.database.transaction():
            state = self.database.lock(room.name)
            if state.store != "both" or state.channel is None:
                raise Refusal(f"its store has changed to {state.store} meanwhile")
            if self._differences(room.name, state.channel, None, share=1):
                return self.survey.lines()
            if store != state.store:
                self.database.save(room.name, state._replace(store=store))
            return []

    def late_rows(self, room: Room) -> list[str]:
        """A finished room changes only in Lethe. So all that can be compared is whether it has got new rows."""
        findings = Findings()
        with self.database.transaction():
            self.survey.read_ids(self._counted(self.database.messages(room.name), share=1))
            self.survey.read_seqs(self.database.seqs(room.name))
        for key in self.survey.ids_without_seq():
            findings.add("written to PostgreSQL after the room was finished", f"id {key}")
        return findings.lines()

    def back(self, room: Room) -> list[str]:
        with self.database.transaction():
            state = self.database.lock(room.name)
            if state.store == "lethe":
                raise Refusal("it is finished, so only Lethe has its new messages")
            self.database.save(room.name, state._replace(store="postgres"))
        return []
