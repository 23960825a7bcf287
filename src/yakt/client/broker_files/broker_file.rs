//! The configuration file of a broker, as the broker reports it with DescribeConfigs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::client::broker_requests::{
    DESCRIBE_CONFIGS_VERSION, describe_broker, describe_node_request, node_configs,
};
use crate::client::kafka_client::KafkaClient;
use crate::client::log_fetcher::LeaderConnection;
use yakt_core::base::ids::BrokerId;
use yakt_core::rules::configs::ConfigSource;
use yakt_core::rules::configs::config_keys::{self, BROKER};

/// What a broker applies where nothing is set dynamically. It does not change while the broker runs.
#[derive(Debug, Default)]
pub(crate) struct BrokerFile {
    /// The keys of its file; `None`: the value is secret.
    pub(crate) entries: BTreeMap<String, Option<String>>,
    /// The defaults of its release that differ from those of [`BROKER`].
    differing_defaults: BTreeMap<&'static str, String>,
    /// The keys of [`BROKER`] that it did not report.
    unreported_keys: BTreeSet<&'static str>,
}

impl BrokerFile {
    /// Sends the request to this broker.
    pub(super) async fn fetch_from_broker(client: &mut KafkaClient, id: BrokerId) -> Result<Self> {
        Ok(Self::from_configs(&describe_broker(client, id).await?))
    }

    /// The file of the active controller.
    pub(crate) async fn fetch_from_leader(leader: &mut LeaderConnection) -> Result<Self> {
        let request = describe_node_request(leader.id);
        let response = leader.connection.send(DESCRIBE_CONFIGS_VERSION, &request).await?;
        Ok(Self::from_configs(&node_configs(response)?))
    }

    fn from_configs(configs: &[DescribeConfigsResourceResult]) -> Self {
        let unreported_keys = BROKER.iter().map(|key| key.name).collect();
        let mut file = Self { unreported_keys, ..Self::default() };
        for config in configs {
            let name = config.name.as_str();
            let key = config_keys::find(BROKER, name);
            let is_visible = !config.is_sensitive && !key.is_some_and(|key| key.is_sensitive());
            let value_from = |source: ConfigSource| {
                let mut synonyms =
                    config.synonyms.iter().filter(|synonym| synonym.name == config.name);
                let synonym = synonyms.find(|synonym| synonym.source == source as i8)?;
                Some(synonym.value.as_deref().filter(|_| is_visible).map(str::to_owned))
            };
            if let Some(value) = value_from(ConfigSource::StaticBroker) {
                file.entries.insert(name.to_owned(), value);
            }
            file.unreported_keys.remove(name);
            if let Some(key) = key
                && let Some(Some(default)) = value_from(ConfigSource::Default)
                && key.default != Some(&default)
            {
                file.differing_defaults.insert(key.name, default);
            }
        }
        file
    }

    /// The keys of the file with their values, without secrets.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().filter_map(|(name, value)| Some((&**name, value.as_deref()?)))
    }

    /// The defaults of the broker's release that differ from those of this release.
    pub(crate) fn differing_defaults(&self) -> impl Iterator<Item = (&str, &str)> {
        self.differing_defaults.iter().map(|(name, value)| (*name, &**value))
    }

    /// Whether the broker's release lacks this key.
    pub(crate) fn lacks_key(&self, name: &str) -> bool {
        self.unreported_keys.contains(name)
    }
}
