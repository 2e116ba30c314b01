# SPDX-License-Identifier: Apache-2.0
"""Compares the replies of all other tests with the contract, api/openapi.yaml."""
import json
import os

from tests.lib import ROOT, Failure, check, equal

from .contract import Contract, concrete
from .lib import Client


def contract_of(daemon):
    return Contract(Client(daemon, record=False).get("/openapi.json", expect=200).json)


def test_replies(daemon):
    contract, faults = contract_of(daemon), []
    for reply in Client.replies:
        try:
            contract.check_reply(reply)
        except (Failure, KeyError, ValueError) as fault:
            faults.append(f"{fault!r}: {reply!r}"[:600])
    check(len(Client.replies) > 300 or not faults, len(Client.replies))
    if faults:
        raise Failure("\n  ".join([f"{len(faults)} of {len(Client.replies)} replies"] + faults[:20]))


def test_every_route_was_tested(daemon):
    contract = contract_of(daemon)
    asked = set()
    for reply in Client.replies:
        name, operations = contract.find(reply.target)
        method = reply.method.lower()
        if name and method in operations and (reply.status < 400 or reply.status in (501, 409, 503)):
            asked.add((method, name))
    missing = [
        (method, name) for _, name, operations in contract.paths for method in operations if (method, name) not in asked
    ]
    # Transfers of leadership and full copies need a second node.
    missing = [row for row in missing if not any(word in row[1] for word in ("transfer-leader", "full-sync"))]
    check(not missing, "never answered well:", missing)


def test_examples_are_accepted(daemon):
    """The example of each request body is accepted."""
    contract, client = contract_of(daemon), Client(daemon)
    client.fill((7, "example"), 300)
    client.send((7, "example"), "old", client_msg_no="own")
    client.send((7, "open example"), "", state="open")
    for name, operations in contract.document["paths"].items():
        for method, operation in operations.items():
            content = operation.get("requestBody", {}).get("content", {})
            example = content.get("application/json", {}).get("example")
            if example is None or "transfer-leader" in name or "full-sync" in name or "admin/nodes" in name:
                continue
            channel_id = "open%20example" if name.endswith((":append", ":close")) else "example"
            target = concrete(name, channel_type=7, channel_id=channel_id, slot=7)
            target += "?client_msg_no=own" if name.endswith(":edit") else ""
            reply = client.ask(method.upper(), target, example)
            check(reply.status in (200, 201, 202), reply)


def test_the_reference_has_a_current_reply_of_each_route(daemon):
    """If this fails, run `make replies`."""
    contract = contract_of(daemon)
    with open(os.path.join(ROOT, "api", "replies.json"), encoding="utf-8") as file:
        replies = json.load(file)
    paths = contract.document["paths"]
    routes = {f"{method.upper()} {name}": one for name in paths for method, one in paths[name].items()}
    equal(sorted(replies), sorted(routes))

    for route, reply in replies.items():
        if isinstance(reply, str):
            continue
        is_refused, faults = "status" in routes[route].get("x-example", {}), []
        schemas = [
            content.get("schema", {"type": "object"})
            for status, response in routes[route]["responses"].items()
            for kind, content in contract.resolve(response).get("content", {}).items()
            if kind.endswith("json") and status.startswith("2") != is_refused
        ]
        for schema in schemas:
            try:
                contract.fits(reply, schema, route)
            except Failure as fault:
                faults.append(fault)
        check(len(faults) < len(schemas), route, *faults)


def test_parameters_and_schemas_have_different_names(daemon):
    """Generators make a type of each, with a name that ignores case and underscores."""
    components = contract_of(daemon).document["components"]
    schemas = {name.lower() for name in components["schemas"]}
    same = [name for name in components["parameters"] if name.replace("_", "").lower() in schemas]
    check(not same, "also the name of a schema:", same)
