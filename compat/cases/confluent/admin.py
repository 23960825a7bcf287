"""Topics and their configuration through confluent-kafka's admin client."""

import os

from confluent_kafka import KafkaException, TopicCollection
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourceType,
)

from harness import propagation

TOPIC = "from-confluent"
TIMEOUT_SECONDS = 60
admin = AdminClient({"bootstrap.servers": os.environ["BOOTSTRAP"], "log_level": 0})


def attempt(what, futures):
    for future in futures.values():
        try:
            future.result(TIMEOUT_SECONDS)
            print(what + ": done")
        except KafkaException as error:
            print(what + ":", error.args[0].name())


def partitions():
    propagation.main()
    found = admin.list_topics(timeout=TIMEOUT_SECONDS).topics[TOPIC].partitions.values()
    for partition in sorted(found, key=lambda partition: partition.id):
        print("  partition", partition.id, "leader", partition.leader, "replicas", partition.replicas, "isr", partition.isrs)


def configs():
    resource = ConfigResource(ResourceType.TOPIC, TOPIC)
    found = admin.describe_configs([resource], request_timeout=TIMEOUT_SECONDS)[resource].result(TIMEOUT_SECONDS)
    return {key: found[key].value for key in ("retention.ms", "cleanup.policy", "max.message.bytes")}


def alter(key, value):
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    return admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, TOPIC, incremental_configs=[entry])])


topic = NewTopic(TOPIC, num_partitions=2, replication_factor=1, config={"retention.ms": "60000"})
attempt("create", admin.create_topics([topic]))
attempt("create again", admin.create_topics([topic]))
attempt("create too wide", admin.create_topics([NewTopic("wide", 1, 3)]))
partitions()
described = admin.describe_topics(TopicCollection([TOPIC]), request_timeout=TIMEOUT_SECONDS)[TOPIC].result(TIMEOUT_SECONDS)
print("described:", described.name, len(described.partitions), "internal:", described.is_internal)
attempt("add partitions", admin.create_partitions([NewPartitions(TOPIC, 3)]))
attempt("take partitions away", admin.create_partitions([NewPartitions(TOPIC, 1)]))
partitions()
print("configs:", configs())
attempt("alter", alter("max.message.bytes", "2000"))
propagation.main()
print("configs:", configs())
attempt("alter to nonsense", alter("max.message.bytes", "many"))
attempt("delete", admin.delete_topics([TOPIC]))
attempt("delete again", admin.delete_topics([TOPIC]))
cluster = admin.describe_cluster(request_timeout=TIMEOUT_SECONDS).result(TIMEOUT_SECONDS)
print("cluster:", sorted(node.id for node in cluster.nodes))
