# SPDX-License-Identifier: Apache-2.0
"""Tests api/clients/prosody with Debian's Prosody, an XMPP client, and three nodes with TLS and tokens. Prosody gets
the options of docs/guides/prosody.md. The arguments select tests by a part of their name. SEED varies the random calls.
FULL=1, which `make soak` sets, makes more of them, and adds the tests in SLOW."""
import asyncio
import os
import pathlib
import re
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from tests.lib import PATIENCE, ROOT, Runner, check, equal, run, tests_in, wait_until
from tests.system.proxy.run import MAKE_CERTS

from . import deletes, moves, reads, sessions
from .client import Client
from .history import compare_history
from .moves import check_refused, write_archive
from .server import HOST, ROOMS
from .site import erasure_files, new_site, wait_for_certificates, wait_for_count, wait_for_log
from .user import ROOM, Phone, User, complete

ANN, BOB = f"ann@{HOST}", f"bob@{HOST}"
SQLITE = 'sql = { driver = "SQLite3", database = ":memory:" }\n'
IS_FULL = os.environ.get("FULL") == "1"
SLOW = {
    "test_the_erasure_in_other_archives_can_be_turned_off",
    "test_a_client_that_reconnects_during_an_outage_loses_nothing",
}


def delete_ann(prosody):
    prosody.ctl("shell", "user", "delete", ANN)


def converse(ann, bob, secret, rounds):
    """Ann's texts begin with the secret."""
    for number in rounds:
        for user, contact, word in ((ann, BOB, secret), (bob, ANN, "kept")):
            user.send(contact, f"{word}-direct-{number}")
            user.send(ROOM, f"{word}-room-{number}")


def conversation(secret, kind, rounds):
    return [f"{word}-{kind}-{number}" for number in rounds for word in (secret, "kept")]


def test_results_equal_those_of_the_sql_module(site):
    prosody, seed = site.prosody(SQLITE), os.environ.get("SEED", "1")
    steps = "2000" if IS_FULL else "100"
    check("no difference" in prosody.ctl("mod_compare", seed, steps, timeout=900), "the comparison has not run")

    held = site.prosody(SQLITE)
    with site.hold(held, ""):
        check("no difference" in held.ctl("mod_compare", seed, steps, timeout=900), "the comparison has not run")
    return f"Prosody {prosody.version}"


def test_users_see_the_same_as_with_the_sql_module(site):
    """`make prosody-histories` plays more."""
    compare_history(site, int(os.environ.get("SEED", "1")))


def live_through_a_day(prosody, secret, at_noon):
    """Ann sends 102 messages, of which a moderator retracts one. Cy is offline."""
    with User(prosody, "bob") as bob, User(prosody, "ann") as ann:
        bob.join()
        ann.join()
        converse(ann, bob, secret, range(25))
        at_noon()
        converse(ann, bob, secret, range(25, 50))
        equal(bob.texts(contact=ANN), conversation(secret, "direct", range(50)), "Bob's archive")
        equal(bob.texts(room=ROOM), conversation(secret, "room", range(50)), "the archive of the room")
        ann.send(f"{ROOM}/{bob.nickname}", f"{secret}-whispered")
        ann.send(f"cy@{HOST}", f"{secret}-offline")

        first = next(iter(bob.archive(room=ROOM)))
        check(bob.retract(first), "the moderator could not retract a message")
        equal(bob.archive(room=ROOM)[first], "", "the text of the retracted message")


def readable_texts(prosody, word):
    """The different texts with this word that Bob or Cy gets from an archive, on joining the room, or as offline
    messages."""
    with User(prosody, "bob") as bob, User(prosody, "cy") as cy:
        cy.join(history=20)
        check(any("kept-room" in text for text in cy.received), "the room has sent no history")
        texts = {*bob.texts(), *bob.texts(room=ROOM), *cy.received, *cy.texts()}
    return [text for text in texts if word in text]


def test_deleting_an_account_erases_the_person_through_a_kill(site):
    """Also checks the table in the README."""
    with site.prosody(uses_lethe=False) as prosody:
        live_through_a_day(prosody, "OWN-SECRET", at_noon=lambda: None)
        delete_ann(prosody)
        files_before = site.files_with("OWN-SECRET", prosody)
        without = (len(readable_texts(prosody, "OWN-SECRET")), len(files_before))

    victim, prosody = site.cluster.node(1), site.prosody()
    with prosody:
        site.cluster.lead(site.channel(prosody, f"{ROOMS}/team/muc_log")["slot"], victim)
        live_through_a_day(prosody, "PLANTED", at_noon=victim.kill)
        check(site.files_with("PLANTED", prosody), "the search finds nothing before the erasure")
        delete_ann(prosody)
        wait_for_log(prosody, f"Erasure of {ANN} is not complete")
        for name in ("ann/archive", "cy/offline"):
            wait_for_count(site, prosody, f"{HOST}/{name}", 0)
        wait_until(lambda: not readable_texts(prosody, "PLANTED"), PATIENCE, "her texts are gone while a node is down")
        equal(erasure_files(prosody, "*.json"), [], "the certificates while a node is down")
    site.cluster.start([victim])
    with prosody:
        wait_for_certificates(prosody, 2)
        files = site.files_with("PLANTED", prosody)
        with_lethe = (len(readable_texts(prosody, "PLANTED")), len(files))
        equal(len(readable_texts(prosody, "kept")), 100, "the number of Bob's texts")

    keys = site.folder / "keys.txt"
    keys.write_text(site.ctl("key", "list"))
    archives, sent = erasure_files(prosody, "*.json")
    names = "--from-uid", ANN, "--channel-type", "7", "--channel-prefix", f"xmpp/{prosody.folder.name}/"
    check("VALID" in site.ctl("certificate", "verify", sent, "--keys", keys, *names), "no valid certificate")
    check(
        "VALID"
        in site.ctl(
            "certificate",
            "verify",
            archives,
            "--keys",
            keys,
            "--channel-type=7",
            "--channel-prefix",
            f"xmpp/{prosody.folder.name}/{HOST}/ann/",
        ),
        "no valid certificate",
    )
    table = (
        f"| her texts that others can still read | {without[0]} | {with_lethe[0]} |\n"
        f"| files that have them | {without[1]} | {with_lethe[1]}, with a certificate |\n"
    )
    page = "docs/guides/prosody.md"
    check(table in pathlib.Path(ROOT, page).read_text(encoding="utf-8"), f"{page} must have:\n{table}{files}")
    return f"texts and files: {without} without Lethe, {with_lethe} with it"


def reload_module(prosody):
    for host in (HOST, ROOMS):
        prosody.ctl("shell", "module", "reload", "storage_lethe", host)


def outer_messages(xml):
    return xml.count("<message") - xml.count("<forwarded")


def test_queued_messages_of_a_deleted_account_are_not_sent_or_stored(site):
    with site.prosody() as prosody:
        bob, cy = Phone(prosody, "bob"), Phone(prosody, "cy")
        with User(prosody, "ann") as ann, User(prosody, "bob") as desk:
            ann.join()
            for to, kind in (
                (desk.client.boundjid, "carbon"),
                (BOB, "direct"),
                (ROOM, "room"),
                (f"cy@{HOST}", "direct"),
                (f"{ROOM}/bob-phone", "whispered"),
                (f"{ROOM}/cy-phone", "whispered"),
            ):
                ann.send(to, f"QUEUED-{kind}")
            desk.send(f"cy@{HOST}", "kept")
        bob.ask(f"<iq type='set' id='mam' to='{ROOM}'><query xmlns='urn:xmpp:mam:2'/></iq>")
        before = bob.resume()
        equal(before.count("QUEUED"), 5, "her texts in the queue")
        delete_ann(prosody)
        reload_module(prosody)
        after = bob.resume()
        equal(after.count("QUEUED"), 0, "her texts in the queue")
        equal(outer_messages(after), outer_messages(before), "the number of messages, which the client acknowledges")
        wait_for_certificates(prosody, 2)
        cy.end()
        bob.end()
        prosody.add_accounts("ann")
        with User(prosody, "ann") as new_ann, User(prosody, "cy") as cy_again:
            new_ann.join()
            new_ann.send(ROOM, "AFTER-RELOAD")
            new_ann.send(f"cy@{HOST}", "new")
            equal(
                (cy_again.texts(), cy_again.received), (["kept", "new"], ["kept", "new"]), "Cy's archive and messages"
            )
        equal(site.files_with("QUEUED", prosody), [], "the files with her texts")
    equal(prosody.files_with("AFTER-RELOAD"), [], "the copies of a room's message")


def test_a_message_that_waits_for_a_node_is_not_stored_after_its_author_is_deleted(site):
    with site.prosody() as prosody, User(prosody, "bob") as bob, ThreadPoolExecutor() as threads:
        bob.join()
        ann = Phone(prosody, "ann")
        for node in site.cluster.nodes:
            node.pause()
        try:
            ann.socket.sendall(f"<message to='{ROOM}' type='groupchat'><body>RETRIED</body></message>".encode())
            wait_for_log(prosody, "Request failed at")
            deletion = threads.submit(delete_ann, prosody)
            wait_for_log(prosody, f"Erasure of {ANN} has begun")
        finally:
            for node in site.cluster.nodes:
                node.resume()
            ann.socket.close()
        deletion.result()
        wait_for_log(prosody, "Could not archive stanza: author-deleted")
        bob.send(ROOM, "kept")
        equal([text for text in bob.received if text], ["kept"], "what an occupant has received")
        wait_for_count(site, prosody, f"{ROOMS}/team/muc_log", 1)


def test_an_account_is_erased_even_if_no_pending_file_can_be_written(site):
    with site.prosody('lethe_erasures_folder = "missing/folder"') as prosody:
        with User(prosody, "ann") as ann:
            ann.send(BOB, "hello")
        delete_ann(prosody)
        wait_for_log(prosody, "cannot follow it or save its certificate")
        for name in ("ann", "bob"):
            wait_for_count(site, prosody, f"{HOST}/{name}/archive", 0)


def test_a_frozen_node_does_not_stop_the_server(site):
    async def longest_ping_until(sends):
        longest = 0
        while not sends.done():
            begun = time.monotonic()
            await cy.ping()
            longest = max(longest, time.monotonic() - begun)
            await asyncio.sleep(0.02)
        await sends
        return longest

    frozen = site.cluster.node(1)
    with site.prosody() as prosody, User(prosody, "ann") as ann, User(prosody, "bob") as bob, User(prosody, "cy") as cy:
        for user in (ann, bob, cy):
            user.join()
        site.cluster.lead(site.channel(prosody, f"{ROOMS}/team/muc_log")["slot"], frozen)
        ann.send(ROOM, "before")
        frozen.pause()
        try:
            sends = [
                user.begin_sending(ROOM, f"{user.nickname}-{number}") for number in range(5) for user in (ann, bob)
            ]
            longest = complete(longest_ping_until(asyncio.gather(*sends)))
            logged = len(prosody.log())
            for number in range(10):
                ann.send(ROOM, f"after-{number}")
            later_failures = re.findall(r"Request failed at https://([\d.:]+):", prosody.log()[logged:])
        finally:
            frozen.resume()
        check(longest < 2, f"the server did not answer for {longest:.1f} s")
        check(later_failures[:1] != [frozen.address], "a later request began at the frozen node")
        complete(cy.ping())
        equal(len(set(cy.received)), 21, "the number of messages")
        equal(cy.texts(room=ROOM), cy.received, "the archive, and what an occupant has received")
    return f"the longest delay of the server was {longest:.2f} s"


def test_an_existing_server_moves_its_archives(site):
    for source, options in (
        ("internal", ""),
        ("sql", 'default_storage = "internal"\nsql = { driver = "SQLite3", database = "db" }\n'),
    ):
        prosody = site.prosody(f'{options}storage = {{ archive = "{source}", muc_log = "{source}" }}', uses_lethe=False)
        with prosody, User(prosody, "bob") as bob, User(prosody, "ann") as ann:
            bob.join()
            ann.join()
            converse(ann, bob, "MOVED", range(3))
            ann.send(ROOM, "MOVED-last")  # the room saves this one with its state
            before = bob.archive(), bob.archive(room=ROOM)
        prosody.configure(site.options(prosody) + options)
        output = prosody.ctl("mod_storage_lethe", "import", source)
        check(
            f"{HOST}, archive: 12 messages copied" in output and f"{ROOMS}, muc_log: 7 messages copied" in output,
            output,
        )
        old_copies = re.findall(r"old copies: (.*)", output)
        with prosody, User(prosody, "bob") as bob:
            equal((bob.archive(), bob.archive(room=ROOM)), before, "the ids and texts")
            bob.send(ANN, "new")
            equal(bob.texts(after=list(before[0])[-2]), ["kept-direct-2", "new"], "the messages after an old id")
            delete_ann(prosody)
            for name, count in ((f"{HOST}/bob/archive", 4), (f"{ROOMS}/team/muc_log", 3)):
                wait_for_count(site, prosody, name, count)
            equal(readable_texts(prosody, "MOVED"), [], "her imported messages")
            check_refused(prosody, source)
            with User(prosody, "cy") as cy:
                cy.join(history=1)
                equal(cy.received, ["kept-room-2"], "the last message of the room")
        if source == "internal":
            for folder in old_copies:
                shutil.rmtree(folder)
            equal(prosody.files_with("MOVED"), [], "Prosody's files with her texts")


def test_messages_expire_unless_they_are_held(site):
    prosody, year = site.prosody(), 366 * 86400
    stores = (
        (HOST, "mam", "archive/ann", BOB),
        (HOST, "mam", "archive/bob", ANN),
        (ROOMS, "muc_mam", "muc_log/team", "message<groupchat"),
    )
    for host, module, archive, contact in stores:
        folder = write_archive(prosody, host, archive, contact, ages=(3 * year, 2 * year, year // 2))
        (folder / "cron.dat").write_text(f'return {{ ["{module}/remove_expired_messages"] = 1 }}')  # the task is due
    prosody.ctl("mod_storage_lethe", "import", "internal")
    with site.hold(prosody, f"{HOST}/ann/archive"), prosody:
        wait_for_log(prosody, "A legal hold in Lethe keeps what Prosody has deleted")
        wait_for_log(prosody, "Deleted 2 expired messages")
        for name, count in ((f"{HOST}/ann/archive", 3), (f"{HOST}/bob/archive", 1), (f"{ROOMS}/team/muc_log", 1)):
            wait_for_count(site, prosody, name, count)
        with Client(prosody, "ann") as ann:
            equal(ann.query().total, 1, "the messages that Ann reads")
    with prosody:
        wait_for_count(site, prosody, f"{HOST}/ann/archive", 1)


def test_a_full_archive_loses_its_oldest_messages(site):
    with site.prosody("storage_archive_item_limit = 3") as prosody, User(prosody, "ann") as ann:
        for number in range(5):
            ann.send(BOB, str(number))
        equal(ann.texts(), ["2", "3", "4"], "the archive")


def test_the_erasure_in_other_archives_can_be_turned_off(site):
    with site.prosody("lethe_erase_everywhere = false") as prosody:
        with User(prosody, "ann") as ann:
            ann.send(BOB, "hello")
        prosody.ctl("deluser", ANN)  # in Prosody 0.12, this runs outside the server
        wait_for_certificates(prosody, 1)
        equal(site.channel(prosody, f"{HOST}/ann/archive")["message_count"], 0, "the messages in her own archive")
        with User(prosody, "bob") as bob:
            equal((bob.received, bob.texts()), (["hello"], ["hello"]), "the offline messages and the archive")


def test_a_node_must_prove_its_name(site):
    run([MAKE_CERTS, site.folder / "strangers", "orders", "1=127.0.0.1"])
    cases = {
        f'lethe_ca_file = "{site.folder}/strangers/ca.crt"': "certificate verify failed",
        f'lethe_servers = {{ "https://localhost:{site.cluster.node(1).port}" }}': (
            "the certificate is not for localhost"
        ),
        'lethe_servers = { "https://127.0.0.1:1", "http://127.0.0.1:2" }': "all must have it",
    }
    for option, error in cases.items():
        with site.prosody(option) as prosody, User(prosody, "bob") as bob:
            wait_for_log(prosody, error)
            equal(bob.received, [], "the messages")


def test_chat_continues_with_a_wrong_token_until_it_is_replaced(site):
    prosody = site.prosody()
    (prosody.folder / "lethe.token").write_text("revoked")
    with prosody, User(prosody, "ann") as ann, User(prosody, "bob") as bob:
        ann.join()
        ann.send(ROOM, "UNARCHIVED")
        ann.send(BOB, "not archived")
        check("(unauthorized)" in prosody.log(), "the log does not say why")
        (prosody.folder / "lethe.token").write_text(site.token)
        ann.send(BOB, "archived")
        equal(
            (bob.texts(), bob.received), (["archived"], ["not archived", "archived"]), "the archive, and the messages"
        )
    equal(prosody.files_with("UNARCHIVED"), [], "the copies of a room's message, which no erasure would reach")


def test_an_account_that_is_deleted_during_a_misconfiguration_is_erased_later(site):
    prosody = site.prosody()
    for name, mistake in (("ann", 'lethe_token_file = "missing"'), ("bob", 'lethe_servers = { "db1:5001" }')):
        site.cluster.node(1).insist(
            "POST",
            site.channel_path(prosody, f"{HOST}/cy/archive") + "/messages",
            body={"payload": "hello", "from_uid": f"{name}@{HOST}", "client_msg_no": "1"},
        )
        prosody.configure(site.options(prosody) + mistake)
        with prosody:
            prosody.ctl("deluser", f"{name}@{HOST}")
    equal(len(erasure_files(prosody, "*.pending")), 4, "the number of pending files")
    prosody.configure(site.options(prosody))
    with prosody:
        wait_for_count(site, prosody, f"{HOST}/cy/archive", 0)


if __name__ == "__main__":
    ALL = tests_in({**globals(), **vars(deletes), **vars(sessions), **vars(reads), **vars(moves)})
    TESTS = {name: test for name, test in ALL.items() if IS_FULL or sys.argv[1:] or name not in SLOW}
    sys.exit(Runner(sys.argv[1:]).run_all(TESTS, new_site).finish())
