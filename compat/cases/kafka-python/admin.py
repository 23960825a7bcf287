"""Topics and their configuration through kafka-python's admin client."""

import os

from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient, NewTopic

from harness import propagation

TOPIC = "from-kafka-python"
admin = KafkaAdminClient(bootstrap_servers=os.environ["BOOTSTRAP"], request_timeout_ms=60_000)


def attempt(what, call):
    try:
        answer = call()
        print(what + ": done")
        return answer
    except Exception as error:
        print(what + ":", type(error).__name__)


def configs():
    resource = ConfigResource(ConfigResourceType.TOPIC, TOPIC)
    found = admin.describe_configs([resource], config_filter="all")["topic"][TOPIC]
    return {key: found[key]["value"] for key in ("retention.ms", "cleanup.policy", "max.message.bytes")}


def alter(**changes):
    changes = {key.replace("_", "."): value for key, value in changes.items()}
    answer = admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, TOPIC, configs=changes)])
    print("  alter:", answer["topic"][TOPIC])


def described():
    propagation.main()
    for partition in sorted(admin.describe_topics([TOPIC])[0]["partitions"], key=lambda partition: partition["partition_index"]):
        print("  partition", partition["partition_index"], "leader", partition["leader_id"],
              "replicas", partition["replica_nodes"], "isr", partition["isr_nodes"])


topic = NewTopic(TOPIC, num_partitions=2, replication_factor=1, topic_configs={"retention.ms": "60000"})
created = attempt("create", lambda: admin.create_topics([topic]))
for key, entry in sorted(created["topics"][0]["configs"].items()):
    print(f"  {key}={entry['value']} {entry['config_source']}")
attempt("create again", lambda: admin.create_topics([topic]))
attempt("create too wide", lambda: admin.create_topics([NewTopic("wide", num_partitions=1, replication_factor=3)]))
propagation.main()
print("listed:", TOPIC in admin.list_topics())
described()
attempt("add partitions", lambda: admin.create_partitions({TOPIC: 3}))
attempt("take partitions away", lambda: admin.create_partitions({TOPIC: 1}))
described()
print("configs:", configs())
attempt("alter", lambda: alter(max_message_bytes="2000", cleanup_policy="compact"))
propagation.main()
print("configs:", configs())
attempt("alter to nonsense", lambda: alter(max_message_bytes="many"))
attempt("delete", lambda: admin.delete_topics([TOPIC]))
attempt("delete again", lambda: admin.delete_topics([TOPIC]))
print("cluster:", sorted(node["broker_id"] for node in admin.describe_cluster()["brokers"]))
