# SPDX-License-Identifier: Apache-2.0
"""Original times and seqs, and lethectl export and import."""
import collections
import http.server
import itertools
import json
import os
import re
import subprocess
import threading
import time

from tests.lib import BIN, LETHECTL, PATIENCE, ROOT, Daemon, check, equal, run, wait_job, wait_until

from .lib import NDJSON, Client, lethectl, path_of, seqs
from .test_access import Guarded, make_token

OLD = 1460000000000


def text_of(lines):
    return "".join((line if isinstance(line, str) else json.dumps(line)) + "\n" for line in lines)


def ctl(daemon, *words, lines=None, expect=0):
    done = subprocess.run(
        [LETHECTL, *words, "-q", "-s", daemon.address],
        input=lines or "",
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    equal(done.returncode, expect, done.stderr)
    return done


def load(daemon, lines, *flags, expect=0):
    """Returns the counts that are not 0, the failed lines, and the errors."""
    done = ctl(daemon, "import", "-o", "json", *flags, lines=lines, expect=expect)
    counts = {name: count for name, count in json.loads(done.stdout).items() if count and name != "elapsed_ms"}
    failed = [
        number
        for first, last in re.findall(r"(?m)^lines? (\d+)(?: to (\d+))?:", done.stderr)
        for number in range(int(first), int(last or first) + 1)
    ]
    equal(len(failed), counts.get("failed", 0), done.stderr)
    return counts, sorted(failed), done.stderr


def line_of(name, payload, **more):
    return {"channel_type": 2, "channel_id": name, "payload": payload, **more}


def statuses(reply):
    return [line.get("code", line["status"]) for line in reply.lines[:-1]]


def test_original_time(daemon):
    client, channel = Client(daemon), (2, "original-times")
    path = path_of(channel)
    equal(client.send(channel, timestamp=int(time.time() * 1000) + 3600000, expect=422)["code"], "timestamp_in_future")
    equal(client.send(channel, timestamp=OLD, client_msg_no="a")["timestamp"], OLD)
    client.post(f"{path}/messages?timestamp={OLD + 5}", b"raw", {"Content-Type": "application/octet-stream"}, 201)
    refused = client.send(channel, timestamp=OLD + 4, expect=422)
    check(refused["code"] == "timestamp_too_early" and str(OLD + 5) in refused["detail"], refused)
    for wrong in (0, -1, OLD // 1000, OLD * 1000, OLD + 0.5, "2016-04-07", False):
        client.send(channel, timestamp=wrong, expect=400)
    falling = {"messages": [{"payload": "a", "timestamp": OLD + 7}, {"payload": "b", "timestamp": OLD + 6}]}
    equal(client.post(f"{path}/messages:batch?atomic=1", falling, expect=422).json["index"], 1)
    equal(client.send(channel)["message_seq"], 3)
    check(client.send(channel, timestamp=OLD, client_msg_no="a", expect=200)["duplicate"], "a retry")
    equal(seqs(client.page(channel, f"until={OLD + 5}")), [1, 2])
    equal(client.post(f"{path}/deletes", {"before": "2017-01-01T00:00:00Z"}, expect=200).json["deleted_count"], 2)


def test_bad_lines_change_nothing(daemon):
    client, path = Client(daemon), path_of((2, "bad-holes"))
    hole = {"start_seq": 1, "end_seq": 2}
    lines = [
        {"deleted_range": [1, 2]},
        {"deleted_range": {"start_seq": 1}},
        {"deleted_range": hole | {"x": 1}},
        {"deleted_range": hole, "payload": "a"},
        {"deleted_range": hole, "skipped_range": hole},
        {"deleted_range": hole | {"end_seq": 2**62}},
        {"payload": "a", "message_seq": 0},
        {"payload": "a", "message_seq": 1, "expected_last_seq": 0},
        {"payload": "a", "version": 2},
        {"payload": "a", "timestamp": OLD, "version": 2, "edited_at": OLD - 1},
        {"payload": "a", "timestamp": OLD, "expires_at": OLD},
        {"payload": "a", "expires_at": OLD * 2},
        {"payload": "a", "timestamp": OLD, "version": 2, "edited_at": OLD * 9},
        {"deleted_range": hole | {"start_seq": 3}},
        {"deleted_range": hole | {"start_seq": 2}},
        {"payload": "a", "message_seq": 2},
    ]
    equal(
        statuses(client.post(f"{path}/messages:batch", text_of(lines).encode(), NDJSON, 200)),
        ["bad_parameter"] * 12 + ["timestamp_in_future", "bad_range", "seq_mismatch", "seq_mismatch"],
    )
    client.post(f"{path}/messages:batch?atomic=1", {"messages": [{"deleted_range": hole}]}, expect=400)
    client.post(f"{path}/messages", {"deleted_range": hole}, expect=400)
    equal(client.get("/v1/channels?channel_prefix=bad-holes", expect=200).json["channels"], [])


def test_seqs_need_roles(_daemon):
    it = Guarded()
    for name, roles in {"writer": "write", "importer": "write,read@2/a,delete@2/a"}.items():
        it.tokens[name] = make_token(name, roles, it.file)
    lines = [
        line_of("a", "x", message_seq=1),
        {"channel_type": 2, "channel_id": "a", "deleted_range": {"start_seq": 2, "end_seq": 9}},
        {"channel_type": 2, "channel_id": "b", "skipped_range": {"start_seq": 1, "end_seq": 9}},
        line_of("c", "x", timestamp=OLD),
    ]
    with it:
        for who, wanted in {
            "writer": [403, 403, 403, 201],
            "app": [201, 403, 403, 201],
            "importer": [200, 201, 403, 201],
        }.items():
            results = it.ask(who, "POST", "/v1/messages:batch", {"messages": lines}, 200).json["results"]
            equal([one["status"] for one in results], wanted, who)
        it.ask("importer", "GET", "/v1/blocks", expect=403)


def test_failed_lines_are_named(daemon):
    """A failed line stops its channel and nothing else, so the corrected file can be imported."""
    lines = [line_of(f"named-{n % 2}", str(n), timestamp=OLD + n) for n in range(12)]
    broken = [
        "\ufeff" + json.dumps(lines[0]),
        "",
        *lines[1:5],
        lines[5] | {"timestamp": OLD * 9},
        *lines[6:],
        "{",
        line_of("named-2", "cut \ud83d"),
        line_of("named-2", "x" * 8388500),
        line_of("", "x"),
        {"channel_type": 2, "channel_id": "named-1", "retention": {"max_messages": 1}},
        {"block": {"from_uid": "named"}},
    ]
    counts, failed, _ = load(daemon, text_of(broken), "--batch", "4", "-c", "1", expect=5)
    equal((counts["stored"], failed), (8, [7, 9, 11, 13, 14, 15, 16, 17, 18, 19]))
    equal(load(daemon, text_of(lines))[0], {"stored": 4, "duplicates": 8})
    equal([one["payload"] for one in Client(daemon).page((2, "named-1"))["messages"]], ["1", "3", "5", "7", "9", "11"])


def test_the_import_position_passes_no_bad_line(daemon):
    """Otherwise the corrected line could not be stored."""
    odd = [{"rule": 1}, {"timestamp": 1000}, {"timestamp": OLD * 9}, {"from_uid": 5}, {"payload": "x" * 1100000}]
    good = [[line_of(f"odd-{n}", text, timestamp=OLD + at) for at, text in enumerate("abcd")] for n in range(len(odd))]
    broken = [line for (a, b, *rest), change in zip(good, odd) for line in (a, b | change, *rest)]
    counts, _, errors = load(daemon, text_of(broken), "-c", "1", expect=1)
    equal(counts, {"stored": len(odd), "failed": 3 * len(odd)})
    stopped = re.findall(r"channel 2/odd-(\d) has stopped at line (\d+)", errors)
    equal(stopped, [(str(n), str(4 * n + 2)) for n in range(len(odd))])
    check("correct or remove" in errors, errors)
    equal(load(daemon, text_of(sum(good, [])))[0], {"stored": 3 * len(odd), "duplicates": len(odd)})

    lines = [{"payload": text, "timestamp": OLD + at} for at, text in enumerate("abcd")]
    broken = [lines[0], lines[1] | {"payload": "cut \ud83d"}, *lines[2:]]
    counts, _, errors = load(daemon, text_of(broken), "--channel", "2/cut", expect=5)
    check(counts == {"stored": 1, "failed": 3} and "line 2 can still be added" in errors, counts, errors)
    equal(load(daemon, text_of(lines), "--channel", "2/cut")[0], {"stored": 3, "duplicates": 1})


def test_a_line_without_a_channel(daemon):
    """Whether it is then kept, corrected or removed, no other line is lost or stored twice, and none returns."""
    series = itertools.product((None, 0, 1, 2), repeat=4)
    series = [times for times in series if (known := [one for one in times if one is not None]) == sorted(known)]
    for action in "kept", "corrected", "removed":
        channels = [
            [
                line_of(f"{action}-{n}", text, timestamp=None if time is None else OLD + time)
                for text, time in zip("abcd", times)
            ]
            for n, times in enumerate(series)
        ]
        a, b, c, d = zip(*channels)
        errors = load(daemon, text_of([*a, "{", *c, *d]), expect=5)[2]
        check(f"line {len(a) + 1} can no longer be added in its place" in errors, errors)
        check(f"channel 2/{action}-0 has stopped, because line {len(a) + 1} may" in errors, errors)

        second = {"kept": ["{"], "corrected": b, "removed": []}[action]
        load(
            daemon,
            text_of([*a, *second, *c, *d]),
            "--adjust-times",
            expect={"kept": 5, "corrected": 1, "removed": 0}[action],
        )
        found = collections.defaultdict(str)
        for line in map(json.loads, ctl(daemon, "export", "--all", "--channel-prefix", action).stdout.splitlines()):
            found[line["channel_id"]] += line["payload"]
        wanted = {"kept": {"a", "acd"}, "corrected": {"abcd", "acd"}, "removed": {"acd"}}[action]
        equal((len(found), set(found.values())), (len(series), wanted), action)

    lines = [line_of("moved", "a"), "{", *(line_of("moved", "cd"[at], timestamp=OLD + at) for at in (0, 1))]
    load(daemon, text_of(lines), expect=5)
    load(daemon, text_of([lines[0], *lines[2:], line_of("moved", "b", timestamp=OLD)]), "--adjust-times")
    stored = [(one["payload"], one["timestamp"] - OLD) for one in Client(daemon).page((2, "moved"))["messages"]]
    equal(stored, [("a", 0), ("c", 0), ("d", 1), ("b", 1)])


def test_a_denied_channel_stops_no_other(_daemon):
    """The token may not write the first channel, and may not read the second, which the repetition must."""
    it = Guarded()
    token = make_token("some", "write@2/b,write@2/c,read@2/c", it.file)
    with it:
        lines = [line_of(name, "x", timestamp=OLD) for name in "aabbcc"]
        flags = "-c", "1", "--token", token
        equal(load(it.daemon, text_of(lines[:5]), *flags, expect=1)[:2], ({"stored": 3, "failed": 2}, [1, 2]))
        counts, failed, _ = load(it.daemon, text_of(lines), *flags, expect=1)
        equal((counts, failed), ({"stored": 1, "duplicates": 1, "failed": 4}, [1, 2, 3, 4]))


def test_an_export_fails_without_its_holds(_daemon):
    """Only a token that may not read the holds gives an export without them."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(500 if "holds" in self.path else 200)
            self.end_headers()
            self.wfile.write(b"{}")

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        proxy.address = f"127.0.0.1:{proxy.server_port}"
        threading.Thread(target=proxy.serve_forever, args=(0.02,), daemon=True).start()
        try:
            ctl(proxy, "export", "--all", expect=4)
        finally:
            proxy.shutdown()


def test_times_of_neighbours(daemon):
    client, channel = Client(daemon), (2, "neighbours")
    times = [
        {},
        {"timestamp": OLD + 5},
        {"timestamp": None},
        {"timestamp": OLD, "version": 2, "edited_at": OLD + 1},
        {"timestamp": OLD + 5},
        {"timestamp": OLD + 9, "ttl": "4000000000s"},
    ]
    lines = [line_of("neighbours", str(at), **time) for at, time in enumerate(times)]

    # A line that has a time keeps it, or is refused. That holds for the line before it, and for a live message.
    equal(load(daemon, text_of(lines[:5]), "--dry-run", expect=1)[1], [4])
    counts, _, errors = load(daemon, text_of(lines[:5]), expect=1)
    check(counts == {"stored": 3, "other_time": 2, "failed": 2} and "--adjust-times" in errors, counts, errors)
    equal(load(daemon, text_of(lines[:5]), "--adjust-times")[0], {"stored": 2, "other_time": 1, "duplicates": 3})
    now = client.send(channel)["timestamp"]
    equal(load(daemon, text_of(lines), "--dry-run", expect=1)[1], [6])
    equal(load(daemon, text_of(lines), expect=1)[1], [6])
    equal(load(daemon, text_of(lines), "--adjust-times")[0], {"stored": 1, "other_time": 1, "duplicates": 5})
    stored = client.page(channel)["messages"]
    equal([one["timestamp"] for one in stored], [OLD + 5] * 5 + [now] * 2)
    equal(stored[-1]["expires_at"] // 10000, (OLD + 9) // 10000 + 400000000)
    equal(load(daemon, text_of([line_of("neighbours", "older", timestamp=OLD - 1)]), expect=1)[0], {"deleted": 1})


def test_dry_run_and_blocked_users(_daemon):
    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)
        ctl(daemon, "messages", "delete", "--from-uid", "ann", "--block", "--yes")
        good = [
            line_of(name, "x", from_uid=user, timestamp=OLD, **({"message_seq": at} if name == "seqs" else {}))
            for name in ("marks", "seqs")
            for at, user in enumerate(["ann", "bob", "ann", "ann", "bob"], 1)
        ]
        good += [
            {"channel_type": 2, "channel_id": "marks", "retention": {"max_messages": 9}},
            {"block": {"from_uid": "eve"}},
        ]
        bad = [
            "{",
            line_of("marks", 7),
            line_of("marks", "x", timestamp=OLD * 9),
            line_of("marks", "x", timestamp=1),
            line_of("seqs", "x", message_seq=9),
            {"rule": {"name": "r", "all": True, "max_age": "soon"}},
        ]
        counts, failed, errors = load(daemon, text_of(good + bad), "--dry-run", expect=5)
        wanted = {"stored": 4, "blocked": 6, "holes_and_settings": 2}
        equal((counts, failed), (wanted | {"failed": 6}, list(range(13, 19))))
        check("line 1 would be not stored: the sender is blocked" in errors, errors)
        equal(client.get("/v1/channels", expect=200).json["channels"], [])
        equal(load(daemon, text_of(good), "--batch", "1", expect=1)[0], wanted)
        for name in ("marks", "seqs"):
            equal(seqs(client.page((2, name))), [2, 5])
        ctl(daemon, "user", "unblock", "ann")
        equal(load(daemon, text_of(good), expect=1)[0], {"duplicates": 6, "deleted": 6})
        ctl(daemon, "check")


def test_a_number_can_return_after_a_delete(daemon):
    first = line_of("twice", "a", timestamp=OLD, client_msg_no="1")
    load(daemon, text_of([first]))
    Client(daemon).clear((2, "twice"))
    equal(load(daemon, text_of([first | {"message_seq": 2}]), expect=1)[0], {"deleted": 1})
    equal(load(daemon, text_of([first | {"message_seq": 2, "timestamp": OLD + 1}]))[0], {"stored": 1})


def test_other_messages_are_not_known(daemon):
    client, channel = Client(daemon), (2, "occupied")
    client.fill(channel, 2)
    lines = text_of(line_of("occupied", text, message_seq=seq) for seq, text in enumerate("abcde", 1))
    for batch in ("1", "500"):
        counts, _, errors = load(daemon, lines, "--batch", batch, expect=1)
        check(counts == {"failed": 5} and "seq_taken" in errors, counts, errors)
    equal(seqs(client.page(channel)), [1, 2])


def test_repeated_import_revives_nothing(daemon):
    """The lines have equal times, and neither seqs nor a client_msg_no."""
    client, channel = Client(daemon), (2, "again")
    lines = text_of(
        [line_of("again", "same", timestamp=OLD)] * 4
        + [{"channel_type": 2, "channel_id": "again", "retention": {"max_messages": 50}}]
    )
    equal(load(daemon, lines)[0], {"stored": 4, "holes_and_settings": 1})
    client.ask("PUT", f"{path_of(channel)}/messages/1", {"payload": "new", "expected_version": 1}, expect=200)
    client.delete(f"{path_of(channel)}/messages?start_seq=3&end_seq=4", expect=200)
    equal(load(daemon, lines, expect=1)[0], {"duplicates": 2, "deleted": 3})
    equal([one["payload"] for one in client.page(channel)["messages"]], ["new", "same"])
    later = line_of("again", "same", timestamp=OLD, message_seq=2, version=2, edited_at=OLD)
    equal(load(daemon, text_of([later]), expect=1)[0], {"failed": 1})
    client.clear(channel)
    equal(load(daemon, lines, expect=1)[0], {"duplicates": 1, "deleted": 4})
    job = client.post("/v1/messages:delete", {"channel_id": "again", "forget_channels": True}, expect=202).json
    wait_job(client, "/v1/jobs/" + job["id"])
    counts, _, errors = load(daemon, lines, expect=1)
    check(counts == {"failed": 5} and "seq_skipped" in errors, counts, errors)
    equal(client.get("/v1/channels?channel_prefix=again", expect=200).json["channels"], [])


def test_settings_and_ages(_daemon):
    """Ages count from the original time. A setting that could delete other messages needs --yes."""

    def payloads(name):
        return [one["payload"] for one in client.page((2, name))["messages"]]

    with Daemon("--cluster-slot-count", "2") as daemon:
        client = Client(daemon)
        client.ask("PUT", "/v1/retention/idle", {"channel_prefix": "idle", "max_idle": "30d"}, expect=200)
        client.fill((2, "busy"), 2)
        now = client.page((2, "busy"))["messages"][0]["timestamp"]
        rule = {"name": "year", "channel_prefix": "aged", "max_age": "8760h"}
        lines = text_of(
            [
                {"rule": rule},
                line_of("aged", "old", timestamp=OLD),
                line_of("aged", "new", timestamp=now),
                line_of("ttl", "old", timestamp=OLD, ttl="24h"),
                line_of("ttl", "new", timestamp=now, ttl="24h"),
                line_of("idle", "old", timestamp=OLD),
            ]
        )
        counts, failed, errors = load(daemon, lines, expect=1)
        check(failed == [1] and "would delete 1 message now" in errors, counts, errors)
        limits = {"channel_type": 2, "channel_id": "busy", "retention": {"max_messages": 1}}
        equal(load(daemon, text_of([limits]), expect=1)[1], [1])
        for setting in ({"rule": rule | {"dry_run": True}}, limits | {"retention": {"max_age": "9d", "dry_run": True}}):
            check("'dry_run'" in load(daemon, text_of([setting]), "--yes", expect=1)[2])
        equal(load(daemon, text_of([{"rule": rule}, limits]), "--yes")[0], {"holes_and_settings": 2})
        equal(load(daemon, text_of([{"rule": rule}, limits]))[0], {"duplicates": 2})
        other = [{"rule": rule | {"max_age": "1d"}}, limits | {"retention": {"max_messages": 2}}]
        equal(load(daemon, text_of(other), "--yes", expect=1)[1], [1, 2])
        wait_until(lambda: payloads("aged") == payloads("ttl") == ["new"], PATIENCE, "the old ones expire")
        # the rule spares the channel for a day
        dry_run = {
            "channel_prefix": "idle",
            "max_idle": "30d",
            "dry_run": True,
        }
        equal(client.ask("PUT", "/v1/retention/idle", dry_run, expect=200).json["message_count"], 1)


def test_the_recipe_that_saves_a_channel_keeps_large_numbers(daemon):
    """jq 1.6 would round them"""
    payload = {"message_seq": 5, "id": 1234567890123456789}
    Client(daemon).post(path_of((2, "team")) + "/messages", {"payload": payload}, expect=201)
    with open(os.path.join(ROOT, "docs", "reference", "alerts.md"), encoding="utf-8") as page:
        recipe = "".join(line for line in page if "team.ndjson" in line and "lethectl" in line)
    environment = {"LETHE_SERVER": daemon.address, "PATH": f"{BIN}:{os.environ['PATH']}"}
    run(["sh", "-ec", recipe.replace("localhost:5002", daemon.address)], cwd=daemon.directory, **environment)
    equal([one["payload"] for one in Client(daemon).page((2, "team-saved"))["messages"]], [payload])


def test_resume(daemon):
    """The third request is stored without a reply, and the sixth is refused."""
    requests = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            requests.append(self.rfile.read(int(self.headers["Content-Length"])))
            if len(requests) >= 6:
                self.send_error(401)
                return
            reply = Client(daemon, record=False).post(self.path, requests[-1], NDJSON, 200)
            if len(requests) != 3:
                self.send_response(200)
                self.end_headers()
                self.wfile.write(reply.body)

        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(Client(daemon, record=False).get(self.path, expect=200).body)

        def log_message(self, *_):
            pass

    lines = text_of(line_of(f"resumed-{n % 3}", str(n), timestamp=OLD) for n in range(100))
    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        proxy.address = f"127.0.0.1:{proxy.server_port}"
        threading.Thread(target=proxy.serve_forever, args=(0.02,), daemon=True).start()
        counts, _, errors = load(proxy, lines, "-c", "1", "--batch", "10", expect=1)
        proxy.shutdown()
    check(counts == {"stored": 30, "duplicates": 10} and "repeat the command" in errors, counts, errors)
    equal(load(daemon, lines)[0], {"stored": 60, "duplicates": 40})
    equal(load(daemon, lines)[0], {"duplicates": 100})


def store_of(daemon):
    """All that the API shows, without what depends on the log."""
    client, channels = Client(daemon), {}
    for info in client.get("/v1/channels", expect=200).json["channels"]:
        channel = info["channel_type"], info["channel_id"]
        lines = client.get(f"{path_of(channel)}/messages:export", expect=200).lines
        channels[channel] = (
            {name: info[name] for name in info if name not in ("slot", "leader", "delete_version")},
            [line | {"message_id": None} for line in lines],
            client.get(f"{path_of(channel)}/retention", expect=200).json,
        )
    return channels, client.get("/v1/blocks", expect=200).json, client.get("/v1/retention", expect=200).json


def fill_store(client):
    def delete(name, **what):
        client.post(f"{path_of((2, name))}/deletes", what, expect=200)

    def run_job(**selector):
        wait_job(client, "/v1/jobs/" + client.post("/v1/messages:delete", selector, expect=202).json["id"])

    for name, count in {"holes": 2500, "emptied": 5, "reborn": 7}.items():
        client.fill((2, name), count)
    delete("holes", seqs=[1, 2, *range(5, 1800, 2), 2499, 2500])
    delete("emptied", keep=0)
    run_job(channel_id="reborn", forget_channels=True)
    client.send((2, "reborn"), "after skipped seqs")
    client.send((7, "a/b ü"), {"n": [1]}, timestamp=OLD, from_uid="ann", client_msg_no="1")
    client.send((7, "a/b ü"), "AP8=", payload_encoding="base64", timestamp=OLD + 9, from_uid="ann")
    for version in (1, 2):
        client.ask(
            "PUT",
            "/v1/channels/2/holes/messages/4",
            {"payload": "x" * version, "expected_version": version},
            expect=200,
        )
    run_job(from_uid="ann", before=OLD + 1, block=True)
    run_job(from_uid="bob", block=True)
    for name, limits in {"holes": {"max_age": "3650d", "max_bytes": 10**6}, "unused": {"max_messages": 5}}.items():
        client.ask("PUT", f"{path_of((2, name))}/retention", limits, expect=200)
    client.send((2, "reborn"), "for a day", ttl="24h")
    for name, rule in {
        "idle": {"channel_type": 2, "channel_prefix": "e", "max_idle": "90d"},
        "size": {"all": True, "max_messages": 10**6},
    }.items():
        client.ask("PUT", f"/v1/retention/{name}", rule, expect=200)


def test_export_and_import_give_the_same_store(_daemon):
    with Daemon("--cluster-slot-count", "3") as source, Daemon("--cluster-slot-count", "4") as target:
        fill_store(Client(source))
        lines, wanted = ctl(source, "export", "--all").stdout, store_of(source)
        equal(wanted[1], {"blocks": [{"from_uid": "ann"}, {"from_uid": "bob"}], "more": False, "next_cursor": None})
        counts = load(target, lines)[0]
        equal(sum(counts.values()), lines.count("\n"), counts)
        equal(store_of(target), wanted)
        for daemon in (source, target):
            equal(load(daemon, lines)[0], {"duplicates": lines.count("\n")})
            equal(store_of(daemon), wanted)
        ctl(target, "check")


def test_small_channels_are_exported_in_groups(_daemon):
    """With --consistency, each channel is read by itself. That must give the same lines."""
    with Daemon("--cluster-slot-count", "3") as source:
        fill_store(Client(source))
        messages = [
            {"channel_type": 2, "channel_id": f'small "{room}"', "payload": "x" * (9000 if room % 400 == 0 else room)}
            for room in range(1200)
            for _ in range(3)
        ]
        for first in range(0, len(messages), 900):
            source.ask("POST", "/v1/messages:batch", {"messages": messages[first:][:900]}, expect=200)
        for room, deleted in enumerate(([1], [2], [3], [1, 2], [1, 3], [2, 3], [1, 2, 3]), 1):
            source.ask("POST", f"/v1/channels/2/small%20%22{room}%22/deletes", {"seqs": deleted}, expect=200)
        source.ask("PUT", "/v1/channels/2/small%20%229%22/messages/2", {"payload": {"a": 1}, "expected_version": 1})

        def requests():
            lines = source.ask("GET", "/metrics").body.decode().splitlines()
            return sum(float(line.split()[-1]) for line in lines if line.startswith("lethe_http_requests_total"))

        before = requests()
        lines = ctl(source, "export", "--all").stdout
        check(0 < requests() - before < 600, f"{requests() - before} requests")
        equal(lines.splitlines(), ctl(source, "export", "--all", "--consistency", "linearizable").stdout.splitlines())


def test_a_range_that_is_null_is_no_hole(daemon):
    line = json.dumps({"payload": "a", "message_seq": 1, "deleted_range": None, "skipped_range": None})
    for stored in (1, 0):
        code, out, err = lethectl(daemon, f"echo '{line}' | lethectl import --channel 2/null-range -o json")
        equal((code, json.loads(out)["stored"]), (0, stored), err)
