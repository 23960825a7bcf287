//! The configurations of a new topic in the CreateTopics response.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;
use kafka_protocol::protocol::{Encodable, StrBytes};

use super::{ConfigLayers, Overrides, ResolvedConfig};
use crate::base::ids::{ConfigResource, Stamp, varint};
use crate::rules::ReadContext;
use crate::rules::brokers::kafka_3_9;
use crate::rules::configs::config_keys::ConfigKey;

/// Responses contain them from this version on, always in the same encoding.
pub(crate) const CONFIGS_SINCE_VERSION: i16 = 5;

/// The configurations of a topic without own settings. Most topics have none, and these values are most of a
/// CreateTopics response, so they are collected and encoded once.
#[derive(Debug)]
pub struct TopicDefaults {
    /// One entry for each key that is returned.
    pub list: Vec<CreatableTopicConfigs>,
    /// The encoded list with its length.
    pub encoded: Bytes,
}

impl TopicDefaults {
    /// The values in these layers.
    pub(crate) fn of(layers: &ConfigLayers<'_>) -> Self {
        let keys = layers.topic_keys().iter().filter(|key| !key.internal);
        let list: Vec<_> = keys.map(|key| config_entry(key, layers.resolve(key))).collect();
        let mut encoded_configs = BytesMut::new();
        put_length(&mut encoded_configs, list.len());
        for config in &list {
            let result = config.encode(&mut encoded_configs, CONFIGS_SINCE_VERSION);
            result.expect("names and values are shorter than the protocol's longest string");
        }
        Self { list, encoded: encoded_configs.freeze() }
    }
}

/// The length of a compact array.
pub(crate) fn put_length(out: &mut BytesMut, length: usize) {
    varint::put(out, length as u64 + 1);
}

/// The configurations of a topic with own settings.
pub(crate) fn of_topic(
    layers: &ConfigLayers<'_>,
    overrides: &Overrides<'_>,
) -> Vec<CreatableTopicConfigs> {
    let keys =
        layers.topic_keys().iter().filter(|key| !key.internal || overrides.contains_key(key.name));
    keys.map(|key| config_entry(key, layers.topic(key, overrides))).collect()
}

fn config_entry(key: &ConfigKey, resolved_config: ResolvedConfig<'_>) -> CreatableTopicConfigs {
    let value = match resolved_config.value {
        // Most values are static defaults, which need no copy.
        Some(value) if key.default == Some(&*value) => key.default.map(StrBytes::from_static_str),
        value => value.map(|value| StrBytes::from_string(value.into_owned())),
    };
    CreatableTopicConfigs::default()
        .with_name(key.name.into())
        .with_value(value)
        .with_config_source(resolved_config.source as i8)
}

/// The last changes of the dynamic configuration layers, and the release of the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LayerMarks {
    node_stamp: Option<Stamp>,
    cluster_stamp: Option<Stamp>,
    is_kafka_3_9: bool,
}

impl LayerMarks {
    /// The marks of the layers that [`ConfigLayers::of`] returns for this view.
    pub(crate) fn of(view: &ReadContext<'_>) -> Self {
        let last_change = |resource| Some(view.image.config(&resource)?.stamp());
        Self {
            node_stamp: last_change(ConfigResource::broker(view.settings.node_id)),
            cluster_stamp: last_change(ConfigResource::cluster()),
            is_kafka_3_9: kafka_3_9::has_only_3_9_brokers(view.image),
        }
    }
}
