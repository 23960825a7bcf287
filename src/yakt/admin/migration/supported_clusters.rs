//! Clusters that YAKt cannot continue: with brokers before Kafka 3.9, at too low a `metadata.version`, or during their
//! migration from ZooKeeper. Each would seem to work until a broker restarts.

use anyhow::Result;

use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use yakt_core::base::features::{KRAFT_VERSION, METADATA_VERSION, METADATA_VERSION_MIN, gate};
use yakt_core::base::ids::listed;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;

/// `ZkMigrationState.MIGRATION`: the controllers write to ZooKeeper as well, and serve brokers in ZooKeeper mode.
const MIGRATION: i8 = 1;
/// `ZkMigrationState.PRE_MIGRATION`: the metadata is only in ZooKeeper.
const PRE_MIGRATION: i8 = 2;

/// The reasons why YAKt cannot continue this cluster. Reads its log again, so it blocks.
pub(super) fn unsupported_reasons(copies: &KafkaQuorumCopies) -> Vec<String> {
    unsupported_reasons_in_state(&copies.image, zookeeper_migration_state(copies))
}

/// Works like `unsupported_reasons`, but for an image, and the state of its migration from ZooKeeper.
pub(super) fn unsupported_reasons_in_state(
    image: &Image,
    zookeeper_state: Result<Option<i8>>,
) -> Vec<String> {
    let zookeeper = match zookeeper_state {
        Ok(state) => state.and_then(unfinished_zookeeper_migration),
        Err(error) => Some(format!("cannot read the state of the ZooKeeper migration: {error:#}")),
    };
    [zookeeper, check_broker_versions(image), check_metadata_version(image)]
        .into_iter()
        .flatten()
        .collect()
}

/// The last ZkMigrationStateRecord of the newest copy that has one. The image does not keep it, so a backup has none.
/// The flag `isMigratingZkBroker` is no substitute: a broker that was retired during the migration keeps it.
fn zookeeper_migration_state(copies: &KafkaQuorumCopies) -> Result<Option<i8>> {
    if !has_zookeeper_records(&copies.image) {
        return Ok(None);
    }
    for copy in &copies.copies {
        let state =
            last_zookeeper_state(copy.log.first_state_batches()?.chain(copy.log.batches()))?;
        if state.is_some() {
            return Ok(state);
        }
    }
    Ok(None)
}

/// Whether a cluster with this image can be in a migration from ZooKeeper.
fn has_zookeeper_records(image: &Image) -> bool {
    image.features().metadata_version() <= Some(gate::KAFKA_3_9)
}

/// The state in the last ZkMigrationStateRecord of these batches.
fn last_zookeeper_state(batches: impl Iterator<Item = Result<Batch>>) -> Result<Option<i8>> {
    let mut state = None;
    for batch in batches {
        for record in batch?.decode()? {
            if let Record::ZkMigrationState(record) = record {
                state = Some(record.zk_migration_state);
            }
        }
    }
    Ok(state)
}

fn unfinished_zookeeper_migration(state: i8) -> Option<String> {
    let consequence = match state {
        PRE_MIGRATION => {
            "the topics are only in ZooKeeper, and brokers would mark their partitions as stray"
        }
        MIGRATION => "brokers in ZooKeeper mode would get no metadata, and ZooKeeper no updates",
        _ => return None,
    };
    Some(format!(
        "the migration from ZooKeeper is not finalized: {consequence}. Complete it with Kafka's controllers; its last \
         step restarts them without zookeeper.metadata.migration.enable"
    ))
}

/// YAKt writes the voters to the log (`kraft.version` 1), which older brokers do not support.
fn check_broker_versions(image: &Image) -> Option<String> {
    let is_supported = |broker: &BrokerRegistration| {
        let supports =
            |feature, level| broker.supports(feature).is_some_and(|range| range.1 >= level);
        // A broker of 3.9 omits the first at an older controller. In ZooKeeper mode it registers only the current
        // level of the second.
        supports(KRAFT_VERSION, 1) || supports(METADATA_VERSION, gate::KAFKA_3_9)
    };
    let outdated_brokers: Vec<_> =
        image.brokers().filter(|broker| !is_supported(broker)).map(|broker| broker.id).collect();
    (!outdated_brokers.is_empty()).then(|| {
        format!(
            "these brokers are older than Kafka 3.9, and could not restart with YAKt: {}. Upgrade them first, or \
             unregister those that are retired (kafka-cluster.sh unregister)",
            listed(outdated_brokers)
        )
    })
}

/// Logs from before Kafka 3.3 have no level at all.
fn check_metadata_version(image: &Image) -> Option<String> {
    let is_old = image.features().metadata_version() < Some(METADATA_VERSION_MIN);
    (is_old && image.brokers().len() > 0).then(|| {
        "metadata.version is below 3.3-IV3: raise it first (kafka-features.sh upgrade)".to_owned()
    })
}
