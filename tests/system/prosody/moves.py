# SPDX-License-Identifier: Apache-2.0
"""An administrator moves archives into Lethe and out again. run.py runs these tests."""
import contextlib
import re
import shutil
import sqlite3
import time

from tests.lib import PATIENCE, check, equal, run, wait_until

from .client import Client, destroy_xml, error_of
from .server import HOST, ROOMS
from .site import control, erasure_files, wait_for_certificates, wait_for_log
from .user import ROOM

ANN, BOB, CY = f"ann@{HOST}", f"bob@{HOST}", f"cy@{HOST}"
SQL_FILE = 'sql = { driver = "SQLite3", database = "db" }\n'


def write_items(prosody, host, archive, items):
    """In the format of the internal storage. archive: STORE/OWNER. items: of (key, time, contact, Lua text). Returns
    the folder of the host."""
    folder = prosody.data / host.replace(".", "%2e")
    (folder / archive).parent.mkdir(parents=True, exist_ok=True)
    (folder / f"{archive}.list").write_text(
        "".join(
            f'item({{ {{ "{text}", name = "body", attr = {{}} }}, name = "message", attr = {{}}, key = "{key}",'
            f' when = {when}, with = "{contact}" }});\n'
            for key, when, contact, text in items
        )
    )
    return folder


def write_archive(prosody, host, archive, contact, ages):
    """ages: in seconds."""
    return write_items(prosody, host, archive, [(age, int(time.time()) - age, contact, "hello") for age in ages])


def copy(prosody, direction, other):
    """Returns the exit code and the output."""
    words = [*prosody.command("prosodyctl"), "mod_storage_lethe", direction, other]
    return tuple(run(words, 120, may_fail=True, cwd=prosody.folder)[:2])


def write_sql_archive(prosody, items):
    """Fills Ann's archive in the storage sql. items: of (key, time)."""
    copy(prosody, "import", "sql")  # creates the tables
    with contextlib.closing(sqlite3.connect(prosody.data / "db")) as database, database:
        database.executemany(
            'INSERT INTO prosodyarchive (host, user, store, key, "when", "with", type, value) '
            "VALUES ('localhost', 'ann', 'archive', ?, ?, '', 'xml', '<message/>')",
            items,
        )


def forget_the_end(prosody):
    """As if the import had been killed after its last message."""
    for note in prosody.data.glob("*/lethe_imports.dat"):
        note.unlink()


def check_refused(prosody, source, reason="after a deletion or an export"):
    code, output = copy(prosody, "import", source)
    check(code == 1 and reason in output and "copied" not in output, output)


def left_out(output):
    return re.findall(r"LEFT OUT: (.*)", output)


def test_an_import_goes_on_after_what_it_cannot_copy(site):
    prosody, now = site.prosody(), int(time.time())
    items = [
        ("1970", 90, BOB, "first"),
        ("huge", now - 5, BOB, "&" * 300000),
        ("escaped", now - 4, BOB, "'" * 200000),
        ("latin-1", now - 3, "\\233", "SECRET"),
        ("future", now + 10**9, BOB, "future"),
        ("last", now - 1, BOB, "last"),
    ]
    folder = write_items(prosody, HOST, "archive/ann", items)
    (folder / "archive/bob.list").write_text("item({ damaged")
    write_archive(prosody, HOST, "archive/cy", ANN, ages=[1])

    # The second import finds the two bad messages behind the import position, and reports them together.
    subject = r'"(.*?)"|/(bob)/|import or remove|^2 messages'
    for copied, bad_messages in ((5, ["huge", "latin-1"]), (0, ["2 messages"])):
        code, output = copy(prosody, "import", "internal")
        names = [re.search(subject, line)[0].strip('"/') for line in left_out(output)]
        equal((code, sorted(names)), (1, sorted(["bob", "import or remove", *bad_messages])), output[-2000:])
        check(f"archive: {copied} messages copied" in output and "SECRET" not in output, output[-2000:])
    with prosody, Client(prosody, "ann") as ann:
        equal(ann.query().ids, ["1970", "escaped", "future", "last"], "Ann's archive")


def test_an_import_goes_on_after_a_damaged_row(site):
    prosody = site.prosody(SQL_FILE)
    code, output = copy(prosody, "import", "sql")  # also creates the tables
    check(code == 1 and "'sql' has no messages" in output, output)

    with contextlib.closing(sqlite3.connect(prosody.data / "db")) as database, database:
        database.executemany(
            'INSERT INTO prosodyarchive (host, user, store, key, "when", "with", type, value) '
            "VALUES ('localhost', 'ann', 'archive', ?, 1700000000, '', 'xml', ?)",
            [("a", "<message/>"), ("b", "<message"), ("c", "<message/>")],
        )
    code, output = copy(prosody, "import", "sql")
    check(code == 1 and "2 messages copied" in output and "the item number 2 of" in output, output)
    forget_the_end(prosody)

    # The repair moves the import position of the last item.
    with contextlib.closing(sqlite3.connect(prosody.data / "db")) as database, database:
        database.execute("UPDATE prosodyarchive SET value = '<message/>'")
    code, output = copy(prosody, "import", "sql")
    check("0 messages copied" in output, "a message was copied again")
    check(code == 1 and "LEFT OUT: 1 messages of" in output, f"the repaired message is lost in silence: {output}")


def test_an_import_reports_what_is_older_than_an_earlier_import(site):
    """The server once changed from internal to sql, so each has a part of Ann's archive."""
    prosody, now = site.prosody(SQL_FILE), int(time.time())
    write_sql_archive(prosody, [("newer", now - 60)])
    write_archive(prosody, HOST, "archive/ann", BOB, ages=[7200, 3600])
    check("1 messages copied" in copy(prosody, "import", "sql")[1], "the newer message was not copied")

    code, output = copy(prosody, "import", "internal")
    equal((code, len(left_out(output))), (1, 1), output)
    check(re.match(r"2 messages of \S*/ann/archive", left_out(output)[0]), output)


def test_an_import_brings_back_no_message_whose_position_has_moved(site):
    """Both storages have the same messages, but sql keeps only whole seconds."""
    prosody, start, archive = site.prosody(SQL_FILE), int(time.time()) - 60, f"{HOST}/ann/archive"
    write_sql_archive(prosody, [("kept", start), ("deleted", start + 1)])
    prosody.ctl("mod_storage_lethe", "import", "sql")
    site.cluster.node(1).insist("DELETE", site.channel_path(prosody, archive) + "/messages/2")

    write_items(prosody, HOST, "archive/ann", [("kept", start + 0.5, BOB, "a"), ("deleted", start + 1.5, BOB, "b")])
    code, output = copy(prosody, "import", "internal")
    equal((code, site.channel(prosody, archive)["last_seq"]), (1, 2), output)


def test_an_import_can_be_resumed_until_it_is_complete(site):
    prosody, now = site.prosody(), int(time.time())
    items = [("first", now - 2, BOB, "a"), ("second", now - 1, BOB, "b")]
    for count in (1, 2):
        forget_the_end(prosody)
        write_items(prosody, HOST, "archive/ann", items[:count])
        output = prosody.ctl("mod_storage_lethe", "import", "internal")
        check(f"1 messages copied, {count - 1} copied or erased before" in output, output)
    check_refused(prosody, "internal", "is already imported")


def chat(prosody, name, text):
    """Sends the text to the room, and to Bob, who is offline."""
    with Client(prosody, name) as user:
        user.join(ROOM)
        user.send(ROOM, text)
        user.send(BOB, text)


def test_an_import_is_neither_counted_nor_repeated_for_new_channels(site):
    prosody = site.prosody(SQL_FILE)
    write_sql_archive(prosody, [("newer", int(time.time()) - 60)])
    write_archive(prosody, HOST, "archive/ann", BOB, ages=[7200])
    copy(prosody, "import", "sql")

    prosody.configure(site.options(prosody) + SQL_FILE + f'lethe_channels = "7/xmpp/{prosody.folder.name}/new/"')
    code, output = copy(prosody, "import", "internal")
    check(code == 1 and "that 'sql' has in the store 'archive'" in output, output)
    check_refused(prosody, "sql", "is already imported, into 7/xmpp/")


def test_an_import_finds_an_sql_database_that_no_option_names(site):
    prosody = site.prosody('storage = { archive = "sql", muc_log = "sql" }', uses_lethe=False)
    with prosody:
        chat(prosody, "cy", "hello")
    prosody.configure(site.options(prosody))
    code, output = copy(prosody, "import", "internal")
    check(code == 1 and "that 'sql' has in the store 'archive'" in output, output)


def test_an_import_brings_back_no_destroyed_room(site):
    prosody = site.prosody()
    write_archive(prosody, ROOMS, "muc_log/team", "message<groupchat", ages=[3600])
    with prosody, Client(prosody, "cy") as cy:
        cy.join(ROOM)
        equal(error_of(cy.ask(destroy_xml(ROOM))), None, "the error")
    check_refused(prosody, "internal")
    equal(site.message_counts(prosody), {}, "the archives in Lethe")


def test_an_import_says_what_it_has_put_late(site):
    prosody = site.prosody()
    write_archive(prosody, HOST, "archive/ann", BOB, ages=[3600])
    site.store(prosody, f"{HOST}/ann/archive", [{"payload": "newer", "from_uid": ANN}])
    output = prosody.ctl("mod_storage_lethe", "import", "internal")
    check("1 come after newer messages" in output, output)
    equal(re.findall(r"old copies: (.*)", output), [f"{prosody.data}/{HOST}/archive"], "the folders to remove")


def test_no_certificate_is_saved_while_a_store_is_elsewhere(site):
    old_name = 'archive_store = "archive2"\n'
    prosody = site.prosody(old_name)
    config = prosody.folder / "prosody.cfg.lua"
    config.write_text(config.read_text() + 'storage = "internal"\n')  # in the section of the rooms
    code, output = copy(prosody, "import", "internal")
    check(code == 1 and f"'archive2' of {HOST}" in output and f"'muc_log' of {ROOMS}" in output, output)

    # A reload of the configuration does not move a store.
    with prosody:
        with Client(prosody, "cy") as cy, Client(prosody, "ann") as ann:
            for user, text in ((cy, "kept"), (ann, "ERASED")):
                user.join(ROOM)
                user.send(ROOM, text)
                user.send(BOB, text)
        moved = 'storage = { archive2 = "lethe", muc_log = "lethe", offline = "lethe" }\n'
        prosody.configure(site.options(prosody) + old_name + moved)
        prosody.ctl("shell", "config", "reload")
        control(prosody, "delete", "ann")
        wait_until(lambda: prosody.log().count("is not open in Lethe") == 2, PATIENCE, "both jobs say what is wrong")

    # Neither does a restart.
    with prosody:
        wait_until(lambda: prosody.log().count("import or remove") == 2, PATIENCE, "both jobs miss the import")
    equal(erasure_files(prosody, "*.json"), [], "the certificates")

    check_refused(prosody, "internal")
    for folder in (*prosody.data.glob("*/archive2"), *prosody.data.glob("*/muc_log")):
        shutil.rmtree(folder)
    with prosody:
        wait_for_certificates(prosody, 2)


def test_no_import_into_new_channels_brings_back_a_deleted_account(site):
    prosody = site.prosody(uses_lethe=False)
    with prosody:
        chat(prosody, "ann", "SECRET")
    prosody.configure(site.options(prosody))
    prosody.ctl("mod_storage_lethe", "import", "internal")
    with prosody:
        control(prosody, "delete", "ann")
        wait_for_certificates(prosody, 2)

    prosody.configure(site.options(prosody) + f'lethe_channels = "7/xmpp/{prosody.folder.name}/new/"')
    check_refused(prosody, "internal")

    # The README names this way for an administrator who accepts that.
    (prosody.data / "lethe-import-closed").unlink()
    forget_the_end(prosody)
    prosody.ctl("mod_storage_lethe", "import", "internal")


def test_an_export_is_not_imported_again(site):
    prosody = site.prosody()
    with prosody:
        chat(prosody, "cy", "hello")
    prosody.ctl("mod_storage_lethe", "export", "internal")
    check_refused(prosody, "internal")


def test_an_import_names_the_storage_that_it_has_not_read(site):
    prosody = site.prosody(SQL_FILE)
    write_archive(prosody, ROOMS, "muc_log/team", "message<groupchat", ages=[1])
    code, output = copy(prosody, "import", "sql")
    check(code == 1 and f"that 'internal' has in the store 'muc_log' of {ROOMS}" in output, output)


def read_all(prosody):
    with contextlib.closing(Client(prosody, "bob")) as bob:
        return bob.query(), bob.query(ROOM)


def test_a_server_moves_out_with_what_its_users_can_read(site):
    prosody = site.prosody(SQL_FILE)
    old_copies = write_archive(prosody, HOST, "archive/bob", ANN, ages=[7200, 3600]) / "archive"
    prosody.ctl("mod_storage_lethe", "import", "internal")
    site.cluster.node(1).insist("DELETE", site.channel_path(prosody, f"{HOST}/bob/archive") + "/messages/1")

    with site.hold(prosody, ""):
        with prosody, Client(prosody, "cy") as cy:
            with Client(prosody, "ann") as ann:
                for user, text in ((cy, "kept"), (ann, "ERASED")):
                    user.join(ROOM)
                    user.send(ROOM, text)
                    user.send(BOB, text)
            control(prosody, "delete", "ann")
            wait_for_log(prosody, "under a legal hold")
            before = [page._replace(total=None) for page in read_all(prosody)]
        equal([len(page.ids) for page in before], [2, 1], "the number of messages")

        # The old copies have a message that was deleted since.
        code, output = copy(prosody, "export", "internal")
        check(code == 1 and "/bob/archive: the destination has other messages" in output, output)
        shutil.rmtree(old_copies)
        for destination in ("internal", "internal", "sql", "sql"):
            check("The export is complete" in prosody.ctl("mod_storage_lethe", "export", destination), "not complete")

    equal(prosody.files_with("ERASED"), [], "the files with erased texts")
    for storage in ("internal", "sql"):
        stores = ", ".join(f'{store} = "{storage}"' for store in ("archive", "muc_log", "offline"))
        prosody.configure(f'{SQL_FILE}storage = {{ {stores} }}\narchive_expires_after = "1y"')
        with prosody:
            equal([page._replace(total=None) for page in read_all(prosody)], before, f"the archives in {storage}")
            with Client(prosody, "bob") as bob:
                equal(bob.texts(), ["kept"], "the offline messages")
