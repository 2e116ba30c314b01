# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of README.md as a reader types them, and fails if the page has a command that no test runs.

Only the ports and the folder of the data differ, so that the reader's own node can keep running. `make platform-check`
runs this right after `make demo`, on a system that has nothing else."""
import contextlib
import os
import pathlib
import re
import shutil
import sys
import tempfile

from tests.lib import ROOT, MissingTool, Runner, ask, background, check, equal, free_port, retry

from .run import faults_by_section, read_page, run_script

PAGE = pathlib.Path(ROOT, "README.md").read_text(encoding="utf-8")
DOCKER_SERVER = (
    "export LETHE_TOKEN=$(openssl rand -hex 16) && docker build -t lethe . && docker run -d --name lethe"
    " -p 127.0.0.1:5001:5001 -e LETHE_HTTP_LISTEN=0.0.0.0:5001 -e LETHE_TOKEN lethe"
)
RUN_HERE = {"make run", "make assistant", "make chat"}
# {command: (the file that runs it, a pattern for the place)}
RUN_ELSEWHERE = {
    "make demo": ("scripts/mk/platform.mk", r"GOALS \?= demo "),
    DOCKER_SERVER: ("tests/system/docker/demo.py", r"DOCKER_SERVER\.replace"),
    "make test": (".ci/run", r'"make test" '),
}
NOT_COMMANDS = {"#>"}
START_SECONDS = 180  # the command may install a package first


def code_outside_scripts(page):
    """All code of a page but its ```sh blocks: other blocks, indented lines without their comments, and spans."""
    block = re.compile(r"^```(\w*)\n(.*?)^```", re.M | re.S)
    other_blocks = [code for language, code in block.findall(page) if language != "sh"]
    prose = block.sub("", page)
    indented = [line.partition(" #")[0].strip() for line in re.findall(r"^    (.+)", prose, re.M)]
    return {*other_blocks, *indented, *re.findall(r"`([^`]+)`", prose)}


def every_command_has_a_test():
    example = "`a`\n\n    b  # why\n```sh\nc\n```\n```python\nd\n```\n"
    equal(code_outside_scripts(example), {"a", "b", "d\n"}, "the code of an example")
    known, found = {*RUN_HERE, *RUN_ELSEWHERE, *NOT_COMMANDS}, code_outside_scripts(PAGE)
    equal(found - known, set(), "code in README.md that no test runs")
    equal(known - found, set(), "code that README.md no longer has")
    for command, (path, place) in RUN_ELSEWHERE.items():
        text = pathlib.Path(ROOT, path).read_text(encoding="utf-8")
        check(re.search(place, text), f"{path} no longer runs '{command}'")


def old_curl_suffices():
    """Ubuntu 22.04 and macOS 12 have a curl without --json. Only the pages in docs use it, whose index says so."""
    for path in (pathlib.Path(ROOT, "README.md"), *pathlib.Path(ROOT, "conf").rglob("*.md")):
        check("--json" not in path.read_text(encoding="utf-8"), f"{path} needs curl 7.82")


@contextlib.contextmanager
def serving(command, port, path, **environment):
    """Runs a command during a block, which begins when the path is served."""
    with tempfile.TemporaryDirectory(prefix="lethe-readme-") as folder:
        log = pathlib.Path(folder, "log")
        with background(command.split(), log, ROOT, DEMO_DIR=folder, **environment) as process:
            try:
                retry(
                    lambda: process.poll() is not None or ask(port, "GET", path, expect=200),
                    START_SECONDS,
                    f"'{command}' serves {path}",
                )
                check(process.poll() is None, f"'{command}' has ended")
                yield
            except Exception as fault:
                fault.add_note(log.read_text(encoding="utf-8", errors="replace")[-3000:])
                raise


def check_page(port):
    reply = ask(port, "GET", "/", None, {"Accept": "text/html"}, expect=200)
    check("text/html" in reply.type, f"the page is {reply.type}")


def run_blocks(port, token=""):
    ((_, steps),) = read_page(PAGE)
    environment = os.environ | {"LETHE_SERVER": f"http://localhost:{port}"} | ({"LETHE_TOKEN": token} if token else {})
    with tempfile.TemporaryDirectory(prefix="lethe-readme-") as folder:
        results = run_script(steps, folder, environment, lambda text: text.replace(":5001", f":{port}"))
    faults = [fault for section in faults_by_section("README.md", results).values() for fault in section]
    check(not faults, "\n".join(faults))


def run_node_and_assistant():
    node, assistant = free_port(), free_port()
    with serving("make run", node, "/readyz", LETHE_HTTP_LISTEN=f"127.0.0.1:{node}"):
        check_page(node)
        run_blocks(node)
        with serving("make assistant", assistant, "/", PORT=str(assistant), LETHE_SERVER=f"http://localhost:{node}"):
            check_page(assistant)


def run_chat():
    if not shutil.which("esbuild") and not shutil.which("apt-get"):
        raise MissingTool("no esbuild")
    port = free_port(2)  # its node takes the second
    with serving("make chat", port, "/lethe.js", PORT=str(port)):
        check_page(port)


def main():
    for name in ("PYTHONPATH", "LETHE_SERVER", "LETHE_TOKEN"):
        os.environ.pop(name, None)
    runner = Runner()
    runner.run("every command has a test", every_command_has_a_test)
    runner.run("the first pages work with an old curl", old_curl_suffices)
    runner.run("make run, the blocks of commands, and make assistant", run_node_and_assistant)
    runner.run("make chat", run_chat)  # last, because it installs more
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
