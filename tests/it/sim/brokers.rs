//! Simulated brokers and clients: their requests, and what was acknowledged to them.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest,
    BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, CreateTopicsResponse, DeleteTopicsResponse,
};
use yakt::api::yakt_only::{MovesRequest, YaktRequest};
use yakt::api::{AnyWriteRequest, erase};
use yakt::controller::quorum_controller::RequestResult;
use yakt::ids::{BrokerId, Uuid};
use yakt::rules::moves::round::MoveRound;
use yakt::time_and_random::Ticks;

use super::world::World;
use crate::requests::{self, alter_partition_request};

/// Brokers that may exist.
pub(super) const BROKERS: usize = 5;
/// Topics that may exist.
const TOPICS: usize = 12;

/// A request, as its sender remembers it.
#[derive(Clone, Debug)]
pub(super) enum SimRequest {
    Register { broker: usize, incarnation: Uuid },
    Heartbeat { broker: usize, epoch: i64, offset: i64, want_fence: bool, want_shut_down: bool },
    CreateTopic { name: String, partition_count: i32, replication_factor: i16 },
    DeleteTopic { name: String },
    ProducerIds { broker: usize, epoch: i64 },
    ShrinkIsr { request: AlterPartitionRequest },
    Moves(MovesRequest),
    MoveRound(Box<MoveRound>),
}

impl SimRequest {
    /// The topic that it is about.
    fn topic(&self) -> Option<&str> {
        match self {
            Self::CreateTopic { name, .. } | Self::DeleteTopic { name } => Some(name),
            _ => None,
        }
    }

    pub(super) fn to_write_request(&self) -> (Box<dyn AnyWriteRequest>, i16) {
        match self {
            Self::Register { broker, incarnation } => {
                (erase(registration_request(*broker, *incarnation)), 4)
            }
            Self::Heartbeat { broker, epoch, offset, want_fence, want_shut_down } => {
                let request = BrokerHeartbeatRequest::default()
                    .with_broker_id(broker_id(*broker))
                    .with_broker_epoch(*epoch)
                    .with_current_metadata_offset(*offset)
                    .with_want_fence(*want_fence)
                    .with_want_shut_down(*want_shut_down);
                (erase(request), 1)
            }
            Self::CreateTopic {
                name,
                partition_count: partitions,
                replication_factor: replication,
            } => (erase(requests::create_topic_request(name, *partitions, *replication)), 7),
            Self::DeleteTopic { name } => (erase(requests::delete_topic_request(name)), 6),
            Self::ProducerIds { broker, epoch } => {
                let request = AllocateProducerIdsRequest::default()
                    .with_broker_id(broker_id(*broker))
                    .with_broker_epoch(*epoch);
                (erase(request), 0)
            }
            Self::ShrinkIsr { request } => (erase(request.clone()), 3),
            Self::Moves(request) => (Box::new(YaktRequest::Moves(request.clone())), 0),
            Self::MoveRound(round) => (round.clone(), 0),
        }
    }
}

/// One broker process.
#[derive(Clone, Debug, Default)]
struct Broker {
    is_alive: bool,
    incarnation: Option<Uuid>,
    epoch: Option<i64>,
    is_stopping: bool,
}

/// What was asked, what was answered, and what follows from it.
#[derive(Default)]
pub(super) struct ClientHistory {
    last_request_id: u64,
    in_flight: BTreeMap<u64, SimRequest>,
    /// The leader that was asked, and when.
    pub(super) request_targets: BTreeMap<u64, (usize, Ticks)>,
    /// Those of them that name a topic which another one names, too.
    conflicting_requests: BTreeSet<u64>,
    brokers: [Broker; BROKERS],
    /// Topics whose creation was acknowledged, with no deletion requested since.
    pub(super) created_topics: BTreeSet<String>,
    /// Topics whose deletion was acknowledged, with no creation requested since.
    pub(super) deleted_topics: BTreeSet<String>,
    /// Blocks of producer ids that were given out, and one that was given out twice.
    producer_ids: BTreeSet<i64>,
    pub(super) duplicate_producer_id: Option<i64>,
    /// Epochs that were given to brokers, newest last.
    pub(super) broker_epochs: BTreeMap<usize, Vec<i64>>,
    pub(super) acknowledged_write_count: u64,
}

impl ClientHistory {
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_request_id += 1;
        self.last_request_id
    }

    pub(super) fn on_request_sent(
        &mut self,
        id: u64,
        request: SimRequest,
        node: usize,
        sent_at: Ticks,
    ) {
        self.request_targets.insert(id, (node, sent_at));
        match &request {
            // The topic's state is unknown from now until a response arrives.
            SimRequest::CreateTopic { name, .. } | SimRequest::DeleteTopic { name } => {
                self.created_topics.remove(name);
                self.deleted_topics.remove(name);
                let conflicting_entries = self
                    .in_flight
                    .iter()
                    .filter(|(_, other_request)| other_request.topic() == Some(name.as_str()));
                let conflicting_ids: Vec<u64> = conflicting_entries.map(|(id, _)| *id).collect();
                if !conflicting_ids.is_empty() {
                    // Two concurrent requests may be decided in either order.
                    self.conflicting_requests.extend(conflicting_ids);
                    self.conflicting_requests.insert(id);
                }
            }
            _ => {}
        }
        self.in_flight.insert(id, request);
    }

    /// The response will never arrive.
    pub(super) fn abandon_request(&mut self, id: u64) {
        self.request_targets.remove(&id);
        self.in_flight.remove(&id);
        self.conflicting_requests.remove(&id);
    }

    /// A node crashed: its clients get no response.
    pub(super) fn on_node_crash(&mut self, node: usize) {
        let pending_requests =
            self.request_targets.iter().filter(|(_, (target, _))| *target == node);
        let pending_ids: Vec<u64> = pending_requests.map(|(id, _)| *id).collect();
        pending_ids.into_iter().for_each(|id| self.abandon_request(id));
    }

    pub(super) fn on_response(&mut self, id: u64, request_result: RequestResult) {
        self.request_targets.remove(&id);
        let Some(request) = self.in_flight.remove(&id) else {
            return;
        };
        let is_conflicting = self.conflicting_requests.remove(&id);
        let Ok(body) = request_result.result else { return };
        let body = body.into_any();
        match request {
            SimRequest::Register { broker, incarnation } => {
                let response = body.downcast::<BrokerRegistrationResponse>().expect("its own");
                let process = &mut self.brokers[broker];
                if response.error_code == 0 && process.incarnation == Some(incarnation) {
                    process.epoch = Some(response.broker_epoch);
                    self.broker_epochs.entry(broker).or_default().push(response.broker_epoch);
                    self.acknowledged_write_count += 1;
                }
            }
            SimRequest::Heartbeat { broker, epoch, .. } => {
                let response = body.downcast::<BrokerHeartbeatResponse>().expect("its own");
                let process = &mut self.brokers[broker];
                if response.should_shut_down && process.epoch == Some(epoch) {
                    *process = Broker::default();
                }
            }
            SimRequest::CreateTopic { name, .. } => {
                let response = body.downcast::<CreateTopicsResponse>().expect("its own");
                if response.topics[0].error_code == 0 {
                    self.acknowledged_write_count += 1;
                    if !is_conflicting {
                        self.created_topics.insert(name);
                    }
                }
            }
            SimRequest::DeleteTopic { name } => {
                let response = body.downcast::<DeleteTopicsResponse>().expect("its own");
                if response.responses[0].error_code == 0 {
                    self.acknowledged_write_count += 1;
                    if !is_conflicting {
                        self.deleted_topics.insert(name);
                    }
                }
            }
            SimRequest::ProducerIds { .. } => {
                let response = body.downcast::<AllocateProducerIdsResponse>().expect("its own");
                if response.error_code == 0 {
                    self.acknowledged_write_count += 1;
                    let first_producer_id = response.producer_id_start.0;
                    if !self.producer_ids.insert(first_producer_id) {
                        self.duplicate_producer_id = Some(first_producer_id);
                    }
                }
            }
            SimRequest::ShrinkIsr { .. } | SimRequest::Moves(_) | SimRequest::MoveRound(_) => {}
        }
    }
}

impl World {
    pub(super) fn send_client_request(&mut self) {
        let name = format!("topic-{}", self.random.below(TOPICS));
        let partition_count = match 1 + self.random.below(4) as i32 {
            4 if self.has_large_topics => 2_000,
            count => count,
        };
        let request = match self.random.below(6) {
            0 => SimRequest::DeleteTopic { name },
            1 => match self.random_broker() {
                Some((broker, epoch)) => SimRequest::ProducerIds { broker, epoch },
                None => return,
            },
            n => SimRequest::CreateTopic {
                name,
                partition_count,
                replication_factor: 1 + (n % 3) as i16,
            },
        };
        let node = self.presumed_leader();
        self.send_request(node, request);
    }

    /// A random broker does what it has to do next.
    pub(super) fn step_random_broker(&mut self) {
        self.step_broker(self.random.below(BROKERS));
    }

    pub(super) fn step_broker(&mut self, broker: usize) {
        let process = self.history.brokers[broker].clone();
        if !process.is_alive {
            return;
        }
        let node = self.presumed_leader();
        let Some(epoch) = process.epoch else {
            let incarnation = process.incarnation.expect("a living broker has one");
            return self.send_request(node, SimRequest::Register { broker, incarnation });
        };
        if self.random.below(6) == 0
            && let Some(request) = self.random_isr_change(broker, epoch)
        {
            return self.send_request(node, SimRequest::ShrinkIsr { request });
        }
        // It has read what some node has committed.
        let source_node = self.random.below(self.nodes.len());
        let offset = self.nodes[source_node].applied_state.image.end_offset() - 1;
        let want_shut_down = process.is_stopping;
        let heartbeat =
            SimRequest::Heartbeat { broker, epoch, offset, want_fence: false, want_shut_down };
        self.send_request(node, heartbeat);
    }

    pub(super) fn stop_or_start_broker(&mut self) {
        let broker = self.random.below(BROKERS);
        let incarnation = self.random.uuid();
        let dies = self.random.below(3) == 0;
        let process = &mut self.history.brokers[broker];
        if !process.is_alive {
            *process =
                Broker { is_alive: true, incarnation: Some(incarnation), ..Broker::default() };
        } else if dies {
            *process = Broker::default();
        } else {
            process.is_stopping = true;
        }
    }

    /// Kills a broker, or starts it unless it runs and is registered.
    pub(super) fn set_running(&mut self, broker: usize, is_running: bool) {
        let incarnation = Some(self.random.uuid());
        let registered_epoch = self.nodes[0]
            .applied_state
            .image
            .broker(broker_id(broker))
            .map(|registration| registration.epoch);
        let process = &mut self.history.brokers[broker];
        let is_stale = process.epoch.is_some() && process.epoch != registered_epoch;
        if !is_running {
            *process = Broker::default();
        } else if !process.is_alive || is_stale {
            *process = Broker { is_alive: true, incarnation, ..Broker::default() };
        }
    }

    /// The leaders of all partitions take the replicas of running, active brokers into the ISR.
    pub(super) fn catch_up_followers(&mut self) {
        let node = self.presumed_leader();
        let image = self.nodes[node].applied_state.image.clone();
        for partition in image.partitions().map(|view| view.to_owned()) {
            let Some(leader) = partition.leader.and_then(|id| image.broker(id)) else { continue };
            let mut isr = partition.replicas.clone();
            isr.retain(|id| image.broker(*id).is_some_and(|broker| broker.is_active()));
            isr.retain(|id| self.history.brokers[id.0 as usize - 1].is_alive);
            if isr.len() > partition.isr.len() {
                let request =
                    alter_partition_request(&image, &partition, isr, leader.id, leader.epoch);
                self.send_request(node, SimRequest::ShrinkIsr { request });
            }
        }
    }

    fn random_broker(&self) -> Option<(usize, i64)> {
        let broker = self.random.below(BROKERS);
        Some((broker, self.history.brokers[broker].epoch?))
    }

    /// The leader of a partition drops a follower from the ISR, or takes one in.
    fn random_isr_change(&self, broker: usize, epoch: i64) -> Option<AlterPartitionRequest> {
        let image = &self.nodes[self.random.below(self.nodes.len())].applied_state.image;
        let led_partitions: Vec<_> = image
            .partitions()
            .filter(|partition| partition.leader() == Some(broker_id(broker)))
            .map(|partition| partition.to_owned())
            .collect();
        let led_partition = led_partitions.get(self.random.below(led_partitions.len()))?;
        let is_full_isr = self.random.below(2) == 0;
        let isr =
            if is_full_isr { led_partition.replicas.clone() } else { vec![broker_id(broker)] };
        Some(alter_partition_request(image, led_partition, isr, broker_id(broker), epoch))
    }
}

pub(super) fn broker_id(broker: usize) -> BrokerId {
    BrokerId(broker as i32 + 1)
}

fn registration_request(broker: usize, incarnation: Uuid) -> BrokerRegistrationRequest {
    requests::broker_registration(broker_id(broker).0, "sim", incarnation)
        .with_log_dirs(vec![Uuid::from_u128(5000 + broker as u128)])
        .with_rack(Some(format!("rack-{}", broker % 3).into()))
}
