# SPDX-License-Identifier: Apache-2.0
"""bench-search: compares the CPU time of searches on three nodes with ILIKE in one server of PostgreSQL.

    python3 -m tests.bench.search [--scripts ASCII,Cyrillic,Chinese] [--rounds N] [--scale N] [--only-lethe]

docs/benchmarks.md describes the method.
"""
import argparse
import concurrent.futures
import contextlib
import dataclasses
import glob
import json
import os
import random
import statistics
import string
import threading
import time
import zlib
from collections.abc import Callable, Iterator
from typing import Any

from tests import lib

from .chat import Postgresql
from .nodes import Nodes, cost_of, evict_from_cache, latency, own_cpu_s, peak_resident_mib, sentences
from .report import print_setup, print_table, show, step

ROOMS, TURN_BYTES, SEARCHERS, INSERTS = 500, 1800, 8, 2000
ABSENT, RECENT = "unicorn rainbows", "marmalade"
CYRILLIC = str.maketrans(string.ascii_letters, "абцдефгхийклмнопярстувшжыз" + "абцдефгхийклмнопярстувшжыз".upper())
SCRIPTS: dict[str, Callable[[str], str]] = {
    "ASCII": str,
    "Cyrillic": lambda text: text.translate(CYRILLIC),
    "Chinese": lambda text: "".join(
        chr(0x4E00 + zlib.crc32(word[at : at + 3].encode()) % 3000)
        for word in text.split()
        for at in range(0, len(word), 3)
    ),
}


@dataclasses.dataclass(frozen=True)
class Corpus:
    """A user's conversations follow each other in time. A team writes short messages in all its rooms at once."""

    owner: str
    script: str
    count: int

    @property
    def name(self) -> str:
        return f"{self.owner}_{self.script.lower()}_{self.count}"

    def word(self, word: str) -> str:
        return SCRIPTS[self.script](word)

    def rooms(self) -> Iterator[tuple[str, list[tuple[int, str]]]]:
        """Yields each room with the times and texts of its messages. RECENT is at the start of the newest hundredth."""
        with open(sentences().name, encoding="ascii", errors="ignore") as file:
            lines = [self.word(" ".join(line.replace("\\", "").split())) for line in sorted(set(file))]
        rng, each, start_ms = random.Random(1), self.count // ROOMS, 1_700_000_000_000
        per_text = 1 if self.owner == "team" else round(TURN_BYTES * len(lines) / len(" ".join(lines).encode()))
        for room in range(ROOMS):
            places = range(room, self.count, ROOMS) if self.owner == "team" else range(room * each, (room + 1) * each)
            texts = {at: " ".join(rng.choices(lines, k=per_text)) for at in places}
            if self.count * 99 // 100 in texts:
                texts[self.count * 99 // 100] += self.word(RECENT)
            yield f"{self.name}/{room}", [(start_ms + 1000 * at, text) for at, text in texts.items()]


def fill(nodes: Nodes, postgresql: Postgresql | None, corpus: Corpus) -> None:
    step(f"storing {corpus.name}")
    rows = []
    for room, texts in corpus.rooms():
        messages = [{"payload": {"text": text}, "from_uid": corpus.owner, "timestamp": at} for at, text in texts]
        body = json.dumps({"messages": messages}, ensure_ascii=False).encode()
        path = f"/v1/channels/2/{room.replace('/', '%2F')}/messages:batch"
        reply = nodes.node(1).ask("POST", path, body, {"Content-Type": "application/json"}, expect=200)
        lib.equal(reply.json["failed_count"], 0)
        rows += [f"{at}\t{corpus.owner}\t{room}\t{text}\n" for at, text in texts]
    if postgresql:
        with open(f"{postgresql.folder}/rows", "w", encoding="utf8") as file:
            file.writelines(sorted(rows))
        postgresql.sql(
            f'CREATE TABLE {corpus.name} (at bigint, owner text, room text, payload text COLLATE "C.utf8");'
            f"COPY {corpus.name} FROM '{file.name}'; CREATE INDEX ON {corpus.name} (owner)"
        )
        postgresql.sql(f"VACUUM ANALYZE {corpus.name}")


def search(nodes: Nodes, corpus: Corpus, word: str, node_id: int = 1) -> None:
    """Searches up to the first hit."""
    body = {"channel_type": 2, "channel_prefix": corpus.name + "/", "words": [corpus.word(word)], "limit": 1}
    scanned_count = 0
    while True:
        page = nodes.node(node_id).ask("POST", "/v1/messages:search", body, expect=200).json
        scanned_count += page["scanned_count"]
        if page["messages"] or not page["more"]:
            break
        body["cursor"] = page["next_cursor"]
    lib.equal(len(page["messages"]), int(word == RECENT), "hits")
    lib.check(word == RECENT or scanned_count >= corpus.count, f"only {scanned_count} messages were read")


def lethe_ms(nodes: Nodes, corpus: Corpus, word: str, rounds: int) -> float:
    def once() -> float:
        before = sum(map(own_cpu_s, nodes.pids()))
        search(nodes, corpus, word)
        return 1000 * (sum(map(own_cpu_s, nodes.pids())) - before)

    return statistics.median(once() for _ in range(rounds))


def sql_ms(postgresql: Postgresql, statement: str, rounds: int) -> float:
    """The CPU time of one statement, in one process, without that of the connection."""

    def cost(text: str) -> float:
        before = cost_of(postgresql.pids)["cpu_s"]
        postgresql.sql("SET max_parallel_workers_per_gather = 0;" * ("COMMIT" not in text) + text)
        time.sleep(0.05)  # its process ends
        return 1000 * (cost_of(postgresql.pids)["cpu_s"] - before)

    return (cost(";".join([statement] * rounds)) - cost("SELECT 1")) / rounds


def ilike(corpus: Corpus) -> str:
    condition = f"owner = '{corpus.owner}' AND payload ILIKE '%{corpus.word(ABSENT)}%'"
    return f"SELECT * FROM {corpus.name} WHERE {condition} ORDER BY at DESC LIMIT 20"


def make_cold(nodes: Nodes, postgresql: Postgresql | None) -> None:
    step("restarting")
    for node in nodes.nodes:
        node.stop()
    nodes.start().settle_tables()
    evict_from_cache(glob.glob(f"{nodes.directory}/**/*.sst", recursive=True))
    if postgresql:
        postgresql.restart()
        evict_from_cache(postgresql.data_files())


def compare(nodes: Nodes, postgresql: Postgresql | None, corpora: list[Corpus], rounds: int) -> None:
    def other(corpus: Corpus, count: int) -> float:
        return sql_ms(postgresql, ilike(corpus), count) if postgresql else 0

    def one_round(corpus: Corpus) -> tuple[float, float, float]:
        """The two systems take turns, because the speed of the machine varies."""
        count = 1 if corpus.count > 100_000 else 3  # /proc rounds the time of a process that has ended
        return lethe_ms(nodes, corpus, ABSENT, count), other(corpus, count), lethe_ms(nodes, corpus, RECENT, 3)

    rows = []
    for corpus in corpora:
        _warm_up, *results = (one_round(corpus) for _ in range(1 + rounds))
        rows.append([corpus.name, *(f"{statistics.median(column):.1f}" for column in zip(*results))])

    show("warm", rows)
    make_cold(nodes, postgresql)
    for corpus, row in zip(corpora, rows):
        row += [f"{lethe_ms(nodes, corpus, ABSENT, 1):.0f}", f"{other(corpus, 1):.0f}"]
        row.append(f"{lethe_ms(nodes, corpus, RECENT, 3):.1f}")
        row.append(f"{peak_resident_mib(nodes.pids()[0]):.0f}")
    after_restart = ["Lethe, cold", "ILIKE, cold", "then newest 1 %", "peak MiB so far"]
    print_table(["CPU ms", "Lethe", "ILIKE", "Lethe, newest 1 %", *after_restart], rows)


def beside_sends(nodes: Nodes, corpus: Corpus) -> None:
    def measure() -> list[Any]:
        p99_ms = latency(nodes.load("single", "--rate", "500", "--duration", "5s", "--warmup", "1s"))["p99_ms"]
        return [p99_ms, f"{nodes.metric(nodes.node(1), 'rocksdb_block_cache_bytes') / 2**20:.1f}"]

    def search_on(node_id: int) -> None:
        while not stop.is_set():
            search(nodes, corpus, ABSENT, node_id)

    stop, rows = threading.Event(), [["none", *measure()]]
    with concurrent.futures.ThreadPoolExecutor(SEARCHERS) as pool:
        searchers = [pool.submit(search_on, 1 + number % 3) for number in range(SEARCHERS)]
        try:
            rows.append([SEARCHERS, *measure()])
        finally:
            stop.set()
    for searcher in searchers:
        searcher.result()

    # The delay that the machine itself adds when it has no idle core, as a virtual one can.
    with contextlib.ExitStack() as stack:
        for _ in os.sched_getaffinity(0):
            stack.enter_context(lib.background(["chrt", "--idle", "0", "sh", "-c", "while :; do :; done"]))
        rows.append(["none, but a busy loop of the lowest priority on each core", *measure()])
    print_table(["searches without a pause", "p99 of sends, ms", "block cache, MiB"], [*rows, ["none", *measure()]])


def with_trigrams(postgresql: Postgresql, corpus: Corpus, rounds: int) -> list[object]:
    """Each insert is a transaction of its own, as a send is."""
    insert = (
        f"DO $$ DECLARE one record; BEGIN FOR one IN SELECT * FROM {corpus.name} LIMIT {INSERTS} LOOP "
        f"INSERT INTO {corpus.name} VALUES (one.at, one.owner, one.room, one.payload); COMMIT; END LOOP; "
        "PERFORM gin_clean_pending_list(oid) FROM pg_class "  # what the index has put off
        f"WHERE relname = 'trigrams_{corpus.name}'; END $$"
    )
    plain_us = 1000 * sql_ms(postgresql, insert, 1) / INSERTS
    postgresql.sql(
        "CREATE EXTENSION IF NOT EXISTS pg_trgm;"
        f"CREATE INDEX trigrams_{corpus.name} ON {corpus.name} USING gin (payload gin_trgm_ops)"
    )
    size = postgresql.sql(f"SELECT pg_relation_size('trigrams_{corpus.name}') >> 20")
    search_ms = sql_ms(postgresql, ilike(corpus), 20 * rounds)
    indexed_us = 1000 * sql_ms(postgresql, insert, 1) / INSERTS
    return [corpus.name, f"{search_ms:.1f}", size, f"{plain_us:.0f}", f"{indexed_us:.0f}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--scripts", type=lambda text: text.split(","), default=list(SCRIPTS))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--only-lethe", action="store_true")
    parser.add_argument("--scale", type=float, default=1, help="of the numbers of messages")
    options = parser.parse_args()

    def scaled(count: int) -> int:
        return ROOMS * max(1, round(options.scale * count / ROOMS))

    users = [Corpus("user", script, scaled(10_000)) for script in options.scripts]
    teams = [Corpus("team", script, scaled(500_000)) for script in options.scripts]
    corpora = [Corpus("team", options.scripts[0], scaled(50_000)), *teams, *users]

    with Nodes() as nodes, Postgresql() as server:
        postgresql = None if options.only_lethe else server
        if postgresql:
            postgresql.start(1)
        print_setup(*([postgresql.sql("SELECT version()")] if postgresql else []))
        for corpus in corpora:
            fill(nodes, postgresql, corpus)
        nodes.flush()
        nodes.settle_tables()

        compare(nodes, postgresql, corpora, options.rounds)
        beside_sends(nodes, teams[0])
        if postgresql:
            print_table(
                ["with pg_trgm", "search, CPU ms", "index, MiB", "insert without it, CPU µs", "with it"],
                (with_trigrams(postgresql, corpus, options.rounds) for corpus in (users[0], teams[0])),
            )


if __name__ == "__main__":
    main()
