# SPDX-License-Identifier: Apache-2.0
"""Runs the team chat of docs/guides/team-chat.md. LETHE_SERVER, LETHE_TOKEN and LETHE_CACERT select the cluster."""
import argparse
import getpass
import logging
import mimetypes
import os
import pathlib
import signal
import sqlite3
import ssl
import sys
import threading
import time

import web
from channels import MESSAGES, Cleaner
from gateway import Gateway
from objects import Folder
from team import Team

from lethe import Client, LetheError
from lethe.files import sweep_files

HERE = pathlib.Path(__file__).resolve().parent
SWEEP_SECONDS = 6 * 3600
FEED_SECONDS = 1


def read_page(client_bundle):
    """Returns the Reply for each file of the page."""
    files = {f"/{path.name}": path for path in (HERE / "page").iterdir()}
    files |= {"/": files["/index.html"], "/lethe.js": client_bundle}
    return {name: web.Reply(path.read_bytes(), mimetypes.guess_type(path)[0]) for name, path in files.items()}


def repeat(what, seconds, work):
    while True:
        try:
            work()
        except (LetheError, OSError) as error:
            logging.warning("%s has failed: %s", what, error)
        except Exception:  # no one would notice that this thread has ended
            logging.exception("%s has failed", what)
        time.sleep(seconds)


def serve(lethe, team, arguments):
    objects = Folder(arguments.data / "objects")
    gateway = Gateway(lethe, team, objects, read_page(arguments.client))
    try:
        server = web.Server(arguments.port, gateway)
    except OSError as error:
        sys.exit(f"cannot listen on port {arguments.port}: {error.strerror}")

    rooms, cleaner = f"{MESSAGES}/room-", Cleaner(lethe, team)
    for task in (
        ("the sweep", SWEEP_SECONDS, lambda: sweep_files(lethe, objects, prefix=rooms)),
        ("the cleaner", FEED_SECONDS, lambda: lethe.feed("team-chat", cleaner, prefix=rooms)),
    ):
        threading.Thread(target=repeat, args=task, daemon=True).start()

    # A KeyboardInterrupt could close a connection whose thread has just started.
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: threading.Thread(target=server.shutdown).start())
    print(f"The chat is at http://localhost:{arguments.port}. Ctrl-C stops it.", flush=True)
    with server:
        server.serve_forever()


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--data", type=pathlib.Path, required=True, help="the folder for the database and the files")
    parser.add_argument("--client", type=pathlib.Path, default="build/chat/lethe.js", help="from `make chat-client`")
    parser.add_argument("--port", type=int, default=8100)
    return parser


def open_team(folder):
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return Team(folder / "team.db")


def main():
    parser = argument_parser(__doc__)
    parser.add_argument("--add-user", metavar="NAME", help="ask for a password, add the user, and exit")
    arguments = parser.parse_args()
    team = open_team(arguments.data)
    if arguments.add_user:
        try:
            print("The user's from_uid is", team.add_user(arguments.add_user, getpass.getpass()))
        except sqlite3.IntegrityError:
            sys.exit("another user has this name")
        return
    servers, token = os.environ.get("LETHE_SERVER", "localhost:5001"), os.environ.get("LETHE_TOKEN")
    authority = ssl.create_default_context(cafile=os.environ.get("LETHE_CACERT"))
    serve(Client(servers, token=token, verify=authority, timeout=5, retry_for=5), team, arguments)


if __name__ == "__main__":
    main()
