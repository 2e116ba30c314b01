# SPDX-License-Identifier: Apache-2.0
"""Tests docs/guides/proxy.md. The arguments select tests by a part of their name.

Starts three nodes with TLS and tokens, as docs/guides/install.md does, and HAProxy with the files that the commands of
the page create; only addresses, folders and the user are replaced. The nodes announce addresses at which nothing
listens, so the tools can reach them only through the proxy. Without HAProxy, the tests are skipped.
"""
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import sys
import tempfile
import threading
import time

from tests.lib import (
    BIN,
    LETHECTL,
    LETHED,
    NO_REPLY,
    ROOT,
    Cluster,
    Failure,
    MissingTool,
    Runner,
    ask,
    background,
    check,
    elapse,
    equal,
    free_port,
    retry,
    run,
    tests_in,
)
from tests.system.guides.run import faults_by_section, read_page, run_script

from . import commands

SENDERS, TRIES = 4, 600
MAKE_CERTS = os.path.join(ROOT, "scripts", "make-certs")


def guide(name):
    return pathlib.Path(ROOT, "docs", "guides", name).read_text(encoding="utf-8")


def install(folder):
    """Returns the cluster, which is not started yet. Its files are in the folder, as in ~/orders."""
    certs = folder / "certs"
    run([MAKE_CERTS, certs, "orders", *(f"{node}=db{node}.example.org,127.0.0.1" for node in (1, 2, 3))])
    token = run(
        [LETHED, "token", "--file", certs / "tokens", "--name", "ops", "--roles", "read,write,delete,admin,metrics"]
    )[1].strip()
    (folder / "lethe.env").write_text(f"export LETHE_CACERT={certs}/ca.crt LETHE_TOKEN={token}\n")
    cluster = Cluster(folder, 3, 8, cluster_name="orders", defaults={})
    for node in cluster.nodes:
        files = {"certificate": f"{certs}/node-{node.id}.crt", "key": f"{certs}/node-{node.id}.key"}
        node.settings["auth"] = {"tokens_file": shutil.copy(certs / "tokens", node.directory)}
        node.settings["http"].update(tls=files, advertise=f"127.0.0.1:{free_port()}")
        node.settings["cluster"].update(tls={"authority": f"{certs}/ca.crt", **files}, balance="false")
        node.trust, node.token = ssl.create_default_context(cafile=certs / "ca.crt"), token
        node.write_config()
    return cluster


class Proxy:
    """Runs until the stack ends."""

    def __init__(self, folder, cluster, stack):
        self.folder, self.port, self.requests, self.repeated = folder, free_port(), 0, 0
        self.trust, self.token = cluster.node(1).trust, cluster.node(1).token
        self.path = "/v1/channels/2/load"
        self.environment = {"HOME": str(folder.parent), "PATH": f"{BIN}:{os.environ['PATH']}"}
        here, there = re.search(
            r"^```sh\n(.*?)^ssh .*^ssh .*?\n(.*?)^```", self.localize(guide("proxy.md"), cluster), re.M | re.S
        ).groups()
        run(["bash", "-ec", here], **self.environment)
        stack.enter_context(background(["haproxy", "-db", "-f", folder / "haproxy.cfg"], folder / "haproxy.log"))
        run(["bash", "-ec", there], cwd=folder, **self.environment)
        self.environment.update(
            LETHE_SERVER=f"https://127.0.0.1:{self.port}", LETHE_TOKEN=self.token, LETHE_CACERT=f"{folder}/certs/ca.crt"
        )

    def localize(self, text, cluster):
        changes = {f"db{node.id}.example.org:5001": node.address for node in cluster.nodes}
        changes.update(
            {
                "lethe.example.org": "127.0.0.1",
                ":5001": f":{self.port}",
                "    user haproxy\n": "",
                "bind :": "bind 127.0.0.1:",
                "/etc/haproxy/": f"{self.folder}/certs/",
                "/usr/share/lethe/make-certs": MAKE_CERTS,
            }
        )
        for old, new in changes.items():
            check(old in text, f"the page lacks '{old}'")
            text = text.replace(old, new)
        return text

    def ask(self, method, path, body=None, headers=None, port=None, timeout=90):
        headers = {"Authorization": f"Bearer {self.token}", **(headers or {})}
        return ask(port or self.port, method, path, body, headers, timeout=timeout, trust=self.trust)

    def ctl(self, *words):
        """(exit code, standard output, standard error)"""
        return run([LETHECTL, *words], 120, True, cwd=self.folder, **self.environment)

    def servers(self, backend):
        """The ids of the nodes that are up in this backend. HAProxy logs each change, and begins with all up."""
        changes = re.findall(rf"Server {backend}/db(\d) is (UP|DOWN)", (self.folder / "haproxy.log").read_text())
        return {node for node in "123" if dict(changes).get(node, "UP") == "UP"}

    def wait_for(self, nodes):
        """Waits until the proxy takes exactly these nodes for ready, and sends the requests to them."""

        def are_used():
            used = {self.ask("GET", "/livez", timeout=10).headers["Lethe-Node"] for _ in range(6)}
            return used == self.servers("ready") == {str(node.id) for node in nodes}

        retry(are_used, 60, "the health checks of the proxy have found the nodes")

    def repeat(self, *request, **options):
        """Repeats a request until it succeeds, as the API guide says. Returns the reply."""
        for _ in range(TRIES):
            self.requests += 1
            with contextlib.suppress(*NO_REPLY):
                reply = self.ask(*request, **options)
                if reply.status in (200, 201):
                    return reply.json
                is_from_proxy = reply.status == 500 and reply.body.startswith(b"<html>")  # seen when a node is killed
                check(reply.status in (502, 503, 504) or is_from_proxy, reply)
            self.repeated += 1
            elapse(0.1)
        raise Failure(f"{request[:2]} failed {TRIES} times")


class Tail:
    """Follows a channel in a thread, and continues after a disconnect. Notes the time of each message."""

    def __init__(self, proxy, port, path, seq=0):
        self.trust = proxy.trust
        self.port, self.path, self.seen, self.is_ended = port, path, [], False
        self.headers = {"Accept": "application/x-ndjson", "Authorization": f"Bearer {proxy.token}"}
        self.seq, self.connects = seq, 0
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.is_ended:
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=30, context=self.trust)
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
            elapse(0.1)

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
        except Exception as fault:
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


def test_requests(proxy, _cluster):
    """Ids with slashes and the largest body pass."""
    path = "/v1/channels/2/a%2Fb%20c"
    proxy.repeat("POST", f"{path}/messages", {"payload": "hi"})
    check(proxy.repeat("GET", path)["channel_id"] == "a/b c", "the id has changed on its way")
    payload, size = "x" * 1000000, 8 * 1024 * 1024
    text = "".join(json.dumps({"payload": payload}) + "\n" for _ in range(8))
    batch = text + " " * (size - len(text) - 1) + "\n"
    reply = proxy.repeat(
        "POST", f"{path}/messages:batch", batch, {"Content-Type": "application/x-ndjson", "Accept": "application/json"}
    )
    check(reply["ok_count"] == 8, f"body of 8 MiB: {reply}")


def test_tail(proxy, cluster):
    """Each event of a tail arrives alone, about as early as from the node itself."""
    path = f"{proxy.path}-tail"
    proxy.repeat("POST", f"{path}/messages", {"payload": "hi", "client_msg_no": "0"})
    tails = [Tail(proxy, port, path, 1) for port in (cluster.node(1).port, proxy.port)]
    retry(lambda: all(tail.connects for tail in tails), 60, "both tails are open")
    before_heartbeat_s = 14  # the heartbeat would push an event through a proxy that holds it back
    for count in range(1, 10):
        proxy.repeat(
            "POST", f"{path}/messages", {"payload": "hi", "client_msg_no": str(count)}, port=cluster.node(1).port
        )
        retry(lambda: all(len(tail.seen) == count for tail in tails), before_heartbeat_s, "the event arrives")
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


def test_kills(proxy, cluster):
    """Clients send, tail and sync while each node is killed in turn."""
    load, tail = Load(proxy), Tail(proxy, proxy.port, proxy.path)
    for node in cluster.nodes:
        node.kill()
        count = len(load.acked) + 30
        retry(lambda: load.faults or len(load.acked) > count, 60, "clients continue")
        node.start().wait_ready(path="/readyz")  # as the proxy asks
    proxy.wait_for(cluster.nodes)
    load.finish()
    return check_stored(load, tail)


def follow(proxy, page):
    """Runs the commands of a guide, with the proxy as the only address."""
    ((_, steps),) = read_page(guide(page))
    with tempfile.TemporaryDirectory(prefix="lethe-guide-") as folder:
        pathlib.Path(folder, ".curlrc").write_text(
            f'cacert = "{proxy.environment["LETHE_CACERT"]}"\nheader = "Authorization: Bearer {proxy.token}"\n'
        )
        results = run_script(
            steps,
            folder,
            {**os.environ, **proxy.environment, "CURL_HOME": folder},
            lambda text: text.replace("localhost:5001", proxy.environment["LETHE_SERVER"]),
        )
    faults = [fault for faults in faults_by_section(page, results).values() for fault in faults]
    check(not faults, "\n".join(faults))
    return True


def test_guides(proxy, _cluster):
    """The guides on erasure and on monitoring work through the proxy."""
    follow(proxy, "erase.md")
    retry(lambda: follow(proxy, "monitor.md"), 60, "the cluster is healthy")


def test_commands(proxy, cluster):
    """Every command of lethectl works through the proxy."""
    commands.run_all(proxy, cluster, None)


def test_frozen(proxy, cluster):
    """The proxy hides a frozen node. The other nodes answer without it, and name it."""
    frozen = cluster.node(3)
    frozen.pause()
    equal([one["node"] for one in cluster.node(1).ask("GET", "/v1/alarms", expect=200).json["unreachable"]], [3])
    for number in range(6):  # the proxy still uses the node, but must end the requests that wait for it
        with contextlib.suppress(http.client.RemoteDisconnected):
            reply = proxy.ask("POST", f"/v1/channels/2/frozen-{number}/messages", {"payload": "x"}, timeout=30)
            check(reply.status in (201, 502, 503, 504), reply)
    proxy.wait_for(cluster.others(frozen))
    retry(
        lambda: all(slot["leader"] in (1, 2) for slot in proxy.ask("GET", "/v1/slots").json["slots"]),
        60,
        "other leaders",
    )
    commands.run_all(proxy, cluster, frozen)
    frozen.resume()
    proxy.wait_for(cluster.nodes)


def test_all_nodes_slow(proxy, cluster):
    """If all nodes are too slow for the health checks, a request waits for one of them."""
    for node in cluster.nodes:
        node.pause()
    wake = threading.Timer(1.5, lambda: [node.resume() for node in cluster.nodes])
    try:
        retry(lambda: not proxy.servers("ready") and not proxy.servers("alive"), 60, "the proxy notices it")
    finally:
        wake.start()
    equal(proxy.ask("GET", "/livez").status, 200)
    wake.join()
    proxy.wait_for(cluster.nodes)


def test_no_majority(proxy, cluster):
    """If no node is ready, the operator still sees why."""
    for node in cluster.nodes[1:]:
        node.kill()
    retry(
        lambda: proxy.ask("GET", "/readyz").headers["Lethe-Node"] == "1" and not cluster.node(1).is_ready("/readyz"),
        60,
        "the last node is not ready",
    )
    retry(lambda: not proxy.servers("ready"), 60, "the proxy notices it")
    code, out, err = proxy.ctl("status")
    check(code == 1 and out.startswith("Not serving") and "node 1: there is no leader" in out, code, out, err)
    cluster.start(cluster.nodes[1:])
    proxy.wait_for(cluster.nodes)


def test_alarms(proxy, cluster):
    """Every node lists the alarm of one node, and passes on the request to clear it."""
    tokens = pathlib.Path(cluster.node(2).directory, "tokens")
    saved = tokens.read_text()
    tokens.write_text("not a token\n")
    cluster.node(2).process.send_signal(signal.SIGHUP)
    retry(lambda: "2-stale_credentials" in proxy.ctl("alarm", "list")[1], 60, "node 2 has an alarm")
    tokens.write_text(saved)
    for node in cluster.nodes:
        check("2-stale_credentials" in [one["id"] for one in node.ask("GET", "/v1/alarms").json["alarms"]], node.id)
        node.ask("POST", "/v1/alarms/2-stale_credentials:clear", expect=409)
        node.ask("POST", "/v1/alarms/1-stale_credentials:clear", expect=404)
    cluster.node(2).process.send_signal(signal.SIGHUP)
    retry(lambda: "stale_credentials" not in proxy.ctl("alarm", "list")[1], 60, "the alarm has ended")


def test_rolling_restart(proxy, cluster):
    """The script asks each node through the proxy, and gives the command the node's own address."""
    _, _, err = run(
        [
            os.path.join(ROOT, "scripts", "ops", "rolling-restart"),
            "--wait",
            "60s",
            "--command",
            'echo "$NODE $SERVER" >&2',
        ],
        200,
        **proxy.environment,
    )
    equal(err.splitlines(), [f"{node.id} {node.settings['http']['advertise']}" for node in cluster.nodes])


def test_backup_of_spread_slots(proxy, _cluster):
    """A backup finds each slot, although two of three requests reach a node without it. It must be the last test."""
    for words in ("replica set-count 1 --yes", "backup --file spread.backup", "backup verify spread.backup"):
        code, out, err = proxy.ctl(*words.split())
        check(code == 0, words, code, out, err)


@contextlib.contextmanager
def proxy_and_cluster():
    if shutil.which("haproxy") is None:
        raise MissingTool("no haproxy: see scripts/install-deps")
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lethe-proxy-")), "orders")
        folder.mkdir()
        cluster = install(folder)
        stack.callback(cluster.close)
        proxy = Proxy(folder, cluster.start(), stack)
        proxy.wait_for(cluster.nodes)
        yield proxy, cluster


if __name__ == "__main__":
    os.environ["PATH"] += ":/usr/sbin:/sbin"  # not in the path of ordinary users
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), proxy_and_cluster).finish())
