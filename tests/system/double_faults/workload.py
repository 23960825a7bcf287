"""The topics of a scenario, their producers, and the count of acknowledged records that are lost."""

import itertools
import threading
from functools import partial

from confluent_kafka import KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import NewTopic

from harness import clients
from harness.progress import TIMEOUT_SECONDS, note, until

# The acks of its producer and min.insync.replicas, by the end of the name of a topic.
TOPICS = {"all-min-1": ("all", 1), "all-min-2": ("all", 2), "one": ("1", 1)}
# Each of the two brokers leads one partition of each topic.
ASSIGNMENT = [[1, 2], [2, 1]]
# For each partition, before the first fault.
INITIAL_RECORDS = 500
RECORD_BYTES = 1000
PAUSE_SECONDS = 0.05
METADATA_SECONDS = 30


class Writer(threading.Thread):
    """Writes numbered records to all partitions of one topic, whatever happens to the brokers."""

    def __init__(self, servers: str, topic: str, acks: str, min_insync_replicas: int) -> None:
        super().__init__(daemon=True)
        self.servers, self.topic, self.stopping = servers, topic, threading.Event()
        self.acknowledged: list[set[int]] = [set() for _ in ASSIGNMENT]
        config = {"min.insync.replicas": min_insync_replicas}
        clients.create(
            servers, NewTopic(topic, len(ASSIGNMENT), replica_assignment=ASSIGNMENT, config=config), len(ASSIGNMENT)
        )
        # Short timeouts let it leave a silent host. Small batches let a throttle take effect.
        limits = {"socket.timeout.ms": 4000, "request.timeout.ms": 3000, "batch.size": 32_768}
        self.config = {"bootstrap.servers": servers, "acks": acks, **limits, **clients.QUIET}
        self.producer, self.numbers = Producer(self.config), itertools.count()

    def run(self) -> None:
        for number in self.numbers:
            self.write(number)
            if number >= INITIAL_RECORDS and self.stopping.wait(PAUSE_SECONDS):
                return

    def write(self, number: int) -> None:
        for partition in range(len(ASSIGNMENT)):
            on_delivery = partial(self.note_delivery, partition, number)
            value = str(number).ljust(RECORD_BYTES)
            self.producer.produce(self.topic, value, partition=partition, on_delivery=on_delivery)
        self.producer.poll(0)

    def note_delivery(self, partition: int, number: int, error: KafkaError | None, _message: Message) -> None:
        if error is None:
            self.acknowledged[partition].add(number)

    def await_initial_records(self) -> None:
        until(f"{self.topic} is filled", lambda: all(len(it) >= INITIAL_RECORDS for it in self.acknowledged))

    def stop(self) -> None:
        self.stopping.set()
        self.join()
        self.replace_producer_without_brokers()
        assert self.producer.flush(TIMEOUT_SECONDS) == 0, f"the producer of {self.topic} did not finish"

    def replace_producer_without_brokers(self) -> None:
        """A producer can lose its bootstrap servers as `clients.admin` describes. A new producer must be able to write."""
        try:
            self.producer.list_topics(self.topic, METADATA_SECONDS)
        except KafkaException as error:
            note(f"  the producer of {self.topic} is replaced, because it reaches no broker: {error}")
            self.producer.poll(0)
            self.producer = Producer(self.config)
            self.write(next(self.numbers))

    def count(self) -> tuple[int, int]:
        """The numbers of lost and of acknowledged records."""
        stored = clients.read_all(self.servers, self.topic, **{"fetch.wait.max.ms": 50, "enable.auto.commit": False})
        lost = sum(len(numbers - set(map(int, stored[index]))) for index, numbers in enumerate(self.acknowledged))
        return lost, sum(map(len, self.acknowledged))
