//! Measures backup and restore: a million partitions are backed up while the leader is under load, deleted and
//! restored.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;

use super::BROKERS;
use super::load::Bench;
use super::scale;
use super::topics::{Delete, ONE};
use crate::background_command::Tool;
use crate::closed_loop::{Pressure, press};
use crate::plan::Size;
use crate::process;
use crate::report::Sheet;
use crate::subject::{Cluster, Site, Subject};

const PARTITIONS: usize = 1_000_000;
/// The load that is felt, or not.
const CONNECTIONS: usize = 64;

pub(super) async fn measure(site: &Site, size: &Size, sheet: &mut Sheet) -> Result<()> {
    let subject = Subject::Yakt;
    let (mut cluster, _fleet) =
        Cluster::with_fleet(site, subject, 1, scale::PATIENT, BROKERS).await?;
    scale::fill(&mut cluster, PARTITIONS).await?;
    let (address, pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
    let work = tempfile::tempdir_in(site.work())?;
    let backup = |into: &Path| {
        let mut command = site.yakt();
        command.args(["backup", &address, "-o"]).arg(into);
        Tool::start(&mut command, &work.path().join("log"))
    };

    let first = work.path().join("first");
    let before = process::cpu_seconds(pid);
    sheet.note(subject, "backup.took", backup(&first)?.until_done().await?.as_secs_f64());
    sheet.note(subject, "backup.cpu", process::cpu_seconds(pid) - before);

    let bench = Bench::new(&mut cluster, size).await?;
    bench.press(CONNECTIONS, 1, size.warm_up, ONE).await?;
    let alone = bench.press(CONNECTIONS, 1, size.time, ONE).await?;
    let mut beside = backup(&work.path().join("second"))?;
    let loaded = bench.press(CONNECTIONS, 1, size.time / 2, ONE).await?;
    // A command that ended early affected only part of the measured time.
    if beside.is_over()? {
        sheet.remark("A backup was over before the load beside it.".to_owned());
    }
    beside.until_done().await?;
    sheet.note(subject, "backup.share", loaded.felt.per_second / alone.felt.per_second);

    let requests_max = (PARTITIONS / scale::BATCH_PARTITIONS) as u64;
    let pressure = Pressure { connections: 1, depth: 1, time: scale::PATIENCE, requests_max };
    let client = cluster.connect().await?;
    let job = Delete { topics: scale::BATCH.topics };
    press(&address, client.versions(), pressure, job, &Arc::default()).await?;
    let mut command = site.yakt();
    command.args(["restore", &address, "--topics", "--empty", "--yes", "--from"]).arg(&first);
    let took = Tool::start(&mut command, &work.path().join("log"))?.until_done().await?;
    sheet.note(subject, "restore.took", took.as_secs_f64());
    Ok(())
}
