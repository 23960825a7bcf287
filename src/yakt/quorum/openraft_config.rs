//! The configuration of openraft, with the reasons.
//!
//! openraft discards the response to a heartbeat after its heartbeat interval, and that to a vote after its shortest election
//! timeout. So it gets times that are long enough for any disk and network, and `leadership` has the times that an operator
//! configures.

use std::time::Duration;

use anyhow::{Context, Result};
use openraft::{SnapshotPolicy, StepDownPolicy};

use yakt_core::settings::Settings;

/// How long the response to a heartbeat may take, unless the election timeout is longer.
const HEARTBEAT_RESPONSE_MS_MAX: u64 = 5_000;
/// How long the response to a vote may take, unless two election timeouts are longer.
const VOTE_RESPONSE_MS_MAX: u64 = 30_000;
/// A leader that has removed itself names its successor after this time.
pub(super) const REMOVED_LEADER_DELAY: Duration = Duration::from_millis(150);

/// How many entries raft keeps before a snapshot, for followers that are slightly behind: about as many as
/// between two snapshots. This also limits how long a new leader searches for the end of a follower's log.
fn entries_to_keep(settings: &Settings) -> u64 {
    const TYPICAL_ENTRY_BYTES: u64 = 1024;
    const ENTRIES_MAX: u64 = 20_000;
    let snapshot_interval_bytes = settings.metadata_log_max_record_bytes_between_snapshots;
    (snapshot_interval_bytes / TYPICAL_ENTRY_BYTES).min(ENTRIES_MAX)
}

/// Derives openraft's configuration from the settings. An error if timeouts contradict each other.
pub(super) fn raft_config(settings: &Settings) -> Result<openraft::Config> {
    let vote_ms_max = VOTE_RESPONSE_MS_MAX.max(2 * settings.raft_election_max_ms);
    let config = openraft::Config {
        cluster_name: settings.identity.cluster_id.clone(),
        heartbeat_interval: HEARTBEAT_RESPONSE_MS_MAX.max(settings.raft_election_max_ms),
        election_timeout_min: vote_ms_max,
        election_timeout_max: vote_ms_max + vote_ms_max / 2,
        removed_leader_step_down: StepDownPolicy::After(REMOVED_LEADER_DELAY.as_millis() as u64),
        enable_pre_vote: Some(true),
        // A restarted leader must be elected again: its term is Kafka's epoch.
        enable_leader_restore: Some(false),
        // `leadership/machine.rs` begins all elections.
        enable_elect: false,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: entries_to_keep(settings),
        replication_lag_threshold: 200_000,
        // A purge only moves a mark, so waiting for more entries saves nothing.
        purge_batch_size: 1,
        // One of two voters may return with an older copy of its directory; `hard_states.rs` excludes all
        // others.
        allow_log_reversion: Some(true),
        max_payload_entries: 1_024,
        max_append_entries: Some(4_096),
        install_snapshot_timeout: 10_000,
        snapshot_max_chunk_size: 1024 * 1024,
        backoff: Some("10ms 20ms ...200ms".to_owned()),
        ..openraft::Config::default()
    };
    config.validate().context("raft's timeouts")
}
