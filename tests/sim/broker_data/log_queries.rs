//! The queries of the active controller for the logs of offline partitions, and the answers of brokers. The search and the
//! history are the real ones; this file takes the place of `node/replica_log_queries.rs` and `node/replica_log_client.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use yakt::internals::controller::quorum_controller::ControllerEvent;
use yakt_core::base::ids::{BrokerEpoch, BrokerId};
use yakt_core::image::Image;
use yakt_core::rules::elections::replica_logs::isr_history::IsrHistory;
use yakt_core::rules::elections::replica_logs::log_search::{DivergingEpoch, LogSearch};
use yakt_core::rules::elections::replica_logs::{LogQuery, QueryFailure, QueryResult, ReplicaLogs};

use super::cluster::{Cluster, Defect};

/// A query fails after this time without a response.
const QUERY_TIMEOUT_MS: i64 = 10_000;

/// What one controller knows. The next one begins without it.
#[derive(Default)]
pub(super) struct LogQueries {
    logs: ReplicaLogs,
    hanging_queries: BTreeMap<BrokerId, HangingQueries>,
    /// The processes that crash detection has seen end on a running host.
    pub(super) ended_processes: BTreeSet<(BrokerId, BrokerEpoch)>,
}

struct HangingQueries {
    /// The image from which they were made.
    image: Image,
    queries: Vec<LogQuery>,
    fail_at_ms: i64,
}

impl Cluster {
    pub(super) fn begin_log_queries(&mut self) {
        self.log_queries = LogQueries::default();
        self.report_logs();
    }

    pub(super) fn run_log_queries(&mut self) {
        if self.controller.is_none() || !self.can_query || self.image.counts().leaderless == 0 {
            return;
        }
        let has_new_history = if self.has_defect(Defect::ElectsHighestEpoch) {
            self.elect_highest_epochs();
            false
        } else {
            self.update_history()
        };
        if self.query_brokers() || has_new_history {
            self.report_logs();
            self.step_controller(ControllerEvent::Tick);
        }
    }

    /// Notes which brokers the controller cannot get an answer from.
    pub(super) fn note_broker_states(&mut self) {
        for broker in &mut self.brokers {
            if !self.image.broker(broker.id).is_some_and(|registration| registration.is_active()) {
                broker.inactive_at_ms = self.now_ms;
            } else if !broker.answers_queries(self.now_ms) {
                broker.unanswering_at_ms = self.now_ms;
            }
        }
    }

    /// Returns whether an election would see a difference.
    fn query_brokers(&mut self) -> bool {
        let (mut has_changed, now) = (false, self.ticks());
        let LogQueries { logs, hanging_queries, .. } = &mut self.log_queries;
        for (id, hanging) in hanging_queries.extract_if(.., |_, it| it.fail_at_ms <= self.now_ms) {
            let timeout = |query| (query, Err(QueryFailure::failed("no response")));
            has_changed |=
                logs.add_results(&hanging.image, id, hanging.queries.into_iter().map(timeout), now);
        }
        for (id, queries) in self.log_queries.logs.all_due_queries(&self.image, now) {
            if self.log_queries.hanging_queries.contains_key(&id) {
                continue;
            }
            if self.brokers[id.0 as usize].queries_hang_until_ms > self.now_ms {
                let (image, fail_at_ms) = (self.image.clone(), self.now_ms + QUERY_TIMEOUT_MS);
                self.log_queries
                    .hanging_queries
                    .insert(id, HangingQueries { image, queries, fail_at_ms });
                continue;
            }
            let results: Vec<_> =
                queries.into_iter().map(|it| (it, self.search_log(id, &it))).collect();
            for (query, _) in results.iter().filter(|(_, result)| result.is_ok()) {
                self.note_reported_log(id, (query.topic_id, query.index));
            }
            has_changed |= self.log_queries.logs.add_results(&self.image, id, results, now);
        }
        has_changed
    }

    /// The broker answers each Fetch of the search as `Partition.readRecords` does for an offset beyond the log.
    fn search_log(&self, id: BrokerId, query: &LogQuery) -> QueryResult {
        let broker = &self.brokers[id.0 as usize];
        let registered_epoch = self.image.broker(id).map(|registration| registration.epoch);
        let process = (broker.process.as_ref())
            .filter(|it| it.epoch == registered_epoch && broker.accepts_queries(self.now_ms))
            .ok_or_else(|| QueryFailure::failed("no connection"))?;
        let partition = process.image.partition(query.topic_id, query.index);
        let can_answer = partition.is_some_and(|it| it.leader_epoch() == query.leader_epoch)
            && broker.query_errors_until_ms <= self.now_ms
            && !self.has_defect(Defect::NeverReportsLogs);
        let log = (broker.disk.online_log((query.topic_id, query.index)))
            .filter(|_| can_answer)
            .ok_or_else(|| QueryFailure::failed("an error"))?;
        let log_start_offset = log.start_offset as i64;
        let high_watermark = log.high_watermark as i64;
        let start = (log_start_offset, log.epoch_at_start());
        let mut search = LogSearch::new(query, start, log.end_offset() as i64);
        while let Some(epoch) = search.next_epoch() {
            search.note_response(log.end_offset_for(epoch).map(|(epoch, end_offset)| {
                DivergingEpoch {
                    epoch,
                    end_offset: end_offset as i64,
                    log_start_offset,
                    high_watermark,
                }
            }));
        }
        Ok(search.into_log())
    }

    /// Returns whether an election would see a difference.
    fn update_history(&mut self) -> bool {
        let LogQueries { logs, ended_processes, .. } = &mut self.log_queries;
        let mut has_changed = !logs.history.covers(&self.image);
        if has_changed {
            logs.history = Arc::new(IsrHistory::new(&self.image, 0));
        }
        let history = Arc::make_mut(&mut logs.history);
        let known_count =
            self.batches.partition_point(|it| it.base_offset() < history.end_offset());
        for batch in &self.batches[known_count..] {
            has_changed |= history.add_batch(batch);
        }
        history.set_ended_processes(ended_processes.clone()) || has_changed
    }

    fn report_logs(&mut self) {
        let (logs, now) = (Arc::new(self.log_queries.logs.clone()), self.ticks());
        if let Some(controller) = self.controller.as_mut().filter(|_| self.can_query) {
            controller.set_replica_logs(logs, now);
        }
    }
}
