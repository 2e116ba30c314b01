# SPDX-License-Identifier: Apache-2.0
"""Follows the guides for backups, restores and wrong deletes word for word, on three nodes with TLS and tokens.

  python3 -m tests.system.recovery.run [WORD ...]

The machines are those of the year (tests/system/year/machines.py). Afterwards, a test compares all messages with what
the users had seen.
"""
import base64
import contextlib
import datetime
import itertools
import json
import os
import pathlib
import re
import shutil
import sys
import tempfile
import threading
import time

from tests.lib import BUILD, PATIENCE, MissingTool, Runner, check, equal, run, tests_in, wait_job, wait_until
from tests.lib.guides import YOURS, backup_command, commands_of, cron_command
from tests.lib.preload import asan_options
from tests.lib.s3 import s3_server
from tests.system.year.machines import SLOTS, Site, localized

LIBRARY = os.path.abspath(os.path.join(BUILD, "tools", "hosts.so"))  # resolves the names of the machines
MISTAKE_TIME = "2030-01-31 14:20 UTC"  # as in wrong-delete.md
START_NODES = "for node in db1 db2 db3; do ssh root@$node.example.org systemctl start lethed; done"
RESTORE = "/ops/restore --from sources "
WAY_B = "### B. Much of the cluster"


def new_text():
    """Random, so that compression does not hide it in a file."""
    return base64.b64encode(os.urandom(18), b"ab").decode()


class Chat:
    """The cluster of install.md, and what its users have seen: {room: {seq: (sender, text)}}."""

    def __init__(self, site):
        self.site, self.rooms = site, {}
        self.erased = []  # texts

    def ask(self, method, path, body=None):
        node = next(node for node in self.site.nodes if node.is_running())
        reply = node.insist(method, path, body)
        check(reply.status in (200, 201, 202), f"{method} {path}: {reply.status} {reply.body}")
        return reply.json

    def send(self, room, sender="bob"):
        text = new_text()
        body = {"payload": text, "from_uid": sender, "client_msg_no": os.urandom(8).hex()}
        seq = self.ask("POST", f"/v1/channels/2/{room}/messages", body)["message_seq"]
        self.rooms.setdefault(room, {})[seq] = (sender, text)
        return seq

    def edit(self, room, seq):
        sender, old = self.rooms[room][seq]
        self.rooms[room][seq] = (sender, new_text())
        self.ask(
            "PUT",
            f"/v1/channels/2/{room}/messages/{seq}",
            {"payload": self.rooms[room][seq][1], "erase": True, "expected_version": 1},
        )
        self.erased.append(old)

    def delete(self, room, seq):
        self.ask("DELETE", f"/v1/channels/2/{room}/messages/{seq}")
        del self.rooms[room][seq]

    def erase(self, user, **options):
        job = self.ask("POST", "/v1/messages:delete", {"from_uid": user, "erase": True, **options})
        wait_job(self.site.nodes[0], f"/v1/jobs/{job['id']}")
        for messages in self.rooms.values():
            self.erased += [messages.pop(seq)[1] for seq, (sender, _) in list(messages.items()) if sender == user]
        return job["id"]

    def stored(self):
        """{room: [(sender, text)]}, as the cluster has them in the channels of type 2."""
        rooms = {}
        for line in map(json.loads, self.site.tool("lethectl", "export", "--all")[1].splitlines()):
            if "payload" in line and line["channel_type"] == 2:
                rooms.setdefault(line["channel_id"], []).append((line["from_uid"], line["payload"]))
        return rooms

    def seen(self):
        return {room: [messages[seq] for seq in sorted(messages)] for room, messages in self.rooms.items() if messages}

    def cluster_id(self):
        return self.ask("GET", "/v1/cluster")["cluster_id"]

    def refused(self, block, replaced=None):
        """Returns the output of the first script in a block of restore.md, which must fail."""
        command = re.search("/usr/share/.*", commands_of("restore.md", replaced)[block])[0]
        return self.site.as_you(f"if {command}; then exit 1; fi")

    def run_cron(self):
        run([*self.site.shell_on(YOURS), "-c", localized(backup_command())], 240)

    def certify(self, job, status=200):
        """Lets the schedule run as the guide has it. Returns the reply to the request for the job's certificate."""
        node = self.site.nodes[0]
        check(node.insist("GET", f"/v1/jobs/{job}?wait_for=purged&wait=45s").json["purged_everywhere"], "no purge")
        run([*self.site.shell_on(YOURS), "-c", localized(cron_command("back-up.md"))], 240)
        return node.insist("GET", f"/v1/jobs/{job}/certificate", expect=status).json

    @contextlib.contextmanager
    def traffic(self, *rooms):
        """Users send, and delete an old message now and then."""
        has_ended, faults = threading.Event(), []

        def work():
            try:
                for number, room in enumerate(itertools.cycle(rooms)):
                    self.send(room)
                    if number % 7 == 0:
                        self.delete(room, min(self.rooms[room]))
                    if has_ended.wait(0.03):
                        return
            except Exception as fault:
                faults.append(fault)

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()
        if faults:
            raise faults[0]

    def lose(self, nodes):
        for node in nodes:
            node.crash()
            node.empty_volume()


def found_in(folder, texts):
    """Those of the texts that a file below the folder has. Files of a running node may vanish."""
    found = set()
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                content = pathlib.Path(parent, name).read_bytes()
                found.update(text for text in texts if text.encode() in content)
    return [text for text in texts if text in found]


@contextlib.contextmanager
def new_chat():
    if not all(map(shutil.which, ("curl", "openssl", "rclone", "age"))):
        raise MissingTool("curl, openssl, rclone or age is missing")
    with tempfile.TemporaryDirectory(prefix="lethe-recovery-") as folder:
        with contextlib.closing(Site(folder, lambda: None)) as site:
            site.nodes = site.machines[:3]
            site.follow("install.md")
            site.read_credentials()
            site.as_you("lethectl delete 2/room-1 --all --yes")
            yield Chat(site)


def count_commands(blocks):
    """The simple commands, each of which runs once."""
    check(all(block.startswith("# on your machine\n") for block in blocks), "a block runs on the nodes")
    lines = [line for block in blocks for line in block.splitlines() if not line.startswith("#")]
    check(not any(re.search(r"\b(for|while|xargs)\b|\$\(", line) for line in lines), "a line hides commands")
    return sum(len(re.split(r"&&|\|\||[;|]", line)) for line in lines)


def check_result(chat):
    """After a restore: the messages are right, an erasure can be proven, and the schedule works."""
    equal(chat.stored(), chat.seen())
    chat.site.as_you("lethectl send 2/proof secret --from-uid carl")
    text = chat.site.as_you(
        f"""lethectl erase carl --file carl.json --keys keys.txt --yes & erasing=$!
        while kill -0 $erasing 2>/dev/null; do {cron_command("back-up.md")}; done
        wait $erasing && rm carl.json*"""
    )
    check("VALID: 1 message was erased" in text, text)
    chat.run_cron()
    for node in chat.site.nodes:
        equal(os.listdir(os.path.join(node.directory, "var/tmp")), [], f"what is left on {node.name}")


# ---- restore.md ------------------------------------------------------------------------------------


def test_restore_from_s3():
    """one bucket and one line of cron; all nodes are lost, and eight commands bring them back"""
    with s3_server() as url, new_chat() as chat:
        site = chat.site
        # With the low cutoff, even a small backup is sent as a large one is. rclone 1.60 fails with AWS_CA_BUNDLE.
        settings = f"{url} RCLONE_STREAMING_UPLOAD_CUTOFF=1k AWS_CA_BUNDLE="
        for sender in ("ann", "bob", "bob"):
            chat.send("team", sender)
        with chat.traffic("sales", "support"):
            site.follow("back-up.md", {"https://s3.example.org": settings}, without="### A folder")
            chat.delete("team", 2)
            chat.run_cron()
        chat.run_cron()
        equal(site.as_you("rclone -q lsf s3:").split(), ["lethe-backups/"], "the buckets")
        old_files = site.as_you("rclone -q lsf s3:lethe-backups").split()
        old_files = [name for name in old_files if not name.startswith(".place-")]
        site.as_you("rclone -q copy s3:lethe-backups bucket")
        equal(found_in(site.path("bucket"), [text for _, text in chat.seen()["team"]]), [], "readable messages")

        chat.certify(chat.erase("ann"))
        chat.lose(site.nodes)
        count = count_commands(commands_of("restore.md"))
        check(count <= 8, f"the guide has {count} commands")
        with site.guide("restore.md") as step:
            step(0)
            check("The restore is complete up to" in step(1), "the restore does not say that it is complete")
            secrets = [site.text_of("identity.txt").split()[-1], "YOUR_SECRET", site.environment["LETHE_TOKEN"]]
            for node in site.nodes:
                equal(found_in(node.directory, secrets), [], f"the secrets on {node.name}")

            equal(chat.stored(), chat.seen(), "what the restore has brought back")
            step(2)

            # Certificates wait until all nodes have shown that their old data is gone.
            job = chat.erase("nobody")
            for replaced in ({"{1,2,3}": "{1,2}"}, {"db{1,2,3}.example.org": "db1.example.org root@db9.example.org"}):
                check("confirm-erased" in chat.refused(3, replaced), "the script names no way out")
            check("--erase-old" in chat.certify(job, 409)["detail"], "the refusal names no cure")
            for command in ("status", "erasure list"):
                check("--erase-old" in site.as_you(f"lethectl {command}"), f"{command} names no cure")
            step(3)
            chat.certify(job)

        equal(found_in(chat.site.folder, chat.erased), [], "the erased texts in files")
        equal(set(site.as_you("rclone -q lsf s3:lethe-backups").split()) & set(old_files), set(), "the old backups")
        check_result(chat)
        return f"{count} commands"


def test_restore_from_the_last_node():
    """The last node has missed a delete, which the backups know. The other two have started empty."""
    with new_chat() as chat:
        site, last = chat.site, chat.site.nodes[1]
        for _ in range(3):
            chat.send("team")
        site.follow("back-up.md", without="### S3")
        chat.send("team")
        last.shut_down()
        chat.delete("team", 1)
        chat.run_cron()

        others = [node for node in site.nodes if node is not last]
        chat.lose(others)
        for node in site.nodes:
            node.turn_on()
            node.wait_ready(path="/livez")
        site.follow("restore.md")
        check_result(chat)


def test_restore_again_with_a_node_that_returns_nightly():
    """No backup knows the last delete, but a node does, whose disk returns late. The second attempt is in parts."""
    with new_chat() as chat:
        site, late = chat.site, chat.site.nodes[2]
        for room in ("team", "sales", "support") * 2:
            chat.send(room)
        site.follow("back-up.md", without="### S3")
        chat.delete("team", 1)
        chat.erase("nobody")  # ends when all nodes have the delete
        old_id = chat.cluster_id()
        late.crash()
        shutil.copytree(late.data_dir, site.path("disk"))
        chat.lose(site.nodes)

        with site.guide("restore.md") as step:
            step(0)
            step(1)
        given_up_seq = chat.send("team")
        del chat.rooms["team"][given_up_seq]
        check("no full backup yet" in chat.refused(3), "the old data is erased without a backup")

        late.crash()
        shutil.rmtree(late.data_dir)
        shutil.move(site.path("disk"), late.data_dir)
        check("several clusters" in chat.refused(1), "the script chooses a cluster")
        site.follow("restore.md", {RESTORE: f"{RESTORE}--cluster {old_id} --parts "})
        check(chat.send("team") > given_up_seq, "a seq of the first attempt is used again")
        check_result(chat)


def test_interrupted_move_to_another_file_system():
    """the data of the last node is complete in one place at any time"""
    with new_chat() as chat:
        site, without_backups = chat.site, {"--from sources ": ""}
        chat.send("team")
        chat.erase("nobody")
        chat.lose(site.nodes[1:])

        # Links fail as they do between two file systems. Then each command of the move fails in turn.
        real_cp = shutil.which("cp")
        for program, script in (
            ("cp", f'[ "$1" != -al ] && {real_cp} "$@" && rm -r "$3/log"; exit 1'),
            ("cp", f'[ "$1" != -al ] && {real_cp} "$@" && rm -r "$3/log"'),
            ("sync", '[ "$1" != -f ]'),
            ("mv", f'[ "${{2##*/}}" != part ] && {shutil.which("mv")} "$@"'),
        ):
            stand_in = pathlib.Path(site.stand_ins, program)
            stand_in.write_text(f"#!/bin/sh\n{script}\n")
            stand_in.chmod(0o755)
            check("cannot move the data" in chat.refused(1, without_backups), f"a failure of {program} is ignored")
            stand_in.unlink()
        site.as_you(commands_of("restore.md", without_backups)[1])
        equal(chat.stored(), chat.seen())


def test_restore_over_an_empty_cluster_nightly():
    """All nodes have started empty, and formed a cluster. It displaces no backup or old data, and is not restored."""
    with new_chat() as chat:
        site = chat.site
        chat.send("team")
        site.follow("back-up.md", without="### S3")
        old_id = chat.cluster_id()
        chat.lose(site.nodes)
        site.as_you(f"{START_NODES}; lethectl health --wait")
        check("restore it" in site.as_you(f"{cron_command('back-up.md')} || true"), "the schedule does not refuse")

        site.as_you(commands_of("restore.md")[0])
        check("from another cluster" in chat.refused(1), "the clusters are mixed")
        check("is of the cluster" in chat.refused(1, {RESTORE: f"{RESTORE}--cluster {'0' * 16} "}), "any id is taken")
        for node in site.nodes:
            node.empty_volume()
        site.as_you(f"{START_NODES}; lethectl health --wait; lethectl backup --file empty.full")
        check("no restore from" in chat.refused(3), "the old data is erased beside an empty cluster")
        site.follow("restore.md", {RESTORE: f"{RESTORE}--cluster {old_id} "})
        check_result(chat)


# ---- wrong-delete.md -------------------------------------------------------------------------------


def make_mistake(chat, rooms, first_seq=1):
    """A program empties the rooms, between deletes, edits and erasures that must stay. Afterwards chat.rooms has what
    the guide must bring back. Returns the replacements for the guide. first_seq: the next seq of the rooms."""
    site = chat.site
    for room in (*rooms, "sales", "project"):
        for sender in ("bob", "ann", "bob", "bob", "dora", "bob"):
            chat.send(room, sender)
    first = {"sales": 1, "project": 1} | dict.fromkeys(rooms, first_seq)
    chat.edit(rooms[0], first_seq + 3)
    chat.send("dm-ann", "ann")
    site.as_you("lethectl hold set lifted --channel-prefix sales --reason court")
    site.follow("back-up.md", without="### S3")
    lost = {room: [first_seq + 2] for room in rooms}  # edited after the backup
    for room in rooms:
        chat.send(room)
    chat.run_cron()
    chat.run_cron()
    newest = sorted(pathlib.Path(site.path("backups")).glob("*.diff"))[-1]
    newest.write_bytes(newest.read_bytes()[:-100])

    site.as_you("lethectl hold lift lifted --reason settled --yes")
    for room in (*rooms, "sales", "project"):
        chat.delete(room, first[room])
        chat.edit(room, first[room] + 2)
    chat.erase("dora")
    for room in rooms:
        lost[room].append(chat.send(room))

    second = int(time.time())
    wait_until(lambda: int(time.time()) > second, PATIENCE, "the next second")
    began = f"{datetime.datetime.now(datetime.timezone.utc):%F %T} UTC"
    for room in rooms:
        site.tool("lethectl", "delete", f"2/{room}", "--all", "--reason", "cleanup", "--yes")
        for seq in lost[room]:
            del chat.rooms[room][seq]
        chat.send(room)  # "Where is everything?"
    site.as_you("lethectl messages delete --channel-id project --forget-channels --reason cleanup --yes")
    del chat.rooms["project"]

    chat.erase("ann", forget_channels=True, block=True)
    chat.send("dm-ann")
    chat.run_cron()
    return {
        MISTAKE_TIME: began,
        "--operator cleanup": "--reason cleanup",
        "--hold reading": "--hold reading --accept-missing-slots",
        ":5002": f":{site.machines[-1].port}",
    }


def test_wrong_delete_in_some_rooms():
    """The other rooms are in use all the time. The room overrides a rule, and gets a hold after the mistake."""
    with new_chat() as chat:
        site = chat.site
        site.as_you(
            """lethectl retention limit 2/team --max-age 36500d --override-rules
            lethectl retention set short --channel-prefix team --max-age 90d --yes
            echo '{"payload":"old","from_uid":"bob","timestamp":1460000000000}' | lethectl import --channel 2/team"""
        )
        chat.rooms["team"] = {1: ("bob", "old")}
        with chat.traffic("support", "random"):
            replaced = make_mistake(chat, ["team"], first_seq=2)
            site.as_you("lethectl hold set case --channel-id team --reason court")
            with site.guide("wrong-delete.md", replaced, without=WAY_B) as step:
                output = "".join(map(step, range(5)))
            check("would expire" not in output, output)
            limits = chat.ask("GET", "/v1/channels/2/team-restored/retention")
            equal([limits[name] for name in ("max_age", "override_rules", "held")], ["36500d", True, True])
            site.as_you(
                """for hold in case case-2; do lethectl hold lift $hold --reason settled --yes; done
                lethectl delete 2/team --all --yes"""
            )
        chat.rooms["team-restored"] = chat.rooms.pop("team")
        equal(chat.stored(), chat.seen())

        # An erasure in the new room does not cover the same message in the old one.
        site.as_you(commands_of("wrong-delete.md", without=WAY_B)[5])
        fetch = f"/usr/share/lethe/ops/backup fetch old --before '{replaced[MISTAKE_TIME]}' || true"
        check("has no full backup from before" in site.as_you(fetch), "a backup has the old room")
        equal(found_in(chat.site.folder, chat.erased), [], "the erased texts in files")


def test_wrong_delete_in_much_of_the_cluster():
    """the applications run until step 3; all that the mistake has not touched stays as it is"""

    def export():
        lines = site.tool("lethectl", "export", "--all")[1].splitlines()
        lines = [re.sub(r'"message_id":"\d+",|,"import_position":.*?}', "", line) for line in lines]
        return {line for line in lines if "_range" not in line}

    with new_chat() as chat, contextlib.ExitStack() as applications:
        site, rooms = chat.site, ["team", "it's-$odd"]
        applications.enter_context(chat.traffic("support", "random"))
        site.as_you(
            """echo '{"payload":"old","timestamp":1460000000000}' | lethectl import - --channel 3/history
            lethectl retention set small --channel-type 4 --max-messages 1 --yes"""
        )
        replaced = make_mistake(chat, rooms) | {"--cluster-slot-count 64": f"--cluster-slot-count {SLOTS}"}
        site.as_you(
            """lethectl edit 3/history 1 new
            lethectl retention remove small && lethectl send 4/log one && lethectl send 4/log two
            lethectl send 3/numbers '{"id":9007199254740993,"x":1.0}' --encoding json
            lethectl hold set case --channel-prefix held --reason court && lethectl send 3/held evidence --ttl 1s"""
        )

        with site.guide("wrong-delete.md", replaced, without="### A. Some rooms") as step:
            step(0)
            step(1)
            applications.close()
            before = export()
            step(2)
            output = step(3)
            check("6 of 12 wrongly deleted messages are back" in output and "4 more stay deleted" in output, output)
            step(4)
        new_id = re.search(r"cluster 'orders' \((\w+)\)", output)[1]
        with site.guide("restore.md", {RESTORE: f"{RESTORE}--cluster {new_id} "}) as step:
            site.type_in(YOURS, "cd ~/orders && . ./lethe.env\n", os.path.join(site.home, "shell"))
            for block in (1, 2, 3):
                step(block)

        equal(before - export(), set(), "the messages and settings that have changed")
        for room in rooms:
            lines = map(json.loads, site.tool("lethectl", "export", f"2/{room}")[1].splitlines())
            equal([line["message_seq"] for line in lines if "payload" in line], sorted(chat.rooms[room]), "the seqs")
        equal(found_in(site.folder, chat.erased), [], "the erased texts in files")
        check_result(chat)


if __name__ == "__main__":
    if os.environ.get("LD_PRELOAD") != LIBRARY:
        environment = {"LD_PRELOAD": LIBRARY, "ASAN_OPTIONS": asan_options()}
        os.execve(sys.executable, sys.orig_argv, os.environ | environment)
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), contextlib.nullcontext).finish())
