//! The rules of a partition's leader: the high watermark, and changes of the ISR (`Partition`). The brokers of `tests/sim/real_nodes`
//! use them too.

use std::ops::Range;

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use yakt_core::base::ids::BrokerId;
use yakt_core::image::{Image, Partition, PartitionView};

use super::partition_log::PartitionLog;

/// Kafka's default of `replica.lag.time.max.ms`.
const REPLICA_LAG_MS_MAX: i64 = 30_000;

/// What a leader keeps in memory for one leader epoch.
pub(crate) struct Leadership {
    /// From the metadata or from the response to AlterPartition, whichever is newer.
    pub(crate) partition: Partition,
    /// The ISR of an AlterPartition whose outcome is unknown, or nothing. The high watermark waits for its members too.
    pub(crate) proposed_isr: Vec<BrokerId>,
    epoch_start_offset: usize,
    /// The offset up to which it has acknowledged records.
    acknowledged_offset: usize,
    /// By broker id.
    followers: Vec<FollowerState>,
}

#[derive(Clone, Copy)]
struct FollowerState {
    end_offset: Option<usize>,
    fetched_at_ms: Option<i64>,
    caught_up_at_ms: i64,
}

impl Leadership {
    /// Continues the earlier leadership with this metadata, or begins one for a new epoch. All broker ids are below `id_count`.
    pub(crate) fn resume(
        earlier: Option<Self>,
        view: PartitionView<'_>,
        log: &mut PartitionLog,
        id_count: usize,
        now_ms: i64,
    ) -> Self {
        if let Some(mut it) = earlier.filter(|it| it.partition.leader_epoch == view.leader_epoch())
        {
            if view.partition_epoch() > it.partition.partition_epoch {
                it.partition = view.to_owned();
                it.proposed_isr.clear();
            }
            return it;
        }
        log.assign_epoch(view.leader_epoch());
        (log.is_replacement, log.is_moved) = (false, false);
        let follower =
            FollowerState { end_offset: None, fetched_at_ms: None, caught_up_at_ms: now_ms };
        Self {
            partition: view.to_owned(),
            proposed_isr: Vec::new(),
            epoch_start_offset: log.end_offset(),
            acknowledged_offset: 0,
            followers: vec![follower; id_count],
        }
    }

    /// Notes that a replica, which can be the leader's own, has all records that are older than `lag_ms`.
    pub(crate) fn note_fetch(
        &mut self,
        id: BrokerId,
        log: &PartitionLog,
        lag_ms: i64,
        now_ms: i64,
    ) {
        let state = &mut self.followers[id.0 as usize];
        *state = FollowerState {
            end_offset: Some(log.end_offset()),
            fetched_at_ms: Some(now_ms),
            caught_up_at_ms: state.caught_up_at_ms.max(now_ms - lag_ms),
        };
    }

    /// Advances the high watermark if the ISR has its minimum size. Returns the offsets that this acknowledges.
    pub(crate) fn acknowledge(
        &mut self,
        log: &mut PartitionLog,
        min_isr: usize,
        now_ms: i64,
    ) -> Option<Range<usize>> {
        let Partition { isr, replicas, .. } = &self.partition;
        let offsets =
            isr.iter().chain(&self.proposed_isr).map(|id| self.fetched_offset(*id, now_ms));
        let offset =
            offsets.min().flatten().filter(|_| isr.len() >= min_isr.min(replicas.len()))?;
        log.high_watermark = log.high_watermark.max(offset);
        (offset > self.acknowledged_offset)
            .then(|| std::mem::replace(&mut self.acknowledged_offset, offset)..offset)
    }

    /// The ISR without followers that lag, or with those that have caught up. A leader that recovers from an unclean election first
    /// reports that it has recovered. `None` if it has nothing to ask for.
    pub(crate) fn wanted_isr(
        &self,
        log: &PartitionLog,
        is_eligible: impl Fn(&BrokerId) -> bool,
        now_ms: i64,
    ) -> Option<Vec<BrokerId>> {
        let partition = &self.partition;
        let is_lagging = |replica: &BrokerId| {
            let follower = self.followers[replica.0 as usize];
            follower.end_offset != Some(log.end_offset())
                && now_ms - follower.caught_up_at_ms > REPLICA_LAG_MS_MAX
        };
        let required_offset = log.high_watermark.max(self.epoch_start_offset);
        let has_caught_up = |replica: &BrokerId| {
            !partition.isr.contains(replica)
                && self.fetched_offset(*replica, now_ms) >= Some(required_offset)
        };
        let mut joining = partition.replicas.iter().copied().filter(has_caught_up);
        if partition.isr.iter().any(is_lagging) {
            Some(partition.isr.iter().copied().filter(|replica| !is_lagging(replica)).collect())
        } else if partition.recovering && joining.next().is_some() {
            Some(partition.isr.clone())
        } else if joining.clone().any(|replica| is_eligible(&replica)) {
            Some(partition.isr.iter().copied().chain(joining.filter(is_eligible)).collect())
        } else {
            None
        }
    }

    /// The end of this replica's log, if it has fetched in this round.
    fn fetched_offset(&self, replica: BrokerId, now_ms: i64) -> Option<usize> {
        let follower = self.followers[replica.0 as usize];
        follower.end_offset.filter(|_| follower.fetched_at_ms == Some(now_ms))
    }
}

/// A leader asks for this ISR, with the broker epochs of the image.
pub(crate) fn alter_partition_request(
    image: &Image,
    led_partition: &Partition,
    isr: Vec<BrokerId>,
    leader: BrokerId,
    epoch: i64,
) -> AlterPartitionRequest {
    let isr = isr.into_iter().map(|member| {
        let epoch = image.broker(member).map_or(-1, |broker| broker.epoch);
        BrokerState::default().with_broker_id(member).with_broker_epoch(epoch)
    });
    let partition = PartitionData::default()
        .with_partition_index(led_partition.index)
        .with_leader_epoch(led_partition.leader_epoch)
        .with_partition_epoch(led_partition.partition_epoch)
        .with_new_isr_with_epochs(isr.collect());
    let topic =
        TopicData::default().with_topic_id(led_partition.topic_id).with_partitions(vec![partition]);
    AlterPartitionRequest::default()
        .with_broker_id(leader)
        .with_broker_epoch(epoch)
        .with_topics(vec![topic])
}
