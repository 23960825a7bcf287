//! Keeps the active controller informed about the logs of partitions without a leader (`rules/elections/replica_logs.rs`). It sends
//! no request while all partitions have leaders. Each broker is asked on its own, so a silent one delays no other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep};

use super::replica_log_client::{Throttled, query_logs};
use crate::client::broker_client::BrokerConnector;
use crate::controller::large_reads::LargeReadQueue;
use crate::feed::PublishedState;
use crate::system::environment::spawn_blocking;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, Offset};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::observations::NodeObservations;
use yakt_core::rules::elections::replica_logs::isr_history::IsrHistory;
use yakt_core::rules::elections::replica_logs::{
    LogQuery, PackedQueries, QueryFailureKind, QueryResult, ReplicaLogs,
};
use yakt_core::settings::Settings;

/// Most connections to one broker. A query takes many round trips, and the elections wait only for a limited time.
const CONNECTIONS_PER_BROKER_MAX: usize = 8;
/// The shortest pause between two searches for due queries.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest pause between two searches of the metadata log.
const HISTORY_INTERVAL: Duration = Duration::from_millis(250);
/// A pause is this many times as long as the search before it.
const PAUSE_FACTOR: u32 = 4;
/// The answers of elected partitions are freed after so many elections. Their memory then holds the later answers.
const ELECTIONS_PER_FREEING: usize = 100_000;
/// Most records of the metadata log that are searched for changes of ISRs. An idle cluster writes them in three days.
const HISTORY_RECORDS_MAX: Offset = 500_000;
/// So many more are searched for each offline partition, since an outage of many partitions writes many records.
const HISTORY_RECORDS_PER_PARTITION: Offset = 8;
const HISTORY_BYTES_PER_READ: usize = 1 << 20;

/// The task, with the channel to the controller.
pub(super) struct ReplicaLogQueries {
    connector: BrokerConnector,
    published: watch::Receiver<Arc<PublishedState>>,
    clock: Arc<dyn Clock>,
    observations: Arc<NodeObservations>,
    logs: watch::Sender<Arc<ReplicaLogs>>,
}

/// The answers of a broker, with the epoch of the process that was asked.
type BrokerResult = (BrokerEpoch, BrokerId, Vec<(LogQuery, QueryResult)>);

/// The queries whose results are not stored yet.
#[derive(Default)]
struct OpenQueries<'a> {
    results: SelectAll<BoxStream<'a, BrokerResult>>,
    /// How many results each broker has yet to give. No count is zero.
    part_counts: BTreeMap<BrokerId, usize>,
    /// The brokers whose quota has been logged in this outage.
    throttled_brokers: BTreeSet<BrokerId>,
}

impl ReplicaLogQueries {
    /// The task and its results. `None` if the settings allow no queries.
    pub(super) fn new(
        settings: &Settings,
        connector: Option<BrokerConnector>,
        published: watch::Receiver<Arc<PublishedState>>,
        clock: &Arc<dyn Clock>,
        observations: &Arc<NodeObservations>,
    ) -> Option<(Self, watch::Receiver<Arc<ReplicaLogs>>)> {
        let connector = connector.filter(|_| settings.compares_logs)?.without_backoff();
        let (logs, receiver) = watch::channel(Arc::default());
        let (clock, observations) = (Arc::clone(clock), Arc::clone(observations));
        Some((Self { connector, published, clock, observations, logs }, receiver))
    }

    /// Runs as long as the node does.
    pub(super) async fn run(self) {
        tokio::join!(self.query_brokers(), self.search_history());
    }

    async fn query_brokers(&self) {
        let connections = Semaphore::new(OpenFileBudget::of_process().broker_requests);
        let mut open = OpenQueries::default();
        let mut offline_count_max = 0;
        loop {
            let began = Instant::now();
            let searched_brokers = self.idle_brokers(&open);
            if let Some(state) = self.state_with_offline_partitions() {
                self.begin_due_queries(&connections, &state.image, &mut open).await;
            } else if !self.logs.borrow().is_empty() {
                self.logs.send_replace(Arc::default());
                open.throttled_brokers.clear();
            }

            // A search of a million partitions takes a second. The pause after it would use up the
            // time for the answers of a broker that has just started, or that needs a second query.
            let pause_end = Instant::now() + began.elapsed() * PAUSE_FACTOR;
            let finished_brokers = &searched_brokers & &self.idle_brokers(&open);
            loop {
                self.store_results_during(sleep(SEARCH_INTERVAL), &mut open).await;
                self.free_elected(&mut offline_count_max).await;
                let may_have_new_queries = !self.idle_brokers(&open).is_subset(&finished_brokers);
                if may_have_new_queries || Instant::now() >= pause_end {
                    break;
                }
            }
        }
    }

    /// The running brokers without open queries; none while all partitions have leaders.
    fn idle_brokers(&self, open: &OpenQueries<'_>) -> BTreeSet<BrokerId> {
        let Some(state) = self.state_with_offline_partitions() else { return BTreeSet::new() };
        let running = state.image.brokers().filter(|broker| broker.is_active());
        running.map(|broker| broker.id).filter(|id| !open.part_counts.contains_key(id)).collect()
    }

    async fn begin_due_queries<'a>(
        &'a self,
        connections: &'a Semaphore,
        image: &Image,
        open: &mut OpenQueries<'a>,
    ) {
        let (searched_image, now) = (image.clone(), self.clock.ticks());
        let logs = Arc::clone(&self.logs.borrow());
        // The queries of a broker stay due until their results are stored.
        let busy_brokers = open.part_counts.keys().copied().collect();
        let search = spawn_blocking(move || logs.due_queries(&searched_image, &busy_brokers, now));
        for (broker, queries) in self.store_results_during(search, open).await.unwrap_or_default() {
            let Some(registration) = image.broker(broker) else { continue };
            let registration = Arc::new(BrokerRegistration::clone(registration));
            let mut parts = Vec::new();
            for part in queries {
                parts.push(self.query_broker(connections, Arc::clone(&registration), part).boxed());
            }
            open.part_counts.insert(broker, parts.len());
            open.results
                .push(stream::iter(parts).buffer_unordered(CONNECTIONS_PER_BROKER_MAX).boxed());
        }
    }

    /// Continues the open queries until this future has finished.
    async fn store_results_during<F: Future>(
        &self,
        future: F,
        open: &mut OpenQueries<'_>,
    ) -> F::Output {
        let mut future = std::pin::pin!(future);
        loop {
            let result = tokio::select! {
                biased;
                output = &mut future => return output,
                Some(result) = open.results.next() => result,
            };
            open.note_result(&result);
            let is_last_part = !open.part_counts.contains_key(&result.1);
            self.store(result, is_last_part).await;
        }
    }

    async fn query_broker(
        &self,
        connections: &Semaphore,
        broker: Arc<BrokerRegistration>,
        queries: PackedQueries,
    ) -> BrokerResult {
        let _permit = connections.acquire().await;
        // The image of the search is not kept for this. Brokers that register meanwhile change
        // all partitions, so each old image would be a whole copy.
        let image = self.published.borrow().image.clone();
        let mut queries = queries.unpack();
        queries.retain(|query| {
            let partition = image.partition(query.topic_id, query.index);
            partition.is_some_and(|view| view.leader_epoch() == query.leader_epoch)
        });
        if queries.is_empty() {
            return (broker.epoch, broker.id, Vec::new());
        }
        let answers = query_logs(&self.connector, &image, &broker, &queries).await;
        (broker.epoch, broker.id, queries.into_iter().zip(answers).collect())
    }

    async fn store(&self, (epoch, broker, results): BrokerResult, is_last_part: bool) {
        let (mut logs, now) = (ReplicaLogs::clone(&self.logs.borrow()), self.clock.ticks());
        let was_unavailable = logs.unavailability(broker).is_some();
        let image = self.published.borrow().image.clone();
        let task = spawn_blocking(move || {
            let has_changed = logs.add_partial_results((broker, epoch), results, now);
            // A failure is also logged if its partitions were elected during the query.
            let mut reason = logs.unavailability(broker).map(str::to_owned);
            if is_last_part {
                logs.finish_round(&image, broker, now);
                reason = logs.unavailability(broker).map(str::to_owned).or(reason);
            }
            (has_changed, reason, logs)
        });
        let Ok((has_changed, reason, logs)) = task.await else { return };
        if !was_unavailable && let Some(reason) = reason {
            tracing::warn!(
                broker = broker.0,
                %reason,
                "cannot ask a broker for the logs of offline partitions; `yakt status` says what they wait for"
            );
        }
        self.publish_answers(logs, has_changed);
    }

    /// `offline_count_max` is the most offline partitions since the answers were last freed.
    async fn free_elected(&self, offline_count_max: &mut usize) {
        let image = self.published.borrow().image.clone();
        let offline_count = image.counts().leaderless;
        *offline_count_max = offline_count.max(*offline_count_max);
        if *offline_count_max - offline_count < ELECTIONS_PER_FREEING {
            return;
        }
        *offline_count_max = offline_count;
        let mut logs = ReplicaLogs::clone(&self.logs.borrow());
        let task = spawn_blocking(move || {
            logs.free_elected(&image);
            logs
        });
        if let Ok(logs) = task.await {
            // The controller holds the previous answers in memory until it receives a change.
            self.publish_answers(logs, true);
        }
    }

    fn publish_answers(&self, mut logs: ReplicaLogs, has_changed: bool) {
        self.logs.send_if_modified(|current| {
            logs.history = Arc::clone(&current.history);
            *current = Arc::new(logs);
            has_changed
        });
    }

    /// Keeps the history of the offline partitions up to date. A change makes the controller decide their elections again.
    async fn search_history(&self) {
        let queue = LargeReadQueue::new("isr-history");
        loop {
            let began = Instant::now();
            if let Some(state) = self.state_with_offline_partitions() {
                let known_history = Arc::clone(&self.logs.borrow().history);
                let search = queue.run(move || update_history(&state, &known_history));
                if let Ok(Some((mut history, has_changed))) = search.await {
                    let has_new_ends =
                        history.set_ended_processes(self.observations.ended_processes.all());
                    self.logs.send_if_modified(|logs| {
                        Arc::make_mut(logs).history = Arc::new(history);
                        has_changed || has_new_ends
                    });
                }
            }
            sleep(HISTORY_INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
        }
    }

    /// The published state, if this node leads and a partition has no leader.
    fn state_with_offline_partitions(&self) -> Option<Arc<PublishedState>> {
        let state = Arc::clone(&self.published.borrow());
        let is_needed =
            state.quorum.active && !state.is_transferred() && state.image.counts().leaderless > 0;
        is_needed.then_some(state)
    }
}

impl OpenQueries<'_> {
    fn note_result(&mut self, (_, broker, results): &BrokerResult) {
        self.part_counts.entry(*broker).and_modify(|count| *count -= 1);
        self.part_counts.retain(|_, count| *count > 0);
        let is_throttled = matches!(
            results.last(),
            Some((_, Err(failure))) if failure.kind == QueryFailureKind::Throttled
        );
        if is_throttled && self.throttled_brokers.insert(*broker) {
            tracing::warn!(
                broker = broker.0,
                reason = %Throttled,
                "cannot ask a broker for all logs at once; offline partitions may be elected without a comparison"
            );
        }
    }
}

/// The history up to this state, and whether it has changed for an election. `None` if the log cannot be read now.
fn update_history(
    state: &PublishedState,
    known_history: &IsrHistory,
) -> Option<(IsrHistory, bool)> {
    let offline_count = state.image.counts().leaderless as Offset;
    let records_max = HISTORY_RECORDS_MAX + HISTORY_RECORDS_PER_PARTITION * offline_count;
    let start_offset = state.log_start().max(state.log.end() - records_max);
    let can_continue =
        known_history.end_offset() >= start_offset && known_history.covers(&state.image);
    let (mut history, mut has_changed) = match can_continue {
        true => (known_history.clone(), false),
        false => (IsrHistory::new(&state.image, start_offset), true),
    };
    while history.end_offset() < state.log.end() {
        let batches = state.log.slice(history.end_offset(), HISTORY_BYTES_PER_READ).ok()?;
        batches.first()?;
        for batch in &batches {
            has_changed |= history.add_batch(batch);
        }
    }
    Some((history, has_changed))
}
