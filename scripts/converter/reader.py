# SPDX-License-Identifier: Apache-2.0
"""Reads JSON files that can be larger than the memory. The library parses each item; this only finds their places."""
import codecs
import io
import json
import marshal
import math
import re
import tempfile
from collections.abc import Callable, Iterator
from typing import IO, Any, cast

from .values import Unreadable

ITEM_MAX = 32 << 20  # characters of one item: four times the largest request that Lethe takes
TOO_LONG = f"an item has over {ITEM_MAX >> 20} Mi characters, which is the limit"
CHUNK = 1 << 18
SPOOL_BYTES = 4 << 20  # more goes to a temporary file
BLANKS = re.compile(r"[ \t\r\n]*")
LONGEST_TOKEN = len(r"\ud83d\ude00")


def finite_or_text(number: str) -> float | str:
    return float(number) if math.isfinite(float(number)) else number


DECODER = json.JSONDecoder(strict=False, parse_constant=str, parse_float=finite_or_text)


def text_file(file: IO[bytes]) -> IO[str]:
    """Decodes UTF-8, or the UTF-16 that tools of Windows write. Output.add later replaces what is invalid."""
    buffered = io.BufferedReader(cast(io.RawIOBase, file))
    if buffered.peek(2)[:2] in (b"PK", b"\x1f\x8b"):
        raise Unreadable("it is a zip or gzip file: unpack it, or download it again if it is cut off")
    if buffered.peek(2)[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE):
        return io.TextIOWrapper(buffered, "utf-16", "replace")
    return io.TextIOWrapper(buffered, "utf-8-sig", "surrogateescape")


def parse_object(text: str) -> dict[str, Any]:
    try:
        value = DECODER.decode(text)
    except json.JSONDecodeError as fault:
        raise Unreadable(f"not JSON: {fault.msg}: column {fault.colno}") from None
    except (ValueError, RecursionError):
        raise Unreadable("it is nested too deeply, or has a number with thousands of digits") from None
    if not isinstance(value, dict):
        raise Unreadable("not a JSON object")
    return value


class Spool:
    """A list of JSON values that needs little memory. Nothing is converted until all of it has been read."""

    def __init__(self) -> None:
        self.file = tempfile.SpooledTemporaryFile(SPOOL_BYTES)

    def append(self, value: Any) -> None:
        data = marshal.dumps(value)
        self.file.write(len(data).to_bytes(4, "little") + data)

    def __iter__(self) -> Iterator[Any]:
        self.file.seek(0)
        while size := self.file.read(4):
            yield marshal.loads(self.file.read(int.from_bytes(size, "little")))

    def __enter__(self) -> "Spool":
        return self

    def __exit__(self, *_: object) -> None:
        self.file.close()


class Reader:
    """Walks through the outer arrays and objects of a file. `repair` gets pieces of the text that cut no escape."""

    def __init__(self, file: IO[bytes], repair: Callable[[str], str] | None = None) -> None:
        self.file, self.repair = text_file(file), repair
        self.text, self.at, self.line = "", 0, 1  # `line` is that of text[0]

    def read_more(self, count: int) -> bool:
        """Drops the text before self.at, unless the file has ended."""
        more, step = self.file.read(count), 1
        while self.repair and "\\" in more[-3:] and len(more) <= ITEM_MAX and (rest := self.file.read(step)):
            more, step = more + rest, 2 * step
        if more:
            self.line += self.text.count("\n", 0, self.at)
            self.text, self.at = self.text[self.at :] + (self.repair(more) if self.repair else more), 0
        return bool(more)

    def fault(self, reason: str, at: int) -> Unreadable:
        line = self.line + self.text.count("\n", 0, at)
        return Unreadable(f"line {line}: {reason}")

    def peek(self) -> str:
        """Returns the next character that is not white space, or "" at the end of the file."""
        while True:
            blanks = BLANKS.match(self.text, self.at)
            assert blanks
            self.at = blanks.end()
            if self.at < len(self.text) or not self.read_more(CHUNK):
                return self.text[self.at : self.at + 1]

    def take(self, *wanted: str) -> str:
        found = self.peek()
        if found not in wanted:
            expected = " or ".join(f"'{one}'" if one else "the end of the file" for one in wanted)
            raise self.fault(f"not JSON: expected {expected}" if found else "not JSON: it ends too early", self.at)
        self.at += 1
        return found

    def value(self) -> Any:
        if self.peek() in ("<", "\0"):
            raise self.fault("not JSON in UTF-8: it may be HTML, or UTF-16 without a byte order mark", self.at)
        while True:
            size = len(self.text) - self.at
            wanted = min(max(3 * size, CHUNK), ITEM_MAX + LONGEST_TOKEN - size)
            try:
                value, end = DECODER.raw_decode(self.text, self.at)
            except json.JSONDecodeError as error:
                may_be_cut = error.pos >= len(self.text) - LONGEST_TOKEN or error.msg.startswith("Unterminated")
                if may_be_cut and size > ITEM_MAX:
                    raise self.fault(TOO_LONG, self.at) from None
                problem, place = f"not JSON: {error.msg.removesuffix(' at')}", error.pos
            except (ValueError, RecursionError):
                raise self.fault("it is nested too deeply, or has a number with thousands of digits", self.at) from None
            else:
                # Only a number can go on after a valid end.
                if len(self.text) - end > 2 or size > ITEM_MAX or not self.read_more(wanted):
                    self.at = end
                    return value
                continue
            if not may_be_cut or not self.read_more(wanted):
                raise self.fault(problem, place)

    def places(self, first: str = "[", last: str = "]") -> Iterator[None]:
        """Stops at each item of an array. The caller reads the item."""
        self.take(first)
        if self.peek() == last:
            self.take(last)
            return
        yield
        while self.take(",", last) == ",":
            yield

    def members(self) -> Iterator[str]:
        """Yields the name of each member of an object. The caller reads its value."""
        for _ in self.places("{", "}"):
            if self.peek() != '"':
                self.take('"')
            name = self.value()
            self.take(":")
            yield name

    def items(self) -> Iterator[Any]:
        """Yields the items of a file that has one array."""
        if self.peek() != "[":
            self.value()
            raise Unreadable("not a JSON array")
        for _ in self.places():
            yield self.value()
        self.take("")
