# SPDX-License-Identifier: Apache-2.0
"""One table of situations of an erasure. curl, lethectl and each client must give the same verdict in each."""
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import pathlib
import queue
import re
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from tests.lib import LETHECTL, LETHED, Failure, TemporaryCluster, check, equal, retry, run, wait_until
from tests.lib.certificates import verdict

from .drivers import Handler, ProcessDriver, need, serving

TYPE = 14  # of the limited tokens
TYPES = itertools.count(TYPE + 1)
PATIENCE = 120
LANES = 3  # the situations that a caller is in at once. They share their purges
Outcome = tuple[str, int | None]  # the verdict, and how many messages the caller's certificate has


@dataclasses.dataclass
class Site:
    nodes: Any
    tokens: dict[str, str]
    keys: pathlib.Path
    disturbed: dict[str, "Person"] = dataclasses.field(default_factory=dict)  # by the state of their erasure


class Person:
    """Has two messages, and asks for an erasure. Each has a channel type, so that no other consumer concerns it."""

    def __init__(self, site: Site, name: str) -> None:
        self.site, self.name, self.node = site, name, site.nodes.node(1)
        self.file = site.keys.with_name(f"{name}.json")
        self.salt_file = site.keys.with_name(f"{name}.json.salt")
        self.server, self.token = self.node.address, site.tokens["all"]
        self.salt, self.is_salt_used = secrets.token_hex(16), False
        self.type, self.blocks, self.own_prefix = next(TYPES), False, ""
        self.process: subprocess.Popen[bytes] | None = None  # of the caller
        self.send("room", "room")

    def send(self, *rooms: str) -> None:
        common = {"channel_type": self.type, "from_uid": self.name, "payload": "a"}
        places = [{"channel_id": f"{self.name}/{room}", "client_msg_no": secrets.token_hex(8)} for room in rooms]

        def is_stored() -> bool:
            reply = self.node.insist("POST", "/v1/messages:batch", {"messages": [common | one for one in places]})
            return all(one["status"] < 300 for one in reply.json["results"])

        wait_until(is_stored, PATIENCE, "the messages are stored")

    def place(self) -> dict[str, object]:
        return {"channel_type": self.type, "channel_prefix": f"{self.name}/"}

    def flags(self) -> list[str]:
        own = ["--own-prefix", self.own_prefix] if self.own_prefix else []
        return ["--from-uid", self.name, "--channel-type", str(self.type), "--channel-prefix", f"{self.name}/", *own]

    def body(self) -> dict[str, object]:
        own = {"own_prefix": self.own_prefix} if self.own_prefix else {}
        return {"from_uid": self.name, "block": self.blocks, "salt": self.salt, **self.place(), **own}

    def count(self) -> int:
        return int(self.node.insist("POST", "/v1/messages:count", self.place()).json["message_count"])

    def earlier_request(self, wait: str = "0s") -> Any:
        """Someone else has used the salt before the caller does."""
        self.is_salt_used = True
        return self.node.insist("POST", f"/v1/erasures?wait={wait}", self.body(), expect=200).json

    def await_certificate(self) -> Any:
        return wait_until(lambda: "certificate" in (got := self.earlier_request("1s")) and got, PATIENCE, "a proof")

    @contextlib.contextmanager
    def silent_consumer(self) -> Iterator[None]:
        self.node.insist("PUT", f"/v1/consumers/{self.name}", self.place(), expect=200)
        yield
        self.node.insist("DELETE", f"/v1/consumers/{self.name}")

    @contextlib.contextmanager
    def proxy(self, change: Callable[[Any], Any]) -> Iterator[None]:
        """`change` returns what the caller gets in place of an erasure; None loses the reply. Waits are short."""
        node = self.node

        class Proxy(Handler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0))) or None
                reply = node.insist(self.command, re.sub(r"wait=\w+", "wait=300ms", self.path), body)
                status, text = reply.status, reply.body
                if self.path.startswith("/v1/erasures"):
                    changed = change(reply.json)
                    status, text = (status, json.dumps(changed).encode()) if changed else (504, b"")
                self.reply(status, text, {"Content-Type": reply.type, "Content-Length": len(text)})

            do_GET = do_POST

        with serving(Proxy) as port:
            self.server = f"127.0.0.1:{port}"
            yield

    def output_of(self, words: list[str]) -> tuple[int, str]:
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as self.process:
            output = self.process.communicate()[0].decode()
            return self.process.wait(), output

    def save(self, certificate: str | None) -> None:
        self.salt_file.write_text(self.salt + "\n")
        if certificate:
            self.file.write_text(certificate)

    def certified_count(self) -> int | None:
        if not self.file.exists():
            return None
        equal(verdict(self.file, self.site.keys, *self.flags()), "valid")
        proof = json.loads(self.file.read_text())
        parts = [proof["user"], proof["own_channels"]] if self.own_prefix else [proof]
        return sum(part["total"]["message_count"] for part in parts)


# ---- the callers: each returns its verdict, and leaves its certificate in person.file ----
Caller = Callable[[Person, int | None], str]


def with_curl(person: Person, wait: int | None) -> str:
    end, resume = time.monotonic() + (wait or PATIENCE), not person.is_salt_used
    while True:
        words = ["curl", "-sS", "--fail", "--noproxy", "*", "--retry", "9", "--json", json.dumps(person.body())]
        url = f"http://{person.server}/v1/erasures?wait=1s&resume={json.dumps(resume)}"
        code, output = person.output_of([*words, "--oauth2-bearer", person.token, url])
        if code != 0:
            return "denied" if "403" in output else output
        reply = json.loads(output[output.index("{") :])
        resume = reply["resume"]
        if reply["state"] != "open" or time.monotonic() > end or (reply["stalled"] and not wait):
            is_own = "certificate" in reply and reply["state"] != "outdated"
            person.save(json.dumps(reply["certificate"]) if is_own else None)
            return str(reply["state"])


def with_lethectl(person: Person, wait: int | None) -> str:
    if person.is_salt_used:
        person.save(None)
    words = ["env", f"LETHE_TOKEN={person.token}", LETHECTL, "erase", "--server", person.server, *person.flags()]
    words += ["--file", str(person.file), "--keys", str(person.site.keys), "--yes"]
    code, output = person.output_of(words + ["--block"] * person.blocks + ([f"--wait={wait}s"] if wait else []))
    heading = re.search(r"\b(VALID|OPEN|HELD|STOPPED|INCOMPLETE|OUTDATED): .*\n\Z", output)
    verdicts = {(0, "VALID"): "closed", (7, "OPEN"): "open", (1, "STOPPED"): "cancelled"}
    verdicts |= {(1, name): name.lower() for name in ("HELD", "INCOMPLETE", "OUTDATED")}
    return verdicts.get((code, heading[1] if heading else ""), "denied" if code and "token" in output else output)


def with_client(stack: contextlib.ExitStack, place: str) -> Caller:
    idle: queue.SimpleQueue[ProcessDriver] = queue.SimpleQueue()
    for _ in range(LANES + 1):  # one is killed
        idle.put(ProcessDriver(stack, place))

    def erase(person: Person, wait: int | None) -> str:
        call = idle.get(timeout=PATIENCE)
        person.process = call.process
        call.connect(person.server, is_direct=False, token=person.token)
        options: dict[str, object] = {"salt": person.salt, "resume": not person.is_salt_used, "block": person.blocks}
        options |= {"wait": wait} if wait else {}
        options |= {"own_prefix": f"{person.type}/{person.own_prefix}"} if person.own_prefix else {}
        reply = call.ask("erase", person.name, prefix=f"{person.type}/{person.name}/", **options)
        idle.put(call)

        kind, code = reply.get("error", ["", ""])
        verdicts = {"": "closed", "OutcomeUnknown": "open", "Denied": "denied", "Held": "held"}
        erasure = reply.get("result") or reply.get("erasure")
        check(erasure or code != "outdated", "the error lacks the earlier erasure")
        person.save(erasure["certificate"] if erasure and code != "outdated" else None)
        if (kind, code) in (("Incomplete", "cancelled"), ("Conflict", "incomplete"), ("Conflict", "outdated")):
            return str(code)
        return verdicts.get(kind) or str(reply["text"])

    return erase


# ---- the situations: each returns the verdict ----
def disturbed_person(site: Site, state: str, disturb: Callable[[Person, str], object]) -> Person:
    """An earlier job keeps the erasure waiting until it is disturbed. That job grows until it is long enough."""
    for batches in 1, 2, 4, 8, 16:
        other, person = Person(site, f"p-long-{state}-{batches}"), Person(site, f"p-{state}-{batches}")
        person.own_prefix = f"{person.name}/own/"
        person.send("own/1")
        for batch in range(batches):
            other.send(*(f"{batch}-{number}" for number in range(1000)))
        other.node.insist("POST", "/v1/messages:delete", other.place() | {"forget_channels": True}, expect=202)
        disturb(person, person.earlier_request()["id"])
        if person.earlier_request("25s")["state"] == state:
            return person
    raise Failure(f"no erasure became {state}")


def take_over(person: Person, state: str) -> None:
    """All callers repeat the same disturbed erasure, each with its own files."""
    other = person.site.disturbed[state]
    person.name, person.own_prefix, person.salt, person.is_salt_used = other.name, other.own_prefix, other.salt, True
    person.type = other.type


def a_cancel(person: Person, erase: Caller) -> str:
    take_over(person, "cancelled")
    return erase(person, None)


def an_own_channel_is_left(person: Person, erase: Caller) -> str:
    take_over(person, "incomplete")
    return erase(person, None)


def the_last_check_fails(person: Person, erase: Caller) -> str:
    person.await_certificate()
    unchecked = {"state": "open", "resume": True, "summary": "it could not be checked what is left"}
    with person.proxy(lambda erasure: erasure | unchecked):
        return erase(person, 1)


def a_used_salt_and_newer_messages(person: Person, erase: Caller) -> str:
    person.await_certificate()
    person.send("room")
    return erase(person, None)


def a_used_salt_and_no_block(person: Person, erase: Caller) -> str:
    person.blocks = True
    person.await_certificate()
    person.node.insist("DELETE", f"/v1/blocks/{person.name}", expect=200)
    return erase(person, None)


def signs_up_again(person: Person) -> None:
    wait_until(lambda: person.count() == 0, PATIENCE, "the messages are deleted")
    person.send("room")


def a_new_account_during_the_wait(person: Person, erase: Caller) -> str:
    with concurrent.futures.ThreadPoolExecutor() as pool, person.silent_consumer():
        result = pool.submit(erase, person, PATIENCE)
        signs_up_again(person)
    equal(person.count(), 1, "the messages of the new account")
    return result.result()


def a_crash_and_a_new_account(person: Person, erase: Caller) -> str:
    with concurrent.futures.ThreadPoolExecutor() as pool, person.silent_consumer():
        result = pool.submit(erase, person, PATIENCE)
        signs_up_again(person)
        while not result.done():  # curl is one process for each request
            person.process.kill()
            concurrent.futures.wait([result], 0.1)
        person.process.wait()
    return erase(person, None)


def a_dead_consumer_and_a_wait(person: Person, erase: Caller) -> str:
    with person.silent_consumer():
        person.await_certificate()
        with person.proxy(lambda erasure: erasure | {"stalled": True}):
            begun, result = time.monotonic(), erase(person, 2)
    check(time.monotonic() - begun >= 2, "the caller has not waited")
    return result


def a_dead_consumer(person: Person, erase: Caller) -> str:
    """A node says `stalled` only after minutes."""
    with person.silent_consumer(), person.proxy(lambda erasure: erasure | {"stalled": "certificate" in erasure}):
        return erase(person, None)


def a_hold(person: Person, erase: Caller) -> str:
    person.node.insist("PUT", f"/v1/admin/holds/{person.name}", person.place() | {"reason": "a case"}, expect=200)
    return erase(person, None)


def each_reply_is_lost_once(person: Person, erase: Caller) -> str:
    seen = set()

    def lose_the_first_of_its_kind(erasure: Any) -> Any:
        step = erasure["state"], "certificate" in erasure
        is_new = step not in seen
        seen.add(step)
        return None if is_new else erasure

    with person.proxy(lose_the_first_of_its_kind):
        return erase(person, None)


def a_token_for_the_prefix(person: Person, erase: Caller) -> str:
    person.token, person.own_prefix = person.site.tokens["limited"], f"{person.name}/own/"
    person.type = TYPE
    person.send("room", "room", "own/1")
    return erase(person, None)


def a_token_for_another_prefix(person: Person, erase: Caller) -> str:
    person.token, person.type = person.site.tokens["other"], TYPE
    return erase(person, None)


TABLE: dict[Callable[[Person, Caller], str], Outcome] = {
    a_cancel: ("cancelled", None),
    an_own_channel_is_left: ("incomplete", 3),
    the_last_check_fails: ("open", 2),
    a_used_salt_and_newer_messages: ("outdated", None),
    a_used_salt_and_no_block: ("outdated", None),
    a_new_account_during_the_wait: ("closed", 2),
    a_crash_and_a_new_account: ("closed", 2),
    a_dead_consumer_and_a_wait: ("open", 2),
    a_dead_consumer: ("open", 2),
    a_hold: ("held", None),
    each_reply_is_lost_once: ("closed", 2),
    a_token_for_the_prefix: ("closed", 3),
    a_token_for_another_prefix: ("denied", None),
}


@contextlib.contextmanager
def new_site() -> Iterator[Site]:
    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        file, keys, tokens = pathlib.Path(folder, "tokens"), pathlib.Path(folder, "keys"), {}
        roles = {"all": "read,write,delete,admin", "limited": f"delete@{TYPE}/p-", "other": f"delete@{TYPE}/other-"}
        for name, its_roles in roles.items():
            tokens[name] = run([LETHED, "token", "--file", file, "--name", name, "--roles", its_roles])[1].strip()
        nodes = TemporaryCluster("--cluster-slot-count=1", f"--auth-tokens-file={file}")
        for node in nodes.nodes:
            node.token = tokens["all"]
        with nodes:
            words = ["env", f"LETHE_TOKEN={tokens['all']}", LETHECTL, "key", "list", "--server", nodes.servers()]
            keys.write_text(retry(lambda: run(words)[1], PATIENCE, "all nodes tell their keys"))
            site = Site(nodes, tokens, keys)
            disturbances: dict[str, Callable[[Person, str], object]] = {
                "cancelled": lambda person, job_id: person.node.insist("POST", f"/v1/jobs/{job_id}:cancel", {}),
                "incomplete": lambda person, _: person.send("own/1"),
            }
            site.disturbed = {state: disturbed_person(site, state, how) for state, how in disturbances.items()}
            yield site


def check_table(places: list[str]) -> None:
    """The callers run side by side. Python has one blocking and one asynchronous place."""
    need("curl")
    with new_site() as site, concurrent.futures.ThreadPoolExecutor(6) as pool, contextlib.ExitStack() as stack:
        callers: dict[str, Caller] = {"curl": with_curl, "lethectl": with_lethectl}
        callers |= {name: with_client(stack, name) for name in ("fork", "loops", "node", "go") if name in places}

        def check_row(name: str, number: int) -> None:
            person, (situation, wanted) = Person(site, f"p-{name}-{number}"), list(TABLE.items())[number]
            equal((situation(person, callers[name]), person.certified_count()), wanted, f"{name}: {situation.__name__}")

        def check_rows(name: str) -> Person:
            with concurrent.futures.ThreadPoolExecutor(LANES) as lanes:
                list(lanes.map(check_row, itertools.repeat(name), range(len(TABLE))))
            return Person(site, f"p-{name}-down")

        def check_all(wait: int | None, wanted: Outcome, what: str) -> None:
            got = pool.map(lambda name: (callers[name](people[name], wait), people[name].certified_count()), callers)
            equal(dict(zip(callers, got)), dict.fromkeys(callers, wanted), what)

        people = dict(zip(callers, pool.map(check_rows, callers)))
        site.nodes.node(3).kill()
        check_all(2, ("open", None), "a node is down")
        site.nodes.node(3).start()
        check_all(None, ("closed", 2), "the node is back")
