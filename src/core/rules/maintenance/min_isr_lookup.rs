//! `min.insync.replicas` for many partitions in a row, as their brokers apply it.

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, ConfigResource, TopicId};
use crate::image::{Image, PartitionView, TopicView};
use crate::rules::ReadContext;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::configs::broker_values::{BrokerValues, UnknownFile, dynamic_value};
use crate::rules::configs::config_keys::{self, ConfigKey, TOPIC};

/// How an operator makes an unknown minimum known, as the end of a sentence.
pub(crate) const MIN_ISR_REMEDY: &str = "store the brokers' value for the cluster, while all replicas are in sync: \
    kafka-configs.sh --bootstrap-server BROKER --alter --entity-type brokers --entity-default --add-config \
    min.insync.replicas=VALUE";

/// The minimum of a topic on some brokers. It is not limited to their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinIsr {
    /// The highest value that one of them is known to apply, because each can become the leader. It is at least 1.
    pub known: usize,
    /// A running broker among them that applies the value in its file, and has not reported that file.
    pub unknown_broker: Option<BrokerId>,
}

impl MinIsr {
    /// The highest value that it can have.
    pub(crate) fn highest(self) -> usize {
        if self.unknown_broker.is_some() { usize::MAX } else { self.known }
    }
}

/// The in-sync replicas that writes to a partition need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMinIsr {
    pub at_least: usize,
    /// Its leader, if that has not reported its value. Then writes can need any number up to all replicas.
    pub unknown_leader: Option<BrokerId>,
}

/// The minimum of each broker, and of the topic that was asked for last.
pub struct MinIsrLookup<'a> {
    image: &'a Image,
    /// The default of a broker that has no entry in `own_defaults`.
    shared_default: usize,
    own_defaults: BTreeMap<BrokerId, Result<usize, UnknownFile>>,
    local_value: usize,
    /// Whether a value that is unknown may become known without an operator.
    pub has_pending_file: bool,
    last_topic: Cell<Option<(TopicId, Option<usize>)>>,
}

impl<'a> MinIsrLookup<'a> {
    pub fn of(view: &ReadContext<'a>) -> Self {
        Self::new(&BrokerValues::of(view))
    }

    pub fn new(values: &BrokerValues<'a>) -> Self {
        let (image, key) = (values.image, min_isr_key());
        let shared_default = values.cluster_value(key).map_or(1, parse_min_isr);
        let own_defaults = image.brokers().filter_map(|broker| {
            let default = values.default_on(key, broker.id);
            let default = default.map(|text| text.as_deref().map_or(1, parse_min_isr));
            // A fenced broker leads no partition.
            let is_ignored = default.is_err() && broker.fenced;
            (default != Ok(shared_default) && !is_ignored).then_some((broker.id, default))
        });
        Self {
            image,
            shared_default,
            own_defaults: own_defaults.collect(),
            local_value: values.local_value(key).as_deref().map_or(1, parse_min_isr),
            has_pending_file: values.has_pending_file(),
            last_topic: Cell::new(None),
        }
    }

    /// The minimum of this topic on these brokers.
    pub fn get(&self, topic: TopicView<'_>, brokers: &[BrokerId]) -> MinIsr {
        if let Some(known) = self.own_value(topic) {
            return MinIsr { known, unknown_broker: None };
        }
        if self.own_defaults.is_empty() {
            return MinIsr { known: self.shared_default, unknown_broker: None };
        }
        let mut min_isr = MinIsr { known: 1, unknown_broker: None };
        for id in brokers {
            match self.own_defaults.get(id).copied().unwrap_or(Ok(self.shared_default)) {
                Ok(value) => min_isr.known = min_isr.known.max(value),
                Err(UnknownFile) => _ = min_isr.unknown_broker.get_or_insert(*id),
            }
        }
        min_isr
    }

    /// Adds the values of brokers whose files are known elsewhere.
    pub fn with_reported(mut self, value_in_file: impl Fn(BrokerId) -> Option<String>) -> Self {
        for (id, default) in self.own_defaults.iter_mut().filter(|(_, it)| it.is_err()) {
            *default = value_in_file(*id).as_deref().map(parse_min_isr).ok_or(UnknownFile);
        }
        self
    }

    /// The minimum by which the health and the lists judge a partition.
    pub fn of_partition(&self, partition: PartitionView<'_>) -> PartitionMinIsr {
        let (topic, replicas) = (partition.topic(), partition.replicas());
        let MinIsr { known, unknown_broker } = self.get(topic, &replicas);
        // While a value is unknown, that of the controller's file counts too, as in Kafka's controller. It can only add a problem.
        let value = if unknown_broker.is_some() { known.max(self.local_value) } else { known };
        let leader =
            partition.leader().filter(|_| unknown_broker.is_some() && value < replicas.len());
        PartitionMinIsr {
            // A partition with fewer replicas needs all of them (`Partition.effectiveMinIsr`, 4.3.1).
            at_least: value.min(replicas.len()),
            unknown_leader: leader.filter(|id| self.get(topic, &[*id]).unknown_broker.is_some()),
        }
    }

    /// Whether the default of any running broker is unknown.
    pub(crate) fn has_unknown_default(&self) -> bool {
        self.own_defaults.values().any(Result::is_err)
    }

    fn own_value(&self, topic: TopicView<'_>) -> Option<usize> {
        match self.last_topic.get() {
            Some((id, value)) if id == topic.id() => value,
            _ => {
                let resource = ConfigResource::topic(topic.name());
                let text = self.image.config_value(&resource, MIN_INSYNC_REPLICAS);
                let value = text.map(parse_min_isr);
                self.last_topic.set(Some((topic.id(), value)));
                value
            }
        }
    }
}

/// Whether brokers can take the minimum from their files. With eligible leader replicas it is always stored for the cluster.
pub fn depends_on_broker_files(image: &Image) -> bool {
    let cluster = ConfigResource::cluster();
    dynamic_value(min_isr_key(), |name| image.config_value(&cluster, name)).is_none()
}

fn min_isr_key() -> &'static ConfigKey {
    config_keys::find(TOPIC, MIN_INSYNC_REPLICAS).expect("the table has the key")
}

fn parse_min_isr(text: &str) -> usize {
    text.trim().parse().unwrap_or(1).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::features::METADATA_VERSION_MIN;
    use crate::rules::test_cluster::{TestCluster, broker_ids};

    fn cluster_without_stored_minimum() -> TestCluster {
        TestCluster::at_version(METADATA_VERSION_MIN).with_brokers(3).with_topic("t", &[&[1, 2, 3]])
    }

    /// The known minimum of the topic `t`, and the broker whose value is unknown.
    fn min_isr(cluster: &TestCluster, ids: &[i32]) -> (usize, Option<i32>) {
        let topic = cluster.image.topic_by_name("t").unwrap();
        let min_isr = MinIsrLookup::of(&cluster.decision_context(0)).get(topic, &broker_ids(ids));
        (min_isr.known, min_isr.unknown_broker.map(|id| id.0))
    }

    #[test]
    fn files_of_running_brokers_count_and_that_of_the_controller_does_not() {
        let mut cluster = cluster_without_stored_minimum();
        assert!(depends_on_broker_files(&cluster.image));
        cluster.settings.given.insert(MIN_INSYNC_REPLICAS.to_owned(), "3".to_owned());
        assert_eq!(min_isr(&cluster, &[1, 2]), (1, Some(1)));
        cluster.report_file(1, "min.insync.replicas=2");
        assert_eq!(min_isr(&cluster, &[1, 2]), (2, Some(2)));
        cluster.report_file(2, "");
        assert_eq!([min_isr(&cluster, &[1, 2]), min_isr(&cluster, &[2])], [(2, None), (1, None)]);
        let mut cluster = cluster.with_fenced_brokers(&[3]);
        assert_eq!(min_isr(&cluster, &[1, 2, 3]), (2, None));
        cluster.add_broker(1, None);
        assert_eq!(min_isr(&cluster, &[1, 2]), (1, Some(1)), "the file is of an earlier process");
        cluster.quorum.node_id = -1;
        assert_eq!(min_isr(&cluster, &[1, 2]), (3, None), "an observer is told the brokers' value");
    }

    #[test]
    fn stored_values_come_before_files() {
        let set = |cluster: TestCluster, resource, value| {
            cluster.with_config(resource, MIN_INSYNC_REPLICAS, value)
        };
        let broker = |id| ConfigResource::broker(BrokerId(id));
        let cluster = cluster_without_stored_minimum();
        cluster.report_file(3, "min.insync.replicas=7");
        let controller = broker(cluster.settings.node_id.0);
        let cluster = set(set(cluster, controller, "9"), ConfigResource::cluster(), "3");
        assert!(!depends_on_broker_files(&cluster.image));
        let cluster = set(set(set(cluster, broker(1), "1"), broker(2), "4"), broker(3), "0");
        let results = [&[1][..], &[1, 2], &[1, 3]].map(|ids| min_isr(&cluster, ids));
        assert_eq!(results, [(1, None), (4, None), (3, None)]);
        assert_eq!(min_isr(&set(cluster, ConfigResource::topic("t"), "2"), &[1, 2]), (2, None));
    }
}
