# SPDX-License-Identifier: Apache-2.0
"""Tests the container image and the cluster of conf/compose: build, start, kill, disconnect, restart and upgrade.
After each step all nodes must have the same messages and digests. Then it runs the tests of pods.py.

  python3 -m tests.system.docker.run [--remove-image] [--base NAME] [--project NAME] [--image NAME]
      [--only compose|pods] [WORD ...]

scripts/base-image creates the base image (default: lethe-base:trixie) if it is missing. COMPOSE is the compose
command. Without a container engine the tests are skipped. After a failure the remaining tests are not run.
Words select the tests of Compose by name. Those from starts_in_any_order on need that one.
"""
import argparse
import contextlib
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.parse

from tests.lib import ROOT, MissingTool, ask, check, elapse, equal, free_port, retry, stays
from tests.system.guides.run import faults_by_section, read_page, run_script

from . import pods
from .engine import command, docker, run_in_turn
from .load import NODES, PATIENCE, Load, check_replaced, check_waiting, id_of, wait_refusal

COMPOSE_FILE = os.path.join(ROOT, "conf", "compose", "docker-compose.yaml")
SLOTS = 64
STALENESS_MAX_S = 5  # of a local read; see docs/reference/api.md
IMAGE_MAX_BYTES = 280 * 1000 * 1000
CHANNELS = [f"room/{n}" for n in range(12)]
PROOF_FILES = ["4712.json", "4712.json.salt", "keys.txt"]
SCENARIO = "conf/compose/scenario.md"
SCENARIO_TOOLS = ("curl", "awk", "grep", "openssl", "sed", "seq", "sleep", "tail")  # all that it needs besides Docker
SEND_SECRET = "ctl send 2/erased secret --from-uid ann\n"


def find_compose():
    """Returns the compose command: COMPOSE, `docker compose` or docker-compose."""
    named = [os.environ["COMPOSE"].split()] if os.environ.get("COMPOSE") else []
    for words in named or (["docker", "compose"], ["docker-compose"]):
        if shutil.which(words[0]) and command(words + ["version"], 30, may_fail=True)[0] == 0:
            return words
    raise MissingTool(f"no {' '.join(named[0])}" if named else "no docker-compose, nor docker with compose")


def readme():
    return pathlib.Path(COMPOSE_FILE).with_name("README.md").read_text(encoding="utf-8")


def commands_of(*headings):
    """The commands of these items of README.md."""
    script = ""
    for heading in headings:
        item = readme().partition(f"- **{heading}.**")[2]
        item = re.split(r"\n- \*\*|\n#", item)[0]
        lines = re.findall("^      (.*\n)", item, re.M)
        check(lines, f"README.md has no commands for '{heading}'")
        script += "".join(lines)
    return script


def first_commands():
    """The commands with which README.md begins: (those that name the cluster, those that try it)."""
    return re.findall(r"(?:^    .*\n)+", readme().partition("\n## ")[0], re.M)


class Set:
    """The cluster of conf/compose with its own project name, and requests to its nodes."""

    def __init__(self, options):
        self.project, self.compose_words = options.project, find_compose()
        self.image, self.base = options.image, options.base
        first = free_port(len(NODES) + 2)
        self.ports = dict(zip(NODES, range(first, first + len(NODES))))
        self.environment = dict(
            LETHE_IMAGE=self.image, LETHE_BASE=self.base, DOCKER_BUILDKIT="0", COMPOSE_DOCKER_CLI_BUILD="0"
        )
        self.prometheus_port, self.grafana_port = first + len(NODES), first + len(NODES) + 1
        self.environment.update(PROMETHEUS_PORT=str(self.prometheus_port), GRAFANA_PORT=str(self.grafana_port))
        self.environment.update({f"LETHE_PORT{n}": str(port) for n, port in self.ports.items()})
        self.token = self.environment["LETHE_TOKEN"] = secrets.token_hex(16)
        self.sent = {channel: [] for channel in CHANNELS}  # (seq, payload) as acknowledged
        self.deleted = {channel: set() for channel in CHANNELS}

    def compose(self, *words, seconds=120, may_fail=False):
        return command(
            [*self.compose_words, "-f", COMPOSE_FILE, "-p", self.project, *words], seconds, may_fail, **self.environment
        )[1]

    def follow_readme(self, *headings, **environment):
        """Runs the commands of these items of README.md in one shell, and returns their output."""
        return self.sh(f'cd "{os.path.dirname(COMPOSE_FILE)}"\n{commands_of(*headings)}', **environment)

    def adapt(self, script):
        """Gives commands of a page the Compose of this machine, and the ports of this cluster."""
        script = script.replace("docker compose", " ".join(self.compose_words))
        return re.sub(r"\b500([123])\b", lambda port: str(self.ports[int(port[1])]), script)

    def sh(self, script, **environment):
        """Runs commands of a page, and returns their output. The two variables outrank a developer's own .env."""
        environment = dict(self.environment, COMPOSE_PROJECT_NAME=self.project, COMPOSE_FILE=COMPOSE_FILE) | environment
        return command(["sh", "-ec", self.adapt(script)], 900, **environment)[1]

    @contextlib.contextmanager
    def clone(self):
        """Yields a function that runs commands in conf/compose of a new clone, which has named its cluster as README.md
        says. It is as private as a reader's can be."""
        with tempfile.TemporaryDirectory() as root:
            folder = pathlib.Path(root, "lethe", "conf", "compose")
            shutil.copytree(os.path.dirname(COMPOSE_FILE), folder, ignore=shutil.ignore_patterns(".env", "auth"))

            def sh(script, **environment):
                script = f'umask 077; cd "{folder}"\n{self.adapt(script)}'
                return command(["sh", "-ec", "unset LETHE_TOKEN; " + script], 300, **self.environment, **environment)[1]

            sh("umask 022\n" + first_commands()[0])
            equal((folder / ".env").stat().st_mode & 0o777, 0o600, "the mode of the file with the token")
            try:
                yield sh
            finally:
                sh("docker compose down -v -t 3")

    def remove_volume(self, node):
        docker("rm", "-f", self.container(node))
        docker("volume", "rm", f"{self.project}_data{node}")

    def copy_volume(self, source, target):
        """The node of a volume must not run."""
        docker(
            "run",
            "--rm",
            "-u",
            "0",
            "-v",
            f"{self.project}_{source}:/from",
            "-v",
            f"{self.project}_{target}:/to",
            "--entrypoint",
            "sh",
            self.image,
            "-c",
            "rm -rf /to/* && cp -a /from/. /to",
        )

    def bench_flags(self):
        return ["--target", ",".join(f"127.0.0.1:{port}" for port in self.ports.values()), "--token", self.token]

    def container(self, node):
        # By labels, because Compose v2 does not list stopped containers.
        found = docker(
            "ps",
            "-aq",
            "--filter",
            f"label=com.docker.compose.project={self.project}",
            "--filter",
            f"label=com.docker.compose.service=node{node}",
        ).split()
        check(len(found) == 1, f"node {node} has the containers {found}")
        return found[0]

    def inspect(self, node, form):
        return docker("inspect", "--format", form, self.container(node))

    def health(self, node):
        return self.inspect(node, "{{.State.Health.Status}}")

    def call(self, node, method, path, body=None, seconds=15, token=None):
        """(status, parsed JSON or text)"""
        headers = {"Accept": "application/json", "Authorization": f"Bearer {token or self.token}"}
        reply = ask(self.ports[node], method, path, body, headers, timeout=seconds)
        return reply.status, reply.json if "json" in reply.type else reply.body.decode()

    def is_ready(self, node):
        status, body = self.call(node, "GET", "/readyz", seconds=3)
        check(status == 200, f"node {node} is not ready: {body}")
        return True

    def wait_ready(self, nodes, seconds=PATIENCE):
        for node in nodes:
            retry(lambda: self.is_ready(node), seconds, f"node {node} is ready")

    def path(self, channel, rest=""):
        return f"/v1/channels/2/{urllib.parse.quote(channel, safe='')}{rest}"

    def send(self, node, channel, number):
        """Sends a message, and repeats it with the same client_msg_no after 503 and 504."""
        payload = f"{channel} {number} through {node}"
        body = {"payload": payload, "from_uid": "tester", "client_msg_no": f"no-{number}"}

        def once():
            status, reply = self.call(node, "POST", self.path(channel, "/messages"), body)
            check(status in (200, 201), f"send through node {node}: {status} {reply}")
            return reply["message_seq"]

        seq = retry(once, PATIENCE, f"a send through node {node}")
        self.sent[channel].append((seq, payload))

    def send_round(self, nodes, start, count):
        for number in range(start, start + count):
            for channel in CHANNELS:
                self.send(nodes[number % len(nodes)], channel, number)

    def delete(self, node, channel, start, end):
        status, reply = self.call(
            node, "DELETE", self.path(channel, f"/messages?start_seq={start}&end_seq={end}&reason=test")
        )
        check(status == 200, f"delete through node {node}: {status} {reply}")
        self.deleted[channel].update(range(start, end + 1))

    def messages(self, node, channel, consistency):
        status, reply = self.call(
            node, "GET", self.path(channel, f"/messages?start_seq=1&limit=1000&consistency={consistency}")
        )
        check(status == 200, f"{consistency} read at node {node}: {status} {reply}")
        check(reply["read"]["served_by"] == id_of(self, node), f"node {node} did not serve itself: {reply['read']}")
        return [(m["message_seq"], m["payload"]) for m in reply["messages"]]

    def expected(self, channel):
        return sorted(m for m in self.sent[channel] if m[0] not in self.deleted[channel])

    def check_view(self, node, consistency):
        for channel in CHANNELS:
            found, wanted = self.messages(node, channel, consistency), self.expected(channel)
            check(
                found == wanted,
                f"node {node}, {consistency}, {channel}: {len(found)} messages, "
                f"{len(wanted)} acknowledged and not deleted; first difference: "
                f"{next((p for p in zip(found, wanted) if p[0] != p[1]), None)}",
            )
        return True

    def digests(self, node):
        """applied index and digest of each slot on this node"""
        found = []
        for slot in range(SLOTS):
            status, reply = self.call(node, "GET", f"/v1/slots/{slot}/local")
            check(status == 200, f"slot {slot} at node {node}: {status} {reply}")
            found.append((reply["applied_index"], reply["digest"]))
        return found

    def are_equal(self):
        views = {node: self.digests(node) for node in NODES}
        for slot in range(SLOTS):
            state = {node: views[node][slot] for node in NODES}
            check(len(set(state.values())) == 1, f"slot {slot} differs: {state}")
        return True

    def check_equal(self, seconds=45):
        """Checks that every node has exactly the acknowledged messages, and that all digests are equal."""
        for node in NODES:
            retry(lambda: self.check_view(node, "local"), seconds, f"node {node}'s local reads show all messages")
        retry(self.are_equal, seconds, "all slots are equal on all nodes")

    def peers_network(self):
        names = docker(
            "network", "ls", "--format", "{{.Name}}", "--filter", f"label=com.docker.compose.project={self.project}"
        ).split()
        found = [name for name in names if name.endswith("peers")]
        check(len(found) == 1, f"which of {names} is the peers' network?")
        return found[0]

    def down(self):
        docker("rm", "-f", "-v", f"{self.project}-alone", may_fail=True)
        docker("volume", "rm", "-f", f"{self.project}_old")
        self.compose("--profile", "watch", "down", "--volumes", "--remove-orphans", "--timeout", "3", may_fail=True)

    def logs(self):
        return self.compose("logs", "--no-color", "--tail", "25", may_fail=True)


# ---- tests; each continues with the state of the previous one ------------------------------------


def image_builds(one):
    """the image builds from a clean context, and is small"""
    version = open(os.path.join(ROOT, "VERSION"), encoding="utf-8").read().strip()
    before = docker("images", "-q", "--no-trunc", one.image)
    command(
        [
            "docker",
            "build",
            "-q",
            "--force-rm",
            "--build-arg",
            f"BASE={one.base}",
            "--build-arg",
            f"VERSION={version}",
            "-t",
            one.image,
            ROOT,
        ],
        900,
        **one.environment,
    )
    if before and before != docker("images", "-q", "--no-trunc", one.image):
        docker("rmi", before, may_fail=True)  # from the last run
    size = int(docker("image", "inspect", "--format", "{{.Size}}", one.image))
    check(size < IMAGE_MAX_BYTES, f"the image has {size} bytes")
    return f"{size // 1000000} MB"


def image_is_sane(one):
    """not root, stopped with SIGTERM, a health check without a shell, no compiler, data owned by its user"""
    config = json.loads(docker("image", "inspect", "--format", "{{json .Config}}", one.image))
    check(config["User"].split(":")[0] not in ("", "0", "root"), f"user {config['User']}")
    check(config["StopSignal"] == "SIGTERM", f"stop signal {config['StopSignal']}")
    check(config["Healthcheck"]["Test"][0] == "CMD", f"health check {config['Healthcheck']}")
    check(config["Entrypoint"] == ["lethed"], f"entry point {config['Entrypoint']}")
    check(set(config["ExposedPorts"]) == {"5001/tcp"}, f"{config['ExposedPorts']}")
    for program in ("gcc", "make"):
        code = command(["docker", "run", "--rm", "--entrypoint", "which", one.image, program], 60, may_fail=True)[0]
        check(code == 1, f"{program} is in the image")
    # for HTTPS without --cacert
    docker("run", "--rm", "--entrypoint", "ls", one.image, "/etc/ssl/certs/ca-certificates.crt")
    owner = docker("run", "--rm", "--entrypoint", "stat", one.image, "-c", "%u:%g:%a", "/var/lib/lethe")
    check(owner == "10001:10001:750", f"the data directory is {owner}")


def refuses_to_be_open(one):
    """neither a single container nor Compose starts without a token"""
    code, text = command(
        ["docker", "run", "--rm", "-e", "LETHE_HTTP_LISTEN=0.0.0.0:5001", one.image], 60, may_fail=True
    )
    check(code != 0 and "LETHE_TOKEN" in text, f"exited with {code}: {text}")
    text = one.sh("! docker compose up -d --no-build", LETHE_TOKEN="")
    check("LETHE_TOKEN" in text and "random secret" in text, text)


def serves_a_test(one):
    """the command of docs/guides/test.md prints a URL, and its container goes when its input ends"""
    page = pathlib.Path(ROOT, "docs/guides/test.md").read_text(encoding="utf-8")
    line, port = re.search(r"^    (docker run .*)$", page, re.M)[1], free_port()
    words = (
        line.replace(" lethe dev", f" --name {one.project}-dev {one.image} dev").replace("5099:", f"{port}:").split()
    )
    token = secrets.token_hex(16)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(words, env=dict(os.environ, LETHE_TOKEN=token), text=True, **pipes) as process:
        equal(process.stdout.readline(), "http://0.0.0.0:5001\n")
        headers = {"Authorization": f"Bearer {token}"}
        equal(ask(port, "POST", "/v1/channels/2/room/messages", {"payload": "hi"}, headers).status, 201)
        process.kill()
    retry(lambda: docker("ps", "-aq", "--filter", f"name={one.project}-dev") == "", 60, "the container is gone")


def runs_read_only(one):
    """runs with a read-only root file system and without capabilities"""
    name = f"{one.project}-alone"
    docker(
        "run",
        "-d",
        "--name",
        name,
        "--read-only",
        "--tmpfs",
        "/tmp",
        "--cap-drop",
        "ALL",
        "--security-opt",
        "no-new-privileges",
        one.image,
    )
    retry(lambda: docker("inspect", "--format", "{{.State.Health.Status}}", name) == "healthy", 90, "it is healthy")
    check("seq 1," in docker("exec", name, "lethectl", "send", "2/room", "hello"), "it does not accept a message")
    changed = docker("diff", name)
    check(changed == "", f"it changed its root file system: {changed}")
    docker("stop", "-t", "20", name)
    code = docker("inspect", "--format", "{{.State.ExitCode}}", name)
    check(code == "0", f"it exited with {code}: {docker('logs', name)}")
    docker("rm", "-v", name)


def starts_with_one_command(one):
    """one command builds the missing image once, pulls nothing, and starts three nodes"""
    image = f"{one.project}-missing"
    docker("rmi", image, may_fail=True)
    try:
        text = one.sh(f'cd "{ROOT}" && docker compose -f conf/compose/docker-compose.yaml up -d', LETHE_IMAGE=image)
        check(text.count("Successfully tagged") == 1 and "Pulling" not in text, text)
        one.wait_ready(NODES)
    finally:
        one.down()
        docker("rmi", image, may_fail=True)


def plays_the_scenario(one):
    """scenario.md, in a POSIX shell that finds only Docker, curl and a few common tools"""
    page = pathlib.Path(ROOT, SCENARIO).read_text(encoding="utf-8")
    ((_, steps),) = read_page(one.adapt(page).replace("-p lethe-scenario", f"-p {one.project}"))
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as tools:
        for tool in (one.compose_words[0], *SCENARIO_TOOLS):
            os.symlink(shutil.which(tool), os.path.join(tools, tool))
        results = run_script(steps, folder, os.environ | one.environment | {"PATH": tools}, str, "/bin/sh")
    faults = [fault for section in faults_by_section(SCENARIO, results).values() for fault in section]
    check(not faults, "\n".join(faults))
    equal(docker("volume", "ls", "-q", "--filter", f"name={one.project}_"), "", "the volumes that are left")


def token_of(clone):
    return clone('. ./.env; echo "$LETHE_TOKEN"')


def clones_keep_apart(one):
    """the first commands of README.md; a second clone does not see the cluster, and its `down -v` leaves the data"""
    with one.clone() as first, one.clone() as second:
        text = first(first_commands()[1])
        check('"payload": "hello"' in text, text)
        first("docker compose up -d")
        equal(second("docker compose ps -q"), "", "the containers of the second clone")
        second("docker compose down -v")
        one.wait_ready(NODES)
        first(commands_of("Trying a network failure"))
        one.wait_ready(NODES)
        path, own, other = one.path("room-1", "/messages"), token_of(first), token_of(second)
        page = retry(lambda: one.call(1, "GET", path, token=own)[1].get("messages"), PATIENCE, "a read")
        equal([(message["message_seq"], message["payload"]) for message in page], [(1, "hello")], "messages")
        for node in NODES:
            ask(one.ports[node], "GET", path, expect=401)
            equal(one.call(node, "GET", path, token=other)[0], 401, "the status with the token of the second clone")


def requires_tokens(one):
    """the commands of README.md for tokens; if a node cannot read the file, it names its user"""
    with one.clone() as sh:
        sh(commands_of("Tokens").replace("delete >>auth/tokens", "delete >>auth/tokens 2>printed"))
        secret = sh("tail -n 1 printed")
        one.wait_ready(NODES)
        for node in NODES:
            ask(one.ports[node], "GET", "/v1/cluster", expect=401)
            equal(one.call(node, "GET", "/v1/cluster", token=secret)[0], 200, "the status with the new token")
            equal(one.call(node, "GET", "/v1/admin/config", token=secret)[0], 403, "the status beyond its roles")
        for words in ("run --rm -T lethectl", "exec -T node1 lethectl"):
            text = sh(f"docker compose {words} status")
            check("All 3 nodes are healthy" in text, text)
        text = sh("chmod 600 auth/tokens; ! docker compose run --rm -T node1")
        check("'/auth/tokens' as user 10001: Permission denied" in text, text)


def runs_in_a_folder(one):
    """with a folder of another owner, a node names its user; it starts with the folder that README.md makes"""
    name = f"{one.project}-alone"
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o755)
        for place in ("/var/lib/lethe", "/var/lib/lethe/data"):
            code, text = command(["docker", "run", "--rm", "-v", f"{folder}:{place}", one.image], may_fail=True)
            check(code != 0 and "as user 10001: Permission denied" in text, f"{place}: exited with {code}: {text}")

        as_root = ["docker", "run", "--rm", "-u", "0", "-v", f"{folder}:/host", "--entrypoint", "sh", one.image, "-ec"]
        try:
            command([*as_root, commands_of("A folder instead of a volume").replace("sudo ", "FOLDER=/host/1; ")])
            docker("run", "-d", "--name", name, "-v", f"{folder}/1:/var/lib/lethe", one.image)
            retry(lambda: docker("exec", name, "lethectl", "send", "2/room", "hello"), PATIENCE, "it accepts a message")
        finally:
            docker("rm", "-f", name)
            command([*as_root, "rm -rf /host/1"])


def starts_in_any_order(one):
    """started as 3, 1, 2: the cluster is created only when all three nodes are connected"""
    one.compose("up", "-d", "--no-build", "node3")
    retry(lambda: one.call(3, "GET", "/livez", seconds=3)[0] == 200, PATIENCE, "node 3 is alive")
    status, reply = one.call(3, "GET", "/readyz")
    check(status == 503, f"node 3 is ready without a majority: {status} {reply}")
    status, reply = one.call(3, "POST", one.path("room/0", "/messages"), {"payload": "hi"})
    check(status == 503, f"node 3 accepted a message without a majority: {status} {reply}")
    retry(lambda: one.health(3) == "healthy", 90, "node 3 is healthy")
    one.compose("up", "-d", "--no-build", "node1")
    retry(lambda: one.call(1, "GET", "/livez", seconds=3)[0] == 200, PATIENCE, "node 1 is alive")
    stays(lambda: all(one.call(node, "GET", "/readyz")[0] == 503 for node in (3, 1)), 5, "two of three founders wait")
    one.compose("up", "-d", "--no-build", "node2")
    one.wait_ready(NODES)


def all_become_healthy(one):
    """all containers are healthy, and only loopback ports are published"""
    for node in NODES:
        retry(lambda n=node: one.health(n) == "healthy", 90, f"node {node} is healthy")
        published = json.loads(one.inspect(node, "{{json .NetworkSettings.Ports}}"))
        check(not published.get("11110/tcp"), f"the peers' port is published: {published}")
        for network, code in ("peer", 0), ("http-", 1):
            connects = f"if : </dev/tcp/{network}{node}/11110; then echo 0; else echo 1; fi 2>/dev/null"
            said = docker("exec", one.container(node), "bash", "-c", connects).strip()
            check(said == str(code), f"a connection to {network}{node}:11110 has ended with {said}")
        check({p["HostIp"] for p in published["5001/tcp"]} == {"127.0.0.1"}, f"{published}")


def any_node_answers(one):
    """writes and linearizable reads through each node"""
    one.send_round(NODES, 0, 30)
    for node in NODES:
        one.check_view(node, "linearizable")
    one.check_equal()
    return f"{sum(len(s) for s in one.sent.values())} messages"


def deletes_reach_all(one):
    """messages deleted through any node are deleted on all nodes"""
    for number, channel in enumerate(CHANNELS):
        start = 1 + number
        one.delete(NODES[number % 3], channel, start, start + 4)
    one.check_equal()
    status, reply = one.call(2, "GET", one.path(CHANNELS[0], "/messages/3"))
    check(status == 410, f"a deleted message reads as {status} {reply}")


def survives_a_kill(one):
    """docker kill: the others continue, and the node catches up after its return, also with deletes"""
    docker("kill", one.container(2))
    one.send_round((1, 3), 30, 8)
    one.delete(3, CHANNELS[1], 20, 33)
    check(
        one.health(1) == "healthy" and one.inspect(2, "{{.State.Running}}") == "false",
        "node 1 is not healthy, or node 2 runs",
    )
    docker("start", one.container(2))
    one.wait_ready(NODES)
    one.check_equal()


def comes_back_by_itself(one):
    """kill -9: the restart policy restarts the container"""
    before = one.inspect(3, "{{.State.Pid}}")
    os.kill(int(before), signal.SIGKILL)
    one.send_round((1, 2), 38, 4)
    retry(lambda: one.inspect(3, "{{.State.Pid}}") not in (before, "0"), PATIENCE, "node 3 runs again")
    one.wait_ready(NODES)
    one.check_equal()


def survives_a_partition(one):
    """disconnected from the others, a node refuses writes and reads; then it catches up"""
    network, container = one.peers_network(), one.container(1)
    docker("network", "disconnect", network, container)
    too_stale_at = time.monotonic() + STALENESS_MAX_S + 1
    one.send_round((2, 3), 42, 8)
    one.delete(2, CHANNELS[2], 30, 45)

    def cut_off():
        return one.call(1, "GET", "/readyz", seconds=3)[0] == 503

    retry(cut_off, PATIENCE, "node 1 knows that it is alone")
    status, reply = one.call(1, "POST", one.path(CHANNELS[0], "/messages"), {"payload": "hi"})
    check(status == 503, f"a minority accepted a message: {status} {reply}")
    status, reply = one.call(1, "GET", one.path(CHANNELS[2], "/messages"))
    check(status == 503, f"a minority served a linearizable read: {status} {reply}")
    elapse(too_stale_at - time.monotonic())
    status, reply = one.call(1, "GET", one.path(CHANNELS[2], "/messages?consistency=local"))
    check(status == 503, f"a node that has missed a delete served a local read: {status} {reply}")
    check(one.health(1) == "healthy", "/livez must not depend on a majority")
    docker("network", "connect", "--alias", "peer1", network, container)
    one.wait_ready(NODES)
    one.check_equal()


def restarts_as_a_whole(one):
    """compose stop stops all nodes in time, and start restores all data"""
    one.compose("stop")
    for node in NODES:
        code = one.inspect(node, "{{.State.ExitCode}}")
        check(code == "0", f"node {node} exited with {code}")
    one.compose("start")
    one.wait_ready(NODES)
    one.check_equal()
    one.send_round(NODES, 50, 2)
    one.check_equal()


def lethectl_works_inside(one):
    """lethectl in a container reaches all nodes"""
    text = one.compose("exec", "-T", "node1", "lethectl", "status")
    check("All 3 nodes are healthy" in text, text)


def saves_and_restores(one):
    """the commands of README.md restore a full backup, without what a differential one knows as deleted"""
    with tempfile.TemporaryDirectory() as saved:
        os.chmod(saved, 0o777)  # for the user of the containers
        one.follow_readme("The first backup", SAVED=saved)
        one.delete(1, CHANNELS[3], 20, 22)
        one.sh(f'cd "{os.path.dirname(COMPOSE_FILE)}"\n' + commands_of("Backups").replace(" --if-due", ""), SAVED=saved)
        one.follow_readme(
            "Steps 2 and 3", "Step 5", "Step 6", "Backups", SAVED=saved, FIRST="node2", SOURCES="/backups/sources"
        )
        one.compose("exec", "-T", "node1", "lethectl", "backup", "end-schedule", "--yes")  # for the later tests
    one.wait_ready(NODES)
    one.check_equal()


def restored_node_waits(one):
    """a backup is restored on one node: it says why it waits, the others serve, and README.md brings it back"""
    with tempfile.TemporaryDirectory() as folder:
        one.sh(
            f"""cd "{os.path.dirname(COMPOSE_FILE)}"
            docker compose exec -T node1 lethectl backup -q >{folder}/backup
            docker compose stop node3
            docker compose run --rm -T --entrypoint rm node3 -r data
            docker compose run --rm -T node3 restore --from - --data-dir data --yes <{folder}/backup
            docker compose start node3"""
        )
    one.delete(1, CHANNELS[5], 20, 22)

    def says_why():
        check(one.compose("logs", "node3").count("start empty") > 0, "node 3 does not say what to do")
        return True

    retry(says_why, PATIENCE, "the restored node waits")
    one.send_round((1, 2), 70, 1)
    one.follow_readme("A mix of restored and old nodes")
    one.wait_ready(NODES)
    one.check_equal()


def saves_over_tls(one):
    """from another container, over TLS, into the root of a volume; a server that the client does not trust leaves no
    file"""
    name = f"{one.project}-alone"
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        command(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "rsa:2048",
                "-nodes",
                "-days",
                "1",
                "-subj",
                "/CN=localhost",
                "-addext",
                "subjectAltName=DNS:localhost",
                "-keyout",
                f"{folder}/key.pem",
                "-out",
                f"{folder}/cert.pem",
            ]
        )
        os.chmod(f"{folder}/key.pem", 0o644)
        docker(
            "run",
            "-d",
            "--name",
            name,
            "-v",
            f"{folder}:/shared:ro",
            "-e",
            "LETHE_HTTP_TLS_CERTIFICATE=/shared/cert.pem",
            "-e",
            "LETHE_HTTP_TLS_KEY=/shared/key.pem",
            one.image,
        )
        client = [
            "docker",
            "run",
            "--rm",
            "--network",
            f"container:{name}",
            "-v",
            f"{folder}:/shared",
            "-e",
            "LETHE_SERVER=https://localhost:5001",
            "--entrypoint",
            "lethectl",
            one.image,
        ]
        trusting = [*client, "--cacert", "/shared/cert.pem"]
        for _ in range(8):  # many records of TLS
            retry(lambda: command([*trusting, "send", "2/room", os.urandom(50000).hex()]), 90, "it accepts a message")
        code, text = command([*client, "backup", "--file", "/shared/backup"], may_fail=True)
        check(
            code != 0 and "certificate" in text and len(os.listdir(folder)) == 2, f"{code} {text} {os.listdir(folder)}"
        )
        command([*trusting, "backup", "--file", "/shared/backup"])
        docker("rm", "-f", "-v", name)
        docker(
            "run",
            "--rm",
            "-v",
            f"{folder}:/shared:ro",
            one.image,
            "restore",
            "--from",
            "/shared/backup",
            "--data-dir",
            "/var/lib/lethe",
            "--yes",
            seconds=120,
        )


def replaces_a_lost_volume(one):
    """under load: after a lost volume, `up -d` is all that is needed"""
    with Load(one) as work:
        old_id, others = id_of(one, 2), [one.container(node) for node in (1, 3)]
        docker("kill", one.container(2))
        one.copy_volume("data2", "old")
        one.remove_volume(2)
        work.wait_for_writes()
        one.follow_readme("A lost volume")
        one.wait_ready([2])
        check_replaced(one, 2, old_id)
        check([one.container(node) for node in (1, 3)] == others, "the other nodes were recreated")
    one.check_equal()
    return work.note


def refuses_an_old_volume(one):
    """under load: the lost volume returns, with messages that were deleted since, and serves none of them"""
    with Load(one) as work:
        old_id = id_of(one, 2)
        one.delete(1, CHANNELS[4], 15, 25)
        docker("kill", one.container(2))
        one.copy_volume("old", "data2")
        docker("start", one.container(2))
        wait_refusal(one, 2, "removed")
        status, reply = one.call(2, "GET", one.path(CHANNELS[4], "/messages?after_seq=0&consistency=local"))
        check(status == 503, f"the old volume is read: {status} {reply}")
        work.wait_for_writes()
        one.remove_volume(2)
        one.follow_readme("A lost volume")
        one.wait_ready([2])
        check_replaced(one, 2, old_id)
    one.check_equal()
    return work.note


def waits_after_two_lost_volumes(one):
    """under load: the nodes wait and say why; the commands of README.md bring the cluster back"""
    with Load(one) as work:
        work.pause()
        one.remove_volume(2)
        one.remove_volume(3)
        work.resume()
        one.follow_readme("A lost volume")
        check_waiting(one)
        with tempfile.TemporaryDirectory() as empty:
            script = re.sub(".* fetch .*", "", commands_of("Steps 2 and 3", "Step 6"))
            os.chmod(empty, 0o755)
            one.sh(f'cd "{os.path.dirname(COMPOSE_FILE)}"\n{script}', SAVED=empty, FIRST="node1", SOURCES="data")
        one.wait_ready(NODES)
    one.send_round(NODES, 60, 3)
    one.check_equal()
    return work.note


def survives_new_containers(one):
    """an upgrade under load, when ids and names differ: new containers with the old volumes, one by one"""
    with Load(one) as work:
        before = {one.container(node) for node in NODES}
        one.follow_readme("Upgrade")
        one.wait_ready(NODES)
        check(not before & {one.container(node) for node in NODES}, "a container was not replaced")
    one.check_equal()
    return work.note


@contextlib.contextmanager
def folder_for_proofs():
    """Yields the folder, its owner, and commands after which `id` names that owner. It is never root, who could write
    into any folder."""
    with tempfile.TemporaryDirectory() as folder:
        owner = os.geteuid() or 1234
        os.chown(folder, owner, -1)
        yield folder, owner, f"id() {{ echo {owner}; }}\n"


def single_container_erases(one):
    """the function of README.md for a single container saves a certificate on this machine"""
    name = f"{one.project}-alone"
    function = re.search(r"ctl\(\) \{ docker run .*\n", readme())[0]
    function = function.replace("container:lethe", f"container:{name}").replace(' lethe "$@"', f' {one.image} "$@"')
    options = re.search(r"--stop-timeout \d+ \\\n(.*) lethe\n", readme())[1].split()
    command(["docker", "run", "-d", "--name", name, *options, one.image], LETHE_TOKEN=one.token)
    retry(lambda: docker("exec", name, "lethectl", "health", "--ready") or True, PATIENCE, "it is ready")
    docker("exec", name, "lethectl", "send", "2/room", "secret", "--from-uid", "ann")
    with folder_for_proofs() as (folder, _, as_owner):
        text = one.sh(as_owner + function + commands_of("Save the keys", "Erase a person"), PROOFS=folder)
        check("VALID: 1 message was erased" in text, text)
        equal(sorted(os.listdir(folder)), PROOF_FILES, "the files on this machine")
    docker("rm", "-f", "-v", name)


def proof_outlives_the_volumes(one):
    """an erasure by README.md leaves its files with the user; they check it after a lost volume, and after `down -v`"""
    with folder_for_proofs() as (folder, owner, as_owner):

        def as_user(script):
            start = f'cd "{os.path.dirname(COMPOSE_FILE)}"\n{as_owner}{commands_of("Choose a folder")}'
            return one.sh(start + script, PROOFS=folder)

        as_user(commands_of("Save the keys") + SEND_SECRET)
        text = as_user("docker compose run --rm -T lethectl erase ann --file 4712.json --yes || echo refused")
        check("refused" in text and "4712.json.salt" in text, f"an erasure without the folder: {text}")

        text = as_user(commands_of("Erase a person"))
        check("VALID: 1 message was erased" in text, text)
        equal(sorted(os.listdir(folder)), PROOF_FILES, "the files on this machine")
        equal(os.stat(os.path.join(folder, "4712.json.salt")).st_uid, owner, "the owner of the salt")
        for node in NODES:
            found = one.compose("exec", "-T", f"node{node}", "find", "/var/lib/lethe", "-name", "4712*")
            equal(found, "", f"the files in the volume of node {node}")

        one.remove_volume(1)
        one.follow_readme("A lost volume")
        one.wait_ready(NODES)
        text = as_user(
            commands_of("Save the keys") + SEND_SECRET + commands_of("Erase a person").replace("4712", "4713")
        )
        check("VALID: 1 message was erased" in text, text)

        one.compose("down", "--volumes")
        text = as_user(commands_of("Check a certificate"))
        check("VALID: 1 message was erased" in text, text)


def ask_prometheus(one, path):
    return ask(one.prometheus_port, "GET", "/api/v1/" + path, expect=200).json["data"]


def is_watched(one):
    """the profile `watch`: Prometheus scrapes three nodes and loads the alerts; Grafana, if its image exists"""
    one.compose("--profile", "watch", "up", "-d", "--build", "prometheus", seconds=900)

    def all_up():
        found = ask_prometheus(one, "query?query=" + urllib.parse.quote('up{job="lethe"}==1'))["result"]
        check(len(found) == 3, f"up: {found}")
        return True

    retry(all_up, 60, "Prometheus has scraped three nodes")
    leaders = ask_prometheus(one, "query?query=" + urllib.parse.quote("sum(lethe_slots_led)"))["result"]
    check(leaders and leaders[0]["value"][1] == str(SLOTS), f"slots that are led: {leaders}")
    rules = [rule["name"] for group in ask_prometheus(one, "rules")["groups"] for rule in group["rules"]]
    check("LetheNoLeader" in rules and "LetheQuorumAtRisk" in rules, f"rules: {rules}")
    note = f"{len(rules)} rules"
    grafana = os.environ.get("GRAFANA_IMAGE", "grafana/grafana:13.3.1")
    if not docker("images", "-q", grafana):
        return f"{note}; Grafana not tried: no image {grafana}"
    one.compose("--profile", "watch", "up", "-d", "--no-build", "grafana")
    retry(
        lambda: ask(one.grafana_port, "GET", "/api/dashboards/uid/lethe", expect=200).json,
        60,
        "Grafana has the dashboard",
    )
    return f"{note}; Grafana has the dashboard"


TESTS = [
    image_is_sane,
    runs_read_only,
    serves_a_test,
    refuses_to_be_open,
    single_container_erases,
    runs_in_a_folder,
    starts_with_one_command,
    plays_the_scenario,
    clones_keep_apart,
    requires_tokens,
    starts_in_any_order,
    all_become_healthy,
    any_node_answers,
    deletes_reach_all,
    survives_a_kill,
    comes_back_by_itself,
    survives_a_partition,
    restarts_as_a_whole,
    lethectl_works_inside,
    saves_over_tls,
    is_watched,
    replaces_a_lost_volume,
    refuses_an_old_volume,
    survives_new_containers,
    waits_after_two_lost_volumes,
    saves_and_restores,
    restored_node_waits,
    proof_outlives_the_volumes,
]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--base", default=os.environ.get("BASE", "lethe-base:trixie"))
    parser.add_argument("--project", default="lethe-docker-test")
    parser.add_argument(
        "--remove-image", action="store_true", help="as a rule it stays: its layers make the next run fast"
    )
    parser.add_argument("--image", help="test this image instead of building one")
    parser.add_argument("--only", choices=("compose", "pods"))
    parser.add_argument("words", nargs="*")
    options = parser.parse_args()
    first = [] if options.image else [image_builds]
    options.image = options.image or "lethe:" + options.project.removeprefix("lethe-")
    chosen = [test for test in TESTS if not options.words or any(word in test.__name__ for word in options.words)]
    tests = first + (chosen if options.only != "pods" else [])
    code = run_in_turn(tests, options, Set) if tests else 0
    if code == 0 and options.only != "compose":
        code = run_in_turn(pods.TESTS, options, lambda _: pods.Pods(options.project + "-pods", options.image))
    if options.remove_image and shutil.which("docker"):
        docker("rmi", options.image, may_fail=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
