//! Common code of the API tests: a state to read from, requests to a test cluster, and a check that the
//! response can be encoded.

use std::sync::Arc;

use kafka_protocol::protocol::{Decodable, Encodable};

use crate::api::{ReadRequest, WriteRequest, auto_topic_creation};
use crate::base::ids::{BrokerId, Endpoint, QuorumView, Uuid, Voter};
use crate::base::refusal::Refusal;
use crate::base::time_and_random::RandomSource;
use crate::image::Image;
use crate::observations::broker_files::BrokerFileReports;
use crate::records::{
    AccessControlEntryRecord, BrokerEndpoint, BrokerRegistrationChangeRecord, PartitionRecord,
    Record, RegisterBrokerRecord, TopicRecord,
};
use crate::rules::test_cluster::TestCluster;
use crate::rules::{Caller, Decision, ReadContext};
use crate::settings::Settings;

/// Creates the missing topics that a read would have created, and returns the response.
pub(crate) fn read_with_auto_creation<R: ReadRequest>(
    fixture: &mut TestCluster,
    request: &R,
    version: i16,
) -> R::Response {
    let missing_topics = request.topics_to_create(&fixture.decision_context(version).view);
    if !missing_topics.is_empty() {
        let (request, version) = auto_topic_creation::auto_creation_request(missing_topics);
        let result = request.decide(&fixture.decision_context(version));
        if let Ok(decision) = result {
            fixture.apply_decision(decision);
        }
    }
    let response = request.answer(&fixture.decision_context(version).view);
    let mut bytes = bytes::BytesMut::new();
    response.encode(&mut bytes, version).expect("the answer can be said in this version");
    R::Response::decode(&mut bytes.freeze(), version).expect("and read by a client")
}

/// Everything that a read uses: an empty image in a quorum of one, with a request on the listener
/// `CONTROLLER`.
pub(crate) struct ReadFixture {
    pub image: Image,
    pub quorum: QuorumView,
    pub caller: Caller,
    pub settings: Settings,
    broker_files: BrokerFileReports,
}

impl Default for ReadFixture {
    fn default() -> Self {
        Self {
            image: Image::default(),
            quorum: QuorumView::default(),
            caller: Caller { listener: "CONTROLLER".to_owned(), ..Caller::internal() },
            settings: Settings::default(),
            broker_files: BrokerFileReports::default(),
        }
    }
}

impl ReadFixture {
    /// A state with these records in which node 3000 leads.
    pub(super) fn from_records(records: Vec<Record>) -> Self {
        let mut fixture = Self::default();
        fixture.set_leader(3000, "127.0.0.1");
        fixture.apply_records(records);
        fixture
    }

    /// Makes a node with this id the leader; the default is 3000.
    pub(crate) fn set_leader(&mut self, id: i32, host: &str) {
        let endpoint = Endpoint { name: "CONTROLLER".into(), host: host.into(), port: 9093 };
        let voter = |id, endpoint| Voter {
            id: BrokerId(id),
            directory_id: Uuid::from_u128(id as u128),
            endpoints: vec![endpoint],
        };
        self.quorum = QuorumView {
            node_id: BrokerId(3000).0,
            epoch: 4,
            leader: Some(BrokerId(id)),
            active: id == 3000,
            voters: Arc::new(vec![voter(id, endpoint)]),
            ..QuorumView::default()
        };
    }

    pub(super) fn apply_records(&mut self, records: Vec<Record>) {
        let base = self.image.end_offset();
        self.image.apply_records(base, 1, 1000 + base, &records, &[]).expect("the records fit");
    }

    /// The context of a read in this version.
    pub(super) fn read_context(&self, version: i16) -> ReadContext<'_> {
        let Self { image, quorum, caller, settings, broker_files } = self;
        let random = || RandomSource::seeded(1);
        ReadContext {
            image,
            quorum,
            caller,
            settings,
            broker_files,
            version,
            past_offset: None,
            random,
        }
    }

    /// The response as a client of this version decodes it.
    pub(super) fn respond<R: ReadRequest>(&self, request: &R, version: i16) -> R::Response {
        let response = request.answer(&self.read_context(version));
        let mut bytes = bytes::BytesMut::new();
        response.encode(&mut bytes, version).expect("the answer can be said in this version");
        R::Response::decode(&mut bytes.freeze(), version).expect("and read by a client")
    }
}

/// The response for an empty image.
pub(crate) fn respond_with_empty_image<R: ReadRequest>(request: &R, version: i16) -> R::Response {
    ReadFixture::default().respond(request, version)
}

/// An unfenced broker with one PLAINTEXT endpoint `host<id>:9092` and one directory.
pub(super) fn broker_record(id: i32) -> Record {
    RegisterBrokerRecord { fenced: false, ..registration_record(id, &[("PLAINTEXT", 0)]) }.into()
}

/// A fenced broker with endpoints of these names and security protocols at ports from 9092 on.
pub(crate) fn registration_record(id: i32, end_points: &[(&str, i16)]) -> RegisterBrokerRecord {
    let end_point = |(port, (name, security_protocol)): (u16, &(&str, i16))| BrokerEndpoint {
        name: (*name).to_owned(),
        host: format!("host{id}"),
        port,
        security_protocol: *security_protocol,
    };
    RegisterBrokerRecord {
        broker_id: BrokerId(id),
        incarnation_id: Uuid::from_u128(1000 + id as u128),
        broker_epoch: i64::from(id),
        end_points: (9092..).zip(end_points).map(end_point).collect(),
        rack: Some(format!("r{id}")),
        fenced: true,
        log_dirs: vec![broker_directory(id)],
        ..RegisterBrokerRecord::default()
    }
}

/// The only directory of each [`broker_record`].
pub(crate) fn broker_directory(id: i32) -> Uuid {
    Uuid::from_u128(2000 + id as u128)
}

pub(crate) fn fence_record(id: i32) -> Record {
    BrokerRegistrationChangeRecord {
        broker_id: BrokerId(id),
        broker_epoch: i64::from(id),
        fenced: 1,
        ..BrokerRegistrationChangeRecord::default()
    }
    .into()
}

/// A topic whose id is `id`.
pub(super) fn topic_record(name: &str, id: u128) -> Record {
    TopicRecord { name: name.to_owned(), topic_id: Uuid::from_u128(id) }.into()
}

/// A partition on these brokers, all in the ISR; the first one leads.
pub(super) fn partition_record(topic: u128, index: i32, replicas: &[i32]) -> Record {
    let replicas: Vec<_> = replicas.iter().copied().map(BrokerId).collect();
    PartitionRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        isr: replicas.clone(),
        leader: replicas[0],
        leader_epoch: 7,
        directories: replicas.iter().map(|id| broker_directory(id.0)).collect(),
        replicas,
        ..PartitionRecord::default()
    }
    .into()
}

impl TestCluster {
    /// The decision on this request, without applying it.
    pub fn decide<R: WriteRequest>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<Decision<R::Response>, Refusal> {
        request.decide(&self.decision_context(version))
    }

    /// Sends a request and returns the response as a client of this version decodes it.
    pub fn send_request<R: WriteRequest>(&mut self, request: &R, version: i16) -> R::Response {
        let response = match self.decide(request, version) {
            Ok(decision) => self.apply_decision(decision),
            Err(refusal) => request.refuse(&refusal),
        };
        let mut bytes = bytes::BytesMut::new();
        response.encode(&mut bytes, version).expect("the answer can be said in this version");
        R::Response::decode(&mut bytes.freeze(), version).expect("and read by a client")
    }
}

/// An entry that allows a principal to read the topics with this name or, with pattern type 4, this prefix.
pub(crate) fn acl_record(
    id: u128,
    pattern_type: i8,
    topic: &str,
    principal: &str,
) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id: Uuid::from_u128(id),
        resource_type: 2,
        resource_name: topic.to_owned(),
        pattern_type,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    }
}
