# SPDX-License-Identifier: Apache-2.0
"""What a careful operator checks every week, while the applications rest: alerts, files, backups, certificates."""
import collections
import concurrent.futures
import glob
import os
import shutil
import time
import types

from tests.lib import PATIENCE, Failure, check, equal, wait_until
from tests.lib.certificates import verdict
from tests.lib.dump import dump
from tests.lib.processes import measure, processor_seconds

from .alerts import Alerts
from .model import DAY, MARK, marks_in
from .trends import DedupRows, Trends

BACKUP_DAYS = 8  # the schedule keeps a week of full backups
# The name of a guest leaves after about four days: one for her message, two sweeps, and a purge. Each of these takes
# real seconds, in which further days can pass here.
GUEST_DAYS = 14
ROW_KINDS = ("channel", "message", "deleted", "delete", "user_channel", "delete_job")
PROBES = {  # their cost must not grow
    "page": ("GET", "/v1/channels/2/acme-archive/messages?limit=40", None),
    "list": ("GET", "/v1/channels?channel_type=2&channel_prefix=acme-&limit=5", None),
    "delete log": ("GET", "/v1/deletes?limit=10", None),
    "send": ("POST", "/v1/channels/3/probe/messages", {"payload": "probe", "from_uid": "probe", "ttl": "1h"}),
}
PROBE_REQUESTS = 30


def most_replicas(keys):
    with open(keys, encoding="utf-8") as file:
        return max(int(line.split()[1]) for line in file if not line.startswith("CLUSTER"))


def shortened(found):
    return ", ".join(f"{mark} in {path}" for mark, path in list(found.items())[:6]) + f" ({len(found)} in all)"


class Auditor:
    def __init__(self, life):
        self.life, self.site, self.graves = life, life.site, life.graves
        self.alerts, self.trends = Alerts(life.folder), Trends()
        self.dedup_rows = DedupRows()
        self.count, self.verified = 0, 0

    def audit(self):
        self.life.record("audit")
        self.settle()
        self.check_alerts()
        self.check_nodes()
        self.check_copies()
        self.check_backups()
        self.check_new_certificates()
        self.measure()
        self.count += 1

    def settle(self):
        """One team erases a user now. No step of the clocks follows, so only her erasure can have purged the files."""
        tenants = self.life.tenants
        tenants[self.count % len(tenants)].do_erase_user()
        with concurrent.futures.ThreadPoolExecutor(len(tenants)) as pool:
            list(pool.map(lambda tenant: tenant.settle(), tenants))

    def texts(self):
        return set().union(*(tenant.texts() for tenant in self.life.tenants))

    def overdue(self, found, grace=0):
        """Returns the part of {mark: path} that should be in no file. Guests are checked by themselves."""
        live = self.texts().union(*(tenant.names() for tenant in self.life.tenants))
        return {mark: path for mark, path in self.graves.overdue(found, live, grace).items() if "guest" not in mark}

    # ---- alerts ----------------------------------------------------------------------------------
    def check_alerts(self, wanted=(), allowed=()):
        """The night has made work due at once. So an alert is false only if its condition lasts."""

        if self.life.faults.is_recent:
            self.life.faults.is_recent = False
            self.life.faults.end_probations()

        def are_true():
            self.life.look()
            for tenant in self.life.tenants:
                tenant.update_index()
            self.life.cron.run_if_due(may_fail=True)
            firing = self.alerts.firing(self.site.nodes)
            equal(firing - set(allowed), set(wanted), "the alerts that fire")
            return True

        try:
            wait_until(are_true, 2 * PATIENCE, "no alert is false", 1, Failure)
        except Failure as fault:
            fault.add_note(self.site.tool("lethectl", "status", may_fail=True)[1])
            raise

    # ---- files -----------------------------------------------------------------------------------
    def check_nodes(self):
        """No file has what was certified, or was deleted more than a day ago. No alert fires, so no purge is late."""
        gone = {guest.name for tenant in self.life.tenants for guest in tenant.guests if guest.free_days > GUEST_DAYS}
        for node in self.site.nodes:
            found = marks_in(node.data_dir)
            check(not self.overdue(found), f"{node.name} has what is gone: {shortened(self.overdue(found))}")

            left = {mark: path for mark, path in found.items() if mark in gone}
            check(not left, f"files have the names of guests whose messages have expired: {shortened(left)}")

    def check_copies(self):
        """The phones and the indexes are up to date, so their files have no deleted text."""
        for tenant in self.life.tenants:
            texts = tenant.texts()
            for name in "phone", "index":
                with open(os.path.join(tenant.folder, name), "rb") as file:
                    found = {mark.decode() for mark in MARK.findall(file.read()) if mark.startswith(b"text")}
                check(found & texts, f"the search finds no text in the {name} of {tenant.name}")
                check(found <= texts, f"the file of the {name} of {tenant.name} has {found - texts}")

    # ---- backups ---------------------------------------------------------------------------------
    def restored_marks(self, *sources):
        """Restores on a spare machine, and returns {mark: path} of the result."""
        spare = os.path.join(self.life.folder, "spare")
        shutil.rmtree(spare, ignore_errors=True)
        self.site.tool("lethed", "restore", "--from", *sources, "--data-dir", spare, "--yes")
        return marks_in(spare)

    def full_backups(self):
        return sorted(glob.glob(self.site.path("backups", "*.full")))

    def check_backups(self):
        """The folder gives exactly the present. Its oldest file has nothing that was deleted a week ago."""
        self.life.cron.run()
        found = self.restored_marks(self.site.path("backups"))
        texts = {mark for mark in found if mark.startswith("text")}
        check(not self.texts() - texts, f"a restore has lost {sorted(self.texts() - texts)[:6]}")
        check(not texts - self.texts(), f"a restore brings back {sorted(texts - self.texts())[:6]}")
        check(not self.overdue(found), f"a restore brings back {shortened(self.overdue(found))}")

        old = self.overdue(self.restored_marks(self.full_backups()[0]), BACKUP_DAYS * DAY)
        check(not old, f"{self.full_backups()[0]} has what is long gone: {shortened(old)}")

    # ---- certificates ----------------------------------------------------------------------------
    def verify(self, certificate, keys):
        code, out, err = self.site.tool(
            "lethectl", "certificate", "verify", certificate.path, "--keys", keys, *certificate.names, may_fail=True
        )
        check(code == 0 and "VALID" in out, f"{os.path.basename(certificate.path)}: {(out + err).strip()}")

    def check_new_certificates(self):
        for certificate in self.life.certificates[self.verified :]:
            self.verify(certificate, certificate.keys)
        self.verified = len(self.life.certificates)

    def check_all_certificates(self):
        """With the programs of today. An auditor gets all keys that were ever saved, in one file."""
        for certificate in self.life.certificates:
            self.verify(certificate, certificate.keys)

        all_keys = os.path.join(self.life.folder, "all-keys.txt")
        with open(all_keys, "w", encoding="utf-8") as file:
            file.writelines(self.site.text_of(path) for path in self.life.key_files)

        # Too few have signed a certificate from before a growth. It cannot be checked, but is not forged.
        most = most_replicas(all_keys)
        for certificate in self.life.certificates:
            allowed = ["valid", "nothing-matched"] + ["cannot-be-checked"] * (most_replicas(certificate.keys) < most)
            found = verdict(certificate.path, all_keys, *certificate.names)
            check(found in allowed, f"{os.path.basename(certificate.path)} with all keys: {found}")

    # ---- figures ---------------------------------------------------------------------------------
    def measure(self):
        """Of db1, which no fault restarts."""
        node = self.site.nodes[0]
        process = measure(node)
        figures = {
            "MiB of memory": process["memory"] / 2**20,
            "open files": process["descriptors"],
            "threads": process["threads"],
            "MiB on disk": process["disk"] / 2**20,
            "KiB of backups": sum(map(os.path.getsize, glob.glob(self.site.path("backups", "*")))) / 2**10,
            **self.count_rows(node),
            **self.cost_of_requests(node),
        }
        for name, value in figures.items():
            self.trends.add(self.life.today, name, value)

    def count_rows(self, node):
        """Reads a copy of the data directory, as a kill would leave it."""
        copy = os.path.join(self.life.folder, "copy")
        shutil.rmtree(copy, ignore_errors=True)
        node.pause()
        try:
            shutil.copytree(node.data_dir, copy)
        finally:
            node.resume()

        counts = collections.Counter(dict.fromkeys(ROW_KINDS, 0))
        held = dump(types.SimpleNamespace(id=node.id, data_dir=copy), os.path.join(self.site.home, "bin", "lethed"))
        for slot, kinds in held.rows.items():
            check(held.slots[slot]["fits"], f"slot {slot} of {node.name} does not match its digest")
            counts.update({kind: len(rows) for kind, rows in kinds.items()})

        dedup = [(slot, row["log_index"], row["position"]) for slot in held.rows for row in held.of(slot, "dedup")]
        self.dedup_rows.add(self.life.today, time.monotonic(), dedup)
        del counts["dedup"]

        # A forgotten room leaves one row for good, a deleted range under the hash of its name (docs/guides/erase.md).
        ranges = [row for slot in held.rows for row in held.of(slot, "deleted")]
        forgotten = sum(row["channel_id"].startswith("\x01") for row in ranges)
        rooms = sum(tenant.ended_rooms + len(tenant.rooms()) for tenant in self.life.tenants)
        check(forgotten <= rooms, f"there were {rooms} rooms, but {forgotten} rows are of forgotten ones")
        counts["deleted"] -= forgotten

        tables = sum(map(os.path.getsize, glob.glob(os.path.join(copy, "db", "*.sst"))))
        return {"KiB of tables": tables / 2**10, **{f"rows: {kind}": count for kind, count in counts.items()}}

    def cost_of_requests(self, node):
        """The processor time of all nodes for one request."""

        def spent():
            return sum(processor_seconds(one.process.pid) for one in self.site.nodes)

        costs = {}
        with node.connect(PATIENCE) as connection:
            for name, (method, target, body) in PROBES.items():
                before = spent()
                statuses = [
                    connection.ask(method, target, body, node.with_token({})).status for _ in range(PROBE_REQUESTS)
                ]
                check(set(statuses) <= {200, 201, 503, 504}, f"{method} {target}: {statuses}")
                if max(statuses) < 300:  # or else an election has disturbed it
                    costs[f"CPU us: {name}"] = (spent() - before) / PROBE_REQUESTS * 1e6
        return costs

    # ---- the end ---------------------------------------------------------------------------------
    def finish(self):
        """The replicas are equal, and the search finds each live text on each node, which shows that it works."""
        self.check_all_certificates()
        self.site.as_you("lethectl check")
        for node in self.site.nodes:
            node.shut_down()

        for node in self.site.nodes:
            missed = self.texts() - set(marks_in(node.data_dir))
            check(not missed, f"the files of {node.name} lack {sorted(missed)[:6]}")
        for machine in self.site.machines:
            logged = set(MARK.findall(machine.log_text().encode())) if machine.boot else set()
            personal = [mark for mark in logged if mark.startswith((b"text", b"guest"))]
            check(not personal, f"the log of {machine.name} has {personal[:6]}")
