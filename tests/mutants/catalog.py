#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Reads the mutants in tests/mutants/*.txt, and puts them into a copy of a source file. README.md has the format.

    catalog.py SOURCE COPY      writes COPY, unless it already has the right text

Run it from the root of the repository.
"""
import collections
import functools
import glob
import os
import re
import sys

Mutant = collections.namedtuple("Mutant", "name module check rule")
# `lines` has pairs of a marker (" " context, "-" old, "+" new) and a text. `where` is FILE:LINE in the catalog.
Edit = collections.namedtuple("Edit", "source where lines")
C_TOKEN = re.compile(r"""/\*.*?\*/|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\w+|\S""", re.S)


class CatalogError(Exception):
    """The catalog is malformed, or does not match the source."""


@functools.lru_cache
def read():
    """Returns all mutants and all edits, as two lists."""
    mutants, edits = [], []
    for path in sorted(glob.glob("tests/mutants/*.txt")):
        edit = None
        with open(path, encoding="utf-8") as file:
            for number, line in enumerate(file.read().splitlines(), 1):
                if found := re.fullmatch(r"mutant (\w+) (\S+) (.+)", line):
                    name, check, rule = found.groups()
                    mutants.append(Mutant(name, os.path.basename(path)[:-4], check, rule))
                    edit = None
                elif found := re.fullmatch(r"in (\S+\.c)", line):
                    edit = Edit(found[1], f"{path}:{number}", [])
                    edits.append(edit)
                elif edit is not None and line[:2] in ("  ", "- ", "+ "):
                    edit.lines.append((line[0], line[2:]))
                elif line != "" and not line.startswith("#"):
                    raise CatalogError(f"{path}:{number}: expected 'mutant', 'in', or a line of an edit")
    return mutants, edits


def tokens_of(text):
    """Returns the matches of the C tokens of text, without comments."""
    return [token for token in C_TOKEN.finditer(text) if not token[0].startswith("/*")]


def locate(edit, tokens):
    """Returns the offsets in the source at which the old text of the edit begins and ends."""
    found = re.fullmatch(r"( *)(?=[-+])(-*)\+* *", "".join(marker for marker, _ in edit.lines))
    if found is None:
        raise CatalogError(f"{edit.where}: an edit has context, old lines, new lines and context, in this order")

    def words(lines):
        return [token[0] for token in tokens_of("\n".join(text for marker, text in lines if marker != "+"))]

    wanted, source = words(edit.lines), [token[0] for token in tokens]
    starts = [i for i, word in enumerate(source) if [word] == wanted[:1] and source[i : i + len(wanted)] == wanted]
    if len(starts) != 1:
        raise CatalogError(f"{edit.where}: the old text must occur once in {edit.source}, not {len(starts)} times")
    first = starts[0] + len(words(edit.lines[: found.end(1)]))
    end = starts[0] + len(words(edit.lines[: found.end(2)]))
    if first == end:
        return (tokens[first - 1].end(),) * 2
    return tokens[first].start(), tokens[end - 1].end()


def mutate(source):
    """Returns the text of the file `source` with all its edits."""
    with open(source, encoding="utf-8") as file:
        text = file.read()
    tokens = tokens_of(text)
    places = [(locate(edit, tokens), edit) for edit in read()[1] if edit.source == source]
    parts, copied = [], 0
    for (start, end), edit in sorted(places, key=lambda place: place[0]):
        if start < copied:
            raise CatalogError(f"{edit.where}: another edit replaces the same text: join the two")
        parts += [text[copied:start]] + [line for marker, line in edit.lines if marker == "+"]
        copied = end
    return "\n".join(parts + [text[copied:]])


def main(source, copy):
    text = mutate(source)
    if os.path.exists(copy):
        with open(copy, encoding="utf-8") as file:
            if file.read() == text:
                return
    os.makedirs(os.path.dirname(copy), exist_ok=True)
    with open(copy, "w", encoding="utf-8") as file:
        file.write(text)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except CatalogError as error:
        sys.exit(str(error))
