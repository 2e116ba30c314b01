# SPDX-License-Identifier: Apache-2.0
"""Each client sends a channel's requests to its leader. The tests have a cluster whose leaders move only when told."""
import concurrent.futures
import contextlib
import itertools
import os
import re
import tempfile
import threading
import time
import urllib.parse
import zlib

from tests.lib import LETHED, PATIENCE, STEADY, TemporaryCluster, check, equal, run, wait_until

from .drivers import Handler, for_each, refusal, serving
from .suite import payloads

SLOTS = 4
PREFIX = "9/o"  # of the clients' token; it covers the channel that driver.py reads meanwhile
ROUTES = ["send", "read", "delete", "send_batch"]  # one for each slot, so that the metrics tell the slots apart
PROBE = "/readyz?exclude=replicas,draining"
LONG = 2 * PATIENCE  # a timeout that no call may wait for


@contextlib.contextmanager
def cluster(drivers, *flags):
    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        tokens = os.path.join(folder, "tokens")
        limited, operator = (
            run([LETHED, "token", "--file", tokens, "--name", name, "--roles", roles])[1].strip()
            for name, roles in (
                ("app", f"read@{PREFIX},write@{PREFIX},delete@{PREFIX}"),
                ("operator", "admin,metrics,read,write,delete"),
            )
        )
        own = [f"--cluster-slot-count={SLOTS}", *STEADY, f"--auth-tokens-file={tokens}"]
        nodes = TemporaryCluster(*flags, *own)
        nodes.client_token = limited
        for node in nodes.nodes:
            node.token = operator
        with nodes:
            yield nodes, drivers


def room_in(slot, call, purpose):
    """Its id is not ASCII, and has characters that a path escapes."""
    names = (f"{PREFIX}-{purpose}-{call.name}/\u00e9\U0001f600 %41(!)-{n}" for n in itertools.count())
    return next(name for name in names if zlib.crc32(name[2:].encode()) % SLOTS == slot)


def connect(nodes, call, addresses, home=1, is_direct=False, retry_for=PATIENCE):
    """A client chooses its home node by chance."""

    def is_at_home():
        call("connect", addresses, is_direct, token=nodes.client_token, timeout=LONG, retry_for=retry_for)
        return call("request", "GET", "/version")["node"] == home

    wait_until(is_at_home, PATIENCE, f"the home is node {home}", pause=0)


def served(nodes):
    """Returns {(node id, route): successful requests}, from the metrics."""
    pattern = r'^lethe_http_requests_total\{.*route="(\w+)",code="2xx"\} (\d+)$'
    return {
        (node.id, route): int(count)
        for node in nodes.nodes
        for route, count in re.findall(pattern, node.get("/metrics")[2].decode(), re.MULTILINE)
    }


def count_forwarded(nodes, call, leaders, rounds):
    """Uses the slots in turn. Returns how many requests came to another node than the leader, and how many in all."""
    rooms = [room_in(slot, call, "share") for slot in range(SLOTS)]
    leader_of = dict(zip(ROUTES, leaders))
    if call.name == "fork":  # the reads of its children
        leader_of["channel"] = leaders[zlib.crc32(b"other") % SLOTS]

    before = served(nodes)
    for _ in range(rounds):
        call("send", rooms[0], "a", from_uid="ann")
        call("history", rooms[1], limit=1)
        call("delete", rooms[2], 1)
        call.fill(rooms[3], 1)

    def counts():
        new = {key: count - before.get(key, 0) for key, count in served(nodes).items() if key[1] in leader_of}
        is_complete = all(sum(new.get((node.id, route), 0) for node in nodes.nodes) >= rounds for route in ROUTES)
        return is_complete and new

    new = wait_until(counts, PATIENCE, "the nodes have counted all requests")
    check(call.name != "fork" or any(count for (_, route), count in new.items() if route == "channel"), "no child")
    return sum(count for (node, route), count in new.items() if node != leader_of[route]), sum(new.values())


def test_few_requests_are_forwarded(nodes, drivers):
    def lead(leaders):
        for slot, node in enumerate(leaders):
            nodes.lead(slot, nodes.node(node))
        return leaders

    def share(call, leaders, max_rounds):
        forwarded = total = 0
        for _ in range(0, max_rounds, 30):
            counts = count_forwarded(nodes, call, leaders, 30)
            forwarded, total = forwarded + counts[0], total + counts[1]
            if forwarded < 0.05 * total:
                break
        check(forwarded < 0.05 * total, f"{call.name}: {forwarded} of {total} requests were forwarded")
        return f"{call.name} {forwarded}/{total}"

    leaders = lead([1, 2, 3, 2])
    for call in drivers:
        connect(nodes, call, nodes.servers())
        call.fill(room_in(2, call, "share"), 1)
        connect(nodes, call, nodes.servers(), is_direct=True)

    # On a busy machine, a new client makes more calls until the nodes have told their ids.
    first = [share(call, leaders, 300) for call in drivers]
    leaders = lead([2, 3, 1, 3])
    moved = [share(call, leaders, 30) for call in drivers]
    return f"new: {', '.join(first)}; all leaders moved: {', '.join(moved)}"


class Fronts:
    """A proxy before each node. `seen` has (node id, path, whether with a token) of each request.

    `spoil` gets the node id, the path and a function that forwards, and returns what a fault of `proxied` returns."""

    def __init__(self, stack, nodes):
        self.seen = []
        self.spoil = lambda _node, _path, forward: forward()
        self.addresses = [f"127.0.0.1:{stack.enter_context(serving(self.handler_of(one)))}" for one in nodes.nodes]

    def handler_of(self, node):
        fronts = self

        class Front(Handler):
            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None

                def forward():
                    reply = node.insist(self.command, self.path, body)
                    hints = {name.title(): value for name, value in reply.headers.items() if "lethe-" in name.lower()}
                    return reply.status, reply.body, {"Content-Type": reply.type, **hints}

                fronts.seen.append((node.id, self.path, "Authorization" in self.headers))
                if reply := fronts.spoil(node.id, self.path, forward):
                    self.reply(*reply)

            do_POST = do_GET

        return Front

    def visits(self, call, *arguments, **options):
        """Makes a call, and returns the nodes that its attempts came to."""
        before = len(self.seen)
        call(*arguments, **options)
        return [node for node, path, _ in self.seen[before:] if path != PROBE]

    def wait_direct(self, call, room, node):
        wait_until(lambda: self.visits(call, "channel", room) == [node], PATIENCE, f"a call goes to node {node}")

    def probes(self):
        return [node for node, path, _ in self.seen if path == PROBE]


def behind_fronts(test):
    """Runs test(nodes, call, fronts, room) for each client. Node 2 leads the room, and node 3 leads slot 1."""

    def run_with(nodes, call):
        with contextlib.ExitStack() as stack:
            test(nodes, call, Fronts(stack, nodes), room_in(0, call, test.__name__))

    def run_all(nodes, drivers):
        nodes.lead(0, nodes.node(2))
        nodes.lead(1, nodes.node(3))
        for_each(run_with, nodes, drivers)

    return run_all


@behind_fronts
def test_one_address_gets_no_other_request(nodes, call, fronts, room):
    connect(nodes, call, fronts.addresses[:1])
    for _ in range(5):
        call("channel", room)
    equal([node for node, _, _ in fronts.seen], [1] * 6)


@behind_fronts
def test_hostile_hints(nodes, call, fronts, room):
    stranger = fronts.addresses[2]
    values = ["", "0", "-1", "3", "2", "1e3", "4097", "2, 3", "\u00b2", "__proto__", "9" * 19, "9" * 5000]
    values += [stranger, f"http://{stranger}"]
    connect(nodes, call, fronts.addresses[:2], retry_for=0)

    for name, value in itertools.product(("Lethe-Leader", "Lethe-Slot-Count", "Lethe-Node"), values):

        def lie(_node, _path, forward, lies={name: value, "Location": f"http://{stranger}/"}):
            status, body, headers = forward()
            return status, body, headers | lies

        fronts.spoil = lie
        equal(len(fronts.visits(call, "channel", room)), 1, (name, value))

    fronts.spoil = lambda _node, _path, forward: forward()
    fronts.wait_direct(call, room, 2)
    equal([one for one in fronts.seen if one[0] == 3 or one[1:] == (PROBE, True)], [])


@behind_fronts
def test_ids_that_a_double_confuses_and_a_replaced_node(nodes, call, fronts, room):
    def rename(_node, _path, forward):
        status, body, headers = forward()
        return status, body, headers | {name: base + int(headers[name]) for name in names & headers.keys()}

    names, base = {"Lethe-Node", "Lethe-Leader"}, 0
    fronts.spoil = rename
    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)

    # The client still takes the third address for node 3, and no hint leads there.
    base = 2**62
    other = room_in(1, call, "replaced")
    equal(fronts.visits(call, "channel", other), [1])
    fronts.wait_direct(call, other, 3)


@behind_fronts
def test_a_leader_without_an_address_and_an_address_that_hangs(nodes, call, fronts, room):
    connect(nodes, call, fronts.addresses[::2])
    end = threading.Event()
    fronts.spoil = lambda node, _path, forward: forward() if node == 1 or end.wait(LONG) else None
    try:
        begun = time.monotonic()
        equal([fronts.visits(call, "channel", room) for _ in range(30)], [[1]] * 30)
        wait_until(fronts.probes, PATIENCE, "the other address is asked")
        equal(set(fronts.probes()), {3})
        check(len(fronts.probes()) <= 1 + time.monotonic() - begun, "more than one probe in a second")
    finally:
        end.set()


@behind_fronts
def test_a_slow_leader_is_not_given_up(nodes, call, fronts, room):
    def delay(node, path, forward):
        if node == 2 and path != PROBE:  # for more checks than a silent node gets
            wait_until(lambda: fronts.probes().count(2) >= checks + 7, PATIENCE, "the leader is checked")
        return forward()

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    checks = fronts.probes().count(2)
    fronts.spoil = delay
    equal(fronts.visits(call, "send", room, "a", from_uid="ann"), [2])


@behind_fronts
def test_a_leader_that_is_cut_off_is_given_up(nodes, call, fronts, room):
    """Such a node holds a request until its time is up, and is not ready."""

    def cut_off(node, path, forward):
        if node != 2:
            return forward()
        if path == PROBE:
            return 503, b"", {"Lethe-Node": 2}
        has_waited.append(not end.wait(PATIENCE))
        return None

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    end, has_waited = threading.Event(), []
    fronts.spoil = cut_off
    try:
        equal((fronts.visits(call, "send", room, "a", from_uid="ann"), has_waited), ([2, 1], []))
    finally:
        end.set()


@behind_fronts
def test_a_leader_that_refuses(nodes, call, fronts, room):
    def visits_with(code):
        fronts.spoil = lambda node, _path, forward: refusal(503, code)(forward) if node == 2 else forward()
        return fronts.visits(call, "send", room, "a", from_uid="ann")

    connect(nodes, call, fronts.addresses, retry_for=0)
    fronts.wait_direct(call, room, 2)
    path = f"/v1/channels/9/{urllib.parse.quote(room[2:], safe='')}/messages"
    equal(fronts.visits(call, "request", "POST", path, body={"payload": "a"}), [1], "a write that cannot be repeated")
    equal([visits_with("busy") for _ in range(2)], [[2, 1]] * 2)

    # A pause of the machine can outlast the time for which the node is avoided.
    wait_until(lambda: visits_with("unready") == [1], PATIENCE, "the node is avoided")
    fronts.spoil = lambda _node, _path, forward: forward()
    fronts.wait_direct(call, room, 2)


@behind_fronts
def test_a_retry_passes_over_a_silent_leader(nodes, call, fronts, room):
    def spoil(node, path, forward):
        if node == 1 and path != PROBE:
            return refusal(503, "no_leader")(forward)
        return None if node == 2 else forward()

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    fronts.spoil = spoil
    visits = fronts.visits(call, "channel", room)
    equal([node for node, _ in itertools.groupby(visits)], [2, 1, 3])  # a browser may repeat a request by itself


def wait_direct(nodes, call, room):
    """Waits until a send of the client comes to node 2."""

    def is_direct():
        call("send", room, "before", from_uid="ann")
        return served(nodes).get((2, "send"), 0) > before

    before = served(nodes).get((2, "send"), 0)
    wait_until(is_direct, PATIENCE, f"{call.name} sends to the leader")


def send_without_leader(nodes, drivers, purpose, stop, restart):
    """Node 2 leads, and is no client's home. Returns the seconds that a send takes after `stop`."""

    def send(call):
        call("send", room_in(0, call, purpose), "after", from_uid="ann")
        return time.monotonic() - begun

    nodes.lead(0, nodes.node(2))
    for call in drivers:
        connect(nodes, call, nodes.servers(), is_direct=True)
        wait_direct(nodes, call, room_in(0, call, purpose))

    stop()
    try:
        begun = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(len(drivers)) as pool:
            seconds = max(pool.map(send, drivers))
    finally:
        restart()
    nodes.node(2).wait_ready()

    check(seconds < LONG, "a call has waited for its timeout")
    for call in drivers:
        equal(payloads(call("history", room_in(0, call, purpose))).count("after"), 1, call.name)
    return f"a send took {seconds:.1f} s"


def test_a_killed_leader_and_the_return_to_it(nodes, drivers):
    note = send_without_leader(nodes, drivers, "killed", nodes.node(2).kill, nodes.node(2).start)
    nodes.lead(0, nodes.node(2))
    for call in drivers:
        wait_direct(nodes, call, room_in(0, call, "killed"))
    return note


def test_a_frozen_leader(nodes, drivers):
    return send_without_leader(nodes, drivers, "frozen", nodes.node(2).pause, nodes.node(2).resume)
