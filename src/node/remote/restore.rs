//! `yakt restore`: compares an earlier state with the current one and writes what is missing as new records.
//!
//! The log never goes back: later changes stay, and all counters only increase. A deleted topic returns under its old
//! topic id (`api/yakt_only/restore_topic.rs`). `find_deleted_topic_replicas.rs` finds the brokers that still have its records.
//!
//! A topic is not restored while a broker may have its records in renamed directories: the broker would begin an empty
//! log, and remove them. `yakt strays` restores such a topic (`offline/restore_strays.rs`).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::deleted_topics::{DeletedTopic, DeletedTopics};
use super::find_deleted_topic_replicas::{RecordsToSave, RemainingReplicas, restore_request};
use super::send_to_leader::send_to_leader;
use crate::api::yakt_only::{PolicyRequest, RestoreScramCredential, RestoreTopic, YaktRequest};
use crate::client::kafka_client::BootstrapControllers;
use crate::format::meta_properties::date;
use crate::ids::{BrokerId, ConfigKind, ConfigResource, Millis, base64};
use crate::image::acls::LITERAL;
use crate::image::{Image, TopicView};
use crate::records::{AccessControlEntryRecord, UserScramCredentialRecord};
use crate::rules::config_keys::is_policy_key;
use crate::rules::maintenance::demotions::broker_of_key;
use crate::rules::moves::ConfigsWithoutMoves;

/// Maximum of partitions, or of other entries, in one request: a single decision writes them all.
const AT_ONCE_MAX: usize = 5_000;

/// Kafka's resource type of topics in ACLs.
const TOPIC_RESOURCE: i8 = 2;

/// Which parts of the earlier state to restore.
#[derive(Clone, Debug, Default)]
pub struct RestoreSelection {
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
    pub(crate) fn covers(&self, topic: Option<&str>) -> bool {
        let named = self.topics.as_ref().filter(|it| !it.is_empty());
        named.is_none_or(|named| topic.is_some_and(|it| named.contains(it)))
    }

    /// Whether this ACL is to be restored. One with a prefix concerns other topics, too.
    pub(crate) fn has_acl(&self, entry: &AccessControlEntryRecord) -> bool {
        let is_of_one_topic =
            entry.resource_type == TOPIC_RESOURCE && entry.pattern_type == LITERAL;
        self.acls && self.covers(is_of_one_topic.then_some(&entry.resource_name))
    }
}

/// What a restore writes.
#[derive(Debug, Default)]
pub struct RestorePlan {
    /// Topics, each under its old id.
    pub topics: Vec<RestoreTopic>,
    acls: Vec<AccessControlEntryRecord>,
    configs: BTreeMap<ConfigResource, BTreeMap<String, String>>,
    quotas: Vec<EntryData>,
    users: Vec<UserScramCredentialRecord>,
    /// What cannot be restored, and why.
    pub obstacles: Vec<String>,
    /// Brokers that still have records of restored topics. They lead as soon as they start.
    pub holders: BTreeMap<BrokerId, RecordHolder>,
    /// Topics that are not restored, because their records would be lost.
    pub(crate) to_save: Vec<RecordsToSave>,
}

/// A stopped broker that still has records of restored topics.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RecordHolder {
    /// The names of these topics.
    pub topics: BTreeSet<String>,
    /// Whether the broker may have renamed the directories of its replicas already: `yakt strays` must name them
    /// back before it starts.
    pub has_strays: bool,
}

impl RestorePlan {
    /// Compares both states, without the log between them.
    pub fn plan(then: &Image, now: &Image, wanted: &RestoreSelection) -> Result<Self> {
        Self::from_backup(then, now, &DeletedTopics::default(), wanted, now.last_time())
    }

    /// Restores these topics, by name or id, as they were before their deletion.
    pub(crate) fn from_history(
        now: &Image,
        history: &DeletedTopics,
        wanted: &RestoreSelection,
        time: Millis,
    ) -> Result<Self> {
        let mut plan = Self::default();
        for name in wanted.topics.iter().flatten() {
            let mut found = history.find(name);
            if found.iter().any(|it| now.topic(it.id).is_some()) {
                found.retain(|it| now.topic(it.id).is_some());
            }
            match found[..] {
                [] if now.topic_by_name(name).is_some() => {}
                [] => bail!("the history has no deleted topic {name}: name a backup with --from"),
                [topic] => plan.add_topic(topic, now, history, wanted.is_empty_accepted, time),
                _ => {
                    let mut ids = Vec::new();
                    for topic in found {
                        let partitions: Vec<_> = topic.partitions.values().collect();
                        let remaining = RemainingReplicas::of(topic, history, now, time, None);
                        plan.to_save.extend(remaining.records_to_save(&partitions, time));
                        let deleted = date(topic.deleted.map_or(0, |it| it.time));
                        ids.push(format!("--topic {} (deleted {deleted})", base64(topic.id)));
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
        then: &Image,
        now: &Image,
        history: &DeletedTopics,
        wanted: &RestoreSelection,
        time: Millis,
    ) -> Result<Self> {
        let mut plan = Self::default();
        if let Some(unknown) =
            wanted.topics.iter().flatten().find(|name| then.topic_by_name(name).is_none())
        {
            bail!("the backup has no topic {unknown}");
        }
        let is_wanted = |name: &str| wanted.topics.as_ref().is_none_or(|it| it.contains(name));
        let configs = ConfigsWithoutMoves::of(then);
        for topic in then.topics().filter(|it| is_wanted(it.name())) {
            let mut topic = DeletedTopic::of(topic, &configs);
            // The records are where the replicas were at the deletion.
            if let Some(last) = history.get(topic.id).cloned() {
                topic.partitions.extend(last.partitions);
                (topic.deleted, topic.unfenced) = (last.deleted, last.unfenced);
            }
            plan.add_topic(&topic, now, history, wanted.is_empty_accepted, time);
        }
        let acls = then.acls().filter(|it| wanted.has_acl(it) && !now.has_acl(it));
        plan.acls.extend(acls.map(|it| it.value.clone()));
        if wanted.configs {
            plan.add_configs(then, &configs, now, wanted);
        }
        if wanted.users {
            plan.add_users(then, now);
        }
        Ok(plan)
    }

    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        let Self { topics, acls, configs, quotas, users, obstacles: _, holders: _, to_save: _ } =
            self;
        topics.is_empty()
            && acls.is_empty()
            && configs.is_empty()
            && quotas.is_empty()
            && users.is_empty()
    }

    /// Whether the restored configurations may make brokers delete records.
    pub fn may_delete_records(&self) -> bool {
        let keys = self.configs.values().flat_map(BTreeMap::keys);
        { keys }.any(|key| key.contains("retention") || key.contains("cleanup"))
    }

    /// Adds the partitions that are missing now: all of a deleted topic, or those that an interrupted restore
    /// did not reach.
    fn add_topic(
        &mut self,
        topic: &DeletedTopic,
        now: &Image,
        history: &DeletedTopics,
        is_empty_accepted: bool,
        time: Millis,
    ) {
        let (name, exists) = (&topic.name, now.topic(topic.id).is_some());
        let missing =
            topic.partitions.values().filter(|it| now.partition(topic.id, it.index).is_none());
        let missing: Vec<_> = missing.collect();
        if missing.is_empty() && exists {
            return;
        }
        let remaining = RemainingReplicas::of(topic, history, now, time, None);
        let holder_of = |partition| {
            remaining.best_holder(partition, &BTreeSet::new()).filter(|_| !is_empty_accepted)
        };
        // Without the log, `yakt strays` would know neither the replicas nor the configuration.
        let needs_strays = |partition| {
            topic.deleted.is_some()
                && holder_of(partition)
                    .is_some_and(|it| !remaining.needs_only_a_start(partition, it))
        };
        let is_postponed = missing.iter().copied().any(needs_strays);
        if is_postponed {
            self.to_save.extend(remaining.records_to_save(&missing, time));
        }
        if !exists && now.topic_by_name(name).is_some() {
            self.obstacles.push(format!("another topic has the name {name} now: delete it first"));
            return;
        }
        if is_postponed {
            return;
        }
        let restored = missing.iter().map(|it| remaining.restored(it, holder_of(it), false));
        let partitions: Vec<_> = restored.collect();
        if partitions.iter().any(|it| it.replicas.is_empty()) {
            self.obstacles.push(format!("no broker of {name} is available: start one"));
            return;
        }
        for broker in partitions.iter().flat_map(|it| &it.holders) {
            let holder = self.holders.entry(BrokerId(*broker)).or_default();
            holder.topics.insert(name.clone());
            holder.has_strays |= topic.deleted.is_none();
        }
        self.topics.push(restore_request(name, topic.id, topic.configs.clone(), partitions));
    }

    fn add_configs(
        &mut self,
        then: &Image,
        configs: &ConfigsWithoutMoves<'_>,
        now: &Image,
        wanted: &RestoreSelection,
    ) {
        for (resource, _) in then.configs() {
            if !wanted.covers((resource.kind == ConfigKind::Topic).then_some(&resource.name)) {
                continue;
            }
            // A restored topic brings its own configuration. A new topic of the same name keeps the one that
            // it has.
            let id = |image: &Image| image.topic_by_name(&resource.name).map(TopicView::id);
            if resource.kind == ConfigKind::Topic && (id(now).is_none() || id(now) != id(then)) {
                continue;
            }
            let today = now.config(resource);
            let mut keys = configs.get(resource);
            // A demotion belongs to a maintenance at the time of the backup.
            keys.retain(|key, _| broker_of_key(resource, key).is_none());
            keys.retain(|key, value| today.and_then(|today| today.get(key)) != Some(value));
            if !keys.is_empty() {
                self.configs.insert(resource.clone(), keys);
            }
        }
    }

    fn add_users(&mut self, then: &Image, now: &Image) {
        for (entity, quotas) in then.quotas() {
            let today = now.quota(entity);
            let is_other =
                |key: &str, value: f64| today.and_then(|it| it.value.get(key)) != Some(&value);
            let ops = quotas.value.iter().filter(|(key, value)| is_other(key, **value));
            let ops =
                ops.map(|(key, value)| OpData::default().with_key(text(key)).with_value(*value));
            let ops: Vec<_> = ops.collect();
            if !ops.is_empty() {
                let parts = entity.to_data().into_iter().map(|part| {
                    EntityData::default()
                        .with_entity_type(text(&part.entity_type))
                        .with_entity_name(part.entity_name.as_deref().map(text))
                });
                let entry = EntryData::default().with_entity(parts.collect()).with_ops(ops);
                self.quotas.push(entry);
            }
        }
        let users = then.scram_credentials().filter(|before| {
            let today = now.scram_credential(before.mechanism, &before.name);
            today.is_none_or(|today| today.value != before.value)
        });
        self.users.extend(users.map(|it| it.value.clone()));
    }

    /// Writes everything in order. What was written before an error stays.
    pub async fn execute(self, controllers: &BootstrapControllers, cluster_id: &str) -> Result<()> {
        for topic in self.topics {
            // A topic that was created over HTTP may have no partitions.
            let mut parts = topic.partitions.chunks(AT_ONCE_MAX);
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
        for user in self.users {
            send_to_leader(
                controllers,
                cluster_id,
                &YaktRequest::RestoreScramCredential(RestoreScramCredential::from(user)),
            )
            .await?;
        }
        if self.acls.is_empty() && self.configs.is_empty() && self.quotas.is_empty() {
            return Ok(());
        }
        let mut client = controllers.ask_any(async |client| Ok(client)).await?;
        for acls in self.acls.chunks(AT_ONCE_MAX) {
            let creations = acls.iter().map(creation).collect();
            let request = CreateAclsRequest::default().with_creations(creations);
            let answer = client.send(3, &request).await?;
            for result in answer.results {
                check(result.error_code, result.error_message.as_ref())?;
            }
        }
        for (resource, keys) in self.configs {
            let (policy, keys): (BTreeMap<_, _>, BTreeMap<_, _>) =
                keys.into_iter().partition(|(key, _)| is_policy_key(&resource, key));
            let configs = keys.iter().map(|(key, value)| {
                AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
            });
            let resource = AlterConfigsResource::default()
                .with_resource_type(resource.kind as i8)
                .with_resource_name(text(&resource.name))
                .with_configs(configs.collect());
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let answer = client.send(1, &request).await?;
            for result in answer.responses {
                check(result.error_code, result.error_message.as_ref())?;
            }
            if !policy.is_empty() {
                let request = YaktRequest::Policy(PolicyRequest::restore(policy));
                send_to_leader(controllers, cluster_id, &request).await?;
            }
        }
        for quotas in self.quotas.chunks(AT_ONCE_MAX) {
            let request = AlterClientQuotasRequest::default().with_entries(quotas.to_vec());
            let answer = client.send(1, &request).await?;
            for result in answer.entries {
                check(result.error_code, result.error_message.as_ref())?;
            }
        }
        Ok(())
    }
}

fn check(code: i16, message: Option<&StrBytes>) -> Result<()> {
    let error = ResponseError::try_from_code(code);
    ensure!(
        error.is_none(),
        "{}",
        message.map_or_else(|| format!("{error:?}"), ToString::to_string)
    );
    Ok(())
}

fn creation(entry: &AccessControlEntryRecord) -> AclCreation {
    AclCreation::default()
        .with_resource_type(entry.resource_type)
        .with_resource_name(text(&entry.resource_name))
        .with_resource_pattern_type(entry.pattern_type)
        .with_principal(text(&entry.principal))
        .with_host(text(&entry.host))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::RemoveTopicRecord;
    use crate::rules::leader_eligibility::LeaderEligibility;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn only_what_is_gone_comes_back_and_nothing_that_is_new_goes() {
        let config = ConfigResource::topic;
        let fixture = || {
            TestCluster::new().brokers(3).topic("gone", &[&[1, 2], &[2, 3]]).topic("kept", &[&[1]])
        };
        let then = fixture().topic("renewed", &[&[3]]).config(config("gone"), "retention.ms", "5");
        let then = then.config(config("kept"), "retention.ms", "5").image;
        let mut now = fixture().config(config("kept"), "retention.ms", "6");
        now.write([RemoveTopicRecord { topic_id: topic_id("gone") }]);
        let id = crate::ids::Uuid::from_u128(9_999);
        now.write([crate::records::TopicRecord { name: "renewed".to_owned(), topic_id: id }]);
        let plan = |wanted: &RestoreSelection| RestorePlan::plan(&then, &now.image, wanted);

        let all = plan(&RestoreSelection { configs: true, ..RestoreSelection::default() })
            .expect("there");
        let [gone] = &all.topics[..] else { panic!("{all:?}") };
        assert_eq!(
            (&*gone.name, gone.topic_id, gone.partitions.len()),
            ("gone", topic_id("gone"), 2)
        );
        assert_eq!(gone.partitions[1].replicas, [2, 3]);
        assert_eq!(gone.configs["retention.ms"], "5");
        assert_eq!(all.obstacles, ["another topic has the name renewed now: delete it first"]);
        assert_eq!(all.configs.keys().collect::<Vec<_>>(), [&config("kept")]);

        let named = |name: &str| RestoreSelection {
            topics: Some([name.to_owned()].into()),
            ..RestoreSelection::default()
        };
        assert!(plan(&named("kept")).expect("there").is_empty());
        let said = plan(&named("other")).expect_err("unknown").to_string();
        assert_eq!(said, "the backup has no topic other");
    }

    #[test]
    fn without_the_log_each_stopped_broker_may_have_records() {
        let backup = TestCluster::new().brokers(2).topic("t", &[&[1, 2]]).image;
        let now = TestCluster::new().brokers(2).fenced(&[1]).image;
        let plan = RestorePlan::plan(&backup, &now, &RestoreSelection::default()).unwrap();
        assert_eq!(plan.topics[0].partitions[0].holders, [1]);
        assert!(plan.holders[&BrokerId(1)].has_strays);
    }

    #[test]
    fn a_partition_that_was_being_reassigned_keeps_its_replication_factor() {
        let mut cluster = TestCluster::new().brokers(3).topic("t", &[&[1, 2]]);
        let partition = cluster.image.partition(topic_id("t"), 0).unwrap();
        let move_to = |it| {
            LeaderEligibility::of(&cluster.ctx(0)).reassign(
                partition.topic(),
                &partition.to_owned(),
                it,
            )
        };
        let record = move_to(&[BrokerId(3), BrokerId(2)]).unwrap();
        cluster.write([record]);
        let then = cluster.image.clone();
        cluster.write([RemoveTopicRecord { topic_id: topic_id("t") }]);
        let plan = RestorePlan::plan(&then, &cluster.image, &RestoreSelection::default()).unwrap();
        assert_eq!(plan.topics[0].partitions[0].replicas, [3, 2]);
    }
}
