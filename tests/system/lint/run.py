# SPDX-License-Identifier: Apache-2.0
"""Tests that `make lint` finds a fault in a new file of each language, wherever it is, and that CI skips no check for
lack of a tool. The checks run in a small tree without Git."""
import contextlib
import os
import pathlib
import shutil
import sys
import tempfile

from tests.lib import BUILD, ROOT, MissingTool, Runner, check, equal, run, tests_in

BAD_C = "static inline int same(int n)\n{\n    return n == n;\n}\n"
BAD_PYTHON = "def same(n):\n    return n\n"
BAD_JAVASCRIPT = "export function same(n) {\n  return n;\n}\n"
BAD_GO = "package a\n\nfunc same(n int) { n = n }\n"  # an import would take long to compile


@contextlib.contextmanager
def tree(files, exempt=()):
    """A project that has only the checks and these files, {path: text}."""
    with tempfile.TemporaryDirectory(prefix="lethe-lint-") as folder:
        root = pathlib.Path(folder)
        shutil.copytree(os.path.join(ROOT, "scripts/lint"), root / "scripts/lint")
        for name in (".clang-tidy", ".flake8"):
            shutil.copy(os.path.join(ROOT, name), root)
        own = [f"scripts/lint/{path.name}" for path in (root / "scripts/lint").iterdir()]
        (root / "scripts/lint/exempt.txt").write_text("".join(f"{path}\n" for path in [*own, *exempt]))
        for path, text in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
        yield root


def finds(words, bad, others=None, exempt=()):
    """The check fails and names each of the bad files, and none of the others. Returns its output."""
    check(f"scripts/lint/{words[0]}" in pathlib.Path(ROOT, "scripts/lint/run").read_text(), "lint does not run it")
    with tree({**bad, **(others or {})}, exempt) as root:
        code, out, err = run([root / "scripts/lint" / words[0], *words[1:]], 300, may_fail=True, cwd=root)
    if out.startswith("SKIP"):
        raise MissingTool(out.removeprefix("SKIP").strip())

    said = out + err
    check(code != 0, "the check has passed:", said)
    for path in [*bad, *(others or {})]:
        equal(os.path.basename(path) in said, path in bad, f"whether {path} is named in:\n{said}")
    return said


def test_clang_tidy():
    bad = dict.fromkeys(["src/a/source.c", "src/a/unused.h", "tests/unit/a/test_it.c", "tests/lib/c/shared.h"], BAD_C)
    others = {"src/a/old.h": BAD_C, "src/a/sound.c": '#include "old.h"\n'}
    equal(finds(["check-tidy"], bad, others, exempt=["src/a/old.h"]).count("misc-redundant-expression"), len(bad))


def test_flake8():
    bad = dict.fromkeys(["tests/test_it.py", "conf/module.py", ".ci/program"], "#!/usr/bin/env python3\nimport os\n")
    equal(finds(["check-python"], bad).count("F401"), len(bad))


def test_mypy():
    bad = {"docs/a/module.py": BAD_PYTHON, "docs/a/program": "#!/usr/bin/env python3\n" + BAD_PYTHON}
    others = {"docs/a/old.py": BAD_PYTHON, "docs/a/sound.py": "import old\n", "tests/test_it.py": BAD_PYTHON}
    said = finds(["check-python-types", os.path.join(BUILD, "mypy-planted")], bad, others, exempt=["docs/a/old.py"])
    equal(said.count("no-untyped-def"), len(bad))


def test_the_python_client_is_not_exempt():
    listed = run(["scripts/lint/sources", "--new", "python"], cwd=ROOT)[1].split()
    client = [str(path.relative_to(ROOT)) for path in pathlib.Path(ROOT, "api/clients/python/lethe").glob("*.py")]
    check(client and set(client) <= set(listed), listed)


def test_tsc():
    bad = dict.fromkeys(["src/page.js", "conf/tool.mjs", "api/typed.ts"], BAD_JAVASCRIPT)
    others = {"src/old.js": BAD_JAVASCRIPT, "src/sound.js": 'import "./old.js";\n', "tests/it.mjs": BAD_JAVASCRIPT}
    equal(finds(["check-typescript-types"], bad, others, exempt=["src/old.js"]).count("TS7006"), len(bad))


def test_shellcheck():
    bad = {"conf/hook": "#!/bin/sh\nrm $1\n", "tests/it": "#!/usr/bin/env bash\nrm $1\n", "src/part.sh": "rm $1\n"}
    check("SC2086" in finds(["check-shell"], bad))


def test_go_vet_and_gofmt():
    bad = {
        "tests/alone.go": BAD_GO,
        "api/a/part.go": BAD_GO,
        "api/a/tagged.go": "//go:build rare\n\n" + BAD_GO,
        "api/b/spaces.go": "package  b\n",
    }
    others = {"api/a/go.mod": "module a\n\ngo 1.27\n", "tests/old.go": BAD_GO}
    said = finds(["check-go"], bad, others, exempt=["tests/old.go"])
    equal((said.count("self-assignment"), said.count("not formatted")), (3, 1), said)


def test_the_list_names_no_missing_file():
    with tree({}, exempt=["src/gone.c"]) as root:
        code, _, err = run([root / "scripts/lint/sources", "--new", "c"], may_fail=True, cwd=root)
    check(code == 1 and "src/gone.c" in err, err)


def test_a_missing_tool_fails_only_in_ci():
    names = ["format", "go", "lua", "python", "python-types", "shell", "tidy", "typescript", "typescript-types"]
    suite = "from tests.lib import *; r = Runner(); r.skip('it', MissingTool('no tool')); raise SystemExit(r.finish())"
    commands = [[f"scripts/lint/check-{name}"] for name in names] + [[sys.executable, "-c", suite]]
    with tempfile.TemporaryDirectory() as no_tools:
        for words in commands:
            code, out, _ = run(words, may_fail=True, cwd=ROOT, PATH=no_tools, CI="", LETHE_NO_SKIP="")
            check(code == 0 and out.startswith("SKIP"), words, code, out)
            equal(run(words, may_fail=True, cwd=ROOT, PATH=no_tools, CI="true")[0], 1, words)


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), contextlib.nullcontext).finish())
