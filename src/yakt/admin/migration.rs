//! Migration from Apache's controllers to YAKt, and back.
//!
//! | file | contents |
//! |---|---|
//! | `checks` | what prevents a migration from Kafka, and warnings |
//! | `supported_clusters` | brokers before Kafka 3.9, and unfinished migrations from ZooKeeper |
//! | `log_follower`, `log_copy_writer` | copy the log of a running quorum, over the network |
//! | `unfinished` | refuses a directory in which a migration or a recovery was interrupted |
//! | `from_kafka` | writes YAKt's directory from the newest copy of Kafka's log |
//! | `to_kafka` | writes directories for Apache's controllers from stopped nodes |
//! | `transfer_quorum` | transfers a running quorum to Apache's controllers |
//! | `successor_settings` | what in the files of those controllers prevents that |
//! | `in_place` | all voters migrate in their own directories, in either direction |
//! | `remove_controller_role` | makes a broker of a combined server |

pub(crate) mod checks;
mod supported_clusters;
pub(crate) mod log_follower;
pub(crate) mod log_copy_writer;
pub(super) mod unfinished;
mod from_kafka;
pub(super) mod to_kafka;
mod transfer_quorum;
mod successor_settings;
pub(crate) mod in_place;
mod remove_controller_role;

pub(crate) use from_kafka::{check_migration_target, migrate_from_kafka};
pub(crate) use from_kafka::{check_no_yakt_controller, note_followed_copy};
pub(crate) use in_place::migrate_in_place;
pub(crate) use remove_controller_role::{RoleRemovalPlan, restore_controller_role};
pub(crate) use successor_settings::successor_obstacles;
pub(crate) use transfer_quorum::marked_partitions_warning;
pub(crate) use transfer_quorum::{migrate_to_kafka, wait_for_leader};
