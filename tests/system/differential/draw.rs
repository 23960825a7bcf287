//! Generates the next request from a seeded random number generator and the state of a cluster.
//!
//! The generator runs once per subject, with the same random numbers and that subject's own image. While both have the
//! same history, the two requests are equivalent, each with its own cluster's uuids and epochs. Names and ids come from
//! small pools, so that requests hit resources created by earlier ones.

pub(crate) mod brokers;
mod cluster;
pub(crate) mod configs;
mod connections;
pub(crate) mod epilogue;
mod features;
mod fetches;
mod limits;
mod partitions;
pub(crate) mod quotas;
pub(crate) mod rights;
pub(crate) mod security;
pub(crate) mod topics;
mod voters;

use anyhow::Result;
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;
use yakt_core::base::ids::ApiKey;
use yakt_core::image::{Image, PartitionView, TopicView};

use super::encoded_request::EncodedRequest;
use super::tree::Node;

/// A way to draw a request.
pub(crate) type Draw = fn(&mut Generator<'_>) -> Result<EncodedRequest>;

/// All of them, each with how often it comes among the table's sum.
const DRAWS: &[(u32, ApiKey, Draw)] = &[
    (14, ApiKey::CreateTopics, topics::draw_create_topics),
    (6, ApiKey::DeleteTopics, topics::draw_delete_topics),
    (8, ApiKey::CreatePartitions, topics::draw_create_partitions),
    (14, ApiKey::AlterPartition, partitions::draw_alter_partition),
    (6, ApiKey::ElectLeaders, partitions::draw_elect_leaders),
    (4, ApiKey::AssignReplicasToDirs, partitions::draw_assign_directories),
    (10, ApiKey::AlterPartitionReassignments, partitions::draw_reassign_partitions),
    (2, ApiKey::ListPartitionReassignments, partitions::draw_list_reassignments),
    (12, ApiKey::IncrementalAlterConfigs, configs::incremental_alter_configs),
    (6, ApiKey::AlterConfigs, configs::draw_alter_configs),
    (6, ApiKey::DescribeConfigs, configs::draw_describe_configs),
    (8, ApiKey::BrokerRegistration, brokers::draw_registration),
    (18, ApiKey::BrokerHeartbeat, brokers::draw_heartbeat),
    (2, ApiKey::UnregisterBroker, brokers::draw_unregistration),
    (3, ApiKey::AllocateProducerIds, brokers::allocate_producer_ids),
    (2, ApiKey::DescribeCluster, cluster::draw_describe_cluster),
    (1, ApiKey::DescribeQuorum, cluster::draw_describe_quorum),
    (1, ApiKey::ControllerRegistration, cluster::draw_register_controller),
    (2, ApiKey::UnregisterController, cluster::draw_unregister_controller),
    (8, ApiKey::AlterClientQuotas, quotas::alter_client_quotas),
    (4, ApiKey::UpdateFeatures, features::draw_update_features),
    (6, ApiKey::CreateAcls, security::draw_create_acls),
    (4, ApiKey::DeleteAcls, security::draw_delete_acls),
    (3, ApiKey::DescribeAcls, security::draw_describe_acls),
    (6, ApiKey::AlterUserScramCredentials, security::draw_alter_scram),
    (4, ApiKey::CreateDelegationToken, security::draw_create_token),
    (3, ApiKey::RenewDelegationToken, security::draw_renew_token),
    (4, ApiKey::ExpireDelegationToken, security::draw_expire_token),
    (2, ApiKey::AddRaftVoter, voters::draw_add_voter),
    (2, ApiKey::RemoveRaftVoter, voters::draw_remove_voter),
    (3, ApiKey::UpdateRaftVoter, voters::draw_update_voter),
    (2, ApiKey::Fetch, fetches::draw_fetch),
    (2, ApiKey::FetchSnapshot, fetches::draw_fetch_snapshot),
    (3, ApiKey::Envelope, connections::draw_invalid_envelope),
    (2, ApiKey::ApiVersions, connections::draw_api_versions),
    (1, ApiKey::SaslHandshake, connections::draw_sasl_handshake),
    (1, ApiKey::SaslAuthenticate, connections::draw_sasl_authenticate),
    (1, ApiKey::DescribeDelegationToken, connections::draw_describe_tokens),
    (1, ApiKey::DescribeUserScramCredentials, connections::draw_describe_scram),
    (1, ApiKey::CreateAcls, limits::draw_large_request),
];

/// Whose changes of topics a quota holds up: so slow a one that all after the first are too many,
/// however long a run takes.
pub(crate) const THROTTLED: &str = "throttled";
/// What that quota is about.
const THROTTLED_APIS: &[ApiKey] =
    &[ApiKey::CreateTopics, ApiKey::DeleteTopics, ApiKey::CreatePartitions];

/// What brokers send for themselves, or nobody forwards; tokens are forwarded where they are drawn.
const NEVER_FORWARDED: &[ApiKey] = &[
    ApiKey::AlterPartition,
    ApiKey::AssignReplicasToDirs,
    ApiKey::DescribeConfigs,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::DescribeCluster,
    ApiKey::ControllerRegistration,
    ApiKey::DescribeAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::UpdateRaftVoter,
    ApiKey::Fetch,
    ApiKey::FetchSnapshot,
    ApiKey::Envelope,
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeUserScramCredentials,
];

/// Brokers have these ids; 7 and 8 are never there.
pub(crate) const BROKERS: std::ops::RangeInclusive<i32> = 1..=6;

/// What a request may wait that is not meant to be late.
const TIMEOUT_MS: i32 = 60_000;

/// What a draw may look at.
pub(crate) struct Generator<'a> {
    pub(crate) random: SmallRng,
    pub(crate) image: &'a Image,
    pub(crate) cluster_id: &'a str,
    /// The oldest and the newest version of an API that both subjects serve.
    pub(crate) version_range: &'a dyn Fn(i16) -> Option<(i16, i16)>,
}

/// The random number generator of one step: its output does not depend on earlier steps.
pub(crate) fn step_rng(seed: u64, step: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed.wrapping_mul(1_000_003).wrapping_add(step))
}

/// Draws the next request, of an API that both subjects serve.
pub(crate) fn draw_request(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let served_draws =
        DRAWS.iter().filter(|(_, api, _)| (generator.version_range)(*api as i16).is_some());
    let served_draws: Vec<_> = served_draws.collect();
    let total = served_draws.iter().map(|(weight, _, _)| weight).sum();
    let mut roll = generator.random.random_range(0..total);
    for (weight, _, draw) in served_draws {
        if roll < *weight {
            let encoded_request = draw(generator)?;
            return Ok(maybe_forward(generator, encoded_request));
        }
        roll -= weight;
    }
    unreachable!("the die has no more sides than the table has")
}

/// Some requests come as a broker passes them on.
fn maybe_forward(generator: &mut Generator<'_>, encoded_request: EncodedRequest) -> EncodedRequest {
    if NEVER_FORWARDED.contains(&encoded_request.api)
        || encoded_request.is_forwarded()
        || !generator.percent_chance(25)
    {
        return encoded_request;
    }
    if THROTTLED_APIS.contains(&encoded_request.api)
        && generator.percent_chance(30)
        && !deletes_several_topics(&encoded_request)
    {
        return encoded_request.with_forwarded_principal(&format!("User:{THROTTLED}"));
    }
    encoded_request.with_forwarded_principal("User:ANONYMOUS")
}

/// Kafka takes topics to delete from a hash map: which of them uses the quota up is chance.
fn deletes_several_topics(encoded_request: &EncodedRequest) -> bool {
    let mut has_several = false;
    encoded_request.field_tree.clone().walk(&mut |_, field, node| {
        has_several |=
            field.starts_with("topic") && matches!(node, Node::List(items) if items.len() > 1);
    });
    encoded_request.api == ApiKey::DeleteTopics && has_several
}

impl<'a> Generator<'a> {
    /// True so many times of a hundred.
    pub(crate) fn percent_chance(&mut self, percent: u32) -> bool {
        self.random.random_range(0..100) < percent
    }

    pub(crate) fn random_below(&mut self, end: usize) -> usize {
        self.random.random_range(0..end)
    }

    pub(crate) fn pick_one<T: Clone>(&mut self, pool: &[T]) -> T {
        pool[self.random_below(pool.len())].clone()
    }

    /// Mostly one, sometimes several, seldom none; now and then the same one twice.
    pub(crate) fn pick_several<T: Clone>(
        &mut self,
        mut draw: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        let count = self.pick_one(&[1, 1, 1, 1, 1, 2, 2, 3, 4, 0]);
        let mut items: Vec<T> = (0..count).map(|_| draw(self)).collect();
        if self.percent_chance(5) {
            items.extend(items.first().cloned());
        }
        items
    }

    /// A version of this API.
    pub(crate) fn random_version<R: Request>(&mut self) -> i16 {
        let (oldest_version, newest_version) = (self.version_range)(R::KEY).unwrap_or((0, 0));
        if self.percent_chance(50) {
            newest_version
        } else {
            self.random.random_range(oldest_version..=newest_version)
        }
    }

    /// A uuid that is the same for both subjects.
    pub(crate) fn random_uuid(&mut self) -> Uuid {
        Uuid::from_u128(self.random.random::<u128>() | 1 << 100)
    }

    /// A broker, mostly one that may be there.
    pub(crate) fn random_broker(&mut self) -> BrokerId {
        if self.percent_chance(6) {
            return self.pick_one(&[BrokerId(7), BrokerId(8), BrokerId(-1), BrokerId(i32::MAX)]);
        }
        BrokerId(self.random.random_range(BROKERS))
    }

    /// A registered broker, or none where there is none.
    pub(crate) fn registered_broker(&mut self) -> Option<BrokerId> {
        let ids: Vec<BrokerId> = self.image.brokers().map(|broker| broker.id).collect();
        (!ids.is_empty()).then(|| self.pick_one(&ids))
    }

    /// The epoch of a broker, sometimes a wrong one.
    pub(crate) fn draw_broker_epoch(&mut self, id: BrokerId) -> i64 {
        let epoch = self.image.broker(id).map_or(-1, |broker| broker.epoch);
        if self.percent_chance(4) { self.pick_one(&[-1, 0, i64::MAX]) } else { epoch }
    }

    /// So many different registered brokers, as far as there are any, in any order.
    pub(crate) fn random_replicas(&mut self, count: usize) -> Vec<BrokerId> {
        let mut ids: Vec<BrokerId> = self.image.brokers().map(|broker| broker.id).collect();
        let mut replicas = Vec::new();
        while replicas.len() < count && !ids.is_empty() {
            let index = self.random_below(ids.len());
            replicas.push(ids.remove(index));
        }
        replicas
    }

    /// A list of replicas with something wrong in it, now and then.
    pub(crate) fn maybe_invalid_replicas(&mut self, count: usize) -> Vec<BrokerId> {
        let mut replicas = self.random_replicas(count);
        if self.percent_chance(10) {
            match self.random_below(4) {
                0 => replicas.clear(),
                1 => replicas.extend(replicas.first().copied()),
                2 => replicas.push(BrokerId(7)),
                _ => replicas.push(BrokerId(-1)),
            }
        }
        replicas
    }

    /// A topic that exists.
    pub(crate) fn existing_topic(&mut self) -> Option<TopicView<'a>> {
        let count = self.image.topics().count();
        let index = (count > 0).then(|| self.random_below(count))?;
        self.image.topics().nth(index)
    }

    /// A partition that exists.
    pub(crate) fn existing_partition(&mut self) -> Option<PartitionView<'a>> {
        let topic = self.existing_topic()?.id();
        let count = self.image.topic(topic)?.partition_count();
        let index = self.random_below(count.max(1));
        self.image.topic(topic)?.partitions().nth(index)
    }

    /// The name of a topic that exists, or one that may.
    pub(crate) fn random_topic_name(&mut self) -> StrBytes {
        if self.percent_chance(80)
            && let Some(topic) = self.existing_topic()
        {
            return str_bytes(topic.name());
        }
        self.new_topic_name()
    }

    /// A name for a topic, not always a good one.
    pub(crate) fn new_topic_name(&mut self) -> StrBytes {
        if self.percent_chance(12) {
            let long_names = [249, 250].map(|length| "x".repeat(length));
            let edge_cases = [
                "",
                ".",
                "..",
                "no spaces",
                "nor/slashes",
                "é",
                "__cluster_metadata",
                &long_names[0],
                &long_names[1],
            ];
            return str_bytes(self.pick_one(&edge_cases));
        }
        str_bytes(self.pick_one(&[
            "t1",
            "t2",
            "t3",
            "t4",
            "t5",
            "t6",
            "a.b",
            "a_b",
            "a-b",
            "a.b_c",
            "a_b.c",
            "__consumer_offsets",
        ]))
    }

    /// A number of a partition, mostly one that may be there.
    pub(crate) fn partition_index(&mut self) -> i32 {
        self.pick_one(&[0, 0, 0, 1, 1, 2, 3, 4, -1, 100])
    }

    /// Milliseconds that a request may wait. Zero is over before it begins.
    pub(crate) fn timeout_ms(&mut self) -> i32 {
        if self.percent_chance(2) {
            self.pick_one(&[0, -1])
        } else {
            self.pick_one(&[60_000, 30_000, i32::MAX])
        }
    }
}

/// A text of the wire.
pub(crate) fn str_bytes(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// A topic's name of the wire.
pub(crate) fn to_topic_name(value: StrBytes) -> TopicName {
    TopicName(value)
}
