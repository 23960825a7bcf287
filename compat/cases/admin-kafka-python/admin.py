"""Every public method of kafka-python's KafkaAdminClient: a row for each."""

import os
import re

from kafka import TopicPartition
from kafka.admin import (
    ACL,
    AbortTransactionSpec,
    ACLFilter,
    ACLOperation,
    ACLPermissionType,
    ACLResourcePatternType,
    ConfigResource,
    ConfigResourceType,
    KafkaAdminClient,
    MemberToRemove,
    NewTopic,
    OffsetSpec,
    ResourcePattern,
    ResourcePatternFilter,
    ResourceType,
    ScramMechanism,
    UpdateFeatureType,
    UserScramCredentialDeletion,
    UserScramCredentialUpsertion,
)
from kafka.errors import TransactionalIdNotFoundError
from kafka.structs import OffsetAndMetadata

from harness.method_rows import Rows, say, settle, until

TOPIC, MISSING, GROUP, USER = "from-python", "missing-python", "python-group", "python"
FIRST, SECOND, NOWHERE = TopicPartition(TOPIC, 0), TopicPartition(TOPIC, 1), TopicPartition(MISSING, 0)
admin = KafkaAdminClient(bootstrap_servers=os.environ["BOOTSTRAP"], request_timeout_ms=60_000, metadata_max_age_ms=1_000)
rows = Rows()


def simple(method, call):
    """A row of one call."""
    rows.row(method)(lambda: say("answer", call))


def pairs(*abouts_and_calls):
    """Several calls, each with what it is about."""
    for about, call in zip(abouts_and_calls[::2], abouts_and_calls[1::2]):
        say(about, call)


def topic(name=TOPIC, **more):
    return NewTopic(name, **({"replica_assignments": {0: [1, 2], 1: [2, 1]}, "topic_configs": {"retention.ms": "60000"}} | more))


def configs(**values):
    values = {key.replace("_", "."): value for key, value in values.items()}
    return [ConfigResource(ConfigResourceType.TOPIC, TOPIC, configs=values)]


@rows.row("create_topics")
def create_topics():
    def created(*topics, **how):
        return [(it["name"], it["error_code"], it["error_message"]) for it in admin.create_topics(list(topics), **how)["topics"]]

    pairs(
        "validated", lambda: created(topic(), validate_only=True),
        "created", lambda: created(topic()),
        "again", lambda: created(topic()),
        "too wide", lambda: created(NewTopic(MISSING, num_partitions=1, replication_factor=9), raise_errors=False),
    )


@rows.row("wait_for_topics")
def wait_for_topics():
    settle()
    say("answer", lambda: admin.wait_for_topics([TOPIC]))


simple("list_topics", lambda: TOPIC in admin.list_topics())


def without_ids(described):
    return [{key: value for key, value in it.items() if not key.endswith("_id") or key == "leader_id"} for it in described]


simple("describe_topics", lambda: without_ids(admin.describe_topics([TOPIC, MISSING])))
simple("describe_topic_partitions", lambda: without_ids(admin.describe_topic_partitions([TOPIC])["topics"]))


@rows.row("create_partitions")
def create_partitions():
    pairs(
        "more", lambda: admin.create_partitions({TOPIC: 3}),
        "fewer", lambda: admin.create_partitions({TOPIC: 1}, raise_errors=False),
        "of nothing", lambda: admin.create_partitions({MISSING: 1}, validate_only=True),
    )


@rows.row("list_partition_offsets")
def list_partition_offsets():
    settle()
    say("answer", lambda: admin.list_partition_offsets({FIRST: OffsetSpec.LATEST, SECOND: OffsetSpec.EARLIEST}))


simple("delete_records", lambda: admin.delete_records({FIRST: 0}))


@rows.row("alter_configs")
def alter_configs():
    pairs(
        "altered", lambda: admin.alter_configs(configs(max_message_bytes="2000", cleanup_policy="compact")),
        "to nonsense", lambda: admin.alter_configs(configs(max_message_bytes="many")),
    )


@rows.row("describe_configs")
def describe_configs():
    settle()
    say("answer", lambda: admin.describe_configs(configs()))


simple("reset_configs", lambda: admin.reset_configs(configs(max_message_bytes=None)))


@rows.row("list_config_resources")
def list_config_resources():
    settle()
    say("answer", lambda: TOPIC in admin.list_config_resources([ConfigResourceType.TOPIC])["topic"])


@rows.row("alter_partition_reassignments")
def alter_partition_reassignments():
    pairs(
        "swapped", lambda: admin.alter_partition_reassignments({FIRST: [2, 1]}),
        "to nowhere", lambda: admin.alter_partition_reassignments({SECOND: [9]}),
        "called off", lambda: admin.alter_partition_reassignments({SECOND: None}),
        "of nothing", lambda: admin.alter_partition_reassignments({NOWHERE: [1]}),
    )


@rows.row("list_partition_reassignments")
def list_partition_reassignments():
    until("the move is done", lambda: admin.list_partition_reassignments() == {})
    say("answer", lambda: admin.list_partition_reassignments([FIRST]))


@rows.row("elect_leaders")
def elect_leaders():
    pairs(
        "preferred", lambda: admin.elect_leaders(0, {TOPIC: [0, 1]}, raise_errors=False),
        "unclean", lambda: admin.elect_leaders(1, {MISSING: [0]}, raise_errors=False),
    )


simple("alter_replica_log_dirs", lambda: admin.alter_replica_log_dirs({(TOPIC, 0, 2): "/nowhere"}))


@rows.row("describe_log_dirs")
def describe_log_dirs():
    def replicas():
        found = set()
        for broker in admin.describe_log_dirs(brokers=[1, 2]):
            for directory in broker["log_dirs"]:
                for it in directory["topics"]:
                    if it["name"] == TOPIC:
                        found |= {(broker["broker"], partition["partition_index"]) for partition in it["partitions"]}
        return sorted(found)

    settle()
    say("answer", replicas)


@rows.row("alter_group_offsets")
def alter_group_offsets():
    offsets = {FIRST: OffsetAndMetadata(0, "", -1), SECOND: OffsetAndMetadata(0, "", -1)}
    until("the group's coordinator is there", lambda: all(
        error.errno == 0 for error in admin.alter_group_offsets(GROUP, offsets).values()))
    say("answer", lambda: admin.alter_group_offsets(GROUP, offsets))


simple("list_group_offsets", lambda: admin.list_group_offsets({GROUP: [FIRST, SECOND]}))
simple("reset_group_offsets", lambda: admin.reset_group_offsets(GROUP, {FIRST: OffsetSpec.EARLIEST}))
simple("list_groups", lambda: [(it["group_id"], it["group_state"]) for it in admin.list_groups() if it["group_id"] == GROUP])
simple("describe_groups", lambda: admin.describe_groups([GROUP]))
simple("remove_group_members", lambda: admin.remove_group_members(GROUP, [MemberToRemove(group_instance_id="python")]))
simple("delete_group_offsets", lambda: admin.delete_group_offsets(GROUP, [FIRST]))
simple("delete_groups", lambda: admin.delete_groups([GROUP, "missing-python-group"]))


@rows.row("list_transactions")
def list_transactions():
    say("answer", lambda: [it for broker in admin.list_transactions().values() for it in broker if it.transactional_id == USER])


@rows.row("describe_transactions")
def describe_transactions():
    def told():
        try:
            return admin.describe_transactions([USER])
        except TransactionalIdNotFoundError:
            return True

    until("the coordinator is there", told)
    say("answer", lambda: admin.describe_transactions([USER]))


simple("describe_producers", lambda: admin.describe_producers([FIRST]))
simple("find_hanging_transactions", lambda: admin.find_hanging_transactions())
simple("abort_transaction", lambda: admin.abort_transaction(AbortTransactionSpec(FIRST, 1, 0)))


def acl():
    return ACL("User:" + USER, "*", ACLOperation.READ, ACLPermissionType.ALLOW, ResourcePattern(ResourceType.TOPIC, TOPIC))


def acl_filter():
    pattern = ResourcePatternFilter(ResourceType.TOPIC, TOPIC, ACLResourcePatternType.ANY)
    return ACLFilter(None, None, ACLOperation.ANY, ACLPermissionType.ANY, pattern)


simple("create_acls", lambda: admin.create_acls([acl()]))


@rows.row("describe_acls")
def describe_acls():
    settle()
    say("answer", lambda: admin.describe_acls(acl_filter()))


simple("delete_acls", lambda: admin.delete_acls([acl_filter()]))


@rows.row("alter_user_scram_credentials")
def alter_user_scram_credentials():
    def made(iterations):
        return admin.alter_user_scram_credentials(
            [UserScramCredentialUpsertion(USER, ScramMechanism.SCRAM_SHA_256, "secret", iterations)])

    pairs(
        "made", lambda: made(8192),
        "too few iterations", lambda: made(1),
        "of nobody", lambda: admin.alter_user_scram_credentials(
            [UserScramCredentialDeletion("nobody", ScramMechanism.SCRAM_SHA_256)]),
    )


@rows.row("describe_user_scram_credentials")
def describe_user_scram_credentials():
    settle()
    say("some", lambda: admin.describe_user_scram_credentials([USER]))
    say("nobody", lambda: admin.describe_user_scram_credentials(["nobody"]))
    admin.alter_user_scram_credentials([UserScramCredentialDeletion(USER, ScramMechanism.SCRAM_SHA_256)])


@rows.row("update_features")
def update_features():
    pairs(
        "validated", lambda: admin.update_features(
            {"share.version": (UpdateFeatureType.SAFE_DOWNGRADE, 0)}, validate_only=True),
        "beyond", lambda: admin.update_features({"share.version": 9}),
    )


def features():
    described = admin.describe_features()
    return {name: it for name, it in described.items() if "epoch" not in name}


simple("describe_features", features)


@rows.row("describe_cluster")
def describe_cluster():
    cluster = admin.describe_cluster()
    print("brokers:", sorted(node["broker_id"] for node in cluster["brokers"]))
    print("cluster:", cluster["cluster_id"])


@rows.row("describe_metadata_quorum")
def describe_metadata_quorum():
    def quorum():
        text = str(admin.describe_metadata_quorum())
        return sorted(re.findall(r"'?(?:leader_id|replica_id|node_id)'?[=:] ?\d+", text))

    say("answer", quorum)



def api_versions() -> bool | str:
    try:
        return len(admin.api_versions()) > 20
    except ValueError:
        return "the client stumbles over an API that it does not know"


simple("api_versions", api_versions)
simple("get_broker_version_data", lambda: admin.get_broker_version_data(1).broker_version)
# Kafka answers in the order of chance.
simple("delete_topics", lambda: sorted(
    admin.delete_topics([TOPIC, MISSING], raise_errors=False)["topics"], key=lambda it: it["name"]))
simple("close", lambda: admin.close())
rows.run(KafkaAdminClient)
