# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of documentation pages. Each section is a test. The arguments name pages; the default is every
page in docs that shows expected output. readme.py runs README.md, and tests/system/package/guides.py the guides for
operators.

All blocks of a page that begin with ```sh form one bash script, so variables are kept. Expected output
follows a command in lines that begin with `#>`. The output must contain these texts in this order; `...`
matches anything. `#> exit 22` is the expected exit code, if not 0. A comment `<!-- nodes: 3 -->` before a
section starts a new script with this number of nodes. They replace `localhost:5001` to `:5003`.
A script begins in a temporary folder with links to the files of the repository.
`/tmp/lethe`, and `build` before the name of a file, are replaced by a folder that is removed afterwards.
`/usr/share/lethe`, where the package has its scripts, is replaced by `scripts`.
"""
import glob
import os
import re
import shutil
import subprocess
import sys
import tempfile

from tests.lib import BIN, ROOT, STEADY, Failure, MissingTool, Runner, check, equal
from tests.system.ops.script_cluster import ScriptCluster

SECONDS = 240


class Step:
    """Commands and their expected output."""

    def __init__(self, section, line):
        self.section, self.line, self.commands, self.expected, self.exit = section, line, [], [], 0


def read_page(text):
    """[(nodes, [Step])], one for each script of the page."""
    scripts, section, is_code, step = [(1, [])], "", False, None
    for number, line in enumerate(text.split("\n"), 1):
        nodes = re.fullmatch(r"<!-- nodes: (\d) -->", line)
        if line.startswith("```"):
            is_code, step = line == "```sh" and not is_code, None
        elif nodes:
            scripts.append((int(nodes[1]), []))
        elif line.startswith("#") and not is_code:
            section = line.lstrip("# ")
        elif is_code and line.startswith("#>"):
            wanted = line[2:].strip()
            if step is None:
                raise Failure(f"line {number}: '{line}' follows no command")
            if wanted.startswith("exit "):
                step.exit = int(wanted[5:])
            else:
                step.expected.append(wanted)
        elif is_code and line.strip():
            if step is None or step.expected or step.exit:
                step = Step(section, number)
                scripts[-1][1].append(step)
            step.commands.append(line)
    return [script for script in scripts if script[1]]


def mismatch(step, output):
    """Returns how the output differs, or None."""
    at = 0
    for wanted in step.expected:
        pattern = re.compile(".*?".join(re.escape(part) for part in wanted.split("...")), re.DOTALL)
        found = pattern.search(output, at)
        if found is None:
            return f"did not print {wanted}"
        at = found.end()
    return None


def run_script(steps, folder, environment, replace, shell="bash"):
    """Returns [(step, exit code, output)]. The exit code is None if the step was not reached or did not end."""
    lines = []
    for number, step in enumerate(steps):
        text = replace("\n".join(step.commands))
        lines += ["{", text, f"}} >{folder}/{number}.out 2>&1", f"echo $? >{folder}/{number}.code"]
    path = os.path.join(folder, "script")
    with open(path, "w", encoding="utf-8") as file:
        # Background processes of the script are stopped at its end.
        file.write("trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT\n" + "\n".join(lines) + "\n")
    start = os.path.join(folder, "start")
    os.mkdir(start)
    for name in os.listdir(ROOT):
        os.symlink(os.path.join(ROOT, name), os.path.join(start, name))
    fault = ""
    try:
        done = subprocess.run(
            [shell, path],
            cwd=start,
            env=environment,
            timeout=SECONDS,
            check=False,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
        fault = done.stderr
    except subprocess.TimeoutExpired:
        fault = f"the script did not end within {SECONDS} s"
    results = []
    for number, step in enumerate(steps):
        code, output = None, fault
        if os.path.exists(f"{folder}/{number}.out"):
            with open(f"{folder}/{number}.out", encoding="utf-8", errors="replace") as file:
                output = file.read() or fault
        if os.path.exists(f"{folder}/{number}.code"):
            with open(f"{folder}/{number}.code", encoding="utf-8") as file:
                code = int(file.read())
        results.append((step, code, output))
    return results


def faults_by_section(page, results):
    sections = {}
    for step, code, output in results:
        faults = sections.setdefault(step.section, [])
        fault = mismatch(step, output)
        if code != step.exit:
            ended = "did not end" if code is None else f"exited with {code}, expected {step.exit}"
            fault = f"{ended}{'; ' + fault if fault else ''}"
        if fault:
            faults.append(
                f"{page}:{step.line}: {fault}\n    "
                + "\n    ".join(step.commands)
                + "\n  output:\n    "
                + output[-3000:].replace("\n", "\n    ")
            )
    return sections


def run_with_nodes(nodes, steps):
    """Runs a script against a new cluster. Returns what run_script does."""
    with (
        ScriptCluster(nodes, STEADY if nodes > 1 else ()) as cluster,
        tempfile.TemporaryDirectory(prefix="lethe-guide-") as folder,
    ):
        os.mkdir(os.path.join(folder, "tmp"))

        def replace(commands):
            commands = re.sub(r"/tmp/lethe|\bbuild(?=/\w+\.)", os.path.join(folder, "tmp"), commands)
            commands = commands.replace("/usr/share/lethe/", os.path.join(ROOT, "scripts", ""))
            return re.sub(r"localhost:500([123])", lambda m: f"localhost:{cluster.port(int(m[1]))}", commands)

        environment = dict(
            os.environ,
            **cluster.environment,
            PATH=BIN + ":" + os.environ["PATH"],
            LETHE_SERVER=f"http://{cluster.server(1)}",
        )
        return run_script(steps, folder, environment, replace)


def check_section(section, faults):
    if section == "Go" and shutil.which("go") is None:
        raise MissingTool("go is not installed")
    check(not faults, "\n".join(faults))


def run_page(runner, page, text):
    for nodes, steps in read_page(text):
        results = run_with_nodes(nodes, steps)
        for section, faults in faults_by_section(page, results).items():
            runner.run(f"{page}: {section}", check_section, section, faults)


SELF = """# one
<!-- nodes: 0 -->
```sh
A=5; echo "{$A, 6}"
#> {5...6}
false
#> exit 1
```
# two
```sh
echo wrong
#> right
```
# three
```sh
sh -c 'exit 3'
```
# four
```sh
echo b a
#> a
#> b
```
"""


def check_self():
    """Checks this program with a page whose last three sections are wrong."""
    ((_, steps),) = read_page(SELF)
    with tempfile.TemporaryDirectory() as folder:
        sections = faults_by_section("", run_script(steps, folder, os.environ, str))
    equal([name for name, faults in sections.items() if faults], ["two", "three", "four"], "sections reported as wrong")


def main():
    runner = Runner()
    check_self()
    for page in sys.argv[1:] or sorted(glob.glob("docs/**/*.md", root_dir=ROOT, recursive=True)):
        with open(os.path.join(ROOT, page), encoding="utf-8") as file:
            text = file.read()
        if page in sys.argv or re.search("^#>", text, re.M):
            run_page(runner, page, text)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main())
