#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Sends files through an object store, so that they go with their messages. See docs/guides/files.md.

LETHE_SERVER, LETHE_TOKEN and LETHE_CACERT select the cluster.
FILES is a remote of rclone, such as s3:bucket, or a folder."""
import argparse
import contextlib
import datetime
import json
import os
import ssl
import subprocess
import sys

from lethe import Client, Incomplete, LetheError
from lethe.files import GRACE, channel_of_object, open_file, seal_file, sweep_files

NOT_FOUND = (3, 4)  # exit codes of rclone


class Bucket:
    """An object store that rclone reaches. A server would use the library of its store instead."""

    def __init__(self, remote):
        self.remote = remote

    def rclone(self, command, name, *flags, data=b""):
        words = ["rclone", command, f"{self.remote}/{name}", "--quiet", *flags]
        done = subprocess.run(words, input=data, capture_output=True)
        if done.returncode != 0:
            kind = FileNotFoundError if done.returncode in NOT_FOUND else OSError
            raise kind(f"rclone {command}: {done.stderr.decode(errors='replace').strip()}")
        return done.stdout

    def create(self, name, data):
        self.rclone("rcat", name, data=data)

    def put(self, name, data):
        """Writes under another name first, so that neither a crash nor a full disk leaves a part of the object."""
        temporary = f"{name}.{os.urandom(8).hex()}.tmp"
        try:
            self.create(temporary, data)
            if os.path.isdir(self.remote):  # in a file system, rclone would remove the old object before the move
                os.replace(f"{self.remote}/{temporary}", f"{self.remote}/{name}")
            else:
                self.rclone("moveto", temporary, f"{self.remote}/{name}", "--ignore-times")
        except OSError:
            with contextlib.suppress(OSError):  # it may not exist, and the first error says more
                self.remove(temporary)
            raise

    def get(self, name):
        try:
            data = self.rclone("cat", name, "--retries=1")
            return data if data or self.rclone("lsf", name) else None  # in S3, a missing object is an empty folder
        except FileNotFoundError:
            return None

    def remove(self, name):
        self.rclone("deletefile", name)

    def remove_empty_folders(self):
        """They have the names of channels."""
        self.rclone("rmdirs", "", "--leave-root")

    def objects(self):
        for entry in json.loads(self.rclone("lsjson", "", "--recursive", "--files-only", "--use-server-modtime")):
            yield entry["Path"], datetime.datetime.fromisoformat(entry["ModTime"]).timestamp()


def send(lethe, bucket, arguments):
    with open(arguments.path, "rb") as source:
        file, sealed = seal_file(arguments.channel, source.read())
    bucket.create(file["object"], sealed)  # first, so that no reader sees a message without its file
    payload = {"file": {**file, "name": os.path.basename(arguments.path)}}
    sent = lethe.send(arguments.channel, payload, from_uid=arguments.from_uid)
    print(f"message {sent['message_seq']} has the key of {file['object']}")


def read(lethe, bucket, arguments):
    payload = lethe.message(arguments.channel, arguments.seq)["payload"]
    file = payload.get("file") if isinstance(payload, dict) else None
    # The sender has written the name, so it could be any path. After an import it can be that of another channel,
    # which is safe: only what the key of this message opens is printed.
    if not isinstance(file, dict) or not channel_of_object(str(file.get("object"))):
        sys.exit("the message has no file")

    sealed = bucket.get(file["object"]) or sys.exit("the store does not have the file")
    sys.stdout.buffer.write(open_file(file, sealed))


def sweep(lethe, bucket, arguments):
    options, failures = {"prefix": arguments.prefix, "grace": arguments.grace, "dry_run": arguments.dry_run}, {}
    try:
        removed = sweep_files(lethe, bucket, **options)
    except Incomplete as error:
        removed, failures = error.problem["removed"], error.problem["failures"]

    for name in removed:
        print("would remove" if arguments.dry_run else "removed", name)
    if not arguments.dry_run:
        bucket.remove_empty_folders()
    if failures:
        sys.exit("\n".join(f"{name} has failed: {cause}" for name, cause in failures.items()))


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)

    command = commands.add_parser("send", help="store a file, and send its key")
    command.set_defaults(run=send)
    command.add_argument("channel")
    command.add_argument("path")
    command.add_argument("--from-uid", required=True)

    command = commands.add_parser("read", help="print the file of a message")
    command.set_defaults(run=read)
    command.add_argument("channel")
    command.add_argument("seq", type=int)

    command = commands.add_parser("sweep", help="remove the objects whose message is gone")
    command.set_defaults(run=sweep)
    command.add_argument("--prefix", help="only these channels, such as 2/room-")
    command.add_argument("--grace", type=float, default=GRACE, help="how long an orphan stays, in seconds")
    command.add_argument("--dry-run", action="store_true")
    return parser.parse_args()


def main():
    arguments = parse_arguments()
    bucket = Bucket(os.environ.get("FILES") or sys.exit("set FILES to a remote of rclone, or a folder"))
    servers, token = os.environ.get("LETHE_SERVER", "localhost:5001"), os.environ.get("LETHE_TOKEN")
    try:
        authority = ssl.create_default_context(cafile=os.environ.get("LETHE_CACERT"))
        with Client(servers, token=token, verify=authority) as lethe:
            arguments.run(lethe, bucket, arguments)
    except (LetheError, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
