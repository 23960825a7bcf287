//! The marks of internal topics that the controller has created with too few replicas (`api/internal_topics.rs`).
//!
//! A mark is a key of the stored state, so no tool can write it. It holds the topic id and the number of replicas that the
//! controller has given the topic, and is void if either differs. So it also ends with a change under a controller that
//! does not know marks: that of an older release, or Apache's.

use crate::base::ids::{ConfigKind, ConfigResource, TopicId, base64};
use crate::image::Image;
use crate::records::Record;
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::configs::alter::ConfigChanges;
use crate::rules::stored_state::StoredState;
use crate::rules::topics::reassignment::target_replicas;
use crate::rules::topics::topic_names;

/// The key of a mark is this prefix and the name of the topic.
const KEY_PREFIX: &str = "yakt.undersized.";

/// What the controller has chosen for a topic. It is stored as `TOPIC_ID,REPLICAS,RAISES_MIN_ISR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UndersizedMark {
    pub topic_id: TopicId,
    /// The replicas of each partition, with those that are being added.
    pub replica_count: usize,
    /// Whether the controller has lowered `min.insync.replicas` to 1, and no request has set that key since.
    pub(crate) raises_min_isr: bool,
}

impl UndersizedMark {
    /// The mark of this topic, unless it is void.
    pub fn of(image: &Image, name: &str) -> Option<Self> {
        let (id, rest) = StoredState::of(image).get(&key(name)?)?.split_once(',')?;
        let (replica_count, raises_min_isr) = rest.split_once(',')?;
        let replica_count = replica_count.parse().ok()?;
        let topic =
            image.topic_by_name(name).filter(|topic| base64(topic.id()).to_string() == id)?;
        let mark =
            Self { topic_id: topic.id(), replica_count, raises_min_isr: raises_min_isr == "true" };
        let mut partitions = topic.partitions();
        partitions
            .all(|partition| target_replicas(partition).len() == replica_count)
            .then_some(mark)
    }

    /// The record that gives the topic this mark, unless it has it already.
    pub fn to_record(self, image: &Image, name: &str) -> Option<Record> {
        let Self { topic_id, replica_count, raises_min_isr } = self;
        let value = format!("{},{replica_count},{raises_min_isr}", base64(topic_id));
        StoredState::of(image).change(&key(name)?, Some(value))
    }
}

/// The record that removes the mark of a topic, also a void one. The topic then keeps its replicas.
pub fn removal_record(image: &Image, name: &str) -> Option<Record> {
    StoredState::of(image).change(&key(name)?, None)
}

/// The record that leaves `min.insync.replicas` to the operator, if these changes name it for a marked topic. A request that
/// repeats the value 1 writes no other record.
pub(crate) fn min_isr_choice_record(
    image: &Image,
    resource: &ConfigResource,
    changes: &ConfigChanges<'_>,
) -> Option<Record> {
    if resource.kind != ConfigKind::Topic || !changes.named.contains_key(MIN_INSYNC_REPLICAS) {
        return None;
    }
    let mark = UndersizedMark::of(image, &resource.name)?;
    UndersizedMark { raises_min_isr: false, ..mark }.to_record(image, &resource.name)
}

/// The topic whose mark has this key.
pub(crate) fn parse_key(key: &str) -> Option<&str> {
    key.strip_prefix(KEY_PREFIX).filter(|name| topic_names::is_internal(name))
}

fn key(name: &str) -> Option<String> {
    topic_names::is_internal(name).then(|| format!("{KEY_PREFIX}{name}"))
}
