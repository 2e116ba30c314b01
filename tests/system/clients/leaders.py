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

from tests.lib import LETHECTL, LETHED, PATIENCE, STEADY, TemporaryCluster, check, equal, run, seconds_until, wait_until

from .drivers import Handler, also_in_a_browser, for_each, refusal, serving
from .suite import payloads

SLOTS = 4
PREFIX = "9/o"  # of the clients' token; it covers the channel that driver.py reads meanwhile
ROUTES = ["send", "read", "delete", "send_batch"]  # one for each slot, so that the metrics tell the slots apart
SEARCH_AFTER = 16  # forwarded requests, after which a client asks its addresses which node they are
WATCH_AFTER = 0.85  # seconds, after which a call asks whether its node is frozen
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
        own = [f"--cluster-slot-count={SLOTS}", *STEADY, f"--auth-tokens-file={tokens}", "--http-max-body-bytes=1MiB"]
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


def one_of_each_language(drivers):
    return list({call.language: call for call in reversed(drivers)}.values())


def connect_and_search(nodes, call, rooms):
    """The leader of the last room must not be node 1, so that its requests are forwarded."""
    connect(nodes, call, nodes.servers(), is_direct=True)
    for room in rooms + rooms[-1:] * SEARCH_AFTER:
        call("channel", room)


def count_forwarded(nodes, drivers, leaders, rounds):
    """Uses the slots in turn. Returns how many requests came to another node than the leader, and how many in all."""

    def use_slots(_nodes, call):
        rooms = [room_in(slot, call, "share") for slot in range(SLOTS)]
        for _ in range(rounds):
            call("send", rooms[0], "a", from_uid="ann")
            call("history", rooms[1], limit=1)
            call("delete", rooms[2], 1)
            call.fill(rooms[3], 1)

    # Forked children read this channel, and so do the calls that are cancelled.
    leader_of = dict(zip(ROUTES, leaders), channel=leaders[zlib.crc32(b"other") % SLOTS])
    before = served(nodes)
    for_each(use_slots, nodes, drivers)

    def counts():
        new = {key: count - before.get(key, 0) for key, count in served(nodes).items() if key[1] in leader_of}
        totals = (sum(new.get((node.id, route), 0) for node in nodes.nodes) for route in ROUTES)
        return min(totals) >= rounds * len(drivers) and new

    new = wait_until(counts, PATIENCE, "the nodes have counted all requests")
    has_children = any(call.name == "fork" for call in drivers)
    check(not has_children or any(count for (_, route), count in new.items() if route == "channel"), "no child")
    return sum(count for (node, route), count in new.items() if node != leader_of[route]), sum(new.values())


@also_in_a_browser
def test_few_requests_are_forwarded(nodes, drivers):
    """The clients are counted together. One that ignored hints, or whose children did, would exceed the limit alone."""

    def lead(leaders):
        with concurrent.futures.ThreadPoolExecutor(SLOTS) as pool:
            list(pool.map(nodes.lead, range(SLOTS), map(nodes.node, leaders)))
        return leaders

    def prepare(_nodes, call):
        connect_and_search(nodes, call, [room_in(slot, call, "share") for slot in range(SLOTS)])
        call.fill(room_in(2, call, "share"), 1)

    def share(leaders, rounds, max_rounds):
        forwarded = total = 0
        for _ in range(0, max_rounds, rounds):
            counts = count_forwarded(nodes, drivers, leaders, rounds)
            forwarded, total = forwarded + counts[0], total + counts[1]
            if forwarded < 0.05 * total:
                break
        check(forwarded < 0.05 * total, f"{forwarded} of {total} requests were forwarded")
        return f"{forwarded}/{total}"

    leaders = lead([1, 2, 3, 2])
    for_each(prepare, nodes, drivers)

    # On a busy machine, a new client makes more calls until the nodes have told their ids.
    first = share(leaders, 5, 300)
    return f"after the search: {first}; all leaders moved: {share(lead([2, 3, 1, 3]), 30, 30)}"


class Fronts:
    """A proxy before each node. `seen` has (node id, method, whether with a token) of each request.

    `spoil` gets the node id, the method and a function that forwards, and returns what a fault of `proxied` returns."""

    def __init__(self, stack, nodes):
        self.seen = []
        self.current = threading.local()  # for `spoil`: the `target` of its request
        self.named_cluster = {}  # the header Lethe-Cluster of the last POST at each node
        self.spoil = lambda _node, _method, forward: forward()
        self.addresses = [f"127.0.0.1:{stack.enter_context(serving(self.handler_of(one)))}" for one in nodes.nodes]

    def handler_of(self, node):
        fronts = self

        class Front(Handler):
            def do_GET(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None

                def forward():
                    condition = {name: self.headers[name] for name in ["If-Match"] if name in self.headers}
                    reply = node.insist(self.command, self.path, body, condition)
                    hints = {name.title(): value for name, value in reply.headers.items() if "lethe-" in name.lower()}
                    hints |= {name: reply.headers[name] for name in ["ETag"] if name in reply.headers}
                    return reply.status, reply.body, {"Content-Type": reply.headers.get("content-type", ""), **hints}

                fronts.current.target = self.path
                fronts.seen.append((node.id, self.command, "Authorization" in self.headers))
                if self.command == "POST":
                    fronts.named_cluster[node.id] = self.headers.get("Lethe-Cluster")
                if reply := fronts.spoil(node.id, self.command, forward):
                    self.reply(*reply)

            def do_OPTIONS(self):
                if "Access-Control-Request-Method" in self.headers:
                    super().do_OPTIONS()
                else:
                    self.do_GET()

            do_POST = do_PUT = do_DELETE = do_GET

        return Front

    def visits(self, call, *arguments, **options):
        """Makes a call, and returns the nodes that its attempts came to."""
        before = len(self.seen)
        call(*arguments, **options)
        return [node for node, method, _ in self.seen[before:] if method != "OPTIONS"]

    def wait_direct(self, call, room, node):
        def is_direct():
            return self.visits(call, "channel", room) == [node]

        if not any(is_direct() for _ in range(SEARCH_AFTER + 1)):
            wait_until(is_direct, PATIENCE, f"a call goes to node {node}")

    def questions(self):
        return [node for node, method, _ in self.seen if method == "OPTIONS"]


def behind_fronts(test, choose=one_of_each_language):
    """Runs test(nodes, call, fronts, room) for the chosen clients. Node 2 leads the room, and node 3 leads slot 1."""

    def run_with(nodes, call):
        with contextlib.ExitStack() as stack:
            test(nodes, call, Fronts(stack, nodes), room_in(0, call, test.__name__))

    def run_all(nodes, drivers):
        nodes.lead(0, nodes.node(2))
        nodes.lead(1, nodes.node(3))
        for_each(run_with, nodes, choose(drivers))

    return run_all


def everywhere_behind_fronts(test):
    """For the rules that depend on how a place waits and aborts."""
    return also_in_a_browser(behind_fronts(test, list))


@behind_fronts
def test_no_question_with_one_address_or_few_requests(nodes, call, fronts, room):
    """A question to an address that drops all packets would also delay the end of a program in Node."""
    for addresses, count in ((fronts.addresses, SEARCH_AFTER), (fronts.addresses[:1], SEARCH_AFTER + 4)):

        def are_prompt():
            """A call that has to wait, as on a busy machine, asks questions too."""
            connect(nodes, call, addresses)
            fronts.seen.clear()
            return all(seconds_until(lambda: call("channel", room), 0, "a reply") < WATCH_AFTER for _ in range(count))

        wait_until(are_prompt, PATIENCE, "no call has to wait")
        equal(fronts.seen, [(1, "GET", True)] * count)


@behind_fronts
def test_hostile_hints(nodes, call, fronts, room):
    stranger = fronts.addresses[2]
    values = ["", "0", "-1", "3", "2", "1e3", "4097", "2, 3", "\u00b2", "__proto__", "9" * 19, "9" * 5000]
    values += [stranger, f"http://{stranger}"]
    connect(nodes, call, fronts.addresses[:2], retry_for=0)

    for name, value in itertools.product(("Lethe-Leader", "Lethe-Slot-Count", "Lethe-Node", "Lethe-Cluster"), values):

        def lie(_node, _method, forward, lies={name: value, "Location": f"http://{stranger}/"}):
            status, body, headers = forward()
            return status, body, headers | lies

        fronts.spoil = lie
        equal(len(fronts.visits(call, "channel", room)), 1, (name, value))

    fronts.spoil = lambda _node, _method, forward: forward()
    fronts.wait_direct(call, room, 2)
    equal([one for one in fronts.seen if one[0] == 3 or not one[2]], [], "at a stranger, or without the token")


@behind_fronts
def test_ids_that_a_double_confuses_and_a_replaced_node(nodes, call, fronts, room):
    def rename(_node, _method, forward):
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
def test_no_hint_leads_to_a_balancer(nodes, call, fronts, room):
    """Another node replies at the second address each time. Even if each is the leader, the next one will not be."""

    def balance(node, _method, forward):
        status, body, headers = forward()
        if node == 2:
            ids.append(ids[-1] + 1)
        return status, body, headers | {"Lethe-Node": ids[-1] if node == 2 else 1, "Lethe-Leader": ids[-1]}

    connect(nodes, call, fronts.addresses[:2])
    fronts.wait_direct(call, room, 2)
    ids, fronts.spoil = [2], balance
    wait_until(lambda: fronts.visits(call, "channel", room) == [1], PATIENCE, "the address is avoided")


@everywhere_behind_fronts
def test_no_hint_leads_into_another_cluster(nodes, call, fronts, room):
    """At first the leader's id is at two addresses, of which the first is a stranger's. Later both are."""

    def pose(node, method, forward):
        if node not in strangers:
            return forward()
        status, body, headers = answer(2, 2) if method == "OPTIONS" else refusal(503, "not_leader")(forward)
        return status, body, headers | {"Lethe-Cluster": "f" * 16}

    connect(nodes, call, fronts.addresses[::-1])
    fronts.seen.clear()
    strangers, fronts.spoil = {3}, pose
    fronts.wait_direct(call, room, 2)
    equal({method for node, method, _ in fronts.seen if node == 3} - {"OPTIONS"}, set(), "at the stranger")

    strangers.add(2)
    equal([fronts.visits(call, "send", room, "a", from_uid="ann") for _ in range(2)], [[2, 1], [1]])
    equal(fronts.named_cluster, {1: None, 2: nodes.node(1).insist("GET", "/v1/cluster").json["cluster_id"]})


@behind_fronts
def test_a_leader_without_an_address_and_an_address_that_hangs(nodes, call, fronts, room):
    connect(nodes, call, fronts.addresses[::2])
    end = threading.Event()
    fronts.spoil = lambda node, _method, forward: forward() if node == 1 or end.wait(LONG) else None
    try:
        begun = time.monotonic()
        equal([fronts.visits(call, "channel", room) for _ in range(30)], [[1]] * 30)
        wait_until(fronts.questions, PATIENCE, "the other address is asked")
        equal(set(fronts.questions()), {3})
        check(len(fronts.questions()) <= 1 + time.monotonic() - begun, "more than one question in a second")
    finally:
        end.set()


def answer(node, leader):
    return 204, b"", {"Lethe-Node": node, **({"Lethe-Leader": leader, "Lethe-Slot-Count": SLOTS} if leader else {})}


@everywhere_behind_fronts
def test_a_node_that_forwards_and_a_leader_behind_a_queue_are_not_given_up(nodes, call, fronts, room):
    """At first all nodes name node 3. Then the others name node 2, whose questions wait behind the request."""

    def rounds():
        return sum(node != 2 for node in fronts.questions())

    def delay(node, method, forward):
        if method == "OPTIONS" and rounds() <= 3:
            return answer(node, 3)
        if node == 2:
            wait_until(lambda: rounds() >= 8, PATIENCE, "the other nodes are asked")
        return forward()

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    wait_until(lambda: 3 in fronts.questions(), PATIENCE, "the search has ended")
    fronts.seen.clear()
    fronts.spoil = delay
    equal(fronts.visits(call, "send", room, "a", from_uid="ann"), [2])
    equal(set(fronts.questions()), {1, 2, 3})


@everywhere_behind_fronts
def test_a_leader_that_is_cut_off_is_given_up(nodes, call, fronts, room):
    """Such a node holds a request until its time is up. It names itself as the leader, or none."""

    def cut_off(node, method, forward):
        if method == "OPTIONS":
            return answer(node, own if node == 2 else 3)
        if node != 2:
            return forward()
        has_waited.append(not end.wait(PATIENCE))
        return None

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    own = 2 if call.name in ("fork", "node", "go") else None  # so Python and TypeScript meet both
    end, has_waited = threading.Event(), []
    fronts.spoil = cut_off
    try:
        equal((fronts.visits(call, "send", room, "a", from_uid="ann"), has_waited), ([2, 1], []))
    finally:
        end.set()


@behind_fronts
def test_only_writes_that_are_harmless_when_late_go_to_the_leader(nodes, call, fronts, room):
    """A leader that was given up can wake, and apply an old limit over a newer one."""
    connect(nodes, call, fronts.addresses)
    seq = call("send", room, "a", from_uid="ann")["message_seq"]
    fronts.wait_direct(call, room, 2)
    path = f"/v1/channels/9/{urllib.parse.quote(room[2:], safe='')}"

    equal(fronts.visits(call, "set_retention", room, max_messages=100), [1])
    equal(fronts.visits(call, "remove_retention", room), [1])
    equal(fronts.visits(call, "request", "PUT", f"{path}/retention", body={"max_messages": 100}), [1])
    equal(fronts.visits(call, "request", "POST", f"{path}/messages", body={"payload": "a"}), [1])

    equal(fronts.visits(call, "edit", room, seq, "d", expected_version=1), [2])
    equal(fronts.visits(call, "send", room, "e", from_uid="ann"), [2])
    equal(fronts.visits(call, "delete", room, seq), [2])


@behind_fronts
def test_a_leader_that_refuses(nodes, call, fronts, room):
    def visits_with(code):
        fronts.spoil = lambda node, _method, forward: refusal(503, code)(forward) if node == 2 else forward()
        return fronts.visits(call, "send", room, "a", from_uid="ann")

    connect(nodes, call, fronts.addresses, retry_for=0)
    fronts.wait_direct(call, room, 2)
    equal([visits_with("busy") for _ in range(2)], [[2, 1]] * 2)

    # A pause of the machine can outlast the time for which the node is avoided.
    wait_until(lambda: visits_with("unready") == [1], PATIENCE, "the node is avoided")


@also_in_a_browser
@behind_fronts
def test_a_retry_passes_over_a_silent_leader(nodes, call, fronts, room):
    def spoil(node, method, forward):
        if node == 1 and method != "OPTIONS":
            return refusal(503, "no_leader")(forward)
        return None if node == 2 else forward()

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    fronts.spoil = spoil
    visits = fronts.visits(call, "channel", room)
    equal([node for node, _ in itertools.groupby(visits)], [2, 1, 3])  # a browser may repeat a request by itself


def degrading(*degraded):
    def spoil(node, _method, forward):
        status, body, headers = forward()
        return status, body, headers | ({"Lethe-Degraded": "true"} if node in degraded else {})

    return spoil


@also_in_a_browser
@behind_fronts
def test_a_degraded_home_is_left(nodes, call, fronts, room):
    connect(nodes, call, fronts.addresses)
    fronts.spoil = degrading(1)
    equal([fronts.visits(call, "request", "GET", "/version") for _ in range(3)], [[1], [2], [2]])

    # If all are degraded, each call still needs one attempt.
    fronts.spoil = degrading(1, 2, 3)
    equal([len(fronts.visits(call, "send", room, "a", from_uid="ann")) for _ in range(5)], [1] * 5)


@behind_fronts
def test_a_degraded_leader_and_the_return_to_it(nodes, call, fronts, room):
    """Node 1 goes on naming node 2 as the leader. A pause of the machine can outlast the avoidance."""

    def is_avoided():
        return [fronts.visits(call, "channel", room) for _ in range(3)] == [[1]] * 3

    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    fronts.spoil = degrading(2)
    equal(fronts.visits(call, "channel", room), [2])
    wait_until(is_avoided, PATIENCE, "the node is avoided")
    fronts.spoil = degrading()
    fronts.wait_direct(call, room, 2)


@also_in_a_browser
def test_a_large_body_gets_its_refusal(nodes, drivers):
    """It is here because this cluster has tokens, and a lower limit than the clients know."""

    def refuse(_nodes, call):
        def error_with(token, size, **options):
            call.connect(nodes.servers(), is_direct=False, retry_for=0, token=token, **options)
            return call.error("send", room, "x" * size, from_uid="ann")

        room = room_in(0, call, "large")
        for options in call.transports():
            equal(error_with("wrong", 3 << 20, **options), ["Denied", "unauthorized"], options)
            equal(error_with(nodes.client_token, 1 << 20, **options), ["Invalid", "too_large"], options)
            equal(error_with(nodes.client_token, 100_000, **options), None, options)

    for_each(refuse, nodes, drivers)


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
    for_each(lambda _, call: connect_and_search(nodes, call, [room_in(0, call, purpose)]), nodes, drivers)
    for call in drivers:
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
    drivers = one_of_each_language(drivers)
    note = send_without_leader(nodes, drivers, "killed", nodes.node(2).kill, nodes.node(2).start)
    nodes.lead(0, nodes.node(2))
    for call in drivers:
        wait_direct(nodes, call, room_in(0, call, "killed"))
    return note


@also_in_a_browser
def test_a_frozen_leader(nodes, drivers):
    return send_without_leader(nodes, drivers, "frozen", nodes.node(2).pause, nodes.node(2).resume)


@also_in_a_browser
def test_a_frozen_home(nodes, drivers):
    """Node 1 does not lead the room. It is also the first server of lethectl, whose send cannot be repeated."""

    def send(_nodes, call):
        call("send", room_in(0, call, "home"), "after", from_uid="ann")
        equal(payloads(call("history", room_in(0, call, "home"))), ["after"])

    def ctl(*words):
        flags = ("--server", nodes.servers(), "--timeout", f"{LONG}s")
        return run([LETHECTL, *words, *flags], PATIENCE, LETHE_TOKEN=nodes.node(1).token)[1]

    for slot in range(SLOTS):
        nodes.lead(slot, nodes.node(2))
    for_each(lambda _, call: connect(nodes, call, nodes.servers(), is_direct=True), nodes, drivers)
    nodes.node(1).pause()
    try:
        seconds = seconds_until(lambda: not for_each(send, nodes, drivers), 0, "the sends end")
        ctl("send", "9/frozen", "once")
        with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
            ctl("backup", "--file", os.path.join(folder, "backup"))
    finally:
        nodes.node(1).resume()
    check(seconds < LONG, "a call has waited for its timeout")
    equal(ctl("get", "9/frozen").count("once"), 1)
    return f"a send and a read took {seconds:.1f} s"


def wait_served(call, room):
    """No single call lasts long enough to notice that a node hangs."""
    wait_until(lambda: call("is_served_within", room, 300), PATIENCE, "the node that hangs is left", pause=0)


@also_in_a_browser
def test_short_deadlines_leave_a_frozen_home(nodes, drivers):
    for slot in range(SLOTS):
        nodes.lead(slot, nodes.node(2))
    for_each(lambda _, call: connect(nodes, call, nodes.servers()), nodes, drivers)
    nodes.node(1).pause()
    try:
        for_each(lambda _, call: wait_served(call, room_in(0, call, "short")), nodes, drivers)
    finally:
        nodes.node(1).resume()


@behind_fronts
def test_short_deadlines_leave_a_leader_that_hangs(nodes, call, fronts, room):
    connect(nodes, call, fronts.addresses)
    fronts.wait_direct(call, room, 2)
    end = threading.Event()
    fronts.spoil = lambda node, _method, forward: None if node == 2 and end.wait(LONG) else forward()
    try:
        wait_served(call, room)
    finally:
        end.set()
