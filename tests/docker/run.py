# SPDX-License-Identifier: Apache-2.0
"""Tests the container image and the cluster of conf/compose: build, start, kill, disconnect, restart and upgrade.
After each step all nodes must have the same messages and digests.

  python3 -m tests.docker.run [--remove-image] [--base NAME] [--project NAME]

scripts/base-image creates the base image (default: lethe-base:trixie) if it is missing. COMPOSE is the compose
command. Without a container engine the tests are skipped. After a failure the remaining tests are not run.
"""
import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.parse

from ..cluster.lib import ROOT, Skip, ask, check, free_port, retry
from .engine import command, docker, run_in_turn

COMPOSE_FILE = os.path.join(ROOT, "conf", "compose", "docker-compose.yaml")
NODES = (1, 2, 3)
SLOTS = 64
IMAGE_MAX_BYTES = 200 * 1000 * 1000
CHANNELS = [f"room/{n}" for n in range(12)]


def find_compose():
    """Returns the compose command: COMPOSE, `docker compose` or docker-compose."""
    named = [os.environ["COMPOSE"].split()] if os.environ.get("COMPOSE") else []
    for words in named or (["docker", "compose"], ["docker-compose"]):
        if shutil.which(words[0]) and command(words + ["version"], 30, may_fail=True)[0] == 0:
            return words
    raise Skip(f"no {' '.join(named[0])}" if named else "no docker-compose, nor docker with compose")


def image_of(project):
    return "lethe:" + project.removeprefix("lethe-")


class Set:
    """The cluster of conf/compose with its own project name, and requests to its nodes."""

    def __init__(self, options):
        self.project, self.compose_words, self.file = options.project, find_compose(), COMPOSE_FILE
        self.image, self.base = image_of(options.project), options.base
        first = free_port(len(NODES) + 2)
        self.ports = dict(zip(NODES, range(first, first + len(NODES))))
        self.environment = dict(LETHE_IMAGE=self.image, LETHE_BASE=self.base, DOCKER_BUILDKIT="0", COMPOSE_DOCKER_CLI_BUILD="0")
        self.prometheus_port, self.grafana_port = first + len(NODES), first + len(NODES) + 1
        self.environment.update(PROMETHEUS_PORT=str(self.prometheus_port), GRAFANA_PORT=str(self.grafana_port))
        self.environment.update({f"LETHE_PORT{n}": str(port) for n, port in self.ports.items()})
        self.ids = {n: n for n in NODES}
        self.sent = {channel: [] for channel in CHANNELS}  # (seq, payload) as acknowledged
        self.deleted = {channel: set() for channel in CHANNELS}

    def compose(self, *words, seconds=120, may_fail=False):
        return command([*self.compose_words, "-f", self.file, "-p", self.project, *words], seconds, may_fail,
                       **self.environment)[1]

    def container(self, node):
        # By labels, because Compose v2 does not list stopped containers.
        found = docker("ps", "-aq", "--filter", f"label=com.docker.compose.project={self.project}",
                       "--filter", f"label=com.docker.compose.service=node{self.ids[node]}").split()
        check(len(found) == 1, f"node {node} has the containers {found}")
        return found[0]

    def inspect(self, node, form):
        return docker("inspect", "--format", form, self.container(node))

    def health(self, node):
        return self.inspect(node, "{{.State.Health.Status}}")

    def call(self, node, method, path, body=None, seconds=15):
        """(status, parsed JSON or text)"""
        reply = ask(self.ports[node], method, path, body, {"Accept": "application/json"}, timeout=seconds)
        return reply.status, reply.json if "json" in reply.type else reply.body.decode()

    def is_ready(self, node):
        status, body = self.call(node, "GET", "/readyz", seconds=3)
        check(status == 200, f"node {node} is not ready: {body}")
        return True

    def wait_ready(self, nodes, seconds=60):
        for node in nodes:
            retry(lambda: self.is_ready(node), seconds, f"node {node} is ready")

    def path(self, channel, rest=""):
        return f"/v1/channels/2/{urllib.parse.quote(channel, safe='')}{rest}"

    def send(self, node, channel, number):
        """Sends a message, and repeats it with the same client_msg_no after 503 and 504."""
        payload = f"{channel} {number} through {node}"
        body = {"payload": payload, "from_uid": "tester",
                "client_msg_no": f"no-{number}"}

        def once():
            status, reply = self.call(node, "POST", self.path(channel, "/messages"), body)
            check(status in (200, 201), f"send through node {node}: {status} {reply}")
            return reply["message_seq"]

        seq = retry(once, 30, f"a send through node {node}")
        self.sent[channel].append((seq, payload))

    def send_round(self, nodes, start, count):
        for number in range(start, start + count):
            for channel in CHANNELS:
                self.send(nodes[number % len(nodes)], channel, number)

    def delete(self, node, channel, start, end):
        status, reply = self.call(node, "DELETE", self.path(
            channel, f"/messages?start_seq={start}&end_seq={end}&reason=test"))
        check(status == 200, f"delete through node {node}: {status} {reply}")
        self.deleted[channel].update(range(start, end + 1))

    def messages(self, node, channel, consistency):
        status, reply = self.call(
            node, "GET", self.path(channel, f"/messages?from_seq=1&limit=1000&"
                                            f"consistency={consistency}"))
        check(status == 200, f"{consistency} read at node {node}: {status} {reply}")
        check(reply["read"]["served_by"] == self.ids[node] or consistency == "leader",
              f"node {node} did not serve itself: {reply['read']}")
        return [(m["message_seq"], m["payload"]) for m in reply["messages"]]

    def expected(self, channel):
        return sorted(m for m in self.sent[channel] if m[0] not in self.deleted[channel])

    def check_view(self, node, consistency):
        for channel in CHANNELS:
            found, wanted = self.messages(node, channel, consistency), self.expected(channel)
            check(found == wanted, f"node {node}, {consistency}, {channel}: {len(found)} messages, "
                                   f"{len(wanted)} acknowledged and not deleted; first difference: "
                                   f"{next((p for p in zip(found, wanted) if p[0] != p[1]), None)}")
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
        names = docker("network", "ls", "--format", "{{.Name}}", "--filter",
                       f"label=com.docker.compose.project={self.project}").split()
        found = [name for name in names if name.endswith("peers")]
        check(len(found) == 1, f"which of {names} is the peers' network?")
        return found[0]

    def down(self):
        docker("rm", "-f", "-v", f"{self.project}-alone", may_fail=True)
        self.compose("--profile", "watch", "down", "--volumes", "--remove-orphans", "--timeout", "3", may_fail=True)
        if self.file != COMPOSE_FILE:
            os.remove(self.file)
            self.file = COMPOSE_FILE

    def logs(self):
        return self.compose("logs", "--no-color", "--tail", "25", may_fail=True)


def save_output(words, path, **environment):
    with open(path, "wb") as file:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.PIPE, timeout=120,
                              env=dict(os.environ, **environment), check=False)
    check(done.returncode == 0, f"{' '.join(words)} exited with {done.returncode}: {done.stderr}")


def restore_in_image(one, folder):
    """Restores night.tar and journal of the folder into a new volume, and returns what lethed prints."""
    os.chmod(folder, 0o777)
    return docker("run", "--rm", "-v", f"{folder}:/shared:ro", "--entrypoint", "sh", one.image, "-c",
                  "tar -xf /shared/night.tar -C /tmp && lethed restore --from /tmp/night --journal /shared/journal "
                  "--data-dir /var/lib/lethe --node-id 1 --address peer1:11110", seconds=120)


# ---- tests; each continues with the state of the previous one ------------------------------------

def image_builds(one):
    """the image builds from a clean context, and is small"""
    version = open(os.path.join(ROOT, "VERSION"), encoding="utf-8").read().strip()
    before = docker("images", "-q", "--no-trunc", one.image)
    command(["docker", "build", "-q", "--force-rm", "--build-arg", f"BASE={one.base}", "--build-arg",
         f"VERSION={version}", "-t", one.image, ROOT], 900, **one.environment)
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
    check(set(config["ExposedPorts"]) == {"5001/tcp", "11110/tcp"}, f"{config['ExposedPorts']}")
    for program in ("gcc", "make", "curl"):
        code = command(["docker", "run", "--rm", "--entrypoint", "which", one.image, program], 60,
                   may_fail=True)[0]
        check(code == 1, f"{program} is in the image")
    docker("run", "--rm", "--entrypoint", "ls", one.image, "/etc/ssl/certs/ca-certificates.crt")  # for HTTPS without --cacert
    owner = docker("run", "--rm", "--entrypoint", "stat", one.image, "-c", "%u:%g:%a",
                   "/var/lib/lethe")
    check(owner == "10001:10001:750", f"the data directory is {owner}")


def refuses_to_be_open(one):
    """a single container refuses non-loopback addresses without authentication"""
    code, text = command(["docker", "run", "--rm", "-e", "LETHE_HTTP_LISTEN=0.0.0.0:5001", one.image],
                     60, may_fail=True)
    check(code != 0 and "allow_insecure" in text, f"exited with {code}: {text}")


def runs_read_only(one):
    """runs with a read-only root file system and without capabilities"""
    name = f"{one.project}-alone"
    docker("run", "-d", "--name", name, "--read-only", "--tmpfs", "/tmp", "--cap-drop", "ALL", "--security-opt",
           "no-new-privileges", one.image)
    retry(lambda: docker(
        "inspect", "--format", "{{.State.Health.Status}}", name) == "healthy", 90, "it is healthy")
    check("seq 1," in docker("exec", name, "lethectl", "send", "2/room", "hello"), "it does not accept a message")
    changed = docker("diff", name)
    check(changed == "", f"it changed its root file system: {changed}")
    docker("stop", "-t", "20", name)
    code = docker("inspect", "--format", "{{.State.ExitCode}}", name)
    check(code == "0", f"it exited with {code}: {docker('logs', name)}")
    docker("rm", "-v", name)


def starts_in_any_order(one):
    """started as 3, 1, 2: the cluster is created only when all three nodes are connected"""
    one.compose("up", "-d", "--no-build", "node3")
    retry(lambda: one.call(3, "GET", "/livez", seconds=3)[0] == 200, 30, "node 3 is alive")
    status, reply = one.call(3, "GET", "/readyz")
    check(status == 503, f"node 3 is ready without a majority: {status} {reply}")
    status, reply = one.call(3, "POST", one.path("room/0", "/messages"), {"payload": "hi"})
    check(status == 503, f"node 3 accepted a message without a majority: {status} {reply}")
    retry(lambda: one.health(3) == "healthy", 90, "node 3 is healthy")
    one.compose("up", "-d", "--no-build", "node1")
    retry(lambda: one.call(1, "GET", "/livez", seconds=3)[0] == 200, 30, "node 1 is alive")
    time.sleep(5)
    for node in (3, 1):  # two empty nodes of three do not create a cluster
        status, reply = one.call(node, "GET", "/readyz")
        check(status == 503, f"node {node} serves before all founders have met: {status} {reply}")
    one.compose("up", "-d", "--no-build", "node2")
    one.wait_ready(NODES)


def all_become_healthy(one):
    """all containers are healthy, and only loopback ports are published"""
    for node in NODES:
        retry(lambda n=node: one.health(n) == "healthy", 90, f"node {node} is healthy")
        published = json.loads(one.inspect(node, "{{json .NetworkSettings.Ports}}"))
        check(not published.get("11110/tcp"), f"the peers' port is published: {published}")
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


def redirect_works(one):
    """?redirect=1 names an address that a client on this machine can reach"""
    seen = set()
    for channel in CHANNELS:
        reply = ask(one.ports[1], "POST", one.path(channel, "/deletes?redirect=1"),
                    {"start_seq": 1, "end_seq": 1, "dry_run": True})
        seen.add(reply.status)
        if reply.status == 307:
            port = urllib.parse.urlsplit(reply.headers["Location"]).port
            check(port in one.ports.values(), f"Location: {reply.headers['Location']}")
    check(seen == {200, 307}, f"statuses {seen}")


def survives_a_kill(one):
    """docker kill: the others continue, and the node catches up after its return, also with deletes"""
    docker("kill", one.container(2))
    one.send_round((1, 3), 30, 8)
    one.delete(3, CHANNELS[1], 20, 33)
    check(one.health(1) == "healthy" and one.inspect(2, "{{.State.Running}}") == "false",
          "node 1 is not healthy, or node 2 runs")
    docker("start", one.container(2))
    one.wait_ready(NODES)
    one.check_equal()


def comes_back_by_itself(one):
    """kill -9: the restart policy restarts the container"""
    before = one.inspect(3, "{{.State.Pid}}")
    os.kill(int(before), signal.SIGKILL)
    one.send_round((1, 2), 38, 4)
    retry(lambda: one.inspect(3, "{{.State.Pid}}") not in (before, "0"), 30, "node 3 runs again")
    one.wait_ready(NODES)
    one.check_equal()


def survives_a_partition(one):
    """disconnected from the others, a node refuses writes and serves local reads; then it catches up"""
    network, container = one.peers_network(), one.container(1)
    docker("network", "disconnect", network, container)
    one.send_round((2, 3), 42, 8)
    one.delete(2, CHANNELS[2], 30, 45)

    def cut_off():
        return one.call(1, "GET", "/readyz", seconds=3)[0] == 503

    retry(cut_off, 30, "node 1 knows that it is alone")
    status, reply = one.call(1, "POST", one.path(CHANNELS[0], "/messages"), {"payload": "hi"})
    check(status == 503, f"a minority accepted a message: {status} {reply}")
    status, reply = one.call(1, "GET", one.path(CHANNELS[2], "/messages"))
    check(status == 503, f"a minority served a linearizable read: {status} {reply}")
    stale = one.messages(1, CHANNELS[2], "local")
    check(len(stale) > 0 and stale != one.expected(CHANNELS[2]), "local reads do not show the old data")
    check(one.health(1) == "healthy", "/livez must not depend on a majority")
    docker("network", "connect", "--alias", "peer1", network, container)
    one.wait_ready(NODES)
    one.check_equal()


def restarts_as_a_whole(one):
    """compose stop stops all nodes in time, and start restores all data"""
    started = time.monotonic()
    one.compose("stop")
    spent = time.monotonic() - started
    for node in NODES:
        code = one.inspect(node, "{{.State.ExitCode}}")
        check(code == "0", f"node {node} exited with {code}")
    check(spent < 20, f"stopping took {spent:.0f} s")
    one.compose("start")
    one.wait_ready(NODES)
    one.check_equal()
    one.send_round(NODES, 50, 2)
    one.check_equal()
    return f"stopped in {spent:.1f} s"


def lethectl_works_inside(one):
    """lethectl in a container reaches all nodes"""
    text = one.compose("exec", "-T", "node1", "lethectl", "status")
    check("3: 3 ready" in text, text)


def saves_and_restores(one):
    """a backup and a journal that lethectl in the image writes to standard output can be restored with the image"""
    inside = [*one.compose_words, "-f", one.file, "-p", one.project, "exec", "-T", "node1", "lethectl"]
    with tempfile.TemporaryDirectory() as folder:
        command([*inside, "backup", "create", "night"], 120, **one.environment)
        one.delete(1, CHANNELS[3], 20, 22)
        save_output([*inside, "backup", "download", "night"], os.path.join(folder, "night.tar"), **one.environment)
        save_output([*inside, "journal"], os.path.join(folder, "journal"), **one.environment)
        report = restore_in_image(one, folder)
    check(" 1 deletes of the journal" in report, report)


def downloads_over_tls(one):
    """from another container, over TLS; a server that the client does not trust leaves no file"""
    name = f"{one.project}-alone"
    with tempfile.TemporaryDirectory() as folder:
        os.chmod(folder, 0o777)
        command(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-subj", "/CN=localhost", "-addext",
                 "subjectAltName=DNS:localhost", "-keyout", f"{folder}/key.pem", "-out", f"{folder}/cert.pem"])
        os.chmod(f"{folder}/key.pem", 0o644)
        docker("run", "-d", "--name", name, "-v", f"{folder}:/shared:ro", "-e", "LETHE_HTTP_TLS_CERTIFICATE=/shared/cert.pem",
               "-e", "LETHE_HTTP_TLS_KEY=/shared/key.pem", one.image)
        client = ["docker", "run", "--rm", "--network", f"container:{name}", "-v", f"{folder}:/shared", "-e",
                  "LETHE_SERVER=https://localhost:5001", "--entrypoint", "lethectl", one.image]
        trusting = [*client, "--cacert", "/shared/cert.pem"]
        for _ in range(8):  # many records of TLS
            retry(lambda: command([*trusting, "send", "2/room", os.urandom(50000).hex()]), 90, "it accepts a message")
        command([*trusting, "backup", "create", "night"], 120)
        command([*trusting, "delete", "2/room", "--all", "--yes"])
        code, text = command([*client, "backup", "download", "night", "--file", "/shared/night.tar"], may_fail=True)
        check(code != 0 and "certificate" in text and len(os.listdir(folder)) == 2, f"{code} {text} {os.listdir(folder)}")
        command([*trusting, "backup", "download", "night", "--file", "/shared/night.tar"])
        command([*trusting, "journal", "--file", "/shared/journal"])
        docker("rm", "-f", "-v", name)
        report = restore_in_image(one, folder)
    check(" 1 deletes of the journal" in report, report)


def replaces_a_lost_volume(one):
    """a lost volume, with the commands of README.md: the node gets a new id, and its data from the others"""
    readme = os.path.join(os.path.dirname(COMPOSE_FILE), "README.md")
    with open(readme, encoding="utf-8") as file:
        edits = [line.strip() for line in file if line.startswith("      sed -i")]
    check(len(edits) == 1, f"README.md has {len(edits)} commands that edit the compose file")
    one.compose("rm", "-sf", "node2")
    docker("volume", "rm", f"{one.project}_data2")
    one.compose("up", "-d", "--no-build", "node2")  # as an operator does who has not noticed the loss
    retry(lambda: one.call(2, "GET", "/livez", seconds=3)[0] == 200, 30, "node 2 is alive")
    check(one.call(2, "GET", "/readyz", seconds=3)[0] == 503, "node 2 serves with an empty volume")
    others = {node: one.container(node) for node in (1, 3)}
    one.file = os.path.join(os.path.dirname(COMPOSE_FILE), f".{one.project}.yaml")
    shutil.copy(COMPOSE_FILE, one.file)
    command(["sh", "-c", edits[0].replace(os.path.relpath(COMPOSE_FILE, ROOT), one.file)], 10)
    one.ids[2] = 4
    one.compose("up", "-d", "--no-build", "--remove-orphans")
    docker("volume", "rm", f"{one.project}_data2")
    check({node: one.container(node) for node in (1, 3)} == others, "the other nodes were recreated")
    retry(lambda: one.call(2, "GET", "/livez", seconds=3)[0] == 200, 30, "node 4 is alive")
    one.compose("exec", "-T", "node1", "lethectl", "node", "replace", "2", "4@peer4:11110", "--yes")
    one.wait_ready(NODES)
    one.check_equal()
    one.compose("up", "-d", "--no-build", "--no-deps", "--force-recreate", "node4")  # an upgrade
    one.wait_ready(NODES)
    one.check_equal()


def survives_new_containers(one):
    """an upgrade: new containers with the old volumes, one by one"""
    for node in NODES:
        one.compose("up", "-d", "--no-build", "--no-deps", "--force-recreate", f"node{node}")
        one.wait_ready(NODES)
    one.check_equal()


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
    grafana = os.environ.get("GRAFANA_IMAGE", "grafana/grafana:9.5.21")
    if not docker("images", "-q", grafana):
        return f"{note}; Grafana not tried: no image {grafana}"
    one.compose("--profile", "watch", "up", "-d", "--no-build", "grafana")
    retry(lambda: ask(one.grafana_port, "GET", "/api/dashboards/uid/lethe", expect=200).json, 60, "Grafana has the dashboard")
    return f"{note}; Grafana has the dashboard"


TESTS = [image_builds, image_is_sane, runs_read_only, refuses_to_be_open, starts_in_any_order, all_become_healthy,
         any_node_answers, deletes_reach_all, redirect_works, survives_a_kill, comes_back_by_itself,
         survives_a_partition, restarts_as_a_whole, survives_new_containers, lethectl_works_inside, saves_and_restores,
         downloads_over_tls, is_watched, replaces_a_lost_volume]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--base", default=os.environ.get("BASE", "lethe-base:trixie"))
    parser.add_argument("--project", default="lethe-docker-test")
    parser.add_argument("--remove-image", action="store_true",
                        help="as a rule it stays: its layers make the next run fast")
    options = parser.parse_args()
    code = run_in_turn(TESTS, options, Set)
    if options.remove_image and shutil.which("docker"):
        docker("rmi", image_of(options.project), may_fail=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
