# SPDX-License-Identifier: Apache-2.0
"""An assistant whose history is in Lethe. This file has the routes and the login; README.md describes the others."""
import hashlib
import json
import logging
import mimetypes
import os
import pathlib
import re
import secrets
import signal
import sys
from collections.abc import Callable, Iterable

import accounts
import answers
import conversations
import events
from conversations import Conversation, Refused
from web import QuietHandler, Reply, Request, Server, json_reply, stream_reply

from lethe import Conflict, Held, Invalid, LetheError, NotFound

PAGE_FILES = {path.name: path for path in pathlib.Path(__file__).with_name("page").iterdir()}

log = logging.getLogger("assistant")


# The login. Replace this part: here each browser is an account, and its cookie is its password.


def secret_of(request: Request) -> str | None:
    found = re.search(r"(?:^|; *)user=([0-9a-f]{32})(?:;|$)", request.header("Cookie"))
    return found[1] if found else None


def user_of(request: Request) -> str | None:
    """Returns the id of the user. It must have no "/". It stays in Lethe after an erasure, so let it be random.

    It is no secret: exports have it.
    """
    secret = secret_of(request)
    return secret and hashlib.sha256(secret.encode()).hexdigest()[:32]


def login_headers(request: Request, user: str | None) -> dict[str, str]:
    """Renews the login of a user, or begins a new account."""
    secret = secret_of(request) if user else secrets.token_hex(16)
    cookie = f"user={secret}; HttpOnly; SameSite=Lax; Path=/; Max-Age=31536000"
    is_https = request.header("X-Forwarded-Proto") == "https"
    return {"Set-Cookie": cookie + "; Secure" if is_https else cookie}


# The routes


def get_titles(request: Request, user: str) -> Reply:
    if accounts.is_closed(user):
        return json_reply([])

    entries, cursor = conversations.recent(user, request.query.get("cursor"))
    return json_reply(entries, headers={"Next-Cursor": cursor} if cursor else {})


def post_search(request: Request, user: str) -> Reply:
    try:
        return json_reply([] if accounts.is_closed(user) else conversations.search(user, request.text()))
    except Invalid:
        raise Refused(400, "Search for fewer or shorter words.") from None


def get_events(request: Request, user: str) -> Reply:
    found = events.follow(conversation_of(request, user))
    return stream_reply(
        (f"data: {json.dumps(event)}\n\n" if event else ":\n\n" for event in found), "text/event-stream"
    )


def post_ask(request: Request, user: str) -> Reply:
    answers.ask(conversation_of(request, user), key_of(request), request.text(), request.query.get("parent"))
    return json_reply({})


def post_regenerate(request: Request, user: str) -> Reply:
    answers.regenerate(conversation_of(request, user), key_of(request), request.query.get("question"))
    return json_reply({})


def post_stop(request: Request, user: str) -> Reply:
    answers.stop(conversation_of(request, user))
    return json_reply({})


def post_choose(request: Request, user: str) -> Reply:
    conversation_of(request, user).choose(request.query.get("turn", ""))
    return json_reply({})


def post_rename(request: Request, user: str) -> Reply:
    return json_reply({"title": conversation_of(request, user).rename(request.text())})


def post_delete(request: Request, user: str) -> Reply:
    conversation_of(request, user).delete()
    return json_reply({})


def get_account(request: Request, user: str) -> Reply:
    return json_reply({"id": user})


def get_export(request: Request, user: str) -> Reply:
    headers = {"Content-Disposition": 'attachment; filename="my-data.json"'}
    return stream_reply(accounts.export(user), "application/json", headers)


def delete_account(request: Request, user: str) -> Reply:
    return json_reply(accounts.erase(user, key_of(request)))


def get_keys(request: Request, user: str) -> Reply:
    return Reply([accounts.keys().encode()], "text/plain")


def get_proof(request: Request, user: str) -> Reply:
    salt = request.query.get("salt", "")
    if not re.fullmatch(r"[0-9a-f]{32}", salt):
        raise Refused(400, "'salt' must be that of the erasure.")
    return Reply([accounts.proof(user, request.name, salt)], "application/zip")


def post_logout(request: Request, user: str) -> Reply:
    return json_reply({}, headers=login_headers(request, None))


ROUTES: dict[str, Callable[[Request, str], Reply]] = {
    "GET titles": get_titles,  # ?cursor=
    "POST search": post_search,  # with the words as the body, because proxies log URLs
    "GET events": get_events,  # /NAME
    "POST ask": post_ask,  # /NAME?key=&parent=, with the question as the body
    "POST regenerate": post_regenerate,  # /NAME?key=&question=
    "POST stop": post_stop,  # /NAME
    "POST choose": post_choose,  # /NAME?turn=
    "POST rename": post_rename,  # /NAME, with the title as the body
    "POST delete": post_delete,  # /NAME. A proxy could repeat a DELETE, which would then take newer turns
    "GET account": get_account,
    "GET export": get_export,
    "DELETE account": delete_account,  # ?key=
    "GET keys": get_keys,
    "GET proof": get_proof,  # /JOB?salt=
    "POST logout": post_logout,
}


def conversation_of(request: Request, user: str) -> Conversation:
    if not re.fullmatch(r"[^\x00-\x1f]{1,128}", request.name):
        raise Refused(404, "There is no such conversation.")
    return Conversation(user, request.name)


def key_of(request: Request) -> str:
    """The page chooses a key for each question or erasure, and sends it again if it repeats the request."""
    key = request.query.get("key") or secrets.token_hex(16)
    if not re.fullmatch(r"[0-9A-Za-z]{1,64}", key):
        raise Refused(400, "'key' must have 1 to 64 letters and digits.")
    return key


def serve(request: Request) -> Reply:
    user = user_of(request)
    file = PAGE_FILES.get(request.action or "index.html")
    if request.method == "GET" and file:
        headers = {} if request.action else login_headers(request, user)
        return Reply([file.read_bytes()], f"{mimetypes.guess_type(file)[0]}; charset=utf-8", headers=headers)
    route = ROUTES.get(f"{request.method} {request.action}")
    if not route:
        raise Refused(404, "There is no such page.")
    if not user:
        raise Refused(401, "You are not logged in. Reload the page.")
    if request.method != "GET" and request.is_from_another_site():
        raise Refused(403, "The request comes from another site.")
    return route(request, user)


def refusal_of(error: LetheError) -> Refused:
    """Says what an error of Lethe means for the user."""
    if isinstance(error, Held):
        return Refused(423, "We are legally required to keep this conversation as it is for now.")
    if error.code == "user_blocked":
        return Refused(403, "This account was deleted.")
    if isinstance(error, Conflict):
        return Refused(409, "The conversation was changed or deleted meanwhile.")
    if isinstance(error, NotFound):
        return Refused(404, "This no longer exists.")
    log.error("Lethe has failed or refused a request: %s", error)
    if isinstance(error, Invalid):
        return Refused(400, "The request is not valid.")
    return Refused(502, "Your conversations cannot be reached right now. Try again in a moment.")


def application(environ: dict, start_response: Callable) -> Iterable[bytes]:
    """The entry for a WSGI server. Each open page takes one of its threads."""
    try:
        reply = serve(Request(environ))
    except (Refused, LetheError) as error:
        refusal = error if isinstance(error, Refused) else refusal_of(error)
        reply = json_reply({"error": str(refusal)}, refusal.status)
    return reply.send(start_response)


def main() -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: sys.exit())
    with Server(("127.0.0.1", int(os.environ.get("PORT", 8000))), QuietHandler) as server:
        server.set_app(application)
        print(f"open http://localhost:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
