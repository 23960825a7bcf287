//! Serves Fetch and FetchSnapshot with long polling: decides, waits for a change or the timeout, and decides
//! again.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kafka_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse,
};
use tokio::sync::watch;

use super::PublishedState;
use super::fetch::{self, FetchContext, FetchError};
use super::fetch_reader::FetchReader;
use super::fetch_snapshot;
use super::foreign_brokers::ForeignBrokers;
use super::metadata_log::EpochEnd;
use super::observers::Observers;
use yakt_core::base::ids::{BrokerId, DivergedBroker, Epoch, ReplicaState};
use yakt_core::base::locks::lock;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::{Clock, Ticks};

/// Serves the metadata log to observers. Clones are cheap and share the observers.
#[derive(Clone)]
pub struct FetchServer {
    published_state: watch::Receiver<Arc<PublishedState>>,
    observers: Arc<Observers>,
    reader: FetchReader,
    /// The requests of registered brokers that have arrived while another node led.
    searching_brokers: Arc<Mutex<BTreeSet<BrokerId>>>,
    foreign_brokers: Arc<ForeignBrokers>,
    clock: Arc<dyn Clock>,
    cluster_id: Arc<str>,
    fetch_timeout_ms: i64,
    /// No later record of its epoch was ever committed (`copied_log_end.rs`).
    copied_log_end: Option<EpochEnd>,
}

impl FetchServer {
    /// Serves the published state. `fetch_timeout_ms` is `controller.quorum.fetch.timeout.ms`.
    pub fn new(
        published_state: watch::Receiver<Arc<PublishedState>>,
        clock: Arc<dyn Clock>,
        cluster_id: &str,
        fetch_timeout_ms: i64,
    ) -> Self {
        Self {
            published_state,
            observers: Arc::default(),
            reader: FetchReader::default(),
            searching_brokers: Arc::default(),
            foreign_brokers: Arc::default(),
            clock,
            cluster_id: cluster_id.into(),
            fetch_timeout_ms,
            copied_log_end: None,
        }
    }

    /// For the node that has copied the log of Apache's controllers while they ran.
    pub(crate) fn with_copied_log_end(self, copied_log_end: Option<EpochEnd>) -> Self {
        Self { copied_log_end, ..self }
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The registered brokers that have asked this node while another one led. Its report to the leader empties the set.
    pub(crate) fn searching_brokers(&self) -> MutexGuard<'_, BTreeSet<BrokerId>> {
        lock(&self.searching_brokers)
    }

    /// The brokers of other clusters that fetch from this node.
    pub(crate) fn foreign_brokers(&self) -> &ForeignBrokers {
        &self.foreign_brokers
    }

    /// The observers that fetch from this node.
    pub fn observers(&self) -> &Arc<Observers> {
        &self.observers
    }

    /// The observers that fetched from this node in this epoch lately, with their positions.
    pub(crate) fn observer_rows(&self, epoch: Epoch) -> Vec<ReplicaState> {
        self.observers.rows_at(epoch, (self.clock.ticks(), self.clock.now()))
    }

    /// Answers a Fetch, possibly after a wait, and adds the error if the response refuses the sender. `None` closes the
    /// connection. The future can be dropped at any time.
    pub(crate) async fn handle_fetch(
        &self,
        request: &FetchRequest,
        version: i16,
        listener: &str,
    ) -> Option<(FetchResponse, Option<FetchError>)> {
        use fetch::FetchDecision;
        let started_at = self.clock.ticks();
        let mut published_state = self.published_state.clone();
        loop {
            let state = Arc::clone(&published_state.borrow_and_update());
            let decision = self.decide_and_record(request, &state, version, listener);
            let error = decision.error();
            let (timeout_response, wait_ms) = match decision {
                FetchDecision::Close => return None,
                FetchDecision::AwaitNewLeader(wait_ms) => (None, wait_ms),
                FetchDecision::Answer(response) | FetchDecision::Refuse(response, 0, _) => {
                    return Some((response, error));
                }
                FetchDecision::Records {
                    mut response,
                    offset,
                    bytes_max,
                    defers_high_watermark,
                } => {
                    let broker = fetch::replica(request, version).0;
                    let batches =
                        self.reader.read_batches(broker, &state.log, offset, bytes_max).await;
                    let batches = batches.inspect_err(log_error).ok()?;
                    let is_last = batches.next_offset == Some(state.log.end());
                    if defers_high_watermark && !is_last {
                        response = fetch::without_high_watermark(response);
                    }
                    return Some((fetch::with_records(response, batches.bytes), error));
                }
                FetchDecision::Park(response, wait_ms)
                | FetchDecision::Hold(response, wait_ms)
                | FetchDecision::AwaitSnapshot(response, wait_ms, _)
                | FetchDecision::Refuse(response, wait_ms, _)
                | FetchDecision::Ahead(response, wait_ms, _) => (Some(response), wait_ms),
            };
            if !self
                .wait_for_state_change(&mut published_state, started_at.plus_ms(wait_ms))
                .await?
            {
                return Some((timeout_response?, error));
            }
        }
    }

    /// Decides, and records what the request tells about the replica.
    fn decide_and_record(
        &self,
        request: &FetchRequest,
        published_state: &PublishedState,
        version: i16,
        listener: &str,
    ) -> fetch::FetchDecision {
        use fetch::FetchDecision;
        let epoch = published_state.quorum.epoch;
        let replica = fetch::replica(request, version);
        let mut ctx = self.fetch_context(version, listener);
        ctx.fetched_before = self.observers.has_fetched(epoch, replica);
        let diverged_brokers = self.observers.diverged_brokers();
        ctx.trust = diverged_brokers.status(replica);
        ctx.awaited_snapshot_end =
            published_state.awaited_snapshots.awaited_end_offset(replica.0, ctx.now);
        let decision = fetch::decide_fetch(request, published_state, &ctx, self.copied_log_end);
        let error = decision.error();
        let is_broker = || published_state.image.broker(replica.0).is_some();
        if error.is_none() && !published_state.quorum.leads() && is_broker() {
            self.searching_brokers().insert(replica.0);
        }
        if error == Some(FetchError::OtherCluster) && replica.0.0 >= 0 {
            let cluster_id = request.cluster_id.as_deref().unwrap_or_default();
            self.foreign_brokers.note(replica.0, cluster_id, &published_state.image, ctx.now);
        }
        let partition = request.topics.first().and_then(|topic| topic.partitions.first());
        let Some(partition) = partition.filter(|_| replica.0.0 >= 0) else {
            return decision;
        };
        match &decision {
            FetchDecision::Records { .. } | FetchDecision::Park(..) => {
                let times = (ctx.now, self.clock.now());
                let end = published_state.log.end();
                self.observers.fetched(epoch, replica, partition.fetch_offset, end, times);
            }
            FetchDecision::AwaitSnapshot(_, _, end) => {
                published_state.awaited_snapshots.add(replica.0, *end, ctx.now);
            }
            FetchDecision::Ahead(_, _, diverges_at) => {
                let diverged_broker = DivergedBroker {
                    broker: replica.0,
                    directory_id: replica.1,
                    end_offset: partition.fetch_offset,
                    last_epoch: partition.last_fetched_epoch,
                    divergence_offset: diverges_at.offset,
                };
                if ctx.trust != fetch::DivergenceStatus::Admitted
                    && diverged_brokers.add(diverged_broker)
                {
                    tracing::error!("{}", refusal::broker_has_diverged(&diverged_broker));
                }
            }
            FetchDecision::Hold(..)
                if published_state.quorum.leader.is_some()
                    && partition.current_leader_epoch > epoch =>
            {
                diverged_brokers.report_later_epoch(partition.current_leader_epoch, ctx.now);
            }
            FetchDecision::Answer(_)
            | FetchDecision::Hold(..)
            | FetchDecision::Refuse(..)
            | FetchDecision::AwaitNewLeader(_)
            | FetchDecision::Close => {}
        }
        decision
    }

    /// Answers a FetchSnapshot, and adds the error if the response refuses the sender. `None` closes the connection.
    pub(crate) async fn handle_fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest,
        version: i16,
        listener: &str,
    ) -> Option<(FetchSnapshotResponse, Option<FetchError>)> {
        use fetch_snapshot::FetchSnapshotDecision;
        let started_at = self.clock.ticks();
        let mut published_state = self.published_state.clone();
        loop {
            let state = Arc::clone(&published_state.borrow_and_update());
            let ctx = self.fetch_context(version, listener);
            let decision = fetch_snapshot::decide_snapshot_fetch(request, &state, &ctx);
            let (timeout_response, wait_ms) = match decision {
                FetchSnapshotDecision::Close => return None,
                FetchSnapshotDecision::Answer(response) => return Some((response, None)),
                FetchSnapshotDecision::Refuse(response, error) => {
                    return Some((response, Some(error)));
                }
                FetchSnapshotDecision::Piece { response, snapshot, position, bytes_max } => {
                    snapshot.touch(ctx.now);
                    let broker = request.replica_id;
                    let chunk = self
                        .reader
                        .read_chunk(broker, Arc::clone(&snapshot), position, bytes_max)
                        .await;
                    if snapshot.damage().is_some() {
                        continue;
                    }
                    let chunk = chunk.inspect_err(log_error).ok()?;
                    return Some((fetch_snapshot::with_piece(response, chunk), None));
                }
                FetchSnapshotDecision::Hold(response, wait_ms) => (response, wait_ms),
            };
            if !self
                .wait_for_state_change(&mut published_state, started_at.plus_ms(wait_ms))
                .await?
            {
                return Some((timeout_response?, None));
            }
        }
    }

    fn fetch_context<'a>(&'a self, version: i16, listener: &'a str) -> FetchContext<'a> {
        FetchContext {
            version,
            listener,
            cluster_id: &self.cluster_id,
            now: self.clock.ticks(),
            fetch_timeout_ms: self.fetch_timeout_ms,
            fetched_before: false,
            trust: fetch::DivergenceStatus::NotDiverged,
            awaited_snapshot_end: None,
        }
    }

    /// Waits until the state changes (`true`). `false` if `deadline` has passed, `None` if the node stops.
    async fn wait_for_state_change(
        &self,
        published_state: &mut watch::Receiver<Arc<PublishedState>>,
        deadline: Ticks,
    ) -> Option<bool> {
        let remaining_ms = deadline.ms_since(self.clock.ticks());
        if remaining_ms <= 0 {
            return Some(false);
        }
        let remaining_time = Duration::from_millis(remaining_ms.unsigned_abs());
        match tokio::time::timeout(remaining_time, published_state.changed()).await {
            Ok(Err(_stopped)) => None,
            Ok(Ok(())) | Err(_) => Some(true),
        }
    }
}

fn log_error(error: &anyhow::Error) {
    tracing::error!("a fetch of the metadata log fails: {error:#}");
}

#[cfg(test)]
mod tests;
