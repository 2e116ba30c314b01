# SPDX-License-Identifier: Apache-2.0
"""train: gives three nodes the work of users, so that the compiler learns what is frequent. `make profiled` runs it.

    python3 -m tests.bench.train LETHED

The amounts are fixed, so that the profile does not depend on the speed of the machine. A request that fails ends it.
"""
import contextlib
import json
import os
import pathlib
import sys
import tempfile
from collections.abc import Iterable, Iterator

from tests import lib

from . import routes
from .nodes import Nodes
from .routes import Request, at, channel

STORED, TALKS, TURNS = 200000, 20, 100  # messages of the chat; conversations with an assistant; messages of each
FOREIGN = ["Das Hotel in Zürich ist schön", "Привет, как дела?", "我们明天在北京见面", 'She said "yes"\t🎉']
WORDS = [["the"], ["Purge", "node"], ["in no message"], ["ZÜRICH"], ["привет"], ["北京"]]


def sentences() -> list[str]:
    """Those of the manual, because a small image has no changelogs."""
    pages = sorted(pathlib.Path(lib.ROOT, "docs", "guides").glob("*.md"))
    lines = [line for page in pages for line in page.read_text(encoding="utf-8").splitlines() if line[:1].isalpha()]
    lib.check(lines, "docs/guides has no text")
    return lines + FOREIGN * (len(lines) // 40)


def send(cluster: Nodes, requests: Iterable[Request]) -> None:
    """Sends the requests to the nodes in turn, and repeats those that meet an election."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(node.connect(lib.PATIENCE)) for node in cluster.nodes]
        for number, request in enumerate(requests):
            node = cluster.nodes[number % len(connections)]
            reply = connections[node.id - 1].ask(*request, node.with_token(None))
            if reply.status in (503, 504):
                reply = node.insist(*request)
            lib.check(reply.status < 300, reply)


def chat(cluster: Nodes, stored: int, sends: int, *flags: object) -> int:
    """Continues the chat with these sends, and as many other requests. Returns the number of its messages."""
    cluster.chat("--stored", stored, "--mix", "append=100", "-n", sends, *flags)
    cluster.chat("--stored", stored + sends, "--mix", "recent=80,page=8,point=4,delete=8", "-n", sends, *flags)
    return stored + sends


def talks(texts: list[str]) -> Iterator[Request]:
    for talk in range(TALKS):
        messages = [
            {
                "payload": json.dumps({"text": text}, ensure_ascii=talk % 4 == 1) if talk % 2 else text,
                "from_uid": f"ann-{talk % 4}",
                "client_msg_no": f"turn-{turn}",
            }
            for turn in range(TURNS)
            for text in [texts[(talk * TURNS + turn) * 37 % len(texts)]]
        ]
        yield "POST", at(f"talk-{talk}", "/messages:batch"), {"messages": messages}


def answers(texts: list[str]) -> Iterator[Request]:
    for talk in range(TALKS):
        path, offset = at(f"talk-{talk}", "/messages"), 0
        yield "POST", f"{path}:answer", {
            "payload": "",
            "state": "open",
            "question_seq": TURNS,
            "from_uid": "bot",
            "resume": True,
            "lease": "5m",
        }
        for piece in range(40):
            text = texts[-1 - (talk * 40 + piece) % len(texts)][:30]
            yield "POST", f"{path}/{TURNS + 1}:append", {"offset": offset, "text": text}
            offset += len(text.encode())
        yield "POST", f"{path}/{TURNS + 1}:close", {"offset": offset}
        yield "GET", f"{path}:answer?question_seq={TURNS}&from_uid=bot", None


def searches() -> Iterator[Request]:
    for words in WORDS:
        for talk in range(TALKS):
            yield "POST", "/v1/messages:search", channel(f"talk-{talk}", words=words)
        for scope in (
            {"channel_prefix": "talk-"},
            {"channel_prefix": "talk-", "payload_member": "text"},
            {"channel_prefix": "room-11", "max_scanned": 20000},
            {"channel_id": "room-0", "max_scanned": 20000},
        ):
            yield "POST", "/v1/messages:search", {"channel_type": 2, "words": words, **scope}


def own_ids() -> Iterator[Request]:
    for number in range(TALKS * 20):
        turn, talk = divmod(number, TALKS)
        path, query = at(f"talk-{talk}"), {"client_msg_no": f"turn-{turn}"}
        text = f"client_msg_no=turn-{turn}" + f"&from_uid=ann-{talk % 4}" * (turn % 2)
        yield "GET", f"{path}/messages:find?{text}", None
        if turn % 4 == 0:
            yield "POST", f"{path}/messages:edit?{text}", {"payload": "fixed", "expected_version": 1}
        if turn % 4 == 1:
            yield "POST", f"{path}/deletes", query


def other_routes() -> Iterator[Request]:
    for work in routes.all_work():
        yield from map(work.request, range(min(work.most, 100, max(1, 5000 // work.items))))


@contextlib.contextmanager
def readers(cluster: Nodes) -> Iterator[None]:
    """Follows each conversation, and the feed of them all."""
    paths = [at(f"talk-{talk}", "/messages:tail") for talk in range(TALKS)]
    with contextlib.ExitStack() as stack:
        for number, path in enumerate([*paths, "/v1/changes?channel_type=2&channel_prefix=talk-"]):
            node = cluster.nodes[number % len(cluster.nodes)]
            words = [
                "curl",
                "-fsN",
                "--noproxy",
                "*",
                "--retry",
                "9",
                "--oauth2-bearer",
                node.token,
                node.address + path,
            ]
            reader = stack.enter_context(lib.background(words))
            stack.callback(lambda reader=reader: lib.equal(reader.poll(), None, "the exit code of a reader"))
        yield


def purge(cluster: Nodes) -> None:
    def is_purged() -> bool:
        return not any(cluster.metric(node, "erasure_pending_deletes") for node in cluster.nodes)

    lib.check(not is_purged(), "no delete is pending")
    cluster.set_deadline("1s")
    lib.wait_until(is_purged, 1800, "the routine purge ends", pause=0.5)
    cluster.set_deadline("24h")


def stop(cluster: Nodes) -> None:
    """Only a node that exits writes its counts."""
    for node in cluster.nodes:
        node.terminate()
    for node in cluster.nodes:
        lib.equal(node.wait_end(600), 0, "the exit code of lethed")


def train(cluster: Nodes, texts: list[str]) -> None:
    routes.fill(cluster, STORED)
    stored = chat(cluster, STORED, 20000, "-c", 32)
    stored = chat(cluster, stored, 1500, "-c", 4, "--no-hints")
    cluster.chat("--stored", stored, "--mix", "delete=100", "--delete-size", 100, "-c", 8, "-n", 500)
    for workload in ("batch", "ndjson"):
        cluster.load(workload, "-c", 4, "-n", 300, "--numbers", "--timeout", "60s")
    send(cluster, other_routes())

    send(cluster, talks(texts))
    with readers(cluster):
        send(cluster, answers(texts))
        send(cluster, own_ids())
    send(cluster, searches())
    purge(cluster)
    job = cluster.node(1).insist("POST", "/v1/messages:delete", {"from_uid": "ann-1", "erase": True}, expect=202).json
    lib.equal(lib.wait_job(cluster.node(1), f"/v1/jobs/{job['id']}", 1800)["state"], "done", "the erasure")

    stop(cluster)
    cluster.start()
    chat(cluster, stored, 5000, "-c", 32)  # with empty caches
    send(cluster, searches())
    stop(cluster)


def main() -> int:
    (program,) = sys.argv[1:]
    texts = sentences()
    del os.environ["LETHE_STORAGE_DISK_BATCHES"]  # then the nodes use both ways
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="lethe-sentences-") as file:
        print(*texts, sep="\n", file=file, flush=True)
        os.environ.update(SENTENCES=file.name, LETHE_TOKEN=os.urandom(16).hex())
        cluster = Nodes("--cluster-tick=200ms", program=program)
        for node in cluster.nodes:
            node.token = os.environ["LETHE_TOKEN"]
        with cluster:
            train(cluster, texts)
    return 0


if __name__ == "__main__":
    sys.exit(main())
