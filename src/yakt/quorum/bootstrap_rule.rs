//! When voters with empty directories may begin a log.
//!
//! If some voters have lost their directories, a voter that does not answer may have the only log of the cluster. Brokers
//! that registered with a new, empty quorum would delete or rename their topics. So a log begins only if all voters have
//! answered and none has a log, or if an administrator has formatted a majority of them.

/// The state of a configured voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterState {
    /// It does not answer, or with an empty directory that is not the one of this voter.
    Missing,
    /// It was formatted for another cluster, and can have no log of this one.
    OtherCluster,
    /// It has stored nothing.
    Empty {
        /// An administrator formatted its directory; it was not formatted by an unattended start.
        is_formatted: bool,
    },
    /// It has a log.
    HasLog,
}

/// Why the voters must not begin a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapObstacle {
    /// A voter has a log.
    HasLog,
    /// The empty voters are not a majority.
    TooFew,
    /// A voter does not answer, and may have the log.
    Missing,
}

/// Whether the voters may begin a log. `voters` includes this node.
pub fn may_begin(voters: &[VoterState]) -> Result<(), BootstrapObstacle> {
    let count =
        |predicate: fn(&VoterState) -> bool| voters.iter().filter(|voter| predicate(voter)).count();
    let is_majority = |count: usize| count > voters.len() / 2;
    if count(|voter| matches!(voter, VoterState::HasLog)) > 0 {
        Err(BootstrapObstacle::HasLog)
    } else if !is_majority(count(|voter| matches!(voter, VoterState::Empty { .. }))) {
        Err(BootstrapObstacle::TooFew)
    } else if count(|voter| matches!(voter, VoterState::Missing)) > 0
        && !is_majority(count(|voter| matches!(voter, VoterState::Empty { is_formatted: true })))
    {
        Err(BootstrapObstacle::Missing)
    } else {
        Ok(())
    }
}
