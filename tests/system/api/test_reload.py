# SPDX-License-Identifier: Apache-2.0
"""SIGHUP: options of every kind change while the daemon runs. Options that need a restart are named, and an invalid
file changes nothing. Tokens and certificates change without a signal."""
import fcntl
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time

from tests.lib import LETHED, ROOT, Daemon, Failure, check, equal, free_port, run, wait_until

from .lib import Client


class Reloaded:
    """A daemon with its own configuration file, which it reloads on request."""

    def __init__(self, text=""):
        self.daemon = Daemon()
        self.file = os.path.join(self.daemon.directory, "lethe.yaml")
        self.daemon.arguments += ["--config", self.file]
        self.write(text)
        self.client = Client(self.daemon)

    def __enter__(self):
        self.daemon.__enter__()
        return self

    def __exit__(self, *fault):
        self.daemon.__exit__(*fault)

    def write(self, text):
        with open(self.file, "w", encoding="utf-8") as file:
            file.write(text)

    def reload(self, text, wanted="configuration reloaded"):
        """Returns what was logged since then."""
        self.write(text)
        return self.daemon.reload(wanted)

    def values(self):
        return {it["key"]: it for it in self.client.get("/v1/admin/config", expect=200).json["values"]}


def test_reload_of_limits(_daemon):
    with Reloaded() as it:
        body = {"payload": "a" * 3000}
        path = "/v1/channels/2/a/messages"
        it.client.post(path, body, expect=201)
        log = it.reload("http: {max_message_bytes: 2KiB}\n")
        check("option changed option=http.max_message_bytes value=2KiB" in log, log)
        check("changed=1 not_reloadable=0" in log, log)
        reply = it.client.post(path, body, expect=413)
        check("'http.max_message_bytes' is 2048" in reply.json["detail"], reply)
        it.reload("http: {max_body_bytes: 1KiB, max_message_bytes: 1KiB}\n")
        reply = it.client.post(path, body, expect=413)
        check("'http.max_body_bytes' is 1024" in reply.json["detail"], reply)
        it.reload("")  # the defaults again
        it.client.post(path, body, expect=201)
        it.reload("http: {max_connections_per_address: 1}\n")
        with socket.create_connection(("127.0.0.1", it.daemon.port), timeout=5) as first:
            first.sendall(
                f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                "Expect: 100-continue\r\nContent-Length: 9\r\n\r\n".encode()
            )
            first.recv(100)  # this connection has the only place now, or the client's has kept it
            reply = it.daemon.ask("GET", "/version")
            equal((reply.status, reply.json["code"]), (503, "busy"))
        it.reload("http: {max_connections_per_address: 0}\n")
        with socket.create_connection(("127.0.0.1", it.daemon.port), timeout=5) as second:
            second.sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
            check(second.recv(100).startswith(b"HTTP/1.1 200"))


def test_reload_of_the_queue(_daemon):
    """With a queue of one command, a batch over many slots is refused except for one of them."""
    with Reloaded() as it:
        messages = {"messages": [{"channel_type": 2, "channel_id": f"c-{i}", "payload": "hi"} for i in range(200)]}

        def codes():
            reply = it.client.post("/v1/messages:batch", messages, expect=200)
            return {item.get("code") for item in reply.json["results"] if item["status"] != 201}

        def wait_for(wanted):
            """The node's loop applies its new options shortly after they are logged."""
            wait_until(lambda: codes() == wanted, 60, f"refused messages have the codes {wanted}", pause=0)

        wait_for(set())
        it.reload("node: {queue_max_commands: 1}\n")
        wait_for({"queue_full"})
        it.reload("")
        wait_for(set())


def test_reload_of_retention(_daemon):
    """The log of a slot shrinks to the new limits, and old delete records are collected."""
    with Reloaded("cluster: {slot_count: 1}\n") as it:
        for _ in range(3):
            it.client.post(
                "/v1/channels/2/a/messages:batch",
                {"messages": [{"payload": "hi", "client_msg_no": os.urandom(6).hex()} for _ in range(1000)]},
                expect=200,
            )
        for _ in range(1100):
            it.client.post("/v1/channels/2/a/messages", {"payload": "hi"}, expect=201)

        def log_count():  # updated now and then
            return it.client.get("/v1/slots/0/local", expect=200).json["log_count"]

        wait_until(lambda: log_count() > 1000, 60, "the log has more than 1000 entries", pause=0.1)
        it.reload(
            "cluster: {slot_count: 1, raft_log_retention: {keep_applied_logs: 10, keep_hours: 0, "
            "min_keep_logs: 10}}\n"
        )
        wait_until(lambda: log_count() <= 200, 60, "the log has at most 200 entries", pause=0.2)
        equal(it.client.get("/v1/channels/2/a", expect=200).json["message_count"], 4100)


def test_reload_of_marks_and_rates(_daemon):
    """The soft limit of the disk: sends stop and continue, and metrics and alarms show it."""
    with Reloaded() as it:
        path = "/v1/channels/2/a/messages"
        it.client.post(path, {"payload": "hi"}, expect=201)
        it.reload(
            "storage: {soft_free_bytes: 1024GiB}\ncluster: {catchup_bytes_per_second: 1MiB, balance: false, "
            "check_interval: 1h, replica_lag_threshold: 5}\n"
        )

        def wait_for(status):
            return wait_until(
                lambda: it.client.post(path, {"payload": "hi"}, expect=status),
                60,
                "the limit applies",
                pause=0.1,
                ignore=Failure,
            )

        equal(wait_for(507).json["code"], "disk_full")
        check("\nlethe_disk_soft_free_bytes 1099511627776\n" in it.client.get("/metrics").body.decode())
        check("nospace" in [alarm["kind"] for alarm in it.client.get("/v1/alarms").json["alarms"]])
        values = it.values()
        equal(
            values["storage.soft_free_bytes"],
            {"key": "storage.soft_free_bytes", "value": "1TiB", "source": "file", "reloadable": True},
        )
        equal(values["cluster.balance"]["value"], "false")
        it.reload("")
        wait_for(201)
        equal(it.values()["storage.soft_free_bytes"]["source"], "default")


def test_options_that_need_a_restart(_daemon):
    """These options are named in the log and in the configuration, and are not applied."""
    with Reloaded("dedup: {window: 24h}\n") as it:
        log = it.reload("dedup: {window: 48h}\nmetrics: {prefix: other_}\nnode: {zone: rack-9}\n")
        equal(re.findall(r"it cannot be reloaded option=(\S+)", log), ["node.zone", "metrics.prefix"])
        check("changed=1 not_reloadable=2" in log, log)
        values = it.values()
        equal(
            values["metrics.prefix"],
            {
                "key": "metrics.prefix",
                "value": '"lethe_"',
                "source": "default",
                "reloadable": False,
                "after_restart": '"other_"',
            },
        )
        equal(
            values["dedup.window"],
            {"key": "dedup.window", "value": "2d", "source": "file", "reloadable": True},
        )
        check("\nlethe_" in it.client.get("/metrics").body.decode())
        log = it.reload("")  # after undoing the change, no option is waiting for a restart
        check("not_reloadable=0" in log, log)
        check("after_restart" not in it.values()["metrics.prefix"])


def test_invalid_file_changes_nothing(_daemon):
    wrong = "cannot reload the configuration, nothing changed"
    with Reloaded("http: {max_message_bytes: 2KiB}\n") as it:
        before = it.values()
        for text, reason in (
            ("http: {max_message_bytes: 1KiB, max_body_bytes: 1}\n", "lethe.yaml:1:"),
            ("http: {max_message_bytes: 1KiB\n", "lethe.yaml:"),
            ("http: {max_message_bytes: 1KiB}\nno_such: 1\n", "no_such"),
            ("http: {max_message_bytes: 1MiB, max_body_bytes: 64KiB}\n", "max_message_bytes"),
            ("http: {max_message_bytes: 1KiB}\nlog: {level: loud}\n", "log.level"),
        ):
            log = it.reload(text, wrong)
            check(reason in log, reason, log)
            equal(it.values(), before, text)
        os.unlink(it.file)
        it.daemon.process.send_signal(signal.SIGHUP)
        wait_until(
            lambda: (log := it.daemon.log_text()).count(wrong) >= 6 and "lethe.yaml" in log.rpartition(wrong)[2],
            60,
            "the sixth refusal names the file",
        )
        it.client.post("/v1/channels/2/a/messages", {"payload": "a" * 3000}, expect=413)


def test_reloadable_options_are_marked(_daemon):
    """The printed configuration and GET /v1/admin/config agree about every option."""
    printed = subprocess.run([LETHED, "--print-config"], check=True, capture_output=True, text=True).stdout
    lines = [line for line in printed.splitlines() if "  # " in line]
    with Reloaded() as it:
        values = list(it.values().values())
        equal(len(lines), len(values))
        for line, value in zip(lines, values):
            check(line.strip().startswith(value["key"].rpartition(".")[2] + ":"), line, value)
            equal(line.endswith(", reload"), value["reloadable"], json.dumps(value))
            equal(line.endswith((", restart", ", fixed")), not value["reloadable"], line)
        check(sum(value["reloadable"] for value in values) >= 25)


def test_files_are_read_when_they_change(_daemon):
    """The files are links into a folder that is swapped, as in a Secret of Kubernetes. The configuration is half
    edited."""
    it, refused = Reloaded(), "cannot use the changed files"
    daemon, folder = it.daemon, pathlib.Path(it.daemon.directory)

    def make(name, days):
        """Returns the token. All versions have the same authority."""
        run([os.path.join(ROOT, "scripts", "make-certs"), "--days", days, folder / "made", "lethe", "1"])
        run([os.path.join(ROOT, "scripts", "make-certs"), "--revoke", folder / "made"])
        shutil.copytree(folder / "made", folder / name)
        return run([LETHED, "token", "--file", folder / name / "tokens", "--name", "ops", "--roles", "admin"])[
            1
        ].strip()

    def swap(name):
        (folder / "next").symlink_to(name)
        (folder / "next").replace(folder / "current")

    def wait_logged(words, count):
        wait_until(lambda: daemon.log_text().count(words) >= count, 60, f"'{words}' is logged {count} times")

    def expiries():
        return re.findall(r"expiry_timestamp_seconds{.*", daemon.ask("GET", "/metrics", expect=200).body.decode())

    def stale():
        return [
            one["detail"]
            for one in daemon.ask("GET", "/v1/alarms", expect=200).json["alarms"]
            if one["kind"] == "stale_credentials"
        ]

    old, new = make("old", "10"), make("new", "20")
    make("expired", "0")
    shutil.copy(folder / "new/tokens", folder / "expired")
    swap("old")
    for option, name in (
        ("auth-tokens-file", "tokens"),
        ("http-tls-certificate", "node-1.crt"),
        ("http-tls-key", "node-1.key"),
        ("cluster-tls-certificate", "node-1.crt"),
        ("cluster-tls-key", "node-1.key"),
        ("cluster-tls-authority", "ca.crt"),
        ("cluster-tls-revoked", "revoked.crl"),
    ):
        (folder / option).symlink_to(f"current/{name}")
        daemon.arguments += [f"--{option}", str(folder / option)]
    daemon.arguments += ["--cluster-members", f"1@127.0.0.1:{free_port()}"]
    daemon.trust, daemon.token, daemon.probe = ssl.create_default_context(cafile=folder / "old/ca.crt"), old, "/livez"
    with it:
        before = expiries()
        equal(len(before), 2)
        it.write("log: {level: error}\nhttp: {")
        key = (folder / "new/node-1.key").read_bytes()
        shutil.copy(folder / "old/node-1.key", folder / "new")
        swap("new")
        wait_logged(refused, 2)
        wait_logged("reloaded the tokens", 1)
        daemon.ask("GET", "/metrics", expect=401)
        daemon.token = new
        equal(expiries(), before)

        os.truncate(folder / "new/tokens", 40)  # meanwhile, the certificates are tried again
        wait_logged("option=auth.tokens_file", 1)
        wait_until(lambda: any("auth.tokens_file" in detail for detail in stale()), 60, "an alarm names the tokens")
        equal(expiries(), before)

        (folder / "new/node-1.key").write_bytes(key)
        wait_until(lambda: not set(expiries()) & set(before), 60, "both certificates are new")
        equal(daemon.log_text().count("option=http.tls"), 1)
        equal(len(stale()), 1)
        shutil.copy(folder / "expired/tokens", folder / "new")
        wait_until(lambda: not stale(), 60, "the alarm ends")

        for count, name in enumerate(("ca.crt", "revoked.crl"), 2):
            os.utime(folder / "new" / name)
            wait_logged("reloaded the certificate for peers", count)

        before = expiries()
        wait_until(lambda: time.time() > (folder / "expired/node-1.crt").stat().st_mtime + 1, 60, "it has expired")
        swap("expired")
        wait_logged("certificate has expired", 2)
        equal(expiries(), before)
        check("configuration" not in daemon.log_text().partition("serving")[2], daemon.log_text())


def test_stderr_that_blocks(_daemon):
    """The log is a pipe that is never read. The node drops lines, serves, and stops."""
    daemon = Daemon("--log-access=true")
    with subprocess.Popen([LETHED, *daemon.arguments], stderr=subprocess.PIPE) as daemon.process:
        try:
            daemon.wait_ready()
            fcntl.fcntl(daemon.process.stderr, fcntl.F_SETPIPE_SZ, 8192)
            wait_until(
                lambda: not re.search(rb"log_lines_dropped_total 0\n", daemon.ask("GET", "/metrics").body),
                60,
                "lines are dropped",
                pause=0,
            )
            equal(daemon.stop(), 0)
        finally:
            daemon.kill()
            shutil.rmtree(daemon.directory)
