# SPDX-License-Identifier: Apache-2.0
"""What Prosody has deleted is never served again, and nothing else is deleted: under a hold, and while Lethe is slow or
down. history.py draws such cases at random. These are the ones that need an exact order. run.py runs them."""
import hashlib
import json
import os
import re
import signal
import time

from tests.lib import PATIENCE, check, equal, wait_until

from .client import Client, destroy_xml, message_xml
from .reads import stored
from .server import HOST, ROOMS
from .site import control, erasure_files, wait_for_certificates, wait_for_count, wait_for_log, waiting_deletes
from .user import ROOM

ANN, BOB = f"ann@{HOST}", f"bob@{HOST}"
ROOM_LOG = f"{ROOMS}/team/muc_log"
NO_TOMBSTONES = "muc_tombstones = false\n"


def test_the_next_owners_of_a_held_room_and_account_start_empty_and_keep_their_messages(site):
    prosody = site.prosody(NO_TOMBSTONES)
    with site.hold(prosody, ""), prosody:
        with Client(prosody, "ann") as ann:
            ann.join(ROOM)
            for to in (ROOM, BOB):
                ann.send(to, "old")
            ann.ask(destroy_xml(ROOM))
        for action in ("delete", "register"):
            control(prosody, action, "ann")

        # With Prosody 0.12, these usually have the same second as the old ones.
        with Client(prosody, "ann") as ann, Client(prosody, "bob") as bob:
            ann.join(ROOM, history=5)
            for to in (ROOM, BOB):
                ann.send(to, "new")
            equal((ann.texts(), bob.texts()), (["new"], ["new"]), "what they have received")
            equal([ann.archived(), ann.archived(ROOM), bob.archived()], 3 * [["new"]], "the archives")

        wait_until(lambda: prosody.log().count("under a legal hold. It is") == 2, PATIENCE, "the hold stops both jobs")
        equal(erasure_files(prosody, "*.json"), [], "the certificates")
        equal(site.channel(prosody, ROOM_LOG)["message_count"], 2, "what the hold keeps of the room")

    with prosody:
        wait_for_certificates(prosody, 2)
        left = {ROOM_LOG: 1, f"{HOST}/ann/archive": 1, f"{HOST}/bob/archive": 1}
        wait_until(lambda: site.message_counts(prosody) == left, PATIENCE, "only the new messages are left")


def test_a_silent_consumer_keeps_an_erasure_open_but_not_its_certificate(site):
    node, consumer = site.cluster.node(1), "/v1/consumers/silent"
    with site.prosody() as prosody:
        node.insist("PUT", consumer, {"channel_type": 7, "channel_prefix": f"xmpp/{prosody.folder.name}/"}, expect=200)
        with Client(prosody, "ann") as ann:
            ann.send(BOB, "old")
        control(prosody, "delete", "ann")
        wait_until(lambda: len(erasure_files(prosody, "*.json")) == 2, 3 * PATIENCE, "the certificates")
        wait_for_log(prosody, "consumer silent has not confirmed")

    pending = erasure_files(prosody, "*.pending")
    equal(len(pending), 2, "the number of pending files")
    for path in pending:  # as version 0.2.0 writes them
        members = json.loads(path.read_text())
        del members["token_hash"]
        path.write_text(json.dumps(members))
    node.insist("DELETE", consumer, expect=200)
    with prosody:
        wait_for_certificates(prosody, 2)
    for path in erasure_files(prosody, "*.json"):
        certificate = json.loads(path.read_text())
        check(certificate["total"]["message_count"] > 0, certificate)
        equal(certificate.get("consumers", {}).get("pending_count", 0), 0, "the pending consumers")


def test_an_erasure_that_begins_late_spares_the_next_owner(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        with Client(prosody, "ann") as ann:
            ann.send(BOB, "old")
        with network.frozen():
            for action in ("delete", "register"):
                control(prosody, action, "ann")
            ann = Client(prosody, "ann")
            ann.begin(message_xml(BOB, "new"))
        with ann:
            wait_for_certificates(prosody, 2)
            equal((ann.archived(), bob.archived()), (["new"], ["new"]), "the archives")


def test_a_message_that_arrives_after_the_end_of_its_room_is_not_in_the_next_one(site):
    with site.network() as network, site.prosody(NO_TOMBSTONES + network.option) as prosody:
        with Client(prosody, "ann") as ann, Client(prosody, "bob") as bob, Client(prosody, "cy") as cy:
            for user in (ann, bob):
                user.join(ROOM)
            bob.send(ROOM, "early")
            with network.frozen():
                bob.begin(message_xml(ROOM, "late"))
                ann.ask(destroy_xml(ROOM))
            bob.ask()
            cy.join(ROOM, history=5)
            cy.send(ROOM, "new")
            equal((cy.texts(), cy.archived(ROOM)), (["new"], ["new"]), "what the next owner sees")
            wait_for_count(site, prosody, ROOM_LOG, 1)


def test_a_request_that_outlives_prosody_is_not_in_the_next_room(site):
    """The network loses the request. The test sends it much later, as a frozen node or a proxy can."""
    with site.network() as network:
        prosody = site.prosody(NO_TOMBSTONES + network.option)
        with prosody, Client(prosody, "ann") as ann, Client(prosody, "bob") as bob:
            for user in (ann, bob):
                user.join(ROOM)
            bob.send(ROOM, "early")
            with network.fault(cut=True):
                bob.begin(message_xml(ROOM, "late"))
                ann.ask(destroy_xml(ROOM))
                os.kill(prosody.pid, signal.SIGKILL)
        client_msg_no = re.search(r'"client_msg_no"] = "(.*?)"', waiting_deletes(prosody)[0].read_text())[1]

        with prosody, Client(prosody, "cy") as cy:
            cy.join(ROOM, history=5)
            late = stored("late", int(time.time()), "message<groupchat")
            site.store(
                prosody, ROOM_LOG, [{"from_uid": BOB, "client_msg_no": client_msg_no, "payload": late["payload"]}]
            )
            equal(cy.archived(ROOM), [], "what the next owner reads")


def test_an_expiry_that_finds_no_node_holds_and_is_done_later(site):
    with site.network() as network:
        prosody = site.prosody(network.option)
        with prosody, Client(prosody, "ann") as ann:
            ann.send(ANN, "expired")
        (prosody.folder / "lethe.token").write_text("revoked")  # fails at once, where no node would take 15 seconds
        with prosody:
            control(prosody, "expire", time.time())

        (prosody.folder / "lethe.token").write_text(site.token)
        with prosody, Client(prosody, "ann") as ann:
            equal(ann.archived(), [], "the archive")
            wait_for_count(site, prosody, f"{HOST}/ann/archive", 0)


def test_a_floor_does_not_hide_the_messages_of_another_cluster(site):
    prosody = site.prosody(NO_TOMBSTONES)
    with site.hold(prosody, ""), prosody, Client(prosody, "ann") as ann:
        ann.join(ROOM)
        ann.send(ROOM, "held")
        ann.ask(destroy_xml(ROOM))
        wait_for_log(prosody, "A legal hold in Lethe keeps")

    # To Prosody, a channel that is shorter than its floor looks like that of a new cluster.
    (record,) = waiting_deletes(prosody)
    record.write_text(record.read_text().replace('["floor"] = 1;', '["floor"] = 100;'))
    with prosody, Client(prosody, "ann") as ann:
        ann.join(ROOM)
        equal(ann.archived(ROOM), [], "the archive")
        check("100" in record.read_text(), "the floor is gone, although Lethe has not deleted its messages")
        ann.send(ROOM, "new")
        equal(ann.archived(ROOM)[-1], "new", "the last message")


def test_an_ended_room_stays_hidden_when_its_messages_return(site):
    """As after a restore from an older backup. Here they come from the channel of a second server, which has the same
    records, but has deleted nothing."""
    restored, prosody = site.prosody(NO_TOMBSTONES), site.prosody(NO_TOMBSTONES)
    for server in (restored, prosody):
        with server, Client(server, "ann") as ann:
            ann.join(ROOM)
            ann.send(ROOM, "private")
            if server is prosody:
                ann.ask(destroy_xml(ROOM))
                wait_until(lambda: not waiting_deletes(prosody), PATIENCE, "Lethe deletes", ignore=FileNotFoundError)

    (record,) = prosody.data.glob("*/lethe_floors/*.dat")
    check("team" not in record.read_text(), "the record has the name of the room")
    key = hashlib.sha256(f"7/xmpp/{restored.folder.name}/{ROOM_LOG}".encode()).hexdigest()[:32]
    copy = restored.data / record.relative_to(prosody.data).with_name(f"%40{key}.dat")
    copy.parent.mkdir()
    copy.write_text(record.read_text())
    with restored, Client(restored, "cy") as cy:
        cy.join(ROOM, history=5)
        cy.send(ROOM, "new")
        equal((cy.texts(), cy.archived(ROOM)), (["new"], ["new"]), "what the next owner sees")


def test_a_held_message_of_a_deleted_author_is_hidden_whatever_its_time(site):
    prosody = site.prosody()
    site.store(prosody, f"{HOST}/bob/archive", [stored("fast", int(time.time()) - 5, clock_error=3600)])
    with site.hold(prosody, ""), prosody, Client(prosody, "bob") as bob:
        control(prosody, "delete", "ann")
        equal(bob.archived(), [], "the archive")
