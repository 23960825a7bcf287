"""Apache's controller and YAKt's node: each starts with a file, or refuses it."""

import os
import shutil
import subprocess

from harness.cluster import free_address
from harness.node import Node, run_yakt

START_SECONDS = 60
CLUSTER_ID = "authentication"


class Kafka:
    """Apache's controllers, one after the other, in one JVM (compat/java/Controllers.java)."""

    name = "Kafka"

    def __init__(self, folder: str, allowed: str) -> None:
        self.log = open(os.path.join(folder, "kafka.log"), "w")  # noqa: SIM115
        options = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.{kind}={allowed}" for kind in ("urls", "files")]
        command = [*os.environ["JAVA"].split(), "-Xmx400m", *options, "Controllers"]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True
        )

    def ask(self, *words: str) -> str:
        assert self.process.stdin
        assert self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip()
        if not answer:
            raise RuntimeError(f"the JVM has ended; see {self.log.name}")
        return answer

    def start(self, file: str) -> str | None:
        """Why it does not start, or None."""
        answer = self.ask("start", file)
        return None if answer == "started" else answer.removeprefix("refused: ")

    def stop(self) -> None:
        self.ask("stop")

    def end(self) -> None:
        self.process.kill()
        self.process.wait()
        self.log.close()


class Yakt:
    """YAKt's node, a process for each file."""

    name = "YAKt"

    def __init__(self) -> None:
        self.node: Node | None = None

    def start(self, file: str) -> str | None:
        """Why it does not start, or None."""
        http = free_address()
        with open(file, "a") as more:
            print(f"yakt.http.listeners=http://{http}", file=more)
        log = f"{file}.log"
        done = run_yakt("format", "-t", CLUSTER_ID, "-c", file, "--standalone", "--release-version", "4.4")
        with open(log, "w") as output:
            output.write(done.stdout + done.stderr)
        if done.returncode:
            return last_line(log)
        self.node = Node(self.name, [file], log, http)
        self.node.http_seconds = 5
        self.node.start(wait=False)
        if self.node.wait_ready(START_SECONDS):
            return None
        if self.node.exit_status() is not None:
            return last_line(log)
        raise RuntimeError(f"the node is not ready; see {log}")

    def stop(self) -> None:
        if self.node:
            self.node.ensure_stopped()

    end = stop


def last_line(log: str) -> str:
    with open(log) as file:
        lines = file.read().split("\n")
    return next((line for line in reversed(lines) if line), "without a word")


def data_folder(file: str) -> str:
    """Empty, beside the file."""
    folder = f"{file}.data"
    shutil.rmtree(folder, ignore_errors=True)
    return folder
