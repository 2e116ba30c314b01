# SPDX-License-Identifier: Apache-2.0
"""Sessions begin and end while they wait for Lethe, and no message is lost or repeated. run.py runs these tests."""
import socket

from tests.lib import PATIENCE, check, equal, wait_until

from .client import MUC, Client, message_xml
from .server import HOST
from .site import control, erasure_files, wait_for_log
from .user import ROOM, Phone

ANN, BOB = f"ann@{HOST}", f"bob@{HOST}"
TEXTS = [f"text {number}" for number in range(5)]


def wait_for_texts(client, texts):
    wait_until(lambda: len(client.texts()) >= len(texts), PATIENCE, f"{client.name} gets {texts}")
    equal(client.texts(), texts, f"what {client.name} has received")


def test_offline_messages_are_delivered_once_under_a_hold(site):
    prosody = site.prosody()
    with site.hold(prosody, ""), prosody, Client(prosody, "ann") as ann:
        for text in ("first", "second"):
            ann.send(BOB, text)
            with Client(prosody, "bob") as bob:
                wait_for_texts(bob, [text])


def test_a_login_that_is_given_up_leaves_the_offline_messages_to_the_next_one(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "ann") as ann:
        ann.send(BOB, "hello")
        with network.frozen():
            impatient = Client(prosody, "bob")
            impatient.begin("<presence/>")
            bob = Client(prosody, "bob")  # replaces the session with the same resource
            bob.begin("<presence/>")
            impatient.close()
        wait_for_texts(bob, ["hello"])
        bob.close()


def test_offline_messages_follow_a_login_during_an_outage(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "ann") as ann:
        ann.send(BOB, "hello")
        with network.down():
            bob = Client(prosody, "bob")
            bob.ask("<presence/>")
        wait_for_texts(bob, ["hello"])
        bob.close()


def test_a_timer_does_not_stop_the_server_while_lethe_is_silent(site):
    """No clock is needed: the timers must end while the nodes are still silent, long before a request gives up."""
    with site.network() as network, site.prosody(network.option + "smacks_hibernation_time = 1") as prosody:
        texts = [f"unacknowledged {number}" for number in range(20)]
        with Client(prosody, "ann") as ann:
            phone = Phone(prosody, "bob")
            for text in texts:
                ann.send(BOB, text)

            with network.frozen():
                phone.socket.close()
                control(prosody, "append_from_timer", 100)
                wait_for_log(prosody, "The timer has ended")
                wait_for_log(prosody, "Hibernating too long")
                ann.ask()
            with Client(prosody, "bob") as bob:
                wait_for_texts(bob, texts)


def unacknowledging(prosody, name):
    """A client with stream management that is online, and acknowledges nothing."""
    client = Client(prosody, name)
    client.ask("<enable xmlns='urn:xmpp:sm:3'/><presence/>")
    return client


def test_unacknowledged_messages_outlive_their_session_while_lethe_is_slow(site):
    with site.network() as network:
        prosody = site.prosody(network.option)
        with prosody, Client(prosody, "ann") as ann:
            old = unacknowledging(prosody, "bob")
            for text in TEXTS:
                ann.send(BOB, text)
            with network.slow():
                new = unacknowledging(prosody, "bob")  # replaces the old session
                wait_for_texts(new, TEXTS)
            old.close()

            with network.slow():
                prosody.stack.close()  # a shutdown ends the new one
            new.close()
        with prosody, Client(prosody, "bob") as bob:
            wait_for_texts(bob, TEXTS)


def test_a_client_that_sends_and_leaves_at_once_loses_nothing(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        bob.join(ROOM)
        for to, reconnects in ((BOB, False), (ROOM, False), (BOB, True)):
            ann = Client(prosody, "ann")
            ann.join(ROOM)
            with network.slow():
                ann.begin("".join(message_xml(to, text) for text in TEXTS))
                if reconnects:
                    Client(prosody, "ann").close()
                ann.socket.shutdown(socket.SHUT_RDWR)
                ann.socket.close()
                wait_for_texts(bob, TEXTS)
            bob.received.clear()
            wait_until(lambda: bob.send(ROOM + "/ann", "private"), PATIENCE, "the session of Ann ends")
            bob.received.clear()


def test_the_deletion_of_a_connected_account_does_not_wait_for_lethe(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        ann = unacknowledging(prosody, "ann")
        bob.send(ANN, "for the first Ann")
        with network.frozen():
            control(prosody, "delete", "ann")
            check("no node of Lethe answers" not in prosody.log(), "the deletion has waited for a request")
            equal(len(erasure_files(prosody, "*.pending")), 2, "the number of pending erasures")
        ann.close()

        control(prosody, "register", "ann")
        with Client(prosody, "ann") as new_ann:
            equal((new_ann.archived(), new_ann.texts()), ([], []), "what the next owner sees")


def test_who_joins_a_busy_room_gets_each_message_once_and_in_order(site):
    with site.network() as network, site.prosody(network.option) as prosody:
        with Client(prosody, "ann") as ann, Client(prosody, "bob") as bob:
            ann.join(ROOM)
            ann.send(ROOM, "old")
            with network.slow():
                ann.begin("".join(message_xml(ROOM, text) for text in 2 * TEXTS))
                bob.ask(f"<presence to='{ROOM}/bob'><x xmlns='{MUC}'><history maxstanzas='20'/></x></presence>")
                ann.ask()
            equal(bob.texts(), ["old", *TEXTS, *TEXTS], "what Bob has received")


def test_a_burst_of_fast_requests_does_not_stop_the_server(site):
    """Each request is too fast to be suspended for its own sake. Prosody needs two reads for the burst."""
    with site.network() as network, site.prosody(network.option) as prosody:
        with Client(prosody, "ann") as ann, Client(prosody, "bob") as bob, network.fault(delay=0.01):
            texts = [str(number) for number in range(70)]
            ann.write("".join(message_xml(BOB, text) for text in texts))
            first = wait_until(bob.texts, PATIENCE, "the first message arrives")
            check(len(first) < 50, "Bob has waited for all that Prosody had read")
            wait_for_texts(bob, texts)


def test_a_join_that_waits_does_not_admit_the_next_owner_of_a_name(site):
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        bob.join(ROOM)
        ann = Client(prosody, "ann")
        with network.frozen():
            bob.begin(message_xml(ROOM, "busy"))
            ann.begin(f"<presence to='{ROOM}/ann'><x xmlns='{MUC}'/></presence>")
            for action in ("delete", "register"):
                control(prosody, action, "ann")
            new_ann = Client(prosody, "ann")
        bob.send(ROOM, "secret")
        equal(new_ann.texts(), [], "what the next owner has received")
        for client in (ann, new_ann):
            client.close()


def test_a_client_that_reconnects_during_an_outage_loses_nothing(site):
    texts = [str(number) for number in range(30)]
    with site.network() as network, site.prosody(network.option) as prosody, Client(prosody, "bob") as bob:
        ann = Client(prosody, "ann")
        with network.frozen():
            ann.begin("".join(message_xml(BOB, text) for text in texts))
            Client(prosody, "ann").close()
            equal(bob.texts(), texts, "what Bob has received")
        ann.close()
