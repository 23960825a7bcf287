//! Finds the brokers that are at fault, and those that run although they are fenced.
//!
//! A leader removes a follower from the ISR whether the fault is its own or the follower's. So a drop is attributed to the
//! broker that takes part in more drops. Idle partitions keep their ISRs, so no rule can ask for all partitions of a broker.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::partition_problems::ReplicationLink;
use super::recent_events::RecentEvents;
use super::refusals::refused_broker_ids;
use super::{HealthEvidence, NodeReport};
use crate::base::ids::{BrokerEpoch, BrokerId, Millis};
use crate::image::Image;
use crate::observations::broker_processes::RunningProcesses;
use crate::rules::maintenance::broker_reliability::report_timeout_ms;
use crate::settings::Settings;

/// A broker that has not read the metadata log for longer than this has a problem. A new leader waits as long.
pub(super) const BROKER_FETCH_TIMEOUT_MS: Millis = 30_000;
/// A fenced broker runs if a heartbeat or a Fetch has arrived within this time. Heartbeats are 2 s apart by default.
pub(super) const CONTACT_AGE_MS_MAX: Millis = 5_000;
/// A broker may send its heartbeats half a session apart, and a slow commit delays the next one by this much.
const HEARTBEAT_DELAY_MS_MAX: Millis = 1_000;

/// The free space of a disk changes, so an older measurement of it does not count.
pub(super) const DISK_MEASUREMENT_AGE_MS_MAX: Millis = 60 * 60_000;

/// A broker that runs has sent a heartbeat within this time.
pub(super) fn heartbeat_age_ms_max(settings: &Settings) -> Millis {
    report_timeout_ms(settings) + HEARTBEAT_DELAY_MS_MAX
}

/// What a node knows of the brokers beside the image. Each part can be empty.
#[derive(Clone, Default)]
pub struct BrokerEvidence {
    /// What the log has shown.
    pub events: Arc<RecentEvents>,
    /// The processes that this node has seen end.
    pub ended_processes: BTreeSet<(BrokerId, BrokerEpoch)>,
    /// The time of the newest heartbeat of each broker.
    pub heartbeat_times: BTreeMap<BrokerId, Millis>,
    /// Whether brokers send their heartbeats to this node, so that a missing one means something.
    pub receives_heartbeats: bool,
    /// For how long the heartbeats of a broker have shown that its metadata stands still.
    pub standstill_ms: BTreeMap<BrokerId, Millis>,
    /// For each such broker, a listener that has accepted connections and no longer does.
    pub silent_listeners: BTreeMap<BrokerId, SocketAddr>,
    /// The brokers that should advertise the address of their heartbeats and do not, with that address.
    pub unadvertised_sources: BTreeMap<BrokerId, IpAddr>,
    /// The host from which each broker sends its heartbeats.
    pub hosts: BTreeMap<BrokerId, String>,
    pub processes: RunningProcesses,
}

/// The brokers of a cluster, by their faults.
#[derive(Default)]
pub(super) struct BrokerFaults {
    /// Unfenced brokers that have not shown lately that they run.
    pub(super) unconfirmed: BTreeSet<BrokerId>,
    /// Unfenced brokers whose metadata is outdated.
    pub(super) without_metadata: BTreeSet<BrokerId>,
    /// Leaders that have dropped followers without a fault, with these followers.
    pub(super) isolated_leaders: BTreeMap<BrokerId, BTreeSet<BrokerId>>,
    /// Followers that their leaders have dropped, with these leaders.
    pub(super) dropped_followers: BTreeMap<BrokerId, BTreeSet<BrokerId>>,
    /// Drops that either broker can have caused.
    pub(super) broken_links: BTreeSet<ReplicationLink>,
    pub(super) flapping: BTreeSet<BrokerId>,
    /// Brokers that cannot register.
    pub(super) refused: BTreeSet<BrokerId>,
    /// Brokers whose processes send requests, also if they are fenced or not registered.
    pub(super) running: BTreeSet<BrokerId>,
    /// Fenced brokers without heartbeats, from whose hosts logins fail. Another client on such a host can cause that, too.
    pub(super) failed_logins: BTreeSet<BrokerId>,
    /// Active brokers whose processes have shown an expired certificate.
    pub(super) expired_certificates: Vec<BrokerId>,
    /// Brokers with a disk that was nearly full at the last measurement.
    pub(super) full_disks: BTreeSet<BrokerId>,
}

impl BrokerFaults {
    pub(super) fn find(all_evidence: &HealthEvidence<'_>) -> Self {
        let HealthEvidence { brokers: evidence, partitions, reports, .. } = all_evidence;
        let (image, links) = (all_evidence.view.image, &partitions.under_replicated.links);
        let is_active = |id: &BrokerId| image.broker(*id).is_some_and(|broker| broker.is_active());
        let standstills = evidence.standstill_ms.iter();
        let stalled_brokers = standstills.filter(|(_, ms)| **ms > BROKER_FETCH_TIMEOUT_MS);
        let stalled_brokers = stalled_brokers.map(|(id, _)| *id).filter(is_active);
        let fetch_times = all_evidence.replicas.iter().map(|row| (&row.id, &row.last_fetch_ms));
        // A Fetch can come over a connection from before a change of the password, so only a heartbeat clears a broker.
        let heartbeating = running_brokers(all_evidence, evidence.heartbeat_times.iter());
        let mut faults = Self {
            without_metadata: stalled_brokers
                .chain(brokers_without_fetches(all_evidence))
                .collect(),
            flapping: evidence.events.flapping_brokers(all_evidence.now).into_iter().collect(),
            refused: refused_broker_ids(all_evidence),
            running: &running_brokers(all_evidence, fetch_times) | &heartbeating,
            failed_logins: reports
                .iter()
                .flat_map(|it| &it.failed_logins)
                .map(|id| BrokerId(*id))
                .filter(|id| !heartbeating.contains(id))
                .collect(),
            ..Self::default()
        };
        faults.unconfirmed = unconfirmed_brokers(all_evidence, evidence);
        // Only heartbeats can tell a broker that is down from one that runs and does not fetch.
        if evidence.receives_heartbeats {
            faults.without_metadata = &faults.without_metadata - &faults.unconfirmed;
        } else {
            faults.unconfirmed = &faults.unconfirmed - &faults.without_metadata;
        }
        let is_drop =
            |link: &ReplicationLink| evidence.events.has_dropped(image, *link, all_evidence.now);
        faults.attribute_drops(&links.iter().copied().filter(is_drop).collect::<Vec<_>>());
        faults.add_measurements(all_evidence, reports);
        faults
    }

    /// A restart of a broker usually ends a repair, so the faults of earlier processes do not count.
    fn add_measurements(&mut self, all_evidence: &HealthEvidence<'_>, reports: &[NodeReport]) {
        for broker in all_evidence.view.image.brokers() {
            let measurements = reports.iter().filter_map(|report| report.measurement.as_ref());
            let results =
                measurements.filter_map(|it| Some((it.measured_at.get(&broker.id.0)?, it)));
            let Some((time, measurement)) = results.max_by_key(|(time, _)| *time) else { continue };
            let is_recent = all_evidence.now - time <= DISK_MEASUREMENT_AGE_MS_MAX;
            if broker.is_active()
                && measurement.expired_certificates.get(&broker.id.0) == Some(&broker.epoch)
            {
                self.expired_certificates.push(broker.id);
            }
            // A broker can register again, and then exit because its disk is still full.
            let is_current = |epoch: &BrokerEpoch| *epoch == broker.epoch || broker.fenced;
            if is_recent && measurement.full_disks.get(&broker.id.0).is_some_and(is_current) {
                self.full_disks.insert(broker.id);
            }
        }
    }

    fn attribute_drops(&mut self, drops: &[ReplicationLink]) {
        let (mut follower_counts, mut leader_counts) = (BTreeMap::new(), BTreeMap::new());
        // A follower without metadata does not know whom to fetch from, so its drops say nothing about its leaders.
        let (explained_drops, drops): (Vec<ReplicationLink>, Vec<ReplicationLink>) =
            drops.iter().partition(|(_, follower)| self.without_metadata.contains(follower));
        for (leader, follower) in explained_drops {
            self.dropped_followers.entry(follower).or_default().insert(leader);
        }
        for (leader, follower) in &drops {
            *follower_counts.entry(*leader).or_insert(0_usize) += 1;
            *leader_counts.entry(*follower).or_insert(0_usize) += 1;
        }
        for (leader, follower) in drops {
            match follower_counts.get(&leader).cmp(&leader_counts.get(&follower)) {
                Ordering::Greater => {
                    self.isolated_leaders.entry(leader).or_default().insert(follower)
                }
                Ordering::Less => {
                    self.dropped_followers.entry(follower).or_default().insert(leader)
                }
                Ordering::Equal => self.broken_links.insert((leader, follower)),
            };
        }
    }
}

/// The brokers of which one of these requests has arrived lately, and after they were fenced or registered.
fn running_brokers<'a>(
    all_evidence: &HealthEvidence<'_>,
    request_times: impl Iterator<Item = (&'a BrokerId, &'a Millis)>,
) -> BTreeSet<BrokerId> {
    let requests = request_times.filter(|(id, time)| {
        // The last requests of a broker that has shut down can follow its fencing.
        let broker = all_evidence.view.image.broker(**id);
        // A timestamp in the future is from a wrong clock, and does not show that the record has followed the request.
        let since_request = **time..=all_evidence.now;
        all_evidence.now - **time <= CONTACT_AGE_MS_MAX
            && broker.is_none_or(|it| {
                !it.in_controlled_shutdown && !since_request.contains(&it.stamp.time)
            })
    });
    requests.map(|(id, _)| *id).collect()
}

/// Unfenced brokers without a recent heartbeat. A Fetch does not count, because a new process sends one while the registration
/// of its predecessor is still unfenced. An observer sees no heartbeats, and has to rely on Fetch requests.
fn unconfirmed_brokers(
    all_evidence: &HealthEvidence<'_>,
    evidence: &BrokerEvidence,
) -> BTreeSet<BrokerId> {
    let view = &all_evidence.view;
    let age_ms_max = heartbeat_age_ms_max(view.settings);
    let is_recent = |time: Millis| all_evidence.now - time <= age_ms_max;
    let confirmed_brokers: BTreeSet<BrokerId> = if evidence.receives_heartbeats {
        let heartbeats = evidence.heartbeat_times.iter();
        heartbeats.filter(|(_, time)| is_recent(**time)).map(|(id, _)| *id).collect()
    } else if view.quorum.observes_apache() && view.quorum.active {
        let rows = all_evidence.replicas.iter();
        rows.filter(|row| is_recent(row.last_fetch_ms)).map(|row| row.id).collect()
    } else {
        return BTreeSet::new();
    };
    brokers_with_sessions(view.image).filter(|id| !confirmed_brokers.contains(id)).collect()
}

/// The unfenced brokers, except those that were registered over HTTP, which have no process.
fn brokers_with_sessions(image: &Image) -> impl Iterator<Item = BrokerId> {
    let unfenced_brokers = image.brokers().filter(|broker| !broker.fenced);
    unfenced_brokers.map(|broker| broker.id).filter(|id| !image.is_sessionless(*id))
}

/// Unfenced brokers that have not had the whole metadata log for a while.
fn brokers_without_fetches(all_evidence: &HealthEvidence<'_>) -> Vec<BrokerId> {
    let image = all_evidence.view.image;
    if !all_evidence.view.quorum.active || all_evidence.leading_ms <= BROKER_FETCH_TIMEOUT_MS {
        return Vec::new();
    }
    let is_caught_up = |id: BrokerId| {
        let mut rows = all_evidence.replicas.iter().filter(|replica| replica.id == id);
        rows.any(|replica| all_evidence.now - replica.last_caught_up_ms <= BROKER_FETCH_TIMEOUT_MS)
    };
    brokers_with_sessions(image).filter(|id| !is_caught_up(*id)).collect()
}
