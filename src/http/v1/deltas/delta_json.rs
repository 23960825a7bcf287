//! One change in `/v1/deltas`: the object, and its current state.

use serde::Serialize;
use utoipa::ToSchema;

use crate::http::v1::json_views::{
    AclJson, BrokerJson, ConfigJson, ControllerJson, CredentialJson, FeatureJson, PartitionJson,
    ProducerIdsJson, QuotaJson, TokenJson, config_key, id, mechanism, quota_key,
};
use crate::ids::Stamp;
use crate::image::{ChangedObject, DeletedObject, Image, ObjectChange};
use crate::records::{DelegationTokenRecord, UserScramCredentialRecord};

/// A change.
#[derive(Serialize, ToSchema)]
pub(super) struct DeltaJson {
    /// The end offset from which it is true. The changes of one record share it, so it is not a cursor.
    offset: i64,
    /// Its log time, milliseconds since 1970.
    time: i64,
    /// What kind of thing.
    kind: &'static str,
    /// Which one.
    key: String,
    /// `set`: store the value under the kind and the key. `delete`: remove that entry, if there is one.
    op: &'static str,
    /// What it is now, or was last; null where no more is known than its key.
    value: Option<ValueJson>,
}

/// What a thing is.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum ValueJson {
    /// A feature.
    Feature(FeatureJson),
    /// A broker.
    Broker(BrokerJson),
    /// A controller.
    Controller(ControllerJson),
    /// A topic. Its partitions are reported as separate changes.
    Topic {
        /// Its name.
        name: String,
        /// Its id.
        id: String,
    },
    /// A partition.
    Partition(PartitionJson),
    /// A configuration.
    Config(ConfigJson),
    /// Quotas.
    Quota(QuotaJson),
    /// A block of producer ids.
    ProducerIds(ProducerIdsJson),
    /// An access control entry.
    Acl(AclJson),
    /// A credential.
    Credential(CredentialJson),
    /// A delegation token.
    Token(TokenJson),
}

/// Converts a change to JSON.
pub(super) fn change_to_json(image: &Image, change: &ObjectChange<'_>) -> DeltaJson {
    let (kind, key, value) = match &change.what {
        ChangedObject::Deleted(deleted_object) => {
            return deletion_delta(change.stamp, deleted_object);
        }
        ChangedObject::Feature(name, level) => (
            "feature",
            (*name).to_owned(),
            ValueJson::Feature(FeatureJson { name: (*name).to_owned(), level: *level }),
        ),
        ChangedObject::Broker(broker, incarnation) => (
            "broker",
            broker.id.0.to_string(),
            ValueJson::Broker(BrokerJson::new(image, broker, *incarnation)),
        ),
        ChangedObject::Closed(incarnation, broker) => (
            "broker",
            broker.id.0.to_string(),
            ValueJson::Broker(BrokerJson::new(image, broker, Some(incarnation))),
        ),
        ChangedObject::Controller(controller) => (
            "controller",
            controller.id.0.to_string(),
            ValueJson::Controller(ControllerJson::from(*controller)),
        ),
        ChangedObject::Topic(topic) => {
            let name = topic.name().to_owned();
            ("topic", name.clone(), ValueJson::Topic { name, id: id(topic.id()) })
        }
        ChangedObject::Partition(partition) => {
            let key = format!("{}-{}", partition.topic_name(), partition.index());
            ("partition", key, ValueJson::Partition(PartitionJson::from(*partition)))
        }
        ChangedObject::Config(resource, config) => {
            ("config", config_key(resource), ValueJson::Config(ConfigJson::new(resource, config)))
        }
        ChangedObject::Quota(entity, quotas) => {
            ("quota", quota_key(entity), ValueJson::Quota(QuotaJson::new(entity, quotas)))
        }
        ChangedObject::ProducerBlock(block) => (
            "producer_ids",
            block.broker_id.0.to_string(),
            ValueJson::ProducerIds(ProducerIdsJson::from(*block)),
        ),
        ChangedObject::Acl(acl) => ("acl", id(acl.id), ValueJson::Acl(AclJson::from(*acl))),
        ChangedObject::Credential(credential) => (
            "credential",
            credential_key(credential),
            ValueJson::Credential(CredentialJson::from(*credential)),
        ),
        ChangedObject::Token(token) => {
            ("token", token_key(token), ValueJson::Token(TokenJson::from(*token)))
        }
    };
    DeltaJson {
        offset: change.stamp.offset + 1,
        time: change.stamp.time,
        kind,
        key,
        op: "set",
        value: Some(value),
    }
}

fn deletion_delta(stamp: Stamp, deleted_object: &DeletedObject) -> DeltaJson {
    let (kind, key, value) = match deleted_object {
        DeletedObject::Feature(name) => ("feature", name.clone(), None),
        DeletedObject::Broker { id, .. } => ("broker", id.0.to_string(), None),
        DeletedObject::Controller(id) => ("controller", id.0.to_string(), None),
        DeletedObject::Topic { name, .. } => ("topic", name.clone(), None),
        DeletedObject::Partition { topic, partition } => {
            let key = format!("{topic}-{}", partition.index);
            ("partition", key, Some(ValueJson::Partition(PartitionJson::new(topic, partition))))
        }
        DeletedObject::Config(resource) => ("config", config_key(resource), None),
        DeletedObject::Quota(entity) => ("quota", quota_key(entity), None),
        DeletedObject::Acl(acl) => ("acl", id(acl.id), Some(ValueJson::Acl(AclJson::from(acl)))),
        DeletedObject::Credential(credential) => (
            "credential",
            credential_key(credential),
            Some(ValueJson::Credential(CredentialJson::from(credential))),
        ),
        DeletedObject::Token(token) => {
            ("token", token_key(token), Some(ValueJson::Token(TokenJson::from(token))))
        }
    };
    DeltaJson { offset: stamp.offset + 1, time: stamp.time, kind, key, op: "delete", value }
}

fn credential_key(credential: &UserScramCredentialRecord) -> String {
    format!("{}:{}", mechanism(credential.mechanism), credential.name)
}

fn token_key(token: &DelegationTokenRecord) -> String {
    token.token_id.clone()
}
