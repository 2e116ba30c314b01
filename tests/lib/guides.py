# SPDX-License-Identifier: Apache-2.0
"""Reads the guides for operators, and types their commands. The first line of each block says where it runs."""
import os
import re
import select
import signal
import subprocess
import time

from .checks import check
from .programs import ROOT

YOURS = "workstation"  # what the guides call "your machine"
QUESTION = re.compile(r"\[y/n\] $", re.I)
SECONDS = 600


def blocks_of(page, language, before=None, without=None):
    with open(os.path.join(ROOT, "docs", "guides", page), encoding="utf-8") as file:
        text = file.read()
    if before:
        text, heading, _ = text.partition(f"\n{before}\n")
        check(heading, f"{page} no longer has '{before}'")
    if without:
        text, count = re.subn(rf"(?ms)^{re.escape(without)}\n.*?(?=^##)", "", text)
        check(count == 1, f"{page} no longer has '{without}'")
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.M | re.S)


def commands_of(page, replaced=None, before=None, without=None):
    """The ```sh blocks of a guide, as one reader types them.

    replaced: {text of the guide: the reader's own}, such as the name of a token.
    before: the heading at which this reader stops.
    without: the heading of a section that this reader skips."""
    blocks = blocks_of(page, "sh", before, without)
    for old, new in (replaced or {}).items():
        check(any(old in block for block in blocks), f"{page} no longer has '{old}'")
        blocks = [block.replace(old, new) for block in blocks]
    return blocks


def cron_command(page):
    """The command of the page's crontab, which must have one line."""
    (line,) = blocks_of(page, "crontab")[0].splitlines()
    return line.split(None, 5)[5]


def backup_command():
    """The command of the schedule in back-up.md, made to save a backup even if none is due."""
    return cron_command("back-up.md").replace(" --if-due", "")


def places_of(block, nodes):
    """Returns the hosts and the user that the first line of a block names. The user is None if it names none."""
    place = re.match(r"# on (.+?)(?:, as (root))?\n", block)
    check(place, f"this block does not say where it runs:\n{block}")
    named = {"your machine": [YOURS], "each node": nodes}
    return [host for name in re.split(" and (?:on )?", place[1]) for host in named.get(name, [name])], place[2]


def stop_at_failure(block):
    """`set -e` ignores a failure before &&, so a command with && is followed by a check."""
    commands = re.findall(r"(?:.*(?:&&|\\)\n)*.*\n?", block)
    return "".join(one + "[ $? = 0 ]\n" * (" &&" in one and one.endswith("\n")) for one in commands)


def in_terminal(words, meanwhile=lambda: None):
    """Runs a program at a terminal, and answers its questions with yes. Returns (exit code, output).

    meanwhile: is called again and again. If it raises an exception, the program is killed with its children."""
    master, slave = os.openpty()
    with open(master, "r+b", 0) as terminal:
        process = subprocess.Popen(words, stdin=slave, stdout=slave, stderr=slave, process_group=0)
        os.close(slave)
        try:
            output = converse(terminal, meanwhile)
            return process.wait(SECONDS), output.replace("\r\n", "\n")
        finally:
            if process.returncode is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def converse(terminal, meanwhile):
    """Returns the output when the program has closed the terminal."""
    output, deadline = "", time.monotonic() + SECONDS
    while True:
        check(time.monotonic() < deadline, f"no end after {SECONDS} s:\n{output[-3000:]}")
        meanwhile()
        if not select.select([terminal], [], [], 0.05)[0]:
            continue

        try:
            output += terminal.read(65536).decode(errors="replace")
        except OSError:  # EIO
            return output
        if QUESTION.search(output[-20:]):
            terminal.write(b"y\n")
