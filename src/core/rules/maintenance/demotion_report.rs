//! What `yakt demote` and its HTTP routes show.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::demotions::{DemotionState, Demotions};
use super::leader_transfer::{dropped_follower, is_displaced_preferred_leader, next_leader};
use super::stop_check::{StopReport, elr_warning};
use crate::base::ids::{ApiKey, BrokerId};
use crate::base::text::phrases::nodes_text;
use crate::image::PartitionCursor;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::elections::catch_up_wait::{CATCH_UP_WAIT_MS_MAX, is_replica_awaited};

/// Most partitions that are named for one broker.
const NAMED_PARTITIONS_MAX: usize = 20;

/// The demotion of brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DemotionReport {
    /// The brokers of the request, in their state after it.
    pub brokers: Vec<BrokerDemotion>,
    /// All demoted brokers of the cluster after the request.
    pub demoted: Vec<i32>,
    /// The result of `if_can_stop`. If the brokers cannot be stopped, nothing was changed.
    pub stop_check: Option<StopReport>,
    /// What limits the effect of demotions, one sentence each.
    pub warnings: Vec<String>,
}

/// The demotion of one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BrokerDemotion {
    /// Its id.
    pub id: i32,
    /// Whether it is demoted.
    pub state: DemotionState,
    /// Number of partitions that it leads.
    pub leaders: usize,
    /// Number of partitions whose leadership is about to move off it or, if it is returning, back to it.
    pub moving_count: usize,
    /// Number of partitions whose leadership cannot move yet: no other replica is in sync or, if it is returning, its own is
    /// not.
    pub waiting_count: usize,
    /// Up to 20 of the latter, as `topic-0`. Topics that the caller may not describe are left out.
    pub waiting: Vec<String>,
}

impl DemotionReport {
    /// The state of these brokers. It reads all their partitions.
    pub fn of(view: &ReadContext<'_>, brokers: &BTreeSet<BrokerId>) -> Self {
        let demotions = Demotions::of(view.image);
        let demoted_brokers = demotions.demoted_brokers();
        let row = |id: &BrokerId| BrokerDemotion::new(view, *id, demotions, &demoted_brokers);
        let (rows, elr_counts): (Vec<_>, Vec<usize>) = brokers.iter().map(row).unzip();
        let elr_count: usize = elr_counts.into_iter().sum();
        let catch_up_warning = catch_up_warning(view, &rows);
        Self {
            brokers: rows,
            demoted: demoted_brokers.iter().map(|id| id.0).collect(),
            stop_check: None,
            warnings: elr_warning(elr_count).into_iter().chain(catch_up_warning).collect(),
        }
    }

    /// The check that has refused the demotion, if one has.
    pub fn refusal(&self) -> Option<&StopReport> {
        self.stop_check.as_ref().filter(|check| !check.can_stop)
    }

    /// Whether all leaderships have moved that can move off demoted brokers, and all have returned to the others.
    pub fn is_settled(&self) -> bool {
        self.brokers
            .iter()
            .all(|broker| broker.state != DemotionState::Returning && broker.moving_count == 0)
    }
}

impl BrokerDemotion {
    /// The row, and how many of its leaderships move to the ELR. `demoted_brokers` is sorted.
    fn new(
        view: &ReadContext<'_>,
        id: BrokerId,
        demotions: Demotions<'_>,
        demoted_brokers: &[BrokerId],
    ) -> (Self, usize) {
        let (image, state) = (view.image, demotions.state(id));
        let mut elr_count = 0;
        let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
        let is_candidate = |other_broker| {
            demoted_brokers.binary_search(&other_broker).is_err()
                && image.broker(other_broker).is_some_and(|broker| broker.is_active())
        };
        let mut row = Self {
            id: id.0,
            state,
            leaders: image.leader_count(id),
            moving_count: 0,
            waiting_count: 0,
            waiting: Vec::new(),
        };
        for partition in image.partitions_on_broker(id, PartitionCursor::default()) {
            let can_move = match state {
                DemotionState::None => break,
                DemotionState::Demoted if partition.leader() == Some(id) => {
                    let moves_to_elr =
                        dropped_follower(partition, demotions, is_candidate).is_some();
                    elr_count += usize::from(moves_to_elr);
                    moves_to_elr || next_leader(image, partition, is_candidate).is_some()
                }
                DemotionState::Returning if is_displaced_preferred_leader(image, partition, id) => {
                    partition.is_in_sync(id) && is_candidate(id)
                }
                _ => continue,
            };
            if can_move {
                row.moving_count += 1;
                continue;
            }
            row.waiting_count += 1;
            let topic = partition.topic_name();
            if row.waiting.len() < NAMED_PARTITIONS_MAX
                && authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic))
            {
                row.waiting.push(format!("{topic}-{}", partition.index()));
            }
        }
        (row, elr_count)
    }
}

/// The warning for returning brokers that could lead some of their partitions, but are behind in others.
fn catch_up_warning(view: &ReadContext<'_>, rows: &[BrokerDemotion]) -> Option<String> {
    let is_catching_up = |id: &BrokerId| {
        let mut partitions = view.image.partitions_on_broker(*id, PartitionCursor::default());
        partitions.any(|partition| is_replica_awaited(partition, *id))
    };
    let rows =
        rows.iter().filter(|row| row.state == DemotionState::Returning && row.moving_count > 0);
    let ids: Vec<_> = rows.map(|row| BrokerId(row.id)).filter(is_catching_up).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "Leadership returns when all replicas of {} are in sync, or after at most {} minutes",
            nodes_text("broker", &ids),
            CATCH_UP_WAIT_MS_MAX / 60_000
        )
    })
}
