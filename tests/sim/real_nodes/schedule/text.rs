//! A schedule as text. A failure prints this form, and the files in `regressions` have it. Lines with `#` are comments.

use std::fmt;

use super::{Schedule, TimedFault};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::{Direction, Fault, FaultKind, Role, Scope};
use crate::real_nodes_sim::hosts::Host;

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Setup { voter_count, broker_count, round_trip_ms, sync_ms, properties } = &self.setup;
        write!(f, "seed {}, {voter_count} voters, {broker_count} brokers, ", self.seed)?;
        write!(f, "round trips of {round_trip_ms} ms, syncs of {sync_ms} ms")?;
        properties.iter().try_for_each(|line| write!(f, ", {line}"))?;
        self.faults.iter().try_for_each(|TimedFault { number, start_ms, end_ms, fault }| {
            let [start, end] = [start_ms, end_ms].map(|ms| *ms as f64 / 1_000.0);
            write!(f, "\n  fault {number}, from {start:.3} s to {end:.3} s: {fault}")
        })
    }
}

impl Schedule {
    /// Panics at a line that it cannot read.
    pub(crate) fn parse(text: &str) -> Self {
        let mut lines =
            text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
        let first_line = lines.next().expect("the schedule is empty");
        let mut numbers = words(first_line).filter_map(|word| word.parse::<u64>().ok());
        let [seed, voters, brokers, round_trip_ms, sync_ms] =
            [(); 5].map(|()| numbers.next().expect(first_line));
        let properties =
            first_line.split(", ").filter(|it| it.contains('=')).map(str::to_owned).collect();
        let (voter_count, broker_count) = (voters as usize, brokers as usize);
        let setup = Setup { voter_count, broker_count, round_trip_ms, sync_ms, properties };
        Self { seed, setup, faults: lines.map(|line| parse_fault(line).expect(line)).collect() }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',', '(', ')']).filter(|word| !word.is_empty())
}

fn parse_fault(line: &str) -> Option<TimedFault> {
    let (times, fault) = line.split_once(": ")?;
    let (kind, place) = fault.split_once(" at ")?;
    let mut numbers = words(times).filter_map(|word| word.parse::<f64>().ok());
    let number = numbers.next()? as usize;
    let [start_ms, end_ms] =
        [numbers.next()?, numbers.next()?].map(|it| (it * 1_000.0).round() as u64);
    let place = &mut words(place);
    let scope = match place.next()? {
        "Node" => Scope::Node(parse_role(place)?),
        "Link" => Scope::Link(parse_role(place)?, parse_role(place)?),
        "Site" => Scope::Site(parse_role(place)?, parse_role(place)?),
        "Brokers" => Scope::Brokers(parse_role(place)?, place.next()?.parse().ok()?),
        "BrokerLink" => Scope::BrokerLink(parse_role(place)?, place.next()?.parse().ok()?),
        "Broker" => Scope::Broker(place.next()?.parse().ok()?),
        "BetweenBrokers" => {
            Scope::BetweenBrokers(place.next()?.parse().ok()?, place.next()?.parse().ok()?)
        }
        "All" => Scope::All,
        _ => return None,
    };
    let direction = match place.next() {
        None => Direction::Both,
        Some("Outgoing") => Direction::Outgoing,
        Some("Incoming") => Direction::Incoming,
        Some(_) => return None,
    };
    Some(TimedFault {
        number,
        start_ms,
        end_ms,
        fault: Fault { kind: parse_kind(kind)?, scope, direction },
    })
}

fn parse_role<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Role> {
    match words.next()? {
        "Leader" => Some(Role::Leader),
        "Follower" => words.next()?.parse().ok().map(Role::Follower),
        "Node" => words.nth(1)?.parse().ok().map(Host).map(Role::Node),
        _ => None,
    }
}

fn parse_kind(text: &str) -> Option<FaultKind> {
    use FaultKind::*;
    let number: i64 = words(text).find_map(|word| word.parse().ok()).unwrap_or(0);
    let (ms, count) = (number as u64, number as u32);
    let kinds = [
        Kill,
        Stop,
        SilentHost,
        LostDisk,
        Pause,
        Pauses { ms },
        SlowSyncs { ms },
        HangingSyncs,
        SlowLookups { ms },
        FailingLookups,
        ClockStep { ms: number },
        RejectedProposals { percent: count },
        Cut,
        Refusing,
        Slow { ms },
        Thin { kbit_per_second: count },
        Lossy { percent: count },
        LargePacketsDropped,
        ForgottenConnections,
        Burst { megabytes: count },
        SmallWrites { count },
        LargeTopic,
        Decommission,
        RemovedVoter,
        AddedVoter,
    ];
    kinds.into_iter().find(|kind| format!("{kind:?}") == text)
}

#[test]
fn printed_schedule_is_read_back() {
    for schedule in (0..100).flat_map(|it| [Schedule::random(it), Schedule::random_for_brokers(it)])
    {
        assert_eq!(
            format!("{:?}", Schedule::parse(&schedule.to_string())),
            format!("{schedule:?}")
        );
    }
}
