# SPDX-License-Identifier: Apache-2.0
"""Tests the clients of api/clients against three nodes. A client that lacks a tool is skipped.

The arguments select the tests whose name contains one of them, such as `typescript` or `erasure`.
PLACES selects where the clients run, as in PLACES=fork,node. FULL=1 adds the packages, the place
`plain`, whose code the others run too, and more forks, kills and pauses. It also repeats in Chromium the tests of
answers and leaders that do not depend on a browser."""
import concurrent.futures
import contextlib
import multiprocessing
import os
import shutil
import sys

from tests.lib import MissingTool, Runner, TemporaryCluster, free_port, run, tests_in
from tests.lib.programs import CLIENT_PYTHON

from . import answers, contract, golang, leaders, packages, server_lists, suite, verdicts
from .drivers import COMPILED, HERE, IS_FULL, BrowserDriver, ProcessDriver, for_each, self_signed

PYTHON_PLACES = ["plain", "fork", "loops", "cancels"]
TYPESCRIPT_PLACES = ["node", "chromium"]
PLACES = [*PYTHON_PLACES, *TYPESCRIPT_PLACES, "go"]


def need_uvloop():
    if run([CLIENT_PYTHON, "-c", "import uvloop"], may_fail=True)[0]:
        raise MissingTool("no uvloop: scripts/install-deps")


def python_hosts(nodes):
    need_uvloop()
    run([CLIENT_PYTHON, os.path.join(HERE, "hosts.py"), nodes.node(1).address, free_port()], 240)


def typescript_hosts(nodes):
    module = os.path.join(COMPILED, "index.js")
    run(["node", os.path.join(HERE, "hosts.mjs"), module, nodes.node(1).address, free_port()], 240)


def python_sockets():
    need_uvloop()
    with self_signed() as (certificate, key):
        run([CLIENT_PYTHON, os.path.join(HERE, "sockets.py"), certificate, key], 240)


def python_sizes(nodes):
    run([CLIENT_PYTHON, os.path.join(HERE, "sizes.py"), nodes.node(1).address, free_port()], 240)


def typescript_sizes(nodes):
    module = os.path.join(COMPILED, "index.js")
    run(["node", os.path.join(HERE, "sizes.mjs"), module, nodes.node(1).address, free_port()], 240)


def find_places(runner):
    """Returns the names of the drivers that are wanted, and can run here."""
    places = os.environ.get("PLACES", "").split(",")
    if places == [""]:
        places = [name for name in PLACES if IS_FULL or name != "plain"]
    if unknown := set(places) - set(PLACES):
        sys.exit(f"run.py: no such place: {', '.join(unknown)}")

    python = [name for name in places if name in PYTHON_PLACES]
    if python and run([CLIENT_PYTHON, "-c", ""], may_fail=True)[0] != 0:
        runner.skip("Python", MissingTool("no httpx: scripts/install-deps test"))
        python = []

    typescript = [name for name in places if name in TYPESCRIPT_PLACES]
    if "chromium" in typescript and not all(map(shutil.which, ("chromium", "chromedriver", "esbuild"))):
        runner.skip("TypeScript in Chromium", MissingTool("no browser or no esbuild: scripts/install-deps test-all ui"))
        typescript.remove("chromium")
    if typescript and not (shutil.which("tsc") and shutil.which("node")):
        runner.skip("TypeScript", MissingTool("no tsc or no node: scripts/install-deps test"))
        typescript = []
    if typescript and not runner.run("TypeScript compiles", packages.compile_typescript):
        typescript = []
    has_go = "go" in places and runner.run("Go compiles", golang.compile_driver)
    return python + typescript + (["go"] if has_go else [])


def drivers_for(test, drivers):
    """Returns those that run a test of answers or leaders. Node runs the same code as a browser."""
    is_everywhere = IS_FULL or hasattr(test, "is_for_browsers")
    return [call for call in drivers if is_everywhere or not isinstance(call, BrowserDriver)]


def programs_of(nodes, drivers):
    """Returns the tests that are programs with clients and channels of their own, and so can run at the same time."""
    tests = {}
    if any(call.is_python for call in drivers):
        tests["python: hosts"] = (python_hosts, nodes)
        tests["python: sockets"] = (python_sockets,)
        tests["python: sizes"] = (python_sizes, nodes)
    if any(call.name == "node" for call in drivers):
        tests["typescript: hosts"] = (typescript_hosts, nodes)
        tests["typescript: sizes"] = (typescript_sizes, nodes)
    return tests


def tests_of(nodes, drivers):
    """Returns {name: (test, arguments ...)}.

    The first one searches all files of the nodes, which is fast only while they are few. For a similar reason, the
    tests that write much data come later: each erasure would rewrite it."""
    tests = {}
    search = answers.a_writer_that_goes_on_after_the_certificate
    if able := drivers_for(search, drivers):
        tests["answers: a writer that goes on after the certificate"] = (search, nodes, able)
    if any(call.is_python for call in drivers):
        if IS_FULL:
            tests["python: package"] = (packages.python_package, nodes)
        tests["python: the cache of the README"] = (packages.python_cache, nodes)
    if typescript := [call for call in drivers if call.language == "typescript"]:
        if IS_FULL:
            tests["typescript: package"] = (packages.typescript_package, nodes)
        tests["typescript: names"] = (packages.typescript_names,)
        for call in typescript:
            if isinstance(call, BrowserDriver):
                tests["typescript: the cache of the README"] = (packages.typescript_cache, nodes, call.browser)
        tests["typescript: many open rooms"] = (for_each, suite.many_open_rooms, nodes, typescript)
    if any(call.language == "go" for call in drivers):
        tests |= {name: (test, nodes) for name, test in tests_in(vars(golang), "go: ").items()}
    for language in sorted({"sh", *(call.language for call in drivers)}):
        tests[f"{language}: lists of servers"] = (server_lists.check_reader, language)
    for name, test in (tests_in(vars(contract)) | tests_in(vars(suite))).items():
        if able := [call for call in drivers if call.has_copies or not hasattr(test, "needs_copies")]:
            tests[f"all: {name}"] = (for_each, test, nodes, able)
    for name, test in tests_in(vars(answers)).items():
        if able := drivers_for(test, drivers):
            tests[f"answers: {name}"] = (for_each, test, nodes, able)
    if any(not isinstance(call, BrowserDriver) for call in drivers):
        tests["answers: a token for a prefix"] = (answers.a_token_for_a_prefix, nodes, drivers)
    tests["answers: each client follows another"] = (answers.each_client_follows_another, nodes, drivers)
    return tests


def last_tests_of(nodes, drivers):
    """The last two leave the cluster changed."""
    tests = {}
    one_of_each_language = list({call.language: call for call in drivers}.values())
    exporters = drivers if IS_FULL else one_of_each_language
    tests["all: an export of several requests"] = (for_each, suite.export_of_several_requests, nodes, exporters)
    tests["all: kills and pauses"] = (suite.kills_and_pauses, nodes, drivers)
    tests["all: kills and pauses, then a restore"] = (suite.restore, nodes, drivers)
    return tests


def selected(tests, words):
    """Returns the arguments for Runner.run."""
    return [(name, *test) for name, test in tests.items() if not words or any(word in name for word in words)]


@contextlib.contextmanager
def drivers_in(places):
    """Yields the drivers, and the flag with which nodes admit the browser's page."""
    port = free_port()
    with contextlib.ExitStack() as stack:
        drivers = [BrowserDriver(stack, port) if name == "chromium" else ProcessDriver(stack, name) for name in places]
        yield drivers, f"--http-cors-origins=http://127.0.0.1:{port}"


def run_shared_tests(runner, places):
    slots = f"--cluster-slot-count={suite.SLOTS}"
    with drivers_in(places) as (drivers, origins), TemporaryCluster(slots, origins) as nodes:
        for call in drivers:
            call.connect(nodes.servers())
        for test in selected(tests_of(nodes, drivers), runner.words):
            runner.run(*test)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda test: runner.run(*test), selected(programs_of(nodes, drivers), runner.words)))
        for test in selected(last_tests_of(nodes, drivers), runner.words):
            runner.run(*test)


def run_leader_tests(words, places, results):
    runner, tests = Runner(words), tests_in(vars(leaders), "leaders: ")
    with drivers_in(places) as (drivers, origins):
        tests = {name: test for name, test in tests.items() if drivers_for(test, drivers)}
        runner.run_all(tests, lambda: leaders.cluster(drivers, origins))
    for test in selected({"all: the verdicts of erasures": (verdicts.check_table, places)}, words):
        runner.run(*test)
    results.send(runner.counts)


def main(words):
    runner = Runner(words)
    places = find_places(runner)
    if not places:
        return runner.finish()
    print("     clients:", *places, flush=True)

    # Both groups mostly wait, so they run at the same time. That takes a process, because only a main thread may start
    # nodes. It is a daemon, so that it is stopped if this one is.
    received, sent = multiprocessing.Pipe(duplex=False)
    fork = multiprocessing.get_context("fork")
    child = fork.Process(target=run_leader_tests, args=(words, places, sent), daemon=True)
    child.start()
    sent.close()
    run_shared_tests(runner, places)
    runner.counts += received.recv()  # raises EOFError if the child has died
    child.join()
    return runner.finish()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
