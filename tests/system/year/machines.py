# SPDX-License-Identifier: Apache-2.0
"""The machines of the guides for operators, as folders and processes, and a reader who types their commands.

The commands run as they stand in the guides, with one change: /etc, /var and the package's scripts are replaced by
paths that need no privileges. The script `command` stands in for ssh, systemctl and the like, and the preloaded library
for the network. tests/system/package/guides.py follows the same guides with real packages and systemd.
"""
import contextlib
import glob
import os
import re
import shutil
import ssl

from tests.lib import LETHECTL, LETHED, ROOT, Failure, Node, check, free_port, run, wait_until
from tests.lib.guides import YOURS, commands_of, in_terminal, places_of, stop_at_failure
from tests.lib.proxy import Proxy

from .model import LIMIT_S

HERE = os.path.dirname(__file__)
SLOTS = 16
HTTP_PORT, PEER_PORT = 5001, 11110  # of the guides
STAND_INS = ("ssh", "scp", "apt-get", "systemctl", "chgrp", "chown")
# What differs from the defaults. Small caches are full early, so that growth shows. The interval of the checks is
# measured by the monotonic clock, which does not step.
OPTIONS = {
    "LETHE_CLUSTER_SLOT_COUNT": SLOTS,
    "LETHE_CLUSTER_CHECK_INTERVAL": "30s",
    "LETHE_STORAGE_MEMORY_BYTES": "16MiB",
    "LETHE_STORAGE_BALLAST_BYTES": "4MiB",
    "LETHE_STORAGE_SOFT_FREE_BYTES": "1MiB",
}


def localized(commands):
    """Replaces the paths that only root can write."""
    commands = commands.replace("/ops/restore ", "/ops/restore --data-dir /var/lib/lethe --aside /var/tmp/lethe-old ")
    commands = re.sub(r"(?<=[ :])/(etc|var)/", r"\1/", commands)
    return commands.replace("/usr/share/lethe/", os.path.join(ROOT, "scripts", ""))


class Machine(Node):
    """The machine dbN and its node. `id` is N, whatever id the cluster has given to the node."""

    def __init__(self, folder, number):
        super().__init__(os.path.join(folder, f"db{number}"), number)
        self.name = f"db{number}"
        self.peer_port = free_port()
        self.data_dir = os.path.join(self.directory, "var/lib/lethe")
        self.program = os.path.join(self.directory, "bin/lethed")
        self.arguments = ["--config", "etc/lethe/lethe.yaml"]
        self.environment = {
            **OPTIONS,
            "LETHE_NODE_NAME": self.name,
            "LETHE_HTTP_LISTEN": self.address,
            "LETHE_HTTP_ADVERTISE": f"{self.name}.example.org:{HTTP_PORT}",
            "LETHE_CLUSTER_LISTEN": f"127.0.0.1:{self.peer_port}",
        }
        self.must_run = False  # False: the test has stopped it, or expects its end
        for path in "etc/lethe", "var/lib/lethe", "var/tmp":
            os.makedirs(os.path.join(self.directory, path), mode=0o700)

    def turn_on(self):
        self.start(("env", "-C", self.directory, *(f"{name}={value}" for name, value in self.environment.items())))
        self.must_run = True

    def shut_down(self):
        self.must_run = False
        code = self.stop()
        check(not code, f"{self.name} exited with {code} on SIGTERM")

    def crash(self):
        self.must_run = False
        return self.kill()

    def empty_volume(self):
        shutil.rmtree(self.data_dir)
        os.mkdir(self.data_dir, 0o700)

    def serve_systemctl(self):
        """Carries out the request of a waiting `systemctl`, if there is one."""
        path = os.path.join(self.directory, "request")
        if not os.path.exists(path):
            return
        with open(path, encoding="ascii") as file:
            verb = file.read().split()[0]
        check(verb in ("enable", "start", "stop", "restart"), f"the test does not know 'systemctl {verb}'")

        if verb in ("stop", "restart") and self.is_running():
            self.shut_down()
        if verb != "stop" and not self.is_running():
            self.turn_on()
            wait_until(self.has_started, LIMIT_S, f"{self.name} has started")
        os.unlink(path)

    def has_started(self):
        """The real systemctl returns only then, because the unit has Type=notify."""
        return not self.is_running() or "lethed: serving" in self.log_text(starts=1)


class Site:
    """Your machine, and db1 to db5. `nodes` are those that belong to the cluster.

    look: is called again and again while a command runs, and raises what other threads have found."""

    def __init__(self, folder, look):
        self.folder, self.look = folder, look
        self.machines = [Machine(folder, number) for number in range(1, 6)]
        self.nodes = []
        self.home = os.path.join(folder, YOURS)
        self.orders = os.path.join(self.home, "orders")  # the folder of the installation
        self.environment = {}  # of lethe.env
        os.mkdir(self.home)

        self.stand_ins = os.path.join(folder, "stand-ins")
        os.mkdir(self.stand_ins)
        for name in STAND_INS:
            os.symlink(os.path.join(HERE, "command"), os.path.join(self.stand_ins, name))
        self.put_package("old", LETHED, LETHECTL)

        # Clients connect directly. Each link between two nodes goes through the proxy, so that it can be cut.
        pairs = [(a, b) for a in self.machines for b in self.machines]
        self.proxy = Proxy({(a.id, b.id): b.peer_port for a, b in pairs})
        for a, b in pairs:
            a.environment[f"PRELOAD_ROUTE_{b.id}_{PEER_PORT}"] = self.proxy.ports[a.id, b.id]
            os.environ[f"PRELOAD_ROUTE_{b.id}_{HTTP_PORT}"] = str(b.port)

    def close(self):
        for machine in self.machines:
            with contextlib.suppress(Failure):
                machine.crash()
        self.proxy.close()

    def path(self, *parts):
        return os.path.join(self.orders, *parts)

    def text_of(self, *parts):
        with open(self.path(*parts), encoding="utf-8") as file:
            return file.read()

    # ---- packages and credentials ----------------------------------------------------------------
    def put_package(self, version, lethed, lethectl):
        """Copies a package to each machine, in place of the old file."""
        programs = os.path.join(self.folder, "package-" + version)
        os.mkdir(programs)
        os.symlink(lethed, os.path.join(programs, "lethed"))
        os.symlink(lethectl, os.path.join(programs, "lethectl"))

        for folder in self.home, *(machine.directory for machine in self.machines):
            for old in glob.glob(os.path.join(folder, "lethe_*.deb")):
                os.unlink(old)
            os.symlink(programs, os.path.join(folder, f"lethe_{version}.deb"))

    def read_credentials(self):
        """Lets the test itself ask the nodes as the operator does."""
        lines = self.as_you("env").splitlines()
        wanted = ("LETHE_SERVER=", "LETHE_CACERT=", "LETHE_TOKEN=")
        self.environment = dict(line.split("=", 1) for line in lines if line.startswith(wanted))

        trust = ssl.create_default_context(cafile=self.environment["LETHE_CACERT"])
        trust.check_hostname = False  # the test connects to 127.0.0.1
        for machine in self.machines:
            machine.trust, machine.token = trust, self.environment["LETHE_TOKEN"]

    # ---- commands --------------------------------------------------------------------------------
    def shell_on(self, host):
        """The words that start a shell in the folder of a machine."""
        folder = os.path.join(self.folder, host)
        variables = [f"HOME={folder}", f"MACHINE={folder}", f"SITE={self.folder}"]
        return ["env", "-C", folder, *variables, f"PATH={folder}/bin:{self.stand_ins}:{os.environ['PATH']}", "bash"]

    def type_in(self, host, commands, state=None):
        """Runs commands at a terminal, and returns their output. Call it from the main thread, which meanwhile starts
        and stops the nodes for `systemctl`. state: a file in which the shell keeps its folder and its environment."""
        script = f"set -e\n{stop_at_failure(localized(commands))}"
        if state:
            script = f'[ ! -e {state} ] || . {state}\n{script}{{ export -p; echo "cd $PWD"; }} >{state}'

        def serve():
            self.look()
            for machine in self.machines:
                machine.serve_systemctl()

        code, output = in_terminal([*self.shell_on(host), "-c", script], serve)
        check(code == 0, f"{host}: exit code {code}:\n{commands}output:\n{output[-3000:]}")
        return output

    def as_you(self, commands):
        """Runs commands that no guide has as a block, in the folder of the installation."""
        return self.type_in(YOURS, f"cd ~/orders && . ./lethe.env\n{commands}\n")

    def tool(self, name, *words, may_fail=False, **environment):
        """Runs the lethectl or lethed of your machine, as tests.lib.run does. Thread: any."""
        program = os.path.join(self.home, "bin", name)
        return run([program, *words], LIMIT_S, may_fail, self.orders, **(self.environment | environment))

    @contextlib.contextmanager
    def guide(self, page, replaced=None, without=None):
        """Yields a function that runs the block of a guide with the given number, from 0 on, and returns its output.
        See commands_of for the arguments."""
        blocks = commands_of(page, replaced, without=without)

        def step(number):
            hosts = places_of(blocks[number], [node.name for node in self.nodes])[0]
            return "".join(self.type_in(one, blocks[number], os.path.join(self.folder, one, "shell")) for one in hosts)

        yield step
        for state in glob.glob(os.path.join(self.folder, "*", "shell")):
            os.unlink(state)

    def follow(self, page, replaced=None, before=None, without=None):
        with self.guide(page, replaced, without) as step:
            for number in range(len(commands_of(page, before=before, without=without))):
                step(number)
