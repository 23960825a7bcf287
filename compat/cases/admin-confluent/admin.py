"""Every public method of confluent-kafka's AdminClient, which is librdkafka's: a row for each."""

import concurrent.futures
import os

from confluent_kafka import ConsumerGroupTopicPartitions, ElectionType, TopicCollection, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)

from harness.method_rows import TIMEOUT_SECONDS, Rows, say, settle, until

TOPIC, MISSING, GROUP, USER = "from-librdkafka", "missing-librdkafka", "librdkafka-group", "librdkafka"
admin = AdminClient({"bootstrap.servers": os.environ["BOOTSTRAP"], "log_level": 0})
rows = Rows()


def result(future):
    """What a future holds, in words that do not differ from run to run."""
    try:
        return plain(future.result(TIMEOUT_SECONDS))
    except Exception as error:
        told = error.args[0]
        return f"{told.name()}: {told.str()}" if hasattr(told, "name") else str(told)


def plain(value):
    """Results of confluent-kafka are objects without a text of their own."""
    if isinstance(value, concurrent.futures.Future):
        return result(value)
    if isinstance(value, dict):
        return {key_of(key): plain(it) for key, it in value.items()}
    if isinstance(value, (list, tuple)):
        return [plain(it) for it in value]
    if isinstance(value, (str, int, float, type(None))):
        return value
    if isinstance(value, TopicPartition):
        return f"{value.topic}-{value.partition}@{value.offset} {value.error.name() if value.error else ''}".strip()
    if hasattr(value, "name") and hasattr(value, "value") and not hasattr(value, "source"):
        return value.name  # an enumeration
    if hasattr(value, "__dict__") and value.__dict__:
        return {key: plain(it) for key, it in vars(value).items() if not key.startswith("_") and key != "topic_id"}
    return str(value)


def key_of(key):
    if isinstance(key, TopicPartition):
        return f"{key.topic}-{key.partition}"
    return getattr(key, "name", None) or str(key)


def answer(about, call):
    say(about, lambda: plain(call()))


def simple(method, call):
    rows.row(method)(lambda: answer("answer", call))


@rows.row("create_topics")
def create_topics():
    placed = NewTopic(TOPIC, 2, replica_assignment=[[1, 2], [2, 1]], config={"retention.ms": "60000"})
    answer("validated", lambda: admin.create_topics([placed], validate_only=True))
    answer("created", lambda: admin.create_topics([placed]))
    answer("again", lambda: admin.create_topics([placed]))
    answer("too wide", lambda: admin.create_topics([NewTopic(MISSING, 1, 9)]))


@rows.row("list_topics")
def list_topics():
    settle()
    found = admin.list_topics(timeout=TIMEOUT_SECONDS)
    for partition in sorted(found.topics[TOPIC].partitions.values(), key=lambda it: it.id):
        print("partition", partition.id, "leader", partition.leader, "replicas", partition.replicas, "isr", partition.isrs)
    print("brokers:", sorted(found.brokers))


simple("describe_topics", lambda: admin.describe_topics(TopicCollection([TOPIC, MISSING])))


@rows.row("create_partitions")
def create_partitions():
    answer("more", lambda: admin.create_partitions([NewPartitions(TOPIC, 3, [[1, 2]])]))
    answer("fewer", lambda: admin.create_partitions([NewPartitions(TOPIC, 1)]))
    answer("of nothing", lambda: admin.create_partitions([NewPartitions(MISSING, 3)], validate_only=True))


@rows.row("list_offsets")
def list_offsets():
    settle()
    specs = {TopicPartition(TOPIC, 0): OffsetSpec.latest(), TopicPartition(TOPIC, 1): OffsetSpec.earliest()}
    answer("answer", lambda: admin.list_offsets(specs))


simple("delete_records", lambda: admin.delete_records([TopicPartition(TOPIC, 0, 0)]))


@rows.row("incremental_alter_configs")
def incremental_alter_configs():
    def alter(key, value, name=TOPIC, operation=AlterConfigOpType.SET):
        entry = ConfigEntry(key, value, incremental_operation=operation)
        return admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, name, incremental_configs=[entry])])

    answer("altered", lambda: alter("max.message.bytes", "2000"))
    answer("appended", lambda: alter("cleanup.policy", "compact", operation=AlterConfigOpType.APPEND))
    answer("to nonsense", lambda: alter("max.message.bytes", "many"))
    answer("of nothing", lambda: alter("max.message.bytes", "2000", MISSING))


def changed():
    resource = ConfigResource(ResourceType.TOPIC, TOPIC)
    entries = admin.describe_configs([resource])[resource].result(TIMEOUT_SECONDS).values()
    return {entry.name: entry.value for entry in entries if not entry.is_default}


@rows.row("describe_configs")
def describe_configs():
    settle()
    answer("answer", changed)


simple("alter_configs", lambda: admin.alter_configs([ConfigResource(ResourceType.TOPIC, TOPIC, set_config={"retention.ms": "50000"})]))


@rows.row("elect_leaders")
def elect_leaders():
    partitions = [TopicPartition(TOPIC, 0), TopicPartition(MISSING, 0)]
    answer("preferred", lambda: admin.elect_leaders(ElectionType.PREFERRED, partitions))
    answer("unclean", lambda: admin.elect_leaders(ElectionType.UNCLEAN, partitions))


@rows.row("alter_consumer_group_offsets")
def alter_consumer_group_offsets():
    def alter():
        wanted = [TopicPartition(TOPIC, 0, 0), TopicPartition(TOPIC, 1, 0)]
        return admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP, wanted)])

    # A group that its coordinator does not know yet makes list_consumer_group_offsets end the process.
    until("the group's coordinator is there", lambda: all(
        it.error is None for it in alter()[GROUP].result(TIMEOUT_SECONDS).topic_partitions))
    answer("answer", alter)


simple("list_consumer_group_offsets", lambda: admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)]))


@rows.row("list_consumer_groups")
def list_consumer_groups():
    def listed():
        found = admin.list_consumer_groups().result(TIMEOUT_SECONDS)
        return [(it.group_id, it.state.name) for it in found.valid if it.group_id == GROUP], found.errors

    answer("answer", listed)


simple("list_groups", lambda: [(it.id, it.state) for it in admin.list_groups(timeout=TIMEOUT_SECONDS) if it.id == GROUP])


@rows.row("describe_consumer_groups")
def describe_consumer_groups():
    found = admin.describe_consumer_groups([GROUP])[GROUP].result(TIMEOUT_SECONDS)
    print("answer:", found.group_id, found.state.name, "members:", len(found.members))


simple("delete_consumer_groups", lambda: admin.delete_consumer_groups([GROUP, "missing-librdkafka-group"]))
FILTER = AclBindingFilter(
    ResourceType.TOPIC, TOPIC, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY)
ACL = AclBinding(
    ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL, "User:" + USER, "*", AclOperation.READ, AclPermissionType.ALLOW)
simple("create_acls", lambda: list(admin.create_acls([ACL]).values()))


@rows.row("describe_acls")
def describe_acls():
    settle()
    answer("answer", lambda: admin.describe_acls(FILTER))


simple("delete_acls", lambda: list(admin.delete_acls([FILTER]).values()))


@rows.row("alter_user_scram_credentials")
def alter_user_scram_credentials():
    def made(iterations):
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, iterations)
        return admin.alter_user_scram_credentials([UserScramCredentialUpsertion(USER, info, b"secret", b"salt")])

    answer("made", lambda: made(8192))
    answer("too few iterations", lambda: made(1))
    answer("of nobody", lambda: admin.alter_user_scram_credentials(
        [UserScramCredentialDeletion("nobody", ScramMechanism.SCRAM_SHA_256)]))


@rows.row("describe_user_scram_credentials")
def describe_user_scram_credentials():
    settle()
    answer("answer", lambda: admin.describe_user_scram_credentials([USER, "nobody"]))
    plain(admin.alter_user_scram_credentials([UserScramCredentialDeletion(USER, ScramMechanism.SCRAM_SHA_256)]))


@rows.row("describe_cluster")
def describe_cluster():
    found = admin.describe_cluster(include_authorized_operations=True).result(TIMEOUT_SECONDS)
    print("cluster:", found.cluster_id, "nodes:", sorted(node.id for node in found.nodes))
    print("authorized:", sorted(it.name for it in found.authorized_operations))


simple("cluster_id", lambda: admin.cluster_id(TIMEOUT_SECONDS))


@rows.row("delete_topics")
def delete_topics():
    answer("deleted", lambda: admin.delete_topics([TOPIC]))
    answer("again", lambda: admin.delete_topics([TOPIC]))


simple("set_sasl_credentials", lambda: admin.set_sasl_credentials("nobody", "nothing"))
simple("poll", lambda: admin.poll(0) >= 0)
rows.run(AdminClient)
