//! Finalized feature levels, and the state that control records define: kraft.version and the voters.

use std::sync::Arc;

use imbl::OrdMap;

use crate::base::features::{self, ELR_VERSION, KRAFT_VERSION, METADATA_VERSION};
use crate::base::ids::{BrokerId, Offset, Stamp, Voter};
use crate::records::FeatureLevelRecord;

use super::error::ApplyError;

/// Finalized features.
#[derive(Clone, Debug, Default)]
pub struct FeaturesImage {
    levels: OrdMap<String, FinalizedLevel>,
    kraft_version: i16,
    voters: Arc<Vec<Voter>>,
    /// For each voter, the record that gave the quorum its address. `None` if that is not in the
    /// applied log: the voter is among the first ones, or a snapshot has it.
    address_stamps: Arc<Vec<Option<Stamp>>>,
    pub(super) migrated_to_kafka_by: Option<BrokerId>,
    pub(super) last_change_offset: Option<Offset>,
}

#[derive(Clone, Debug)]
struct FinalizedLevel {
    level: i16,
    stamp: Stamp,
}

impl FeaturesImage {
    /// The level of `metadata.version`; `None` before the bootstrap records.
    pub fn metadata_version(&self) -> Option<i16> {
        self.levels.get(METADATA_VERSION).map(|finalized_feature| finalized_feature.level)
    }
    /// The finalized level of this feature; 0 if it has none.
    pub(crate) fn level(&self, name: &str) -> i16 {
        match name {
            KRAFT_VERSION => self.kraft_version,
            name => self.levels.get(name).map_or(0, |finalized_feature| finalized_feature.level),
        }
    }
    /// Whether partitions keep eligible leader replicas.
    pub fn elr_enabled(&self) -> bool {
        self.level(ELR_VERSION) > 0
    }
    /// Name, level and last change of each feature, ordered by name; with `metadata.version`, without
    /// `kraft.version`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i16, Stamp)> {
        self.levels.iter().map(|(name, finalized_feature)| {
            (name.as_str(), finalized_feature.level, finalized_feature.stamp)
        })
    }
    /// The last offset of the newest batch that changed a feature: Kafka's `FinalizedFeaturesEpoch`.
    pub fn epoch(&self) -> Option<Offset> {
        self.last_change_offset
    }
    /// The level of `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version
    }
    /// The voters of the newest KRaftVoters control record; empty if there was none.
    pub fn voters(&self) -> &Arc<Vec<Voter>> {
        &self.voters
    }
    /// The last leader of this quorum if it migrated to Kafka's controllers, which are the voters now. Only
    /// they write this log from then on.
    pub fn handed_over_by(&self) -> Option<BrokerId> {
        self.migrated_to_kafka_by
    }

    pub(super) fn get(&self, name: &str) -> Option<(i16, Stamp)> {
        self.levels
            .get(name)
            .map(|finalized_feature| (finalized_feature.level, finalized_feature.stamp))
    }

    /// FeatureLevelRecord: sets a level; level 0 removes the feature.
    pub(super) fn set_level(
        &mut self,
        record: &FeatureLevelRecord,
        stamp: Stamp,
    ) -> Result<(), ApplyError> {
        if record.name == KRAFT_VERSION {
            return Ok(());
        }
        let is_supported = match features::find(&record.name) {
            Some(feature) => feature.supports(record.feature_level),
            None => record.feature_level == 0,
        };
        if !is_supported {
            return Err(ApplyError::BadFeatureLevel(record.name.clone(), record.feature_level));
        }
        if record.feature_level == 0 {
            self.levels.remove(&record.name);
        } else {
            self.levels
                .insert(record.name.clone(), FinalizedLevel { level: record.feature_level, stamp });
        }
        self.last_change_offset = self.last_change_offset.max(Some(stamp.offset));
        Ok(())
    }

    pub(super) fn set_kraft_version(&mut self, level: i16) {
        self.kraft_version = level;
    }

    /// The first record with a present address of a voter, if the quorum had other addresses before.
    pub(crate) fn all_voters_moved_since(&self) -> Option<Stamp> {
        self.address_stamps.iter().copied().min().flatten()
    }

    /// `stamp` is `None` for the voters of a snapshot.
    pub(super) fn set_voters(&mut self, voters: Vec<Voter>, stamp: Option<Stamp>) {
        let shares_address = |old: &Voter, new: &Voter| {
            let mut endpoints = old.endpoints.iter();
            endpoints.any(|a| new.endpoints.iter().any(|b| (&a.host, a.port) == (&b.host, b.port)))
        };
        let address_stamp = |new: &Voter| {
            let mut old_voters = self.voters.iter().zip(self.address_stamps.iter());
            match old_voters.find(|(old, _)| shares_address(old, new)) {
                Some((_, old_stamp)) => *old_stamp,
                None if self.voters.is_empty() || new.endpoints.is_empty() => None,
                None => stamp,
            }
        };
        self.address_stamps = Arc::new(voters.iter().map(address_stamp).collect());
        self.voters = Arc::new(voters);
    }
}
