# SPDX-License-Identifier: Apache-2.0
"""Reads the data that each release has written. See README.md.

python3 -m tests.formats.run [WORD...]
"""
import contextlib
import glob
import json
import os
import sys
import tarfile
import tempfile
import time

from tests.lib import LETHECTL, LETHED, PATIENCE, Runner, check, equal, retry, run, tests_in
from tests.lib.daemon import SLOW_ALARMS

from .promises import broken_promises, current_names, served_contract
from .sample import BEGIN, HERE, answer, cluster_of, kinds, lethectl, read, restore, with_clock
from .test_promises import comparison_allows_additions, comparison_finds_breaks

# Rows that only a fault or an unfinished install leaves.
WITHOUT_SAMPLE = {
    "STORE_SLOT_INSTALLING",
    "STORE_SLOT_SINK",
    "STORE_SLOT_TOMBSTONE",
    "STORE_SLOT_QUARANTINE",
    "STORE_SLOT_SUSPECT",
    "STORE_SLOT_REPLACED",
    "STORE_SLOT_SUCCESSOR",
}
# Lines of names.txt that a release has deprecated, and a later one has removed.
REMOVED_NAMES = set()


class Sample:
    """The files of one version, and a fresh copy of its archive in `folder`."""

    def __init__(self, source, folder, stack):
        self.source, self.folder, self.stack = source, folder, stack
        # of the clocks: after the sample has ended, and before anything expires
        self.offset = BEGIN + 2 * 86400 - time.time()
        self.recorded = json.loads(read(source, "sample.json"))
        with tarfile.open(self.file("data.tar.xz")) as archive:
            archive.extractall(folder)

    def file(self, name):
        return os.path.join(self.source, name)

    def unpacked(self, name):
        return os.path.join(self.folder, name)

    def start(self, *names, sources=()):
        """sources: first restores the only node from these files."""
        cluster = self.stack.enter_context(cluster_of(self.folder, *names))
        for node in cluster.nodes:
            wrapper = with_clock(node, self.offset)
            if sources:
                restore(*sources, node.data_dir, wrapper)
            node.start(wrapper)
        for node in cluster.nodes:
            node.wait_ready()
        return cluster


def compare(got, wanted, where):
    """A later version may add members to an object."""
    if isinstance(got, dict) and isinstance(wanted, dict):
        for key, value in wanted.items():
            check(key in got, f"{where}: no '{key}' in {got}")
            compare(got[key], value, f"{where} .{key}")
    elif isinstance(got, list) and isinstance(wanted, list) and len(got) == len(wanted):
        for number, pair in enumerate(zip(got, wanted)):
            compare(*pair, f"{where} [{number}]")
    else:
        equal(got, wanted, where)


def answers_as_recorded(node, records):
    for one in records:
        got, where = answer(node, one["question"]), " ".join(one["question"][:2])
        check('"gone' not in json.dumps(got), f"{where}: a deleted message is back: {got}")
        compare(got, one["answer"], where)


def has_no_alarm(node):
    """The nodes start a day after their sample was made, so their deletes lag."""
    expected = (*SLOW_ALARMS, "clock_jumped")
    equal([one for one in node.ask("GET", "/v1/alarms").json["alarms"] if one["kind"] not in expected], [])
    return True


def works(cluster):
    """The replicas take a write, are equal, and have digests that fit their rows."""
    node = cluster.nodes[0]
    node.insist("POST", "/v1/channels/2/a-room/messages", {"payload": "new", "client_msg_no": "new"})
    equal(node.insist("GET", "/v1/channels/2/a-room/messages?order=desc&limit=1").json["messages"][0]["payload"], "new")
    cluster.settle()
    for node in cluster.nodes:
        retry(lambda node=node: has_no_alarm(node), PATIENCE, "no alarm")
    for node in cluster.nodes:
        equal(node.stop(), 0)
        run([LETHED, "dump", "--data-dir", node.data_dir])


def test_stored_digests_fit_the_rows(sample):
    for name in ("node1", "node2", "restored"):
        run([LETHED, "dump", "--data-dir", sample.unpacked(name), "--rows"])


def test_cluster_starts(sample):
    """Node 1 applies its Raft log with this build, and node 2 has the rows that the old build made of it."""
    cluster = sample.start("node1", "node2").settle()
    for node in cluster.nodes:
        answers_as_recorded(node, sample.recorded["cluster"])
        equal(cluster.metric(node, "replica_full_sync_total"), 0, "repairs")
    keys = read(sample.file("keys.txt"))
    check(
        all(node.ask("GET", "/version").json["certificate_key"] in keys for node in cluster.nodes), "a key has changed"
    )
    works(cluster)


def test_restored_directory_starts(sample):
    cluster = sample.start("restored")
    answers_as_recorded(cluster.nodes[0], sample.recorded["restored"])
    works(cluster)


def test_backups_restore(sample):
    for name, kind in (("backup", "full"), ("differential", "differential")):
        equal(json.loads(run([LETHECTL, "backup", "verify", sample.file(name), "-o", "json"])[1])["kind"], kind)
    cluster = sample.start("new", sources=[sample.file("backup"), sample.file("differential")])
    answers_as_recorded(cluster.nodes[0], sample.recorded["restored"])
    works(cluster)


def test_certificates_verify(sample):
    for kind, flags in sample.recorded["certificates"].items():
        run(
            [
                LETHECTL,
                "certificate",
                "verify",
                sample.file(f"certificate-{kind}.json"),
                "--keys",
                sample.file("keys.txt"),
                *flags,
            ]
        )


def test_export_imports(sample):
    def lines(text):
        return [
            {key: value for key, value in json.loads(line).items() if key != "message_id"} for line in text.splitlines()
        ]

    node = sample.start("empty").nodes[0]
    lethectl(node, "import", sample.file("export.ndjson"))
    compare(lines(lethectl(node, "export", "--all")), lines(read(sample.file("export.ndjson"))), "the export")


def test_contract_keeps_its_promises(sample):
    broken = broken_promises(json.loads(read(sample.file("openapi.json"))), served_contract())
    check(not broken, "\n  ".join([f"{len(broken)} changes can break a client:", *broken[:30]]))


def test_names_stay(sample):
    stored = set(read(sample.file("names.txt")).splitlines())
    equal({name.split()[0] for name in stored}, {"metric", "option", "lethectl"}, "the kinds of names")
    equal(sorted(stored - set(current_names()) - REMOVED_NAMES), [], "names that are gone")


def every_kind_has_a_sample(folders):
    """And no kind has another number than in a sample."""
    known, missing = kinds(), {name for names in kinds().values() for name in names} - WITHOUT_SAMPLE
    for folder in folders:
        for group, names in json.loads(read(folder, "sample.json"))["kinds"].items():
            compare(known[group], names, f"the numbers of {os.path.basename(folder)}")
            missing -= set(names)
    check(not missing, f"no sample has {', '.join(sorted(missing))}: see tests/formats/README.md")


def samples():
    """{version: folder}"""
    return {os.path.basename(folder): folder for folder in sorted(glob.glob(os.path.join(HERE, "[0-9]*")))}


def on_a_copy(test, source):
    with tempfile.TemporaryDirectory(prefix="lethe-formats-") as folder, contextlib.ExitStack() as stack:
        test(Sample(source, folder, stack))


def read_all(folders, words=()):
    tests = {
        f"{version}/{name}": (on_a_copy, test, folder)
        for version, folder in folders.items()
        for name, test in tests_in(globals()).items()
    }
    tests["every_kind_has_a_sample"] = (every_kind_has_a_sample, folders.values())
    for test in (comparison_finds_breaks, comparison_allows_additions):
        tests[test.__name__] = (lambda test=test: test(served_contract()),)
    runner = Runner()
    for name, call in tests.items():
        if not words or any(word in name for word in words):
            runner.run(name, *call)
    if runner.counts["failed"]:
        print("     tests/formats/README.md says how a format may change")
    return runner.finish()


if __name__ == "__main__":
    sys.exit(read_all(samples(), sys.argv[1:]))
