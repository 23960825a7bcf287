//! Says which steps of a plan can lose records, stop writes, or give or take access. This only orders the plan for its
//! reader: every step needs the code, because no list of harms is complete.

use std::collections::{BTreeMap, BTreeSet};

use super::{Difference, RestorePlan, Setting};
use yakt_core::base::ids::{ConfigKind, ConfigResource};
use yakt_core::base::text::phrases::count_text;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::access::acls::ALLOW;
use yakt_core::rules::configs::MIN_INSYNC_REPLICAS;
use yakt_core::rules::policy::TopicPolicy;
use yakt_core::rules::policy::record_loss::{
    ConfigState, InheritedValues, RecordLoss, count_stopped_partitions, find_record_losses,
    record_keeping_key,
};

/// What a step can do, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    LosesRecords,
    StopsWrites,
    ChangesAccess,
}

/// A key that says which records are kept, of one topic or with `None` of the brokers.
type KeepingKey = (Option<String>, &'static str);
/// The affected topics, each with the rest of a sentence about it.
type TopicEffects = Vec<(String, String)>;
/// What a plan does to a topic: the harm, the topic, the key, and its new value if the extent of the harm depends on it.
pub(super) type TopicHarm = (Harm, String, &'static str, Option<String>);

fn keeping_key(setting: &Setting) -> Option<KeepingKey> {
    let Setting::Config(resource, name) = setting else { return None };
    let key = record_keeping_key(resource.kind, name)?;
    Some(((resource.kind == ConfigKind::Topic).then(|| resource.name.clone()), key))
}

impl RestorePlan {
    /// Whether a chosen key says which records are kept. The files of the nodes are then needed to judge it.
    pub(crate) fn depends_on_files(&self) -> bool {
        self.steps().any(|step| keeping_key(&step.setting).is_some())
    }

    /// Notes the harms of all steps together, in the state `image`.
    pub(crate) fn judge_steps(&mut self, image: &Image) {
        let image_after = self.image_after_steps(image);
        let mut topic_harms = BTreeSet::new();
        let effects = self.effects_on_topics(image, &image_after, &mut topic_harms);
        let unprotected = match self.policy_steps().is_empty() {
            true => Vec::new(),
            false => unprotected_topics(image, &image_after),
        };
        topic_harms.extend(
            unprotected.iter().map(|it| (Harm::LosesRecords, it.clone(), "protection", None)),
        );
        self.topic_harms = topic_harms;
        for entry in self.entries.iter_mut().filter(|entry| entry.is_step()) {
            let setting = &entry.difference.setting;
            let of_key = keeping_key(setting).and_then(|key| effects.get(&key));
            let texts =
                of_key.into_iter().flatten().map(|(harm, topics)| (*harm, effect_text(topics)));
            entry.harms = texts.collect();
            entry.harms.extend(access_text(&entry.difference).map(|it| (Harm::ChangesAccess, it)));
            let is_rule = matches!(setting, Setting::Policy(_)) && setting.topic().is_none();
            if is_rule && !unprotected.is_empty() {
                let topics = unprotected.join(", ");
                let text =
                    format!("these topics lose their protection, and can be deleted: {topics}");
                entry.harms.insert(Harm::LosesRecords, text);
            }
        }
    }

    /// What happens to topics, by the key that causes it.
    fn effects_on_topics(
        &self,
        image: &Image,
        image_after: &Image,
        topic_harms: &mut BTreeSet<TopicHarm>,
    ) -> BTreeMap<KeepingKey, BTreeMap<Harm, TopicEffects>> {
        let mut effects: BTreeMap<_, BTreeMap<_, TopicEffects>> = BTreeMap::new();
        if !self.depends_on_files() {
            return effects;
        }
        let steps = self.config_steps();
        let default_keys: Vec<_> = (self.steps().filter_map(|step| keeping_key(&step.setting)))
            .filter_map(|(topic, key)| topic.is_none().then_some(key))
            .collect();
        let inherited = InheritedValues::of(image, &self.node_files);
        let inherited_after = inherited.under(image_after, &self.node_files);
        let before = ConfigState { topics: image, inherited: &inherited };
        let after = ConfigState { topics: image_after, inherited: &inherited_after };
        for topic in image.topics() {
            let own_steps = steps.get(&ConfigResource::topic(topic.name()));
            if own_steps.is_none() && default_keys.is_empty() {
                continue;
            }
            let is_own = |key: &str| own_steps.is_some_and(|steps| steps.contains_key(key));
            let mut add = |key: &'static str, harm, value, text| {
                topic_harms.insert((harm, topic.name().to_owned(), key, value));
                let cause = (is_own(key).then(|| topic.name().to_owned()), key);
                let topics = effects.entry(cause).or_default().entry(harm).or_default();
                if topics.last().is_none_or(|(name, _)| name != topic.name()) {
                    topics.push((topic.name().to_owned(), text));
                }
            };
            for RecordLoss { key, text, new_values } in find_record_losses(topic, before, after) {
                for value in new_values {
                    add(
                        key,
                        Harm::LosesRecords,
                        Some(value),
                        format!("can lose records, because {text}"),
                    );
                }
            }
            if !is_own(MIN_INSYNC_REPLICAS) && !default_keys.contains(&MIN_INSYNC_REPLICAS) {
                continue;
            }
            // Any change of this key clears the lists, also one of a default that the topic does not inherit.
            let with_elr = topic.partitions().filter(|it| !it.elr().is_empty()).count();
            if with_elr > 0 {
                let partitions = count_text(with_elr, "partition");
                let text = format!(
                    "can lose records, because the eligible leader replicas of {partitions} are cleared"
                );
                add(MIN_INSYNC_REPLICAS, Harm::LosesRecords, None, text);
            }
            let stopped = count_stopped_partitions(topic, before, after);
            if stopped > 0 {
                let partitions = count_text(stopped, "partition");
                let text = format!(
                    "can refuse producers with acks=all, because the ISR of {partitions} is too small"
                );
                add(MIN_INSYNC_REPLICAS, Harm::StopsWrites, None, text);
            }
        }
        effects
    }
}

fn effect_text(topics: &TopicEffects) -> String {
    match &topics[..] {
        [] => unreachable!("an effect is noted with its first topic"),
        [(topic, text)] => format!("{topic} {text}"),
        [(topic, text), others @ ..] => {
            format!("{topic} and {} {text}", count_text(others.len(), "other topic"))
        }
    }
}

fn access_text(Difference { setting, earlier, now, .. }: &Difference) -> Option<String> {
    let text = match (setting, earlier, now) {
        (Setting::Acl(acl), _, _) if (acl.permission_type == ALLOW) == earlier.is_some() => {
            "this gives access"
        }
        (Setting::Acl(_), _, _) => "this takes access",
        (Setting::Password(..), None, _) => "its clients can no longer log in",
        (Setting::Password(..), _, None) => "it may have been deleted because it has leaked",
        (Setting::Password(..), _, _) => "it may have leaked, and the present one stops working",
        _ => return None,
    };
    Some(text.to_owned())
}

/// The topics that are protected in the first state, and not in the second.
fn unprotected_topics(image: &Image, image_after: &Image) -> Vec<String> {
    let (policy, policy_after) = (TopicPolicy::of(image), TopicPolicy::of(image_after));
    let names = image.topics().map(TopicView::name);
    let names = names.filter(|name| policy.is_protected(name) && !policy_after.is_protected(name));
    names.map(str::to_owned).collect()
}
