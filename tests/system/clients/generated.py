# SPDX-License-Identifier: Apache-2.0
"""Generates Go clients from api/openapi.yaml with oapi-codegen and with ogen, and uses the first with a running node
(round_trip.go). Skipped if Go or the modules of the generators are not available."""
import contextlib
import os
import pathlib
import re
import shutil
import sys

from tests.lib import BUILD, ROOT, Daemon, Runner, Skip, equal, run, tests_in

GO = shutil.which("go", path=os.environ["PATH"] + ":/usr/local/go/bin")
GENERATORS = [
    "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0",
    "github.com/ogen-go/ogen/cmd/ogen@v1.25.0",
]
RUNTIME = "github.com/oapi-codegen/runtime@v1.9.1"  # used by the generated code
CONTRACT = os.path.join(ROOT, "api", "openapi.yaml")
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
    for command in (["get", "-tool", *GENERATORS], ["get", RUNTIME], ["mod", "download"]):
        code, _, err = go(*command, may_fail=True)
        if code != 0:
            raise Skip(f"the modules are not available: {err.strip()[-300:]}")
    shutil.copy(os.path.join(ROOT, "tests", "system", "clients", "round_trip.go"), FOLDER)
    with Daemon() as daemon:
        yield daemon


def test_oapi_codegen_generates_a_client(_daemon):
    go("tool", "oapi-codegen", "-generate", "types,client", "-package", "lethe", "-o", "lethe/client.go", CONTRACT)


def test_ogen_generates_a_client(_daemon):
    """It has a method for every operation."""
    go("tool", "ogen", "--target", "ogen", "--clean", CONTRACT)
    operations = re.findall(r"operationId: (\w+)", pathlib.Path(CONTRACT).read_text(encoding="utf-8"))
    code = pathlib.Path(FOLDER, "ogen", "oas_client_gen.go").read_text(encoding="utf-8").lower()
    equal([name for name in operations if f"func (c *client) {name.lower()}(" not in code], [])


def test_client_compiles(_daemon):
    go("build", "-o", "round_trip", ".")


def test_round_trip(daemon):
    """The client sends, reads, deletes, lists deletes and gets an error."""
    run([os.path.join(FOLDER, "round_trip"), f"http://{daemon.address}"], 600)


if __name__ == "__main__":
    sys.exit(Runner().run_all(tests_in(globals()), module_and_daemon, in_turn=True).finish())
