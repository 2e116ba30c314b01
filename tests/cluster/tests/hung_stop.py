# SPDX-License-Identifier: Apache-2.0
"""A node ends after SIGTERM although a backup waits for a volume that hangs. It then starts with all of its data."""
from lib.context import expect, wait_until
from lib.preload import Preload
from lib.rescue import ask

TITLE = "a backup volume that hangs does not prevent the stop of a node"
CI_SECONDS = 16
SECONDS = 16


def run(context):
    _, node = context.single()
    node.settings["storage"]["backup_dir"] = f"{node.directory}/volume"
    node.write_config()
    preload = Preload(node)
    preload.hang_volume(True)
    node.start(wrapper=preload.wrapper, extra=("--node-stop-timeout", "1s")).wait_ready()
    ask(node, "POST", "/v1/channels/2/a/messages", {"payload": "x"}, 201)
    ask(node, "POST", "/v1/admin/backups", {"name": "hangs"}, 202)
    wait_until(preload.has_hung, 60, "the node waits for the volume", pause=0.1)
    node.terminate()
    expect(node.wait_end(120) == 70 and "the stop takes too long" in node.log_text(), "the node has not given up")
    node.start().wait_ready()
    expect(ask(node, "GET", "/v1/channels/2/a", expect_status=200)[1]["last_seq"] == 1, "the message is lost")
