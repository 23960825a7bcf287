"""Clusters of stock brokers for the cases of `yakt decommission`, `yakt rebalance`, `yakt replication-factor` and `yakt moves`."""

import json
import re
import subprocess
from typing import Any

from confluent_kafka import Producer

from harness import clients
from harness.node import run_yakt
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import StockCluster, older_version

Json = dict[str, Any]
MB = 1_000_000
# Brokers enforce a throttle over several fetches and seconds. With little data, both must be small for it to show.
BROKER = {
    "replica.fetch.max.bytes": 65_536,
    "replica.fetch.response.max.bytes": 131_072,
    "replica.fetch.backoff.ms": 200,
    "replication.quota.window.num": 3,
    "log.index.size.max.bytes": 65_536,
    "file.delete.delay.ms": 1_000,
    "log.segment.delete.delay.ms": 1_000,
    "broker.rack": None,
}


class MovesCluster(StockCluster):
    """A cluster with the commands of moves, and with what they must leave behind."""

    def common(self) -> Json:
        """The disk of the machine may be fuller than moves allow by default."""
        return super().common() | {"yakt.moves.disk.max.percent": 100}

    def start_brokers(self, releases: dict[int, str | None], **more: object) -> None:
        """Starts brokers of these releases; None is the newest."""
        for id, release in releases.items():
            self.add_broker(id, wait=False, version=release and older_version(release), **(BROKER | more))
        self.await_brokers()

    def run(self, command: str, *words: str) -> subprocess.CompletedProcess[str]:
        """A command for this cluster; `decommission` and `replication-factor` have a word before the address."""
        place = 1 if command in ("decommission", "replication-factor") else 0
        return run_yakt(command, *words[:place], self.at_controllers, *words[place:])

    def command(self, *words: str) -> str:
        done = self.run(*words)
        note(f"yakt {' '.join(words)}\n{done.stdout}{done.stderr}")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def report(self, *words: str) -> Json:
        return json.loads(self.command(*words, "--json"))

    def ask(self, path: str, method: str = "GET") -> Json:
        """The answer of a follower, if there is one."""

        def answer() -> Json | None:
            leader = self.wait_for_leader()
            node = min(self.running(self.controllers), key=lambda id: id == leader)
            try:
                return self.http_json(node, path, method=method, seconds=30)
            except OSError as error:
                note(f"{path}: {error}")
                return None

        return until(f"{path} is answered", answer, 60)

    def await_state(self, state: str, seconds: int = TIMEOUT_SECONDS) -> Json:
        def reached() -> Json | None:
            report = self.ask("/v1/moves")
            assert report["partitions_moving"] <= 50
            return report if report["state"] == state else None

        return until(f"the moves are {state}", reached, seconds)

    def await_copies(self) -> list[Json]:
        """The running moves, as soon as there are any."""

        def running() -> list[Json]:
            return [it for it in self.ask("/v1/moves")["moves"] if it["state"] == "moving"]

        return until("a partition moves", running)

    def partitions(self, query: str = "") -> list[Json]:
        return self.ask(f"/v1/partitions?consistent=true&limit=1000&{query}")["partitions"]

    def replicas(self) -> dict[tuple[str, int], list[int]]:
        return {(it["topic"], it["partition"]): it["replicas"] for it in self.partitions()}

    def broker_ids(self) -> list[int]:
        return [it["id"] for it in self.ask("/v1/brokers")["brokers"]]

    def servers(self) -> str:
        return ",".join(self.broker_addresses[id] for id in self.running(self.brokers))

    def fill(self, topic: str, assignment: list[list[int]], size: int) -> None:
        """Creates a topic with so many bytes in each partition."""
        clients.create_topic_at(self.servers(), topic, assignment)
        producer = Producer({"bootstrap.servers": self.servers(), "batch.size": 32_768, **clients.QUIET})
        for partition in range(len(assignment)):
            for _ in range(size // 10_000):
                producer.produce(topic, bytes(10_000), partition=partition)
        assert producer.flush(TIMEOUT_SECONDS) == 0

    def throttles(self) -> list[str]:
        """The keys of throttles that Kafka's tool shows."""
        self.settle()
        configs = f"kafka-configs --bootstrap-server {self.servers()} --describe --entity-type"
        said = self.tools(f"{configs} topics", f"{configs} brokers --entity-default")
        assert "Default configs for brokers" in said, said
        return sorted(set(re.findall(r"(?m)^ +(\S*throttled\S*?)=\S", said)))

    def check_no_throttle(self) -> None:
        until("no throttle is left", lambda: not self.throttles(), 60)
        say("  kafka-configs shows no throttle")

    def check_records(self, verifier: clients.RecordVerifier) -> None:
        verifier.wait_for_progress()
        say(f"records lost, repeated or out of order: {verifier.close()}")
        self.check_brokers()


def spread(brokers: list[int], partitions: int, factor: int) -> list[list[int]]:
    """An even assignment."""
    return [[brokers[(index + place) % len(brokers)] for place in range(factor)] for index in range(partitions)]
