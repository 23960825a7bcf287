//! The schemas of the responses that a controller reads from brokers, and from addresses that they name.

use super::field_constructors::*;
use super::{MessageSchema, SchemaField};
use crate::base::ids::ApiKey;

/// The response of DescribeLogDirs, version 4.
#[rustfmt::skip]
pub static LOG_DIRS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeLogDirs, 2, &[
    int32("throttle_time_ms"), int16("error_code"),
    structs("results", &[
        int16("error_code"), string("log_dir"),
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), int64("partition_size"), int64("offset_lag"), boolean("is_future_key"),
            ]),
        ]),
        int64("total_bytes"), int64("usable_bytes"),
    ]),
]);

/// The response of DescribeConfigs, version 4.
#[rustfmt::skip]
pub static CONFIGS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeConfigs, 4, &[
    int32("throttle_time_ms"),
    structs("results", &[
        int16("error_code"), string("error_message").nullable(), int8("resource_type"), string("resource_name"),
        structs("configs", &[
            string("name"), string("value").nullable(), boolean("read_only"), int8("config_source"), boolean("is_sensitive"),
            structs("synonyms", &[string("name"), string("value").nullable(), int8("source")]),
            int8("config_type"), string("documentation").nullable(),
        ]),
    ]),
]);

/// The response of DescribeCluster, version 0.
#[rustfmt::skip]
pub static CLUSTER_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeCluster, 0, &[
    int32("throttle_time_ms"), int16("error_code"), string("error_message").nullable(), string("cluster_id"),
    int32("controller_id"),
    structs("brokers", &[int32("broker_id"), string("host"), int32("port"), string("rack").nullable()]),
    int32("cluster_authorized_operations"),
]);

/// The response of ListOffsets, version 6.
#[rustfmt::skip]
pub static LIST_OFFSETS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::ListOffsets, 6, &[
    int32("throttle_time_ms"),
    structs("topics", &[
        string("name"),
        structs("partitions", &[
            int32("partition_index"), int16("error_code"), int64("timestamp"), int64("offset"), int32("leader_epoch"),
        ]),
    ]),
]);

/// The response of Fetch, version 13.
#[rustfmt::skip]
pub static FETCH_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::Fetch, 12, &[
    int32("throttle_time_ms"), int16("error_code"), int32("session_id"),
    structs("responses", &[
        uuid("topic_id"),
        structs("partitions", &[
            int32("partition_index"), int16("error_code"), int64("high_watermark"), int64("last_stable_offset"),
            int64("log_start_offset"),
            structure("diverging_epoch", &[int32("epoch"), int64("end_offset")]).tag(0),
            structure("current_leader", &[int32("leader_id"), int32("leader_epoch")]).tag(1),
            structure("snapshot_id", &[int64("end_offset"), int32("epoch")]).tag(2),
            structs("aborted_transactions", &[int64("producer_id"), int64("first_offset")]).nullable(),
            int32("preferred_read_replica"), bytes("records").nullable(),
        ]),
    ]),
]);

/// The response of FindCoordinator, versions 4 to 6.
#[rustfmt::skip]
pub static COORDINATOR_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::FindCoordinator, 3, &[
    int32("throttle_time_ms"),
    structs("coordinators", &[
        string("key"), int32("node_id"), string("host"), int32("port"), int16("error_code"), string("error_message").nullable(),
    ]),
]);

/// The response of DescribeGroups, version 5.
#[rustfmt::skip]
pub static GROUPS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeGroups, 5, &[
    int32("throttle_time_ms"),
    structs("groups", &[
        int16("error_code"), string("group_id"), string("group_state"), string("protocol_type"), string("protocol_data"),
        structs("members", &[
            string("member_id"), string("group_instance_id").nullable(), string("client_id"), string("client_host"),
            bytes("member_metadata"), bytes("member_assignment"),
        ]),
        int32("authorized_operations"),
    ]),
]);

/// The response of DescribeTransactions, version 0.
#[rustfmt::skip]
pub static TRANSACTIONS_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeTransactions, 0, &[
    int32("throttle_time_ms"),
    structs("transaction_states", &[
        int16("error_code"), string("transactional_id"), string("transaction_state"), int32("transaction_timeout_ms"),
        int64("transaction_start_time_ms"), int64("producer_id"), int16("producer_epoch"),
        structs("topics", &[string("topic"), array("partitions", INT32)]),
    ]),
]);

/// The response of DescribeQuorum, version 2.
#[rustfmt::skip]
pub static QUORUM_RESPONSE: MessageSchema = MessageSchema::of(ApiKey::DescribeQuorum, 0, &[
    int16("error_code"), string("error_message").nullable(),
    structs("topics", &[
        string("topic_name"),
        structs("partitions", &[
            int32("partition_index"), int16("error_code"), string("error_message").nullable(), int32("leader_id"),
            int32("leader_epoch"), int64("high_watermark"),
            structs("current_voters", REPLICA_STATE), structs("observers", REPLICA_STATE),
        ]),
    ]),
    structs("nodes", &[int32("node_id"), structs("listeners", &[string("name"), string("host"), int16("port")])]),
]);

#[rustfmt::skip]
const REPLICA_STATE: &[SchemaField] = &[
    int32("replica_id"), uuid("replica_directory_id"), int64("log_end_offset"), int64("last_fetch_timestamp"),
    int64("last_caught_up_timestamp"),
];
