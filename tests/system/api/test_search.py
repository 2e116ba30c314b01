# SPDX-License-Identifier: Apache-2.0
"""The search for words: what matches, the pages, bad input, tokens, and where the words must not stay."""
import base64
import json
import pathlib
import random
import unicodedata
import zlib
from typing import Any

from tests.lib import Daemon, check, equal

from .lib import Client, forged_cursor, lethectl, path_of, seconds_ago
from .test_access import Guarded

SEARCH = "/v1/messages:search"
JSON = {"Content-Type": "application/json"}


def room(name: str) -> dict[str, Any]:
    return {"channel_type": 2, "channel_id": name}


def pages_of(client: Client, body: dict[str, Any]) -> list[dict[str, Any]]:
    pages = [client.post(SEARCH, body, expect=200).json]
    while pages[-1]["more"]:
        check(len(pages) < 1000, "the search does not end")
        pages.append(client.post(SEARCH, body | {"cursor": pages[-1]["next_cursor"]}, expect=200).json)
    return pages


def found(client: Client, where: dict[str, Any], *words: str, member: str = "payload") -> list[Any]:
    return [hit[member] for page in pages_of(client, where | {"words": words}) for hit in page["messages"]]


def send_all(client: Client, messages: list[dict[str, Any]]) -> None:
    equal(client.post("/v1/messages:batch", {"messages": messages}, expect=200).json["failed_count"], 0)


def test_case_and_composition_make_no_difference(daemon: Daemon) -> None:
    client, where = Client(daemon), room("search-scripts")
    texts = {
        "The Invoice is LATE @[`{": ["invoice", "VOICE IS l", "@[`{"],
        "Привет, МИР": ["привет", "мир"],
        "明天开会吗": ["开会"],
        "Straße": ["STRASSE", "ß"],
        "ΟΔΟΣ": ["οδος", "οδοσ"],
        "caf\u00e9 noir": ["CAFE\u0301", "caf\u00c9"],
        "long enough cre\u0300me": ["CR\u00c8ME"],
        "Vie\u0302\u0323t": ["vi\u1ec7t", "VIE\u0323\u0302T"],
        unicodedata.normalize("NFD", "한국"): ["한", "국"],
        "İzmir ISPARTA": ["izmir", "ısparta"],
        "\U00010400 \U0001f600!": ["\U00010428", "\U0001f600!"],
        "мой 100% a.c\x00z": ["0% a.", "\x00z"],
    }
    send_all(client, [where | {"payload": text} for text in texts])
    for text, words in texts.items():
        for word in words:
            equal(found(client, where, word), [text], word)
    for word in "cafe", "creme", "мои", "하", "a%c", "1.0", "`{@":
        equal(found(client, where, word), [], word)
    equal(found(client, where, "late", "the"), ["The Invoice is LATE @[`{"])
    equal(found(client, where, "late", "мир"), [])


def test_random_texts_match_as_in_python(daemon: Daemon) -> None:
    def folded(text: str) -> str:
        return unicodedata.normalize("NFC", unicodedata.normalize("NFD", text).casefold())

    client, where, rng = (Client(daemon, record=False), room("search-random"), random.Random(1))
    letters = [*'aAeEsSßéÉйЙиȺⱥσΣ中か \n"\\\u0301\u0306\u0323\u3099\u1100\u1161\u11a8\U0001f600', "ABCDEFGH"]
    texts = ["".join(rng.choices(letters, k=rng.randint(1, 20))) for _ in range(300)]
    send_all(client, [where | {"payload": text if n % 2 else {"t": text}} for n, text in enumerate(texts)])
    for _ in range(100):
        word = rng.choice("aÉß中\\") + "".join(rng.choices(letters, k=rng.randint(0, 2)))
        wanted = [seq for seq, text in enumerate(texts, 1) if folded(word) in folded(text)]
        equal(found(client, where | {"limit": 300}, word, member="message_seq"), wanted[::-1], ascii(word))


def test_only_the_strings_of_json_are_text(daemon: Daemon) -> None:
    client, where = Client(daemon), room("search-json")
    for payload in (
        r'{"text" : "\u5f00\u4F1A \ud83d\ude00 say \"hi\":\n", "role": "user\\", "n": 4711}',
        r'{"te\u0078t": [{"deep": "one"}, "two"], "other": {"text": "three"}}',
        r'["text", "three"]',
    ):
        client.post(path_of((2, "search-json")) + "/messages", f'{{"payload": {payload}}}'.encode(), JSON, expect=201)
    client.send((2, "search-json"), base64.b64encode(b"three").decode(), payload_encoding="base64")
    client.send((2, "search-json"), r"plain three \u5f00")

    in_text = where | {"payload_member": "text"}
    for place, words, seqs in [
        (where, ['开会 😀 SAY "hi":\n'], [1]),
        (where, ["user\\", "say"], [1]),
        (where, ["u5f00"], [5]),
        (where, ["text"], [3]),
        (where, ["three"], [5, 3, 2]),
        *((where, [word], []) for word in ("role", "deep", "4711", "onetwo", "one two")),
        (in_text, ["one", "two"], [2]),
        (in_text, ["say"], [1]),
        *((in_text, [word], []) for word in ("three", "user")),
    ]:
        equal(found(client, place, *words, member="message_seq"), seqs, str(words))


def test_scopes_senders_and_times(daemon: Daemon) -> None:
    client, start = Client(daemon), seconds_ago(3600)
    places = [room("scope/a"), room("scope/b"), room("scope/a") | {"channel_type": 3}, room("scopes")]
    send_all(
        client,
        [
            places[n % 4] | {"payload": f"word {n}", "from_uid": "ann" if n < 4 else "bob", "timestamp": start + n}
            for n in range(8)
        ],
    )
    for where, numbers in [
        (places[0], [4, 0]),
        (room("scope/none"), []),
        ({"channels": [places[3], places[0], places[3], room("scope/none")]}, [7, 4, 3, 0]),
        ({"channel_prefix": "scope/"}, [6, 5, 4, 2, 1, 0]),
        ({"channel_prefix": "scope/", "channel_type": 2}, [5, 4, 1, 0]),
        ({"channel_prefix": "scope", "from_uid": "ann"}, [3, 2, 1, 0]),
        ({"channel_prefix": "scope", "since": start + 2, "before": start + 5}, [4, 3, 2]),
        ({"channel_prefix": "scope", "since": "-10m"}, []),
    ]:
        for limit in 1, 20:
            equal(found(client, where | {"limit": limit}, "word"), [f"word {n}" for n in numbers], str(where))

    [hit] = client.post(SEARCH + "?consistency=linearizable", places[1] | {"words": ["5"]}, expect=200).json["messages"]
    equal(hit, client.page((2, "scope/b"))["messages"][1] | places[1])


def test_no_hit_yet_differs_from_no_hit(daemon: Daemon) -> None:
    client, start = Client(daemon), seconds_ago(3600)
    texts = ["needle"] + ["hay"] * 599
    send_all(client, [room(f"hay/{n % 3}") | {"payload": text, "timestamp": start + n} for n, text in enumerate(texts)])
    *early, last = pages_of(client, {"channel_prefix": "hay/", "words": ["needle"], "max_scanned": 100})
    check(len(early) >= 4 and all(not page["messages"] and page["scanned_count"] < 200 for page in early), early)
    times = [page["reached_timestamp"] for page in early]
    equal(times, sorted(set(times), reverse=True))
    equal(([hit["payload"] for hit in last["messages"]], last["next_cursor"]), (["needle"], None))

    nothing = client.post(SEARCH, {"channel_prefix": "hay/", "words": ["pin"]}, expect=200).json
    equal(nothing, {"messages": [], "scanned_count": 600, "more": False, "next_cursor": None})
    newest = client.post(SEARCH, {"channel_prefix": "hay/", "words": ["hay"], "limit": 1}, expect=200).json
    check(newest["scanned_count"] < 60, newest)


def test_many_channels_of_one_time(daemon: Daemon) -> None:
    """All are in one slot, which needs several answers for them."""
    names = [name for n in range(20000) if zlib.crc32((name := f"many/{n}").encode()) % 64 == 0][:300]
    client, now = Client(daemon, record=False), seconds_ago(60)
    send_all(client, [room(name) | {"payload": "word", "timestamp": now} for name in names * 2])
    where = {"channel_prefix": "many/", "limit": 77}
    equal(found(client, where, "word", member="channel_id"), sorted(names * 2))


def test_large_messages(daemon: Daemon) -> None:
    """A chunk that was planned for short messages meets them, and a reply has room for only one."""
    client, where = Client(daemon, record=False), room("search-large")
    for _ in range(9):
        client.send((2, "search-large"), "a" * 700_000 + "b")
    client.fill((2, "search-large"), 20)
    pages = pages_of(client, where | {"words": ["a" * 255 + "b"]})
    equal([[hit["message_seq"] for hit in page["messages"]] for page in pages], [[seq] for seq in range(9, 0, -1)])
    client.send((2, "search-large"), "e" + "\u0301\u0323" * 50_000 + " end")
    equal(found(client, where, "END", member="message_seq"), [30])
    client.clear((2, "search-large"))
    equal(found(client, where, "a"), [])


def test_lethectl(daemon: Daemon) -> None:
    """More hits than one reply has."""
    client, now = Client(daemon, record=False), seconds_ago(60)
    for name, payload in ("ctl/a", "one Two"), ("ctl/b", {"text": "two one"}):
        send_all(client, [room(name) | {"payload": payload, "from_uid": name, "timestamp": now}] * 600)

    def search(flags: str) -> Any:
        return lethectl(daemon, f"lethectl search {flags}")

    hits = json.loads(search("--channel-prefix ctl/ two ONE --limit 1100 -o json")[1])
    equal(([hit["channel_id"] for hit in hits["messages"]], hits["more"]), (["ctl/a"] * 600 + ["ctl/b"] * 500, True))
    _, row, last = search("--channel-prefix ctl/ --payload-member text one -n 1")[1].splitlines()
    equal((row.split()[:2], last), (["2/ctl/b", "600"], "1 message found; to search older ones too, raise --limit"))
    equal(search("--channel-type 2 --channel-id ctl/a 'two one'")[:2], (0, "0 messages found\n"))
    equal([search(flags)[0] for flags in ("one", "--channel-prefix ctl/", "--channel-prefix ctl/ ' '")], [2, 2, 1])


def test_bad_input(daemon: Daemon) -> None:
    client, where = Client(daemon), room("search-bad")
    client.fill((2, "search-bad"), 12)
    good = where | {"words": ["1"], "limit": 1}
    cursor = client.post(SEARCH, good, expect=200).json["next_cursor"]
    for body, cause in [
        (where, "'words' must be a list of 1 to 16"),
        *((good | {"words": words}, "'words' must be") for words in ([], "a", ["a"] * 17)),
        *((good | {"words": ["a", word]}, "words[1] must be a string") for word in ("", " \n", 1, None, ["a"])),
        (good | {"words": ["é" * 129]}, "words[0] is longer than 256 bytes"),
        ({"words": ["a"]}, "say where"),
        ({"words": ["a"], "channel_type": 2}, "say where"),
        (good | {"channel_prefix": "s"}, "say where"),
        ({"words": ["a"], "channel_type": 2, "channels": [where]}, "say where"),
        ({"words": ["a"], "channel_id": "a"}, "'channel_type'"),
        ({"words": ["a"], "channel_prefix": ""}, "'channel_prefix'"),
        ({"words": ["a"], "channel_prefix": "p" * 256}, "'channel_prefix' is longer"),
        *(({"words": ["a"], "channels": many}, "1 to 1024 channels") for many in ([], [where] * 1025, "a")),
        *(({"words": ["a"], "channels": [where, bad]}, "channels[1]") for bad in ("a", {}, room(".."), good)),
        *((good | {name: ""}, f"'{name}'") for name in ("from_uid", "payload_member", "cursor", "since")),
        *((good | {"limit": limit}, "'limit'") for limit in (0, 1001, "5")),
        *((good | {"max_scanned": limit}, "'max_scanned'") for limit in (0, 1_000_001)),
        (good | {"cursor": cursor[:-2]}, "'cursor'"),
        (good | {"cursor": client.page((2, "search-bad"), "limit=1")["next_cursor"]}, "'cursor'"),
        (good | {"cursor": forged_cursor(cursor, [2**63, 2, 1], b"search-bad")}, "'cursor' is damaged"),
        (good | {"cursor": forged_cursor(cursor, [1, 2, 1], b"x" * 256)}, "'cursor' is damaged"),
        *(
            (good | {"cursor": cursor} | other, "'cursor' belongs to another list")
            for other in (room("other"), {"words": ["2"]}, {"from_uid": "ann"}, {"payload_member": "text"})
        ),
    ]:
        refusal = client.post(SEARCH, body, expect=400).json
        check(cause in refusal["detail"], (str(body)[:200], refusal))
    for word in b"\xff", b"\xc3", rb"\ud800":
        body = json.dumps(good).encode().replace(b'["1"]', b'["' + word + b'"]')
        equal(client.post(SEARCH, body, JSON, expect=400).json["code"], "bad_json")
    client.post(SEARCH + "?words=a", good, expect=400)
    client.post(SEARCH, good | {"words": ["é" * 128] * 16}, expect=200)


def test_a_token_limits_the_search_and_the_words_stay_nowhere(_daemon: Daemon) -> None:
    word = "Zq7xKw9vJp"
    with Guarded("--log-level=debug", "--log-access=true", "--log-audit-reads=true") as it:
        for name in "room-1", "room-1", "secret":
            it.ask("app", "POST", f"/v1/channels/2/{name}/messages", {"payload": "hello"}, expect=201)
        own = {"channel_type": 2, "channel_prefix": "room-"}
        equal(len(it.ask("part", "POST", SEARCH, own | {"words": ["hello"]}, expect=200).json["messages"]), 2)

        replies = [it.ask("part", "POST", SEARCH, own | {"words": [word], "max_scanned": 1}, expect=200)]
        for where in (
            room("secret"),
            {"channels": [room("room-1"), room("secret")]},
            {"channel_prefix": "room-"},
            own | {"channel_prefix": "room"},
        ):
            replies.append(it.ask("part", "POST", SEARCH, where | {"words": [word]}, expect=403))
        for who, words, status in (("ops", [word], 403), (None, [word], 401), ("part", [word * 30], 400)):
            replies.append(it.ask(who, "POST", SEARCH, own | {"words": words}, expect=status))

        texts = [reply.body for reply in replies] + [base64.urlsafe_b64decode(replies[0].json["next_cursor"] + "==")]
        texts.append(it.ask("ops", "GET", "/metrics", expect=200).body)
        it.daemon.stop_cleanly()
        texts += [path.read_bytes() for path in pathlib.Path(it.daemon.directory).rglob("*") if path.is_file()]
        check(any(SEARCH.encode() in text for text in texts[len(replies) + 2 :]), "the files include the access log")
        equal([text[:200] for text in texts if word.lower().encode() in text.lower()], [])
