# SPDX-License-Identifier: Apache-2.0
"""The clients as packages: their types, their installation, and the examples of their READMEs."""
import contextlib
import glob
import os
import pathlib
import re
import secrets
import shutil
import tempfile

from tests.lib import BUILD, PATIENCE, ROOT, check, equal, run, wait_until
from tests.lib.programs import CLIENT_PYTHON

from .drivers import CLIENTS, COMPILED

SHARED_PAGE = os.path.join(ROOT, "docs", "reference", "clients.md")
CACHES = """
const responses = new Map();
const match = (url) => responses.get(url)?.clone();
const caches = { open: () => ({ match, put: (url, response) => responses.set(url, response) }) };
"""


def text_of(*path):
    with open(os.path.join(*path), encoding="utf-8") as file:
        return file.read()


def examples_of(page, language, nodes):
    examples = re.findall(rf"```{language}\n(.*?)```", text_of(page), re.DOTALL)
    check(examples, page, "has no example")
    return [text.replace("http://localhost:5001", nodes.servers()) for text in examples]


def run_offline(project, commands, **environment):
    offline = {"PIP_NO_INDEX": "1", "npm_config_offline": "true", "npm_config_cache": os.path.join(project, ".npm")}
    run(["sh", "-ec", commands], 240, cwd=project, PATH="/usr/bin:" + os.environ["PATH"], **offline, **environment)


def install(project, language):
    """Runs the commands of a README beside the files of `make client-packages`. Returns the text of the README.
    That target has installed what apt would; tests/system/package/release.py also runs apt, on new systems."""
    shutil.copytree(os.path.join(BUILD, "clients"), project, dirs_exist_ok=True)
    readme = text_of(CLIENTS, language, "README.md")
    commands = re.sub(r"(?m)^sudo apt.*$", "", re.search(r"```sh\n(.*?)```", readme, re.DOTALL)[1])
    run_offline(project, commands)
    return readme


def install_from_git(project, language):
    """Runs the second block of commands. pip takes setuptools from the system, because it must not download it."""
    commands = re.findall(r"```sh\n(.*?)```", text_of(CLIENTS, language, "README.md"), re.DOTALL)[1]
    repository = os.path.join(project, "repository")
    shutil.copytree(os.path.join(CLIENTS, language), os.path.join(repository, "api", "clients", language))
    commit = "git init -q && git add . && git -c user.name=test -c user.email=test@example.org commit -qm test"
    run(["sh", "-ec", commit], cwd=repository)
    remove = "rm -rf *.tgz node_modules package-lock.json .venv/lib/*/site-packages/lethe*\n"
    run_offline(project, remove + commands, REPOSITORY=f"file://{repository}", PIP_NO_BUILD_ISOLATION="0")


def check_reference(readme, methods):
    equal([name for name in methods if f"`{name}(" not in readme], [], "methods that the README lacks")


def compile_typescript(folder=COMPILED):
    run(["tsc", "-p", os.path.join(CLIENTS, "typescript"), "--outDir", folder], 120)
    with open(os.path.join(folder, "package.json"), "w", encoding="utf-8") as file:
        file.write('{"type": "module"}\n')


def python_package(nodes):
    with tempfile.TemporaryDirectory(prefix="lethe-") as project:
        readme = install(project, "python")
        (licence,) = glob.glob(project + "/.venv/lib/*/site-packages/lethe_client*/**/LICENSE", recursive=True)
        equal(text_of(licence), text_of(ROOT, "LICENSE"))
        (page,) = glob.glob(project + "/.venv/lib/*/site-packages/lethe/clients.md")
        equal(text_of(page), text_of(SHARED_PAGE))
        for text in examples_of(os.path.join(CLIENTS, "python", "README.md"), "python", nodes):
            run([os.path.join(project, ".venv", "bin", "python"), "-c", text], 120, cwd=project)
        install_from_git(project, "python")
        run([os.path.join(project, ".venv", "bin", "python"), "-I", "-c", "from lethe import Client"], cwd=project)
    program = "import lethe; print(*(n for n in {*vars(lethe.Client), *vars(lethe.AsyncClient)} if n[0] != '_'))"
    check_reference(readme, run([CLIENT_PYTHON, "-c", program])[1].split())


def typescript_package(nodes):
    with tempfile.TemporaryDirectory(prefix="lethe-") as project:
        readme = install(project, "typescript")
        equal(text_of(project, "node_modules", "lethe-client", "LICENSE"), text_of(ROOT, "LICENSE"))
        equal(text_of(project, "node_modules", "lethe-client", "clients.md"), text_of(SHARED_PAGE))
        check("](clients.md)" in text_of(project, "node_modules", "lethe-client", "README.md"), "no link to that page")
        for text in examples_of(os.path.join(CLIENTS, "typescript", "README.md"), "js", nodes):
            run(["node", "--input-type=module", "-e", CACHES + text], 120, cwd=project)
        install_from_git(project, "typescript")
        run(["node", "--input-type=module", "-e", 'import { Client } from "lethe-client"'], cwd=project)
    declarations = text_of(COMPILED, "client.d.ts")
    check_reference(readme, set(re.findall(r"(?m)^    (\w+)[(<]", declarations)) - {"constructor"})


def check_cache_of_readme(nodes, run_example, folder):
    """The example shows each new text. After their delete and one more run, no file in the folder has any."""
    node, path, mark = nodes.node(1), "/v1/channels/2/room-1/messages", secrets.token_hex(8)

    def files_with_texts():
        found = []
        for file in pathlib.Path(folder).rglob("*"):
            with contextlib.suppress(FileNotFoundError):  # a browser removes files at any time
                if file.is_file() and mark.encode() in file.read_bytes():
                    found.append(file)
        return found

    for number in range(3):
        body = {"payload": mark + str(number) * 600, "client_msg_no": f"{mark}-{number}"}
        seq = node.insist("POST", path, body).json["message_seq"]
        check(body["payload"] in run_example(), "the example shows the text")
    wait_until(files_with_texts, 60, "the search finds the texts before their delete")

    node.insist("DELETE", f"{path}?start_seq=1&end_seq={seq}")
    check(mark not in run_example(), "the example shows a deleted text")
    wait_until(lambda: not files_with_texts(), PATIENCE, "the deleted texts leave the files")


def python_cache(nodes):
    examples = examples_of(os.path.join(CLIENTS, "python", "README.md"), "python", nodes)
    (text,) = (one for one in examples if "lethe.sync(" in one)
    with tempfile.TemporaryDirectory(prefix="lethe-") as folder:
        check_cache_of_readme(nodes, lambda: run([CLIENT_PYTHON, "-c", text], 120, cwd=folder)[1], folder)


def typescript_cache(nodes, browser):
    examples = examples_of(os.path.join(CLIENTS, "typescript", "README.md"), "js", nodes)
    (text,) = (one for one in examples if "lethe.sync(" in one)
    body = re.sub(r'import (.*) from "lethe-client"', r"const \1 = window.client", text)
    script = f"""
        const lines = [], console = {{ log: (...values) => lines.push(values) }};
        return (async () => {{ {body} }})().then(() => JSON.stringify(lines));"""
    check_cache_of_readme(nodes, lambda: browser.run(script), browser.folder)


def typescript_names():
    """No exported name hides one of the DOM."""
    folder = os.path.dirname(os.path.dirname(os.path.realpath(shutil.which("tsc"))))
    dom = re.findall(r"(?m)^(?:interface|type|declare \w+) (\w+)", text_of(folder, "lib", "lib.dom.d.ts"))
    exported = re.findall(r"\w+", " ".join(re.findall(r"\{(.*?)\}", text_of(COMPILED, "index.d.ts"))))
    for name in ("options.d.ts", "shapes.d.ts"):
        exported += re.findall(r"(?m)^export (?:declare )?(?:interface|type) (\w+)", text_of(COMPILED, name))
    check({"Event", "Cache"} <= set(dom) and {"Client", "TailEvent"} <= set(exported), "the lists are incomplete")
    equal(set(exported) & set(dom), set())
