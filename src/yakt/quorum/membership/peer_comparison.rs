//! Compares the clock and the state of this node with those of the voters (`comparison.rs`), and reports what differs. A node whose
//! state differs from that of a majority gives up leadership: its records might not fit the states of the others. It also refuses
//! reads. It still votes and replicates, since its log is sound.

use std::collections::VecDeque;
use std::time::Duration;

use openraft::Raft;
use tokio::time::{Instant, sleep};

use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::comparison::comparison_report::{ComparisonReport, HashRequest, StateHash};
use crate::quorum::comparison::state_hashes::StateAgreement;
use crate::quorum::openraft_types::TypeConfig;
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::quorum::publisher::Publisher;
use crate::system::environment::spawn_blocking;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::observations::node_findings::FindingKind;

/// How often new reports are evaluated.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A request names the offset that the log will reach after this many intervals, so that all members hear of it before.
const REQUEST_LEAD_INTERVALS: usize = 4;

/// What this node tells the others now.
pub(crate) fn own_report(context: &QuorumContext) -> ComparisonReport {
    ComparisonReport {
        system_time: context.clock().system_time(),
        state: context.state_hashes().report(),
    }
}

/// Handles the report of a node; `None` if its release sends none. `round_trip` is known if it is a response.
pub(crate) fn on_peer_report(
    context: &QuorumContext,
    node: u64,
    report: ComparisonReport,
    round_trip: Option<Duration>,
) {
    context.clock().on_peer_time(node, report.system_time, round_trip);
    // At once, because a node that has just started may be elected next.
    context.update_clock();
    let directory = context.membership().member_directory(node).unwrap_or_default();
    let has_same_log = !context.divergence().is_node_diverged(node, directory);
    let state = has_same_log.then_some(report.state);
    context.state_hashes().on_report(node, state, Instant::now());
}

/// Checks the clock until the node stops.
pub(crate) async fn compare_clocks(context: QuorumContext, publisher: Publisher) {
    let findings = context.connection_security().findings();
    loop {
        context.clock().set_log_time(publisher.current_state().image.last_time());
        context.update_clock();
        if let Some(problem) = context.clock().problem() {
            if findings.set(FindingKind::WrongClock, "", problem.clone()) {
                tracing::warn!(
                    "a system clock is wrong: {problem}. This node follows a new time only after a majority of the voters \
                     has had it for 30 s. Check the time synchronization (NTP) of the controllers' hosts"
                );
            }
        } else if findings.clear(FindingKind::WrongClock, "") {
            tracing::info!("the system clock is in use again");
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Checks the state until the node stops. `resign` asks this leader to resign.
pub(crate) async fn compare_states(
    raft: Raft<TypeConfig, StateMachine>,
    context: QuorumContext,
    publisher: Publisher,
    resign: impl Fn(),
) {
    let hashes = context.state_hashes();
    let mut recent_offsets = VecDeque::new();
    let mut last_agreement = StateAgreement::NoDifference;
    loop {
        sleep(CHECK_INTERVAL).await;
        let end_offset = publisher.committed_image().end_offset();
        recent_offsets.push_front(end_offset);
        recent_offsets.truncate(1 + REQUEST_LEAD_INTERVALS);
        let growth = end_offset - recent_offsets.back().unwrap_or(&end_offset);
        let request = HashRequest { id: context.clock().ticks().0, offset: end_offset + growth };
        if !raft.is_leader() {
            hashes.withdraw_request();
        } else if hashes.request_if_due(request, Instant::now()) {
            context.exchange_signal().notify_one();
        }
        // The state machine offers nothing while the log stands still.
        hashes.image_capture.offer(&publisher.committed_image());
        if let Some(image) = hashes.image_capture.take()
            && let Some(state_hash) = hash_image(image).await
        {
            hashes.add_own_hash(state_hash, Instant::now());
            context.exchange_signal().notify_one();
        }
        let local_id = context.local_key().node_id;
        let agreement = hashes.compare(local_id, &context.membership().voters(), Instant::now());
        let leader = publisher.current_state().quorum.leader.map(|id| id.0 as u64);
        let has_wrong_image = agreement.forbids_reads(leader);
        if has_wrong_image != publisher.current_state().has_wrong_image {
            publisher.edit_state(|state| state.has_wrong_image = has_wrong_image);
        }
        if agreement != last_agreement {
            report_agreement(&context, &last_agreement, &agreement);
            context.exchange_signal().notify_one();
            last_agreement = agreement;
        }
        if hashes.is_outvoted() && raft.is_leader() {
            resign();
        }
    }
}

/// Hashes the image, and frees it, on a blocking thread.
async fn hash_image(image: Image) -> Option<StateHash> {
    let end_offset = image.end_offset();
    let result = spawn_blocking(move || image.state_hash()).await.ok()?;
    let log_error =
        |error: &_| tracing::debug!("the state at offset {end_offset} has no hash: {error}");
    result.inspect_err(log_error).ok().map(|hash| StateHash { end_offset, hash })
}

/// Sets or clears the finding, and logs each new kind of result once.
fn report_agreement(context: &QuorumContext, previous: &StateAgreement, current: &StateAgreement) {
    let findings = context.connection_security().findings();
    let is_new = std::mem::discriminant(previous) != std::mem::discriminant(current);
    match current {
        StateAgreement::NoDifference => {
            findings.clear(FindingKind::DifferentState, "");
            tracing::info!(
                "the state of this node no longer differs from that of the other voters"
            );
        }
        StateAgreement::Outvoted { end_offset, majority } => {
            let difference = describe_difference(*end_offset, majority);
            if is_new {
                tracing::error!(
                    "this node has a wrong state, and neither leads nor answers reads: {difference}. While all other voters \
                     run and one of them leads, stop this node, rename its metadata directory, format a new one with the same \
                     cluster id and --no-initial-controllers, and start it. Keep the old directory for a bug report"
                );
            }
            findings.set(
                FindingKind::DifferentState,
                "",
                format!("{difference}, which are a majority"),
            );
        }
        StateAgreement::NoMajority { end_offset, differing_voters } => {
            let difference = describe_difference(*end_offset, differing_voters);
            if is_new {
                tracing::error!(
                    "the controllers have different states, and no majority has the same one: {difference}. A node \
                     that differs from the leader answers no reads. Start all voters. If this remains, stop the controllers, compare their directories with yakt dump, and continue \
                     with the right one with yakt recover"
                );
            }
            findings.set(
                FindingKind::DifferentState,
                "",
                format!("{difference}, and no majority agrees"),
            );
        }
    }
}

fn describe_difference(end_offset: i64, voters: &[u64]) -> String {
    let noun = if voters.len() == 1 { "controller" } else { "controllers" };
    let ids: Vec<String> = voters.iter().map(u64::to_string).collect();
    format!("the metadata at offset {end_offset} differs from that of {noun} {}", ids.join(", "))
}

#[cfg(test)]
#[cfg(tokio_unstable)]
mod tests;
