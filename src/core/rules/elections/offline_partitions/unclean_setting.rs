//! Since when `unclean.leader.election.enable` applies to a partition without a leader.
//!
//! Kafka elects no leader when the setting changes. It reads the setting at its next periodic check,
//! when it unfences any broker, or when it handles a further fault of the partition. It then elects
//! the first replica of the assignment that runs (`ReplicationControlManager`, 4.4.0).
//!
//! YAKt also looks at offline partitions whenever a broker reports a log. An election at such a
//! moment could erase the records of a broker that is about to return, and that Kafka would elect.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::base::ids::{ConfigResource, Millis, Offset, Stamp};
use crate::base::time_and_random::Ticks;
use crate::image::{Image, Partition};
use crate::rules::DecisionContext;
use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
use crate::rules::elections::partition_change::{Election, PartitionChange};
use crate::rules::elections::replica_logs::isr_history::IsrHistory;

/// Most checks that are remembered. An election that waits for longer counts from the oldest one.
const CHECKS_MAX: usize = 4_096;

/// The moments of this leadership at which Kafka checks all offline partitions.
#[derive(Clone, Debug, Default)]
pub struct UncleanChecks {
    /// The past ones, each with the last offset of that time.
    past: Arc<VecDeque<Stamp>>,
    /// The next periodic check, if there are any. No election depends on it; it is only shown.
    pub next_at: Option<Ticks>,
}

/// Since when a setting that allows unclean elections applies to an offline partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UncleanSince {
    /// It has not changed since the partition lost its leader.
    LeaderLoss,
    /// It has changed, and Kafka would first have read it at this moment.
    Check(Stamp),
    /// It has changed, and Kafka would not have read it yet.
    NextCheck,
}

impl UncleanChecks {
    pub fn note(&mut self, image: &Image, now: Millis) {
        let past = Arc::make_mut(&mut self.past);
        if past.len() == CHECKS_MAX {
            past.pop_front();
        }
        past.push_back(Stamp { offset: image.end_offset() - 1, time: now });
    }

    fn first_since(&self, offset: Offset) -> Option<Stamp> {
        self.past.get(self.past.partition_point(|check| check.offset < offset)).copied()
    }
}

impl UncleanSince {
    pub(crate) fn of(ctx: &DecisionContext<'_>, partition: &Partition) -> Self {
        let stored = ctx.image.partition(partition.topic_id, partition.index);
        let Some(stored) = stored.filter(|view| view.leader().is_none()) else {
            // The current decision takes the leader away.
            return Self::LeaderLoss;
        };
        let history = ctx.soft_state.replica_logs.as_ref().map(|logs| &*logs.history);
        let lost_at = history.and_then(|history| history.outage(partition)?.leader_lost_at());
        let changed_at = last_change(ctx, history, stored.topic_name());
        // If the start of the outage is not known, any change may be later.
        let Some(changed_at) = changed_at.filter(|offset| Some(*offset) > lost_at) else {
            return Self::LeaderLoss;
        };

        // The history also has what earlier controllers did, but it lags behind the image.
        let own_check = ctx.soft_state.unclean_checks.first_since(changed_at);
        let logged_check = history.and_then(|it| it.first_check_since(partition, changed_at));
        own_check.into_iter().chain(logged_check).min().map_or(Self::NextCheck, Self::Check)
    }
}

/// Keeps an election that runs more often than Kafka's checks from being the first to act on a changed setting.
pub(crate) fn postpone_until_check(ctx: &DecisionContext<'_>, change: &mut PartitionChange<'_>) {
    if change.election == Election::Unclean
        && UncleanSince::of(ctx, change.partition) == UncleanSince::NextCheck
    {
        change.election = Election::Online;
    }
}

/// The last offset at which the setting of this topic can have changed.
fn last_change(
    ctx: &DecisionContext<'_>,
    history: Option<&IsrHistory>,
    topic: &str,
) -> Option<Offset> {
    let (image, node_id) = (ctx.image, ctx.settings.node_id);
    let history_end = history.map_or(0, IsrHistory::end_offset);
    let layers =
        [ConfigResource::topic(topic), ConfigResource::broker(node_id), ConfigResource::cluster()];
    let mut changed_at = None;
    for resource in &layers {
        let known_change = history.and_then(|history| history.unclean_setting_changed_at(resource));
        // The image does not say which key has changed, so any key counts until the history does.
        let newest_change = image.config(resource).map(|config| config.stamp().offset);
        let unread_change = newest_change.filter(|offset| *offset >= history_end);
        changed_at = changed_at.max(known_change).max(unread_change);
        if image.config_value(resource, UNCLEAN_LEADER_ELECTION_ENABLE).is_some() {
            return changed_at;
        }
    }
    // The value is that of this controller's file, which can have changed at its last start.
    changed_at.max(image.controller(node_id).map(|controller| controller.stamp.offset))
}
