//! The metadata state: the result of all records up to an offset.
//!
//! Only records change an [`Image`]. It consists of persistent containers: a clone copies a few pointers,
//! stays unchanged, and needs memory only where the two differ later. So apply each record **once** and clone
//! the result. Two clones that both apply the same records no longer share memory.
//!
//! Every object carries the [`Stamp`](crate::base::ids::Stamp) of its last change, so changes since an offset need
//! no stored deltas ([`changes_since`]). [`snapshot_records`] turns an image into records and back.
//!
//! | file | contents |
//! |---|---|
//! | `apply` `queries` | how each record changes the image; all read functions |
//! | `features_and_voters` `cluster` `configs` `stamped_map` `acls` | everything except topics and partitions |
//! | `topics` `partition_table` `partition` `views` | topics and partitions: how records change them, and how other modules read them |
//! | `packed_rows` `persistent_vector` `topic_name_index` `broker_and_dir_numbers` `topic_id_index` `partitions_by_broker` | the compact storage: a million partitions take 50 MB |
//! | `memory_estimate` | about how much memory an image takes |
//! | `state_hash` | a hash with which controllers compare their states |
//! | `extra_state` | replicated state that Kafka's records cannot hold |
//! | `changes_since` `changes_in_order` `stamp_index` `offset_times` `changes_timeline` | changes since an offset or a time |
//! | `snapshot_records` `extra_state_file` `extra_state_primitives` | writing and reading snapshots |
//!
//! The image does not use requests, clocks, tasks or JSON.

pub mod changes_since;
pub mod cluster;
pub mod configs;
pub mod error;
pub(crate) mod features_and_voters;
pub(crate) mod stamped_map;
pub mod partition;
pub mod extra_state;
pub mod snapshot_records;
pub mod views;

pub mod acls;
mod apply;
mod changes_in_order;
mod changes_timeline;
mod deleted_access;
mod selected_changes;
mod partitions_by_broker;
mod broker_and_dir_numbers;
mod topic_name_index;
pub mod partition_marks;
mod partition_table;
mod persistent_vector;
mod queries;
mod packed_rows;
mod numbered_partitions;
mod topic_id_index;
mod extra_state_primitives;
mod extra_state_file;
mod offset_times;
mod memory_estimate;
mod stamp_index;
mod state_hash;
mod topics;

#[cfg(test)]
mod tests;
#[cfg(debug_assertions)]
pub mod visit_counter;

use std::fmt;
use std::sync::Arc;

use crate::base::ids::{Epoch, Millis, Offset};
use crate::records::{DelegationTokenRecord, UserScramCredentialRecord};

pub use changes_since::{ChangedObject, DeletedObject, ObjectChange, ObjectKinds};
pub use cluster::{BrokerRegistration, ControllerRegistration};
pub use configs::ConfigurationImage;
pub use error::ApplyError;
pub use extra_state::{BrokerStatus, Incarnation, ProducerBlock};
pub(crate) use features_and_voters::FeaturesImage;
pub(crate) use numbered_partitions::{NumberedPartition, NumberedReplica};
pub use partition::Partition;
pub(crate) use queries::Registrations;
pub use selected_changes::{NamePatterns, SelectedChanges};
pub use snapshot_records::SnapshotLoader;
pub(crate) use stamped_map::Stamped;
pub use stamped_map::{QuotaEntity, Quotas};
pub use state_hash::STATE_HASH_VERSION;
pub(crate) use topics::TopicCounts;
pub use views::{Brokers, PartitionCursor, PartitionView, TopicView};

use acls::AclsImage;
use changes_in_order::StampIndexes;
use changes_since::Tombstones;
use changes_timeline::TimelineBreaks;
use cluster::ClusterImage;
use configs::ConfigurationsImage;
use extra_state::ExtraState;
use offset_times::OffsetTimes;
use stamped_map::StampedMap;
use topics::TopicsImage;

/// The whole metadata state at one offset. Clone is O(1).
///
/// # Examples
///
/// Records change an image, and a clone keeps the state that it was made from:
///
/// ```
/// use yakt_core::base::ids::{Stamp, Uuid};
/// use yakt_core::image::Image;
/// use yakt_core::records::{Record, RemoveTopicRecord, TopicRecord};
///
/// let topic_id = Uuid::from_u128(42);
/// let mut image = Image::default();
/// let creation = Record::Topic(TopicRecord { name: "orders".to_owned(), topic_id });
/// image.apply(&creation, Stamp { offset: 0, time: 1_000 })?;
///
/// let before = image.clone();
/// let removal = Record::RemoveTopic(RemoveTopicRecord { topic_id });
/// image.apply(&removal, Stamp { offset: 1, time: 2_000 })?;
///
/// assert_eq!(image.end_offset(), 2);
/// assert!(image.topic_by_name("orders").is_none());
/// assert_eq!(before.topic_by_name("orders").map(|topic| topic.id()), Some(topic_id));
/// # Ok::<(), yakt_core::image::ApplyError>(())
/// ```
#[derive(Clone, Default)]
pub struct Image {
    end_offset: Offset,
    last_epoch: Epoch,
    last_timestamp: Millis,
    features: FeaturesImage,
    cluster: ClusterImage,
    topics: TopicsImage,
    configs: ConfigurationsImage,
    quotas: StampedMap<QuotaEntity, Quotas>,
    next_producer_id: Option<Stamped<i64>>,
    acls: AclsImage,
    /// By mechanism, then user.
    scram_credentials: StampedMap<(i8, String), UserScramCredentialRecord>,
    delegation_tokens: StampedMap<String, DelegationTokenRecord>,
    transaction: Option<Arc<Transaction>>,
    extra_state: ExtraState,
    tombstones: Tombstones,
    offset_times: OffsetTimes,
    timeline_breaks: TimelineBreaks,
    /// Shared by all clones. Only readers use it.
    stamp_indexes: Arc<StampIndexes>,
}

/// An open metadata transaction.
struct Transaction {
    name: Option<String>,
    /// The image before the transaction, in case it is aborted.
    image_before: Image,
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image")
            .field("end_offset", &self.end_offset)
            .field("last_epoch", &self.last_epoch)
            .field("brokers", &self.cluster.brokers.len())
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}
