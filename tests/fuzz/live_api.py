# SPDX-License-Identifier: Apache-2.0
"""Sends valid and mutated requests for every operation of api/openapi.yaml to three nodes.

    python3 -m tests.fuzz.live_api [--requests 1500] [--seed 1] [--verbose]

A long run consists of rounds. Each has a new cluster and the next seed, so it can be repeated alone. It has three
parts:

1. The tenant, whose token is limited to a prefix, and a caller without a token. Nothing outside the prefix may change.
2. The admin too. Afterwards all replicas must be equal.
3. After a restart with the next version, the admin also changes the nodes: adds, drains, removes and upgrades them.

Before that restart and at the end, every node must stop cleanly, without a leak.

README.md lists what else counts as a finding.
"""
import argparse
import collections
import random
import re
import sys
import time

from tests.lib import NO_REPLY, PATIENCE, Failure, Runner, check, equal, happens
from tests.system.api.contract import Contract

from .api_cluster import MARKED, NOBODY, Tenancy
from .api_requests import Generator, forged, operations_of
from .api_wire import Exchange, split_reply
from .live_lib import GROWTH_MAX_BYTES, rss_of

ROUND_REQUESTS = 20000
NEW_CHANNELS_AFTER = 100  # requests
TRIES = 600  # additional valid requests for an operation that has not succeeded
# An exchange that may never end gets this time. Then it stays open beside the next ones, and is judged later.
BRIEF_SECONDS, OPEN_MAX, STREAM_MAX_BYTES = 0.005, 200, 256 * 1024
MAY_WAIT = {"wait", "wait_for", "min_index", "position", "Last-Event-ID", "compactAllLogs"}  # parameters and operations
# Chance seldom supplies the message that these need.
NEEDS_MESSAGE = {"appendMessage", "closeMessage", "findMessage", "editMessageById", "beginAnswer"}
CHANGES_NODES = re.compile(r"(POST|DELETE) /v1/(admin/nodes|admin/placement|admin/upgrade|alarms)")  # only in part 3
# What libmicrohttpd answers by itself, with an HTML page: malformed HTTP, and a head that does not fit into its memory.
LIBRARY_STATUSES, HEAD_MAX_BYTES = {400, 413, 414, 431, 501, 505}, 22 * 1024
# 500 is a fault of the node. These mean: not supported, not available now, the outcome is unknown, the disk is full.
HONEST = {501, 503, 504, 507}


def has_head(exchange):
    return exchange.reply is not None


def has_ended(exchange):
    return exchange.is_complete() or exchange.is_closed or len(exchange.received) > STREAM_MAX_BYTES


def may_wait(request):
    """Whether the reply can take long, or never come."""
    names = {request.operation.name, *request.values["query"], *request.values["header"]}
    return request.damaged is not None or not MAY_WAIT.isdisjoint(names)


class Round:
    def __init__(self, cluster, seed):
        self.cluster, self.seed = cluster, seed
        self.contract = cluster.contract = Contract(cluster.node(1).ask("GET", "/openapi.json", expect=200).json)
        self.operations = list(operations_of(self.contract))
        self.generator = Generator(self.contract, cluster.values_for)
        self.links = {}  # {node: an idle connection}
        self.open = collections.deque()
        self.recent = collections.deque(maxlen=3)
        self.findings = {}  # one example of each kind
        self.unreached = {}  # {(operation, caller): {status: count}} of those that `insist` could not make succeed
        self.sent = 0
        self.statuses = collections.defaultdict(collections.Counter)  # {(operation, caller): {status: count}}

    # ---- judging ----------------------------------------------------------------------------------
    def judge(self, exchange):
        try:
            self.check_exchange(exchange)
        except (Failure, ValueError) as fault:  # ValueError: invalid JSON or UTF-8
            request = exchange.request
            kind = (request.operation.name, re.sub(r".* -> |[0-9]+|(?<=: )b?['\"].*", "", str(fault))[:60])
            self.findings.setdefault(
                kind,
                f"{request.operation.name}: {str(fault)[:500]}\n    {request.command()}\n"
                f"    received {exchange.received[:500]}",
            )

    def check_exchange(self, exchange):
        request, reply = exchange.request, exchange.reply
        is_as_described = request.damaged is None and request.method == request.operation.method
        if reply and is_as_described:
            self.statuses[request.operation.name, request.caller.name][status_of(reply)] += 1
        if request.caller.name != self.cluster.operator.name:
            leak = MARKED.search(exchange.received) or (reply and MARKED.search(reply.body))
            check(
                not leak,
                "the reply shows data from outside the prefix:",
                leak and leak.string[max(leak.start() - 80, 0) : leak.end() + 40],
            )
        is_malformed = request.damaged is not None or exchange.sent.find(b"\r\n\r\n") > HEAD_MAX_BYTES
        if reply is None:
            check(is_malformed or not exchange.is_closed, "the connection was closed without a reply")
            return
        if "x-request-id" not in reply.headers:
            check(is_malformed and reply.status in LIBRARY_STATUSES, "the reply has no X-Request-Id")
            return
        self.check_reply(reply, exchange.is_complete())
        if request.damaged is not None:
            later, _ = split_reply("GET", None, exchange.rest) if exchange.rest and reply.target else (None, None)
            check(later is None or later.status != 500, "internal error in the second reply")
            return
        # A stream reports a late error in this way, for example if a full copy replaces the replica that it reads.
        is_broken_off = exchange.is_closed and not exchange.is_complete()
        check(not is_broken_off or "content-length" not in reply.headers, "the reply was broken off")
        if is_as_described and status_of(reply) < 400:
            check(request.caller is not NOBODY or request.operation.is_open, "accepted without a token")
            check(request.must_fail is None, "accepted, although", request.must_fail)
            self.cluster.learn(request.caller, reply)

    def check_reply(self, reply, is_complete):
        check(reply.status < 500 or reply.status in HONEST, "internal error")
        if reply.target is None:  # the request line is damaged, so the operation is unknown
            return
        if not is_complete:
            if reply.type not in ("application/x-ndjson", "text/event-stream"):
                return
            reply.body = reply.body[: reply.body.rfind(b"\n") + 1]
        self.contract.check_reply(reply)
        has_contract = reply.target.startswith("/openapi.json")
        check(has_contract or b"urn:lethe:problem:internal" not in reply.body, "internal error in an item")

    # ---- sending ----------------------------------------------------------------------------------
    def send(self, request):
        """Returns the reply, if it is complete."""
        self.sent += 1
        self.recent.append(request)
        link = self.links.pop(request.node, None) if request.damaged is None else None
        exchange = Exchange(request, link)
        if may_wait(request):
            exchange.receive(BRIEF_SECONDS)
        else:
            exchange.receive(PATIENCE, has_head)
            check(exchange.reply or exchange.is_closed, f"no reply for {PATIENCE} s")
            is_stream = exchange.reply and "content-length" not in exchange.reply.headers
            exchange.receive(BRIEF_SECONDS if is_stream else PATIENCE)
        if exchange.is_closed and exchange.reply is None and request.damaged is None:
            happens(lambda: not request.node.is_running(), 0.02, 0.01)  # its sockets are closed before it has exited
        self.cluster.check_running()
        if not exchange.is_complete() and not exchange.is_closed:
            self.open.append(exchange)
            self.close_open(OPEN_MAX)
            return None
        self.judge(exchange)
        if exchange.can_be_reused():
            self.links[request.node] = exchange.link
        else:
            exchange.link.close()
        return exchange.reply

    def close_open(self, kept=0):
        while len(self.open) > kept:
            exchange = self.open.popleft()
            exchange.receive(0)
            exchange.link.close()
            self.judge(exchange)

    def close_those(self, is_ready):
        """Reads what has arrived for the open exchanges, and judges those that are ready."""
        for exchange in self.open:
            exchange.receive(0)
        self.open = collections.deque(sorted(self.open, key=is_ready, reverse=True))
        self.close_open(sum(not is_ready(exchange) for exchange in self.open))

    def close_links(self):
        while self.links:
            self.links.popitem()[1].close()

    def step(self, rng, operation, caller, may_mutate):
        """Sends a request. If the reply has a cursor, also asks for the next page."""
        request = self.generator.request(
            rng, operation, caller, rng.choice(self.cluster.nodes[:3]), share=rng.choice([0, 0.1, 0.2, 0.4])
        )
        # most jobs end within milliseconds
        if operation.name == "cancelJob" and caller is not NOBODY and rng.randrange(2):
            request.values["path"]["job_id"] = self.cluster.start_job(caller)
        if operation.name in NEEDS_MESSAGE and not caller.aims_outside and rng.randrange(3) == 0:
            self.cluster.aim_at_new_message(request, f"new-{self.sent}")
        is_mutated = may_mutate and rng.randrange(5) < 3
        # Damage to an address could make the nodes connect to another machine.
        may_damage = caller is not self.cluster.operator or not changes_nodes(operation)
        if is_mutated and (may_damage or rng.randrange(2)):
            self.generator.mutate(rng, request, may_damage)
        reply = self.send(request)
        cursor = reply and not is_mutated and re.search(rb'"next_cursor": ?"([\w-]+)"', reply.body)
        if cursor and not MARKED.search(cursor[1]):
            request = request.copy()
            request.values["query"]["cursor"] = cursor[1].decode()
            if rng.randrange(2):
                request.values["query"]["cursor"] = forged(rng, cursor[1].decode())
            self.send(request)

    def run_part(self, name, count, callers, operations, refill):
        """Each step has its own random numbers, so a reply that differs in another run changes only that step."""
        for number in range(count):
            rng = random.Random(f"{self.seed} {name} {number}")
            caller = rng.choice(callers)
            operation = rng.choice(operations)
            if self.is_always_forbidden(operation, caller):
                operation = rng.choice(operations)
            self.step(rng, operation, caller, True)
            if number % NEW_CHANNELS_AFTER == NEW_CHANNELS_AFTER - 1:
                self.close_those(has_ended)  # also reads the others: a node disconnects a client that does not
                if refill:
                    refill()

    def send_each(self, operations, caller):
        """Sends some valid requests for each operation that has more than a parameter such as `pretty`."""
        for operation in operations:
            if len(operation.parameters) > 1 or operation.bodies:
                for number in range(8):
                    self.step(random.Random(f"{self.seed} {operation.name} {number}"), operation, caller, False)

    def send_empty_values(self, operations, caller):
        for operation in operations:
            rng = random.Random(f"{self.seed} {operation.name}")
            if not self.is_always_forbidden(operation, caller):
                for request in self.generator.with_empty_values(
                    rng, operation, caller, rng.choice(self.cluster.nodes[:3])
                ):
                    self.send(request)

    def is_always_forbidden(self, operation, caller):
        return caller.name == self.cluster.tenant.name and operation.path.startswith("/v1/admin/")

    def has_succeeded(self, operation, caller):
        return any(status < 300 for status in self.statuses[operation.name, caller.name])

    def insist(self, operations, caller, refill):
        """Sends valid requests until each of the operations has succeeded. They take turns, because one may need what
        another one creates."""
        for number in range(TRIES):
            self.close_those(has_head)
            missing = [operation for operation in operations if not self.has_succeeded(operation, caller)]
            if not missing:
                return
            rng = random.Random(f"{self.seed} {caller.name} {number}")
            if refill and number % 10 == 0:
                refill()
            for operation in missing + [rng.choice(operations)]:
                self.step(rng, operation, caller, False)
                if self.open and not self.has_succeeded(operation, caller):
                    self.open[-1].receive(0.05, has_head)
        for operation in operations:
            if not self.has_succeeded(operation, caller):
                self.unreached[operation.name, caller.name] = dict(self.statuses[operation.name, caller.name])

    # ---- the parts of a round ---------------------------------------------------------------------
    def run_tenant(self, count):
        cluster = self.cluster
        before = cluster.outside()
        self.send_empty_values(self.operations, cluster.tenant)
        self.insist([one for one in self.operations if is_for_tenants(one)], cluster.tenant, cluster.fill_inside)
        intruder = cluster.tenant._replace(aims_outside=True)
        self.send_each([one for one in self.operations if not self.is_always_forbidden(one, intruder)], intruder)
        self.run_part(
            "tenant", count, [cluster.tenant] * 7 + [intruder] * 2 + [NOBODY], self.operations, cluster.fill_inside
        )
        cluster.wait_for_jobs()
        for what, state in cluster.outside().items():
            equal(state, before[what], f"the tenant has changed {what}")

    def run_all(self, count):
        cluster = self.cluster
        operations = [one for one in self.operations if not changes_nodes(one)]
        cluster.fill_outside()  # while streams of the tenant are open
        self.insist(operations, cluster.operator, cluster.fill_and_erase)
        self.send_empty_values(operations, cluster.operator)
        self.run_part(
            "all",
            count,
            [cluster.operator] * 14 + [cluster.tenant] * 5 + [NOBODY],
            operations,
            lambda: cluster.fill_inside() + cluster.fill_outside(count=4),
        )
        self.close_open()
        cluster.check_replicas()

    def run_nodes(self, count):
        cluster = self.cluster
        operations = [one for one in self.operations if changes_nodes(one)]
        self.close_links()
        cluster.upgrade()
        # One change makes others impossible, so each operation first has to succeed as a dry run.
        planner = cluster.operator._replace(is_careful=True)
        self.insist([one for one in operations if one.name != "undrainNode"], planner, None)
        self.send_empty_values(operations, planner)
        cluster.add_and_drain_spare()
        self.insist([one for one in operations if one.name == "undrainNode"], planner, None)
        self.run_part("nodes", count, [cluster.operator], operations * 10 + self.operations, None)
        self.close_open()

    def run(self, count):
        cluster = self.cluster
        try:
            cluster.prepare()
            first_rss = [rss_of(node.process) for node in cluster.nodes]
            self.run_tenant(count * 45 // 100)
            self.run_all(count * 52 // 100)
            for node, first in zip(cluster.nodes, first_rss):
                grown = rss_of(node.process) - first
                check(grown < GROWTH_MAX_BYTES, f"the memory of node {node.id} grew by {grown >> 20} MiB")
            self.run_nodes(count * 3 // 100)
            cluster.stop_cleanly()
        except (Failure, *NO_REPLY) as fault:
            commands = "\n    ".join(request.command() for request in self.recent)
            self.findings["end"] = f"{fault}\n  the last of {self.sent} requests:\n    {commands}"
        finally:
            self.close_open()
            self.close_links()


def is_for_tenants(operation):
    """Whether the operation names channels, a delete or a job. It must then succeed for the tenant too."""
    names = re.search(r"'(channel_type|delete_id|job_id)'", str((operation.parameters, operation.bodies)))
    return names is not None and not operation.path.startswith("/v1/admin/")


def changes_nodes(operation):
    return CHANGES_NODES.match(f"{operation.method} {operation.path}") is not None


def status_of(reply):
    """An EventSource gets 200 and an empty stream instead of 503."""
    is_refused = reply.type == "text/event-stream" and "content-length" in reply.headers
    return 503 if is_refused else reply.status


def run_round(seed, count, is_verbose, rounds):
    with Tenancy() as cluster:
        one, begun = Round(cluster, seed), time.monotonic()
        one.run(count)
    rounds.append(one)
    if is_verbose:
        for (operation, caller), statuses in sorted(one.statuses.items()):
            print(f"     {operation:24} {caller:7}", *(f"{status}:{n}" for status, n in sorted(statuses.items())))
    check(
        not one.findings, "\n".join([*one.findings.values(), f"to repeat: make fuzz-api SEED={seed} REQUESTS={count}"])
    )
    accepted = sum(n for statuses in one.statuses.values() for status, n in statuses.items() if status < 400)
    return (
        f"{one.sent} requests for {len(one.operations)} operations, {accepted} accepted, "
        f"{one.sent / (time.monotonic() - begun):.0f} per second"
    )


def check_reach(rounds):
    """Checks the fuzzer itself. Its requests are random, so an operation may be unlucky in a round, but not in all."""
    check(rounds, "no round has run")
    lines = [
        f"{operation} never succeeded for the {caller}: {statuses}"
        for (operation, caller), statuses in rounds[0].unreached.items()
        if all((operation, caller) in one.unreached for one in rounds)
    ]
    check(not lines, "\n".join(lines))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--requests", type=int, default=1500, help="at least this many")
    parser.add_argument("--seed", type=int, default=1, help="of the first round")
    parser.add_argument("--verbose", action="store_true", help="count the statuses of each operation")
    args, runner, rounds = parser.parse_args(), Runner(), []
    for seed, done in enumerate(range(0, args.requests, ROUND_REQUESTS), args.seed):
        count = min(args.requests - done, ROUND_REQUESTS)
        runner.run(f"api, seed {seed}", run_round, seed, count, args.verbose, rounds)
    runner.run("each operation has succeeded", check_reach, rounds)
    print(f"{sum(one.sent for one in rounds)} requests")
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
