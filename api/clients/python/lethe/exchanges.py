# SPDX-License-Identifier: Apache-2.0
"""One request with its reply, and what it needs of a connection."""
import contextlib
import dataclasses
import socket
import threading
from typing import Protocol

import httpx

GIVEN_UP = "the node is frozen or cut off"


class Reader(Protocol):
    def take(self, part: bytes) -> bool:
        """Takes a part of a successful reply. Returns True if the rest is not needed."""


class Connection:
    is_ours = True  # False: it is the caller's client, which is never closed here
    connected: socket.socket | None = None

    def is_usable(self) -> bool:
        """Returns whether a connection that was idle can take another request."""
        return True

    async def transfer(self, exchange: "Exchange") -> bool:
        """Returns whether the connection can be used again. Raises the errors of httpx."""
        raise NotImplementedError

    async def close(self) -> None:
        raise NotImplementedError


def shut_down(connected: socket.socket) -> None:
    """It uses a second descriptor, because a socket of uvloop refuses `shutdown`."""
    with contextlib.suppress(OSError):  # it is closed already
        with socket.fromfd(connected.fileno(), socket.AF_INET, socket.SOCK_STREAM) as twin:
            twin.shutdown(socket.SHUT_RDWR)


@dataclasses.dataclass(eq=False, repr=False)
class Exchange:
    """`abort` can be called from any thread, and from a signal handler. The names of headers are in lower case."""

    server: str
    method: str
    target: str  # the path and the query
    headers: dict[str, str]
    content: bytes | None
    connect_timeout: float
    write_timeout: float
    read_timeout: float
    reader: Reader | None = None
    may_ask: bool = True  # whether a large body waits for "100 Continue"

    def __post_init__(self) -> None:
        self.has_asked = False
        self.status = 0
        self.reply_headers: dict[str, str] = {}
        self.parts: list[bytes] = []  # of the reply's body, if the reader has not taken them
        self.lock = threading.RLock()
        self.connection: Connection | None = None
        self.is_aborted = False

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    def take(self, part: bytes) -> bool:
        """Returns True if the rest of the reply is not needed."""
        if self.reader and self.is_success:
            return self.reader.take(part)
        self.parts.append(part)
        return self.is_aborted

    def abort(self) -> None:
        """Without a socket, the exchange ends when it has one, or with its reply or its timeout."""
        with self.lock:
            self.is_aborted = True
            if self.connection and (connected := self.connection.connected):
                shut_down(connected)

    def check(self) -> None:
        if self.is_aborted:
            raise httpx.ReadError(GIVEN_UP)

    def detach(self) -> bool:
        """Gives up the connection. Returns False if `abort` may have damaged it."""
        with self.lock:
            self.connection = None
            return not self.is_aborted
