# SPDX-License-Identifier: Apache-2.0
"""The Go client as a module: its own tests, its examples, and its installation. All run with the race detector."""
import os
import pathlib
import re
import shutil
import tempfile

from tests.lib import ROOT, check, equal, run
from tests.lib.go import go_in

from .drivers import CLIENTS, GO_DRIVER, HERE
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
    equal(go_in(MODULE, "list", "-m", "all").split(), ["lethe"], "it needs only the standard library")


def test_a_program_gets_it_from_git(nodes):
    """Each way of the README. Git takes the address there for a local repository, and may use no network."""
    with tempfile.TemporaryDirectory(prefix="lethe-") as scratch:
        repository = os.path.join(scratch, "lethe.git")
        shutil.copytree(MODULE, os.path.join(repository, os.path.relpath(MODULE, ROOT)))
        settings = pathlib.Path(scratch, "gitconfig")
        settings.write_text(
            f'[url "file://{scratch}/lethe"]\ninsteadOf = {HOSTED}\n[protocol]\nallow = never\n'
            '[protocol "file"]\nallow = always\n[user]\nname = test\nemail = test@example.org\n',
            encoding="utf-8",
        )
        environment = {
            "GIT_CONFIG_GLOBAL": str(settings),
            "GOFLAGS": FLAGS["GOFLAGS"] + " -modcacherw",
            "GOMODCACHE": os.path.join(scratch, "modules"),
            "GOPROXY": "off",
            "PATH": os.path.join(go_in(MODULE, "env", "GOROOT").strip(), "bin") + ":" + os.environ["PATH"],
        }
        run(["sh", "-ec", "git init -b main && git add . && git commit -m client"], cwd=repository, **environment)

        ways = re.findall(r"```sh\n(.*?)```", text_of(README), re.DOTALL)
        equal(len(ways), 2)
        for number, commands in enumerate(ways):
            project = pathlib.Path(scratch, f"project-{number}")
            project.mkdir()
            (project / "main.go").write_text(examples_of(README, "go", nodes)[0], encoding="utf-8")
            output = run(["sh", "-ec", f"go mod init chat\n{commands}go run ."], 900, cwd=project, **environment)[1]
            check(" ann hello\n" in output, output)
