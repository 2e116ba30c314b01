# SPDX-License-Identifier: Apache-2.0
"""Random texts and names that can be found in the files of running nodes, many times a second.

search.py decompresses each table, which is too slow for that. A secret is instead made so that its raw bytes survive.
It begins with random letters, which take the loss where a key shares a prefix with the one before it, or where LZ4
finds the bytes around it earlier in the block. Three pieces follow, each a tilde and random letters. LZ4 rarely finds a
part of one piece earlier in the block, and one whole piece is enough."""
import contextlib
import os
import random
import re
import string
import threading

LETTERS = string.ascii_letters + string.digits
PIECE = re.compile(rb"~[A-Za-z0-9]{9}")


def letters(count):
    return "".join(random.SystemRandom().choices(LETTERS, k=count))


def new_secret():
    """Returns a text that can also be the name of a user or of a channel."""
    return letters(6) + "".join("~" + letters(9) for _ in range(3))


def pieces_of(secret):
    return PIECE.findall(secret.encode())


class Searcher:
    """Searches one data directory, while its node may run. Thread: any."""

    def __init__(self, folder):
        self.folder = folder
        self.tables = {}  # the pieces of the tables that were read before; a finished table never changes
        self.lock = threading.Lock()

    def paths(self):
        return {os.path.join(at, name) for at, _, names in os.walk(self.folder) for name in names}

    def open_all(self, stack):
        """Returns {path: open file}. A compaction may move a secret to a new file, so the directory is listed again
        until it has no further file. What is open can be read after its removal."""
        files = {}
        while paths := self.paths() - files.keys():
            for path in paths:
                with contextlib.suppress(FileNotFoundError):
                    files[path] = stack.enter_context(open(path, "rb", buffering=0))
        return files

    def search(self):
        """Returns {path: set of the pieces in that file}."""
        found, tables = {}, {}
        with self.lock, contextlib.ExitStack() as stack:
            for path, file in self.open_all(stack).items():
                status = os.fstat(file.fileno())
                identity = (path, status.st_size, status.st_mtime_ns)
                found[path] = self.tables[identity] if identity in self.tables else set(PIECE.findall(file.read()))
                if path.endswith(".sst"):
                    tables[identity] = found[path]
            self.tables = tables
        return found
