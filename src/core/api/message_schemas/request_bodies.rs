//! The schemas of all requests, with the fields in wire order.
//!
//! The rows are generated from Kafka's message schemas. To add an API, add a row without fields, then run
//! `scripts/setup` and
//! `UPDATE_EXPECT=1 YAKT_KAFKA_SCHEMAS=$PWD/target/compat/schemas cargo test -p yakt-core message_schemas -- --ignored`.

use super::MessageSchema;
use super::field_constructors::*;
use crate::base::ids::ApiKey;

/// Every request that the Kafka listener may receive, ordered by number.
#[rustfmt::skip] // a field per line would be a thousand lines
pub(super) static REQUEST_SCHEMAS: &[MessageSchema] = &[
    MessageSchema::of(ApiKey::Produce, 9, &[
        string("transactional_id").nullable(), int16("acks"), int32("timeout_ms"),
        structs("topic_data", &[
            string("name").until(12), uuid("topic_id").since(13),
            structs("partition_data", &[
                int32("index"), bytes("records").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::Fetch, 12, &[
        string("cluster_id").nullable().since(12).tag(0), int32("replica_id").until(14),
        structure("replica_state", &[int32("replica_id"), int64("replica_epoch")]).since(15).tag(1),
        int32("max_wait_ms"), int32("min_bytes"), int32("max_bytes"), int8("isolation_level"),
        int32("session_id").since(7), int32("session_epoch").since(7),
        structs("topics", &[
            string("topic").until(12), uuid("topic_id").since(13),
            structs("partitions", &[
                int32("partition"), int32("current_leader_epoch").since(9), int64("fetch_offset"),
                int32("last_fetched_epoch").since(12), int64("log_start_offset").since(5),
                int32("partition_max_bytes"), uuid("replica_directory_id").since(17).tag(0),
                int64("high_watermark").since(18).tag(1),
            ]),
        ]),
        structs("forgotten_topics_data", &[
            string("topic").until(12), uuid("topic_id").since(13), array("partitions", INT32),
        ]).since(7),
        string("rack_id").since(11),
    ]),
    MessageSchema::of(ApiKey::ListOffsets, 6, &[
        int32("replica_id"), int8("isolation_level").since(2),
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), int32("current_leader_epoch").since(4),
                int64("timestamp"),
            ]),
        ]),
        int32("timeout_ms").since(10),
    ]),
    MessageSchema::of(ApiKey::Metadata, 9, &[
        structs("topics", &[
            uuid("topic_id").since(10), string("name").nullable_since(10),
        ]).nullable_since(1),
        boolean("allow_auto_topic_creation").since(4),
        boolean("include_cluster_authorized_operations").between(8, 10),
        boolean("include_topic_authorized_operations").since(8),
    ]),
    MessageSchema::of(ApiKey::OffsetCommit, 8, &[
        string("group_id"), int32("generation_id_or_member_epoch"), string("member_id"),
        string("group_instance_id").nullable().since(7), int64("retention_time_ms").until(4),
        structs("topics", &[
            string("name").until(9), uuid("topic_id").since(10),
            structs("partitions", &[
                int32("partition_index"), int64("committed_offset"),
                int32("committed_leader_epoch").since(6), string("committed_metadata").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::OffsetFetch, 6, &[
        string("group_id").until(7),
        structs("topics", &[
            string("name"), array("partition_indexes", INT32),
        ]).nullable_since(2).until(7),
        structs("groups", &[
            string("group_id"), string("member_id").nullable().since(9),
            int32("member_epoch").since(9),
            structs("topics", &[
                string("name").until(9), uuid("topic_id").since(10),
                array("partition_indexes", INT32),
            ]).nullable(),
        ]).since(8),
        boolean("require_stable").since(7),
    ]),
    MessageSchema::of(ApiKey::FindCoordinator, 3, &[
        string("key").until(3), int8("key_type").since(1),
        array("coordinator_keys", STRING).since(4),
    ]),
    MessageSchema::of(ApiKey::JoinGroup, 6, &[
        string("group_id"), int32("session_timeout_ms"), int32("rebalance_timeout_ms").since(1),
        string("member_id"), string("group_instance_id").nullable().since(5),
        string("protocol_type"), structs("protocols", &[string("name"), bytes("metadata")]),
        string("reason").nullable().since(8),
    ]),
    MessageSchema::of(ApiKey::Heartbeat, 4, &[
        string("group_id"), int32("generation_id"), string("member_id"),
        string("group_instance_id").nullable().since(3),
    ]),
    MessageSchema::of(ApiKey::LeaveGroup, 4, &[
        string("group_id"), string("member_id").until(2),
        structs("members", &[
            string("member_id"), string("group_instance_id").nullable(),
            string("reason").nullable().since(5),
        ]).since(3),
    ]),
    MessageSchema::of(ApiKey::SyncGroup, 4, &[
        string("group_id"), int32("generation_id"), string("member_id"),
        string("group_instance_id").nullable().since(3),
        string("protocol_type").nullable().since(5), string("protocol_name").nullable().since(5),
        structs("assignments", &[string("member_id"), bytes("assignment")]),
    ]),
    MessageSchema::of(ApiKey::DescribeGroups, 5, &[
        array("groups", STRING), boolean("include_authorized_operations").since(3),
    ]),
    MessageSchema::of(ApiKey::ListGroups, 3, &[
        array("states_filter", STRING).since(4), array("types_filter", STRING).since(5),
    ]),
    MessageSchema::of(ApiKey::SaslHandshake, NEVER, &[string("mechanism")]),
    MessageSchema::of(ApiKey::ApiVersions, 3, &[
        string("client_software_name").since(3), string("client_software_version").since(3),
        string("cluster_id").nullable().since(5), int32("node_id").since(5),
    ]),
    MessageSchema::of(ApiKey::CreateTopics, 5, &[
        structs("topics", &[
            string("name"), int32("num_partitions"), int16("replication_factor"),
            structs("assignments", &[
                int32("partition_index"), array("broker_ids", INT32).one(),
            ]),
            structs("configs", &[
                string("name"), string("value").nullable(),
            ]),
        ]),
        int32("timeout_ms"), boolean("validate_only"),
    ]),
    MessageSchema::of(ApiKey::DeleteTopics, 4, &[
        structs("topics", &[string("name").nullable(), uuid("topic_id")]).since(6),
        array("topic_names", STRING).until(5), int32("timeout_ms"),
    ]),
    MessageSchema::of(ApiKey::DeleteRecords, 2, &[
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), int64("offset"),
            ]),
        ]),
        int32("timeout_ms"),
    ]),
    MessageSchema::of(ApiKey::InitProducerId, 2, &[
        string("transactional_id").nullable(), int32("transaction_timeout_ms"),
        int64("producer_id").since(3), int16("producer_epoch").since(3),
        boolean("enable2_pc").since(6), boolean("keep_prepared_txn").since(6),
    ]),
    MessageSchema::of(ApiKey::OffsetForLeaderEpoch, 4, &[
        int32("replica_id").since(3),
        structs("topics", &[
            string("topic"),
            structs("partitions", &[
                int32("partition"), int32("current_leader_epoch"), int32("leader_epoch"),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::AddPartitionsToTxn, 3, &[
        structs("transactions", &[
            string("transactional_id"), int64("producer_id"), int16("producer_epoch"),
            boolean("verify_only"),
            structs("topics", &[
                string("name"), array("partitions", INT32),
            ]),
        ]).since(4),
        string("v3_and_below_transactional_id").until(3),
        int64("v3_and_below_producer_id").until(3), int16("v3_and_below_producer_epoch").until(3),
        structs("v3_and_below_topics", &[string("name"), array("partitions", INT32)]).until(3),
    ]),
    MessageSchema::of(ApiKey::AddOffsetsToTxn, 3, &[
        string("transactional_id"), int64("producer_id"), int16("producer_epoch"),
        string("group_id"),
    ]),
    MessageSchema::of(ApiKey::EndTxn, 3, &[
        string("transactional_id"), int64("producer_id"), int16("producer_epoch"),
        boolean("committed"),
    ]),
    MessageSchema::of(ApiKey::WriteTxnMarkers, 1, &[
        structs("markers", &[
            int64("producer_id"), int16("producer_epoch"), boolean("transaction_result"),
            structs("topics", &[
                string("name"), array("partition_indexes", INT32),
            ]),
            int32("coordinator_epoch"), int8("transaction_version").since(2),
        ]),
    ]),
    MessageSchema::of(ApiKey::TxnOffsetCommit, 3, &[
        string("transactional_id"), string("group_id"), int64("producer_id"),
        int16("producer_epoch"), int32("generation_id_or_member_epoch").since(3),
        string("member_id").since(3), string("group_instance_id").nullable().since(3),
        structs("topics", &[
            string("name").until(5), uuid("topic_id").since(6),
            structs("partitions", &[
                int32("partition_index"), int64("committed_offset"),
                int32("committed_leader_epoch").since(2), string("committed_metadata").nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeAcls, 2, &[
        int8("resource_type_filter"), string("resource_name_filter").nullable(),
        int8("pattern_type_filter"), string("principal_filter").nullable(),
        string("host_filter").nullable(), int8("operation"), int8("permission_type"),
    ]),
    MessageSchema::of(ApiKey::CreateAcls, 2, &[
        structs("creations", &[
            int8("resource_type"), string("resource_name"), int8("resource_pattern_type"),
            string("principal"), string("host"), int8("operation"), int8("permission_type"),
        ]),
    ]),
    MessageSchema::of(ApiKey::DeleteAcls, 2, &[
        structs("filters", &[
            int8("resource_type_filter"), string("resource_name_filter").nullable(),
            int8("pattern_type_filter"), string("principal_filter").nullable(),
            string("host_filter").nullable(), int8("operation"), int8("permission_type"),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeConfigs, 4, &[
        structs("resources", &[
            int8("resource_type"), string("resource_name"),
            array("configuration_keys", STRING).nullable(),
        ]),
        boolean("include_synonyms"), boolean("include_documentation").since(3),
    ]),
    MessageSchema::of(ApiKey::AlterConfigs, 2, &[
        structs("resources", &[
            int8("resource_type"), string("resource_name"),
            structs("configs", &[
                string("name"), string("value").nullable(),
            ]),
        ]),
        boolean("validate_only"),
    ]),
    MessageSchema::of(ApiKey::AlterReplicaLogDirs, 2, &[
        structs("dirs", &[
            string("path"),
            structs("topics", &[
                string("name"), array("partitions", INT32),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeLogDirs, 2, &[
        structs("topics", &[string("topic"), array("partitions", INT32)]).nullable(),
    ]),
    MessageSchema::of(ApiKey::SaslAuthenticate, 2, &[bytes("auth_bytes")]),
    MessageSchema::of(ApiKey::CreatePartitions, 2, &[
        structs("topics", &[
            string("name"), int32("count"),
            structs("assignments", &[array("broker_ids", INT32).one()]).nullable(),
        ]),
        int32("timeout_ms"), boolean("validate_only"),
    ]),
    MessageSchema::of(ApiKey::CreateDelegationToken, 2, &[
        string("owner_principal_type").nullable().since(3),
        string("owner_principal_name").nullable().since(3),
        structs("renewers", &[
            string("principal_type"), string("principal_name"),
        ]),
        int64("max_lifetime_ms"),
    ]),
    MessageSchema::of(ApiKey::RenewDelegationToken, 2, &[bytes("hmac"), int64("renew_period_ms")]),
    MessageSchema::of(ApiKey::ExpireDelegationToken, 2, &[bytes("hmac"), int64("expiry_time_period_ms")]),
    MessageSchema::of(ApiKey::DescribeDelegationToken, 2, &[
        structs("owners", &[
            string("principal_type"), string("principal_name"),
        ]).nullable(),
    ]),
    MessageSchema::of(ApiKey::DeleteGroups, 2, &[array("groups_names", STRING)]),
    MessageSchema::of(ApiKey::ElectLeaders, 2, &[
        int8("election_type").since(1),
        structs("topic_partitions", &[string("topic"), array("partitions", INT32)]).nullable(),
        int32("timeout_ms"),
    ]),
    MessageSchema::of(ApiKey::IncrementalAlterConfigs, 1, &[
        structs("resources", &[
            int8("resource_type"), string("resource_name"),
            structs("configs", &[
                string("name"), int8("config_operation"), string("value").nullable(),
            ]),
        ]),
        boolean("validate_only"),
    ]),
    MessageSchema::of(ApiKey::AlterPartitionReassignments, 0, &[
        int32("timeout_ms"), boolean("allow_replication_factor_change").since(1),
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition_index"), array("replicas", INT32).one().nullable(),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::ListPartitionReassignments, 0, &[
        int32("timeout_ms"),
        structs("topics", &[
            string("name"), array("partition_indexes", INT32),
        ]).nullable(),
    ]),
    MessageSchema::of(ApiKey::OffsetDelete, NEVER, &[
        string("group_id"),
        structs("topics", &[
            string("name"), structs("partitions", &[int32("partition_index")]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeClientQuotas, 1, &[
        structs("components", &[
            string("entity_type"), int8("match_type"), string("match").nullable(),
        ]),
        boolean("strict"),
    ]),
    MessageSchema::of(ApiKey::AlterClientQuotas, 1, &[
        structs("entries", &[
            structs("entity", &[
                string("entity_type"), string("entity_name").nullable(),
            ]),
            structs("ops", &[
                string("key"), float64("value"), boolean("remove"),
            ]),
        ]),
        boolean("validate_only"),
    ]),
    MessageSchema::of(ApiKey::DescribeUserScramCredentials, 0, &[structs("users", &[string("name")]).nullable()]),
    MessageSchema::of(ApiKey::AlterUserScramCredentials, 0, &[
        structs("deletions", &[string("name"), int8("mechanism")]),
        structs("upsertions", &[
            string("name"), int8("mechanism"), int32("iterations"), bytes("salt"),
            bytes("salted_password"),
        ]),
    ]),
    MessageSchema::of(ApiKey::Vote, 0, &[
        string("cluster_id").nullable(), int32("voter_id").since(1),
        structs("topics", &[
            string("topic_name"),
            structs("partitions", &[
                int32("partition_index"), int32("replica_epoch"), int32("replica_id"),
                uuid("replica_directory_id").since(1), uuid("voter_directory_id").since(1),
                int32("last_offset_epoch"), int64("last_offset"), boolean("pre_vote").since(2),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::BeginQuorumEpoch, 1, &[
        string("cluster_id").nullable(), int32("voter_id").since(1),
        structs("topics", &[
            string("topic_name"),
            structs("partitions", &[
                int32("partition_index"), uuid("voter_directory_id").since(1), int32("leader_id"),
                int32("leader_epoch"),
            ]),
        ]),
        structs("leader_endpoints", &[
            string("name"), string("host"), int16("port"),
        ]).since(1),
    ]),
    MessageSchema::of(ApiKey::EndQuorumEpoch, 1, &[
        string("cluster_id").nullable(),
        structs("topics", &[
            string("topic_name"),
            structs("partitions", &[
                int32("partition_index"), int32("leader_id"), int32("leader_epoch"),
                array("preferred_successors", INT32).until(0),
                structs("preferred_candidates", &[
                    int32("candidate_id"), uuid("candidate_directory_id"),
                ]).since(1),
            ]),
        ]),
        structs("leader_endpoints", &[
            string("name"), string("host"), int16("port"),
        ]).since(1),
    ]),
    MessageSchema::of(ApiKey::DescribeQuorum, 0, &[
        structs("topics", &[
            string("topic_name"), structs("partitions", &[int32("partition_index")]),
        ]),
    ]),
    MessageSchema::of(ApiKey::AlterPartition, 0, &[
        int32("broker_id"), int64("broker_epoch"),
        structs("topics", &[
            uuid("topic_id"),
            structs("partitions", &[
                int32("partition_index"), int32("leader_epoch"),
                array("new_isr", INT32).one().until(2),
                structs("new_isr_with_epochs", &[
                    int32("broker_id"), int64("broker_epoch"),
                ]).one().since(3),
                int8("leader_recovery_state"), int32("partition_epoch"),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::UpdateFeatures, 0, &[
        int32("timeout_ms"),
        structs("feature_updates", &[
            string("feature"), int16("max_version_level"), boolean("allow_downgrade").until(0),
            int8("upgrade_type").since(1),
        ]),
        boolean("validate_only").since(1),
    ]),
    MessageSchema::of(ApiKey::Envelope, 0, &[
        bytes("request_data"), bytes("request_principal").nullable(), bytes("client_host_address"),
    ]),
    MessageSchema::of(ApiKey::FetchSnapshot, 0, &[
        string("cluster_id").nullable().tag(0), int32("replica_id"), int32("max_bytes"),
        structs("topics", &[
            string("name"),
            structs("partitions", &[
                int32("partition"), int32("current_leader_epoch"),
                structure("snapshot_id", &[int64("end_offset"), int32("epoch")]),
                int64("position"), uuid("replica_directory_id").since(1).tag(0),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeCluster, 0, &[
        boolean("include_cluster_authorized_operations"), int8("endpoint_type").since(1),
        boolean("include_fenced_brokers").since(2),
    ]),
    MessageSchema::of(ApiKey::DescribeProducers, 0, &[
        structs("topics", &[
            string("name"), array("partition_indexes", INT32),
        ]),
    ]),
    MessageSchema::of(ApiKey::BrokerRegistration, 0, &[
        int32("broker_id"), string("cluster_id"), uuid("incarnation_id"),
        structs("listeners", &[
            string("name"), string("host"), int16("port"), int16("security_protocol"),
        ]),
        structs("features", &[
            string("name"), int16("min_supported_version"), int16("max_supported_version"),
        ]),
        string("rack").nullable(), boolean("is_migrating_zk_broker").since(1),
        array("log_dirs", UUID).since(2), int64("previous_broker_epoch").since(3),
    ]),
    MessageSchema::of(ApiKey::BrokerHeartbeat, 0, &[
        int32("broker_id"), int64("broker_epoch"), int64("current_metadata_offset"),
        boolean("want_fence"), boolean("want_shut_down"),
        array("offline_log_dirs", UUID).since(1).tag(0),
        array("cordoned_log_dirs", UUID).nullable().since(2).tag(1),
    ]),
    MessageSchema::of(ApiKey::UnregisterBroker, 0, &[int32("broker_id")]),
    MessageSchema::of(ApiKey::DescribeTransactions, 0, &[array("transactional_ids", STRING)]),
    MessageSchema::of(ApiKey::ListTransactions, 0, &[
        array("state_filters", STRING), array("producer_id_filters", INT64),
        int64("duration_filter").since(1), string("transactional_id_pattern").nullable().since(2),
    ]),
    MessageSchema::of(ApiKey::AllocateProducerIds, 0, &[int32("broker_id"), int64("broker_epoch")]),
    MessageSchema::of(ApiKey::ConsumerGroupHeartbeat, 0, &[
        string("group_id"), string("member_id"), int32("member_epoch"),
        string("instance_id").nullable(), string("rack_id").nullable(),
        int32("rebalance_timeout_ms"), array("subscribed_topic_names", STRING).nullable(),
        string("subscribed_topic_regex").nullable().since(1), string("server_assignor").nullable(),
        structs("topic_partitions", &[uuid("topic_id"), array("partitions", INT32)]).nullable(),
    ]),
    MessageSchema::of(ApiKey::ConsumerGroupDescribe, 0, &[
        array("group_ids", STRING), boolean("include_authorized_operations"),
    ]),
    MessageSchema::of(ApiKey::ControllerRegistration, 0, &[
        int32("controller_id"), uuid("incarnation_id"), boolean("zk_migration_ready"),
        structs("listeners", &[
            string("name"), string("host"), int16("port"), int16("security_protocol"),
        ]),
        structs("features", &[
            string("name"), int16("min_supported_version"), int16("max_supported_version"),
        ]),
    ]),
    MessageSchema::of(ApiKey::GetTelemetrySubscriptions, 0, &[uuid("client_instance_id")]),
    MessageSchema::of(ApiKey::PushTelemetry, 0, &[
        uuid("client_instance_id"), int32("subscription_id"), boolean("terminating"),
        int8("compression_type"), bytes("metrics"),
    ]),
    MessageSchema::of(ApiKey::AssignReplicasToDirs, 0, &[
        int32("broker_id"), int64("broker_epoch"),
        structs("directories", &[
            uuid("id"),
            structs("topics", &[
                uuid("topic_id"), structs("partitions", &[int32("partition_index")]),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::ListConfigResources, 0, &[array("resource_types", INT8).since(1)]),
    MessageSchema::of(ApiKey::DescribeTopicPartitions, 0, &[
        structs("topics", &[string("name")]), int32("response_partition_limit"),
        structure("cursor", &[
            string("topic_name"), int32("partition_index"),
        ]).nullable(),
    ]),
    MessageSchema::of(ApiKey::ShareGroupHeartbeat, 0, &[
        string("group_id"), string("member_id"), int32("member_epoch"),
        string("rack_id").nullable(), array("subscribed_topic_names", STRING).nullable(),
    ]),
    MessageSchema::of(ApiKey::ShareGroupDescribe, 0, &[
        array("group_ids", STRING), boolean("include_authorized_operations"),
    ]),
    MessageSchema::of(ApiKey::ShareFetch, 0, &[
        string("group_id").nullable(), string("member_id").nullable(),
        int32("share_session_epoch"), int32("max_wait_ms"), int32("min_bytes"), int32("max_bytes"),
        int32("max_records"), int32("batch_size"), int8("share_acquire_mode").since(2),
        boolean("is_renew_ack").since(2),
        structs("topics", &[
            uuid("topic_id"),
            structs("partitions", &[
                int32("partition_index"),
                structs("acknowledgement_batches", &[
                    int64("first_offset"), int64("last_offset"), array("acknowledge_types", INT8),
                ]),
            ]),
        ]),
        structs("forgotten_topics_data", &[uuid("topic_id"), array("partitions", INT32)]),
    ]),
    MessageSchema::of(ApiKey::ShareAcknowledge, 0, &[
        string("group_id").nullable(), string("member_id").nullable(),
        int32("share_session_epoch"), boolean("is_renew_ack").since(2),
        structs("topics", &[
            uuid("topic_id"),
            structs("partitions", &[
                int32("partition_index"),
                structs("acknowledgement_batches", &[
                    int64("first_offset"), int64("last_offset"), array("acknowledge_types", INT8),
                ]),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::AddRaftVoter, 0, &[
        string("cluster_id").nullable(), int32("timeout_ms"), int32("voter_id"),
        uuid("voter_directory_id"),
        structs("listeners", &[
            string("name"), string("host"), int16("port"),
        ]),
        boolean("ack_when_committed").since(1),
    ]),
    MessageSchema::of(ApiKey::RemoveRaftVoter, 0, &[
        string("cluster_id").nullable(), int32("voter_id"), uuid("voter_directory_id"),
    ]),
    MessageSchema::of(ApiKey::UpdateRaftVoter, 0, &[
        string("cluster_id").nullable(), int32("current_leader_epoch"), int32("voter_id"),
        uuid("voter_directory_id"),
        structs("listeners", &[
            string("name"), string("host"), int16("port"),
        ]),
        structure("k_raft_version_feature", &[
            int16("min_supported_version"), int16("max_supported_version"),
        ]),
    ]),
    MessageSchema::of(ApiKey::DescribeShareGroupOffsets, 0, &[
        structs("groups", &[
            string("group_id"),
            structs("topics", &[
                string("topic_name"), array("partitions", INT32),
            ]).nullable(),
        ]),
    ]),
    MessageSchema::of(ApiKey::AlterShareGroupOffsets, 0, &[
        string("group_id"),
        structs("topics", &[
            string("topic_name"),
            structs("partitions", &[
                int32("partition_index"), int64("start_offset"),
            ]),
        ]),
    ]),
    MessageSchema::of(ApiKey::DeleteShareGroupOffsets, 0, &[
        string("group_id"), structs("topics", &[string("topic_name")]),
    ]),
    MessageSchema::of(ApiKey::UnregisterController, 0, &[int32("controller_id")]),
];
