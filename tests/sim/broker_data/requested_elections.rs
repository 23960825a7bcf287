//! Elections that an operator asks for: an unclean ElectLeaders, and `yakt elect` with and without a named broker. Also the
//! removal of a broker's registration.

use std::sync::mpsc::{Receiver, TryRecvError};

use kafka_protocol::messages::{ElectLeadersRequest, UnregisterBrokerRequest};
use yakt::internals::controller::quorum_controller::RequestResult;
use yakt_core::api::erase;
use yakt_core::base::ids::BrokerId;
use yakt_core::image::PartitionView;
use yakt_core::rules::elections::offline_partitions::election_plan::{ElectCursor, ElectRequest};

use super::cluster::{Cluster, ROUND_MS};
use super::kafka_election::is_acceptable;
use super::replication::partition_key;

/// `yakt elect` waits this long for the answers of brokers (`controller/elect_command.rs`).
const REPORTS_WAIT_MS_MAX: i64 = 10_000;
/// An operator repeats `yakt elect` after this time.
const OPERATOR_RETRY_MS: i64 = 3_000;
const UNCLEAN_ELECTION_TYPE: i8 = 1;

/// The requests that are not answered yet. They end with the controller that has them.
#[derive(Default)]
pub(super) struct RequestedElections {
    /// The responses to ElectLeaders.
    responses: Vec<Receiver<RequestResult>>,
    /// A `yakt elect` whose plan waits for brokers: the named broker, and the end of the wait.
    command: Option<(Option<BrokerId>, i64)>,
    /// The request that the controller is deciding now.
    pub(super) current: Option<ElectionRequest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ElectionRequest {
    /// ElectLeaders, or `yakt elect` without a broker.
    Unclean,
    NamedBroker,
}

impl RequestedElections {
    /// The request that an election may result from.
    pub(super) fn active_request(&self) -> Option<ElectionRequest> {
        self.current.or_else(|| (!self.responses.is_empty()).then_some(ElectionRequest::Unclean))
    }

    pub(super) fn drop_answered_requests(&mut self) {
        self.responses.retain(|it| matches!(it.try_recv(), Err(TryRecvError::Empty)));
    }
}

impl Cluster {
    /// ElectLeaders for all partitions.
    pub(super) fn request_unclean_elections(&mut self) {
        if self.controller.is_none() {
            return;
        }
        let request = ElectLeadersRequest::default()
            .with_election_type(UNCLEAN_ELECTION_TYPE)
            .with_topic_partitions(None);
        self.note_kafka_choices(true);
        self.requested_elections.current = Some(ElectionRequest::Unclean);
        let response = self.queue_request(erase(request), 2);
        self.requested_elections.current = None;
        self.requested_elections.responses.push(response);
        self.requested_elections.drop_answered_requests();
    }

    /// `yakt elect --yes` for all partitions.
    pub(super) fn begin_elect_command(&mut self, broker: Option<BrokerId>) {
        self.requested_elections.command = Some((broker, self.now_ms + REPORTS_WAIT_MS_MAX));
        self.run_elect_command();
    }

    /// Runs `yakt elect` whenever a partition has been offline for the delay of the operator, until it elects a leader.
    pub(super) fn elect_overdue_partitions(&mut self) {
        let Some(delay_ms) = self.operator_delay_ms else { return };
        let is_due = |began_at_ms| {
            self.now_ms - began_at_ms >= delay_ms
                && (self.now_ms - began_at_ms - delay_ms) % OPERATOR_RETRY_MS < ROUND_MS
        };
        if self.requested_elections.command.is_none()
            && self.oracle.outages.values().any(|it| is_due(it.began_at_ms))
        {
            self.begin_elect_command(None);
        }
    }

    pub(super) fn run_elect_command(&mut self) {
        let Some((broker, deadline_ms)) = self.requested_elections.command else { return };
        let request =
            ElectRequest { broker: broker.map(|id| id.0), elects: true, ..ElectRequest::default() };
        if self.decide_elections(request.clone(), false) && self.now_ms < deadline_ms {
            return;
        }
        self.requested_elections.command = None;
        self.requested_elections.current =
            Some(broker.map_or(ElectionRequest::Unclean, |_| ElectionRequest::NamedBroker));
        let offline_count = self.image.counts().leaderless;
        self.decide_elections(request, true);
        self.requested_elections.current = None;
        self.operator_delay_ms.take_if(|_| self.image.counts().leaderless < offline_count);
    }

    /// The defect `ElectsHighestEpoch`. The checks take these elections for automatic ones.
    pub(super) fn elect_highest_epochs(&mut self) {
        let image = self.image.clone();
        for view in image.partitions().filter(|view| view.leader().is_none()) {
            let partition = view.to_owned();
            let answer = |id: &BrokerId| {
                let broker = &self.brokers[id.0 as usize];
                let log = broker.disk.online_log(partition_key(view))?;
                (is_acceptable(&image, &partition, *id) && broker.answers_queries(self.now_ms))
                    .then(|| (*id, log.latest_epoch(), log.end_offset()))
            };
            let answers: Option<Vec<_>> = partition.replicas.iter().map(answer).collect();
            let best = answers.into_iter().flatten().reduce(|best, next| {
                let is_better = match best.1.zip(next.1) {
                    Some(_) => (next.1, next.2) > (best.1, best.2),
                    None => next.2 > best.2,
                };
                if is_better { next } else { best }
            });
            if let Some((broker, ..)) = best {
                self.elect_by_name(view, broker);
            }
        }
    }

    /// An operator looks at the files of the brokers, and names the one with the longest log.
    pub(super) fn name_longest_log(&mut self, view: PartitionView<'_>) {
        let log = |id: &BrokerId| self.brokers[id.0 as usize].disk.logs.get(&partition_key(view));
        let broker =
            *view.replicas().iter().max_by_key(|id| log(id).map(|it| it.end_offset())).unwrap();
        self.log_event(format!("an operator names broker {}", broker.0));
        self.requested_elections.current = Some(ElectionRequest::NamedBroker);
        self.elect_by_name(view, broker);
        self.requested_elections.current = None;
    }

    fn elect_by_name(&mut self, view: PartitionView<'_>, broker: BrokerId) {
        let request = ElectRequest {
            topics: [view.topic_name().to_owned()].into(),
            partitions: [view.index()].into(),
            broker: Some(broker.0),
            elects: true,
        };
        self.decide_elections(request, true);
    }

    /// Returns whether answers of brokers are pending.
    fn decide_elections(&mut self, request: ElectRequest, elects: bool) -> bool {
        let slice =
            self.decide(move |ctx| request.decide_slice(ctx, &ElectCursor::default(), elects));
        slice.is_some_and(|slice| slice.is_pending)
    }

    pub(super) fn unregister_broker(&mut self, index: usize) {
        let id = self.brokers[index].id;
        self.brokers[index].is_stopping = true;
        self.oracle.broker_leaving_elr = Some(id);
        self.send_request(erase(UnregisterBrokerRequest::default().with_broker_id(id)), 0);
        self.oracle.broker_leaving_elr = None;
    }
}
