//! Tests many connections: their resource use, and which of them are kept or closed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use yakt::internals::wire::connection_limits::ConnectionLimits;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::settings::Settings;

use super::server::{
    Client, PEER_KEY, Server, TIMEOUT, request_frame, state_with_large_topic, state_with_leader,
};

/// What Metadata of version 1 asks for all topics with.
const ALL_TOPICS: [u8; 4] = (-1_i32).to_be_bytes();

/// Resident memory of this process in kB.
fn resident_kb() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Runs the test in a new process, where other tests do not add to its memory. Returns true in that process.
fn run_in_own_process(test: &str) -> bool {
    const ALONE: &str = "YAKT_TEST_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return true;
    }
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--include-ignored", "--nocapture", "--test-threads=1"])
        .env(ALONE, "1")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}{stderr}");
    false
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn announced_frame_size_allocates_no_memory() {
    if !run_in_own_process("wire::many_connections::announced_frame_size_allocates_no_memory") {
        return;
    }
    new_runtime().block_on(async {
        let server = Server::start_leader().await;
        let mut other_client = server.connect().await;
        assert!(other_client.is_responsive().await);
        let resident_kb_before = resident_kb();
        let mut announcers = Vec::new();
        for _ in 0..64 {
            let mut client = server.connect().await;
            client.send_bytes(&99_000_000_i32.to_be_bytes()).await;
            announcers.push(client);
        }
        // Some begin to send, and stop.
        for client in announcers.iter_mut().take(32) {
            client.send_bytes(&[0; 10_000]).await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        let cost = resident_kb().saturating_sub(resident_kb_before);
        assert!(cost <= 5 * 1024, "64 announcements cost {cost} kB");
        assert!(other_client.is_responsive().await);
        let mut new_client = server.connect().await;
        assert!(new_client.is_responsive().await);
        assert_eq!(server.listeners.connections(), 66);
    });
}

#[test]
#[ignore = "it takes long"]
fn idle_connections_use_little_memory_and_block_no_client() {
    if !run_in_own_process(
        "wire::many_connections::idle_connections_use_little_memory_and_block_no_client",
    ) {
        return;
    }
    new_runtime().block_on(async {
        let server = Server::start_leader().await;
        // Both ends are in this process; where it may not hold so many, fewer must do.
        let clients_max = ConnectionLimits::allowed(usize::MAX).clients;
        let count = 5_000.min((descriptor_limit() - 600) / 2).min(clients_max - 2);
        let mut busy_client = server.connect().await;
        assert!(busy_client.is_responsive().await);
        let resident_kb_before = resident_kb();
        let mut idle_clients: Vec<Client> = Vec::new();
        for index in 0..count {
            let mut client = server.connect().await;
            // A third of them has asked something before, a third is in the midst of a frame.
            match index % 3 {
                0 => assert!(client.is_responsive().await),
                1 => {
                    client
                        .send_bytes(&request_frame(ApiKey::ApiVersions as i16, 0, 1, &[])[..9])
                        .await
                }
                _ => {}
            }
            idle_clients.push(client);
        }
        let cost = resident_kb().saturating_sub(resident_kb_before);
        assert!(cost <= count * 4, "{count} idle connections cost {cost} kB");
        assert!(busy_client.is_responsive().await);
        assert!(server.connect().await.is_responsive().await);
        assert!(server.listeners.connections() > count);
    });
}

fn descriptor_limit() -> usize {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    line.split_whitespace().nth(3).unwrap().parse().unwrap_or(usize::MAX)
}

fn new_runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).enable_all().build().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_clients_are_evicted_before_brokers() {
    let settings = Settings { max_connections: 64, ..Settings::default() };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    let mut broker = server.connect().await;
    let body = (super::apis::api(ApiKey::BrokerHeartbeat).sample_request)(1).unwrap();
    assert!(broker.send_and_receive(ApiKey::BrokerHeartbeat, 1, &body).await.is_some());
    let mut idle_clients = Vec::new();
    for _ in 0..200 {
        idle_clients.push(server.connect().await);
    }
    let mut new_client = server.connect().await;
    assert!(new_client.is_responsive().await);
    assert!(broker.is_responsive().await, "the broker was there first and was silent longest");
    let newest_client = idle_clients.iter_mut().next_back().unwrap();
    assert!(newest_client.is_responsive().await);
    assert_eq!(idle_clients[0].receive_frame().await, None, "the first stranger had to go");
    assert!(server.metrics.connections_closed(CloseReason::Evicted) >= 150);
}

/// Whether the kernel has a keep-alive timer for this idle connection (`/proc/net/tcp`).
fn has_keepalive_timer(server: SocketAddr, client: SocketAddr) -> bool {
    const KEEPALIVE: &str = "02:";
    let ends = [server, client].map(|end| format!(":{:04X}", end.port()));
    let table = std::fs::read_to_string("/proc/self/net/tcp").unwrap();
    let rows = table.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row[1].ends_with(&ends[0]) && row[2].ends_with(&ends[1]))
        .any(|row| row[5].starts_with(KEEPALIVE))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
async fn idle_connection_has_tcp_keepalive() {
    let server = Server::start_leader().await;
    let mut client = server.connect().await;
    assert!(client.is_responsive().await);
    // Until the last answer is acknowledged, the timer is another one.
    let wait_for_keepalive = async {
        while !has_keepalive_timer(server.address, client.stream.local_addr().unwrap()) {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait_for_keepalive)
        .await
        .expect("keepalive is on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_without_complete_request_times_out() {
    let settings = Settings { connections_max_idle_ms: 1_500, ..Settings::default() };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut silent_client = server.connect().await;
    let mut slow_sender = server.connect().await;
    let mut waiting_client = server.connect().await;
    let body = (super::apis::api(ApiKey::AllocateProducerIds).sample_request)(0).unwrap();
    waiting_client.send_request(ApiKey::AllocateProducerIds as i16, 0, 3, &body).await;
    let held_writes = server.fakes.wait_for_held_writes(1).await;
    let request = request_frame(ApiKey::ApiVersions as i16, 0, 1, &[0; 4000]);
    for byte in request.chunks(1).take(35) {
        slow_sender.send_bytes(byte).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    server.wait_for_closed_connections(CloseReason::Idle, 2).await;
    assert_eq!(silent_client.receive_frame().await, None);
    assert_eq!(slow_sender.receive_frame().await, None);
    held_writes.into_iter().for_each(|held_write| held_write.decide(&server.fakes));
    assert_eq!(
        waiting_client.receive_correlation_id().await,
        Some(3),
        "who waits for us is not silent"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_that_never_reads_is_closed() {
    let settings = Settings { connections_max_idle_ms: 1_500, ..Settings::default() };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    let mut non_reading = server.connect().await;
    let requests = request_frame(ApiKey::ApiVersions as i16, 0, 1, &[]).repeat(1000);
    // Until nothing goes any more: the answers fill all buffers on the way.
    let write_timeout = Duration::from_millis(300);
    while tokio::time::timeout(write_timeout, non_reading.stream.write_all(&requests)).await.is_ok()
    {
    }
    server.wait_for_closed_connections(CloseReason::Idle, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_requests_count_against_memory_budget() {
    let server = Server::with_memory_budget(1_000_000).await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    // What follows the last field is passed over, but it is there.
    let body = (super::apis::api(ApiKey::AllocateProducerIds).sample_request)(0).unwrap();
    let request = request_frame(
        ApiKey::AllocateProducerIds as i16,
        0,
        1,
        &[&body[..], &[0; 50_000]].concat(),
    );
    let mut small_client = server.connect().await;
    small_client.send_bytes(&request.repeat(10)).await;
    let held_writes = server.fakes.wait_for_held_writes(10).await;
    let mut large_client = server.connect().await;
    large_client.send_bytes(&request.repeat(15)).await;
    server.wait_for_closed_connections(CloseReason::Memory, 1).await;
    held_writes.into_iter().for_each(|held_write| held_write.decide(&server.fakes));
    for _ in 0..10 {
        assert_eq!(small_client.receive_correlation_id().await, Some(1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_budget_limits_only_large_requests() {
    let server = Server::with_memory_budget(1_000_000).await;
    let topics = |count: usize| {
        let names = [0, 1, b't'].repeat(count);
        let body = [&(count as i32).to_be_bytes(), &names[..]].concat();
        request_frame(ApiKey::Metadata as i16, 1, 1, &body)
    };
    let mut other_client = server.connect().await;
    // 100,000 names are 300 kB of frame and far more decoded.
    let mut large_client = server.connect().await;
    large_client.send_bytes(&topics(100_000)).await;
    assert_eq!(large_client.receive_frame().await, None);
    // Frames under way count as they grow, whatever they announce.
    let mut partial_senders = Vec::new();
    for _ in 0..3 {
        let mut client = server.connect().await;
        client.send_bytes(&topics(150_000)[..350_000]).await;
        partial_senders.push(client);
    }
    server.wait_for_closed_connections(CloseReason::Memory, 2).await;
    assert!(other_client.is_responsive().await);
    drop(partial_senders);
    // More than one may have been refused, where they arrived at the same moment.
    let wait_for_close = async {
        while server.listeners.connections() > 1 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait_for_close).await.expect("only the bystander stays");
    let mut small_client = server.connect().await;
    small_client.send_bytes(&topics(1_000)).await;
    assert_eq!(small_client.receive_correlation_id().await, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incomplete_requests_leave_memory_for_peers() {
    let server = Server::with_memory_budget(1_000_000).await;
    let request = request_frame(ApiKey::Metadata as i16, 0, 1, &vec![0; 1_000_000]);
    let mut slow_clients = [server.connect().await, server.connect().await];
    // Together they would leave next to nothing.
    slow_clients[0].send_bytes(&request[..700_000]).await;
    slow_clients[1].send_bytes(&request[..280_000]).await;
    server.wait_for_closed_connections(CloseReason::Memory, 1).await;
    let mut peer = server.connect().await;
    peer.send_bytes(&request_frame(PEER_KEY, 0, 1, &vec![0; 200_000])).await;
    assert_eq!(peer.receive_correlation_id().await, Some(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_responses_wait_for_memory_and_all_are_sent() {
    const RESPONSES: i32 = 20;
    // Each response is larger than all memory.
    let server = Server::with_memory_budget(100_000).await;
    server.state_sender.send_replace(Arc::new(state_with_large_topic()));
    let all_topics =
        |correlation| request_frame(ApiKey::Metadata as i16, 1, correlation, &ALL_TOPICS);
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = server.connect().await;
        client.send_bytes(&(0..RESPONSES).flat_map(all_topics).collect::<Vec<_>>()).await;
        clients.push(client);
    }
    let mut small_client = server.connect().await;
    small_client.send_request(ApiKey::Metadata as i16, 1, 3, b"\0\0\0\x01\0\x05small").await;
    assert_eq!(small_client.receive_correlation_id().await, Some(3));
    let read_all = clients.iter_mut().map(async |client| {
        for correlation in 0..RESPONSES {
            assert_eq!(client.receive_correlation_id().await, Some(correlation));
        }
    });
    futures::future::join_all(read_all).await;
}

/// The test's only thread is that of the quorum, and it blocks.
#[tokio::test]
async fn connections_and_reads_of_clients_do_not_need_the_threads_of_the_quorum() {
    use std::io::{Read, Write};

    let server = Server::with_state(Settings::default(), state_with_large_topic()).await;
    let mut client = std::net::TcpStream::connect(server.listeners.addresses()[0]).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    for (key, body) in [
        (ApiKey::ApiVersions, &[][..]),
        (ApiKey::Metadata, &[0; 4]),
        (ApiKey::Metadata, &ALL_TOPICS),
    ] {
        client.write_all(&request_frame(key as i16, 1, 7, body)).unwrap();
        let mut length = [0; 4];
        client.read_exact(&mut length).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut frame).unwrap();
        assert_eq!(frame[..4], 7_i32.to_be_bytes());
    }
}
