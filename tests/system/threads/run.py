# SPDX-License-Identifier: Apache-2.0
"""Many clients use the same channels at once, so that the threads of each node meet in its caches and pools. The nodes
have ThreadSanitizer, and exit when it sees a race."""
import concurrent.futures
import contextlib
import functools
import pathlib
import re
import sys
from collections.abc import Callable, Iterator

from tests.lib import (
    LETHED,
    PATIENCE,
    STEADY,
    Daemon,
    Failure,
    Node,
    Runner,
    TemporaryCluster,
    check,
    equal,
    retry,
    tests_in,
)

from ..api.test_history import Tail

CLIENTS_OF_A_KIND, ROUNDS = 3, 12
ROOMS = ["/v1/channels/2/room-a", "/v1/channels/2/room-b"]
SEARCH = "/v1/messages:search"
OLD_MESSAGES = 600  # more than the cache of newest messages holds, and several blocks of id hashes
FLAGS = ("--http-threads=4", "--cluster-slot-count=4")


def send(node: Node, room: str, name: str, **members: str) -> str:
    """Returns the path of the message."""
    reply = node.insist("POST", room + "/messages", {"payload": name, "client_msg_no": name, **members})
    check(reply.status in (200, 201), reply)
    return f"{room}/messages/{reply.json['message_seq']}"


def use_own_ids(node: Node, room: str, name: str) -> None:
    send(node, room, name)
    edit = {"payload": "edited", "expected_version": 1}
    node.insist("POST", f"{room}/messages:edit?client_msg_no={name}", edit, expect=200)
    for wanted, payload in (name, "edited"), ("old-0", "old"):
        equal(node.insist("GET", f"{room}/messages:find?client_msg_no={wanted}", expect=200).json["payload"], payload)


def read_and_erase(node: Node, room: str, name: str) -> None:
    def newest() -> list[str]:
        page = node.insist("GET", room + "/messages?order=desc", expect=200).json
        return [message["payload"] for message in page["messages"]]

    message = send(node, room, name)
    check(newest(), "the newest page is empty")
    node.insist("DELETE", message + "?erase=true", expect=200)
    check(name not in newest(), f"{name} is shown after its delete")


def grow_an_answer(node: Node, room: str, name: str) -> None:
    message, text = send(node, room, name, state="open", lease="1h"), name
    for piece in " grows", " and grows":
        node.insist("POST", message + ":append", {"offset": len(text), "text": piece}, expect=200)
        text += piece
        equal(node.insist("GET", message, expect=200).json["payload"], text)
    node.insist("POST", message + ":close", {"offset": len(text)}, expect=200)


def search(node: Node, room: str, name: str) -> None:
    send(node, room, f"<{name}>")
    body = {"channel_prefix": "room-", "words": [f"<{name.upper()}>"]}
    pages = [node.insist("POST", SEARCH, body, expect=200).json]
    while pages[-1]["more"]:
        check(len(pages) < OLD_MESSAGES, "the search does not end")
        pages.append(node.insist("POST", SEARCH, body | {"cursor": pages[-1]["next_cursor"]}, expect=200).json)
    equal([hit["payload"] for page in pages for hit in page["messages"]], [f"<{name}>"])


def use_the_pools(node: Node, room: str, name: str) -> None:
    """The workers parse a large body, and the disk-read threads make exports and lists."""
    send(node, "/v1/channels/2/large", name, payload="x" * 70_000)
    export = node.insist("GET", room + "/messages:export?end_seq=100", expect=200)
    equal(export.body.count(b'"old-'), 100)
    equal(len(node.insist("GET", "/v1/channels?channel_prefix=room-", expect=200).json["channels"]), len(ROOMS))
    node.insist("GET", "/metrics", expect=200)


def repeat(work: Callable[[Node, str, str], None], node: Node, client: int) -> None:
    for number in range(ROUNDS):
        work(node, ROOMS[number % len(ROOMS)], f"{work.__name__}-{client}-{number}")


@contextlib.contextmanager
def without_races(nodes: list[Node]) -> Iterator[None]:
    """Stops the nodes after the block. A report takes precedence over the failed requests that follow it."""
    try:
        yield
        equal([node.stop() for node in nodes], [0] * len(nodes), "exit codes")
    finally:
        for node in nodes:
            if report := re.search(r"(?s)WARNING: ThreadSanitizer.*", node.log_text()):
                raise Failure(f"node {node.id}: {report[0]}")


def work_at_once(nodes: list[Node]) -> None:
    kinds = [use_own_ids, read_and_erase, grow_an_answer, search, use_the_pools]
    old = [{"payload": "old", "client_msg_no": f"old-{number}"} for number in range(OLD_MESSAGES)]

    def fill(room: str) -> bool:
        return not nodes[0].ask("POST", room + "/messages:batch", {"messages": old}, expect=200).json["failed_count"]

    def follow(target: str) -> bool:
        return stack.enter_context(contextlib.closing(Tail(nodes[-1], target, ndjson=True))).status == 200

    with without_races(nodes), contextlib.ExitStack() as stack:
        for room in ROOMS:
            retry(functools.partial(fill, room), PATIENCE, "the old messages are stored")
        for target in "/v1/changes", *(room + "/messages:tail" for room in ROOMS):
            retry(functools.partial(follow, target), PATIENCE, "a stream begins")

        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(kinds) * CLIENTS_OF_A_KIND))
        clients = range(CLIENTS_OF_A_KIND)
        for result in [pool.submit(repeat, work, nodes[at % len(nodes)], at) for work in kinds for at in clients]:
            result.result()


def test_one_node() -> None:
    with Daemon(*FLAGS) as daemon:
        work_at_once([daemon])


def test_three_nodes() -> None:
    with TemporaryCluster(*FLAGS, *STEADY) as cluster:
        work_at_once(cluster.nodes)


if __name__ == "__main__":
    if b"__tsan_init" not in pathlib.Path(LETHED).read_bytes():
        sys.exit(f"{LETHED} has no ThreadSanitizer: run make threads-check")
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), contextlib.nullcontext).finish())
