//! The queries for one request to a broker, while they wait for a connection.
//!
//! After a power loss, a query is due for every replica of the cluster at the same time. With varints, and the id of a
//! topic only once, a query takes about 5 bytes instead of 32. These bytes never leave the process.

use super::LogQuery;
use crate::base::ids::{Epoch, PartitionIndex, TopicId};

/// The topic unless it is that of the previous query, the index, the leader epoch, and the compared epoch.
type PackedQuery = (Option<TopicId>, PartitionIndex, Epoch, Option<Epoch>);

/// A list of queries.
#[derive(Debug, Default)]
pub struct PackedQueries {
    bytes: Vec<u8>,
    count: usize,
    last_topic_id: Option<TopicId>,
}

impl PackedQueries {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn push(&mut self, query: LogQuery) {
        let is_new_topic = self.last_topic_id.replace(query.topic_id) != Some(query.topic_id);
        let topic_id = is_new_topic.then_some(query.topic_id);
        let packed: PackedQuery = (topic_id, query.index, query.leader_epoch, query.compared_epoch);
        postcard::to_extend(&packed, &mut self.bytes).expect("ids and numbers can be encoded");
        self.count += 1;
    }

    /// The queries in the order in which they were added.
    pub fn unpack(self) -> Vec<LogQuery> {
        let mut queries = Vec::with_capacity(self.count);
        let (mut rest, mut topic_id) = (&self.bytes[..], TopicId::nil());
        while !rest.is_empty() {
            let packed: PackedQuery;
            (packed, rest) = postcard::take_from_bytes(rest).expect("this list has encoded it");
            let (new_topic_id, index, leader_epoch, compared_epoch) = packed;
            topic_id = new_topic_id.unwrap_or(topic_id);
            queries.push(LogQuery { topic_id, index, leader_epoch, compared_epoch });
        }
        queries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(queries: &[LogQuery]) -> PackedQueries {
        let mut packed = PackedQueries::default();
        queries.iter().for_each(|query| packed.push(*query));
        packed
    }

    fn query(topic: u128, index: i32, leader_epoch: Epoch, compared: Option<Epoch>) -> LogQuery {
        let topic_id = TopicId::from_u128(topic);
        LogQuery { topic_id, index, leader_epoch, compared_epoch: compared }
    }

    #[test]
    fn queries_return_unchanged() {
        let queries = [
            query(7, 0, 0, None),
            query(7, i32::MAX, Epoch::MAX, Some(0)),
            query(u128::MAX, 3, 900, Some(899)),
            query(7, 1, 2, None),
        ];
        assert_eq!(pack(&queries).unpack(), queries);
    }

    #[test]
    fn usual_query_takes_less_than_six_bytes() {
        let queries =
            Vec::from_iter((0..5_000).map(|it| query(it as u128 / 50, it % 50, 200, None)));
        assert!(pack(&queries).bytes.len() < 6 * queries.len());
    }
}
