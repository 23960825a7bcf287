//! `yakt restore`: takes back the chosen changes with ordinary requests.
//!
//! The log never goes back: a restore writes new records, and all counters only increase. It takes only the steps of a
//! plan that the operator has confirmed, and leaves each step that is not known to be safe.
//!
//! | file | contents |
//! |---|---|
//! | `setting` | a key, an ACL, a quota or a password, with its values |
//! | `selection` | what the operator has chosen |
//! | `differences` | the settings that differ from an earlier state, and which of them are steps |
//! | `reverts` | the settings that chosen requests have changed, and the conflicts with other requests |
//! | `topics` | deleted topics, and the brokers that still have their records |
//! | `lockout` | the steps that could lock out a node or the caller |
//! | `order` | an order in which no state loses more records than the two ends |
//! | `harm` | the steps that can lose records, stop writes, or change access |
//! | `confirmation` | the code of a plan |
//! | `brokers`, `node_files` | what the running brokers apply, and what the files of the nodes set |
//! | `config_steps` | validates, writes and verifies configurations |
//! | `requests` | writes all other steps |

mod brokers;
mod config_steps;
mod confirmation;
mod differences;
mod harm;
mod lockout;
mod node_files;
mod order;
mod requests;
mod reverts;
mod selection;
mod setting;
#[cfg(test)]
mod stored_feature_tests;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use super::comparison::Comparison;
use super::remaining_replicas::RecordsToSave;
use yakt_core::api::yakt_only::RestoreTopic;
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis, TopicId};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::rules::policy::record_loss::NodeFiles;
use yakt_core::rules::stored_state::{StoredState, config_record};

pub(crate) use brokers::BrokerConfigClients;
pub(crate) use confirmation::PlanCode;
pub(crate) use differences::{KeepReason, stored_state_texts};
pub(crate) use harm::Harm;
pub(crate) use lockout::ClusterLogins;
pub(crate) use node_files::read_node_files;
pub(crate) use reverts::ChosenRequests;
pub(crate) use selection::{ObjectKindOptions, RestoreSelection};
pub(crate) use setting::{Difference, Setting, SettingValue, resource_text};
pub(crate) use topics::RecordHolder;

/// What a restore does with a difference.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RestoreOutcome {
    Step,
    /// It is chosen, and stays for this reason.
    Left(String),
    NotChosen(KeepReason),
}

/// A difference in a plan.
#[derive(Clone, Debug)]
pub(crate) struct PlanEntry {
    pub difference: Difference,
    pub outcome: RestoreOutcome,
    /// What the step can do, each with its explanation.
    pub harms: BTreeMap<Harm, String>,
}

impl PlanEntry {
    pub(crate) fn is_step(&self) -> bool {
        self.outcome == RestoreOutcome::Step
    }
}

/// What a restore writes, and what it leaves.
#[derive(Debug, Default)]
pub(crate) struct RestorePlan {
    /// The settings that differ.
    pub entries: Vec<PlanEntry>,
    /// The other differences, in words. No step changes them.
    pub other_differences: Vec<(KeepReason, String)>,
    /// The requests for topics, each under its old id.
    pub topics: Vec<RestoreTopic>,
    /// The chosen topics that cannot be restored, and why.
    pub obstacles: Vec<String>,
    /// Brokers that still have records of restored topics. They lead as soon as they start.
    pub holders: BTreeMap<BrokerId, RecordHolder>,
    /// Topics that are not restored, because their records would be lost.
    pub records_to_save: Vec<RecordsToSave>,
    /// The brokers that have removed the records of chosen topics by now, unless their unknown files set a longer delay.
    /// These topics are not restored.
    pub brokers_with_unknown_delay: BTreeSet<BrokerId>,
    /// The topics that are not restored for that reason.
    pub topics_with_unknown_delay: Vec<String>,
    /// The chosen keys for which a running broker applies another value than the stored one, as sentences.
    pub unapplied: Vec<String>,
    /// The written keys that a broker has not confirmed, as sentences.
    pub unverified: Vec<String>,
    /// Whether the chosen requests have changed no setting, and have deleted no topic.
    pub has_nothing_to_undo: bool,
    /// The chosen topics that were deleted, and whether each is restored.
    chosen_topics: BTreeMap<TopicId, bool>,
    /// The chosen keys of brokers that have changed, even if they have their earlier values again.
    chosen_broker_keys: BTreeSet<String>,
    /// All that the steps can do to single topics. The code covers it, also where a line names only the first topic.
    topic_harms: BTreeSet<harm::TopicHarm>,
    /// The files by which configurations are judged.
    node_files: NodeFiles,
}

/// The new value of each key of one resource; `None` removes the key.
type KeySteps = BTreeMap<String, Option<String>>;
type ConfigSteps = BTreeMap<ConfigResource, KeySteps>;

impl RestorePlan {
    /// The plan that follows from the metadata alone.
    pub(crate) fn of_comparison(
        comparison: &Comparison,
        selection: &RestoreSelection,
        time: Millis,
    ) -> Self {
        let (mut plan, topics) = Self::of_settings(comparison, &comparison.current, selection);
        plan.add_other_differences(comparison, selection);
        for topic in topics {
            plan.add_earlier_topic(topic, comparison, selection, time);
        }
        plan
    }

    fn steps(&self) -> impl Iterator<Item = &Difference> {
        self.entries.iter().filter(|entry| entry.is_step()).map(|entry| &entry.difference)
    }

    pub(crate) fn has_steps(&self) -> bool {
        !self.topics.is_empty() || self.changes_settings()
    }

    pub(crate) fn changes_settings(&self) -> bool {
        self.steps().next().is_some()
    }

    /// Whether a chosen topic is missing, whether or not it can be restored.
    pub(crate) fn has_missing_topics(&self) -> bool {
        !self.topics.is_empty() || self.left_topic_count() > 0
    }

    /// The number of chosen settings and topics that stay as they are.
    pub(crate) fn left_count(&self) -> usize {
        let is_left = |entry: &&PlanEntry| matches!(entry.outcome, RestoreOutcome::Left(_));
        self.entries.iter().filter(is_left).count() + self.left_topic_count()
    }

    fn left_topic_count(&self) -> usize {
        self.chosen_topics.values().filter(|is_restored| !**is_restored).count()
    }

    /// Leaves each step for which there is a reason.
    fn leave_steps(&mut self, mut reason: impl FnMut(&Difference) -> Option<String>) {
        for entry in self.entries.iter_mut().filter(|entry| entry.is_step()) {
            if let Some(reason) = reason(&entry.difference) {
                entry.outcome = RestoreOutcome::Left(reason);
            }
        }
    }

    fn config_steps(&self) -> ConfigSteps {
        config_steps_of(self.steps())
    }

    fn policy_steps(&self) -> BTreeMap<String, String> {
        let entry = |step: &Difference| match &step.setting {
            Setting::Policy(key) => Some((key.clone(), step.earlier_text()?)),
            _ => None,
        };
        self.steps().filter_map(entry).collect()
    }

    /// The current image with the configurations and the policy of this plan.
    fn image_after_steps(&self, current_image: &Image) -> Image {
        let image = with_config_steps(current_image, &self.config_steps());
        let state = StoredState::of(&image);
        let steps = self.policy_steps().into_iter();
        let records = steps.filter_map(|(key, value)| state.change(&key, Some(value)));
        with_config_records(&image, &Vec::from_iter(records))
    }
}

fn config_steps_of<'a>(differences: impl Iterator<Item = &'a Difference>) -> ConfigSteps {
    let mut steps = ConfigSteps::new();
    for difference in differences {
        if let Setting::Config(resource, key) = &difference.setting {
            let values = steps.entry(resource.clone()).or_default();
            values.insert(key.clone(), difference.earlier_text());
        }
    }
    steps
}

fn with_config_steps<'a>(
    image: &Image,
    steps: impl IntoIterator<Item = (&'a ConfigResource, &'a KeySteps)>,
) -> Image {
    let records = steps.into_iter().flat_map(|(resource, values)| {
        values.iter().map(move |(key, value)| config_record(resource, key, value.clone()))
    });
    with_config_records(image, &Vec::from_iter(records))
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
