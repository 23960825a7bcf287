//! The feature levels of a new cluster (`Formatter.calculateEffectiveFeatureLevels`, 4.3.1).

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use yakt_core::base::features::{
    FEATURES, KRAFT_VERSION, METADATA_VERSION, METADATA_VERSION_DEFAULT, METADATA_VERSIONS, find,
    metadata_version, metadata_version_named, user_features,
};
use yakt_core::records::Record;
use yakt_core::rules::activation_records::seeds;

/// The levels of a new cluster: metadata.version, and the other enabled features.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialFeatureLevels {
    /// Level of metadata.version.
    pub metadata_version: i16,
    /// Levels above 0 of the others, kraft.version excepted.
    pub others: BTreeMap<&'static str, i16>,
}

impl InitialFeatureLevels {
    /// Reads `--release-version` and the `--feature name=level` options. `kraft_version` follows from how the
    /// voters are given; an option can only repeat it.
    pub fn choose(
        release: Option<&str>,
        options: &[String],
        kraft_version: i16,
    ) -> anyhow::Result<Self> {
        let requested_levels = parse_feature_options(options)?;
        let metadata_version = match (release, requested_levels.get(METADATA_VERSION)) {
            (Some(_), Some(_)) => bail!(
                "use --release-version instead of --feature {METADATA_VERSION}=X to avoid ambiguity"
            ),
            (Some(release), None) => level_of_release(release)?,
            (None, Some(level)) => *level,
            (None, None) => METADATA_VERSION_DEFAULT,
        };
        if let Some(level) = requested_levels.get(KRAFT_VERSION) {
            ensure!(
                *level == kraft_version,
                "--feature {KRAFT_VERSION}={level}: it must be {kraft_version}, since it is 1 where \
                 the voters are in the log and 0 where they are in controller.quorum.voters"
            );
        }
        let mut other_levels = BTreeMap::new();
        for feature in user_features() {
            let level = requested_levels.get(feature.name).copied();
            let level = level.unwrap_or_else(|| feature.default_level(metadata_version));
            if let Some(required_level) = feature.metadata_version_for(level) {
                ensure!(
                    metadata_version >= required_level,
                    "{} could not be set to {level} because it depends on {METADATA_VERSION} level {required_level}",
                    feature.name
                );
            }
            if level > 0 {
                other_levels.insert(feature.name, level);
            }
        }
        Ok(Self { metadata_version, others: other_levels })
    }

    /// The records, with metadata.version first.
    pub fn records(&self) -> Vec<Record> {
        seeds(self.metadata_version, self.others.iter().map(|(name, level)| (*name, *level)))
    }

    /// The name of metadata.version, for example `4.3-IV0`.
    pub(crate) fn version_name(&self) -> String {
        metadata_version(self.metadata_version).map_or_else(String::new, ToString::to_string)
    }
}

fn parse_feature_options(options: &[String]) -> anyhow::Result<BTreeMap<&'static str, i16>> {
    let mut requested_levels = BTreeMap::new();
    for option in options {
        let (name, level) = option
            .split_once('=')
            .with_context(|| format!("--feature {option}: it must be feature=level"))?;
        let name = name.trim();
        let level = level.trim();
        let feature = find(name).with_context(|| {
            let known_features: Vec<&str> = FEATURES.iter().map(|feature| feature.name).collect();
            format!(
                "--feature {option}: there is no such feature; there are {}",
                known_features.join(", ")
            )
        })?;
        let (min_level, max_level) = (feature.min, feature.max);
        let level =
            level.parse().ok().filter(|level| feature.supports(*level)).with_context(|| {
                format!("--feature {option}: its level must be a whole number from {min_level} to {max_level}")
            })?;
        ensure!(
            requested_levels.insert(feature.name, level).is_none(),
            "--feature {name} is given twice"
        );
    }
    Ok(requested_levels)
}

fn level_of_release(release: &str) -> anyhow::Result<i16> {
    let version = metadata_version_named(release.trim()).with_context(|| {
        let known_versions: Vec<String> =
            METADATA_VERSIONS.iter().map(ToString::to_string).collect();
        format!(
            "--release-version {release}: there is no such version; there are {}",
            known_versions.join(", ")
        )
    })?;
    Ok(version.level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_levels(release: Option<&str>, options: &[&str], expected: Result<&str, &str>) {
        let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
        match (InitialFeatureLevels::choose(release, &options, 1), expected) {
            (Ok(levels), Ok(expected)) => {
                let texts: Vec<String> =
                    levels.others.iter().map(|(name, level)| format!(" {name}={level}")).collect();
                assert_eq!(levels.version_name() + &texts.concat(), expected);
            }
            (Err(error), Err(expected)) => {
                let error = error.to_string();
                assert!(error.contains(expected), "{error}");
            }
            (actual, _) => panic!("{actual:?}, expected {expected:?}"),
        }
    }

    #[test]
    fn levels_match_kafka_storage() {
        assert_levels(
            None,
            &[],
            Ok("4.3-IV0 eligible.leader.replicas.version=1 group.version=1 share.version=1 \
                streams.version=1 transaction.version=2"),
        );
        assert_levels(
            Some("4.4"),
            &["share.version=1"],
            Ok("4.4-IV2 eligible.leader.replicas.version=1 group.version=1 share.version=1 \
                streams.version=1 transaction.version=2"),
        );
        assert_levels(Some("3.9"), &[], Ok("3.9-IV0"));
        assert_levels(Some("4.0.1"), &["group.version=0"], Ok("4.0-IV3 transaction.version=2"));
        assert_levels(
            None,
            &["metadata.version=20", "group.version=1"],
            Ok("3.8-IV0 group.version=1"),
        );
        assert_levels(Some("3.9"), &["kraft.version=1"], Ok("3.9-IV0"));
    }

    #[test]
    fn invalid_feature_options_are_rejected() {
        assert_levels(
            Some("9.9"),
            &[],
            Err("--release-version 9.9: there is no such version; there are 3.3-IV3, "),
        );
        assert_levels(Some("3.9"), &["metadata.version=20"], Err("to avoid ambiguity"));
        assert_levels(None, &["foo=20"], Err("--feature foo=20: there is no such feature"));
        assert_levels(
            None,
            &["group.version"],
            Err("--feature group.version: it must be feature=level"),
        );
        assert_levels(None, &["group.version=7"], Err("must be a whole number from 0 to 1"));
        assert_levels(None, &["group.version=1", "group.version=0"], Err("is given twice"));
        assert_levels(None, &["kraft.version=0"], Err("it must be 1, since"));
        assert_levels(
            Some("3.9"),
            &["eligible.leader.replicas.version=1"],
            Err("because it depends on metadata.version level 23"),
        );
    }
}
