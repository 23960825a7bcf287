"""Steps on single partitions of stock brokers, one after the other and without clients in the background."""

import itertools
import os
import shutil
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path

import hosts
import partition_requests as requests
from confluent_kafka.admin import NewTopic
from partition_requests import ACKS_ALL, EARLIEST, LATEST, NO_LEADER, Partition

from harness import clients, network, observer, propagation
from harness.metadata import Metadata
from harness.namespaces import Net
from harness.process import start_together
from harness.progress import note, until
from harness.stock import StockCluster, format_node

HOUR_MS = 3_600_000
# With these, leaders and ISRs change only through the steps of a test.
SETTINGS = {
    "min.insync.replicas": 1,
    "auto.leader.rebalance.enable": "false",
    "auto.create.topics.enable": "false",
    # A follower that is cut off from its leader stays in the ISR.
    "replica.lag.time.max.ms": HOUR_MS,
}


class Replicas:
    """A step returns when the brokers show its effect. A topic stands for its partition 0."""

    def __init__(self, cluster: StockCluster, net: Net) -> None:
        self.cluster, self.net = cluster, net
        self.numbers = itertools.count()
        # The values that were acknowledged with acks=all, by topic.
        self.acknowledged: dict[str, set[str]] = defaultdict(set)
        # The brokers that do not reach the controller.
        self.isolated: set[int] = set()

    # Metadata

    def serving(self) -> list[int]:
        """The brokers whose metadata is current."""
        return [id for id in self.cluster.running(self.cluster.brokers) if id not in self.isolated]

    def address(self, broker: int) -> str:
        return self.cluster.broker_addresses[broker]

    def servers(self) -> str:
        return ",".join(map(self.address, self.serving()))

    def partitions(self, topic: str) -> list[Partition]:
        return until(f"{topic} is known", lambda: requests.describe(self.address(self.serving()[0]), topic))

    def partition(self, topic: str) -> Partition:
        return self.partitions(topic)[0]

    def create(self, topic: str, replicas: list[int], partitions: int = 1, **configs: object) -> None:
        new_topic = NewTopic(
            topic, partitions, replica_assignment=[replicas] * partitions, config=clients.dotted(configs)
        )
        clients.create(self.servers(), new_topic, partitions)

    def await_leader(self, topic: str, leader: int) -> None:
        until(f"the leader of {topic} is {leader}", lambda: all(it.leader == leader for it in self.partitions(topic)))

    def await_isr(self, topic: str, isr: set[int]) -> None:
        until(f"the ISR of {topic} is {isr}", lambda: all(it.isr == isr for it in self.partitions(topic)))

    def await_offline(self, topics: Iterable[str]) -> None:
        """Reads the log of the controller, so it needs no broker."""
        names = set(topics)

        def leaders() -> set[int]:
            return {it["leader"] for (topic, _), it in Metadata(self.cluster).partitions.items() if topic in names}

        until(f"{names} have no leaders", lambda: leaders() == {NO_LEADER}, pause=1)

    def move_leadership(self, topic: str, leader: int) -> int:
        """Returns the new leader epoch."""
        partition = self.partition(topic)
        requests.reassign(
            self.cluster.at_controllers, partition, sorted(partition.replicas, key=lambda id: id != leader)
        )
        assert requests.elect(self.cluster.at_controllers, partition, requests.PREFERRED) == 0
        self.await_leader(topic, leader)
        self.high_watermark(topic)
        return self.partition(topic).leader_epoch

    # Records

    def new_values(self, count: int) -> list[str]:
        return [f"record-{next(self.numbers)}" for _ in range(count)]

    def write(self, topic: str, count: int, acks: int = ACKS_ALL) -> list[str]:
        """Writes so many records to each partition, and returns their values."""
        values = []
        for partition in self.partitions(topic):
            batch = self.new_values(count)
            self.send(partition, requests.idempotent_batch(batch), acks)
            values += batch
        if acks == ACKS_ALL:
            self.acknowledged[topic].update(values)
        return values

    def send(self, partition: Partition, batch: bytes, acks: int = ACKS_ALL) -> int:
        """Returns the offset with which the leader has acknowledged the batch."""
        error, offset = requests.produce(self.leader_address(partition), partition, batch, acks)
        assert error == 0, f"a write to {partition} failed with error {error}"
        return offset

    def send_until_timeout(self, topic: str, batch: bytes) -> None:
        """The leader appends the batch, and does not acknowledge it because a follower in the ISR is cut off."""
        partition = self.partition(topic)
        error, _ = requests.produce(self.leader_address(partition), partition, batch, timeout_ms=500)
        assert error == requests.REQUEST_TIMED_OUT, f"a write to {partition} ended with error {error}"

    def leader_address(self, partition: Partition) -> str:
        """Waits until the leader acts as such. A broker shows new metadata before its replicas have it."""
        assert partition.leader != NO_LEADER, f"{partition} has no leader"
        self.offset(partition.leader, partition, EARLIEST, requests.CONSUMER)
        return self.address(partition.leader)

    def delete_records(self, topic: str, offset: int) -> None:
        partition = self.partition(topic)
        until(f"{topic} is committed up to {offset}", lambda: self.high_watermark(topic) >= offset)
        assert requests.delete_records(self.address(partition.leader), partition, offset) == (0, offset)

    def read(self, topic: str) -> set[str]:
        """What a consumer gets, once the leader has committed its whole log."""
        for partition in self.partitions(topic):
            self.leader_address(partition)
            end = self.offset(partition.leader, partition, LATEST)
            until(
                f"{topic} is committed",
                lambda it=partition, end=end: self.offset(it.leader, it, LATEST, requests.CONSUMER) == end,
            )
        stored = clients.read_all(self.servers(), topic, **{"fetch.wait.max.ms": 50, "enable.auto.commit": False})
        return {value for values in stored.values() for value in values}

    def offset(
        self, broker: int, partition: Partition, timestamp: int, replica_id: int = requests.DEBUGGING_REPLICA
    ) -> int:
        def ask() -> list[int]:
            error, offset = requests.list_offset(self.address(broker), partition, timestamp, replica_id)
            return [] if error else [offset]

        return until(f"broker {broker} answers for {partition}", ask)[0]

    def log_range(self, broker: int, topic: str) -> tuple[int, int]:
        """The log start offset and the log end offset of a replica."""
        partition = self.partition(topic)
        return self.offset(broker, partition, EARLIEST), self.offset(broker, partition, LATEST)

    def await_log_range(self, broker: int, topic: str, start: int, end: int) -> None:
        until(
            f"broker {broker} has offsets {start} to {end} of {topic}",
            lambda: self.log_range(broker, topic) == (start, end),
        )

    def await_log_start_checkpoint(self, broker: int, topic: str, offset: int) -> None:
        path = Path(self.cluster.disk(broker), "log-start-offset-checkpoint")
        until(
            f"broker {broker} checkpoints the log start of {topic}",
            lambda: f"\n{topic} 0 {offset}\n" in path.read_text(),
        )

    def high_watermark(self, topic: str) -> int:
        partition = self.partition(topic)
        return self.offset(partition.leader, partition, LATEST, requests.CONSUMER)

    def segments(self, broker: int, topic: str) -> list[Path]:
        return sorted(Path(self.cluster.disk(broker)).glob(f"**/{topic}-0/*.log"))

    # Processes, disks and the network

    def crash(self, *brokers: int) -> None:
        note(f"  kill -9 of brokers {brokers}")
        for id in brokers:
            self.cluster.brokers[id].kill()

    def stop(self, broker: int) -> None:
        self.cluster.brokers[broker].terminate()

    def start(self, *brokers: int) -> None:
        note(f"  start of brokers {brokers}")
        start_together([self.cluster.brokers[id] for id in brokers])
        self.await_serving()

    def await_serving(self) -> None:
        """Waits until exactly the brokers that run and reach the controller are unfenced, and have its metadata."""
        addresses = set(map(self.address, self.serving()))
        until(f"exactly brokers {self.serving()} are unfenced", lambda: self.unfenced() == addresses, pause=0.2)
        propagation.settle([self.cluster.at_controllers], addresses)

    def unfenced(self) -> set[str]:
        return set(observer.brokers(self.address(self.serving()[0])))

    def replace_disk(self, broker: int, directory: str | Path) -> None:
        shutil.rmtree(directory, ignore_errors=True)
        format_node(self.cluster.brokers[broker].command[-1], self.cluster.id, os.environ, "--ignore-formatted")

    def cut(self, peers: Mapping[int, Iterable[int]], isolated: Iterable[int] = ()) -> None:
        """From now on no packet passes between each broker and these peers, and between the isolated ones and the controller."""
        self.isolated = set(isolated)
        pairs = [(hosts.broker_host(id), [*map(hosts.broker_host, others)]) for id, others in peers.items()]
        pairs += [(hosts.broker_host(id), [hosts.CONTROLLER_HOST]) for id in self.isolated]
        rules = [
            network.rules([one], others, cut=True) + network.rules(others, [one], cut=True) for one, others in pairs
        ]
        self.net.set([rule for it in rules for rule in it])
