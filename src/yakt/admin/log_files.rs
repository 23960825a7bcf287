//! Whole metadata logs on disk, which migration, recovery and inspection read and write.
//!
//! | file | contents |
//! |---|---|
//! | `kafka_log` | Kafka's snapshots and batches, checked one by one |
//! | `kafka_quorum_state` | Kafka's `quorum-state`: the epoch, and the voters if the log does not have them |
//! | `kafka_metadata_dir` | the directory of one Apache controller or broker |
//! | `kafka_quorum_copies` | those of a whole quorum, and which of them is the newest |
//! | `log_copies` | a copy of any kind: YAKt's, Kafka's or a backup |
//! | `import` | writes YAKt's directory from a copy |
//! | `write_kafka_files` | writes Kafka's segments and snapshot from YAKt's log |

pub(crate) mod kafka_log;
pub(crate) mod kafka_quorum_state;
pub(crate) mod kafka_metadata_dir;
pub(crate) mod kafka_quorum_copies;
pub(super) mod log_copies;
pub(super) mod import;
pub(super) mod write_kafka_files;

pub(crate) use log_copies::{LogCopy, MissingTopic};
