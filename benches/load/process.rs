//! Reads process and machine statistics from Linux.

use std::fs::read_to_string;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Ticks of processor time in a second, as Linux counts for every program (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Resident memory of a process, in MB of a million bytes; not a number where it is not known.
pub(crate) fn resident_mb(pid: u32) -> f64 {
    let status = read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let kib = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<f64>().ok());
    kib.map_or(f64::NAN, |kib| kib * 1024.0 / 1e6)
}

/// Seconds of processor time that a process has used, user and system; not a number where it is not
/// known.
pub(crate) fn cpu_seconds(pid: u32) -> f64 {
    let stat = read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name may hold spaces; behind its parenthesis utime and stime are the 12th and 13th field.
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    let ticks: Vec<f64> =
        rest.split_whitespace().skip(11).take(2).filter_map(|field| field.parse().ok()).collect();
    match ticks[..] {
        [user, system] => (user + system) / TICKS_PER_SECOND,
        _ => f64::NAN,
    }
}

/// Bytes that a process has had written to the disk; not a number where it is not known.
pub(crate) fn written_bytes(pid: u32) -> f64 {
    let io = read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let bytes = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: "))
        .and_then(|rest| rest.parse().ok());
    bytes.unwrap_or(f64::NAN)
}

/// Lets this process hold as many descriptors as it may: a thousand brokers are as many sockets.
pub(crate) fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    // Where raising is refused, connecting says so.
    setrlimit(Resource::Nofile, raised).ok();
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

/// The machine, and how busy others kept it.
pub(crate) struct Machine {
    pub(crate) name: String,
    /// A sentence on what was measured there.
    pub(crate) versions: String,
    /// Least and most of the load averages seen.
    pub(crate) load: (f64, f64),
}

impl Machine {
    pub(crate) fn detect(kafka_libs: &Path) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let cpuinfo = read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = cpuinfo
            .lines()
            .find_map(|line| line.strip_prefix("model name"))
            .map_or("", |rest| rest.trim_start_matches([' ', '\t', ':']));
        let load = load_average();
        Self {
            name: format!("{cores} cores {model}"),
            versions: versions(kafka_libs),
            load: (load, load),
        }
    }

    pub(crate) fn update_load(&mut self) {
        let load = load_average();
        self.load = (self.load.0.min(load), self.load.1.max(load));
    }
}

fn versions(kafka_libs: &Path) -> String {
    let commit = first_line(Command::new("git").args(["rev-parse", "--short", "HEAD"]));
    let commit = commit.map_or_else(String::new, |commit| format!(" ({commit})"));
    let kernel = read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let yakt = env!("CARGO_PKG_VERSION");
    let mut text = format!("YAKt {yakt}{commit}, Linux {}", kernel.trim());
    let jars = std::fs::read_dir(kafka_libs).into_iter().flatten().flatten();
    let names = jars.filter_map(|jar| jar.file_name().into_string().ok());
    let kafka = names.filter_map(|name| {
        let version = name.strip_prefix("kafka-clients-")?.strip_suffix(".jar")?;
        Some(version.to_owned())
    });
    for version in kafka {
        text.push_str(&format!(", Apache Kafka {version}"));
    }
    if let Some(java) = first_line(Command::new("java").arg("--version")) {
        text.push_str(&format!(" on {java}"));
    }
    text + "."
}

fn first_line(command: &mut Command) -> Option<String> {
    let output = command.output().ok().filter(|output| output.status.success())?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().map(ToOwned::to_owned)
}

fn load_average() -> f64 {
    let text = read_to_string("/proc/loadavg").unwrap_or_default();
    let first = text.split_whitespace().next();
    first.and_then(|field| field.parse().ok()).unwrap_or(f64::NAN)
}
