# SPDX-License-Identifier: Apache-2.0
"""JSON and payloads. A value comes back as it was sent, or it is refused."""
import base64
import decimal
import json
import math
import re
from collections.abc import Mapping
from typing import Any, NoReturn

from .errors import Invalid, problem_of
from .shapes import Payload

Json = Any  # a decoded reply, or a part of one

MAX_DEPTH = 100  # above the limit of the server; it ends a cycle
MAX_DIGITS = 600  # int() and str() can refuse longer numbers
NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
DIGITS_AS_ZEROS = bytes.maketrans(b"123456789", b"0" * 9)
SURROGATE = re.compile("[\ud800-\udfff]")


class JsonNumber(str):
    """The text of a JSON number that neither int nor float can hold, such as 1e999. It is sent as a number."""

    def __new__(cls, text: str) -> "JsonNumber":
        if not NUMBER.fullmatch(text):
            refuse("a JsonNumber must be the text of a JSON number")
        return super().__new__(cls, text)


def refuse(detail: str) -> NoReturn:
    raise Invalid(problem_of("bad_json", detail))


def parse_int(text: str) -> int | JsonNumber:
    return int(text) if len(text) <= MAX_DIGITS else JsonNumber(text)


def parse_float(text: str) -> float | JsonNumber:
    number = float(text)
    try:
        is_exact = repr(number) == text or decimal.Decimal(repr(number)) == decimal.Decimal(text)
    except decimal.InvalidOperation:  # the exponent is too large
        is_exact = False
    return number if is_exact else JsonNumber(text)


ENCODER = json.JSONEncoder(ensure_ascii=False)
DECODER = json.JSONDecoder(parse_float=parse_float)
LONG_NUMBER_DECODER = json.JSONDecoder(parse_float=parse_float, parse_int=parse_int)  # calls Python for each integer


def from_json(text: str | bytes) -> Json:
    """Raises ValueError if the text is not JSON."""
    if isinstance(text, str):
        return LONG_NUMBER_DECODER.decode(text)
    may_have_long_number = b"0" * MAX_DIGITS in text.translate(DIGITS_AS_ZEROS)
    return (LONG_NUMBER_DECODER if may_have_long_number else DECODER).decode(text.decode())


def to_json(value: object, depth: int = 0) -> str:
    """Unlike json.dumps, it refuses all that would come back changed. Its errors do not quote the value."""
    if depth > MAX_DEPTH:
        refuse("a payload must not contain itself, or be nested this deeply")
    if isinstance(value, JsonNumber):
        return str(value)
    if isinstance(value, str) and not value.isascii() and SURROGATE.search(value):
        refuse("a text must not have half of a character (a lone surrogate), such as an emoji that was cut in two")
    if isinstance(value, float) and not math.isfinite(value):
        refuse("a number must be finite: JSON has no NaN and no infinity")
    if isinstance(value, int) and value.bit_length() > 2000:
        return str(decimal.Decimal(value))  # str(value) has a limit
    if value is None or isinstance(value, (str, int, float)):
        return ENCODER.encode(value)
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(to_json(item, depth + 1) for item in value) + "]"
    if not isinstance(value, Mapping):
        refuse(f"a payload must be str, bytes or a JSON value, and JSON has no {type(value).__name__}")
    if not all(isinstance(key, str) for key in value):
        refuse("the keys of a dict must be strings")
    members = (to_json(str.__str__(key)) + ":" + to_json(item, depth + 1) for key, item in value.items())
    return "{" + ",".join(members) + "}"


def has_json_number(value: object) -> bool:
    if isinstance(value, dict):
        return any(map(has_json_number, value.values()))
    if isinstance(value, list):
        return any(map(has_json_number, value))
    return isinstance(value, JsonNumber)


def payload_members(payload: Payload) -> dict[str, object]:
    """Returns the members of a request that carry the payload."""
    if isinstance(payload, (bytes, bytearray, memoryview)):
        return {"payload": base64.b64encode(bytes(payload)).decode(), "payload_encoding": "base64"}
    is_text = isinstance(payload, str) and not isinstance(payload, JsonNumber)
    return {"payload": payload, "payload_encoding": "utf8" if is_text else "json"}


def message_of(item: Json) -> Json:
    """Turns a message of a reply or of a copy into a Message."""
    message: Json = {"version": 1, **item}
    if message["payload_encoding"] == "base64":
        message["payload"] = base64.b64decode(message["payload"])
    elif "payload_json" in message:
        message["payload"] = from_json(message.pop("payload_json"))
    return message
