# SPDX-License-Identifier: Apache-2.0
"""Checks api/openapi.yaml against the conventions in src/http/README.md."""
import collections
import re

from tests.lib import check, equal

from .test_contract import contract_of

OPTIONS = {"dry_run", "erase", "clamp", "reason", "operator"}
OTHER_NAMES = {"from_seq", "to_seq", "through_seq", "type", "prefix", "timeout", "redirect"}
# Every fixed part of a path. A verb belongs after a colon, and not in this list.
NOUNS = set(
    "v1 admin alarms backup blocks certificate changes channels checks cluster compactions config consumers delete-log"
    " deletes erasures holds jobs leaders livez local log marks messages metrics nodes old-data openapi.json"
    " placement readyz retention slots upgrade version".split()
)
ANY_TYPE = ("payload", "", "stream_v2", "include_event_meta", "event_summary_mode")  # the last three are ignored
# The only names whose type depends on their object.
SEVERAL_TYPES = {
    "id": "the id of the object itself: nodes have numbers, and jobs, alarms and events have texts",
    "status": "the HTTP status, as RFC 9457 demands, but a word in the replies to health checks",
    "version": "a message has a number, and the software a text like 0.1.0",
}
# The integers that are no counts, apart from those that a suffix or prefix in NO_COUNT explains.
OTHER_INTEGERS = set(
    "channel_type feature_level from id keep last leader limit member newest node replaces revision served_by"
    " original_channel_type own_channel_type slot stamp status term to length offset".split()
    + ["red_dot", "setting"]  # the names of WuKongIM
)
NO_COUNT = r"(\w+_)?(at|bytes|days|floor|index|ms|number|seq|timestamp|version)|\w+_(before|after)|max_\w+"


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


def members_of(contract):
    """Returns {name: types} for the members of all requests and replies, except WuKongIM's."""
    document, found = contract.document, collections.defaultdict(set)

    def type_of(schema):
        schema = contract.resolve(schema)
        if "items" in schema:
            return f"list of {type_of(schema['items'])}"
        forms = {type_of(form) for form in schema.get("oneOf", []) + schema.get("allOf", [])}
        return " or ".join(sorted(forms or types_of(schema)))

    def visit(value):
        if isinstance(value, dict):
            for name, schema in value.get("properties", {}).items():
                found[name].add(type_of(schema))
            value = list(value.values())
        if isinstance(value, list):
            for inner in value:
                visit(inner)

    visit([operation for _, _, operation in operations(contract)])
    visit([schema for name, schema in document["components"]["schemas"].items() if not name.startswith("Wukong")])
    return found


def test_a_name_has_one_type(daemon):
    several = {name: types for name, types in members_of(contract_of(daemon)).items() if len(types) > 1}
    equal(sorted(several), sorted(SEVERAL_TYPES), several)


def test_counts_end_in_count(daemon):
    integers = {name for name, types in members_of(contract_of(daemon)).items() if "integer" in types}
    others = {name for name in integers if not re.fullmatch(rf"(\w+_)?count|{NO_COUNT}", name)}
    equal(sorted(others), sorted(OTHER_INTEGERS))


def test_unstable_operations_say_so(daemon):
    """Generated clients and pages show the description, and not the extension."""
    for _, path, operation in operations(contract_of(daemon)):
        says_so = "may change before version 1.0" in operation.get("description", "")
        equal(operation.get("x-stability"), "unstable" if says_so else None, path)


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
        offers = contract.resolve(operation["responses"].get("200", {})).get("content", {})
        check("limit" not in query_of(contract, operation) or "application/x-ndjson" not in offers, path)


def test_types(daemon):
    found = list(schemas(contract_of(daemon).document))
    check(len(found) > 500, len(found))
    for name, schema in found:
        types = types_of(schema)
        check(re.fullmatch(r"[a-z0-9_]*|If-[A-Za-z-]+|[A-Z][A-Za-z]+(-[A-Za-z]+)+", name), name)
        check(len(types) <= 1, name, "has several types")
        check(types or name in ANY_TYPE or {"$ref", "allOf", "oneOf"} & set(schema), name, "has no type")
        if "integer" in types and "enum" not in schema:
            check(schema.get("format") == "int64" or schema.get("maximum", 2**31) < 2**31, name, "lacks int64")
        check(schema.get("items", {}).get("type") != "array", name, "is a list of pairs")
        if name in ("ranges", "deleted", "damaged", "skipped") and "array" in types:
            equal(schema["items"], {"$ref": "#/components/schemas/SeqRange"}, name)
