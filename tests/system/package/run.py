# SPDX-License-Identifier: Apache-2.0
"""Tests the Debian package in a container with systemd: install, start, kill, reload, stop, upgrade, remove and purge,
and the sandbox of the unit.

  python3 -m tests.system.package.run [--base NAME] [--project NAME]

BUILD is the build folder (default: build); `make deb-next` creates the packages. The image is based on --base
(default: lethe-base:SUITE, with the release of this machine). Without a container engine that can run systemd the
tests are skipped."""
import argparse
import json
import os
import platform
import re
import sys
import tempfile
import time

from tests.lib import BUILD, PATIENCE, ROOT, Skip, check, equal, retry, stays
from tests.system.docker.engine import command, docker, run_in_turn

SYSTEMD_IMAGE = "lethe-systemd:latest"
# With documentation, as on a normal machine.
SYSTEMD_DOCKERFILE = """FROM {base}
RUN rm -f /etc/dpkg/dpkg.cfg.d/lethe-base && apt-get -q update && DEBIAN_FRONTEND=noninteractive \
    apt-get -q -y install --no-install-recommends systemd systemd-sysv dbus \
    && rm -rf /var/lib/apt/lists/* /usr/sbin/policy-rc.d
STOPSIGNAL SIGRTMIN+3
CMD ["/lib/systemd/systemd"]
"""
# Needed by systemd for the namespaces and filters of services.
RIGHTS = [
    "--cap-add",
    "SYS_ADMIN",
    "--cap-add",
    "SYS_PTRACE",
    "--security-opt",
    "seccomp=unconfined",
    "--security-opt",
    "apparmor=unconfined",
    "--cgroupns=host",
    "-v",
    "/sys/fs/cgroup:/sys/fs/cgroup:rw",
    "--tmpfs",
    "/run",
    "--tmpfs",
    "/run/lock",
]
EXPOSURE_MAX = 1.5


def find_package(version):
    found = [
        name
        for name in os.listdir(os.path.join(BUILD, "deb"))
        if re.fullmatch(rf"lethe_{re.escape(version)}_[a-z0-9]+\.deb", name)
    ]
    check(len(found) == 1, f"{len(found)} packages of version {version} in {BUILD}/deb: run make deb-next first")
    return found[0]


class Machine:
    """A container with systemd, and with the two packages in /packages."""

    def __init__(self, options):
        need_systemd(options.base)
        self.name, self.base = options.project, options.base
        with open(os.path.join(ROOT, "VERSION"), encoding="utf-8") as file:
            self.version = file.read().strip()
        self.next_version = f"{self.version}+next"
        self.packages = {v: find_package(v) for v in (self.version, self.next_version)}
        self.count, self.sent = 0, []  # sent messages, and those that were not deleted

    def start(self):
        docker(
            "run",
            "-d",
            "--name",
            self.name,
            "--hostname",
            "lethe-package",
            *RIGHTS,
            "-v",
            f"{BUILD}/deb:/packages:ro",
            SYSTEMD_IMAGE,
        )

        def is_up():
            state = self.sh("systemctl is-system-running", may_fail=True)
            return state in ("running", "degraded")

        retry(is_up, PATIENCE, "systemd runs as the first process")

    def down(self):
        docker("rm", "-f", self.name, may_fail=True)

    def logs(self):
        return self.sh(
            "journalctl --no-pager -n 40 -u lethed 2>&1; systemctl status --no-pager lethed 2>&1", may_fail=True
        )

    def sh(self, script, seconds=60, may_fail=False):
        return docker("exec", self.name, "sh", "-c", script, seconds=seconds, may_fail=may_fail)

    def install(self, version):
        return self.sh(
            "export DEBIAN_FRONTEND=noninteractive; apt-get -q update >/dev/null; apt-get -q -y "
            f"install --no-install-recommends /packages/{self.packages[version]} 2>&1",
            300,
        )

    def show(self, name):
        return self.sh(f"systemctl show -p {name} --value lethed")

    def pid(self):
        pid = self.show("MainPID")
        check(pid != "0", "lethed does not run")
        return pid

    def send(self):
        self.count += 1
        text = f"message {self.count}"
        self.sh(f"lethectl send 2/room '{text}'")
        self.sent.append(text)

    def check_messages(self):
        reply = json.loads(self.sh("lethectl get 2/room -o json --limit 1000"))
        found = [m["payload"] for m in reply["messages"]]
        check(found == self.sent, f"acknowledged and not deleted: {self.sent}, found {found}")

    def owner(self, path):
        return self.sh(f"stat -c '%U:%G:%a' {path}")


# ---- tests; each continues with the state of the previous one ------------------------------------


def works_without_systemd(one):
    """without systemd: install, run manually as the user lethe, purge"""
    text = docker(
        "run",
        "--rm",
        "-v",
        f"{BUILD}/deb:/packages:ro",
        one.base,
        "sh",
        "-ec",
        f"""
        export DEBIAN_FRONTEND=noninteractive
        apt-get -q update >/dev/null
        apt-get -q -y install --no-install-recommends /packages/{one.packages[one.version]} >/dev/null 2>&1
        lethed --version; lethectl --version
        lethed --config /etc/lethe/lethe.yaml --check-config
        su -s /bin/sh -c 'exec lethed --config /etc/lethe/lethe.yaml' lethe 2>/tmp/log &
        tries=0
        until lethectl health --timeout 1s 2>/dev/null; do
            tries=$((tries + 1)); [ $tries -lt 50 ] || {{ cat /tmp/log; exit 1; }}; sleep 0.2
        done
        lethectl send 2/room hello
        kill $(pidof lethed)
        wait
        dpkg --purge lethe
        [ ! -e /etc/lethe ] && [ -d /var/lib/lethe/db ] && [ ! -e /usr/bin/lethed ] && echo purged
        """,
        seconds=300,
    )
    for line in (
        f"lethed {one.version}",
        "the configuration is valid",
        "seq 1,",
        "kept /var/lib/lethe, which is not empty",
        "purged",
    ):
        check(line in text, f"no '{line}' in: {text}")


def installs(one):
    """installation creates user, folder and configuration, and starts nothing"""
    one.start()
    text = one.install(one.version)
    check("systemctl enable --now lethed" in text, f"the next step is not explained: {text}")
    equal(one.sh("dpkg-query -W -f '${db:Status-Status} ${Version}' lethe"), f"installed {one.version}")
    check(one.sh("systemctl is-enabled lethed", may_fail=True) == "disabled", "the service was enabled")
    check(one.show("ActiveState") == "inactive", "the service was started")
    check(one.owner("/var/lib/lethe") == "lethe:lethe:750", f"data directory: {one.owner('/var/lib/lethe')}")
    check(one.sh("getent passwd lethe").endswith(":/var/lib/lethe:/usr/sbin/nologin"), "wrong user")
    check("/etc/lethe/lethe.yaml" in one.sh("dpkg-query -W -f '${Conffiles}' lethe"), "no conffile")
    check(one.sh("dpkg --verify lethe") == "", one.sh("dpkg --verify lethe"))
    check(
        one.sh("ldd /usr/bin/lethed /usr/bin/lethectl | grep 'not found'", may_fail=True) == "", "a library is missing"
    )


def unit_is_sound(one):
    """systemd-analyze reports no problem of the unit, and a low exposure"""
    text = one.sh("systemd-analyze verify --man=no /lib/systemd/system/lethed.service 2>&1")
    check("lethed" not in text, text)
    text = one.sh("systemd-analyze security --no-pager lethed | tail -n 1")
    exposure = float(re.search(r"lethed\.service: ([0-9.]+)", text)[1])
    check(exposure <= EXPOSURE_MAX, text)
    return f"exposure {exposure}"


def starts_when_it_serves(one):
    """enable --now returns when the node is ready"""
    one.sh("systemctl enable --now lethed && lethectl health --timeout 1s")
    check(one.show("Type") == "notify" and one.show("SubState") == "running", one.show("SubState"))
    for _ in range(5):
        one.send()
    one.check_messages()
    one.sh("lethectl delete --yes 2/room 2-3")
    one.sent[1:3] = []
    one.check_messages()


def sandbox_is_in_force(one):
    """the process is not root, has no capabilities and no core files, and writes only to its folder"""
    status = one.sh(f"cat /proc/{one.pid()}/status")
    for name, wanted in (
        ("CapEff", "0000000000000000"),
        ("CapBnd", "0000000000000000"),
        ("NoNewPrivs", "1"),
        ("Seccomp", "2"),
    ):
        check(re.search(rf"^{name}:\s+{wanted}$", status, re.M), f"{name} is not {wanted}: {status}")
    check(not re.search(r"^Uid:\s+0\b", status, re.M), "it runs as root")
    mounts = [line.split() for line in one.sh(f"cat /proc/{one.pid()}/mountinfo").splitlines()]
    options = {line[4]: line[5].split(",") for line in mounts}
    check("ro" in options["/"] and "rw" in options["/var/lib/lethe"], f"mounts: {options}")
    check("ro" in options.get("/home", ["ro"]), f"/home: {options.get('/home')}")
    limits = one.sh(f"cat /proc/{one.pid()}/limits")
    check(re.search(r"^Max core file size\s+0\s+0\s", limits, re.M), limits)
    # The container engine may have a lower limit.
    most = re.search(r"^Max open files\s+\S+\s+(\S+)", one.sh("cat /proc/1/limits"), re.M)[1]
    wanted = min(65536, int(most)) if most != "unlimited" else 65536
    check(re.search(rf"^Max open files\s+{wanted}\s", limits, re.M), limits)


def is_started_again(one):
    """kill -9: systemd restarts the process, and no acknowledged message is lost"""
    before = one.pid()
    one.send()
    one.sh(f"kill -9 {before}")
    began = time.monotonic()

    def is_back():
        check(one.show("MainPID") not in (before, "0"), "not restarted")
        check(one.show("SubState") == "running", one.show("SubState"))
        return True

    retry(is_back, PATIENCE, "it is restarted")
    spent = time.monotonic() - began
    check(one.show("NRestarts") == "1", f"{one.show('NRestarts')} restarts")
    one.check_messages()
    return f"serves after {spent:.1f} s"


def reloads(one):
    """systemctl reload: the process reloads its configuration"""
    before = one.pid()
    one.sh("sed -i 's/^  #level: .*/  level: debug/' /etc/lethe/lethe.yaml && systemctl reload lethed")
    retry(
        lambda: "configuration reloaded" in one.sh("journalctl --no-pager -u lethed"),
        PATIENCE,
        "the configuration was read again",
    )
    check(one.pid() == before and one.show("ActiveState") == "active", "it is another process")


def wrong_configuration_is_told(one):
    """with a wrong configuration, the process exits with an error in the journal, and is not restarted"""
    one.sh("systemctl stop lethed; cp /etc/lethe/lethe.yaml /var/tmp/ && echo 'no_such_key: 1' >>/etc/lethe/lethe.yaml")
    one.sh("systemctl start lethed", may_fail=True)
    stays(lambda: one.show("NRestarts") == "0", 4, "it is not restarted")  # longer than RestartSec
    check(
        one.show("ActiveState") == "failed" and one.show("ExecMainStatus") == "2",
        f"{one.show('ActiveState')} {one.show('ExecMainStatus')}",
    )
    check("no_such_key" in one.sh("journalctl --no-pager -n 5 -u lethed"), "the journal has no reason")
    one.sh("cp /var/tmp/lethe.yaml /etc/lethe/lethe.yaml && systemctl start lethed")
    one.check_messages()


def stops_under_load(one):
    """systemctl stop stops the process under load, and need not kill it"""
    one.sh("for client in 1 2 3 4; do (while lethectl send 2/load hello; do :; done) >/tmp/load-$client 2>&1 & done")
    retry(lambda: int(one.sh("lethectl get 2/load | grep -c hello")) > 8, PATIENCE, "the clients send")
    one.sh("systemctl stop lethed")
    check(
        (one.show("Result"), one.show("ExecMainStatus"), one.show("ActiveState")) == ("success", "0", "inactive"),
        one.show("Result"),
    )
    stays(lambda: one.show("ActiveState") == "inactive", 3, "it is not restarted")
    one.sh("systemctl start lethed")
    one.check_messages()


def upgrades(one):
    """upgrade: the node runs until it is restarted; configuration and messages are kept"""
    before = one.pid()
    text = one.install(one.next_version)
    check("restart the nodes one by one" in text, f"the restart is not explained: {text}")
    check(one.pid() == before, "the upgrade restarted the node")
    one.send()
    check(one.sh("lethed --version").split()[1] == one.next_version, one.sh("lethed --version"))
    own = one.sh("lethed --config /etc/lethe/lethe.yaml --print-config | grep '# file, '").splitlines()
    check(
        [line.split()[:2] for line in own] == [["data_dir:", '"/var/lib/lethe"'], ["level:", "debug"]],
        f"all other values must be the defaults of the later version: {own}",
    )
    one.sh("systemctl restart lethed")
    check(
        one.next_version in one.sh("journalctl --no-pager -u lethed | grep starting | tail -n 1"),
        "the later version does not run",
    )
    check(one.sh("systemctl is-enabled lethed") == "enabled", "it is not enabled any more")
    one.send()
    one.check_messages()


def goes_back(one):
    """downgrade with the same data"""
    one.sh(f"DEBIAN_FRONTEND=noninteractive dpkg -i /packages/{one.packages[one.version]} && systemctl restart lethed")
    check(one.sh("lethed --version").split()[1] == one.version, one.sh("lethed --version"))
    one.check_messages()


def removes(one):
    """removal stops the process, and keeps configuration and messages for the next installation"""
    one.sh("DEBIAN_FRONTEND=noninteractive apt-get -q -y remove lethe", 120)
    check(
        one.sh("pidof lethed; ls /usr/bin/lethe* /lib/systemd/system/lethed.service 2>/dev/null", may_fail=True) == "",
        "something is left",
    )
    check(one.sh("systemctl is-active lethed", may_fail=True) == "inactive", "it still runs")
    one.sh("test -f /etc/lethe/lethe.yaml && test -d /var/lib/lethe/db")
    one.install(one.version)
    check(one.sh("systemctl is-enabled lethed") == "enabled", "the operator's choice was forgotten")
    one.sh("systemctl start lethed")
    one.check_messages()


def purges(one):
    """purging deletes the configuration, but neither messages nor their owner"""
    text = one.sh("DEBIAN_FRONTEND=noninteractive apt-get -q -y purge lethe 2>&1", 120)
    check("kept /var/lib/lethe, which is not empty" in text, text)
    check(one.sh("ls -d /etc/lethe", may_fail=True).endswith("No such file or directory"), "/etc/lethe is left")
    check(one.owner("/var/lib/lethe/db").startswith("lethe:lethe:"), "its user is gone, its messages are not")
    one.install(one.version)
    one.sh("systemctl start lethed")
    one.check_messages()
    one.sh("systemctl stop lethed && find /var/lib/lethe -mindepth 1 -delete")
    one.sh("DEBIAN_FRONTEND=noninteractive apt-get -q -y purge lethe 2>&1", 120)
    check(one.sh("ls -d /var/lib/lethe", may_fail=True).endswith("No such file or directory"), "the folder is left")
    check(one.sh("getent passwd lethe", may_fail=True) == "", "the user is left")


TESTS = [
    works_without_systemd,
    installs,
    unit_is_sound,
    starts_when_it_serves,
    sandbox_is_in_force,
    is_started_again,
    reloads,
    wrong_configuration_is_told,
    stops_under_load,
    upgrades,
    goes_back,
    removes,
    purges,
]


def need_systemd(base):
    """Builds the image with systemd and starts a container, or raises Skip."""
    with tempfile.TemporaryDirectory() as folder:
        with open(os.path.join(folder, "Dockerfile"), "w", encoding="utf-8") as file:
            file.write(SYSTEMD_DOCKERFILE.format(base=base))
        command(["docker", "build", "-q", "-t", SYSTEMD_IMAGE, folder], 600, DOCKER_BUILDKIT="0")
    code, text = command(["docker", "run", "--rm", *RIGHTS, SYSTEMD_IMAGE, "true"], may_fail=True)
    if code != 0:
        raise Skip(f"the engine gives no container the rights that systemd needs: {text[-200:]}")


def read_options(description, project):
    parser = argparse.ArgumentParser(description=description.splitlines()[0])
    parser.add_argument(
        "--base",
        default=os.environ.get("BASE") or f"lethe-base:{platform.freedesktop_os_release().get('VERSION_CODENAME')}",
    )
    parser.add_argument("--project", default=project)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(run_in_turn(TESTS, read_options(__doc__, "lethe-package-test"), Machine))
