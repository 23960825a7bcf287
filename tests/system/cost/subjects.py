"""The ordinary requests from which all cases are derived: at least one form for each API, route and command.

A form names only the values that its request needs to do its work. All other fields come from the schema or from the
description of the route. `outcome` is the error code, HTTP status or exit status that the form must get in the largest
cluster, so that no change of the product lets its cases end early unnoticed.
"""

import uuid
from dataclasses import dataclass, field
from typing import Any

from cost import templates as t
from harness.frames import CAUGHT_UP, FEATURES


@dataclass
class Form:
    values: dict[str, Any] = field(default_factory=dict)
    # Without one, the request must succeed.
    outcome: int | str | None = None
    # Says how it differs from the first form of its subject.
    name: str = ""
    # A broker forwards it in an Envelope.
    is_forwarded: bool = False
    # Its client logs in with SASL.
    logs_in: bool = False
    # A route that gets a POST request before each case.
    preparation: str = ""
    # It waits for changes of the metadata.
    waits: bool = False


NOT_LEADER, TIMED_OUT, REPLICA_NOT_AVAILABLE, NOT_COORDINATOR, ILLEGAL_SASL_STATE = 6, 7, 9, 16, 34
UNSUPPORTED_VERSION, INVALID_REQUEST, ELECTION_NOT_NEEDED, UNREADABLE_PRINCIPAL = 35, 42, 84, 97
UNKNOWN_SUBSCRIPTION, VOTER_NOT_FOUND = 117, 127
TOPIC_RESOURCE, BROKER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE = 2, 4, 16, 32
ANY, MATCH, LITERAL, PREFIXED, READ, ALLOW = 1, 2, 3, 4, 3, 3
APPEND, SUBTRACT = 2, 3

REPLICAS = [t.BROKER, 2, 3]
METADATA_PARTITION = {
    **dict.fromkeys(["topic", "topic_name", "topics.name"], "__cluster_metadata"),
    "topic_id": uuid.UUID(int=1),
    "last_fetched_epoch": 0,
    "max_bytes": 1 << 20,
    "partition_max_bytes": 1 << 20,
}
ACL = {
    **dict.fromkeys(["resource_type", "resource_type_filter"], TOPIC_RESOURCE),
    **dict.fromkeys(["resource_name", "resource_name_filter"], t.TOPIC),
    **dict.fromkeys(["resource_pattern_type", "pattern_type_filter"], LITERAL),
    **dict.fromkeys(["principal", "principal_filter"], t.PRINCIPAL),
    **dict.fromkeys(["host", "host_filter"], "*"),
    "operation": READ,
    "permission_type": ALLOW,
}
ACL_FILTERS = [
    Form(ACL),
    Form(ACL | {"pattern_type_filter": MATCH}, name="by match"),
    Form(ACL | {"resource_type_filter": ANY, "pattern_type_filter": ANY, "resource_name_filter": None}, name="any"),
]
# The value of each of these keys is a list.
TOPIC_CONFIG = {
    "resource_type": TOPIC_RESOURCE,
    "resource_name": t.TOPIC,
    "configs.name": "leader.replication.throttled.replicas",
    "value": t.THROTTLED_REPLICA,
}
OTHER_CONFIGS = [
    Form({"resource_type": BROKER_RESOURCE, "resource_name": t.Series(lambda _, i: f"{i + 1:07}")}, name="of a broker"),
    Form({"resource_type": CLIENT_METRICS_RESOURCE, "configs.name": "metrics"}, name="of client metrics"),
    Form(
        {"resource_type": GROUP_RESOURCE, "configs.name": "share.isolation.level", "value": "read_committed"},
        name="of a group",
    ),
]
QUOTA = {"entity_type": "user", "entity_name": t.USER, "match": t.USER, "key": "producer_byte_rate"}
CREDENTIAL = {"name": t.USER, "mechanism": 1, "iterations": 4096, "salted_password": bytes(32)}
REGISTRATION = {
    "incarnation_id": t.NEW_UUID,
    "log_dirs": [t.NEW_UUID],
    "features": [
        {"name": name, "min_supported_version": low, "max_supported_version": high} for name, low, high in FEATURES
    ],
}
HEARTBEAT = {"current_metadata_offset": CAUGHT_UP, "offline_log_dirs": [t.NEW_UUID], "cordoned_log_dirs": [t.NEW_UUID]}
VOTER = {"voter_id": t.NEW_BROKER, "voter_directory_id": t.NEW_UUID, "listeners.name": "CONTROLLER", "timeout_ms": 1}
SNAPSHOT = {
    "end_offset": t.Fact(lambda facts: int(facts.snapshot_id.split("-")[0])),
    "epoch": t.Fact(lambda facts: int(facts.snapshot_id.split("-")[1])),
}
ONE_MORE_PARTITION = t.Series(lambda facts, index: 2 if index else facts.wide_partitions + 1)
# A controller refuses these for each element.
FOR_LEADERS, FOR_COORDINATORS = [Form(outcome=NOT_LEADER)], [Form(outcome=NOT_COORDINATOR)]

APIS = {
    "Produce": [Form({"acks": 1}, NOT_LEADER)],
    "Fetch": [
        Form(METADATA_PARTITION),
        Form(
            METADATA_PARTITION
            | {
                "fetch_offset": t.END_OFFSET,
                "last_fetched_epoch": t.LEADER_EPOCH,
                "max_wait_ms": 60_000,
                "min_bytes": 1,
            },
            name="at the end",
            waits=True,
        ),
    ],
    "ListOffsets": FOR_LEADERS,
    "Metadata": [Form({"topic_id": uuid.UUID(int=0)}), Form({"name": None}, name="by id")],
    "OffsetCommit": FOR_COORDINATORS,
    "OffsetFetch": FOR_COORDINATORS,
    "FindCoordinator": [Form()],
    "JoinGroup": FOR_COORDINATORS,
    "Heartbeat": FOR_COORDINATORS,
    "LeaveGroup": FOR_COORDINATORS,
    "SyncGroup": FOR_COORDINATORS,
    "DescribeGroups": FOR_COORDINATORS,
    "ListGroups": [Form()],
    "SaslHandshake": [Form(outcome=ILLEGAL_SASL_STATE)],
    "ApiVersions": [Form({"node_id": t.CONTROLLER_ID})],
    "CreateTopics": [
        Form(TOPIC_CONFIG | {"name": t.NEW_NAME, "num_partitions": 1, "replication_factor": 3, "assignments": []}),
        Form(
            {"name": t.NEW_NAME, "num_partitions": -1, "replication_factor": -1, "broker_ids": REPLICAS, "configs": []},
            name="assigned",
        ),
    ],
    "DeleteTopics": [Form({"topic_id": uuid.UUID(int=0)}), Form({"name": None}, name="by id")],
    "DeleteRecords": FOR_LEADERS,
    "InitProducerId": [Form({"transactional_id": None})],
    "OffsetForLeaderEpoch": FOR_LEADERS,
    "AddPartitionsToTxn": FOR_COORDINATORS,
    "AddOffsetsToTxn": FOR_COORDINATORS,
    "EndTxn": FOR_COORDINATORS,
    "WriteTxnMarkers": FOR_LEADERS,
    "TxnOffsetCommit": FOR_COORDINATORS,
    "DescribeAcls": ACL_FILTERS,
    "CreateAcls": [Form(ACL | {"resource_name": t.NEW_NAME})],
    "DeleteAcls": ACL_FILTERS,
    "DescribeConfigs": [Form(TOPIC_CONFIG), *OTHER_CONFIGS],
    "AlterConfigs": [Form(TOPIC_CONFIG), *OTHER_CONFIGS],
    "AlterReplicaLogDirs": [Form(outcome=REPLICA_NOT_AVAILABLE)],
    "DescribeLogDirs": [Form()],
    "SaslAuthenticate": [Form(outcome=ILLEGAL_SASL_STATE)],
    "CreatePartitions": [Form({"count": ONE_MORE_PARTITION, "broker_ids": REPLICAS})],
    "CreateDelegationToken": [Form({"owner_principal_type": "User"}, is_forwarded=True)],
    "RenewDelegationToken": [Form({"hmac": t.TOKEN_HMAC, "renew_period_ms": 60_000}, is_forwarded=True)],
    "ExpireDelegationToken": [Form({"hmac": t.TOKEN_HMAC, "expiry_time_period_ms": -1}, is_forwarded=True)],
    "DescribeDelegationToken": [Form({"principal_name": t.USER}, logs_in=True)],
    "DeleteGroups": FOR_COORDINATORS,
    "ElectLeaders": [Form(outcome=ELECTION_NOT_NEEDED), Form({"election_type": 1}, ELECTION_NOT_NEEDED, "unclean")],
    "IncrementalAlterConfigs": [
        Form(TOPIC_CONFIG),
        Form(TOPIC_CONFIG | {"config_operation": APPEND}, name="append"),
        Form(TOPIC_CONFIG | {"config_operation": SUBTRACT}, name="subtract"),
        Form({"resource_type": BROKER_RESOURCE, "resource_name": ""}, name="of all brokers"),
        *OTHER_CONFIGS,
    ],
    "AlterPartitionReassignments": [Form({"replicas": [t.BROKER, 2, 4]})],
    "ListPartitionReassignments": [Form()],
    "OffsetDelete": FOR_COORDINATORS,
    "DescribeClientQuotas": [Form(QUOTA), Form(QUOTA | {"match_type": 2, "match": None}, name="any")],
    "AlterClientQuotas": [Form(QUOTA | {"value": 1e6})],
    "DescribeUserScramCredentials": [Form(CREDENTIAL)],
    "AlterUserScramCredentials": [
        Form(CREDENTIAL | {"deletions": [], "iterations": 8192}),
        Form(CREDENTIAL | {"upsertions": []}, name="delete"),
    ],
    "DescribeQuorum": [Form(METADATA_PARTITION)],
    "AlterPartition": [Form()],
    "UpdateFeatures": [Form({"feature": "group.version", "max_version_level": 0, "upgrade_type": 2})],
    "Envelope": [Form(outcome=UNREADABLE_PRINCIPAL)],
    "FetchSnapshot": [Form(METADATA_PARTITION | SNAPSHOT)],
    "DescribeCluster": [Form()],
    "DescribeProducers": FOR_LEADERS,
    "BrokerRegistration": [Form(REGISTRATION | {"broker_id": t.NEW_BROKER})],
    "BrokerHeartbeat": [Form(HEARTBEAT)],
    "UnregisterBroker": [Form()],
    "DescribeTransactions": FOR_COORDINATORS,
    "ListTransactions": [Form()],
    "AllocateProducerIds": [Form()],
    "ConsumerGroupHeartbeat": FOR_COORDINATORS,
    "ConsumerGroupDescribe": FOR_COORDINATORS,
    "ControllerRegistration": [Form(REGISTRATION | {"controller_id": t.NEW_BROKER})],
    "GetTelemetrySubscriptions": [Form()],
    "PushTelemetry": [Form(outcome=UNKNOWN_SUBSCRIPTION)],
    "AssignReplicasToDirs": [Form({"id": t.DIRECTORY})],
    "ListConfigResources": [Form({"resource_types": [TOPIC_RESOURCE]})],
    "DescribeTopicPartitions": [Form({"cursor": None})],
    "ShareGroupHeartbeat": FOR_COORDINATORS,
    "ShareGroupDescribe": FOR_COORDINATORS,
    "AddRaftVoter": [Form(VOTER, TIMED_OUT)],
    "RemoveRaftVoter": [Form(VOTER, VOTER_NOT_FOUND)],
    "UpdateRaftVoter": [Form(VOTER, INVALID_REQUEST)],
    "DescribeShareGroupOffsets": FOR_COORDINATORS,
    "AlterShareGroupOffsets": FOR_COORDINATORS,
    "DeleteShareGroupOffsets": FOR_COORDINATORS,
    "UnregisterController": [Form(outcome=UNSUPPORTED_VERSION)],
}

# What a parameter or a field of a route names, if a case sets it. Any other gets a name of nothing.
HTTP_VALUES = {
    **dict.fromkeys(["name", "topic", "topics", "topic_name", "exclude", "q"], t.TOPIC),
    **dict.fromkeys(["id", "broker", "brokerId", "to", "decommission"], t.BROKER),
    "partitions": t.NUMBER,
    "principal": t.PRINCIPAL,
    "action": "topic",
    "kinds": "partition",
    "config": "retention.ms",
    "at": t.Fact(lambda facts: facts.end_offset // 2),
}
# One broker was registered over HTTP, and leads the only partition of one topic.
HTTP_BROKER, HTTP_BROKER_TOPIC = 2000, "of-http-broker"
HTTP_ENDPOINT = {"brokerHost": "127.0.0.1", "brokerPort": t.CLOSED_PORT}
PARTITION = {"topicUUID": t.as_text(t.TOPIC_ID)}
READ_ONLY = [Form()]
REGISTER_BROKER = [Form(HTTP_ENDPOINT | {"brokerId": t.NEW_BROKER})]
RECORD_PRODUCER = [Form({"brokerId": t.BROKER})]
CHANGED_RECORDS = [Form({"timestamp": 0}), Form({"timestamp": None, "offset": 1}, name="by offset")]
A_TOPIC = [Form({"name": t.TOPIC})]
ANY_DISKS = {"allow_unknown_disks": "true"}
A_BROKER = [Form({"id": t.BROKER})]
POLICY_RULE = t.Series(lambda _, index: f"r{index:07}.topics=topic-.*{index}\nr{index:07}.replication.factor=4..\n")

ROUTES = {
    "GET /get_node_info": READ_ONLY,
    "POST /register_broker": REGISTER_BROKER,
    "POST /register": REGISTER_BROKER,
    "GET /get_active_brokers": READ_ONLY,
    "GET /get_all_active_brokers": READ_ONLY,
    "POST /get_broker_by_id": [Form({"internalUUID": t.as_text(t.INCARNATION)})],
    "POST /create_topic": [Form({"fields.name": t.NEW_NAME})],
    "POST /get_topic_by_name": [Form({"topic_name": t.TOPIC})],
    "POST /create_partition": [
        Form(
            PARTITION
            | {
                "partitionId": t.Fact(lambda facts: facts.wide_partitions),
                "replicas": REPLICAS,
                "ISR": REPLICAS,
                "leader": 1,
            }
        )
    ],
    "POST /add_replica": [Form(PARTITION | {"addingReplicas": [t.Series(lambda _, index: index + 4)]})],
    "POST /remove_replica": [Form(PARTITION | {"removingReplicas": [t.BROKER]})],
    "POST /alter_partition": [
        Form(
            {
                "topicUUID": t.Fact(lambda facts: facts.http_topic_id),
                "partitionEpoch": 0,
                "ISR": [t.Series(lambda _, index: HTTP_BROKER + index)],
            }
        )
    ],
    "POST /record_producer": RECORD_PRODUCER,
    "POST /register_producer": RECORD_PRODUCER,
    "POST /register_broker_change": [Form(HTTP_ENDPOINT | {"brokerId": HTTP_BROKER})],
    "DELETE /unregister_broker": [Form({"brokerId": t.BROKER})],
    "POST /broker_mgmt": CHANGED_RECORDS,
    "POST /client_mgmt": CHANGED_RECORDS,
    "GET /v1/deltas": [Form(), Form({"after": t.END_OFFSET, "wait": 45}, name="at the end", waits=True)],
    "GET /v1/audit": READ_ONLY,
    "GET /v1/watch": [Form(waits=True), Form({"topic": t.NAME}, name="of one topic", waits=True)],
    "GET /v1/diff": [Form({"from": t.Fact(lambda facts: facts.end_offset // 2)})],
    "GET /v1/timeline": READ_ONLY,
    "GET /v1/login": READ_ONLY,
    "GET /v1/time": [Form({"text": "yesterday"})],
    "GET /v1/quorum": READ_ONLY,
    "GET /v1/cluster": READ_ONLY,
    "GET /v1/health": READ_ONLY,
    "GET /v1/brokers": READ_ONLY,
    "GET /v1/brokers/{id}/configs": A_BROKER,
    "GET /v1/disks": READ_ONLY,
    "GET /v1/partitions": READ_ONLY,
    "GET /v1/topics": READ_ONLY,
    "POST /v1/topics": [Form({"name": t.NEW_NAME})],
    "GET /v1/topics/{name}": A_TOPIC,
    "GET /v1/topics/{name}/configs": A_TOPIC,
    "GET /v1/acls": READ_ONLY,
    "GET /v1/users": READ_ONLY,
    "GET /v1/quotas": READ_ONLY,
    "GET /v1/brokers/{id}/can-stop": A_BROKER,
    "GET /v1/controllers/{id}/can-stop": [Form({"id": t.Series(lambda _, index: t.CONTROLLER_ID + index)})],
    "GET /v1/brokers/{id}/demote": A_BROKER,
    "POST /v1/brokers/{id}/demote": A_BROKER,
    "DELETE /v1/brokers/{id}/demote": A_BROKER,
    "GET /v1/elect": READ_ONLY,
    "POST /v1/elect": [Form()],
    "GET /v1/moves": READ_ONLY,
    "GET /v1/moves/plan": READ_ONLY,
    "POST /v1/moves": [Form({"throttle": "1000000"}, preparation="/v1/rebalance?allow_unknown_disks=true")],
    "POST /v1/brokers/{id}/decommission": [Form({"id": t.BROKER} | ANY_DISKS)],
    "DELETE /v1/brokers/{id}/decommission": [Form({"id": t.BROKER}, preparation="/v1/brokers/1/decommission?allow_unknown_disks=true")],
    "POST /v1/rebalance": [Form(ANY_DISKS)],
    "DELETE /v1/rebalance": [Form(preparation="/v1/rebalance?allow_unknown_disks=true")],
    "POST /v1/replication-factor": [Form({"topics": t.TOPIC, "factor": 4} | ANY_DISKS)],
    "DELETE /v1/replication-factor": [Form(preparation="/v1/replication-factor?topics=topic-0000000&factor=4&allow_unknown_disks=true")],
    "GET /v1/policy": READ_ONLY,
    "PUT /v1/policy": [Form({"body": [POLICY_RULE]})],
    "DELETE /v1/policy": [Form()],
    "PUT /v1/topics/{name}/protection": A_TOPIC,
    "DELETE /v1/topics/{name}/protection": A_TOPIC,
    "POST /v1/snapshots": [Form()],
    "POST /v1/plan": [Form({"topics.name": t.TOPIC, "count": ONE_MORE_PARTITION})],
    "GET /v1/snapshots": READ_ONLY,
    "GET /v1/snapshots/{id}": [Form({"id": t.Fact(lambda facts: facts.snapshot_id)})],
    "GET /healthz": READ_ONLY,
    "GET /readyz": READ_ONLY,
    "GET /metrics": READ_ONLY,
    "GET /openapi.json": READ_ONLY,
}

# The commands that read the whole state, each with its exit status. Without --yes a command only prints its plan.
# {backup} was made before the topics were deleted.
COMMANDS = {
    "yakt status": {"{kafka} --verbose": 2},
    "yakt report": {"{kafka} --output {output}": 0},
    "yakt doctor": {"{config}": 1},
    "yakt dump": {"{kafka}": 0, "{kafka} --log": 0},
    "yakt diff": {"{kafka} --since 1": 1},
    "yakt tail": {"{http} --since 1 --until now": 0},
    "yakt backup": {"{kafka} --output {output}": 0},
    "yakt restore": {
        "{kafka} --from {backup} --empty": 0,
        "{kafka} --from {backup} --empty --topics --acls --configs --users": 0,
    },
    "yakt policy": {"{kafka} --all": 0},
    "yakt elect": {"{kafka} --all": 0},
    "yakt can-stop": {"1 {kafka}": 0},
    "yakt demote": {"1 {kafka}": 0},
    "yakt decommission": {"1 {kafka}": 0},
    "yakt rebalance": {"{kafka}": 0},
    "yakt replication-factor": {"4 {kafka} --topic topic-0000000": 0},
    "yakt moves": {"{kafka}": 0},
}
