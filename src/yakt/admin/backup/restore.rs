//! `yakt restore`: compares an earlier state with the current one and writes what is missing as new records.
//!
//! The log never goes back: later changes stay, and all counters only increase. A deleted topic returns under its old
//! topic id (`api/yakt_only/restore_topic.rs`). `remaining_replicas.rs` finds the brokers that still have its records.
//!
//! A topic is not restored while a broker may have its records in renamed directories: the broker would begin an empty
//! log, and remove them. `yakt strays` restores such a topic (`admin/recovery/restore_strays.rs`).

mod configs;
#[cfg(test)]
mod stored_feature_tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{AlterClientQuotasRequest, CreateAclsRequest};
use kafka_protocol::protocol::StrBytes;

use super::deleted_topics::{DeletedTopic, DeletedTopics};
use super::remaining_replicas::{RecordsToSave, RemainingReplicas, restore_request};
use crate::admin::send_to_leader::send_to_leader;
use crate::client::kafka_client::BootstrapControllers;
use crate::format::meta_properties::date;
use yakt_core::api::yakt_only::{PolicyRequest, RestoreScramCredential, RestoreTopic, YaktRequest};
use yakt_core::base::ids::{BrokerId, ConfigKind, ConfigResource, Millis, base64};
use yakt_core::image::acls::LITERAL;
use yakt_core::image::{Image, TopicView};
use yakt_core::moves::ConfigsWithoutMoves;
use yakt_core::records::{AccessControlEntryRecord, UserScramCredentialRecord};
use yakt_core::rules::stored_state::{StoredFeature, StoredState};

/// Maximum of partitions, or of other entries, in one request: a single decision writes them all.
const REQUEST_ENTRIES_MAX: usize = 5_000;

/// Kafka's resource type of topics in ACLs.
const TOPIC_RESOURCE: i8 = 2;

/// Which parts of the earlier state to restore.
#[derive(Clone, Debug, Default)]
pub(crate) struct RestoreSelection {
    /// Deleted topics; `None`: all of them. If any are named, only their ACLs and configurations are restored.
    pub topics: Option<BTreeSet<String>>,
    /// Deleted access control entries.
    pub acls: bool,
    /// Deleted or changed configurations.
    pub configs: bool,
    /// Deleted or changed SCRAM credentials and quotas of users.
    pub users: bool,
    /// Restore topics without records, even if a broker still has some.
    pub is_empty_accepted: bool,
}

impl RestoreSelection {
    /// Whether an object of this topic, or with `None` of no topic, is within the named topics.
    pub(crate) fn includes_topic(&self, topic: Option<&str>) -> bool {
        let names = self.topics.as_ref().filter(|names| !names.is_empty());
        names.is_none_or(|names| topic.is_some_and(|name| names.contains(name)))
    }

    /// Whether this ACL is to be restored. One with a prefix concerns other topics, too.
    pub(crate) fn includes_acl(&self, entry: &AccessControlEntryRecord) -> bool {
        let is_of_one_topic =
            entry.resource_type == TOPIC_RESOURCE && entry.pattern_type == LITERAL;
        self.acls && self.includes_topic(is_of_one_topic.then_some(&entry.resource_name))
    }
}

/// What a restore writes.
#[derive(Debug, Default)]
pub(crate) struct RestorePlan {
    /// Topics, each under its old id.
    pub topics: Vec<RestoreTopic>,
    acls: Vec<AccessControlEntryRecord>,
    configs: BTreeMap<ConfigResource, BTreeMap<String, String>>,
    /// The keys of the stored features that a restore brings back.
    stored_keys: BTreeMap<String, String>,
    /// Whether `obstacles` has configurations that the controller refuses.
    has_refused_configs: bool,
    quotas: Vec<EntryData>,
    scram_credentials: Vec<UserScramCredentialRecord>,
    /// What cannot be restored, and why.
    pub obstacles: Vec<String>,
    /// Brokers that still have records of restored topics. They lead as soon as they start.
    pub holders: BTreeMap<BrokerId, RecordHolder>,
    /// Topics that are not restored, because their records would be lost.
    pub(crate) records_to_save: Vec<RecordsToSave>,
}

/// A stopped broker that still has records of restored topics.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordHolder {
    /// The names of these topics.
    pub topics: BTreeSet<String>,
    /// Whether the broker may have renamed the directories of its replicas already: `yakt strays` must name them
    /// back before it starts.
    pub has_strays: bool,
}

impl RestorePlan {
    /// Restores these topics, by name or id, as they were before their deletion.
    pub(crate) fn from_history(
        current_image: &Image,
        history: &DeletedTopics,
        selection: &RestoreSelection,
        time: Millis,
    ) -> Result<Self> {
        let mut plan = Self::default();
        for name in selection.topics.iter().flatten() {
            let mut candidates = history.find(name);
            if candidates.iter().any(|topic| current_image.topic(topic.id).is_some()) {
                candidates.retain(|topic| current_image.topic(topic.id).is_some());
            }
            match candidates[..] {
                [] if current_image.topic_by_name(name).is_some() => {}
                [] => bail!("the history has no deleted topic {name}: name a backup with --from"),
                [topic] => {
                    plan.add_topic(topic, current_image, history, selection.is_empty_accepted, time)
                }
                _ => {
                    let mut ids = Vec::new();
                    for topic in candidates {
                        let partitions: Vec<_> = topic.partitions.values().collect();
                        let remaining_replicas =
                            RemainingReplicas::new(topic, history, current_image, time, None);
                        plan.records_to_save
                            .extend(remaining_replicas.records_to_save(&partitions, time));
                        let deletion_date =
                            date(topic.deletion_stamp.map_or(0, |stamp| stamp.time));
                        ids.push(format!("--topic {} (deleted {deletion_date})", base64(topic.id)));
                    }
                    plan.obstacles.push(format!(
                        "several deleted topics had the name {name}: select one with {}",
                        ids.join(" or ")
                    ));
                }
            }
        }
        Ok(plan)
    }

    /// Compares a backup with the current state. `history` has the deletions between them.
    pub(crate) fn from_backup(
        backup: &Image,
        current_image: &Image,
        history: &DeletedTopics,
        selection: &RestoreSelection,
        time: Millis,
    ) -> Result<Self> {
        let mut plan = Self::default();
        if let Some(unknown_topic) =
            selection.topics.iter().flatten().find(|name| backup.topic_by_name(name).is_none())
        {
            bail!("the backup has no topic {unknown_topic}");
        }
        let is_selected =
            |name: &str| selection.topics.as_ref().is_none_or(|names| names.contains(name));
        let configs = ConfigsWithoutMoves::of(backup);
        for topic in backup.topics().filter(|topic| is_selected(topic.name())) {
            let mut topic = DeletedTopic::from_view(topic, &configs);
            // The records are where the replicas were at the deletion.
            if let Some(last_deletion) = history.get(topic.id).cloned() {
                topic.partitions.extend(last_deletion.partitions);
                (topic.deletion_stamp, topic.unfenced_brokers) =
                    (last_deletion.deletion_stamp, last_deletion.unfenced_brokers);
            }
            plan.add_topic(&topic, current_image, history, selection.is_empty_accepted, time);
        }
        let acls =
            backup.acls().filter(|acl| selection.includes_acl(acl) && !current_image.has_acl(acl));
        plan.acls.extend(acls.map(|acl| acl.value.clone()));
        if selection.configs {
            plan.add_configs(backup, &configs, current_image, selection);
        }
        if selection.users {
            plan.add_quotas_and_users(backup, current_image);
        }
        Ok(plan)
    }

    /// Whether there is nothing to do.
    pub(crate) fn is_empty(&self) -> bool {
        let Self {
            topics,
            acls,
            configs,
            stored_keys,
            quotas,
            scram_credentials: users,
            has_refused_configs: _,
            obstacles: _,
            holders: _,
            records_to_save: _,
        } = self;
        topics.is_empty()
            && acls.is_empty()
            && configs.is_empty()
            && stored_keys.is_empty()
            && quotas.is_empty()
            && users.is_empty()
    }

    /// Whether the restored configurations may make brokers delete records.
    pub(crate) fn may_delete_records(&self) -> bool {
        let keys = self.configs.values().flat_map(BTreeMap::keys);
        { keys }.any(|key| key.contains("retention") || key.contains("cleanup"))
    }

    /// Adds the partitions that are missing now: all of a deleted topic, or those that an interrupted restore
    /// did not reach.
    fn add_topic(
        &mut self,
        topic: &DeletedTopic,
        current_image: &Image,
        history: &DeletedTopics,
        is_empty_accepted: bool,
        time: Millis,
    ) {
        let name = &topic.name;
        let exists = current_image.topic(topic.id).is_some();
        let missing_partitions = topic
            .partitions
            .values()
            .filter(|partition| current_image.partition(topic.id, partition.index).is_none());
        let missing_partitions: Vec<_> = missing_partitions.collect();
        if missing_partitions.is_empty() && exists {
            return;
        }
        let remaining_replicas = RemainingReplicas::new(topic, history, current_image, time, None);
        let source_broker = |partition| {
            remaining_replicas
                .best_source_broker(partition, &BTreeSet::new())
                .filter(|_| !is_empty_accepted)
        };
        // Without the log, `yakt strays` would know neither the replicas nor the configuration.
        let needs_strays = |partition| {
            topic.deletion_stamp.is_some()
                && source_broker(partition)
                    .is_some_and(|holder| !remaining_replicas.is_served_on_start(partition, holder))
        };
        let is_postponed = missing_partitions.iter().copied().any(needs_strays);
        if is_postponed {
            self.records_to_save
                .extend(remaining_replicas.records_to_save(&missing_partitions, time));
        }
        if !exists && current_image.topic_by_name(name).is_some() {
            self.obstacles.push(format!("another topic has the name {name} now: delete it first"));
            return;
        }
        if is_postponed {
            return;
        }
        let restored_partitions = missing_partitions.iter().map(|partition| {
            remaining_replicas.restored_partition(partition, source_broker(partition), false)
        });
        let partitions: Vec<_> = restored_partitions.collect();
        if partitions.iter().any(|partition| partition.replicas.is_empty()) {
            self.obstacles.push(format!("no broker of {name} is available: start one"));
            return;
        }
        for broker in partitions.iter().flat_map(|partition| &partition.holders) {
            let holder = self.holders.entry(BrokerId(*broker)).or_default();
            holder.topics.insert(name.clone());
            holder.has_strays |= topic.deletion_stamp.is_none();
        }
        self.topics.push(restore_request(name, topic.id, topic.configs.clone(), partitions));
    }

    fn add_configs(
        &mut self,
        backup: &Image,
        configs: &ConfigsWithoutMoves<'_>,
        current_image: &Image,
        selection: &RestoreSelection,
    ) {
        for (resource, _) in backup.configs() {
            if !selection
                .includes_topic((resource.kind == ConfigKind::Topic).then_some(&resource.name))
            {
                continue;
            }
            // A restored topic brings its own configuration. A new topic of the same name keeps the one that
            // it has.
            let id = |image: &Image| image.topic_by_name(&resource.name).map(TopicView::id);
            if resource.kind == ConfigKind::Topic
                && (id(current_image).is_none() || id(current_image) != id(backup))
            {
                continue;
            }
            let current_value = current_image.config(resource);
            let mut keys = configs.get(resource);
            keys.retain(|key, _| StoredFeature::of(resource, key).is_none());
            keys.retain(|key, value| {
                current_value.and_then(|current_value| current_value.get(key)) != Some(value)
            });
            if !keys.is_empty() {
                self.configs.insert(resource.clone(), keys);
            }
        }
        if selection.includes_topic(None) {
            let current_state = StoredState::of(current_image);
            let entries = StoredState::of(backup).entries("").into_iter().filter(|(key, value)| {
                StoredFeature::of_key(key).is_some_and(|feature| feature.row().is_restored)
                    && current_state.get(key) != Some(*value)
            });
            self.stored_keys.extend(entries.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
    }

    fn add_quotas_and_users(&mut self, backup: &Image, current_image: &Image) {
        for (entity, quotas) in backup.quotas() {
            let current_value = current_image.quota(entity);
            let differs = |key: &str, value: f64| {
                current_value.and_then(|quota| quota.value.get(key)) != Some(&value)
            };
            let ops = quotas.value.iter().filter(|(key, value)| differs(key, **value));
            let ops = ops
                .map(|(key, value)| OpData::default().with_key(str_bytes(key)).with_value(*value));
            let ops: Vec<_> = ops.collect();
            if !ops.is_empty() {
                let parts = entity.to_data().into_iter().map(|part| {
                    EntityData::default()
                        .with_entity_type(str_bytes(&part.entity_type))
                        .with_entity_name(part.entity_name.as_deref().map(str_bytes))
                });
                let entry = EntryData::default().with_entity(parts.collect()).with_ops(ops);
                self.quotas.push(entry);
            }
        }
        let users = backup.scram_credentials().filter(|backup_credential| {
            let current_value = current_image
                .scram_credential(backup_credential.mechanism, &backup_credential.name);
            current_value.is_none_or(|current_value| current_value.value != backup_credential.value)
        });
        self.scram_credentials.extend(users.map(|credential| credential.value.clone()));
    }

    /// Writes everything in order. What was written before an error stays. A configuration that the controller refuses
    /// is an error only after everything else is written.
    pub(crate) async fn execute(
        self,
        controllers: &BootstrapControllers,
        cluster_id: &str,
    ) -> Result<()> {
        for topic in self.topics {
            // A topic that was created over HTTP may have no partitions.
            let mut parts = topic.partitions.chunks(REQUEST_ENTRIES_MAX);
            let mut part = parts.next();
            loop {
                let partitions = part.unwrap_or_default().to_vec();
                let request = RestoreTopic { partitions, ..topic.clone() };
                send_to_leader(controllers, cluster_id, &YaktRequest::RestoreTopic(request))
                    .await?;
                part = parts.next();
                if part.is_none() {
                    break;
                }
            }
        }
        for user in self.scram_credentials {
            send_to_leader(
                controllers,
                cluster_id,
                &YaktRequest::RestoreScramCredential(RestoreScramCredential::from(user)),
            )
            .await?;
        }
        let mut client = controllers.send_to_any_controller(async |client| Ok(client)).await?;
        for acls in self.acls.chunks(REQUEST_ENTRIES_MAX) {
            let creations = acls.iter().map(acl_creation).collect();
            let request = CreateAclsRequest::default().with_creations(creations);
            let response = client.send(3, &request).await?;
            for result in response.results {
                check_error_code(result.error_code, result.error_message.as_ref())?;
            }
        }
        let mut refusals = if self.has_refused_configs { self.obstacles } else { Vec::new() };
        for (resource, values) in &self.configs {
            let reason = configs::alter_configs(&mut client, resource, values, false).await?;
            refusals.extend(
                reason.map(|reason| format!("{}: {reason}", configs::resource_text(resource))),
            );
        }
        if !self.stored_keys.is_empty() {
            let request = YaktRequest::Policy(PolicyRequest::restore(self.stored_keys));
            send_to_leader(controllers, cluster_id, &request).await?;
        }
        for quotas in self.quotas.chunks(REQUEST_ENTRIES_MAX) {
            let request = AlterClientQuotasRequest::default().with_entries(quotas.to_vec());
            let response = client.send(1, &request).await?;
            for result in response.entries {
                check_error_code(result.error_code, result.error_message.as_ref())?;
            }
        }
        ensure!(refusals.is_empty(), "{}", refusals.join("; "));
        Ok(())
    }
}

fn check_error_code(code: i16, message: Option<&StrBytes>) -> Result<()> {
    let error = ResponseError::try_from_code(code);
    ensure!(
        error.is_none(),
        "{}",
        message.map_or_else(|| format!("{error:?}"), ToString::to_string)
    );
    Ok(())
}

fn acl_creation(entry: &AccessControlEntryRecord) -> AclCreation {
    AclCreation::default()
        .with_resource_type(entry.resource_type)
        .with_resource_name(str_bytes(&entry.resource_name))
        .with_resource_pattern_type(entry.pattern_type)
        .with_principal(str_bytes(&entry.principal))
        .with_host(str_bytes(&entry.host))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::RemoveTopicRecord;
    use yakt_core::rules::elections::leader_eligibility::LeaderEligibility;
    use yakt_core::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn deleted_topics_are_restored_and_new_ones_kept() {
        let config = ConfigResource::topic;
        let fixture = || {
            TestCluster::new()
                .with_brokers(3)
                .with_topic("gone", &[&[1, 2], &[2, 3]])
                .with_topic("kept", &[&[1]])
        };
        let backup = fixture().with_topic("renewed", &[&[3]]).with_config(
            config("gone"),
            "retention.ms",
            "5",
        );
        let backup = backup.with_config(config("kept"), "retention.ms", "5").image;
        let mut current_cluster = fixture().with_config(config("kept"), "retention.ms", "6");
        current_cluster.write_records([RemoveTopicRecord { topic_id: topic_id("gone") }]);
        let id = yakt_core::base::ids::Uuid::from_u128(9_999);
        current_cluster.write_records([yakt_core::records::TopicRecord {
            name: "renewed".to_owned(),
            topic_id: id,
        }]);
        let plan = |selection: &RestoreSelection| {
            RestorePlan::from_backup(
                &backup,
                &current_cluster.image,
                &DeletedTopics::default(),
                selection,
                0,
            )
        };

        let full_plan = plan(&RestoreSelection { configs: true, ..RestoreSelection::default() })
            .expect("there");
        let [restored_topic] = &full_plan.topics[..] else { panic!("{full_plan:?}") };
        assert_eq!(
            (&*restored_topic.name, restored_topic.topic_id, restored_topic.partitions.len()),
            ("gone", topic_id("gone"), 2)
        );
        assert_eq!(restored_topic.partitions[1].replicas, [2, 3]);
        assert_eq!(restored_topic.configs["retention.ms"], "5");
        assert_eq!(
            full_plan.obstacles,
            ["another topic has the name renewed now: delete it first"]
        );
        assert_eq!(full_plan.configs.keys().collect::<Vec<_>>(), [&config("kept")]);

        let select_topic = |name: &str| RestoreSelection {
            topics: Some([name.to_owned()].into()),
            ..RestoreSelection::default()
        };
        assert!(plan(&select_topic("kept")).expect("there").is_empty());
        let error = plan(&select_topic("other")).expect_err("unknown").to_string();
        assert_eq!(error, "the backup has no topic other");
    }

    #[test]
    fn restore_without_history_assumes_fenced_brokers_hold_records() {
        let backup = TestCluster::new().with_brokers(2).with_topic("t", &[&[1, 2]]).image;
        let current_image = TestCluster::new().with_brokers(2).with_fenced_brokers(&[1]).image;
        let plan = RestorePlan::from_backup(
            &backup,
            &current_image,
            &DeletedTopics::default(),
            &RestoreSelection::default(),
            0,
        )
        .unwrap();
        assert_eq!(plan.topics[0].partitions[0].holders, [1]);
        assert!(plan.holders[&BrokerId(1)].has_strays);
    }

    #[test]
    fn reassigning_partition_keeps_replication_factor() {
        let mut cluster = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]);
        let partition = cluster.image.partition(topic_id("t"), 0).unwrap();
        let reassign_replicas = |replicas| {
            LeaderEligibility::of(&cluster.decision_context(0)).reassign(
                partition.topic(),
                &partition.to_owned(),
                replicas,
            )
        };
        let record = reassign_replicas(&[BrokerId(3), BrokerId(2)]).unwrap();
        cluster.write_records([record]);
        let backup = cluster.image.clone();
        cluster.write_records([RemoveTopicRecord { topic_id: topic_id("t") }]);
        let plan = RestorePlan::from_backup(
            &backup,
            &cluster.image,
            &DeletedTopics::default(),
            &RestoreSelection::default(),
            0,
        )
        .unwrap();
        assert_eq!(plan.topics[0].partitions[0].replicas, [3, 2]);
    }
}
