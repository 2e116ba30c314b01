# SPDX-License-Identifier: Apache-2.0
"""Nodes with the default options, each in a control group of 256 MiB, get the largest requests of many clients:
messages, and jobs, which go to every slot."""
import concurrent.futures
import contextlib
import json
import os
import socket
import time

from tests.lib import JSON, NO_REPLY, PATIENCE, check, elapse, wait_until
from tests.lib.cgroup import limit_memory

TITLE = "the largest requests get no node with 256 MiB killed"
CI_SECONDS = 0
SECONDS = 240
LIMIT = 256 << 20
CLIENTS = 64
SLOW = 5 * PATIENCE  # the jobs that run at one time write hundreds of MB
SUCCESS = (200, 201, 202)
ROOMS = [f"/v1/channels/2/room-{number}" for number in range(CLIENTS)]


def private_mib(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as file:
        return int(dict(line.split(":", 1) for line in file).get("RssAnon", "0").split()[0]) >> 10


def crowd(context, nodes, name, method, target_of, body=None, headers=None, clients_count=CLIENTS):
    """All clients repeat a request for a part of the test's time, and until one of them has succeeded. body can be a
    function that makes a new one each time."""
    end, done, peaks = time.monotonic() + context.seconds / 16, [], [0]

    def goes_on():
        return all(node.is_running() for node in nodes) and time.monotonic() < end + (0 if done else SLOW)

    def client(number):
        while goes_on():
            status, data = None, body() if callable(body) else body
            with contextlib.suppress(*NO_REPLY):
                status = nodes[number % len(nodes)].get(target_of(number), SLOW, method, data, headers)[0]
            check(status in (None, *SUCCESS, 503, 504), f"{name}: status {status}")
            if status in SUCCESS:
                done.append(number)
            else:
                elapse(context.random.uniform(0.1, 0.5))

    with concurrent.futures.ThreadPoolExecutor(clients_count) as pool:
        clients = [pool.submit(client, number) for number in range(clients_count)]
        while concurrent.futures.wait(clients, 0.05).not_done:
            peaks += [private_mib(node) for node in nodes if node.is_running()]
        for one in clients:
            one.result()
    for node in nodes:
        check(node.is_running(), f"{name}: node {node.id} ended with {node.process.returncode}")
    check(done, f"{name}: no request succeeded")
    context.note(f"{name}: {len(done)} done, {max(peaks)} MiB")


def start_limited(context, nodes):
    for node in nodes:
        group = limit_memory(context, f"{node.port}-{node.boot}", LIMIT)
        node.start(["sh", "-c", 'echo $$ > "$0" && exec "$@"', group + "/cgroup.procs"])
    for node in nodes:
        node.wait_ready(SLOW)


def limited_cluster(context, size, slots):
    settings = {"storage": {"memory_bytes": 0}, "http": {"request_timeout": "60s"}}
    cluster = context.cluster(size, slot_count=slots, settings=settings)
    start_limited(context, cluster.nodes)
    return cluster


def large_selector():
    """1,000 new users, whose names have nearly the 64 KiB that a selector allows."""
    prefix = os.urandom(30).hex()
    return json.dumps({"from_uids": [f"{prefix}{n:04}" for n in range(1000)]}).encode()


def large_jobs(context, size, slots):
    cluster = limited_cluster(context, size, slots)
    nodes, title = cluster.nodes, f"{size} x {slots} slots"
    for _ in range(30):  # fills the memtables
        messages = [
            {"channel_type": 2, "channel_id": f"room-{n}", "payload": os.urandom(500).hex()} for n in range(1000)
        ]
        nodes[0].insist("POST", "/v1/messages:batch", {"messages": messages}, expect=200)

    crowd(context, nodes, f"{title}, jobs", "POST", lambda _: "/v1/messages:delete", large_selector, JSON)
    crowd(context, nodes, "lists", "GET", lambda _: "/v1/jobs", clients_count=4 * CLIENTS)
    erasure = nodes[0].insist("POST", "/v1/messages:delete", {"from_uid": "ann"}, expect=202).json["id"]

    for node in nodes:
        node.kill()
    start_limited(context, nodes)
    crowd(context, nodes, "counts after a restart", "POST", lambda _: "/v1/messages:count", large_selector, JSON)

    def has_erased():
        """Cancels the large jobs, which would take minutes to search every slot for all their users."""
        check(all(node.is_running() for node in nodes), f"{title}: a node ended while its jobs ran")
        listed = nodes[0].ask("GET", "/v1/jobs?state=running", timeout=SLOW)
        for job in listed.json["jobs"] if listed.status == 200 else ():
            if job["kind"] == "delete_messages" and job["id"] != erasure:
                nodes[0].ask("POST", f"/v1/jobs/{job['id']}:cancel", timeout=SLOW)

        shown = nodes[0].ask("GET", f"/v1/jobs/{erasure}", timeout=SLOW)
        return shown.status == 200 and shown.json["state"] == "done"

    wait_until(has_erased, 2 * SLOW, "the erasure behind the large jobs is done", pause=1)
    cluster.close()


def large_messages(context):
    cluster = limited_cluster(context, 3, 64)
    nodes, text = cluster.nodes, os.urandom(500000).hex()
    place = {"channel_type": 2, "channel_id": "room-0"}

    def post(among, name, target_of, value):
        crowd(context, among, name, "POST", target_of, json.dumps(value).encode(), JSON)

    post(nodes, "sends", lambda n: ROOMS[n] + "/messages", {"payload": text})
    post(nodes, "batches", lambda n: ROOMS[n] + "/messages:batch", {"messages": [{"payload": text}] * 8})
    nodes[2].pause()  # the others keep entries for it, and then it gets all of them at once
    post(
        nodes[:2],
        "batches for all slots",
        lambda _: "/v1/messages:batch",
        {
            "messages": [
                {**place, "channel_id": f"room-{n % CLIENTS}", "payload": text[n * 900 :][:8000]} for n in range(1000)
            ]
        },
    )
    nodes[2].resume()
    nodes[0].insist("POST", ROOMS[0] + "/messages:batch", {"messages": [{"payload": text}] * 8})
    crowd(context, nodes[:1], "pages", "GET", lambda _: ROOMS[0] + "/messages?limit=1000")
    post(
        nodes[:1],
        "syncs",
        lambda _: "/v1/channels:sync",
        {"newest": 100, "channels": [{**place, "channel_id": f"room-{n}"} for n in range(1000)]},
    )
    with contextlib.ExitStack() as stack:
        for _ in range(4 * CLIENTS):  # exports that another address does not read
            unread = stack.enter_context(socket.create_connection(("127.0.0.1", nodes[0].port), SLOW, ("127.0.0.2", 0)))
            unread.sendall(f"GET {ROOMS[0]}/messages:export HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        crowd(context, nodes, "exports", "GET", lambda _: ROOMS[0] + "/messages:export?end_seq=4")
    wait_until(
        lambda: not all(node.is_running() for node in nodes) or not cluster.unsettled(),
        2 * PATIENCE,
        "the replicas are equal",
    )
    check(all(node.is_running() for node in nodes), "a node ended while it caught up")
    cluster.close()


def small_writes_behind_large_messages(context):
    """A write to a channel that is not in the cache reads its newest message, and so does a list of channels."""
    cluster = limited_cluster(context, 1, 64)
    node, text = cluster.nodes[0], os.urandom(500).hex() * 1000

    def send_to_each(names):
        messages = [{"channel_type": 2, "channel_id": name, "payload": ""} for name in names]
        node.insist("POST", "/v1/messages:batch", {"messages": messages}, expect=200)

    rooms = [f"large-{n}" for n in range(600)]
    for room in rooms:
        node.insist("POST", f"/v1/channels/2/{room}/messages", {"payload": text}, expect=201)
    for batch in range(60):  # evicts the rooms
        send_to_each(f"{batch}-{n:0200}" for n in range(1000))
    send_to_each(rooms[:400])

    # Large sends pile up tables, and each reader holds a block of each table.
    large = json.dumps({"payload": os.urandom(500000).hex()}).encode()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        lists = pool.submit(
            crowd, context, [node], "lists", "GET", lambda n: f"/v1/channels?channel_prefix=large-5{n % 10}"
        )
        crowd(context, [node], "sends beside them", "POST", lambda n: ROOMS[n] + "/messages", large, JSON)
        lists.result()
    cluster.close()


def run(context):
    small_writes_behind_large_messages(context)
    large_jobs(context, 1, 256)
    large_jobs(context, 3, 64)
    large_messages(context)
