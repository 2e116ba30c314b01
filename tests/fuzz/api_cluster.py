# SPDX-License-Identifier: Apache-2.0
"""The cluster of live_api.py: three nodes, their tokens, and data inside and outside the prefix of the tenant.

Outside the prefix, all payloads and some names of channels, users, consumers and rules contain MARKER. No generated
request contains it, so it cannot be an echo. The other names there are known to the tenant, which tries them."""
import base64
import collections
import os
import re
import time

from tests.lib import (
    LETHED,
    NEXT,
    PATIENCE,
    Failure,
    Node,
    TemporaryCluster,
    check,
    free_port,
    retry,
    run,
    spans,
    wait_job,
    wait_until,
)
from tests.system.api.lib import path_of

TYPE, PREFIX, SLOTS = 2, "room-", 4
MARKER = "zqsecretqz"
ROLES = {
    "admin": "read,write,delete,admin,metrics",
    "tenant": ",".join(f"{role}@{TYPE}/{PREFIX}" for role in ("read", "write", "delete")),
}
OUTSIDE = [
    (TYPE, "other-1"),
    (TYPE, "room"),
    (TYPE, "Room-1"),
    (1, "room-1"),
    (TYPE, MARKER),
    (TYPE, "room" + MARKER),
    (1, PREFIX + MARKER),
]
SPARE = "search"  # the name of the fourth node; VALUES has it
USERS = ["ann", "bob", "cy"]
TIMES = ["-1h", "-1s", "-20ms", "2020-01-01T00:00:00Z", "1760000000000"]
DURATIONS = ["1s", "1h", "30d", "30d"]
# For parameters and members with these names. A new name needs a row only if its example in the contract does not work.
VALUES = {
    "channel_type": [TYPE] * 12 + [1, 0],
    "channel_prefix": [PREFIX] * 4 + ["room-1", "room-1", "room", "other-"],
    "from_uid": USERS * 3 + ["blocked"],
    "login_uid": USERS,
    "client_msg_no": [f"k{n}" for n in range(40)],
    "name": ["index", "search", "other"],
    "rule": ["short", "long", "other"],
    "hold": ["case"],
    "payload": ["aGk="],
    "before": TIMES,
    "since": TIMES,
    "until": TIMES,
    "ttl": DURATIONS,
    "max_age": DURATIONS,
    "max_idle": DURATIONS,
    "wait": ["1ms", "5ms", "2s"],
    "slot": list(range(SLOTS)),
    "slots": ["0", "1-3", "0,2"],
    "exclude": ["leaders"],
    "node": [1, 2, 3],
    "to": [1, 2, 3],
    "node_id": [1, 2, 3, 4, 4, 5],
    "replaces": [3, 4],
    "replica_count": [1, 2, 3, 3],
    "expected_version": [1, 1, 2],
    "no_persist": [0],
    "sync_once": [0],
    "alarm_id": ["1-corrupt", "2-corrupt", "3-diverged"],
    "family": ["messages", "default"],
}
VALUES_OUTSIDE = {
    "channel_type": [TYPE] * 4 + [1],
    "channel_id": [name for _, name in OUTSIDE if MARKER not in name],
    "channel_prefix": ["room", "room", "other-", PREFIX],
    "name": ["other", "all"],
    "rule": ["other"],
}
# Parameters that take what a reply has under another name.
SOURCES = {"If-Match": "etag", "If-None-Match": "etag", "Last-Event-ID": "position"}
OLD_ALARM = "lethe-alarms 1\ncorrupt 1700000000000 1700000000000 1 a row was repaired\n"
KEPT_FIRST, KEPT_LAST = 6, 10  # values of one name; the first ones are those of the prepared data

# usual: optional parameters and members that most requests of the caller have. is_careful: it asks for dry runs.
# aims_outside: it names only what is outside the prefix.
Caller = collections.namedtuple("Caller", "name token usual is_careful aims_outside", defaults=[(), False, False])
NOBODY = Caller("nobody", None)


def forms_of(text):
    """The text, and what base64 makes of it at each offset: a cursor or a payload can hide it so."""
    shifted = [base64.b64encode(b"\0" * offset + text.encode())[4:-4] for offset in range(3)]
    return re.compile(b"|".join(map(re.escape, [text.encode(), text.encode().hex().encode(), *shifted])))


MARKED = forms_of(MARKER)


def is_inside(item):
    """Whether a channel, or the filter of a consumer or rule, is inside the prefix of the tenant."""
    name = item.get("channel_id") or item.get("channel_prefix") or ""
    return item.get("channel_type") == TYPE and name.startswith(PREFIX)


class Tenancy(TemporaryCluster):
    def __init__(self):
        super().__init__("--cluster-balance=false", "--cluster-slot-count", str(SLOTS), "--http-request-timeout", "5s")
        self.slot_count = SLOTS
        tokens_file = os.path.join(self.directory, "tokens")
        tokens = {
            name: run([LETHED, "token", "--name", name, "--roles", roles, "--file", tokens_file])[1].strip()
            for name, roles in ROLES.items()
        }
        self.operator = Caller("admin", tokens["admin"])
        self.tenant = Caller("tenant", tokens["tenant"], usual=("channel_type", "channel_prefix"))
        for node in self.nodes:
            node.arguments += ["--auth-tokens-file", tokens_file]
            node.token = self.operator.token
        self.spare_address = f"127.0.0.1:{free_port()}"
        self.contract = None
        self.generation = 0  # of the channels of the tenant
        self.learned = collections.defaultdict(list)  # {(caller, name): values from replies}

    def ask(self, caller, method, path, body=None, expect=200):
        reply = self.node(1).insist(method, path, body, {"Authorization": "Bearer " + caller.token}, expect)
        self.learn(caller, reply)
        return reply

    # ---- values for requests ----------------------------------------------------------------------
    def learn(self, caller, reply):
        """Keeps the ids, cursors and positions in a reply, and the parts of its Location."""
        found = dict(re.findall(rb'"(\w*(?:_id|cursor|position))": ?"([\w-]+)"', reply.body[-20000:]))
        found = {name.decode(): value.decode() for name, value in found.items()}
        if "etag" in reply.headers:
            found["etag"] = reply.headers["etag"]
        if "location" in reply.headers:
            path, _ = self.contract.find(reply.headers["location"])
            check(path, "'Location' is not a path of the contract:", reply.headers["location"])
            parts = zip(path.split("/"), reply.headers["location"].split("/"))
            found |= {name[1:-1]: value for name, value in parts if name.startswith("{")}
        for name, value in found.items():
            values = self.learned[caller.name, name]
            if value not in values and not MARKED.search(value.encode()):
                values.append(value)
                del values[KEPT_FIRST:-KEPT_LAST]

    def values_for(self, name, caller):
        if caller.aims_outside and name in VALUES_OUTSIDE:
            return VALUES_OUTSIDE[name]
        if name == "channel_id":
            older = self.channels(self.generation - 1) + ["room-1", "room-gone"]
            return self.channels(self.generation) * 6 + older + VALUES_OUTSIDE[name]
        if name == "address":
            return [self.spare_address] * 3 + ["127.0.0.1:1"]
        if name == "timestamp":
            return [int(time.time() * 1000) + ahead for ahead in (0, 1000, -(10**9))]
        if name in VALUES:
            return VALUES[name]
        name = SOURCES.get(name, name)
        if caller.aims_outside:
            return self.learned["admin", name]
        return self.learned[caller.name, name] * 2 + self.learned["admin", name] + self.learned["tenant", name]

    # ---- data -------------------------------------------------------------------------------------
    @staticmethod
    def channels(generation):
        return [f"{PREFIX}{generation}-{number}" for number in range(3)]

    def fill(self, channels, text, users, count=30):
        """Sends messages to each channel. Returns how many were refused, for example because of a block."""
        messages = [
            {
                "channel_type": kind,
                "channel_id": name,
                "payload": f"{text} {n}",
                "from_uid": users[n % len(users)],
                **({"client_msg_no": f"k{n}"} if n < 9 else {}),
            }
            for kind, name in channels
            for n in range(count)
        ]
        return self.ask(self.operator, "POST", "/v1/messages:batch", {"messages": messages}).json["failed_count"]

    def fill_inside(self):
        """Gives the tenant new channels, because the requests soon empty the old ones."""
        self.generation += 1
        return self.fill([(TYPE, name) for name in self.channels(self.generation)], "text", USERS)

    def fill_and_erase(self):
        """Also makes deletes that have a certificate: the admin's requests can remove the records of older ones, and
        start a schedule of backups."""
        identity = self.ask(self.operator, "GET", "/v1/cluster", None).json["cluster_id"]
        self.ask(self.operator, "POST", "/v1/admin/backup:end-schedule", {"cluster_id": identity}, None)
        self.fill_inside()
        path = path_of((TYPE, self.channels(self.generation)[0])) + "/deletes"
        for seq in range(1, 6):  # a hold may refuse them
            reply = self.ask(self.operator, "POST", path, {"start_seq": seq, "end_seq": seq, "erase": True}, None)
        if reply.json.get("delete_id"):
            self.ask(self.operator, "GET", f"/v1/deletes/{reply.json['delete_id']}?wait_for=purged&wait=4s", None, None)

    def fill_outside(self, count=30):
        return self.fill(OUTSIDE, MARKER, USERS + [MARKER], count)

    def erase(self, caller, **selector):
        reply = self.ask(caller, "POST", "/v1/messages:delete", {**selector, "erase": True}, 202)
        return reply.headers["location"]

    def start_job(self, caller):
        """Returns the id of a job that has just begun, or an unknown id if it was refused."""
        selector = {"channel_type": TYPE, "channel_prefix": PREFIX, "from_uid": USERS[-1], "erase": True}
        reply = self.node(1).ask("POST", "/v1/messages:delete", selector, {"Authorization": "Bearer " + caller.token})
        return reply.json.get("id", "none")

    def aim_at_new_message(self, request, name):
        """Sends a message with this id, and gives the request what it needs to succeed on it."""
        channel, is_open = self.channels(self.generation)[0], "message_seq" in request.values["path"]
        message = {"payload": "", "client_msg_no": name} | ({"state": "open"} if is_open else {})
        sent = self.ask(self.operator, "POST", path_of((TYPE, channel)) + "/messages", message, None).json
        request.values["path"] |= {"channel_type": TYPE, "channel_id": channel}
        if is_open:
            request.values["path"]["message_seq"] = sent.get("message_seq", 1)
            request.body = {"offset": 0, "text": "more"}
        elif request.operation.name == "beginAnswer":
            request.body = {
                "payload": "",
                "state": "open",
                "question_seq": sent.get("message_seq", 1),
                "from_uid": name,
            }
        else:
            request.values["query"] = {"client_msg_no": name}
            if request.media is not None:
                request.media, request.body = "application/json", {"payload": "new", "expected_version": 1}

    def upgrade(self):
        """Restarts all nodes with the next version, and with an old alarm. Then there is something to finalize and to
        clear. Also starts a node that can be added."""
        self.stop_cleanly()
        for node in self.nodes:
            with open(os.path.join(node.data_dir, "alarms"), "w", encoding="utf-8") as file:
                file.write(OLD_ALARM)
            node.program = NEXT
        founder = self.node(1)
        members = [*founder.settings["cluster"]["members"], f"{SPARE}@{self.spare_address}"]
        spare = Node(
            os.path.join(self.directory, "spare"),
            4,
            defaults={},
            settings={
                "node": {"name": SPARE},
                "cluster": {**self.settings["cluster"], "listen": self.spare_address, "members": members},
            },
        )
        spare.arguments += founder.arguments[2:]
        spare.program = NEXT
        self.nodes.append(spare.start())
        self.start(self.nodes[:3])
        spare.wait_ready(path="/livez")

    def change_nodes(self, path, body):
        """Begins a change of the nodes, and waits for its end. The job is read from slot 0. The change can move that
        slot and its leader, so a read may get 503 for a moment."""
        job = "/v1/jobs/" + self.admin(path, body)["job"]

        def has_ended():
            return self.node(1).insist("GET", job, expect=200).json["state"] not in ("queued", "running")

        wait_until(has_ended, PATIENCE, f"{job} has ended")

    def add_and_drain_spare(self):
        self.change_nodes("/v1/admin/nodes", {"name": SPARE, "address": self.spare_address})
        self.change_nodes("/v1/admin/nodes/4:drain", {})

    def prepare(self):
        """Makes messages, edits, deletes, jobs, consumers, rules, blocks and forgotten channels on both sides."""
        admin, tenant, mine = self.operator, self.tenant, {"channel_type": TYPE, "channel_prefix": PREFIX}
        refused = (
            self.fill_inside() + self.fill_outside() + self.fill([(TYPE, "room-1"), (TYPE, "room-gone")], "text", USERS)
        )
        refused += self.fill([(TYPE, "gone-" + MARKER)], MARKER, ["gone-" + MARKER])
        check(refused == 0, refused, "messages were refused")
        for name, filters in (
            ("other", {"channel_type": TYPE, "channel_prefix": "other-"}),
            (MARKER + "-all", {}),
            (MARKER, {"channel_type": TYPE, "channel_prefix": MARKER}),
        ):
            self.ask(admin, "PUT", "/v1/consumers/" + name, filters)
            self.ask(admin, "PUT", "/v1/retention/" + name, {**filters, "max_age": "900d"}, 200 if filters else None)
        self.ask(tenant, "PUT", "/v1/consumers/index", mine)
        self.ask(tenant, "PUT", "/v1/retention/long", {**mine, "max_age": "900d"})
        for caller, channel, text in [(tenant, (TYPE, "room-1"), "text")] + [(admin, one, MARKER) for one in OUTSIDE]:
            path = path_of(channel)
            self.ask(
                caller, "POST", path + "/deletes", {"ranges": spans([3, 5], [29, 30]), "reason": text, "erase": True}
            )
            self.ask(caller, "PUT", path + "/messages/7", {"payload": text, "expected_version": 1})
            self.ask(caller, "PUT", path + "/retention", {"max_messages": 100000})
        jobs = [
            self.erase(tenant, channel_type=TYPE, channel_id="room-gone", forget_channels=True),
            self.erase(admin, channel_type=TYPE, channel_prefix="gone-" + MARKER, forget_channels=True, reason=MARKER),
            self.erase(admin, from_uid="gone-" + MARKER, block=True),
            self.erase(admin, from_uid="blocked", block=True),
        ]
        for job in jobs:
            wait_job(self.node(1), job)
        retry(lambda: self.ask(tenant, "GET", jobs[0] + "/certificate?wait=5s"), PATIENCE, "the job has a certificate")

    def listed(self, path, member):
        ret, query = [], ""
        while True:
            page = self.node(1).insist("GET", path + query, expect=200).json
            ret += page[member]
            if not page.get("next_cursor"):
                return ret
            query = "?cursor=" + page["next_cursor"]

    def wait_for_jobs(self):
        for job in self.listed("/v1/jobs", "jobs"):
            if job["state"] in ("queued", "running"):
                wait_job(self.node(1), "/v1/jobs/" + job["id"])

    def outside(self):
        """Returns {what: its state} for everything that the tenant must not change."""

        def stable(item):
            return {name: value for name, value in item.items() if name not in ("lag_ms", "state", "leader")}

        ret = {
            member: [stable(item) for item in self.listed("/v1/" + path, member) if not is_inside(item)]
            for path, member in (
                ("channels", "channels"),
                ("consumers", "consumers"),
                ("retention", "rules"),
                ("blocks", "blocks"),
            )
        }
        for path in [path_of(channel) + end for channel in OUTSIDE for end in ("/messages:export", "/retention")]:
            ret[path] = self.node(1).insist("GET", path, expect=200).body
        ret["nodes"] = self.node(1).insist("GET", "/v1/admin/placement", expect=200).json
        return ret

    # ---- checks -----------------------------------------------------------------------------------
    def check_replicas(self):
        """Compares the digests of the replicas, and lets the nodes compare them with the stored rows."""
        self.wait_for_jobs()
        self.settle()
        started = retry(
            lambda: self.node(1).ask("POST", "/v1/admin/checks", {}, expect=202), PATIENCE, "a check starts"
        )
        job = wait_job(self.node(1), started.headers["location"])
        bad = [item for item in job["items"] if item["result"] != "ok"]
        check(job["state"] == "done" and not bad, "the check found faults:", job["state"], bad)
        alarms = [alarm for node in self.nodes for alarm in node.insist("GET", "/v1/alarms", expect=200).json["alarms"]]
        check(not any(alarm["kind"] in ("corrupt", "diverged") for alarm in alarms), "replicas were damaged:", alarms)

    def check_running(self):
        for node in self.nodes:
            if not node.is_running():
                raise Failure(f"node {node.id} exited with {node.process.returncode}:\n{self.report_of(node)}")

    def stop_cleanly(self):
        """LeakSanitizer reports when a node exits, and changes the exit code."""
        for node in self.nodes:
            node.terminate()
        for node in self.nodes:
            code = node.wait_end()
            check(code == 0, f"node {node.id} exited with {code} after SIGTERM:\n{self.report_of(node)}")

    @staticmethod
    def report_of(node):
        """The report of a sanitizer, or else the end of the log."""
        found = re.search(r"(?m)^.*(ERROR: \w+Sanitizer|runtime error: )(.*\n){1,30}", node.log_text())
        return found[0] if found else node.log_tail(15)
