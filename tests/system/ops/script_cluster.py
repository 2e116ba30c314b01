# SPDX-License-Identifier: Apache-2.0
"""For tests of scripts and documents that use scripts/cluster.sh themselves."""
import os
import shutil
import tempfile

from tests.lib import LETHED, ROOT, free_port, run

SCRIPT = os.path.join(ROOT, "scripts", "cluster.sh")


class ScriptCluster:
    """A folder and ports for cluster.sh during a `with` block, which begins with `count` running nodes."""

    def __init__(self, count=3, flags=()):
        self.count, self.directory, self.first_port = count, tempfile.mkdtemp(prefix="lethe-ops-"), free_port(6)
        self.environment = {
            "CLUSTER_DIR": self.directory,
            "LETHED": LETHED,
            "HTTP_PORT": str(self.first_port),
            "PEER_PORT": str(self.first_port + 3),
            "FLAGS": " ".join(flags),
        }

    def __enter__(self):
        if self.count:
            self.sh("up", self.count)
        return self

    def __exit__(self, *_):
        self.sh("wipe")
        shutil.rmtree(self.directory)

    def sh(self, *words, may_fail=False):
        return run([SCRIPT, *words], 120, may_fail, **self.environment)

    def port(self, node):
        return self.first_port + node - 1

    def server(self, node):
        return f"127.0.0.1:{self.port(node)}"

    def servers(self):
        return ",".join(self.server(node) for node in range(1, self.count + 1))
