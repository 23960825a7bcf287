//! Who leads, and why. [`machine`] decides that, without a clock, a socket or a task.
//!
//! | file | what |
//! |---|---|
//! | [`machine`] | the roles of a node, and the rules that change them |
//! | [`lease`] [`campaign`] [`progress`] | the state of a follower, of a candidate and of a leader |
//! | [`time_limits`] | all times, derived from the settings and from measurements |
//! | [`driver`] | gives the machine its inputs, and has openraft carry out its actions |
//! | [`leader_crash_detection`] | one of these inputs |
//! | [`raft_role`] [`replica_rows`] [`findings`] [`outdated_addresses`] | what the node shows of all this |

mod campaign;
pub(super) mod driver;
mod findings;
pub(super) mod leader_crash_detection;
pub(super) mod lease;
pub(super) mod machine;
pub(super) mod outdated_addresses;
mod progress;
pub(super) mod raft_role;
pub(super) mod replica_rows;
mod time_limits;
