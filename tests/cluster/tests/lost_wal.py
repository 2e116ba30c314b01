# SPDX-License-Identifier: Apache-2.0
"""RocksDB's write-ahead log is removed or cut while its node is stopped. It had the install that brought the node its
deletes, or the record of a downloaded backup. No message returns, no term is forgotten, and certificates list the backup."""
import os
import shutil

from lib import faults
from lib.behind import SNAP, Behind
from lib.context import PATIENCE, expect, wait_until
from lib.rescue import ask, back_up

TITLE = "the write-ahead log of RocksDB is removed or cut"
CI_SECONDS = 15
SECONDS = 15


def remove(node):
    for path in faults.files_of(node.data_dir):
        os.remove(path)


def cut(node):
    for path in faults.files_of(node.data_dir):
        faults.cut(path, os.path.getsize(path) // 2)


def lose_install(context):
    cluster = context.cluster(3, slot_count=1, settings={"cluster": SNAP}).start()
    behind = Behind(context, cluster).fill(2)
    third = behind.third
    for damage, full in ((remove, False), (cut, True)):
        cluster.wait_saved(third)
        behind.leave().miss(full).third.start()
        behind.wait_whole()
        term = wait_until(lambda: cluster.slot(third, 0), PATIENCE, "the state of the slot")["term"]
        third.kill()
        copy = third.data_dir + f".{damage.__name__}"
        shutil.copytree(third.data_dir, copy)
        damage(third)
        third.start()
        wait_until(lambda: not third.is_running() or cluster.slot(third, 0), PATIENCE, "the node answers or exits")
        if not third.is_running():  # else the rows were in a table, or in what remains of the log
            expect("the disk has lost" in third.log_text(starts=1), "the node does not say why it cannot start")
            context.note(f"{damage.__name__}: the node refused to start")
            faults.put_back(copy, third.data_dir)
            third.start()
        found = wait_until(lambda: cluster.slot(third, 0), PATIENCE, "the node answers")
        expect(found["term"] >= term, f"the term went back from {term}: {found}")
        behind.wait_whole()
        cluster.settle()
    context.finish(cluster)


def lose_catalog(context):
    _, node = context.single()
    node.start().wait_ready()
    ask(node, "POST", "/v1/channels/2/a/messages", {"payload": "x"}, 201)
    folder = back_up(node, "away")
    delete = ask(node, "DELETE", "/v1/channels/2/a?erase=1", expect_status=200)[1]["delete_id"]
    path = f"/v1/deletes/{delete}/certificate"
    wait_until(lambda: node.get(path)[0] == 200, PATIENCE, "the certificate", pause=0.1)
    expect(node.get("/v1/admin/backups/away:download", 60, "POST")[0] == 200, "the download failed")
    ask(node, "DELETE", "/v1/admin/backups/away", expect_status=200)
    wait_until(lambda: not os.listdir(os.path.dirname(folder)), PATIENCE, "the files of the backup are deleted")
    node.kill()
    remove(node)
    node.start().wait_ready()
    expect(ask(node, "GET", "/v1/channels/2/a/messages", expect_status=200)[1]["messages"] == [], "the message is back")
    wait_until(lambda: node.get(path)[0] == 200, PATIENCE, "the certificate", pause=0.1)
    wait_until(lambda: not any(one["verified"] for one in ask(node, "GET", "/v1/admin/backups")[1]["backups"]),
               PATIENCE, "the node has looked for the files")
    ask(node, "DELETE", "/v1/admin/backups/away")  # if the removal was not stored
    found = ask(node, "GET", path, expect_status=200)[1]["backups"]
    expect([one["id"] for one in found] == ["away"], f"the downloaded backup is not listed: {found}")


def run(context):
    lose_install(context)
    lose_catalog(context)
