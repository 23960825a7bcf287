"""Containers without a container engine: processes with the namespaces and mounts of a pod, and their images as folders."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
from dataclasses import dataclass

from harness import network
from harness.mounts import mount_file
from harness.namespaces import namespace

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../.."))
RECIPE = os.path.join(ROOT, "packaging/strimzi")
SPACE, CLUSTER = "myproject", "my-cluster"
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
GRACE_SECONDS = 30
COMMAND_SECONDS = 120


def host_name(pod: str) -> str:
    return f"{pod}.{CLUSTER}-kafka-brokers.{SPACE}.svc"


def address(id: int) -> str:
    """Of the pod with this node id. Host 0 is the test itself."""
    return network.address(id + 1)


def read(path: str) -> str:
    with open(path, errors="replace") as file:
        return file.read()


def write(path: str, text: str) -> None:
    """Atomically, as the kubelet updates a mounted ConfigMap. Scripts can be run."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(f"{path}.new", "w") as file:
        file.write(text)
    os.chmod(file.name, 0o755)
    os.replace(file.name, path)


def set_names(folder: str, names: dict[str, str]) -> None:
    """The only host names that resolve, with their addresses."""
    path = os.path.join(folder, "hosts")
    write(path, "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in names.items()))
    write(os.path.join(folder, "nsswitch.conf"), "passwd: files\ngroup: files\nhosts: files\n")
    for name in ("hosts", "nsswitch.conf"):
        mount_file(os.path.join(folder, name), f"/etc/{name}")


@dataclass
class Image:
    """`opt` is the container's /opt, `libs` its /opt/kafka/libs."""

    opt: str
    libs: str

    @staticmethod
    def of(kafka: str, libs: str, folder: str) -> Image:
        """From the contents of /opt/kafka."""
        shutil.copytree(kafka, os.path.join(folder, "kafka"), ignore=shutil.ignore_patterns("libs"))
        for mount_point in ("libs", "custom-config"):
            os.makedirs(os.path.join(folder, "kafka", mount_point), exist_ok=True)
        return Image(folder, libs)

    def with_yakt(self, folder: str) -> Image:
        """The steps of packaging/strimzi/Dockerfile."""
        shutil.copytree(self.opt, folder)
        kafka = os.path.join(folder, "kafka")
        for script in ("run", "liveness", "readiness"):
            os.rename(f"{kafka}/kafka_{script}.sh", f"{kafka}/strimzi_kafka_{script}.sh")
        for script in ("kafka_run.sh", "kafka_liveness.sh", "kafka_readiness.sh", "yakt_health.sh"):
            write(os.path.join(kafka, script), read(os.path.join(RECIPE, script)))
        os.mkdir(os.path.join(folder, "yakt"))
        shutil.copy(os.environ["YAKT"], os.path.join(folder, "yakt/yakt"))
        return Image(folder, self.libs)


class Container:
    """One run of a pod's command. `mounts` has the folder for each path; one of them must be /tmp."""

    def __init__(self, pod: str, image: Image, mounts: dict[str, str], variables: dict[str, str], log: str):
        steps = [["hostname", pod], ["mount", "--bind", image.opt, "/opt"]]
        steps += [["mount", "--bind", "-o", "ro", image.libs, "/opt/kafka/libs"]]
        steps += [["mount", "-t", "tmpfs", "tmpfs", path] for path in ("/var/lib", "/run")]
        # The pod's /tmp hides the folders that are in /tmp themselves. Folders in /run are the container's own.
        for path in sorted(mounts, key=lambda path: (mounts[path].startswith("/run/"), path == "/tmp")):
            steps += [["mkdir", "-p", path], ["mount", "--bind", mounts[path], path]]
        steps += [["cd", "/opt/kafka"], ["exec", "/opt/kafka/kafka_run.sh"]]
        variables = {"PATH": os.environ["PATH"], "HOSTNAME": pod, "KAFKA_HOME": "/opt/kafka", **variables}
        self.variables = [f"{key}={value}" for key, value in variables.items()]
        node = namespace(int(pod.rpartition("-")[2]) + 1)
        inside = ["nsenter", f"--net=/run/netns/{node}", "env", "-i", *self.variables]
        apart = ["unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]
        self.log, self.log_start = log, os.path.getsize(log) if os.path.exists(log) else 0
        with open(log, "ab") as output:
            command = [*inside, *apart, "sh", "-ec", "\n".join(map(shlex.join, steps))]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def output(self) -> str:
        with open(self.log, "rb") as file:
            file.seek(self.log_start)
            return file.read().decode(errors="replace")

    def runs(self) -> bool:
        return self.process.poll() is None

    def processes(self) -> list[int]:
        """The first process of the container, and its descendants."""
        found = [self.process.pid]
        for parent in found:
            children = subprocess.run(["pgrep", "-P", str(parent)], check=False, capture_output=True, text=True)
            found.extend(int(child) for child in children.stdout.split())
        return found[1:]

    def run(self, *command: str) -> subprocess.CompletedProcess:
        """kubectl exec."""
        for first in self.processes()[:1]:
            inside = ["nsenter", "--target", str(first), "--mount", "--net", "--pid", "--uts", "env", "-i"]
            command = (*inside, *self.variables, *command)
            return subprocess.run(command, check=False, capture_output=True, text=True, timeout=COMMAND_SECONDS)
        return subprocess.CompletedProcess(command, 1, "", "the container does not run")

    def is_alive(self) -> bool:
        return self.run("/opt/kafka/kafka_liveness.sh").returncode == 0

    def is_ready(self) -> bool:
        return self.run("/opt/kafka/kafka_readiness.sh").returncode == 0

    def signal(self, number: int, everyone: bool = False) -> None:
        for process in self.processes()[: None if everyone else 1]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, number)

    def kill(self) -> None:
        while self.runs():
            self.signal(signal.SIGKILL)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(0.1)

    def stop(self) -> bool:
        """As the kubelet does. Returns whether it has ended within the grace period."""
        self.signal(signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(GRACE_SECONDS)
        has_ended = not self.runs()
        self.kill()
        return has_ended
