# SPDX-License-Identifier: Apache-2.0
"""Makes the test vectors for programs that check certificates: true ones from life.py, the same in other spellings, and
forgeries with stolen keys. docs/guides/check-a-certificate.md describes the folder. To store new ones:

    python3 -m tests.system.certificates.vectors tests/system/certificates/stored
"""
import base64
import copy
import json
import pathlib
import re
import subprocess
import sys
import tempfile

from .life import Life

ADDED_BY_ISSUER = ("total", "members", "consumers", "issued_by", "public_key", "signature")
EARLY = "2020-01-01T00:00:00.000Z"
FIELDS = ("slot", "voters", "purged_from", "deletes", "messages", "last_index", "end_index", "began", "ended", "purged")


def openssl(*words):
    return base64.b64encode(subprocess.run(["openssl", *words], capture_output=True, check=True).stdout).decode()


def without(names, value):
    return {name: field for name, field in value.items() if name not in names}


class Forgery:
    """A copy of a true certificate, which someone changes and signs again. Each method returns the forgery."""

    def __init__(self, document, keys):
        self.document, self.keys = copy.deepcopy(document), keys

    def member(self, node):
        return next(item["member"] for item in self.document["members"] if item["member"]["node"] == node)

    def set(self, path, value):
        """path: names with dots between them. A number first means the `member` of that node."""
        *outer, last = path.split(".")
        target = self.member(int(outer.pop(0))) if outer and outer[0].isdigit() else self.document
        for name in outer:
            target = target[int(name) if name.isdigit() else name]
        target[last] = value
        return self

    def remove(self, name):
        del self.document[name]
        return self

    def keep(self, *nodes):
        """Leaves one member for each of the nodes, all with the statement of node 1."""
        self.document["members"] = [{"member": self.member(1) | {"node": node}} for node in nodes]
        return self

    def change_slots(self, node, change):
        """change: gets and returns the list of the member's slots, each a dict of FIELDS."""
        slots = [dict(zip(FIELDS, text.split(":"))) for text in self.member(node)["slots"].split()]
        self.member(node)["slots"] = " ".join(":".join(map(str, slot.values())) for slot in change(slots))
        return self

    def set_slots(self, node, **fields):
        return self.change_slots(node, lambda slots: [slot | fields for slot in slots])

    def sign(self, part, value, key):
        """Sets the signature of a part, for the canonical form of the value."""
        with tempfile.NamedTemporaryFile() as file:
            file.write(json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False).encode())
            file.flush()
            part["signature"] = openssl("pkeyutl", "-sign", "-rawin", "-inkey", self.keys[key], "-in", file.name)

    def public_key(self, key):
        return openssl("pkey", "-pubout", "-outform", "DER", "-in", self.keys[key])

    def signed_by(self, *nodes, key=None):
        """Signs the statements of these members again, and the document as the first. key: not the node's own."""
        for item in self.document["members"]:
            node = item["member"]["node"]
            if node in nodes:
                item["public_key"] = self.public_key(key or node)
                self.sign(
                    item, {"member": item["member"], "shared": without(ADDED_BY_ISSUER, self.document)}, key or node
                )
        self.document |= {"issued_by": nodes[0], "public_key": self.public_key(key or nodes[0])}
        self.sign(self.document, without(["signature"], self.document), key or nodes[0])
        return self

    def text(self):
        return json.dumps(self.document, indent=1) + "\n"


class Vectors:
    def __init__(self, folder, keys):
        self.folder, self.keys, self.lines = pathlib.Path(folder), keys, []

    def read(self, name):
        return (self.folder / name).read_text(encoding="utf-8")

    def write(self, name, content):
        content = content.text() if isinstance(content, Forgery) else content
        (self.folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return name

    def section(self, comment):
        self.lines += ["", f"# {comment}"]

    def expect(self, verdict, certificate, keys="keys.txt", names=""):
        self.lines.append(f"{verdict:18}{certificate} {keys} {names}".rstrip())

    def add(self, verdict, name, content):
        self.expect(verdict, self.write(f"{name}.json", content))

    def copy_of(self, name):
        """Returns a true certificate in which all three nodes state all slots, and one consumer is pending.

        The original may lack what a slow node did not know yet. The owners of the keys add that."""
        forgery = Forgery(json.loads(self.read(f"{name}.json")), self.keys)
        members = [item["member"] for item in forgery.document["members"]]
        model = members[0]
        if "slots" in model:
            slots = {text.split(":")[0]: text for member in members for text in member["slots"].split()}
            model["slots"] = " ".join(slots[slot] for slot in sorted(slots, key=int))

        forgery.set("members", [{"member": model | {"node": node}} for node in (1, 2, 3)])
        return forgery.set("consumers", {"confirmed_count": 0, "pending_count": 1}).signed_by(1, 2, 3)


def add_true_ones(vectors):
    vectors.section("True certificates")
    for name in ("job", "two-users", "channel", "prefix", "delete", "edit"):
        vectors.expect("valid", f"{name}.json")
    vectors.expect("nothing-matched", "nothing.json", names="--from-uid Carl")
    vectors.add("valid", "two-of-three", vectors.copy_of("job").keep(1, 2).signed_by(1, 2))
    vectors.add("valid", "unknown-consumers", vectors.copy_of("job").set("consumers", None).signed_by(1))
    odd = vectors.copy_of("delete").set("delete.reason", "\x01\b\t\n\f\r\x1f\x7f\x80")
    vectors.add("valid", "control-characters", odd.set("delete.already_deleted_count", str(2**62)).signed_by(1, 2, 3))

    vectors.section("Names")
    for verdict, name, names in (
        ("valid", "job", "--from-uid ann"),
        ("valid", "two-users", "--from-uids two-users.txt"),
        ("valid", "channel", "--channel-type 2 --channel-id private-dora"),
        ("other-names", "job", "--from-uid Ann"),
        ("other-names", "job", "--from-uid ann --channel-prefix room-"),
        ("other-names", "two-users", "--from-uid bob"),
        ("other-names", "delete", "--from-uid carl"),
    ):
        vectors.expect(verdict, f"{name}.json", names=names)


def limits_of_prefix(vectors):
    job = json.loads(vectors.read("prefix.json"))["job"]
    return ["--channel-type 2", "--channel-prefix team-", f"--since {job['since']}", f"--before {job['before']}"]


def add_limits(vectors):
    vectors.section("Limits. Each one that an erasure had must be given, and no other")
    limits = limits_of_prefix(vectors)
    vectors.expect("valid", "prefix.json", names=" ".join(["--from-uid eve", *limits]))
    vectors.expect("other-names", "prefix.json", names="--from-uid eve")
    for limit in limits:
        others = [other for other in limits if other != limit]
        vectors.expect("other-names", "prefix.json", names=" ".join(["--from-uid eve", *others]))
        vectors.expect("other-names", "job.json", names=f"--from-uid ann {limit}")
    vectors.expect("other-names", "channel.json", names="--channel-type 3 --channel-id private-dora")
    vectors.expect("no-verdict", "prefix.json", names="--from-uid eve --before=-1h")


def add_lists_of_users(vectors):
    vectors.section("Files of users")
    users = vectors.read("two-users.txt")
    for verdict, name, content in (
        ("valid", "from-windows", "\ufeff" + users.replace("\n", "\r\n")),
        ("valid", "repeated", users + users.rstrip()),
        ("no-verdict", "in-latin-1", users.encode("latin-1")),
        ("no-verdict", "in-utf-16", users.encode("utf-16-le")),
        ("valid", "with-a-space", users.replace("\n", " \n")),
        ("valid", "with-an-empty-line", users + "\n"),
        ("no-verdict", "empty", ""),
    ):
        vectors.expect(verdict, "two-users.json", names="--from-uids " + vectors.write(f"users-{name}.txt", content))


def add_salts(vectors):
    vectors.section("Salts. A further line could hide the user of an erasure")
    salt = vectors.read("prefix.json.salt")
    for verdict, name, content, names in (
        ("valid", "salt-from-windows", "\ufeff" + salt.replace("\n", "\r\n\r\n"), "--from-uid eve"),
        ("other-names", "salt-of-another-job", vectors.read("job.json.salt"), "--from-uid eve"),
        ("no-verdict", "salt-with-a-user", salt + "from_uid=eve\n", ""),
    ):
        vectors.write(f"{name}.json.salt", content)
        names = " ".join([*names.split(), *limits_of_prefix(vectors)])
        vectors.expect(verdict, vectors.write(f"{name}.json", vectors.read("prefix.json")), names=names)
    vectors.expect("no-verdict", "job.json", names="--from-uid eve --from-uid ann")


def add_spellings(vectors):
    vectors.section("The same value, written in another way")
    text = vectors.read("job.json")
    vectors.add("valid", "sorted-and-escaped", json.dumps(json.loads(text), sort_keys=True).replace("/", "\\/"))
    vectors.add("valid", "from-windows", "\ufeff" + text.replace("\n", "\r\n"))
    vectors.add("valid", "numbers-as-doubles", re.sub(r'(": \d+)(,?\n)', r"\1.0e0\2", text))


def add_other_files(vectors):
    vectors.section("Files that a program cannot judge")
    vectors.add("cannot-be-checked", "in-utf-16", vectors.read("job.json").encode("utf-16"))
    vectors.add("cannot-be-checked", "in-utf-16-without-a-mark", vectors.read("job.json").encode("utf-16-le"))
    vectors.add("cannot-be-checked", "in-latin-1", vectors.read("job.json").encode("latin-1", errors="replace"))
    vectors.add("cannot-be-checked", "empty", "")
    vectors.expect("cannot-be-checked", "keys.txt", "job.json")
    for verdict, lists in (("cannot-be-checked", 15), ("forged", 16)):
        later = f'{{"format": "lethe-certificate-99", "deep": {"[" * lists}1{"]" * lists}}}'
        vectors.add(verdict, f"later-format-with-{lists}-lists", later)


def add_changes_of_the_cluster(vectors):
    vectors.section("Growth, a replacement and a restore never make a true certificate read as forged")
    for verdict, name, keys in (
        ("valid", "before-growth", "keys-before-growth"),
        ("cannot-be-checked", "before-growth", "keys"),
        ("valid", "job", "keys-after-growth"),
        ("valid", "after-replacement", "keys"),
        ("cannot-be-checked", "after-replacement", "keys-after-growth"),
        ("valid", "after-restore", "keys"),
        ("cannot-be-checked", "after-restore", "keys-after-replacement"),
        ("cannot-be-checked", "job", "keys-after-restore"),
    ):
        vectors.expect(verdict, f"{name}.json", f"{keys}.txt")

    vectors.section("Files of keys")
    keys = vectors.read("keys-after-growth.txt")
    cluster, _, *words = keys.splitlines()[1].split()
    pasted = "\ufeff" + re.sub(" +", "\t", keys.split("\n", 1)[1]).replace("\n", "\r\n")
    for verdict, name, content in (
        ("valid", "from-windows", pasted),
        ("valid", "five-replicas", keys + f"{cluster} 5 {' '.join(words)}\n"),
        ("cannot-be-checked", "six-replicas", keys + f"{cluster} 6 {' '.join(words)}\n"),
        ("cannot-be-checked", "damaged", keys + f"{cluster} 7 {words[0]}\n"),
        ("cannot-be-checked", "empty", ""),
    ):
        vectors.expect(verdict, "three-of-three.json", vectors.write(f"keys-{name}.txt", content))
    vectors.write("three-of-three.json", vectors.copy_of("job"))


def add_changes_without_a_key(vectors):
    vectors.section("Changed by someone without a key")
    text = vectors.read("job.json")
    for name, content in (
        ("changed-reason", text.replace("schung", "schunk")),
        ("changed-consumers", vectors.copy_of("job").set("consumers.pending_count", 0)),
        ("name-twice", text.replace("{", '{"total": {"message_count": 5000},', 1)),
        ("fraction", text.replace('"message_count": 12', '"message_count": 12.5')),
        ("half-a-character", text.replace("schung", "\\ud83d")),
        ("cut-off", text[: len(text) // 2]),
        ("error-reply", '{"code": "conflict", "status": 409}'),
        ("no-signature", vectors.copy_of("job").remove("signature")),
    ):
        vectors.add("forged", name, content)

    vectors.add(
        "cannot-be-checked", "own-keys", vectors.copy_of("job").set("job.reason", "").signed_by(1, 2, 3, key="own")
    )


def add_forgeries_with_one_key(vectors):
    def job():
        return vectors.copy_of("job")

    def delete():
        return vectors.copy_of("delete")

    vectors.section("Changed and signed again with the key of node 1")
    for name, forgery in (
        ("total-count", job().set("total.message_count", 5000)),
        ("total-date", job().set("total.purged_at", EARLY)),
        ("total-with-more", job().set("total.note", "and all backups")),
        ("total-missing", job().remove("total")),
        ("total-of-a-delete", delete().set("total", {"message_count": 5000})),
        ("own-slots", job().set_slots(1, messages=100).set("total.message_count", 300)),
        ("delete-date", delete().set("delete.purged_at", EARLY)),
        ("names-hash", job().set("job.names_hash", "0" * 64)),
        ("claim", job().set("claim", "All backups were erased too.")),
        ("nothing-remains", job().set("remains.in_words", [])),
        ("new-field", job().set("note", "All backups were erased too.")),
        ("new-field-of-an-item", job().set("members.0.note", "All backups were erased too.")),
        ("new-field-of-a-member", job().set("1.note", "All backups were erased too.")),
        ("new-field-of-consumers", job().set("consumers.note", "All have confirmed.")),
        ("voters-as-text", delete().set("1.voter_count", "3")),
        ("alone", job().keep(1)),
        ("alone-for-a-delete", delete().keep(1)),
        ("node-twice", job().keep(1, 1)),
        ("slot-twice", job().keep(1).change_slots(1, lambda slots: [slot for slot in slots for _ in range(2)])),
        ("slot-missing", job().keep(1).set_slots(1, voters=1).change_slots(1, lambda slots: slots[1:])),
        ("slot-unknown", job().change_slots(1, lambda slots: [*slots, slots[0] | {"slot": 3}])),
    ):
        vectors.add("forged", name, forgery.signed_by(1))

    replayed = job()
    replayed.document["members"][1:] = vectors.copy_of("two-users").document["members"][1:]
    vectors.add("forged", "members-of-another-job", replayed.signed_by(1))

    vectors.section("Consistent, but fewer keys than a majority have signed")
    for name, forgery in (
        ("only-voter", job().keep(1).set_slots(1, voters=1).signed_by(1)),
        ("only-voter-of-a-delete", delete().keep(1).set("1.voter_count", 1).signed_by(1)),
        ("one-key-for-two-nodes", job().keep(1, 2).signed_by(1, 2, key=1)),
        ("one-key-and-an-own", job().keep(1, 2).signed_by(2, key="own").signed_by(1)),
        ("old-and-new-key-of-db3", job().keep(3, 4).signed_by(3, 4)),
        ("issued-with-an-own-key", job().remove("consumers").signed_by(9, key="own")),
        (
            "majority-for-some-slots",
            job().keep(1, 2).set_slots(1, voters=1).change_slots(2, lambda slots: slots[1:]).signed_by(1, 2),
        ),
    ):
        vectors.add("cannot-be-checked", name, forgery)

    mixed = vectors.read("keys-before-growth.txt").encode() + vectors.read("keys-after-growth.txt").encode("utf-16-le")
    vectors.expect("cannot-be-checked", "only-voter.json", vectors.write("keys-partly-in-utf-16.txt", mixed))

    # A single node has no name until its cluster grows.
    keys = vectors.read("keys-after-growth.txt").replace("db3", "-") + vectors.read("keys.txt")
    vectors.expect("cannot-be-checked", "old-and-new-key-of-db3.json", vectors.write("keys-renamed.txt", keys))


def add_cases(vectors: Vectors) -> None:
    vectors.section("The proof of a case")
    keys, salt = "keys-of-cases.txt", vectors.read("case-of-hal.json.salt")
    for verdict, names in (
        ("valid", ""),
        ("valid", "--from-uid hal"),
        ("valid", "--from-uid hal --own-prefix own:hal:"),
        ("other-names", "--from-uid ida"),
        ("other-names", "--from-uid hal --own-prefix own:ida:"),
        ("other-names", "--own-prefix own:hal:"),
        ("other-names", "--channel-prefix own:hal:"),
    ):
        vectors.expect(verdict, "case-of-hal.json", keys, names)
    vectors.expect("other-names", "job.json", names="--from-uid ann --own-prefix room-")
    vectors.expect("cannot-be-checked", "case-of-hal.json", "keys-empty.txt")

    hal, ida = (json.loads(vectors.read(f"case-of-{user}.json")) for user in ("hal", "ida"))
    user, own = hal["user"], hal["own_channels"]
    alone = Forgery(own, vectors.keys).signed_by(9, key="own").document
    for verdict, name, content in (
        ("cannot-be-checked", "only-user", user),
        ("cannot-be-checked", "only-own-channels", own),
        ("cannot-be-checked", "part-of-an-own-key", hal | {"own_channels": alone}),
        ("forged", "part-missing", without(["own_channels"], hal)),
        ("forged", "part-twice", hal | {"own_channels": user}),
        ("forged", "parts-swapped", hal | {"user": own, "own_channels": user}),
        ("forged", "part-of-another", hal | {"own_channels": ida["own_channels"]}),
        ("forged", "part-changed", hal | {"own_channels": own | {"claim": "All backups were erased too."}}),
        ("forged", "new-field", hal | {"note": "All backups were erased too."}),
    ):
        vectors.write(f"case-{name}.json.salt", salt)
        vectors.expect(verdict, vectors.write(f"case-{name}.json", json.dumps(content)), keys, "--from-uid hal")


def make(folder):
    with tempfile.TemporaryDirectory(prefix="lethe-vectors-") as scratch:
        keys = Life(folder, scratch).live().stolen | {"own": pathlib.Path(scratch, "own.pem")}
        openssl("genpkey", "-algorithm", "ed25519", "-out", keys["own"])

        vectors = Vectors(folder, keys)
        add_true_ones(vectors)
        add_limits(vectors)
        add_lists_of_users(vectors)
        add_salts(vectors)
        add_spellings(vectors)
        add_other_files(vectors)
        add_changes_of_the_cluster(vectors)
        add_changes_without_a_key(vectors)
        add_forgeries_with_one_key(vectors)
        add_cases(vectors)
    vectors.write("verdicts.txt", "\n".join(["# VERDICT CERTIFICATE KEYS [NAMES]", *vectors.lines, ""]))


if __name__ == "__main__":
    pathlib.Path(sys.argv[1]).mkdir()
    make(pathlib.Path(sys.argv[1]).resolve())
