//! The paths that released versions gave to items that have moved. Programs may use them; this crate does not.
//! `tests/it/released_paths.rs` lists them.
//!
//! A file that logs keeps its released log target as `LOG_TARGET`, so that a filter in `yakt.log` selects the same
//! lines.

pub use crate::admin::{backup, replica_dirs};

/// The former module `takeover`.
pub mod takeover {
    pub use crate::admin::log_files::kafka_quorum_copies::{KafkaQuorumCopies, describe_owner};
    pub use crate::admin::log_files::{kafka_log, kafka_metadata_dir, kafka_quorum_state};
    pub use crate::admin::migration::{checks as migration_checks, log_copy_writer, log_follower};
    pub use crate::client::{detect_returned_controller, end_quorum_epoch};
    pub use crate::ids::SKIPPED_EPOCHS;

    /// The former module `takeover::in_place`.
    pub mod in_place {
        pub use crate::admin::migration::in_place::stages::*;
        pub use crate::admin::migration::in_place::{next_step, peer_protocol};
    }
}

/// What `node` re-exports.
pub(crate) mod node {
    pub use crate::admin::backup::{RecordHolder, RestorePlan, RestoreSelection};
    pub use crate::admin::inspect::{
        ClusterStatus, Export, Finding, MetadataSource, QuorumStatus, Severity, VoterStatus,
        WatchEvent, examine, export, status, status_over_http,
    };
    pub use crate::admin::log_files::{LogCopy, MissingTopic};
    pub use crate::admin::maintenance::change_moves;
    pub use crate::admin::migration::{
        MigrationOutcome, RoleRemovalPlan, check_migration_target, migrate_from_kafka,
        migrate_in_place, migrate_to_kafka, restore_controller_role, wait_for_leader,
    };
    pub use crate::admin::recovery::stopped_node::{
        accept_loss, check_log_is_owned, confirm_format,
    };
    pub use crate::admin::recovery::{
        AdmissionPlan, FoundStray, RecoveryPlan, StrayReplicas, StrayState, admit_diverged_broker,
        finish_recovery,
    };
    pub use crate::client::http_client::HttpClient;
    pub use crate::client::kafka_client::BootstrapControllers;
}

/// What `format` re-exports.
pub(crate) mod format {
    /// The former module `format::files_and_locks`.
    pub mod files_and_locks {
        pub use crate::files::{create_directory, write_durably};
        pub use crate::format::directory_locks::*;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use tokio::net::TcpListener;
    use tracing::Dispatch;

    use crate::admin::log_files::kafka_log::KafkaLog;
    use crate::admin::recovery::stopped_node::check_log_is_owned;
    use crate::client::end_quorum_epoch::end_epoch;
    use crate::feed::snapshot_file::SnapshotId;
    use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
    use crate::format::meta_properties::MetaProperties;
    use crate::ids::{BrokerId, Endpoint, Uuid, Voter};
    use crate::security::ConnectionSecurity;
    use crate::settings::Settings;

    fn skip_unreadable_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let name = SnapshotId { epoch: 1, end_offset: 5 }.file_name();
        fs::write(folder.path().join(name), "damaged").unwrap();
        KafkaLog::find(folder.path()).unwrap_err();
    }

    fn set_aside_kafka_log() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let settings = Settings { metadata_log_dir: path.to_owned(), ..Settings::default() };
        let meta =
            MetaProperties::new("cluster".to_owned(), settings.node_id, Uuid::from_u128(1000));
        meta.write(path, 0).unwrap();
        fs::create_dir(path.join("raft")).unwrap();
        fs::create_dir(path.join(LOG_DIRECTORY)).unwrap();
        fs::write(path.join(LOG_DIRECTORY).join("00000000000000000000.log"), "").unwrap();
        check_log_is_owned(&settings).unwrap();
    }

    async fn end_epoch_without_response() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let endpoints = vec![Endpoint { name: String::new(), host: "127.0.0.1".to_owned(), port }];
        let voters = [Voter { id: BrokerId(1), directory_id: Uuid::nil(), endpoints }];
        end_epoch(&ConnectionSecurity::none(), "cluster", (&voters[0], 1), &voters).await;
    }

    #[tokio::test]
    async fn log_filters_with_old_module_paths_still_match() {
        let messages = [
            "skipped an unreadable snapshot",
            "cannot send EndQuorumEpoch",
            "began an empty metadata log",
        ];
        // With a single subscriber, a thread of another test could disable a call site for all threads.
        let _second_subscriber = Dispatch::new(tracing_subscriber::registry());
        for (filter, expected) in [
            ("yakt::takeover=debug", [true, true, false]),
            ("yakt::takeover::kafka_log=debug", [true, false, false]),
            ("yakt::node=debug", [false, false, true]),
            ("yakt::node::offline=debug", [false, false, true]),
            ("yakt::client=debug", [false, false, false]),
        ] {
            let output = tempfile::NamedTempFile::new().unwrap();
            let writer = Arc::new(output.reopen().unwrap());
            let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
            let _default = tracing::subscriber::set_default(subscriber.finish());
            skip_unreadable_snapshot();
            end_epoch_without_response().await;
            set_aside_kafka_log();
            let log = fs::read_to_string(output.path()).unwrap();
            assert_eq!(messages.map(|message| log.contains(message)), expected, "{filter}: {log}");
        }
    }
}
