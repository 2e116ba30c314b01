# SPDX-License-Identifier: Apache-2.0
"""Makes valid and mutated requests from the contract. It knows no operation, only values for some names."""
import base64
import collections
import copy
import json
import re
import shlex
import urllib.parse

from tests.lib import Failure
from tests.system.api.lib import crc32c

from .live_lib import mutate

JSON, NDJSON = "application/json", "application/x-ndjson"
# The contract gives each member one type, for the generators of clients. These words allow a number for a string.
QUOTES_ARE_OPTIONAL = "A number needs no quotes"
NUMBERS = [
    0,
    0,
    -1,
    1,
    255,
    256,
    4096,
    65535,
    65536,
    2**31 - 1,
    2**31,
    2**32,
    2**32 + 1,
    2**52,
    2**53 + 1,
    2**63 - 2,
    2**63 - 1,
    2**63,
    2**64 - 1,
    2**64,
    1.5,
    1e308,
]
# "\udcff" is sent as the byte 255, which is not UTF-8.
TEXTS = [
    " ",
    "0",
    "-1",
    "*",
    ".",
    "..",
    "/",
    ",",
    "%",
    "%s%n",
    "\0",
    "a\0b",
    "\r\nA: b",
    '"',
    "\\",
    "\udcff",
    "é€😀",
    "\ufeff",
    "=1+1",
    "<b>",
    "null",
    "0s",
    "-0s",
    "1ms",
    "106751991167d",
    "-106751991167d",
    "0-0",
    "1,1",
    "9-1",
    "0001-01-01T00:00:00Z",
    "1970-01-01T00:00:00Z",
    "9999-12-31T23:59:60Z",
    str(2**64 - 1),
    *("é" * count for count in (64, 128, 200)),
    *("x" * count for count in (63, 64, 128, 129, 255, 256, 257, 5000)),
]
OTHER_TYPES = [
    None,
    True,
    False,
    [],
    {},
    [[]],
    [None],
    [""],
    [0],
    {"": 0},
    0,
    "text",
    json.loads("[" * 200 + "]" * 200),
]
PAYLOADS = ["hello", "aGk=", "", {"a": [1, 2.5, None, "x"]}, 7, None, "é" * 300]
HEADERS = {
    "Accept": ["", "*/*", "text/*", "text/html", "a/b;q=x", "text/event-stream", "application/json;q=0"],
    "Content-Type": ["", "text/plain", JSON + "; charset=utf-16", NDJSON, "application/octet-stream"],
    "Content-Encoding": ["gzip", "identity"],
    "If-Match": ["", "*", '"0-0"'],
    "If-None-Match": ["", "*", "W/"],
    "Idempotency-Key": ["", '""', "k1"],
    "Origin": ["null", "http://example.org"],
    "Range": ["bytes=0-0"],
    "X-Request-Id": ["", "a" * 300, "id-1"],
    "traceparent": ["", f"00-{'1' * 32}-{'2' * 16}-01"],
    "Cookie": ["a=" + "b" * 30000],
    "Host": ["", "[::1]:1"],
    "Connection": ["close"],
}

Operation = collections.namedtuple("Operation", "name method path parameters bodies offers is_open")


def operations_of(contract):
    for path, methods in contract.document["paths"].items():
        for method, described in methods.items():
            replies = [contract.resolve(reply) for status, reply in described["responses"].items() if status[0] == "2"]
            yield Operation(
                described["operationId"],
                method.upper(),
                path,
                [contract.resolve(parameter) for parameter in described.get("parameters", [])],
                contract.resolve(described.get("requestBody", {})).get("content", {}),
                sorted({media for reply in replies for media in reply.get("content", {})}),
                described.get("security") == [],
            )


def encoded(text):
    return text.encode("utf-8", "surrogateescape")


def text_of(value):
    return value if isinstance(value, str) else json.dumps(value)


def quoted(value):
    return urllib.parse.quote(encoded(text_of(value)), safe="")


class Request:
    """values: {"path" | "query" | "header": {name: value}}. body: a JSON value, a list of them for NDJSON, or bytes."""

    def __init__(self, operation, caller, node):
        self.operation, self.method, self.caller, self.node = operation, operation.method, caller, node
        self.values = {"path": {}, "query": {}, "header": {"Host": "localhost"}}
        self.query_end = ""  # text after the parameters
        self.media = self.body = None
        self.is_chunked = False
        self.damaged = None  # bytes to send instead
        self.must_fail = None  # why the contract forbids this request, if that is known

    def copy(self):
        ret = copy.copy(self)
        ret.values, ret.body = copy.deepcopy((self.values, self.body))
        return ret

    def target(self):
        path = re.sub(r"\{(\w+)\}", lambda name: quoted(self.values["path"][name[1]]), self.operation.path)
        query = "&".join(f"{name}={quoted(value)}" for name, value in self.values["query"].items()) + self.query_end
        return f"{path}?{query}" if query else path

    def headers(self):
        ret = {} if self.media is None else {"Content-Type": self.media}
        if self.caller.token is not None:
            ret["Authorization"] = "Bearer " + self.caller.token
        for name, value in self.values["header"].items():
            ret[name] = re.sub(r"[\0-\x1f\x7f]", "?", text_of(value)).strip()
        return ret

    def content(self):
        if self.media is None or isinstance(self.body, bytes):
            return self.body or b""
        values = self.body if self.media == NDJSON and isinstance(self.body, list) else [self.body]
        return encoded("".join(json.dumps(value, ensure_ascii=False) + "\n" for value in values))

    def wire(self):
        if self.damaged is not None:
            return self.damaged
        headers, body = self.headers(), self.content()
        if self.is_chunked:
            headers["Transfer-Encoding"] = "chunked"
            body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (body[:7], body[7:]) if part) + b"0\r\n\r\n"
        elif self.media is not None:
            headers["Content-Length"] = len(body)
        lines = [f"{self.method} {self.target()} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        return encoded("\r\n".join(lines) + "\r\n\r\n") + body

    def command(self):
        """A command line that sends the request. A variable with the name of the caller has the token."""

        def printed(data):
            escaped = "".join(
                chr(byte) if 32 <= byte < 127 and byte not in b"\\%'" else f"\\{byte:03o}" for byte in data
            )
            return f"printf '{escaped}'"

        token, variable = self.caller.token, "$" + self.caller.name.upper()
        if self.damaged is not None:
            line = f"{printed(self.damaged)} | nc 127.0.0.1 $PORT_{self.node.id}"
        else:
            words = ["curl", "-i", "--path-as-is", *(["-I"] if self.method == "HEAD" else ["-X", self.method])]
            for name, value in self.headers().items():
                words += ["-H", f"{name}: {value}" if value else name + ";"]
            line = f"{shlex.join(words)} 127.0.0.1:$PORT_{self.node.id}{shlex.quote(self.target())}"
            if self.media is not None:
                line = f"{printed(self.content())} | {line} --data-binary @-"
        line = encoded(line).decode(errors="backslashreplace")
        line = re.sub(r"(.)\1{199,}", lambda run: f"{run[1]}...({len(run[0])} times)", line)
        return line if token is None else line.replace(token, f"'{variable}'").replace(variable + "''", variable)


class Generator:
    """values_for(name, caller) returns values that mean something in the cluster, or nothing. Other values come from
    the examples and limits of the contract."""

    def __init__(self, contract, values_for):
        self.contract, self.values_for = contract, values_for

    def flat(self, rng, schema):
        """The schema without references: one choice of oneOf, and all parts of allOf."""
        schema = self.contract.resolve(schema)
        if "oneOf" in schema:
            return self.flat(rng, rng.choice(schema["oneOf"]))
        if "allOf" not in schema:
            return schema
        parts = [self.flat(rng, part) for part in schema["allOf"]]
        return {
            "type": "object",
            "required": [name for part in parts for name in part.get("required", [])],
            "properties": {name: member for part in parts for name, member in part.get("properties", {}).items()},
        }

    # ---- valid requests ---------------------------------------------------------------------------
    def request(self, rng, operation, caller, node, share):
        """share: of the optional parameters and members, from 0 to 1."""
        ret = Request(operation, caller, node)
        for parameter in operation.parameters:
            if parameter.get("required") or is_chosen(rng, caller, parameter["name"], share):
                ret.values[parameter["in"]][parameter["name"]] = self.value(
                    rng, caller, parameter["name"], parameter["schema"], parameter.get("example"), share
                )
        put_in_order(ret.values["query"])
        if len(operation.offers) > 1:
            ret.values["header"]["Accept"] = rng.choice(operation.offers)
        if operation.bodies:
            ret.media = rng.choice(list(operation.bodies))
            ret.body = self.body(rng, caller, ret.media, operation.bodies[ret.media], max(share, 0.1))
        return ret

    def body(self, rng, caller, media, described, share):
        if "schema" not in described:
            return rng.randbytes(rng.choice([0, 1, 20, 3000]))
        if media == NDJSON:
            return [self.value(rng, caller, "", described["schema"], None, share) for _ in range(rng.randint(1, 4))]
        example = described.get("example") if rng.randrange(2) else None
        return self.value(rng, caller, "", described["schema"], example, share)

    def value(self, rng, caller, name, schema, example, share):
        """An object has the members of its example, because they are known to go together."""
        schema = self.flat(rng, schema)
        kind = schema.get("type")
        kind = kind[0] if isinstance(kind, list) else kind
        example = schema.get("example") if example is None else example
        if "enum" in schema:
            return rng.choice(schema["enum"])
        if kind == "object":
            given = example or {}
            return put_in_order(
                {
                    key: self.value(rng, caller, key, member, given.get(key), share)
                    for key, member in schema.get("properties", {}).items()
                    if key in given or key in schema.get("required", []) or is_chosen(rng, caller, key, share)
                }
            )
        if kind == "array":
            return [
                self.value(rng, caller, name.removesuffix("s"), schema["items"], None, share)
                for _ in range(rng.randint(1, 3))
            ]
        if kind == "boolean":
            return rng.randrange(3) > 0 or is_forced(caller, name)
        if kind is None:
            return rng.choice(PAYLOADS)
        known = [one for one in self.values_for(name, caller) if isinstance(one, str) == (kind == "string")]
        place = rng.random()  # drawn in any case: later choices must not depend on what the nodes have replied
        if known:
            return known[int(place * len(known))]
        if kind == "string":
            return "text" if example is None else example
        if example is not None and place < 0.3:
            return example
        least = schema.get("minimum", 1)
        return min(least + int(place**2 * 32), schema.get("maximum", 2**63 - 1))

    # ---- mutations --------------------------------------------------------------------------------
    def with_empty_values(self, rng, operation, caller, node):
        """Yields a request for each parameter and each member of the body, in which only that one is empty. A member
        that is a string is also sent as a number."""
        for parameter in operation.parameters:
            request = self.request(rng, operation, caller, node, 0)
            request.values[parameter["in"]][parameter["name"]] = ""
            request.must_fail = self.forbids(parameter["name"], "", parameter["schema"])
            yield request
        schema = self.flat(rng, operation.bodies.get(JSON, {}).get("schema", {}))
        for name, member in schema.get("properties", {}).items():
            for wrong in ("", 0, 60) if "string" in self.contract.resolve(member).get("type", []) else ("",):
                request = self.request(rng, operation, caller, node, 0)
                request.media = JSON
                request.body = self.value(rng, caller, "", schema, operation.bodies[JSON].get("example"), 0)
                request.body[name] = wrong
                request.must_fail = self.forbids(name, wrong, member)
                yield request

    def mutate(self, rng, request, may_damage):
        """Changes a valid request in up to three ways."""
        changes = [self.change_parameter] * 5 + [change_header, change_form]
        if request.media is not None and not isinstance(request.body, bytes):
            changes += [self.change_member] * 8
        reasons = [change(rng, request) for change in rng.choices(changes, k=rng.choice([1, 1, 1, 2, 3]))]
        if len(reasons) == 1:  # a second change can undo the first
            request.must_fail = reasons[0]
        if may_damage and rng.randrange(4) == 0:
            damage(rng, request)

    def forbids(self, name, value, schema):
        """Returns why the contract forbids a value, or None. An empty text needs `minLength: 0`: it is usually a
        variable that was not set, and must not mean "all" or "absent"."""
        schema = self.contract.resolve(schema)
        if value == "" and "type" in schema and schema.get("minLength") != 0:
            return f"'{name}' is empty"
        if type(value) is int and QUOTES_ARE_OPTIONAL in schema.get("description", ""):
            value = str(value)
        try:
            self.contract.fits_part(value, schema, f"'{name}':")
        except Failure as fault:
            return str(fault)
        return None

    def change_parameter(self, rng, request):
        in_path = [one for one in request.operation.parameters if one["in"] == "path"]
        parameter = rng.choice(in_path if in_path and rng.randrange(3) == 0 else request.operation.parameters)
        name, values = parameter["name"], request.values[parameter["in"]]
        schema = self.contract.resolve(parameter["schema"])
        if name not in values:
            values[name] = self.value(rng, request.caller, name, schema, parameter.get("example"), 0)
        values[name] = changed(rng, values[name], schema)
        text = text_of(values[name])
        if parameter["in"] == "query" and text == "" and schema["type"] != "boolean" and rng.randrange(2):
            del values[name]
            request.query_end += "&" + name  # without "="
        if parameter["in"] == "header":
            text = request.headers()[name]
        if schema["type"] == "boolean":
            return None if text in ("0", "1", "true", "false") else f"'{name}' is not a flag"
        is_number = schema["type"] == "integer" and re.fullmatch(r"-?[0-9]+", text)
        return self.forbids(name, int(text) if is_number else text, schema)

    def change_member(self, rng, request):
        """Changes, adds or removes a member or an item at any depth. Only a member of the body itself must make the
        request fail: a batch has a result for each item."""
        if not isinstance(request.body, (dict, list)):  # after another change
            return None
        described = request.operation.bodies[request.media]["schema"]
        schema = self.flat(rng, described) if request.media == JSON else {"items": described}
        owner = request.body
        while True:
            if isinstance(owner, list):
                if not owner:
                    return None
                key = rng.randrange(len(owner))
                member = self.flat(rng, schema.get("items", {}))
            else:
                key = rng.choice(list(schema.get("properties", {})) or ["unknown"])
                member = self.flat(rng, schema.get("properties", {}).get(key, {}))
                if key not in owner:
                    owner[key] = self.value(rng, request.caller, key, member, None, 0.2)
            if not isinstance(owner[key], (dict, list)) or "type" not in member or rng.randrange(4) == 0:
                break
            owner, schema = owner[key], member
        is_top = owner is request.body and request.media == JSON
        if rng.randrange(8) == 0:
            del owner[key]
            return f"'{key}' is missing" if is_top and key in schema.get("required", []) else None
        owner[key] = changed(rng, owner[key], member)
        is_plain = not isinstance(owner[key], (dict, list, type(None)))  # null can count as absent
        return self.forbids(key, owner[key], member) if is_top and is_plain else None


def is_chosen(rng, caller, name, share):
    return rng.random() < (0.75 if name in caller.usual else share) or is_forced(caller, name)


def is_forced(caller, name):
    return caller.is_careful and name == "dry_run"


def put_in_order(values):
    """Makes start_NAME at most end_NAME, and close to it."""
    for name, start in values.items():
        end_name = name.replace("start_", "end_")
        if name.startswith("start_") and end_name in values:
            values[end_name] = start + values[end_name] % 4
    return values


def changed(rng, value, schema):
    """Returns another value: empty, zero, at or beyond a limit, of another type, or nearly the same."""
    kind = rng.randrange(10)
    if kind < 2:
        return ""
    if kind == 2:
        return copy.deepcopy(rng.choice(OTHER_TYPES))
    if isinstance(value, list):
        most = min(schema.get("maxItems", 1000), 1024)
        return copy.deepcopy(value[:1]) * rng.choice([0, 2, 2, 50, most, most + 1])
    if not isinstance(value, str):
        limits = [schema[name] + step for name in ("minimum", "maximum") if name in schema for step in (-1, 0, 1)]
        return rng.choice(limits if limits and kind < 6 else NUMBERS)
    if kind == 3:
        return rng.choice(
            [
                re.sub(r"[0-9a-f](?=[0-9a-f]*\b)", "0", value),
                re.sub(r"[0-9]+", str(2**64 - 1), value),
                re.sub(r"[0-9]+", str(2**32), value),
            ]
        )
    if kind == 4:
        return rng.choice([value[:-1], value[: len(value) // 2], value + rng.choice(TEXTS)])
    if kind < 8 and re.fullmatch(r"[\w-]{20,}", value, re.ASCII) and len(value) % 4 != 1:
        return forged(rng, value)
    return rng.choice(TEXTS + ["x" * 20000, "x" * 40000] * (kind == 9))


def forged(rng, cursor):
    """Changes the contents of a cursor. If it ends with a checksum, the result has a valid one."""
    data = base64.urlsafe_b64decode(cursor + "=" * (-len(cursor) % 4))
    if crc32c(data[:-4]) == int.from_bytes(data[-4:], "little"):
        data = mutate(rng, data[:-4])
        data += crc32c(data).to_bytes(4, "little")
    else:
        data = mutate(rng, data)
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def change_header(rng, request):
    name = rng.choice(list(HEADERS))
    request.values["header"][name] = rng.choice(HEADERS[name])


def change_form(rng, request):
    kind = rng.randrange(5)
    if kind == 0:
        request.method = rng.choice(["HEAD", "HEAD", "OPTIONS", "PATCH"])
    elif kind == 1:
        request.query_end += rng.choice(["&", "&=", "&unknown=1", "&pretty&pretty", "&%", "&%00=%ff", "&a" * 30])
    elif kind == 2:
        request.is_chunked = True
    elif kind == 3:
        request.media, request.body = None, None
    else:
        request.media, request.body = request.media or JSON, mutate(rng, request.content())


def damage(rng, request):
    """Damages the bytes of the request. Sometimes they follow a sound copy on the same connection."""
    data = request.wire()
    request.must_fail = None
    request.damaged = (data if rng.randrange(4) == 0 else b"") + mutate(rng, data)
