//! The partitions that one reason against a stop is about, with the names of their topics.

use std::collections::BTreeSet;

/// Most topics that a reason names.
pub(super) const NAMED_TOPICS_MAX: usize = 100;

/// A number of partitions, and the first of their topics that the caller may describe.
#[derive(Default)]
pub(super) struct CountedPartitions {
    pub(super) count: usize,
    topics: BTreeSet<String>,
    has_unnamed_topics: bool,
}

impl CountedPartitions {
    /// Counts a partition of this topic.
    pub(super) fn add(&mut self, topic: &str, is_visible: bool) {
        self.count += 1;
        if !is_visible {
            self.has_unnamed_topics = true;
        } else if !self.topics.contains(topic) {
            self.topics.insert(topic.to_owned());
        }
        if self.topics.len() > NAMED_TOPICS_MAX {
            self.topics.pop_last();
            self.has_unnamed_topics = true;
        }
    }

    /// The names with commas between them, if the caller may describe any topic, and a sentence to append if there are more.
    pub(super) fn topics_text(&self) -> Option<(String, &'static str)> {
        let names = Vec::from_iter(self.topics.iter().map(String::as_str)).join(",");
        let suffix = if self.has_unnamed_topics { ". There are further topics" } else { "" };
        (!names.is_empty()).then_some((names, suffix))
    }
}
