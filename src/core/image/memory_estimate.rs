//! About how much memory an image takes, from the numbers of its objects.

use super::Image;

/// The shards of the index of topic ids, without their entries.
const FIXED_BYTES: usize = 120_000;
/// A packed row, and its entries in the index of three brokers.
const PARTITION_BYTES: usize = 56;
/// The lists of a partition that does not fit a packed row.
const WIDE_PARTITION_BYTES: usize = 400;
/// A row, a name of usual length, and the entries in both indexes.
const TOPIC_BYTES: usize = 100;
/// A broker, the configuration of a resource, an ACL, a quota, a credential or a token, with strings of usual length.
const OTHER_OBJECT_BYTES: usize = 400;

impl Image {
    /// The memory of this image if it shares nothing with another one. O(1).
    pub fn estimated_bytes(&self) -> usize {
        let other_objects = self.cluster.brokers.len()
            + self.configs.len()
            + self.acls.len()
            + self.quotas.len()
            + self.scram_credentials.len()
            + self.delegation_tokens.len();
        FIXED_BYTES
            + self.counts().partitions * PARTITION_BYTES
            + self.topics.partitions.wide_partition_count() * WIDE_PARTITION_BYTES
            + self.counts().topics * TOPIC_BYTES
            + other_objects * OTHER_OBJECT_BYTES
    }
}
