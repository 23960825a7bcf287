//! Finds the settings that the chosen requests have changed, as `git revert` does for commits.
//!
//! Only the history over HTTP knows the authors, and only the log has the secret values. So the history says which
//! changes are chosen, by their offsets and names, and the records of the log give their values.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use super::setting::{AclBinding, ImageSettings};
use super::{Difference, Setting, SettingValue};
use crate::admin::backup::comparison::Comparison;
use yakt_core::base::ids::{ConfigKind, ConfigResource, Offset, TopicId, Uuid};
use yakt_core::image::{Image, QuotaEntity, TopicView};
use yakt_core::records::Record;
use yakt_core::rules::stored_state::StoredFeature;

/// The entries of the history that the filters have chosen, each with the changes that `yakt tail` prints.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChosenRequests(BTreeMap<Offset, ChosenRequest>);

#[derive(Clone, Debug)]
struct ChosenRequest {
    offsets: Range<Offset>,
    /// The changes by their key and their action.
    changes: BTreeMap<(String, String), ChosenChange>,
}

/// A change in the format of `/v1/audit`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct ChosenChange {
    pub action: String,
    pub key: String,
    pub topic: Option<String>,
    pub text: String,
}

impl ChosenRequests {
    /// Adds an entry of `/v1/audit` if it has one of these offsets, or there are none. The controller's own work is
    /// never undone.
    pub(crate) fn add_entry(&mut self, entry: Value, offsets: &[Offset]) -> Result<()> {
        #[derive(Deserialize)]
        struct Entry {
            offset: Offset,
            records: Offset,
            because: Option<String>,
            changes: Vec<ChosenChange>,
        }
        let Entry { offset, records, because, changes } =
            serde_json::from_value(entry).context("an entry of the history is invalid")?;
        let range = offset..offset + records;
        let is_named = offsets.is_empty() || offsets.iter().any(|it| range.contains(it));
        if is_named && because.is_none() {
            let changes = changes.into_iter().map(|it| ((it.key.clone(), it.action.clone()), it));
            self.0.insert(offset, ChosenRequest { offsets: range, changes: changes.collect() });
        }
        Ok(())
    }

    /// Whether a chosen request has written this offset.
    pub(crate) fn has_offset(&self, offset: Offset) -> bool {
        self.request_at(offset).is_some()
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = &ChosenChange> {
        self.0.values().flat_map(|request| request.changes.values())
    }

    fn request_at(&self, offset: Offset) -> Option<&ChosenRequest> {
        let (_, request) = self.0.range(..=offset).next_back()?;
        request.offsets.contains(&offset).then_some(request)
    }

    fn has_change(&self, offset: Offset, action: &str, key: impl FnOnce() -> String) -> bool {
        let request = self.request_at(offset);
        request.is_some_and(|request| request.changes.contains_key(&(key(), action.to_owned())))
    }
}

/// A setting that a chosen request has changed.
pub(super) struct Revert {
    /// The first chosen change.
    pub change: Difference,
    /// Why a later change that was not chosen stands in the way.
    pub conflict: Option<String>,
    /// The topic that had this key.
    pub topic_id: Option<TopicId>,
}

/// What the chosen requests have changed up to the end of a state.
#[derive(Default)]
pub(super) struct Reverts {
    /// By the topic as well, because a name can be used again.
    pub settings: BTreeMap<(Setting, Option<TopicId>), Revert>,
    pub deleted_topics: BTreeSet<TopicId>,
}

/// The values of all settings at one offset of the log.
struct SettingsAtOffset<'a> {
    earlier: &'a Image,
    earlier_values: ImageSettings<'a>,
    /// The settings that were written since the earlier state; `None`: it was removed.
    written_values: BTreeMap<Setting, Option<SettingValue>>,
    /// The ACLs and the topics that were created since the earlier state.
    acls: BTreeMap<Uuid, AclBinding>,
    topic_ids: BTreeMap<&'a str, TopicId>,
    topic_names: BTreeMap<TopicId, &'a str>,
}

impl Reverts {
    pub(super) fn find(comparison: &Comparison, later: &Image, chosen: &ChosenRequests) -> Self {
        let mut state = SettingsAtOffset::of(&comparison.earlier);
        let mut reverts = Self::default();
        let records = comparison.later_records.iter();
        for (offset, record) in records.take_while(|(offset, _)| *offset < later.end_offset()) {
            if let Some((id, name)) = state.apply_to_topics(record) {
                reverts.note_deletion(
                    id,
                    *offset,
                    chosen.has_change(*offset, "topic.delete", || name),
                );
            }
            let Some(change) = state.apply_to_settings(*offset, record) else { continue };
            let topic_id = state.topic_of(&change.setting);
            let name = (change.setting.clone(), topic_id);
            if chosen.has_change(*offset, change.history_action(), || change.history_key()) {
                reverts.settings.entry(name).or_insert(Revert { change, conflict: None, topic_id });
            } else if let Some(revert) = reverts.settings.get_mut(&name) {
                revert.conflict.get_or_insert_with(|| {
                    format!("a request that is not chosen has changed it since, at offset {offset}")
                });
            }
        }
        reverts
    }

    fn note_deletion(&mut self, id: TopicId, offset: Offset, is_chosen: bool) {
        if is_chosen {
            self.deleted_topics.insert(id);
            return;
        }
        // The topic may have been restored and deleted again.
        self.deleted_topics.remove(&id);
        for revert in self.settings.values_mut().filter(|revert| revert.topic_id == Some(id)) {
            revert.conflict.get_or_insert_with(|| {
                format!("a request that is not chosen has deleted the topic, at offset {offset}")
            });
        }
    }
}

/// What any request has changed after a state, also if it is as in that state again.
#[derive(Default)]
pub(super) struct ChangedSince {
    pub settings: BTreeSet<Setting>,
    pub deleted_topics: BTreeSet<TopicId>,
}

impl ChangedSince {
    pub(super) fn find(comparison: &Comparison, image: &Image) -> Self {
        let mut state = SettingsAtOffset::of(image);
        let mut changed = Self::default();
        let records = comparison.later_records.iter();
        for (offset, record) in records.skip_while(|(offset, _)| *offset < image.end_offset()) {
            changed.deleted_topics.extend(state.apply_to_topics(record).map(|(id, _)| id));
            changed.settings.extend(state.apply_to_settings(*offset, record).map(|it| it.setting));
        }
        changed
    }
}

impl<'a> SettingsAtOffset<'a> {
    fn of(earlier: &'a Image) -> Self {
        let (written_values, acls, topic_ids, topic_names) = Default::default();
        let earlier_values = ImageSettings::of(earlier);
        Self { earlier, earlier_values, written_values, acls, topic_ids, topic_names }
    }

    /// The topic whose configuration has this key.
    fn topic_of(&self, setting: &Setting) -> Option<TopicId> {
        let name = setting.topic().filter(|_| matches!(setting, Setting::Config(..)))?;
        let earlier_id = || self.earlier.topic_by_name(name).map(TopicView::id);
        self.topic_ids.get(name).copied().or_else(earlier_id)
    }

    /// Returns the topic that this record deletes.
    fn apply_to_topics(&mut self, record: &'a Record) -> Option<(TopicId, String)> {
        if let Record::Topic(topic) = record {
            self.topic_ids.insert(&topic.name, topic.topic_id);
            self.topic_names.insert(topic.topic_id, &topic.name);
        }
        let Record::RemoveTopic(removal) = record else { return None };
        let earlier_name = || self.earlier.topic(removal.topic_id).map(TopicView::name);
        let name = self.topic_names.get(&removal.topic_id).copied().or_else(earlier_name)?;
        let resource = ConfigResource::topic(name);
        let first_key = Setting::Config(resource.clone(), String::new());
        let keys = self.written_values.range(first_key..).map(|(setting, _)| setting);
        let keys = keys.take_while(|key| matches!(key, Setting::Config(it, _) if *it == resource));
        for key in Vec::from_iter(keys.cloned().chain(self.earlier_values.keys_of(&resource))) {
            self.written_values.insert(key, None);
        }
        Some((removal.topic_id, name.to_owned()))
    }

    /// Returns the change, unless the record sets no setting, or only repeats its value.
    fn apply_to_settings(&mut self, offset: Offset, record: &Record) -> Option<Difference> {
        let (setting, now) = match record {
            Record::Config(config) => {
                let kind = ConfigKind::from_code(config.resource_type)?;
                let resource = ConfigResource { kind, name: config.resource_name.clone() };
                let setting = match StoredFeature::of(&resource, &config.name) {
                    Some(_) => Setting::of_stored_key(&config.name)?,
                    None => Setting::Config(resource, config.name.clone()),
                };
                (setting, config.value.clone().map(SettingValue::Text))
            }
            Record::AccessControlEntry(entry) => {
                self.acls.insert(entry.id, AclBinding::of(entry));
                (Setting::Acl(AclBinding::of(entry)), Some(SettingValue::Acl(entry.id)))
            }
            Record::RemoveAccessControlEntry(removal) => {
                let earlier_acl = || self.earlier.acl(removal.id).map(|it| AclBinding::of(it));
                (Setting::Acl(self.acls.remove(&removal.id).or_else(earlier_acl)?), None)
            }
            Record::ClientQuota(quota) => (
                Setting::Quota(QuotaEntity::new(&quota.entity), quota.key.clone()),
                (!quota.remove).then_some(SettingValue::Rate(quota.value)),
            ),
            Record::UserScramCredential(credential) => (
                Setting::Password(credential.name.clone(), credential.mechanism),
                Some(SettingValue::Password(credential.clone())),
            ),
            Record::RemoveUserScramCredential(removal) => {
                (Setting::Password(removal.name.clone(), removal.mechanism), None)
            }
            _ => return None,
        };
        let written_value = self.written_values.insert(setting.clone(), now.clone());
        let earlier = written_value.unwrap_or_else(|| self.earlier_values.get(&setting));
        (earlier != now).then_some(Difference { setting, earlier, now, earlier_offset: offset })
    }
}
