//! Parses the command line, and locates the binaries and the data directory.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Parser;

use crate::disk::Disk;

/// Number of rounds per cluster.
const ROUNDS_PER_CLUSTER: u64 = 20;

/// Cuts the power under YAKt, again and again.
#[derive(Debug, Parser)]
pub(crate) struct Plan {
    /// The seed of the random numbers.
    #[arg(long)]
    seed: u64,
    /// How often something ends and comes back.
    #[arg(long, default_value_t = 100)]
    rounds: u64,
    /// Ends after the first cluster with a finding.
    #[arg(long)]
    pub(crate) until_finding: bool,
    /// The program; without, what the environment calls YAKT, or what cargo built.
    #[arg(long)]
    yakt: Option<PathBuf>,
}

/// The run of one cluster: node count, seed and rounds.
pub(crate) type ClusterRun = (usize, u64, u64);

impl Plan {
    /// The lives that make up all rounds: one node and three, in turn.
    pub(crate) fn cluster_runs(&self) -> Vec<ClusterRun> {
        let rounds_per_cluster = ROUNDS_PER_CLUSTER.min(self.rounds.div_ceil(2));
        let mut remaining_rounds = self.rounds;
        let mut runs = Vec::new();
        while remaining_rounds > 0 {
            let rounds = rounds_per_cluster.min(remaining_rounds);
            let nodes = if runs.len() % 2 == 0 { 1 } else { 3 };
            runs.push((nodes, self.seed + runs.len() as u64, rounds));
            remaining_rounds -= rounds;
        }
        runs
    }
}

/// Where the program is, and where the data goes.
pub(crate) struct Environment {
    pub(crate) yakt_binary: PathBuf,
    pub(crate) work_dir: PathBuf,
    /// The program that mounts lossy disks; `None` where mounting is not possible.
    pub(crate) lossy_fs_binary: Option<PathBuf>,
}

impl Environment {
    pub(crate) fn new(plan: &Plan) -> Result<Self> {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let from_env = || std::env::var_os("YAKT").map(PathBuf::from);
        let from_cargo = || PathBuf::from(env!("CARGO_BIN_EXE_yakt"));
        let work_dir = package.join("target/crash");
        std::fs::create_dir_all(&work_dir).with_context(|| work_dir.display().to_string())?;
        let lossy = package.join("target/lossy/debug/examples/lossy");
        let lossy_fs_binary = match try_mount(&lossy, &work_dir) {
            Ok(()) => Some(lossy),
            Err(error) => {
                println!(
                    "no file system that forgets can be mounted here ({error:#}): a stand-in of files is \
                     used, where a power loss is a kill -9 that also tears unfinished files"
                );
                None
            }
        };
        Ok(Self {
            yakt_binary: plan.yakt.clone().or_else(from_env).unwrap_or_else(from_cargo),
            work_dir,
            lossy_fs_binary,
        })
    }
}

fn try_mount(lossy: &Path, work_dir: &Path) -> Result<()> {
    let mount_point = work_dir.join("try");
    std::fs::create_dir_all(&mount_point)?;
    let disk = Disk::mount(lossy, &mount_point)?;
    // Not merely mounted, but served.
    let result = std::fs::write(mount_point.join("a"), "b")
        .and_then(|()| std::fs::read(mount_point.join("a")));
    drop(disk);
    result.map(drop).context("a file cannot be written")
}
