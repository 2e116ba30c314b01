# SPDX-License-Identifier: Apache-2.0
"""A source grows, and is exported again and again, each time from a random start. Its times can be equal, missing or
out of order, and its messages are edited and deleted. Meanwhile Lethe gets sends and deletes, forgets its retries, is
copied by export and import, and is restored. It must always have each exported message once, unless that was deleted
here."""
import json
import subprocess
from dataclasses import dataclass

from tests.lib.checks import happens
from tests.lib.context import PATIENCE, expect, wait_until
from tests.lib.preload import Preload
from tests.lib.programs import LETHECTL
from tests.lib.rescue import back_up, back_up_since, restore, served, whole_channel

TITLE = "a series of overlapping exports, with deletes, sends, a copy and a restore"
CI_SECONDS = 0
SECONDS = 60
SLOTS, HOUR = 2, 3600


@dataclass
class Message:
    line: dict
    run: int  # the latest time up to this message
    is_first: bool  # of its run
    is_exported: bool = False


class Channel:
    def __init__(self, random, number):
        self.random, self.address = random, (2, f"series-{number}")
        self.has_ids = number % 2 == 0
        self.source, self.wanted, self.count = [], [], 0
        self.latest, self.needs_time = 1460000000000, False

    def grow(self):
        for _ in range(self.random.randrange(8)):
            self.count += 1
            step = 1000 if self.needs_time or self.count == 2 else self.random.choice([1, 1000, 1000, 0, 0, -500, None])
            line = {
                "channel_type": 2,
                "channel_id": self.address[1],
                "from_uid": self.random.choice("abc"),
                "payload": f"{self.count}",
                "timestamp": None if step is None else self.latest + step,
            }
            if self.has_ids:
                line["client_msg_no"] = f"{self.count}"
            is_first = step is not None and step > 0
            self.latest += step if is_first else 0
            self.source.append(Message(line, self.latest, is_first))
            self.needs_time = False

    def change_source(self):
        exported = [one for one in self.source if one.is_exported]
        if not exported:
            return
        self.random.choice(exported).line["payload"] += " edited"
        gone = self.random.choice(exported)
        if gone.run == exported[-1].run:  # a new message of this time would take its place before the mark
            if len(exported) < len(self.source):
                return
            self.needs_time = True
        self.source.remove(gone)

    def export(self, blocked):
        known = sum(one.is_exported for one in self.source)
        start = self.random.choice([0] + [at for at, one in enumerate(self.source[: known + 1]) if one.is_first])
        for one in self.source[known:]:
            one.is_exported = True
            self.wanted += [one.line["payload"]] * (one.line["from_uid"] not in blocked)
        return [json.dumps(one.line) + "\n" for one in self.source[start:]]


def ctl(node, *words, text=""):
    done = subprocess.run(
        [LETHECTL, *words, "-q", "-s", node.address],
        input=text,
        text=True,
        capture_output=True,
        timeout=120,
        check=False,
    )
    expect(done.returncode in (0, 1) and done.stdout, f"lethectl {words}: {done.stderr}")
    return done.stdout


class Story:
    def __init__(self, context):
        self.context, self.random = context, context.random
        self.channels = [Channel(self.random, number) for number in range(8)]
        self.blocked, self.exports, self.nodes, self.hours = set(), [], 0, -1000
        self.node = None
        self.start(self.new_node())

    def name(self):
        self.nodes += 1
        return f"node-{self.nodes}"

    def new_node(self):
        return self.context.extra_node(self.name(), settings={"cluster": {"name": "test", "slot_count": SLOTS}})

    def start(self, node):
        if self.node is not None:
            self.node.stop()
        node.settings.setdefault("dedup", {})["window"] = "1h"
        node.write_config()
        preload = Preload(node)
        preload.clock(self.hours * HOUR)
        self.node = node.start(preload.wrapper).wait_ready(PATIENCE)

    def load(self, text):
        flags = "--adjust-times", "-o", "json", "--batch", str(self.random.choice([1, 7, 500]))
        foreseen, counts = (
            json.loads(ctl(self.node, "import", *flags, *more, text=text)) | {"elapsed_ms": 0}
            for more in (["--dry-run"], [])
        )
        expect(counts == foreseen and counts["failed"] == 0, f"foreseen: {foreseen}, but: {counts}")
        for channel in self.channels:
            stored = [payload for _, payload in whole_channel(self.node, channel.address)[0].values()]
            expect(stored == channel.wanted, f"{channel.address} has {stored}, not {channel.wanted}")

    def step(self):
        for channel in self.channels:
            channel.change_source()
            channel.grow()
        self.exports.append("".join(line for channel in self.channels for line in channel.export(self.blocked)))
        self.load(self.exports[-1])

    def use(self):
        for channel in self.channels:
            path = f"/v1/channels/2/{channel.address[1]}/messages"
            if self.random.random() < 0.1:
                channel.wanted.append(f"live {len(self.exports)}")
                self.node.ask("POST", path, {"payload": channel.wanted[-1]}, expect=201)
            stored = list(whole_channel(self.node, channel.address)[0].items())
            count = self.random.choice([0, 1, 2, len(stored)])
            for seq, (_, payload) in self.random.choice(
                [stored[len(stored) - count :], self.random.sample(stored, len(stored))[:count]]
            ):
                served(self.node, "DELETE", f"{path}/{seq}")
                channel.wanted.remove(payload)

    def forget_retries(self):
        """A start after a pause begins a generation of dedup rows, and removes the one before the last."""
        path, probe = "/v1/channels/2/probe/messages", {"payload": "x", "client_msg_no": self.name()}
        self.node.ask("POST", path, probe, expect=201)

        def is_forgotten():
            self.hours += 2
            self.start(self.node)
            confirm = "POST", "/v1/alarms/1-clock_jumped:clear", {}
            happens(lambda: self.node.ask(*confirm).status == 200, 5)  # else the rows would wait for the deletes
            return happens(lambda: self.node.ask("POST", path, probe).status == 201, 2)

        wait_until(is_forgotten, 4 * PATIENCE, "the retries are forgotten")

    def copy(self):
        lines = ctl(self.node, "export", "--all")
        self.start(self.new_node())
        self.load(lines)

    def restore(self):
        """The last import is only in the differential backup, and is then repeated. One channel deletes a message of
        that import."""
        line = json.dumps({"channel_type": 2, "channel_id": "late", "payload": "x", "timestamp": 1460000000000}) + "\n"
        sources = [back_up(self.context, [self.node], self.name())]
        self.step()
        self.load(line)
        served(self.node, "DELETE", "/v1/channels/2/late/messages/1")
        sources.append(back_up_since(self.context, [self.node], sources[0], self.name()))
        self.start(restore(self.context, self.name(), sources, SLOTS))
        self.load(self.exports[-1] + line)
        expect(not whole_channel(self.node, (2, "late"))[0], "a message that was deleted after the backup has returned")

    def block(self):
        ctl(self.node, "messages", "delete", "--from-uid", "c", "--block", "--before", "1971-01-01T00:00:00Z", "--yes")
        self.blocked.add("c")


def run(context):
    story = Story(context)
    events = [story.copy, story.restore, story.forget_retries]
    for event in [*context.random.sample(events, 3), story.block, story.copy]:
        for _ in range(2):
            story.step()
            story.use()
        event()
        story.load(context.random.choice(story.exports))
    story.step()
    story.node.stop()
