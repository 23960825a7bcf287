//! What must hold while faults last. The checks know the faults, and judge by them which voters could work together.
//!
//! A *working majority* is a majority of the voters that run, sync within a second, and reach each other on links with a round trip
//! of at most 400 ms and a loss of at most 5 %. It lasts until anything about these nodes or links changes.
//!
//! | check | what holds |
//! |---|---|
//! | `writes` | With a working majority, a write succeeds within [`Group::time_limit`]. |
//! | `catch-up` | A voter that its leader reaches gets the log, and advances steadily, also on a thin link. |
//! | `fencing` | A broker that runs and reaches a working leader is not fenced. Nor are most of several that lose only their link to the leader while each follower works with it. |
//! | `most brokers` | Most brokers do not stay fenced while they run and reach the same voter of a working majority. |
//! | `dead broker` | With a working majority, a broker that is paused, killed or reaches no node is fenced within that time limit and a session. |
//! | `calm` | A leader stays if it belongs to a working majority and half of the brokers run and reach it, or if brokers only pause. |
//! | `hanging leader` | A leader whose syncs hang is replaced within that time limit, if the others are a working majority. |
//! | `isolated leader` | A leader that is cut off from all other nodes answers a write within [`ISOLATED_RESPONSE_TIME_MAX`]. |
//! | `elections` | While nothing changes, elections become rare. |
//! | `false health` | The status is not healthy after writes have failed for 10 seconds. |
//! | `false alarm` | The status is healthy soon after the last fault. |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{interval, sleep, timeout};

use super::clients::LARGE_PACKET_BYTES;
use super::cluster::Cluster;
use super::faults::FaultKind;
use super::hidden_problems::KnownProblems;
use super::hosts::Host;
use super::network::LinkCondition;
use super::world;
use yakt_core::base::ids::{Epoch, Offset};

const SYNC_TIME_MAX: Duration = Duration::from_secs(1);
const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);
const LOSS_PERCENT_MAX: u32 = 5;
/// A packet that is lost five to seven times in a row, depending on the round trip, is this late.
const LOSS_DELAY_MAX: Duration = Duration::from_secs(30);
/// Writes resume within this time and so many rounds. A round is a sync, a round trip and a look-up.
const RESUME_TIME: (Duration, u32) = (Duration::from_secs(15), 20);
/// A session, and the heartbeat before it.
const SESSION_TIME: Duration = Duration::from_secs(11);
/// A session, less the heartbeat before it.
const SESSION_TIME_MIN: Duration = Duration::from_secs(7);
/// Most brokers are fenced for no longer than this, if another leader would serve them.
const FENCED_MAJORITY_TIME_MAX: Duration = Duration::from_secs(45);
/// A voter advances after a request, and after one that was on its way. A snapshot has the whole state.
const REQUEST_MEGABYTES_MAX: u32 = 2;
const SNAPSHOT_MEGABYTES_MAX: u32 = 4;
/// While nothing changes there may be so many elections, and one more in each such time.
const ELECTIONS_MAX: (usize, Duration) = (5, Duration::from_secs(30));
/// The same time if links drop large packets. A leader cannot know whether another node would do better, so they try in turn.
const ELECTION_TIME_WITHOUT_LARGE_PACKETS: Duration = Duration::from_secs(5);
/// A leader notices the loss of its majority after three seconds, or up to six with slow disks or links.
const ISOLATED_RESPONSE_TIME_MAX: Duration = Duration::from_millis(7_300);
const FALSE_HEALTH_TIME: Duration = Duration::from_secs(10);
/// A write succeeds within this time after a healthy status.
const NEXT_WRITE_TIME: Duration = Duration::from_secs(4);
const FALSE_ALARM_TIME: Duration = Duration::from_secs(90);
/// These problems count what has happened in the last minutes.
pub(super) const PROBLEMS_OF_THE_PAST: [&str; 3] =
    ["frequent_elections", "flapping_brokers", "unclean_elections"];

const WRITE_INTERVAL: Duration = Duration::from_millis(500);
const STATUS_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Hosts that work, and that reach each other.
#[derive(Clone)]
struct Group {
    members: Vec<Host>,
    /// Nothing about them has changed since.
    since: Duration,
    round_time: Duration,
    /// The rate of their thinnest link.
    bytes_per_second: Option<u32>,
    has_loss: bool,
}

impl Group {
    /// The time within which they elect a leader, and get and commit a log with so many megabytes.
    fn time_limit(&self, megabytes: u32) -> Duration {
        let thin_time = self.bytes_per_second.map(|rate| Duration::from_secs(2_000_000) / rate);
        let megabyte_time =
            Duration::from_millis(100) + self.round_time + thin_time.unwrap_or_default();
        RESUME_TIME.0 + self.round_time * RESUME_TIME.1 + megabyte_time * megabytes
    }
}

/// Writes, asks for the status and checks, for as long as it is polled.
pub(super) async fn watch(cluster: &Cluster) {
    let (goals, positions, fenced_at, unfenced_brokers, unfenced_at) = Default::default();
    let mut checks = Checks {
        cluster,
        began_at: world::elapsed(),
        goals,
        positions,
        fenced_at,
        unfenced_brokers,
        unfenced_at,
        judged_epoch: 0,
    };
    let check = async {
        loop {
            sleep(CHECK_INTERVAL).await;
            checks.check_all();
        }
    };
    tokio::join!(
        check,
        keep_writing(cluster),
        check_false_health(cluster),
        check_isolated_leader(cluster)
    );
}

/// Writes to each node in turn, whether earlier writes have a response or not.
async fn keep_writing(cluster: &Cluster) {
    for number in 0..usize::MAX {
        let nodes = cluster.hosts();
        let bytes = if number % 7 < 2 { LARGE_PACKET_BYTES } else { 0 };
        cluster.clients.write(nodes[number % nodes.len()], bytes);
        sleep(WRITE_INTERVAL).await;
    }
}

async fn check_isolated_leader(cluster: &Cluster) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let (leader, sent_at) = (cluster.last_leader(), world::elapsed());
        let is_cut = |from, to| world::with(|it| it.network.link(from, to).is_cut);
        let is_isolated = || {
            let others = cluster.hosts().into_iter().filter(|it| *it != leader);
            others.map(|it| is_cut(leader, it) && is_cut(it, leader)).min() == Some(true)
                && cluster.observed().voters.len() > 1
                && cluster.process_of(leader, |it| it.process.is_running()) == Some(true)
        };
        let Some(epoch) =
            cluster.state(leader).filter(|it| it.quorum.active).map(|it| it.quorum.epoch)
        else {
            continue;
        };
        if is_isolated()
            && timeout(ISOLATED_RESPONSE_TIME_MAX, cluster.clients.write(leader, 0)).await.is_err()
            && cluster.faults.borrow().changed_at() <= sent_at
            && cluster.state(leader).is_some_and(|it| it.quorum.epoch == epoch)
        {
            world::fail("isolated leader", format_args!("{leader} keeps a client waiting"));
        }
    }
}

async fn check_false_health(cluster: &Cluster) {
    let began_at = world::elapsed();
    let (mut timer, mut requests) = (interval(STATUS_INTERVAL), FuturesUnordered::new());
    for number in 0..usize::MAX {
        let nodes = cluster.hosts();
        // `yakt status` asks a node for the leader, and then the leader for the health.
        let first_node = nodes[number % nodes.len()];
        let leader = cluster.state(first_node).and_then(|state| state.quorum.leader);
        let node = leader.map_or(first_node, |id| Host(id.0 as usize));
        requests.push(async move {
            let (asked_at, last_fault_at) =
                (world::elapsed(), cluster.faults.borrow().changed_at());
            let known_problems = KnownProblems::at(cluster, node);
            let health = cluster.clients.status(node).await.unwrap().flatten();
            if let Some(health) = &health {
                known_problems.check_reported(&KnownProblems::at(cluster, node), health);
            }
            let last_write_at = cluster.observed().last_write.1;
            let gap = asked_at.saturating_sub(last_write_at.max(began_at));
            if health.is_some_and(|health| health.problems.is_empty()) && gap > FALSE_HEALTH_TIME {
                // The status can notice the end of an outage before the next write does. If an election has just ended it, the
                // next fault can come before that write. The new leader needs as long to notice that fault as any other.
                let elected_at = cluster.observed().leaders.values().last().map(|it| it.since);
                let elected_at = elected_at.filter(|elected_at| {
                    let next_write_at = *elected_at + NEXT_WRITE_TIME;
                    let has_early_fault = (*elected_at..next_write_at).contains(&last_fault_at);
                    asked_at
                        < if has_early_fault {
                            last_fault_at + NEXT_WRITE_TIME
                        } else {
                            next_write_at
                        }
                });
                sleep(NEXT_WRITE_TIME).await;
                let is_interrupted =
                    elected_at.is_some_and(|it| cluster.faults.borrow().changed_at() > it);
                if cluster.observed().last_write.1 == last_write_at && !is_interrupted {
                    let text = format!("{node} says healthy after {gap:.1?} without a write");
                    world::fail("false health", text);
                }
            }
        });
        loop {
            tokio::select! {
                _ = timer.tick() => break,
                Some(()) = requests.next() => {}
            }
        }
    }
}

/// Waits until the status is healthy. No fault is in force.
pub(super) async fn check_false_alarm(cluster: &Cluster) {
    let began_at = world::elapsed();
    loop {
        let health = cluster.clients.status(cluster.last_leader()).await.unwrap().flatten();
        let problems = health.map_or_else(
            || vec!["no response".to_owned()],
            |health| {
                let problems = health.problems.into_iter();
                let problems = problems.filter(|it| !PROBLEMS_OF_THE_PAST.contains(&&*it.name));

                problems.map(|it| format!("{}: {}", it.name, it.summary)).collect()
            },
        );
        if problems.is_empty() {
            return;
        }
        if world::elapsed() - began_at > FALSE_ALARM_TIME {
            let text =
                format!("{FALSE_ALARM_TIME:?} after the last fault: {}", problems.join("; "));
            world::fail("false alarm", text);
        }
        sleep(STATUS_INTERVAL).await;
    }
}

struct Checks<'a> {
    cluster: &'a Cluster,
    began_at: Duration,
    /// For each node, an offset that it has not reached, and since when the leader has it.
    goals: BTreeMap<Host, (Offset, Duration)>,
    /// For each node, its end offset and the one that it has acknowledged, and since when it has lacked later records.
    positions: BTreeMap<Host, ((Offset, Option<Offset>), Duration)>,
    /// When each broker was last fenced.
    fenced_at: BTreeMap<Host, Duration>,
    /// The brokers that were unfenced at the previous check.
    unfenced_brokers: BTreeSet<Host>,
    /// When each broker was unfenced. Only the first time after a change of its links counts.
    unfenced_at: BTreeMap<Host, Duration>,
    /// The newest epoch whose end has been judged.
    judged_epoch: Epoch,
}

impl Checks<'_> {
    fn check_all(&mut self) {
        let majorities = self.working_majorities();
        self.check_writes(&majorities);
        self.check_catch_up();
        self.check_fencing(&majorities);
        self.check_most_brokers(&majorities);
        self.check_dead_brokers(&majorities);
        self.check_calm(&majorities);
        self.check_hanging_leader(&majorities);
        self.check_elections();
    }

    fn check_writes(&self, majorities: &[Group]) {
        let observed = self.cluster.observed();
        for group in majorities {
            let gap = world::elapsed() - group.since.max(observed.last_write.0);
            if gap > group.time_limit(observed.burst_megabytes) {
                let ids: Vec<_> = group.members.iter().map(|host| host.0).collect();
                world::fail(
                    "writes",
                    format_args!("none for {gap:.1?}, although nodes {ids:?} work"),
                );
            }
        }
    }

    fn check_catch_up(&mut self) {
        let now = world::elapsed();
        let Some((_, leader)) =
            self.cluster.observed().leaders.last_key_value().map(|(e, l)| (*e, *l))
        else {
            return;
        };
        let Some(leader_state) = self.cluster.state(leader.host).filter(|it| it.quorum.active)
        else {
            return self.goals.clear();
        };
        for host in self.cluster.hosts().into_iter().filter(|host| *host != leader.host) {
            let end = self.cluster.state(host).map_or(0, |state| state.image.end_offset());
            let new_goal = (leader_state.image.end_offset(), now);
            let (goal, since) = *self.goals.entry(host).or_insert(new_goal);
            // A new leader first sends some entries that the voter has.
            let row = leader_state.quorum.replicas.iter().find(|row| row.id.0 == host.id());
            let offsets = (end, row.map(|row| row.end_offset));
            let position = self.positions.entry(host).or_insert((offsets, now));
            if offsets != position.0 || end >= goal {
                *position = (offsets, now);
            }
            let advanced_at = position.1;
            if end >= goal {
                self.goals.insert(host, new_goal);
            } else if let Some(pair) = self.group(&[leader.host, host]) {
                let all_megabytes = self.cluster.observed().burst_megabytes;
                let may_need_snapshot =
                    leader_state.latest_snapshot().is_some_and(|it| it.end_offset > end);
                let step_megabytes =
                    REQUEST_MEGABYTES_MAX + u32::from(may_need_snapshot) * SNAPSHOT_MEGABYTES_MAX;
                let time_since = |time: Duration| now - time.max(pair.since).max(leader.since);
                let (lag, standstill) = (time_since(since), time_since(advanced_at));
                if lag > pair.time_limit(all_megabytes) {
                    world::fail(
                        "catch-up",
                        format_args!("{host} lacks offset {goal} for {lag:.1?}"),
                    );
                } else if standstill > pair.time_limit(all_megabytes.min(step_megabytes)) {
                    let text = format!("{host} stays at offset {end} for {standstill:.1?}");
                    world::fail("catch-up", text);
                }
            }
        }
    }

    fn check_fencing(&mut self, majorities: &[Group]) {
        let (cluster, now) = (self.cluster, world::elapsed());
        let fenced_brokers = std::mem::take(&mut cluster.observed().fenced_brokers);
        self.fenced_at.extend(fenced_brokers.iter().map(|broker| (*broker, now)));
        let Some(leader) = cluster.observed().leaders.values().next_back().copied() else { return };
        let mut followers = cluster.hosts();
        followers.retain(|host| *host != leader.host);
        // The fencing of a process that has ended can come when the next one runs.
        let is_established =
            |broker: &Host| cluster.broker_states.serving_time(*broker) > SESSION_TIME;
        // A follower that does not work with the leader cannot report a broker's request, so each request to it delays the hand-over.
        let works_with_leader = |follower: &Host| {
            self.group(&[leader.host, *follower]).is_some_and(|it| now - it.since > SESSION_TIME)
        };
        // A packet that a lossy link has delayed arrives even if the link is cut by then.
        let may_have_delayed_packets = |broker: &Host| {
            let lossy_until = cluster.faults.borrow().lossy_until[broker.0];
            lossy_until.is_some_and(|end| now.saturating_sub(end) < LOSS_DELAY_MAX + SESSION_TIME)
        };
        let has_lost_leader = |broker: &&Host| {
            [(**broker, leader.host), (leader.host, **broker)].into_iter().any(|(from, to)| {
                let link = world::with(|it| it.network.link(from, to));
                let changed_at = cluster.faults.borrow().link_changed_at[from.0][to.0];
                (link.is_cut || link.is_refusing) && now - changed_at > SESSION_TIME_MIN
            }) && !followers.is_empty()
                && followers.iter().all(works_with_leader)
                && self.contact_time(**broker, &followers) > SESSION_TIME
                && !may_have_delayed_packets(broker)
                && is_established(broker)
        };
        if !majorities.iter().any(|group| now - group.since > SESSION_TIME) {
            return;
        }
        for broker in fenced_brokers.into_iter().filter(is_established) {
            let lost_count = cluster.brokers().iter().filter(has_lost_leader).count();
            // A broker that lacks links to followers needs longer to find the leader.
            let leader_time = self.contact_time(broker, &[leader.host]).min(now - leader.since);
            if self.contact_time(broker, &cluster.hosts()) > SESSION_TIME
                || leader_time > SESSION_TIME * 2
            {
                world::fail("fencing", format_args!("{broker} is fenced, and reaches the leader"));
            } else if has_lost_leader(&&broker) && 2 * lost_count > cluster.brokers().len().max(2) {
                world::fail(
                    "fencing",
                    format_args!("{broker} is fenced, and most reach all followers"),
                );
            }
        }
    }

    fn check_most_brokers(&self, majorities: &[Group]) {
        let now = world::elapsed();
        let groups = majorities.iter().filter(|it| now - it.since > FENCED_MAJORITY_TIME_MAX);
        for node in groups.flat_map(|group| &group.members) {
            let waiting_brokers = self.fenced_at.iter().filter(|(broker, fenced_at)| {
                let time = self.contact_time(**broker, &[*node]).min(now - **fenced_at);
                time > FENCED_MAJORITY_TIME_MAX
                    && !self.cluster.observed().unfenced_brokers.contains(*broker)
            });
            if 2 * waiting_brokers.count() > self.cluster.brokers().len() {
                world::fail("most brokers", format_args!("they stay fenced, and reach {node}"));
            }
        }
    }

    fn check_dead_brokers(&mut self, majorities: &[Group]) {
        let (observed, faults) = (self.cluster.observed(), self.cluster.faults.borrow());
        let earlier_brokers =
            std::mem::replace(&mut self.unfenced_brokers, observed.unfenced_brokers.clone());
        for broker in &observed.unfenced_brokers {
            let has_link_changed_since =
                |since| faults.link_changed_at[broker.0].iter().any(|time| *time > since);
            let unfenced_at = self.unfenced_at.entry(*broker).or_default();
            if !earlier_brokers.contains(broker) && has_link_changed_since(*unfenced_at) {
                *unfenced_at = world::elapsed();
            }
            let cut_since =
                self.cluster.hosts().into_iter().try_fold(Duration::ZERO, |since, node| {
                    let is_cut = world::with(|it| it.network.link(*broker, node).is_cut);
                    is_cut.then(|| since.max(faults.link_changed_at[broker.0][node.0]))
                });
            let is_halted = !self.cluster.broker_processes.borrow()[broker].is_running();
            let halted_since = is_halted.then_some(faults.host_changed_at[broker.0]);
            let Some(mut dead_since) = cut_since.or(halted_since) else { continue };
            // TCP delivers the last heartbeat of a dead broker when its link is repaired, and that begins one more session.
            if has_link_changed_since(dead_since) {
                dead_since = dead_since.max(*unfenced_at);
            }
            for group in majorities {
                let time = world::elapsed() - dead_since.max(group.since);
                if time > group.time_limit(observed.burst_megabytes) + SESSION_TIME {
                    world::fail(
                        "dead broker",
                        format_args!("{broker} is not fenced for {time:.1?}"),
                    );
                }
            }
        }
    }

    fn check_calm(&mut self, majorities: &[Group]) {
        let ended_term = {
            let observed = self.cluster.observed();
            let terms = observed.leaders.range(self.judged_epoch + 1..);
            let mut ended_terms = terms.filter_map(|(epoch, leader)| {
                Some((*epoch, *leader, *observed.epochs.range(epoch + 1..).next()?.1))
            });
            ended_terms.next()
        };
        let Some((epoch, leader, ended_at)) = ended_term else { return };
        self.judged_epoch = epoch;
        let Some(reached_since) = self.reached_by_brokers_since(leader.host) else { return };
        if self.cluster.faults.borrow().changing_voter.is_some() {
            return;
        }
        for group in
            majorities.iter().filter(|it| it.members.contains(&leader.host) && !it.has_loss)
        {
            let time = ended_at.saturating_sub(group.since.max(reached_since).max(leader.since));
            if time > group.time_limit(0) {
                world::fail(
                    "calm",
                    format_args!("{} is replaced after {time:.1?} of work", leader.host),
                );
            }
        }
    }

    fn check_hanging_leader(&self, majorities: &[Group]) {
        let (observed, faults) = (self.cluster.observed(), self.cluster.faults.borrow());
        let Some(leader) = observed.leaders.values().next_back() else { return };
        let since = leader.since.max(faults.host_changed_at[leader.host.0]);
        for group in majorities
            .iter()
            .filter(|_| faults.has(leader.host, |it| it == FaultKind::HangingSyncs))
        {
            let time = world::elapsed() - since.max(group.since);
            if time > group.time_limit(observed.burst_megabytes) {
                world::fail("hanging leader", format_args!("{} stays for {time:.1?}", leader.host));
            }
        }
    }

    fn check_elections(&self) {
        let since = self.cluster.faults.borrow().changed_at().max(self.began_at);
        let count = self.cluster.observed().epochs.values().filter(|time| **time > since).count();
        let time = world::elapsed() - since;
        let are_packets_dropped = world::with(|it| {
            it.network.links.as_flattened().iter().any(|it| it.drops_large_packets)
        });
        let period =
            if are_packets_dropped { ELECTION_TIME_WITHOUT_LARGE_PACKETS } else { ELECTIONS_MAX.1 };
        if count > ELECTIONS_MAX.0 + time.div_duration_f64(period) as usize {
            world::fail(
                "elections",
                format_args!("{count} in {time:.1?}, in which nothing has changed"),
            );
        }
    }

    /// While a voter is added or removed, a majority must be one with it and without it.
    fn working_majorities(&self) -> Vec<Group> {
        let voters: Vec<Host> =
            self.cluster.observed().voters.iter().map(|voter| Host(voter.id.0 as usize)).collect();
        let changing_voter = self.cluster.faults.borrow().changing_voter;
        let mut voter_sets = vec![voters.clone()];
        if let Some(changing_voter) = changing_voter {
            let others: Vec<_> =
                voters.iter().copied().filter(|it| *it != changing_voter).collect();
            voter_sets = vec![[&others[..], &[changing_voter]].concat(), others];
        }
        let working_voters: Vec<_> =
            voters.into_iter().filter(|host| self.group(&[*host]).is_some()).collect();
        let subsets = (1..1_u32 << working_voters.len()).map(|bits| {
            let members =
                working_voters.iter().enumerate().filter(|(index, _)| bits >> index & 1 == 1);
            members.map(|(_, host)| *host).collect::<Vec<_>>()
        });
        let is_majority = |members: &Vec<Host>| {
            let count_in = |set: &[Host]| members.iter().filter(|host| set.contains(host)).count();
            voter_sets.iter().all(|set| 2 * count_in(set) > set.len())
        };
        let groups = subsets.filter(is_majority).filter_map(|members| self.group(&members));
        groups.filter(|group| group.bytes_per_second.is_none()).collect()
    }

    /// These voters as a group, if each works and they reach each other.
    fn group(&self, members: &[Host]) -> Option<Group> {
        let (cluster, faults) = (self.cluster, self.cluster.faults.borrow());
        let mut group = Group {
            members: members.to_vec(),
            since: self.began_at.max(cluster.observed().voters_changed_at),
            round_time: Duration::ZERO,
            bytes_per_second: None,
            has_loss: false,
        };
        let mut round_trip = Duration::ZERO;
        for host in members {
            let condition = world::with(|world| world.conditions[host.0]);
            let started_at = cluster.process_of(*host, |running| running.started_at)?;
            let knows_names =
                !condition.do_lookups_fail || faults.has_resolved_names(*host, started_at);
            let works = cluster.is_running(*host)
                && !cluster.is_stopping(*host)
                && !faults.has(*host, |kind| kind == FaultKind::Pause)
                && cluster.observed().is_known_voter(*host)
                && condition.sync_time <= SYNC_TIME_MAX
                && condition.rejected_proposal_percent == 0
                && knows_names;
            if !works {
                return None;
            }
            group.since = group.since.max(faults.host_changed_at[host.0]).max(started_at);
            group.round_time = group.round_time.max(condition.sync_time + condition.lookup_time);
            for peer in members.iter().filter(|peer| *peer != host) {
                let link = working_link(*host, *peer)?;
                group.since = group.since.max(faults.link_changed_at[host.0][peer.0]);
                group.bytes_per_second =
                    group.bytes_per_second.into_iter().chain(link.bytes_per_second).min();
                group.has_loss |= link.loss_percent > 0;
                round_trip = round_trip.max(world::with(|it| it.network.round_trip(*host, *peer)));
            }
        }
        group.round_time += round_trip;
        Some(group)
    }

    /// Since when half of the brokers run and reach this node, or all brokers have working links to it.
    fn reached_by_brokers_since(&self, node: Host) -> Option<Duration> {
        let brokers = self.cluster.brokers();
        let mut times: Vec<_> = brokers.iter().map(|it| self.contact_time(*it, &[node])).collect();
        times.sort();
        let half_since = world::elapsed().checked_sub(times[brokers.len() / 2]);
        let mut links = brokers.iter().map(|broker| self.linked_since(*broker, &[node]));
        let all_since = links.try_fold(Duration::ZERO, |since, link| Some(since.max(link?)));
        half_since.into_iter().chain(all_since).min()
    }

    /// For how long this broker has run with working links to these nodes.
    fn contact_time(&self, broker: Host, nodes: &[Host]) -> Duration {
        let faults = self.cluster.faults.borrow();
        let is_halted = faults.has(broker, |kind| kind == FaultKind::Pause || kind.ends_process());
        let since = self.linked_since(broker, nodes).filter(|_| !is_halted);
        since.map_or(Duration::ZERO, |it| {
            world::elapsed() - it.max(faults.host_changed_at[broker.0])
        })
    }

    /// Since when this broker has working links to these nodes.
    fn linked_since(&self, broker: Host, nodes: &[Host]) -> Option<Duration> {
        let faults = self.cluster.faults.borrow();
        let mut links = nodes.iter().flat_map(|node| [(*node, broker), (broker, *node)]);
        links.try_fold(Duration::ZERO, |since, (from, to)| {
            working_link(from, to).map(|_| since.max(faults.link_changed_at[from.0][to.0]))
        })
    }
}

fn working_link(from: Host, to: Host) -> Option<LinkCondition> {
    let (link, round_trip) =
        world::with(|it| (it.network.link(from, to), it.network.round_trip(from, to)));
    let is_broken = link.is_cut || link.is_refusing || link.drops_large_packets;
    (!is_broken && link.loss_percent <= LOSS_PERCENT_MAX && round_trip <= ROUND_TRIP_MAX)
        .then_some(link)
}
