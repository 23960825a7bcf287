"""A protected topic, a demotion and a move that the old release has stored. They must hold after each step of an upgrade."""

from __future__ import annotations

import contextlib
import json
import subprocess
import threading
from pathlib import Path
from typing import TYPE_CHECKING

from cluster import ChaosNode

from harness import frames

if TYPE_CHECKING:
    from run import Run

# The names of the configurations that can hold the state.
OWN_RESOURCE = "2147483647"
PROTECTED_TOPIC, MOVING_TOPIC, LED_TOPIC = "stored-protected", "stored-moving", "stored-led"
DEMOTED_BROKER, OTHER_BROKER = 2, 1
# Moves need brokers that send heartbeats. These copy no records, so the move never ends.
STAND_INS = (8, 9)
HEARTBEAT_SECONDS = 0.5
KEYS = {f"yakt.protected.{PROTECTED_TOPIC}", f"yakt.demoted.{DEMOTED_BROKER}", "yakt.replication.factor"}
TOPIC_ALREADY_EXISTS, POLICY_VIOLATION = 36, 44
WAIT_SECONDS = 60


class StoredState:
    def __init__(self, run: Run, old_program: str, new_program: str) -> None:
        self.run, self.old_program, self.new_program = run, old_program, new_program
        self.backups = str(Path(run.directory, "backups"))
        self.checks = 0
        # As the old release lists them.
        self.operations: list[str] = []

    def running_nodes(self) -> list[ChaosNode]:
        return [node for node in self.run.cluster.nodes if node.is_started()]

    def command(self, program: str, command: str, *options: str) -> str:
        """Repeats a command until it succeeds, and returns its output."""
        arguments = [program, *command.split(), ",".join(it.kafka for it in self.running_nodes()), *options]

        def run_once() -> list[str]:
            done = subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=WAIT_SECONDS)
            if done.returncode != 0:
                raise OSError(done.stdout + done.stderr)
            return [done.stdout]

        return self.run.wait(WAIT_SECONDS, f"yakt {command} succeeds", run_once)[0]

    def create_topic(self, name: str, replicas: list[int]) -> None:
        self.run.cluster.write_to_any(
            f"{name} exists", lambda it: frames.create_topic(it, name, replicas) in (0, TOPIC_ALREADY_EXISTS)
        )

    def store(self) -> None:
        """Stores the state and makes a backup, with the old release."""
        leader = self.run.wait(WAIT_SECONDS, "a node leads", self.run.cluster.leader)
        for id in STAND_INS:
            broker = frames.Broker(leader.kafka, id, f"127.0.0.1:{9000 + id}")
            self.expect(f"the registration of broker {id}", broker.register(), 0)
            broker.unfence()
            for node in self.run.cluster.nodes:
                threading.Thread(target=self.send_heartbeats, args=(broker, node), daemon=True).start()
        self.create_topic(PROTECTED_TOPIC, [OTHER_BROKER])
        self.create_topic(MOVING_TOPIC, [STAND_INS[0]])
        self.command(self.old_program, "policy", "--protect", PROTECTED_TOPIC)
        self.command(self.old_program, f"demote {DEMOTED_BROKER}", "--yes")
        self.command(self.old_program, "replication-factor 2", "--topic", MOVING_TOPIC, "--yes")
        self.run.wait(WAIT_SECONDS, "the move has begun", lambda: self.is_moving(leader))
        self.operations = self.run.wait(
            WAIT_SECONDS, "the move is listed", lambda: leader.request_json("/v1/moves")[0]["operations"]
        )
        self.command(self.old_program, "backup", "-o", self.backups)

    def check(self) -> None:
        """The quorum enforces the state, and each node and the commands of both releases show it."""
        self.checks += 1
        name = f"{LED_TOPIC}{self.checks}"
        self.create_topic(name, [DEMOTED_BROKER, OTHER_BROKER])
        for node in self.running_nodes():
            self.check_node(node, name)
        for program in (self.old_program, self.new_program):
            policy = json.loads(self.command(program, "policy", "--json"))
            self.expect(f"{program} policy", [it["topic"] for it in policy["protected"]], [PROTECTED_TOPIC])

    def check_node(self, node: ChaosNode, led_topic: str) -> None:
        def read(path: str) -> dict:
            return self.run.wait(WAIT_SECONDS, f"{node.id} answers {path}", lambda: node.request_json(path)[0])

        def delete() -> list[int]:
            connection = frames.Connection(node.kafka)
            with connection.socket:
                error = frames.delete_topic(connection, PROTECTED_TOPIC)
            return [error] if error in (0, POLICY_VIOLATION) else []

        (error,) = self.run.wait(WAIT_SECONDS, f"{node.id} decides the deletion", delete)
        self.expect(f"the deletion of the protected topic at {node.id}", error, POLICY_VIOLATION)
        self.run.wait(
            WAIT_SECONDS,
            f"{node.id} shows that the demoted broker does not lead {led_topic}",
            lambda: read(f"/v1/topics/{led_topic}?consistent=true")["partitions"][0]["leader"] == OTHER_BROKER,
        )
        brokers = read("/v1/brokers?consistent=true")["brokers"]
        self.expect(
            f"the demoted brokers at {node.id}", [it["id"] for it in brokers if it["demoted"]], [DEMOTED_BROKER]
        )
        self.expect(f"the moves at {node.id}", read("/v1/moves")["operations"], self.operations)
        self.run.wait(WAIT_SECONDS, f"{node.id} shows the move", lambda: self.is_moving(node))

    def is_moving(self, node: ChaosNode) -> bool:
        return bool(node.request_json(f"/v1/topics/{MOVING_TOPIC}?consistent=true")[0]["partitions"][0]["adding"])

    def send_heartbeats(self, broker: frames.Broker, node: ChaosNode) -> None:
        body = broker.heartbeat_body()
        while not self.run.over.wait(HEARTBEAT_SECONDS):
            with contextlib.suppress(OSError):
                connection = frames.Connection(node.kafka, WAIT_SECONDS)
                with connection.socket:
                    while not self.run.over.wait(HEARTBEAT_SECONDS):
                        connection.call(frames.BROKER_HEARTBEAT, 1, body)

    def expect(self, what: str, actual: object, expected: object) -> None:
        if actual != expected:
            raise SystemExit(f"{what}: {actual}, and not {expected}; logs are in {self.run.directory}")

    def wait_for_place(self, resource_name: str) -> None:
        """Waits until this configuration has all keys, and no other one has any."""

        def is_in_place() -> bool:
            records = [json.loads(line) for line in self.command(self.new_program, "dump").splitlines()]
            configs = [
                it["data"] for it in records if it["type"] == "CONFIG_RECORD" and it["data"]["name"].startswith("yakt.")
            ]
            return {it["resourceName"] for it in configs} == {resource_name} and {it["name"] for it in configs} >= KEYS

        self.run.wait(WAIT_SECONDS, f"the state is the configuration of broker '{resource_name}'", is_in_place)

    def restore_old_backup(self) -> None:
        """The backup of the old release brings the protection back, to the new place."""
        self.command(self.new_program, "policy", "--unprotect", PROTECTED_TOPIC, "--yes")
        options = ["--from", self.backups, "--topic", PROTECTED_TOPIC, "--configs"]
        code = self.command(self.new_program, "restore", *options).split()[-1]
        self.command(self.new_program, "restore", *options, "--confirm", code)
        self.wait_for_place(OWN_RESOURCE)
        self.check()
