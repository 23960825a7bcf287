//! Follows a running quorum of Apache's controllers, into a directory like a controller's, until they have stopped.
//!
//! An observer cannot keep a majority from writing. So the followers have to stop before the leader does. From then on
//! nothing can be committed, and the leader still answers for a while. What it has then is all that was ever committed.
//! A controller that never accepted a connection counts as stopped only if the leader reports that it does not fetch. One
//! that takes no more connections may still read the log for a moment, so the high watermark must also have stopped
//! moving.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::log_copy_writer::{FetchProgress, LogCopyWriter};
use crate::client::kafka_client::{HostAndPort, KafkaClient};
use crate::client::log_fetcher;
use crate::client::quorum_description::{
    QuorumDescription, fetch_quorum_description, voter_address,
};
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerId, Voter};
use yakt_core::settings::listeners::join;

/// A running controller accepts or refuses a connection within this time after the look-up of its name.
const PROBE_TIMEOUT: Duration = Duration::from_millis(800);
/// A controller that still reads the log sends two requests in this time. A leader without followers
/// continues for three times as long.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// Interval between searches for a leader.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Fewest voters for `take-over --follow`.
pub(super) const FOLLOWED_VOTERS_MIN: usize = 3;

/// Copies the log of a running quorum.
pub(crate) struct LogFollower<'a> {
    security: &'a ConnectionSecurity,
    servers: &'a [HostAndPort],
    writer: LogCopyWriter,
    quorum: QuorumDescription,
    /// Voters that have accepted a connection.
    reached_voters: BTreeSet<BrokerId>,
    /// Where voters have accepted a connection at the last probe.
    probed_addresses: BTreeMap<BrokerId, SocketAddr>,
    /// Voters that have not fetched from any leader since [`LogFollower::begin`].
    inactive_voters: BTreeSet<BrokerId>,
    on_progress: &'a dyn Fn(&str),
}

impl<'a> LogFollower<'a> {
    /// Finds the leader through these controllers, and begins a new copy of its log in `writer`. `on_progress`
    /// gets messages for the operator.
    pub(crate) async fn begin(
        security: &'a ConnectionSecurity,
        servers: &'a [HostAndPort],
        writer: LogCopyWriter,
        on_progress: &'a dyn Fn(&str),
    ) -> Result<Self> {
        let quorum = fetch_quorum_description(security, servers).await?;
        let inactive_voters = quorum.inactive_voters.iter().copied().collect();
        let reached_voters = BTreeSet::new();
        let follower = Self {
            security,
            servers,
            writer,
            quorum,
            reached_voters,
            probed_addresses: BTreeMap::new(),
            inactive_voters,
            on_progress,
        };
        let mut leader = follower.connect_to_leader().await?;
        let cluster_id = log_fetcher::fetch_cluster_id(&mut leader).await?;
        follower.writer.write_meta_properties(cluster_id, follower.quorum.leader)?;
        Ok(follower)
    }

    /// Returns when the copy has everything that the leader had committed at its last response. An empty response
    /// alone would not do: a busy leader never sends one.
    pub(crate) async fn catch_up(&mut self) -> Result<()> {
        let mut leader = self.connect_to_leader().await?;
        while self.writer.fetch_and_append(&mut leader, self.quorum.epoch).await?
            != FetchProgress::CaughtUp
            && !self.writer.has_committed_records()
        {}
        self.write_quorum_state()
    }

    /// Fails if [`LogFollower::follow_until_stopped`] could not find out that all controllers have stopped. Returns
    /// warnings.
    pub(crate) async fn check_voters(&mut self) -> Result<Vec<String>> {
        ensure!(
            self.quorum.voters.len() >= FOLLOWED_VOTERS_MIN,
            "--follow needs three or more controllers, not {}: stop them, and name their directories with --from",
            self.quorum.voters.len()
        );
        self.running_voters().await;
        let describe_voter = |voter: &Voter| match voter_address(voter) {
            Ok((host, port)) => format!("controller {} at {}", voter.id.0, join(&host, port)),
            Err(_) => format!("controller {}", voter.id.0),
        };
        let unreached_voters =
            self.quorum.voters.iter().filter(|voter| !self.reached_voters.contains(&voter.id));
        let (inactive_voters, unreachable_voters): (Vec<_>, Vec<_>) =
            unreached_voters.partition(|voter| self.inactive_voters.contains(&voter.id));
        ensure!(
            unreachable_voters.is_empty(),
            "{} refuses connections from here, but fetched from the leader in the last seconds, so --follow cannot tell when \
             it stops: try again if it has just stopped; else make it reachable, or stop all controllers and name their \
             directories with --from",
            unreachable_voters.into_iter().map(describe_voter).collect::<Vec<_>>().join(", ")
        );
        let warning =
            |voter| format!("{} does not run; it must not start again", describe_voter(voter));
        Ok(inactive_voters.into_iter().map(warning).collect())
    }

    /// Returns when all controllers have stopped and the copy has everything that was committed.
    pub(crate) async fn follow_until_stopped(&mut self) -> Result<()> {
        (self.on_progress)(
            "Stop all controllers except the leader, which keeps answering for three seconds.",
        );
        let mut is_complete = false;
        let mut last_message = String::new();
        loop {
            let result = self.follow_leader(&mut is_complete).await;
            let running_voters = self.running_voters().await;
            if running_voters.iter().any(|id| *id != self.quorum.leader) {
                is_complete = false;
            }
            if running_voters.is_empty() && is_complete {
                return self.write_quorum_state();
            }
            let Err(error) = result else { continue };
            let message = if running_voters.len() > self.quorum.voters.len() / 2 {
                format!("No controller is active at the moment: {error:#}")
            } else {
                "Committed records may be missing in this copy. Start the controllers again, and stop the leader \
                 last; or name their directories with --from."
                    .to_owned()
            };
            if !is_complete && message != last_message {
                (self.on_progress)(&message);
                last_message = message;
            }
            sleep(LEADER_POLL_INTERVAL).await;
            if let Ok(quorum) = fetch_quorum_description(self.security, self.servers).await {
                self.inactive_voters.retain(|id| quorum.inactive_voters.contains(id));
                self.quorum = quorum;
            }
        }
    }

    /// Copies the leader's log for as long as it leads.
    async fn follow_leader(&mut self, is_complete: &mut bool) -> Result<()> {
        let mut leader = self.connect_to_leader().await?;
        let mut last_progress = Instant::now();
        loop {
            let may_commit = self.running_voters().await.len() > self.quorum.voters.len() / 2;
            let high_watermark = self.writer.high_watermark();
            let progress = self.writer.fetch_and_append(&mut leader, self.quorum.epoch).await?;
            if may_commit || self.writer.high_watermark() != high_watermark {
                last_progress = Instant::now();
            }
            let was_complete = *is_complete;
            // Records that the leader writes after the last commit are not needed.
            *is_complete = last_progress.elapsed() >= QUIET_PERIOD
                && (progress == FetchProgress::CaughtUp || was_complete);
            if *is_complete && !was_complete {
                (self.on_progress)(&format!(
                    "All committed records are copied, up to offset {}. Stop controller {} now.",
                    self.writer.log_end().end_offset,
                    self.quorum.leader.0
                ));
            }
        }
    }

    /// The voters that accept connections, or never did although they may fetch from the leader.
    async fn running_voters(&mut self) -> Vec<BrokerId> {
        let probes = self.quorum.voters.iter().map(|voter| {
            let last_address = self.probed_addresses.get(&voter.id).copied();
            let probe = probe_voter(self.security, voter, last_address);
            async move { (voter.id, probe.await) }
        });
        let mut probe_results = Vec::new();
        for (id, probe) in join_all(probes).await {
            match probe {
                VoterProbe::Accepted(address) => self.probed_addresses.insert(id, address),
                VoterProbe::Silent | VoterProbe::Stopped => self.probed_addresses.remove(&id),
            };
            probe_results.push((id, probe != VoterProbe::Stopped));
        }
        self.reached_voters
            .extend(probe_results.iter().filter(|(_, is_running)| *is_running).map(|(id, _)| *id));
        let is_possibly_running = |(id, is_running): &(BrokerId, bool)| {
            *is_running || !(self.reached_voters.contains(id) || self.inactive_voters.contains(id))
        };
        probe_results.into_iter().filter(is_possibly_running).map(|(id, _)| id).collect()
    }

    /// The addresses of the controllers.
    pub(crate) fn controllers(&self) -> Vec<(String, u16)> {
        self.quorum.voters.iter().filter_map(|voter| voter_address(voter).ok()).collect()
    }

    async fn connect_to_leader(&self) -> Result<KafkaClient> {
        let leader = self.quorum.voters.iter().find(|voter| voter.id == self.quorum.leader);
        let address = voter_address(leader.context("the leader is not a voter")?)?;
        let mut client = KafkaClient::connect(self.security, &address).await?;
        client.response_timeout = log_fetcher::FETCH_TIMEOUT;
        Ok(client)
    }

    /// Writes the current epoch and the voters to the copy.
    fn write_quorum_state(&self) -> Result<()> {
        let voters = self.quorum.voters.iter().map(|voter| voter.id);
        self.writer.write_quorum_state(self.quorum.epoch, voters)
    }
}

/// What a connection to a voter shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum VoterProbe {
    Accepted(SocketAddr),
    /// It neither accepts nor refuses, so it may be running.
    Silent,
    /// It refuses the connection, or its name does not resolve, like that of a stopped container.
    Stopped,
}

/// A voter that still accepts connections at its last address runs, whatever the name server says.
async fn probe_voter(
    security: &ConnectionSecurity,
    voter: &Voter,
    last_address: Option<SocketAddr>,
) -> VoterProbe {
    let Ok((host, port)) = voter_address(voter) else { return VoterProbe::Silent };
    if let Some(address) = last_address
        && probe_addresses(&[address]).await == VoterProbe::Accepted(address)
    {
        return VoterProbe::Accepted(address);
    }
    match security.name_resolver().resolve(&host, port, PROBE_TIMEOUT).await {
        Ok(addresses) => probe_addresses(&addresses).await,
        Err(error) if error.kind() == io::ErrorKind::TimedOut => VoterProbe::Silent,
        Err(_) => VoterProbe::Stopped,
    }
}

async fn probe_addresses(addresses: &[SocketAddr]) -> VoterProbe {
    match timeout(PROBE_TIMEOUT, TcpStream::connect(addresses)).await {
        Ok(Ok(socket)) => socket.peer_addr().map_or(VoterProbe::Silent, VoterProbe::Accepted),
        Ok(Err(_)) => VoterProbe::Stopped,
        Err(_) => VoterProbe::Silent,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;
    use yakt_core::base::ids::{Endpoint, Uuid};

    #[tokio::test]
    async fn voter_runs_at_its_last_address_although_its_name_does_not_resolve() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        // The look-up of a name with a zero byte fails without a name server.
        let endpoint =
            Endpoint { name: String::new(), host: "\0".to_owned(), port: address.port() };
        let voter = Voter { id: BrokerId(1), directory_id: Uuid::nil(), endpoints: vec![endpoint] };
        let security = ConnectionSecurity::none();
        assert_eq!(probe_voter(&security, &voter, Some(address)).await, VoterProbe::Stopped);
        let _listener = socket.listen(1).unwrap();
        let probe = probe_voter(&security, &voter, Some(address)).await;
        assert_eq!(probe, VoterProbe::Accepted(address));
        assert_eq!(probe_voter(&security, &voter, None).await, VoterProbe::Stopped);
    }
}
