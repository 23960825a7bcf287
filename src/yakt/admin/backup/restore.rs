//! `yakt restore`: compares an earlier state with the current one, and undoes the differences with ordinary requests.
//!
//! The log never goes back: a restore writes new records, and all counters only increase.
//!
//! | file | contents |
//! |---|---|
//! | `differences` | every difference, and whether it is restored |
//! | `topics` | deleted topics, and the brokers that still have their records |
//! | `harm` | the steps that can lose records, and an order in which no state between the ends loses more |
//! | `confirmation` | the code that allows harmful steps |
//! | `node_files` | what the files of brokers and controllers set |
//! | `requests` | validates and writes the plan |

mod confirmation;
mod differences;
mod harm;
mod node_files;
mod requests;
#[cfg(test)]
mod stored_feature_tests;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use super::comparison::Comparison;
use super::remaining_replicas::RecordsToSave;
use yakt_core::api::yakt_only::RestoreTopic;
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis};
use yakt_core::image::{Image, TopicView};
use yakt_core::records::Record;
use yakt_core::rules::policy::TopicPolicy;
use yakt_core::rules::policy::record_loss::NodeFiles;
use yakt_core::rules::stored_state::{StoredState, config_record};

pub(crate) use confirmation::PlanCode;
pub(crate) use differences::{
    Difference, KeepReason, PlanEntry, RestoreOutcome, ValueChange, stored_state_texts,
};
pub(crate) use node_files::read_node_files;
pub(crate) use requests::resource_text;
pub(crate) use topics::RecordHolder;

/// Which parts of the earlier state to restore.
#[derive(Clone, Debug, Default)]
pub(crate) struct RestoreSelection {
    /// Deleted topics; `None`: all of them. If any are named, only their ACLs and configurations are restored.
    pub topics: Option<BTreeSet<String>>,
    /// Deleted access control entries.
    pub acls: bool,
    /// Remove the access control entries that were added.
    pub removes_acls: bool,
    /// Configurations, and the rules for topics.
    pub configs: bool,
    /// SCRAM credentials and quotas.
    pub users: bool,
    /// Restore topics without records, even if a broker still has some.
    pub is_empty_accepted: bool,
}

impl RestoreSelection {
    /// Whether an object of this topic, or with `None` of no topic, is within the named topics.
    fn includes_topic(&self, topic: Option<&str>) -> bool {
        self.topics.as_ref().is_none_or(BTreeSet::is_empty) || self.names_topic(topic)
    }

    fn names_topic(&self, topic: Option<&str>) -> bool {
        self.topics.as_ref().zip(topic).is_some_and(|(names, name)| names.contains(name))
    }

    /// Whether this topic returns if it was deleted.
    fn restores_topic(&self, name: &str) -> bool {
        self.topics.as_ref().is_none_or(|names| names.contains(name))
    }
}

/// What a restore writes, and what it leaves.
#[derive(Debug, Default)]
pub(crate) struct RestorePlan {
    /// Topics, each under its old id.
    pub topics: Vec<RestoreTopic>,
    /// The differences from the earlier state.
    pub entries: Vec<PlanEntry>,
    /// The topics that cannot be restored, and why.
    pub obstacles: Vec<String>,
    /// Brokers that still have records of restored topics. They lead as soon as they start.
    pub holders: BTreeMap<BrokerId, RecordHolder>,
    /// Topics that are not restored, because their records would be lost.
    pub(crate) records_to_save: Vec<RecordsToSave>,
    /// The brokers that have removed the records of restored topics by now, unless their unknown files set a longer delay.
    pub(crate) brokers_with_unknown_delay: BTreeSet<BrokerId>,
    /// The files by which the harm of configurations was judged.
    node_files: NodeFiles,
}

/// The new value of each key of one resource; `None` removes the key.
type ConfigSteps<'a> = BTreeMap<&'a ConfigResource, BTreeMap<&'a str, Option<&'a str>>>;

impl RestorePlan {
    /// The plan before the controller has validated it, and before [`Self::judge_configs`].
    pub(crate) fn of_comparison(
        comparison: &Comparison,
        selection: &RestoreSelection,
        time: Millis,
    ) -> Self {
        let mut entries =
            differences::of_restorable_objects(comparison, &comparison.current, selection);
        entries.extend(differences::of_other_objects(comparison, selection));
        let mut plan = Self { entries, ..Self::default() };
        plan.add_earlier_topics(comparison, selection, time);
        plan
    }

    /// The differences that are undone. Those that can do harm count only if the plan is confirmed.
    fn steps(&self, is_confirmed: bool) -> impl Iterator<Item = &Difference> {
        let is_step = move |entry: &&PlanEntry| match entry.outcome {
            RestoreOutcome::Restored => true,
            RestoreOutcome::NeedsCode(_) => is_confirmed,
            RestoreOutcome::Kept(_) | RestoreOutcome::Refused(_) => false,
        };
        self.entries.iter().filter(is_step).map(|entry| &entry.difference)
    }

    /// Whether there is anything to write, with or without the confirmation code.
    pub(crate) fn has_steps(&self, is_confirmed: bool) -> bool {
        let is_setting = |step: &Difference| !matches!(step, Difference::DeletedTopic { .. });
        !self.topics.is_empty() || self.steps(is_confirmed).any(is_setting)
    }

    /// Whether a step can do harm.
    pub(crate) fn needs_code(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.outcome, RestoreOutcome::NeedsCode(_)))
    }

    /// Why the controller refuses values, each with its key and resource.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().filter_map(|entry| match &entry.outcome {
            RestoreOutcome::Refused(reason) => Some(reason.as_str()),
            _ => None,
        })
    }

    fn config_steps(&self, is_confirmed: bool) -> ConfigSteps<'_> {
        let mut steps = ConfigSteps::new();
        for step in self.steps(is_confirmed) {
            if let Difference::Config(resource, change) = step {
                steps.entry(resource).or_default().insert(&change.key, change.earlier.as_deref());
            }
        }
        steps
    }

    fn policy_steps(&self) -> BTreeMap<String, String> {
        let entry = |step: &Difference| match step {
            Difference::PolicyKey(change) => Some((change.key.clone(), change.earlier.clone()?)),
            _ => None,
        };
        self.steps(false).filter_map(entry).collect()
    }

    /// The current image with the configurations and the policy of this plan.
    fn image_with_configs(&self, current_image: &Image, is_confirmed: bool) -> Image {
        let mut records = Vec::new();
        for (resource, values) in self.config_steps(is_confirmed) {
            records.extend(
                values
                    .into_iter()
                    .map(|(key, value)| config_record(resource, key, value.map(str::to_owned))),
            );
        }
        let state = StoredState::of(current_image);
        records.extend(
            self.policy_steps()
                .into_iter()
                .filter_map(|(key, value)| state.change(&key, Some(value))),
        );
        with_config_records(current_image, &records)
    }

    /// The topics that are protected now, and not under the restored rules.
    pub(crate) fn unprotected_topics(&self, current_image: &Image) -> Vec<String> {
        if self.policy_steps().is_empty() {
            return Vec::new();
        }
        let current_policy = TopicPolicy::of(current_image);
        let restored_policy = TopicPolicy::of(&self.image_with_configs(current_image, false));
        let names = current_image.topics().map(TopicView::name);
        names
            .filter(|name| current_policy.is_protected(name) && !restored_policy.is_protected(name))
            .map(str::to_owned)
            .collect()
    }
}

fn with_config_records(image: &Image, records: &[Record]) -> Image {
    let mut image = image.visible().clone();
    if !records.is_empty() {
        let (offset, epoch, time) = (image.end_offset(), image.last_epoch(), image.last_time());
        image
            .apply_records(offset, epoch, time, records, &[])
            .expect("configuration records always apply at the end offset");
    }
    image
}
