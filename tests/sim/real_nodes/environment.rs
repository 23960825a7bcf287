//! `src/yakt/system/environment.rs` in the library's tests. Each item is simulated if a task of a simulated process calls it, and real otherwise.

mod raft_runtime;
mod sockets;

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, SystemTime};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::fs::StatVfs;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep, timeout_at};

pub(crate) use self::raft_runtime::RaftRuntime;
pub(crate) use self::sockets::*;
use super::hosts::{Host, HostCondition};
use super::process::Process;
use super::world;
use crate::system::environment::system;

/// The wall clock at the start of a simulation: 1 January 2027.
const START_TIME: Duration = Duration::from_secs(1_798_761_600);
/// A sync notices within this time that its disk has recovered.
const SYNC_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A controller learns within this time that Raft has rejected a proposal.
const REJECTION_MS_MAX: u64 = 500;

/// The condition of the simulated host on which the caller runs.
fn host_condition() -> Option<HostCondition> {
    let host = Process::current()?.host;
    world::try_with(|world| world.conditions[host.0])
}

pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    match Process::current() {
        Some(process) => process.spawn(future),
        None => system::spawn(future),
    }
}

/// A simulated process runs all its tasks itself, so its further runtimes need no thread.
pub(crate) fn start_runtime(thread_name: &str, thread_count: usize) -> io::Result<Runtime> {
    match Process::current() {
        Some(_) => Builder::new_current_thread().build(),
        None => system::start_runtime(thread_name, thread_count),
    }
}

pub(crate) fn spawn_on<F>(runtime: &Handle, future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    match Process::current() {
        Some(process) => process.spawn(future),
        None => system::spawn_on(runtime, future),
    }
}

/// Simulated work takes no time.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    match Process::current() {
        Some(process) => process.spawn(async { work() }),
        None => system::spawn_blocking(work),
    }
}

pub(crate) fn spawn_blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    match Process::current() {
        Some(_) => spawn_blocking(work),
        None => system::spawn_blocking_on(runtime, work),
    }
}

/// Nothing can block until a simulated thread has ended. Its process waits for it instead.
pub(crate) struct ThreadHandle(Option<system::ThreadHandle>);

impl ThreadHandle {
    pub(crate) fn join(self) -> std::thread::Result<()> {
        self.0.map_or(Ok(()), system::ThreadHandle::join)
    }
}

pub(crate) fn spawn_thread(
    name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> io::Result<ThreadHandle> {
    let Some(process) = Process::current() else {
        return Ok(ThreadHandle(Some(system::spawn_thread(name, work)?)));
    };
    let running_thread = Arc::clone(&process.threads);
    process.spawn(async move {
        work.await;
        drop(running_thread);
    });
    Ok(ThreadHandle(None))
}

pub(crate) async fn receive<T>(
    receiver: &mut Receiver<T>,
    time_limit: Duration,
) -> Result<T, RecvTimeoutError> {
    let Some(process) = Process::current() else {
        return system::receive(receiver, time_limit).await;
    };
    let deadline = Instant::now() + time_limit;
    loop {
        match receiver.try_recv() {
            Ok(message) => return Ok(message),
            Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
            Err(TryRecvError::Empty) => {}
        }
        let signal = timeout_at(deadline, process.message_signal.notified()).await;
        signal.map_err(|_| RecvTimeoutError::Timeout)?;
    }
}

pub(crate) fn wake_threads() {
    match Process::current() {
        Some(process) => process.message_signal.notify_waiters(),
        None => system::wake_threads(),
    }
}

/// The write follows the wait. So a process that is killed meanwhile loses it, as after a power loss.
pub(crate) async fn wait_for_disk() {
    if Process::current().is_none() {
        return system::wait_for_disk().await;
    }
    let started_at = Instant::now();
    while let Some(condition) = host_condition().filter(|it| started_at.elapsed() < it.sync_time) {
        sleep((condition.sync_time - started_at.elapsed()).min(SYNC_CHECK_INTERVAL)).await;
    }
}

/// If Raft rejects the next proposal: the wait until the controller learns that. What it proposes meanwhile becomes void.
pub(crate) fn rejection_of_proposal() -> Option<Sleep> {
    let percent = host_condition()?.rejected_proposal_percent;
    let delay_ms = world::with(|it| {
        let is_rejected = percent > 0 && it.random.random_ratio(percent, 100);
        is_rejected.then(|| it.random.random_range(0..REJECTION_MS_MAX))
    })?;
    Some(sleep(Duration::from_millis(delay_ms)))
}

pub(crate) async fn look_up(
    host: &str,
    system_lookup: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    let Some(condition) = host_condition() else {
        return system::look_up(host, system_lookup).await;
    };
    sleep(condition.lookup_time).await;
    if condition.do_lookups_fail {
        return Err(io::Error::other("Temporary failure in name resolution"));
    }
    let host =
        Host::with_name(host).ok_or_else(|| io::Error::other("Name or service not known"))?;
    Ok(vec![host.address()])
}

pub(crate) fn wall_clock_time() -> SystemTime {
    let Some(condition) = host_condition() else { return system::wall_clock_time() };
    let ms = (START_TIME + world::elapsed()).as_millis() as i64 + condition.clock_shift_ms;
    SystemTime::UNIX_EPOCH + Duration::from_millis(ms as u64)
}

pub(crate) fn monotonic_time() -> std::time::Instant {
    Process::current().map_or_else(system::monotonic_time, |_| Instant::now().into_std())
}

pub(crate) fn random_generator() -> SmallRng {
    let seed = |_| world::try_with(|world| SmallRng::from_rng(&mut world.random));
    Process::current().and_then(seed).unwrap_or_else(system::random_generator)
}

/// A simulated disk of 100 GiB is half full.
pub(crate) fn file_system_usage(directory: &Path) -> io::Result<StatVfs> {
    let usage = system::file_system_usage(directory)?;
    Ok(match Process::current() {
        Some(_) => StatVfs { f_frsize: 1 << 30, f_blocks: 100, f_bfree: 50, f_bavail: 50, ..usage },
        None => usage,
    })
}
