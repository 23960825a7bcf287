"""Verifies a cluster's records: a producer and a consumer that never pause, and a new topic after each step."""

import glob

from confluent_kafka.admin import NewTopic

from harness import clients
from harness.progress import note, until

RECORDS_PER_TOPIC = 20


class Records:
    def __init__(self, servers: str):
        self.servers, self.topics = servers, []
        self.create("account")
        self.verifier = clients.RecordVerifier(servers, "account")

    def create(self, topic: str) -> None:
        # A broker forwards the request again if the active controller changes, so the topic may exist at the first attempt.
        admin = clients.admin(self.servers)
        until(f"{topic} is created", lambda: clients.is_created(admin, NewTopic(topic, 2, 1), again=True))
        clients.await_leaders(self.servers, topic, 2)

    def after(self, step: str) -> None:
        """The controllers take a change, and the brokers follow them."""
        topic = f"topic-{len(self.topics)}"
        self.create(topic)
        assert clients.produce(self.servers, topic, range(RECORDS_PER_TOPIC)) == RECORDS_PER_TOPIC
        self.topics.append(topic)
        self.verifier.wait_for_progress(20)
        note(f"{step}: passed")

    def close(self, volumes: str) -> None:
        """Everything that was acknowledged is there, once, and no replica in these folders was renamed."""
        assert (problems := self.verifier.close()) == [], problems
        expected = {topic: set(range(RECORDS_PER_TOPIC)) for topic in self.topics}
        for topic, numbers in {**expected, "account": self.verifier.acknowledged}.items():
            found = [int(value) for values in clients.read_all(self.servers, topic).values() for value in values]
            assert sorted(found) == sorted(numbers), f"{topic} has {len(found)} of {len(numbers)} records"
        assert glob.glob(f"{volumes}/kafka-log*/account-0"), f"no replicas in {volumes}"
        renamed = [path for end in ("stray", "delete") for path in glob.glob(f"{volumes}/kafka-log*/*-{end}")]
        assert renamed == [], renamed
        count = len(self.verifier.acknowledged) + RECORDS_PER_TOPIC * len(self.topics)
        note(f"{count} records in {len(self.topics) + 1} topics: none lost, none twice, no stray replicas")
