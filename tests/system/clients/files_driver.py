# SPDX-License-Identifier: Apache-2.0
"""For files.py: runs the calls in a JSON file with the Python client, and prints their results."""
import json
import sys
import types

from lethe import Client, LetheError
from lethe.files import open_file, seal_file, sweep_files


def outcome(function, *arguments, **options):
    try:
        return function(*arguments, **options)
    except LetheError as error:
        return {"error": error.code}


def seal(channel, content):
    file, sealed = seal_file(channel, bytes.fromhex(content))
    return {"file": file, "sealed": sealed.hex()}


def sweep(server, objects, dry_run):
    removed = []
    store = types.SimpleNamespace(objects=objects.items, remove=removed.append)
    with Client(server, retry_for=0) as client:
        return {"result": outcome(sweep_files, client, store, dry_run=dry_run), "removed": removed}


CALLS = {"seal": seal, "open": lambda file, sealed: open_file(file, bytes.fromhex(sealed)).hex(), "sweep": sweep}
with open(sys.argv[1], encoding="utf-8") as source:
    print(json.dumps([outcome(CALLS[name], *arguments) for name, *arguments in json.load(source)]))
