# SPDX-License-Identifier: Apache-2.0
"""Writes that take more than one request, or whose reply must be checked before it counts as a success."""
import contextlib
import secrets
import time
from collections.abc import Iterable, Mapping

from .errors import (
    AlreadyDeleted,
    Conflict,
    Held,
    Incomplete,
    Invalid,
    LetheError,
    OutcomeUnknown,
    Unavailable,
    problem_of,
    require,
)
from .parameters import Members, channel_members, duration_of, given, milliseconds_of, path_of, segment
from .payloads import Json, payload_members, to_json
from .shapes import Deleted, Erasure, StartedJob
from .transport import MAX_WAIT, MAYBE_APPLIED, SCAN_TIME, Attempts, Failed, Request, Transport, Write

PAUSE = 0.2  # seconds before a node is asked again to wait


def new_key() -> str:
    return secrets.token_hex(16)


def send_write(key: str) -> Write:
    """The server looks for the key before it checks a condition. So a conflict shows that nothing was stored."""
    return Write(retry_key=key, is_harmless_late=True, final_statuses=(409, 412))


def message_body(message: Mapping[str, Json], key: str | None) -> Members:
    require("payload" in message, "a message must have a 'payload'")
    require(message.get("from_uid"), "'from_uid' must name a user, so that its messages can be erased")
    body = {**message, "client_msg_no": message.get("client_msg_no") or key, "ttl": duration_of(message.get("ttl"))}
    if message.get("timestamp") is not None:
        body["timestamp"] = milliseconds_of("timestamp", message["timestamp"])
    return given(body) | payload_members(message["payload"])


def condition(if_match: str | None, unless_empty: bool = False) -> dict[str, str]:
    if if_match is not None:
        require(if_match, "'if_match' is empty: a proxy may hide the header ETag")
        require(not unless_empty, "give 'if_match' or 'unless_empty', not both")
        return {"If-Match": if_match}
    return {"If-Match": "*"} if unless_empty else {}


def check_stored(results: list[Json]) -> None:
    """Raises an error unless each message of a send is in its channel."""
    if failed := [one for one in results if one.get("status", 200) >= 300]:
        detail = f"{len(failed)} of {len(results)} messages were not stored, the first because: {failed[0]['detail']}"
        raise Incomplete(problem_of(failed[0]["code"], detail, failed[0]["status"]) | {"results": results})
    if any(one.get("is_deleted") for one in results):
        detail = "'client_msg_no' belongs to a message that was deleted, so the message was not stored again"
        raise AlreadyDeleted(problem_of("already_deleted", detail) | {"results": results})


async def send_many(net: Transport, messages: Iterable[Mapping[str, Json]], key: str) -> list[Json]:
    """A message that cannot be sent gets a result like one that the server refuses, and the others are stored."""
    bodies, refusals = [], {}
    for at, one in enumerate(messages):
        try:
            body = message_body(one, f"{key}-{at}")
            body |= channel_members(str(body.pop("channel", "")))
            to_json(body)
            bodies.append(body)
        except Invalid as error:
            refusals[at] = error.problem | {"status": 400}

    results = await results_of(net, bodies, key) if bodies else []
    for at, refusal in refusals.items():
        results.insert(at, refusal)
    check_stored(results)
    return results


async def results_of(net: Transport, messages: list[Members], key: str) -> list[Json]:
    """Repeats the whole request while a slot is unavailable. The keys keep a message from being stored twice."""
    request = Request("POST", "/v1/messages:batch", {"messages": messages}, expect="results")
    attempts = Attempts(net, Write(retry_key=key))
    while True:
        results: list[Json] = (await net.call(request, attempts)).value["results"]
        failed = [one for one in results if one["status"] >= 500]
        if not failed:
            return results
        may_have_stored = any(one["status"] < 300 or one["status"] in MAYBE_APPLIED for one in results)
        await attempts.failed(Failed(failed[0], may_have_stored))


async def delete(net: Transport, channel: str, selection: Members, options: Members, if_match: str | None) -> Deleted:
    """A selection that depends on the state of the channel is first turned into ranges, which can be repeated."""
    path = path_of(channel) + "/deletes"
    request = Request("POST", path, given(selection | options), headers=condition(if_match), expect="ranges")
    write = Write(is_harmless_late=True)  # it names seqs, which are never used again
    deleted: Deleted
    if options["dry_run"]:
        deleted = await net.read(request)
    elif not any(selection.get(name) is not None for name in ("client_msg_no", "keep", "since", "before", "clamp")):
        deleted = await net.write(request, write)
    else:
        request.body = given(selection | options | {"dry_run": True})
        deleted = await net.read(request)
        deleted["dry_run"] = False
        if ranges := deleted["ranges"]:
            # With `clamp`, it also succeeds if the channel was forgotten meanwhile. One message is not worth its read.
            clamp = None if "client_msg_no" in selection else True
            request.body = request.retry_body = given(options | {"ranges": ranges, "clamp": clamp})
            if not if_match and (selection.get("keep") == 0 or selection.keys() == {"since"}):
                # Only the node can find the end so that no conditional send survives.
                request.body, write = given(selection | options), Write()
            try:
                deleted = await net.write(request, write)
            except OutcomeUnknown as error:
                error.problem["ranges"] = ranges
                raise
    return deleted


async def remove(net: Transport, path: str) -> None:
    """Removes a rule or a consumer."""
    try:
        await net.write(Request("DELETE", path, expect="name"))
    except OutcomeUnknown as error:
        if error.code != "not_found":  # an earlier attempt has removed it
            raise


def result_of(shape: type, reply: Json, **members: object) -> Json:
    """Returns those members of the reply that `shape` has, and the given ones."""
    return {name: reply[name] for name in shape.__annotations__ if name in reply} | {"job_id": reply["id"], **members}


async def start_job(net: Transport, body: Members) -> StartedJob:
    """The salt is new for each call. With an old one, the server would return the old job and delete nothing."""
    salt = new_key()
    begun = await net.write(Request("POST", "/v1/messages:delete", given(body | {"salt": salt}), expect="id"))
    job: StartedJob = result_of(StartedJob, begun, salt=salt)
    return job


async def state(net: Transport, path: str, expect: str, wait_for: str | None, wait: float) -> Json:
    """Reads a delete or a job, until it has reached the state `wait_for` or `wait` seconds have passed."""
    end = time.monotonic() + wait
    while True:
        hold = min(end - time.monotonic(), MAX_WAIT) if wait_for else 0
        query = {"wait_for": wait_for if hold > 0 else None}
        reply = await net.read(Request("GET", path, query=query, expect=expect, wait=hold))
        has_stopped = reply.get("state") in ("failed", "cancelled")
        if not wait_for or reply.get(f"{wait_for}_everywhere") or has_stopped or time.monotonic() >= end:
            return reply
        await net.waiter.wait(None, timeout=PAUSE)


async def certificate(net: Transport, path: str, wait: float, job_id: str | None = None) -> str:
    """Raises Conflict if the certificate is not ready after `wait` seconds."""
    end = time.monotonic() + wait
    while True:
        hold = min(end - time.monotonic(), MAX_WAIT)
        try:
            request = Request("GET", path + "/certificate", expect="format", wait=hold)
            return (await net.call(request, Attempts(net))).body.decode()
        except (Conflict, Held, Unavailable) as error:
            if job_id and not isinstance(error, Unavailable):
                with contextlib.suppress(Unavailable):
                    check_job(await net.read(Request("GET", job_path(job_id), expect="state")))
            if isinstance(error, Held) or time.monotonic() >= end:
                raise
        await net.waiter.wait(None, timeout=PAUSE)


def check_job(job: Json) -> None:
    """Raises an error if a job or an erasure will never have a certificate."""
    if job["state"] == "held":
        count = job["held_message_count"]
        detail = f"a legal hold keeps {count} messages, and the others are deleted: erase again when it is lifted"
        raise Held(problem_of("held", detail, 423) | {"job_id": job["id"], "held_message_count": count}) from None
    if job["state"] in ("failed", "cancelled"):
        detail = f"the job has ended in the state '{job['state']}', so messages may remain: erase again"
        raise Incomplete(problem_of(job["state"], detail) | {"job_id": job["id"]}) from None


def job_path(job_id: str) -> str:
    return "/v1/jobs/" + segment("job_id", job_id)


async def erase(net: Transport, body: Members, salt: str | None, resume: bool, wait: float | None) -> Erasure:
    """Repeats one request until the server gives a verdict. The first one does not wait, so that the id is known."""
    end = time.monotonic() + (3600 if wait is None else wait)
    is_new = salt is None
    salt = new_key() if salt is None else salt
    body = given(body | {"salt": salt})
    request = Request("POST", "/v1/erasures", body, {"resume": is_new or resume}, expect="state", silence=SCAN_TIME)
    try:
        reply = await net.write(request)
    except OutcomeUnknown as error:
        error.salt = salt
        raise

    repeated, failure = reply["repeated"] and not is_new, None
    erasure: Erasure | None = None
    while True:
        if "certificate" in reply and (reply["resume"] or reply["state"] != "open"):
            erasure = result_of(Erasure, reply, salt=salt, repeated=repeated, certificate=to_json(reply["certificate"]))
        if reply["state"] != "open" or time.monotonic() >= end or (wait is None and reply["stalled"]):
            break
        await net.waiter.wait(None, timeout=PAUSE)
        request.query, request.wait = {"resume": reply["resume"]}, min(end - time.monotonic(), MAX_WAIT)
        try:
            reply, failure = await net.read(request), None
        except LetheError as error:
            failure = error.problem
            if not isinstance(error, Unavailable):
                break

    if reply["state"] == "closed" and erasure:
        return erasure
    check_job(reply)
    if reply["state"] in ("incomplete", "outdated"):
        conflict = Conflict(problem_of(reply["state"], reply["summary"], 409))
        conflict.erasure = erasure
        raise conflict
    unknown = OutcomeUnknown(failure or problem_of("conflict", reply["summary"], 409))
    unknown.job_id, unknown.salt, unknown.erasure = reply["id"], salt, erasure
    raise unknown
