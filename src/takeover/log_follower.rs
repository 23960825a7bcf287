//! Follows a running quorum of Apache's controllers, into a directory like a controller's, until they have stopped.
//!
//! An observer cannot keep a majority from writing. So the followers have to stop before the leader does. From then on
//! nothing can be committed, and the leader still answers for a while. What it has then is all that was ever committed.
//! A controller that never accepted a connection counts as stopped only if the leader reports that it does not fetch. One
//! that takes no more connections may still read the log for a moment, so the high watermark must also have stopped
//! moving.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::super::client::log_fetcher;
use super::super::client::quorum_description::{HostAndPort, QuorumDescription, address, find};
use super::super::client::single_controller_connection::ControllerConnection;
use super::log_copy_writer::{FetchProgress, LogCopyWriter};
use super::supported_clusters::old_controller;
use crate::ids::{BrokerId, Voter};
use crate::security::ConnectionSecurity;
use crate::settings::listeners::join;

/// A running controller accepts or refuses a connection within this time.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A controller that still reads the log sends two requests in this time. A leader without followers
/// continues for three times as long.
const STILL_FOR: Duration = Duration::from_secs(1);
/// Interval between searches for a leader.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Copies the log of a running quorum.
pub struct LogFollower<'a> {
    security: &'a ConnectionSecurity,
    servers: &'a [HostAndPort],
    followed: LogCopyWriter,
    quorum: QuorumDescription,
    /// Voters that have accepted a connection.
    seen: BTreeSet<BrokerId>,
    /// Voters that have not fetched from any leader since [`LogFollower::begin`].
    silent: BTreeSet<BrokerId>,
    tell: &'a dyn Fn(&str),
}

impl<'a> LogFollower<'a> {
    /// Finds the leader through these controllers, and begins a new copy of its log in `followed`. `tell`
    /// gets messages for the operator.
    pub async fn begin(
        security: &'a ConnectionSecurity,
        servers: &'a [HostAndPort],
        followed: LogCopyWriter,
        tell: &'a dyn Fn(&str),
    ) -> Result<Self> {
        let quorum = match find(security, servers).await {
            Ok(quorum) => quorum,
            Err(error) => return Err(old_controller(security, servers).await.unwrap_or(error)),
        };
        let silent = quorum.silent.iter().copied().collect();
        let seen = BTreeSet::new();
        let follower = Self { security, servers, followed, quorum, seen, silent, tell };
        let mut leader = ControllerConnection::open(security, &follower.leader()?).await?;
        let cluster_id = log_fetcher::cluster_id(&mut leader).await?;
        follower.followed.belongs_to(cluster_id, follower.quorum.leader)?;
        Ok(follower)
    }

    /// Returns when the copy has everything that the leader has.
    pub async fn catch_up(&mut self) -> Result<()> {
        let mut leader = ControllerConnection::open(self.security, &self.leader()?).await?;
        while self.followed.step(&mut leader, self.quorum.epoch).await? != FetchProgress::Level {}
        self.note_quorum()
    }

    /// Fails if [`LogFollower::follow_until_stopped`] could not find out that all controllers have stopped. Returns
    /// warnings.
    pub async fn check_voters(&mut self) -> Result<Vec<String>> {
        ensure!(
            self.quorum.voters.len() > 2,
            "--follow needs three or more controllers, not {}: stop them, and name their directories with --from",
            self.quorum.voters.len()
        );
        self.running().await;
        let place = |voter: &Voter| match address(voter) {
            Ok((host, port)) => format!("controller {} at {}", voter.id.0, join(&host, port)),
            Err(_) => format!("controller {}", voter.id.0),
        };
        let unseen = self.quorum.voters.iter().filter(|voter| !self.seen.contains(&voter.id));
        let (silent, hidden): (Vec<_>, Vec<_>) =
            unseen.partition(|voter| self.silent.contains(&voter.id));
        ensure!(
            hidden.is_empty(),
            "{} refuses connections from here, but fetched from the leader in the last seconds, so --follow cannot tell when \
             it stops: try again if it has just stopped; else make it reachable, or stop all controllers and name their \
             directories with --from",
            hidden.into_iter().map(place).collect::<Vec<_>>().join(", ")
        );
        let warning = |voter| format!("{} does not run; it must not start again", place(voter));
        Ok(silent.into_iter().map(warning).collect())
    }

    /// Returns when all controllers have stopped and the copy has everything that was committed.
    pub async fn follow_until_stopped(&mut self) -> Result<()> {
        (self.tell)(
            "Stop all controllers except the leader, which keeps answering for three seconds.",
        );
        let mut is_complete = false;
        let mut told = String::new();
        loop {
            let followed = self.follow_leader(&mut is_complete).await;
            let running = self.running().await;
            if running.iter().any(|id| *id != self.quorum.leader) {
                is_complete = false;
            }
            if running.is_empty() && is_complete {
                return self.note_quorum();
            }
            let Err(error) = followed else { continue };
            let news = if running.len() > self.quorum.voters.len() / 2 {
                format!("No controller is active at the moment: {error:#}")
            } else {
                "Committed records may be missing in this copy. Start the controllers again, and stop the leader \
                 last; or name their directories with --from."
                    .to_owned()
            };
            if !is_complete && news != told {
                (self.tell)(&news);
                told = news;
            }
            sleep(LOOK_EVERY).await;
            if let Ok(quorum) = find(self.security, self.servers).await {
                self.silent.retain(|id| quorum.silent.contains(id));
                self.quorum = quorum;
            }
        }
    }

    /// Copies the leader's log for as long as it leads.
    async fn follow_leader(&mut self, is_complete: &mut bool) -> Result<()> {
        let mut leader = ControllerConnection::open(self.security, &self.leader()?).await?;
        let mut moved = Instant::now();
        loop {
            let may_commit = self.running().await.len() > self.quorum.voters.len() / 2;
            let committed = self.followed.high_watermark();
            let step = self.followed.step(&mut leader, self.quorum.epoch).await?;
            if may_commit || self.followed.high_watermark() != committed {
                moved = Instant::now();
            }
            let was_complete = *is_complete;
            // Records that the leader writes after the last commit are not needed.
            *is_complete =
                moved.elapsed() >= STILL_FOR && (step == FetchProgress::Level || was_complete);
            if *is_complete && !was_complete {
                (self.tell)(&format!(
                    "All committed records are copied, up to offset {}. Stop controller {} now.",
                    self.followed.end().end_offset,
                    self.quorum.leader.0
                ));
            }
        }
    }

    /// The voters that accept connections, or never did although they may fetch from the leader.
    async fn running(&mut self) -> Vec<BrokerId> {
        let probes = self.quorum.voters.iter().map(|voter| async move {
            let Ok(address) = address(voter) else { return (voter.id, true) };
            let probe = timeout(PROBE_TIMEOUT, TcpStream::connect(address));
            // A controller that neither accepts nor refuses may be running.
            (voter.id, !matches!(probe.await, Ok(Err(_))))
        });
        let probe_results = join_all(probes).await;
        self.seen.extend(probe_results.iter().filter(|(_, runs)| *runs).map(|(id, _)| *id));
        let is_there = |(id, runs): &(BrokerId, bool)| {
            *runs || !(self.seen.contains(id) || self.silent.contains(id))
        };
        probe_results.into_iter().filter(is_there).map(|(id, _)| id).collect()
    }

    /// The addresses of the controllers.
    pub fn controllers(&self) -> Vec<(String, u16)> {
        self.quorum.voters.iter().filter_map(|voter| address(voter).ok()).collect()
    }

    fn leader(&self) -> Result<HostAndPort> {
        let leader = self.quorum.voters.iter().find(|voter| voter.id == self.quorum.leader);
        address(leader.context("the leader is not a voter")?)
    }

    /// Writes the current epoch and the voters to the copy.
    fn note_quorum(&self) -> Result<()> {
        let voters = self.quorum.voters.iter().map(|voter| voter.id);
        self.followed.note(self.quorum.epoch, voters)
    }
}
