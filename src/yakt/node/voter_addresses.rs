//! Checks that running voters answer at the addresses that the quorum has for them, and accept a new login there.
//!
//! Replication does not show that: controllers also find each other by their configured addresses, and a leader opens its own
//! connections. The leader checks its followers, and they check the leader. No node checks itself, because its own address need
//! not work from its own host.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::sleep;

use crate::http::NodeContext;
use crate::quorum::Quorum;
use crate::security::HandshakeRejection;
use yakt_core::base::ids::{BrokerId, Endpoint, Millis, Voter};
use yakt_core::observations::node_findings::{FindingKind, NodeFindings};

/// The pause between two rounds. An address that is new or has failed is checked in each.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// An address that has worked is checked again after this many rounds.
const ROUNDS_BETWEEN_CHECKS: u32 = 30;
/// An address is reported after this many failures in a row. A voter that has just stopped counts as running for fewer rounds.
const FAILURES_MIN: u32 = 4;
/// A follower runs if it has responded within this time.
const RESPONSE_AGE_MS_MAX: Millis = 2_000;

/// The checks of one voter at one address.
#[derive(Default)]
struct AddressChecks {
    endpoints: Vec<Endpoint>,
    rounds_until_check: u32,
    failure_count: u32,
}

/// Runs until the node stops.
pub(super) async fn check_voter_addresses(quorum: Quorum, context: NodeContext) {
    let findings = &context.health.observations().findings;
    let mut checks: BTreeMap<BrokerId, AddressChecks> = BTreeMap::new();
    loop {
        sleep(ROUND_INTERVAL).await;
        let voters = running_voters(&quorum, &context);
        checks.retain(|id, checks| {
            let is_same = voters.iter().any(|it| it.id == *id && it.endpoints == checks.endpoints);
            if !is_same {
                clear_findings(findings, *id);
            }
            is_same
        });
        for Voter { id, endpoints, .. } in voters {
            checks
                .entry(id)
                .or_insert_with(|| AddressChecks { endpoints, ..AddressChecks::default() });
        }
        let rounds = checks.iter_mut().map(|(id, it)| it.run_round(*id, &quorum, findings));
        join_all(rounds).await;
    }
}

/// The followers that respond to this node, or else its leader.
fn running_voters(quorum: &Quorum, context: &NodeContext) -> Vec<Voter> {
    let state = Arc::clone(&context.published.borrow());
    let view = &state.quorum;
    if !view.leads() {
        let leader = view.leader_voter().filter(|_| view.votes() && !state.is_transferred());
        return leader.cloned().into_iter().collect();
    }
    let (rows, now) = (quorum.replicas(), context.clock.now());
    let responds = |voter: &&Voter| {
        let mut rows = rows.iter().filter(|row| voter.is_replica(row));
        rows.any(|row| now - row.last_fetch_ms <= RESPONSE_AGE_MS_MAX)
    };
    let followers = view.voters.iter().filter(|voter| voter.id != view.node_id);
    followers.filter(responds).cloned().collect()
}

impl AddressChecks {
    async fn run_round(&mut self, id: BrokerId, quorum: &Quorum, findings: &NodeFindings) {
        if self.rounds_until_check > 0 {
            self.rounds_until_check -= 1;
            return;
        }
        let subject = id.0.to_string();
        let Err(error) = quorum.check_address(id).await else {
            (self.failure_count, self.rounds_until_check) = (0, ROUNDS_BETWEEN_CHECKS);
            clear_findings(findings, id);
            return;
        };
        self.failure_count = self.failure_count.saturating_add(1);
        let observation = format!("voter {subject}: {error:#}");
        let (kind, other_kind) = if error.is::<HandshakeRejection>() {
            (FindingKind::FailedLogin, FindingKind::UnreachableAddress)
        } else {
            (FindingKind::UnreachableAddress, FindingKind::FailedLogin)
        };
        findings.clear(other_kind, &subject);
        if self.failure_count < FAILURES_MIN || !findings.set(kind, &subject, observation.clone()) {
            return;
        }
        if kind == FindingKind::FailedLogin {
            tracing::warn!("this node cannot log in to a running voter: {observation}");
        } else {
            tracing::warn!(
                "a running voter does not answer at its advertised address: {observation}"
            );
        }
    }
}

fn clear_findings(findings: &NodeFindings, voter: BrokerId) {
    for kind in [FindingKind::UnreachableAddress, FindingKind::FailedLogin] {
        findings.clear(kind, &voter.0.to_string());
    }
}
