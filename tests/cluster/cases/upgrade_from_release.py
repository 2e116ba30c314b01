# SPDX-License-Identifier: Apache-2.0
"""Three nodes of the last release are upgraded one by one beside traffic, go back, are upgraded again, and finalize.
Limits and erasures run at every step, because their commands depend on the feature level. A single node does the
same. The last release refuses all data of the new level."""
import itertools
import os

from tests.lib import LETHED, PATIENCE, Skip, check, equal, retry, wait_job, wait_until
from tests.lib.programs import RELEASED
from tests.lib.programs import run as run_program
from tests.lib.rescue import back_up, lethed, restore

from .upgrade import Supervisor, in_force, told

TITLE = "nodes of the last release are upgraded, go back, and finalize"
CI_SECONDS = 30
SECONDS = 30
FINALIZE = "/v1/admin/upgrade:finalize"


def use_features(nodes, user):
    """Through each node: sets and removes a limit, and then erases a user within a prefix, which the job's row keeps
    or withholds by the level."""
    room = f"/v1/channels/3/room-of-{user}"
    for node in nodes:
        node.insist("POST", room + "/messages", {"payload": "secret", "from_uid": user}, expect=201)
        node.insist("PUT", room + "/retention", {"max_age": "90d"}, expect=200)
        equal(nodes[0].insist("GET", room + "/retention", expect=200).json["max_age"], "90d", "the limit")
        node.insist("DELETE", room + "/retention", expect=200)
        node.insist("DELETE", f"/v1/channels/3/unused-{user}/retention", expect=200)

    erasure = {"from_uid": user, "channel_prefix": "room-", "erase": True}
    job = nodes[-1].insist("POST", "/v1/messages:delete", erasure, expect=202).json["id"]
    equal(wait_job(nodes[0], f"/v1/jobs/{job}")["state"], "done", "the erasure")
    retry(lambda: nodes[0].ask("GET", f"/v1/jobs/{job}/certificate", expect=200), PATIENCE, "a certificate")
    equal(nodes[0].insist("POST", "/v1/messages:count", {"from_uid": user}, expect=200).json["message_count"], 0, user)


def restart_as(node, program):
    equal(node.stop(), 0, "the exit code")
    node.program = program
    return node.start()


def finalize(cluster):
    level = told(cluster.nodes[0])[1]
    check(in_force(cluster) < level, "the level has risen before the upgrade was finalized")
    search = "POST", "/v1/messages:search", {"channel_prefix": "room-", "words": ["secret"]}
    check("upgrade finalize" in cluster.nodes[0].insist(*search, expect=409).json["detail"], "the refusal of a search")
    messages = "/v1/channels/3/answers/messages"
    begin = "POST", messages, {"payload": "", "state": "open", "lease": "1h", "client_msg_no": "answer"}
    check("upgrade finalize" in cluster.nodes[0].insist(*begin, expect=409).json["detail"], "the refusal of a begin")
    cluster.nodes[0].insist("POST", messages + "/1:append", {"offset": 0, "text": "x"}, expect=404)

    # Once a message has begun, each node lets it grow, also one that has not yet heard of the new level.
    cluster.nodes[0].insist("POST", FINALIZE, {}, expect=202)
    wait_until(lambda: cluster.nodes[0].ask(*begin).status in (200, 201), PATIENCE, "a message begins", pause=0.005)
    for offset, node in enumerate(reversed(cluster.nodes)):
        node.insist("POST", messages + "/1:append", {"offset": offset, "text": "x"}, expect=200)
    cluster.nodes[0].insist("POST", messages + "/1:close", {"offset": len(cluster.nodes)}, expect=200)
    wait_until(lambda: in_force(cluster) == level, PATIENCE, "the new level is in force")
    wait_until(lambda: cluster.nodes[0].ask(*search).status == 200, PATIENCE, "the cluster searches")


def expect_no_start(node):
    node.program = RELEASED
    node.start()
    wait_until(lambda: not node.is_running(), PATIENCE, "the last release refuses the data")
    check("start a newer build" in node.log_text(1), node.log_tail(8))
    node.program = LETHED


def expect_no_restore(context, *sources):
    into = os.path.join(context.directory, "refused")
    code, _, err = run_program(
        [RELEASED, "restore", "--from", *sources, "--data-dir", into, "--yes"], 60, may_fail=True
    )
    check(code != 0 and "level 3" in err, f"the last release restores {sources}: {code}: {err}")


def refuse_new_data(context):
    """The data of clusters that have begun with the new level, and so were never finalized."""
    for count in (1, 3):
        cluster = context.cluster(count, slot_count=2)
        cluster.start()
        cluster.nodes[0].insist("POST", "/v1/channels/2/kept/messages", {"payload": "kept"}, expect=201)
        backup = back_up(context, cluster.nodes, f"backup-of-{count}")
        for node in cluster.nodes:
            node.kill()
            expect_no_restore(context, node.data_dir)
        expect_no_restore(context, backup)

    expect_no_start(restore(context, "from-directory", [cluster.nodes[0].data_dir], 2))
    node = restore(context, "from-backup", [backup], 2)
    expect_no_start(node)
    node.start().wait_ready()
    equal(node.insist("GET", "/v1/channels/2/kept", expect=200).json["message_count"], 1, "messages")
    equal(node.stop(), 0, "the exit code")
    expect_no_restore(context, node.data_dir)

    mixed = context.cluster(2, slot_count=2)
    empty, restored = mixed.nodes
    lethed("restore", "--from", backup, "--data-dir", restored.data_dir, "--yes", code=0)
    empty.program = RELEASED
    empty.start()
    restored.start()
    wait_until(lambda: "restored data has level" in empty.log_text(), PATIENCE, "the last release is refused")
    for node in mixed.nodes:
        node.kill()


def upgrade_single_node(context, users):
    cluster, node = context.single(slot_count=2)
    node.program = RELEASED
    cluster.start()
    for program in (LETHED, RELEASED, LETHED):
        node.ask("POST", "/v1/channels/2/kept/messages", {"payload": "kept"}, expect=201)
        restart_as(node, program).wait_ready()
        use_features([node], next(users))

    restored = restore(context, "old-level", [back_up(context, [node])], 2)
    restored.program = RELEASED
    restored.start().wait_ready()
    equal(restored.stop(), 0, "the exit code")

    finalize(cluster)
    use_features([node], next(users))

    equal(node.stop(), 0, "the exit code")
    expect_no_start(node)
    node.start().wait_ready()
    equal(node.ask("GET", "/v1/channels/2/kept", expect=200).json["message_count"], 3, "messages")
    equal(node.stop(), 0, "the exit code")


def sign_up_during_an_erasure(context):
    """Before the upgrade is finalized, a node does not learn from another one which own channels a job has left."""
    cluster = context.cluster(2, slot_count=1, settings={"cluster": {"replica_count": 1}})
    for node in cluster.nodes:
        node.program = RELEASED
    cluster.start()
    asked = cluster.others(cluster.leader(0))[0]
    restart_as(asked, LETHED).wait_ready()
    body = {"from_uid": "ann", "own_prefix": "ann/", "salt": "0" * 32}

    def erase():
        return asked.insist("POST", "/v1/erasures?wait=1s&resume=true", body, expect=200).json

    wait_until(lambda: erase()["state"] == "closed", PATIENCE, "the erasure is closed")
    asked.insist("POST", "/v1/channels/2/ann%2F1/messages", {"payload": "new", "from_uid": "ann"}, expect=201)
    found = erase()
    equal((found["state"], found["newer_own_channel_count"]), ("closed", 1), "after a new account")
    cluster.close()


def finish(context, cluster):
    """As context.finish, but without the channels of use_features, which the history does not have."""
    context.loads[0].stop()
    cluster.settle()
    context.read_all(cluster)
    context.refuse_alarms(cluster)
    dumps = context.stop_and_dump(cluster)
    for kinds in (kinds for dump in dumps for kinds in dump.rows.values()):
        for rows in kinds.values():
            rows[:] = [row for row in rows if row.get("channel_type") != 3]
    context.judge(dumps)


def run(context):
    if not os.access(RELEASED, os.X_OK):
        raise Skip(f"no {RELEASED}: make cluster-tools, in a clone with its history")
    users = (f"user{number}" for number in itertools.count())
    refuse_new_data(context)
    upgrade_single_node(context, users)
    sign_up_during_an_erasure(context)

    cluster = context.cluster(3, slot_count=4)
    for node in cluster.nodes:
        node.program = RELEASED
    cluster.start()
    context.load(cluster, senders=2, deleters=2, retriers=1, rate=80)

    def work_together():
        for node in cluster.nodes:
            node.wait_ready()
        use_features(cluster.nodes, next(users))
        context.traffic(1)

    for name, program in (("up", LETHED), ("back", RELEASED), ("again", LETHED)):
        Supervisor(cluster, os.path.join(context.directory, name), program).serve(work_together)
        equal({node.program for node in cluster.nodes}, {program}, name)
    finalize(cluster)
    work_together()

    job = cluster.nodes[0].insist("POST", "/v1/admin/checks", {}, expect=202).json["id"]
    equal(wait_job(cluster.nodes[0], f"/v1/jobs/{job}")["state"], "done", "the check")
    for node in cluster.nodes:
        check("diverged" not in node.log_text(), f"node {node.id} has found another digest")
    finish(context, cluster)
