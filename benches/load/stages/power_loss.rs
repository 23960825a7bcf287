//! Measures the end of a power loss: three brokers return after an unclean shutdown, and the controller compares their logs
//! of 100,000 partitions and elects the best. The brokers are stand-ins, so the time is that of the controller.

use anyhow::Result;
use testkit::cluster::{Environment, Subject};
use testkit::outage::{Outage, PARTITIONS_PER_TOPIC};

use crate::process;
use crate::results::Results;

const PARTITIONS: i32 = 100_000;

pub(super) async fn measure_power_loss(env: &Environment, results: &mut Results) -> Result<()> {
    let mut outage = Outage::begin(env, PARTITIONS / PARTITIONS_PER_TOPIC, "").await?;
    let time = outage.recover_by_comparison().await?;
    results.record(Subject::Yakt, "power_loss.100k", time.as_secs_f64());
    let peak_mb = process::peak_resident_mb(outage.cluster.nodes[0].pid());
    results.record(Subject::Yakt, "power_loss.100k.rss", peak_mb);
    Ok(())
}
