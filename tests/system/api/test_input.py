# SPDX-License-Identifier: Apache-2.0
"""Times as people type them, and files as people save them: the same result, or a refusal with the cause."""
import gzip
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys

from tests.lib import LETHECTL, LETHED, PATIENCE, ROOT, Daemon, check, equal

from .lib import Client, lethectl, path_of, seconds_ago, seqs
from .test_core_files import has_sanitizer

NEW_YEAR_MS, HOUR_MS = 1_767_225_600_000, 3_600_000  # 2026-01-01
DATE = r"20\d\d-\d\d-\d\dT[\d:.]+Z"


def call(*words, data=b"", stdin=None):
    """Returns the exit code, and both outputs as one text."""
    given = {"stdin": stdin} if stdin else {"input": data}
    done = subprocess.run(words, capture_output=True, timeout=PATIENCE, check=False, **given)
    return done.returncode, (done.stdout + done.stderr).decode()


def ctl(daemon, *words, **more):
    return call(LETHECTL, *words, "-q", "-s", daemon.address, **more)


def lethed(*words, **more):
    return call(LETHED, *words, **more)


def saved(daemon, name, data):
    path = pathlib.Path(daemon.directory, name)
    path.write_bytes(data)
    return str(path)


def as_saved(text):
    """The forms of a file that must all give the same result."""
    ends = [text.replace("\n", end) for end in ("\r\n", "\r", " \t\n", "\n\n")]
    return [one.encode() for one in (text, text.rstrip(), "\ufeff" + text, "\n" + text, *ends)]


def refuses(result, cause):
    check(result[0] != 0 and cause in result[1], cause, result)


def test_typed_times(daemon):
    client, channel = Client(daemon), (91, "year")
    for hours in -1, 0, 23, 24:
        client.send(channel, timestamp=NEW_YEAR_MS + hours * HOUR_MS)
    deletes, messages = path_of(channel) + "/deletes", path_of(channel) + "/messages"

    for time in "2026-01-01", "2026-01-01t00:00z", "2026-01-01 01:00:00 +0100":
        reply = client.post(deletes, {"since": time, "dry_run": True}, expect=200).json
        equal((reply["deleted_count"], reply["since_timestamp"]), (3, NEW_YEAR_MS))
    equal(seqs(client.get(messages + "?since=2026-01-01&until=2026-01-01", expect=200).json), [2, 3])

    for time, cause in ("202601010000", "can be a date"), ("2026-01-01T00:00", "no time zone"):
        replies = [client.post(path, {"since": time}, expect=400) for path in (deletes, "/v1/messages:delete")]
        replies += [client.get(f"{path}?until={time}", expect=400) for path in (messages, "/v1/deletes")]
        check(all(cause in reply.json["detail"] for reply in replies), replies)
    equal(seqs(client.page(channel)), [1, 2, 3, 4])

    line = {"channel_type": 91, "channel_id": "old", "payload": "x", "timestamp": 202601010000}
    refuses(ctl(daemon, "import", data=json.dumps(line).encode()), "looks like a date")
    equal(ctl(daemon, "import", data=json.dumps({**line, "message_seq": 1}).encode())[0], 0)  # from an export


def test_cutoffs_are_shown(daemon):
    Client(daemon).send((92, "room"), from_uid="shown", timestamp=seconds_ago(3600))
    selected, expiring = rf"before {DATE} \(6 minutes ago\)", rf"after 6 minutes.* {DATE}"
    commands = {
        "delete 92/room --before -6m": selected,
        "messages delete --from-uid shown --before -6m": selected,
        f"erase shown --file {daemon.directory}/shown --since 2026-01-01": "since 2026-01-01T00:00:00.000Z",
        "retention set shown --channel-type 92 --max-age 6m": expiring,
        "retention set shown --channel-type 92 --max-idle 6m": expiring,
        "retention limit 92/room --max-age 6m": expiring,
    }
    for command, pattern in commands.items():
        for flags in ["--dry-run"], []:  # without a terminal, the question is shown and not answered
            said = ctl(daemon, *command.split(), *flags)[1]
            check(re.search(pattern, said), command, said)
    equal(seqs(Client(daemon).page((92, "room"))), [1])


def test_saved_imports(daemon):
    lines = [{"channel_type": 93, "channel_id": "saved", "payload": {"n": n}} for n in range(2)]
    text = "".join(json.dumps(line) + "\n" for line in lines)
    for data in *as_saved(text), text.replace("\n{", "\n\ufeff{").encode(), text.replace("}}", "}\r}").encode():
        code, said = ctl(daemon, "import", "--dry-run", data=data)
        check(code == 0 and "would store 2 messages" in said, data, said)
    refuses(ctl(daemon, "import", "--dry-run", data=(text + "\n{}").replace("\n", "\r").encode()), "line 4:")

    indented = json.dumps({**lines[0], "payload": [{"payload": "inner"}]}, indent=1)
    for data, cause in [
        (indented.encode(), "on one line"),
        (json.dumps(lines).encode(), "JSON array"),
        (json.dumps(lines, indent=1).encode(), "JSON array"),
        (text.encode("utf-16"), "UTF-16"),
        (gzip.compress(text.encode(), mtime=0), "unpack it"),
        (b"PK\3\4\n\0", "unpack it"),
    ]:
        result = ctl(daemon, "import", "--channel", "93/saved", data=data)
        refuses(result, cause)
        check("stored 0 messages" in result[1] and "1 failed" in result[1], result)
    refuses(ctl(daemon, "import", data=text.replace(" ", "\u00a0").encode()), "no-break space")

    for line in {**lines[0], "x\nline 9: fake": 1}, {"hold": {"name": "a", "x\nline 9: fake": 1}}:
        code, said = ctl(daemon, "import", data=json.dumps(line).encode())
        check(code != 0 and "\nline 9" not in said, said)


def test_a_line_without_end(daemon):
    with subprocess.Popen(["sh", "-c", r"exec tr '\0' x </dev/zero"], stdout=subprocess.PIPE) as endless:
        result = ctl(daemon, "import", stdin=endless.stdout)
        endless.kill()
    refuses(result, "longer than 8 MiB")


def test_many_values_take_little_memory(daemon):
    def capped(data, *words):
        limit = ["sh", "-c", 'ulimit -d 262144; exec "$@"', "sh"] if not has_sanitizer() else []
        return call(*limit, LETHECTL, *words, "-s", daemon.address, data=data)

    values = b"[" + b"[]," * 2_700_000 + b"1]"
    refuses(capped(b'{"rule":' + values + b"}", "import"), "JSON values")
    refuses(capped(values, "send", "93/large", "-", "--encoding", "json"), "413")


def test_saved_tls_files(daemon):
    tls = [word for part in ("authority", "certificate", "key") for word in (f"--cluster-tls-{part}", "{}")]
    members = ["--node-name", "a", "--cluster-members", "a@127.0.0.1:1,b@127.0.0.1:2,c@127.0.0.1:3"]
    http = ["--http-tls-certificate", "{}", "--http-tls-key", "{}"]
    pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    joined, returns = pem.encode() + pem.encode("utf-16"), pem.replace("\n", "\r").encode()
    for flags, data, cause in [
        (http, joined, "UTF-16"),
        (members + tls, joined, "UTF-16"),
        (members + tls, returns, "CR"),
        (members + tls, f"{pem}  {pem}".encode(), "indented"),
    ]:
        path = saved(daemon, "saved.pem", data)
        refuses(lethed("--check-config", *(path if flag == "{}" else flag for flag in flags)), cause)


def test_saved_configurations(daemon):
    def printed(data):
        return lethed("--config", saved(daemon, "saved.yaml", data), "--print-config")

    text = "node:\n  zone: north # a\u00a0note\nauth:\n  allow_insecure: true\nlog:\n  level: debug\n"
    clean = printed(text.encode())
    equal(clean[0], 0, clean)
    for data in *as_saved(text), text.encode("utf-16"), text.replace("true", "TRUE").replace("debug", "Debug").encode():
        equal(printed(data), clean)

    for old, new, cause in [
        ("zone: ", "zone:\u00a0", "no-break space"),
        ("north", "north\u00a0", "no-break space"),
        ("debug\n", "debug\n  format:\u00a0json\n", "no-break space"),
        ("north", "\u201cnorth\u201d", "curly quote"),
        ("  level", "\tlevel", "line 6 has a tab"),
    ]:
        refuses(printed(text.replace(old, new).encode()), cause)
    refuses(printed(text.encode("latin-1")), "saved.yaml:2:")

    value = saved(daemon, "zone", "\ufeffnorth \r\n".encode())
    check('"north"' in call("env", "LETHE_NODE_ZONE_FILE=" + value, LETHED, "--print-config")[1])


def test_saved_tokens(daemon):
    secrets = [letter * 20 for letter in "ab"]
    hashes = [hashlib.sha256(secret.encode()).hexdigest() for secret in secrets]
    text = "".join(f"app read sha256:{one} # a note\n" for one in hashes)

    for data in *as_saved(text), text.replace("read sha", "READ SHA").encode():
        path = saved(daemon, "saved.tokens", data)
        equal(lethed("token", "--name", "app", "--revoke-old", "--file", path)[0], 0, data)
        equal([one in pathlib.Path(path).read_text(encoding="utf-8") for one in hashes], [False, True])
    for data, cause in (text.encode("utf-16"), "UTF-16"), (text.replace(" ", "\u00a0").encode(), "no-break space"):
        refuses(lethed("token", "--name", "app", "--revoke-old", "--file", saved(daemon, "bad.tokens", data)), cause)

    read = ["token", "--name", "app", "--roles", "read", "--stdin"]
    for data in as_saved(secrets[0] + "\n"):
        equal(lethed(*read, data=data), (0, f"app read sha256:{hashes[0]}\n"))
    refuses(lethed(*read, data=b"a" * 20 + b"\0rest"), "zero byte")


def test_saved_keys(daemon):
    Client(daemon).send((94, "room"), from_uid="keyed")
    keys, proof = lethectl(daemon, "lethectl key list")[1], os.path.join(daemon.directory, "keyed.json")
    erase = ["erase", "keyed", "--since", "2026-01-01", "--file", proof, "--yes", "--keys"]
    refuses(ctl(daemon, *erase, saved(daemon, "saved.keys", b"")), "is empty")
    equal(seqs(Client(daemon).page((94, "room"))), [1])
    equal(ctl(daemon, *erase, saved(daemon, "saved.keys", keys.encode()))[0], 0)

    def verdicts(data):
        path, names = saved(daemon, "saved.keys", data), ["--from-uid", "keyed", "--since", "2026-01-01"]
        example = os.path.join(ROOT, "docs", "examples", "verify_certificate.py")
        own = ctl(daemon, "certificate", "verify", proof, "--keys", path, *names)
        return own, call(sys.executable, example, proof, path, *names)

    cluster, _, rest = keys.splitlines()[1].split(maxsplit=2)
    for data in keys.replace("\n", "\r"), keys.replace(cluster, cluster.upper()):
        equal([code for code, _ in verdicts(data.encode())], [0, 0])
    # Skipping the last line would lower the number of nodes that must sign.
    for data, cause in [("\n", "is empty"), ("{}", "lethectl key list"), (f"{keys}{cluster}\u00a05 {rest}", "damaged")]:
        for result in verdicts(data.encode()):
            refuses(result, cause)


def test_saved_manifests():
    with Daemon("--cluster-slot-count", "2") as daemon:  # the shared one must have had no backup
        full, manifest = (os.path.join(daemon.directory, name) for name in ("saved.full", "saved.manifest"))
        equal(ctl(daemon, "backup", "--file", full, "--manifest", manifest)[0], 0)
        text, backup = pathlib.Path(manifest).read_text(encoding="utf-8"), [
            "backup",
            "--file",
            full + ".diff",
            "--base",
        ]
        equal(ctl(daemon, *backup, saved(daemon, "saved.manifest", ("\ufeff\r\n" + text).encode()))[0], 0)
        refuses(ctl(daemon, *backup, saved(daemon, "saved.manifest", text.encode("utf-16"))), "UTF-16")
