# SPDX-License-Identifier: Apache-2.0
"""`lethectl erase --own-prefix` waits for a node that is down, and then for a consumer. It names each, and continues
with the same file. Afterwards no file, job, log or proof has the person's name, the prefix or a text."""
import json
import pathlib

from tests.lib import LETHECTL, PATIENCE, check, equal, retry
from tests.lib import run as run_program
from tests.lib import wait_until
from tests.lib.certificates import verdict
from tests.lib.context import Context
from tests.lib.planted import Searcher, new_secret, pieces_of

TITLE = "one command closes a person's case, and leaves no name"
CI_SECONDS = 8
SECONDS = 8
NOT_YET = 7


def run(context: Context) -> None:
    cluster = context.cluster(3).start()
    node, folder = cluster.node(1), pathlib.Path(context.directory)
    ann, tenant, said, reply, stays = (new_secret() for _ in range(5))
    prefix = f"{tenant}/{ann}/"

    def lethectl(*words: str) -> tuple[int, str, str]:
        return run_program([LETHECTL, *words, "-s", cluster.servers()], 3 * PATIENCE, may_fail=True, cwd=folder)

    def found(*secrets: str) -> list[str]:
        pieces = {piece for secret in secrets for piece in pieces_of(secret)}
        files = {path: has for one in cluster.nodes for path, has in Searcher(one.data_dir).search().items()}
        return [path for path, has in files.items() if has & pieces]

    # The prefix that limits Ann's own messages is her name too, and must not stay in the job.
    names = ["--from-uid", ann, "--channel-prefix", f"{tenant}/{ann}"]
    erase = ["erase", *names, "--own-prefix", prefix + "chats/", "--file", "proof", "--keys", "keys", "--yes"]

    def wait_until_open_for(words: str, has_proof: bool) -> None:
        def is_named() -> bool:
            code, out, err = lethectl(*erase, "--wait=200ms")
            check(code == NOT_YET and not out and (has_proof or not (folder / "proof").exists()), code, out, err)
            is_saved = (folder / "proof").exists() == has_proof
            return is_saved and err.splitlines()[-1].startswith("lethectl: OPEN: ") and words in err.splitlines()[-1]

        wait_until(is_named, PATIENCE, f"the last line says '{words}'")

    messages = [(f"{prefix}chats/{number}", *one) for number in range(12) for one in ((ann, said), ("agent", reply))]
    messages += [(f"{prefix}chats/only-agents", "agent", reply), (f"{prefix}notes", ann, said), ("room", "bob", stays)]
    batch = [
        {"channel_type": 2, "channel_id": room, "from_uid": user, "payload": text} for room, user, text in messages
    ]
    equal(node.insist("POST", "/v1/messages:batch", {"messages": batch}, expect=200).json["failed_count"], 0)
    start = node.insist("PUT", "/v1/consumers/search", {}, expect=200).json["cursor"]
    cluster.settle()
    (folder / "keys").write_text(lethectl("key", "list")[1])
    check(all(map(found, (ann, tenant, said, reply))), "the search does not find what is stored")

    cluster.node(3).kill()
    retry(lambda: node.ask("POST", "/v1/messages:count", {"all": True}, expect=200), PATIENCE, "all slots have leaders")
    wait_until_open_for("node 3 (it is down); start the node", has_proof=False)
    cluster.node(3).start().wait_ready()
    cluster.settle()
    wait_until_open_for("OPEN: consumer search has not confirmed", has_proof=True)

    code, out, err = lethectl("changes", "--cursor", start, "-o", "ndjson")
    check(code == 0, err)
    node.insist(
        "PUT", "/v1/consumers/search", {"cursor": json.loads(out.splitlines()[-1])["data"]["cursor"]}, expect=200
    )
    code, out, err = lethectl(*erase)
    equal((code, out.splitlines()[-1]), (0, "VALID: 26 messages were erased from all nodes."), err)
    check(len(out.splitlines()) < 10 and "all users" not in out, out)

    proof = (folder / "proof").read_text()
    for part in "user", "own_channels":
        equal(json.loads(proof)[part]["consumers"], {"confirmed_count": 1, "pending_count": 0}, part)
    equal(verdict("proof", "keys", *names, folder=folder), "valid")

    equal(found(ann, tenant, said, reply), [], "files with a secret")
    check(found(stays), "the search does not find the message that stays")
    lists = [node.insist("GET", path, expect=200).body.decode() for path in ("/v1/jobs", "/v1/deletes", "/v1/channels")]
    for text in proof, *lists, *(one.log_text() for one in cluster.nodes):
        check(ann not in text and tenant not in text, text)
