//! Measures migration: YAKt replaces three Kafka controllers whose log it has followed.

use std::time::Instant;

use anyhow::Result;
use testkit::cluster::{Environment, Subject};

use super::{BROKERS, scale};
use crate::background_command::BackgroundCommand;
use crate::fake_brokers::start;
use crate::results::Results;

const PARTITIONS: usize = 100_000;

/// Nothing can be written from the moment in which a majority is gone until YAKt leads.
pub(super) async fn measure_migration(env: &Environment, results: &mut Results) -> Result<()> {
    let (mut cluster, fake_brokers) =
        start(env, Subject::Apache, 3, scale::LONG_SESSION_TIMEOUT, BROKERS).await?;
    scale::create_partitions(&mut cluster, PARTITIONS).await?;
    let leader = cluster.wait_for_leader().await?;
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.address.clone()).collect();
    cluster.switch_to_yakt()?;
    let mut command = env.yakt_command();
    command.args(["take-over", "--follow", &addresses.join(","), "-c"]);
    command.arg(cluster.nodes[0].properties_path());
    let log = tempfile::NamedTempFile::new_in(env.work_dir())?;
    let mut take_over = BackgroundCommand::start(&mut command, log.path())?;
    take_over.wait_for_output("Stop all controllers except the leader").await?;
    let start = Instant::now();
    for (_, node) in cluster.nodes.iter_mut().enumerate().filter(|(index, _)| *index != leader) {
        node.kill();
    }
    take_over.wait_for_output("Stop controller").await?;
    cluster.nodes[leader].kill();
    take_over.wait_for_exit().await?;
    cluster.start_node(0)?;
    let mut client = cluster.nodes[0].wait_until_serving().await?;
    client.retry_id_allocation(&fake_brokers.broker(0).producer_ids_request()).await?;
    results.record(Subject::Yakt, "switch.in", start.elapsed().as_secs_f64());
    Ok(())
}
