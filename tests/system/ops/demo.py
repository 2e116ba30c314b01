# SPDX-License-Identifier: Apache-2.0
"""Tests the messages that scripts/demo makes of a changelog. `make demo-check` runs the demo itself."""
import gzip
import pathlib
import runpy
import tempfile

from tests.lib import ROOT, equal

CHANGELOG = """\
tool (1.1) unstable; urgency=low

  [ Bea Muster ]
  * Fix a crash. (Closes: #123)
  * Update the translation, thanks to carl.
  * Add a manual page that Dora Sample
    has written.
  * Apply muster.patch.
  * Send reports to eve@example.org.
  * See https://example.org/~fred/.

 -- Ann Example <ann@example.org>  Thu, 02 Jan 2020 00:00:00 +0000

tool (1.0) unstable; urgency=low

  * First release.

 -- Ann Example <ann@example.org>  Wed, 01 Jan 2020 00:00:00 +0000
"""


def test_names_no_one(_fixture):
    changelogs = runpy.run_path(f"{ROOT}/scripts/demo")["changelogs"]
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, "tool", "changelog.Debian.gz")
        path.parent.mkdir()
        path.write_bytes(gzip.compress(CHANGELOG.encode()))
        equal(
            changelogs([str(path)]),
            {"tool": [(1577923200, "author-1", "1.1: Fix a crash."), (1577836800, "author-1", "1.0: First release.")]},
        )
