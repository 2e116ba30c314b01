# SPDX-License-Identifier: Apache-2.0
"""The code of scripts/move-rooms.

    commands   the command line, and the loops over all rooms
    checks     what can be refused before a room is locked
    rooms      moves, mends and compares one room
    survey     the differences between a room and its channel
    database   PostgreSQL
    dependents what else in PostgreSQL needs the table of messages
    channels   Lethe
    report     findings and progress

Three rules make it safe:

- A room is frozen only by the lock of an open transaction. So whatever ends the program also frees the room.
- A room changes its store only in a transaction that has read all its messages from both stores, and found them equal.
- In PostgreSQL, it writes only to its own tables. In Lethe, it deletes only what it knows to be a copy of a row.
"""
