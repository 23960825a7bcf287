//! UpdateFeatures.

use anyhow::Result;
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// UpdateFeatures. Levels that a cluster cannot come back from are only validated.
pub(crate) fn draw_update_features(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let version = generator.random_version::<UpdateFeaturesRequest>();
    let updates = generator.pick_several(|generator| {
        let feature_levels: &[(&str, &[i16])] = &[
            ("metadata.version", &[33, 32, 30, 29, 7, 6, 34, 0, -1]),
            ("metadata.version", &[14, 15, 16, 17, 18, 20, 21, 23, 24, 28, 29, 30, 31, 32, 33]),
            ("group.version", &[0, 1, 1, 2]),
            ("transaction.version", &[0, 1, 2, 2, 3]),
            ("eligible.leader.replicas.version", &[1, 0, 1, 2]),
            ("share.version", &[0, 1, 2, 3]),
            ("streams.version", &[0, 1]),
            ("kraft.version", &[0, 1, 2]),
            ("no.such.feature", &[0, 1]),
            ("", &[1]),
        ];
        let (feature, levels) = generator.pick_one(feature_levels);
        FeatureUpdateKey::default()
            .with_feature(str_bytes(feature))
            .with_max_version_level(generator.pick_one(levels))
            .with_allow_downgrade(version == 0 && generator.percent_chance(30))
            .with_upgrade_type(if version == 0 {
                1
            } else {
                generator.pick_one(&[1, 1, 2, 3, 0, 4])
            })
    });
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(updates)
        .with_validate_only(version > 0 && generator.percent_chance(40));
    EncodedRequest::new(&request, version)
}
