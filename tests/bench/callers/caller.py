# SPDX-License-Identifier: Apache-2.0
"""The caller of tests/bench/clients.py for Python. Its ways are bare, Client and AsyncClient."""
import asyncio
import http.client
import json
import secrets
import sys

import lethe

SERVERS, WAY = sys.argv[1:]
TEXT = "text " * 20


class Bare:
    def __init__(self):
        self.connection = http.client.HTTPConnection(SERVERS.split(",")[0].removeprefix("http://"))

    def call(self, *request):
        self.connection.request(*request)
        return json.loads(self.connection.getresponse().read())

    async def page(self, channel):
        return len(self.call("GET", f"/v1/channels/{channel}/messages?limit=50")["messages"])

    async def send(self, channel):
        body = json.dumps({"payload": TEXT, "from_uid": "ann", "client_msg_no": secrets.token_hex(16)}).encode()
        headers = {"Content-Type": "application/json"}
        return "message_seq" in self.call("POST", f"/v1/channels/{channel}/messages", body, headers)


class Blocking:
    def __init__(self):
        self.client = lethe.Client(SERVERS)

    async def page(self, channel):
        return len(list(self.client.history(channel, limit=50)))

    async def send(self, channel):
        return "message_seq" in self.client.send(channel, TEXT, from_uid="ann")

    async def export(self, channel):
        return sum(1 for _ in self.client.export(channel=channel))


class Async:
    def __init__(self):
        self.client = lethe.AsyncClient(SERVERS)

    async def page(self, channel):
        return len([one async for one in self.client.history(channel, limit=50)])

    async def send(self, channel):
        return "message_seq" in await self.client.send(channel, TEXT, from_uid="ann")

    async def export(self, channel):
        count = 0
        async for _ in self.client.export(channel=channel):
            count += 1
        return count


async def main():
    caller = {"bare": Bare, "Client": Blocking, "AsyncClient": Async}[WAY]()
    for line in sys.stdin:
        kind, channel, calls = line.split()
        print(sum([await getattr(caller, kind)(channel) for _ in range(int(calls))]), flush=True)


asyncio.run(main())
