//! The configuration that brokers apply, as far as this node knows it.
//!
//! Dynamic configurations are in the metadata, but the file of a broker is not. So this node sends DescribeConfigs to each
//! broker when a request needs its values (`client/broker_files.rs`). Without a response, a value that depends on the file is
//! unknown. The HTTP API then gives the reason, and no value.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use crate::client::broker_files::{BrokerFile, BrokerFileCache, BrokerFiles};
use crate::http::history::state_at::RequestedState;
use yakt_core::api::describe_configs::{configs_applied_by_brokers, effective_layers};
use yakt_core::base::ids::{BrokerId, ConfigResource};
use yakt_core::image::Image;
use yakt_core::rules::ReadContext;
use yakt_core::rules::configs::config_keys::{self, ConfigKey};
use yakt_core::rules::configs::values::canonical;
use yakt_core::rules::configs::{ConfigLayers, ConfigSource, overrides};

impl BrokerFileCache {
    /// The files of the brokers that are unfenced in the requested state.
    pub(crate) async fn unfenced_files(&self, state: &RequestedState) -> BrokerFiles {
        self.broker_files(state.image(), &state.latest_state.image, |broker| !broker.fenced).await
    }
}

/// Why there is no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub(crate) enum Assumption {
    /// Brokers apply different values.
    #[serde(rename = "differs by broker")]
    DiffersByBroker,
    /// It depends on the files of brokers, and no broker has reported its file.
    #[serde(rename = "broker default")]
    BrokerDefault,
}

/// A broker whose configuration file is unknown.
#[derive(Serialize, ToSchema)]
pub(crate) struct UnknownFileJson {
    /// Its id.
    broker: i32,
    /// Why it has not reported the file.
    reason: String,
}

/// The brokers among these whose file is unknown.
pub(crate) fn brokers_with_unknown_file(files: &BrokerFiles) -> Vec<UnknownFileJson> {
    let failed_brokers = files.iter().filter_map(|(id, file)| Some((id.0, file.clone().err()?)));
    failed_brokers.map(|(broker, reason)| UnknownFileJson { broker, reason }).collect()
}

/// The value of a key for topics that do not set it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InheritedValue {
    /// The value of the first broker; if no broker's is known, that of a broker with this node's file. Responses show only
    /// [`Self::known_value`].
    pub(crate) value: Option<String>,
    pub(crate) source: ConfigSource,
    /// `None`: the value is known.
    pub(crate) assumption: Option<Assumption>,
    /// The value of each broker, if they differ.
    pub(crate) values_by_broker: BTreeMap<i32, Option<String>>,
}

/// What topics inherit from the brokers.
pub(crate) struct InheritedConfigs<'a> {
    /// The layers of each broker, and its file if that is known.
    broker_layers: Vec<(BrokerId, ConfigLayers<'a>, Option<&'a BrokerFile>)>,
    local_layers: ConfigLayers<'a>,
}

impl<'a> InheritedConfigs<'a> {
    /// `files`: of the brokers that count.
    pub(crate) fn new(view: &ReadContext<'a>, files: &'a BrokerFiles) -> Self {
        let local_layers = effective_layers(view);
        let brokers = files.iter().map(|(id, file)| {
            let file = file.as_deref().ok();
            let layers = ConfigLayers {
                node: configs_applied_by_brokers(
                    overrides(view.image, &ConfigResource::broker(*id)),
                    false,
                ),
                cluster: local_layers.cluster.clone(),
                given: file.into_iter().flat_map(BrokerFile::values).collect(),
                is_kafka_3_9: local_layers.is_kafka_3_9,
            };
            (*id, layers, file)
        });
        Self { broker_layers: brokers.collect(), local_layers }
    }

    /// The value of a topic key. Brokers that have not reported their file do not count while another one has.
    pub(crate) fn inherited_value(&self, key: &'static ConfigKey) -> InheritedValue {
        let broker_value =
            |(id, layers, file): &(BrokerId, ConfigLayers<'_>, Option<&BrokerFile>)| {
                Some((id.0, broker_value_if_known(key, layers, *file)?))
            };
        let known_values: Vec<_> = self.broker_layers.iter().filter_map(broker_value).collect();
        let has_file = self.broker_layers.iter().any(|(.., file)| file.is_some());
        let first_value = match known_values.first() {
            Some((_, first_value)) => (has_file || known_values.len() == self.broker_layers.len())
                .then(|| first_value.clone()),
            None => {
                let cluster = self.local_layers.cluster.clone();
                broker_value_if_known(
                    key,
                    &ConfigLayers { cluster, ..ConfigLayers::default() },
                    None,
                )
            }
        };
        let Some((value, source)) = first_value else {
            let resolved_value = self.local_layers.resolve(key);
            let value = resolved_value.value.map(|text| canonical(key, &text));
            let assumption = Some(Assumption::BrokerDefault);
            return InheritedValue {
                value,
                source: resolved_value.source,
                assumption,
                values_by_broker: [].into(),
            };
        };
        let differs = known_values.iter().any(|(_, (other_value, _))| *other_value != value);
        let by_broker =
            known_values.into_iter().filter(|_| differs).map(|(id, (value, _))| (id, value));
        let assumption = differs.then_some(Assumption::DiffersByBroker);
        InheritedValue { value, source, assumption, values_by_broker: by_broker.collect() }
    }

    /// Works like `inherited_value`, but by the name of a topic key.
    pub(crate) fn value_by_name(&self, name: &str) -> InheritedValue {
        self.inherited_value(
            config_keys::find(self.local_layers.topic_keys(), name)
                .expect("callers name keys of the table"),
        )
    }
}

/// The value that one broker applies; `None`: it depends on its file, which is unknown.
fn broker_value_if_known(
    key: &'static ConfigKey,
    layers: &ConfigLayers<'_>,
    file: Option<&BrokerFile>,
) -> Option<(Option<String>, ConfigSource)> {
    let resolved_value = layers.resolve(key);
    let value = match resolved_value.source {
        ConfigSource::Default if !key.behind.is_empty() => {
            // Defaults differ between releases.
            let defaults = ConfigLayers {
                given: file?.differing_defaults().collect(),
                ..ConfigLayers::default()
            };
            defaults.resolve(key).value
        }
        _ => resolved_value.value,
    };
    Some((value.map(|text| canonical(key, &text)), resolved_value.source))
}

impl BrokerFile {
    /// The value of each topic key that this broker applies where nothing is set dynamically.
    pub(crate) fn topic_defaults(&self) -> BTreeMap<&'static str, String> {
        let layers = ConfigLayers { given: self.values().collect(), ..ConfigLayers::default() };
        let entry = |key: &'static ConfigKey| {
            Some((key.name, broker_value_if_known(key, &layers, Some(self))?.0?))
        };
        config_keys::TOPIC.iter().filter_map(entry).collect()
    }
}

impl InheritedValue {
    /// The value, unless it is only assumed.
    pub(crate) fn known_value(&self) -> Option<&str> {
        self.value.as_deref().filter(|_| self.assumption.is_none())
    }

    /// The value for this topic, or why it is not known. `self` is the inherited value of the key `name`.
    pub(crate) fn value_for_topic<'a>(
        &'a self,
        image: &'a Image,
        topic: &str,
        name: &str,
    ) -> (Option<&'a str>, Option<Assumption>) {
        match image.config_value(&ConfigResource::topic(topic), name) {
            Some(value) => (Some(value), None),
            None => (self.known_value(), self.assumption),
        }
    }
}
