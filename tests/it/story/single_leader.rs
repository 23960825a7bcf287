//! The leader that stories run on. Its proposals commit immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionReassignmentsRequest, AlterPartitionRequest,
    CreatePartitionsRequest, IncrementalAlterConfigsRequest, TopicName, UnregisterBrokerRequest,
    UpdateFeaturesRequest,
};
use testkit::broker::heartbeat_request;
use yakt::internals::controller::quorum_controller::{
    ControllerEvent, QueuedRequest, QuorumController, RequestResult, SeenHeartbeat, StepEffects,
    StepTime,
};
use yakt::internals::controller::{ChangeSource, ProposalOutcome, QuorumEvent};
use yakt_core::api::{AnyWriteRequest, erase};
use yakt_core::base::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::rules::{BrokerFetch, Caller, DisconnectedBroker};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

use super::{format_text, security};
use crate::requests::{self, str_bytes};

/// How often a living broker sends a heartbeat, in milliseconds.
const HEARTBEAT_MS: i64 = 2_000;

pub(super) struct LeaderFixture {
    controller: QuorumController,
    pub(super) committed_image: Image,
    now: StepTime,
    /// Brokers that send heartbeats.
    running_brokers: BTreeSet<i32>,
    /// How often each broker came.
    incarnations: BTreeMap<i32, u32>,
    responses: Arc<Mutex<Vec<RequestResult>>>,
}

impl LeaderFixture {
    pub(super) fn new() -> Self {
        let settings = Settings {
            identity: NodeIdentity { cluster_id: "story".to_owned(), ..NodeIdentity::default() },
            metadata_max_idle_interval_ms: 0,
            ..security::security_settings()
        };
        let now = StepTime { millis: 1_000_000, ticks: Ticks(0) };
        let controller = QuorumController::new(
            Arc::new(settings),
            crate::bootstrap_records(),
            RandomSource::seeded(1),
        );
        let mut fixture = Self {
            controller,
            committed_image: Image::default(),
            now,
            running_brokers: BTreeSet::new(),
            incarnations: BTreeMap::new(),
            responses: Arc::default(),
        };
        let endpoint =
            Endpoint { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
        let voter = Voter {
            id: BrokerId(3000),
            directory_id: Uuid::from_u128(1000),
            endpoints: vec![endpoint],
        };
        fixture.handle_event(ControllerEvent::Quorum(QuorumEvent::Voters(vec![voter])));
        let image = fixture.committed_image.clone();
        fixture.handle_event(ControllerEvent::Quorum(QuorumEvent::Leading { epoch: 1, image }));
        fixture
    }

    /// Plays one command; gives the records and answers it led to, a line each.
    pub(super) fn run_command(&mut self, command: &str) -> Vec<String> {
        let args: Vec<&str> = command.split_whitespace().collect();
        let options: BTreeMap<&str, &str> =
            args.iter().filter_map(|arg| arg.split_once('=')).collect();
        let number = |name: &str, default: i32| {
            options.get(name).map_or(default, |text| text.parse().expect("a number"))
        };
        match args.as_slice() {
            ["register-broker", id, ..] => {
                let id = id.parse().expect("a broker id");
                let mut lines = self.register_broker(id, options.get("rack").copied());
                if !args.contains(&"only") {
                    lines.extend(self.send_heartbeat(id, false));
                }
                lines
            }
            ["heartbeat", id] => self.send_heartbeat(id.parse().expect("a broker id"), false),
            ["stop-broker", id] => self.send_heartbeat(id.parse().expect("a broker id"), true),
            ["disconnect", id] => self.disconnect_broker(id.parse().expect("a broker id"), false),
            ["crash", id] => self.disconnect_broker(id.parse().expect("a broker id"), true),
            ["unregister-broker", id] => {
                let id = id.parse().expect("a broker id");
                self.running_brokers.remove(&id);
                let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(id));
                self.send_request(erase(request), 0)
            }
            ["silence", id, ..] => {
                let broker_id = id.parse().expect("a broker id");
                let seconds = options["for"].trim_end_matches('s').parse::<i64>();
                self.running_brokers.remove(&broker_id);
                self.advance_time(seconds.expect("seconds") * 1000)
            }
            ["create-topic", name, ..] => {
                let (partitions, replicas) = (number("partitions", 1), number("rf", 1));
                self.send_request(
                    erase(requests::create_topic_request(name, partitions, replicas as i16)),
                    7,
                )
            }
            ["delete-topic", name] => {
                self.send_request(erase(requests::delete_topic_request(name)), 6)
            }
            ["add-partitions", name, ..] => {
                let topic = CreatePartitionsTopic::default()
                    .with_name(TopicName(str_bytes(name)))
                    .with_count(number("to", 2))
                    .with_assignments(None);
                let request = CreatePartitionsRequest::default()
                    .with_topics(vec![topic])
                    .with_timeout_ms(10_000);
                self.send_request(erase(request), 3)
            }
            ["set-config", "topic", name, ..] => self.set_config(2, name, &args[3..]),
            ["set-config", "broker", name, ..] => self.set_config(4, name, &args[3..]),
            ["set-config", "cluster", ..] => self.set_config(4, "", &args[2..]),
            ["alter-isr", partition, isr] => self.alter_isr(partition, isr),
            ["reassign", partition, replicas] => self.reassign_partition(partition, Some(replicas)),
            ["cancel-reassignment", partition] => self.reassign_partition(partition, None),
            ["set-feature", level] => self.set_feature(level, 1),
            ["set-feature", level, "downgrade"] => self.set_feature(level, 2),
            ["set-quota", quota] => self.set_quota(quota),
            ["producer-ids", id] => {
                let id = id.parse().expect("a broker id");
                let request = AllocateProducerIdsRequest::default()
                    .with_broker_id(BrokerId(id))
                    .with_broker_epoch(self.broker_epoch(id));
                self.send_request(erase(request), 0)
            }
            ["pass", hours] => {
                let hours = hours.trim_end_matches('h').parse::<i64>();
                self.advance_time(hours.expect("hours") * 3_600_000)
            }
            ["show", partition] => {
                vec![format_text::format_partition(&self.committed_image, partition)]
            }
            args => match self.run_security_command(args) {
                Some(lines) => lines,
                None => panic!("no such command: {command:?}"),
            },
        }
    }

    fn register_broker(&mut self, id: i32, rack: Option<&str>) -> Vec<String> {
        self.running_brokers.insert(id);
        let incarnations = self.incarnations.entry(id).or_default();
        *incarnations += 1;
        let incarnation =
            Uuid::from_u128((id as u128) << 64 | u128::from(*incarnations) << 8 | 0xff);
        let request =
            requests::broker_registration(id, "story", incarnation).with_rack(rack.map(str_bytes));
        self.send_request(erase(request), 4)
    }

    fn send_heartbeat(&mut self, id: i32, want_shut_down: bool) -> Vec<String> {
        let epoch = self.broker_epoch(id);
        let request = heartbeat_request(id, epoch)
            .with_current_metadata_offset(self.committed_image.end_offset() - 1)
            .with_want_shut_down(want_shut_down);
        let seen_heartbeat = SeenHeartbeat { broker: BrokerId(id), epoch, at: self.now.ticks };
        self.handle_event(ControllerEvent::Heartbeats(vec![seen_heartbeat]));
        self.send_request(erase(request), 1)
    }

    /// A broker closes its connections. `refuses`: its process has ended. Running brokers then fetch the log.
    fn disconnect_broker(&mut self, id: i32, refuses: bool) -> Vec<String> {
        self.running_brokers.remove(&id);
        let (broker, epoch, now) = (BrokerId(id), self.broker_epoch(id), self.now.ticks);
        let disconnect = DisconnectedBroker { broker, epoch, at: now, refuses };
        let mut lines = self.handle_event(ControllerEvent::Disconnected(disconnect));
        let offset = self.committed_image.end_offset();
        let fetch =
            |id: &i32| BrokerFetch { broker: BrokerId(*id), epoch: self.broker_epoch(*id), offset };
        let fetches = self.running_brokers.iter().map(fetch).collect();
        lines.extend(self.handle_event(ControllerEvent::Fetches(fetches)));
        lines.extend(self.handle_event(ControllerEvent::Tick));
        lines
    }

    fn set_config(&mut self, kind: i8, name: &str, settings: &[&str]) -> Vec<String> {
        let configs = settings.iter().map(|setting| {
            let (key, value) = setting.split_once('=').expect("key=value");
            let value = (!value.is_empty()).then(|| str_bytes(value));
            AlterableConfig::default()
                .with_name(str_bytes(key))
                .with_config_operation(i8::from(value.is_none()))
                .with_value(value)
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.send_request(erase(request), 1)
    }

    /// The leader of a partition reports its ISR: `alter-isr orders-0 [1,2]`.
    fn alter_isr(&mut self, partition: &str, isr: &str) -> Vec<String> {
        let (name, index) = partition.rsplit_once('-').expect("topic-index");
        let index = index.parse().expect("an index");
        let topic = self.committed_image.topic_by_name(name).expect("a topic of the story");
        let current_partition = topic.partition(index).expect("a partition of the story");
        let members = parse_broker_ids(isr).into_iter().map(|id| {
            BrokerState::default().with_broker_id(id).with_broker_epoch(self.broker_epoch(id.0))
        });
        let data = PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(current_partition.leader_epoch())
            .with_partition_epoch(current_partition.partition_epoch())
            .with_new_isr_with_epochs(members.collect());
        let leader = current_partition.leader().expect("a leader reports");
        let topic = TopicData::default().with_topic_id(topic.id()).with_partitions(vec![data]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(leader)
            .with_broker_epoch(self.broker_epoch(leader.0))
            .with_topics(vec![topic]);
        self.send_request(erase(request), 3)
    }

    /// An operator wants a partition elsewhere, or calls that off: `reassign orders-0 [3,4]`.
    fn reassign_partition(&mut self, partition: &str, replicas: Option<&str>) -> Vec<String> {
        let (name, index) = partition.rsplit_once('-').expect("topic-index");
        let partition = ReassignablePartition::default()
            .with_partition_index(index.parse().expect("an index"))
            .with_replicas(replicas.map(parse_broker_ids));
        let topic = ReassignableTopic::default()
            .with_name(TopicName(str_bytes(name)))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(10_000);
        self.send_request(erase(request), 1)
    }

    /// An operator changes the level of a feature: `set-feature group.version=0 downgrade`.
    fn set_feature(&mut self, level: &str, upgrade_type: i8) -> Vec<String> {
        let (name, level) = level.split_once('=').expect("feature=level");
        let update = FeatureUpdateKey::default()
            .with_feature(str_bytes(name))
            .with_max_version_level(level.parse().expect("a level"))
            .with_upgrade_type(upgrade_type);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        self.send_request(erase(request), 2)
    }

    /// An operator gives every user a quota: `set-quota controller_mutation_rate=2`.
    fn set_quota(&mut self, quota: &str) -> Vec<String> {
        let (key, value) = quota.split_once('=').expect("key=value");
        let value = value.parse().expect("a number");
        self.send_request(erase(requests::set_quota_request(None, key, value)), 1)
    }

    /// Advances time; running brokers send heartbeats.
    pub(super) fn advance_time(&mut self, ms: i64) -> Vec<String> {
        let mut lines = Vec::new();
        let end = self.now.ticks.plus_ms(ms);
        let mut next_heartbeat = self.now.ticks.plus_ms(HEARTBEAT_MS);
        while self.now.ticks < end {
            let wake = self.controller.wake_at().unwrap_or(end).max(self.now.ticks);
            let next_stop = wake.min(next_heartbeat).min(end);
            self.now.millis += next_stop.ms_since(self.now.ticks);
            self.now.ticks = next_stop;
            if next_stop == next_heartbeat {
                next_heartbeat = next_stop.plus_ms(HEARTBEAT_MS);
                for id in self.running_brokers.iter().copied().collect::<Vec<_>>() {
                    lines.extend(self.send_heartbeat(id, false));
                }
            }
            lines.extend(self.handle_event(ControllerEvent::Tick));
            // A timer that asks to be woken at once must not stop the clock.
            self.now.ticks = Ticks(self.now.ticks.0 + 1);
        }
        lines
    }

    pub(super) fn send_request(
        &mut self,
        request: Box<dyn AnyWriteRequest>,
        version: i16,
    ) -> Vec<String> {
        self.send_as_caller(Caller::internal(), request, version)
    }

    pub(super) fn send_as_caller(
        &mut self,
        caller: Caller,
        request: Box<dyn AnyWriteRequest>,
        version: i16,
    ) -> Vec<String> {
        let responses = Arc::clone(&self.responses);
        let reply = Box::new(move |request_result| {
            responses.lock().expect("no answer panics").push(request_result)
        });
        let arrived_at = self.now.ticks;
        let mut lines = self.handle_event(ControllerEvent::Requests(
            [QueuedRequest {
                request,
                caller: caller.into(),
                source: ChangeSource::Http,
                version,
                arrived: arrived_at,
                reply,
            }]
            .into(),
        ));
        for request_result in std::mem::take(&mut *self.responses.lock().expect("no answer panics"))
        {
            lines.extend(format_text::response_lines(request_result));
        }
        lines
    }

    /// One event and all that follows from it: proposals commit at once.
    fn handle_event(&mut self, event: ControllerEvent) -> Vec<String> {
        let mut lines = Vec::new();
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            let StepEffects { proposals, replies, .. } = self.controller.step(event, self.now);
            for (reply, request_result) in replies {
                reply(request_result);
            }
            for proposal in proposals.into_iter().rev() {
                lines.extend(format_text::format_batch(&self.committed_image, &proposal.batch));
                self.committed_image = proposal.after;
                let (ticket, outcome) = (proposal.ticket, ProposalOutcome::Applied);
                events.push(ControllerEvent::Quorum(QuorumEvent::Outcome { ticket, outcome }));
            }
            if events.is_empty() && self.controller.busy() {
                events.push(ControllerEvent::Tick);
            }
        }
        lines
    }

    fn broker_epoch(&self, id: i32) -> i64 {
        self.committed_image.broker(BrokerId(id)).map_or(-1, |broker| broker.epoch)
    }
}

/// `[1,2]`.
fn parse_broker_ids(list: &str) -> Vec<BrokerId> {
    let ids = list.trim_matches(['[', ']']).split(',');
    ids.map(|id| BrokerId(id.parse().expect("a broker id"))).collect()
}
