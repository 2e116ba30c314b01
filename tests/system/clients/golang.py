# SPDX-License-Identifier: Apache-2.0
"""The Go client as a module: its own tests, its examples, and its installation. All run with the race detector."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Any

from tests.lib import ROOT, check, equal, free_port, run, wait_until
from tests.lib.go import CLIENT_MODULE, go_in

from .drivers import CLIENTS, GO_DRIVER, HERE, Handler, serving
from .packages import examples_of, text_of

MODULE = os.path.join(CLIENTS, "go")
README = os.path.join(MODULE, "README.md")
FLAGS = {"GOFLAGS": run([os.path.join(ROOT, "scripts", "lint", "go-flags")])[1].strip()}
HOSTED = "https://git.example.org/lethe"  # as in the README


def compile_driver():
    go_in(os.path.join(HERE, "go"), "build", "-o", GO_DRIVER, **FLAGS)


def test_units_and_examples(nodes):
    """`make lint` runs go vet."""
    output = go_in(MODULE, "test", "-count=1", "-vet=off", "-v", LETHE_SERVER=nodes.servers(), **FLAGS)
    examples = re.findall(r"(?m)^func (Example\w*)", text_of(MODULE, "example_test.go"))
    check(examples, "no examples")
    equal([name for name in examples if f"--- PASS: {name} " not in output], [], "examples that have not run")


def test_the_readme_has_each_method(_nodes):
    sources = "".join(path.read_text(encoding="utf-8") for path in pathlib.Path(MODULE).glob("*.go"))
    methods = set(re.findall(r"(?m)^func \(c \*Client\) ([A-Z]\w*)", sources)) - {"String"}
    check("Send" in methods, "the list is incomplete")
    equal({name for name in methods if f"`{name}(" not in text_of(README)}, set())
    equal(text_of(MODULE, "LICENSE"), text_of(ROOT, "LICENSE"))
    equal(go_in(MODULE, "list", "-m", "all").split(), [CLIENT_MODULE], "it needs only the standard library")


class Refusing(Handler):
    """The proxy for Go, which also asks the host of a module whether it is a module itself."""

    def do_CONNECT(self) -> None:
        self.reply(403, b"", {})


@contextlib.contextmanager
def hosted() -> Iterator[tuple[pathlib.Path, dict[str, Any]]]:
    """Yields a repository with all that concerns the module, and an environment in which git takes HOSTED for it. Git
    and Go reach only servers on the loopback."""
    with tempfile.TemporaryDirectory(prefix="lethe-") as scratch, serving(Refusing) as refusing_port:
        repository, port = pathlib.Path(scratch, "lethe.git"), free_port()
        for folder in "api/clients/go", "tests/bench/callers/go", "tests/system/clients/go", "docs/guides":
            shutil.copytree(os.path.join(ROOT, folder), repository / folder)
        (repository / "scripts").mkdir()
        for file in "VERSION", "scripts/release-go-module":
            shutil.copy(os.path.join(ROOT, file), repository / file)
        settings = pathlib.Path(scratch, "gitconfig")
        settings.write_text(
            f'[url "git://127.0.0.1:{port}/lethe"]\ninsteadOf = {HOSTED}\n[protocol]\nallow = never\n'
            '[protocol "git"]\nallow = always\n[user]\nname = test\nemail = test@example.org\n',
            encoding="utf-8",
        )
        environment = {
            "GIT_CONFIG_GLOBAL": str(settings),
            "GOFLAGS": FLAGS["GOFLAGS"] + " -modcacherw",
            "GOMODCACHE": os.path.join(scratch, "modules"),
            "GOPROXY": "off",
            "PATH": os.path.join(go_in(MODULE, "env", "GOROOT").strip(), "bin") + ":" + os.environ["PATH"],
            **{name: f"http://127.0.0.1:{refusing_port}" for name in ("HTTP_PROXY", "HTTPS_PROXY")},
        }
        run(["sh", "-ec", "git init -b main && git add . && git commit -m client"], cwd=repository, **environment)

        daemon = os.path.join(run(["git", "--exec-path"])[1].strip(), "git-daemon")
        words = [daemon, "--listen=127.0.0.1", f"--port={port}", "--export-all", f"--base-path={scratch}"]
        with subprocess.Popen(words, stderr=subprocess.DEVNULL) as server:
            try:
                wait_until(lambda: run(["git", "ls-remote", HOSTED], may_fail=True, **environment)[0] == 0, 60, "git")
                yield repository, environment
            finally:
                server.kill()


def follow_readme(nodes: Any, repository: pathlib.Path, environment: dict[str, Any]) -> list[str]:
    """Runs its first example after each way to install the module. Returns the go.mod of each."""
    readme, results = repository / "api/clients/go/README.md", []
    for number, commands in enumerate(re.findall(r"```sh\n(.*?)```", text_of(readme), re.DOTALL)):
        project = repository.with_name(f"project-{number}")
        project.mkdir()
        (project / "main.go").write_text(examples_of(readme, "go", nodes)[0], encoding="utf-8")
        output = run(["sh", "-ec", f"go mod init chat\n{commands}go run ."], 900, cwd=project, **environment)[1]
        check(" ann hello\n" in output, output)
        results.append(text_of(project, "go.mod"))
    return results


def test_a_program_gets_it_from_git(nodes: Any) -> None:
    if CLIENT_MODULE == "lethe":  # with a public path, the README has only the way of the next test
        with hosted() as (repository, environment):
            equal(len(follow_readme(nodes, repository, environment)), 2)


def test_go_get_works_after_the_step_of_a_release(nodes: Any) -> None:
    with hosted() as (repository, environment):

        def shell(command: str, may_fail: bool = False) -> Any:
            return run(["sh", "-ec", command], 240, may_fail, repository, **environment)

        def check_refused(address: str, reason: str) -> None:
            before = shell("git show-ref && git diff")
            code, _, error = shell(f"scripts/release-go-module '{address}'", may_fail=True)
            check(code == 1 and reason in error, address, error)
            equal(shell("git show-ref && git diff"), before)

        for wrong in "", "lethe", "git.example.org", "git@git.example.org:lethe", "git.example.org:8/a", "a.org/b,c":
            check_refused(wrong, "no path for Go")
        shell("echo >>docs/guides/install.md")
        check_refused(HOSTED, "commit your changes")
        shell(f"git commit -am change && scripts/release-go-module {HOSTED}.git")
        check_refused(HOSTED, "exists already")

        module, version = HOSTED.removeprefix("https://") + ".git/api/clients/go", text_of(ROOT, "VERSION").strip()
        equal(shell("git status --short; gofmt -l .; git grep -E '^(import )?\\s*\"lethe\"$' || :")[1], "")
        (required,) = follow_readme(nodes, repository, environment | {"GOPRIVATE": "git.example.org"})
        check(f"{module} v{version}" in required and "replace" not in required, required)
