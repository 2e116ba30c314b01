# SPDX-License-Identifier: Apache-2.0
"""Tests scripts/ops/merge-exports with made-up files. run.py runs these tests, and tests/system/recovery uses the
script with real exports."""
import itertools
import json
import os
import pathlib
import random
import tempfile

from tests.lib import ROOT, check, equal, run

SCRIPT = os.path.join(ROOT, "scripts", "ops", "merge-exports")
POSITION = {"timestamp": 5, "count": 1}
MESSAGE = {"channel_type": 2, "channel_id": "a", "message_seq": 1, "from_uid": "bob", "payload": "x"}
HOLE = {"channel_type": 2, "channel_id": "a", "deleted_range": {"start_seq": 1, "end_seq": 1}}


def text_of(items):
    return "".join(json.dumps(item, separators=(",", ":")) + "\n" for item in items)


def merge(**texts):
    """Each argument is the text of the file for one flag. Returns (exit code, standard output, standard error)."""
    with tempfile.TemporaryDirectory() as folder:
        words = [SCRIPT]
        for name, text in texts.items():
            pathlib.Path(folder, name).write_text(text, encoding="utf-8")
            words += ["--" + name.replace("_", "-"), os.path.join(folder, name)]
        return run(words, may_fail=True)


def record_of(channel, start, end, **members):
    span = {"start_seq": start, "end_seq": end}
    record = {"delete_id": os.urandom(4).hex(), "erase": False, "deleted_count": 1, "ranges": [span], **span}
    return {"channel_type": 2, "channel_id": channel, **record, **members}


def export_of(channel, messages, last_seq):
    """messages: {seq: (sender, version)}"""
    items = []
    for is_live, group in itertools.groupby(range(1, last_seq + 1), messages.__contains__):
        seqs = list(group)
        if not is_live:
            items.append(HOLE | {"channel_id": channel, "deleted_range": {"start_seq": seqs[0], "end_seq": seqs[-1]}})
        for seq in seqs if is_live else ():
            sender, version = messages[seq]
            items.append(MESSAGE | {"channel_id": channel, "message_seq": seq, "from_uid": sender, "version": version})
    items[-1]["import_position"] = POSITION
    return items


def test_the_result_is_the_cluster_without_the_mistake():
    """each channel has a random history, which a model also plays without its wrong deletes"""
    choices, cluster, backup, log, mistake, wanted = random.Random(1), [], [], [], [], []
    for channel in map(str, range(500)):
        real = {seq: (choices.choice(("ann", "bob", "bob")), 1) for seq in range(1, 9)}
        right, saved = dict(real), None
        for step in range(6):
            if step == 2:
                saved = dict(real)
            kind = choices.choice(("edit", "delete", "erase", "wrong", "wrong") if saved is not None else ("edit",))
            start = choices.randint(1, 8)
            end = choices.randint(start, 8)
            if kind == "edit" and start in real:
                log.append(record_of(channel, start, start, replaced_version=real[start][1]))
                real[start] = right[start] = (real[start][0], real[start][1] + 1)
            elif kind != "edit":
                log.append(record_of(channel, start, end, erase=kind == "erase"))
                mistake += [log[-1]] if kind != "delete" else []  # also the erasures, by a slip of the operator
                for messages in (real,) if kind == "wrong" else (real, right):
                    for seq in range(start, end + 1):
                        messages.pop(seq, None)

        returned = {seq: one for seq, one in right.items() if saved[seq] == one}
        cluster += export_of(channel, real, 8)
        backup += export_of(channel, saved, 8)
        for line in export_of(channel, returned | real, 8):
            is_back = "message_seq" in line and line["message_seq"] not in real
            wanted.append(line | {"recovered": True} if is_back else line)

    texts = {"cluster": cluster, "backup": backup, "delete_log": log, "mistake": mistake}
    code, out, err = merge(**{name: text_of(items) for name, items in texts.items()})
    equal(code, 0, err)
    equal(list(map(json.loads, out.splitlines())), wanted)


def test_bad_input_is_refused():
    record = text_of([record_of("a", 1, 1)])
    good = {"cluster": text_of([HOLE]), "backup": text_of([MESSAGE]), "delete_log": record, "mistake": record}
    equal(merge(**good)[0], 0)
    for wrong, error in (
        ({"delete_log": ""}, "lacks the delete"),
        ({"delete_log": record + record[:-5]}, "is cut"),
        ({"cluster": good["cluster"][:-2]}, "is cut"),
        ({"cluster": "[" * 100_000}, "one JSON object in each line"),
        ({"cluster": " " * (33 << 20)}, "over 32 MiB"),
        ({"mistake": good["backup"]}, "wrong kind"),
        ({"backup": ""}, "0 of 1"),
    ):
        code, _, err = merge(**good | wrong)
        check(code == 1 and error in err, f"{wrong}: {code} {err}")


def test_the_settings_of_the_cluster_pass():
    """the import needs the cluster's marks and blocks, to leave out what was erased after the fetch"""
    record, settings = text_of([record_of("a", 1, 1)]), [
        {"erasures": {"marks": "AA=="}},
        {"block": {"from_uid": "ann"}},
    ]
    backup = text_of([{"block": {"from_uid": "lifted"}}, MESSAGE])
    code, out, err = merge(cluster=text_of([*settings, HOLE]), backup=backup, delete_log=record, mistake=record)
    equal((code, list(map(json.loads, out.splitlines()))), (0, [*settings, MESSAGE | {"recovered": True}]), err)


def test_files_as_editors_save_them():
    record, long_number = text_of([record_of("a", 1, 1)]), text_of([MESSAGE]).replace('"x"', "7" * 5000)
    good = {"cluster": text_of([HOLE]), "backup": long_number, "delete_log": record, "mistake": record}
    clean = merge(**good)
    check(clean[0] == 0 and "7" * 5000 in clean[1], clean[2])
    for save in (lambda text: "\ufeff" + text.replace("\n", "\r\n"), lambda text: f"\n{text}\n \n", str.rstrip):
        equal(merge(**{name: save(text) for name, text in good.items()}), clean)


def test_too_little_memory_is_named():
    with tempfile.NamedTemporaryFile("w") as file:
        print('{"payload":[' + "{}," * 2_000_000 + "1]}", file=file, flush=True)
        flags = [word for name in ("cluster", "backup", "delete-log", "mistake") for word in (f"--{name}", file.name)]
        code, _, err = run(["sh", "-c", 'ulimit -d 65536; exec "$@"', "-", SCRIPT, *flags], may_fail=True)
    check(code == 1 and "too little memory" in err, err)
