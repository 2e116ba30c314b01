# SPDX-License-Identifier: Apache-2.0
"""Decodes conf/kubernetes with the types of Kubernetes (decode.go), and checks what the objects say about each other.
Skipped if Go or the modules are not available. tests/system/docker/pods.py runs the containers."""
import contextlib
import functools
import json
import pathlib
import shutil
import subprocess
import sys

from tests.lib import ROOT, Runner, check, equal, tests_in
from tests.lib.go import GoModule

MANIFESTS = pathlib.Path(ROOT, "conf", "kubernetes")
MODULES = ("k8s.io/api@v0.38.0", "sigs.k8s.io/yaml@v1.6.0", "sigs.k8s.io/json@v0.0.0-20260909141634-11ed52e25bc5")


@functools.cache
def decoder():
    module = GoModule("decode")
    module.get(*MODULES)
    shutil.copy(pathlib.Path(__file__).with_name("decode.go"), module.folder)
    # Without optimization, the generated code of the types compiles faster.
    module.go("build", "-gcflags=k8s.io/...=-N -l -dwarf=false", "-ldflags=-w", ".")
    return module.folder / "decode"


def decode(text):
    return subprocess.run([decoder()], input=text, capture_output=True, text=True, timeout=60, check=False)


def load():
    """Returns all objects of conf/kubernetes by (kind, name)."""
    objects = {}
    for path in sorted(MANIFESTS.rglob("*.yaml")):
        done = decode(path.read_text(encoding="utf-8"))
        check(done.returncode == 0, f"{path}: {done.stderr}")
        objects.update(
            {(one["kind"], one["metadata"]["name"]): one for one in map(json.loads, done.stdout.splitlines())}
        )
    return objects


def template_of(one):
    """The pod of a StatefulSet, a CronJob or a Pod."""
    spec = one["spec"].get("jobTemplate", one)["spec"]
    return spec.get("template", one)


def test_mistakes_are_refused(_objects):
    text = (MANIFESTS / "nodes.yaml").read_text(encoding="utf-8")
    for right, wrong, error in (
        ("fsGroup:", "fsgroup:", "unknown field"),
        ('"5"]', "5]", "cannot unmarshal"),
        ("memory: 2Gi", "memory: 2GiB", "quantities"),
        ("policy/v1", "policy/v2", "unknown kind"),
        ("  replicas: 3\n", "  replicas: 3\n" * 2, "already set"),
    ):
        done = decode(text.replace(right, wrong))
        check(done.returncode == 1 and error in done.stderr, f"{wrong}: {done.stderr}")


def test_selectors_match_only_the_nodes(objects):
    pods = {
        key: template_of(one)["metadata"].get("labels", {})
        for key, one in objects.items()
        if key[0] in ("StatefulSet", "CronJob", "Pod")
    }
    for key, one in objects.items():
        selector = one["spec"].get("selector") or one["spec"].get("podSelector")
        if selector:
            wanted = selector.get("matchLabels", selector).items()
            equal([pod for pod, labels in pods.items() if wanted <= labels.items()], [("StatefulSet", "lethe")], key)


def test_nodes_find_each_other_before_they_are_ready(objects):
    nodes = objects["StatefulSet", "lethe"]["spec"]
    service = objects["Service", nodes["serviceName"]]["spec"]
    equal(
        (service["clusterIP"], service["publishNotReadyAddresses"], nodes["podManagementPolicy"]),
        ("None", True, "Parallel"),
    )
    container = nodes["template"]["spec"]["containers"][0]
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    for port in service["ports"] + objects["Service", "lethe"]["spec"]["ports"]:
        equal(ports[port["targetPort"]], port["port"])
    members = next(one["value"] for one in container["env"] if one["name"] == "LETHE_CLUSTER_MEMBERS")
    equal(members.split(","), [f"lethe-{n}.{nodes['serviceName']}:{ports['peers']}" for n in range(nodes["replicas"])])


def test_only_nodes_reach_the_port_for_peers(objects):
    nodes, policy = objects["StatefulSet", "lethe"]["spec"], objects["NetworkPolicy", "lethe"]["spec"]
    ports = {port["containerPort"]: port["name"] for port in nodes["template"]["spec"]["containers"][0]["ports"]}
    equal((policy["podSelector"], policy["policyTypes"]), (nodes["selector"], ["Ingress"]))
    equal(
        [([ports[port["port"]] for port in rule["ports"]], rule.get("from")) for rule in policy["ingress"]],
        [(["peers"], [{"podSelector": nodes["selector"]}]), (["https"], None)],
    )


@contextlib.contextmanager
def manifests():
    yield load()


if __name__ == "__main__":
    sys.exit(Runner().run_all(tests_in(globals()), manifests).finish())
