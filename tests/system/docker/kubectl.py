# SPDX-License-Identifier: Apache-2.0
"""An imitation of Kubernetes with Docker, for the objects of conf/kubernetes and the commands of its README.md. Pods
are containers, and Secrets and claims are folders. The state is in these folders and in the engine. Needs root.

  python3 -m tests.system.docker.kubectl FOLDER WORD ...      acts as kubectl WORD ...
"""
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys
import tempfile

import yaml

from tests.lib import NO_REPLY, Connection, Failure, check, retry
from tests.system.kubernetes.run import template_of

from .engine import docker

DOMAIN = "default.svc.cluster.local"
UNVERIFIED = ssl._create_unverified_context()


def value_of(variable, template):
    """The value of an environment variable. It may come from a label of the pod, and is empty without that label."""
    if "value" in variable:
        return variable["value"]
    label = re.fullmatch(r"metadata\.labels\['(.+)'\]", variable["valueFrom"]["fieldRef"]["fieldPath"])[1]
    return template["metadata"]["labels"].get(label, "")


class Kube:
    """FOLDER/setup.json has the project, the image, the objects, and a port of this machine for each pod."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        setup = json.loads((self.folder / "setup.json").read_text(encoding="utf-8"))
        self.project, self.image, self.ports = setup["project"], setup["image"], setup["ports"]
        self.objects = {(one["kind"], one["metadata"]["name"]): one for one in setup["objects"]}
        self.set = self.objects["StatefulSet", "lethe"]["spec"]
        self.pods = [f"lethe-{n}" for n in range(self.set["replicas"])]
        self.lethed = self.set["template"]["spec"]["containers"][0]

    def container(self, pod):
        return f"{self.project}-{pod}"

    # ---- volumes -----------------------------------------------------------------------------------

    def secret(self, name):
        return {path.name: path.read_bytes() for path in (self.folder / "secrets" / name).glob("*")}

    def project_secret(self, pod, volume, group):
        """Writes the files as the kubelet does: links into a folder, which one rename replaces."""
        source, folder = volume["secret"], self.folder / "pods" / pod / volume["name"]
        files = self.secret(source["secretName"])
        check(files, f"there is no Secret {source['secretName']}")
        if "items" in source:
            files = {item["path"]: files[item["key"]] for item in source["items"]}
        folder.mkdir(parents=True, exist_ok=True)
        version, old = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=folder)), (folder / "..data").resolve()
        version.chmod(0o755)
        for name, content in files.items():
            (version / name).write_bytes(content)
            (version / name).chmod(source.get("defaultMode", 0o644))
            os.chown(version / name, 0, group)
            if not (folder / name).is_symlink():
                (folder / name).symlink_to(f"..data/{name}")
        (folder / "..data_tmp").symlink_to(version.name)
        (folder / "..data_tmp").replace(folder / "..data")
        shutil.rmtree(old, ignore_errors=True)
        return folder

    def claim(self, name, group):
        """A new file system belongs to root, and has lost+found. fsGroup opens it to the group."""
        folder = self.folder / "claims" / name
        if not folder.exists():
            for path, mode in ((folder, 0o2775), (folder / "lost+found", 0o2770)):
                path.mkdir(parents=True)
                os.chown(path, 0, group)
                path.chmod(mode)
        return folder

    def mount(self, pod, spec, mount):
        group = spec["securityContext"].get("fsGroup", 0)
        volumes = {
            one["metadata"]["name"]: {"persistentVolumeClaim": {"claimName": f"{one['metadata']['name']}-{pod}"}}
            for one in self.set["volumeClaimTemplates"]
            if pod in self.pods
        }
        volume = {**volumes, **{one["name"]: one for one in spec["volumes"]}}[mount["name"]]
        if "emptyDir" in volume:
            return ["--tmpfs", mount["mountPath"]]
        source = (
            self.project_secret(pod, volume, group)
            if "secret" in volume
            else self.claim(volume["persistentVolumeClaim"]["claimName"], group)
        )
        return ["-v", f"{source}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"]

    def update_secrets(self):
        spec = self.set["template"]["spec"]
        for pod in self.pods:
            for volume in spec["volumes"]:
                self.project_secret(pod, volume, spec["securityContext"]["fsGroup"])

    # ---- pods --------------------------------------------------------------------------------------

    def run_words(self, pod, template):
        """The arguments of docker run."""
        spec = template["spec"]
        (container,) = spec["containers"]
        user, limits = spec["securityContext"], container["securityContext"]
        environment = {
            name: value.decode()
            for source in container.get("envFrom", [])
            for name, value in self.secret(source["secretRef"]["name"]).items()
        }
        environment.update({one["name"]: value_of(one, template) for one in container.get("env", [])})
        words = [
            "--name",
            self.container(pod),
            "--label",
            f"lethe.project={self.project}",
            "--hostname",
            pod,
            "--network",
            self.project,
            "--dns-search",
            DOMAIN,
            "--dns-option",
            "ndots:5",
            "--no-healthcheck",
            "--user",
            f"{user['runAsUser']}:{user['runAsGroup']}",
            "--memory",
            container["resources"]["limits"]["memory"].removesuffix("i"),
        ]
        words += ["--read-only"] * limits["readOnlyRootFilesystem"]
        words += ["--security-opt=no-new-privileges"] * (not limits["allowPrivilegeEscalation"])
        words += [f"--cap-drop={name}" for name in limits["capabilities"]["drop"]]
        words += [f"--env={name}={value}" for name, value in environment.items()]
        words += [word for mount in container["volumeMounts"] for word in self.mount(pod, spec, mount)]
        if "workingDir" in container:
            words += ["--workdir", container["workingDir"]]
        if pod in self.pods:  # the port is for the tests, because the address of a pod changes
            words += [
                "--network-alias",
                f"{pod}.{self.set['serviceName']}.{DOMAIN}",
                "--publish",
                f"127.0.0.1:{self.ports[pod]}:{self.port_of('https')}",
            ]
        program, *arguments = (
            re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], word)
            for word in container["command"] + container.get("args", [])
        )
        return [*words, "--entrypoint", program, self.image, *arguments]

    def port_of(self, name):
        return next(port["containerPort"] for port in self.lethed["ports"] if port["name"] == name)

    def exists(self, pod):
        return docker("ps", "-aq", "--filter", f"name=^{self.container(pod)}$") != ""

    def start(self, pod):
        """Each start has another address."""
        if not self.exists(pod):
            with open(self.folder / "starts", "ab") as starts:
                starts.write(b".")
                address = f"{self.gateway().rpartition('.')[0]}.{100 + starts.tell()}"
            docker("run", "-d", "--ip", address, *self.run_words(pod, self.set["template"]))

    def gateway(self):
        return docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", self.project)

    def stop(self, pod):
        if pod in self.pods and self.exists(pod):
            docker("exec", self.container(pod), *self.lethed["lifecycle"]["preStop"]["exec"]["command"])
            docker(
                "stop", "-t", str(self.set["template"]["spec"]["terminationGracePeriodSeconds"]), self.container(pod)
            )
            code = docker("inspect", "--format", "{{.State.ExitCode}}", self.container(pod))
            check(code == "0", f"{pod} exited with {code}")
        self.kill(pod)

    def kill(self, pod):
        docker("rm", "-f", "-v", self.container(pod), may_fail=True)
        for mark in (self.folder / "claims").glob(f"*-{pod}.deleted"):
            shutil.rmtree(mark.with_suffix(""))
            mark.unlink()

    def probe(self, pod, name):
        """Whether the probe succeeds now."""
        probe = self.lethed[name]
        check(self.port_of(probe["httpGet"]["port"]) == self.port_of("https"), "the port of the probe is not published")
        connection = Connection(
            self.ports[pod], probe["timeoutSeconds"], UNVERIFIED if probe["httpGet"].get("scheme") == "HTTPS" else None
        )
        try:
            return 200 <= connection.ask("GET", probe["httpGet"]["path"]).status < 400
        except NO_REPLY:
            return False
        finally:
            connection.close()

    def wait_ready(self, pods=None):
        for pod in pods or self.pods:
            for name in ("startupProbe", "readinessProbe"):
                retry(lambda p=pod, n=name: self.probe(p, n), 300, f"the {name} of {pod} succeeds")

    def run_job(self, name):
        return docker("run", "--rm", *self.run_words(name, template_of(self.objects["CronJob", name])), seconds=300)

    # ---- kubectl -----------------------------------------------------------------------------------

    def create_secret(self, name, flags):
        folder = self.folder / "secrets" / name
        folder.mkdir(parents=True)
        for flag, _, value in (one.partition("=") for one in flags):
            if flag == "--from-env-file":
                for line in pathlib.Path(value).read_text(encoding="utf-8").splitlines():
                    (folder / line.partition("=")[0]).write_text(line.partition("=")[2], encoding="utf-8")
            else:
                check(flag == "--from-file", flag)
                key, _, path = value.rpartition("=")
                shutil.copy(path, folder / (key or os.path.basename(path)))

    def kubectl(self, words):
        """Returns the exit code."""
        match words:
            case ["create", "secret", "generic", name, *flags]:
                self.create_secret(name, flags)
            case ["apply", "-f", "conf/kubernetes/nodes.yaml"] | ["scale", "statefulset/lethe", "--replicas=3"]:
                for pod in self.pods:
                    self.start(pod)
            case ["scale", "statefulset/lethe", "--replicas=0"]:
                for pod in self.pods:
                    self.stop(pod)
            case ["apply", "-f", "-"]:  # the rescue pod
                docker("run", "-d", *self.run_words("lethe-rescue", yaml.safe_load(sys.stdin)))
            case ["apply", "-f", "conf/kubernetes/backups.yaml"] | ["wait", *_]:
                pass  # the tests run the jobs, and the other commands return when they are done
            case ["rollout", "status", "statefulset/lethe"]:
                self.wait_ready()
            case ["delete", "pod", pod]:
                self.stop(pod)
                if pod in self.pods:
                    self.start(pod)
            case ["delete", "pvc", name, "--wait=false"]:  # it stays while a pod uses it
                (self.folder / "claims" / f"{name}.deleted").touch()
            case ["exec", "-i", pod, "--", *command]:
                return subprocess.call(["docker", "exec", "-i", self.container(pod), *command])
            case ["exec", pod, "--", *command]:
                return subprocess.call(["docker", "exec", self.container(pod), *command])
            case _:
                raise Failure(f"unknown command: kubectl {' '.join(words)}")
        return 0


if __name__ == "__main__":
    sys.exit(Kube(sys.argv[1]).kubectl(sys.argv[2:]))
