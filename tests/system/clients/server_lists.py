# SPDX-License-Identifier: Apache-2.0
"""Every reader of lists of servers must pass the table server_lists.json. tests/unit/client/test_access.c gives it to
the reader of lethectl and lethe-bench. The mover and the examples use that of the Python client.

In a case, `urls` is null if the list must be refused. `in_libraries` replaces it for the client libraries, which take
a URL with a scheme as a browser does."""
import json
import os

from tests.lib import BIN, ROOT, equal, run
from tests.lib.go import go_in
from tests.lib.programs import CLIENT_PYTHON

from .drivers import COMPILED, HERE
from .golang import FLAGS
from .packages import text_of

# For each list among its arguments, a program prints a line with the URLs, or "refused".
PYTHON = """
import sys, lethe
for servers in sys.argv[1:]:
    try:
        print(",".join(lethe.AsyncClient(servers)._net.servers))
    except lethe.Invalid:
        print("refused")
"""
TYPESCRIPT = f"""
import {{ Invalid }} from "{COMPILED}/index.js";
import {{ Transport }} from "{COMPILED}/transport.js";
for (const servers of process.argv.slice(1)) {{
  try {{
    console.log(new Transport(servers, {{}}).servers.join());
  }} catch (error) {{
    console.log(error instanceof Invalid ? "refused" : error);
  }}
}}
"""
SH = f"""
. "{ROOT}/scripts/ops/lib.sh"
for ops_servers; do
    (read_servers && echo "$ops_urls") || {{ [ $? = 2 ] && echo refused; }}
done
"""
READERS = {
    "python": lambda lists: run([CLIENT_PYTHON, "-c", PYTHON, *lists])[1],
    "typescript": lambda lists: run(["node", "--input-type=module", "-e", TYPESCRIPT, *lists])[1],
    "go": lambda lists: go_in(os.path.join(HERE, "go"), "run", "./lists", *lists, **FLAGS),
    "sh": lambda lists: run(["sh", "-c", SH, "sh", *lists], PATH=f"{BIN}:{os.environ['PATH']}")[1],
}


def check_reader(language: str) -> None:
    cases = json.loads(text_of(HERE, "server_lists.json"))
    lines = READERS[language]([case["list"] for case in cases]).splitlines()
    for case, line in zip(cases, lines, strict=True):
        urls = case["urls"] if language == "sh" else case.get("in_libraries", case["urls"])
        equal(line, ",".join(urls or ["refused"]), f"what {language} makes of {case['list']!r}")
