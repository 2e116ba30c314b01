# SPDX-License-Identifier: Apache-2.0
"""A client gets all its messages, and a catch-up reads little more than those. run.py runs these tests."""
import time

from tests.lib import check, equal

from .client import Client
from .history import stamp
from .server import HOST, ROOMS
from .user import ROOM

ANN, BOB, CY = f"ann@{HOST}", f"bob@{HOST}", f"cy@{HOST}"
BOBS_ARCHIVE = f"{HOST}/bob/archive"


def stored(text, when, contact=ANN, key=None, clock_error=0, xml=None):
    """A message as the module stores it. clock_error: the seconds by which Prosody's clock was ahead."""
    payload = {
        "xml": xml or f"<message><body>{text}</body></message>",
        "with": contact,
        "time_us": (when + clock_error) * 10**6,
    }
    message = {"from_uid": ANN, "timestamp": when * 1000, "payload": payload}
    if key:
        payload["key"] = key
        return {**message, "import_position": {"timestamp": when * 1000, "count": 1}}
    return {**message, "client_msg_no": f"{text:>024}"}


def test_a_catch_up_does_not_read_the_whole_archive(site):
    count, begin = 3000, int(time.time()) - 3000 * 100
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        bob.join(ROOM)
        for name, contact in ((BOBS_ARCHIVE, ANN), (f"{ROOMS}/team/muc_log", "message<groupchat")):
            for first in range(0, count, 1000):
                numbers = range(first, first + 1000)
                site.store(prosody, name, [stored(n, begin + 100 * n, contact, key=f"old-{n}") for n in numbers])

        newest, start = [str(n) for n in range(count - 8, count)], stamp(begin + 100 * (count - 8))
        for room, query, total in (
            (None, {"after": f"old-{count - 9}"}, count),
            (None, {"start": start}, 8),
            (None, {"start": start, "with": ANN}, 8),
            (None, {"after": f"old-{count - 9}", "with": ANN}, None),
            (ROOM, {"after": f"old-{count - 9}"}, count),
            (ROOM, {"start": start}, 8),
        ):
            page = bob.catch_up(room, size=3, **query)
            equal(([message.text for message in page.messages], page.total), (newest, total), f"{room} {query}")

        # An index would give this total too. A client that asks only for the count gets it.
        equal(bob.query(**{"with": ANN}).total, None, "the total of a large archive without an index")
        equal(bob.query(size=0, **{"with": ANN}).total, count, "the count")
        equal(bob.archived(**{"with": CY}), [], "the messages with a contact that has none")


def test_a_query_by_time_finds_what_was_stored_with_a_fast_clock(site):
    begin = int(time.time()) - 86400
    with site.prosody() as prosody, Client(prosody, "bob") as bob:
        site.store(prosody, BOBS_ARCHIVE, [stored(n, begin + 100 * n, clock_error=3600) for n in range(50)])
        equal(bob.archived(start=stamp(begin + 3600 + 100 * 47)), ["47", "48", "49"], "the messages")


def test_a_client_continues_from_a_message_that_is_gone(site):
    begin = int(time.time()) - 1000
    with site.prosody() as prosody, Client(prosody, "ann") as ann, Client(prosody, "bob") as bob:
        equal(bob.archived(after="unknown"), "item-not-found", "after an id that never existed")
        equal(bob.archived(after=f"7.{'x' * 24}"), "item-not-found", "after an id of another cluster")

        site.store(prosody, BOBS_ARCHIVE, [stored(n, begin + n, key=f"old-{n}") for n in range(3)])
        for text in "345":
            ann.send(BOB, text)
        ids = bob.query().ids
        path = site.channel_path(prosody, BOBS_ARCHIVE) + "/deletes"
        site.cluster.node(1).insist("POST", path, {"seqs": [2, 5]}, expect=200)

        equal(bob.archived(after=ids[4]), ["5"], "after a deleted message")
        equal(bob.archived(before=ids[4]), ["0", "2", "3"], "before it")
        equal(bob.archived(after=ids[1]), ["0", "2", "3", "5"], "after a deleted message that was imported")
        equal(bob.archived(after=f"5.{'x' * 22}"), ["0", "2", "3", "5"], "after one that another channel has generated")


def test_a_broken_message_does_not_end_a_page(site):
    begin = int(time.time()) - 1000
    broken = {2: "<message><body>", 3: "<message>&#1;</message>"}
    with site.prosody() as prosody, Client(prosody, "bob") as bob:
        site.store(prosody, BOBS_ARCHIVE, [stored(n, begin + n, xml=broken.get(n)) for n in range(9)])
        site.store(prosody, BOBS_ARCHIVE, [{"payload": "of another program"}])
        equal(bob.archived(size=3), list("0145678"), "the messages")
        check("Skipping the message 3 of" in prosody.log(), "the log does not name the broken message")


def test_a_message_that_grows_when_it_is_escaped_is_archived(site):
    text = "'" * 200000 + "]]&gt;"
    with site.prosody() as prosody, Client(prosody, "bob") as bob:
        bob.send(BOB, text)
        check(bob.archived()[:1] == [text.replace("&gt;", ">")], "the archive does not have the text")
