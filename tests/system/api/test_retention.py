# SPDX-License-Identifier: Apache-2.0
"""Retention: limits of channels, rules, and the ttl of a message."""
import concurrent.futures
import os
import re
import subprocess
import tempfile

from tests.lib import JSON, LETHECTL, PATIENCE, Daemon, Failure, check, equal, wait_until

from .lib import Client, lethectl, path_of, seqs
from .test_access import Guarded, make_token


def until(action, wanted, seconds=120):
    wait_until(lambda: equal(action(), wanted) is None, seconds, "the effect of the limit", pause=0.2, ignore=Failure)


def count_said(daemon, command):
    """Returns the count of a dry run with an age, which the cut-off must follow."""
    code, out, err = lethectl(daemon, command)
    count, cutoff = out.splitlines()
    check(code == 0 and cutoff.startswith("Messages expire after "), out, err)
    return count


def test_dry_run_of_limits(daemon):
    client, channel = Client(daemon), (6, "tried")
    path = path_of(channel) + "/retention"
    for name in "tried", "tried-too", "untried-too":
        for _ in range(3):
            client.send((6, name), timestamp=1500000000000)
    client.send(channel)
    reply = client.ask("PUT", path, {"max_age": "6m", "dry_run": True}, expect=200).json
    equal((reply["dry_run"], reply["message_count"], reply["max_age"]), (True, 3, "6m"))
    equal(
        client.ask("PUT", "/v1/channels/6/untried/retention", {"max_age": "6m", "dry_run": True}, expect=200).json[
            "message_count"
        ],
        0,
    )
    limit = "lethectl retention limit 6/tried --max-age 6m"
    equal(count_said(daemon, limit + " --dry-run"), "would delete 3 messages now")
    check(lethectl(daemon, limit + " </dev/null")[0] != 0, "it did not ask")
    equal(client.get(path, expect=200).json["max_age"], None)
    equal(lethectl(daemon, limit + " --yes")[0], 0)
    equal(client.get(path, expect=200).json["max_age"], "6m")


def test_set_get_delete(daemon):
    client, channel = Client(daemon), (6, "limits")
    path = path_of(channel) + "/retention"
    none = {"channel_type": 6, "channel_id": "limits", "max_age": None, "max_messages": None, "max_bytes": None}
    none |= {"override_rules": False, "held": False}

    def own(reply):
        return {name: value for name, value in reply.json.items() if name != "in_force"}

    equal(own(client.get(path, expect=200)), none)
    for body, age in [
        ({"max_age": "30d", "max_messages": 100000, "max_bytes": 1073741824}, "30d"),
        ({"max_age": "48h0m0s"}, "2d"),
        ({"max_age": "1500ms"}, "1500ms"),
        ({"max_age": "90s"}, "90s"),
        ({"max_messages": 5}, None),
        ({"max_age": None, "max_messages": 6, "max_bytes": None}, None),
        ({"max_bytes": 2**63 - 1}, None),
    ]:
        wanted = {**none, **{k: v for k, v in body.items() if k in none}, "max_age": age}
        equal(own(client.ask("PUT", path, body, expect=200)), wanted)
        equal(own(client.get(path, expect=200)), wanted)
    for body in [
        {},
        {"max_age": None, "max_messages": None, "max_bytes": None},
        {"max_age": 30},
        {"max_age": "soon"},
        {"max_age": "90"},
        {"max_messages": 5, "more": 1},
        {"max_age": "0s"},
        {"max_age": "-1d"},
        {"max_messages": 0},
        {"max_messages": -1},
        {"max_messages": "5"},
        {"max_bytes": 1.5},
        [],
        7,
    ]:
        client.ask("PUT", path, body if isinstance(body, (dict, list)) else str(body), JSON, expect=400)
    equal(own(client.get(path, expect=200)), wanted)
    equal(own(client.delete(path, expect=200)), none)
    equal(own(client.get(path, expect=200)), none)
    equal(own(client.delete(path, expect=200)), none)
    client.post(path, {}, expect=405)


def test_old_messages_are_deleted(daemon):
    """Retention writes deletes to the log, and deletes only the oldest messages."""
    client = Client(daemon)
    by_count, by_bytes, free = (6, "count"), (6, "bytes"), (6, "free")
    for channel in (by_count, by_bytes, free):
        client.fill(channel, 30)
    client.ask("PUT", path_of(by_count) + "/retention", {"max_messages": 10}, expect=200)
    client.ask("PUT", path_of(by_bytes) + "/retention", {"max_bytes": 20}, expect=200)
    until(lambda: seqs(client.page(by_count)), list(range(21, 31)))
    until(lambda: seqs(client.page(by_bytes)), list(range(21, 31)))  # two digits each
    deletes = client.get(path_of(by_count) + "/deletes?include_automatic=true", expect=200).json["deletes"]
    equal(
        [(d["operator"], d["reason"], d["start_seq"], d["end_seq"]) for d in deletes],
        [("retention", "max_messages", 1, 20)],
    )
    equal(
        client.get(path_of(by_bytes) + "/deletes?include_automatic=true", expect=200).json["deletes"][0]["reason"],
        "max_bytes",
    )
    for query, is_listed in (
        ("", False),
        ("operator=retention", True),
        ("reason=max_bytes", True),
        ("operator=retention&include_automatic=0", False),
    ):
        listed = client.get(f"/v1/deletes?limit=1000&{query}".rstrip("&"), expect=200).json["deletes"]
        equal(by_bytes[1] in [one["channel_id"] for one in listed], is_listed, query)
    equal(len(seqs(client.page(free))), 30)
    client.delete(path_of(by_count) + "/retention", expect=200)


def test_a_message_has_a_ttl(daemon):
    client, channel = Client(daemon), (6, "ttl")
    path = path_of(channel) + "/messages"
    for ttl in (0, -1, 1.5, "0s", "1500ms", "soon", "", 2**32, True, False, [1]):
        check("'ttl'" in client.post(path, {"payload": "x", "ttl": ttl}, expect=400).json["detail"], ttl)
    client.post(path + "?ttl=0", "x", {"Content-Type": "application/octet-stream"}, expect=400)
    for more in ({"ttl": "7d"}, {"ttl": 1}, {}, {"ttl": 2**32 - 1}):
        client.send(channel, **more)
    client.post(path + "?ttl=1s", "x", {"Content-Type": "application/octet-stream"}, expect=201)
    client.post(
        "/message/send",
        {"channel_type": 6, "channel_id": "ttl", "from_uid": "u", "payload": "eA==", "expire": 1},
        expect=200,
    )
    until(lambda: seqs(client.page(channel)), [1, 3, 4])
    equal(
        [one.get("expires_at", one["timestamp"]) - one["timestamp"] for one in client.page(channel)["messages"]],
        [7 * 86400000, 0, (2**32 - 1) * 1000],
    )
    until(
        lambda: {
            (d["operator"], d["reason"])
            for d in client.get(path_of(channel) + "/deletes?include_automatic=true", expect=200).json["deletes"]
        },
        {("retention", "ttl")},
    )


def test_rules(_daemon):
    with Daemon("--cluster-slot-count", "4") as daemon:
        client = Client(daemon)

        def put(name, expect=200, **body):
            return Client(daemon).ask("PUT", "/v1/retention/" + name, body, expect=expect).json

        def counts():
            return {
                one["channel_id"]: one["message_count"]
                for one in client.get("/v1/channels", expect=200).json["channels"]
            }

        for name in ("a-1", "a-2", "b-1", "idle"):
            client.fill((2, name), 5)
        client.fill((3, "a-3"), 5)
        client.delete(path_of((2, "a-1")) + "/messages?start_seq=2&end_seq=2", expect=200)
        for body, word in [
            ({"all": True}, "at least one"),
            ({"max_age": "1d"}, '"all"'),
            ({"all": True, "max_idle": "0s"}, "max_idle"),
            ({"all": True, "channel_type": 2, "max_age": "1d"}, '"all"'),
            ({"channel_prefix": "", "max_age": "1d"}, "prefix"),
            ({"channel_type": 2, "channel_prefix": None, "max_age": "1d"}, "prefix"),
            ({"all": True, "max_bytes": 0}, "max_bytes"),
        ]:
            check(word in put("bad", 400, **body)["detail"], body)
        put("-bad", 400, all=True, max_age="1d")
        found = put("a", channel_type=2, channel_prefix="a-", max_messages=2, dry_run=True)
        equal((found["message_count"], found["channel_count"]), (5, 2))
        equal(client.get("/v1/retention", expect=200).json, {"rules": []})

        rule = put("a", channel_type=2, channel_prefix="a-", max_messages=2)
        equal(
            rule,
            {
                "name": "a",
                "channel_type": 2,
                "channel_prefix": "a-",
                "max_age": None,
                "max_messages": 2,
                "max_bytes": None,
                "max_idle": None,
            },
        )
        equal(client.get("/v1/retention", expect=200).json["rules"], [rule])
        with concurrent.futures.ThreadPoolExecutor(4) as threads:  # none of them is lost
            list(threads.map(lambda n: put(f"all-{n}", all=True, max_messages=4 + n, max_age="30d"), range(4)))
        equal(len(client.get("/v1/retention", expect=200).json["rules"]), 5)
        put("idle", channel_prefix="idle", max_idle="1ms")
        client.ask("PUT", path_of((2, "a-2")) + "/retention", {"max_messages": 1}, expect=200)
        client.fill((2, "a-new"), 5)
        until(counts, {"a-1": 2, "a-2": 1, "a-3": 4, "a-new": 2, "b-1": 4, "idle": 0})
        equal(client.delete("/v1/retention/a", expect=200).json, rule)
        client.delete("/v1/retention/a", expect=404)

        code, out, _ = lethectl(daemon, "lethectl retention set b --channel-prefix b- --max-messages 1 --dry-run")
        equal((code, out), (0, "would delete 3 messages in 1 channel now\n"))
        check(
            lethectl(daemon, "lethectl retention set b --channel-prefix b- --max-messages 1 </dev/null")[0] != 0,
            "it asks",
        )
        check("b" not in [one["name"] for one in client.get("/v1/retention", expect=200).json["rules"]])
        equal(lethectl(daemon, "lethectl retention set b --channel-prefix b- --max-age 9d </dev/null")[0], 0)
        check("9d" in lethectl(daemon, "lethectl retention list")[1], "the list")
        equal(lethectl(daemon, "lethectl retention remove b --yes")[:2], (0, "removed\n"))


def test_tokens_and_rules(_daemon):
    it = Guarded("--cluster-slot-count", "2")
    other = make_token("other", "delete", it.file)
    with it:
        rooms = {"channel_type": 2, "channel_prefix": "room-1", "max_age": "30d"}
        it.ask(None, "PUT", "/v1/retention/wide", {"all": True, "max_age": "90d"}, expect=200, token=other)
        it.ask("app", "PUT", "/v1/retention/mine", rooms, expect=403)
        for wider in ({"channel_prefix": "r"}, {"channel_type": 3}, {"channel_prefix": "r", "dry_run": True}):
            it.ask("part", "PUT", "/v1/retention/mine", rooms | wider, expect=403)
        it.ask("part", "PUT", "/v1/retention/wide", rooms, expect=403)
        equal(it.ask("part", "GET", "/v1/retention", expect=200).json["rules"], [])
        it.ask("part", "DELETE", "/v1/retention/wide", expect=404)
        # The operator's rule for the channels of a limited token binds that token.
        it.ask(None, "PUT", "/v1/retention/imposed", rooms, expect=200, token=other)
        it.ask("part", "PUT", "/v1/retention/imposed", rooms | {"max_age": "3650d"}, expect=403)
        it.ask("part", "DELETE", "/v1/retention/imposed", expect=403)
        it.ask(None, "DELETE", "/v1/retention/imposed", expect=200, token=other)
        for number in range(17):
            it.ask("part", "PUT", f"/v1/retention/mine-{number}", rooms, expect=200 if number < 16 else 409)
        it.ask("part", "DELETE", "/v1/retention/mine-0", expect=200)
        lists = [it.ask(token, "GET", "/v1/retention", expect=200).json["rules"] for token in ("part", "app")]
        equal([len(rules) for rules in lists], [15, 16])


def sources(reply):
    """Returns the limits in force, as {name: (value, source, rule)}."""
    limits = reply["in_force"]
    ret = {one["name"]: (limits[one["name"]], one["source"], one.get("rule")) for one in limits["sources"]}
    equal(set(ret), {name for name, value in limits.items() if name != "sources" and value is not None})
    return ret


def send_old(client, channel):
    for _ in range(3):
        client.send(channel, timestamp=1500000000000)


def test_a_channel_can_override_the_rules(daemon):
    client, kept, other = Client(daemon), (61, "board"), (61, "lunch")
    path, rule = path_of(kept) + "/retention", {"channel_type": 61, "max_age": "30d", "max_idle": "9d"}
    send_old(client, kept)
    equal(sources(client.ask("PUT", path, {"override_rules": True}, expect=200).json), {})
    send_old(client, other)
    equal(client.ask("PUT", "/v1/retention/month", {**rule, "dry_run": True}, expect=200).json["message_count"], 3)
    client.ask("PUT", "/v1/retention/month", {"channel_type": 61, "max_age": "30d"}, expect=200)
    until(lambda: seqs(client.page(other)), [])
    equal(seqs(client.page(kept)), [1, 2, 3])

    # A longer limit alone does not pass for an exception, in any reply.
    by_rule = {"max_age": ("30d", "rule", "month"), "max_messages": (5, "channel", None)}
    limits = {"max_age": "3650d", "max_messages": 5}
    equal(sources(client.ask("PUT", path_of(other) + "/retention", limits, expect=200).json), by_rule)
    equal(sources(client.get(path_of(other) + "/retention", expect=200).json), by_rule)
    listed = client.get("/v1/channels?channel_type=61&include_empty", expect=200).json["channels"]
    equal({one["channel_id"]: sources(one["retention"]) for one in listed}, {"board": {}, "lunch": by_rule})

    # The exception ends only on purpose, and a dry run counts what that would delete.
    check("'override_rules'" in client.ask("PUT", path, {"max_messages": 9}, expect=409).json["detail"])
    ending = {"max_messages": 9, "override_rules": False, "dry_run": True}
    equal(client.ask("PUT", path, ending, expect=200).json["message_count"], 3)
    reply = client.delete(path + "?dry_run", expect=200).json
    equal((reply["message_count"], sources(reply)), (3, {"max_age": by_rule["max_age"]}))
    equal(count_said(daemon, "lethectl retention reset 61/board --dry-run"), "would delete 3 messages now")
    check(lethectl(daemon, "lethectl retention reset 61/board </dev/null")[0] != 0, "it did not ask")
    equal(seqs(client.page(kept)), [1, 2, 3])

    ending = "lethectl retention limit 61/board --max-age 9d --override-rules=false --dry-run"
    equal(count_said(daemon, ending), "would delete 3 messages now")

    # A copy keeps the messages too, although the rule is there before they arrive.
    exported = lethectl(daemon, "lethectl export 61/board")[1].splitlines()
    check('"override_rules":true' in exported[0], exported)
    code, out, err = lethectl(daemon, "lethectl export 61/board | lethectl import --channel 61/copy")
    equal(code, 0, out + err)

    check("rule month" in lethectl(daemon, "lethectl retention reset 61/board --yes")[1])
    until(lambda: seqs(client.page(kept)), [])
    equal(seqs(client.page((61, "copy"))), [1, 2, 3])
    client.delete("/v1/retention/month", expect=200)


def test_an_import_says_what_would_expire(daemon):
    """before it sends the line; on a terminal, no keeps the messages for an import with other limits"""
    client, old = Client(daemon), '{"payload":"0123456789","timestamp":1460000000000}'

    def told(channel, *lines, flags="--dry-run"):
        text = "\n".join(lines)
        code, _, err = lethectl(daemon, f"echo '{text}' | lethectl import -q {flags} {channel}")
        equal(code, 0, err)
        return re.findall(r"line (\d+).* expire at once by (?:its )?(\w+)", err)

    client.ask("PUT", "/v1/retention/expiring", {"channel_type": 163, "max_age": "90d"}, expect=200)
    client.ask("PUT", path_of((164, "few")) + "/retention", {"max_messages": 2}, expect=200)
    client.ask("PUT", path_of((164, "small")) + "/retention", {"max_bytes": 15}, expect=200)
    equal(told("--channel 163/a", old, old), [("1", "max_age")])
    equal(told("--channel 163/a", old, flags=""), [("1", "max_age")])
    equal(told("--channel 164/few", old, old, old), [("3", "max_messages")])
    equal(told("--channel 164/small", old, old), [("2", "max_bytes")])
    equal(told("--channel 164/a", old, old[:-1] + ',"ttl":60}'), [("2", "ttl")])
    equal(told("--channel 163/b", '{"payload":"new"}'), [])
    equal(told("--channel 163/b", '{"retention":{"override_rules":true}}', old), [])
    equal(told("--channel 163/b", '{"hold":{"name":"h","channel_type":163,"reason":"r"}}', old), [])

    with tempfile.NamedTemporaryFile("w") as file:
        for number in range(1000):
            print(f'{{"channel_type":164,"channel_id":"c{number}",{old[1:]}', file=file)
        print(f'{{"channel_type":163,"channel_id":"last",{old[1:]}', file=file, flush=True)
        check("line 1001 on" in lethectl(daemon, f"lethectl import {file.name} --dry-run")[2], "a late channel")

    with tempfile.NamedTemporaryFile("w") as file:
        print(old, file=file, flush=True)
        master, slave = os.openpty()
        with open(master, "wb", 0) as keys, open(slave, "rb") as terminal:
            keys.write(b"n\n")
            words = [LETHECTL, "import", file.name, "--channel", "163/asked", "-s", daemon.address]
            done = subprocess.run(words, stdin=terminal, capture_output=True, timeout=PATIENCE, check=False)
        equal(done.returncode, 6, done.stderr)
        client.ask("PUT", path_of((163, "asked")) + "/retention", {"override_rules": True}, expect=200)
        equal(told("--channel 163/asked", old, flags=""), [])
        equal(seqs(client.page((163, "asked"))), [1])
    client.delete("/v1/retention/expiring", expect=200)


def test_a_repeated_import_adds_an_override(daemon):
    Client(daemon).fill((62, "board"), 3)
    copy = "lethectl export 62/board | lethectl import --channel 62/copy"
    for command in copy, "lethectl retention limit 62/board --override-rules --yes", copy:
        code, out, err = lethectl(daemon, command)
        equal(code, 0, out + err)
    check(Client(daemon).get(path_of((62, "copy")) + "/retention", expect=200).json["override_rules"])


def test_a_tenant_neither_makes_nor_ends_an_override(_daemon):
    site, forever = Guarded(), {"override_rules": True}
    roles = {"all": "read,delete", "shop": "delete@2/shop-", "eu": "delete@2/shop-eu-"}
    tokens = {name: make_token("for-" + name, role, site.file) for name, role in roles.items()}

    def ask(who, method, target, body=None, expect=200):
        return site.ask(None, method, target, body, expect, token=tokens[who]).json

    with site:
        path = "/v1/channels/2/shop-eu-1/retention"
        ask("shop", "PUT", "/v1/retention/shop", {"channel_type": 2, "channel_prefix": "shop-", "max_age": "7d"})
        equal(sources(ask("eu", "GET", path)), {"max_age": ("7d", "rule", None)})
        ask("shop", "PUT", path, forever, expect=403)
        equal(sources(ask("all", "PUT", path, forever)), {})
        ask("shop", "PUT", path, {"override_rules": False, "max_age": "1d"}, expect=403)
        ask("shop", "DELETE", path, expect=403)

        # In either order of the two requests, the override stays.
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            for number in range(40):
                path = f"/v1/channels/2/shop-{number}/retention"
                requests = [("all", forever), ("shop", {"max_messages": 9})]
                for sent in [pool.submit(put, site.daemon, path, body, tokens[who]) for who, body in requests]:
                    check(sent.result() in (200, 403))
                check(ask("all", "GET", path)["override_rules"], path)


def put(daemon, path, body, token):
    return daemon.ask("PUT", path, body, headers={"Authorization": f"Bearer {token}"}).status
