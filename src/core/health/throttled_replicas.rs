//! Finds the brokers whose replication throttles (KIP-73) apply to a replica that is out of sync.
//! `kafka-reassign-partitions.sh` leaves its throttles behind until someone runs `--verify`.

use std::collections::BTreeSet;

use crate::base::ids::{BrokerId, ConfigResource, TopicId};
use crate::base::text::normalization::list;
use crate::image::{Image, PartitionView};
use crate::rules::stored_state::move_throttles::{FOLLOWER_LIST, LEADER_LIST, RATES};

/// The throttles of the leaders, or those of the followers.
pub(super) struct ThrottledReplicas<'a> {
    list_key: &'static str,
    brokers_with_rate: BTreeSet<BrokerId>,
    /// The list of the last topic, because the partitions of a topic mostly follow each other.
    last_list: Option<(TopicId, BTreeSet<&'a str>)>,
}

impl<'a> ThrottledReplicas<'a> {
    pub(super) fn of_leaders_and_followers(image: &Image) -> [Self; 2] {
        [(LEADER_LIST, RATES[0]), (FOLLOWER_LIST, RATES[1])].map(|(list_key, rate_key)| {
            let has_rate = |id: &BrokerId| {
                let resources = [ConfigResource::broker(*id), ConfigResource::cluster()];
                resources.iter().any(|resource| image.config_value(resource, rate_key).is_some())
            };
            let brokers_with_rate =
                image.brokers().map(|broker| broker.id).filter(has_rate).collect();
            Self { list_key, brokers_with_rate, last_list: None }
        })
    }

    /// A throttle needs both a rate on the broker and an entry in the list of the topic.
    pub(super) fn contains(&mut self, partition: PartitionView<'a>, broker: BrokerId) -> bool {
        if !self.brokers_with_rate.contains(&broker) {
            return false;
        }
        self.last_list.take_if(|(topic, _)| *topic != partition.topic_id());
        let (_, entries) = self.last_list.get_or_insert_with(|| {
            let topic = ConfigResource::topic(partition.topic_name());
            let text = partition.image().config_value(&topic, self.list_key);
            (partition.topic_id(), list(text.unwrap_or_default()).collect())
        });
        entries.contains("*") || entries.contains(&*format!("{}:{}", partition.index(), broker.0))
    }
}
