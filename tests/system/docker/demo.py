# SPDX-License-Identifier: Apache-2.0
"""Runs the commands for Docker alone: the server of README.md, and the demo. The base image is BASE (default:
lethe-base:trixie). Without a container engine the tests are skipped."""
import os
import sys

from tests.lib import PATIENCE, ROOT, Runner, ask, check, free_port, retry, run
from tests.system.guides.readme import DOCKER_SERVER, run_blocks

from .engine import need_engine

DOCKER_DEMO = "docker build --target demo -t lethe-demo . && docker run --rm lethe-demo"  # install-deps suggests it


def the_server_runs(base):
    need_engine(base)
    name, port = f"lethe-readme-{os.getpid()}", free_port()
    script = DOCKER_SERVER.replace("docker build", f"docker build --build-arg BASE={base}").replace(
        " lethe", f" {name}"
    )
    try:
        run(["sh", "-ec", script.replace("127.0.0.1:5001:", f"127.0.0.1:{port}:")], 1800, cwd=ROOT)
        retry(lambda: ask(port, "GET", "/readyz", expect=200), PATIENCE, "it is ready")
        ask(port, "POST", "/v1/channels/2/a/messages", {"payload": "x"}, expect=401)
        run_blocks(port, run(["docker", "exec", name, "printenv", "LETHE_TOKEN"])[1].strip())
    finally:
        run(["docker", "rm", "--force", "--volumes", name], may_fail=True)
        run(["docker", "rmi", name], may_fail=True)


def the_demo_passes(base):
    need_engine(base)
    script = DOCKER_DEMO.replace("docker build", f"docker build --build-arg BASE={base}")
    output = run(["sh", "-ec", script], 1800, cwd=ROOT)[1]
    check(output.endswith("The demo passed.\n"), output[-3000:])


if __name__ == "__main__":
    runner = Runner()
    base_image = os.environ.get("BASE", "lethe-base:trixie")
    runner.run("the command of README.md starts a server", the_server_runs, base_image)
    runner.run("the demo passes with only Docker", the_demo_passes, base_image)
    sys.exit(runner.finish())
