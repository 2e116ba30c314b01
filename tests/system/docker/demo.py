# SPDX-License-Identifier: Apache-2.0
"""Plays the demo with the command for Docker of README.md. Only the base image differs: it is BASE (default:
lethe-base:trixie). Without a container engine the test is skipped."""
import os
import sys

from tests.lib import ROOT, Runner, check, run
from tests.system.guides.readme import DOCKER_DEMO

from .engine import need_engine


def the_demo_passes(base):
    need_engine(base)
    script = DOCKER_DEMO.replace("docker build", f"docker build --build-arg BASE={base}")
    output = run(["sh", "-ec", script], 1800, cwd=ROOT)[1]
    check(output.endswith("The demo passed.\n"), output[-3000:])


if __name__ == "__main__":
    runner = Runner()
    runner.run("the demo passes with only Docker", the_demo_passes, os.environ.get("BASE", "lethe-base:trixie"))
    sys.exit(runner.finish())
