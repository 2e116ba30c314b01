# SPDX-License-Identifier: Apache-2.0
"""Compares replies with the contract, api/openapi.yaml as the daemon serves it: status, headers, content type, and
every JSON value in the body."""
import json
import re

from tests.lib import Failure, check, equal

# Headers that are not part of the contract: those of HTTP itself, and those for browsers and proxies.
GENERAL_HEADERS = {
    "connection",
    "content-length",
    "content-type",
    "date",
    "transfer-encoding",
    "vary",
    "cache-control",
    "access-control-allow-origin",
    "access-control-expose-headers",
    "content-security-policy",
    "referrer-policy",
    "x-content-type-options",
    "x-accel-buffering",
}

TYPES = {
    bool: {"boolean"},
    int: {"integer", "number"},
    float: {"number"},
    str: {"string"},
    list: {"array"},
    dict: {"object"},
    type(None): {"null"},
}
LIMITS = {
    "minimum": lambda value, limit: value >= limit,
    "maximum": lambda value, limit: value <= limit,
    "minLength": lambda value, limit: len(value) >= limit,
    "maxLength": lambda value, limit: len(value) <= limit,
    "minItems": lambda value, limit: len(value) >= limit,
    "maxItems": lambda value, limit: len(value) <= limit,
    "pattern": lambda value, pattern: re.search(pattern, value),
    "enum": lambda value, values: value in values,
}
OTHER_KEYWORDS = {
    "type",
    "allOf",
    "oneOf",
    "properties",
    "required",
    "additionalProperties",
    "items",
    "format",
    "description",
    "example",
    "default",
}


def concrete(path, **values):
    """Fills in the names of a path of the contract, by default with "1"."""
    return re.sub(r"\{(\w+)\}", lambda name: str(values.get(name[1], "1")), path)


class Contract:
    def __init__(self, document):
        self.document = document
        self.paths = []
        for name, operations in document["paths"].items():
            # As in the server, a value may be empty, except before a verb: /v1/jobs/:cancel is the job ":cancel".
            pattern = re.sub(r"\{\w+\}", "[^/]*", re.sub(r"\{\w+\}:", "[^/]+:", name)).replace(".", r"\.")
            self.paths.append((re.compile(pattern + "$"), name, operations))
        self.paths.sort(key=lambda row: (row[1].count("{"), "}:" not in row[1]))

    def resolve(self, value):
        while "$ref" in value:
            node = self.document
            for part in value["$ref"][2:].split("/"):
                node = node[part]
            value = node
        return value

    def find(self, target):
        """Returns the path of the contract that a request's target has, and its operations."""
        path = target.split("?")[0].replace("%3A", ":")
        for pattern, name, operations in self.paths:
            if pattern.match(path):
                return name, operations
        return None, None

    # ---- JSON Schema ------------------------------------------------------------------------------
    def members(self, schema):
        """Returns the names of all members that a schema describes, or None if any name is allowed."""
        schema = self.resolve(schema)
        parts = [self.members(part) for part in schema.get("allOf", []) + schema.get("oneOf", [])]
        if None in parts or (not parts and "properties" not in schema) or "additionalProperties" in schema:
            return None
        return set(schema.get("properties", {})).union(*parts)

    def fits(self, value, schema, where):
        """Fails unless value has the schema, and no member that the schema does not describe."""
        members = self.members(schema)
        if isinstance(value, dict) and members is not None:
            check(set(value) <= members, where, "not described:", sorted(set(value) - members))
        self.fits_part(value, schema, where)

    def fits_part(self, value, schema, where):
        if not schema:  # any value
            return
        schema = self.resolve(schema)
        types = schema.get("type", [])
        types = {types} if isinstance(types, str) else set(types)
        if types and not types & TYPES[type(value)]:
            raise Failure(f"{where} {value!r} is not {sorted(types)}")
        for keyword, limit in schema.items():
            if keyword not in LIMITS:
                check(keyword in OTHER_KEYWORDS or keyword.startswith("x-"), keyword, "is not checked by this test")
            elif (value is not None or keyword == "enum") and not LIMITS[keyword](value, limit):
                raise Failure(f"{where} {value!r} breaks {keyword}: {limit}")
        for part in schema.get("allOf", []):
            self.fits_part(value, part, where)
        if "oneOf" in schema:
            self.fits_one(value, schema["oneOf"], where)
        if isinstance(value, list):
            for i, item in enumerate(value):
                self.fits(item, schema.get("items", {}), f"{where}[{i}]")
        if isinstance(value, dict):
            missing = set(schema.get("required", [])) - set(value)
            check(not missing, where, "lacks", sorted(missing))
            for name, item in value.items():
                described = schema.get("properties", {}).get(name, schema.get("additionalProperties", {}))
                check(described is not False, where, "not described:", name)
                self.fits(item, {} if described is True else described, f"{where}.{name}")

    def fits_one(self, value, schemas, where):
        faults = []
        for schema in schemas:
            try:
                self.fits(value, schema, where)
            except Failure as fault:
                faults.append(str(fault))
        check(len(faults) == len(schemas) - 1, where, "must match one schema:", faults)

    # ---- replies ----------------------------------------------------------------------------------
    def response_of(self, reply, where):
        """Returns the description of the response to a request."""
        shared = self.document["components"]["responses"]
        _, operations = self.find(reply.target)
        method = "get" if reply.method == "HEAD" else reply.method.lower()
        if operations is None or method not in operations or "#" in reply.target:  # a fragment reaches no operation
            check(reply.status in (400, 404, 405, 431, 501), where, "the request is not described")
            return shared["Error"]
        responses = operations[method]["responses"]
        check(reply.status >= 400 or str(reply.status) in responses, where, "the status is not described")
        return self.resolve(responses.get(str(reply.status), responses["default"]))

    def check_reply(self, reply):
        where = f"{reply.method} {reply.target[:100]} -> {reply.status}"
        if reply.method == "OPTIONS" and reply.status == 204:  # described for all paths at once
            check("allow" in reply.headers, where, "lacks 'allow'")
            return
        if reply.status < 400 and re.match(r"/(ui(/[\w.]*)?)?(\?|$)", reply.target):  # the status page is not described
            return
        response = self.response_of(reply, where)
        self.check_headers(reply, response.get("headers", {}), where)
        content = response.get("content", {})
        if reply.type or content:
            check(reply.type in content, where, f"type '{reply.type}' is not described")
        if reply.method != "HEAD" and content:
            self.check_body(reply, content, where)

    def check_headers(self, reply, headers, where):
        equal(reply.headers.get("x-content-type-options"), "nosniff", f"{where}: X-Content-Type-Options")
        equal(reply.headers.get("cache-control"), "no-store", f"{where}: Cache-Control")
        described = {name.lower(): self.resolve(header) for name, header in headers.items()}
        unknown = set(reply.headers) - set(described) - GENERAL_HEADERS
        check(not unknown, where, "headers are not described:", sorted(unknown))
        for name, header in described.items():
            check(name in reply.headers or not header.get("required"), where, f"lacks the header '{name}'")
            if name in reply.headers:
                value = reply.headers[name]
                is_number = header["schema"]["type"] == "integer"
                self.fits(int(value) if is_number else value, header["schema"], f"{where}: {name}")

    def check_body(self, reply, content, where):
        if reply.type == "application/x-ndjson":
            values = reply.lines
        elif reply.type.endswith("json"):
            values = [reply.json]
        elif reply.type == "text/event-stream":  # has the events of the NDJSON form
            values = list(events(reply.body.decode()))
            for value in values:
                if value["event"] == "cursor":
                    equal(value.pop("id"), value["data"]["cursor"], where)
            content = {reply.type: content["application/x-ndjson"]}
        else:
            return
        for value in values:
            self.fits(value, content[reply.type].get("schema", {}), where)
        if reply.status >= 400:
            equal(reply.json["status"], reply.status, where)
        if reply.type == "application/problem+json":
            self.check_problem(reply, where)

    def check_problem(self, reply, where):
        problem = reply.json
        codes = self.document["components"]["schemas"]["Code"]["x-enumDescriptions"]
        equal(int(codes[problem["code"]].split(":")[0]), reply.status, f"{where}: the status of {problem['code']}")
        equal(problem["request_id"], reply.headers["x-request-id"], where)
        operation = (self.find(reply.target)[1] or {}).get(
            "get" if reply.method == "HEAD" else reply.method.lower(), {}
        )
        known = self.document["components"]["schemas"]["Code"]["x-common"] + operation.get("x-errors", [])
        is_described = reply.status < 500 and not reply.target.startswith("/ui/")
        check(not is_described or problem["code"] in known, where, f"x-errors lacks {problem['code']}")
        needed = {401: "www-authenticate", 405: "allow", 503: "retry-after"}.get(reply.status)
        check(needed is None or needed in reply.headers, where, f"lacks the header '{needed}'")


def events(text):
    """Yields each complete Server-Sent Event as an object."""
    for block in text.replace("\r\n", "\n").split("\n\n")[:-1]:
        fields = dict(line.split(": ", 1) for line in block.split("\n") if line and not line.startswith(":"))
        if "data" in fields:
            yield {**fields, "data": json.loads(fields["data"])}
