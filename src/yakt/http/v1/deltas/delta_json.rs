//! One change in `/v1/deltas`: the object, and its current state.

use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::http::auth::reader_rights::ReaderRights;
use crate::http::openapi::schemas::{self, Components, UnionVariant};
use crate::http::v1::json_views::{
    AclJson, BrokerJson, ConfigJson, ControllerJson, CredentialJson, EndpointJson, FeatureJson,
    PartitionJson, ProducerIdsJson, QuotaJson, StatusJson, TokenJson, config_key, id, mechanism,
    quota_key,
};
use yakt_core::base::ids::Stamp;
use yakt_core::image::{BrokerRegistration, ChangedObject, DeletedObject, Image, ObjectChange};
use yakt_core::records::{DelegationTokenRecord, UserScramCredentialRecord};

/// A change. If op is set, store the value under the kind and the key. If it is delete, remove that entry, if there is one.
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
    /// `set` or `delete`.
    op: &'static str,
    /// What it is now, or was last; null where no more is known than its key.
    value: Option<ValueJson>,
}

/// Defines [`ValueJson`] and its table for the OpenAPI document. A row has the variant, the `kind`, the description of the
/// key, and the [`Deletion`].
macro_rules! delta_kinds {
    ($($variant:ident($value:ty), $kind:literal, $key:literal, $deletion:ident;)*) => {
        /// The state of an object of any kind.
        #[derive(Serialize, ToSchema)]
        #[serde(untagged)]
        enum ValueJson {
            $($variant($value),)*
            BrokerAddress(BrokerAddressJson),
        }

        impl ValueJson {
            fn kind(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => $kind,)*
                    Self::BrokerAddress(_) => "broker",
                }
            }
        }

        fn all_kinds() -> Vec<DeltaKind> {
            vec![$(DeltaKind {
                type_name: stringify!($variant),
                kind: $kind,
                key: $key,
                value_name: <$value>::name().into_owned(),
                deletion: Deletion::$deletion,
            },)*]
        }
    };
}

delta_kinds! {
    Feature(FeatureJson), "feature", "The name of the feature.", WithoutValue;
    Broker(BrokerJson), "broker", "The id of the broker.", WithoutValue;
    Controller(ControllerJson), "controller", "The node id of the controller.", WithoutValue;
    Topic(TopicIdJson), "topic", "The name of the topic.", WithoutValue;
    Partition(PartitionJson), "partition", "The topic and the index, as in `orders-0`.", WithLastValue;
    Config(ConfigJson), "config", "The type and the name of the resource, as in `topic:orders`. `broker:` has the defaults of all brokers.", WithoutValue;
    Quota(QuotaJson), "quota", "The entity, as in `client-id=app,user=alice` or `user=<default>`. An ambiguous name is quoted after a colon: `user:\"<default>\"`.", WithoutValue;
    ProducerIds(ProducerIdsJson), "producer_ids", "The id of the broker whose newest block it is.", Never;
    Acl(AclJson), "acl", "The id of the ACL.", WithLastValue;
    Credential(CredentialJson), "credential", "The mechanism and the user, as in `SCRAM-SHA-512:alice`.", WithLastValue;
    Token(TokenJson), "token", "The id of the delegation token.", WithLastValue;
}

/// A topic. Its partitions and its configuration are separate changes.
#[derive(Serialize, ToSchema)]
struct TopicIdJson {
    /// Its name.
    name: String,
    /// Its id.
    id: String,
}

/// What Kafka's Metadata has of a broker that is alive. Its fields are among those of [`BrokerJson`].
#[derive(Serialize, ToSchema)]
#[schema(as = DeltaBrokerJson)]
struct BrokerAddressJson {
    id: i32,
    status: StatusJson,
    fenced: bool,
    rack: Option<String>,
    endpoints: Vec<EndpointJson>,
}

impl From<&BrokerRegistration> for BrokerAddressJson {
    fn from(broker: &BrokerRegistration) -> Self {
        let endpoints = broker.end_points.iter().map(|endpoint| EndpointJson {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: None,
        });
        let (id, rack, endpoints) = (broker.id.0, broker.rack.clone(), endpoints.collect());
        Self { id, status: StatusJson::Alive, fenced: false, rack, endpoints }
    }
}

/// A kind of object, as the OpenAPI document describes it.
struct DeltaKind {
    /// The beginning of the names of its components.
    type_name: &'static str,
    kind: &'static str,
    key: &'static str,
    /// The component of its value.
    value_name: String,
    deletion: Deletion,
}

/// How the deletion of an object is reported.
enum Deletion {
    Never,
    WithoutValue,
    WithLastValue,
}

/// Makes a change a union by `kind` and `op`, with variants such as `PartitionSet` and `PartitionDelete`.
pub(in crate::http) fn split_deltas_by_kind_and_op(components: &mut Components) {
    // One component stands for both forms of a broker, because generators need one type for each kind.
    let mut broker = components[&*BrokerJson::name()].clone();
    broker["required"] = json!(["id", "status", "fenced", "endpoints"]);
    broker["description"] =
        "A broker. Without Describe on the cluster it is alive, and has only its rack beside the required fields.".into();
    components.insert(BrokerAddressJson::name().into_owned(), broker);
    let variants = all_kinds().into_iter().flat_map(|mut kind| {
        if kind.value_name == BrokerJson::name() {
            kind.value_name = BrokerAddressJson::name().into_owned();
        }
        let variant = |op: &str, value| UnionVariant {
            name: format!("{}{op}", kind.type_name),
            fields: json!({
                "kind": schemas::constant(kind.kind),
                "key": {"type": "string", "description": kind.key},
                "op": schemas::constant(&op.to_lowercase()),
                "value": value,
            }),
        };
        let value = schemas::reference(&kind.value_name);
        let deleted_value = match kind.deletion {
            Deletion::Never => None,
            // openapi-fetch removes a field that can only be null from its types.
            Deletion::WithoutValue => Some(json!({
                "anyOf": [value, {"type": "null"}],
                "description": "The value of a deletion is null.",
            })),
            Deletion::WithLastValue => Some(
                json!({"$ref": value["$ref"], "description": "A deletion has the last value."}),
            ),
        };
        [Some(variant("Set", value)), deleted_value.map(|value| variant("Delete", value))]
    });
    schemas::split_into_variants::<DeltaJson>(components, variants.flatten());
    components.remove(&*ValueJson::name());
}

/// [`change_to_json`] without the keys and the fields that this reader does not see.
pub(super) fn visible_delta(
    image: &Image,
    change: &ObjectChange<'_>,
    rights: &ReaderRights,
) -> DeltaJson {
    let mut delta = change_to_json(image, change);
    if let (ChangedObject::Broker(broker, _), false) = (&change.what, rights.describes_cluster()) {
        let value =
            (!broker.fenced).then(|| ValueJson::BrokerAddress(BrokerAddressJson::from(*broker)));
        return DeltaJson { op: if broker.fenced { "delete" } else { "set" }, value, ..delta };
    }
    if let (ChangedObject::Config(resource, _), Some(ValueJson::Config(json))) =
        (&change.what, &mut delta.value)
    {
        json.config.retain(|key, _| rights.sees_key(resource, key));
        if json.config.is_empty() {
            return deletion_delta(change.stamp, &DeletedObject::Config((*resource).clone()));
        }
    }
    delta
}

/// Converts a change to JSON.
pub(super) fn change_to_json(image: &Image, change: &ObjectChange<'_>) -> DeltaJson {
    let (key, value) = match &change.what {
        ChangedObject::Deleted(deleted_object) => {
            return deletion_delta(change.stamp, deleted_object);
        }
        ChangedObject::Feature(name, level) => (
            (*name).to_owned(),
            ValueJson::Feature(FeatureJson { name: (*name).to_owned(), level: *level }),
        ),
        ChangedObject::Broker(broker, incarnation) => (
            broker.id.0.to_string(),
            ValueJson::Broker(BrokerJson::new(image, broker, *incarnation)),
        ),
        ChangedObject::Closed(incarnation, broker) => (
            broker.id.0.to_string(),
            ValueJson::Broker(BrokerJson::new(image, broker, Some(incarnation))),
        ),
        ChangedObject::Controller(controller) => {
            (controller.id.0.to_string(), ValueJson::Controller(ControllerJson::from(*controller)))
        }
        ChangedObject::Topic(topic) => {
            let name = topic.name().to_owned();
            (name.clone(), ValueJson::Topic(TopicIdJson { name, id: id(topic.id()) }))
        }
        ChangedObject::Partition(partition) => {
            let key = format!("{}-{}", partition.topic_name(), partition.index());
            (key, ValueJson::Partition(PartitionJson::from(*partition)))
        }
        ChangedObject::Config(resource, config) => {
            (config_key(resource), ValueJson::Config(ConfigJson::new(resource, config)))
        }
        ChangedObject::Quota(entity, quotas) => {
            (quota_key(entity), ValueJson::Quota(QuotaJson::new(entity, quotas)))
        }
        ChangedObject::ProducerBlock(block) => {
            (block.broker_id.0.to_string(), ValueJson::ProducerIds(ProducerIdsJson::from(*block)))
        }
        ChangedObject::Acl(acl) => (id(acl.id), ValueJson::Acl(AclJson::from(*acl))),
        ChangedObject::Credential(credential) => {
            (credential_key(credential), ValueJson::Credential(CredentialJson::from(*credential)))
        }
        ChangedObject::Token(token) => {
            (token_key(token), ValueJson::Token(TokenJson::from(*token)))
        }
    };
    DeltaJson {
        offset: change.stamp.offset + 1,
        time: change.stamp.time,
        kind: value.kind(),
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
