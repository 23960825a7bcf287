//! The values that the records of a batch replace. The log has only new values.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::base::ids::{ConfigResource, PartitionIndex, TopicId};
use crate::image::{Image, Partition, QuotaEntity};
use crate::records::PartitionChangeRecord;

/// The state before a batch, with the changes of those of its records that were described already. That is cheaper than
/// applying them to a copy of the image.
pub struct PreviousState<'a> {
    pub(super) image: &'a Image,
    configs: BTreeMap<(ConfigResource, String), Option<String>>,
    quotas: BTreeMap<(QuotaEntity, String), Option<f64>>,
    partitions: FxHashMap<(TopicId, PartitionIndex), Partition>,
}

impl<'a> PreviousState<'a> {
    /// `image`: the state before the batch.
    pub fn new(image: &'a Image) -> Self {
        let (configs, quotas, partitions) = Default::default();
        Self { image, configs, quotas, partitions }
    }

    /// Notes a new value, and returns the old one. `None`: not set.
    pub(super) fn replace_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<&str>,
    ) -> Option<String> {
        let replaced_value =
            self.configs.insert((resource.clone(), key.to_owned()), value.map(str::to_owned));
        replaced_value.unwrap_or_else(|| self.image.config_value(resource, key).map(str::to_owned))
    }

    /// Works like `replace_config`, but for a quota.
    pub(super) fn replace_quota(
        &mut self,
        entity: &QuotaEntity,
        key: &str,
        value: Option<f64>,
    ) -> Option<f64> {
        let replaced_value = self.quotas.insert((entity.clone(), key.to_owned()), value);
        replaced_value.unwrap_or_else(|| self.image.quota(entity)?.get(key).copied())
    }

    /// Notes a change, and returns the partition before and after it. `None`: the batch has created the partition.
    pub(super) fn change_partition(
        &mut self,
        change: &PartitionChangeRecord,
    ) -> Option<(Partition, &Partition)> {
        let key = (change.topic_id, change.partition_id);
        let old_partition = self
            .partitions
            .remove(&key)
            .or_else(|| Some(self.image.partition(key.0, key.1)?.to_owned()))?;
        let new_partition = old_partition.merge(change).ok()?;
        Some((old_partition, self.partitions.entry(key).or_insert(new_partition)))
    }
}
