//! The state of the controller's moves, as `yakt moves`, `GET /v1/moves`, the console and the metrics show it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::summary::MoveSummary;
use crate::base::ids::BrokerId;
use crate::image::Image;
use crate::rules::stored_state::move_intent::MoveIntent;

pub use crate::base::text::phrases::count_text;

/// The state of decommissions, rebalances and changes of replication factors; in a dry run, the state right after the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct MovesReport {
    /// The state of all moves together.
    pub state: MoveState,
    /// The operations that have work left, such as `decommission of broker 3`.
    pub operations: Vec<String>,
    /// Why moves are paused, blocked or waiting, the most urgent reason first.
    pub reasons: Vec<String>,
    /// What else the operator should know, such as brokers whose sizes are unknown.
    pub notes: Vec<String>,
    /// Whether a rebalance is requested.
    pub is_rebalancing: bool,
    /// Whether planned copies need `allow_unknown_disks`, because the free space of their destinations is unknown.
    pub has_unknown_disks: bool,
    /// Only in `/v1/moves/plan`, and only if true: the decommission needs `force`, because some replicas cannot move.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_force: bool,
    /// The throttle of each broker in bytes per second, for each direction.
    pub throttle: u64,
    /// Partitions that are moving.
    pub partitions_moving: usize,
    /// Partitions that are moving or planned.
    pub partitions_left: usize,
    /// Those of them that only get another leader.
    pub leader_changes_left: usize,
    /// Those of them that only lose replicas.
    pub removals_left: usize,
    /// Partitions that were changed since the operation began or the active controller changed.
    pub partitions_done: usize,
    /// Bytes copied since the operation began or the active controller changed. Null without sizes, like all bytes.
    pub bytes_done: Option<u64>,
    /// Bytes still to copy.
    pub bytes_left: Option<u64>,
    /// The measured rate of the last minute.
    pub bytes_per_second: Option<u64>,
    /// Estimated from the measured rate, or from the throttle. Null while the copies come no closer to their end.
    pub seconds_left: Option<u64>,
    /// How long the state has been `blocked`.
    pub seconds_blocked: u64,
    /// All brokers; empty while the state is `idle`.
    pub brokers: Vec<BrokerMoves>,
    /// The running moves, then the planned ones in their order; at most 1,000.
    pub moves: Vec<PartitionMove>,
    /// The last operation that has ended.
    pub last: Option<MoveSummary>,
}

/// The state of moves.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum MoveState {
    /// Nothing is requested.
    #[default]
    Idle,
    /// The decommissioned broker has no replicas, and can be stopped.
    Empty,
    /// The move starts when the limits allow it.
    Planned,
    /// Waiting for something that usually ends by itself.
    Waiting,
    /// Data is being copied.
    Moving,
    /// An operator has to act.
    Blocked,
    /// No move starts until the operator resumes them.
    Paused,
}

/// A broker before and after the moves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BrokerMoves {
    /// Its id.
    pub id: i32,
    /// Its rack.
    pub rack: Option<String>,
    /// The state of its decommission; null if there is none.
    pub decommission: Option<MoveState>,
    /// Why its decommission is blocked or waiting.
    pub reason: Option<String>,
    /// Its replicas now, without those that are being copied to it.
    pub replicas: usize,
    /// Its replicas afterwards.
    pub replicas_after: usize,
    /// The partitions that it leads.
    pub leaders: usize,
    /// The partitions that it leads afterwards.
    pub leaders_after: usize,
    /// The size of its replicas.
    pub bytes: Option<u64>,
    /// The size of its replicas afterwards.
    pub bytes_after: Option<u64>,
}

/// The move of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PartitionMove {
    /// The name of the topic.
    pub topic: String,
    /// The index of the partition.
    pub partition: i32,
    /// The replicas before.
    pub from: Vec<i32>,
    /// The replicas afterwards, the preferred leader first. With the same brokers as before, only the leader changes.
    pub to: Vec<i32>,
    /// `moving`, `planned`, `waiting` or `blocked`.
    pub state: MoveState,
    /// Why it is blocked or waiting.
    pub reason: Option<String>,
    /// Bytes to copy in all.
    pub bytes: Option<u64>,
    /// Bytes still to copy.
    pub bytes_left: Option<u64>,
}

impl MovesReport {
    /// This report, corrected for a newer image; `None` if it needs no correction. Operators stop a broker that is reported
    /// as empty, so that must hold when they read it: since the report was made, the broker may have got a replica, or
    /// its decommission may have ended.
    pub fn corrected_report(&self, image: &Image) -> Option<Self> {
        let intent = MoveIntent::of(image);
        let is_stale = |row: &BrokerMoves| {
            let id = BrokerId(row.id);
            row.decommission == Some(MoveState::Empty)
                && (image.replica_count(id) > 0 || !intent.is_leaving(id))
        };
        let is_state_stale = self.state == MoveState::Empty && intent.is_emptying(image);
        if !is_state_stale && !self.brokers.iter().any(is_stale) {
            return None;
        }
        let mut report = self.clone();
        for row in report.brokers.iter_mut().filter(|row| is_stale(row)) {
            row.replicas = image.replica_count(BrokerId(row.id));
            row.decommission = intent.is_leaving(BrokerId(row.id)).then_some(MoveState::Waiting);
        }
        if is_state_stale {
            report.state = MoveState::Waiting;
            report
                .reasons
                .push("A decommissioned broker has new replicas, which wait for a plan".to_owned());
        } else if report.state == MoveState::Empty && intent.is_idle() {
            (report.state, report.brokers) = (MoveState::Idle, Vec::new());
        }
        Some(report)
    }
}

impl MoveState {
    /// The states of [`MovesReport::state`].
    pub const OVERALL: [Self; 6] =
        [Self::Idle, Self::Moving, Self::Waiting, Self::Blocked, Self::Paused, Self::Empty];

    /// As JSON and metrics name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Empty => "empty",
            Self::Planned => "planned",
            Self::Waiting => "waiting",
            Self::Moving => "moving",
            Self::Blocked => "blocked",
            Self::Paused => "paused",
        }
    }
}

/// `1.2 GB`, in powers of 1,000.
pub fn size_text(bytes: u64) -> String {
    bytesize::ByteSize(bytes).display().si().to_string()
}

/// Reads a throttle such as `80MB`, `1.5GB/s` or `500000`, as bytes per second.
pub fn parse_throttle(text: &str) -> Result<u64, String> {
    crate::base::text::input_grammar::parse_rate(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_and_read_in_powers_of_1000() {
        let texts = [0, 999, 1_000, 999_999, 1_240_000_000, u64::MAX].map(size_text);
        assert_eq!(texts, ["0 B", "999 B", "1.0 kB", "1.0 MB", "1.2 GB", "18.4 EB"]);
        let rates = ["7", "80MB", "1.5 gb/s", "500kB"].map(|text| parse_throttle(text).unwrap());
        assert_eq!(rates, [7, 80_000_000, 1_500_000_000, 500_000]);
        for invalid_text in ["", "0", "-1", "MB", "80Mb", "0.5", "1e30", "99999PB", "NaN"] {
            assert!(parse_throttle(invalid_text).is_err(), "{invalid_text}");
        }
    }
}
