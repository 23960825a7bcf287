//! Reads process and machine statistics from Linux.

use std::fs::read_to_string;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use testkit::cluster::{self, Environment};

/// Ticks of processor time in a second, as Linux counts for every program (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;
/// A process is idle if it uses less CPU time than this in the interval.
const IDLE_CPU_SECONDS_MAX: f64 = 0.035;
const IDLE_INTERVAL: Duration = Duration::from_millis(200);

/// Resident memory of a process, in MB of a million bytes; not a number where it is not known.
pub(crate) fn resident_mb(pid: u32) -> f64 {
    status_mb(pid, "VmRSS:")
}

/// The highest resident memory since the start of a process.
pub(crate) fn peak_resident_mb(pid: u32) -> f64 {
    status_mb(pid, "VmHWM:")
}

fn status_mb(pid: u32, field: &str) -> f64 {
    let status = read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .and_then(|value_text| value_text.trim().trim_end_matches(" kB").parse::<f64>().ok());
    kib.map_or(f64::NAN, |kib| kib * 1024.0 / 1e6)
}

/// Seconds of processor time that a process has used, user and system; not a number where it is not
/// known.
pub(crate) fn cpu_seconds(pid: u32) -> f64 {
    let stat = read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name may hold spaces; behind its parenthesis utime and stime are the 12th and 13th field.
    let stat_fields = stat.rsplit_once(')').map_or("", |(_, stat_fields)| stat_fields);
    let ticks: Vec<f64> = stat_fields
        .split_whitespace()
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse().ok())
        .collect();
    match ticks[..] {
        [user, system] => (user + system) / TICKS_PER_SECOND,
        _ => f64::NAN,
    }
}

/// Waits until a process has finished its background work, or until the timeout.
pub(crate) async fn wait_until_idle(pid: u32, timeout: Duration) {
    let start = Instant::now();
    while start.elapsed() < timeout {
        let cpu_before = cpu_seconds(pid);
        tokio::time::sleep(IDLE_INTERVAL).await;
        if cpu_seconds(pid) - cpu_before < IDLE_CPU_SECONDS_MAX {
            return;
        }
    }
}

/// Bytes that a process has had written to the disk; not a number where it is not known.
pub(crate) fn written_bytes(pid: u32) -> f64 {
    let io = read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let bytes = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: "))
        .and_then(|value_text| value_text.parse().ok());
    bytes.unwrap_or(f64::NAN)
}

/// Lets this process hold as many descriptors as it may: a thousand brokers are as many sockets.
pub(crate) fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised_limit = Rlimit { current: limit.maximum, ..limit };
    // Where raising is refused, connecting says so.
    setrlimit(Resource::Nofile, raised_limit).ok();
}

/// What the files under a directory take on the disk, in MB; files that vanish meanwhile count nothing.
pub(crate) fn disk_mb(directory: &Path) -> f64 {
    let Ok(entries) = std::fs::read_dir(directory) else {
        return 0.0;
    };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => disk_mb(&entry.path()),
        // Linux counts blocks of 512 bytes, whatever the file system's are.
        Ok(metadata) => metadata.blocks() as f64 * 512.0 / 1e6,
        Err(_) => 0.0,
    });
    sizes.sum()
}

/// The host and the programs of a run.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Machine {
    /// The paragraph above the figures.
    pub(crate) description: String,
}

impl Machine {
    pub(crate) fn detect(env: &Environment, kafka_libs: &Path, is_quick: bool) -> Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let cpuinfo = read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = cpuinfo
            .lines()
            .find_map(|line| line.strip_prefix("model name"))
            .map_or("", |value_text| value_text.trim_start_matches([' ', '\t', ':']));
        let kernel = read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let mut description = format!(
            "Measured on {} on {cores} cores {model}, Linux {}: {}.",
            jiff::Timestamp::now().strftime("%F"),
            kernel.trim(),
            describe_versions(env, kafka_libs)?
        );
        if is_quick {
            description
                .push_str(" **With `--quick`: loads and clusters are smaller than stated.**");
        }
        Ok(Self { description })
    }
}

fn describe_versions(env: &Environment, kafka_libs: &Path) -> Result<String> {
    let version = cluster::command_output(env.yakt_command().arg("--version"))?;
    let mut text = version.lines().next().unwrap_or_default().replacen("yakt", "YAKt", 1);
    if let Some(commit) =
        first_output_line(Command::new("git").args(["rev-parse", "--short", "HEAD"]))
    {
        text.push_str(&format!(" with the benchmark of commit {commit}"));
    }
    let jars = std::fs::read_dir(kafka_libs).into_iter().flatten().flatten();
    let names = jars.filter_map(|jar| jar.file_name().into_string().ok());
    let kafka = names.filter_map(|name| {
        let version = name.strip_prefix("kafka-clients-")?.strip_suffix(".jar")?;
        Some(version.to_owned())
    });
    for version in kafka {
        text.push_str(&format!(", Apache Kafka {version}"));
    }
    if let Some(java) = first_output_line(Command::new("java").arg("--version")) {
        text.push_str(&format!(" on {java}"));
    }
    Ok(text)
}

fn first_output_line(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().map(ToOwned::to_owned)
}

/// The machine's load average of the last minute; 0 if it is not known.
pub(crate) fn load_average() -> f64 {
    let text = read_to_string("/proc/loadavg").unwrap_or_default();
    let first_field = text.split_whitespace().next();
    first_field.and_then(|field| field.parse().ok()).unwrap_or_default()
}
