# SPDX-License-Identifier: Apache-2.0
"""The S3 server gofakes3, which is built with Go."""
import contextlib
import os
import pathlib
import shutil
import socket

from .checks import PATIENCE, Skip, wait_until
from .programs import BUILD, background, free_port, run

GO = shutil.which("go", path=os.environ["PATH"] + ":/usr/local/go/bin")
PACKAGE = "github.com/johannesboyne/gofakes3/cmd/gofakes3"


def build():
    folder = os.path.join(BUILD, "s3")
    program = os.path.join(folder, "gofakes3")
    if os.path.exists(program):
        return program
    if GO is None:
        raise Skip("there is no Go compiler")

    os.makedirs(folder, exist_ok=True)
    pathlib.Path(folder, "go.mod").write_text("module s3\n", encoding="utf-8")
    settings = {"GOTOOLCHAIN": "local", "GOFLAGS": "-mod=mod"}
    for command in (["get", f"{PACKAGE}@v1.2.0"], ["mod", "download"]):
        code, _, err = run([GO, *command], 600, True, folder, **settings)
        if code != 0:
            raise Skip(f"the modules are not available: {err.strip()[-300:]}")
    run([GO, "build", "-o", "gofakes3", PACKAGE], 900, False, folder, **settings)
    return program


@contextlib.contextmanager
def s3_server(host="127.0.0.1"):
    """Yields the URL of an empty server that accepts any credentials."""
    port = free_port()
    with background([build(), "-backend", "memory", "-host", f"{host}:{port}"]):
        wait_until(
            lambda: socket.create_connection((host, port)).close() or True, PATIENCE, "S3 answers", ignore=OSError
        )
        yield f"http://{host}:{port}"
