//! What may be a mistake, but can also be intended. A note has a next step, and leaves the cluster
//! healthy.

use serde::{Deserialize, Serialize};

use super::NAMED_MAX;
use super::remedies::fill_template;
use crate::base::ids::BrokerId;
use crate::base::text::escaping::escape_line;
use crate::base::text::phrases::count_text;
use crate::image::Image;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NoteKind {
    OverriddenSetting,
    DifferentDefaults,
    ClaimedBroker,
    AbsentJoiner,
    ControllerWithoutVote,
    DrainedBroker,
    LoopbackAddress,
    FullBrokerDisk,
    IncompleteTopic,
    UnknownMinIsr,
    /// It is of a later release, or only its text is known.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HealthNote {
    pub kind: NoteKind,
    /// It names no topic, because every caller sees it.
    pub(super) text: String,
    /// The number of the objects that it concerns.
    pub count: usize,
    /// The first of them, if they are topics.
    pub(super) topics: Vec<String>,
}

impl NoteKind {
    /// The text can quote a client.
    pub fn with_text(self, text: impl AsRef<str>) -> HealthNote {
        let text = escape_line(text.as_ref()).into_owned();
        HealthNote { kind: self, text, count: 1, topics: Vec::new() }
    }

    /// A note about these nodes; `None` without any.
    pub(super) fn about(
        self,
        template: &str,
        ids: impl IntoIterator<Item = BrokerId>,
    ) -> Option<HealthNote> {
        let ids = Vec::from_iter(ids);
        let note =
            || HealthNote { count: ids.len(), ..self.with_text(fill_template(template, &ids)) };
        (!ids.is_empty()).then(note)
    }

    pub(super) fn has_values_of_settings(self) -> bool {
        matches!(self, Self::OverriddenSetting | Self::DifferentDefaults)
    }
}

impl HealthNote {
    /// The text with the names of its topics.
    pub fn full_text(&self) -> String {
        if self.topics.is_empty() {
            return self.text.clone();
        }
        let ellipsis = if self.topics.len() < self.count { ", …" } else { "" };
        format!("{} This concerns {}{ellipsis}.", self.text, escape_line(&self.topics.join(", ")))
    }
}

/// Only the HTTP routes that create a topic and its partitions separately lead to such topics.
pub(super) fn incomplete_topics(image: &Image) -> Option<HealthNote> {
    let count = image.incomplete_topic_count();
    if count == 0 {
        return None;
    }
    let text = format!(
        "Kafka's tools fail on {} without partitions, or with a gap in the partition ids. Add the \
         missing ids from 0 on with POST /create_partition. After that, kafka-topics.sh can also \
         delete a topic.",
        count_text(count, "topic")
    );
    let topics = image.incomplete_topics().take(NAMED_MAX).map(|topic| topic.name().to_owned());
    Some(HealthNote {
        count,
        topics: topics.collect(),
        ..NoteKind::IncompleteTopic.with_text(text)
    })
}
