# SPDX-License-Identifier: Apache-2.0
"""A certificate lists a backup although the store no longer knows what is in it: max_idle has removed the channel with
the rows of its users, or a restore has made a delete of an edit."""
import os

from lib import equal, wait_until
from lib.programs import free_port
from lib.rescue import back_up, lethed, new_node, served, write_journal

TITLE = "certificates list the backups of idle channels, and those after an edit that a restore has lost"
CI_SECONDS = 3
SECONDS = 3
IDLE, EDITED = "/v1/channels/2/idle/messages", "/v1/channels/3/edited/messages"


def certified(node, path):
    wait_until(lambda: node.get(path + "/certificate")[0] == 200, 60, "the certificate", pause=0.1)
    return sorted(one["id"] for one in served(node, "GET", path + "/certificate")["backups"])


def run(context):
    address = f"127.0.0.1:{free_port()}"
    node = new_node(context, "old", 1, os.path.join(context.directory, "old-data"), address, "test", 2).start().wait_ready()
    served(node, "POST", IDLE, {"payload": "x", "from_uid": "ann", "client_msg_no": "1"})
    served(node, "POST", EDITED, {"payload": "old", "client_msg_no": "1"})
    first = back_up(node, "first")
    served(node, "PUT", "/v1/retention/idle", {"channel_type": 2, "max_idle": "1ms"})
    wait_until(lambda: served(node, "GET", IDLE)["last_seq"] == 0, 60, "the channel is removed", pause=0.1)
    job = served(node, "DELETE", "/v1/users/ann/messages?erase=1")["id"]
    equal(certified(node, "/v1/jobs/" + job), ["first"])

    edit = "/v1/deletes/" + served(node, "PUT", EDITED + "/1?erase=1", {"payload": "new", "expected_version": 1})["delete_id"]
    certified(node, edit)
    back_up(node, "second")
    equal(certified(node, edit), ["first"])
    journal, into = (os.path.join(context.directory, name) for name in ("journal", "restored"))
    write_journal([node], journal)
    node.stop()
    lethed("restore", "--from", first, "--data-dir", into, "--node-id", "1", "--address", address, "--journal", journal, code=0)
    node = new_node(context, "restored-node", 1, into, address, "test", 2).start().wait_ready()
    equal(certified(node, edit), ["first", "second"])
    node.stop()
