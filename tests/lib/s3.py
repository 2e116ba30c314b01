# SPDX-License-Identifier: Apache-2.0
"""The S3 server gofakes3, which is built with Go."""
import contextlib
import functools
import socket

from .checks import PATIENCE, wait_until
from .go import GoModule
from .programs import background, free_port

PACKAGE = "github.com/johannesboyne/gofakes3/cmd/gofakes3"


@functools.cache
def build():
    module = GoModule("s3")
    module.get(f"{PACKAGE}@v1.4.0")
    module.go("build", "-o", "gofakes3", PACKAGE)
    return module.folder / "gofakes3"


@contextlib.contextmanager
def s3_server(host="127.0.0.1"):
    """Yields the URL of an empty server that accepts any credentials."""
    port = free_port()
    with background([build(), "-backend", "memory", "-host", f"{host}:{port}"]):
        wait_until(
            lambda: socket.create_connection((host, port)).close() or True, PATIENCE, "S3 answers", ignore=OSError
        )
        yield f"http://{host}:{port}"
