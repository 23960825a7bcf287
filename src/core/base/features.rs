//! The feature levels that this software supports. ApiVersions, the checks of registrations, formatting,
//! UpdateFeatures and the image all use this table.
//! `metadata.version` defines which records may be written, and in which versions; each other feature enables
//! one ability of the cluster. A level is a small number; 0 means "off" and is never stored.
//! (`MetadataVersion`, `Feature` and the other feature classes, 4.4.0.)

/// Defines which records the log may contain, and in which versions.
pub const METADATA_VERSION: &str = "metadata.version";
/// Whether the voters are in the log (1) or in a file (0). Control records carry it, never a
/// FeatureLevelRecord.
pub const KRAFT_VERSION: &str = "kraft.version";
/// How transaction state is written, and whether each transaction bumps the producer epoch.
pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";
/// The consumer group protocol of KIP-848.
pub(crate) const GROUP_VERSION: &str = "group.version";
/// Eligible leader replicas, KIP-966.
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Share groups, KIP-932; from level 2 on with dead-letter queues, KIP-1191.
pub(crate) const SHARE_VERSION: &str = "share.version";
/// Streams groups, KIP-1071.
pub(crate) const STREAMS_VERSION: &str = "streams.version";

/// A feature as this software supports it.
#[derive(Debug, PartialEq, Eq)]
pub struct Feature {
    /// Kafka's name for it.
    pub name: &'static str,
    /// Lowest level; 0 where the feature may be off.
    pub min: i16,
    /// Highest level that is not experimental.
    pub max: i16,
    /// For each level from 1: the lowest metadata.version at which a newly formatted cluster starts with it.
    pub default_since: &'static [i16],
    /// Lowest metadata.version that any level from 1 on needs.
    pub needs_metadata_version: i16,
}

/// All features, in the order in which they are advertised.
pub const FEATURES: &[Feature] = &[
    Feature {
        name: METADATA_VERSION,
        min: METADATA_VERSION_MIN,
        max: METADATA_VERSION_MAX,
        default_since: &[],
        needs_metadata_version: METADATA_VERSION_MIN,
    },
    feature_off_by_default(KRAFT_VERSION, &[21], METADATA_VERSION_MIN),
    feature_off_by_default(TRANSACTION_VERSION, &[24, 24], METADATA_VERSION_MIN),
    feature_off_by_default(GROUP_VERSION, &[22], METADATA_VERSION_MIN),
    feature_off_by_default(ELR_VERSION, &[26], gate::ELR),
    feature_off_by_default(SHARE_VERSION, &[28, 31], METADATA_VERSION_MIN),
    feature_off_by_default(STREAMS_VERSION, &[29], METADATA_VERSION_MIN),
];

/// Levels of `metadata.version` from which something may be written or requested. Each names the method of
/// Kafka's `MetadataVersion` (4.4.0) that checks it.
pub mod gate {
    /// No level is needed, not even a finalized one: every supported broker can read the record.
    pub const NONE: i16 = 0;
    /// Broker records carry the broker's ZooKeeper migration flag, and ZkMigrationState records the progress
    /// of the migration (`isMigrationSupported`).
    pub(crate) const ZOOKEEPER_MIGRATION: i16 = 8;
    /// SCRAM credentials (`isScramSupported`).
    pub const SCRAM: i16 = 11;
    /// An ISR that only shrinks no longer needs a new leader epoch (KAFKA-15021,
    /// `isLeaderEpochBumpRequiredOnIsrShrink`).
    pub(crate) const NO_EPOCH_BUMP_ON_SHRINK: i16 = 12;
    /// Begin, End and Abort of metadata transactions (`isMetadataTransactionSupported`).
    pub(crate) const TRANSACTIONS: i16 = 13;
    /// Delegation tokens (`isDelegationTokenSupported`).
    pub(crate) const DELEGATION_TOKENS: i16 = 14;
    /// RegisterController records, and tools that connect to controllers directly
    /// (`isControllerRegistrationSupported`).
    pub const CONTROLLER_REGISTRATION: i16 = 15;
    /// Log directory ids in broker and partition records (JBOD, `isDirectoryAssignmentSupported`).
    pub const DIRECTORIES: i16 = 17;
    /// The highest level of Kafka 3.9, the last release with ZooKeeper mode.
    pub const KAFKA_3_9: i16 = 21;
    /// Eligible leader replicas in partition records, ClearElr records (`isElrSupported`).
    pub const ELR: i16 = 23;
    /// The first level that needs brokers of Kafka 4.1.
    pub(crate) const KAFKA_4_1: i16 = 26;
    /// Cordoned log directories in broker records (`isCordonedLogDirsSupported`).
    pub(crate) const CORDONED_DIRECTORIES: i16 = 30;
    /// Access control entries with CIDR ranges as hosts (`isCidrAclSupported`): older brokers would take a
    /// range for a host name that never matches.
    pub(crate) const CIDR_ACLS: i16 = 32;
    /// UnregisterController records (`isControllerUnregistrationSupported`).
    pub const CONTROLLER_UNREGISTRATION: i16 = 33;
}

/// One level of `metadata.version`.
#[derive(Debug, PartialEq, Eq)]
pub struct MetadataVersion {
    /// Its number.
    pub level: i16,
    /// Its release, for example `4.0`.
    pub release: &'static str,
    /// Number within the release: the `n` of `4.0-IVn`.
    pub iv: u8,
    /// This level changed the format of records, so a downgrade must not cross it.
    pub changes_records: bool,
}

/// Lowest metadata.version supported.
pub const METADATA_VERSION_MIN: i16 = 7;
/// Highest metadata.version supported.
pub(crate) const METADATA_VERSION_MAX: i16 = 33;
/// The metadata.version of a new cluster if none is given. Kafka 4.4.0 starts at its newest, 33, and then
/// admits no broker of 4.3. Kafka ships brokers and controllers in one package, but operators of YAKt may
/// replace the controllers alone. Raising a level with `kafka-features` is easy; one that changed the records
/// can never be lowered again.
pub const METADATA_VERSION_DEFAULT: i16 = 30;

/// All levels from [`METADATA_VERSION_MIN`] to [`METADATA_VERSION_MAX`], ascending and without gaps.
pub const METADATA_VERSIONS: &[MetadataVersion] = &[
    metadata_version_row(7, "3.3", 3, true),
    metadata_version_row(8, "3.4", 0, true),
    metadata_version_row(9, "3.5", 0, false),
    metadata_version_row(10, "3.5", 1, false),
    metadata_version_row(11, "3.5", 2, true),
    metadata_version_row(12, "3.6", 0, false),
    metadata_version_row(13, "3.6", 1, true),
    metadata_version_row(14, "3.6", 2, true),
    metadata_version_row(15, "3.7", 0, true),
    metadata_version_row(16, "3.7", 1, false),
    metadata_version_row(17, "3.7", 2, true),
    metadata_version_row(18, "3.7", 3, false),
    metadata_version_row(19, "3.7", 4, false),
    metadata_version_row(20, "3.8", 0, false),
    metadata_version_row(21, "3.9", 0, false),
    metadata_version_row(22, "4.0", 0, false),
    metadata_version_row(23, "4.0", 1, true),
    metadata_version_row(24, "4.0", 2, false),
    metadata_version_row(25, "4.0", 3, false),
    metadata_version_row(26, "4.1", 0, false),
    metadata_version_row(27, "4.1", 1, false),
    metadata_version_row(28, "4.2", 0, false),
    metadata_version_row(29, "4.2", 1, false),
    metadata_version_row(30, "4.3", 0, true),
    metadata_version_row(31, "4.4", 0, false),
    metadata_version_row(32, "4.4", 1, true),
    metadata_version_row(33, "4.4", 2, true),
];

/// The feature of this name, if this software knows it.
pub fn find(name: &str) -> Option<&'static Feature> {
    FEATURES.iter().find(|feature| feature.name == name)
}

/// Features without special rules. The others are metadata.version, whose record must come first, and
/// kraft.version, which is in control records.
pub fn user_features() -> impl Iterator<Item = &'static Feature> {
    let special = [METADATA_VERSION, KRAFT_VERSION];
    FEATURES.iter().filter(move |feature| !special.contains(&feature.name))
}

impl Feature {
    /// Whether this software supports the level. Level 0 means "off", which is always supported except for
    /// metadata.version.
    pub fn supports(&self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }

    /// The level with which a cluster starts that is formatted with this metadata.version.
    pub fn default_level(&self, metadata_version: i16) -> i16 {
        if self.name == METADATA_VERSION {
            return metadata_version;
        }
        let reached_versions =
            self.default_since.iter().filter(|since_version| **since_version <= metadata_version);
        reached_versions.count() as i16
    }

    /// The lowest metadata.version that this level needs; `None` for "off".
    pub fn metadata_version_for(&self, level: i16) -> Option<i16> {
        (self.name != METADATA_VERSION && level > 0).then_some(self.needs_metadata_version)
    }
}

/// The level of `metadata.version` with this number, if known.
pub fn metadata_version(level: i16) -> Option<&'static MetadataVersion> {
    METADATA_VERSIONS.iter().find(|version| version.level == level)
}

/// Parses a metadata.version: `3.7-IV2` exactly, or a release (`4.0`, `4.0.1`), which means its newest level
/// (`MetadataVersion.fromVersionString`, 4.3.1).
pub fn metadata_version_named(text: &str) -> Option<&'static MetadataVersion> {
    let mut parts = text.splitn(3, '.');
    let (major, minor) = (parts.next()?, parts.next()?);
    if let Some((minor, iv)) = minor.split_once("-IV") {
        let is_match = |version: &&MetadataVersion| {
            version.iv.to_string() == iv && matches_release(version, major, minor)
        };
        return METADATA_VERSIONS.iter().find(is_match);
    }
    METADATA_VERSIONS.iter().rev().find(|version| matches_release(version, major, minor))
}

fn matches_release(version: &MetadataVersion, major: &str, minor: &str) -> bool {
    version.release.split_once('.') == Some((major, minor))
}

/// Whether metadata.version may be lowered from one level to another: never across a level that changed the
/// records (`FeatureControlManager.updateMetadataVersion`, 4.3.1).
pub(crate) fn downgrade_keeps_records(from: i16, to: i16) -> bool {
    METADATA_VERSIONS
        .iter()
        .filter(|version| version.level > to && version.level <= from)
        .all(|version| !version.changes_records)
}

impl std::fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-IV{}", self.release, self.iv)
    }
}

const fn metadata_version_row(
    level: i16,
    release: &'static str,
    iv: u8,
    changes_records: bool,
) -> MetadataVersion {
    MetadataVersion { level, release, iv, changes_records }
}

const fn feature_off_by_default(
    name: &'static str,
    default_since: &'static [i16],
    needs_metadata_version: i16,
) -> Feature {
    Feature { name, min: 0, max: default_since.len() as i16, default_since, needs_metadata_version }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_version_levels_have_no_gaps() {
        let levels: Vec<i16> = METADATA_VERSIONS.iter().map(|version| version.level).collect();
        assert_eq!(levels, (METADATA_VERSION_MIN..=METADATA_VERSION_MAX).collect::<Vec<_>>());
    }

    #[test]
    fn metadata_version_names_are_parsed() {
        let check = |text: &str, level: Option<i16>| {
            assert_eq!(metadata_version_named(text).map(|version| version.level), level, "{text}");
        };
        // The release aliases that Kafka's tools accept.
        for (text, level) in [
            ("3.3", 7),
            ("3.4", 8),
            ("3.5", 11),
            ("3.6", 14),
            ("3.7", 19),
            ("3.8", 20),
            ("3.9", 21),
            ("4.0", 25),
            ("4.1", 27),
            ("4.2", 29),
            ("4.3", 30),
            ("4.4", 33),
            ("4.4-IV0", 31),
            ("3.8.1", 20),
            ("4.3.whatever", 30),
            ("3.7-IV2", 17),
            ("4.0-IV1", 23),
        ] {
            check(text, Some(level));
        }
        for text in ["", "4", "3.2", "3.3-IV2", "4.5-IV0", "4.0-IV01", "04.0", "x.y"] {
            check(text, None);
        }
        assert_eq!(metadata_version(30).unwrap().to_string(), "4.3-IV0");
    }

    #[test]
    fn downgrade_cannot_cross_record_format_change() {
        for (from, to, is_allowed) in [
            (29, 23, true),
            (30, 29, false),
            (22, 17, true),
            (17, 16, false),
            (26, 24, true),
            (23, 22, false),
            (31, 30, true),
            (32, 31, false),
            (33, 32, false),
        ] {
            assert_eq!(downgrade_keeps_records(from, to), is_allowed, "{from} to {to}");
        }
    }

    #[test]
    fn default_levels_follow_metadata_version() {
        let levels = |metadata_version: i16| -> Vec<i16> {
            FEATURES.iter().map(|feature| feature.default_level(metadata_version)).collect()
        };
        assert_eq!(levels(33), [33, 1, 2, 1, 1, 2, 1]);
        assert_eq!(levels(31), [31, 1, 2, 1, 1, 2, 1]);
        assert_eq!(levels(30), [30, 1, 2, 1, 1, 1, 1]);
        assert_eq!(levels(24), [24, 1, 2, 1, 0, 0, 0]);
        assert_eq!(levels(7), [7, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn feature_ranges_match_kafka_4_4_0() {
        let ranges: Vec<String> = FEATURES
            .iter()
            .map(|feature| format!("{} {}-{}", feature.name, feature.min, feature.max))
            .collect();
        assert_eq!(
            ranges,
            [
                "metadata.version 7-33",
                "kraft.version 0-1",
                "transaction.version 0-2",
                "group.version 0-1",
                "eligible.leader.replicas.version 0-1",
                "share.version 0-2",
                "streams.version 0-1",
            ]
        );
        assert_eq!(find(ELR_VERSION).unwrap().metadata_version_for(1), Some(23));
        assert_eq!(find(ELR_VERSION).unwrap().metadata_version_for(0), None);
        assert!(!find(METADATA_VERSION).unwrap().supports(6));
        assert!(find("no.such.feature").is_none());
    }
}
