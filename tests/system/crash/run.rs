//! Runs the rounds of one cluster: write, stop nodes in one of several ways, restart them, and verify.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use testkit::cluster::find_leader_id;

use crate::log::Log;
use crate::node::{Fault, Node, QuorumConfig};
use crate::options::Environment;
use crate::writers::{Clients, compare_topics, lock_mutex};

/// A cluster that has no leader after this is a finding.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Between the start of a round and its end of power.
const WRITING_MS_MAX: u64 = 900;
/// The same where the disk was empty.
const BOOT_MS_MAX: u64 = 80;
/// Before those that ended are started again.
const DOWNTIME_MS_MAX: u64 = 600;

/// What was done and seen.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) fault_counts: BTreeMap<Fault, u64>,
    pub(crate) acknowledged_write_count: u64,
    pub(crate) compared_batch_count: u64,
    pub(crate) findings: Vec<String>,
}

impl Stats {
    pub(crate) fn add(&mut self, other_stats: Self) {
        for (fault, count) in other_stats.fault_counts {
            *self.fault_counts.entry(fault).or_default() += count;
        }
        self.acknowledged_write_count += other_stats.acknowledged_write_count;
        self.compared_batch_count += other_stats.compared_batch_count;
        self.findings.extend(other_stats.findings);
    }
}

/// So many rounds with so many nodes, from empty disks on. An error is a finding, too: the cluster did
/// not come back.
pub(crate) async fn run_cluster(env: &Environment, nodes: usize, seed: u64, rounds: u64) -> Stats {
    let work_dir = env.work_dir.join(format!("{seed}-{nodes}"));
    let mut stats = Stats::default();
    match Cluster::new(env, &work_dir, nodes, seed) {
        Ok(mut cluster) => {
            for round in 0..rounds {
                let result = cluster.run_round(round, round + 1 == rounds, &mut stats).await;
                let mut findings =
                    std::mem::take(&mut lock_mutex(&cluster.clients.writes).findings);
                findings.extend(result.err().map(|error| format!("{error:#}")));
                let with_context =
                    |finding| format!("{nodes} nodes, seed {seed}, round {round}: {finding}");
                stats.findings.extend(findings.into_iter().map(with_context));
                if !stats.findings.is_empty() {
                    let save_result = cluster.nodes.iter_mut().try_for_each(Node::save_files);
                    stats.findings.extend(save_result.err().map(|error| format!("{error:#}")));
                    break;
                }
            }
            stats.acknowledged_write_count = lock_mutex(&cluster.clients.writes).acknowledged_count;
            stats.compared_batch_count = cluster.log.compared_batch_count;
        }
        Err(error) => stats.findings.push(format!("{error:#}")),
    }
    if stats.findings.is_empty() {
        drop(std::fs::remove_dir_all(&work_dir));
    }
    stats
}

struct Cluster<'a> {
    yakt_binary: &'a Path,
    quorum: Arc<QuorumConfig>,
    nodes: Vec<Node>,
    clients: Clients,
    log: Log,
    random: SmallRng,
}

impl<'a> Cluster<'a> {
    fn new(env: &'a Environment, work_dir: &Path, count: usize, seed: u64) -> Result<Self> {
        if work_dir.exists() {
            std::fs::remove_dir_all(work_dir).with_context(|| work_dir.display().to_string())?;
        }
        let quorum = Arc::new(QuorumConfig::new(count));
        let nodes = (0..count).map(|index| Node::new(env, work_dir, index, &quorum));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        Ok(Self {
            yakt_binary: &env.yakt_binary,
            clients: Clients::start(&quorum, seed),
            quorum,
            nodes,
            log: Log::default(),
            random: SmallRng::seed_from_u64(seed),
        })
    }

    async fn run_round(&mut self, round: u64, is_last: bool, stats: &mut Stats) -> Result<()> {
        self.start_all_nodes()?;
        let is_first = round == 0;
        // A quorum that is being formed must not lose a member: it would never be one.
        let is_forming = is_first && self.nodes.len() > 1;
        if is_forming {
            self.wait_for_leader().await?;
        }
        // A first boot is over soon.
        let is_booting = is_first && !is_forming;
        self.sleep_randomly(if is_booting { BOOT_MS_MAX } else { WRITING_MS_MAX }).await;
        let faults = self.choose_faults();
        for (index, fault) in &faults {
            self.nodes[*index].inject_fault(*fault, &mut self.random).await?;
            *stats.fault_counts.entry(*fault).or_default() += 1;
        }
        if faults.len() == self.nodes.len() {
            self.log.mark_all_stopped();
        }
        self.sleep_randomly(DOWNTIME_MS_MAX).await;
        self.start_all_nodes()?;
        self.verify_acknowledged_writes(is_last, stats).await?;
        self.nodes.iter().try_for_each(Node::ensure_intact_snapshots)
    }

    /// Who ends, and how: one of several, or all of them.
    fn choose_faults(&mut self) -> Vec<(usize, Fault)> {
        let fault = match self.random.random_range(0..10) {
            0..5 => Fault::PowerLoss,
            5 => Fault::DiskFails,
            6..9 => Fault::Kill,
            _ => Fault::Stop,
        };
        let count = self.nodes.len();
        let can_affect_all = matches!(fault, Fault::PowerLoss | Fault::Kill);
        if can_affect_all && self.random.random_bool(0.3) {
            return (0..count).map(|index| (index, fault)).collect();
        }
        vec![(self.random.random_range(0..count), fault)]
    }

    fn start_all_nodes(&mut self) -> Result<()> {
        for node in self.nodes.iter_mut().filter(|node| !node.controller.is_running()) {
            node.start(self.yakt_binary, &self.quorum)?;
        }
        Ok(())
    }

    async fn sleep_randomly(&mut self, ms_max: u64) {
        let ms = self.random.random_range(0..ms_max);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Where the leader is, once there is one.
    async fn wait_for_leader(&mut self) -> Result<String> {
        let start = Instant::now();
        while start.elapsed() < LEADER_TIMEOUT {
            for node in &mut self.nodes {
                node.controller.ensure_alive()?;
            }
            let addresses = &self.quorum.kafka_addresses;
            if let Some(id) = find_leader_id(addresses).await {
                return Ok(addresses[id as usize - 1].clone());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("nobody leads after {LEADER_TIMEOUT:?}")
    }

    /// Compares the state with the acknowledged writes: all of them periodically and at the end, otherwise those since
    /// the last check.
    async fn verify_acknowledged_writes(&mut self, is_last: bool, stats: &mut Stats) -> Result<()> {
        self.clients.set_paused(true);
        let start = Instant::now();
        let is_full_check = self.random.random_bool(0.05) || is_last;
        let recent = lock_mutex(&self.clients.writes).take_recent_topics();
        let names =
            if is_full_check { lock_mutex(&self.clients.writes).all_topics() } else { recent };
        loop {
            let leader = self.wait_for_leader().await?;
            match self.compare_topics(&leader, &names, stats).await {
                Ok(()) => break,
                // It may have lost leadership on the way.
                Err(error) if start.elapsed() > LEADER_TIMEOUT => return Err(error),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        self.clients.set_paused(false);
        Ok(())
    }

    async fn compare_topics(
        &mut self,
        leader: &str,
        names: &[String],
        stats: &mut Stats,
    ) -> Result<()> {
        stats.findings.extend(self.log.follow_leader(leader).await?);
        compare_topics(leader, names, &self.clients.writes).await
    }
}
