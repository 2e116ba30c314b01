# SPDX-License-Identifier: Apache-2.0
"""Creates and compares the data of scripts/demo.

    demo_data.py make INPUT               write the changelogs of installed packages as lines of JSON
    demo_data.py delete INPUT PLAN URL    delete ranges and old messages in many channels, and write them to PLAN
    demo_data.py compare INPUT PLAN FILE  compare an export with the input without the deletes ("-": none)
    demo_data.py holes PLAN URL           check that deleted messages return 410, and that pages list them
    demo_data.py pick EXPORT              print channel, seq and a line of a message that its neighbours lack
    demo_data.py digests DUMP...          check that replicas with the same applied index have the same digest
    demo_data.py wait URL SECONDS         wait until the server is ready
    demo_data.py ports COUNT              print the first of COUNT consecutive free ports on loopback

There is one channel per package, and one message per changelog entry, oldest first, with its date. Systems
without changelogs, such as most containers, use the file lists of the packages, with the times of the files. Exits
with 1 after an error.
"""
import email.utils
import glob
import gzip
import json
import os
import re
import sys
import time
import urllib.parse
import zlib

from tests.cluster.lib import NO_REPLY, Connection, Failure, ask, free_port, seconds_until, wait_until

PATTERN = "/usr/share/doc/*/changelog.Debian.gz"
LISTS = "/var/lib/dpkg/info/*.list"
HEAD = re.compile(r"^(\S+) \(([^)\s]+)\)")
SIGNED = re.compile(r"^ -- (.*?)  (.*)$")
CHANNEL_TYPE = 2
RETRY_S = 60
TEXT_MAX = 60000
UID_MAX = 128


def fail(text):
    sys.exit("demo: " + text)


def entries_of(path):
    """Entries of a changelog, newest first, as (author, date, version, text)."""
    with gzip.open(path, "rb") as file:
        text = file.read().decode("utf-8", "replace")
    version, lines = None, []
    for line in text.splitlines():
        head = HEAD.match(line)
        signed = SIGNED.match(line)
        if head:
            version, lines = head.group(2), []
        elif signed and version is not None:
            body = "\n".join(lines).strip("\n")[:TEXT_MAX]
            yield signed.group(1), signed.group(2).strip(), version, body
            version = None
        elif version is not None:
            lines.append(line)


def author_uid(author):
    """The author as a valid uid: limited length, without control characters."""
    clean = "".join(c for c in author if c.isprintable()).strip() or "unknown"
    while len(clean.encode()) > UID_MAX:
        clean = clean[:-1]
    return clean


def past_ms(seconds):
    """A valid timestamp, or None."""
    return int(seconds * 1000) if 10**8 <= seconds < time.time() - 60 else None


def date_ms(date):
    parts = email.utils.parsedate_tz(date)
    try:
        return parts and past_ms(email.utils.mktime_tz(parts))
    except (ValueError, OverflowError):
        return None


def changelog_of(path):
    """(package, its entries as (author, timestamp or None, payload))"""
    entries = [(author_uid(author), date_ms(date), {"version": version, "text": text})
               for author, date, version, text in entries_of(path)]
    return os.path.basename(os.path.dirname(path)), entries[::-1]


def file_ms(name):
    try:
        return past_ms(os.lstat(name).st_mtime)
    except (OSError, ValueError):
        return None


def files_of(path):
    """The same for the file list of a package, with an entry per file and dpkg as the author."""
    with open(path, encoding="utf-8", errors="replace") as file:
        entries = [("dpkg", file_ms(name), {"text": name[:TEXT_MAX]}) for name in file.read().splitlines()]
    return os.path.basename(path)[:-len(".list")], entries


def write(target, pattern, entries_in):
    """Writes all messages that have a time. Returns (channels, messages, bytes of payload, unreadable files)."""
    messages = channels = skipped = payload_bytes = 0
    with open(target, "w", encoding="utf-8") as out:
        for path in sorted(glob.glob(pattern)):
            try:
                package, entries = entries_in(path)
            except (OSError, EOFError, zlib.error):
                skipped += 1
                continue
            entries = sorted((entry for entry in entries if entry[1]), key=lambda entry: entry[1])
            channels += bool(entries)
            messages += len(entries)
            for uid, timestamp, payload in entries:
                payload_bytes += len(json.dumps(payload, ensure_ascii=False).encode())
                line = {"channel_type": CHANNEL_TYPE, "channel_id": package, "from_uid": uid,
                        "timestamp": timestamp, "payload": payload}
                out.write(json.dumps(line, ensure_ascii=False) + "\n")
    return channels, messages, payload_bytes, skipped


def make(target):
    what, found = "changelog entries", write(target, PATTERN, changelog_of)
    if found[1] == 0:  # most container images have no changelogs
        what, found = "entries of file lists (this system has no changelogs)", \
            write(target, LISTS, files_of)
    channels, messages, payload_bytes, skipped = found
    if messages == 0:
        fail("no data in " + PATTERN + " and " + LISTS + ": this is not a Debian system")
    print("  %d packages, %d %s, %.1f MiB of payload%s"
          % (channels, messages, what, payload_bytes / 1048576,
             ", %d files skipped" % skipped if skipped else ""))


def load(path):
    """channel -> list of (from_uid, timestamp, payload), index 0 is seq 1."""
    channels = {}
    with open(path, encoding="utf-8") as file:
        for line in file:
            item = json.loads(line)
            channels.setdefault(item["channel_id"], []).append(content_of(item))
    return channels


def content_of(item):
    return item["from_uid"], item["timestamp"], item["payload"]


def messages_in(export):
    """The other lines of an export are holes."""
    return (item for item in map(json.loads, export) if "payload" in item)


def load_plan(path):
    """channel -> set of deleted seqs"""
    if path == "-":
        return {}
    with open(path, encoding="utf-8") as file:
        plan = json.load(file)
    return {channel: {seq for start, end in ranges for seq in range(start, end + 1)}
            for channel, ranges in plan.items()}


class Server:
    """A kept connection to a server."""

    def __init__(self, url):
        self.connection = Connection(urllib.parse.urlsplit(url).port, 30)
        self.was_in_doubt = False  # the last request may have been executed twice

    def call(self, method, path, body=None):
        """Repeats a request after 503 or 504, for example during an election."""
        self.was_in_doubt = False

        def answer():
            reply = self.connection.ask(method, path, body)
            self.was_in_doubt |= reply.status == 504
            return reply.status not in (503, 504) and reply
        reply = wait_until(answer, RETRY_S, f"{method} {path} is executed", pause=0.1)
        return reply.status, reply.json if reply.body else None


def channel_path(channel):
    return "/v1/channels/%d/%s" % (CHANNEL_TYPE, urllib.parse.quote(channel, safe=""))


def ranges_for(channel, count):
    """The ranges to delete, chosen by the name of the channel, so that all kinds occur."""
    kind = zlib.crc32(channel.encode()) % 6
    if kind == 0:
        return [[1, count]]                                   # all of it
    if kind == 1 and count >= 3:
        return [[count // 3 + 1, 2 * count // 3]]             # the middle
    if kind == 2 and count >= 2:
        return [[count // 2 + 1, count]]                      # the newest half
    if kind == 3 and count >= 6:
        return [[2, 3], [3, count // 2], [count // 2 + 1, count // 2 + 1]]  # overlapping, touching
    if kind == 4:
        return [[1, 1]]                                       # one message
    return []


def delete_old(server, channels, plan):
    """One job deletes the oldest tenth of all messages, or the oldest ones if more have the same time."""
    times = sorted(timestamp for messages in channels.values() for _, timestamp, _ in messages)
    before, wanted = times[len(times) // 10] + 1, 0
    for channel, messages in channels.items():
        old = sum(timestamp < before for _, timestamp, _ in messages)
        wanted += len(set(range(1, old + 1)).difference(*(range(a, b + 1) for a, b in plan.get(channel, []))))
        if old:
            plan.setdefault(channel, []).append([1, old])
    selector = {"channel_type": CHANNEL_TYPE, "before": before}

    def count():
        return server.call("POST", "/v1/messages:count", json.dumps(selector))[1]["messages"]
    if count() != wanted:
        fail("%d messages are older than %d, not %d" % (count(), before, wanted))
    status, reply = server.call("POST", "/v1/messages:delete", json.dumps(selector | {"reason": "demo"}))
    if status != 202:
        fail("the delete by age answers %d %r" % (status, reply))
    wait_until(lambda: count() == 0, RETRY_S, "the old messages are deleted", pause=0.2)
    first, last = (time.strftime("%Y-%m-%d", time.gmtime(ms / 1000)) for ms in (times[0], before))
    print("  a delete by age deleted %d messages from %s to %s" % (wanted, first, last))


def delete(source, target, url):
    server, plan, channels = Server(url), {}, load(source)
    deleted = requests = 0
    started = time.monotonic()
    for channel, messages in sorted(channels.items()):
        gone = set()
        for start, end in ranges_for(channel, len(messages)):
            status, reply = server.call("POST", channel_path(channel) + "/deletes", json.dumps(
                {"start_seq": start, "end_seq": end, "reason": "demo", "operator": "demo"}))
            fresh = {seq for seq in range(start, end + 1)} - gone
            if status != 200 or reply["deleted_count"] not in (len(fresh), 0 if server.was_in_doubt else None):
                fail("delete of %s %d-%d answers %d %r, not %d deleted"
                     % (channel, start, end, status, reply, len(fresh)))
            gone |= fresh
            plan.setdefault(channel, []).append([start, end])
            requests += 1
        deleted += len(gone)
    seconds = time.monotonic() - started
    print("  %d deletes in %d channels deleted %d messages in %.2f s (%.2f ms each)"
          % (requests, len(plan), deleted, seconds, seconds * 1000 / max(requests, 1)))
    delete_old(server, channels, plan)
    with open(target, "w", encoding="utf-8") as out:
        json.dump(plan, out)


def compare(source, plan_path, exported):
    wanted, plan = load(source), load_plan(plan_path)
    count = 0
    seen = {channel: 0 for channel in wanted}
    with open(exported, encoding="utf-8") as file:
        for item in messages_in(file):
            channel, seq = item["channel_id"], item["message_seq"]
            if channel not in wanted or not 1 <= seq <= len(wanted[channel]):
                fail("read %s seq %d, which was never stored" % (channel, seq))
            if seq <= seen[channel]:
                fail("read %s seq %d after %d" % (channel, seq, seen[channel]))
            gone = plan.get(channel, set())
            if seq in gone:
                fail("read %s seq %d, which was DELETED" % (channel, seq))
            for missed in range(seen[channel] + 1, seq):
                if missed not in gone:
                    fail("%s seq %d is missing" % (channel, missed))
            if content_of(item) != wanted[channel][seq - 1]:
                fail("%s seq %d is not what was stored" % (channel, seq))
            seen[channel] = seq
            count += 1
    for channel, messages in wanted.items():
        for missed in range(seen[channel] + 1, len(messages) + 1):
            if missed not in plan.get(channel, set()):
                fail("%s seq %d is missing" % (channel, missed))
    total = sum(len(messages) for messages in wanted.values())
    print("  compared: %d messages match the input%s"
          % (count, " minus the %d deleted" % (total - count) if plan else ""))


def holes(plan_path, url):
    server, asked = Server(url), 0
    for channel, gone in sorted(load_plan(plan_path).items()):
        ordered = sorted(gone)
        for seq in {ordered[0], ordered[len(ordered) // 2], ordered[-1]}:
            status, reply = server.call("GET", channel_path(channel) + "/messages/%d" % seq)
            if status != 410:
                fail("%s seq %d was deleted, but answers %d" % (channel, seq, status))
            asked += 1
        path = channel_path(channel) + "/messages?start_seq=%d&end_seq=%d&limit=10000" % (
            ordered[0], ordered[-1])
        status, page = server.call("GET", path)
        named = {seq for item in page["deleted"]
                 for seq in range(item["start_seq"], item["end_seq"] + 1)}
        if status != 200 or not page.get("more") and not gone <= named:
            fail("a page of %s does not name its deleted seqs" % channel)
    print("  %d reads of deleted messages returned 410, and all pages list the deleted ranges" % asked)


def pick(export):
    with open(export, encoding="utf-8") as file:
        messages = [one | one["payload"] for one in messages_in(file)]
    letters = {}  # the demo indexes the channels that begin like the one that is picked
    for one in messages:
        letters.setdefault(one["channel_id"][0], []).append(one)
    for group in sorted(letters.values(), key=len):
        pick_in(group)
    fail("no message has a line of its own")


def pick_in(messages):
    everything = "\n".join(one["text"] for one in messages)
    for one in messages[:200]:
        for line in re.findall(r"(?m)^[ */]*(\w[ -~]{30,80}\w)\.?$", one["text"], re.ASCII):
            if len(one["text"]) < 2000 and everything.count(line) == 1:  # in one page of the index's file
                print(f"{one['channel_type']}/{one['channel_id']}\n{one['message_seq']}\n{line}")
                sys.exit()


def digests(*dumps):
    slots, equal = {}, 0
    for path in dumps:
        with open(path, encoding="utf-8") as file:
            for item in map(json.loads, file):
                if "slot" in item:
                    slots.setdefault(item["slot"], []).append(
                        (item["applied_index"], item["digest"]))
    for slot, states in slots.items():
        for index, digest in states:
            others = {d for i, d in states if i == index}
            if len(others) > 1:
                fail("slot %d has %d different digests at index %d" % (slot, len(others), index))
        equal += len(states) == len(dumps) and len(set(states)) == 1
    print("  %d of %d slots have the same log index and digest on all %d nodes"
          % (equal, len(slots), len(dumps)))


def wait(url, seconds):
    spent = seconds_until(lambda: ask(urllib.parse.urlsplit(url).port, "GET", "/readyz", expect=200, timeout=2),
                          float(seconds), f"{url} is ready", ignore=(Failure, *NO_REPLY))
    print("  ready after %.2f s" % spent)


def ports(count):
    """Their reservation ends with this process, so they are below those that tests take."""
    print(free_port(int(count), 12000, 17900))


def main():
    commands = {"make": (make, 1), "delete": (delete, 3), "compare": (compare, 3),
                "holes": (holes, 2), "wait": (wait, 2), "ports": (ports, 1),
                "digests": (digests, None), "pick": (pick, 1)}
    name, args = (sys.argv[1] if len(sys.argv) > 1 else ""), sys.argv[2:]
    if name not in commands or commands[name][1] not in (None, len(args)):
        sys.exit(__doc__)
    try:
        commands[name][0](*args)
    except Failure as fault:
        fail(str(fault))


if __name__ == "__main__":
    main()
