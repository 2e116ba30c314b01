# SPDX-License-Identifier: Apache-2.0
"""Shows that the comparison of contracts finds each kind of break, and allows additions."""
import copy

from tests.lib import check, equal

from .promises import broken_promises

MESSAGES = ("paths", "/v1/channels/{channel_type}/{channel_id}/messages")
SCHEMAS = ("components", "schemas")
GONE = object()
NEW_PARAMETER = {"name": "new", "in": "query", "schema": {"type": "string"}}
NEW_OBJECT = {"type": "object", "properties": {"part": {"type": "string"}}, "required": ["part"]}

# The place in the contract, its new value or a function of the old one, and the words of the complaint.
BREAKS = [
    (("paths", "/v1/blocks"), GONE, "GET /v1/blocks"),
    ((*MESSAGES, "get", "x-stability"), "unstable", "is named readMessages"),
    ((*MESSAGES, "get", "operationId"), "other", "is named readMessages"),
    ((*MESSAGES, "get", "parameters"), lambda old: old[:-1], "query pretty"),
    ((*MESSAGES, "get", "parameters"), lambda old: [*old, NEW_PARAMETER | {"required": True}], "newly required"),
    ((*MESSAGES, "post", "responses", "201"), GONE, "reply 201"),
    ((*MESSAGES, "post", "responses", "201", "headers", "ETag"), GONE, "header ETag"),
    ((*MESSAGES, "post", "requestBody", "content", "application/octet-stream"), GONE, "body application/octet-stream"),
    (("paths", "/v1/jobs/{job_id}:cancel", "post", "requestBody", "required"), True, "newly required"),
    (("components", "headers", "Node", "required"), False, "Lethe-Node is always present"),
    (("components", "parameters", "limit", "schema", "type"), "string", "query limit has type integer"),
    ((*SCHEMAS, "MessageMembers", "properties", "ttl"), GONE, ".ttl"),
    ((*SCHEMAS, "MessageMembers", "required"), lambda old: [*old, "from_uid"], "newly required"),
    ((*SCHEMAS, "RetentionRequest", "properties", "max_age", "type"), "string", ".max_age accepts null"),
    ((*SCHEMAS, "Message", "properties", "edited_at"), GONE, ".messages[].edited_at"),
    ((*SCHEMAS, "Message", "properties", "message_id", "type"), "integer", ".message_id has type string"),
    ((*SCHEMAS, "Message", "properties", "from_uid", "type"), ["string", "null"], ".from_uid is never null"),
    ((*SCHEMAS, "TailState", "required"), lambda old: old[1:], ".first_seq is always present"),
    ((*SCHEMAS, "Code", "enum"), lambda old: old[1:], ".code can be 'bad_request'"),
    ((*SCHEMAS, "Code", "x-enumDescriptions", "held"), "409: held", "error held has status 423"),
]
ALLOWED = [
    (("paths", "/v1/admin/compactions"), GONE),  # it is unstable
    ((*MESSAGES, "get", "summary"), "Other words."),
    ((*MESSAGES, "get", "parameters"), lambda old: [*old, NEW_PARAMETER]),
    ((*MESSAGES, "put"), {"operationId": "new", "parameters": [NEW_PARAMETER | {"required": True}], "responses": {}}),
    ((*SCHEMAS, "MessageMembers", "properties", "new"), NEW_OBJECT),
    ((*SCHEMAS, "EditRequest", "required"), []),
    ((*SCHEMAS, "Message", "required"), lambda old: [*old, "version"]),
    ((*SCHEMAS, "Code", "enum"), lambda old: [*old, "new"]),
]


def changed(contract, place, value):
    parent = variant = copy.deepcopy(contract)
    for key in place[:-1]:
        parent = parent[key]

    if value is GONE:
        del parent[place[-1]]
    elif callable(value):
        parent[place[-1]] = value(parent[place[-1]])
    else:
        parent[place[-1]] = value
    return variant


def comparison_finds_breaks(contract):
    # The examples must not depend on which operations are stable today.
    contract = copy.deepcopy(contract)
    for operation in (one for path in contract["paths"].values() for one in path.values() if "x-stability" in one):
        del operation["x-stability"]

    for place, value, words in BREAKS:
        found = broken_promises(contract, changed(contract, place, value))
        check(any(words in one for one in found), place, words, found[:5])


def comparison_allows_additions(contract):
    for place, value in ALLOWED:
        equal(broken_promises(contract, changed(contract, place, value)), [], place)
