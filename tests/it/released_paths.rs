//! The released public paths of items that have moved. This file does not compile if one is missing.

#![allow(unused_imports, reason = "the imports are the test")]

use yakt::backup::backup_directory::{Backup, BackupDirectory};
use yakt::backup::fetch_cluster_state::ClusterState;
use yakt::format::files_and_locks::{
    LockedDirectory, UnusedDirectory, create_directory, lock_owner, write_durably,
};
use yakt::node::{
    AdmissionPlan, BootstrapControllers, ClusterStatus, Export, Finding, FoundStray, HttpClient,
    LogCopy, MetadataSource, MigrationOutcome, MissingTopic, QuorumStatus, RecordHolder,
    RecoveryPlan, RestorePlan, RestoreSelection, RoleRemovalPlan, Severity, StrayReplicas,
    StrayState, VoterStatus, WatchEvent, accept_loss, admit_diverged_broker, change_moves,
    check_log_is_owned, check_migration_target, confirm_format, examine, export, finish_recovery,
    migrate_from_kafka, migrate_in_place, migrate_to_kafka, restore_controller_role, status,
    status_over_http, wait_for_leader,
};
use yakt::replica_dirs::{replica_dir_on_disk, replicas_on_disk, stray_partition_dir};
use yakt::takeover::in_place::{
    LogEnd, MigrationStage, MigrationTarget, PeerState, VoterReport, next_step, peer_protocol,
};
use yakt::takeover::{
    KafkaQuorumCopies, SKIPPED_EPOCHS, describe_owner, detect_returned_controller,
    end_quorum_epoch, kafka_log, kafka_metadata_dir, kafka_quorum_state, log_copy_writer,
    log_follower, migration_checks,
};
