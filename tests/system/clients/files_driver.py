# SPDX-License-Identifier: Apache-2.0
"""For files.py: calls the Python client. One JSON line in, one out."""
import functools
import json
import sys
import types

import lethe.files
from lethe import Client, LetheError
from lethe.files import open_file, seal_file, sweep_files


def outcome(function, *arguments, **options):
    try:
        return function(*arguments, **options)
    except LetheError as error:
        return {"error": error.code} | ({"failed": [*error.problem["failures"]]} if "failures" in error.problem else {})


def seal(channel, content):
    file, sealed = seal_file(channel, bytes.fromhex(content))
    return {"file": file, "sealed": sealed.hex()}


@functools.cache
def client_of(server, token):
    return Client(server, token=token, retry_for=0)


def sweep(server, token, now, bucket, options):
    """bucket: see Bucket in files.py."""

    def remove(name):
        if name in bucket["locked"]:
            raise PermissionError("locked")
        del bucket["objects"][name]

    def put(name, data):
        if name in bucket["locked"]:
            raise OSError("the store is full")
        bucket["ledgers"][name] = data.decode()

    store = types.SimpleNamespace(
        objects=lambda: list(bucket["objects"].items()),
        remove=remove,
        get=lambda name: bucket["ledgers"][name].encode() if name in bucket["ledgers"] else None,
        put=put,
    )
    lethe.files.time = types.SimpleNamespace(time=lambda: now)
    return {"result": outcome(sweep_files, client_of(server, token), store, **options), "bucket": bucket}


CALLS = {"seal": seal, "open": lambda file, sealed: open_file(file, bytes.fromhex(sealed)).hex(), "sweep": sweep}
CALLS["channel_of"] = lethe.files.channel_of_object
for line in sys.stdin:
    print(json.dumps([outcome(CALLS[name], *arguments) for name, *arguments in json.loads(line)]), flush=True)
