# SPDX-License-Identifier: Apache-2.0
"""bench-prosody: compares the storage module for Prosody with Prosody's internal storage and its SQL module.

    python3 -m tests.bench.prosody [--messages N] [--contacts N]

One archive has N messages (100,000) with some contacts (100) in turn. The SQL module uses SQLite. Lethe has three nodes
on this machine, with TLS and a token, and gets the archive by an import. A cell is the median time of a call in
milliseconds.
"""
import argparse
import contextlib
import sqlite3
import time

from tests.system.prosody.site import new_site

TEXT = "word " * 20
SQLITE = 'sql = { driver = "SQLite3", database = "archive.sqlite" }\n'


def fill(prosody, count, contacts):
    """Writes the archive into the files of both of Prosody's modules. Their interface would take minutes."""
    begin = int(time.time()) - count
    items = [(f"id-{number:033}", begin + number, f"contact-{number % contacts}@localhost") for number in range(count)]
    (prosody.data / "localhost/archive").mkdir()
    (prosody.data / "localhost/archive/bob.list").write_text(
        "".join(
            f'item({{ {{ "{TEXT}", name = "body", attr = {{}} }}, name = "message", key = "{key}", when = {when}, with'
            f' = "{contact}", attr = {{ from = "{contact}/phone", to = "bob@localhost", type = "chat" }} }});\n'
            for key, when, contact in items
        )
    )
    prosody.ctl("mod_storage_lethe", "import", "sql")  # has nothing to copy, and creates the tables
    with contextlib.closing(sqlite3.connect(prosody.data / "archive.sqlite")) as database, database:
        database.executemany(
            'INSERT INTO prosodyarchive (host, user, store, key, "when", "with", type, value) '
            "VALUES ('localhost', 'bob', 'archive', ?, ?, ?, 'xml', ?)",
            (
                (
                    key,
                    when,
                    contact,
                    f"<message from='{contact}/phone' to='bob@localhost' type='chat'><body>{TEXT}</body></message>",
                )
                for key, when, contact in items
            ),
        )


def measure(prosody, *storages):
    """{case: [milliseconds for each storage]}"""
    lines = prosody.ctl("mod_measure", "contact-0@localhost", *storages, timeout=600).splitlines()
    return {name: list(map(float, times)) for name, *times in (line.split("\t") for line in lines if "\t" in line)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, default=100000)
    parser.add_argument("--contacts", type=int, default=100)
    arguments = parser.parse_args()
    with new_site() as site:
        prosody = site.prosody(SQLITE)
        fill(prosody, arguments.messages, arguments.contacts)
        begun = time.monotonic()
        prosody.ctl("mod_storage_lethe", "import", "sql", timeout=3600)
        print(
            f"Prosody {prosody.version}: imported {arguments.messages} messages in {time.monotonic() - begun:.1f} s\n"
        )
        both = measure(prosody, "sql", "lethe")
        prosody.configure(f"storage_archive_item_limit = {2 * arguments.messages}")  # its default is 10,000
        internal = measure(prosody, "internal")
    print("| | internal | SQLite | Lethe | Lethe / SQLite |\n|---|--:|--:|--:|--:|")
    for name, (sql, lethe) in both.items():
        print(f"| {name} | {internal[name][0]:.2f} | {sql:.2f} | {lethe:.2f} | {lethe / sql:.1f} |")


if __name__ == "__main__":
    main()
