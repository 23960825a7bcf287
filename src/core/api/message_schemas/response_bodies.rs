//! The responses of administrative requests, in the newest supported version: HTTP converts them to JSON, for
//! example in dry runs.
//!
//! The rows are generated from Kafka's message schemas. To add an API, add a row without fields, then run
//! `scripts/setup` and
//! `UPDATE_EXPECT=1 YAKT_KAFKA_SCHEMAS=$PWD/target/compat/schemas cargo test -p yakt-core message_schemas -- --ignored`.

use super::MessageSchema;
use super::field_constructors::*;
use crate::base::ids::ApiKey;

/// Ordered by name.
#[rustfmt::skip] // a field per line would be a thousand lines
pub static ANSWERS: &[MessageSchema] = &[
    MessageSchema::of(ApiKey::AlterClientQuotas, 1, &[
        int32("throttle_time_ms"),
        structs("entries", &[
            int16("error_code"), string("error_message").nullable(),
            structs("entity", &[
                string("entity_type"), string("entity_name").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::AlterConfigs, 2, &[
        int32("throttle_time_ms"),
        structs("responses", &[
            int16("error_code"), string("error_message").nullable(), int8("resource_type"),
            string("resource_name"),
        ]),
    ]),
    MessageSchema::of(ApiKey::AlterPartitionReassignments, 0, &[
        int32("throttle_time_ms"), boolean("allow_replication_factor_change"), int16("error_code"),
        string("error_message").nullable(),
        structs("responses", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), int16("error_code"), string("error_message").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::AlterUserScramCredentials, 0, &[
        int32("throttle_time_ms"),
        structs("results", &[
            string("user"), int16("error_code"), string("error_message").nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::CreateAcls, 2, &[
        int32("throttle_time_ms"),
        structs("results", &[
            int16("error_code"), string("error_message").nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::CreateDelegationToken, 2, &[
        int16("error_code"), string("principal_type"), string("principal_name"),
        string("token_requester_principal_type"), string("token_requester_principal_name"),
        int64("issue_timestamp_ms"), int64("expiry_timestamp_ms"), int64("max_timestamp_ms"),
        string("token_id"), bytes("hmac"), int32("throttle_time_ms"),
    ]),
    MessageSchema::of(ApiKey::CreatePartitions, 2, &[
        int32("throttle_time_ms"),
        structs("results", &[
            string("name"), int16("error_code"), string("error_message").nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::CreateTopics, 5, &[
        int32("throttle_time_ms"),
        structs("topics", &[
            string("name"), uuid("topic_id"), int16("error_code"),
            string("error_message").nullable(), int16("topic_config_error_code").tag(0),
            int32("num_partitions"), int16("replication_factor"),
            structs("configs", &[
                string("name"), string("value").nullable(), boolean("read_only"),
                int8("config_source"), boolean("is_sensitive"),
            ]).nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::DeleteAcls, 2, &[
        int32("throttle_time_ms"),
        structs("filter_results", &[
            int16("error_code"), string("error_message").nullable(),
            structs("matching_acls", &[
                int16("error_code"), string("error_message").nullable(), int8("resource_type"),
                string("resource_name"), int8("pattern_type"), string("principal"), string("host"),
                int8("operation"), int8("permission_type"),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DeleteTopics, 4, &[
        int32("throttle_time_ms"),
        structs("responses", &[
            string("name").nullable(), uuid("topic_id"), int16("error_code"),
            string("error_message").nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::ElectLeaders, 2, &[
        int32("throttle_time_ms"), int16("error_code"),
        structs("replica_election_results", &[
            string("topic"),
            structs("partition_result", &[
                int32("partition_id"), int16("error_code"), string("error_message").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::ExpireDelegationToken, 2, &[
        int16("error_code"), int64("expiry_timestamp_ms"), int32("throttle_time_ms"),
    ]),
    MessageSchema::of(ApiKey::IncrementalAlterConfigs, 1, &[
        int32("throttle_time_ms"),
        structs("responses", &[
            int16("error_code"), string("error_message").nullable(), int8("resource_type"),
            string("resource_name"),
        ]),
    ]),
    MessageSchema::of(ApiKey::RenewDelegationToken, 2, &[
        int16("error_code"), int64("expiry_timestamp_ms"), int32("throttle_time_ms"),
    ]),
    MessageSchema::of(ApiKey::UnregisterBroker, 0, &[
        int32("throttle_time_ms"), int16("error_code"), string("error_message").nullable(),
    ]),
    MessageSchema::of(ApiKey::UnregisterController, 0, &[
        int32("throttle_time_ms"), int16("error_code"), string("error_message").nullable(),
    ]),
    MessageSchema::of(ApiKey::UpdateFeatures, 0, &[
        int32("throttle_time_ms"), int16("error_code"), string("error_message").nullable(),
    ]),
];
