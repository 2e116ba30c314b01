# SPDX-License-Identifier: Apache-2.0
"""Runs the API's tests through a node that has no replica, so that another node does every read and write. The
arguments select tests by a part of their name."""
import concurrent.futures
import contextlib
import re
import sys

import tests.lib
from tests.lib import PATIENCE, Daemon, Failure, Runner, equal, free_port, wait_until
from tests.lib.programs import die_with_parent

from .run import FORK, MODULES, tests_of

PROCESSES = 4  # they mostly wait for their clusters to form
SLOTS = 2  # unless a test sets their number
SLOTS_MAX = 4

# Modules and tests that are left out. A new test runs unless it is listed here.
LEFT_OUT = {
    # They are about one process and its connections, or about the contract itself.
    *("test_connections", "test_overload", "test_core_files", "test_crash", "test_cors", "test_reload"),
    *("test_dev", "test_health", "test_members", "test_conventions", "test_contract"),
    *("test_tls", "test_load_over_tls"),
    # They look at what this node stores.
    *("test_a_refused_erase_writes_no_name", "test_a_compaction_is_no_erasure", "test_metrics_of_unpurged_deletes"),
    *("test_head_of_a_backup_with_a_long_target", "test_a_backup_ends_when_its_token_may_not_read"),
    *("test_deletes.test_erase", "test_damaged_job", "test_read.test_consistency"),
    *("test_a_local_read_by_id", "test_a_long_search_spares_the_block_cache"),
    *("test_a_delete_that_finds_nothing_writes_nothing", "test_an_export_carries_every_stored_field"),
    *("test_damage_is_logged_without_a_name", "test_exports_are_audited"),
    "test_the_command_waits_for_a_backup_and_says_when_the_last_one_goes",
    *("test_marks_travel_with_an_export_and_have_no_name", "test_an_old_export_brings_no_own_channel_back"),
    # They need more slots.
    *("test_parallel_erasures_all_begin", "test_requests_for_jobs_do_not_grow_with_each_reading"),
    "test_feed_is_checked",
    # It counts pages, of which a node without a replica needs more.
    "test_reply_sizes.test_search",
    # Its slots would need too many nodes.
    "test_the_search_for_names_goes_through_all_slots",
}


class DaemonWithoutReplica(Daemon):
    """The last node of a cluster that has one node more than slots. Each other node has the only replica of one slot.
    All have the same flags."""

    def __init__(self, *flags, **options):
        given = re.search(r"--cluster-slot-count.(\d+)", " ".join(flags))
        slot_count = int(given[1]) if given else SLOTS
        if slot_count > SLOTS_MAX:
            raise Failure(f"{slot_count} slots need too many nodes: add the test to LEFT_OUT")
        names = [str(number) for number in range(1, slot_count + 2)]
        members = ",".join(f"{name}@127.0.0.1:{free_port()}" for name in names)
        flags += ("--cluster-members", members, "--cluster-replica-count", "1")
        flags += () if given else ("--cluster-slot-count", str(SLOTS))

        super().__init__(*flags, "--node-name", names[-1], **options)
        self.id = len(names)
        self.holders = [Daemon(*flags, "--node-name", name, **options | {"probe": "/livez"}) for name in names[:-1]]
        self.running = None

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            for holder in self.holders:
                stack.enter_context(holder)
            super().__enter__()
            stack.push(super().__exit__)
            for slot, holder in enumerate(self.holders):
                equal(holder.wait_ready().ask("GET", f"/v1/slots/{slot}/local").json["replica_state"], "normal")
            wait_until(self.is_time_confirmed, PATIENCE, "the nodes have confirmed the time", pause=0.05)
            self.running = stack.pop_all()
        return self

    def is_time_confirmed(self):
        """A single node trusts its clock at once. A new cluster refuses deletes by age until it has compared all."""
        reply = self.holders[0].ask("GET", "/v1/alarms")  # of all nodes; tests count the requests in this node's log
        if reply.status in (401, 403):
            return True  # the alarms need a token here, and the tests of tokens delete nothing by age
        return all(alarm["kind"] != "clock_unconfirmed" for alarm in reply.json["alarms"])

    def __exit__(self, *fault):
        self.running.__exit__(*fault)


def makes_sense(name, test):
    has_own_cluster = "TemporaryCluster" in test.__code__.co_names
    return not has_own_cluster and not {name, test.__name__} & LEFT_OUT


def run_share(first, words):
    """Runs in a process of its own. The last test compares the replies of the others with the contract."""
    tests.lib.Daemon = DaemonWithoutReplica  # for the tests that start a daemon themselves
    modules = [module for module in MODULES if module not in LEFT_OUT][first::PROCESSES]
    share = {name: test for name, test in tests_of(modules).items() if makes_sense(name, test)}
    last = "test_contract.test_replies"
    share[last] = tests_of(["test_contract"])[last]
    return Runner(words, is_brief=True).run_all(share, DaemonWithoutReplica).counts


def main(words):
    runner = Runner()
    with concurrent.futures.ProcessPoolExecutor(PROCESSES, initializer=die_with_parent, mp_context=FORK) as pool:
        for counts in pool.map(run_share, range(PROCESSES), [words] * PROCESSES):
            runner.counts.update(counts)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
