# SPDX-License-Identifier: Apache-2.0
"""An assistant whose history is in Lethe; see docs/guides/assistant.md. Environment: LETHE_SERVER, LETHE_TOKEN, PORT."""
import contextlib
import http.server
import json
import os
import pathlib
import re
import secrets
import threading
import time

from lethe import Client, Conflict, Denied, LetheError

lethe = Client(os.environ.get("LETHE_SERVER", "localhost:5001"), token=os.environ.get("LETHE_TOKEN"))


def model(turns):
    """Replace this function. It takes [{"role", "text"}], and yields the parts of an answer."""
    for word in f"I am not a model. You wrote: {turns[-1]['text']}".split():
        time.sleep(0.2)
        yield word + " "


def answer(user, talk, draft, turns):
    """Everything is sent as the user, so erasing the user removes it."""
    try:
        text = ""
        for part in model(turns):
            lethe.send(draft, part, from_uid=user, ttl=600, unless_empty=True)
            text += part
        lethe.send(talk, {"role": "assistant", "text": text}, from_uid=user, unless_empty=True)
    except (Conflict, Denied):
        pass  # the conversation or the account was deleted
    finally:  # also if the model fails, because the page accepts no question while there is a draft
        lethe.clear(draft)


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, body, kind="application/json", status=200, cookie=None):
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Cache-Control", "no-store")
        if cookie:
            self.send_header("Set-Cookie", f"user={cookie}; HttpOnly; SameSite=Strict; Path=/; Max-Age=31536000")
        self.end_headers()
        self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    def serve(self):
        found = re.search(r"\buser=([0-9a-f]{32})", self.headers.get("Cookie", ""))  # replace this with your login
        user = found[1] if found else secrets.token_hex(16)
        action, _, name = self.path[1:].partition("/")
        titles, talk, draft = f"1/{user}", f"2/{user}/{name}", f"3/{user}/{name}"
        route = f"{self.command} {action}"
        if route == "GET ":
            self.reply(pathlib.Path(__file__).with_name("index.html").read_bytes(), "text/html; charset=utf-8", cookie=user)
        elif not found:
            self.reply({}, status=401)
        elif route == "GET titles":
            self.reply([one["payload"] for one in lethe.history(titles, newest_first=True)])
        elif route == "GET events":
            self.reply(b"", "text/event-stream")
            cache, wait = {}, 0
            while True:
                lethe.sync(cache, [talk, draft], newest=10000, wait=wait)
                turns, parts = ([one["payload"] for one in cache[key]["messages"]] for key in (talk, draft))
                self.wfile.write(b"data: %s\n\n" % json.dumps({"turns": turns, "draft": parts}).encode())
                wait = 15
        elif route in ("POST ask", "POST regenerate"):
            text = self.rfile.read(min(int(self.headers.get("Content-Length", 0)), 100000)).decode(errors="replace")
            history = list(lethe.history(talk))
            turns = [one["payload"] for one in history]
            if action == "ask":
                turns.append({"role": "user", "text": text})
                if not history:
                    lethe.send(titles, {"id": name, "title": text[:40]}, from_uid=user)
                lethe.send(talk, turns[-1], from_uid=user)
            elif turns and turns[-1]["role"] == "assistant":
                lethe.delete(talk, history[-1]["message_seq"])
                turns.pop()
            if turns:
                lethe.send(draft, "", from_uid=user, ttl=600)
                threading.Thread(target=answer, args=(user, talk, draft, turns), daemon=True).start()
            self.reply({})
        elif route == "DELETE conversation":
            lethe.clear(talk)
            lethe.clear(draft)
            if seqs := [one["message_seq"] for one in lethe.history(titles) if one["payload"]["id"] == name]:
                lethe.delete(titles, seqs)
            self.reply({})
        elif route == "DELETE account":  # block refuses the rest of an answer that is still growing
            self.reply(lethe.erase(user, block=True, forget_channels=True), cookie=secrets.token_hex(16))
        else:
            self.reply({}, status=404)

    def do_GET(self):
        with contextlib.suppress(ConnectionError):  # the browser has left
            try:
                self.serve()
            except LetheError as error:
                self.reply({"error": str(error)}, status=502)

    do_POST = do_DELETE = do_GET


if __name__ == "__main__":
    with http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", 8000))), Handler) as server:
        print(f"open http://localhost:{server.server_port}", flush=True)
        server.serve_forever()
