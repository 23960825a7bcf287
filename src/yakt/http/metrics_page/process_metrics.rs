//! Resources that this process uses, under the names that all Prometheus clients use, and the free space on
//! the disk of its data.

use std::path::Path;

use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};

use super::text_format::{MetricsPage, single_series};

/// Maximum number of entries of the data directory to count: the store has some dozens of files.
const ENTRIES_MAX: usize = 10_000;

/// Values that cannot be read are left out.
pub(super) fn add_process_metrics(page: &mut MetricsPage, data: &Path) {
    let mut gauge = |name, help, value: Option<f64>| {
        page.add_metric(name, "gauge", help, value.into_iter().flat_map(single_series));
    };
    let disk = statvfs(data).ok();
    let bytes = |blocks: fn(&rustix::fs::StatVfs) -> u64| {
        disk.as_ref().map(|disk| blocks(disk) as f64 * disk.f_frsize as f64)
    };
    let help = "Free space on the disk of the metadata log directory";
    gauge("yakt_disk_free_bytes", help, bytes(|disk| disk.f_bavail));
    gauge(
        "yakt_disk_size_bytes",
        "Size of the disk of the metadata log directory",
        bytes(|disk| disk.f_blocks),
    );
    gauge(
        "yakt_disk_used_bytes",
        "Disk space that the metadata log directory uses",
        Some(disk_usage(data)),
    );

    let limit = getrlimit(Resource::Nofile).current.map_or(f64::INFINITY, |limit| limit as f64);
    gauge("process_max_fds", "Maximum number of open file descriptors", Some(limit));
    #[cfg(target_os = "linux")]
    add_procfs_metrics(page);
}

#[cfg(target_os = "linux")]
fn add_procfs_metrics(page: &mut MetricsPage) {
    let Ok(process) = procfs::process::Process::myself() else { return };
    let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
    let mut gauge = |name, help, value: Option<f64>| {
        page.add_metric(name, "gauge", help, value.into_iter().flat_map(single_series));
    };
    let stat = process.stat().ok();
    let start = stat.as_ref().zip(procfs::boot_time_secs().ok());
    let start = start.map(|(stat, boot_time)| boot_time as f64 + seconds(stat.starttime));
    gauge("process_start_time_seconds", "Start of the process, in seconds since 1970", start);
    let resident_kib = process.status().ok().and_then(|status| status.vmrss);
    let resident_bytes = resident_kib.map(|kib| kib as f64 * 1024.0);
    gauge("process_resident_memory_bytes", "Resident memory", resident_bytes);
    let open_fds = process.fd_count().ok().map(|count| count as f64);
    gauge("process_open_fds", "Open file descriptors", open_fds);
    let cpu_time = stat.into_iter().flat_map(|it| single_series(seconds(it.utime + it.stime)));
    page.add_metric("process_cpu_seconds_total", "counter", "CPU time used, in seconds", cpu_time);
}

/// Bytes that the files below a directory use on its disk.
fn disk_usage(directory: &Path) -> f64 {
    let mut bytes = 0;
    let mut entries = 0;
    let mut pending_dirs = vec![directory.to_owned()];
    while let Some(directory) = pending_dirs.pop() {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            entries += 1;
            // The file may have been deleted.
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() && entries < ENTRIES_MAX => {
                    pending_dirs.push(entry.path())
                }
                Ok(metadata) => bytes += std::os::unix::fs::MetadataExt::blocks(&metadata) * 512,
                Err(_) => {}
            }
        }
    }
    bytes as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_metrics_have_plausible_values() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("log")).unwrap();
        std::fs::write(directory.path().join("log/a"), vec![1; 100_000]).unwrap();
        let mut page = MetricsPage::default();
        add_process_metrics(&mut page, directory.path());
        let text = page.into_text();
        let value = |name: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
        };
        assert!((100_000.0..1e6).contains(&value("yakt_disk_used_bytes")), "{text}");
        assert!(value("yakt_disk_free_bytes") <= value("yakt_disk_size_bytes"));
        assert!((1e6..1e11).contains(&value("process_resident_memory_bytes")));
        assert!((3.0..=value("process_max_fds")).contains(&value("process_open_fds")));
        let start_time = value("process_start_time_seconds");
        assert!(start_time > 1.7e9, "{start_time}");
        assert!(value("process_cpu_seconds_total") < 1e6);
    }
}
