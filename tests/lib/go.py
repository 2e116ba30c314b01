# SPDX-License-Identifier: Apache-2.0
"""Go modules in the build folder, for the tests that need a program in Go."""
import os
import pathlib
import shutil

from .checks import MissingTool
from .programs import BUILD, ROOT, run

GO = shutil.which("go", path=os.environ["PATH"] + ":/usr/local/go/bin")
# The path of the Go client, which scripts/release-go-module changes.
CLIENT_MODULE = pathlib.Path(ROOT, "api", "clients", "go", "go.mod").read_text(encoding="utf-8").split()[1]
GO_VERSION = "1.27.0"  # the oldest that the modules accept


def go_in(folder, *words, **environment):
    """Runs the go command in a module that needs nothing from a network, and returns its output. Raises MissingTool as
    GoModule does."""
    GoModule("version")
    return run([GO, *words], 900, cwd=folder, **environment)[1]


class GoModule:
    """A module in the folder BUILD/go/NAME. The constructor writes a new go.mod. It raises MissingTool if Go is
    missing, or if it is older than GO_VERSION and does not download a newer toolchain (GOTOOLCHAIN)."""

    def __init__(self, name):
        if GO is None:
            raise MissingTool("there is no Go compiler")
        self.folder = pathlib.Path(BUILD, "go", name)
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "go.mod").write_text(f"module {name}\n\ngo {GO_VERSION}\n", encoding="utf-8")
        self._go_or_skip(f"there is no Go {GO_VERSION} or later", "list", "-m")

    def go(self, *words, may_fail=False):
        """Runs the go command in the module. Returns and fails as `run` does."""
        return run([GO, *words], 900, may_fail, self.folder, GOFLAGS="-mod=mod")

    def get(self, *words):
        """Runs `go get`, and downloads what the module then requires. Raises MissingTool if that fails."""
        for command in (["get", *words], ["mod", "download"]):
            self._go_or_skip("the modules are not available", *command)

    def _go_or_skip(self, reason, *words):
        code, _, err = self.go(*words, may_fail=True)
        if code != 0:
            raise MissingTool(f"{reason}: {err.strip()[-300:]}")
