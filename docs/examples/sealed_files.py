#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Sends files through an object store, so that they go with their messages. See docs/guides/files.md.

LETHE_SERVER, LETHE_TOKEN and LETHE_CACERT select the cluster.
FILES is a remote of rclone, such as s3:bucket, or a folder."""
import argparse
import datetime
import json
import os
import ssl
import subprocess
import sys

from lethe import Client, LetheError
from lethe.files import DAY, channel_of_object, open_file, seal_file, sweep_files


class Bucket:
    """An object store that rclone reaches. A server would use the library of its store instead."""

    def __init__(self, remote):
        self.remote = remote

    def rclone(self, command, name, *flags, data=b""):
        words = ["rclone", command, f"{self.remote}/{name}", "--quiet", *flags]
        return subprocess.run(words, input=data, stdout=subprocess.PIPE, check=True).stdout

    def put(self, name, data):
        self.rclone("rcat", name, data=data)

    def get(self, name):
        return self.rclone("cat", name)

    def remove(self, name):
        self.rclone("deletefile", name)

    def objects(self):
        for entry in json.loads(self.rclone("lsjson", "", "--recursive", "--files-only", "--use-server-modtime")):
            yield entry["Path"], datetime.datetime.fromisoformat(entry["ModTime"]).timestamp()


def send(lethe, bucket, arguments):
    with open(arguments.path, "rb") as source:
        file, sealed = seal_file(arguments.channel, source.read())
    bucket.put(file["object"], sealed)  # first, so that no reader sees a message without its file
    payload = {"file": {**file, "name": os.path.basename(arguments.path)}}
    sent = lethe.send(arguments.channel, payload, from_uid=arguments.from_uid)
    print(f"message {sent['message_seq']} has the key of {file['object']}")


def read(lethe, bucket, arguments):
    payload = lethe.message(arguments.channel, arguments.seq)["payload"]
    file = payload.get("file") if isinstance(payload, dict) else None
    # The sender has written the name, so it could be any path.
    if not isinstance(file, dict) or channel_of_object(str(file.get("object"))) != arguments.channel:
        sys.exit("the message has no file")
    sys.stdout.buffer.write(open_file(file, bucket.get(file["object"])))


def sweep(lethe, bucket, arguments):
    for name in sweep_files(lethe, bucket, grace=arguments.grace, dry_run=arguments.dry_run):
        print("would remove" if arguments.dry_run else "removed", name)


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
    command.add_argument("--grace", type=float, default=DAY, help="keep objects that are younger, in seconds")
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
    except (LetheError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
