# SPDX-License-Identifier: Apache-2.0
"""Shared by the live fuzzers: random damage from a seed, and checks of the node."""
import socket
import struct
import time

from tests.lib import check

GROWTH_MAX_BYTES = 256 << 20


def rss_of(process):
    with open(f"/proc/{process.pid}/status", encoding="ascii") as file:
        line = next(line for line in file if line.startswith("VmRSS"))
    return int(line.split()[1]) * 1024


def mutate(rng, data):
    data = bytearray(data)
    for _ in range(rng.choice([1, 1, 2, 4, 16])):
        at = rng.randrange(len(data) + 1)
        kind = rng.randrange(5)
        if kind == 0 and data:
            data[at % len(data)] ^= 1 << rng.randrange(8)
        elif kind == 1:
            data[at:at] = bytes(rng.choice([[0], [255], [10], [13, 10], [37], [34], [128]]))
        elif kind == 2:
            del data[at : at + rng.randrange(1, 9)]
        elif kind == 3:
            data[at : at + 8] = struct.pack("<Q", rng.choice([0, 1, 1 << 31, (1 << 63) - 1, (1 << 64) - 1]))
        else:
            data[at:at] = data[at : at + rng.randrange(1, 200)]
    return bytes(data)


class Tester:
    """Counts the inputs. The same seed sends the same inputs in the same order, because no choice depends on
    replies."""

    def __init__(self, daemon, rng, seconds):
        self.daemon, self.rng = daemon, rng
        self.end = time.monotonic() + seconds
        self.first_rss, self.most_rss = None, 0
        self.sent = self.answered = 0
        self.words = ""  # additional text for the last line

    def goes_on(self):
        """Even on a slow machine, at least one damaged input is tested."""
        return time.monotonic() < self.end or self.first_rss is None

    def look(self):
        check(self.daemon.process.poll() is None, f"lethed exited after {self.sent} inputs:\n{self.daemon.log_text()}")
        rss = rss_of(self.daemon.process)
        self.first_rss = self.first_rss or rss
        self.most_rss = max(self.most_rss, rss)
        check(rss < self.first_rss + GROWTH_MAX_BYTES, f"memory grew from {self.first_rss >> 20} to {rss >> 20} MiB")

    def talk(self, port, parts, wait, more=0.0, until_closed=0.0):
        """Sends parts on a new connection. Returns the received bytes and whether the node closed the
        connection. Waits `wait` seconds for the first bytes, `more` after each, and `until_closed` for
        the end."""
        got, is_closed = b"", False
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=5) as link:
                self.sent += len(parts)
                try:
                    for part in parts:
                        link.sendall(part)
                except OSError:
                    is_closed = True  # data that it sent before may still be readable
                end = time.monotonic() + until_closed
                while True:
                    left = end - time.monotonic() if until_closed else (more if got else wait)
                    if left <= 0:
                        break
                    link.settimeout(left)
                    data = link.recv(65536)
                    if not data:
                        is_closed = True
                        break
                    got += data
        except (TimeoutError, socket.timeout):
            pass
        except OSError:
            is_closed = True
        self.answered += bool(got)
        return got, is_closed
