# SPDX-License-Identifier: Apache-2.0
"""Runs every command of lethectl through the proxy of run.py."""
import json
import pathlib
import re

from tests.lib import ROOT, check, equal, retry

DONE, REFUSED, UNREACHABLE, NOT_YET = 0, 1, 3, 7


class Session:
    """down: the node that does not answer, or None."""

    def __init__(self, proxy, down):
        self.proxy, self.down, self.lines = proxy, down, []

    def __call__(self, line, code=DONE, if_down=None):
        """Returns the output. if_down: the exit code while a node is down, if it is another."""
        wanted = code if self.down is None or if_down is None else if_down
        self.lines.append(line)
        got, out, err = self.proxy.ctl(*line.split())
        check(got == wanted, f"lethectl {line}: exit code {got}, wanted {wanted}", out, err)
        if wanted == UNREACHABLE:
            check(f"node {self.down.id} is left out" in err, line, err)
        return out

    def json(self, line, **codes):
        return json.loads(self(line + " -o json", **codes))

    def soon(self, line, **codes):
        """For a command whose result depends on how far the nodes are."""
        retry(lambda: self(line, **codes) is not None, 60, line)


def use_messages(ctl, name):
    room = f"2/{name}"
    for line in (
        f"send {room} one --from-uid {name}",
        f"send {room} two",
        f"edit {room} 2 three",
        "channel list",
        f"get {room}",
        f"search --channel-prefix {name} three",
        f"tail {room}",
        "changes",
        f"export {room} --file {name}.lines",
        f"import {name}.lines --yes",
        f"messages count --from-uid {name}",
        f"messages export --from-uid {name}",
        f"delete {room} 2 --yes",
        f"delete-log list {room}",
        "erasure list",
        f"messages delete --from-uid {name}-2 --block --no-wait --yes",
        f"user unblock {name}-2",
        "retention set r --channel-type 9 --max-age 1h --yes",
        "retention list",
        "retention remove r --yes",
        "hold set h --channel-type 9 --reason case",
        "hold list",
        "hold lift h --reason settled --yes",
        f"retention limit {room} --max-messages 9 --yes",
        f"retention show {room}",
        f"retention reset {room} --yes",
        "consumer set c --channel-type 9",
        "consumer show c",
        "consumer list",
        "consumer remove c --yes",
    ):
        ctl(line)
    ctl("delete-log show " + ctl.json(f"delete-log list {room}")["deletes"][0]["delete_id"])


def use_proof(ctl, cluster, name):
    up = cluster.others(ctl.down)
    keys = [
        {"node": node.id, "key": node.ask("GET", "/version").json["certificate_key"], "name": str(node.id)}
        for node in up
    ]
    for _ in cluster.nodes:  # each run begins at the next node
        equal(ctl.json("key list", if_down=UNREACHABLE)["keys"], keys)
    (ctl.proxy.folder / "keys").write_text(ctl("key list", if_down=UNREACHABLE))
    ctl(f"erase {name} --file {name}.json --keys keys --yes --wait={'300ms' if ctl.down else '60s'}", if_down=NOT_YET)
    if ctl.down is None:  # a purge on all nodes needs all nodes
        ctl(f"certificate verify {name}.json --keys keys")
        ctl.soon(
            "certificate get "
            + next(job["id"] for job in ctl.json("job list")["jobs"] if job["kind"] == "delete_messages")
        )
        ctl("erase-drill --wait=60s --data-dir " + ",".join(node.data_dir for node in up))


def use_jobs(ctl, cluster):
    jobs = [
        node.ask("POST", "/v1/admin/compactions", {"family": "default"}, expect=202).json["id"]
        for node in cluster.others(ctl.down)
    ]
    for job in jobs:
        listed = [one["id"] for one in ctl.json("job list", if_down=UNREACHABLE)["jobs"]]
        check(set(jobs) <= set(listed) and len(set(listed)) == len(listed), jobs, listed)
        ctl(f"job wait {job}")
        ctl(f"job show {job}")
        ctl(f"job cancel {job} --yes", REFUSED)  # it has ended


def use_cluster(ctl, name):
    ctl.soon("status", if_down=REFUSED)
    ctl.soon("alarm list", if_down=UNREACHABLE)
    ctl(f"health --wait={'300ms' if ctl.down else '60s'}", if_down=NOT_YET)
    ctl("alarm clear 2-corrupt", REFUSED)  # it is not raised
    ctl("check --slot 1 --no-wait")
    for line in (
        "health",
        "slot list",
        "replica list",
        "node list",
        "placement show",
        "leader balance --dry-run",
        "raft-log compact --slot 1 --keep 1000 --yes",
        "delete-log collect --all",
        f"backup --file {name}.backup",
        f"backup verify {name}.backup",
        f"backup --base {name}.backup --file {name}.diff",
        "backup start-schedule 7",
        f"backup record {name}.diff --schedule",
        "backup end-schedule --yes",
        "old-data confirm-erased --yes",
        "replica set-count 3 --dry-run",
        "node drain 2 --dry-run",
    ):
        ctl(line)
    ctl.soon("leader transfer 2 --to 1")
    for line in (
        "full-sync 2 9 --yes",
        "node add 1@127.0.0.1:1 --dry-run",
        "node replace 9 4@127.0.0.1:1 --dry-run",
        "node undrain 9 --dry-run",
        "node remove 9 --dry-run",
    ):
        ctl(line, REFUSED)  # by the cluster; tests/cluster has the changes themselves
    ctl("upgrade finalize --dry-run", REFUSED)  # there is no newer version


def run_all(proxy, cluster, down):
    ctl, name = Session(proxy, down), "all-up" if down is None else "one-down"
    use_messages(ctl, name)
    use_proof(ctl, cluster, name)
    use_jobs(ctl, cluster)
    use_cluster(ctl, name)
    if down is None:
        table = pathlib.Path(ROOT, "src", "ctl", "commands.c").read_text(encoding="utf-8")
        names = re.findall(r'^    \{"([a-z -]+)", "[^"]*", \d', table, re.M)
        missing = [name for name in names if not any(f"{line} ".startswith(name + " ") for line in ctl.lines)]
        check(names and not missing, f"add these commands to {__name__}: {missing}")
