# SPDX-License-Identifier: Apache-2.0
"""Reads the members of JSON objects, whose types no exporter guarantees."""
import json
import re
import time
from typing import Any

Item = dict[str, Any]

NOW_US, DAY_US = time.time_ns() // 1000, 86400 * 10**6
TIMES_US = range(347155200 * 10**6, NOW_US + 3650 * DAY_US)  # from 1981 to ten years ahead
UNUSABLE = 0  # a time that is given, but is no number in TIMES_US
TIME = re.compile(r"([0-9]{1,16})(?:\.([0-9]{1,6}))?")


class Unreadable(Exception):
    """Its text must not quote a message."""


def text_in(item: object, name: str) -> str:
    """A member that should be a string or an id; "" otherwise."""
    value = item.get(name) if isinstance(item, dict) else None
    if isinstance(value, float) and value.is_integer() and abs(value) < 2**53:  # as another program has saved it
        value = int(value)
    return str(value) if type(value) in (str, int) else ""


def content_in(item: Item, name: str) -> str:
    """The text of a message. A value of another type is kept as JSON."""
    value = item.get(name)
    return (value or "") if value is None or isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def list_in(item: object, name: str) -> list[Any]:
    value = item.get(name) if isinstance(item, dict) else None
    return value if isinstance(value, list) else []


def dict_in(item: object, name: str) -> Item:
    value = item.get(name) if isinstance(item, dict) else None
    return value if isinstance(value, dict) else {}


def time_in(item: object, name: str, unit_us: int) -> int | None:
    """Microseconds since 1970, UNUSABLE, or None if there is no time. A float would round the times of Slack."""
    value = item.get(name) if isinstance(item, dict) else None
    if not value:
        return None
    match = TIME.fullmatch(f"{value:.6f}" if isinstance(value, float) else text_in(item, name))
    if not match:
        return UNUSABLE
    time_us = int(match[1]) * unit_us + int((match[2] or "").ljust(6, "0")) * unit_us // 10**6
    return time_us if time_us in TIMES_US else UNUSABLE


def join_lines(*texts: str) -> str:
    return "\n".join(filter(None, texts))
