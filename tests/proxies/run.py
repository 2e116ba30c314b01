# SPDX-License-Identifier: Apache-2.0
"""Tests the configurations in docs/guides/proxy.md. The arguments name proxies (default: nginx and haproxy).

Starts three nodes, and each proxy with the configuration from the page; only addresses, ports and temporary folders
are replaced. Clients send, read, tail and sync through the proxy while each node is killed in turn. A proxy that is not
installed is skipped.
"""
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import sys
import tempfile
import threading
import time

from ..cluster.lib import (NO_REPLY, ROOT, STEADY, Failure, Runner, TemporaryCluster, ask, background, check, free_port,
                           retry)

HOST = "lethe.example.org"
SENDERS, TRIES = 4, 600
COMMANDS = {"nginx": ["nginx", "-e", "stderr", "-g", "daemon off;", "-c"], "haproxy": ["haproxy", "-db", "-f"]}


def configuration(name, cluster, port, folder):
    """Returns the configuration from the page, for the nodes of this test."""
    with open(os.path.join(ROOT, "docs", "guides", "proxy.md"), encoding="utf-8") as page:
        found = re.search(rf"^```{name}\n(.*?)^```", page.read(), re.M | re.S)
    check(found, f"docs/guides/proxy.md has no configuration for {name}")
    text = found[1]
    for node in cluster.nodes:
        check(f"10.0.0.{node.id}:5001" in text, f"node {node.id} is missing")
        text = text.replace(f"10.0.0.{node.id}:5001", node.address)
    text, count = re.subn(r"(listen |bind :)80\b", rf"\g<1>{port}", text)
    check(count == 1, "no port to replace")
    temporary = "".join(f"    {kind}_temp_path {folder};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return text.replace("http {\n", f"pid {folder}/pid;\nhttp {{\n" + temporary)


class Proxy:
    """Runs until the stack ends."""

    def __init__(self, name, cluster, stack):
        self.name, self.port, self.requests, self.repeated = name, free_port(), 0, 0
        self.path = f"/v1/channels/2/{name}"  # of the channel of the load
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="lethe-proxy-"))
        os.chmod(folder, 0o777)  # the workers of nginx have another user
        conf, log = pathlib.Path(folder, "conf"), pathlib.Path(folder, "log")
        conf.write_text(configuration(name, cluster, self.port, folder))
        process = stack.enter_context(background([*COMMANDS[name], conf], log))

        def is_ready():
            check(process.poll() is None, f"{name} exited with {process.returncode}: {log.read_text()[-2000:]}")
            return self.ask("GET", "/livez").status == 200
        retry(is_ready, 60, f"{name} forwards requests")

    def ask(self, method, path, body=None, headers=None, port=None):
        return ask(port or self.port, method, path, body, headers, timeout=90)

    def repeat(self, *request, **options):
        """Repeats a request until it succeeds, as the API guide says. Returns the reply."""
        for _ in range(TRIES):
            self.requests += 1
            with contextlib.suppress(*NO_REPLY):
                reply = self.ask(*request, **options)
                if reply.status in (200, 201):
                    return reply.json
                check(reply.status in (502, 503, 504), reply)
            self.repeated += 1
            time.sleep(0.1)
        raise Failure(f"{request[:2]} failed {TRIES} times")


class Tail:
    """Follows a channel in a thread, and continues after a disconnect. Notes the time of each message."""

    def __init__(self, port, path, seq=0):
        self.port, self.path, self.seen, self.is_ended = port, path, [], False
        self.headers, self.seq, self.connects = {"Accept": "application/x-ndjson"}, seq, 0
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.is_ended:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
            try:
                connection.request("GET", f"{self.path}/messages:tail?after_seq={self.seq}", headers=self.headers)
                reply = connection.getresponse()
                self.connects += reply.status == 200
                while reply.status == 200 and not self.is_ended:
                    line = reply.readline()
                    if not line.endswith(b"\n"):
                        break
                    self.take(json.loads(line))
            except NO_REPLY:
                pass
            finally:
                connection.close()
            time.sleep(0.1)

    def take(self, event):
        self.headers["Last-Event-ID"] = event["id"]
        if event["event"] == "message":
            self.seen.append((event["data"]["message_seq"], time.monotonic()))

    def seqs(self):
        return [seq for seq, _ in self.seen]


class Load:
    """Clients that send with a client_msg_no until each message is acknowledged, and one that polls."""

    def __init__(self, proxy):
        self.proxy, self.is_ended, self.acked, self.polled, self.faults = proxy, False, {}, [], []
        self.last_seq = None  # set when all senders have ended
        self.senders = [self.start(self.send, number) for number in range(SENDERS)]
        self.poller = self.start(self.poll)

    def start(self, *call):
        thread = threading.Thread(target=self.guard, args=call, daemon=True)
        thread.start()
        return thread

    def guard(self, run, *args):
        try:
            run(*args)
        except Exception as fault:  # pylint: disable=broad-except
            self.faults.append(repr(fault))

    def send(self, sender):
        number = 0
        while not self.is_ended:
            name, number = f"{sender}-{number}", number + 1
            body = {"payload": name, "client_msg_no": name}
            self.acked[name] = self.proxy.repeat("POST", f"{self.proxy.path}/messages", body)["message_seq"]

    def poll(self):
        kind, name = self.proxy.path.split("/")[-2:]
        known = {"channel_type": int(kind), "channel_id": name}
        while self.last_seq is None or max(self.polled, default=0) < self.last_seq:
            for change in self.proxy.repeat("POST", "/v1/channels:sync?wait=5s", {"channels": [known]})["channels"]:
                if change["status"] != 503:
                    self.polled += [message["message_seq"] for message in change["messages"]]
                    known["position"] = change["position"]

    def finish(self):
        """Every send and read succeeds after some tries."""
        self.is_ended = True
        for thread in self.senders:
            thread.join(60)
        self.last_seq = max(self.acked.values())
        self.poller.join(60)
        check(not self.faults, f"{self.faults}")
        check(not any(thread.is_alive() for thread in [*self.senders, self.poller]), "a client does not end")


def check_requests(proxy):
    """Ids with slashes, the host name and the largest body pass."""
    path = "/v1/channels/2/a%2Fb%20c"
    proxy.repeat("POST", f"{path}/messages", {"payload": "hi"})
    check(proxy.repeat("GET", path)["channel_id"] == "a/b c", "the id has changed on its way")
    statuses = [proxy.ask("GET", path, headers={"Host": name}).status for name in (HOST, "other." + HOST)]
    check(statuses == [200, 403], f"statuses with a known and an unknown host name: {statuses}")
    payload, size = "x" * 1000000, 8 * 1024 * 1024
    text = "".join(json.dumps({"payload": payload}) + "\n" for _ in range(8))
    batch = text + " " * (size - len(text) - 1) + "\n"
    reply = proxy.repeat("POST", f"{path}/messages:batch", batch, {"Content-Type": "application/x-ndjson",
                                                                   "Accept": "application/json"})
    check(reply["ok"] == 8, f"body of 8 MiB: {reply}")


def check_tail(proxy, cluster):
    """Each event of a tail arrives alone, about as early as from the node itself."""
    path = f"{proxy.path}-tail"
    proxy.repeat("POST", f"{path}/messages", {"payload": "hi", "client_msg_no": "0"})
    tails = [Tail(port, path, 1) for port in (cluster.node(1).port, proxy.port)]
    retry(lambda: all(tail.connects for tail in tails), 60, "both tails are open")
    for count in range(1, 10):
        proxy.repeat("POST", f"{path}/messages", {"payload": "hi", "client_msg_no": str(count)},
                     port=cluster.node(1).port)
        retry(lambda: all(len(tail.seen) == count for tail in tails), 14, "the event arrives")
    for tail in tails:
        tail.is_ended = True
    # A proxy that holds events back does so for 40 or 200 ms each time. A busy machine delays only some of them.
    late = sorted(proxied - direct for (_, direct), (_, proxied) in zip(*(tail.seen for tail in tails)))
    check(late[1] < 0.03, f"through the proxy, events are later by {[round(one * 1000) for one in late]} ms")


def check_stored(load, tail):
    """Everything that was acknowledged is stored once, and every reader has seen it."""
    proxy, stored, cursor = load.proxy, [], 0
    while len(stored) == cursor:
        page = proxy.repeat("GET", f"{proxy.path}/messages?after_seq={cursor}&limit=1000")["messages"]
        stored += [(message["client_msg_no"], message["message_seq"]) for message in page]
        cursor += 1000
    check(sorted(load.acked.items()) == sorted(stored), f"{len(load.acked)} acknowledged, {len(stored)} stored")
    check(load.polled == [seq for _, seq in stored], "syncs missed messages")
    retry(lambda: len(tail.seen) >= len(stored), 60, "the tail has all messages")
    tail.is_ended = True
    check([seq for seq, _ in tail.seen] == load.polled, "the tail missed messages")
    check(tail.connects > 1, "the tail was never interrupted")
    return f"{len(stored)} messages, {proxy.repeated} of {proxy.requests} requests repeated"


def kill_each(cluster, loads):
    """Kills each node in turn while clients work, and starts it again."""
    for node in cluster.nodes:
        node.kill()
        counts = [len(load.acked) + 30 for load in loads]
        retry(lambda: all(
            load.faults or len(load.acked) > count for load, count in zip(loads, counts)), 60, "clients continue")
        node.start().wait_ready(path="/readyz")  # as the proxy asks


def check_all_answered(proxy):
    """When all nodes are back, no request fails."""
    def are_answered():
        replies = [proxy.ask("GET", "/livez") for _ in range(30)]
        failed = [reply for reply in replies if reply.status != 200]
        check(not failed, f"{len(failed)} of 30 requests fail: {failed[:1]}")
        return True
    retry(are_answered, 60, "the health checks of the proxy have found the nodes")


def test(runner, names):
    def run(proxy, step, *arguments):
        runner.run(f"{proxy.name}: {step.__doc__}", step, *arguments)

    with TemporaryCluster(*STEADY, "--http-cors-origins", f"http://{HOST}") as cluster, contextlib.ExitStack() as stack:
        proxies = [Proxy(name, cluster, stack) for name in names]
        for proxy in proxies:
            run(proxy, check_requests, proxy)
            run(proxy, check_tail, proxy, cluster)
        loads = [Load(proxy) for proxy in proxies]
        tails = [Tail(proxy.port, proxy.path) for proxy in proxies]
        kill_each(cluster, loads)
        for load, tail in zip(loads, tails):
            run(load.proxy, check_all_answered, load.proxy)
            run(load.proxy, load.finish)
            run(load.proxy, check_stored, load, tail)


def main():
    os.environ["PATH"] += ":/usr/sbin:/sbin"  # not in the path of ordinary users
    runner, installed = Runner(), []
    for name in sys.argv[1:] or COMMANDS:
        if shutil.which(name):
            installed.append(name)
        else:
            runner.skip(name, "not installed: see scripts/install-deps")
    if installed:
        test(runner, installed)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
