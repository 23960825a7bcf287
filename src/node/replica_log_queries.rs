//! Keeps the active controller informed about the logs of partitions without a leader (`rules/replica_logs.rs`). It sends
//! no request while all partitions have leaders. Each broker is asked on its own, so a silent one delays no other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use super::replica_log_client::query_logs;
use crate::client::broker_client::BrokerConnector;
use crate::controller::large_reads::LargeReadQueue;
use crate::feed::PublishedState;
use crate::ids::{BrokerId, Offset};
use crate::image::Image;
use crate::rules::replica_logs::{IsrExits, LogAnswer, LogQuery, ReplicaLogs};
use crate::settings::Settings;
use crate::sockets::open_files::OpenFileBudget;
use crate::time_and_random::Clock;

/// The shortest pause between two searches for due queries.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);
/// The same for searches of the metadata log.
const HISTORY_INTERVAL: Duration = Duration::from_secs(1);
/// A pause is at least this many times as long as the search before it.
const PAUSE_FACTOR: u32 = 4;
/// Most records of the metadata log that are searched for changes of ISRs. An idle cluster writes them in three days.
const HISTORY_RECORDS_MAX: Offset = 500_000;
const HISTORY_BYTES_PER_READ: usize = 1 << 20;

/// The task, with the channel to the controller.
pub(super) struct ReplicaLogQueries {
    connector: BrokerConnector,
    published: watch::Receiver<Arc<PublishedState>>,
    clock: Arc<dyn Clock>,
    logs: watch::Sender<Arc<ReplicaLogs>>,
}

/// The answers of a broker, with the image from which its queries were made.
type BrokerResult = (Image, BrokerId, Vec<(LogQuery, LogAnswer)>);

impl ReplicaLogQueries {
    /// The task and its results. `None` if the settings allow no queries.
    pub(super) fn new(
        settings: &Arc<Settings>,
        published: watch::Receiver<Arc<PublishedState>>,
        clock: &Arc<dyn Clock>,
    ) -> Option<(Self, watch::Receiver<Arc<ReplicaLogs>>)> {
        let connector =
            BrokerConnector::from_settings(settings).filter(|_| settings.compares_logs())?;
        let (logs, receiver) = watch::channel(Arc::default());
        Some((Self { connector, published, clock: Arc::clone(clock), logs }, receiver))
    }

    /// Runs as long as the node does.
    pub(super) async fn run(self) {
        tokio::join!(self.query_brokers(), self.search_history());
    }

    async fn query_brokers(&self) {
        let connections_max = OpenFileBudget::of_process().broker_requests;
        let mut busy_brokers = BTreeSet::new();
        let mut attempts = FuturesUnordered::new();
        loop {
            let began = Instant::now();
            if let Some(state) = self.state_with_offline_partitions() {
                let (image, now) = (state.image.clone(), self.clock.ticks());
                let logs = Arc::clone(&self.logs.borrow());
                let search = spawn_blocking(move || logs.due_queries(&image, now));
                for (broker, queries) in search.await.unwrap_or_default() {
                    if busy_brokers.len() < connections_max && busy_brokers.insert(broker) {
                        attempts.push(self.query_broker(state.image.clone(), broker, queries));
                    }
                }
            } else if !self.logs.borrow().is_empty() {
                self.logs.send_replace(Arc::default());
            }
            let next_search = Instant::now() + SEARCH_INTERVAL.max(began.elapsed() * PAUSE_FACTOR);
            while let Ok(Some(result)) = timeout_at(next_search, attempts.next()).await {
                busy_brokers.remove(&result.1);
                self.store(result).await;
            }
            tokio::time::sleep_until(next_search).await;
        }
    }

    async fn query_broker(
        &self,
        image: Image,
        id: BrokerId,
        queries: Vec<LogQuery>,
    ) -> BrokerResult {
        let answers = match image.broker(id) {
            Some(broker) => query_logs(&self.connector, &image, broker, &queries).await,
            None => Vec::new(),
        };
        (image, id, queries.into_iter().zip(answers).collect())
    }

    async fn store(&self, (image, broker, answers): BrokerResult) {
        let failure = answers.iter().find_map(|(_, answer)| match answer {
            LogAnswer::Failed(reason) | LogAnswer::Refused(reason) => Some(Arc::clone(reason)),
            LogAnswer::End(_) | LogAnswer::NotReady(_) => None,
        });
        let (mut logs, now) = (ReplicaLogs::clone(&self.logs.borrow()), self.clock.ticks());
        let was_unavailable = failure.is_some() && logs.is_unavailable(broker);
        let task = spawn_blocking(move || (logs.add_answers(&image, broker, answers, now), logs));
        let Ok((has_changed, mut logs)) = task.await else { return };
        if let Some(reason) = failure.filter(|_| !was_unavailable && logs.is_unavailable(broker)) {
            tracing::warn!(
                broker = broker.0,
                %reason,
                "cannot ask a broker for the logs of offline partitions; they are elected without a comparison"
            );
        }
        self.logs.send_if_modified(|current| {
            logs.isr_exits = Arc::clone(&current.isr_exits);
            *current = Arc::new(logs);
            has_changed
        });
    }

    /// Finds out when the replicas of offline partitions left their ISRs.
    async fn search_history(&self) {
        let queue = LargeReadQueue::new("isr-history");
        loop {
            let began = Instant::now();
            if let Some(state) = self.state_with_offline_partitions() {
                let known_exits = Arc::clone(&self.logs.borrow().isr_exits);
                let search = queue.run(move || find_isr_exits(&state, &known_exits));
                if let Ok(Some(exits)) = search.await {
                    self.logs.send_modify(|logs| Arc::make_mut(logs).isr_exits = Arc::new(exits));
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

/// `None` if the known exits cover all offline partitions, or if the log cannot be read now.
fn find_isr_exits(state: &PublishedState, known_exits: &IsrExits) -> Option<IsrExits> {
    let mut exits = IsrExits::of(&state.image);
    if known_exits.covers(&exits) {
        return None;
    }
    let mut offset = state.log_start().max(state.log.end() - HISTORY_RECORDS_MAX);
    while offset < state.log.end() {
        let batches = state.log.slice(offset, HISTORY_BYTES_PER_READ).ok()?;
        offset = batches.last()?.next_offset();
        for batch in batches.iter().filter(|batch| !batch.is_control()) {
            batch.decode().ok()?.iter().for_each(|record| exits.note(record, batch.time()));
        }
    }
    Some(exits)
}
