# SPDX-License-Identifier: Apache-2.0
"""Tokens: access rules, the operator of deletes, the audit log, and reloading."""
import base64
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import tempfile
import time

from tests.lib import (
    LETHE_BENCH,
    LETHECTL,
    LETHED,
    Daemon,
    background,
    check,
    equal,
    happens,
    run,
    wait_job,
    wait_until,
)

from .lib import MAKE_CERTS, Client, raw

CHANNEL = "/v1/channels/{channel_type}/{channel_id}"  # as the log has it
ROLES = {"ops": "admin,metrics", "app": "read,write", "part": "read@2/room-,delete@2/room-"}


def make_token(name, roles, file, expect=0):
    done = subprocess.run(
        [LETHED, "token", "--name", name, "--roles", roles, "--file", file], capture_output=True, text=True, check=False
    )
    equal(done.returncode, expect, done.stderr)
    return done.stdout.strip() if expect == 0 else done.stderr


class Guarded:
    """A daemon with tokens, and a client for each token."""

    def __init__(self, *flags):
        self.daemon = Daemon(*flags)
        self.file = os.path.join(self.daemon.directory, "tokens")
        self.daemon.arguments += ["--auth-tokens-file", self.file]
        self.tokens = {name: make_token(name, roles, self.file) for name, roles in ROLES.items()}

    def __enter__(self):
        self.daemon.__enter__()
        return self

    def __exit__(self, *fault):
        self.daemon.__exit__(*fault)

    def ask(self, who, method, target, body=None, expect=None, token=None):
        headers = {} if body is None else {"Content-Type": "application/json"}
        token = token or self.tokens.get(who)
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        return Client(self.daemon).ask(method, target, body, headers, expect)


def test_roles(_daemon):
    with Guarded() as it:
        messages = "/v1/channels/2/room-1/messages"
        it.ask(None, "GET", "/readyz", expect=200)
        it.ask(None, "GET", "/version", expect=200)
        refused = it.ask(None, "GET", messages, expect=401)
        equal(refused.json["code"], "unauthorized")
        equal(refused.headers["www-authenticate"], 'Bearer realm="lethe"')
        for token in ("", "x", it.tokens["app"][:-1], it.tokens["app"] + "x"):
            it.ask(None, "GET", messages, token=token or None, expect=401)
        it.ask("app", "POST", messages, {"payload": "hi"}, expect=201)
        it.ask("app", "GET", messages, expect=200)
        equal(it.ask("app", "DELETE", messages + "?start_seq=1&end_seq=1", expect=403).json["code"], "forbidden")
        it.ask("app", "GET", "/v1/admin/config", expect=403)
        it.ask("app", "GET", "/metrics", expect=403)
        it.ask("ops", "GET", messages, expect=403)
        it.ask("ops", "GET", "/v1/admin/config", expect=200)

        def count(refusal):
            figures = it.ask("ops", "GET", "/metrics", expect=200).body.decode()
            return int(re.search(rf"lethe_http_{refusal}_total (\d+)", figures)[1])

        # A loop counts a request after its reply, and another loop may serve the metrics first.
        wait_until(lambda: count("unauthorized") >= 5 and count("forbidden") >= 4, 60, "the refusals are counted")
        it.ask("part", "GET", messages, expect=200)
        it.ask("part", "GET", "/v1/channels/2/other/messages", expect=403)
        it.ask("part", "GET", "/v1/channels", expect=403)


def logged(daemon, room, *wanted):
    """Returns the log lines of a module, in the order of the wanted words, and fails if there are others. The log may
    have them in any order, because each loop writes a line when its request has ended. Health checks during the
    start are ignored."""

    def seen():
        return [line for line in daemon.log_text().splitlines() if f" {room}: " in line and "path=/readyz" not in line]

    wait_until(lambda: len(seen()) >= len(wanted), 60, f"{room} lines with {wanted}", pause=0.02)
    happens(lambda: len(seen()) > len(wanted), 0.1)
    lines = seen()
    equal(len(lines), len(wanted), lines)
    found = [[line for line in lines if words in line] for words in wanted]
    equal([len(one) for one in found], [1] * len(wanted), (wanted, lines))
    return [one[0] for one in found]


def test_a_limited_token_makes_holes_of_any_size(_daemon):
    """A hole affects only the name of its channel, also after the channel was forgotten."""
    it = Guarded()
    it.tokens["some"] = make_token("some", "write@2/room-,delete@2/room-", it.file)
    with it:
        body = {"messages": [{"deleted_range": {"start_seq": 1, "end_seq": 2**52}}]}
        equal(it.ask("some", "POST", "/v1/channels/2/room-1/messages:batch", body).json["results"][0]["status"], 201)


def test_operator_of_edits(_daemon):
    messages = "/v1/channels/2/room-1/messages"
    it = Guarded()
    it.tokens["editor"] = make_token("editor", "write@2/room-,delete@2/room-", it.file)
    with it:
        it.ask("app", "POST", messages, {"payload": "x"}, expect=201)
        for version, more in enumerate(({}, {"operator": "somebody"}), 1):
            it.ask("editor", "PUT", f"{messages}/1", {"payload": "y", "expected_version": version, **more}, expect=200)
        listed = it.ask("part", "GET", "/v1/channels/2/room-1/deletes?include_automatic=true", expect=200).json[
            "deletes"
        ]
        equal([row["operator"] for row in listed], ["editor", "editor:somebody"])


def test_operator_of_deletes(_daemon):
    """The delete log has the name of the token before the one that the request gives. The audit log has the first."""
    with Guarded() as it:
        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "secret-payload"}, expect=201)
        done = it.ask(
            "part",
            "POST",
            "/v1/channels/2/room-1/deletes",
            {"start_seq": 1, "end_seq": 1, "operator": "somebody", "reason": "because"},
            expect=200,
        )
        it.ask("app", "POST", "/v1/channels/2/room-1/deletes", {"keep": 0}, expect=403)
        it.ask("ops", "POST", "/v1/admin/delete-log:collect", {}, expect=200)
        listed = it.ask("part", "GET", "/v1/channels/2/room-1/deletes", expect=200).json["deletes"]
        equal([row["operator"] for row in listed], ["part:somebody"])
        it.ask("part", "GET", f"/v1/deletes/{done.json['delete_id']}", expect=200)
        logged(
            it.daemon,
            "audit",
            f"operator=part method=POST path={CHANNEL}/deletes status=200 result=ok request_id="
            + done.headers["x-request-id"],
            f"operator=app method=POST path={CHANNEL}/deletes status=403 result=forbidden request_id=",
            "operator=ops method=POST path=/v1/admin/delete-log:collect status=200 result=ok request_id=",
        )
        log = it.daemon.log_text()
        for secret in [*it.tokens.values(), "c2VjcmV0LXBheWxvYWQ", "secret-payload"]:
            check(secret not in log, "a secret in the log")


def test_a_token_owns_what_it_does_for_an_operator(_daemon):
    it = Guarded()
    it.tokens["other"] = make_token("other", "read@2/room-,delete@2/room-", it.file)
    with it:
        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "x"}, expect=201)
        selector = {"channel_type": 2, "channel_prefix": "room-"}
        job = it.ask("part", "POST", "/v1/messages:delete", {**selector, "operator": "other"}, expect=202).json["id"]
        it.ask("other", "GET", f"/v1/jobs/{job}", expect=404)
        equal(it.ask("other", "GET", "/v1/jobs", expect=200).json["jobs"], [])
        equal([one["id"] for one in it.ask("part", "GET", "/v1/jobs", expect=200).json["jobs"]], [job])
        wait_until(lambda: it.ask("part", "GET", f"/v1/jobs/{job}").json["state"] == "done", 60, "the job ends")

        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "x"}, expect=201)
        it.ask("part", "POST", "/v1/channels/2/room-1/deletes", {"keep": 0, "operator": "é" * 128}, expect=200)
        both = ["part:other", "part:" + "é" * 125]
        for name, wanted in ("part", both), ("part:other", both[:1]), ("other", []), ("par", []):
            listed = it.ask("app", "GET", f"/v1/deletes?operator={name}", expect=200).json["deletes"]
            equal([row["operator"] for row in listed], wanted, name)


def test_limited_tokens_learn_nothing_of_other_channels(_daemon):
    with Guarded() as it:
        it.tokens["all"] = make_token("all", "write,delete", it.file)
        it.daemon.reload("reloaded the tokens")
        it.ask("all", "POST", "/v1/channels/2/other/messages", {"payload": ""}, expect=201)
        there = it.ask("all", "POST", "/v1/channels/2/other/deletes", {"keep": 0}, expect=200).json["delete_id"]
        missing = there + "0"
        it.ask("all", "GET", f"/v1/deletes/{there}", expect=200)
        replies = []
        for name in (there, missing):
            reply = it.ask("part", "GET", f"/v1/deletes/{name}", expect=404)
            problem = {key: value for key, value in reply.json.items() if key != "request_id"}
            problem["detail"] = problem["detail"].replace(name, "ID")
            replies.append((problem, sorted(reply.headers)))
        equal(replies[0], replies[1])
        it.ask("part", "GET", "/v1/alarms", expect=403)  # an alarm can name a channel
        it.ask("app", "GET", "/v1/alarms", expect=200)


def test_traces(_daemon):
    """The audit line has the trace id of a valid traceparent. An invalid traceparent is ignored."""
    trace = "4bf92f3577b34da6a3ce929d0e0e4736"
    good = f"00-{trace}-00f067aa0ba902b7-01"
    with Guarded() as it:
        headers = {"Authorization": f"Bearer {it.tokens['part']}"}
        for number, value in enumerate(
            [
                good,
                f"cc-{trace}-00f067aa0ba902b7-01-later",
                "",
                "garbage",
                good.upper(),
                good + "-more",
                good.replace(trace, "0" * 32),
                f"ff-{trace}-00f067aa0ba902b7-01",
            ]
        ):
            reply = Client(it.daemon).delete(
                "/v1/channels/2/room-1/retention",
                {**headers, "traceparent": value, "X-Request-Id": f"r-{number}"},
                expect=200,
            )
            equal(reply.headers["x-request-id"], f"r-{number}")
            check("traceresponse" not in reply.headers, reply.headers)
        twice = (
            f"DELETE /v1/channels/2/room-1/retention HTTP/1.1\r\nHost: x\r\nX-Request-Id: r-8\r\n"
            f"Authorization: {headers['Authorization']}\r\nTraceParent: {good}\r\n"
            f"TRACEPARENT: {good}\r\n\r\n"
        )
        equal(raw(it.daemon, twice.encode())[0], 200)
        logged(
            it.daemon,
            "audit",
            *(
                f" request_id=r-{number} " + (f"trace_id={trace} client=" if number < 2 else "client=")
                for number in range(9)
            ),
        )


def test_reload(_daemon):
    with Guarded() as it:
        it.tokens["new"] = make_token("new", "read", it.file)
        it.ask("new", "GET", "/v1/cluster", expect=401)
        it.daemon.reload("reloaded the tokens count=4")
        it.ask("new", "GET", "/v1/cluster", expect=200)
        with open(it.file, "a", encoding="utf-8") as file:
            file.write("broken read\n")
        it.daemon.reload("tokens:5: the third word must be 'sha256:'")
        it.ask("new", "GET", "/v1/cluster", expect=200)
        with open(it.file, "w", encoding="utf-8") as file:
            file.write("# all gone\n")
        it.daemon.reload("has no tokens")
        it.ask("new", "GET", "/v1/cluster", expect=200)
        it.ask(None, "GET", "/v1/cluster", expect=401)


def revoke_old(name, file):
    """Returns (exit code, standard output, standard error)."""
    return run([LETHED, "token", "--name", name, "--file", file, "--revoke-old"], may_fail=True)


def test_a_second_secret_is_announced(daemon):
    words = [LETHED, "token", "--name", "app", "--roles", "read", "--file", os.path.join(daemon.directory, "twice")]
    equal(["has an older secret" in run(words)[2] for _ in range(2)], [False, True])


def open_tail(daemon, token):
    """Returns the stream after its status line."""
    with socket.create_connection(("127.0.0.1", daemon.port), 60) as link:
        link.sendall(
            "GET /v1/channels/2/room-tail/messages:tail HTTP/1.1\r\nHost: localhost\r\n"
            f"Authorization: Bearer {token}\r\nConnection: close\r\n\r\n".encode()
        )
        stream = link.makefile("rb")
    check(stream.readline().startswith(b"HTTP/1.1 200"), "the tail has not begun")
    return stream


def test_rotation(_daemon):
    """A new secret has the consumers and the jobs of its name. Revoking the old one ends only the streams of that."""
    rooms = {"channel_type": 2, "channel_prefix": "room-"}
    erasure = {**rooms, "from_uid": "ann", "erase": True, "salt": "0123456789abcdef" * 2}
    with Guarded("--cluster-slot-count", "4") as it:
        it.ask("app", "POST", "/v1/channels/2/room-1/messages", {"payload": "hi", "from_uid": "ann"}, 201)
        job = it.ask("part", "POST", "/v1/messages:delete", erasure, 202).json["id"]
        it.ask("part", "GET", f"/v1/jobs/{job}/certificate?wait=45s", expect=200)
        cursor = it.ask("part", "PUT", "/v1/consumers/search", rooms, 200).json["cursor"]

        code, _, err = revoke_old("part", it.file)
        check(code == 2 and "only one secret, which stays valid" in err, code, err)
        it.tokens["new"] = make_token("part", ROLES["part"], it.file)
        it.daemon.reload("reloaded the tokens count=4")

        with open_tail(it.daemon, it.tokens["part"]) as old_tail, open_tail(it.daemon, it.tokens["new"]) as new_tail:
            equal(revoke_old("part", it.file)[0], 0)
            it.daemon.reload("reloaded the tokens count=3")
            it.ask("part", "GET", f"/v1/jobs/{job}", expect=401)
            it.ask("app", "POST", "/v1/channels/2/room-tail/messages", {"payload": "afterwards"}, 201)
            check(b"afterwards" not in old_tail.read(), "the old secret has got a message")
            check(any(b"afterwards" in line for line in new_tail), "the tail of the new secret has ended")

        it.ask("new", "PUT", "/v1/consumers/search", {**rooms, "cursor": cursor}, 200)
        it.ask("new", "GET", f"/v1/jobs/{job}/certificate?wait=45s", expect=200)
        equal(it.ask("new", "POST", "/v1/messages:delete", erasure).json["id"], job)
        equal([one["id"] for one in it.ask("new", "GET", "/v1/jobs", expect=200).json["jobs"]], [job])


def test_a_backup_ends_when_its_token_may_not_read(_daemon):
    with Guarded("--cluster-slot-count", "1") as it, socket.socket() as link:
        for _ in range(24):  # more than the buffers of the connection
            it.ask(
                "app",
                "POST",
                "/v1/channels/2/room/messages",
                {"payload": base64.b64encode(os.urandom(600_000)).decode()},
                201,
            )
        token = make_token("backup", "admin,read", it.file)
        it.daemon.reload("reloaded the tokens count=4")
        link.settimeout(60)
        link.connect(("127.0.0.1", it.daemon.port))
        link.sendall(
            f"GET /v1/admin/backup HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
            "Connection: close\r\n\r\n".encode()
        )
        equal(link.recv(12), b"HTTP/1.1 200")
        with open(it.file, encoding="utf-8") as file:
            lines = [re.sub(r"^backup \S+", "backup admin", line) for line in file if not line.startswith("ops")]
        with open(it.file, "w", encoding="utf-8") as file:
            file.writelines(lines)
        it.daemon.reload("reloaded the tokens count=3")
        check(not link.makefile("rb").read().endswith(b"\r\n0\r\n\r\n"), "the backup is complete")


SECRET = "Zm9yLW5vYm9keS1lbHNl"  # valid as text and as base64
PLAIN = base64.b64decode(SECRET).decode()


def test_no_secrets_in_the_log(_daemon):
    """Sends payloads and valid and invalid tokens with log level debug. None of them appear in the log."""
    stray = "lethe_stray-token-of-32-letters-xyz"
    with Guarded("--log-level", "debug") as it:
        it.tokens["all"] = make_token("all", "read,write,delete,admin", it.file)
        it.daemon.reload("reloaded the tokens")
        room = "/v1/channels/2/room-1"
        payload = {"payload": SECRET, "payload_encoding": "base64", "from_uid": "u", "client_msg_no": "n-1"}
        it.ask("all", "POST", room + "/messages", payload, expect=201)
        it.ask("all", "POST", room + "/messages", payload, expect=200)
        it.ask("all", "POST", room + "/messages", {"payload": {"text": PLAIN}, "payload_encoding": "json"}, expect=201)
        it.ask("all", "POST", room + "/messages:batch", {"messages": [{"payload": SECRET}]})
        it.ask(
            "all",
            "POST",
            "/v1/messages:batch",
            {"messages": [{"channel_type": 2, "channel_id": "room-1", "payload": SECRET}]},
        )
        it.ask(
            "all",
            "POST",
            "/message/send",
            {"channel_id": "room-1", "channel_type": 2, "from_uid": "u", "payload": SECRET},
        )
        it.ask("all", "GET", room + "/messages", expect=200)
        it.ask("all", "POST", room + "/messages", {"payload": SECRET + "*", "payload_encoding": "base64"}, expect=400)
        it.ask("all", "POST", room + "/messages", {"payload": SECRET, "nonsense": SECRET})
        it.ask("all", "POST", room + "/messages", '{"payload": "' + SECRET, expect=400)
        it.ask("all", "POST", room + "/deletes", {"seqs": [1], "reason": "because"}, expect=200)
        it.ask("app", "POST", room + "/deletes", {"seqs": [SECRET]}, expect=403)
        it.ask(None, "GET", room + "/messages", token=stray, expect=401)
        it.ask("part", "GET", "/v1/channels", expect=403)
        with open(it.file, "a", encoding="utf-8") as file:
            file.write(f"ops2 {stray} sha256:{'0' * 64}\n")
        it.daemon.reload("the second word must be a list of roles")
        log = it.daemon.log_text()
        check(" debug " in log, "nothing at the level debug")
        for secret in [*it.tokens.values(), stray, SECRET, PLAIN]:
            check(secret not in log, [line for line in log.split("\n") if secret in line])


def test_audit_is_not_silenced(_daemon):
    """The general log level does not silence the audit log, but its own level does."""
    with Guarded("--log-level", "error") as it:
        it.ask("ops", "POST", "/v1/admin/delete-log:collect", {}, expect=200)
        logged(it.daemon, "audit", " info audit: ")
        equal(len(it.daemon.log_text().splitlines()), 1, it.daemon.log_text())
    with Guarded("--log-level", "debug", "--log-modules", "audit=error") as it:
        it.ask("ops", "POST", "/v1/admin/delete-log:collect", {}, expect=200)
        check(" audit: " not in it.daemon.log_text())


def test_audit_of_reads(_daemon):
    """Admin requests that only read are logged if they are denied, or if the option is set. It can be reloaded."""
    with Guarded() as it:
        it.ask("ops", "GET", "/v1/admin/config", expect=200)
        it.ask("ops", "GET", "/v1/jobs", expect=200)
        it.ask("ops", "GET", "/v1/admin/config", expect=200)
        it.ask("app", "GET", "/v1/admin/config", expect=403)
        it.ask(None, "GET", "/v1/jobs", expect=401)
        it.ask("ops", "POST", "/v1/admin/log:compact", {}, expect=200)
        logged(
            it.daemon,
            "audit",
            "operator=app method=GET path=/v1/admin/config status=403 result=forbidden",
            "operator=- method=GET path=/v1/jobs status=401 result=unauthorized",
            "operator=ops method=POST path=/v1/admin/log:compact status=200 result=ok",
        )
    with Guarded("--log-audit-reads=true") as it:
        it.ask("ops", "GET", "/v1/admin/config", expect=200)
        logged(it.daemon, "audit", "operator=ops method=GET path=/v1/admin/config status=200")


def test_access_log(_daemon):
    """The access log is off by default. It has one line per request regardless of the general level, without queries,
    payloads and tokens, and is rate-limited."""
    with Guarded("--log-level", "debug") as it:
        it.ask("app", "GET", "/v1/channels", expect=200)
        check(" access: " not in it.daemon.log_text())
    with Guarded("--log-level", "error", "--log-access=true") as it:
        sent = it.ask(
            "app",
            "POST",
            "/v1/channels/2/room%201/messages?pretty=0",
            {"payload": SECRET, "from_uid": "somebody"},
            expect=201,
        )
        it.ask("app", "GET", "/v1/channels/2/room%201/messages/7", expect=404)
        it.ask(None, "GET", "/v1/channels", expect=401, token="lethe_stray-token-of-32-letters-xyz")
        it.ask(None, "GET", "/v1//users/somebody/messages", expect=404)
        line = logged(
            it.daemon,
            "access",
            "token=app method=POST path=/v1/channels/{channel_type}/{channel_id}/messages status=201 code=ok"
            f" bytes={len(sent.body)} us=",
            "status=404 code=seq_not_found",
            "token=- method=GET path=/v1/channels status=401 code=unauthorized",
            "token=- method=- path=- status=404",
        )[0]
        check(f" request_id={sent.headers['x-request-id']}" in line and " client=127.0.0.1:" in line, line)
        log = it.daemon.log_text()
        for secret in [*it.tokens.values(), SECRET, PLAIN, "stray-token", "somebody", "pretty"]:
            check(secret not in log, secret)
    with Daemon("--log-access=true") as daemon:
        client, began, sent = Client(daemon, record=False), time.monotonic(), 0
        request = b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"

        def counts():
            """Of requests with a line, and of those without. Only a later line reports the latter."""
            lines = [line for line in daemon.log_text().splitlines() if " access: " in line]
            return len(lines), sum(int(found) for found in re.findall(r" suppressed=(\d+)", "\n".join(lines)))

        def is_limited():  # these requests need no disk and no round trip, so that even a busy machine is fast enough
            nonlocal sent
            with socket.create_connection(("127.0.0.1", daemon.port), timeout=60) as sock, sock.makefile("rb") as file:
                for _ in range(16):
                    sock.sendall(request * 500)
                    for _ in range(500):
                        check(b"HTTP/1.1 200 OK\r\n" in file)
                    sent += 500
            return counts()[1] > 0

        wait_until(is_limited, 60, "lines are left out", pause=0.5)
        wait_until(lambda: client.get("/livez", expect=200) and sum(counts()) >= sent, 60, "all are counted", pause=0.5)
        check(counts()[0] <= 1000 * (time.monotonic() - began + 2) + 100, counts())


def ctl(daemon, *words, **environment):
    return subprocess.run(
        [LETHECTL, *words, "--server", f"https://127.0.0.1:{daemon.port}"],
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
        env={"PATH": os.environ["PATH"], **environment},
    )


def test_https_at_a_plain_port(daemon):
    """lethectl says what to change."""
    seen = ctl(daemon, "get", "2/a")
    check(seen.returncode != 0 and "use http://" in seen.stderr, seen.stderr)


def test_tls(_daemon):
    """HTTPS with tokens. A client without the CA certificate cannot connect, the server certificate can be replaced
    while the server runs, and lethectl accepts a CA certificate."""
    with tempfile.TemporaryDirectory(prefix="lethe-tls-") as folder:

        def make(*flags):
            subprocess.run([MAKE_CERTS, *flags, folder, "api", "1"], check=True, capture_output=True)

        make()
        authority, tokens = os.path.join(folder, "ca.crt"), os.path.join(folder, "tokens")
        token = make_token("all", "read,write,delete,admin", tokens)
        with Daemon(
            "--http-tls-certificate",
            os.path.join(folder, "node-1.crt"),
            "--http-tls-key",
            os.path.join(folder, "node-1.key"),
            "--auth-tokens-file",
            tokens,
            authority=authority,
        ) as daemon:
            client = Client(daemon)
            client.get("/v1/cluster", expect=401)
            client.get("/v1/cluster", headers={"Authorization": "Bearer " + token}, expect=200)
            sent = ctl(daemon, "send", "2/a", "hello", "--token", token, "--cacert", authority)
            equal(sent.returncode, 0, sent.stderr)
            seen = ctl(daemon, "get", "2/a", LETHE_TOKEN=token, LETHE_CACERT=authority)
            check("hello" in seen.stdout, seen.stdout, seen.stderr)
            seen = ctl(daemon, "get", "2/a", "--token", token, "--insecure")
            check("hello" in seen.stdout, seen.stdout, seen.stderr)
            strange = ctl(daemon, "get", "2/a", "--token", token)
            check(strange.returncode not in (0, 1), strange.returncode, strange.stderr)
            check("certificate" in strange.stderr, strange.stderr)
            missing = ctl(daemon, "get", "2/a", "--cacert", authority + "x")
            check(missing.returncode != 0 and "ca.crtx" in missing.stderr, missing.stderr)
            anonymous = ctl(daemon, "get", "2/a", "--cacert", authority)
            check(anonymous.returncode != 0 and "unauthorized" in anonymous.stderr, anonymous.stderr)
            before = ssl.get_server_certificate(("127.0.0.1", daemon.port))
            make("--days", "30")
            daemon.process.send_signal(signal.SIGHUP)
            wait_until(
                lambda: ssl.get_server_certificate(("127.0.0.1", daemon.port)) != before, 60, "a new certificate"
            )
            client.get("/livez", expect=200)  # the existing connection
            Client(daemon).get("/livez", expect=200)


def bench(target, *words, **environment):
    return subprocess.run(
        [LETHE_BENCH, *words, "--quiet", "--json", "--target", target],
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
        env={"PATH": os.environ["PATH"], **environment},
    )


def test_load_over_tls(_daemon):
    """lethe-bench over HTTPS: all kinds of requests, large replies, closed connections, and an unknown CA."""
    with tempfile.TemporaryDirectory(prefix="lethe-tls-") as folder:
        subprocess.run([MAKE_CERTS, folder, "api", "1"], check=True, capture_output=True)
        authority, tokens = os.path.join(folder, "ca.crt"), os.path.join(folder, "tokens")
        token = make_token("all", "read,write,delete", tokens)
        with Daemon(
            "--http-tls-certificate",
            os.path.join(folder, "node-1.crt"),
            "--http-tls-key",
            os.path.join(folder, "node-1.key"),
            "--auth-tokens-file",
            tokens,
            authority=authority,
        ) as daemon:
            target = f"https://{daemon.address}"
            for words in (
                ["single", "-n", "500"],
                ["ndjson", "-n", "20"],
                ["raw", "-n", "50", "-s", "200000"],
                ["page", "-n", "100", "--limit", "1000", "--preload", "1000", "-s", "600"],
                ["mixed", "-d", "2s", "--numbers", "--preload", "100"],
                ["delete", "--delete-size", "50"],
                ["single", "-d", "1s", "--rate", "200"],
            ):
                seen = bench(
                    target, *words, "-c", "8", "--channels", "4", "--verify", LETHE_TOKEN=token, LETHE_CACERT=authority
                )
                equal(seen.returncode, 0, f"{words}: {seen.stdout} {seen.stderr}")
                figures = json.loads(seen.stdout)
                check(figures["requests"] > 0, figures)
                equal([figures[name] for name in ("failed", "unknown", "refused", "broken")], [0] * 4, figures)
            seen = bench(target, "single", "-n", "1", "--token", token, "--insecure")
            equal(seen.returncode, 0, seen.stderr)
            strange = bench(target, "single", "-n", "1", "--token", token)
            equal(strange.returncode, 3, strange.stderr)
            check("certificate" in strange.stderr, strange.stderr)
            missing = bench(target, "single", "-n", "1", "--token", token, "--cacert", authority + "x")
            check(missing.returncode != 0 and "ca.crtx" in missing.stderr, missing.stderr)
            anonymous = bench(target, "single", "-n", "1", "--cacert", authority)
            equal(anonymous.returncode, 1, anonymous.stderr)
            check("unauthorized" in anonymous.stderr, anonymous.stderr)
            with background(
                [
                    LETHE_BENCH,
                    "raw",
                    "-s",
                    "200000",
                    "-d",
                    "1h",
                    "--channels",
                    "1",
                    "--prefix",
                    "last-",
                    "--target",
                    target,
                ],
                LETHE_TOKEN=token,
                LETHE_CACERT=authority,
            ) as load:
                wait_until(
                    lambda: "last-" in ctl(daemon, "channel", "list", LETHE_TOKEN=token, LETHE_CACERT=authority).stdout,
                    60,
                    "the load runs",
                )
                daemon.kill()
                load.send_signal(signal.SIGINT)
                check(load.wait(60) in (0, 1), f"exit code {load.returncode} after the server has died")
            daemon.start().wait_ready(daemon.timeout, daemon.probe)


def test_own_name(_daemon):
    """Without tokens, a node is reached by its configured name, and by no other name with a dot."""
    with Daemon("--http-advertise", "node-1.example.org:5001") as daemon:
        for name, status in [("node-1.example.org", 200), ("NODE-1.example.org:80", 200), ("example.org", 403)]:
            for path, expected in {"/v1/cluster": status, "/version": status, "/readyz": 200, "/ui/": 200}.items():
                equal(raw(daemon, f"GET {path} HTTP/1.1\r\nHost: {name}\r\n\r\n".encode())[0], expected, name + path)


def test_invalid_files(_daemon):
    """The server does not start with an invalid tokens file, or without tokens on a public address."""
    with tempfile.TemporaryDirectory(prefix="lethe-tokens-") as folder:
        file = os.path.join(folder, "tokens")
        equal(make_token("a b", "read", file, expect=2).count("the name must have"), 1)
        check("unknown role" in make_token("a", "root", file, expect=2))
        check(not os.path.exists(file), "a refused token left a file")
        make_token("a", "read", file)
        check("differs from line 1 in the role 'write'" in make_token("a", "write", file, expect=2))
        with open(file, "a", encoding="utf-8") as out:
            out.write("b\n")
        data = ["--data-dir", os.path.join(folder, "data")]
        peers = [
            "--cluster-members",
            "a@127.0.0.1:0",
            "--cluster-tls-authority",
            file + "x",
            "--cluster-tls-certificate",
            file,
            "--cluster-tls-key",
            file,
        ]
        for flags, words in [
            (["--check-config", "--auth-tokens-file", file], "tokens:2: no roles"),
            (["--check-config", *peers], "tokensx: cannot read it: No such file"),
            (peers, "tokensx: cannot read it: No such file"),
            (["--auth-tokens-file", file], "tokens:2: no roles"),
            (["--auth-tokens-file", file + "x"], "tokensx"),
            (["--http-tls-certificate", file], "set together"),
            (["--check-config", "--http-tls-certificate", file, "--http-tls-key", file], "no PEM certificate"),
            (["--http-listen", "0.0.0.0:0"], "'auth.tokens_file'"),
        ]:
            done = subprocess.run([LETHED, *data, *flags], capture_output=True, text=True, check=False, timeout=60)
            check(done.returncode == 2 and words in done.stderr, flags, done.stderr)
            check(not os.path.exists(data[1]), flags, "left a data directory")


def test_files_are_private(_daemon):
    """Whatever the mode of the data directory and the umask are, no other user can read payloads."""
    with Daemon(wrapper=("sh", "-c", 'umask 022; exec "$@"', "sh")) as daemon:
        data = daemon.data_dir
        os.chmod(data, 0o755)
        daemon.restart()
        client = Client(daemon, record=False)
        client.send((2, "private"), SECRET)
        job = client.post("/v1/admin/compactions", {}, expect=202).json
        wait_job(client, f"/v1/jobs/{job['id']}")
        check("other users can list the data directory" in daemon.log_text(), daemon.log_text())
        found = [os.path.join(top, name) for top, _, names in os.walk(data) for name in names]
        check(any(name.endswith(".sst") for name in found) and any(name.endswith(".log") for name in found), found)
        equal([name for name in found if os.stat(name).st_mode & 0o077], [])


def test_a_limited_token_sees_its_deletes_in_a_forgotten_channel(_daemon):
    it = Guarded("--cluster-slot-count", "2")
    for name, roles in ("rooms", "write@2/room-,delete@2/room-"), ("halls", "delete@2/hall-"), ("all", "delete"):
        it.tokens[name] = make_token(name, roles, it.file)

    with it:
        it.ask("app", "PUT", "/v1/consumers/foreign", {"channel_type": 2}, expect=200)
        for forgetter in "rooms", "all":
            channel = f"/v1/channels/2/room-of-{forgetter}"
            it.ask("rooms", "POST", f"{channel}/messages", {"payload": "hi"}, expect=201)
            deleted = it.ask("rooms", "DELETE", f"{channel}/messages/1?erase=true", expect=200).json
            status = f"/v1/deletes/{deleted['delete_id']}"

            forget = {"channel_type": 2, "channel_prefix": "room-", "forget_channels": True}
            it.ask(forgetter, "POST", "/v1/messages:delete", forget, expect=202)
            wait_until(lambda: not it.ask("all", "GET", status).json["channel_id"], 60, "the channel is forgotten")

            shown = it.ask("rooms", "GET", status, expect=200).json
            check("foreign" not in json.dumps(shown), f"the status names a consumer outside the prefix: {shown}")
            wait_until(lambda: it.ask("rooms", "GET", f"{status}/certificate").status == 200, 60, "a certificate")
            it.ask("halls", "GET", status, expect=404)
            it.ask("halls", "GET", f"{status}/certificate", expect=404)


def test_a_token_named_retention_does_not_own_the_expiries(_daemon):
    it = Guarded("--cluster-slot-count", "1")
    for name, roles in ("retention", "read@2/hall-"), ("all", "read,write,delete,admin"):
        it.tokens[name] = make_token(name, roles, it.file)

    def records():
        return it.ask("all", "GET", "/v1/deletes?include_automatic=true", expect=200).json["deletes"]

    with it:
        it.ask("all", "POST", "/v1/channels/2/room-1/messages", {"payload": "hi", "ttl": "1s"}, expect=201)
        expiry = wait_until(records, 60, "the message has expired")[0]
        equal(expiry["operator"], "retention")

        it.ask("all", "POST", "/v1/messages:delete", {"channel_id": "room-1", "forget_channels": True}, expect=202)
        wait_until(lambda: not records()[0]["channel_id"], 60, "the channel is forgotten")
        it.ask("retention", "GET", f"/v1/deletes/{expiry['delete_id']}", expect=404)
