# SPDX-License-Identifier: Apache-2.0
"""A tenant makes the same requests on two nodes. On one it is alone. On the other, a neighbour stores and deletes
between its steps. The replies must be equal, except for the members below."""
import base64
import difflib
import json
import re

from tests.lib import PATIENCE, Reply, check, equal, wait_until

from .contract import Contract, concrete
from .lib import forged_cursor
from .test_access import Guarded, make_token
from .test_history import Tail

# These depend on the neighbour: they are made of log indexes, which count all writes of a slot. `slots` is the member
# of a certificate. Besides, the feed has an event `forget`, without a name, for each forgotten channel.
LOG_INDEXES = {"log_index", "applied_index", "lethe-applied-index", "delete_id", "delete_ids", "slots"}
LOG_INDEXES |= {"message_id", "message_idstr", "channel_number", "etag", "position", "cursor", "next_cursor"}
# These differ between any two runs, as do times.
BY_CHANCE = {"date", "x-request-id", "request_id", "lethe-cluster", "cluster", "cluster_id", "content-length"}
BY_CHANCE |= {"address", "http_address", "incarnation", "certificate_key", "public_key", "signature"}

SLOTS = 2
OWN = {"channel_type": 2, "channel_prefix": "m-"}
OWN_QUERY = "channel_type=2&channel_prefix=m-"
ROOMS = [f"/v1/channels/2/m-{number}" for number in (1, 2, 4, 5)]  # two in each slot
MARK = "SECRET"  # in all names and texts of the neighbour
NEARBY = [(1, "m-"), (2, "m+"), (2, "m."), (3, "m-")]  # its channels sort just before and after the tenant's


class User:
    def __init__(self, site, name, roles):
        self.site, self.token = site, make_token(name, roles, site.file)
        self.replies, self.job_count = [], 0

    def peek(self, method, target, body=None):
        return self.site.ask(None, method, target, body, token=self.token)

    def attempt(self, method, target, body=None):
        self.replies.append(self.peek(method, target, body))
        return self.replies[-1]

    def ask(self, method, target, body=None):
        reply = self.attempt(method, target, body)
        check(reply.status < 300, reply)
        return reply.json if reply.type == "application/json" else None

    def wait(self, target, member):
        wait_until(lambda: self.peek("GET", target).json[member], PATIENCE, f"{target}: {member}")

    def start_job(self, **selector):
        self.job_count += 1
        job = self.ask("POST", "/v1/messages:delete", selector | {"salt": f"{self.job_count:032}"})
        self.wait(f"/v1/jobs/{job['id']}", "ended_at")
        return job["id"]

    def read_pages(self, target):
        page = self.ask("GET", target)
        while page["next_cursor"]:
            page = self.ask("GET", f"{target}&cursor={page['next_cursor']}")

    def read_stream(self, target, is_last):
        """The order of slots is not fixed, and neither is the number of events that only report progress."""
        stream = Tail(self.site.daemon, target, {"Authorization": f"Bearer {self.token}"}, ndjson=True)
        check(stream.find(is_last, PATIENCE), target, stream.events)
        stream.close()
        check_no_mark(stream.text.decode())
        events = [
            {"event": name, **data} for name, _, data in stream.events if name not in ("cursor", "head", "forget")
        ]
        events.sort(key=lambda event: event.get("channel_id", ""))
        self.replies.append(Reply("GET", target, stream.status, stream.headers, json.dumps(events).encode()))


# ---- the neighbour -------------------------------------------------------------------------------


def neighbour_stores(neighbour, _operator):
    """Its users and the ids of its messages are also the tenant's."""
    for kind, prefix in NEARBY:
        messages = [
            {"channel_id": f"{prefix}{MARK}-{number}", "from_uid": user, "client_msg_no": "1"}
            for number in range(8)
            for user in ("ann", "bob", MARK)
        ]
        batch = [message | {"channel_type": kind, "payload": MARK} for message in messages]
        equal(neighbour.ask("POST", "/v1/messages:batch", {"messages": batch})["failed_count"], 0)

    scope = {"channel_type": 2, "channel_prefix": "m."}
    neighbour.ask("PUT", f"/v1/consumers/{MARK}", scope)
    neighbour.ask("PUT", f"/v1/retention/{MARK}", scope | {"max_age": "30d"})


def neighbour_deletes(neighbour, operator):
    for number in (1, 4):
        room = f"/v1/channels/2/m.{MARK}-{number}"
        neighbour.ask("PUT", f"{room}/messages/1", {"payload": MARK * 2, "expected_version": 1})
        neighbour.ask("POST", f"{room}/deletes", {"seqs": [2], "reason": MARK})
        neighbour.ask("POST", f"{room}/deletes", {"seqs": [3], "reason": "shared"})
        neighbour.ask("PUT", f"{room}/retention", {"max_messages": 9})
    neighbour.start_job(channel_type=2, channel_prefix="m.", from_uid="ann", reason=MARK)
    neighbour.start_job(channel_type=2, channel_prefix="m+", forget_channels=True)
    operator.start_job(from_uid=MARK, block=True)
    operator.ask("PUT", f"/v1/admin/holds/{MARK}", {"channel_type": 3, "reason": MARK})


# ---- the tenant ----------------------------------------------------------------------------------


def tenant_stores(tenant):
    tenant.ask("PUT", "/v1/consumers/own", OWN)
    for room in ROOMS:
        tenant.ask("POST", f"{room}/messages", {"payload": "a", "from_uid": "ann", "client_msg_no": "1"})
        batch = [{"payload": "b", "from_uid": "bob", "client_msg_no": str(number)} for number in range(6)]
        tenant.ask("POST", f"{room}/messages:batch", {"messages": batch})


def tenant_changes(tenant):
    room, channel = ROOMS[0], {"channel_type": 2, "channel_id": "m-1"}
    tenant.ask("POST", "/v1/messages:batch", {"messages": [channel | {"payload": "c", "client_msg_no": "c"}]})
    tenant.ask("POST", "/message/send", channel | {"payload": "ZA==", "from_uid": "bob", "client_msg_no": "w"})
    tenant.ask("POST", "/v1/channels/2/m-new/messages", {"payload": "e", "client_msg_no": "e"})
    tenant.ask("GET", "/v1/channels/2/m-new/messages:find?client_msg_no=e")
    tenant.ask("POST", "/v1/channels/2/m-new/messages:edit?client_msg_no=e", {"payload": "ee", "expected_version": 1})
    tenant.ask("POST", "/v1/channels/2/m-new/messages", {"payload": "", "state": "open", "client_msg_no": "o"})
    tenant.ask("POST", "/v1/channels/2/m-new/messages/2:append", {"offset": 0, "text": "o"})
    tenant.ask("POST", "/v1/channels/2/m-new/messages/2:close", {"offset": 1})
    answer = {"payload": "", "state": "open", "question_seq": 1, "from_uid": "bot"}
    tenant.ask("POST", "/v1/channels/2/m-new/messages:answer", answer)
    tenant.ask("POST", "/v1/channels/2/m-new/messages/3:close", {"offset": 0})
    tenant.ask("GET", "/v1/channels/2/m-new/messages:answer?question_seq=1&from_uid=bot")
    for dry_run in (True, False):
        tenant.ask("PUT", "/v1/retention/own", OWN | {"max_messages": 1 if dry_run else 99, "dry_run": dry_run})
        tenant.ask("PUT", f"{room}/retention", {"max_age": "9d", "dry_run": dry_run})
    tenant.ask("POST", "/v1/messages:delete", OWN | {"forget_channels": True, "dry_run": True})

    tenant.ask("PUT", f"{room}/messages/2", {"payload": "f", "expected_version": 1})
    tenant.ask("DELETE", f"{room}/messages/3")
    tenant.ask("DELETE", f"{room}/messages?start_seq=4&end_seq=4")
    tenant.ask("POST", "/messages/deleteRange", channel | {"start_msg_seq": 5, "end_msg_seq": 5})
    delete = tenant.ask("POST", f"{room}/deletes", {"seqs": [6], "erase": True, "reason": "shared"})["delete_id"]
    job = tenant.start_job(**OWN, from_uid="ann", erase=True)
    for target in (f"/v1/deletes/{delete}", f"/v1/jobs/{job}"):
        tenant.wait(target, "purged_everywhere")
        tenant.ask("GET", target)
        tenant.ask("GET", f"{target}/certificate?wait=20s")
    tenant.attempt("POST", f"/v1/jobs/{job}:cancel")
    case = OWN | {"from_uid": "cy", "own_prefix": "m-/cy/", "salt": "5a" * 16}
    wait_until(lambda: "certificate" in tenant.peek("POST", "/v1/erasures", case).json, PATIENCE, "the certificate")
    erasure = tenant.ask("POST", "/v1/erasures", case)["id"]
    tenant.ask("GET", f"/v1/erasures/{erasure}/certificate")


def tenant_reads(tenant):
    for part in ("", "/messages/2", "/messages?from_uid=ann&client_msg_no=1", "/messages:export", "/retention"):
        tenant.ask("GET", ROOMS[0] + part)
    for target in (f"{ROOMS[0]}/messages", f"{ROOMS[0]}/deletes", "/v1/jobs"):
        tenant.read_pages(f"{target}?limit=1")
    for target in ("/v1/channels?", "/v1/channels?include_first_message&", "/v1/deletes?include_automatic&"):
        tenant.read_pages(f"{target}{OWN_QUERY}&limit=1")
    tenant.read_pages(f"/v1/deletes?{OWN_QUERY}&reason=shared&limit=1")
    for selector in (OWN, OWN | {"from_uid": "bob"}):
        tenant.ask("POST", "/v1/messages:count", selector)
        tenant.ask("POST", "/v1/messages:export", selector)
        tenant.ask("POST", "/v1/messages:search", selector | {"words": ["e"]})
    for name in ("m-1", "m-unused"):
        channel = {"channel_type": 2, "channel_id": name}
        tenant.ask("GET", f"/v1/channels/2/{name}")
        tenant.ask("POST", "/v1/channels:sync", {"channels": [channel]})
        tenant.ask("POST", "/channel/messagesync", channel)
        tenant.ask("GET", f"/channel/max_message_seq?channel_type=2&channel_id={name}")

    tenant.read_stream(f"{ROOMS[0]}/messages:tail?after_seq=0", lambda _, data: data.get("message_seq") == 9)
    tenant.read_stream(f"/v1/changes?from=start&{OWN_QUERY}", lambda _, data: data.get("caught_up"))
    for target in ("/v1/consumers/own", "/v1/consumers", "/v1/retention", "/v1/cluster?reports"):
        tenant.ask("GET", target)
    for target in ("/v1/consumers/own", "/v1/retention/own", f"{ROOMS[0]}/retention"):
        tenant.ask("DELETE", target)


def tenant_forges_cursors(tenant):
    """They point into the channels of the neighbour."""
    channels, selectors = f"/v1/channels?{OWN_QUERY}&limit=1", (OWN, OWN | {"from_uid": "bob"})
    check_no_mark(tenant.peek("GET", f"/v1/channels?{OWN_QUERY}&order=recent").expect(200).body.decode())
    of_list = tenant.peek("GET", channels).json["next_cursor"]
    of_exports = [tenant.peek("POST", "/v1/messages:export", selector).lines[0]["cursor"] for selector in selectors]
    for kind, prefix in NEARBY:
        name = f"{prefix}{MARK}-2".encode()
        tenant.ask("GET", f"{channels}&cursor={forged_cursor(of_list, [0, kind], name)}")
        for selector, cursor in zip(selectors, of_exports):
            tenant.ask("POST", f"/v1/messages:export?cursor={forged_cursor(cursor, [kind, 1], name)}", selector)


def tenant_pries(tenant, contract, jobs):
    """Tries every route with the neighbour's names, and every id of a delete."""
    channel = {"channel_type": 2, "channel_id": f"m.{MARK}-1"}
    names = channel | dict.fromkeys(("name", "rule", "hold", "from_uid"), MARK) | {"delete_id": "0-1"}
    for method, path in routes_of(contract):
        for job in jobs if "{job_id}" in path else [None]:
            tenant.attempt(method, concrete(path, **names, job_id=job), {} if method in ("POST", "PUT") else None)

    tenant.attempt("POST", "/v1/channels:sync", {"channels": [channel]})
    tenant.attempt("POST", "/v1/messages:batch", {"messages": [channel | {"payload": "a"}]})
    tenant.attempt("POST", "/channel/messagesync", channel)
    for selector in (channel, {"from_uid": "bob"}, {"channel_prefix": "m-"}, OWN | {"from_uid": MARK}):
        tenant.attempt("POST", "/v1/messages:count", selector)
        tenant.attempt("POST", "/v1/messages:export", selector)
        tenant.attempt("POST", "/v1/messages:search", selector | {"words": [MARK]})
        tenant.attempt("POST", "/v1/messages:delete", selector | {"dry_run": True})

    own = {one["delete_id"] for one in tenant.ask("GET", f"/v1/deletes?{OWN_QUERY}&include_automatic")["deletes"]}
    end = max(int(delete.split("-")[1]) for delete in own)
    others = {f"{slot}-{index}" for slot in range(SLOTS) for index in range(1, end)} - own
    replies = (tenant.peek("GET", f"/v1/deletes/{delete}{part}") for delete in others for part in ("", "/certificate"))
    return sorted({re.sub(r"\d+", "N", reply.json["detail"]) + f" {reply.status}" for reply in replies})


# ---- the comparison ------------------------------------------------------------------------------


def routes_of(contract):
    paths = contract.document["paths"]
    return [(method.upper(), path) for path in paths for method in paths[path] if method != "parameters"]


def check_no_mark(text):
    """Also looks into cursors and positions."""
    decoded = [base64.urlsafe_b64decode(word + "A" * (-len(word) % 4)) for word in re.findall(r"[\w-]{12,}", text)]
    check(MARK not in text and not any(MARK.encode() in data for data in decoded), text)


def lines_of(value, path):
    """Yields a line for each member, with "*" for a value that may differ."""
    name = path.split()[-1]
    if isinstance(value, dict) and value:
        for member, inner in value.items():
            yield from lines_of(inner, f"{path} {member}")
    elif isinstance(value, list) and value:
        for inner in value:
            yield from lines_of(inner, path)
    elif value is not None and (name in LOG_INDEXES | BY_CHANCE or name.endswith(("_at", "_ms", "timestamp"))):
        yield f"{path}: *"
    else:
        yield f"{path}: {value!r}"


def describe(reply, contract):
    body = reply.body.decode()
    if "json" in reply.type and reply.target != "/openapi.json":
        body = reply.lines if "ndjson" in reply.type else reply.json
    route = f"{reply.method} {contract.find(reply.target)[0]}"
    return lines_of({"status": reply.status, "header": reply.headers, "body": body}, route)


def check_coverage(contract, replies):
    """Each route has served the tenant, or is closed to it."""
    statuses = {route: set() for route in routes_of(contract)}
    for reply in replies:
        statuses[reply.method, contract.find(reply.target)[0]].add(reply.status)
    for (method, path), seen in statuses.items():
        if path.startswith(("/v1/admin/", "/v1/alarms", "/v1/blocks", "/v1/marks", "/v1/slots", "/metrics")):
            equal(seen, {403}, f"{method} {path}")
        elif path.endswith(":cancel"):  # the tenant's job has ended
            equal(seen, {404, 409}, f"{method} {path}")
        else:
            check(min(seen) < 300, f"add a valid request for {method} {path}")


def live(has_neighbour, jobs):
    """Returns the lines of the tenant's replies. jobs: the ids that the tenant guesses; the neighbour adds its own."""
    site = Guarded(f"--cluster-slot-count={SLOTS}")
    tenant = User(site, "tenant", "read@2/m-,write@2/m-,delete@2/m-")
    neighbour = User(site, MARK, "write@1/,write@2/m+,delete@2/m+,read@2/m.,write@2/m.,delete@2/m.,write@3/")
    operator = User(site, "root", "admin,delete")
    with site:
        contract = Contract(tenant.peek("GET", "/openapi.json").json)
        if has_neighbour:
            neighbour_stores(neighbour, operator)
        tenant_stores(tenant)
        if has_neighbour:
            neighbour_deletes(neighbour, operator)
            jobs.extend([job["id"] for job in operator.ask("GET", "/v1/jobs")["jobs"]])
        tenant_changes(tenant)
        tenant_reads(tenant)
        tenant_forges_cursors(tenant)
        for reply in tenant.replies:
            check_no_mark(f"{reply.headers} {reply.body.decode()}")
        guesses = tenant_pries(tenant, contract, jobs)

    check_coverage(contract, tenant.replies)
    return [line for reply in tenant.replies for line in describe(reply, contract)] + guesses


def test_replies_do_not_depend_on_another_tenant(_daemon):
    jobs = []
    shared = live(has_neighbour=True, jobs=jobs)
    alone = live(has_neighbour=False, jobs=jobs)
    check(alone == shared, "\n".join(difflib.unified_diff(alone, shared, "alone", "shared", n=0, lineterm="")))
