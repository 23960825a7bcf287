//! The one search for a controller that answers, or for the one that leads.
//!
//! The controllers are tried in their order, but none is waited for: a frozen one delays the next by [`HEAD_START`]. Only
//! connections are made at the same time. The caller's question goes to one controller at a time, so it may be a write.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Error, Result, anyhow};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, sleep, timeout};

use super::awaited_responses::AwaitedResponse;
use super::error_code::ErrorResponse;
use super::kafka_client::{HostAndPort, KafkaClient};
use crate::security::ConnectionSecurity;
use yakt_core::settings::listeners::join;

/// Longest wait of a command for a leader. It outlasts an election on slow disks.
pub(crate) const ELECTION_WAIT: Duration = Duration::from_secs(10);
/// The next controller is tried after this time. Within it a near controller answers, and the others get no login.
const HEAD_START: Duration = Duration::from_millis(250);
/// Pause before a follower is asked again.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// With this many addresses tried, those that followers name are ignored. A quorum has far fewer.
const SERVERS_MAX: usize = 100;

/// What a controller says to the question of a search.
pub(crate) enum LeaderAnswer<T> {
    /// It ends the search.
    Final(T),
    /// The controller does not lead, and may know the address of the one that does.
    NotLeader(Option<HostAndPort>),
}

/// Controllers answer, and none of them leads. It has the errors of the others.
#[derive(Debug, thiserror::Error)]
#[error("no controller is active{}{}", if .0.is_empty() { "" } else { "; " }, .0)]
pub(crate) struct NoLeader(String);

/// No controller answers.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NoAnswer(String);

/// Asks these controllers, and the leaders that they name, until one gives a final answer. Returns it with its connection.
///
/// Followers are asked again for `election_wait`, and while another controller is silent. The error is a permanent
/// [`ErrorResponse`], or else [`NoLeader`] or [`NoAnswer`].
pub(crate) async fn find_leader<T>(
    security: &ConnectionSecurity,
    servers: Vec<HostAndPort>,
    election_wait: Duration,
    ask: impl AsyncFn(&mut KafkaClient) -> Result<LeaderAnswer<T>>,
) -> Result<(KafkaClient, T)> {
    let mut search = Search::new(security, servers, election_wait);
    let mut awaited_leader = None;
    while let Some(mut client) = search.next_controller().await {
        match Box::pin(ask(&mut client)).await {
            Ok(LeaderAnswer::Final(answer)) => return Ok((client, answer)),
            Ok(LeaderAnswer::NotLeader(leader)) => {
                awaited_leader.get_or_insert_with(AwaitedResponse::begin_for_leader);
                search.note_follower(client, leader);
            }
            Err(error) => search.note_error(client.server, error),
        }
    }
    Err(search.into_error())
}

struct Search {
    security: ConnectionSecurity,
    /// The addresses that are still to be tried.
    untried: VecDeque<HostAndPort>,
    /// The addresses that were tried. That of a failed attempt has its error.
    tried: BTreeMap<HostAndPort, Option<Error>>,
    /// Those of them that have neither answered nor failed yet.
    silent: BTreeSet<HostAndPort>,
    /// New connections, and those of followers during their pause.
    attempts: FuturesUnordered<BoxFuture<'static, (HostAndPort, Result<KafkaClient>)>>,
    election_wait: Duration,
    /// When the first follower has answered.
    first_follower_at: Option<Instant>,
}

impl Search {
    fn new(security: &ConnectionSecurity, servers: Vec<HostAndPort>, wait: Duration) -> Self {
        Self {
            security: security.clone(),
            untried: servers.into(),
            tried: BTreeMap::new(),
            silent: BTreeSet::new(),
            attempts: FuturesUnordered::new(),
            election_wait: wait,
            first_follower_at: None,
        }
    }

    /// The next controller that responds; `None`: there is no other.
    async fn next_controller(&mut self) -> Option<KafkaClient> {
        loop {
            self.begin_next_attempt();
            let (server, result) = if self.untried.is_empty() {
                self.attempts.next().await?
            } else if let Ok(outcome) = timeout(HEAD_START, self.attempts.next()).await {
                outcome.expect("an attempt has just begun")
            } else {
                continue;
            };
            self.silent.remove(&server);
            match result {
                Ok(client) => return Some(client),
                Err(error) => self.note_error(server, error),
            }
        }
    }

    fn begin_next_attempt(&mut self) {
        let mut untried = std::iter::from_fn(|| self.untried.pop_front());
        // An address can be both given and named by a follower.
        let Some(server) = untried.find(|server| !self.tried.contains_key(server)) else { return };
        self.tried.insert(server.clone(), None);
        self.silent.insert(server.clone());
        let security = self.security.clone();
        self.attempts.push(Box::pin(async move {
            // The kernel accepts connections for a frozen process, so only a response shows that it runs.
            let greeting = async {
                let mut client = KafkaClient::connect(&security, &server).await?;
                client.supported_apis().await?;
                Ok(client)
            };
            let result = greeting.await;
            (server, result)
        }));
    }

    fn note_follower(&mut self, client: KafkaClient, leader: Option<HostAndPort>) {
        let waited = self.first_follower_at.get_or_insert_with(Instant::now).elapsed();
        let awaits_election = waited < self.election_wait;
        if let Some(leader) = leader.filter(|_| self.tried.len() < SERVERS_MAX) {
            // A leader that has failed may have been restarted or elected since.
            if awaits_election && matches!(self.tried.get(&leader), Some(Some(_))) {
                self.tried.remove(&leader);
            }
            self.untried.push_front(leader);
        }
        // A silent controller may be a frozen leader, whose successor the followers will name.
        let has_untried = self.untried.iter().any(|server| !self.tried.contains_key(server));
        if awaits_election || has_untried || !self.silent.is_empty() {
            self.attempts.push(Box::pin(async move {
                sleep(FOLLOWER_POLL_INTERVAL).await;
                (client.server.clone(), Ok(client))
            }));
        }
    }

    fn note_error(&mut self, server: HostAndPort, mut error: Error) {
        // The errors of a connection name its address already.
        if error.is::<ErrorResponse>() {
            error = error.context(join(&server.0, server.1));
        }
        self.tried.insert(server, Some(error));
    }

    fn into_error(self) -> Error {
        let (mut permanent_errors, errors): (Vec<_>, Vec<_>) =
            self.tried.into_values().flatten().partition(ErrorResponse::is_permanent);
        let texts: Vec<_> = errors.iter().map(|error| format!("{error:#}")).collect();
        match (permanent_errors.pop(), self.first_follower_at) {
            (Some(error), _) => error,
            (None, Some(_)) => NoLeader(texts.join("; ")).into(),
            (None, None) if texts.is_empty() => anyhow!("no controller address was given"),
            (None, None) => NoAnswer(texts.join("; ")).into(),
        }
    }
}
