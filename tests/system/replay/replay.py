"""Runs steps.txt with the binary $YAKT, and compares the answers with the recorded ones, or records them.

replay.py FOLDER [COMMIT]
"""

import json
import re
import shlex
import struct
import subprocess
import sys
import threading
import urllib.error
from pathlib import Path
from typing import Any

import answers

from harness import frames, topic_requests
from harness.cluster import Cluster, free_address
from harness.frames import TAGS, array, text
from harness.node import open_http, run_yakt
from harness.progress import until

HERE = Path(__file__).parent
NODE = 3000
CLUSTER_ID = "replay-cluster"
COMMAND_SECONDS = 30
HEARTBEAT_SECONDS = 0.1
CREATE_ACLS, ALTER_CLIENT_QUOTAS, ALTER_USER_SCRAM_CREDENTIALS = 30, 49, 51
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "broker.session.timeout.ms": 600_000,
    # The stand-ins have no listeners.
    "yakt.moves.sizes": "false",
    "yakt.crash.detection.enable": "false",
}
Answers = list[dict[str, Any]]


class Replay(Cluster):
    """One node, stand-ins for brokers 1 to 3, of which 3 is fenced, and some objects of each kind."""

    def __init__(self, folder: str) -> None:
        super().__init__(folder, CLUSTER_ID, {NODE: free_address()})
        self.kafka, self.closed = self.controller_addresses[NODE], free_address()
        self.brokers_up: list[frames.Broker] = []
        self.heartbeats = threading.Thread(target=self.send_heartbeats, daemon=True)
        self.stopping, self.has_sent_heartbeats = threading.Event(), threading.Event()

    def set_up(self) -> None:
        node = self.declare_controller(NODE, SETTINGS)
        self.write("node", self.controller_properties(NODE) | SETTINGS)
        self.write(
            "rules", {"all.name": "[a-z]+", "all.replication.factor": "2..", "p.topics": "log.*", "p.protect": "true"}
        )
        for name, more in [("other", {}), ("plug-in", {"client.quota.callback.class": "com.example.Quotas"})]:
            changes = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": self.closed}
            self.write(name, self.controller_properties(NODE) | changes | {"log.dirs": self.disk(name)} | more)
        node.start()
        assert node.wait_ready(COMMAND_SECONDS), node.output()
        self.brokers_up = [frames.Broker(self.kafka, id, self.closed) for id in (1, 2, 3)]
        for broker in self.brokers_up:
            assert broker.register() == 0
            broker.unfence()
        create_objects(frames.Connection(self.kafka))
        self.brokers_up[-1].heartbeat(want_fence=True)
        self.heartbeats.start()
        # The list is some seconds old, and each broker has been fenced after its registration.
        until("the node has noticed the fencing", lambda: "offline_partitions" in str(self.http_json(NODE, "/readyz")))
        until("the fenced broker has sent another heartbeat", self.has_sent_heartbeats.is_set)

    def send_heartbeats(self) -> None:
        while not self.stopping.wait(HEARTBEAT_SECONDS):
            # The fenced broker goes on, because the remedies would change some seconds after its last heartbeat.
            for broker in self.brokers_up:
                broker.heartbeat(want_fence=broker is self.brokers_up[-1])
            self.has_sent_heartbeats.set()

    def fill_in(self, step: str) -> str:
        values = {"kafka": self.kafka, "http": self.http[NODE], "closed": self.closed, "cluster": self.id}
        values["closed_port"] = self.closed.rpartition(":")[2]

        def value(match: re.Match[str]) -> str:
            if match[1] == "topic":
                return self.http_json(NODE, f"/v1/topics/{match[2]}")["id"]
            if match[1] == "broker":
                brokers = self.http_json(NODE, "/v1/brokers")["brokers"]
                return next(it["incarnation_id"] for it in brokers if it["id"] == int(match[2]))
            return values[match[1]]

        return re.sub(r"\{(\w+)(?::(\w+))?\}", value, step)

    def run_command(self, line: str) -> tuple[object, Any]:
        try:
            done = run_yakt(*shlex.split(line)[1:], seconds=COMMAND_SECONDS, cwd=str(self.folder))
        except subprocess.TimeoutExpired:
            return "it does not end", None
        if line.startswith("="):
            return done.returncode, done.stdout.splitlines()
        return done.returncode, answers.parse(done.stdout) if "--json" in line else None

    def send_request(self, line: str) -> tuple[object, Any]:
        method, path, *body = line.split(" ", 2)
        try:
            response = open_http(self.http[NODE], path, json.loads(body[0]) if body else None, method)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, answers.parse(response.read().decode(), response.headers.get("Content-Type", ""))

    def names_of_ids(self) -> dict[str, str]:
        topics, brokers = (self.http_json(NODE, f"/v1/{kind}")[kind] for kind in ("topics", "brokers"))
        names = {it["id"]: f"<topic {it['name']}>" for it in topics}
        return names | {it["incarnation_id"]: f"<broker {it['id']}>" for it in brokers}

    def run_steps(self, steps: list[str]) -> Answers:
        names = {
            self.kafka: "<kafka>",
            self.http[NODE]: "<http>",
            self.closed: "<closed>",
            str(self.folder): "<folder>",
        }
        names |= self.names_of_ids()
        results = []
        for step in steps:
            line = self.fill_in(step)
            status, value = self.run_command(line) if line.lstrip("=").startswith("yakt") else self.send_request(line)
            if line.startswith("POST"):
                names |= self.names_of_ids()
            results.append({"step": step, "status": status, "value": answers.normalize(value, names)})
        self.stopping.set()
        self.heartbeats.join()
        return results


def create_objects(connection: frames.Connection) -> None:
    for name, replicas in {"orders": [1, 2], "logs": [1, 2, 3], "single": [3], "deleted": [1]}.items():
        assert frames.create_topic(connection, name, replicas) == 0
    assert frames.delete_topic(connection, "deleted") == 0
    for topic, key, value in [("orders", "max.message.bytes", "1000000"), ("logs", "retention.ms", "3600000")]:
        assert topic_requests.set_config(connection, topic, key, value) == 0
    # User:alice may read the topic orders, has a quota, and has a password.
    acl = b"\2" + text("orders") + b"\3" + text("User:alice") + text("*") + b"\3\3" + TAGS
    connection.call(CREATE_ACLS, 3, array([acl]) + TAGS)
    rate = text("producer_byte_rate") + struct.pack(">d?", 1e6, False) + TAGS
    quota = array([text("user") + text("alice") + TAGS]) + array([rate]) + TAGS
    connection.call(ALTER_CLIENT_QUOTAS, 1, array([quota]) + b"\0" + TAGS)
    password = text("alice") + struct.pack(">bi", 1, 4096) + text("salt") + text("p" * 32) + TAGS
    connection.call(ALTER_USER_SCRAM_CREDENTIALS, 0, array([]) + array([password]) + TAGS)


def read_lines(name: str) -> list[str]:
    return [line for line in (HERE / name).read_text().splitlines() if line and not line.startswith("#")]


def is_ancestor(commit: str, other_commit: str) -> bool:
    return subprocess.run(["git", "merge-base", "--is-ancestor", commit, other_commit], check=False).returncode == 0


def steps_of(release: str | None) -> list[str]:
    """The steps that this release has; None: all."""
    steps = []
    for line in read_lines("steps.txt"):
        if not line.startswith("since "):
            steps.append(line)
        elif release and not is_ancestor(line.split()[1], release):
            break
    return steps


def matches(pattern: str, candidate: str) -> bool:
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), candidate) is not None


def compare(present: Answers) -> int:
    """Prints the differences that are not intended, and returns their number."""
    intended = [[field.strip() for field in line.split(" | ")[:3]] for line in read_lines("differences.txt")]
    unused, passed, failed = list(intended), 0, 0
    for path in sorted((HERE / "recorded").glob("*.jsonl")):
        for released, answer in zip(map(json.loads, path.read_text().splitlines()), present, strict=False):
            step = answer["step"]
            if released["step"] != step:
                raise SystemExit(f"{path.name} lacks the step '{step}'. Run scripts/suites/replay --record {path.stem}")
            failures = []
            for place, difference in answers.differences(released, answer):
                reasons = [it for it in intended if all(map(matches, it, (path.stem, step, place)))]
                unused = [it for it in unused if it not in reasons]
                failures += [] if reasons else [f"  {place} {difference}"]
            if failures:
                print(f"{path.stem} | {step}", *failures, sep="\n")
            passed, failed = passed + (not failures), failed + bool(failures)
    for line in unused:
        print(f"differences.txt: no difference matches {' | '.join(line)}")
    print(f"{passed} passed, {failed + len(unused)} failed")
    return failed + len(unused)


def main(folder: str, release: str | None = None) -> None:
    with Replay(folder) as replay:
        replay.set_up()
        results = replay.run_steps(steps_of(release))
    path = HERE / "recorded" / f"{release}.jsonl" if release else Path(folder) / "answers.jsonl"
    path.write_text("".join(json.dumps(it, ensure_ascii=False) + "\n" for it in results))
    sys.exit(1 if release is None and compare(results) else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
