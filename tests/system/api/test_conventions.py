# SPDX-License-Identifier: Apache-2.0
"""Checks api/openapi.yaml against the conventions in CONTRIBUTING.md."""
import re

from tests.lib import check, equal

from .test_contract import contract_of

OPTIONS = {"dry_run", "erase", "clamp", "reason", "operator"}
OTHER_NAMES = {"from_seq", "to_seq", "through_seq", "type", "prefix", "timeout", "redirect"}
# Every fixed part of a path. A verb belongs after a colon, and not in this list.
NOUNS = set(
    "v1 admin alarms block blocks certificate changes channels checks cluster compactions config consumers delete-log"
    " deletes holds jobs leaders livez local log messages metrics nodes openapi.json placement readyz retention slots"
    " snapshot upgrade users version".split()
)


def operations(contract):
    """Yields method, path and description of each operation, except WuKongIM's."""
    for path, methods in contract.document["paths"].items():
        yield from ((method, path, one) for method, one in methods.items() if "wukongim" not in one["tags"])


def query_of(contract, operation):
    parameters = map(contract.resolve, operation.get("parameters", []))
    return {one["name"]: one["schema"] for one in parameters if one["in"] == "query"}


def schemas(value, name=""):
    """Yields the name and the schema of each member, parameter, header and item below value."""
    if isinstance(value, list):
        for item in value:
            yield from schemas(item, name)
    elif isinstance(value, dict):
        for key, inner in value.items():
            if key == "properties":
                for member, schema in inner.items():
                    yield member, schema
                    yield from schemas(schema, member)
            elif key in ("schema", "items", "additionalProperties") and isinstance(inner, dict):
                yield value.get("name", name), inner
                yield from schemas(inner, name)
            elif key != "example":
                yield from schemas(inner, name)


def types_of(schema):
    types = schema.get("type", [])
    return ({types} if isinstance(types, str) else set(types)).union(*map(types_of, schema.get("oneOf", []))) - {"null"}


def test_paths(daemon):
    for _, path, _ in operations(contract_of(daemon)):
        check(re.fullmatch(r"[^:]+(:[a-z-]+)?", path), path)
        equal({part for part in path.split(":")[0].split("/")[1:] if part[0] != "{"} - NOUNS, set(), path)


def test_parameters(daemon):
    contract = contract_of(daemon)
    for method, path, operation in operations(contract):
        query, where = query_of(contract, operation), f"{method} {path}"
        equal(set(query) & OTHER_NAMES, set(), where)
        check("enum" not in query.get("wait", {}) and ("wait_for" not in query or "wait" in query), where)
        bodies = operation.get("requestBody", {}).get("content", {})
        members = set(contract.resolve(bodies.get("application/json", {}).get("schema", {})).get("properties", {}))
        equal(members & OTHER_NAMES, set(), where)
        if "application/octet-stream" in bodies:  # the query takes the place of the JSON
            equal(set(query) & OPTIONS, members & OPTIONS, where)
        elif set(bodies) == {"application/json"}:
            equal(set(query) & OPTIONS, set(), where)


def test_pages_are_json(daemon):
    contract = contract_of(daemon)
    for _, path, operation in operations(contract):
        offers = operation["responses"].get("200", {}).get("content", {})
        check("limit" not in query_of(contract, operation) or "application/x-ndjson" not in offers, path)


def test_types(daemon):
    found = list(schemas(contract_of(daemon).document))
    check(len(found) > 500, len(found))
    for name, schema in found:
        types = types_of(schema)
        check(re.fullmatch(r"[a-z0-9_]*|If-[A-Za-z-]+|[A-Z][A-Za-z]+(-[A-Za-z]+)+", name), name)
        check(len(types) <= 1, name, "has several types")
        check(types or name in ("payload", "") or {"$ref", "allOf", "oneOf"} & set(schema), name, "has no type")
        if "integer" in types and "enum" not in schema:
            check(schema.get("format") == "int64" or schema.get("maximum", 2**31) < 2**31, name, "lacks int64")
        check(schema.get("items", {}).get("type") != "array", name, "is a list of pairs")
        if name in ("ranges", "deleted", "damaged", "skipped") and "array" in types:
            equal(schema["items"], {"$ref": "#/components/schemas/SeqRange"}, name)
