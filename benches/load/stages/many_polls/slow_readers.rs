//! Measures the memory for 10,000 programs that request the full state, and do not read it.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use socket2::{Domain, Socket, Type};
use testkit::cluster::{Environment, Subject};
use testkit::http;
use tokio::task::spawn_blocking;

use super::{BROKERS, LONG_SESSION_TIMEOUT, PROGRAMS, get_request};
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::process;
use crate::stages::topics::Create;

/// The full state has about 400 kB.
const STATE: Create = Create { topic_count: 10, partition_count: 100 };
/// Linux sizes a send buffer by the segments of its connection. With those of the loopback device, the buffers would take
/// whole responses, and gigabytes in all.
const SEGMENT_BYTES: u32 = 536;
const RECEIVE_BUFFER_BYTES: usize = 2_048;
/// Longest wait until the node has filled the buffers of all sockets.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(20);

/// The growth of the controller's resident memory, in MB.
pub(super) async fn measure_memory(env: &Environment) -> Result<f64> {
    let (mut cluster, _brokers) =
        start(env, Subject::Yakt, 1, LONG_SESSION_TIMEOUT, BROKERS).await?;
    STATE.check_response(&cluster.connect().await?.call_api(&STATE.build_request(0)).await?)?;
    let node = &cluster.nodes[0];
    let address = node.http_address().await?;
    let mb_before = process::resident_mb(node.pid());
    let connect_all = move || (0..PROGRAMS).map(|_| request_full_state(&address)).collect();
    let programs: Result<Vec<_>> = spawn_blocking(connect_all).await?;
    let _programs = programs?;
    process::wait_until_idle(node.pid(), SETTLE_TIME_MAX).await;
    let growth_mb = process::resident_mb(node.pid()) - mb_before;
    // The node closes a connection that reads nothing for a minute.
    let metrics = http::http_get(&node.http_address().await?, "/metrics").await?.body;
    let open_count = metrics.lines().find_map(|line| line.strip_prefix("yakt_http_connections "));
    let open_count: usize = open_count.context("the metric is missing")?.parse()?;
    ensure!(open_count >= PROGRAMS, "only {open_count} programs are still connected");
    Ok(growth_mb)
}

/// Returns when the response has begun.
fn request_full_state(address: &str) -> Result<TcpStream> {
    let address = address.to_socket_addrs()?.next().context("the node has no address")?;
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_tcp_mss(SEGMENT_BYTES)?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    socket.connect(&address.into())?;
    let mut stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(http::TIMEOUT))?;
    stream.write_all(get_request("/v1/deltas?after=0").as_bytes())?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    ensure!(&status == b"HTTP/1.1 200", "{}", String::from_utf8_lossy(&status));
    Ok(stream)
}
