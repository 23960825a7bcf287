//! Generates the requests that brokers send for themselves, and `UnregisterBroker`.

use anyhow::Result;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest,
    UnregisterBrokerRequest,
};
use kafka_protocol::protocol::{Message, Request, StrBytes};
use testkit::broker::{BrokerIdentity, heartbeat_request};
use uuid::Uuid;

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// Features of a broker that supports all that Kafka 4.4 knows.
const FEATURES: &[(&str, i16, i16)] = &[
    ("metadata.version", 7, 33),
    ("kraft.version", 0, 1),
    ("transaction.version", 0, 2),
    ("group.version", 0, 1),
    ("eligible.leader.replicas.version", 0, 1),
    ("share.version", 0, 2),
    ("streams.version", 0, 1),
];
/// The greatest `min.insync.replicas` that the generator sets.
const MIN_ISR_MAX: usize = 3;
/// The log directories of a broker, the same for ever: one, or two for those with even ids.
fn log_directories(id: BrokerId) -> Vec<Uuid> {
    let base = (id.0 as u128).wrapping_mul(1_000).wrapping_add(1_000_000);
    (0..2 - (id.0 as u128 & 1)).map(|index| Uuid::from_u128(base.wrapping_add(index))).collect()
}

/// BrokerRegistration with nothing wrong in it, as the fixed beginning of a run sends it.
pub(crate) fn valid_registration(
    generator: &mut Generator<'_>,
    id: BrokerId,
) -> Result<EncodedRequest> {
    let request = registration_request(generator, id);
    EncodedRequest::new(&request, BrokerRegistrationRequest::VERSIONS.max)
}

fn registration_request(generator: &mut Generator<'_>, id: BrokerId) -> BrokerRegistrationRequest {
    let identity = BrokerIdentity {
        id: id.0,
        host: "localhost",
        port: 10_000 + (id.0 as u16 & 255),
        incarnation_id: generator.random_uuid(),
        directory: log_directories(id)[0],
    };
    let features = FEATURES.iter().map(|(name, min, max)| (str_bytes(name), *min, *max));
    let rack = ["a", "a", "b", "b", "c"].get(id.0 as usize % 6);
    identity
        .registration_request(generator.cluster_id, features)
        .with_rack(rack.map(|rack| str_bytes(rack)))
        .with_log_dirs(log_directories(id))
        .with_previous_broker_epoch(generator.image.broker(id).map_or(-1, |broker| broker.epoch))
}

/// BrokerRegistration.
pub(crate) fn draw_registration(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let id = if generator.percent_chance(97) {
        generator.pick_one(&[1, 2, 3, 4, 5, 6].map(BrokerId))
    } else {
        BrokerId(9)
    };
    let mut request = registration_request(generator, id);
    if generator.percent_chance(50)
        && let Some(broker) = generator.image.broker(id)
    {
        request.incarnation_id = broker.incarnation_id;
    }
    if generator.percent_chance(20) {
        request.previous_broker_epoch = generator.pick_one(&[-1, 0, i64::MAX]);
    }
    if generator.percent_chance(30) {
        corrupt_registration(generator, &mut request);
    }
    let version = generator.random_version::<BrokerRegistrationRequest>();
    EncodedRequest::new(&request, version)
}

/// BrokerRegistration with a listener that has an unknown security protocol.
pub(crate) fn register_unknown_protocol(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = registration_request(generator, BrokerId(6));
    request.listeners[0].security_protocol = 9;
    EncodedRequest::new(&request, BrokerRegistrationRequest::VERSIONS.max)
}

/// BrokerRegistration under the controller's own id.
pub(crate) fn voter_id_registration(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    valid_registration(generator, BrokerId(3000))
}

fn corrupt_registration(generator: &mut Generator<'_>, request: &mut BrokerRegistrationRequest) {
    match generator.random_below(14) {
        0 => request.cluster_id = str_bytes("another"),
        1 => request.log_dirs.clear(),
        2 => request.log_dirs.push(Uuid::from_u128(generator.pick_one(&[0, 1, 2, 99]))),
        3 => request.log_dirs.extend_from_within(..),
        4 => request.log_dirs.extend(log_directories(BrokerId(request.broker_id.0 % 6 + 1))),
        5 => request.features.clear(),
        6 => request.features.retain(|feature| feature.name != *"eligible.leader.replicas.version"),
        7 => request.features[0].max_supported_version = 29,
        8 => request.features[0].min_supported_version = 34,
        9 => request.is_migrating_zk_broker = true,
        10 => request.rack = None,
        11 => request.rack = Some(StrBytes::default()),
        12 => request.listeners.clear(),
        _ => request.listeners.extend_from_within(..),
    }
}

/// BrokerHeartbeat of a broker that wants to be unfenced, as the fixed beginning of a run sends it.
pub(crate) fn valid_heartbeat(generator: &Generator<'_>, id: BrokerId) -> Result<EncodedRequest> {
    heartbeat_at_offset(generator, id, i64::MAX / 2)
}

fn heartbeat_at_offset(
    generator: &Generator<'_>,
    id: BrokerId,
    metadata_offset: i64,
) -> Result<EncodedRequest> {
    let request =
        heartbeat_request(id, generator.image.broker(id).map_or(-1, |broker| broker.epoch))
            .with_current_metadata_offset(metadata_offset);
    EncodedRequest::new(&request, BrokerHeartbeatRequest::VERSIONS.max)
}

/// BrokerHeartbeat. Whether a broker may leave depends on how far the others say they have read, and
/// Kafka forgets that at odd moments; so they say it first.
pub(crate) fn draw_heartbeat(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut encoded_request = random_heartbeat(generator)?;
    let is_any_shutting_down =
        generator.image.brokers().any(|broker| broker.in_controlled_shutdown && !broker.fenced);
    if is_any_shutting_down {
        let mut active_brokers: Vec<BrokerId> = generator
            .image
            .brokers()
            .filter(|broker| broker.is_active())
            .map(|broker| broker.id)
            .collect();
        let lagging_broker = generator.percent_chance(20).then(|| active_brokers.pop()).flatten();
        let mut preceding_heartbeats: Vec<_> = active_brokers
            .into_iter()
            .map(|id| heartbeat_at_offset(generator, id, i64::MAX / 2))
            .collect();
        preceding_heartbeats.extend(lagging_broker.map(|id| heartbeat_at_offset(generator, id, 0)));
        encoded_request.preceding_requests =
            preceding_heartbeats.into_iter().collect::<Result<_>>()?;
    }
    Ok(encoded_request)
}

fn random_heartbeat(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let id = if generator.percent_chance(95) {
        generator.registered_broker().unwrap_or(BrokerId(1))
    } else {
        generator.random_broker()
    };
    let mut request = heartbeat_request(id, generator.draw_broker_epoch(id))
        .with_current_metadata_offset(if generator.percent_chance(85) {
            i64::MAX / 2
        } else {
            generator.pick_one(&[0, -1])
        })
        .with_want_fence(generator.percent_chance(15))
        .with_want_shut_down(generator.percent_chance(12));
    // A broker that has stopped comes back with a new registration. Of one that does not, Kafka's leader
    // believes what it remembers and not what its records say.
    if generator
        .image
        .broker(id)
        .is_some_and(|broker| broker.fenced && broker.in_controlled_shutdown)
    {
        request.want_fence = true;
    }
    let log_dirs = log_directories(id);
    // Over those of a broker that leaves at once Kafka's controller may stumble; one that comes back is elected
    // for them, and YAKt lets it wait.
    let is_fenced = generator.image.broker(id).is_some_and(|broker| broker.fenced);
    if !request.want_shut_down && !is_fenced && generator.percent_chance(8) {
        request.offline_log_dirs = vec![generator.pick_one(&log_dirs)];
        if generator.percent_chance(20) {
            request.offline_log_dirs.push(generator.random_uuid());
        }
    }
    let newest_version = (generator.version_range)(BrokerHeartbeatRequest::KEY)
        .map_or(0, |(_, newest_version)| newest_version);
    if newest_version >= 2 && generator.percent_chance(40) {
        let cordoned_dirs = match generator.random_below(8) {
            0 => None,
            1 | 2 => Some(log_dirs),
            3 => Some(vec![generator.random_uuid()]),
            _ => Some(Vec::new()),
        };
        return EncodedRequest::new(&request.with_cordoned_log_dirs(cordoned_dirs), 2);
    }
    let version = generator.random_version::<BrokerHeartbeatRequest>();
    EncodedRequest::new(&request, version)
}

/// UnregisterBroker, of a broker that is not about to become eligible: Kafka keeps the dead id then,
/// see the epilogue.
pub(crate) fn draw_unregistration(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let id = if generator.percent_chance(20) {
        generator.pick_one(&[3000, -1].map(BrokerId))
    } else {
        generator.random_broker()
    };
    let becomes_eligible = generator.image.partitions().any(|partition| {
        partition.elr().contains(&id)
            || (partition.is_in_sync(id) && partition.isr().len() <= MIN_ISR_MAX)
    });
    let id = if becomes_eligible { BrokerId(8) } else { id };
    let request = UnregisterBrokerRequest::default().with_broker_id(id);
    EncodedRequest::new(&request, 0)
}

/// AllocateProducerIds.
pub(crate) fn allocate_producer_ids(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let id = generator.random_broker();
    let request = AllocateProducerIdsRequest::default()
        .with_broker_id(id)
        .with_broker_epoch(generator.draw_broker_epoch(id));
    EncodedRequest::new(&request, 0)
}
