# SPDX-License-Identifier: Apache-2.0
"""Checks the arguments of calls, and turns them into parts of requests."""
import datetime
import re
from collections.abc import Mapping, Set
from types import EllipsisType
from urllib.parse import quote

from .errors import Invalid, problem_of, require
from .payloads import Json

Members = dict[str, object]
# A datetime needs a zone, and a date is a day in UTC. A string is either, as in "2026-01-31". A number is in
# milliseconds since 1970.
Time = datetime.datetime | datetime.date | str | int
Duration = datetime.timedelta | float | str  # a number is in seconds; a string has a unit, such as "30d"
Users = str | Set[str]  # JSON has no set, so the value of a request cannot name more than one user
Unset = EllipsisType  # the default of a condition, so that a None by mistake cannot widen an erasure

EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)
TEXT = r"[^\x00-\x1f\x7f\ud800-\udfff]*"
CHANNEL = re.compile(rf"(0|[1-9][0-9]{{0,2}})/({TEXT})")
MAX_ID_BYTES = 255
NOT_IN_PATHS = ("", ".", "..")
HALF_CHARACTER = "a parameter must not have half of a character (a lone surrogate)"
BAD_CHANNEL = (
    "a channel is TYPE/ID, such as 2/room-1: TYPE is 0 to 255, and ID has 1 to 255 bytes, has no control "
    "character, and is not '.' or '..'"
)


def given(members: Mapping[str, object]) -> Members:
    return {name: value for name, value in members.items() if value is not None}


def split(name: object) -> tuple[int, str]:
    found = CHANNEL.fullmatch(name) if isinstance(name, str) else None
    if not found or int(found[1]) > 255 or len(found[2].encode()) > MAX_ID_BYTES:
        raise Invalid(problem_of("bad_channel", BAD_CHANNEL))
    return int(found[1]), found[2]


def channel_members(channel: str) -> Members:
    channel_type, channel_id = split(channel)
    require(channel_id not in NOT_IN_PATHS, BAD_CHANNEL, "bad_channel")
    return {"channel_type": channel_type, "channel_id": channel_id}


def prefix_members(prefix: str) -> Members:
    """The id of a prefix can be empty: "2/" selects a whole type."""
    channel_type, start = split(prefix)
    return given({"channel_type": channel_type, "channel_prefix": start or None})


def filter_members(prefix: str | None) -> Members:
    return {} if prefix is None else prefix_members(prefix)


def segment(name: str, value: object) -> str:
    """Returns the value as one part of a path."""
    is_valid = isinstance(value, str) and re.fullmatch(TEXT, value) and value not in NOT_IN_PATHS
    require(is_valid, f"'{name}' must be a text without control characters, and not empty, '.' or '..'")
    return quote(str.__str__(value), safe="")


def path_of(channel: str) -> str:
    members = channel_members(channel)
    return f"/v1/channels/{members['channel_type']}/{segment('channel', members['channel_id'])}"


def name_of(item: Json) -> str:
    return f"{item['channel_type']}/{item['channel_id']}"


def with_name(item: Json) -> Json:
    return {**item, "channel": name_of(item)}


def whole(name: str, value: int, lowest: int = 0, highest: int = 2**63 - 1) -> int:
    is_whole = isinstance(value, int) and not isinstance(value, bool)
    require(is_whole and lowest <= value <= highest, f"'{name}' must be a whole number from {lowest} to {highest}")
    return value


def seconds(name: str, value: float, lowest: float = 0) -> float:
    is_valid = isinstance(value, (int, float)) and lowest <= value <= 86400
    require(is_valid, f"'{name}' must be {lowest} to 86400 seconds")
    return value


def milliseconds_of(name: str, value: datetime.datetime | int) -> int:
    if not isinstance(value, datetime.datetime):
        require(isinstance(value, int), f"'{name}' must be a datetime, or milliseconds since 1970")
        return whole(name, value)
    require(value.utcoffset() is not None, f"'{name}' must have a time zone")
    return (value - EPOCH) // datetime.timedelta(milliseconds=1)


def time_of(name: str, value: Time) -> str:
    """A relative time is not allowed, because it would move between two attempts."""
    if isinstance(value, datetime.datetime):
        require(value.utcoffset() is not None, f"'{name}' must have a time zone")
        return value.isoformat(timespec="milliseconds")
    if isinstance(value, int):
        return str(whole(name, value))
    is_date = isinstance(value, (datetime.date, str)) and re.match(r"\d{4}-\d\d-\d\d", str(value))
    require(is_date, f"'{name}' must be a datetime, a date, a string like '2026-01-31', or milliseconds since 1970")
    return str(value)


def period_members(since: Time | None, until: Time | None) -> Members:
    times = {"since": since, "until": until}
    return {name: time_of(name, value) for name, value in times.items() if value is not None}


def time_members(since: Time | Unset, before: Time | Unset) -> Members:
    """The times of a delete. None is refused, because a missing end would delete more."""
    times = {"since": since, "before": before}
    return {name: time_of(name, value) for name, value in times.items() if not isinstance(value, Unset)}


def id_members(client_msg_no: str, from_uid: str | Unset, sent_before: Time | None) -> Members:
    """Names a message by the application's id. A sender of None is refused, because it must not mean any sender."""
    names = {"client_msg_no": client_msg_no} | ({} if isinstance(from_uid, Unset) else {"from_uid": from_uid})
    for name, value in names.items():
        require(isinstance(value, str), f"'{name}' must be a text")
    return given(names | {"sent_before": None if sent_before is None else time_of("sent_before", sent_before)})


def query_text(query: Mapping[str, object]) -> str:
    """httpx would write a space as '+', which a node refuses in a name."""

    def text_of(value: object) -> str:
        if isinstance(value, (list, tuple)):
            return ",".join(map(text_of, value))
        if isinstance(value, bool):
            return "true" if value else "false"
        return value if isinstance(value, str) else str(value)

    require(not re.search(r"[\ud800-\udfff]", text_of([*query, *query.values()])), HALF_CHARACTER)
    return "&".join(f"{quote(name, safe='')}={quote(text_of(value), safe='')}" for name, value in query.items())


def duration_of(value: Duration | None) -> str | None:
    require(not isinstance(value, bool), "a duration must be a timedelta, a number of seconds, or a string like '30d'")
    if isinstance(value, datetime.timedelta):
        value = value.total_seconds()
    if isinstance(value, (int, float)):
        return f"{value * 1000:.0f}ms"
    return value


def own_members(own_prefix: str | Unset, force_prefix: bool) -> Members:
    """The node checks that the prefix fits the user."""
    require(isinstance(force_prefix, bool), "'force_prefix' must be True or False")
    members: Members = {"force_prefix": True} if force_prefix else {}
    if not isinstance(own_prefix, Unset):
        members["own_channel_type"], members["own_prefix"] = split(own_prefix)
    return members


def selector_of(
    from_uid: Users | Unset,
    channel: str | Unset,
    prefix: str | Unset,
    since: Time | Unset,
    before: Time | Unset,
    everything: bool,
) -> Members:
    require(isinstance(everything, bool), "'all' must be True or False")
    selector: Members = {"all": True} if everything else {}
    if not isinstance(from_uid, Unset):
        require(from_uid and isinstance(from_uid, (str, Set)), "'from_uid' must be a user, or a set of users")
        if isinstance(from_uid, str):
            selector["from_uid"] = from_uid
        else:
            selector["from_uids"] = list(from_uid)
    if not isinstance(channel, Unset):
        require(isinstance(prefix, Unset), "give 'channel' or 'prefix', not both")
        selector |= channel_members(channel)
    if not isinstance(prefix, Unset):
        selector |= prefix_members(prefix)
    selector |= time_members(since, before)
    require(selector, "give 'from_uid', 'channel', 'prefix', 'since' or 'before', or all=True")
    return selector
