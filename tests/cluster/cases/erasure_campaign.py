# SPDX-License-Identifier: Apache-2.0
"""Three nodes give many certificates, beside sends, deletes, edits and a retention rule. After each certificate, no
file of any node has a text or a name that this certificate or an earlier one covers.

    python3 -m tests.cluster.run --only erasure_campaign --rounds 500      gets 500 certificates

Each erasure has a past. Its texts are first moved to the last level of the tables, where the search must find them.
Some of them are then deleted, edited or expired without `erase`. The erasures come in waves, and each wave has one
fault. Two sorts of waves take turns:

- A mixed wave has all kinds of erasures in all slots, and a short deadline, so routine purges run beside them.
- In a strict wave, nothing hides what an erasure has missed. A purge rewrites whole tables, and so removes garbage
  that it was not asked to remove. So a strict wave has a deadline of a day, one kind of erasure, and a slot for each
  fate of a text, several tables away from the others."""
import base64
import collections
import concurrent.futures
import itertools
import os
import random
import threading

from tests.lib.behind import SNAP
from tests.lib.checks import NO_REPLY, Failure
from tests.lib.context import PATIENCE, elapse, expect, wait_until
from tests.lib.history import slot_of
from tests.lib.planted import Searcher, letters, new_secret, pieces_of
from tests.lib.request import wait_job

TITLE = "after each of many certificates, no file has what it covers"
CI_SECONDS = 20
SECONDS = 60
CERTIFICATES_PER_SECOND = 2  # gives the number of certificates, unless --rounds does
SLOTS = 16
WAVE_MAX = 16  # erasures at the same time
WAVES_PLANTED = 5  # the texts of so many waves are moved to the last level together
SHORT, LONG = "2s", "24h"  # erasure.deadline

PLAIN, LIMITED, SPARE = 2, 3, 4  # types of channels; the retention rule is for the second
KEPT = 4  # the messages that the rule keeps in a channel
BUSY_ROOMS = [(LIMITED, f"busy-{number}") for number in range(200)]
FILLER_CHANNELS, FILLER_BYTES = 384, 16 << 10  # each slot fills more than one table
LIVE, DELETED, EDITED, EXPIRED, SELECTED = 2, 5, 8, 11, 14  # the slots of these fates in a strict wave

Message = collections.namedtuple("Message", "channel seq text")


def path_of(channel):
    return f"/v1/channels/{channel[0]}/{channel[1]}"


class Api:
    """Sends each request to any node that runs, and repeats it until it is answered. Thread: any."""

    def __init__(self, cluster):
        self.cluster = cluster

    def ask(self, method, path, body=None, statuses=(200, 201, 202), again=(503, 504)):
        """Returns the reply. Its member `is_repeated` says whether an earlier attempt may have been executed."""
        attempts = itertools.count()

        def answered():
            is_repeated = next(attempts) > 0
            reply = random.choice(self.cluster.awake()).ask(method, path, body)
            if reply.status in again:
                raise ConnectionError(repr(reply))
            expect(reply.status in statuses, reply)
            reply.is_repeated = is_repeated
            return reply

        return wait_until(answered, 2 * PATIENCE, f"{method} {path} is answered", ignore=NO_REPLY)

    def send(self, channel, text, user="other"):
        body = {"payload": text, "from_uid": user, "client_msg_no": letters(12)}
        return Message(channel, self.ask("POST", path_of(channel) + "/messages", body).json["message_seq"], text)

    def delete(self, message, erase=False):
        return self.ask("POST", path_of(message.channel) + "/deletes", {"seqs": [message.seq], "erase": erase}).json

    def edit(self, message, text, version=1, erase=False, statuses=(200,)):
        body = {"payload": text, "expected_version": version, "erase": erase}
        return self.ask("PUT", f"{path_of(message.channel)}/messages/{message.seq}", body, statuses).json

    def start_job(self, **members):
        return self.ask("POST", "/v1/messages:delete", {"salt": os.urandom(16).hex(), **members})

    def wait_gone(self, message):
        self.ask("GET", f"{path_of(message.channel)}/messages/{message.seq}", statuses=(410,), again=(200, 503, 504))


# ---- the erasures ------------------------------------------------------------------------------------
class Erasure:
    """`begin` plants the secrets, `prepare` gives them a past, and `erase` returns the path of what gets the
    certificate, or None if a lost reply had it. `covered` is {secret: what it is}."""

    def __init__(self, api, is_strict):
        self.api, self.is_strict, self.covered = api, is_strict, {}
        self.user = new_secret()
        self.names = {}  # the covered secrets that the request of a job has
        self.begin()

    def name_in(self, slot, make=lambda: letters(12)):
        """Returns a name from `make`. In a strict wave, its channels are in this slot."""
        names = iter(make, None)
        return next(name for name in names if not self.is_strict or slot_of(name, SLOTS) == slot)

    def secret(self, what):
        secret = new_secret()
        self.covered[secret] = what
        return secret

    def plant(self, channel, what):
        return self.api.send(channel, self.secret(what), self.user)

    def refuse(self, channel):
        """Sends a text that is logged, but not stored."""
        body = {"payload": self.secret("a refused send"), "from_uid": self.user, "expected_last_seq": 1 << 40}
        self.api.ask("POST", path_of(channel) + "/messages", body, statuses=(409, 412))

    def erase_by_job(self, **selector):
        reply = self.api.start_job(erase=True, **selector)
        if not reply.is_repeated:  # a repetition can log the names after the purge, and no certificate covers that
            self.covered.update(self.names)
        return "/v1/jobs/" + reply.json["id"]


class WithPast(Erasure):
    """Has one text of each fate. Each is alone in its channel, unless a subclass names the channels otherwise."""

    def begin(self):
        self.live = self.plant(self.channel(PLAIN, LIVE), "a live message")
        self.deleted = self.plant(self.channel(PLAIN, DELETED), "a message that was deleted before")
        self.edited = self.plant(self.channel(PLAIN, EDITED), "an old version")
        self.expired = self.plant(self.channel(LIMITED, EXPIRED), "a message that had expired")
        self.selected = self.plant(self.channel(SPARE, SELECTED), "a message that an earlier job had deleted")

    def channel(self, kind, slot):
        return kind, self.name_in(slot)

    def prepare(self):
        api = self.api
        api.start_job(from_uid=self.user, channel_type=SPARE, channel_id=self.selected.channel[1])
        api.wait_gone(self.selected)

        for _ in range(KEPT):
            api.send(self.expired.channel, "pushes the oldest message out")
        api.delete(self.deleted)
        api.edit(self.edited, self.secret("a new version"))
        api.edit(self.edited, self.secret("a refused edit"), version=7, statuses=(412,))
        self.refuse(self.live.channel)
        api.wait_gone(self.expired)


class ByUser(WithPast):
    def prepare(self):
        super().prepare()
        self.names[self.user] = "the from_uid"
        self.plant((LIMITED, self.name_in(LIVE, lambda: random.choice(BUSY_ROOMS)[1])), "a message in a busy room")
        self.refuse(random.choice(BUSY_ROOMS))

    def erase(self):
        return self.erase_by_job(from_uid=self.user)


class ByUserAgain(ByUser):
    """A job without `erase` has deleted everything, and has removed the user from the index of users."""

    def prepare(self):
        super().prepare()
        self.api.start_job(from_uid=self.user)
        self.api.wait_gone(self.live)


class ByUserAndForget(ByUser):
    def begin(self):
        super().begin()
        name = self.name_in(LIVE, new_secret)
        self.covered[name] = "the name of a forgotten channel"
        self.plant((PLAIN, name), "a message in a forgotten channel")

    def erase(self):
        return self.erase_by_job(from_uid=self.user, forget_channels=True)


class ByPrefix(WithPast):
    def begin(self):
        self.prefix = new_secret()
        super().begin()

    def channel(self, kind, slot):
        return kind, self.name_in(slot, lambda: self.prefix + letters(4))

    def erase(self):
        return self.erase_by_job(channel_prefix=self.prefix)


class ByPrefixAndForget(ByPrefix):
    def erase(self):
        self.names[self.prefix] = "the prefix of forgotten channels"
        return self.erase_by_job(channel_prefix=self.prefix, forget_channels=True)


class ByChannel(WithPast):
    """Its channels have one id, and differ in their types."""

    def begin(self):
        self.name = self.name_in(LIVE, new_secret)
        super().begin()

    def channel(self, kind, slot):
        return kind, self.name

    def erase(self):
        return self.erase_by_job(channel_id=self.name)


class ByChannelAndForget(ByChannel):
    def erase(self):
        self.names[self.name] = "the name of a forgotten channel"
        return self.erase_by_job(channel_id=self.name, forget_channels=True)


class AfterHold(ByChannelAndForget):
    """A legal hold has named the channel, and was lifted."""

    def begin(self):
        super().begin()
        self.hold = "/v1/admin/holds/" + letters(12)
        self.api.ask("PUT", self.hold, {"channel_id": self.name, "reason": "a case"})

    def prepare(self):
        self.api.ask("DELETE", self.hold + "?reason=settled", statuses=(200, 404))
        super().prepare()


class SingleDelete(Erasure):
    def begin(self):
        self.message = self.plant((PLAIN, self.name_in(LIVE)), "an old version")

    def prepare(self):
        self.api.edit(self.message, self.secret("the last version"))

    def erase(self):
        reply = self.api.delete(self.message, erase=True)
        return "/v1/deletes/" + reply["delete_id"] if reply["deleted_count"] > 0 else None


class SingleEdit(SingleDelete):
    def erase(self):
        return "/v1/deletes/" + self.api.edit(self.message, "never mind", version=2, erase=True)["delete_id"]


# The strict waves take them in this order. A short run has only the first three.
KINDS = (
    ByUser,
    ByUserAgain,
    AfterHold,
    ByPrefix,
    SingleDelete,
    ByUserAndForget,
    ByChannel,
    SingleEdit,
    ByPrefixAndForget,
    ByChannelAndForget,
)


def is_strict_wave(number):
    return number % 2 == 0


# ---- the cluster -------------------------------------------------------------------------------------
def chat(api, stopping):
    """Sends to the busy rooms, where each message makes another one expire, and deletes and edits some."""
    while not stopping.wait(0.05):
        rooms = random.sample(BUSY_ROOMS, 20)
        messages = [{"channel_type": kind, "channel_id": name, "payload": letters(40)} for kind, name in rooms]
        api.ask("POST", "/v1/messages:batch", {"messages": messages}, statuses=(200, 201, 207))

        message = api.send(rooms[0], "a typing error")
        if random.random() < 0.5:
            api.delete(message)
        else:
            api.edit(message, "corrected", statuses=(200, 410))


class Campaign:
    def __init__(self, context, cluster, pool):
        self.context, self.cluster, self.pool, self.api = context, cluster, pool, Api(cluster)
        self.searchers = {node.id: Searcher(node.data_dir) for node in cluster.nodes}
        self.kinds = itertools.cycle(KINDS)
        self.lock = threading.Lock()  # guards the next two
        self.erased = {}  # {piece: what it was}, of all certificates
        self.certificates = collections.Counter()  # by kind
        self.controls = 0

    def for_each(self, function, items):
        return list(self.pool.map(function, items))

    def fill(self):
        def fill_channel(number):
            payloads = [base64.b64encode(os.urandom(FILLER_BYTES * 3 // 4)).decode() for _ in range(KEPT)]
            path = path_of(((PLAIN, LIMITED, SPARE)[number % 3], letters(8))) + "/messages:batch"
            self.api.ask("POST", path, {"messages": [{"payload": payload} for payload in payloads]})

        self.for_each(fill_channel, range(FILLER_CHANNELS))

    def set_deadline(self, deadline):
        for node in self.cluster.nodes:
            node.settings["erasure"]["deadline"] = deadline
            node.write_config()
            node.reload("reloaded")

    # ---- planting and searching ----------------------------------------------------------------------
    def compact(self, node):
        job = node.insist("POST", "/v1/admin/compactions", {}, expect=202).json
        job = wait_job(node, "/v1/jobs/" + job["id"])
        expect(job["state"] == "done", f"node {node.id} has not compacted its tables: {job}")

    def new_wave(self, number, size):
        is_strict = is_strict_wave(number)
        kinds = [KINDS[number // 2 % len(KINDS)] if is_strict else next(self.kinds) for _ in range(size)]
        return self.for_each(lambda kind: kind(self.api, is_strict), kinds)

    def plant(self, first, size):
        """Returns the erasures of the next waves. Their secrets are in the last level of each node."""
        waves = [self.new_wave(number, size) for number in range(first, first + WAVES_PLANTED)]
        self.wait_applied()
        self.for_each(self.compact, self.cluster.nodes)

        # The positive control: the compressed tables show each text and each name.
        secrets = {secret for wave in waves for erasure in wave for secret in (*erasure.covered, erasure.user)}
        for node_id, searcher in self.searchers.items():
            found = set().union(*(pieces for path, pieces in searcher.search().items() if path.endswith(".sst")))
            missed = [secret for secret in secrets if found.isdisjoint(pieces_of(secret))]
            expect(not missed, f"the search misses {len(missed)} of {len(secrets)} living secrets on node {node_id}")
        self.controls += len(secrets)
        return waves

    def wait_applied(self):
        """Waits until each node has all that was committed before. The traffic goes on, so they are never equal."""
        for slot in range(SLOTS):
            index = max(self.applied(node, slot) for node in self.cluster.nodes)
            wait_until(
                lambda slot=slot, index=index: all(self.applied(node, slot) >= index for node in self.cluster.nodes),
                PATIENCE,
                f"all nodes have applied slot {slot} up to {index}",
            )

    def applied(self, node, slot):
        state = self.cluster.slot(node, slot)
        return state["applied_index"] if state and state["replica_state"] == "normal" else -1

    def check_files(self, when):
        with self.lock:
            erased = dict(self.erased)
        left = {
            f"node {node_id}: {os.path.relpath(path, searcher.folder)} has {erased[piece]}"
            for node_id, searcher in self.searchers.items()
            for path, pieces in searcher.search().items()
            for piece in pieces & erased.keys()
        }
        expect(not left, f"{when}:\n  " + "\n  ".join(sorted(left)))

    def certify(self, erasure, path, wave):
        if path is None:
            return
        self.api.ask("GET", path + "/certificate?wait=4s", again=(409, 503, 504))

        kind = type(erasure).__name__
        with self.lock:
            self.certificates[kind] += 1
            for secret, what in erasure.covered.items():
                self.erased.update(dict.fromkeys(pieces_of(secret), f"{what} of {path} ({kind}, {wave})"))
        self.check_files(f"after the certificate of {path}")

    # ---- waves ---------------------------------------------------------------------------------------
    def prepare(self, erasures):
        self.for_each(lambda erasure: erasure.prepare(), erasures)

    def start(self, erasures, wave):
        """Starts the erasures one after the other, so that they meet purges in all states. Returns their futures."""

        def erase(erasure, delay):
            elapse(delay)
            self.certify(erasure, erasure.erase(), wave)

        return [self.pool.submit(erase, erasure, self.context.random.uniform(0, 0.8)) for erasure in erasures]

    def remove_logs(self):
        """Removes the log entries that a node that is down needs."""
        self.cluster.admin("/v1/admin/log:compact", {})

    def no_fault(self, erasures, wave, _victim):
        self.prepare(erasures)
        return self.start(erasures, wave)

    def kill(self, erasures, wave, victim):
        self.prepare(erasures)
        futures = self.start(erasures, wave)
        elapse(self.context.random.uniform(0.1, 1.2))
        victim.kill()
        victim.start()
        return futures

    def delta(self, erasures, wave, victim):
        """The node misses the past of the erasures, and their beginning."""
        victim.kill()
        self.prepare(erasures)
        futures = self.start(erasures, wave)
        elapse(self.context.random.uniform(0, 1))
        self.remove_logs()
        victim.start()
        return futures

    def full(self, erasures, wave, victim):
        """The node misses the past of the erasures, and no node has the records of those deletes any more."""
        victim.kill()
        self.prepare(erasures)
        self.cluster.admin("/v1/admin/delete-log:collect", {"force_floor": True})
        self.remove_logs()
        victim.start()
        return self.start(erasures, wave)

    def copy(self, erasures, wave, victim):
        """Full copies replace slots of the node while it purges. A slot that the node leads refuses."""
        self.prepare(erasures)
        futures = self.start(erasures, wave)
        for slot in self.context.random.sample(range(SLOTS), SLOTS // 2):
            elapse(0.1)
            victim.ask("POST", f"/v1/admin/slots/{slot}:full-sync", {"node": victim.id})
        return futures

    def run_wave(self, number, erasures):
        faults = (self.no_fault, self.kill, self.delta, self.full, self.copy)
        fault, deadline = faults[number % len(faults)], LONG if is_strict_wave(number) else SHORT
        victim = self.context.random.choice(self.cluster.nodes)
        self.set_deadline(deadline)

        futures = fault(erasures, f"wave {number}, {fault.__name__} on node {victim.id}, deadline {deadline}", victim)
        for future in concurrent.futures.as_completed(futures):
            future.result()
        victim.wait_ready()

    def installs(self):
        lines = [line for node in self.cluster.nodes for line in node.log_text().splitlines()]
        return collections.Counter(line.split(" mode=")[1].split()[0] for line in lines if "catch-up done" in line)


def run_waves(campaign, wanted, traffic):
    """Goes on until there are enough certificates, and both kinds of installs have happened."""
    size = min(WAVE_MAX, -(-wanted // WAVES_PLANTED))
    planted = []
    for number in itertools.count():
        if campaign.certificates.total() >= wanted and {"delta", "full"} <= campaign.installs().keys():
            return
        expect(number < 2 * wanted / size + 10, f"after {number} waves, the installs are {campaign.installs()}")
        if traffic.done():
            raise Failure(f"the traffic has ended: {traffic.exception()}")

        planted = planted or campaign.plant(number, size)
        campaign.run_wave(number, planted.pop(0))


def run(context):
    settings = {"cluster": SNAP, "erasure": {"deadline": SHORT}, "storage": {"ballast_bytes": 0}}
    cluster = context.cluster(3, slot_count=SLOTS, settings=settings).start()
    pool, stopping = concurrent.futures.ThreadPoolExecutor(WAVE_MAX + 1), threading.Event()
    campaign = Campaign(context, cluster, pool)
    campaign.api.ask("PUT", "/v1/retention/short", {"channel_type": LIMITED, "max_messages": KEPT})

    traffic = pool.submit(chat, campaign.api, stopping)
    try:
        campaign.fill()
        run_waves(campaign, context.rounds or int(CERTIFICATES_PER_SECOND * context.seconds), traffic)
    finally:
        stopping.set()
        pool.shutdown(wait=False, cancel_futures=True)
    traffic.result()

    cluster.settle()
    campaign.check_files("in the end")
    installs = campaign.installs()
    context.note(
        f"{campaign.certificates.total()} certificates of {len(campaign.certificates)} kinds, "
        f"{len(campaign.erased) // len(pieces_of(new_secret()))} erased and {campaign.controls} living secrets, "
        f"{installs['delta']} deltas, {installs['full']} full installs"
    )
