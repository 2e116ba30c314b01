# SPDX-License-Identifier: Apache-2.0
"""scripts/convert-export, and the import of its lines."""
import gzip
import io
import json
import os
import random
import re
import subprocess
import sys
import time
import zipfile
import zoneinfo

from tests.lib import ROOT, check, equal, run

from .lib import Client, path_of
from .test_import import OLD, load, text_of

SCRIPT = os.path.join(ROOT, "scripts", "convert-export")


def write_files(daemon, name, files):
    """Returns a folder and a zip file with these files, each with a byte order mark."""
    folder = os.path.join(daemon.directory, name)
    os.mkdir(folder)
    with zipfile.ZipFile(folder + ".zip", "w") as archive:
        for path, content in files.items():
            os.makedirs(os.path.dirname(os.path.join(folder, path)), exist_ok=True)
            with open(os.path.join(folder, path), "w", encoding="utf-8-sig") as file:
                file.write(content if isinstance(content, str) else json.dumps(content))
            archive.write(os.path.join(folder, path), path)
    return folder, folder + ".zip"


def convert(*words, expect=0):
    done = subprocess.run([SCRIPT, *words], capture_output=True, encoding="utf-8", check=False)
    check(done.returncode == expect and "Traceback" not in done.stderr, done.stderr)
    return done


def check_conversion(daemon, done, wanted, lost, other_time=0):
    """wanted: (sender, time, id, version, payload) of each message, by channel. lost: counts, by a part of their
    text"""
    count = sum(map(len, wanted.values()))
    counts = load(daemon, done.stdout, *["--adjust-times"] * bool(other_time))[0]
    equal(counts, {"stored": count} | ({"other_time": other_time} if other_time else {}))
    equal(load(daemon, done.stdout)[0], {"duplicates": count})
    for channel, messages in wanted.items():
        equal(
            [
                (one["from_uid"], one["timestamp"], one["client_msg_no"], one.get("version", 1), one["payload"])
                for one in Client(daemon).page(channel)["messages"]
            ],
            messages,
            channel,
        )
    for text, number in lost.items():
        check(re.search(f" {number} .*{text}", done.stderr), text, done.stderr)


def test_slack(daemon):
    first = {
        "type": "message",
        "user": "U1",
        "ts": "1460000000.999900",
        "text": "cut \ud83d",
        "thread_ts": "1460000000.999900",
        "reactions": [{"name": "tada", "users": ["U2"], "count": 1}],
    }
    files = {
        "channels.json": [{"id": "C1", "name": "küche"}],
        "dms.json": [{"id": "D1", "members": ["U1", "U2"]}],
        "users.json": [{"id": "U1"}, {"id": "U2"}],
        "küche/2016-04-08.json": [
            {
                "user": "U2",
                "ts": "1460090001.000000",
                "text": "reply",
                "thread_ts": first["ts"],
                "edited": {"user": "U2", "ts": "1460090005.000000"},
                "files": [{"name": "a.png"}],
            },
            {"subtype": "bot_message", "bot_id": "B1", "ts": "1460090000.000000", "text": "old"},
            {
                "subtype": "message_changed",
                "ts": "1460090002.000000",
                "original_ts": "1460090000.000000",
                "text": "new",
                "previous": {"text": "old"},
            },
            {"subtype": "message_deleted", "ts": "1460090003.000000", "original_ts": "1460000001.000000"},
            {"subtype": "tombstone", "ts": "1460090004.000000"},
            first,
            {"text": "no time", "attachments": [{"title": "card"}], "blocks": [{"type": "rich_text"}]},
        ],
        "küche/2016-04-07.json": [first, {"user": "U1", "ts": "1460000001.000000", "text": "deleted"}],
        "D1/2016-04-07.json": [
            {"subtype": "file_comment", "comment": {"user": "U2"}, "ts": "1460000002.000000", "text": "direct"},
            {"user": "U1", "ts": "1460000003.000000", "text": "deleted"},
            {"subtype": "message_deleted", "ts": "1460000004.000000", "original": {"ts": "1460000003.000000"}},
            {"subtype": "message_changed", "ts": "1460000005.000000", "original_ts": "1.0", "text": "alone"},
        ],
    }
    folder, archive = write_files(daemon, "slack", files)
    done = convert("slack", archive, "--prefix", "s-")
    equal(convert("slack", folder, "--prefix", "s-").stdout, done.stdout)
    check_conversion(
        daemon,
        done,
        {
            (2, "s-C1"): [
                ("U1", OLD + 999, first["ts"], 1, {"text": "cut \ufffd"}),
                ("", OLD + 999, "", 1, {"text": "no time", "extra": {"attachments": [{"title": "card"}]}}),
                ("B1", OLD + 90000000, "1460090000.000000", 2, {"text": "new", "kind": "bot_message"}),
                (
                    "U2",
                    OLD + 90001000,
                    "1460090001.000000",
                    2,
                    {"text": "reply", "reply_to": first["ts"], "files": ["a.png"]},
                ),
            ],
            (1, "s-D1"): [
                (
                    "U2",
                    OLD + 2000,
                    "1460000002.000000",
                    1,
                    {"text": "direct", "kind": "file_comment", "extra": {"comment": {"user": "U2"}}},
                )
            ],
        },
        {
            "reactions": 2,
            "profiles": 1,
            "repetitions": 1,
            "contents of files": 1,
            "deletes": 2,
            "export lacks": 1,
        },
        other_time=1,
    )


def zip_of(files):
    """The bytes of a zip file. A name in bytes is stored unchanged, without the flag for UTF-8."""
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in files.items():
            stand_in = "?" * len(name) if isinstance(name, bytes) else name
            archive.writestr(stand_in, content if isinstance(content, (str, bytes)) else json.dumps(content))
    ret = data.getvalue()
    for name in files:
        ret = ret.replace(b"?" * len(name), name) if isinstance(name, bytes) else ret
    return ret


def check_odd_exports(daemon, kind, cases, *flags):
    """cases: the input, the texts that it must give, and what the error must name, or None for success."""
    path, wrong = os.path.join(daemon.directory, "odd-" + kind), []
    for number, (data, texts, error) in enumerate(cases):
        with open(path, "wb") as file:
            file.write(zip_of(data) if isinstance(data, dict) else data)
        command = [SCRIPT, kind, path, *flags]
        done = subprocess.run(command, capture_output=True, encoding="utf-8", check=False)
        found = "".join(json.loads(line)["payload"]["text"] for line in done.stdout.splitlines())
        is_reported = (error or "") in done.stderr and "Traceback" not in done.stderr and "secret" not in done.stderr
        if (found, done.returncode) != (texts, int(error is not None)) or not is_reported:
            wrong.append(f"case {number}: {found!r}, exit code {done.returncode}: {done.stderr[:100]}")
    check(not wrong, "\n".join(wrong))


def test_odd_exports_of_slack(daemon):
    def day(text, ts="1460000001.0", **more):
        return [{"user": "U1", "ts": ts, "text": text, **more}]

    good = {"channels.json": [{"id": "C1", "name": "küche"}], "küche/2016-04-07.json": day("a", "1460000000.0")}
    two = good | {"groups.json": [{"id": "G1", "name": "other"}], "other/2016-04-07.json": day("z")}
    later = "küche/2016-04-08.json"
    cases = [
        ({"top\\" + name.replace("/", "\\"): content for name, content in good.items()}, "a", None),
        (good | {later.encode("cp437"): day("b")}, "ab", None),
        (good | {"./ku\u0308che/2016-04-08.json": day("b"), "top/__MACOSX/küche/._2016-04-08.json": "x"}, "ab", None),
        (good | {later: json.dumps(day("b")).encode("utf-16")}, "ab", None),
        (good | {"küche/2016-04-08 (1).json": day("b")}, "ab", None),
        (good | {"küche/canvas_in_the_conversation.json": [{"user": "USLACKBOT", "text": "no message"}]}, "a", None),
        (good | {later: day(["b"])}, 'a["b"]', None),
        (two | {"küche/2016-04-01.json": '[{"text": "secret', later: day("b")}, "z", "channel 2/C1 is left out"),
        (two | {later: day("b"), "./" + later: day("c")}, "z", "channel 2/C1 is left out"),
        (two | {"2/channels.json": "[", "2/" + later: day("b")}, "z", "channel 2/C1 is left out"),
        (good | {later: ["secret", *day("b")]}, "ab", "not objects"),
        (good | {later: day("secret", "1460000000.0")}, "a", "different messages"),
        (good | {"dms.json": "[", "D1/2016-04-07.json": day("b")}, "a", "D1: no list"),
        (two | {"part-2.zip": zip_of(good)}, "z", "part-2.zip"),
        ({"channels.json": good["channels.json"]}, "", "no messages"),
    ]
    check_odd_exports(daemon, "slack", cases)


def test_odd_exports_of_telegram(daemon):
    def chat(number, text, **more):
        return {"id": number, "messages": [{"id": 1, "date_unixtime": "1460000000", "text": text, **more}]}

    def export(*chats, encoding="utf-8"):
        return json.dumps({"chats": {"list": [*chats, chat(9, "z")]}}).encode(encoding)

    local = {"id": 2, "date": "2016-04-07T10:00:00", "text": "b"}
    cases = [
        (export(encoding="utf-16"), "z", None),
        (export(chat(1, "a")).replace(b'"a"', b'"\0\xff"'), "\0\ufffdz", None),
        (export(chat(1, None, text_entities=[{"text": "a"}])), "az", None),
        (export({"id": 1, "messages": chat(1, "a")["messages"] + [local]}), "abz", None),
        (export(chat(None, "secret")), "z", "chat number 1"),
        (export({"id": 1, "messages": {"1": local}}), "z", "chat 1"),
        (json.dumps({"chats": [chat(1, "a")]}).encode(), "", "not an array"),
    ]
    check_odd_exports(daemon, "telegram", cases)


def test_odd_exports_of_mattermost(daemon):
    def post(text, **more):
        return {"type": "post", "post": {"team": "t", "channel": "c", "create_at": OLD, "message": text, **more}}

    def export(*lines):
        return text_of([{"type": "version", "version": 1}, *lines, post("z")])

    cases = [
        ({"top/import.jsonl": export().replace("\n", "\r\n").encode("utf-16"), "top/data/a.jsonl": "x"}, "z", None),
        (export(post("a"), post("a")).encode(), "az", None),
        (export(post("a", channel="d"), json.dumps(post("secret", channel="d"))[:-3]).encode(), "z", "2/t/d is left"),
        (export('{"message": "secret').encode(), "", "line 2"),
        ((export() + json.dumps(post("secret", channel="d"))[:-3]).encode(), "", "any channel"),
        ({"import.jsonl": export(), "more.jsonl.gz": "x"}, "", "any channel"),
        (export({"type": "direct_post", "direct_post": {"channel_members": []}}).encode(), "z", "line 2"),
        (export({"type": "group_post"}).encode(), "z", "line 2"),
        (export(post("a", replies={"message": "secret"})).encode(), "az", "line 2"),
    ]
    check_odd_exports(daemon, "mattermost", cases)


def test_odd_exports_of_chatgpt(daemon):
    def talk(name, content):
        return {"id": name, "title": "-", "mapping": {"m": {"message": {"content": content}}}}

    good, second = {"conversations-001.json": [talk("z", {"parts": ["z"]})]}, "conversations-000.json"
    cases = [
        (good | {second: [talk("a", "a"), talk("b", {"parts": "b"})]}, "-a-b-z", None),
        (
            {second: [{"id": "a", "mapping": {"m": {"message": {"author": {"role": "user"}, "content": "q"}}}}]},
            "q",
            None,
        ),
        (good | {second: '[{"title": "secret'}, "-z", second),
        (good | {second: [{"id": "a", "messages": ["secret"]}]}, "-z", "conversation a"),
        (good | {second: [{"id": "a", "mapping": {"m": {"parent": "m"}}}]}, "-z", "conversation a"),
        (good | {"part-2.zip": zip_of(good), "upload.zip": zip_of({"a": "x"})}, "-z", "(errors: 1)"),
    ]
    check_odd_exports(daemon, "chatgpt", cases, "--owner", "ann")


def test_no_odd_message_stops_its_channel(daemon):
    """Nobody can correct a line in a pipe."""
    now, day = int(time.time()), 86400
    odd = [{"date_unixtime": str(one)} for one in (0, 1000, now + 30 * day, now + 5000 * day, 10**15)]
    odd += [{"edited_unixtime": str(now + day)}, {"poll": {"\ud800": 1, "\ud801": 2}}]
    odd += [{"poll": json.loads("[" * 70 + "]" * 70)}, {"poll": dict.fromkeys(map(str, range(66000)), 0)}]
    odd += [{"text": "ü" * 530000}]

    def chat(name, *changes):
        messages = [{"id": at, "date_unixtime": str(OLD // 1000 + at), "text": str(at)} for at in range(len(changes))]
        return {"id": name, "messages": [one | change for one, change in zip(messages, changes)]}

    chats = [chat(f"item-{n}", {}, change, {}) for n, change in enumerate(odd)]
    chats += [chat("item-last", {}, {"date_unixtime": str(now + day)})]
    folder, _ = write_files(daemon, "items", {"result.json": {"chats": {"list": chats}}})
    done = convert("telegram", f"{folder}/result.json", expect=1)
    equal(re.findall(r"channel 2/item-(\w+)", done.stderr), ["7", "8", "9", "last"])
    equal(load(daemon, done.stdout)[0], {"stored": 3 * len(odd) + 1, "other_time": 5})
    equal(Client(daemon).page((2, "item-9"))["messages"][1]["payload"], {"text": "", "left_out": ["text"]})


def test_telegram(daemon):
    group = {
        "id": 77,
        "type": "private_group",
        "name": "Choir",
        "messages": [
            {
                "id": 3,
                "type": "service",
                "date": "-",
                "date_unixtime": "1460000000",
                "actor_id": "user1",
                "action": "create_group",
                "text": "",
            },
            {
                "id": 9,
                "type": "message",
                "date_unixtime": "1460000000",
                "edited_unixtime": "1460000009",
                "from_id": "user2",
                "text": ["see ", {"type": "text_link", "text": "this", "href": "https://example.org/"}],
                "reply_to_message_id": 3,
                "photo": "photos/a.jpg",
                "poll": {"question": "?"},
            },
            {
                "id": 10,
                "date_unixtime": "1459999999",
                "edited_unixtime": "1460000009",
                "from_id": "user2",
                "text": "back",
                "reactions": [{"emoji": "+"}],
            },
        ],
    }
    local = {
        "id": 2**32 + 5,
        "type": "personal_chat",
        "messages": [  # the clocks went back at 03:00
            {
                "id": number,
                "date": f"2016-10-30T{time_of_day}:00",
                "edited": "1970-01-01T01:00:00",
                "from_id": 1 + number // 2 * 2**32,
                "text": "a",
            }
            for number, time_of_day in enumerate(["02:50", "02:10"], 1)
        ],
    }
    folder, _ = write_files(
        daemon,
        "telegram",
        {
            "result.json": {"contacts": {}, "chats": {"list": [group]}, "left_chats": {"list": [local]}},
            "chat.json": group,
        },
    )
    whole = [f"{folder}/result.json", "--one-account"]
    check("--timezone" in convert("telegram", *whole, expect=1).stderr, "local times")
    has_zone = "Europe/Berlin" in zoneinfo.available_timezones()
    done = convert("telegram", *([*whole, "--timezone", "Europe/Berlin"] if has_zone else [f"{folder}/chat.json"]))
    check(done.stdout.endswith(convert("telegram", f"{folder}/chat.json").stdout), "one chat")
    check_conversion(
        daemon,
        done,
        {
            (2, "77"): [
                ("user1", OLD, "3", 1, {"text": "", "kind": "create_group"}),
                (
                    "user2",
                    OLD,
                    "9",
                    2,
                    {
                        "text": "see this",
                        "reply_to": "3",
                        "files": ["photos/a.jpg"],
                        "links": ["https://example.org/"],
                        "extra": {"poll": {"question": "?"}},
                    },
                ),
                ("user2", OLD, "10", 1, {"text": "back"}),
            ],
            (1, "5"): [("user1", 1477788600000, "1", 1, {"text": "a"}), ("user1", 1477789800000, "2", 1, {"text": "a"})]
            * has_zone,
        },
        {"marks of edits": 1, "formats": 1},
        other_time=1,
    )
    folder, _ = write_files(
        daemon,
        "escapes",
        {
            "result.json": r"""{"id": 78, "messages": [{"id": 1, "date_unixtime": "1460000000",
        "text": "\x1B \\x41 \\\x00", "photo": "(File not included. Change data exporting settings to download.)"}]}"""
        },
    )
    check_conversion(
        daemon,
        convert("telegram", f"{folder}/result.json"),
        {(2, "78"): [("", OLD, "1", 1, {"text": "\x1b \\x41 \\\x00", "files": ["photo"]})]},
        {"contents of files": 1},
    )


def test_mattermost(daemon):
    def post(user, after, text, **more):
        return {"user": user, "create_at": OLD + after, "message": text, "edit_at": 0, **more}

    town = {"team": "acme", "channel": "town"}
    lines = [
        {"type": "version", "version": 1},
        {"type": "user", "user": {"username": "ann"}},
        {"type": "post", "post": post("bob", 5, "later", **town, reactions=[{"emoji_name": "+1"}])},
        {
            "type": "post",
            "post": post(
                "ann",
                0,
                "root",
                **town,
                replies=[
                    post("eve", 9, "last", edit_at=OLD + 20),
                    post("eve", 5, "same time", attachments=[{"path": "x/a.txt"}]),
                ],
            ),
        },
        {"type": "direct_post", "direct_post": post("bob", 1, "hi", channel_members=["bob", "ann"])},
    ]
    folder, archive = write_files(
        daemon,
        "mattermost",
        {"import.jsonl": text_of(lines), "data/other": text_of([lines[0] | {"version": 2}, *lines[1:]])},
    )
    done = convert("mattermost", archive)
    equal(convert("mattermost", f"{folder}/import.jsonl").stdout, done.stdout)
    check_conversion(
        daemon,
        done,
        {
            (2, "acme/town"): [
                ("ann", OLD, f"{OLD}", 1, {"text": "root"}),
                ("bob", OLD + 5, f"{OLD + 5}", 1, {"text": "later"}),
                ("eve", OLD + 5, f"{OLD + 5}-2", 1, {"text": "same time", "reply_to": f"{OLD}", "files": ["a.txt"]}),
                ("eve", OLD + 9, f"{OLD + 9}", 2, {"text": "last", "reply_to": f"{OLD}"}),
            ],
            (1, "ann,bob"): [("bob", OLD + 1, f"{OLD + 1}", 1, {"text": "hi"})],
        },
        {"reactions": 1, "type 'user'": 1},
    )
    check("version 1" in convert("mattermost", f"{folder}/data/other", expect=1).stderr, "another file")


def test_chatgpt(daemon):
    def node(parent, role, after, *parts, **content):
        return {
            "parent": parent,
            "message": {
                "author": {"role": role},
                "create_time": after and OLD / 1000 + after,
                "content": content or {"content_type": "text", "parts": parts},
            },
        }

    def export(name, mapping, **more):
        talk = {
            "id": "talk",
            "title": "Soup",
            "create_time": OLD / 1000,
            "mapping": mapping,
            "is_starred": True,
            **more,
        }
        return write_files(
            daemon, name, {"user.json": {"id": "user-A"}, "conversations-000.json": [talk], "one.json": talk}
        )

    def parents():
        return [
            (one["payload"]["role"], one["payload"].get("parent")) for one in Client(daemon).page(channel)["messages"]
        ]

    image, channel = {"asset_pointer": "file-1"}, (2, "user-A/talk")
    first = {
        "a": node("q", "assistant", 2.5, "yes"),
        "root": {"message": None},
        "hidden": node("root", "system", None, ""),
        "rules": node("hidden", "system", None, "be brief"),
        "q": node("rules", "user", 1, image, "soup?"),
        "code": node("a", "tool", 2, content_type="code", text="1+1", language="python"),
    }
    first["a"]["message"]["status"] = "in_progress"
    check_conversion(
        daemon,
        convert("chatgpt", export("chatgpt", first)[1]),
        {
            channel: [
                ("user-A", OLD, "title", 1, {"text": "Soup", "role": "title"}),
                ("user-A", OLD, "rules", 1, {"text": "be brief", "role": "system", "parent": "title"}),
                (
                    "user-A",
                    OLD + 1000,
                    "q",
                    1,
                    {"text": "soup?", "role": "user", "parent": "rules", "extra": {"parts": [image]}},
                ),
                ("user-A", OLD + 2500, "a", 1, {"text": "yes", "role": "assistant", "parent": "q"}),
                (
                    "user-A",
                    OLD + 2500,
                    "code",
                    1,
                    {"text": "1+1", "role": "tool", "parent": "a", "kind": "code", "extra": {"language": "python"}},
                ),
            ]
        },
        {"empty messages": 1, "conversations with 'is_starred'": 1, "messages with 'status'": 1},
        other_time=2,
    )
    Client(daemon).delete(f"{path_of(channel)}/messages/5", expect=200)
    later = {"again": node("q", "assistant", 9, "no"), "thanks": node("again", "user", None, "ok")} | first
    folder, _ = export("later", later, current_node="a")
    lines = convert("chatgpt", f"{folder}/conversations-000.json").stdout
    equal(convert("chatgpt", f"{folder}/one.json").stdout, lines, "a conversation that is not in an array")
    check("must be a conversation" in convert("chatgpt", f"{folder}/user.json", expect=1).stderr, "another object")
    equal(load(daemon, lines, expect=1)[0], {"stored": 3, "other_time": 1, "duplicates": 4, "deleted": 1})
    equal(parents()[3:], [("assistant", "q"), ("assistant", "q"), ("user", "again"), ("choice", "a")])
    last, _ = export("last", later | {"more": node("thanks", "assistant", 12, "well")}, current_node="more")
    load(daemon, convert("chatgpt", last).stdout, expect=1)
    equal(parents()[7:], [("assistant", "thanks"), ("choice", "more")], "a later export has chosen another branch")
    os.remove(f"{folder}/user.json")
    check("--owner" in convert("chatgpt", folder, expect=1).stderr, "the owner is unknown")
    check("only for chatgpt" in convert("slack", folder, "--owner", "ann", expect=2).stderr)
    check("only for telegram" in convert("chatgpt", folder, "--timezone", "UTC", expect=2).stderr)
    equal(convert("chatgpt", folder, "--owner", "user-A").stdout, lines)


def converted(daemon, kind, export, *flags, expect=0):
    """Returns the lines, and the report."""
    path = os.path.join(daemon.directory, "one-export")
    with open(path, "wb") as file:
        file.write(export if isinstance(export, bytes) else json.dumps(export).encode())
    done = convert(kind, path, *flags, expect=expect)
    return [json.loads(line) for line in done.stdout.split("\n")[:-1]], done.stderr


def test_an_edit_without_an_id_changes_no_message_without_one(daemon):
    entries = [{"user": "U1", "text": text} for text in ("one", "two")]
    entries += [{"subtype": "message_changed", "ts": "1460000009.0", "message": {"text": "other"}}]
    entries += [{"user": "U1", "text": "three", "ts": "1460000010.0"}]
    export = zip_of({"channels.json": [{"id": "C1", "name": "a"}], "a/2016-04-07.json": entries})
    lines, _ = converted(daemon, "slack", export)
    equal([one["payload"]["text"] for one in lines], ["one", "two", "three"])


def test_an_empty_id_of_chatgpt_is_not_an_absent_one(daemon):
    def parents(root, **more):
        turns = {key: {"parent": "", "message": {"content": key, "create_time": OLD / 1000}} for key in "ab"}
        talk = {"id": "c", "mapping": {"": root} | turns, **more}
        lines, _ = converted(daemon, "chatgpt", [talk], "--owner", "ann")
        return [(one["client_msg_no"].split("-")[0], one["payload"].get("parent")) for one in lines[1:]]

    for root in {}, {"parent": None}, {"parent": ""}:
        equal(parents(root), [("a", "title"), ("b", "title")])
    root = {"message": {"content": "first", "create_time": OLD / 1000}}
    wanted = [("unnamed", "title"), ("a", "unnamed"), ("b", "unnamed")]
    equal(parents(root), wanted)
    equal(parents(root, current_node=""), [*wanted, ("choice", "unnamed")])


def telegram_chat(kind, *entries, number=303):
    common = {"type": "message", "date_unixtime": "1460000000", "from_id": "user1"}
    return {"messages": [common | {"id": at} | one for at, one in enumerate(entries, 1)], "type": kind, "id": number}


def slack_day(*entries):
    day = [{"user": "U1", "ts": f"146000000{at}.0"} | one for at, one in enumerate(entries)]
    return {"channels.json": [{"id": "C1", "name": "town"}], "town/2016-04-07.json": day}


def test_no_two_conversations_share_a_channel(daemon):
    group = telegram_chat("private_supergroup", {"text": "all"}, number=7)
    for kind in "personal_chat", "bot_chat", "saved_messages", "replies", "verification_codes", None:
        export = {"chats": {"list": [group, telegram_chat(kind, {"text": "private"})]}}
        for flags in [], ["--prefix", "acme-"]:
            lines, report = converted(daemon, "telegram", export, *flags, expect=1)
            check(not lines and "--owner" in report and "--one-account" in report, report)
        for flags, name in (["--owner", "ann"], "ann/303"), (["--one-account"], "303"):
            equal({line["channel_id"] for line in converted(daemon, "telegram", export, *flags)[0]}, {"7", name})

    talk = {"mapping": {"client-created-root": {"message": {"content": {"parts": ["x"]}}}}}
    twins = [{"id": "C1", "name": "town"}, {"id": "C2", "name": "town"}]
    for kind, export, flags, error in (
        ("telegram", {"chats": {"list": [group, group | {"type": "private_group"}]}}, [], "the same id"),
        ("chatgpt", [talk, talk], ["--owner", "ann"], "it has no id"),
        ("slack", zip_of(slack_day({"text": "x"}) | {"channels.json": twins}), [], "several channels"),
    ):
        lines, report = converted(daemon, kind, export, *flags, expect=1)
        check(not lines and error in report and "can be imported" not in report, report)

    # Old versions of Mattermost leave deactivated users out of the members.
    post = {"channel_members": ["ann", "ann"], "create_at": OLD}
    own = {"type": "direct_channel", "direct_channel": {"members": ["ann", "ann"]}}
    export = [{"type": "version", "version": 1}, own, {"type": "direct_post", "direct_post": post}]
    equal(len(converted(daemon, "mattermost", text_of(export * 2).encode())[0]), 1)
    lines, report = converted(daemon, "mattermost", text_of([*export, own]).encode(), expect=1)
    check(not lines and "the same members" in report, report)


def test_a_packed_file_is_called_so(daemon):
    for kind in "telegram", "mattermost", "chatgpt":
        for data in gzip.compress(b"{}"), zip_of({"result.json": "{}"})[:40]:
            check("unpack it" in converted(daemon, kind, data, expect=1)[1], kind)


def test_spoken_and_rich_messages_have_their_words(daemon):
    def plain(text):
        return {"type": "plain", "text": text}

    link = {"type": "text_link", "href": "https://example.org/", "text": plain("map")}
    blocks = [
        {"type": "paragraph", "text": {"type": "concat", "text": [plain("see "), {"type": "bold", "text": link}]}},
        {"type": "list", "items": [{"content": "blocks", "blocks": [{"type": "math", "formula": "a+b"}]}]},
        {"type": "table", "title": plain("cost"), "rows": [{"cells": [{"text": plain("1")}, {"text": plain("2")}]}]},
        {"type": "photo", "caption": {"text": plain("lake"), "credit": {"type": "empty"}}},
        {"type": "unsupported"},
    ]
    lines, report = converted(daemon, "telegram", telegram_chat("private_group", {"rich_message": {"blocks": blocks}}))
    equal([lines[0]["payload"][name] for name in ("text", "links")], ["see map\na+b\ncost\n1\t2\nlake", [link["href"]]])
    check(" 1 blocks of rich messages" in report, report)

    section = {"type": "rich_text_section", "elements": [{"text": "hi "}, {"type": "user", "user_id": "U2"}]}
    card = {"title": "Build", "fields": [{"title": "state", "value": "red"}], "fallback": "failed"}
    export = slack_day(
        {"blocks": [{"type": "rich_text", "elements": [section]}, {"type": "section", "text": {"text": "more"}}]},
        {"attachments": [card]},
        {"files": [{"name": "a.m4a", "transcription": {"preview": {"content": "call me", "has_more": True}}}]},
    )
    lines, report = converted(daemon, "slack", zip_of(export))
    equal([line["payload"]["text"] for line in lines], ["hi <@U2>\nmore", "Build\nstate\nred", "call me"])
    check(" 1 ends of transcripts" in report, report)

    post = {"team": "t", "channel": "c", "create_at": OLD, "props": {"attachments": [{"fallback": "failed"}]}}
    equal(converted(daemon, "mattermost", {"type": "post", "post": post})[0][0]["payload"]["text"], "failed")
    parts = [{"content_type": "audio_transcription", "text": "lentils"}, {"asset_pointer": "file-1"}]
    talk = {"id": "a", "mapping": {"m": {"message": {"content": {"parts": parts}}}}}
    equal(converted(daemon, "chatgpt", talk, "--owner", "ann")[0][1]["payload"]["text"], "lentils")


def test_nothing_falls_through_in_silence(daemon):
    chat = telegram_chat("private_group", {"new\nkind": 1}, {"text": "b", "date_unixtime": OLD}, {"from_id": None})
    chat["messages"] += [{"id": 4, "type": "unsupported"}, {"id": 5, "from_id": "user1", "text": "c"}]
    lines, report = converted(daemon, "telegram", chat)
    equal([line["client_msg_no"] for line in lines], ["1", "2", "3", "5"])
    for words in "2 messages with an empty", "1 messages with 'new?kind'", "1 times that are", "1 messages that Tele":
        check(f" {words}" in report, words, report)
    check(" 1 messages without a sender" in report and " 1 messages without a time" in report, report)

    edit = {"subtype": "message_changed", "original_ts": "1460000000.0", "text": "new"}
    report = converted(daemon, "slack", zip_of(slack_day({"text": "old", "attachments": [{"text": "card"}]}, edit)))[1]
    check(" 1 cards from before an edit" in report, report)

    def post(at, **more):
        return {"user": "ann", "team": "t", "channel": "early-reply", "message": "x", "create_at": at, **more}

    lines, report = converted(daemon, "mattermost", {"type": "post", "post": post(OLD // 1000)}, expect=1)
    check(not lines and "another unit" in report, report)
    lines, report = converted(daemon, "mattermost", {"type": "post", "post": post(OLD, replies=[post(OLD - 5)])})
    check(load(daemon, text_of(lines))[0] == {"stored": 2} and " 1 times of replies" in report, report)
    indented = json.dumps({"type": "post", "post": post(OLD)}, indent=2).encode()
    check("is indented" in converted(daemon, "mattermost", indented, expect=1)[1])


def test_the_reader_agrees_with_the_library_wherever_a_piece_ends(_daemon):
    sys.path.insert(0, os.path.join(ROOT, "scripts"))
    from converter import reader, telegram, values

    rng, reader.CHUNK = random.Random(1), 1
    samples = [-1.5e-7, 1234567, True, None, "", "\\x41\\", "\U0001f600\u00e9\x1b", [], {"a": [{}, "]"]}]
    for _ in range(1000):
        text = json.dumps(rng.choices(samples, k=rng.randrange(6)), indent=rng.choice([None, 1]))
        at = rng.randrange(len(text))
        text = rng.choice([text, text, text[:at], text[:at] + rng.choice(',]"\\ 1') + text[at:]])
        try:
            wanted = json.loads(text, strict=False)
        except ValueError:
            wanted = None
        data = (
            text.replace("\\u001b", "\\x1B").encode() if wanted is not None and "\\\\u" not in text else text.encode()
        )
        try:
            found = list(reader.Reader(io.BytesIO(data), telegram.repair_escapes).items())
        except values.Unreadable:
            found = None
        if wanted is not None or "\\x" not in text:
            equal(found, wanted, text)


def test_limits_hold_before_the_memory_is_spent(daemon):
    path, filler = os.path.join(daemon.directory, "bomb.zip"), b"a" * (1 << 20)
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        archive.writestr("channels.json", json.dumps(slack_day()["channels.json"]))
        archive.writestr("user.json", '{"id":"ann"}')
        for name in "town/2016-04-07.json", "conversations.json", "import.jsonl":
            with archive.open(name, "w") as file:
                file.writelines([b'[{"text":"', *[filler] * 40])
    for kind in "slack", "chatgpt", "mattermost":
        code, _, report = run(["sh", "-c", 'ulimit -v 262144; exec "$@"', "-", SCRIPT, kind, path], may_fail=True)
        check(code == 1 and "32 Mi characters" in report, kind, report)
