//! Keeps a broker of another cluster from changing this one.
//!
//! A broker on a cloned disk first finds the original's controllers in its copy of the metadata log. Each of its channels
//! keeps that address until it gets NOT_CONTROLLER (`NodeToControllerRequestThread`, 4.4.0), and only its registration
//! names the cluster. So the first request on each of its other channels gets that error. The broker closes the
//! connection, looks its active controller up again, and sends the same bytes there. A connection that repeats a refused
//! request therefore comes from a broker that means this controller.
//!
//! A registration for another cluster is sent back in the same way, so that the clone finds its own controllers.
//!
//! A broker requeues concurrent requests in another order, so each refused request is remembered for a while.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Mutex;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{BrokerRegistrationRequest, CreateTopicsRequest};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::frame::RequestFrameHeader;
use crate::controller::kafka_request::KafkaRequest;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::base::refusal::Refusal;
use yakt_core::base::text::normalization;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::rules::topics::topic_names::is_internal;

/// Most refused requests that are remembered. After a failover, 10,000 brokers can each have one for three channels.
const REFUSED_MAX: usize = 32_768;
/// A broker gives up a forwarded request after this time. One that returns later is only refused once more.
const REFUSED_MS_MAX: i64 = 60_000;
/// A broker's own CreateTopics has at most the three internal topics, so no longer request is decoded here.
const INTERNAL_CREATION_BYTES_MAX: usize = 4_096;

/// A request of a broker that does not show which cluster the broker means, or that names another one.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChannelRequest {
    /// The hash of the broker's id, the API and the body.
    content: u64,
    correlation_id: i32,
    address: IpAddr,
}

impl ChannelRequest {
    /// `None` for any other request. The channels of a broker have its node id as their client id.
    pub(super) fn of(
        header: &RequestFrameHeader,
        request: &KafkaRequest,
        frame_body: &[u8],
        address: IpAddr,
        cluster_id: &str,
    ) -> Option<Self> {
        let broker: u32 = header.client_id.as_ref()?.parse().ok()?;
        let seed = u64::from(broker) << 16 | u64::from(header.key.cast_unsigned());
        let content = match ApiKey::try_from(header.key).ok()? {
            ApiKey::Envelope
            | ApiKey::AllocateProducerIds
            | ApiKey::AlterPartition
            | ApiKey::AssignReplicasToDirs => xxh3_64_with_seed(frame_body, seed),
            ApiKey::CreateTopics => xxh3_64_with_seed(internal_topics(request)?.as_bytes(), seed),
            ApiKey::BrokerRegistration if names_other_cluster(request, cluster_id) => {
                xxh3_64_with_seed(frame_body, seed)
            }
            _ => return None,
        };
        Some(Self { content, correlation_id: header.correlation_id, address })
    }

    /// Two clones can send equal requests, as when one script prepares both. A broker that returns differs from such a
    /// second one: its correlation ids go on, whatever its address. Behind a proxy that renumbers them, its address recurs.
    fn repeats(self, refused: Self) -> bool {
        let is_later = self.correlation_id.wrapping_sub(refused.correlation_id) > 0;
        self.content == refused.content && (is_later || self.address == refused.address)
    }
}

fn names_other_cluster(request: &KafkaRequest, cluster_id: &str) -> bool {
    let registration = request.request::<BrokerRegistrationRequest>();
    registration.is_some_and(|it| !normalization::is_same(&it.cluster_id, cluster_id))
}

/// The names in a CreateTopics request that has only internal topics, which is all that a broker creates outside an
/// Envelope. The rest is left out, because an admin client that looks like a broker repeats it with another timeout.
fn internal_topics(request: &KafkaRequest) -> Option<String> {
    if request.body.len() > INTERNAL_CREATION_BYTES_MAX {
        return None;
    }
    let topics = request.request::<CreateTopicsRequest>()?.topics;
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    (!names.is_empty() && names.iter().all(|name| is_internal(name))).then(|| names.concat())
}

/// The first requests of connections that were refused and not repeated yet, the oldest first.
#[derive(Default)]
pub struct RefusedFirstRequests(Mutex<VecDeque<(Ticks, ChannelRequest)>>);

impl RefusedFirstRequests {
    /// Admits the connection of a request that repeats a refused one. Any other request is refused and remembered.
    pub(super) fn admit(&self, request: ChannelRequest, now: Ticks) -> Result<(), Refusal> {
        let mut refused = lock(&self.0);
        while refused.pop_front_if(|(time, _)| now.ms_since(*time) > REFUSED_MS_MAX).is_some() {}
        if let Some(index) = refused.iter().rposition(|(_, earlier)| request.repeats(*earlier)) {
            // One refusal admits one connection.
            refused.remove(index);
            return Ok(());
        }
        if refused.len() == REFUSED_MAX {
            refused.pop_front();
        }
        refused.push_back((now, request));
        let text = "Look up the active controller again, and repeat the request there.";
        Err(Refusal::new(ResponseError::NotController, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(content: u64, correlation_id: i32, host: u8) -> ChannelRequest {
        ChannelRequest { content, correlation_id, address: [10, 0, 0, host].into() }
    }

    #[test]
    fn only_the_same_sender_repeats_a_request() {
        for (first, second, is_admitted) in [
            (request(7, 0, 1), request(7, 2, 1), true),
            (request(7, 0, 1), request(7, 2, 2), true),
            (request(7, 0, 1), request(7, 0, 1), true),
            (request(7, i32::MAX, 1), request(7, i32::MIN, 2), true),
            (request(7, 0, 1), request(8, 2, 1), false),
            // A second clone, and a clone after the original.
            (request(7, 0, 1), request(7, 0, 2), false),
            (request(7, 500, 1), request(7, 0, 2), false),
        ] {
            let refused = RefusedFirstRequests::default();
            assert!(refused.admit(first, Ticks(0)).is_err());
            assert_eq!(
                refused.admit(second, Ticks(0)).is_ok(),
                is_admitted,
                "{first:?} {second:?}"
            );
        }
    }

    #[test]
    fn refusal_admits_one_connection_for_a_limited_time() {
        let refused = RefusedFirstRequests::default();
        let admits = |ms| refused.admit(request(7, 0, 1), Ticks(0).plus_ms(ms)).is_ok();
        assert_eq!(
            [0, 60_000, 60_000, 120_001, 120_002].map(admits),
            [false, true, false, false, true]
        );
    }

    #[test]
    fn oldest_refusal_is_forgotten_at_the_limit() {
        let all = (0..REFUSED_MAX as u64).map(|content| (Ticks(0), request(content, 0, 1)));
        let refused = RefusedFirstRequests(Mutex::new(all.collect()));
        let admits = |content| refused.admit(request(content, 1, 1), Ticks(0)).is_ok();
        assert_eq!([u64::MAX, 1, 0, u64::MAX].map(admits), [false, true, false, true]);
    }
}
