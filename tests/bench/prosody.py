# SPDX-License-Identifier: Apache-2.0
"""bench-prosody: compares the storage module for Prosody with Prosody's SQL module.

    python3 -m tests.bench.prosody [--users N] [--messages N]

N users (100) have N messages each (10,000) from the last 300 days, with 20 contacts in turn. A room has as many. The
SQL module uses SQLite. Lethe has three nodes on this machine, with TLS and a token, and gets the archives by an import.

The first table is a morning: Prosody starts, and each user logs in and asks for the 20 messages of the night. A cell is
the CPU time of Prosody for all users. The second table has the median time of single calls to one archive.
"""
import argparse
import contextlib
import pathlib
import sqlite3
import time

from tests.lib import equal
from tests.system.prosody.client import Client
from tests.system.prosody.history import stamp
from tests.system.prosody.server import HOST, ROOMS
from tests.system.prosody.site import new_site
from tests.system.prosody.user import ROOM

from .report import print_row, print_setup, print_table

TEXT = "word " * 20
CONTACTS = 20
NEW_MESSAGES = 20
PERIOD = 300 * 86400
BOTH = 'sql = { driver = "SQLite3", database = "archive.sqlite" }\nlog = { warn = "/dev/null" }\n'
IN_SQL = """
storage = { archive = "sql", muc_log = "sql", offline = "sql" }
archive_expires_after = "1y"
muc_log_expires_after = "1y"
"""


def key_of(owner, number):
    return f"{owner:->12}-{number:023}"


def contact_of(number):
    return f"contact-{number % CONTACTS}@{HOST}"


class Archives:
    def __init__(self, users, messages):
        self.users, self.count, self.end = ["bob", *(f"user{n}" for n in range(1, users))], messages, int(time.time())
        self.last_seen = messages - NEW_MESSAGES - 1

    def time_of(self, number):
        return self.end - PERIOD * (self.count - number) // self.count

    def rows(self, host, owner, store):
        for number in range(self.count):
            contact = contact_of(number)
            xml = f"<message from='{contact}/phone' to='{owner}@{host}' type='chat'><body>{TEXT}</body></message>"
            kind = "message<groupchat" if host == ROOMS else contact
            yield host, owner, store, key_of(owner, number), self.time_of(number), kind, xml

    def write(self, prosody):
        """Writes into the database of the SQL module. Its interface would take hours."""
        prosody.add_accounts(*self.users)
        with prosody, Client(prosody, "bob") as bob:  # this also creates the tables
            bob.join(ROOM)

        insert = 'INSERT INTO prosodyarchive (host, user, store, key, "when", "with", value, type) '
        archives = [(HOST, user, "archive") for user in self.users] + [(ROOMS, "team", "muc_log")]
        with contextlib.closing(sqlite3.connect(prosody.data / "archive.sqlite")) as database, database:
            for archive in archives:
                database.executemany(insert + "VALUES (?, ?, ?, ?, ?, ?, ?, 'xml')", self.rows(*archive))

    def mornings(self):
        """{case: a function that catches up a client, and returns the page}"""
        start = stamp(self.time_of(self.last_seen + 1))

        def by_id(client, **fields):
            return client.catch_up(after=key_of(client.name, self.last_seen), **fields)

        def by_contact(client):
            pages = [by_id(client, **{"with": contact_of(number)}) for number in range(CONTACTS)]
            return pages[0]._replace(ids=[key for page in pages for key in page.ids])

        return {
            "by id": by_id,
            "by time": lambda client: client.catch_up(start=start),
            "by time, the newest first": lambda client: client.query(before="", start=start),
            "by id, for each contact": by_contact,
            "a room, by id": lambda client: client.catch_up(ROOM, after=key_of("team", self.last_seen)),
            "a room, by time": lambda client: client.catch_up(ROOM, start=start),
        }


def cpu_seconds(prosody):
    return int(pathlib.Path(f"/proc/{prosody.pid}/schedstat").read_text().split()[0]) / 1e9


def measure_morning(prosody, users, catch_up):
    """Returns the CPU seconds from the first presence to the last page. Authentication is not part of it."""
    with prosody, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(Client(prosody, user))) for user in users]
        begun = cpu_seconds(prosody)
        for client in clients:
            client.ask("<presence/>")
            equal(len(catch_up(client).ids), NEW_MESSAGES, "the number of new messages")
        return cpu_seconds(prosody) - begun


def measure_calls(prosody):
    """{case: [milliseconds with SQLite, with Lethe]}"""
    lines = prosody.ctl("mod_measure", contact_of(0), "sql", "lethe", timeout=600).splitlines()
    rows = [line.split("\t")[1:] for line in lines if line.startswith("case\t")]
    return {name: list(map(float, times)) for name, *times in rows}


def print_times(title, rows):
    print_table([title, "SQLite", "Lethe", "Lethe / SQLite"])
    for name, (sql, lethe) in rows.items():
        print_row([name, f"{sql:.2f}", f"{lethe:.2f}", f"{lethe / sql:.1f}"])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--users", type=int, default=100)
    parser.add_argument("--messages", type=int, default=10000)
    arguments = parser.parse_args()
    archives = Archives(arguments.users, arguments.messages)

    with new_site() as site:
        prosody = site.prosody(BOTH + IN_SQL, uses_lethe=False)
        configurations = (BOTH + IN_SQL, BOTH + site.options(prosody))
        archives.write(prosody)

        prosody.configure(configurations[1])
        begun = time.monotonic()
        prosody.ctl("mod_storage_lethe", "import", "sql", timeout=3600)
        count = (arguments.users + 1) * arguments.messages
        print_setup(f"Prosody {prosody.version}: imported {count} messages in {time.monotonic() - begun:.1f} s")

        mornings = {}
        for name, catch_up in archives.mornings().items():
            for configuration in configurations:
                prosody.configure(configuration)
                mornings.setdefault(name, []).append(measure_morning(prosody, archives.users, catch_up))
        print_times("a morning, in CPU seconds", mornings)
        print_times("a call, in milliseconds", measure_calls(prosody))


if __name__ == "__main__":
    main()
