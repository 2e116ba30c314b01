# SPDX-License-Identifier: Apache-2.0
"""lethe-bench chat sends the same messages for the same seed, singly or in batches, and continues where it ended."""
import json
import os

from tests.lib import LETHE_BENCH, equal, programs, retry
from tests.lib.context import expect

TITLE = "lethe-bench chat is repeatable, and reads and deletes what it has stored"
CI_SECONDS = 1
SECONDS = 1
ROOMS = 20


def run(context):
    _, node = context.single()
    node.start().wait_ready()
    sentences = os.path.join(context.directory, "sentences")
    with open(sentences, "w", encoding="utf8") as file:
        file.write('Good "morning".\nSee you.\n')

    def chat(*flags):
        words = [
            LETHE_BENCH,
            "chat",
            "-t",
            node.address,
            "-c",
            4,
            "--channels",
            ROOMS,
            "--prefix",
            "room-",
            "--sentences",
            sentences,
            "--timeout",
            "60s",
            "--json",
            "-q",
            *flags,
        ]
        return json.loads(programs.run(words, 120)[1])

    def messages_in(room):
        path = f"/v1/channels/2/room-{room}/messages?limit=1000"
        return retry(lambda: node.ask("GET", path, expect=200), 60, "a page").json["messages"]

    def stored():
        return [message for room in range(ROOMS) for message in messages_in(room)]

    chat("-b", 100, "-n", 4)
    equal(chat("-n", 50)["duplicates"], 50, "duplicates among the first messages, sent again singly")
    chat("-n", 50, "--stored", 400)
    chat("-b", 50, "-n", 1, "--seed", 2)
    messages = stored()
    equal(len(messages), 500, "messages")
    equal({message["payload"]["content"] for message in messages}, {'Good "morning".', "See you."}, "sentences")

    got = chat("--stored", 450, "--mix", "page=25,recent=25,point=25,delete=25", "-n", 200)
    equal(got["failed"], 0, "failed reads and deletes")
    gone = 500 - len(stored())
    expect(0 < gone <= got["deleted"] + got["unknown"], f"{gone} messages are gone after {got}")

    ranges = os.path.join(context.directory, "ranges")
    with open(ranges, "w", encoding="ascii") as file:
        file.write("0 2 4\n0 7 9\n")
    chat("-b", 10, "-n", 1, "--channels", 1, "--prefix", "listed-")
    chat("--mix", "delete=100", "-n", 2, "--prefix", "listed-", "--ranges", ranges)
    page = retry(lambda: node.ask("GET", "/v1/channels/2/listed-0/messages?start_seq=1", expect=200), 60, "a page")
    equal([message["message_seq"] for message in page.json["messages"]], [1, 5, 6, 10], "seqs outside the ranges")

    first_ms = 1700000000000
    chat("-c", 1, "-b", 10, "-n", 2, "--channels", 1, "--prefix", "history-", "--first-timestamp", first_ms)
    page = retry(lambda: node.ask("GET", "/v1/channels/2/history-0/messages?start_seq=1", expect=200), 60, "a page")
    times = [message["timestamp"] - first_ms for message in page.json["messages"]]
    equal(times, list(range(20)), "timestamps of a history")
