# SPDX-License-Identifier: Apache-2.0
"""Calls the Python client for run.py: one JSON line in, one out. The argument is `plain` or `asyncio`."""
import asyncio
import inspect
import json
import sys

import lethe

cache, rows, loop = {}, {}, asyncio.new_event_loop()


class Store:
    saved = None
    def cursor(self): return self.saved
    def commit(self, cursor): self.saved = cursor
    def clear(self): rows.clear()
    def put(self, one): rows[one["channel"], one["message_seq"]] = one
    def drop(self, channel, start, end): self.remove(lambda m: m["channel"] == channel and start <= m["message_seq"] <= end)
    def forget(self, slot, start, end): self.remove(lambda m: m["slot"] == slot and start <= m["channel_number"] <= end)

    def remove(self, is_gone):
        for key in [key for key, one in rows.items() if is_gone(one)]:
            del rows[key]


async def settle(result, count):
    if inspect.isgenerator(result):
        return [item for _, item in zip(range(count), result)]
    if inspect.isasyncgen(result):
        items = []
        while len(items) < count and (item := await anext(result, None)):
            items.append(item)
        await result.aclose()
        return items
    return await result if inspect.isawaitable(result) else result


objects = {"$cache": cache, "$store": Store(), "$bytes": b"\0\xff"}
for line in sys.stdin:
    name, arguments, options, take = json.loads(line)
    try:
        if name == "connect":
            client, called = (lethe.Client if sys.argv[1] == "plain" else lethe.AsyncClient)(*arguments, **options), None
        elif name == "names":
            called = dir(client) + [one for one in lethe.__all__ if hasattr(lethe, one)]
        else:
            method = lethe.mark_read if name == "mark_read" else getattr(client, name)
            called = method(*(objects.get(str(one), one) for one in arguments), **options)
        reply = {"result": loop.run_until_complete(settle(called, take))}
    except lethe.LetheError as error:
        reply = {"error": [type(error).__name__, error.code], "text": repr(error), "retry_key": getattr(error, "retry_key", None)}
    print(json.dumps({**reply, "cache": cache, "rows": list(rows.values())}, default=list), flush=True)
