# SPDX-License-Identifier: Apache-2.0
"""A random history has sends, imports, deletes, edits, erasures of all kinds, kills, and runs of the schedule of
backups. When all erasures have their certificates, every backup that the schedule has ever made is restored. The result
has exactly the messages of its time, without the erased ones. No erased text or name is in its files."""
import dataclasses
import json
import os
import re
import subprocess
import time

from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.planted import Searcher, new_secret, pieces_of
from tests.lib.programs import BIN, LETHECTL, ROOT
from tests.lib.programs import run as run_program
from tests.lib.rescue import restore, served

TITLE = "no restore of any backup, and no import, shows an erased message"
CI_SECONDS = 6
SECONDS = 45
SLOTS = 4
TENANTS = "acme-", "bolt-"
OLD = 1460000000000


@dataclasses.dataclass(eq=False)
class Text:
    """One version of a message."""

    channel: str
    seq: int
    user: str
    payload: str
    version: int = 1
    is_imported: bool = False
    is_live: bool = True
    is_erased: bool = False

    def path(self):
        return f"/v1/channels/2/{self.channel}/messages/{self.seq}"

    def shown(self):
        return self.channel, self.user, self.payload


class Story:
    def __init__(self, context):
        self.random, self.cluster = context.random, context.cluster(3, slot_count=SLOTS).start()
        self.place, self.all_backups = (os.path.join(context.directory, name) for name in ("place", "all"))
        os.mkdir(self.place, 0o700)
        os.mkdir(self.all_backups, 0o700)
        self.users = [new_secret() for _ in range(8)]
        self.channels = [tenant + new_secret() for tenant in TENANTS * 4]
        self.archive = []  # (user, payload) of another service, from which each import takes all
        self.barred = set()  # (user, tenant)
        self.texts, self.erased_names, self.blocked, self.certificates = [], [], [], []
        self.backups = []  # (the second after its run, the texts that were live)

    def ask(self, method, path, body=None, status=None):
        return served(self.random.choice(self.cluster.awake()), method, path, body, status)

    def pick(self, is_wanted):
        found = [one for one in self.texts if is_wanted(one)]
        return self.random.choice(found) if found else None

    def mark_erased(self, is_covered):
        for one in filter(is_covered, self.texts):
            one.is_erased, one.is_live = True, False

    def backup(self, *words):
        servers = ",".join(node.address for node in self.cluster.awake())
        env = os.environ | {"BACKUP_PLACE": self.place, "LETHE_SERVER": servers, "PATH": f"{BIN}:{os.environ['PATH']}"}
        script = os.path.join(ROOT, "scripts/ops/backup")
        done = subprocess.run([script, *words], env=env, capture_output=True, text=True, timeout=PATIENCE, check=False)
        expect(done.returncode == 0, done.stderr)

    # ---- the steps ----

    def send(self):
        channel, user, payload = self.random.choice(self.channels), self.random.choice(self.users), new_secret()
        body = {"payload": payload, "from_uid": user, "client_msg_no": str(len(self.texts))}
        seq = self.ask("POST", f"/v1/channels/2/{channel}/messages", body)["message_seq"]
        self.texts.append(Text(channel, seq, user, payload))

    def load(self):
        self.archive += [(self.random.choice(self.users), new_secret()) for _ in range(2)]
        tenant = self.random.choice(TENANTS)
        channel = f"{tenant}import-{len(self.archive)}"
        lines = [{"from_uid": user, "payload": payload, "timestamp": OLD} for user, payload in self.archive]
        servers = ",".join(node.address for node in self.cluster.awake())
        done = subprocess.run(
            [LETHECTL, "import", "--channel", f"2/{channel}", "-q", "-o", "json", "-s", servers],
            input="".join(json.dumps(line) + "\n" for line in lines),
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE,
            check=False,
        )
        expect(done.returncode == 0, done.stderr)
        kept = [(user, payload) for user, payload in self.archive if (user, tenant) not in self.barred]
        expect(json.loads(done.stdout)["erased"] == len(self.archive) - len(kept), done.stdout)
        self.texts += [Text(channel, seq, *line, is_imported=True) for seq, line in enumerate(kept, 1)]

    def delete(self):
        if one := self.pick(lambda one: one.is_live):
            self.ask("DELETE", one.path())
            one.is_live = False

    def edit(self, erases=False):
        if old := self.pick(lambda one: one.is_live and not one.is_imported):
            new = dataclasses.replace(old, payload=new_secret(), version=old.version + 1)
            body = {"payload": new.payload, "expected_version": old.version, "erase": erases}
            reply = self.ask("PUT", old.path(), body)
            old.is_live = False
            if erases:
                self.mark_erased(lambda one: one.path() == old.path())
                self.certificates.append(f"/v1/deletes/{reply['delete_id']}/certificate")
            self.texts.append(new)

    def erase_edit(self):
        self.edit(erases=True)

    def erase_message(self):
        if chosen := self.pick(lambda one: one.channel in self.channels and not one.is_erased):
            reply = self.ask("DELETE", chosen.path() + "?erase=1")
            self.mark_erased(lambda one: one.path() == chosen.path())
            self.certificates.append(f"/v1/deletes/{reply['delete_id']}/certificate")

    def job(self, **selector):
        body = selector | {"erase": True, "salt": self.random.randbytes(16).hex()}
        self.certificates.append(f"/v1/jobs/{self.ask('POST', '/v1/messages:delete', body)['id']}/certificate")

    def erase_user(self):
        user, blocks = self.users.pop(self.random.randrange(len(self.users))), self.random.random() < 0.3
        self.job(from_uid=user, block=blocks)
        self.mark_erased(lambda one: one.user == user)
        self.barred |= {(user, tenant) for tenant in TENANTS}
        (self.blocked if blocks else self.erased_names).append(user)
        self.users.append(new_secret())

    def erase_user_of_tenant(self):
        user, tenant = self.random.choice(self.users), self.random.choice(TENANTS)
        self.job(from_uid=user, channel_prefix=tenant)
        self.mark_erased(lambda one: one.user == user and one.channel.startswith(tenant))
        self.barred.add((user, tenant))

    def erase_channel(self):
        channel = self.channels.pop(self.random.randrange(len(self.channels)))
        self.job(channel_type=2, channel_id=channel, forget_channels=True)
        self.mark_erased(lambda one: one.channel == channel)
        self.erased_names.append(channel[len(TENANTS[0]) :])
        self.channels.append(self.random.choice(TENANTS) + new_secret())

    def kill(self):
        """One node stays down until the next call."""
        victims = self.random.sample(self.cluster.awake(), self.random.choice([1, 1, 2]))
        for node in victims:
            node.kill()
        self.start_all(but=victims[0])

    def start_all(self, but=None):
        stopped = [node for node in self.cluster.nodes if node is not but and not node.is_running()]
        for node in [node.start() for node in stopped]:
            node.wait_ready()

    def save(self):
        """Keeps each file of the schedule, which would soon remove it. No two runs share a second."""
        if self.backups:
            wait_until(lambda: time.time() >= self.backups[-1][0], PATIENCE, "the next second")
        self.backup("save", *(["--full"] if self.random.random() < 0.2 else []))
        for name in set(os.listdir(self.place)) - set(os.listdir(self.all_backups)):
            if re.match(r"\d", name):
                os.link(os.path.join(self.place, name), os.path.join(self.all_backups, name))
        self.backups.append((int(time.time()) + 1, [one for one in self.texts if one.is_live]))

    # ---- the checks ----

    def secrets_in(self, folder):
        kept = {one.payload for one in self.texts if not one.is_erased}
        erased = {one.payload for one in self.texts} - kept | set(self.erased_names)
        found = Searcher(folder).search()
        return {path for path in found for secret in erased if found[path] & set(pieces_of(secret))}

    def expect_messages(self, node, texts, what):
        export = run_program([LETHECTL, "export", "--all", "-q", "-s", node.address])[1]
        lines = [json.loads(line) for line in export.splitlines()]
        shown = {(line["channel_id"], line["from_uid"], line["payload"]) for line in lines if "payload" in line}
        wanted = {one.shown() for one in texts if not one.is_erased}
        expect(shown == wanted, f"{what} shows {shown - wanted}, and lacks {wanted - shown}")
        expect(not any(name in json.dumps(lines) for name in self.erased_names), f"{what} shows an erased name")
        blocked = [line["block"]["from_uid"] for line in lines if "block" in line]
        expect(sorted(blocked) == sorted(self.blocked), f"{what} blocks {blocked}")


def has_certificate(story, path):
    return story.cluster.nodes[0].insist("GET", path + "?wait=5s").status == 200


def run_steps(context, story):
    erasures = [
        story.erase_edit,
        story.erase_message,
        story.erase_user,
        story.erase_user_of_tenant,
        story.erase_channel,
    ]
    steps = [story.send] * 12 + [story.load, story.delete, story.edit] * 2 + [story.save] * 2 + [story.kill]
    story.save()
    for number in context.repeat(lambda: True, "a round"):
        # With all kinds in each round, few messages would be left to miss.
        chosen = steps + (erasures if number == 0 else context.random.sample(erasures, 2))
        for step in context.random.sample(chosen, len(chosen)):
            step()


def run(context):
    story = Story(context)
    run_steps(context, story)
    story.start_all()
    story.save()
    for path in story.certificates:
        wait_until(lambda path=path: has_certificate(story, path), 2 * PATIENCE, path)
    story.expect_messages(story.cluster.nodes[0], story.backups[-1][1], "the cluster")
    for node in story.cluster.nodes:
        expect(not story.secrets_in(node.data_dir), f"erased text in {story.secrets_in(node.data_dir)}")
        node.kill()

    story.place = story.all_backups
    for number, (before, texts) in enumerate(story.backups):
        sources = os.path.join(context.directory, f"sources-{number}")
        story.backup("fetch", sources, "--before", f"{before}000")
        node = restore(context, f"restored-{number}", [sources], SLOTS)
        expect(not story.secrets_in(node.data_dir), f"erased text in {story.secrets_in(node.data_dir)}")
        story.expect_messages(node.start().wait_ready(), texts, f"backup {number}")
        for user, tenant in sorted(story.barred):
            old = {"payload": "old", "from_uid": user, "timestamp": OLD}
            node.insist("POST", f"/v1/channels/2/{tenant}late/messages", old, expect=403)
        node.kill()
    erased = sum(one.is_erased for one in story.texts)
    context.note(
        f"{len(story.backups)} backups, {len(story.certificates)} erasures, {erased} of {len(story.texts)} texts erased"
    )
