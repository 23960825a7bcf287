//! The number of threads that run the tasks of a node or a command.

use std::ffi::OsStr;

use anyhow::Context;
use tokio::runtime::{Builder, Runtime};

/// tokio's variable for the number of workers. tokio itself panics at an invalid value.
const WORKERS_VARIABLE: &str = "TOKIO_WORKER_THREADS";
/// Most workers without that variable. The quorum is tested with this number.
const DEFAULT_WORKERS_MAX: usize = 4;
/// The highest value of that variable.
const WORKERS_MAX: usize = 1_024;

/// The workers of a node: one for each two cores. The tasks of a request follow one another, so a further worker would
/// mostly wake up for nothing. The threads that write the log, serve HTTP and read from disk need cores as well.
pub(super) fn start_node_workers() -> anyhow::Result<Runtime> {
    start_workers(core_count() / 2)
}

/// The workers of a command: one for each core.
pub(super) fn start_command_workers() -> anyhow::Result<Runtime> {
    start_workers(core_count())
}

fn core_count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn start_workers(usable_cores: usize) -> anyhow::Result<Runtime> {
    let count = worker_count(usable_cores, std::env::var_os(WORKERS_VARIABLE).as_deref())?;
    let runtime = Builder::new_multi_thread().worker_threads(count).enable_all().build();
    runtime.context("cannot start the worker threads")
}

/// An empty variable counts as not set.
fn worker_count(usable_cores: usize, variable: Option<&OsStr>) -> anyhow::Result<usize> {
    let text = variable.unwrap_or_default().to_string_lossy();
    if text.trim().is_empty() {
        return Ok(usable_cores.clamp(1, DEFAULT_WORKERS_MAX));
    }
    let count = text.trim().parse().ok().filter(|count| (1..=WORKERS_MAX).contains(count));
    count.with_context(|| {
        format!("{WORKERS_VARIABLE}={text}: it must be a number of threads from 1 to {WORKERS_MAX}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_worker_count_is_between_one_and_four() {
        let counts = [0, 1, 3, 4, 32].map(|cores| worker_count(cores, None).unwrap());
        assert_eq!(counts, [1, 1, 3, 4, 4]);
    }

    #[test]
    fn variable_overrides_worker_count() {
        let count = |text| worker_count(2, Some(OsStr::new(text))).map_err(|e| e.to_string());
        assert_eq!(["1", " 16 ", "1024", ""].map(count), [Ok(1), Ok(16), Ok(1_024), Ok(2)]);
        for text in ["0", "-1", "1025", "four", "2.5"] {
            let expected = format!(
                "TOKIO_WORKER_THREADS={text}: it must be a number of threads from 1 to 1024"
            );
            assert_eq!(count(text), Err(expected));
        }
    }
}
