# SPDX-License-Identifier: Apache-2.0
"""What goes wrong on some days, and the small jobs of an operator. Each begins and ends within one day, beside the
traffic. None restarts db1, so that its memory can be observed."""
import time

from tests.lib import Failure, check, elapse, wait_until
from tests.lib.faults import Strace

from .machines import SLOTS
from .model import LIMIT_S

POLL_PAUSE_FACTOR = 20  # as in src/node/upkeep/job_poll.c


class Faults:
    def __init__(self, life):
        self.life, self.site, self.random = life, life.site, life.random
        self.kinds = [
            self.kill,
            self.cut,
            self.pause,
            self.full_sync,
            self.restart,
            self.lag,
            self.transfer,
            self.upkeep,
        ]
        self.deck = None
        self.is_recent = False  # a fault since the last audit may have left a node on probation
        self.polls_resume_at = 0  # by time.monotonic()

    def add_disk_faults(self):
        """Raises Skip where strace cannot attach."""
        Strace(self.site.nodes[0], "fsync:delay_enter=1").close()
        self.kinds += [self.failed_sync, self.failed_read, self.slow_disk]

    def cause_one(self):
        self.deck = self.deck or self.random.sample(self.kinds, len(self.kinds))
        fault = self.deck.pop()
        with self.life.day(fault.__name__.replace("_", " ")):
            fault()
            self.is_recent = True
            self.life.wait_healthy()

    def end_probations(self):
        """Days pass faster here than the probation of a degraded node, so the operator ends that."""
        for node in self.site.nodes:
            if node.is_running():
                self.site.tool("lethectl", "alarm", "clear", f"{node.member_id()}-degraded", may_fail=True)

    def any_node(self):
        return self.random.choice(self.site.nodes)

    def any_but_db1(self):
        return self.random.choice(self.site.nodes[1:])

    def wait(self, least, most, unless=lambda: False):
        end = time.monotonic() + self.random.uniform(least, most)
        while time.monotonic() < end and not unless():
            self.life.look()
            elapse(0.1)

    # ---- processes -------------------------------------------------------------------------------
    def kill(self):
        node = self.any_but_db1()
        self.wait(0, 0.5)
        node.crash()
        self.wait(0, 3)
        node.turn_on()

    def restart(self):
        node = self.any_but_db1()
        node.shut_down()
        node.turn_on()

    def pause(self):
        node = self.any_node()
        self.wait(0, 0.5)
        node.pause()
        self.wait(1, 5)
        node.resume()

    # ---- links -----------------------------------------------------------------------------------
    def spoil_links(self, **rules):
        node = self.any_node()
        self.site.proxy.split([node.id], [other.id for other in self.site.nodes if other is not node], **rules)
        self.wait(2, 6)
        self.site.proxy.heal()

    def cut(self):
        self.spoil_links(cut=True)

    def lag(self):
        began = time.monotonic()
        self.spoil_links(delay=self.random.uniform(0.02, 0.3))
        self.note_slow_links(began)

    def note_slow_links(self, began):
        """Links were slow from `began` until now. Before a node removes old records, it polls all slots. Then it pauses
        in proportion to the time that this took, counting at most a second for each slot. Its minutes are months here.
        """
        now = time.monotonic()
        self.polls_resume_at = max(self.polls_resume_at, now + POLL_PAUSE_FACTOR * min(now - began, SLOTS))

    # ---- disks -----------------------------------------------------------------------------------
    def break_disk(self, inject):
        """The node exits if it notices, and is started again."""
        node = self.any_but_db1()
        node.must_run = False
        strace = Strace(node, inject)
        try:
            self.wait(4, 5, unless=lambda: not node.is_running())
        finally:
            strace.close()

        code = node.crash()
        check(code in (70, -9), f"{node.name} exited with {code} when its disk failed")
        node.turn_on()

    def failed_sync(self):
        self.break_disk(f"fdatasync,fsync:error=EIO:when={self.random.randint(1, 20)}")

    def failed_read(self):
        self.break_disk(f"pread64:error=EIO:when={self.random.randint(1, 20)}+")

    def slow_disk(self):
        strace = Strace(self.any_node(), f"fdatasync,fsync:delay_enter={self.random.randint(50, 3000)}000")
        try:
            self.wait(2, 5)
        finally:
            strace.close()

    # ---- the work of an operator -----------------------------------------------------------------
    def insist(self, words_of_next_attempt):
        """A command can be refused, for example because its node has just become the leader."""
        wait_until(
            lambda: self.site.tool("lethectl", *words_of_next_attempt()), LIMIT_S, "lethectl succeeds", 0.3, Failure
        )

    def full_sync(self):
        self.insist(lambda: ("full-sync", self.random.randrange(SLOTS), self.any_node().name, "--yes"))

    def transfer(self):
        self.insist(lambda: ("leader", "transfer", self.random.randrange(SLOTS)))

    def upkeep(self):
        self.insist(lambda: ("raft-log", "compact", "--all", "--keep", 0, "--yes"))
        self.insist(lambda: ("delete-log", "collect", "--all", "--yes"))
        self.insist(lambda: ("check",))
