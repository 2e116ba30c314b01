# SPDX-License-Identifier: Apache-2.0
"""The names that a release promises to keep, and the comparison of a later version with them. See README.md."""
import json
import re

from tests.lib import Daemon

from .sample import read

EVERY_ITEM = "[]"


def served_contract():
    with Daemon() as daemon:
        return daemon.ask("GET", "/openapi.json", expect=200).json


def current_names():
    """Returns a line for each stable metric, each option, and each command and flag of lethectl. They are read from the
    reference, which `make reference` generates from the programs."""
    names = set()
    metrics = read("docs/reference/metrics.md")
    for name, kind, labels in re.findall(r"^\| `(\w+)` \| (\w+) \| (.*?) \| stable \|", metrics, re.M):
        names.add(f"metric {name} {kind}")
        names.update(f"metric {name} label {label}" for label in re.findall(r"\w+", labels))

    names.update(f"option {name}" for name in re.findall(r"^\| `([\w.]+)` \|", read("docs/reference/options.md"), re.M))

    command = "lethectl"
    for line in read("docs/reference/lethectl.md").splitlines():
        if line.startswith("### "):
            command = f"lethectl {line[4:]}"
            names.add(command)
        elif line.startswith(("| `-", "It takes [`-", "It also takes [`-")):
            names.update(f"{command} {flag}" for flag in re.findall(r"(?:`|, )(--?[a-z][a-z-]*)", line.split(" | ")[0]))
    return sorted(names)


class Surface:
    """What a client can rely on in the stable operations of a contract.

    offers: what must stay, such as a parameter, a status or the type of a member.
    demands: {a part of a request that is required: the part that contains it}"""

    def __init__(self, contract):
        self.contract, self.offers, self.demands = contract, set(), {}
        for path, methods in contract["paths"].items():
            for method, operation in methods.items():
                if operation.get("x-stability") != "unstable":
                    self.add_operation(f"{method.upper()} {path}", operation)

        for code, meaning in contract["components"]["schemas"]["Code"]["x-enumDescriptions"].items():
            self.offers.add(f"error {code} has status {meaning[:3]}")

    def resolve(self, value):
        while "$ref" in value:
            _, _, section, name = value["$ref"].split("/")
            value = self.contract["components"][section][name]
        return value

    def add_operation(self, where, operation):
        self.offers |= {where, f"{where} is named {operation['operationId']}"}

        for parameter in map(self.resolve, operation.get("parameters", [])):
            part = f"{where} {parameter['in']} {parameter['name']}"
            self.add_schema(part, parameter["schema"], is_request=True)
            if parameter.get("required"):
                self.demands[part] = where

        body = operation.get("requestBody", {})
        for media, content in body.get("content", {}).items():
            self.add_schema(f"{where} body {media} ", content.get("schema", {}), is_request=True)
        if body.get("required"):
            self.demands[f"{where} body"] = where

        for status, reply in operation["responses"].items():
            self.add_reply(f"{where} reply {status}", self.resolve(reply))

    def add_reply(self, where, reply):
        self.offers.add(where)
        for name, header in reply.get("headers", {}).items():
            header = self.resolve(header)
            self.add_schema(f"{where} header {name}", header["schema"], is_request=False)
            if header.get("required"):
                self.offers.add(f"{where} header {name} is always present")

        for media, content in reply.get("content", {}).items():
            self.add_schema(f"{where} {media} ", content.get("schema", {}), is_request=False)

    def add_schema(self, where, schema, is_request):
        schema = self.resolve(schema)
        self.offers.add(where)
        self.offers.update(f"{where} can be '{value}'" for value in schema.get("enum", []))
        self.add_type(where, schema, is_request)

        for name, member in schema.get("properties", {}).items():
            self.add_schema(f"{where}.{name}", member, is_request)
        for name in schema.get("required", []):
            if is_request:
                self.demands[f"{where}.{name}"] = where
            else:
                self.offers.add(f"{where}.{name} is always present")

        for key in ("items", "additionalProperties"):
            if isinstance(schema.get(key), dict):
                self.add_schema(where + EVERY_ITEM, schema[key], is_request)
        for part in schema.get("allOf", []):
            self.add_schema(where, part, is_request)
        for number, form in enumerate(schema.get("oneOf", []), 1):  # so a new form belongs at the end
            self.add_schema(f"{where}(form {number})", form, is_request)

    def add_type(self, where, schema, is_request):
        """A request may come to accept null, and a reply may cease to have it, but not the other way round."""
        types = schema.get("type", [])
        types = {types} if isinstance(types, str) else set(types)
        if types:
            self.offers.add(f"{where} has type {' or '.join(sorted(types - {'null'}))}")
        if is_request and "null" in types:
            self.offers.add(f"{where} accepts null")
        if types and not is_request and "null" not in types:
            self.offers.add(f"{where} is never null")


def broken_promises(released, current):
    """Compares two contracts. Returns a sentence for each change that can break a client of the released one."""
    old, new = Surface(released), Surface(current)
    lost = [f"no longer holds: {offer}" for offer in old.offers - new.offers]

    # A new operation or a new optional object may require what it likes: no old client sends it.
    added = new.demands.keys() - old.demands.keys()
    required = [f"newly required: {part}" for part in added if new.demands[part] in old.offers]
    return sorted(lost + required)


def write(folder):
    with open(f"{folder}/openapi.json", "w", encoding="utf-8") as file:
        file.write(json.dumps(served_contract(), indent=1) + "\n")
    with open(f"{folder}/names.txt", "w", encoding="utf-8") as file:
        file.writelines(name + "\n" for name in current_names())
