//! Runs a future on one thread until it completes or is interrupted.

use std::future::Future;

use anyhow::Result;

/// Carries work out on one thread: a program that spreads over all cores takes them from what it
/// measures. Dropping the work, as an interruption does, ends the processes it has started.
pub fn run_single_threaded<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            result = work => result,
            _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
        }
    })
}
