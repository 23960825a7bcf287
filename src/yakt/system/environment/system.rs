//! The environment of a real process.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use futures::FutureExt;
use rand::SeedableRng;
use rand::rngs::{SmallRng, SysRng};
use rustix::fs::StatVfs;
use rustix::net::sockopt;
pub(crate) use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use super::allocator::reclaim_freed_memory;

pub(crate) type ThreadHandle = thread::JoinHandle<()>;

/// A runtime with this many threads of its own.
pub(crate) fn start_runtime(thread_name: &str, thread_count: usize) -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(thread_count)
        .thread_name(thread_name)
        .enable_all()
        .build()
}

/// Runs a task on the current runtime. tokio's code for a task is large, and is compiled for each type of future. With the
/// box, it is compiled once for each type of result.
pub(crate) fn spawn<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    spawn_on(&Handle::current(), future)
}

/// Runs a task on the threads of this runtime.
pub(crate) fn spawn_on<F>(runtime: &Handle, future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    runtime.spawn(future.boxed())
}

/// Lets the current runtime watch this socket. After an error the earlier runtime still does.
pub(crate) fn adopt_stream(stream: &mut TcpStream) -> io::Result<()> {
    *stream = TcpStream::from_std(stream.as_fd().try_clone_to_owned()?.into())?;
    Ok(())
}

/// Runs `work` on a blocking thread of the current runtime.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_blocking_on(&Handle::current(), || {
        // Other threads have freed the earlier results of this one.
        reclaim_freed_memory();
        work()
    })
}

/// Runs `work` on a blocking thread of this runtime.
pub(crate) fn spawn_blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    runtime.spawn_blocking(Box::new(work) as Box<dyn FnOnce() -> T + Send>)
}

/// Runs `work` on a new thread. It is a future only so that the simulation can run it as a task, and it may await nothing but
/// [`receive`], [`wait_for_disk`] and [`look_up`], which block.
pub(crate) fn spawn_thread(
    name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> io::Result<ThreadHandle> {
    let run = || work.now_or_never().expect("the work of a thread blocks, and is never pending");
    thread::Builder::new().name(name.to_owned()).spawn(run)
}

/// Waits for the next message to a thread. Its sender calls [`wake_threads`].
#[expect(clippy::needless_pass_by_ref_mut, reason = "only this kind of reference is `Send`")]
pub(crate) async fn receive<T>(
    receiver: &mut Receiver<T>,
    time_limit: Duration,
) -> Result<T, RecvTimeoutError> {
    receiver.recv_timeout(time_limit)
}

/// This function does nothing in a real process. The simulation uses it to run the thread that received a message.
pub(crate) fn wake_threads() {}

/// This function does nothing in a real process. The simulation uses it to delay a sync.
pub(crate) async fn wait_for_disk() {}

/// The addresses of a host name, as `system_lookup` finds them.
pub(crate) async fn look_up(
    host: &str,
    system_lookup: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>>,
) -> io::Result<Vec<SocketAddr>> {
    system_lookup(host)
}

/// A socket that is bound to this address, and does not listen yet.
pub(crate) fn bind_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    if address.is_ipv6() {
        // The socket also accepts IPv4, as in Java, whatever net.ipv6.bindv6only says.
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.bind(address)?;
    Ok(socket)
}

/// Connects a socket that is bound to one of several addresses of this host.
pub(crate) async fn connect_bound_socket(
    socket: TcpSocket,
    peer: SocketAddr,
) -> io::Result<TcpStream> {
    socket.connect(peer).await
}

/// Sets the options of a connection with `set_options`, among which is this limit for data that is not acknowledged.
pub(crate) fn configure_stream(
    stream: &TcpStream,
    _unacknowledged_time_max: Duration,
    set_options: impl FnOnce(&TcpStream) -> io::Result<()>,
) -> io::Result<()> {
    set_options(stream)
}

#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
pub(crate) fn wall_clock_time() -> SystemTime {
    SystemTime::now()
}

#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
pub(crate) fn monotonic_time() -> Instant {
    Instant::now()
}

/// It is not for secrets. Each Metadata request needs one, so only the first one of a thread takes a system call.
pub(crate) fn random_generator() -> SmallRng {
    thread_local! {
        static SEEDS: RefCell<SmallRng> =
            RefCell::new(SmallRng::try_from_rng(&mut SysRng).expect("the operating system has random bytes"));
    }
    SEEDS.with_borrow_mut(SmallRng::from_rng)
}

/// The size and the free space of the file system with this directory.
pub(crate) fn file_system_usage(directory: &std::path::Path) -> io::Result<StatVfs> {
    Ok(rustix::fs::statvfs(directory)?)
}
