# SPDX-License-Identifier: Apache-2.0
"""Generates Go clients from api/openapi.yaml with oapi-codegen and with ogen, and uses them with a running node.
Skipped if Go or the modules of the generators are not available."""
import contextlib
import functools
import os
import pathlib
import re
import shutil
import sys

from tests.lib import LETHECTL, ROOT, Daemon, Runner, equal, retry, run, tests_in
from tests.lib.certificates import verdict
from tests.lib.go import GoModule

GENERATORS = [
    "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0",
    "github.com/ogen-go/ogen/cmd/ogen@v1.27.0",
]
RUNTIMES = ["github.com/oapi-codegen/runtime@v1.11.1", "go.opentelemetry.io/otel@v1.48.0"]  # for the generated code
CONTRACT = os.path.join(ROOT, "api", "openapi.yaml")


@functools.cache
def module():
    return GoModule("client")


@contextlib.contextmanager
def module_and_daemon():
    module().get("-tool", *GENERATORS)
    module().get(*RUNTIMES)
    for name in ("lethe", "save"):
        (module().folder / name).mkdir(exist_ok=True)
    sources = pathlib.Path(__file__).parent
    shutil.copy(sources / "round_trip.go", module().folder)
    shutil.copy(sources / "save_certificate.go", module().folder / "save")
    with Daemon() as daemon:
        yield daemon


def test_oapi_codegen_generates_a_client(_daemon):
    module().go(
        "tool", "oapi-codegen", "-generate", "types,client", "-package", "lethe", "-o", "lethe/client.go", CONTRACT
    )


def test_ogen_generates_a_client(_daemon):
    """It has a method for every operation."""
    module().go("tool", "ogen", "--target", "ogen", "--clean", CONTRACT)
    operations = re.findall(r"operationId: (\w+)", pathlib.Path(CONTRACT).read_text(encoding="utf-8"))
    code = (module().folder / "ogen" / "oas_client_gen.go").read_text(encoding="utf-8").lower()
    equal([name for name in operations if f"func (c *client) {name.lower()}(" not in code], [])


def test_client_compiles(_daemon):
    module().go("build", "-o", "round_trip", ".")


def test_both_clients_keep_certificates_valid(daemon):
    """Each gets them as the types of the contract, and writes them as JSON again (save_certificate.go)."""
    module().go("build", "-o", "save_certificate", "./save")
    for _ in range(2):
        daemon.insist("POST", "/v1/channels/2/proof/messages", {"payload": "x", "from_uid": "ann"}, expect=201)
    origin = {"erase": True, "reason": "L\u00f6schung <&> \u2028 \U0001f600"}
    delete_id = daemon.insist("POST", "/v1/channels/2/proof/deletes", origin | {"seqs": [1]}).json["delete_id"]
    job_id = daemon.insist("POST", "/v1/messages:delete", origin | {"from_uid": "ann"}).json["id"]
    for path in (f"/v1/deletes/{delete_id}", f"/v1/jobs/{job_id}"):
        retry(lambda: daemon.ask("GET", f"{path}/certificate?wait=20s", expect=200), 180, "the certificate")

    keys, saved = module().folder / "keys.txt", module().folder / "certificate.json"
    keys.write_text(run([LETHECTL, "key", "list", "--server", daemon.address])[1])
    documents = run([module().folder / "save_certificate", f"http://{daemon.address}", delete_id, job_id])[1]
    equal(documents.count("\0"), 4)
    for document in documents.split("\0")[:-1]:
        saved.write_text(document, encoding="utf-8")
        equal(verdict(saved, keys), "valid", document)


def test_round_trip(daemon):
    """The client sends, reads, deletes, lists deletes and gets an error."""
    run([module().folder / "round_trip", f"http://{daemon.address}"], 600)


if __name__ == "__main__":
    sys.exit(Runner().run_all(tests_in(globals()), module_and_daemon, in_turn=True).finish())
