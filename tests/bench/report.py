# SPDX-License-Identifier: Apache-2.0
"""What the benchmarks print: results as Markdown on the standard output, and progress on the standard error."""
import json
import sys
import time
from collections.abc import Iterable, Sequence

from tests import lib

from .nodes import machine


def version_of(program: str) -> str:
    return lib.run([program, "--version"], 30)[1].splitlines()[0].strip()


def print_setup(*others: str) -> None:
    """Prints the machine, the version of lethed, and the given versions of other programs."""
    print(f"- {machine()}", *(f"- {line}" for line in (version_of(lib.LETHED), *others)), sep="\n", flush=True)


def print_row(cells: Iterable[object]) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def print_table(headings: Sequence[str], rows: Iterable[Iterable[object]] = ()) -> None:
    """Prints each row as soon as it is there. More can follow with print_row."""
    print()
    print_row(headings)
    print("|---" + "|--:" * (len(headings) - 1) + "|", flush=True)
    for row in rows:
        print_row(row)


def step(words: str) -> None:
    print(time.strftime("%X"), words, file=sys.stderr, flush=True)


def show(title: str, figures: object) -> None:
    """Reports progress, with raw figures."""
    rounded = json.loads(json.dumps(figures), parse_float=lambda text: round(float(text), 2))
    step(f"{title}: {json.dumps(rounded)}")


if __name__ == "__main__":  # for bench-raft, which is written in C
    print_setup()
