#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks a certificate of erasure that Lethe has issued. It needs Python 3.9 and OpenSSL 3, and nothing of Lethe.

The steps are those of the guide "Check a certificate". Exit codes: 0 valid; 1 forged, or not for these names;
8 cannot be checked with these keys; 2 no verdict, because of a wrong argument, a missing file or a missing openssl.
"""
import argparse
import base64
import datetime
import hashlib
import json
import pathlib
import re
import subprocess
import sys
import tempfile
from typing import Any, Optional

SUBJECTS = {"lethe-certificate-1": "delete", "lethe-job-certificate-1": "job"}
CASE_FORMAT, CASE_PARTS = "lethe-case-certificate-1", ("user", "own_channels")
ADDED_BY_ISSUER = ("total", "members", "consumers", "issued_by", "public_key", "signature")
KEY = r"MCowBQYDK2VwAyEA[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]="
SIGNATURE = r"[A-Za-z0-9+/]{85}[AQgw]=="
BLANKS = " \t\r\n"
NUMBER = r"(0|[1-9][0-9]{0,18})"
INVISIBLE = r"\u00a0\u00ad\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ufeff"
KEY_LINE = rf"{NUMBER} {NUMBER} {KEY} [^ {INVISIBLE}]+"


class Forged(Exception):
    heading, code = "FORGED", 1


class OtherNames(Exception):
    heading, code = "NOT FOR THESE NAMES", 1


class Unchecked(Exception):
    heading, code = "CANNOT BE CHECKED", 8


def require(condition, reason, verdict=Forged):
    if not condition:
        raise verdict(reason)


def read_file(path: str, max_mib: int = 8) -> bytes:
    with open(path, "rb") as file:
        data = file.read((max_mib << 20) + 1)
    require(len(data) <= max_mib << 20, f"{path} is larger than {max_mib} MiB", ValueError)
    return data


# Step 1: read the document


def read_number(digits):
    number = float(digits)
    require(number.is_integer() and 0 <= number < 2**53, "a number is not a whole number from 0 to 2^53 - 1")
    return int(number)


def read_object(pairs):
    require(len(dict(pairs)) == len(pairs), "an object has a name twice")
    require(all(name.isascii() for name, _ in pairs), "a name is not in ASCII")
    return dict(pairs)


def canonical(value):
    """For the values that read_document accepts, this is RFC 8785."""
    return json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode()


def check_depth(value, depth=0):
    require(depth <= 16, "it is nested too deeply")
    if type(value) in (dict, list):
        for inner in value.values() if type(value) is dict else value:
            check_depth(inner, depth + 1)


def read_document(data):
    text = data.decode("utf-8-sig", errors="surrogateescape")  # it turns bytes that are not UTF-8 into surrogates
    require(not re.search("[\0\udc80-\udcff]", text), "the file is not text in UTF-8", Unchecked)
    require(text.lstrip(BLANKS).startswith("{"), "the file does not begin with '{', so it is no certificate", Unchecked)

    numbers = {"parse_int": read_number, "parse_float": read_number, "parse_constant": read_number}
    try:
        document = json.loads(text, object_pairs_hook=read_object, **numbers)
        check_depth(document)
        canonical(document)  # refuses half of a surrogate pair
    except (ValueError, RecursionError) as error:
        raise Forged(f"it is no certificate: {error}") from None
    return document


def subject_of(document):
    """Returns the `job` or the `delete` of a certificate."""
    require(type(document.get("format")) is str, "it is no certificate: it has no 'format'")
    require(document["format"] in SUBJECTS, "this program does not know its 'format': try a newer one", Unchecked)
    return document.get(SUBJECTS[document["format"]])


# Step 2: check its form


def has_form(value, **types):
    return type(value) is dict and {name: type(field) for name, field in value.items()} == types


def matches(text, pattern):
    return type(text) is str and re.fullmatch(pattern, text)


def is_signed(part):
    return matches(part.get("public_key"), KEY) and matches(part.get("signature"), SIGNATURE)


def check_form(document, subject, is_job):
    require(type(subject) is dict and matches(subject.get("cluster"), "[0-9a-fA-F]{16}"), "it names no cluster")
    if is_job:
        count = subject.get("slot_count")
        require(type(count) is int and 1 <= count <= 4096, "the number of slots is wrong")
    require(type(document.get("issued_by")) is int and is_signed(document), "the issuer has the wrong form")
    consumers = document.get("consumers")
    require(
        consumers is None or has_form(consumers, confirmed_count=int, pending_count=int),
        "'consumers' has the wrong form",
    )

    items = document.get("members")
    require(type(items) is list and 1 <= len(items) <= 64, "'members' is not a list of 1 to 64 items")
    last_field = {"slots": str} if is_job else {"voter_count": int}
    for item in items:
        require(has_form(item, member=dict, public_key=str, signature=str), "a member has the wrong form")
        require(
            has_form(item["member"], node=int, incarnation=str, build=str, **last_field), "a member has the wrong form"
        )
        require(is_signed(item), "a key or a signature has the wrong form")
    require(len({item["member"]["node"] for item in items}) == len(items), "a node is listed twice")


# Step 3: check the signatures


def is_valid_signature(part, value):
    files = {"key": base64.b64decode(part["public_key"]), "signature": base64.b64decode(part["signature"])}
    command = "openssl pkeyutl -verify -pubin -keyform DER -inkey key -rawin -in text -sigfile signature"
    with tempfile.TemporaryDirectory() as folder:
        for name, data in (files | {"text": canonical(value)}).items():
            pathlib.Path(folder, name).write_bytes(data)
        done = subprocess.run(command.split(), cwd=folder, capture_output=True, text=True)

    # An openssl without Ed25519 fails too, and must not make a true certificate look forged.
    if done.returncode != 0 and "Signature Verification Failure" not in done.stdout:
        raise OSError(f"openssl cannot check Ed25519; version 3 can: {done.stderr.strip()}")
    return done.returncode == 0


def without(names, value):
    return {name: field for name, field in value.items() if name not in names}


def check_signatures(document):
    whole = without(["signature"], document)
    require(is_valid_signature(document, whole), "the signature of the whole document is not valid")
    for item in document["members"]:
        statement = {"member": item["member"], "shared": without(ADDED_BY_ISSUER, document)}
        require(is_valid_signature(item, statement), f"the signature of node {item['member']['node']} is not valid")


# Step 4: check that a majority agrees about each slot


def statements_of(member):
    """Returns (slot, voters, facts) for each slot of a member. A delete has one slot, and its facts are shared."""
    if "voter_count" in member:
        return [(0, member["voter_count"], "")]
    statements = []
    for text in member["slots"].split(" "):
        require(re.fullmatch(rf"{NUMBER}:{NUMBER}:[^:]*(:{NUMBER}){{7}}", text), "'slots' has the wrong form")
        slot, voters, facts = text.split(":", 2)
        require(not statements or int(slot) > statements[-1][0], "the slots of a member do not ascend")
        statements.append((int(slot), int(voters), facts))
    return statements


def check_slots(document, count):
    """Returns, for each slot, the facts and the items of `members` that state them."""
    stated = [[] for _ in range(count)]
    for item in document["members"]:
        for slot, voters, facts in statements_of(item["member"]):
            require(slot < count, f"the cluster has no slot {slot}")
            stated[slot].append((voters, facts, item))

    slots = []
    for slot, statements in enumerate(stated):
        require(statements, f"no member states anything about slot {slot}")
        voters, facts, items = zip(*statements)
        require(len(set(facts)) == 1, f"the members state different things about slot {slot}")
        require(len(items) > max(voters) // 2, "less than a majority of a slot's voters has signed")
        slots.append((facts[0], items))
    return slots


# Step 5: check the total


def time_text(milliseconds):
    time = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=milliseconds)
    return time.isoformat(timespec="milliseconds") + "Z"


def check_total(document, slots):
    rows = [[int(digits) for digits in facts.split(":")[1:]] for facts, _ in slots]
    deletes, messages, _, _, began, ended, purged = zip(*rows)
    require(max(began + ended + purged) < 253_402_300_800_000, "a time is after the year 9999")

    total = {"delete_count": sum(deletes), "message_count": sum(messages), "began_at": time_text(min(began))}
    total |= {"ended_at": time_text(max(ended)), "purged_at": time_text(max(purged))}
    require(
        canonical(document.get("total")) == canonical(total),
        "'total' does not follow from what the members have signed",
    )


# Step 6: check the names


def read_users(path: str) -> dict[str, int]:
    """Returns the first line of each user."""
    users: dict[str, int] = {}
    for number, line in enumerate(read_file(path, max_mib=1).splitlines(), 1):
        user = line.decode("utf-8-sig", errors="surrogateescape")
        require(not re.search("[\udc80-\udcff]", user), f"line {number} of {path} is not in UTF-8", ValueError)
        user = user.strip(" \t")
        if user:
            require(matches(user, "[^\0-\x1f]+"), f"line {number} of {path} has a control character", ValueError)
            users.setdefault(user, number)
    if not users:
        raise ValueError(f"{path} names no user")
    return users


def fixed_time(text):
    """Takes a date in UTC, a time with a zone, or milliseconds since 1970. Returns it as a certificate writes it."""
    if matches(text, "[0-9]{12,14}"):
        return time_text(int(text))
    text = text.upper() + ("T00:00Z" if matches(text, ".{10}") else "")
    parts = re.fullmatch(r"(.{10})[T ](..:..)(:..)?(\.\d+)? ?(?:Z|UTC|([+-]\d\d):?(\d\d)?)", text)
    if not parts:
        raise ValueError("write a time like 2026-01-31 or 2026-01-31T09:30:00Z")
    date, minute, second, fraction, zone_hours, zone_minutes = parts.groups()
    text = f"{date}T{minute}{second or ':00'}{(fraction or '.0')[:4]}{zone_hours or '+00'}{zone_minutes or '00'}"
    time = datetime.datetime.strptime(text, "%Y-%m-%dT%H:%M:%S.%f%z")
    return time.astimezone(datetime.timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def read_names(arguments):
    """Returns the lines for the names on the command line, in the order in which they are hashed."""
    names = [("from_uid", user) for user in sorted(arguments.users)]
    names += [("channel_id", arguments.channel_id), ("channel_prefix", arguments.channel_prefix)]
    if not all(name is None or matches(name, ".+") for _, name in [*names, ("", arguments.own_prefix)]):
        raise ValueError("a name is empty, or has a line end")
    return [f"{kind}={name}" for kind, name in names if name is not None]


def hash_of(salt: str, names: list[str]) -> str:
    return hashlib.sha256("".join(line + "\n" for line in [salt, *names]).encode()).hexdigest()


def check_names(names, arguments, job, own_job=None):
    require(job, "this is the certificate of a delete; only that of a job is tied to names", OtherNames)

    # Any other text could hide a condition of the job, such as its user.
    salt = read_file(arguments.certificate + ".salt").decode("utf-8-sig").strip(BLANKS)
    if not matches(salt, "[0-9a-f]{32}"):
        raise ValueError("the file of the salt must have only 32 hex digits")

    limits = {"channel_type": arguments.channel_type, "since": arguments.since, "before": arguments.before}
    if job.get("channel_prefix"):
        limits["channel_prefix"] = arguments.channel_prefix
    for name, given in limits.items():
        reason = f"--{name.replace('_', '-')} must be given as the certificate has it in job.{name}"
        require(job.get(name) == given, reason, OtherNames)

    reason = "the job was for other names, or the salt is that of another job"
    require(hash_of(salt, names) == job.get("names_hash"), reason, OtherNames)

    if arguments.own_prefix is not None:
        require(own_job, "the erasure did not include own channels", OtherNames)
        own_hash = hash_of(salt, [f"channel_prefix={arguments.own_prefix}"])
        require(own_hash == own_job.get("names_hash"), "the own channels had another prefix", OtherNames)


# Step 7: check the keys


def read_keys(text, cluster):
    """Returns (replicas, node, key, name) for each line of the cluster."""
    require("\0" not in text, "the file of keys has a zero byte: some of it may be in UTF-16", Unchecked)
    rows = set()
    require(text.strip(BLANKS + "\ufeff"), "the file of keys is empty", Unchecked)
    for number, line in enumerate(re.split(r"\r\n|\r|\n", text), 1):
        words = re.findall(r"[^ \t]+", line.removeprefix("\ufeff"))
        if words and re.match(re.escape(cluster) + "(?![0-9a-f])", words[0], re.IGNORECASE | re.ASCII):
            is_whole = len(words[0]) == len(cluster) and re.fullmatch(KEY_LINE, " ".join(words[1:]))
            require(is_whole, f"line {number} of the keys is damaged", Unchecked)
            rows.add((int(words[1]), int(words[2]), words[3], words[4]))
    require(re.search(rf"[ \t]{KEY}[ \t]", text), "the file of keys has no line of 'lethectl key list'", Unchecked)
    require(rows, f"no line of the keys begins with the cluster {cluster}. A restore makes a new cluster", Unchecked)
    return rows


def check_keys(document, slots, rows):
    """Returns the number of replicas."""
    saved = {(node, key) for _, node, key, _ in rows}
    signers = [(item["member"]["node"], item["public_key"]) for item in document["members"]]
    for node, key in [(document["issued_by"], document["public_key"]), *signers]:
        require((node, key) in saved, f"the key that signed for node {node} is not saved", Unchecked)

    replicas = max(row[0] for row in rows)
    for _, items in slots:
        count, seen = 0, set()
        for item in items:
            names = {name for _, _, key, name in rows if key == item["public_key"]}
            count += names.isdisjoint(seen)
            seen |= names
        reason = f"the cluster has had {replicas} replicas, and only {count} signed"
        advice = "If you got the certificate while it had fewer, use only the lines with that number of REPLICAS"
        require(count > replicas // 2, f"{reason}. {advice}", Unchecked)
    return replicas


def check_certificate(document):
    """Takes steps 2 to 5. Returns the result of check_slots."""
    subject = subject_of(document)
    is_job = SUBJECTS[document["format"]] == "job"
    check_form(document, subject, is_job)
    check_signatures(document)

    slots = check_slots(document, subject["slot_count"] if is_job else 1)
    if is_job:
        check_total(document, slots)
    else:
        require("total" not in document, "the certificate of a delete has no 'total'")
    return slots


# The proof of a case


def certificates_of(proof: dict[str, Any]) -> list[dict[str, Any]]:
    if proof.get("format") != CASE_FORMAT:
        return [proof]
    reason = "a case must have exactly 'format', 'user' and 'own_channels'"
    require(has_form(proof, format=str, user=dict, own_channels=dict), reason)
    return [proof[part] for part in CASE_PARTS]


def case_of(job: Optional[dict[str, Any]]) -> Optional[tuple[str, str]]:
    return (job["cluster"], job["case_id"]) if job and type(job.get("case_id")) is str and job["case_id"] else None


def check_case(jobs: list[Any]) -> None:
    """`jobs` has the job of each certificate, or None for that of a delete."""
    if len(jobs) == 1:
        require(not case_of(jobs[0]), "this is only one of the two certificates of a person's case", Unchecked)
        return
    require(case_of(jobs[0]) and case_of(jobs[0]) == case_of(jobs[1]), "its two certificates are not of the same case")
    has_users = [type(job.get("withheld")) is dict and job["withheld"].get("from_uid") is True for job in jobs]
    require(has_users == [True, False], "a certificate of the case is in the place of the other")


def check(arguments, names):
    data, keys = read_file(arguments.certificate), read_file(arguments.keys, max_mib=64)
    documents = certificates_of(read_document(data))
    all_slots = [check_certificate(document) for document in documents]
    jobs = [document["job"] if SUBJECTS[document["format"]] == "job" else None for document in documents]
    check_case(jobs)

    if names or arguments.channel_type is not None or arguments.since or arguments.before or arguments.own_prefix:
        check_names(names, arguments, *jobs)
    cluster = subject_of(documents[0])["cluster"]
    rows = read_keys(keys.decode(errors="replace"), cluster)
    replicas = max(check_keys(document, slots, rows) for document, slots in zip(documents, all_slots))
    print_unmatched(documents, arguments.users)
    print_valid(documents, names, f"at least {replicas // 2 + 1} of the {replicas} replicas of cluster {cluster}")


def unmatched_places(document: dict[str, Any]) -> Optional[list[int]]:
    places = document["job"].get("unmatched_users") if "total" in document else None
    return [place for place in places if type(place) is int and 1 <= place <= 1000] if type(places) is list else None


def print_unmatched(documents: list[dict[str, Any]], users: dict[str, Optional[int]]) -> None:
    places = unmatched_places(documents[0]) or []
    if all(document.get("total", {}).get("message_count") == 0 for document in documents):
        print("NOTHING MATCHED: the erasure found no message. Names must match exactly, also in case.")
    elif places and not users:
        print(f"NOTHING MATCHED: the erasure found no message for {len(places)} of its names. Give them to see which.")
    for place, user in enumerate(sorted(users), 1):
        if place in places:
            line = f"line {users[user]}: " if users[user] else ""
            print(f"NOTHING MATCHED: {line}found no message of {json.dumps(user)}. Names must match exactly.")


def print_valid(documents, names, signers):
    first = documents[0]
    print(f"VALID: {signers} have signed what follows.")
    if sum(name.startswith("from_uid=") for name in names) > 1 and unmatched_places(first) is None:
        print("It is not known whether each of the names has matched a message. A misspelt one erases nothing.")
    if first.get("job", {}).get("since") or first.get("job", {}).get("before"):
        print("The job has deleted only the messages of a limited time: see 'since' and 'before'.")
    if names:
        print(f"The names fit: {json.dumps(names)}. The other conditions of the erasure are in 'job'.")
    elif "total" in first:
        print("No names were given, so it is not known whom it is for.")
    if len(documents) > 1:
        print("It is one person's case. The first job has erased that user's messages, the second their own channels.")

    for document in documents:
        signed = without(["members", "consumers", "consumers_claim", "issued_by", "public_key", "signature"], document)
        print(json.dumps(signed, indent=2))
        if "consumers" in document:
            print(f"Only node {document['issued_by']} states this about consumers:", json.dumps(document["consumers"]))


class Once(argparse.Action):
    """A second value must not silently replace the first."""

    def __call__(self, parser, arguments, value, flag=None):
        if getattr(arguments, self.dest) is not None:
            parser.error(f"{flag} is given twice")
        setattr(arguments, self.dest, value)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("certificate", help="to check names, its salt must be in CERTIFICATE.salt")
    parser.add_argument("keys", help="the keys of the cluster, as 'lethectl key list' prints them")
    users = parser.add_mutually_exclusive_group()
    users.add_argument("--from-uid", action=Once, help="the user that the job has erased")
    users.add_argument("--from-uids", action=Once, metavar="FILE", help="its users, one in each line")
    parser.add_argument("--channel-id", action=Once, help="the channel that it has erased")
    parser.add_argument("--channel-prefix", action=Once, help="the prefix of the channels that it has erased")
    parser.add_argument("--own-prefix", action=Once, help="the prefix of the user's own channels, if you know it")
    parser.add_argument("--channel-type", action=Once, type=int, help="the type of channels that it was limited to")
    parser.add_argument("--since", action=Once, type=fixed_time, help="the start of the time that it was limited to")
    parser.add_argument("--before", action=Once, type=fixed_time, help="the end of that time")
    arguments = parser.parse_args()

    sys.stdout.reconfigure(errors="backslashreplace")
    try:
        one_user = {} if arguments.from_uid is None else {arguments.from_uid: None}
        arguments.users = one_user if arguments.from_uids is None else read_users(arguments.from_uids)
        check(arguments, read_names(arguments))
    except (Forged, OtherNames, Unchecked) as verdict:
        print(f"{verdict.heading}: {verdict}.")
        return verdict.code
    except (OSError, ValueError) as error:
        parser.error(str(error))
    return 0


if __name__ == "__main__":
    sys.exit(main())
