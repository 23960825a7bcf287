//! Finds the configurations of a plan with which brokers can lose records, and orders the requests.
//!
//! A topic's effective values come from its own keys and from the defaults of brokers, and a large plan changes these in
//! several requests. Brokers act on each state in between, and a restore can break off in any of them. So all defaults
//! change in one request, and each topic changes before, after or with them, whichever deletes no more than either end.

use std::collections::BTreeMap;

use super::{ConfigSteps, Difference, RestoreOutcome, RestorePlan};
use yakt_core::base::ids::{ConfigKind, ConfigResource};
use yakt_core::base::text::phrases::count_text;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::policy::record_loss::{
    ConfigState, InheritedValues, NodeFiles, RecordLoss, find_record_losses, record_keeping_key,
};

/// The configurations of a plan in the order of their requests.
#[derive(Default)]
pub(super) struct ConfigOrder<'a> {
    /// In any number of requests.
    pub(super) first: ConfigSteps<'a>,
    /// In one request: the defaults that say which records are kept, and the topics that must change with them.
    pub(super) together: ConfigSteps<'a>,
    /// In any number of requests.
    pub(super) last: ConfigSteps<'a>,
}

/// A key that says which records are kept, of one topic or with `None` of the brokers.
type KeepingKey = (Option<String>, &'static str);

fn keeping_key(resource: &ConfigResource, name: &str) -> Option<KeepingKey> {
    let key = record_keeping_key(resource.kind, name)?;
    Some(((resource.kind == ConfigKind::Topic).then(|| resource.name.clone()), key))
}

fn changes_keeping_key(
    (resource, values): (&&ConfigResource, &BTreeMap<&str, Option<&str>>),
) -> bool {
    values.keys().any(|name| record_keeping_key(resource.kind, name).is_some())
}

fn changes_defaults(steps: &ConfigSteps<'_>) -> bool {
    steps.iter().any(|entry| entry.0.kind == ConfigKind::Broker && changes_keeping_key(entry))
}

impl RestorePlan {
    /// Whether a step changes a key that says which records are kept. The files of the nodes are then needed to judge it.
    pub(crate) fn depends_on_files(&self) -> bool {
        self.config_steps(true).iter().any(changes_keeping_key)
    }

    /// Marks the configurations that need the confirmation code, so that all others together are harmless. A step can be
    /// harmless only beside one that is marked, so this is repeated. Each round marks a step, or is the last one.
    pub(crate) fn judge_configs(&mut self, current_image: &Image, node_files: NodeFiles) {
        self.node_files = node_files;
        let mut is_marking = true;
        while std::mem::take(&mut is_marking) {
            let losses = self.record_losses(current_image);
            for entry in
                self.entries.iter_mut().filter(|entry| entry.outcome == RestoreOutcome::Restored)
            {
                let Difference::Config(resource, change) = &entry.difference else { continue };
                let Some(losses) =
                    keeping_key(resource, &change.key).and_then(|key| losses.get(&key))
                else {
                    continue;
                };
                let [(topic, loss), others @ ..] = &losses[..] else { continue };
                let others = if others.is_empty() {
                    String::new()
                } else {
                    format!(" and {}", count_text(others.len(), "other topic"))
                };
                entry.outcome = RestoreOutcome::NeedsCode(format!(
                    "{topic}{others} can lose records, because {}",
                    loss.text
                ));
                is_marking = true;
            }
        }
    }

    /// The topics that can lose records, by the unmarked step that causes it.
    fn record_losses(
        &self,
        current_image: &Image,
    ) -> BTreeMap<KeepingKey, Vec<(String, RecordLoss)>> {
        let steps = self.config_steps(false);
        let mut losses: BTreeMap<_, Vec<_>> = BTreeMap::new();
        if !steps.iter().any(changes_keeping_key) {
            return losses;
        }
        let ends = RestoreEnds::new(self, current_image, false);
        let has_new_defaults = changes_defaults(&steps);
        for topic in current_image.topics() {
            let own_steps = steps.get(&ConfigResource::topic(topic.name()));
            if own_steps.is_none() && !has_new_defaults {
                continue;
            }
            for loss in
                find_record_losses(topic, ends.state(NOW, NOW), ends.state(PLANNED, PLANNED))
            {
                let is_own = own_steps.is_some_and(|steps| steps.contains_key(loss.key));
                let cause = (is_own.then(|| topic.name().to_owned()), loss.key);
                losses.entry(cause).or_default().push((topic.name().to_owned(), loss));
            }
        }
        losses
    }

    pub(super) fn config_order(
        &self,
        current_image: &Image,
        is_confirmed: bool,
    ) -> ConfigOrder<'_> {
        let steps = self.config_steps(is_confirmed);
        if !changes_defaults(&steps) {
            return ConfigOrder { first: steps, ..ConfigOrder::default() };
        }
        let ends = RestoreEnds::new(self, current_image, is_confirmed);
        let mut order = ConfigOrder::default();
        for (resource, values) in steps {
            let topic = current_image
                .topic_by_name(&resource.name)
                .filter(|_| resource.kind == ConfigKind::Topic);
            let group = match topic {
                _ if !changes_keeping_key((&resource, &values)) => &mut order.first,
                Some(topic) if ends.keeps_as_much_as_one_end(topic, ends.state(PLANNED, NOW)) => {
                    &mut order.first
                }
                Some(topic) if ends.keeps_as_much_as_one_end(topic, ends.state(NOW, PLANNED)) => {
                    &mut order.last
                }
                _ => &mut order.together,
            };
            group.insert(resource, values);
        }
        order
    }
}

const NOW: usize = 0;
const PLANNED: usize = 1;

/// The states before and after a restore.
struct RestoreEnds {
    images: [Image; 2],
    inherited: [InheritedValues; 2],
}

impl RestoreEnds {
    fn new(plan: &RestorePlan, current_image: &Image, is_confirmed: bool) -> Self {
        let images = [current_image.clone(), plan.image_with_configs(current_image, is_confirmed)];
        let inherited = images.each_ref().map(|image| InheritedValues::of(image, &plan.node_files));
        Self { images, inherited }
    }

    /// The topics' own keys at one end, with the defaults at one end.
    fn state(&self, topics: usize, defaults: usize) -> ConfigState<'_> {
        ConfigState { topics: &self.images[topics], inherited: &self.inherited[defaults] }
    }

    fn keeps_as_much_as_one_end(&self, topic: TopicView<'_>, state: ConfigState<'_>) -> bool {
        [NOW, PLANNED]
            .into_iter()
            .any(|end| find_record_losses(topic, self.state(end, end), state).is_empty())
    }
}
