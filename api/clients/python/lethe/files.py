# SPDX-License-Identifier: Apache-2.0
"""Files that go with their message. An object store has the encrypted file, and only the payload has its key.

docs/reference/api.md describes the format. `seal_file` and `open_file` need the package `cryptography`, and hold the
whole file in memory.
"""
import json
import os
import re
import time
from collections.abc import Iterable
from typing import Protocol, TypedDict

from .blocking import Client
from .errors import Incomplete, Invalid, LetheError, Unavailable, problem_of, require
from .parameters import channel_members, split
from .payloads import Json
from .shapes import ExportedMessage, Message

HEADER = b"LSF1"
NONCE_SIZE = 12
TAG_SIZE = 16
MAX_ID_BYTES = 255
FOLDER_LENGTH = 128  # file systems limit each part of a path
DAY = 86_400
GRACE = 31 * DAY  # a restore needs the files of every backup, and the shipped schedules keep one for this long
MAX_BACKUP_GAP = 8  # in days: weekly full backups, of which one is late
FILE_ID = re.compile(r"sealed-[0-9a-f]{32}")
OBJECT_NAME = re.compile(rf"([0-9]{{1,3}})/([a-z0-9_/-]+)/({FILE_ID.pattern})")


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

    def get(self, name: str) -> bytes | None:
        """Returns the object of this name, or None if there is none. A sweep reads only its ledger."""

    def put(self, name: str, data: bytes) -> None:
        """Creates or replaces an object in one step. A sweep writes only its ledger."""


class Ledger(TypedDict):
    """What a sweep leaves in the store for the next one. It has no name of a channel."""

    cluster: str  # the identity of the cluster whose messages name the objects
    has_backups: bool
    date: int | None  # the last one that was counted, in days since 1970; None while full backups have stopped
    days: int  # how many were counted
    orphans: dict[str, int]  # for the id of each orphan, `days` when it was found


def path_in(channel: str, name: str) -> str:
    """Returns a path that needs no escapes in a URL, and that no file system confuses with another."""
    channel_type, channel_id = split(channel)
    require(len(channel_id.encode()) <= MAX_ID_BYTES, f"an id has at most {MAX_ID_BYTES} bytes", "bad_channel")

    escaped = re.sub(rb"[^a-z0-9-]", lambda found: b"_%02x" % found[0][0], channel_id.encode()).decode()
    folders = [escaped[at : at + FOLDER_LENGTH] for at in range(0, len(escaped), FOLDER_LENGTH)]
    return "/".join([str(channel_type), *folders, name])


def object_name(channel: str, file_id: str) -> str:
    channel_members(channel)
    return path_in(channel, file_id)


def channel_of_object(name: str) -> str | None:
    """Returns the channel for which an object was sealed, or None if `seal_file` gives no such name."""
    found = OBJECT_NAME.fullmatch(name)
    if not found:
        return None

    escaped = found[2].replace("/", "").encode()
    unescaped = re.sub(rb"_([0-9a-f]{2})", lambda escape: bytes([int(escape[1], 16)]), escaped)
    try:
        channel = f"{found[1]}/{unescaped.decode()}"
        return channel if name == object_name(channel, found[3]) else None
    except (UnicodeDecodeError, Invalid):
        return None


def seal_file(channel: str, content: bytes) -> tuple[SealedFile, bytes]:
    """Encrypts a file with a new key. Store the bytes as `file["object"]`, and then send `file` in a payload.

    The file is for this channel alone. To forward it to another one, seal it again.
    """
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    name = object_name(channel, f"sealed-{os.urandom(16).hex()}")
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


def sweep_files(
    client: Client, store: ObjectStore, *, prefix: str | None = None, grace: float = GRACE, dry_run: bool = False
) -> list[str]:
    """Removes the sealed objects that no message has named for longer than `grace`, and returns their names.

    Run it every day. docs/guides/files.md has the rules.

    prefix: reads only these channels, and sweeps only their objects. A limited token needs it.
    grace: in seconds, at least the time for which you keep backups. With 0, an orphan goes at once.

    Raises Invalid, and removes nothing, with the code "wrong_cluster" unless the store belongs to this cluster,
    "bad_ledger" if the ledger is damaged, and "no_recent_backup" if orphans wait for full backups that have stopped.
    If some channels or objects fail, it sweeps the others, and raises Incomplete. Its `problem` has `removed`, and the
    `failures` by name.
    """
    require(grace >= 0, "'grace' must be 0 or more seconds")
    ledger_name = "sweep.json" if prefix is None else path_in(prefix, "sweep.json")
    keeps_ledger = hasattr(store, "put")

    cluster = cluster_of(client, prefix)
    saved = parse_ledger(store.get(ledger_name), ledger_name) if keeps_ledger else None
    if saved is not None:
        advice = f"After a restore, remove {ledger_name} from the store when the old backups are gone"
        detail = f"the store belongs to the cluster {saved['cluster']}, not to {cluster['cluster_id']}. {advice}"
        require(saved["cluster"] == cluster["cluster_id"], detail, "wrong_cluster")

    objects = [
        (name, channel, stored_at)
        for name, stored_at in store.objects()
        if (channel := channel_of_object(name)) and channel.startswith(prefix or "")
    ]
    if not objects:
        return []

    search = Search(client, {id_of(name) for name, _, _ in objects})
    search.run(prefix)
    is_same = cluster_of(client, prefix)["cluster_id"] == cluster["cluster_id"]
    require(is_same, "the cluster was replaced during the sweep", "wrong_cluster")

    # Only a message that names an object shows that a store belongs to a cluster. Who gives no grace period need only
    # show that the cluster has all its channels.
    is_home = saved is not None or search.has_found
    if not is_home:
        is_forced = grace == 0 and all(client.channel(one)["last_seq"] for one in {one for _, one, _ in objects})
        detail = (
            "no message names any object of the store, so it may belong to another cluster. If it belongs to this one, "
            "send a file, and sweep while its message exists. Once is enough"
        )
        require(is_forced, detail, "wrong_cluster")

    orphans = [(name, channel, stored_at) for name, channel, stored_at in objects if id_of(name) in search.unnamed]
    must_wait = grace > 0 and bool(orphans)
    require(keeps_ledger or not must_wait, "the store needs 'get' and 'put', so that orphans can age")

    ledger = next_ledger(saved, cluster)
    is_stalled = must_wait and ledger["date"] is None
    earlier, latest = saved["orphans"] if saved else {}, time.time() - grace
    due: dict[str, list[str]] = {}  # the names of objects, by channel
    for name, channel, stored_at in orphans:
        file_id, is_certain = id_of(name), search.covers(channel)
        if not is_certain and file_id not in earlier:
            continue

        found_on = ledger["orphans"][file_id] = earlier.get(file_id, ledger["days"])
        has_waited = grace == 0 or (not is_stalled and (ledger["days"] - found_on) * DAY > grace)
        if is_certain and has_waited and stored_at <= latest:
            due.setdefault(channel, []).append(name)

    # The ledger comes last, because a full store has no room for it before. If it is not written, no orphan ages.
    removed, failures = remove_objects(client, store, due, prefix, dry_run)
    if keeps_ledger and is_home and not dry_run:
        try:
            store.put(ledger_name, json.dumps(ledger).encode())
        except Exception as error:  # each store has errors of its own
            failures[ledger_name] = str(error)

    detail = (
        f"the cluster has no full backup within {MAX_BACKUP_GAP} days of this machine's date, so the orphans stay. "
        "Make one at least every week. If no backup needs the orphans, sweep with a grace period of 0"
    )
    require(not is_stalled, detail, "no_recent_backup")
    if failures := search.failures | failures:
        detail = f"{len(failures)} channels or objects have failed, the first because: {[*failures.values()][0]}"
        raise Incomplete(problem_of("sweep_incomplete", detail) | {"removed": removed, "failures": failures})
    return removed


def id_of(name: str) -> str:
    return name.rpartition("/")[2]


def cluster_of(client: Client, prefix: str | None) -> Json:
    cluster = client.request("GET", "/v1/cluster")
    if cluster["cluster_id"] is None:
        list(client.channels(prefix, limit=1))  # the node has not joined yet, and a read takes the client to another
        cluster = client.request("GET", "/v1/cluster")
    if cluster["cluster_id"] is None:
        raise Unavailable(problem_of("no_leader", "the node has not joined a cluster"))
    return cluster


def parse_ledger(data: bytes | None, name: str) -> Ledger | None:
    if data is None:
        return None

    def is_whole(value: object) -> bool:
        return (
            isinstance(value, (int, float)) and not isinstance(value, bool) and abs(value) < 2**53 and value % 1 == 0
        )

    try:
        ledger: Ledger = json.loads(data.decode("utf-8-sig"))
        is_valid = (
            isinstance(ledger["cluster"], str)
            and isinstance(ledger["has_backups"], bool)
            and isinstance(ledger["orphans"], dict)
            and (ledger["date"] is None or is_whole(ledger["date"]))
            and all(map(is_whole, (ledger["days"], *ledger["orphans"].values())))
        )
    except (ValueError, RecursionError, TypeError, KeyError):
        is_valid = False
    require(is_valid, f"{name} is damaged. If the store belongs to this cluster, remove that object", "bad_ledger")
    return ledger


def next_ledger(saved: Ledger | None, cluster: Json) -> Ledger:
    """Returns the ledger for this sweep, still without orphans.

    Only a new backup displaces an old one. So once a cluster has had a full backup, days count only near the last one.
    That backup also confirms the clock, so a sweep can count several days. Without backups, it counts one at most. A
    date that falls takes as many back.
    """
    today, backup = int(time.time() // DAY), cluster["last_full_backup"]
    has_backups = bool(backup or (saved and saved["has_backups"]))
    is_counting = abs(today - backup["ended_at"] // 1000 // DAY) <= MAX_BACKUP_GAP if backup else not has_backups

    days, most = saved["days"] if saved else 0, MAX_BACKUP_GAP if backup else 1
    if is_counting and saved and saved["date"] is not None:
        days += max(-most, min(most, today - saved["date"]))

    date = today if is_counting else None
    return {"cluster": cluster["cluster_id"], "has_backups": has_backups, "date": date, "days": days, "orphans": {}}


class Search:
    """Finds the files that no message names. It reads all channels, because an import can copy messages to another."""

    def __init__(self, client: Client, file_ids: set[str]) -> None:
        self.client = client
        self.unnamed = file_ids
        self.has_found = False
        self.failures: dict[str, str] = {}  # by channel
        self.has_missed_import = False

    def run(self, prefix: str | None) -> None:
        try:
            self.read(self.client.export(all=True) if prefix is None else self.client.export(prefix=prefix))
        except LetheError:
            self.read_each_channel(prefix)  # much slower, but it gets past a channel that fails, and reports it

    def read_each_channel(self, prefix: str | None) -> None:
        for state in self.client.channels(prefix):
            try:
                self.read(self.client.history(state["channel"]))
            except LetheError as error:
                self.client.request("GET", "/v1/cluster")  # without a cluster, each channel would wait for its retries
                self.failures[state["channel"]] = str(error)
                self.has_missed_import |= "import_position" in state

    def read(self, messages: Iterable[Message | ExportedMessage]) -> None:
        for message in messages:
            for file_id in FILE_ID.findall(repr(message["payload"])):  # at any place in JSON, text or bytes
                self.has_found |= file_id in self.unnamed
                self.unnamed.discard(file_id)

    def covers(self, channel: str) -> bool:
        """Whether all messages were read that can name an object of this channel: its own, and imported ones."""
        return channel not in self.failures and not self.has_missed_import


def remove_objects(
    client: Client, store: ObjectStore, due: dict[str, list[str]], prefix: str | None, dry_run: bool
) -> tuple[list[str], dict[str, str]]:
    """Returns the names of the removed objects, and the failures.

    A lawsuit can need an old backup. So an object stays if a channel is held that can have named it: its own, or an
    imported one.
    """
    if due and any(state["held"] and "import_position" in state for state in client.channels(prefix)):
        return [], {}

    removed, failures = [], {}
    for channel, names in due.items():
        try:
            if client.channel(channel)["held"]:
                continue
        except LetheError as error:
            client.request("GET", "/v1/cluster")  # as above
            failures[channel] = str(error)
            continue

        for name in names:
            try:
                if not dry_run:
                    store.remove(name)
                removed.append(name)
            except Exception as error:  # each store has errors of its own
                failures[name] = str(error)
    return removed, failures
