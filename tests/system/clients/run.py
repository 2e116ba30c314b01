# SPDX-License-Identifier: Apache-2.0
"""Tests the clients of api/clients against three nodes. A client that lacks a tool is skipped.

The arguments select the tests whose name contains one of them, such as `typescript` or `erasure`.
FULL=1 adds the packages, the types of Python, two more places, and more forks, kills and pauses."""
import concurrent.futures
import contextlib
import os
import shutil
import sys

from tests.lib import Runner, Skip, TemporaryCluster, free_port, run, tests_in
from tests.lib.programs import CLIENT_PYTHON

from . import contract, packages, suite
from .drivers import COMPILED, HERE, IS_FULL, BrowserDriver, ProcessDriver


def python_hosts(nodes):
    if run([CLIENT_PYTHON, "-c", "import uvloop"], may_fail=True)[0]:
        raise Skip("no uvloop: scripts/install-deps")
    run([CLIENT_PYTHON, os.path.join(HERE, "hosts.py"), nodes.node(1).address, free_port()], 240)


def typescript_hosts(nodes):
    module = os.path.join(COMPILED, "index.js")
    run(["node", os.path.join(HERE, "hosts.mjs"), module, nodes.node(1).address, free_port()], 240)


def for_each(test, nodes, drivers):
    """The clients use different channels, so they run at the same time."""

    def run_with(call):
        try:
            test(nodes, call)
        except Exception as fault:
            fault.add_note(f"with the client '{call.name}'")
            raise

    with concurrent.futures.ThreadPoolExecutor(len(drivers)) as pool:
        list(pool.map(run_with, drivers))


def find_places(runner):
    """Returns the names of the drivers that can run here."""
    places = []
    if run([CLIENT_PYTHON, "-c", ""], may_fail=True)[0] == 0:
        places += ["plain", "fork", "loops", "cancels"]
    else:
        runner.skip("Python", "no httpx: scripts/install-deps")
    if not (shutil.which("tsc") and shutil.which("node")):
        runner.skip("TypeScript", "no tsc or no node: scripts/install-deps")
    elif runner.run("TypeScript compiles", packages.compile_typescript):
        places.append("node")
        if all(map(shutil.which, ("chromium", "chromedriver", "esbuild"))):
            places.append("chromium")
        else:
            runner.skip("TypeScript in Chromium", "no browser or no esbuild: scripts/install-deps test ui")
    if not IS_FULL:  # these run the same code as another place
        repeated = {"plain", "node"} if "chromium" in places else {"plain"}
        places = [name for name in places if name not in repeated]
    return places


def tests_of(nodes, drivers):
    """Returns {name: (test, arguments ...)}. The last two leave the cluster changed."""
    tests = {}
    if any(call.is_python for call in drivers):
        if IS_FULL:
            tests["python: types"] = (packages.python_types,)
            tests["python: package"] = (packages.python_package, nodes)
        tests["python: hosts"] = (python_hosts, nodes)
    if typescript := [call for call in drivers if not call.is_python]:
        if IS_FULL:
            tests["typescript: package"] = (packages.typescript_package, nodes)
        tests["typescript: names"] = (packages.typescript_names,)
        tests["typescript: hosts"] = (typescript_hosts, nodes)
        tests["typescript: many open rooms"] = (for_each, suite.many_open_rooms, nodes, typescript)
    for name, test in (tests_in(vars(contract)) | tests_in(vars(suite))).items():
        tests[f"all: {name}"] = (for_each, test, nodes, drivers)
    one_of_each_language = list({call.is_python: call for call in drivers}.values())
    exporters = drivers if IS_FULL else one_of_each_language
    tests["all: an export of several requests"] = (for_each, suite.export_of_several_requests, nodes, exporters)
    tests["all: kills and pauses"] = (suite.kills_and_pauses, nodes, drivers)
    tests["all: kills and pauses, then a restore"] = (suite.restore, nodes, drivers)
    return tests


def main(words):
    runner = Runner()
    places = find_places(runner)
    if not places:
        return runner.finish()
    page_port = free_port()
    flags = [f"--cluster-slot-count={suite.SLOTS}", f"--http-cors-origins=http://127.0.0.1:{page_port}"]
    with TemporaryCluster(*flags) as nodes, contextlib.ExitStack() as stack:
        drivers = []
        for name in places:
            drivers.append(BrowserDriver(stack, page_port) if name == "chromium" else ProcessDriver(stack, name))
            drivers[-1].connect(nodes.servers())
        print("     clients:", *places, flush=True)
        for name, (test, *arguments) in tests_of(nodes, drivers).items():
            if not words or any(word in name for word in words):
                runner.run(name, test, *arguments)
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
