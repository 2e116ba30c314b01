# SPDX-License-Identifier: Apache-2.0
"""Random searches agree with a plain model, page by page, on five nodes of which one is down. Each page is asked of
another node. Between the pages, messages are sent, edited and deleted. During them, so are others that never match."""
import concurrent.futures
import itertools
import random
import threading
import time
import unicodedata
from typing import Any

from tests.lib import PATIENCE, check, equal, wait_until

TITLE = "searches agree with a model, beside sends, edits and deletes, with a node down"
CI_SECONDS = 8
SECONDS = 8
SLOTS, SEARCHES = 8, 25
ROOMS = [(kind, f"{team}/{n}") for kind in (2, 3) for team in "ab" for n in range(5)]
WORDS = ["Invoice", "voice", "ПРИВЕТ", "привет мир", "开会", "caf\u00e9", "CAFE\u0301S", "cafe", "Straße", "rare"]
USERS = ["ann", "bob"]

Room = tuple[int, str]
Key = tuple[int, str, int]
Json = dict[str, Any]


def folded(text: str) -> str:
    return unicodedata.normalize("NFC", text.casefold())


def path_of(room: Room) -> str:
    return f"/v1/channels/{room[0]}/{room[1].replace('/', '%2F')}"


def named(room: Room) -> Json:
    return {"channel_type": room[0], "channel_id": room[1]}


def key_of(message: Json) -> Key:
    return message["channel_type"], message["channel_id"], message["message_seq"]


def rank(message: Json) -> tuple[int, int, str, int]:
    return (-message["timestamp"], message["channel_type"], message["channel_id"], -message["message_seq"])


def matches(search: Json, message: Json) -> bool:
    payload, member = message["payload"], search.get("payload_member")
    members = payload if isinstance(payload, dict) else {None: payload}
    texts = [folded(text) for name, text in members.items() if member in (None, name)]
    return (
        all(any(folded(word) in text for text in texts) for word in search["words"])
        and ("channels" not in search or named(key_of(message)[:2]) in search["channels"])
        and message["channel_id"].startswith(search.get("channel_prefix", ""))
        and all(search.get(name, message[name]) == message[name] for name in ("channel_type", "channel_id", "from_uid"))
        and search.get("since", 0) <= message["timestamp"] < search.get("before", 2**63)
    )


class Model:
    def __init__(self, nodes: list[Any], rng: random.Random) -> None:
        self.nodes, self.rng, self.ids = nodes, rng, itertools.count()
        self.messages: dict[Key, Json] = {}
        self.start_ms = int(time.time() - 3600) * 1000

    def ask(self, method: str, path: str, body: Json) -> Any:
        return self.rng.choice(self.nodes).insist(method, path, body, expect=200).json

    def payload(self) -> Any:
        text = " ".join(self.rng.choices(WORDS, weights=[9] * (len(WORDS) - 1) + [1], k=self.rng.randint(1, 3)))
        return self.rng.choice([text, {"text": text, "voice": self.rng.choice(WORDS)}])

    def send(self, room: Room, times: list[Json]) -> None:
        messages = [
            {"payload": self.payload(), "from_uid": self.rng.choice(USERS), "client_msg_no": str(next(self.ids)), **at}
            for at in times
        ]
        results = self.ask("POST", path_of(room) + "/messages:batch", {"messages": messages})["results"]
        for message, result in zip(messages, results, strict=True):
            message |= named(room) | {"message_seq": result["message_seq"], "timestamp": result["timestamp"]}
            self.messages[key_of(message)] = message

    def fill(self) -> None:
        """The rooms differ in size and in their periods, and many messages share a time."""
        for room in ROOMS:
            first, last = sorted(self.rng.sample(range(60), 2))
            times = sorted(self.rng.randint(first, last) for _ in range(self.rng.choice([1, 10, 40, 200])))
            self.send(room, [{"timestamp": self.start_ms + at} for at in times])

    def change(self) -> set[Key]:
        """Returns the messages that it has edited."""
        key, chance = self.rng.choice(list(self.messages)), self.rng.random()
        room, seq = key[:2], key[2]
        if chance < 0.3:
            self.send(room, [{}] * 5)
        elif chance < 0.7:
            message = self.messages[key]
            edit = {"payload": self.payload(), "expected_version": message.get("version", 1)}
            message["version"] = self.ask("PUT", f"{path_of(room)}/messages/{seq}", edit)["version"]
            message["payload"] = edit["payload"]
            return {key}
        else:
            start = max(1, seq - self.rng.choice([0, 0, 0, 1, 20]))
            self.ask("POST", path_of(room) + "/deletes", {"start_seq": start, "end_seq": seq})
            for deleted in range(start, seq + 1):
                self.messages.pop((*room, deleted), None)
        return set()

    def random_search(self) -> Json:
        rng = self.rng
        search: Json = {"words": rng.sample(WORDS, rng.choice([1, 1, 2])), "limit": rng.choice([7, 30, 1000])}
        search |= rng.choice(
            [
                named(rng.choice(ROOMS)),
                {"channels": [named(room) for room in rng.sample(ROOMS, 8)]},
                {"channel_prefix": "a/"},
                {"channel_prefix": "b", "channel_type": 3},
            ]
        )
        for name, value in [
            ("from_uid", rng.choice(USERS)),
            ("payload_member", "text"),
            ("since", self.start_ms + rng.randrange(30)),
            ("before", self.start_ms + rng.randrange(30, 60)),
            ("max_scanned", rng.choice([20, 100])),
            ("max_scanned", 50),
        ]:
            if rng.random() < 0.3:
                search[name] = value
        return search

    def check_search(self, search: Json) -> tuple[int, int]:
        """A message that is sent or edited during a search may be missed. Returns the numbers of pages and hits."""
        hits: list[Json] = []
        due = {key for key, message in self.messages.items() if matches(search, message)}
        cursor: Json = {}
        for count in range(1, 1000):
            page = self.ask("POST", "/v1/messages:search", search | cursor)
            check(len(page["messages"]) <= search["limit"], (search, page))
            for hit in page["messages"]:
                message = self.messages.get(key_of(hit))
                check(message is not None and hit | message == hit and matches(search, hit), (search, hit, message))
                check(not hits or rank(hits[-1]) < rank(hit), (search, hits[-1:], hit))
                hits.append(hit)

            due = (due & set(self.messages)) - {key_of(hit) for hit in hits}
            searched = page["reached_timestamp"] if page["more"] else 0
            equal([key for key in due if self.messages[key]["timestamp"] > searched], [], f"missed by {search}")
            if not page["more"]:
                return count, len(hits)
            cursor = {"cursor": page["next_cursor"]}
            due -= self.change()
        raise AssertionError(f"{search} does not end")


def make_noise(nodes: list[Any], rng: random.Random, stop: threading.Event) -> None:
    for number in itertools.count():
        node, path = rng.choice(nodes), path_of(rng.choice(ROOMS))
        sent = node.insist("POST", path + "/messages", {"payload": "1", "client_msg_no": f"noise-{number}"})
        check(sent.status in (200, 201), sent)
        message = f"{path}/messages/{sent.json['message_seq']}"
        edited = node.insist("PUT", message, {"payload": "2", "expected_version": 1})
        check(edited.status in (200, 410), edited)  # a range of the model may have taken it along
        if number % 2:
            node.insist("DELETE", message, expect=200)
        if stop.wait(0.02):
            return


def run(context: Any) -> None:
    cluster, rng = context.cluster(5, slot_count=SLOTS), random.Random(context.seed)
    cluster.start()
    down = rng.choice(cluster.nodes)
    model = Model(cluster.others(down), rng)
    model.fill()
    cluster.wait_saved(model.nodes[0])
    down.kill()
    everything = {"channel_prefix": "a", "words": ["x"]}
    for node in model.nodes:
        wait_until(lambda: node.ask("POST", "/v1/messages:search", everything).status == 200, PATIENCE, "a search")

    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        noise = pool.submit(make_noise, model.nodes, random.Random(context.seed), stop)
        try:
            pages, hits = map(sum, zip(*(model.check_search(model.random_search()) for _ in range(SEARCHES))))
        finally:
            stop.set()
        noise.result()

    check(pages > SEARCHES and hits > 100, f"only {pages} pages and {hits} hits")
    check(any(len(cluster.holders(slot)) < len(model.nodes) for slot in range(SLOTS)), "no read was forwarded")
    context.note(f"{pages} pages, {hits} hits")
