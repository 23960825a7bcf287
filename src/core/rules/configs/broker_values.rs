//! The value of a topic key that a broker applies. The layers are those of [`ConfigLayers`], but of that broker and not of
//! this node: the topic, the broker's dynamic configuration, the cluster-wide defaults, and the broker's file.
//!
//! The metadata has the first three. A file is known only if its broker has reported it ([`ReportedFiles`]). The file of a
//! controller says nothing about it: Kafka's sample for controllers has a retention, which no broker applies.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::values::parse;
use super::{ConfigLayers, ConfigSource};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::image::{BrokerRegistration, ConfigurationImage, Image, Registrations};
use crate::observations::broker_files::{ReportedFile, ReportedFiles};
use crate::rules::ReadContext;
use crate::rules::brokers::kafka_3_9;
use crate::rules::configs::config_keys::ConfigKey;

/// The brokers whose files count. A fenced broker applies nothing, and one that was registered over HTTP has no file.
pub fn unfenced_kafka_brokers(image: &Image) -> impl Iterator<Item = &BrokerRegistration> {
    image.brokers().filter(|broker| !broker.fenced && !image.is_sessionless(broker.id))
}

/// The defaults that brokers apply to topics. Each question costs a few lookups.
pub struct BrokerValues<'a> {
    pub image: &'a Image,
    cluster_config: Option<&'a ConfigurationImage>,
    files: Arc<ReportedFiles>,
    local_file: ConfigLayers<'a>,
    /// Whether the keys of the local file are what the operator has stated for the brokers, as for `yakt observe`.
    is_file_of_brokers: bool,
}

/// A value depends on a file that its broker has not reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnknownFile;

impl<'a> BrokerValues<'a> {
    pub fn of(view: &ReadContext<'a>) -> Self {
        let ConfigLayers { given, is_kafka_3_9, .. } = ConfigLayers::of(view);
        Self {
            files: view.broker_files.current(),
            local_file: ConfigLayers { given, is_kafka_3_9, ..ConfigLayers::default() },
            is_file_of_brokers: view.quorum.observes_apache(),
            ..Self::without_files(view.image)
        }
    }

    /// The defaults for a command, which knows no file.
    pub fn without_files(image: &'a Image) -> Self {
        Self {
            image,
            cluster_config: image.config(&ConfigResource::cluster()),
            files: Arc::default(),
            local_file: ConfigLayers::default(),
            is_file_of_brokers: false,
        }
    }

    /// The value of a topic key that this broker applies to topics that do not set it; `None` if the key has no value.
    pub(crate) fn default_on(
        &self,
        key: &'static ConfigKey,
        broker: BrokerId,
    ) -> Result<Option<Cow<'_, str>>, UnknownFile> {
        let own_value = dynamic_value(key, |name| {
            self.image.config_value(&ConfigResource::broker(broker), name)
        });
        if let Some(text) = own_value.or_else(|| self.cluster_value(key)) {
            return Ok(Some(text.into()));
        }
        if key.behind.is_empty() || self.image.is_sessionless(broker) {
            return Ok(self.local_value(key));
        }
        if let Ok(values) = self.file_of(broker) {
            return Ok(values.get(key.name).map(Cow::from));
        }
        let stated_value = self.local_file.resolve(key);
        let is_stated = self.is_file_of_brokers && stated_value.source != ConfigSource::Default;
        if is_stated { Ok(stated_value.value) } else { Err(UnknownFile) }
    }

    /// The values in the file of this broker by topic key, or the reason why they are unknown.
    pub(crate) fn file_of(&self, id: BrokerId) -> Result<&BTreeMap<&'static str, String>, &str> {
        let broker = self.image.broker(id).ok_or("it is not registered")?;
        match self.report_of(broker) {
            Some(file) => file.values.as_ref().map_err(String::as_str),
            None if broker.fenced => Err("it is down"),
            None => Err("it has not responded yet"),
        }
    }

    /// Whether the first request to a running broker for its file has not ended.
    pub fn has_pending_file(&self) -> bool {
        unfenced_kafka_brokers(self.image).any(|broker| self.report_of(broker).is_none())
    }

    fn report_of(&self, broker: &BrokerRegistration) -> Option<&ReportedFile> {
        self.files.get(&broker.id).filter(|file| file.broker_epoch == broker.epoch)
    }

    /// The default of a topic key that is stored for all brokers.
    pub fn cluster_value(&self, key: &ConfigKey) -> Option<&'a str> {
        dynamic_value(key, |name| self.cluster_config?.get(name))
    }

    /// The value of a topic key by this node's file and Kafka's defaults.
    pub(crate) fn local_value(&self, key: &'static ConfigKey) -> Option<Cow<'a, str>> {
        self.local_file.resolve(key).value
    }
}

/// All that [`BrokerValues`] reads and that changes while a node runs. It is the key of a cache for such values.
pub struct BrokerValuesMark {
    registrations: Registrations,
    /// The dynamic configurations of brokers, the cluster-wide one included.
    configs: Vec<ConfigurationImage>,
    files: Arc<ReportedFiles>,
    is_kafka_3_9: bool,
}

impl BrokerValuesMark {
    pub(crate) fn of(view: &ReadContext<'_>) -> Self {
        let configs = view.image.configs_of_kind(ConfigKind::Broker);
        Self {
            registrations: view.image.registrations(),
            configs: configs.map(|(_, config)| config.clone()).collect(),
            files: view.broker_files.current(),
            is_kafka_3_9: kafka_3_9::has_only_3_9_brokers(view.image),
        }
    }
}

/// The files are compared by their address, so that no request reads them all.
impl PartialEq for BrokerValuesMark {
    fn eq(&self, other: &Self) -> bool {
        let Self { registrations, configs, files, is_kafka_3_9 } = self;
        *registrations == other.registrations
            && *configs == other.configs
            && Arc::ptr_eq(files, &other.files)
            && *is_kafka_3_9 == other.is_kafka_3_9
    }
}

/// The default of a topic key in one dynamic configuration of brokers, whose values `get` returns. Brokers ignore the
/// synonyms in minutes and hours there, and invalid values, which controllers store unchecked.
pub fn dynamic_value<'a>(
    key: &ConfigKey,
    get: impl FnOnce(&str) -> Option<&'a str>,
) -> Option<&'a str> {
    // Only the topic key has a lower limit. For brokers, every negative retention is unlimited.
    let is_unlimited =
        |text: &str| key.name == "retention.ms" && text.trim().parse::<i64>().is_ok();
    get(key.behind.first()?.name).filter(|text| parse(key, text).is_ok() || is_unlimited(text))
}
