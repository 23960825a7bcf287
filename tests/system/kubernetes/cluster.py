"""Starts the cluster of cluster.sh, loads images into it, and runs a user's commands in one of its namespaces."""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from manual import blocks

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
CLUSTER = Path(os.environ["CLUSTER"])
STATE = CLUSTER / "state"
LOGS = REPOSITORY / "target/kubernetes"
# The host's user that is root in the cluster, as in cluster.sh.
CLUSTER_ROOT = 100000
COMMAND_SECONDS_MAX = 400
ARCHITECTURE = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
TOOLS = {
    "server-start": "kafka.Kafka",
    "storage": "kafka.tools.StorageTool",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "acls": "org.apache.kafka.tools.AclCommand",
    "metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
}


def call(*command: object) -> None:
    subprocess.run([str(part) for part in command], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def running() -> Iterator[None]:
    """Keeps the logs of the cluster and of its pods when it ends."""
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    try:
        call(HERE / "cluster.sh", "up")
        yield
    finally:
        subprocess.run(["cp", "-r", STATE / "log", STATE / "var/log/pods", LOGS], check=False)
        call(HERE / "cluster.sh", "down")


def load_image(name: str, *options: object) -> Path:
    """Returns the archive, which the next image replaces."""
    archive = STATE / "image.tar"
    call(sys.executable, HERE / "image.py", archive, name, *options)
    call(HERE / "cluster.sh", "load", archive)
    return archive


def build_packages() -> Path:
    """Returns the folder with the packages of a release build, or of the one in $YAKT."""
    options = ["--binary", os.environ["YAKT"], "--trial"] if os.environ.get("YAKT") else []
    call(REPOSITORY / "scripts/package", "--arch", ARCHITECTURE, "--to", STATE / "package", *options)
    return STATE / "package"


def load_yakt() -> str:
    """Loads the packaged image, and returns its name."""
    (image,) = build_packages().glob("*.oci.tar")
    name = f"yakt:{image.name.split('_')[1]}"
    call(HERE / "cluster.sh", "load", image)
    return name


def java_options(jdk: Path) -> list[str]:
    """The options of image.py for busybox and this Java."""
    parts = [jdk / "bin/java", jdk / "conf", *jdk.glob("lib/*.so")]
    parts += [jdk / "lib" / name for name in ("modules", "server", "jvm.cfg", "tzdb.dat", "jspawnhelper")]
    parts += [path for path in jdk.glob("lib/security/*") if path.exists()]
    libraries = [f"--libraries-of={jdk}/{name}" for name in ("bin/java", "lib/server/libjvm.so")]
    return [f"--busybox={CLUSTER}/debian/bin/busybox", *(f"--add={part}={part}" for part in parts), *libraries]


def load_kafka() -> None:
    """Loads Kafka's jars and the host's Java, under the name and the paths of Apache's image."""
    java = Path(shutil.which("java")).resolve()
    scripts = STATE / "kafka-bin"
    scripts.mkdir()
    (scripts / "log4j2.properties").write_text(
        "rootLogger=INFO,out\nappender.out.type=Console\nappender.out.name=out\n"
        "appender.out.layout.type=PatternLayout\nappender.out.layout.pattern=%p %m%n\n"
    )
    for tool, main_class in TOOLS.items():
        script = scripts / f"kafka-{tool}.sh"
        options = "-Xmx400m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '/opt/kafka/libs/*'"
        if tool == "server-start":
            options += " -Dlog4j2.configurationFile=/opt/kafka/bin/log4j2.properties"
        script.write_text(f'#!/bin/sh\nexec {java} {options} {main_class} "$@"\n')
        script.chmod(0o755)
    load_image(
        "apache/kafka:4.4.0",
        *java_options(java.parents[1]),
        f"--add={REPOSITORY}/target/compat/libs=opt/kafka/libs",
        f"--add={scripts}=opt/kafka/bin",
    )


def section(page_name: str, heading: str) -> list[blocks.Block]:
    """The blocks below a heading of the manual."""
    page = REPOSITORY / "docs" / page_name
    lines = [*page.read_text().splitlines(), "#"]
    begin = [line.lstrip("#") for line in lines].index(f" {heading}")
    end = next(number for number in range(begin + 1, len(lines)) if lines[number].startswith("#"))
    found = [block for block in blocks.read(page) if begin < block.line <= end]
    assert found, heading
    return found


class Namespace:
    """A namespace of Kubernetes, and the folder in which its user works."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.folder = STATE / "users" / name
        shutil.copytree(REPOSITORY / "packaging/helm", self.folder / "packaging/helm")
        shutil.copy(STATE / "kubeconfig", self.folder)
        call("chown", "-R", f"{CLUSTER_ROOT}:{CLUSTER_ROOT}", self.folder)
        self.run(f"kubectl create namespace {name} && kubectl config set-context --current --namespace {name}")

    def note(self, text: str) -> None:
        print(f"{time.strftime('%T')} {self.name}: {text}", flush=True)

    def add(self, file: str, *lines: str) -> None:
        """Adds lines of YAML to a file. They replace earlier lines with the same key."""
        path = self.folder / file
        keys = tuple(key[0] for line in lines if (key := re.match(r"\w+:", line)))
        kept = [line for line in path.read_text().splitlines() if not line.startswith(keys)] if path.exists() else []
        path.write_text("\n".join([*kept, *lines, ""]))

    def run(self, command: str, status: int | None = 0) -> str:
        """Returns both outputs of a command of the shell, which must end with this status, if one is given."""
        variables = [f"KUBECONFIG={self.folder}/kubeconfig", f"NAMESPACE={self.name}"]
        shell = ["timeout", str(COMMAND_SECONDS_MAX), "bash", "-o", "pipefail", "-c", command]
        done = subprocess.run(
            [HERE / "cluster.sh", "run", "env", "-C", self.folder, *variables, *shell],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        with (LOGS / f"{self.name}.log").open("a") as log:
            print(f"{time.strftime('%T')} $ {command}\n{done.stdout}", file=log)
        assert status in (None, done.returncode), f"{command}\nended with {done.returncode}:\n{done.stdout}"
        return done.stdout

    def follow(self, heading: str, page_name: str = "kubernetes.md", edit: Callable[[str], str] = str) -> None:
        """Carries out a section of the manual. `edit` changes each command, which must print the lines that the page shows."""
        for block in section(page_name, heading):
            if file := block.argument.partition(" adds it to ")[2]:
                self.add(file, *block.text)
            for command in block.commands():
                output = self.run(edit(command.text))
                for line in command.output:
                    assert line.rstrip("…") in output, f"{block.place}: {line} is missing in:\n{output}"
        self.note(heading)

    def wait_until[Found](self, what: str, find: Callable[[], Found | None], seconds: int = COMMAND_SECONDS_MAX, pause: int = 2) -> Found:
        """Returns the first result of `find` that is true."""
        deadline = time.monotonic() + seconds
        while not (found := find()):
            assert time.monotonic() < deadline, f"timed out: {what}"
            assert STATE.exists(), "the cluster is down"
            time.sleep(pause)
        return found
