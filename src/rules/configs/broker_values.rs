//! The value of a topic key that a broker applies. The layers are those of [`ConfigLayers`], but of that broker and not of
//! this node: the topic, the broker's dynamic configuration, the cluster-wide defaults, and the broker's file.
//!
//! The metadata has the first three. A file is known only if its broker has reported it ([`ReportedFiles`]).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::values::parse;
use super::{ConfigLayers, MIN_INSYNC_REPLICAS};
use crate::ids::{BrokerEpoch, BrokerId, ConfigResource};
use crate::image::{ConfigurationImage, Image};
use crate::rules::ReadContext;
use crate::rules::config_keys::{self, ConfigKey, TOPIC};

/// What the brokers have reported of their files.
pub(crate) type ReportedFiles = BTreeMap<BrokerId, ReportedFile>;

/// What one process of a broker applies where nothing is set dynamically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReportedFile {
    /// The registration of that process. A broker reads its file only when it starts.
    pub(crate) broker_epoch: BrokerEpoch,
    /// The values by topic key, or the reason why the broker has not reported them.
    pub(crate) values: Result<BTreeMap<&'static str, String>, String>,
}

/// The defaults that brokers apply to topics. Make it once for a request: each question then costs a few lookups.
pub(crate) struct BrokerValues<'a> {
    image: &'a Image,
    cluster_config: Option<&'a ConfigurationImage>,
    /// The brokers that have a dynamic configuration.
    broker_configs: BTreeMap<BrokerId, &'a ConfigurationImage>,
    /// This node's file, which stands in for an unknown one.
    local_file: ConfigLayers<'a>,
}

impl<'a> BrokerValues<'a> {
    pub(crate) fn of(view: &ReadContext<'a>) -> Self {
        let ConfigLayers { given, is_kafka_3_9, .. } = ConfigLayers::of(view);
        let local_file = ConfigLayers { given, is_kafka_3_9, ..ConfigLayers::default() };
        Self { local_file, ..Self::without_file(view.image) }
    }

    /// The defaults for a command, which has no file of a node.
    pub(crate) fn without_file(image: &'a Image) -> Self {
        let config = |id| Some((id, image.config(&ConfigResource::broker(id))?));
        Self {
            image,
            cluster_config: image.config(&ConfigResource::cluster()),
            broker_configs: image.brokers().filter_map(|broker| config(broker.id)).collect(),
            local_file: ConfigLayers::default(),
        }
    }

    /// The highest `min.insync.replicas` that one of these brokers applies to the topic, because each of them can become
    /// its leader. It is at least 1, and not limited to the number of replicas. This node's file stands in for theirs.
    pub(crate) fn min_isr(&self, topic: &str, brokers: &[BrokerId]) -> usize {
        let number = |text: &str| text.trim().parse().unwrap_or(1).max(1);
        if let Some(text) =
            self.image.config_value(&ConfigResource::topic(topic), MIN_INSYNC_REPLICAS)
        {
            return number(text);
        }
        let Some(key) = config_keys::find(TOPIC, MIN_INSYNC_REPLICAS) else { return 1 };
        let value_in = |config: Option<&'a ConfigurationImage>| {
            dynamic_value(key, |name| config?.get(name)).map(number)
        };
        let shared_value = value_in(self.cluster_config)
            .or_else(|| self.local_value(key).as_deref().map(number))
            .unwrap_or(1);
        let value_on = |id| value_in(self.broker_configs.get(id).copied()).unwrap_or(shared_value);
        brokers.iter().map(value_on).max().unwrap_or(shared_value)
    }

    /// The value of a topic key by this node's file and Kafka's defaults.
    pub(crate) fn local_value(&self, key: &'static ConfigKey) -> Option<Cow<'a, str>> {
        self.local_file.resolve(key).value
    }
}

/// The default of a topic key in one dynamic configuration of brokers, whose values `get` returns. Brokers ignore the
/// synonyms in minutes and hours there, and invalid values, which controllers store unchecked.
pub(crate) fn dynamic_value<'a>(
    key: &ConfigKey,
    get: impl FnOnce(&str) -> Option<&'a str>,
) -> Option<&'a str> {
    // Only the topic key has a lower limit. For brokers, every negative retention is unlimited.
    let is_unlimited =
        |text: &str| key.name == "retention.ms" && text.trim().parse::<i64>().is_ok();
    get(key.behind.first()?.name).filter(|text| parse(key, text).is_ok() || is_unlimited(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, broker_ids};

    #[test]
    fn min_isr_is_the_highest_value_among_the_brokers() {
        let min_isr = |cluster: &TestCluster, ids: &[i32]| {
            BrokerValues::of(&cluster.decision_context(0)).min_isr("t", &broker_ids(ids))
        };
        let set = |cluster: TestCluster, resource, value| {
            cluster.with_config(resource, MIN_INSYNC_REPLICAS, value)
        };
        let broker = |id| ConfigResource::broker(BrokerId(id));
        let mut cluster = TestCluster::at_version(crate::features::METADATA_VERSION_MIN)
            .with_brokers(3)
            .with_topic("t", &[&[1, 2, 3]]);
        assert_eq!(min_isr(&cluster, &[1, 2]), 1);
        cluster.settings.given.insert(MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned());
        let controller = broker(cluster.settings.node_id.0);
        let cluster = set(cluster, controller, "9");
        assert_eq!(min_isr(&cluster, &[1, 2]), 2, "no broker applies the controller's value");
        let cluster = set(cluster, ConfigResource::cluster(), "3");
        let cluster = set(set(set(cluster, broker(1), "1"), broker(2), "4"), broker(3), "0");
        let results = [&[1][..], &[1, 2], &[1, 3], &[]].map(|ids| min_isr(&cluster, ids));
        assert_eq!(results, [1, 4, 3, 3]);
        assert_eq!(min_isr(&set(cluster, ConfigResource::topic("t"), "2"), &[1, 2]), 2);
    }
}
