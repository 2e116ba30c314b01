# SPDX-License-Identifier: Apache-2.0
"""Converts the export of a chat service to the lines that `lethectl import` reads (docs/reference/import.md).

    convert-export slack EXPORT.zip|FOLDER                       >lines.ndjson
    convert-export telegram result.json --owner ACCOUNT          >lines.ndjson
    convert-export mattermost FILE.jsonl|ZIP|FOLDER              >lines.ndjson
    convert-export chatgpt EXPORT.zip|FOLDER|conversations.json  >lines.ndjson

The same export always gives the same lines, and a later one has its new messages at the ends of their channels. What is
not carried over is counted on standard error. A part that may have messages, but cannot be converted, is named there.
If it is damaged, its whole channel is left out. The other channels are still written, and the exit code is 1.
"""
import argparse
import signal
import sqlite3
import zoneinfo

from . import chatgpt, mattermost, slack, telegram
from .output import ANY_CHANNEL, CONTROL, SURROGATE, Output, report

FORMATS = {
    "slack": slack.convert,
    "telegram": telegram.convert,
    "mattermost": mattermost.convert,
    "chatgpt": chatgpt.convert,
}
FLAGS = {"timezone": ["telegram"], "one_account": ["telegram"], "owner": ["chatgpt", "telegram"]}
PREFIX_MAX, TELEGRAM_OWNER_MAX = 128, 62  # bytes; a channel id then has room for a slash and a hash


def zone_of(name: str) -> zoneinfo.ZoneInfo:
    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError, OSError):
        raise argparse.ArgumentTypeError(f"unknown time zone '{name}'") from None


def is_name(text: str, limit: int) -> bool:
    return not SURROGATE.search(text) and not CONTROL.search(text) and len(text.encode()) <= limit


def read_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("format", choices=FORMATS)
    parser.add_argument("export")
    parser.add_argument("--prefix", default="", help="put this before each channel id (default for ChatGPT: OWNER/)")
    parser.add_argument("--timezone", type=zone_of, help="of the local times in an old export of Telegram")
    account = parser.add_mutually_exclusive_group()
    account.add_argument(
        "--owner",
        help="whose export it is. ChatGPT: the sender of all messages (default: the id in user.json). "
        "Telegram: private chats go to the channels OWNER/ID",
    )
    account.add_argument(
        "--one-account",
        action="store_true",
        help="Telegram: no other account is imported with this prefix, so private chats go to the channels ID",
    )

    arguments = parser.parse_args()
    if not is_name(arguments.prefix, PREFIX_MAX):
        parser.error(f"--prefix must be a text of at most {PREFIX_MAX} bytes")
    for flag, services in FLAGS.items():
        if getattr(arguments, flag) not in (None, False) and arguments.format not in services:
            parser.error(f"--{flag.replace('_', '-')} is only for {' and '.join(services)}")
    if arguments.owner == "":
        parser.error("--owner is empty")
    if arguments.format == "telegram" and not is_name(arguments.owner or "", TELEGRAM_OWNER_MAX):
        parser.error(f"--owner must be a text of at most {TELEGRAM_OWNER_MAX} bytes")
    return arguments


def main() -> str | int:
    """Returns what sys.exit takes."""
    arguments = read_arguments()
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    out = Output(arguments.prefix)
    try:
        with out.part(arguments.export, [ANY_CHANNEL]):
            FORMATS[arguments.format](out, arguments)
        messages = out.write()
    except (OSError, sqlite3.OperationalError) as fault:
        return f"convert-export: {fault}"
    except MemoryError:
        return "convert-export: there is too little memory for one item of the export"

    if messages == 0:
        report(f"convert-export: there is nothing to import: {out.first_failure or 'no messages were found'}")
        return 1
    if out.failures > 0:
        return (
            f"convert-export: the lines are incomplete (errors: {out.failures}), but can be imported."
            " To add a channel that is left out, repair the export or download it again"
        )
    return 0
