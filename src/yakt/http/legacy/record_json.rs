//! The records of the original YAKt endpoints: `{"type", "name", "fields", "timestamp"}` under a key that
//! names the object. Every field has its original spelling. `brokerEpoch` and `leaderEpoch` are additions.

use std::borrow::Cow;

use serde::Serialize;
use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::http::v1::json_views::{StatusJson, id, protocol_name, raw_broker_ids};
use yakt_core::base::ids::{Millis, Stamp, Uuid};
use yakt_core::image::{
    BrokerRegistration, ChangedObject, DeletedObject, Image, Incarnation, ObjectChange, Partition,
    PartitionView, ProducerBlock, TopicView,
};

/// A record as requests have it.
pub(in crate::http) struct RecordShape {
    /// The accepted names. Responses have the first one.
    pub(super) names: &'static [&'static str],
    /// Its fields, with those that only the server sets: programs send whole records.
    pub(super) fields: &'static [&'static str],
    /// The schema of the fields in a response, and its name.
    pub(super) schema: fn() -> RefOr<Schema>,
    pub(super) schema_name: fn() -> Cow<'static, str>,
}

impl RecordShape {
    /// `T` has the fields in a response.
    const fn of<T: ToSchema>(
        names: &'static [&'static str],
        fields: &'static [&'static str],
    ) -> Self {
        Self { names, fields, schema: <T as PartialSchema>::schema, schema_name: T::name }
    }
}

/// All records.
pub(super) const SHAPES: [RecordShape; 5] = [BROKER, BROKER_CHANGE, TOPIC, PARTITION, PRODUCER_IDS];

pub(in crate::http) const BROKER: RecordShape = RecordShape::of::<BrokerFields>(
    &["RegisterBrokerRecord"],
    &[
        "brokerId",
        "brokerHost",
        "brokerPort",
        "securityProtocol",
        "brokerStatus",
        "rackId",
        "internalUUID",
        "epoch",
        "brokerEpoch",
    ],
);
pub(in crate::http) const BROKER_CHANGE: RecordShape = RecordShape::of::<ChangeFields>(
    &["RegistrationChangeBrokerRecord", "BrokerRegistrationChangeBrokerRecord"],
    &[
        "brokerId",
        "brokerHost",
        "brokerPort",
        "securityProtocol",
        "brokerStatus",
        "epoch",
        "brokerEpoch",
    ],
);
pub(in crate::http) const TOPIC: RecordShape =
    RecordShape::of::<TopicFields>(&["TopicRecord"], &["name", "topicUUID"]);
pub(in crate::http) const PARTITION: RecordShape = RecordShape::of::<PartitionFields>(
    &["PartitionRecord"],
    &[
        "partitionId",
        "topicUUID",
        "replicas",
        "ISR",
        "removingReplicas",
        "addingReplicas",
        "leader",
        "partitionEpoch",
        "leaderEpoch",
    ],
);
pub(in crate::http) const PRODUCER_IDS: RecordShape = RecordShape::of::<ProducerFields>(
    &["ProducerIdsRecord", "ProducerIDsRecord"],
    &["brokerId", "brokerEpoch", "producerId"],
);

/// A record in its envelope.
#[derive(Serialize, ToSchema)]
pub(crate) struct RecordJson {
    /// Always `metadata`.
    #[serde(rename = "type")]
    kind: &'static str,
    /// RegisterBrokerRecord, TopicRecord, PartitionRecord, ProducerIdsRecord or
    /// RegistrationChangeBrokerRecord.
    name: &'static str,
    /// What it says.
    fields: FieldsJson,
    /// Log time of the change, seconds since 1970.
    timestamp: f64,
    /// Present and true if the object is gone: remove its key. The fields are those of its last record.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

/// What a record says.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum FieldsJson {
    /// RegisterBrokerRecord.
    Broker(BrokerFields),
    /// RegistrationChangeBrokerRecord.
    Change(ChangeFields),
    /// TopicRecord.
    Topic(TopicFields),
    /// PartitionRecord.
    Partition(PartitionFields),
    /// ProducerIdsRecord.
    Producer(ProducerFields),
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BrokerFields {
    /// Incarnation id. It and the epochs need Describe on the cluster.
    #[serde(rename = "internalUUID", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    internal_uuid: Option<String>,
    /// Broker id.
    broker_id: i32,
    /// Host of its first endpoint.
    broker_host: Option<String>,
    /// Port of its first endpoint.
    broker_port: Option<u16>,
    /// Security protocol of its first endpoint.
    security_protocol: Option<String>,
    /// INIT, FENCED, ALIVE or CLOSED.
    broker_status: StatusJson,
    /// Rack.
    rack_id: Option<String>,
    /// How often it changed since it registered.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    epoch: Option<u32>,
    /// Kafka's broker epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    broker_epoch: Option<i64>,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ChangeFields {
    /// Incarnation id of the broker. A request can have the broker id instead.
    broker_id: String,
    /// Host of its first endpoint.
    broker_host: Option<String>,
    /// Port of its first endpoint.
    broker_port: Option<u16>,
    /// Security protocol of its first endpoint.
    security_protocol: Option<String>,
    /// INIT, FENCED, ALIVE or CLOSED.
    broker_status: StatusJson,
    /// How often it changed since it registered.
    epoch: u32,
    /// Kafka's broker epoch.
    broker_epoch: i64,
}

#[derive(Serialize, ToSchema)]
pub(super) struct TopicFields {
    /// Topic id.
    #[serde(rename = "topicUUID")]
    topic_uuid: String,
    /// Name.
    name: String,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct PartitionFields {
    /// Index within its topic.
    partition_id: i32,
    /// Topic id.
    #[serde(rename = "topicUUID")]
    topic_uuid: String,
    /// Broker ids.
    replicas: Vec<i32>,
    /// Broker ids in sync.
    #[serde(rename = "ISR")]
    isr: Vec<i32>,
    /// Broker ids that a reassignment removes.
    removing_replicas: Vec<i32>,
    /// Broker ids that it adds.
    adding_replicas: Vec<i32>,
    /// Broker id; null: no leader.
    leader: Option<i32>,
    /// Grows with each change.
    partition_epoch: i32,
    /// Grows with each change of the leader.
    leader_epoch: i32,
}

#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ProducerFields {
    /// Incarnation id of the broker; null for a node that never registered. A request can have the broker id instead.
    broker_id: Option<String>,
    /// Kafka's broker epoch.
    broker_epoch: i64,
    /// First id of its newest block.
    producer_id: i64,
}

/// A record with its key.
pub(crate) type KeyedRecordJson = (String, RecordJson);

/// A broker's record.
pub(crate) fn broker_json(
    image: &Image,
    registration: &BrokerRegistration,
    incarnation: &Incarnation,
) -> RecordJson {
    let end_point = registration.end_points.first();
    let fields = BrokerFields {
        internal_uuid: Some(id(incarnation.id)),
        security_protocol: end_point.map(|endpoint| protocol_name(endpoint.security_protocol)),
        broker_status: image.status(incarnation).into(),
        epoch: Some(incarnation.changes),
        broker_epoch: Some(registration.epoch),
        ..address_fields(registration)
    };
    record_json("RegisterBrokerRecord", FieldsJson::Broker(fields), incarnation.stamp())
}

/// What Kafka's Metadata has of a broker that is alive.
fn address_fields(registration: &BrokerRegistration) -> BrokerFields {
    let end_point = registration.end_points.first();
    BrokerFields {
        internal_uuid: None,
        broker_id: registration.id.0,
        broker_host: end_point.map(|endpoint| endpoint.host.clone()),
        broker_port: end_point.map(|endpoint| endpoint.port),
        security_protocol: None,
        broker_status: StatusJson::Alive,
        rack_id: registration.rack.clone(),
        epoch: None,
        broker_epoch: None,
    }
}

/// [`change_records`] for a reader without `Describe` on the cluster. It gets the brokers that are alive under their
/// ids, and the others as deletions without an address.
pub(super) fn limited_records(image: &Image, change: &ObjectChange<'_>) -> Vec<KeyedRecordJson> {
    let (ChangedObject::Broker(broker, _) | ChangedObject::Closed(_, broker)) = change.what else {
        return change_records(image, change);
    };
    let record = |it| record_json("RegisterBrokerRecord", FieldsJson::Broker(it), change.stamp);
    let record = match image.broker(broker.id).filter(|broker| !broker.fenced) {
        Some(broker) => record(address_fields(broker)),
        None => mark_deleted(record(BrokerFields {
            broker_host: None,
            broker_port: None,
            broker_status: StatusJson::Closed,
            rack_id: None,
            ..address_fields(broker)
        })),
    };
    vec![(format!("RegisterBrokerRecord:{}", broker.id.0), record)]
}

/// A topic's record.
pub(crate) fn topic_json(topic: TopicView<'_>) -> RecordJson {
    topic_record(topic.name(), topic.id(), topic.stamp())
}

/// The records for a change, with their keys. A broker that changed after its registration has two.
pub(crate) fn change_records(image: &Image, change: &ObjectChange<'_>) -> Vec<KeyedRecordJson> {
    match &change.what {
        ChangedObject::Broker(registration, Some(incarnation))
        | ChangedObject::Closed(incarnation, registration) => {
            broker_records(image, registration, incarnation)
        }
        ChangedObject::Topic(view) => vec![(topic_key(view.name()), topic_json(*view))],
        ChangedObject::Partition(view) => {
            vec![(
                partition_key(view.topic_name(), view.index()),
                partition_json(&PartitionView::to_owned(*view), change.stamp),
            )]
        }
        ChangedObject::ProducerBlock(block) => vec![(producer_key(block), producer_json(block))],
        ChangedObject::Deleted(DeletedObject::Topic { id, name }) => {
            vec![(topic_key(name), mark_deleted(topic_record(name, *id, change.stamp)))]
        }
        ChangedObject::Deleted(DeletedObject::Partition { topic, partition: state }) => {
            vec![(
                partition_key(topic, state.index),
                mark_deleted(partition_json(state, change.stamp)),
            )]
        }
        // The original endpoints have no other records. A deleted broker is a closed one there.
        ChangedObject::Broker(_, None)
        | ChangedObject::Feature(..)
        | ChangedObject::Controller(_)
        | ChangedObject::Config(..)
        | ChangedObject::Quota(..)
        | ChangedObject::Acl(_)
        | ChangedObject::Credential(_)
        | ChangedObject::Token(_)
        | ChangedObject::Deleted(_) => Vec::new(),
    }
}

/// The deletion of a block of producer ids that was replaced at this stamp.
pub(super) fn replaced_block_record((stamp, block): (Stamp, &ProducerBlock)) -> KeyedRecordJson {
    let record = RecordJson { timestamp: to_seconds(stamp.time), ..producer_json(block) };
    (producer_key(block), mark_deleted(record))
}

fn broker_records(
    image: &Image,
    registration: &BrokerRegistration,
    incarnation: &Incarnation,
) -> Vec<KeyedRecordJson> {
    let mut records = vec![(
        format!("RegisterBrokerRecord:{}", id(incarnation.id)),
        broker_json(image, registration, incarnation),
    )];
    if let Some(change_stamp) = incarnation.changed {
        let key = format!("RegistrationChangeBrokerRecord:{}", id(incarnation.id));
        records.push((key, broker_change_json(image, registration, incarnation, change_stamp)));
    }
    records
}

fn broker_change_json(
    image: &Image,
    registration: &BrokerRegistration,
    incarnation: &Incarnation,
    change_stamp: Stamp,
) -> RecordJson {
    let end_point = registration.end_points.first();
    let fields = ChangeFields {
        broker_id: id(incarnation.id),
        broker_host: end_point.map(|endpoint| endpoint.host.clone()),
        broker_port: end_point.map(|endpoint| endpoint.port),
        security_protocol: end_point.map(|endpoint| protocol_name(endpoint.security_protocol)),
        broker_status: image.status(incarnation).into(),
        epoch: incarnation.changes,
        broker_epoch: registration.epoch,
    };
    record_json("RegistrationChangeBrokerRecord", FieldsJson::Change(fields), change_stamp)
}

fn topic_key(name: &str) -> String {
    format!("TopicRecord:{name}")
}

fn topic_record(name: &str, topic_id: Uuid, stamp: Stamp) -> RecordJson {
    let fields = TopicFields { topic_uuid: id(topic_id), name: name.to_owned() };
    record_json("TopicRecord", FieldsJson::Topic(fields), stamp)
}

fn partition_key(topic: &str, index: i32) -> String {
    format!("PartitionRecord:{topic}-{index}")
}

fn partition_json(partition: &Partition, stamp: Stamp) -> RecordJson {
    let fields = PartitionFields {
        partition_id: partition.index,
        topic_uuid: id(partition.topic_id),
        replicas: raw_broker_ids(&partition.replicas),
        isr: raw_broker_ids(&partition.isr),
        removing_replicas: raw_broker_ids(&partition.removing),
        adding_replicas: raw_broker_ids(&partition.adding),
        leader: partition.leader.map(|leader| leader.0),
        partition_epoch: partition.partition_epoch,
        leader_epoch: partition.leader_epoch,
    };
    record_json("PartitionRecord", FieldsJson::Partition(fields), stamp)
}

fn producer_key(block: &ProducerBlock) -> String {
    format!("ProducerIdsRecord:{}", block.first)
}

fn producer_json(block: &ProducerBlock) -> RecordJson {
    let fields = ProducerFields {
        broker_id: block.incarnation_id.map(id),
        broker_epoch: block.broker_epoch,
        producer_id: block.first,
    };
    record_json("ProducerIdsRecord", FieldsJson::Producer(fields), block.stamp)
}

fn record_json(name: &'static str, fields: FieldsJson, stamp: Stamp) -> RecordJson {
    RecordJson { kind: "metadata", name, fields, timestamp: to_seconds(stamp.time), deleted: None }
}

fn mark_deleted(record: RecordJson) -> RecordJson {
    RecordJson { deleted: Some(true), ..record }
}

fn to_seconds(time: Millis) -> f64 {
    time as f64 / 1000.0
}
