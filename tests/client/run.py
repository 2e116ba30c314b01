# SPDX-License-Identifier: Apache-2.0
"""Generates a Go client from api/openapi.yaml, and uses it with a running node (round_trip.go). Skipped if Go or the
generator's modules are not available."""
import contextlib
import os
import shutil
import sys

from ..cluster.lib import BUILD, ROOT, Daemon, Runner, Skip, run, tests_in

GO = shutil.which("go", path=os.environ["PATH"] + ":/usr/local/go/bin")
GENERATOR = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen"
RUNTIME = "github.com/oapi-codegen/runtime@v1.9.1"  # used by the generated code
FOLDER = os.path.join(BUILD, "go-client")


def go(*words, may_fail=False):
    return run([GO, *words], 600, may_fail, FOLDER, GOTOOLCHAIN="local", GOFLAGS="-mod=mod")


@contextlib.contextmanager
def module_and_daemon():
    if GO is None:
        raise Skip("there is no Go compiler")
    os.makedirs(os.path.join(FOLDER, "lethe"), exist_ok=True)
    with open(os.path.join(FOLDER, "go.mod"), "w", encoding="utf-8") as file:
        file.write("module client\n")
    for command in (["get", "-tool", f"{GENERATOR}@v2.9.0"], ["get", RUNTIME], ["mod", "download"]):
        code, _, err = go(*command, may_fail=True)
        if code != 0:
            raise Skip(f"the modules are not available: {err.strip()[-300:]}")
    shutil.copy(os.path.join(ROOT, "tests", "client", "round_trip.go"), FOLDER)
    with Daemon() as daemon:
        yield daemon


def test_contract_passes_the_generator(_daemon):
    go("tool", "oapi-codegen", "-generate", "types,client", "-package", "lethe", "-o", "lethe/client.go",
       os.path.join(ROOT, "api", "openapi.yaml"))


def test_client_compiles(_daemon):
    go("build", "-o", "round_trip", ".")


def test_round_trip(daemon):
    """The client sends, reads, deletes, lists deletes and gets an error."""
    run([os.path.join(FOLDER, "round_trip"), f"http://{daemon.address}"], 600)


if __name__ == "__main__":
    sys.exit(Runner().run_all(tests_in(globals()), module_and_daemon, in_turn=True).finish())
