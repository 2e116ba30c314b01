# SPDX-License-Identifier: Apache-2.0
"""Builds the guide's dual writes in Go, and offers them with the signatures of those in Python."""
import functools
import json
import pathlib
import re
import uuid
from collections.abc import Callable
from typing import Any

from tests.lib import ROOT, run
from tests.lib.go import GoModule
from tests.lib.guides import blocks_of

from .chat import Chat

PGX = "github.com/jackc/pgx/v5@v5.14.1"
CLIENT = pathlib.Path(ROOT, "api", "clients", "go")
MAIN = """package main

import (
    "context"
    "encoding/json/v2"
    "fmt"
    "os"
    "time"
    "uuid"

    "github.com/jackc/pgx/v5/pgxpool"

    "CLIENT"
    "move/chat"
)

func must[T any](value T, err error) T {
    if err != nil {
        panic(err)
    }
    return value
}

func main() {
    var call struct {
        Room, ID     int64
        Sender, Body string
        Key          uuid.UUID
    }
    must(0, json.Unmarshal([]byte(os.Args[2]), &call))
    ctx, options := context.Background(), lethe.Options{Timeout: 20 * time.Second, RetryFor: -1}
    c := chat.Chat{DB: must(pgxpool.New(ctx, "")), Lethe: must(lethe.New(os.Getenv("LETHE_SERVER"), &options))}
    switch os.Args[1] {
    case "send":
        call.ID = must(c.Send(ctx, call.Room, call.Sender, call.Body, call.Key))
    case "edit":
        must(0, c.Edit(ctx, call.Room, call.ID, call.Body))
    case "delete":
        must(0, c.Delete(ctx, call.Room, call.ID))
    case "delete_room":
        must(0, c.DeleteRoom(ctx, call.Room))
    }
    fmt.Print(call.ID)
}
"""
ARGUMENTS = {"send": "Room Sender Body Key", "edit": "Room ID Body", "delete": "Room ID", "delete_room": "Room"}


@functools.cache
def program() -> pathlib.Path:
    (path,) = re.findall(r"(?m)^module (.*)", (CLIENT / "go.mod").read_text(encoding="utf-8"))
    module = GoModule("move")
    (module.folder / "chat").mkdir(exist_ok=True)
    (module.folder / "chat" / "chat.go").write_text("".join(blocks_of("move.md", "go")), encoding="utf-8")
    (module.folder / "main.go").write_text(MAIN.replace("CLIENT", path), encoding="utf-8")
    module.go("mod", "edit", f"-replace={path}={CLIENT}", f"-require={path}@v0.0.0")
    module.get(PGX)
    module.go("build", "-o", "program", ".")
    return module.folder / "program"


def calls_of(chat: Chat) -> Callable[..., int]:
    """Returns a function like Chat.do. Its `server` replaces the address of Lethe."""

    def do(action: str, *values: Any, server: str | None = None) -> int:
        members = {"Key": uuid.uuid4()} | dict(zip(ARGUMENTS[action].split(), values))
        environment = chat.environment | ({"LETHE_SERVER": server} if server else {})
        return int(run([program(), action, json.dumps(members, default=str)], **environment)[1])

    return do
