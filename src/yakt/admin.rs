//! What the commands do, by task. `cli` parses their options and prints their results. A running node uses
//! nothing of this module.
//!
//! The modules are in the order of dependency.
//!
//! | module | commands or contents |
//! |---|---|
//! | `send_to_leader` | sends one of YAKt's own write requests to a running cluster |
//! | [`replica_dirs`] | the replicas on the disks of a stopped broker |
//! | [`maintenance`] | `decommission`, `rebalance`, `moves`, `policy`, `can-stop`, `demote` |
//! | `voters` | `add-controller`, `remove-controller` |
//! | [`backup`] | `backup`, `restore` |
//! | [`log_files`] | reads and writes whole metadata logs, YAKt's and Kafka's |
//! | [`migration`] | `take-over`, `hand-back`, `migrate-in-place`, `broker-only` |
//! | [`recovery`] | `recover`, `let-go`, `strays`; checks of a directory before a start |
//! | [`inspect`] | `status`, `doctor`, `dump`, `diff`, `tail`, `export` |

pub(crate) mod send_to_leader;
pub(crate) mod replica_dirs;
pub(crate) mod maintenance;
pub(crate) mod voters;
pub(crate) mod backup;
pub(crate) mod log_files;
pub(crate) mod migration;
pub(crate) mod recovery;
pub(crate) mod inspect;
