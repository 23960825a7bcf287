//! Measures what the polls of users with few rights cost in a large cluster. Each team may read the topics with its own
//! prefix, which have 1,000 partitions.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kafka_protocol::messages::CreateAclsRequest;
use testkit::client::check_error_code;
use testkit::cluster::{Cluster, Environment, Subject};
use tokio::sync::watch;

use super::scale::{BATCH_PARTITIONS, LONG_SESSION_TIMEOUT, add_partitions};
use super::secured::{LITERAL, PREFIXED, READ, TOPIC, allow};
use super::topics::{NAME_PREFIX, topic_name};
use crate::fake_brokers::FakeBrokers;
use crate::http_reader::HttpReader;
use crate::process::{cpu_seconds, wait_until_idle};
use crate::results::Results;

const TEAMS: usize = 1_000;
const ADMINISTRATORS: usize = 10;
const BROKERS: i32 = 100;
const SMALL_PARTITIONS: usize = 10_000;
/// The user with two topics.
const SMALL_TEAM: &str = "small";
const PASSWORD: &str = "secret";
const FULL_STATES: u32 = 1_000;
/// The polls after the failure are repeated, because the CPU time has steps of 10 ms.
const ROUNDS: u32 = 5;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const PROPERTIES: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS\nlistener.name.https.sasl.enabled.mechanisms=SCRAM-SHA-256\n";

pub(super) async fn measure_team_polls(env: &Environment, results: &mut Results) -> Result<()> {
    let mut record = |key: &str, value| results.record(Subject::Yakt, key, value);
    let teams = Vec::from_iter((0..TEAMS).map(|number| format!("team-{number}")));
    let add_user =
        |user: &str| format!("--add-scram SCRAM-SHA-256=[name={user},password={PASSWORD}] ");
    let users: String =
        teams.iter().map(String::as_str).chain([SMALL_TEAM]).map(add_user).collect();
    let properties = format!("{PROPERTIES}{LONG_SESSION_TIMEOUT}");
    let mut cluster = Cluster::start_standalone(env, Subject::Yakt, &users, &properties).await?;
    let brokers = FakeBrokers::register(&mut cluster, 1..=BROKERS).await?;
    let mut client = cluster.connect().await?;
    let team_acls = (teams.iter().enumerate()).map(|(number, team)| {
        allow(TOPIC, &format!("{NAME_PREFIX}{number}-"), PREFIXED, team, READ)
    });
    let small_acls = [0, 1].map(|it| allow(TOPIC, &topic_name(0, it), LITERAL, SMALL_TEAM, READ));
    let acls = CreateAclsRequest::default().with_creations(team_acls.chain(small_acls).collect());
    client
        .call_api(&acls)
        .await?
        .results
        .iter()
        .try_for_each(|it| check_error_code(it.error_code))?;
    let (address, pid) = (cluster.nodes[0].http_address().await?, cluster.nodes[0].pid());

    let mut full_state_ms = Vec::new();
    for partitions in [0..SMALL_PARTITIONS, SMALL_PARTITIONS..TEAMS * BATCH_PARTITIONS] {
        add_partitions(&mut cluster, partitions).await?;
        let mut poller = Poller::connect(&address, Some(SMALL_TEAM)).await?;
        let poll = async || poller.poll("0", 0).await.map(drop);
        full_state_ms.push(cpu_ms_per_round(pid, FULL_STATES, poll).await?);
    }
    record("teams.full.small", full_state_ms[0]);
    record("teams.full.large", full_state_ms[1]);

    let mut team_pollers = Vec::new();
    for team in &teams {
        team_pollers.push(Poller::connect(&address, Some(team)).await?);
    }
    let administrators = (0..ADMINISTRATORS).map(|_| Poller::connect(&address, None));
    let mut administrators = try_join_all(administrators).await?;

    let (broker, (end_sender, end)) = (brokers.broker(0), watch::channel(None));
    brokers.stop_heartbeats(broker, &cluster.nodes[0].address).await?;
    let fence = async {
        wait_until_idle(pid, IDLE_TIMEOUT).await;
        let sent_at = Instant::now();
        let request = broker.heartbeat_request().with_want_fence(true);
        check_error_code(client.call_api(&request).await?.error_code)?;
        // The fencing of the broker is the last record of its failure.
        let Poller { reader, first_cursor } = &mut administrators[0];
        let path = format!("/v1/deltas?kinds=broker&wait=30&after={first_cursor}");
        let response = reader.send("GET", &path, "").await?.require_ok()?;
        let offset = response.number_after_text("\"offset\":").context("no broker was fenced")?;
        end_sender.send_replace(Some(offset.cast_signed()));
        anyhow::Ok(sent_at)
    };
    let follow = try_join_all(team_pollers.iter_mut().map(|poller| poller.follow(&end)));
    let (sent_at, arrivals) = tokio::try_join!(fence, follow)?;
    let last_arrival = arrivals.into_iter().max().context("no team polls")?;
    record("teams.failure.all", (last_arrival - sent_at).as_secs_f64() * 1e3);

    for (pollers, key) in [
        (&mut team_pollers, "teams.failure.cpu"),
        (&mut administrators, "teams.failure.administrators_cpu"),
    ] {
        let poll =
            async || try_join_all(pollers.iter_mut().map(Poller::read_failure)).await.map(drop);
        record(key, cpu_ms_per_round(pid, ROUNDS, poll).await?);
    }
    Ok(())
}

async fn cpu_ms_per_round(
    pid: u32,
    rounds: u32,
    mut work: impl AsyncFnMut() -> Result<()>,
) -> Result<f64> {
    wait_until_idle(pid, IDLE_TIMEOUT).await;
    let cpu_before = cpu_seconds(pid);
    for _ in 0..rounds {
        work().await?;
    }
    Ok((cpu_seconds(pid) - cpu_before) * 1e3 / f64::from(rounds))
}

/// One user with its connection.
struct Poller {
    reader: HttpReader,
    /// The cursor at the time of the login.
    first_cursor: String,
}

impl Poller {
    /// Without a user, it is a super user.
    async fn connect(address: &str, user: Option<&str>) -> Result<Self> {
        let mut reader = HttpReader::connect(address).await?;
        user.into_iter().for_each(|user| reader.log_in(user, PASSWORD));
        let response = reader.send("GET", "/v1/deltas?kinds=broker", "").await?.require_ok()?;
        Ok(Self { reader, first_cursor: response.cursor.context("the response has no cursor")? })
    }

    /// Returns the end offset, the cursor and the size of the response.
    async fn poll(&mut self, cursor: &str, wait: u32) -> Result<(i64, String, usize)> {
        let path = format!("/v1/deltas?wait={wait}&after={cursor}");
        let response = self.reader.send("GET", &path, "").await?.require_ok()?;
        let (offset, cursor) =
            response.offset.zip(response.cursor).context("a header is missing")?;
        Ok((offset, cursor, response.body_bytes))
    }

    /// Polls until it has the changes below `end`, and returns when they arrived. That may be before `end` is known.
    async fn follow(&mut self, end: &watch::Receiver<Option<i64>>) -> Result<Instant> {
        const WAIT_SECONDS: u32 = 5;
        let (mut cursor, mut arrivals) = (self.first_cursor.clone(), Vec::new());
        loop {
            let offset;
            (offset, cursor, _) = self.poll(&cursor, WAIT_SECONDS).await?;
            arrivals.push((offset, Instant::now()));
            let is_complete = |offset: i64| end.borrow().is_some_and(|end| offset >= end);
            if let Some((_, time)) = arrivals.iter().find(|(offset, _)| is_complete(*offset)) {
                return Ok(*time);
            }
        }
    }

    /// Reads the changes since its login once more.
    async fn read_failure(&mut self) -> Result<()> {
        const CHANGES_BYTES_MIN: usize = 2_000;
        let (.., bytes) = self.poll(&self.first_cursor.clone(), 0).await?;
        ensure!(bytes > CHANGES_BYTES_MIN, "a poll after the failure has only {bytes} bytes");
        Ok(())
    }
}
