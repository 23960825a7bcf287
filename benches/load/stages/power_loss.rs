//! Measures the end of a power loss: three brokers return after an unclean shutdown, and the controller compares their logs
//! of all partitions and elects the best. The brokers are stand-ins, so the time is that of the controller.

use anyhow::Result;
use testkit::cluster::{Environment, Subject};
use testkit::outage::{Outage, PARTITIONS_PER_TOPIC};

use crate::process;
use crate::results::Results;

/// The numbers of partitions, and their names in the keys of figures.
const SIZES: [(i32, &str); 2] = [(100_000, "100k"), (1_000_000, "1m")];

pub(super) async fn measure_power_loss(env: &Environment, results: &mut Results) -> Result<()> {
    for (partitions, size) in SIZES {
        let mut outage = Outage::begin(env, partitions / PARTITIONS_PER_TOPIC, "").await?;
        let seconds = outage.recover().await?.as_secs_f64();
        // The count of the leaders is a large read, so the peak is taken before it.
        let peak_mb = process::peak_resident_mb(outage.cluster.nodes[0].pid());
        let best_percent = (outage.best_log_share().await? * 100.0).floor();
        for (suffix, value) in [("", seconds), (".rss", peak_mb), (".best", best_percent)] {
            results.record(Subject::Yakt, &format!("power_loss.{size}{suffix}"), value);
        }
    }
    Ok(())
}
