# SPDX-License-Identifier: Apache-2.0
"""Searches the files of a node for bytes. Tables are also searched as sst_dump shows them: decompressed, with whole
keys, and with the rows that newer ones hide."""
import ctypes
import hashlib
import os
import shutil
import tempfile

from .checks import MissingTool
from .programs import run

# of the hashes that Lethe computes: to compare retries, and rows
PAYLOAD_SEEDS = (
    0x4C53564C4C544802,
    0x4C65746865536C63,
)


class Hash128(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


def hashes_of(payload):
    """Pieces of 8 bytes of the hashes that would confirm a guess of the payload."""
    xxh3 = ctypes.CDLL("libxxhash.so.0").XXH3_128bits_withSeed
    xxh3.restype, xxh3.argtypes = Hash128, [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64]
    sums = [xxh3(payload, len(payload), seed) for seed in PAYLOAD_SEEDS]
    halves = [half for one in sums for half in (one.low, one.high)]
    leb128 = [bytes(half >> 7 * i & 0x7F | 0x80 for i in range(8)) for half in halves]
    return (
        leb128
        + [half.to_bytes(8, order) for half in halves for order in ("little", "big")]
        + [hashlib.sha256(payload).digest()[:8]]
    )


def dump_of(table):
    """The keys and values of a table, in hexadecimal digits. Empty if the table is still being written."""
    if not shutil.which("sst_dump"):
        raise MissingTool("no sst_dump")
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, "1.sst"), "wb") as file:
            file.write(table)
        run(["sst_dump", "--command=raw", f"--file={folder}/1.sst"], may_fail=True)
        if not os.path.exists(os.path.join(folder, "1_dump.txt")):
            return b""
        with open(os.path.join(folder, "1_dump.txt"), "rb") as file:
            return file.read()


def read_files(folder):
    """{path: contents} of all files. They must not change meanwhile."""
    found = {}
    for at, _, names in os.walk(folder):
        for name in names:
            with open(os.path.join(at, name), "rb") as file:
                found[os.path.join(at, name)] = file.read()
    return found


def find(files, wanted):
    """files: from read_files. wanted: {what: list of bytes}. Returns {what: paths} of what was found."""
    found = {}
    for path, data in files.items():
        dump = dump_of(data) if path.endswith(".sst") else b""
        for what, pieces in wanted.items():
            if any(piece in data or piece.hex().upper().encode() in dump for piece in pieces):
                found.setdefault(what, []).append(path)
    return found
