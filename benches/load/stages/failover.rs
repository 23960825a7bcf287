//! Measures failover with three controllers. The leader is killed or stopped gracefully, and writes are sent to the
//! others until one succeeds. With LAN timeouts the quorum must first keep one leader under load.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::load::Bench;
use super::topics::Allocate;
use crate::client::Client;
use crate::fake_brokers::Broker;
use crate::plan::Size;
use crate::report::Sheet;
use crate::stats::Samples;
use crate::subject::{Cluster, Site, Subject, quorum_state};

const NODES: usize = 3;
const BROKERS: i32 = 1;
/// Between two questions to a node that does not lead.
const ASK_AGAIN: Duration = Duration::from_millis(5);
/// A node that does not answer is given up, and asked anew.
const ANSWER_PATIENCE: Duration = Duration::from_millis(500);
/// Until a write must have succeeded, and until a node that came back must have caught up.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause between two failures, so that elections finish and timers are reset.
const REST: Duration = Duration::from_secs(1);

/// What docs/operate.md recommends where the controllers are close to each other and their disks are quick.
/// Without crash detection a killed leader is replaced after the timeout, like one whose host has lost power.
const LAN: &str = "controller.quorum.election.timeout.ms=180\nyakt.crash.detection.enable=false\n";
/// Load is kept up for so long at a time.
const PIECE: Duration = Duration::from_secs(4);

/// The default times of both.
pub(super) async fn measure(
    subject: Subject,
    site: &Site,
    size: &Size,
    sheet: &mut Sheet,
) -> Result<()> {
    let (mut cluster, fleet) = Cluster::with_fleet(site, subject, NODES, "", BROKERS).await?;
    let broker = fleet.broker(0);
    let (mut killed, mut stopped) = (Samples::default(), Samples::default());
    // Others take three times as long for each.
    let times = match subject {
        Subject::Yakt => size.failovers,
        _ => size.failovers.div_ceil(4),
    };
    for _ in 0..times {
        killed.push(fail(&mut cluster, broker, true).await.context("kill -9")?);
        stopped.push(fail(&mut cluster, broker, false).await.context("SIGTERM")?);
    }
    sheet.note(subject, "failover.kill.p50", killed.ms(0.5));
    sheet.note(subject, "failover.kill.p90", killed.ms(0.9));
    sheet.note(subject, "failover.kill.p99", killed.ms(0.99));
    sheet.note(subject, "failover.term.p50", stopped.ms(0.5));
    sheet.note(subject, "failover.term.p90", stopped.ms(0.9));
    Ok(())
}

/// YAKt with LAN timeouts.
pub(super) async fn measure_lan(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, fleet) = Cluster::with_fleet(site, subject, NODES, LAN, BROKERS).await?;
    let broker = fleet.broker(0);
    let mut bench = Bench::new(&mut cluster, size).await?;
    let began = Instant::now();
    while began.elapsed() < size.steady {
        // A leader that was voted out refuses. That is counted, and its successor has the load.
        if bench.press(64, 1, PIECE, Allocate(broker)).await.is_err() {
            bench.follow(&mut cluster).await?;
        }
    }
    let minutes = began.elapsed().as_secs_f64() / 60.0;
    sheet.note(subject, "failover.lan.load", minutes);
    sheet.note(subject, "failover.lan.elections", bench.elections().await?);
    let mut killed = Samples::default();
    for _ in 0..size.failovers {
        killed.push(fail(&mut cluster, broker, true).await.context("kill -9")?);
    }
    sheet.note(subject, "failover.lan.p50", killed.ms(0.5));
    sheet.note(subject, "failover.lan.p90", killed.ms(0.9));
    sheet.note(subject, "failover.lan.p99", killed.ms(0.99));
    Ok(())
}

/// Takes the leader away; how long it took until a survivor had written. Brings it back afterwards.
async fn fail(cluster: &mut Cluster<'_>, broker: Broker, kill: bool) -> Result<Duration> {
    caught_up(cluster).await?;
    tokio::time::sleep(REST).await;
    let leader = cluster.leader().await?;
    let survivors: Vec<String> = (0..NODES)
        .filter(|node| *node != leader)
        .map(|node| cluster.nodes[node].address.clone())
        .collect();
    let [one, other] = survivors.as_slice() else {
        bail!("a quorum of three has two survivors");
    };
    // Connections are there before: clients of a controller keep theirs.
    let mut clients = (Client::connect(one).await.ok(), Client::connect(other).await.ok());
    let began = Instant::now();
    if kill {
        cluster.nodes[leader].kill();
    } else {
        cluster.nodes[leader].terminate()?;
    }
    let written = tokio::time::timeout(PATIENCE, async {
        tokio::select! {
            () = write(one, &mut clients.0, broker) => {}
            () = write(other, &mut clients.1, broker) => {}
        }
    });
    written.await.context("nobody writes any more")?;
    let took = began.elapsed();
    cluster.nodes[leader].wait().await;
    cluster.start_node(leader)?;
    Ok(took)
}

/// Asks one node again and again, until it has written.
async fn write(address: &str, client: &mut Option<Client>, broker: Broker) {
    loop {
        if client.is_none() {
            *client = Client::connect(address).await.ok();
        }
        if let Some(known) = client {
            let request = broker.allocation();
            match tokio::time::timeout(ANSWER_PATIENCE, known.call(&request)).await {
                Ok(Ok(answer)) if answer.error_code == 0 => return,
                Ok(Ok(_)) => {}
                _ => *client = None,
            }
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Waits until every node has the leader's log.
async fn caught_up(cluster: &mut Cluster<'_>) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        let leader = cluster.leader().await?;
        if let Ok(state) = quorum_state(&cluster.nodes[leader].address).await {
            let behind = |end: i64| end < state.high_watermark;
            let voters = &state.current_voters;
            if voters.len() == NODES && !voters.iter().any(|it| behind(it.log_end_offset)) {
                return Ok(());
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bail!("a node does not catch up")
}
