//! The first records of a new leader.
//!
//! In a log without a metadata.version these are the bootstrap records from formatting (feature levels first,
//! then SCRAM credentials), within a metadata transaction. In any other log there are none, unless the
//! previous leader left a transaction open, which is then aborted (`ActivationRecordsGenerator`, 4.3.1).

use super::configs::MIN_INSYNC_REPLICAS;
use crate::base::features::{self, gate};
use crate::base::ids::ConfigKind;
use crate::image::Image;
use crate::records::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord,
    FeatureLevelRecord, Record,
};
use crate::settings::Settings;

/// The records that a new leader writes on this image, in one batch; often none.
pub fn activation(image: &Image, bootstrap: &[Record], settings: &Settings) -> Vec<Record> {
    let mut records = Vec::new();
    if image.open_transaction().is_some() {
        let reason = Some("Controller failover".to_owned());
        records.push(AbortTransactionRecord { reason }.into());
    }
    // During a bootstrap transaction the metadata.version is not valid yet.
    let is_bootstrapped = image.features().metadata_version().is_some();
    if !is_bootstrapped || image.open_transaction() == Some(TRANSACTION) {
        records.extend(initial_records(bootstrap, settings));
    }
    records
}

/// Kafka's name for the transaction around the first records.
const TRANSACTION: &str = "Bootstrap records";

fn initial_records(bootstrap: &[Record], settings: &Settings) -> Vec<Record> {
    let mut records = bootstrap.to_vec();
    if bootstrap_feature_level(bootstrap, features::ELR_VERSION) > 0 {
        // ELR needs a `min.insync.replicas` that all controllers agree on.
        let config = ConfigRecord {
            resource_type: ConfigKind::Broker as i8,
            resource_name: String::new(),
            name: MIN_INSYNC_REPLICAS.to_owned(),
            value: Some(settings.min_insync_replicas.to_string()),
        };
        records.push(config.into());
    }
    if bootstrap_feature_level(bootstrap, features::METADATA_VERSION) >= gate::TRANSACTIONS {
        let name = Some(TRANSACTION.to_owned());
        records.insert(0, BeginTransactionRecord { name }.into());
        records.push(EndTransactionRecord {}.into());
    }
    records
}

/// The bootstrap records of a cluster that was formatted with this metadata.version and no other options:
/// metadata.version first, then the other features by name.
pub fn default_seeds(metadata_version: i16) -> Vec<Record> {
    let mut other_features: Vec<_> = features::user_features()
        .map(|feature| (feature.name, feature.default_level(metadata_version)))
        .filter(|(_, level)| *level > 0)
        .collect();
    other_features.sort_unstable();
    seeds(metadata_version, other_features)
}

/// The bootstrap records of a cluster that was formatted with these levels, with metadata.version first.
pub fn seeds<'a>(
    metadata_version: i16,
    other_features: impl IntoIterator<Item = (&'a str, i16)>,
) -> Vec<Record> {
    let first_feature = (features::METADATA_VERSION, metadata_version);
    let level = |(name, feature_level): (&str, i16)| {
        FeatureLevelRecord { name: name.to_owned(), feature_level }.into()
    };
    std::iter::once(first_feature).chain(other_features).map(level).collect()
}

fn bootstrap_feature_level(bootstrap: &[Record], name: &str) -> i16 {
    let mut levels = bootstrap.iter().rev().filter_map(|record| match record {
        Record::FeatureLevel(level) if level.name == name => Some(level.feature_level),
        _ => None,
    });
    levels.next().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Stamp;

    fn record_names(records: &[Record]) -> Vec<String> {
        let format_record = |record: &Record| match record {
            Record::FeatureLevel(level) => format!("{}={}", level.name, level.feature_level),
            Record::Config(config) => {
                format!("{}={}", config.name, config.value.as_deref().unwrap_or("null"))
            }
            other => other.name().to_owned(),
        };
        records.iter().map(format_record).collect()
    }

    fn image_from_records(records: &[Record]) -> Image {
        let mut image = Image::default();
        for (offset, record) in (0..).zip(records) {
            image.apply(record, Stamp { offset, time: 0 }).unwrap();
        }
        image
    }

    #[test]
    fn new_cluster_starts_with_formatted_feature_levels() {
        let records = activation(&Image::default(), &default_seeds(30), &Settings::default());
        let expected = [
            "BeginTransactionRecord",
            "metadata.version=30",
            "eligible.leader.replicas.version=1",
            "group.version=1",
            "share.version=1",
            "streams.version=1",
            "transaction.version=2",
            "min.insync.replicas=1",
            "EndTransactionRecord",
        ];
        assert_eq!(record_names(&records), expected);
        assert_eq!(
            activation(&image_from_records(&records), &default_seeds(30), &Settings::default()),
            []
        );
    }

    #[test]
    fn older_versions_bootstrap_without_transaction() {
        let records = activation(&Image::default(), &default_seeds(12), &Settings::default());
        assert_eq!(record_names(&records), ["metadata.version=12"]);
    }

    #[test]
    fn open_transaction_of_previous_leader_is_aborted() {
        let bootstrap = activation(&Image::default(), &default_seeds(30), &Settings::default());
        let records = activation(
            &image_from_records(&bootstrap[..3]),
            &default_seeds(30),
            &Settings::default(),
        );
        assert_eq!(record_names(&records[..1]), ["AbortTransactionRecord"]);
        assert_eq!(record_names(&records[1..]), record_names(&bootstrap));

        let mut log = bootstrap;
        log.push(BeginTransactionRecord { name: None }.into());
        let records =
            activation(&image_from_records(&log), &default_seeds(30), &Settings::default());
        assert_eq!(record_names(&records), ["AbortTransactionRecord"]);
    }
}
