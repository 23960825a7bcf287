//! A cluster in memory for tests of rules and APIs, with clocks that only the test advances.
//!
//! It begins as a formatted cluster without brokers. Everything is added through records, and decisions are
//! applied, including plans slice by slice. Broker 1 has the directory 101, and so on. Every added broker is
//! unfenced, has read the whole log and has just sent a heartbeat.

use crate::base::features;
use crate::base::ids::{
    BrokerId, ConfigResource, Endpoint, Millis, QuorumView, TopicId, Uuid, Voter,
};
use crate::base::time_and_random::{RandomSource, Ticks};
use crate::image::Image;
use crate::observations::broker_files::{BrokerFileReports, ReportedFile, ReportedFiles};
use crate::records::control::ControlRecord;
use crate::records::{
    BrokerEndpoint, BrokerFeature, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord,
    EntityData, FeatureLevelRecord, PartitionRecord, Record, RegisterBrokerRecord, TopicRecord,
};
use crate::rules::access::mutation_quota::CONTROLLER_MUTATION_RATE;
use crate::rules::brokers::broker_changes;
use crate::rules::{
    Caller, Decision, DecisionContext, LeaderSoftState, ReadContext, SoftStateChange,
    activation_records,
};
use crate::settings::NodeIdentity;
use crate::settings::Settings;

/// The cluster id of every test cluster.
pub const CLUSTER_ID: &str = "cluster";
/// The node that leads. It is not a broker.
pub const NODE: BrokerId = BrokerId(3000);

/// A test cluster. Tests can change the fields directly.
pub struct TestCluster {
    pub image: Image,
    pub soft_state: LeaderSoftState,
    pub settings: Settings,
    pub broker_files: BrokerFileReports,
    pub quorum: QuorumView,
    pub caller: Caller,
    pub now: Millis,
    pub ticks: Ticks,
    random: RandomSource,
    records: Vec<Record>,
}

impl TestCluster {
    /// A cluster of metadata.version 30 with every feature at its default.
    #[expect(clippy::new_without_default, reason = "tests name it, and nothing derives it")]
    pub fn new() -> Self {
        Self::at_version(features::METADATA_VERSION_DEFAULT)
    }

    /// A cluster of this metadata.version with every feature at its default.
    pub fn at_version(metadata_version: i16) -> Self {
        let endpoint =
            Endpoint { name: "CONTROLLER".to_owned(), host: "localhost".to_owned(), port: 9093 };
        let voter =
            Voter { id: NODE, directory_id: Uuid::from_u128(3000), endpoints: vec![endpoint] };
        let voters = vec![voter];
        let mut fixture = Self {
            image: Image::default(),
            soft_state: LeaderSoftState::default(),
            broker_files: BrokerFileReports::default(),
            settings: Settings {
                identity: NodeIdentity {
                    cluster_id: CLUSTER_ID.to_owned(),
                    ..NodeIdentity::default()
                },
                node_id: NODE,
                ..Settings::default()
            },
            quorum: QuorumView {
                node_id: NODE.0,
                epoch: 1,
                leader: Some(NODE),
                active: true,
                voters: voters.clone().into(),
                ..QuorumView::default()
            },
            caller: Caller { listener: "CONTROLLER".to_owned(), ..Caller::internal() },
            now: 1_700_000_000_000,
            ticks: Ticks(0),
            random: RandomSource::seeded(1),
            records: Vec::new(),
        };
        let control = [ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(voters)];
        fixture.image.apply_control(0, 1, fixture.now, &control).expect("valid");
        let bootstrap = activation_records::default_seeds(metadata_version);
        fixture.write_records(activation_records::activation(
            &fixture.image,
            &bootstrap,
            &fixture.settings,
        ));
        fixture
    }

    /// Sets a feature to another level.
    pub fn with_feature(mut self, name: &str, level: i16) -> Self {
        self.write_records([FeatureLevelRecord { name: name.to_owned(), feature_level: level }]);
        self
    }

    /// Adds brokers 1 to `count`.
    pub fn with_brokers(mut self, count: i32) -> Self {
        for id in 1..=count {
            self.add_broker(id, None);
        }
        self
    }

    /// Adds one broker for each rack, beginning with broker 1.
    pub fn with_racks(mut self, racks: &[&str]) -> Self {
        for (id, rack) in (1..).zip(racks) {
            self.add_broker(id, Some((*rack).to_owned()));
        }
        self
    }

    /// Adds a topic with these replicas for each partition. All are in sync, and the first one leads.
    pub fn with_topic(mut self, name: &str, partitions: &[&[i32]]) -> Self {
        let topic_id = topic_id(name);
        self.write_records([TopicRecord { name: name.to_owned(), topic_id }]);
        for (index, replicas) in (0..).zip(partitions) {
            let replicas: Vec<BrokerId> = broker_ids(replicas);
            let directory = |broker: &BrokerId| directory_id(broker.0);
            self.write_records([PartitionRecord {
                partition_id: index,
                topic_id,
                isr: replicas.clone(),
                leader: replicas[0],
                leader_epoch: 0,
                partition_epoch: 0,
                directories: replicas.iter().map(directory).collect(),
                replicas,
                ..PartitionRecord::default()
            }]);
        }
        self
    }

    /// Sets a configuration key of a resource.
    pub fn with_config(mut self, resource: ConfigResource, key: &str, value: &str) -> Self {
        self.write_records([ConfigRecord {
            resource_type: resource.kind as i8,
            resource_name: resource.name,
            name: key.to_owned(),
            value: Some(value.to_owned()),
        }]);
        self
    }

    /// Sets the mutation quota of all users to this number of partitions per second.
    pub fn with_mutation_rate(mut self, rate: f64) -> Self {
        self.write_records([ClientQuotaRecord {
            entity: vec![EntityData { entity_type: "user".to_owned(), entity_name: None }],
            key: CONTROLLER_MUTATION_RATE.to_owned(),
            value: rate,
            remove: false,
        }]);
        self
    }

    /// Fences these brokers with a record only, so they keep their leaderships.
    pub fn with_fenced_brokers(mut self, brokers: &[i32]) -> Self {
        for id in brokers {
            let broker = self.image.broker(BrokerId(*id)).expect("the fixture has it");
            let record =
                BrokerRegistrationChangeRecord { fenced: 1, ..broker_changes::change_of(broker) };
            self.write_records([record]);
        }
        self
    }

    /// Sets the ISR, the leader (-1: none) and the ELR of a partition.
    pub fn with_partition_state(
        mut self,
        name: &str,
        index: i32,
        isr: &[i32],
        leader: i32,
        elr: &[i32],
    ) -> Self {
        let partition = self.image.partition(topic_id(name), index).expect("the fixture has it");
        let mut record = partition.to_owned().to_record();
        record.isr = broker_ids(isr);
        record.leader = BrokerId(leader);
        record.eligible_leader_replicas = Some(broker_ids(elr));
        self.write_records([record]);
        self
    }

    /// Registers an unfenced broker that has read the whole log and has just sent a heartbeat.
    pub fn add_broker(&mut self, id: i32, rack: Option<String>) {
        let (broker, epoch) = (BrokerId(id), self.image.end_offset());
        self.write_records([RegisterBrokerRecord {
            broker_id: broker,
            incarnation_id: Uuid::from_u128(9_000 + id as u128),
            broker_epoch: epoch,
            end_points: vec![BrokerEndpoint {
                name: "PLAINTEXT".to_owned(),
                host: "localhost".to_owned(),
                port: 9_000 + id as u16,
                security_protocol: 0,
            }],
            features: all_features(),
            rack,
            fenced: false,
            log_dirs: vec![directory_id(id)],
            ..RegisterBrokerRecord::default()
        }]);
        self.soft_state.apply(SoftStateChange::Registered { broker, epoch });
        self.receive_heartbeat(id);
    }

    /// Records a heartbeat of this broker, which has read the whole log.
    pub(crate) fn receive_heartbeat(&mut self, id: i32) {
        let metadata_offset = self.image.end_offset() - 1;
        let broker = BrokerId(id);
        let ticks = self.ticks;
        let epoch = self.image.broker(broker).expect("the fixture has it").epoch;
        self.soft_state.apply(SoftStateChange::Heartbeat {
            broker,
            epoch,
            at: ticks,
            metadata_offset,
        });
    }

    /// Advances both clocks.
    pub fn advance_clocks(&mut self, ms: i64) {
        self.now += ms;
        self.ticks = self.ticks.plus_ms(ms);
    }

    /// Applies these records.
    pub fn write_records<R: Into<Record>>(&mut self, records: impl IntoIterator<Item = R>) {
        let records = records.into_iter().map(Into::into).collect();
        self.commit_records(records, &[]);
    }

    /// Lets a broker report Kafka's defaults, except for these `TOPIC_KEY=VALUE`.
    pub fn report_file(&self, id: i32, spec: &'static str) {
        let keys = crate::rules::configs::config_keys::TOPIC.iter();
        let defaults = keys.filter_map(|key| Some((key.name, key.default?)));
        let entries = defaults.chain(spec.split_whitespace().filter_map(|it| it.split_once('=')));
        let file = ReportedFile {
            broker_epoch: self.image.broker(BrokerId(id)).expect("it is registered").epoch,
            values: Ok(entries.map(|(key, value)| (key, value.to_owned())).collect()),
        };
        let mut files = ReportedFiles::clone(&self.broker_files.current());
        files.insert(BrokerId(id), file);
        self.broker_files.replace(files);
    }

    /// The context of a decision in this request version.
    pub fn decision_context(&self, version: i16) -> DecisionContext<'_> {
        let Self { image, soft_state, settings, quorum, caller, now, ticks, random, .. } = self;
        let view = ReadContext {
            image,
            quorum,
            caller,
            settings,
            broker_files: &self.broker_files,
            version,
            past_offset: None,
            random: || RandomSource::seeded(1),
        };
        DecisionContext { view, soft_state, now: *now, ticks: *ticks, random }
    }

    /// Applies a decision, including its whole plan, and returns the response.
    pub fn apply_decision<R>(&mut self, decision: Decision<R>) -> R {
        decision.soft_state_changes.into_iter().for_each(|change| self.soft_state.apply(change));
        self.commit_records(decision.records, &decision.sessionless);
        if let Some(plan) = decision.plan {
            let mut next_position = Some(plan.from);
            while let Some(from) = next_position {
                let slice = broker_changes::slice(
                    &self.decision_context(0),
                    &plan,
                    from,
                    broker_changes::RECORDS_PER_SLICE_MAX,
                );
                slice.live.into_iter().for_each(|change| self.soft_state.apply(change));
                self.commit_records(slice.records, &[]);
                next_position = slice.next;
            }
        }
        decision.response
    }

    /// The records since the last call, one line each.
    pub fn take_records(&mut self) -> Vec<String> {
        let records = std::mem::take(&mut self.records);
        records.iter().map(|record| self.record_text(record)).collect()
    }

    /// The records since the last call.
    pub fn take_raw_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.records)
    }

    /// Discards the records so far.
    pub fn clear_records(mut self) -> Self {
        self.records.clear();
        self
    }

    /// A record in one line: its name and the fields that are set.
    pub fn record_text(&self, record: &Record) -> String {
        let topic_name = |id: TopicId| {
            self.image.topic(id).map_or_else(|| id.to_string(), |topic| topic.name().to_owned())
        };
        match record {
            Record::PartitionChange(record) => {
                let partition = format!("{}-{}", topic_name(record.topic_id), record.partition_id);
                let list = |name: &str, list: &Option<Vec<BrokerId>>| {
                    list.as_ref().map(|list| format!("{name}={:?}", raw_ids(list)))
                };
                let fields = [
                    list("isr", &record.isr),
                    (record.leader != -2).then(|| format!("leader={}", record.leader)),
                    list("replicas", &record.replicas),
                    list("removing", &record.removing_replicas),
                    list("adding", &record.adding_replicas),
                    (record.leader_recovery_state != -1)
                        .then(|| format!("recovery={}", record.leader_recovery_state)),
                    list("elr", &record.eligible_leader_replicas),
                    list("last", &record.last_known_elr),
                    record.directories.as_ref().map(|ids| {
                        format!(
                            "directories={:?}",
                            ids.iter().map(Uuid::as_u128).collect::<Vec<_>>()
                        )
                    }),
                ];
                let fields: Vec<String> = fields.into_iter().flatten().collect();
                format!("{partition} {}", fields.join(" "))
            }
            Record::BrokerRegistrationChange(record) => {
                let dirs = |ids: &[Uuid]| ids.iter().map(Uuid::as_u128).collect::<Vec<_>>();
                let fields = [
                    (record.fenced != 0).then(|| format!("fenced={}", record.fenced)),
                    (record.in_controlled_shutdown != 0).then(|| "stopping".to_owned()),
                    (!record.log_dirs.is_empty())
                        .then(|| format!("dirs={:?}", dirs(&record.log_dirs))),
                    record
                        .cordoned_log_dirs
                        .as_ref()
                        .map(|ids| format!("cordoned={:?}", dirs(ids))),
                ];
                let fields: Vec<String> = fields.into_iter().flatten().collect();
                format!("broker {} {}", record.broker_id.0, fields.join(" ")).trim_end().to_owned()
            }
            Record::RegisterBroker(record) => {
                let state = if record.fenced { "fenced" } else { "unfenced" };
                format!("register {} epoch={} {state}", record.broker_id.0, record.broker_epoch)
            }
            Record::UnregisterBroker(record) => format!("unregister {}", record.broker_id.0),
            Record::ProducerIds(record) => {
                format!("producer ids of {} below {}", record.broker_id.0, record.next_producer_id)
            }
            other => format!("{other:?}"),
        }
    }

    fn commit_records(&mut self, records: Vec<Record>, sessionless_brokers: &[BrokerId]) {
        let base = self.image.end_offset();
        let epoch = self.quorum.epoch;
        let now = self.now;
        let apply_result =
            self.image.apply_records(base, epoch, now, &records, sessionless_brokers);
        apply_result.expect("what is decided can be applied");
        self.soft_state.note_log_end(self.image.end_offset());
        self.records.extend(records);
    }
}

/// Plain numbers as broker ids.
pub fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
    list.iter().copied().map(BrokerId).collect()
}

/// Broker ids as plain numbers.
pub(crate) fn raw_ids(list: &[BrokerId]) -> Vec<i32> {
    list.iter().map(|broker| broker.0).collect()
}

/// The id of the topic with this name in any test cluster.
pub fn topic_id(name: &str) -> TopicId {
    let bytes = name.bytes().fold(0u128, |id, byte| id << 8 | u128::from(byte));
    Uuid::from_u128(1 << 120 | bytes)
}

/// The only directory of this broker.
pub fn directory_id(broker: i32) -> Uuid {
    Uuid::from_u128(100 + broker as u128)
}

/// Every feature, as a broker of this release supports them.
pub(crate) fn all_features() -> Vec<BrokerFeature> {
    let feature = |feature: &features::Feature| BrokerFeature {
        name: feature.name.to_owned(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    };
    features::FEATURES.iter().map(feature).collect()
}
