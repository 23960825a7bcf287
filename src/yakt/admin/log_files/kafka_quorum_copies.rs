//! Reads and compares the copies of the metadata log that Apache's controllers left. Brokers keep
//! such a copy as well, and theirs may be the newest.
//!
//! No file says what was committed. Of the copies of a majority, the one whose last batch has the latest epoch, and
//! among these the greatest offset, holds everything that was committed. This is the rule by which Kafka grants votes
//! (`KafkaRaftClient.handleVoteRequest`, 4.3.1). That copy is taken whole: entries that no majority had yet can become
//! committed, as after any election.
//!
//! The directories are not changed.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::kafka_metadata_dir::KafkaMetadataDir;
use crate::format::meta_properties::MetaProperties;
use yakt_core::base::ids::{BrokerId, Epoch, NO_BROKER, SKIPPED_EPOCHS};
use yakt_core::image::Image;

/// The copies of the metadata log that the nodes of a quorum left.
#[derive(Debug)]
pub(crate) struct KafkaQuorumCopies {
    /// The copies. The first one is used.
    pub copies: Vec<KafkaMetadataDir>,
    /// The state at the end of the first copy.
    pub image: Image,
    /// The known addresses of the controllers.
    pub controllers: Vec<(String, u16)>,
    /// Whether the copies are known to have everything that was committed, however few they are.
    pub is_complete: bool,
}

impl KafkaQuorumCopies {
    /// Reads these directories, each of a different controller or broker of one cluster. Blocks.
    pub(crate) fn read(directories: &[PathBuf]) -> Result<Self> {
        let copies = directories.iter().map(|directory| KafkaMetadataDir::read(directory));
        let mut copies = copies.collect::<Result<Vec<_>>>()?;
        copies.sort_by_key(|copy| Reverse(copy.end));
        let (best_copy, other_copies) = copies.split_first().context("no directory is named")?;
        let mut seen_node_ids = BTreeSet::from([best_copy.owner.node_id]);
        for other_copy in other_copies {
            ensure!(
                other_copy.owner.cluster_id == best_copy.owner.cluster_id,
                "{} belongs to cluster {}, and {} to cluster {}",
                best_copy.directory.display(),
                best_copy.owner.cluster_id,
                other_copy.directory.display(),
                other_copy.owner.cluster_id
            );
            ensure!(
                seen_node_ids.insert(other_copy.owner.node_id),
                "{} is a second copy of node {}",
                other_copy.directory.display(),
                other_copy.owner.node_id.0
            );
        }
        let image = best_copy.image().with_context(|| best_copy.directory.display().to_string())?;
        let endpoints = image.features().voters().iter().flat_map(|voter| &voter.endpoints);
        let controllers =
            endpoints.map(|endpoint| (endpoint.host.clone(), endpoint.port)).collect();
        Ok(Self { copies, image, controllers, is_complete: false })
    }

    /// The copy that is used.
    pub(crate) fn best(&self) -> &KafkaMetadataDir {
        // `read` ensures that there is one.
        &self.copies[0]
    }

    /// The first epoch of the new quorum. No controller has been in this epoch, or in a later one.
    pub(crate) fn next_epoch(&self) -> Epoch {
        let known_epochs =
            self.copies.iter().map(|copy| copy.quorum_state.epoch.max(copy.end.epoch));
        known_epochs.max().unwrap_or_default().saturating_add(SKIPPED_EPOCHS)
    }

    /// The last known voters: those in the log, or those in the configuration of the newest copy's owner.
    pub(crate) fn voters(&self) -> Vec<BrokerId> {
        let features = self.image.features();
        if features.kraft_version() > 0 {
            return features.voters().iter().map(|voter| voter.id).collect();
        }
        let mut configured_voters = self.copies.iter().map(|copy| &copy.quorum_state.voters);
        configured_voters.find(|voters| !voters.is_empty()).cloned().unwrap_or_default()
    }

    /// Whether this copy belongs to a broker. Brokers may run, and their copies do not count towards a
    /// majority.
    pub(crate) fn is_brokers(&self, copy: &KafkaMetadataDir) -> bool {
        let id = copy.owner.node_id;
        self.image.broker(id).is_some() && !self.voters().contains(&id)
    }

    /// The owner of this copy, as messages name it.
    pub(crate) fn owner_name(&self, copy: &KafkaMetadataDir) -> String {
        describe_owner(&copy.owner, self.is_brokers(copy))
    }
}

/// The owner of a copy, as messages name it.
pub(crate) fn describe_owner(owner: &MetaProperties, is_broker: bool) -> String {
    match owner.node_id {
        NO_BROKER => "backup".to_owned(),
        BrokerId(id) if is_broker => format!("broker {id}"),
        BrokerId(id) => format!("controller {id}"),
    }
}
