# SPDX-License-Identifier: Apache-2.0
"""Files that go with their message. An object store has the encrypted file, and only the payload has its key.

docs/reference/api.md describes the format. `seal_file` and `open_file` need the package `cryptography`, and hold the
whole file in memory.
"""
import os
import re
import time
from collections.abc import Iterable
from typing import Protocol, TypedDict

from .blocking import Client
from .errors import Invalid, problem_of, require
from .parameters import channel_members

HEADER = b"LSF1"
NONCE_SIZE = 12
TAG_SIZE = 16
DAY = 86_400
FILE_ID = re.compile(r"sealed-[0-9a-f]{32}")
OBJECT_NAME = re.compile(rf"([0-9]{{1,3}})/((?:[a-z0-9-]|_[0-9a-f]{{2}})+)/({FILE_ID.pattern})")


class SealedFile(TypedDict):
    """Goes into the payload, and nowhere else."""

    object: str  # the name in the object store
    key: str
    size: int  # of the file, in bytes


class ObjectStore(Protocol):
    def objects(self) -> Iterable[tuple[str, float]]:
        """Yields the name of each object, and when it was stored, in seconds since 1970."""

    def remove(self, name: str) -> None:
        """Removes the object of this name."""


def folder_of(channel: str) -> str:
    """Returns a path that needs no escapes in a URL, and that no file system confuses with another."""
    members = channel_members(channel)
    escaped = re.sub(rb"[^a-z0-9-]", lambda found: b"_%02x" % found[0][0], str(members["channel_id"]).encode())
    return f"{members['channel_type']}/{escaped.decode()}"


def channel_of_object(name: str) -> str | None:
    """Returns the channel for which an object was sealed, or None if `seal_file` gives no such name."""
    found = OBJECT_NAME.fullmatch(name)
    if not found:
        return None
    unescaped = re.sub(rb"_(..)", lambda escape: bytes([int(escape[1], 16)]), found[2].encode())
    try:
        channel = f"{found[1]}/{unescaped.decode()}"
        return channel if name == f"{folder_of(channel)}/{found[3]}" else None
    except (UnicodeDecodeError, Invalid):
        return None


def seal_file(channel: str, content: bytes) -> tuple[SealedFile, bytes]:
    """Encrypts a file with a new key. Store the bytes as `file["object"]`, and then send `file` in a payload.

    The file is for this channel alone. To forward it to another one, seal it again.
    """
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    name = f"{folder_of(channel)}/sealed-{os.urandom(16).hex()}"
    key, nonce = os.urandom(32), os.urandom(NONCE_SIZE)
    sealed = HEADER + nonce + AESGCM(key).encrypt(nonce, content, HEADER)
    return {"object": name, "key": key.hex(), "size": len(content)}, sealed


def open_file(file: SealedFile, sealed: bytes) -> bytes:
    """Returns the content. Raises Invalid, with the code "bad_file", if the object is damaged or has another key."""
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    key = file.get("key") if isinstance(file, dict) else None
    require(isinstance(key, str) and re.fullmatch("[0-9a-f]{64}", key), "'key' must be 64 hex digits", "bad_file")
    start = len(HEADER) + NONCE_SIZE
    require(sealed.startswith(HEADER) and len(sealed) >= start + TAG_SIZE, "the object is not sealed", "bad_file")
    try:
        content: bytes = AESGCM(bytes.fromhex(file["key"])).decrypt(sealed[len(HEADER) : start], sealed[start:], HEADER)
    except InvalidTag:
        raise Invalid(problem_of("bad_file", "the object is damaged, or has another key")) from None
    return content


def sweep_files(client: Client, store: ObjectStore, *, grace: float = DAY, dry_run: bool = False) -> list[str]:
    """Removes the sealed objects that no message of their channel names, and returns their names.

    grace: an object stays for this many seconds after it was stored, because its message may be on its way.

    It reads the channels that have objects. After an error, it has removed nothing of the channel that it was reading.
    """
    require(grace >= 0, "'grace' must be 0 or more seconds")
    latest = time.time() - grace
    channels: dict[str, dict[str, str]] = {}  # the names of the objects, by channel and id
    for name, stored_at in store.objects():
        channel = channel_of_object(name)
        if channel and stored_at <= latest:
            channels.setdefault(channel, {})[name.rpartition("/")[2]] = name
    removed = []
    for channel, orphans in channels.items():
        for message in client.history(channel):
            for file_id in FILE_ID.findall(repr(message["payload"])):  # at any place in JSON, text or bytes
                orphans.pop(file_id, None)
            if not orphans:
                break
        for name in orphans.values():
            if not dry_run:
                store.remove(name)
            removed.append(name)
    return removed
