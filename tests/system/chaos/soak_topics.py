"""The topics and ACLs of a soak run with brokers, and the threads that keep changing them through the brokers."""

import itertools
import random
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from typing import Any

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from soak_cluster import WAIT_SECONDS, SoakCluster

from harness.progress import until

INPUT, COPY, ALTERED, TEMPORARY_PREFIX = "input", "copy", "altered", "temporary-"
PARTITIONS, TEMPORARY_AT_ONCE, TEMPORARY_PAUSE_SECONDS = 3, 4, 5
# The pairs of numbers in a configuration value of 8 kB. Such values fill the history and the caches of the controllers
# in minutes, at little cost for the brokers.
VALUE_PAIRS = 400
# User, resource and operation. librdkafka calls the cluster BROKER.
ACLS = [
    ("yakt", ResourceType.BROKER, "kafka-cluster", AclOperation.DESCRIBE),
    ("yakt", ResourceType.BROKER, "kafka-cluster", AclOperation.DESCRIBE_CONFIGS),
    ("yakt", ResourceType.TOPIC, "*", AclOperation.READ),
    ("load", ResourceType.TOPIC, INPUT, AclOperation.WRITE),
    ("load", ResourceType.TOPIC, INPUT, AclOperation.READ),
    ("load", ResourceType.TOPIC, COPY, AclOperation.READ),
    ("load", ResourceType.GROUP, "*", AclOperation.READ),
    ("ANONYMOUS", ResourceType.TOPIC, INPUT, AclOperation.READ),
    ("ANONYMOUS", ResourceType.TOPIC, COPY, AclOperation.WRITE),
    ("ANONYMOUS", ResourceType.GROUP, "copier", AclOperation.READ),
    ("ANONYMOUS", ResourceType.TRANSACTIONAL_ID, "copier", AclOperation.WRITE),
]


def acl_fields(user: str, kind: ResourceType, name: str, operation: AclOperation) -> tuple[Any, ...]:
    return kind, name, ResourcePatternType.LITERAL, f"User:{user}", "*", operation, AclPermissionType.ALLOW


class Topics:
    def __init__(self, cluster: SoakCluster, seed: int, rate: int) -> None:
        self.admin, self.rng, self.rate = cluster.new_admin_client(), random.Random(seed), rate
        self.numbers = itertools.count()
        self.created = self.deleted = self.altered = 0
        self.last_error = ""
        self.is_over = threading.Event()
        self.threads: list[threading.Thread] = []

    def prepare(self) -> None:
        """Creates what the clients need, as soon as the brokers allow it."""
        topics = [NewTopic(INPUT, PARTITIONS, 3), NewTopic(COPY, PARTITIONS, 3), NewTopic(ALTERED, 1, 3)]
        acls = [AclBinding(*acl_fields(*it)) for it in ACLS]
        until("the ACLs exist", lambda: self.succeeds(self.admin.create_acls(acls)), WAIT_SECONDS, 1)
        until("the topics exist", lambda: self.succeeds(self.admin.create_topics(topics)), WAIT_SECONDS, 1)

    def start(self) -> None:
        for step, seconds in [(self.replace_topic, TEMPORARY_PAUSE_SECONDS), (self.alter_topic, 1 / self.rate)]:
            self.threads.append(threading.Thread(target=self.repeat, args=(step, seconds), daemon=True))
            self.threads[-1].start()

    def stop(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def repeat(self, step: Callable[[], None], pause_seconds: float) -> None:
        while not self.is_over.wait(pause_seconds):
            step()

    def succeeds(self, results: Mapping[Any, Future[Any]]) -> bool:
        """A request may fail during a fault. The run checks that requests succeed again afterwards."""
        for result in results.values():
            try:
                result.result()
            except KafkaException as error:
                if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                    self.last_error = str(error)
                    return False
        return True

    def replace_topic(self) -> None:
        """Creates a topic with an ACL, and deletes the oldest ones. Their names come from the brokers, so that a request
        with an unknown outcome leaves no topic behind."""
        name = f"{TEMPORARY_PREFIX}{next(self.numbers):07}"
        if self.succeeds(self.admin.create_topics([NewTopic(name, PARTITIONS, 3)])):
            self.created += 1
            self.succeeds(self.admin.create_acls([AclBinding(*acl_fields("load", ResourceType.TOPIC, name, AclOperation.READ))]))
        for old in sorted(it for it in self.describe() if it.startswith(TEMPORARY_PREFIX))[:-TEMPORARY_AT_ONCE]:
            acl = AclBindingFilter(*acl_fields("load", ResourceType.TOPIC, old, AclOperation.READ))
            if self.succeeds(self.admin.delete_acls([acl])):
                self.deleted += self.succeeds(self.admin.delete_topics([old]))

    def alter_topic(self) -> None:
        """The value names replicas that do not exist, so it throttles nothing."""
        value = ",".join(f"{self.rng.randrange(10**8, 10**9)}:{self.rng.randrange(10**8, 10**9)}" for _ in range(VALUE_PAIRS))
        entry = ConfigEntry("leader.replication.throttled.replicas", value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ResourceType.TOPIC, ALTERED, incremental_configs=[entry])
        self.altered += self.succeeds(self.admin.incremental_alter_configs([resource]))

    def describe(self) -> dict[str, Any]:
        """All topics as one broker knows them; none if it does not answer."""
        try:
            return dict(self.admin.list_topics(timeout=10).topics)
        except KafkaException as error:
            self.last_error = str(error)
            return {}

    def isrs(self) -> dict[str, list[int]]:
        return {f"{name}-{id}": it.isrs for name, topic in self.describe().items() for id, it in topic.partitions.items()}
