# SPDX-License-Identifier: Apache-2.0
"""The machines of the guides for operators, as containers with systemd and sshd, and a reader who types their
commands."""
import concurrent.futures
import contextlib
import os
import re
import shutil
import tempfile

from tests.lib import BUILD, ROOT, Failure, retry
from tests.lib.guides import YOURS, commands_of, in_terminal, places_of, stop_at_failure
from tests.system.docker.engine import command, docker

from .run import RIGHTS, SYSTEMD_IMAGE, find_package, need_systemd

IMAGE = "lethe-guides:latest"
YOU = "alice"
# Has what the guides assume, and nothing more. The dependencies of the package are downloaded, but not installed.
DOCKERFILE = f"""FROM {SYSTEMD_IMAGE}
RUN apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -y install --no-install-recommends openssh-server \
    && useradd --create-home --shell /bin/bash {YOU} \
    && su {YOU} -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519' \
    && install -D -m 600 ~{YOU}/.ssh/id_ed25519.pub ~/.ssh/authorized_keys \
    && echo "*.example.org $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts \
    && rm -f /etc/apt/apt.conf.d/docker-clean
COPY *.deb /srv/
RUN apt-get -q update && apt-get -q -y install --download-only /srv/*.deb
"""
SECONDS = 600


class Machines:
    """Your machine and the nodes. /var/lib/lethe of a node is a volume of its own. They begin with the package of the
    version `first`, by default the current one."""

    def __init__(self, options, first=None):
        need_systemd(options.base)
        self.project, self.nodes = options.project, []
        with open(os.path.join(ROOT, "VERSION"), encoding="utf-8") as file:
            self.version = file.read().strip()
        self.first = first or self.version
        self.crontab = None  # the command of the schedule of backups
        self.sent = 0
        self.messages = []  # acknowledged, and not deleted
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy(os.path.join(BUILD, "deb", find_package(self.version)), folder)
            with open(os.path.join(folder, "Dockerfile"), "w", encoding="utf-8") as file:
                file.write(DOCKERFILE)
            command(["docker", "build", "-q", "-t", IMAGE, folder], SECONDS, DOCKER_BUILDKIT="0")

    def start(self, *hosts):
        if YOURS in hosts:
            docker("network", "create", self.project)
        self.nodes += [host for host in hosts if host != YOURS]
        for host in hosts:
            docker(
                "run",
                "-d",
                "--name",
                f"{self.project}-{host}",
                "--label",
                f"lethe.project={self.project}",
                *RIGHTS,
                "--hostname",
                host,
                "--network",
                self.project,
                "--network-alias",
                f"{host}.example.org",
                "-v",
                "/var/lib/lethe",
                IMAGE,
            )
        for host in hosts:
            retry(lambda: self.sh(host, "systemctl is-active ssh"), 120, f"{host} has started")
            self.empty_volume(host)
            self.put_package(host, self.first)

    def down(self):
        for container in docker("ps", "-aq", "--filter", f"label=lethe.project={self.project}").split():
            docker("rm", "-f", "-v", container)
        docker("network", "rm", self.project, may_fail=True)

    def logs(self):
        return "\n".join(
            f"--- {node}\n{self.sh(node, 'journalctl --no-pager -o cat -n 15 -u lethed', may_fail=True)}"
            for node in self.nodes
        )

    def sh(self, host, script, may_fail=False):
        """Runs commands of the test, as root."""
        return docker("exec", f"{self.project}-{host}", "sh", "-ec", script, seconds=SECONDS, may_fail=may_fail)

    def as_you(self, script, may_fail=False):
        """Runs commands of the test on your machine, in the folder of the installation."""
        return docker(
            "exec",
            "-u",
            YOU,
            f"{self.project}-{YOURS}",
            "sh",
            "-ec",
            f"cd ~/orders; . ./lethe.env; {script}",
            seconds=SECONDS,
            may_fail=may_fail,
        )

    def as_cron(self, line):
        """Runs a command on your machine, with the environment that cron gives it."""
        script = 'exec env -i HOME="$HOME" PATH=/usr/bin:/bin sh -c "$0"'
        return docker("exec", "-u", YOU, f"{self.project}-{YOURS}", "sh", "-c", script, line, seconds=SECONDS)

    def beside_cron(self, script):
        """Like as_you, while the schedule of backups runs every few seconds: certificates wait for it."""
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            yours = pool.submit(self.as_you, script)
            while self.crontab and concurrent.futures.wait([yours], 3).not_done:
                self.as_cron(self.crontab)
        return yours.result()

    def put_package(self, host, version):
        self.sh(host, "rm -f /srv/*.deb")
        docker("cp", os.path.join(BUILD, "deb", find_package(version)), f"{self.project}-{host}:/srv")

    def empty_volume(self, host):
        """Makes the volume like a new ext4 file system."""
        self.sh(
            host, "cd /var/lib/lethe; find . -mindepth 1 -delete; mkdir -m 700 lost+found; chown 0:0 .; chmod 755 ."
        )

    def type_in(self, host, user, block):
        """Runs a block unchanged. The shell of a user keeps its folder and its environment until the guide ends."""
        state = f"/run/lock/shell-{user}"
        script = (
            f"if [ -e {state} ]; then . {state}; else cd {'~' if user == YOU else '/srv'}; fi\n"
            f"set -e\n{stop_at_failure(block)}"
            f'{{ export -p; echo "cd $PWD"; }} >{state}'
        )
        code, output = in_terminal(
            ["docker", "exec", "-it", "-u", user, f"{self.project}-{host}", "bash", "-lc", script]
        )
        if code != 0 or re.search(r"^(lethe\w+: )?warning|unencrypted", output, re.I | re.M):
            raise Failure(f"{user}@{host}: exit code {code}, or a warning:\n{block}output:\n{output[-3000:]}")
        return output

    @contextlib.contextmanager
    def guide(self, page, **reading):
        """Yields a function that runs the next block of a guide, and returns its output. Runs the other blocks at the
        end. reading: the arguments of commands_of."""
        blocks = commands_of(page, **reading)
        for host in [YOURS, *self.nodes]:
            self.sh(host, "rm -f /run/lock/shell-*")

        def step():
            block = blocks.pop(0)
            hosts, wanted = places_of(block, self.nodes)
            who = wanted or YOU
            with concurrent.futures.ThreadPoolExecutor(len(hosts) if block.count("apt-get") else 1) as pool:
                return "".join(pool.map(lambda host: self.type_in(host, who, block), hosts))

        yield step
        while blocks:
            step()

    def follow(self, page, **reading):
        with self.guide(page, **reading):
            pass
