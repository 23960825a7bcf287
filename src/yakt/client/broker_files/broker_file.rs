//! The configuration file of a broker, as the broker reports it with DescribeConfigs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::Decodable;

use crate::client::kafka_client::KafkaClient;
use crate::client::log_fetcher::LeaderConnection;
use yakt_core::api::message_schemas::{CONFIGS_RESPONSE, check_response};
use yakt_core::base::ids::{BrokerId, ConfigKind};
use yakt_core::rules::configs::ConfigSource;
use yakt_core::rules::configs::config_keys::{self, BROKER};

/// All brokers since 2.8 have this version.
const VERSION: i16 = 4;
/// The largest response that is kept. That of a stock broker has 30 kB.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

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
        let mut body = client.send_without_decoding(VERSION, &describe_request(id)).await?;
        ensure!(body.len() <= RESPONSE_BYTES_MAX, "its response is too large");
        // The decoder reserves memory for any length that a response claims.
        check_response(&CONFIGS_RESPONSE, VERSION, &body).context("its response is invalid")?;
        let file = Self::from_response(DescribeConfigsResponse::decode(&mut body, VERSION)?)?;
        // A YAKt node also responds for registered brokers, without their files.
        ensure!(file.entries.contains_key("process.roles"), "its address is not that of a broker");
        Ok(file)
    }

    /// The file of the active controller.
    pub(crate) async fn fetch_from_leader(leader: &mut LeaderConnection) -> Result<Self> {
        Self::from_response(leader.connection.send(&describe_request(leader.id), VERSION).await?)
    }

    fn from_response(mut response: DescribeConfigsResponse) -> Result<Self> {
        let result = response.results.pop().context("its response is empty")?;
        match ResponseError::try_from_code(result.error_code) {
            None => Ok(Self::from_configs(&result.configs)),
            Some(ResponseError::ClusterAuthorizationFailed) => {
                bail!("the user that logs in there needs DescribeConfigs on the cluster")
            }
            Some(error) => bail!("DescribeConfigs failed: {error}"),
        }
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

fn describe_request(id: BrokerId) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigKind::Broker as i8)
        .with_resource_name(id.0.to_string().into())
        .with_configuration_keys(None);
    // The synonyms have the value of the file even where a dynamic one hides it.
    DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
}
