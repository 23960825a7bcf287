//! UpdateFeatures (57), v0 to v2: changes the finalized feature levels of the cluster
//! (`FeatureControlManager.updateFeatures`, 4.4.0).
//!
//! The first invalid feature, ordered by name, fails the whole request. All registered brokers, fenced ones
//! included, and all controllers must support a level. Records have the versions of the new metadata.version
//! from the next request on.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::{WriteRequest, message};
use crate::base::features::{self, ELR_VERSION, KRAFT_VERSION, METADATA_VERSION, gate};
use crate::base::ids::{BrokerId, ConfigKind, ConfigResource};
use crate::base::refusal::Refusal;
use crate::image::Image;
use crate::records::{ConfigRecord, FeatureLevelRecord, NoOpRecord, Record};
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::{Decision, DecisionContext};

/// The newest metadata.version that the first release of YAKt supported.
const FIRST_RELEASE_METADATA_VERSION: i16 = 30;

impl WriteRequest for UpdateFeaturesRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        // If a feature is listed twice, the last entry counts.
        let updates = self.feature_updates.iter().map(|update| (&*update.feature, update));
        let updates: BTreeMap<&str, &FeatureUpdateKey> = updates.collect();
        let levels = proposed_levels(ctx.image, updates.values().copied());
        let mut records = Vec::new();
        if updates.get(ELR_VERSION).is_some_and(|update| update.max_version_level > 0) {
            records.extend(elr_safety_records(ctx));
        }
        for update in updates.values() {
            let change_record = feature_record(ctx, update, &levels).map_err(|Refusal { code, text }| {
                let prefix =
                    "The update failed for all features since the following feature had an error";
                Refusal::new(code, format!("{prefix}: {text}"))
            });
            records.extend(change_record?);
        }
        if self.validate_only {
            records.clear();
        }
        let mut response = UpdateFeaturesResponse::default().with_error_message(None);
        if ctx.version < 2 {
            response.results = self.feature_updates.iter().map(success_result).collect();
        }
        Ok(Decision::write(records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        UpdateFeaturesResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
    }
}

/// The levels of all features after the request.
fn proposed_levels<'a>(
    image: &'a Image,
    updates: impl Iterator<Item = &'a FeatureUpdateKey>,
) -> BTreeMap<&'a str, i16> {
    let current_levels = image.features().iter().map(|(name, level, _)| (name, level));
    current_levels
        .chain(updates.map(|update| (&*update.feature, update.max_version_level)))
        .collect()
}

/// Kafka's response for a successful update.
fn success_result(update: &FeatureUpdateKey) -> UpdatableFeatureResult {
    UpdatableFeatureResult::default()
        .with_feature(update.feature.clone())
        .with_error_message(Some("NONE".into()))
}

fn invalid_update_version(text: String) -> Refusal {
    Refusal::new(ResponseError::InvalidUpdateVersion, text)
}

/// The record for one feature; `None` if nothing changes.
fn feature_record(
    ctx: &DecisionContext<'_>,
    update: &FeatureUpdateKey,
    levels: &BTreeMap<&str, i16>,
) -> Result<Option<Record>, Refusal> {
    let name = &*update.feature;
    let level = update.max_version_level;
    let invalid_update_error = |reason: String| {
        invalid_update_version(format!(
            "Invalid update version {level} for feature {name}. {reason}"
        ))
    };
    let kind = UpdateKind::from_code(update.upgrade_type).ok_or_else(|| {
        invalid_update_error("The controller does not support the given upgrade type.".to_owned())
    })?;
    if level < 0 {
        return Err(invalid_update_error("A feature version cannot be less than 0.".to_owned()));
    }
    check_all_nodes_support(ctx, name, level).map_err(invalid_update_error)?;
    let current_level = ctx.image.features().level(name);
    if level < current_level && kind == UpdateKind::Upgrade {
        return Err(invalid_update_error(
            "Can't downgrade the version of this feature without setting the upgrade type to \
             either safe or unsafe downgrade."
                .to_owned(),
        ));
    }
    if level > current_level && kind != UpdateKind::Upgrade {
        return Err(invalid_update_error("Can't downgrade to a newer version.".to_owned()));
    }
    match name {
        METADATA_VERSION => check_metadata_downgrade(current_level, level, kind)?,
        KRAFT_VERSION if level < current_level => {
            return Err(invalid_update_error(
                "Can't downgrade the version of this feature.".to_owned(),
            ));
        }
        // The voters are in the log from the first election on, so there is nothing to upgrade.
        KRAFT_VERSION => {
            return Ok((kind == UpdateKind::Upgrade).then(|| NoOpRecord {}.into()));
        }
        _ => check_dependencies(name, level, levels).map_err(invalid_update_error)?,
    }
    let record = FeatureLevelRecord { name: name.to_owned(), feature_level: level };
    Ok(Some(record.into()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum UpdateKind {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl UpdateKind {
    fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(Self::Upgrade),
            2 => Some(Self::SafeDowngrade),
            3 => Some(Self::UnsafeDowngrade),
            _ => None,
        }
    }
}

/// Whether this node, every registered broker and every controller support this level. A controller with
/// older software would end its process at the first unknown record. So a voter that has not registered, and
/// whose features are unknown, blocks the update. If the metadata.version is too old for such registrations,
/// the levels that every release of YAKt supports are allowed.
fn check_all_nodes_support(
    ctx: &DecisionContext<'_>,
    name: &str,
    level: i16,
) -> Result<(), String> {
    let local_range = features::find(name).map(|feature| (feature.min, feature.max));
    let node = ctx.settings.node_id;
    check_support(format_args!("Local controller {}", node.0), local_range, level)?;
    for broker in ctx.image.brokers() {
        let node_name = format_args!("Broker {}", broker.id.0);
        check_support(node_name, broker.supports(name), level)?;
    }
    let can_register =
        ctx.image.features().level(METADATA_VERSION) >= gate::CONTROLLER_REGISTRATION;
    if can_register {
        let is_checked = |id| id != node && !is_removed_controller(ctx, id);
        for controller in ctx.image.controllers().filter(|controller| is_checked(controller.id)) {
            let node_name = format_args!("Controller {}", controller.id.0);
            check_support(node_name, controller.supports(name), level)?;
        }
    }
    let mut other_voters = ctx.quorum.voters.iter().map(|voter| voter.id).filter(|id| *id != node);
    let unregistered_voter = other_voters.find(|id| ctx.image.controller(*id).is_none());
    match unregistered_voter {
        Some(BrokerId(id)) if can_register || !is_known_to_every_release(name, level) => {
            Err(format!("controller {id} has not registered, and may not support this feature"))
        }
        _ => Ok(()),
    }
}

/// Whether this registered controller is neither a voter nor an observer any more, but cannot be unregistered
/// yet. Kafka still checks its features: then a removed controller with old software would block every newer
/// feature, and the very level that introduces UnregisterController records.
fn is_removed_controller(ctx: &DecisionContext<'_>, controller: BrokerId) -> bool {
    let supports_unregistration =
        ctx.image.features().level(METADATA_VERSION) >= gate::CONTROLLER_UNREGISTRATION;
    let is_replica = ctx.quorum.replicas.iter().any(|replica| replica.id == controller);
    !supports_unregistration && !is_replica && !ctx.quorum.is_voter(controller)
}

/// YAKt 0.1 supports the same levels as Kafka 4.3.
fn is_known_to_every_release(name: &str, level: i16) -> bool {
    features::find(name)
        .is_some_and(|feature| level <= feature.default_level(FIRST_RELEASE_METADATA_VERSION))
}

/// `QuorumFeatures.reasonNotSupported`, 4.3.1: a node that does not know a feature supports only level 0.
fn check_support(
    node_name: std::fmt::Arguments<'_>,
    range: Option<(i16, i16)>,
    level: i16,
) -> Result<(), String> {
    let (min_level, max_level) = range.unwrap_or_default();
    if RangeInclusive::new(min_level, max_level).contains(&level) {
        return Ok(());
    }
    Err(match (min_level, max_level) {
        (_, 0) => format!("{node_name} does not support this feature."),
        (min_level, max_level) if min_level == max_level => {
            format!("{node_name} only supports versions {min_level}")
        }
        (min_level, max_level) => {
            format!("{node_name} only supports versions {min_level}-{max_level}")
        }
    })
}

/// metadata.version must not be lowered across a change of the record format, whatever the upgrade type.
fn check_metadata_downgrade(
    current_level: i16,
    level: i16,
    kind: UpdateKind,
) -> Result<(), Refusal> {
    if level >= current_level || features::downgrade_keeps_records(current_level, level) {
        return Ok(());
    }
    let reason = match kind {
        UpdateKind::UnsafeDowngrade => {
            "Unsafe metadata downgrade is not supported in this version."
        }
        _ => {
            "Refusing to perform the requested downgrade because it might delete metadata \
             information."
        }
    };
    Err(invalid_update_version(format!(
        "Unsupported metadata.version downgrade from {current_level} to {level}. {reason}"
    )))
}

/// Whether the other features have the levels that this one requires (`Feature.validateVersion`, 4.3.1).
fn check_dependencies(name: &str, level: i16, levels: &BTreeMap<&str, i16>) -> Result<(), String> {
    let Some(feature) = features::find(name) else {
        return Err(format!("Feature {name} not found."));
    };
    let required_level = feature.metadata_version_for(level);
    let proposed_version = levels.get(METADATA_VERSION).copied().unwrap_or_default();
    match required_level {
        Some(required_level) if proposed_version < required_level => Err(format!(
            "{name} could not be set to {level} because it depends on {METADATA_VERSION} level {required_level}"
        )),
        _ => Ok(()),
    }
}

/// Records for enabling eligible leader replicas: they set `min.insync.replicas` for the cluster, and remove
/// it from all brokers (`ConfigurationControlManager.maybeGenerateElrSafetyRecords`, 4.3.1).
fn elr_safety_records(ctx: &DecisionContext<'_>) -> Vec<Record> {
    let configured_min_isr =
        |resource: &ConfigResource| ctx.image.config_value(resource, MIN_INSYNC_REPLICAS);
    let min_isr_record = |name: &str, value| {
        ConfigRecord {
            resource_type: ConfigKind::Broker as i8,
            resource_name: name.to_owned(),
            name: MIN_INSYNC_REPLICAS.to_owned(),
            value,
        }
        .into()
    };
    let cluster = ConfigResource::cluster();
    let mut records = Vec::new();
    if configured_min_isr(&cluster).is_none() {
        let value = ctx.settings.min_insync_replicas.to_string();
        records.push(min_isr_record("", Some(value)));
    }
    let brokers = ctx.image.configs().map(|(resource, _)| resource);
    let brokers =
        brokers.filter(|resource| resource.kind == ConfigKind::Broker && **resource != cluster);
    records.extend(
        brokers
            .filter(|broker| configured_min_isr(broker).is_some())
            .map(|broker| min_isr_record(&broker.name, None)),
    );
    records
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::base::ids::{Uuid, Voter};
    use crate::records::{ControllerFeature, RegisterControllerRecord};
    use crate::rules::test_cluster::TestCluster;

    const UPGRADE: i8 = 1;
    const SAFE_DOWNGRADE: i8 = 2;
    const UNSAFE_DOWNGRADE: i8 = 3;

    fn update_request(updates: &[(&'static str, i16, i8)]) -> UpdateFeaturesRequest {
        let update = |(feature, level, kind): &(&'static str, i16, i8)| {
            FeatureUpdateKey::default()
                .with_feature((*feature).into())
                .with_max_version_level(*level)
                .with_upgrade_type(*kind)
        };
        UpdateFeaturesRequest::default().with_feature_updates(updates.iter().map(update).collect())
    }

    /// The written records, as `feature=level` and `resource:key=value`; for an error, the end of its
    /// message.
    #[track_caller]
    fn assert_update(
        fixture: &mut TestCluster,
        updates: &[(&'static str, i16, i8)],
        expected: &[&str],
    ) {
        let result = fixture.decide(&update_request(updates), 2);
        let actual: Vec<String> = match &result {
            Ok(decision) => decision.records.iter().map(record_text).collect(),
            Err(refusal) => {
                assert_eq!(refusal.code(), 95);
                let reason = refusal.text.strip_prefix(
                    "The update failed for all features since the following feature had an error: ",
                );
                vec![reason.expect("all fail together").to_owned()]
            }
        };
        assert_eq!(actual, expected);
        let dry_run = update_request(updates).with_validate_only(true);
        let dry_run = fixture.decide(&dry_run, 2).map(|decision| decision.records.len());
        assert_eq!(
            dry_run.ok(),
            result.as_ref().ok().map(|_| 0),
            "the same verdict, and no records"
        );
        if let Ok(decision) = result {
            fixture.apply_decision(decision);
        }
    }

    fn record_text(record: &Record) -> String {
        match record {
            Record::FeatureLevel(feature) => format!("{}={}", feature.name, feature.feature_level),
            Record::Config(config) => {
                format!("{}:{}={:?}", config.resource_name, config.name, config.value)
            }
            other => other.name().to_owned(),
        }
    }

    #[test]
    fn feature_levels_are_upgraded_and_downgraded() {
        let mut fixture = TestCluster::new().with_brokers(1);
        assert_update(&mut fixture, &[("group.version", 0, SAFE_DOWNGRADE)], &["group.version=0"]);
        assert_eq!(fixture.image.features().level("group.version"), 0);
        assert_update(&mut fixture, &[("group.version", 1, UPGRADE)], &["group.version=1"]);
        // The same level is written again, and the last entry for a feature counts.
        assert_update(&mut fixture, &[("group.version", 1, SAFE_DOWNGRADE)], &["group.version=1"]);
        assert_update(
            &mut fixture,
            &[
                ("share.version", 9, UPGRADE),
                ("share.version", 0, UNSAFE_DOWNGRADE),
                ("group.version", 1, UPGRADE),
            ],
            &["group.version=1", "share.version=0"],
        );
        let expected = "Invalid update version 0 for feature group.version. Can't downgrade the version of \
                  this feature without setting the upgrade type to either safe or unsafe downgrade.";
        assert_update(&mut fixture, &[("group.version", 0, UPGRADE)], &[expected]);
        let expected = "Invalid update version 1 for feature share.version. Can't downgrade to a newer version.";
        assert_update(
            &mut fixture,
            &[("share.version", 1, SAFE_DOWNGRADE), ("group.version", 0, SAFE_DOWNGRADE)],
            &[expected],
        );
        assert_eq!(fixture.image.features().level("group.version"), 1);
    }

    #[test]
    fn invalid_updates_are_rejected() {
        let mut fixture = TestCluster::new().with_brokers(1);
        for (feature, level, kind, reason) in [
            ("group.version", 1, 9, "The controller does not support the given upgrade type."),
            ("group.version", -1, SAFE_DOWNGRADE, "A feature version cannot be less than 0."),
            ("group.version", 9, UPGRADE, "Local controller 3000 only supports versions 0-1"),
            ("metadata.version", 34, UPGRADE, "Local controller 3000 only supports versions 7-33"),
            ("nosuch", 1, UPGRADE, "Local controller 3000 does not support this feature."),
            ("nosuch", 0, UPGRADE, "Feature nosuch not found."),
            ("kraft.version", 0, SAFE_DOWNGRADE, "Can't downgrade the version of this feature."),
        ] {
            let reason = format!("Invalid update version {level} for feature {feature}. {reason}");
            assert_update(&mut fixture, &[(feature, level, kind)], &[&reason]);
        }
    }

    #[test]
    fn lossy_metadata_downgrade_is_rejected() {
        let downgrade = [("metadata.version", 24, SAFE_DOWNGRADE)];
        let mut fixture = TestCluster::at_version(26).with_brokers(1);
        assert_update(&mut fixture, &downgrade, &["metadata.version=24"]);
        assert_update(&mut fixture, &[("metadata.version", 30, UPGRADE)], &["metadata.version=30"]);
        let expected = "Unsupported metadata.version downgrade from 30 to 24. Refusing to perform the \
                  requested downgrade because it might delete metadata information.";
        assert_update(&mut fixture, &downgrade, &[expected]);
        let expected = "Unsupported metadata.version downgrade from 30 to 24. Unsafe metadata downgrade is \
                  not supported in this version.";
        assert_update(&mut fixture, &[("metadata.version", 24, UNSAFE_DOWNGRADE)], &[expected]);
    }

    #[test]
    fn new_feature_level_needs_support_of_all_nodes() {
        let mut fixture = cluster_with_voters(20, &[(3002, 33)]).with_fenced_brokers(&[1]);
        let mut old_broker =
            fixture.image.broker(BrokerId(1)).expect("the fixture has it").to_record();
        old_broker.features.retain(|feature| feature.name != "share.version");
        fixture.write_records([old_broker]);
        let expected = "Invalid update version 1 for feature share.version. Broker 1 does not support this feature.";
        assert_update(&mut fixture, &[("share.version", 1, UPGRADE)], &[expected]);
        let feature = ControllerFeature {
            name: "metadata.version".to_owned(),
            min_supported_version: 7,
            max_supported_version: 21,
        };
        for controller_id in [3000, 3001].map(BrokerId) {
            fixture.write_records([RegisterControllerRecord {
                controller_id,
                features: vec![feature.clone()],
                ..RegisterControllerRecord::default()
            }]);
        }
        let expected = "Invalid update version 22 for feature metadata.version. Controller 3001 only supports versions 7-21";
        assert_update(&mut fixture, &[("metadata.version", 22, UPGRADE)], &[expected]);
        assert_update(&mut fixture, &[("metadata.version", 21, UPGRADE)], &["metadata.version=21"]);
    }

    /// A cluster with three voters; those in `registered_voters` have registered with this newest metadata.version.
    fn cluster_with_voters(level: i16, registered_voters: &[(i32, i16)]) -> TestCluster {
        let mut fixture = TestCluster::at_version(level).with_brokers(1);
        let voter =
            |id| Voter { id: BrokerId(id), directory_id: Uuid::from_u128(1), endpoints: vec![] };
        fixture.quorum.voters = Arc::new([3000, 3001, 3002].map(voter).to_vec());
        for (id, max_supported_version) in registered_voters {
            let feature = ControllerFeature {
                name: METADATA_VERSION.to_owned(),
                min_supported_version: 7,
                max_supported_version: *max_supported_version,
            };
            fixture.write_records([RegisterControllerRecord {
                controller_id: BrokerId(*id),
                features: vec![feature],
                ..RegisterControllerRecord::default()
            }]);
        }
        fixture
    }

    #[test]
    fn metadata_upgrade_needs_support_of_all_controllers() {
        let upgrade = [(METADATA_VERSION, 33, UPGRADE)];
        let error_text = |reason: &str| {
            format!("Invalid update version 33 for feature metadata.version. {reason}")
        };
        let unregistered_error =
            error_text("controller 3002 has not registered, and may not support this feature");
        assert_update(
            &mut cluster_with_voters(30, &[(3001, 33)]),
            &upgrade,
            &[&unregistered_error],
        );
        let outdated_error = error_text("Controller 3002 only supports versions 7-30");
        assert_update(
            &mut cluster_with_voters(30, &[(3001, 33), (3002, 30)]),
            &upgrade,
            &[&outdated_error],
        );
        let mut fixture = cluster_with_voters(30, &[(3001, 33), (3002, 33)]);
        assert_update(&mut fixture, &upgrade, &["metadata.version=33"]);
        assert_eq!(fixture.image.features().metadata_version(), Some(33));

        // A replaced controller does not block the update before it can be unregistered.
        let mut fixture = cluster_with_voters(32, &[(3001, 33), (3002, 33), (3009, 30)]);
        let repeated_upgrade = [(METADATA_VERSION, 33, UPGRADE)];
        assert_update(&mut fixture, &repeated_upgrade, &["metadata.version=33"]);
        assert_update(
            &mut fixture,
            &repeated_upgrade,
            &[&error_text("Controller 3009 only supports versions 7-30")],
        );
    }

    #[test]
    fn removed_controller_blocks_no_feature_before_it_can_be_unregistered() {
        let registered = [(3001, 33), (3002, 33), (3009, 21)];
        let mut fixture = cluster_with_voters(21, &registered);
        let upgrade = [("group.version", 1, UPGRADE), (METADATA_VERSION, 30, UPGRADE)];
        let error = "Invalid update version 1 for feature group.version. Controller 3001 does not \
                     support this feature.";
        assert_update(&mut fixture, &upgrade, &[error]);
        fixture.quorum.voters = Arc::new(fixture.quorum.voters[..1].to_vec());
        assert_update(&mut fixture, &upgrade, &["group.version=1", "metadata.version=30"]);
    }

    #[test]
    fn voter_blocks_upgrades_after_it_was_unregistered() {
        let mut fixture = cluster_with_voters(33, &[(3001, 33), (3002, 33)]);
        let request = kafka_protocol::messages::UnregisterControllerRequest::default()
            .with_controller_id(3002);
        assert_eq!(fixture.send_request(&request, 0).error_code, 0);
        let error = "Invalid update version 33 for feature metadata.version. controller 3002 has not \
                     registered, and may not support this feature";
        assert_update(&mut fixture, &[(METADATA_VERSION, 33, UPGRADE)], &[error]);
    }

    #[test]
    fn unregistered_controller_blocks_metadata_version_above_30() {
        let expected = "Invalid update version 31 for feature metadata.version. controller 3001 has not \
                  registered, and may not support this feature";
        assert_update(
            &mut cluster_with_voters(14, &[]),
            &[(METADATA_VERSION, 31, UPGRADE)],
            &[expected],
        );
        assert_update(
            &mut cluster_with_voters(14, &[]),
            &[(METADATA_VERSION, 30, UPGRADE)],
            &["metadata.version=30"],
        );
    }

    #[test]
    fn enabling_elr_sets_cluster_wide_min_isr() {
        let mut fixture = TestCluster::at_version(22).with_brokers(2).with_config(
            ConfigResource::broker(BrokerId(2)),
            MIN_INSYNC_REPLICAS,
            "3",
        );
        fixture.settings.min_insync_replicas = 2;
        let expected = "Invalid update version 1 for feature eligible.leader.replicas.version. \
                  eligible.leader.replicas.version could not be set to 1 because it depends on \
                  metadata.version level 23";
        assert_update(&mut fixture, &[(ELR_VERSION, 1, UPGRADE)], &[expected]);
        let updates = [(ELR_VERSION, 1, UPGRADE), (METADATA_VERSION, 23, UPGRADE)];
        let expected_records = [
            ":min.insync.replicas=Some(\"2\")",
            "2:min.insync.replicas=None",
            "eligible.leader.replicas.version=1",
            "metadata.version=23",
        ];
        assert_update(&mut fixture, &updates, &expected_records);
        assert_update(&mut fixture, &updates[..1], &expected_records[2..3]);
        assert_update(
            &mut fixture,
            &[(ELR_VERSION, 0, SAFE_DOWNGRADE)],
            &["eligible.leader.replicas.version=0"],
        );
    }

    #[test]
    fn kraft_version_update_changes_nothing() {
        assert_update(&mut TestCluster::new(), &[("kraft.version", 1, UPGRADE)], &["NoOpRecord"]);
        assert_update(&mut TestCluster::new(), &[("kraft.version", 1, SAFE_DOWNGRADE)], &[]);
    }

    #[test]
    fn old_versions_list_per_feature_results() {
        let mut fixture = TestCluster::new();
        for (version, count) in [(0, 1), (1, 1), (2, 0)] {
            let response =
                fixture.send_request(&update_request(&[("group.version", 1, UPGRADE)]), version);
            assert_eq!((response.error_code, response.results.len()), (0, count));
        }
        let response = fixture.send_request(&update_request(&[("group.version", 9, UPGRADE)]), 1);
        assert_eq!((response.error_code, response.results.len()), (95, 0));
    }
}
