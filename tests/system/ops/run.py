# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops and scripts/cluster.sh with three nodes, and with a server that has scripted replies; then lethectl
(ctl.py), the data of the demo (demo.py), and the scripts for backups (backups.py, places.py, remotes.py,
restores.py, merge_exports.py). The arguments select tests by a part of their name."""
import contextlib
import http.server
import json
import os
import pathlib
import random
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading

from tests.lib import (
    BIN,
    LETHE_BENCH,
    LETHECTL,
    LETHED,
    NEXT,
    NO_REPLY,
    ROOT,
    STEADY,
    Daemon,
    Failure,
    Runner,
    TemporaryCluster,
    ask,
    check,
    run,
    tests_in,
    wait_until,
)

from . import backups, ctl, demo, merge_exports, places, remotes, restores
from .script_cluster import SCRIPT, ScriptCluster

OPS = os.path.join(ROOT, "scripts", "ops")
NODES = (1, 2, 3)
SCRIPTS = ("rolling-restart", "backup", "restore")


def ops(name, *words, server="", token="", **environment):
    """(exit code, standard output, standard error)"""
    if name != "rolling-restart":  # which works without lethectl
        environment["PATH"] = f"{BIN}:{os.environ['PATH']}"
    return run([os.path.join(OPS, name), *words], 240, True, LETHE_SERVER=server, LETHE_TOKEN=token, **environment)


def get(cluster, node, path):
    """Asks again after 503: a slot may be between two leaders."""
    reply = wait_until(lambda: (got := ask(cluster.port(node), "GET", path)).status != 503 and got, 60, path)
    return reply.expect(200).json


def pid_file(cluster, node):
    return pathlib.Path(cluster.directory, f"{node}.pid")


class Scripted:
    """A server that answers from a list and records its requests."""

    def __init__(self, *answers, tls=None):
        self.answers, self.requests = list(answers), []
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def answer(self):
                size = int(self.headers.get("Content-Length", 0))
                body = self.rfile.read(size).decode()
                outer.requests.append((self.command, self.path, body, self.headers.get("Authorization")))
                status, reply, headers = (outer.answers.pop(0) + (None,))[:3]
                if status is None:  # close the connection without a reply
                    self.close_connection = True
                    return
                reply = (reply if isinstance(reply, str) else json.dumps(reply, separators=(",", ":"))).encode()
                self.send_response(status)
                for name, value in (headers or {}).items():
                    self.send_header(name, value)
                self.send_header("Content-Length", str(len(reply)))
                self.end_headers()
                self.wfile.write(reply)

            do_GET = do_POST = answer

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.name = f"127.0.0.1:{self.server.server_address[1]}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()


# ---- tests without nodes ---------------------------------------------------------------------------


def test_help():
    for name in SCRIPTS:
        for flag in ("--help", "-h"):
            code, out, err = ops(name, flag)
            check(
                code == 0
                and out.startswith(name + ": ")
                and f"scripts/ops/{name}" in out
                and "Exit codes:" in out
                and not err,
                f"{name} {flag}: {code} {out} {err}",
            )


def test_usage_errors_send_nothing():
    lines = (
        [(name, "--nothing") for name in SCRIPTS]
        + [
            ("rolling-restart",),
            ("rolling-restart", "1"),
            ("rolling-restart", "--command"),
            ("rolling-restart", "--command", "false", "--command", "true"),
            ("rolling-restart", "--command", "true", "--wait", "long"),
            ("rolling-restart", "--command", "true", "--server"),
            ("rolling-restart", "--command", "true", "--timeout", "1"),
        ]
        + [
            tuple(words.split())
            for words in (
                "backup",
                "backup full",
                "backup save folder",
                "backup save --before now",
                "backup save --full --replace",
                "backup save --if-due --full",
                "backup fetch",
                "backup fetch a b",
                "backup fetch a --replace",
                "backup fetch a --before never",
                "backup fetch a --before now --before yesterday",
                "backup fetch a --identity",
                "restore",
                "restore --from",
                "restore a a",
                "restore --from . --from .. a",
                "restore --erase-old --cluster 0123456789abcdef a",
                "restore --erase-old --from . a",
                "restore --erase-old a -- --dry-run",
                "restore --cluster x a",
                "restore --seq-margin 0 a",
                "restore --aside /var/lib/lethe/old a",
            )
        ]
    )
    with Scripted() as server:
        for name, *words in lines:
            code, out, err = ops(name, *words, server=server.name, BACKUP_PLACE=OPS)
            check(code == 2 and err.startswith(name + ": ") and not out, f"{name} {words}: {code} {out} {err}")
        check(server.requests == [], f"sent: {server.requests}")


def test_durations_are_those_of_lethectl():
    """if that is installed"""
    words = ("rolling-restart", "--command", "true", "--wait", "1h30m", "--timeout", "500ms")
    code, _, err = ops(*words, server="127.0.0.1:1", PATH=f"{BIN}:{os.environ['PATH']}")
    check(code == 3, f"{code} {err}")


def test_no_server():
    code, _, err = ops("rolling-restart", "--command", "true", server="127.0.0.1:1,127.0.0.1:2")
    check(code == 3 and "127.0.0.1:1,127.0.0.1:2" in err, f"{code} {err}")


def test_refusals():
    """any reply but 2xx and 503 ends the script, with the problem on standard error"""
    problem = {"code": "some_code", "title": "t", "detail": 'say \\"why\\"'}
    for status in (400, 401, 404, 500):
        with Scripted((status, problem)) as server:
            code, _, err = ops("rolling-restart", "--command", "true", server=server.name)
            check(code == 1 and f"{status} some_code: say" in err, f"{status}: {code} {err}")


def test_other_servers():
    """a server that is down, closes the connection or replies with 503 is skipped; the token is sent"""
    with (
        Scripted(*[(503, {"code": "no_leader"})] * 2) as refusing,
        Scripted((None, "")) as closing,
        Scripted((403, {"code": "forbidden"})) as last,
    ):
        code, _, err = ops(
            "rolling-restart",
            "--command",
            "true",
            token="s3cret",
            server=f"127.0.0.1:1,{refusing.name},{closing.name},http://{last.name}/",
        )
        check(code == 1 and "403 forbidden" in err, f"{code} {err}")
        check(last.requests == [("GET", "/v1/cluster", "", "Bearer s3cret")], f"{last.requests}")
        code, _, err = ops("rolling-restart", "--command", "true", server=refusing.name)
        check(code == 1 and "503 no_leader" in err, f"{code} {err}")


def nodes_at(*addresses):
    return 200, {"nodes": [{"id": number, "http_address": address} for number, address in enumerate(addresses, 1)]}


def said_by(node, status=200):
    return status, {}, {"Lethe-Node": str(node)}


def test_servers_with_tls():
    """an announced address has the scheme of the given ones, and the command gets none"""
    with tempfile.TemporaryDirectory(prefix="lethe-ops-") as folder:
        run([os.path.join(ROOT, "scripts", "make-certs"), folder, "ops", "1"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{folder}/node-1.crt", f"{folder}/node-1.key")
        with Scripted(*[said_by(2)] * 4, tls=tls) as second, Scripted(tls=tls) as first:
            first.answers = [nodes_at(first.name, second.name), *[said_by(1)] * 4]
            code, _, err = ops(
                "rolling-restart",
                "--wait",
                "0s",
                "--command",
                'echo "$SERVER" >&2',
                server=f"https://{first.name}",
                LETHE_CACERT=f"{folder}/ca.crt",
            )
            check(code == 0 and err.split() == [first.name, second.name], f"{code} {err}")


def test_a_stranger_at_an_announced_address_gets_no_token():
    with Scripted(*[(200, {})] * 2) as stranger, Scripted(nodes_at(stranger.name), *[said_by(1)] * 2) as node:
        code, _, err = ops("rolling-restart", "--command", "true", server=node.name, token="secret")
    check(code == 0, f"{code} {err}")
    check({request[3] for request in stranger.requests} == {None}, stranger.requests)
    check({request[3] for request in node.requests} == {"Bearer secret"}, node.requests)


def test_a_node_of_another_cluster_gets_no_token():
    """it has the id and the address that a node of this cluster announces"""
    with Daemon("--cluster-slot-count", "1") as stranger:
        nodes = {"cluster_id": "0" * 16, **nodes_at(stranger.address)[1]}
        with Scripted((200, nodes), said_by(1, 412)) as node:
            code, _, err = ops("rolling-restart", "--wait", "0s", "--command", "echo ran >&2", server=node.name)
    check(code == 1 and "not safe to stop" in err and "ran" not in err, f"{code} {err}")
    check(node.requests[-1][1] == "/readyz?maintenance=1", "the stranger was asked in its place", node.requests)


def test_a_backup_gives_its_token_to_no_stranger():
    """lethectl asks the announced addresses for a slot that the given server does not have"""
    cluster = {"cluster_id": "0" * 16, "slot_count": 1}
    with Scripted(*[(200, {})] * 99) as stranger, Scripted(*[(503, {})] * 99) as node:
        node.answers.insert(0, (200, cluster | nodes_at(stranger.name)[1]))
        words = [LETHECTL, "backup", "--server", node.name, "--timeout", "2s"]
        code, _, err = run(words, 60, True, LETHE_TOKEN="secret")
    check(code == 3 and "no node of this cluster" in err, f"{code} {err}")
    check({request[3] for request in stranger.requests} == {None}, stranger.requests)


def test_the_token_goes_only_to_the_server():
    """as with lethectl, neither a proxy of the environment nor the settings of curl get it"""
    with tempfile.TemporaryDirectory() as home, Scripted(*[(403, {})] * 2) as other, Scripted((403, {})) as node:
        pathlib.Path(home, ".curlrc").write_text(f"trace-ascii = {home}/trace\n")
        environment = {"CURL_HOME": home, "http_proxy": other.name, "no_proxy": "", "NO_PROXY": ""}
        ops("rolling-restart", "--command", "true", server=node.name, token='a"b\\c', **environment)
        check(other.requests == [] and os.listdir(home) == [".curlrc"], other.requests, os.listdir(home))
        check([request[3] for request in node.requests] == ['Bearer a"b\\c'], node.requests)

        code, _, err = ops("rolling-restart", "--command", "true", server=node.name, token=f"a\nurl = {other.name}")
        check(code == 2 and other.requests == [] and len(node.requests) == 1, f"{code} {err}")


def test_only_the_node_itself_says_that_it_can_stop():
    """behind a proxy, the replies of other nodes do not count, and the command gets the node's own address"""

    def restart(*answers):
        with Scripted(nodes_at("127.0.0.1:1", "127.0.0.1:2"), *answers) as proxy:
            return ops("rolling-restart", "--wait", "0s", "--command", 'echo "ran $SERVER" >&2', "2", server=proxy.name)

    code, _, err = restart(said_by(1), said_by(1))
    check(code == 1 and "no answer from it" in err and "ran" not in err, f"{code} {err}")
    code, _, err = restart(said_by(1), said_by(2, 412))
    check(code == 1 and "not safe to stop" in err and "ran" not in err, f"{code} {err}")
    code, _, err = restart(said_by(1, 412), said_by(2), said_by(2))
    check(code == 0 and err == "ran 127.0.0.1:2\n", f"{code} {err}")


def test_a_long_wait_is_explained():
    """once, and before it ends"""
    refusal = 412, {"code": "not_ready", "detail": "the only replica"}, {"Lethe-Node": "1"}
    with Scripted(nodes_at("127.0.0.1:1"), *[refusal] * 8, said_by(1), said_by(1)) as node:
        code, out, err = ops("rolling-restart", "--command", "true", server=node.name)
    check(code == 0 and out.count("waiting until it is safe to stop: 412 not_ready") == 1, f"{code} {out} {err}")


def test_rolling_restart_takes_names():
    """a name means the node that stays, and the command gets it; an unknown one stops the script before any restart"""
    nodes = [
        {"id": number, "name": name, "http_address": f"127.0.0.1:{number}", "leaving": number == 3}
        for number, name in ((1, "db1"), (2, "db2"), (3, "db2"))
    ]

    def restart(*names):
        with Scripted((200, {"nodes": nodes}), said_by(2), said_by(2)) as proxy:
            return ops(
                "rolling-restart", "--wait", "1m", "--command", 'echo "ran $NODE $NAME" >&2', *names, server=proxy.name
            )

    code, _, err = restart("db2")
    check(code == 0 and err == "ran 2 db2\n", f"{code} {err}")
    code, _, err = restart("db2", "db9")
    check(code == 1 and "has no node db9" in err and "ran" not in err, f"{code} {err}")


def test_a_502_is_no_reply():
    """lethectl repeats a read, and says that the outcome of a write is unknown"""
    with Scripted((502, ""), (200, {"alarms": []}), (502, "")) as proxy:
        run([LETHECTL, "alarm", "list", "--server", proxy.name])
        code, _, err = run([LETHECTL, "alarm", "clear", "1-corrupt", "--server", proxy.name], 60, True)
        check(code != 0 and "outcome unknown" in err and len(proxy.requests) == 3, f"{code} {err} {proxy.requests}")


def test_failed_up_leaves_nothing_running():
    """cluster.sh up names a port that is in use, or the node that exits, and stops what it started"""
    for name, reason in {
        "HTTP_PORT": "port {port} of node 2 is in use",
        "PEER_PORT": "port {port} of node 2 is in use",
        "FLAGS": " exited",
    }.items():
        with ScriptCluster(0) as cluster:
            if name == "FLAGS":
                cluster.environment[name] = "--http-tls-certificate none --http-tls-key none"
                code, _, err = cluster.sh("up", may_fail=True)
            else:
                port = int(cluster.environment[name]) + 1
                reason = reason.format(port=port)
                with socket.create_server(("127.0.0.1", port)):
                    code, _, err = cluster.sh("up", may_fail=True)
            check(code == 1 and reason in err, f"cluster.sh up: {code} {err}")
            text = cluster.sh("status")[1]
            check(text.count("not running") == 3, text)


def test_the_local_cluster_wipes_only_its_own():
    with ScriptCluster(0) as cluster:
        other = pathlib.Path(cluster.directory, "2")
        other.mkdir()
        check("was not made by this script" in cluster.sh("up", may_fail=True)[2], "up takes the folder")
        cluster.sh("wipe")
        other.rmdir()
        pathlib.Path(cluster.directory, "count").write_text("3\n")
        check("has 3 nodes" in cluster.sh("up", 1, may_fail=True)[2], "wipe would overlook two nodes")


def test_no_nodes_are_no_restart():
    with Scripted(nodes_at()) as server:
        code, _, err = ops("rolling-restart", "--command", "true", server=server.name)
    check(code == 1 and "no nodes" in err, f"{code} {err}")


def test_the_local_cluster_ignores_a_proxy():
    with ScriptCluster(0) as cluster, Scripted(*[(502, "")] * 9) as proxy:
        cluster.environment |= {"http_proxy": proxy.name, "no_proxy": "", "NO_PROXY": ""}
        cluster.sh("up", 1)
        cluster.sh("status")
    check(proxy.requests == [], proxy.requests)


def test_a_pid_that_another_process_has():
    """cluster.sh takes no other process for a node that has ended, and does not stop it"""
    with ScriptCluster(0) as cluster, subprocess.Popen(["sleep", "60"]) as other:
        for node in NODES:
            pid_file(cluster, node).write_text(f"{other.pid}\n")
        text = cluster.sh("status")[1]
        cluster.sh("down")
        code = other.poll()
        other.kill()
    check(text.count("not running") == 3 and code is None, f"{code} {text}")


# ---- tests with three nodes ------------------------------------------------------------------------


def test_rolling_restart_waits_for_the_missing(cluster):
    """while a node is down, no other node is stopped"""
    cluster.sh("kill", "3")
    wait_until(lambda: ask(cluster.port(1), "GET", "/readyz?maintenance=1").status != 200, 60, "node 1 notices it")
    before = get(cluster, 1, "/version")
    code, out, err = ops("rolling-restart", "--wait", "3s", "--command", "echo ran >&2", "1", server=cluster.servers())
    check(code == 1 and "not safe to stop after 3 s" in err and "ran" not in err, f"{code} {out} {err}")
    check(get(cluster, 1, "/version") == before, "node 1 was restarted")
    cluster.sh("start", "3")


def test_rolling_restart_stops_at_a_failure(cluster):
    marks = os.path.join(cluster.directory, "marks")
    code, _, err = ops(
        "rolling-restart", "--command", f'echo "$NODE $SERVER" >>{marks}; exit 7', server=cluster.servers()
    )
    check(code == 1 and "node 1: the command failed with exit code 7" in err, f"{code} {err}")
    with open(marks, encoding="utf-8") as file:
        check(file.read() == f"1 {cluster.server(1)}\n", "the script continued after the failure")


class Writer(threading.Thread):
    """Sends numbered messages through all nodes until stopped. After a 503 or a lost connection it repeats
    the message with the same number."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.stopped = cluster, threading.Event()
        self.acknowledged, self.fault = [], None

    def send(self, number):
        body = {"payload": str(number), "client_msg_no": f"n{number}"}

        def accepted():
            reply = ask(
                self.cluster.port(random.choice(NODES)), "POST", f"/v1/channels/2/ops-{number % 8}/messages", body
            )
            check(reply.status in (200, 201, 503, 504), f"message {number}:", reply)
            return reply.status < 300 and reply.json["message_seq"]

        seq = wait_until(accepted, 60, f"message {number} is accepted", ignore=NO_REPLY)
        self.acknowledged.append((number % 8, seq, str(number)))

    def run(self):
        number = 0
        try:
            while not self.stopped.is_set():
                self.send(number)
                number += 1
        except Exception as fault:
            self.fault = fault

    def finish(self):
        self.stopped.set()
        self.join()
        if self.fault:
            raise Failure(f"writer: {self.fault}")


def roll(cluster, lethed, *nodes):
    """Restarts these nodes, or all, with this program. Returns the output."""
    code, out, err = ops(
        "rolling-restart",
        "--wait",
        "60s",
        "--command",
        f"{SCRIPT} stop $NODE && {SCRIPT} start $NODE",
        *nodes,
        server=cluster.servers(),
        **dict(cluster.environment, LETHED=lethed),
    )
    check(code == 0, f"{code} {out} {err}")
    return out


def test_rolling_restart_under_load(cluster):
    writer, before = Writer(cluster), {node: pid_file(cluster, node).read_text() for node in NODES}
    writer.start()
    try:
        out = roll(cluster, LETHED)
        wait_until(lambda: writer.fault or len(writer.acknowledged) > 50, 60, "more than 50 messages")
    finally:
        writer.finish()
    after = {node: pid_file(cluster, node).read_text() for node in NODES}
    check(all(after[node] != before[node] for node in NODES), f"pids {before}, then {after}")
    for node in NODES:
        check(f"node {node} at {cluster.server(node)}: ready\n" in out, out)
    for channel in range(8):
        wanted = sorted((seq, text) for at, seq, text in writer.acknowledged if at == channel)
        for node in NODES:
            reply = get(cluster, node, f"/v1/channels/2/ops-{channel}/messages?start_seq=1&limit=10000")
            found = [(m["message_seq"], m["payload"]) for m in reply["messages"]]
            check(
                found == wanted,
                f"node {node}, channel {channel}: {len(found)} messages, {len(wanted)} acknowledged",
            )


class Bench:
    """Runs lethe-bench with all kinds of requests until finish(), which also verifies what was stored."""

    def __init__(self, cluster):
        self.process = subprocess.Popen(
            [
                LETHE_BENCH,
                "mixed",
                "--target",
                cluster.servers(),
                "--clients",
                "12",
                "--rate",
                "300",
                "--duration",
                "300s",
                "--channels",
                "24",
                "--numbers",
                "--verify",
                "--verify-local",
                "--json",
                "--quiet",
                "--journal",
                os.path.join(cluster.directory, "journal"),
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def finish(self):
        """results; only refused requests may have failed, no message may be missing, and no deleted one may
        return"""
        self.process.send_signal(signal.SIGINT)
        out, err = self.process.communicate(timeout=120)
        check(self.process.returncode == 0, f"{self.process.returncode} {out} {err}")
        figures = [json.loads(line) for line in out.splitlines()][0]
        # Requests that a stopping node refuses or whose connection it closes are repeated (broken). Others must
        # not fail.
        for name in ("unknown", "failed"):
            check(figures[name] == 0, f"{name}: {figures} {err}")
        check(figures["verified"]["faults"] == 0 and figures["verified"]["acknowledged"] > 1000, f"{figures}")
        return figures

    def end(self):
        self.process.kill()
        self.process.communicate()


def versions(cluster):
    return [get(cluster, node, "/version")["version"] for node in NODES]


def test_rolling_upgrade_under_load(cluster):
    """upgrades to a build of another version and back, one node at a time, while lethe-bench uses all three
    nodes"""
    old = versions(cluster)[0]
    bench = Bench(cluster)
    try:
        roll(cluster, NEXT, "1")
        new = versions(cluster)[0]
        check(new != old and versions(cluster) == [new, old, old], f"{versions(cluster)}")
        roll(cluster, NEXT, "2", "3")
        check(versions(cluster) == [new] * 3, f"{versions(cluster)}")
        roll(cluster, LETHED, "3", "1", "2")
        check(versions(cluster) == [old] * 3, f"{versions(cluster)}")
        figures = bench.finish()
    finally:
        bench.end()
    return (
        f"{figures['requests']} requests, {figures['refused']} refused, {figures['broken']} connections broken, "
        f"{figures['verified']['acknowledged']} messages verified"
    )


def steady_cluster():
    return TemporaryCluster(*STEADY)


if __name__ == "__main__":
    os.environ.pop("LETHE_TOKEN", None)
    runner = Runner(sys.argv[1:]).run_all(tests_in(globals()), ScriptCluster)
    runner.run_all(tests_in(vars(ctl), "ctl."), steady_cluster)
    runner.run_all(tests_in(vars(demo), "demo."), contextlib.nullcontext)
    runner.run_all(tests_in(vars(merge_exports), "merge_exports."), contextlib.nullcontext)
    runner.run_all(tests_in(vars(backups), "backups."), contextlib.nullcontext)
    runner.run_all(tests_in(vars(places), "places."), contextlib.nullcontext)
    runner.run_all(tests_in(vars(remotes), "remotes."), remotes.s3_site)
    runner.run_all(remotes.tests_for_newest_rclone(), remotes.s3_site_with_newest_rclone)
    sys.exit(runner.run_all(tests_in(vars(restores), "restores."), contextlib.nullcontext).finish())
