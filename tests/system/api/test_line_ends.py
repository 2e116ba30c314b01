# SPDX-License-Identifier: Apache-2.0
"""Some libraries also end a line at U+0085, U+2028 and U+2029. No output in lines has them unescaped."""
import json
import re

from tests.lib import check, equal

from .lib import Client, lethectl, path_of
from .test_history import Tail

NAME = "a\u2028\u2029b"  # U+0085 is a control character, which no name has
TEXT = "\u2028\u0085\u0085 \u2027\u00a0 \\\u2029 \\u2028 \u2029"
PAYLOADS = [TEXT, {TEXT: TEXT}, [TEXT]]


def fill(client, channel):
    for number, payload in enumerate(PAYLOADS):
        body = {"payload": payload, "from_uid": NAME, "client_msg_no": f"{NAME}{number}"}
        client.post(f"{path_of(channel)}/messages", json.dumps(body, ensure_ascii=number == 2), expect=201)
    client.send(channel)
    client.post(f"{path_of(channel)}/deletes", {"seqs": [4], "reason": NAME}, expect=200)


def check_escaped(text, where):
    check("a\\u2028\\u2029b" in text and not re.search("[\u0085\u2028\u2029]", text), where, ascii(text))


def test_streams(daemon):
    client, channel = Client(daemon), (71, NAME)
    fill(client, channel)

    for target in (f"{path_of(channel)}/messages:tail?after_seq=0", "/v1/changes?from=start&channel_type=71"):
        for media in ("application/x-ndjson", "text/event-stream"):
            stream = Tail(daemon, target, {"Accept": media}, ndjson="json" in media)
            check(stream.find(lambda _, data: json.dumps(PAYLOADS[-1]) in json.dumps(data)), target)
            stream.close()
            check_escaped(stream.text.decode(), target)

    exports = client.get(f"{path_of(channel)}/messages:export"), client.post(
        "/v1/messages:export", {"channel_type": 71}
    )
    for export in exports:
        equal([line["payload"] for line in export.lines if "payload" in line], PAYLOADS)

    batch = {"messages": [{"payload": "", "client_msg_no": NAME}]}
    results = client.post(f"{path_of(channel)}/messages:batch", batch, {"Accept": "application/x-ndjson"})
    for reply in (*exports, results):
        equal(reply.headers["content-type"], "application/x-ndjson; charset=utf-8")
        check_escaped(reply.body.decode(), reply.target)


def test_lethectl(daemon):
    fill(Client(daemon), (72, NAME))

    for words in (f"get 72/{NAME}", "channel list --channel-type 72", f"delete-log list 72/{NAME}"):
        check_escaped(lethectl(daemon, f"lethectl {words} -o ndjson")[1], words)
    check_escaped(lethectl(daemon, f"lethectl export 72/{NAME}")[1], "export")
    check_escaped(lethectl(daemon, f"lethectl tail 72/{NAME} -o ndjson")[1], "tail")


def test_the_import_of_an_export_finds_the_same_messages(daemon):
    fill(Client(daemon), (73, NAME))

    code, out, err = lethectl(daemon, f"lethectl export 73/{NAME} | lethectl import -o json")
    equal((code, json.loads(out)["stored"], json.loads(out)["other_text"]), (0, 0, 0), err)
