# SPDX-License-Identifier: Apache-2.0
"""Uses docs/examples/assistant in a browser, and then searches the files of the nodes for the texts of the account."""
import contextlib
import os
import secrets
import shutil
import sys
import types

from ..cluster.lib import ROOT, STEADY, Runner, Skip, TemporaryCluster, ask, background, check, equal, free_port, retry, run, tests_in
from ..cluster.lib.search import find, read_files
from ..ui.run import Browser, shows, soon
from ..cluster.lib.programs import CLIENT_PYTHON as PYTHON

EXAMPLE = os.path.join(ROOT, "docs", "examples", "assistant")
SLOW_MODEL = """
import server
def model(turns):
    yield turns[0]
    server.lethe.erase("ann", block=True)
    yield from turns[1:]
server.model = model
for channel in ("2/talk", "3/draft"):
    server.lethe.send(channel, "", from_uid="ann")
server.answer("ann", "2/talk", "3/draft", %r)
"""


def test_an_answer_that_outlasts_the_erasure():
    """The model yields another part, or ends, after the certificate was made."""
    if run([PYTHON, "-c", ""], may_fail=True)[0]:
        raise Skip("no httpx: scripts/install-deps test")
    for count in (1, 2):
        with TemporaryCluster("--cluster-slot-count=1", count=1) as nodes:
            text = secrets.token_hex(12)
            run([PYTHON, "-c", SLOW_MODEL % ([text] * count)], cwd=EXAMPLE, LETHE_SERVER=nodes.servers())
            nodes.close()
            equal(find(read_files(nodes.directory), {text: [text.encode()]}), {}, f"{count} parts")


def test_assistant():
    if not (shutil.which("chromium") and shutil.which("chromedriver")) or run([PYTHON, "-c", ""], may_fail=True)[0]:
        raise Skip("no browser or no httpx: scripts/install-deps test ui")
    with TemporaryCluster(*STEADY, "--cluster-slot-count=4") as nodes, contextlib.ExitStack() as stack:
        port, first, second = free_port(), secrets.token_hex(12), secrets.token_hex(12)
        stack.enter_context(background([PYTHON, os.path.join(EXAMPLE, "server.py")],
                                       LETHE_SERVER=nodes.servers(), PORT=str(port)))
        browser = Browser(stack)
        retry(lambda: ask(port, "GET", "/").status == 200, 60, "the server")
        browser.go(types.SimpleNamespace(address=f"localhost:{port}"), "/")

        def found():
            return find(read_files(nodes.directory), {text: [text.encode()] for text in (first, second)})

        def say(text):
            browser.run("document.querySelector('#text').value = arguments[0]", text)
            browser.click("#ask")
        say(first)
        shows(browser, "#turns .assistant", "not a model", first)
        soon(browser, "the answer has ended", "return !document.querySelector('#regenerate').disabled")
        browser.click("#regenerate")
        shows(browser, "#draft", "I am")
        browser.click("#remove")
        soon(browser, "an empty page", "return !document.querySelector('#titles a, #turns p, #ask:disabled')")
        say(second + " and" * 2000)  # the answer takes 400 seconds
        shows(browser, "#draft", second)
        browser.call("POST", "/refresh", {})
        shows(browser, "#draft", "I am", second)
        shows(browser, "#titles", second)
        check(second in retry(found, 60, "the search finds texts before the erasure"))
        shows(browser, "#draft", second)  # the answer is still growing
        browser.run("window.confirm = () => true")
        browser.click("#erase")
        shows(browser, "#result", "is erased", "names_hash")
        browser.shot("assistant-erased")
        nodes.close()
        equal(found(), {}, "texts in the files")


if __name__ == "__main__":
    sys.exit(Runner(sys.argv[1:]).run_all(tests_in(globals()), None).finish())
