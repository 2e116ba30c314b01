# SPDX-License-Identifier: Apache-2.0
"""Lists the files of an export, which is a folder or a zip file."""
import contextlib
import functools
import os
import re
import unicodedata
import zipfile
from collections.abc import Callable
from typing import IO

from .output import Output
from .values import Unreadable

Opener = Callable[[], IO[bytes]]
Files = dict[str, Opener]


def opener_of(path: str) -> Opener:
    return lambda: open(path, "rb")


def name_in_zip(info: zipfile.ZipInfo) -> str:
    """Many tools write names in UTF-8 without the flag that says so. zipfile then takes them for cp437."""
    try:
        return info.filename if info.flag_bits & 0x800 else info.filename.encode("cp437").decode()
    except UnicodeError:
        return info.filename


def normal_path(name: str) -> str:
    return unicodedata.normalize("NFC", name).replace("\\", "/")  # macOS and Windows write them differently


def open_ambiguous() -> IO[bytes]:
    raise Unreadable("two files have this name")


def files_of(out: Output, path: str) -> Files:
    """The files of a folder or a zip file: a function that opens each one, by its path."""
    found: list[tuple[str, Opener]]
    if os.path.isdir(path):
        folders = os.walk(path, onerror=lambda fault: out.fail(str(fault)), followlinks=True)
        paths = sorted(os.path.join(folder, name) for folder, _, names in folders for name in names)
        found = [(os.path.relpath(one, path), opener_of(one)) for one in paths]
    else:
        archive = zipfile.ZipFile(path)
        found = [(name_in_zip(info), functools.partial(archive.open, info)) for info in archive.infolist()]

    files: Files = {}
    for name, opener in found:
        name = normal_path(name)
        if name.endswith("/") or "__MACOSX" in name.split("/") or os.path.basename(name).startswith("._"):
            continue
        name = os.path.normpath(name).lstrip("/")
        files[name] = open_ambiguous if name in files else opener
    return files


def leave_out_file(out: Output, name: str, opener: Opener, wanted: re.Pattern[str]) -> list[str]:
    """Counts a file that is not converted, such as an upload. wanted: the pattern of the names that have messages.
    Returns the paths of such files: its own, or those inside it."""
    out.lost["other files"] += 1
    if wanted.search(os.path.basename(name)):
        out.fail(f"{name}: it may have messages, but its name is not one of this format")
        return [name]

    paths = []
    if name.lower().endswith(".zip"):
        # An upload with this ending need not be a zip file.
        with out.part(name), opener() as file, contextlib.suppress(zipfile.BadZipFile):
            paths = list(filter(wanted.search, map(name_in_zip, zipfile.ZipFile(file).infolist())))
    if paths:
        out.fail(f"{name}: it has an export, or a part of one: unpack it")
    return [normal_path(path) for path in paths]
