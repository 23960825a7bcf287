//! A majority of the controllers starts on empty directories because their disks are not mounted. The third controller,
//! which has the only log, is down and returns before or after the disks are mounted.

use yakt::quorum::bootstrap_rule::{VoterState, may_begin};
use yakt::time_and_random::Ticks;

use super::log::Log;
use super::node::NODES;
use super::world::World;

/// The disks are missing for so long at most.
const UNMOUNTED_MS_MAX: usize = 6_000;

pub(super) struct Unmounted {
    /// It has the log.
    log_holder: usize,
    holder_returns_at: Ticks,
    remounts_at: Ticks,
}

/// Whether voters in these states begin a log.
pub(super) type BootstrapRule = fn(&[VoterState]) -> bool;

/// The real one.
pub(super) fn can_bootstrap(voters: &[VoterState]) -> bool {
    may_begin(voters).is_ok()
}

impl World {
    pub(super) fn unmount_disks(&mut self) {
        if self.isolation.is_some() || self.unmounted_disks.is_some() {
            return;
        }
        self.event_counts.count_event("majorities without their disks");
        let log_holder = self.random.below(NODES);
        let remounts_at = self.now.ticks.plus_ms(self.random.below(UNMOUNTED_MS_MAX) as i64);
        let holder_returns_at = self.now.ticks.plus_ms(self.random.below(UNMOUNTED_MS_MAX) as i64);
        (0..NODES).for_each(|index| self.crash_node(index));
        self.log_event(format!("all stop, and only node {log_holder} finds its disk again"));
        for index in 0..NODES {
            let returns_at = if index == log_holder { holder_returns_at } else { remounts_at };
            self.nodes[index].resumes_at = Some(returns_at.max(self.now.ticks.plus_ms(1)));
        }
        self.log.leader = None;
        self.unmounted_disks = Some(Unmounted { log_holder, holder_returns_at, remounts_at });
    }

    /// The two look whether they may begin a log, until their disks are there.
    pub(super) fn try_bootstrap(&mut self) {
        let Some(Unmounted { log_holder, holder_returns_at, remounts_at }) = self.unmounted_disks
        else {
            return;
        };
        let mut states = [VoterState::Empty { is_formatted: false }; NODES];
        let is_holder_up = holder_returns_at <= self.now.ticks;
        states[log_holder] = if is_holder_up { VoterState::HasLog } else { VoterState::Missing };
        if (self.bootstrap_rule)(&states) {
            self.log_event("two nodes without their disks begin a log".to_owned());
            self.log = Log { term: self.log.term + 1, ..Log::default() };
            for index in (0..NODES).filter(|index| *index != log_holder) {
                self.nodes[index].applied_state = Default::default();
                self.nodes[index].snapshot = Default::default();
                self.resume_node(index);
            }
            self.unmounted_disks = None;
        } else if remounts_at <= self.now.ticks {
            self.remount_disks();
        }
    }

    /// The disks are there again.
    pub(super) fn remount_disks(&mut self) {
        if self.unmounted_disks.take().is_some() {
            (0..NODES).for_each(|index| self.resume_node(index));
        }
    }
}
