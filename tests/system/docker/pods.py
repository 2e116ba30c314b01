# SPDX-License-Identifier: Apache-2.0
"""Runs the containers of conf/kubernetes and the commands of its README.md, with kubectl.py instead of Kubernetes.
run.py runs these tests. Each continues with the state of the previous one."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import ssl
import sys
import tempfile

from tests.lib import BIN, ROOT, Connection, MissingTool, Skip, check, equal, free_port, retry, run
from tests.lib.s3 import s3_server
from tests.system.kubernetes.run import MANIFESTS, load

from .engine import docker
from .kubectl import UNVERIFIED, Kube
from .load import NODES, PATIENCE, Load, check_replaced, check_waiting, id_of, wait_refusal

MESSAGES = "/v1/channels/2/saved/messages"


def commands(heading):
    """The blocks of commands in this section of README.md."""
    text = (MANIFESTS / "README.md").read_text(encoding="utf-8")
    return re.findall(r"```sh\n(.*?)```", text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0], re.S)


class Pods(Kube):
    """Node N of the tests is the pod lethe-(N-1)."""

    def __init__(self, project, image):
        if os.geteuid() != 0:
            raise Skip("the volumes of pods need root")
        objects, first = list(load().values()), free_port(len(NODES))
        folder = pathlib.Path(tempfile.mkdtemp(prefix="lethe-pods-"))
        (folder / "setup.json").write_text(
            json.dumps(
                {
                    "project": project,
                    "image": image,
                    "objects": objects,
                    "ports": {f"lethe-{n}": first + n for n in range(len(NODES))},
                }
            ),
            encoding="utf-8",
        )
        for name in "scripts", "conf":
            (folder / name).symlink_to(os.path.join(ROOT, name))
        super().__init__(folder)
        self.servers, self.has_begun = contextlib.ExitStack(), False

    def sh(self, script, **environment):
        """Runs commands of README.md, with the lethed of the image."""
        lethed = f'lethed() {{ docker run --rm -u 0 -v "$PWD:/here" -w /here {self.image} "$@"; }}\n'
        kubectl = f'kubectl() {{ {sys.executable} -m tests.system.docker.kubectl "$PWD" "$@"; }}\n'
        return run(["sh", "-ec", lethed + kubectl + script], 900, False, self.folder, PYTHONPATH=ROOT, **environment)[1]

    def sh_with_port(self, script, **environment):
        """Also with the tools of your machine. The published port stands in for `kubectl port-forward`."""
        environment.update(HOME=str(self.folder), PATH=f"{BIN}:{os.environ['PATH']}", AWS_CA_BUNDLE="")
        return self.sh(script.replace(":5001", f":{self.ports['lethe-0']}"), **environment)

    def token(self, name):
        return (self.folder / "certs" / f"{name}.token").read_text(encoding="utf-8").strip()

    def call(self, node, method, path, body=None, token=None):
        token = token or self.token("app" if path.startswith("/v1/channels") else "ops")
        with contextlib.closing(Connection(self.ports[self.pods[node - 1]], 30, UNVERIFIED)) as connection:
            reply = connection.ask(
                method, path, body, {"Accept": "application/json", "Authorization": f"Bearer {token}"}
            )
        return reply.status, reply.json

    def bench_flags(self):
        return [
            "--target",
            ",".join(f"https://127.0.0.1:{port}" for port in self.ports.values()),
            "--insecure",
            "--token",
            self.token("app"),
        ]

    def down(self):
        self.servers.close()
        for container in docker("ps", "-aq", "--filter", f"label=lethe.project={self.project}").split():
            docker("rm", "-f", "-v", container)
        docker("network", "rm", self.project, may_fail=True)
        if self.has_begun:
            shutil.rmtree(self.folder)

    def logs(self):
        return "\n".join(
            f"--- {pod}\n{docker('logs', '--tail', '25', self.container(pod), may_fail=True)}" for pod in self.pods
        )


def pods_start_in_any_order(one):
    """the commands of 'Install': a pod that is alone is alive, but not ready"""
    one.has_begun = True
    docker("network", "create", one.project)  # only to find a free subnet: fixed addresses need a given one
    subnet, gateway = (
        docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", one.project),
        one.gateway(),
    )
    docker("network", "rm", one.project)
    docker("network", "create", "--subnet", subnet, "--gateway", gateway, one.project)
    secrets, apply, rest = commands("Install")[0].partition("kubectl apply")
    one.sh(secrets)
    for pod in ("lethe-2", "lethe-0"):
        one.start(pod)
        retry(lambda p=pod: one.probe(p, "startupProbe") and one.probe(p, "livenessProbe"), PATIENCE, f"{pod} is alive")
        check(not one.probe(pod, "readinessProbe"), f"{pod} is ready")
    text = one.sh(apply + rest)
    check("Serving. All 3 nodes are healthy." in text, text)
    log = docker("logs", one.container("lethe-0"))
    check("suspicious" not in log and "other users" not in log and "total_mib=512" in log, log)


def erasure_is_saved_outside(one):
    """the commands of 'Erase a person' leave their files on your machine, and none in a volume"""
    body = {"payload": "secret", "from_uid": "ann", "client_msg_no": "secret"}
    retry(lambda: one.call(1, "POST", "/v1/channels/2/erased/messages", body)[0] in (200, 201), PATIENCE, "a send")
    text = one.sh_with_port(commands("Erase a person")[0])
    check("VALID: 1 message was erased" in text, text)
    equal([path.parent.name for path in one.folder.rglob("4712.json*")], ["proofs"] * 2, "the folders of the files")


def pods_are_updated(one):
    """a rolling update under load that waits only for the probe; the other pods stay ready"""
    with Load(one) as work:
        for node in reversed(NODES):
            pod, running_node = one.pods[node - 1], NODES[node % len(NODES)]
            one.stop(pod)
            work.wait_for_writes(running_node)
            for other in set(one.pods) - {pod}:
                retry(lambda p=other: one.probe(p, "readinessProbe"), PATIENCE, f"{other} is ready without {pod}")
            one.start(pod)
            one.wait_ready([pod])
    return work.note


def pods_read_new_secrets(one):
    """a new certificate and a new token are used without a restart"""

    def served(pod):
        return ssl.get_server_certificate(("127.0.0.1", one.ports[pod]))

    before = served("lethe-0")
    one.sh(commands("Install")[0].partition("lethed token")[0])
    token = one.sh("lethed token --file certs/tokens --name new --roles read").strip()
    for name, target in (
        ("tokens", "lethe-tokens/tokens"),
        ("node-lethe-0.crt", "lethe-tls/tls.crt"),
        ("node-lethe-0.key", "lethe-tls/tls.key"),
    ):
        shutil.copy(one.folder / "certs" / name, one.folder / "secrets" / target)
    one.update_secrets()
    for node, pod in zip(NODES, one.pods):
        retry(
            lambda n=node, p=pod: served(p) != before
            and one.call(n, "GET", "/v1/cluster", token=token)[0] == 200
            and "reloaded the certificate for peers" in docker("logs", one.container(p)),
            PATIENCE,
            f"{pod} uses the new files",
        )


def pod_loses_its_volume(one):
    """the commands of 'A lost volume' under load; then the old volume returns, and is refused"""
    claim, old = one.folder / "claims" / "data-lethe-2", one.folder / "old"
    with Load(one) as work:
        old_id = id_of(one, 3)
        one.kill("lethe-2")
        claim.rename(old)
        one.start("lethe-2")
        one.wait_ready(["lethe-2"])
        check_replaced(one, 3, old_id)

        old_id = id_of(one, 3)
        one.kill("lethe-2")
        shutil.rmtree(claim)
        old.rename(claim)
        one.start("lethe-2")
        wait_refusal(one, 3, "removed")
        one.sh(commands("A lost volume")[0])
        check_replaced(one, 3, old_id)
    return work.note


def pods_lose_two_volumes(one):
    """they wait and say why; the commands of 'Restore' bring the cluster back"""
    with Load(one) as work:
        work.pause()
        for pod in one.pods[1:]:
            one.kill(pod)
            shutil.rmtree(one.folder / "claims" / f"data-{pod}")
        for pod in one.pods[1:]:
            one.start(pod)
        work.resume()
        check_waiting(one)
        retry(lambda: not any(one.probe(pod, "readinessProbe") for pod in one.pods), PATIENCE, "no pod is ready")
        check(all(one.probe(pod, "livenessProbe") for pod in one.pods), "a pod would be restarted")
        restore, start, _, erase = commands("Restore")
        one.sh(re.sub(".* fetch .*", "", restore) + start + erase, FIRST="lethe-0", SOURCES="data")
    return work.note


def jobs_save_and_restore(one):
    """the CronJob sends a full and a differential backup to a bucket; the commands of 'Restore' do not bring a deleted
    message back, and leave no secret in a volume"""

    def must(method, path, body=None):
        retry(lambda: one.call(1, method, path, body)[0] in (200, 201), PATIENCE, f"{method} {path}")

    if shutil.which("age-keygen") is None:
        raise MissingTool("there is no age")
    url = one.servers.enter_context(s3_server(one.gateway()))
    one.sh(commands("Back up")[0], S3_ENDPOINT=url, S3_KEY_ID="id", S3_SECRET="the-secret-of-s3")
    for text in ("stays", "goes"):
        must("POST", MESSAGES, {"payload": text, "client_msg_no": text})
    one.run_job("lethe-backup")
    must(
        "DELETE",
        MESSAGES
        + "?start_seq={0}&end_seq={0}&erase=1".format(one.call(1, "GET", MESSAGES + "?after_seq=0")[1]["last_seq"]),
    )
    one.run_job("lethe-backup")
    must("POST", MESSAGES, {"payload": "after the backup", "client_msg_no": "after"})
    one.sh_with_port("".join(commands("Restore")), FIRST="lethe-1", SOURCES="/tmp/sources")
    one.run_job("lethe-backup")
    equal(run(["grep", "-rlE", "AGE-SECRET-KEY|the-secret-of-s3", one.folder / "claims"], 300, True)[1], "", "secrets")
    for node in NODES:
        status, page = one.call(node, "GET", MESSAGES + "?after_seq=0&consistency=local")
        equal((status, [message["payload"] for message in page.get("messages", [])]), (200, ["stays"]), page)


TESTS = [
    pods_start_in_any_order,
    erasure_is_saved_outside,
    pods_are_updated,
    pods_read_new_secrets,
    pod_loses_its_volume,
    pods_lose_two_volumes,
    jobs_save_and_restore,
]
