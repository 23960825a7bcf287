//! Simulates thousands of idle connections and hundreds of hostile clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use testkit::client::Client;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::observer::{MAX_BYTES, Observer};

/// Below the limit of both subjects, so that neither refuses it at sight.
pub(crate) const ANNOUNCED_BYTES: i32 = 99_000_000;
/// Interval between the bytes of a slow sender, and between the connections of a client that sends garbage.
const PAUSE: Duration = Duration::from_secs(1);
const GARBAGE_BYTES: usize = 1_000;
/// Requests whose answers nobody reads: together more than the kernel and the controller keep for one
/// connection.
const UNREAD_RESPONSES: usize = 64;

/// A connection that announces a big frame and has sent nothing of it yet.
pub(crate) async fn announce_large_frame(address: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&ANNOUNCED_BYTES.to_be_bytes()).await?;
    Ok(stream)
}

/// Clients that have asked once, as all do, and say nothing more.
pub(crate) async fn connect_idle_clients(address: &str, count: usize) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(Client::connect(address).await?);
    }
    Ok(clients)
}

/// Hostile clients of four kinds, assigned in rotation. They run until this is dropped.
pub(crate) struct HostileClients(JoinSet<Result<()>>);

impl HostileClients {
    pub(crate) fn spawn(address: &str, cluster_id: &str, count: u32) -> Self {
        let mut tasks = JoinSet::new();
        for index in 0..count {
            let (address, cluster_id) = (address.to_owned(), cluster_id.to_owned());
            tasks.spawn(async move {
                // Evenly spread, because they share a thread with the measured client.
                tokio::time::sleep(PAUSE * index / count).await;
                match index % 4 {
                    0 => hold_connection_open(announce_large_frame(&address).await?).await,
                    1 => send_bytes_slowly(announce_large_frame(&address).await?).await,
                    2 => send_garbage(&address, index).await,
                    _ => fetch_without_reading(&address, &cluster_id).await,
                }
            });
        }
        Self(tasks)
    }

    /// An error if one of them has given up.
    pub(crate) fn ensure_running(&mut self) -> Result<()> {
        let finished_task = self.0.try_join_next();
        ensure!(finished_task.is_none(), "a hostile client has stopped: {finished_task:?}");
        Ok(())
    }
}

/// Keeps a connection, and does nothing with it.
async fn hold_connection_open<T>(_connection: T) -> Result<()> {
    std::future::pending().await
}

/// Sends one byte at intervals, so the connection is never idle and never completes a request.
async fn send_bytes_slowly(mut stream: TcpStream) -> Result<()> {
    loop {
        tokio::time::sleep(PAUSE).await;
        stream.write_all(&[0]).await?;
    }
}

/// Frames of the right length without any sense, each on a connection of its own.
async fn send_garbage(address: &str, seed: u32) -> Result<()> {
    let mut random = SmallRng::seed_from_u64(seed.into());
    let mut frame = vec![0; GARBAGE_BYTES];
    loop {
        random.fill_bytes(&mut frame);
        frame[..4].copy_from_slice(&(GARBAGE_BYTES as u32 - 4).to_be_bytes());
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(&frame).await?;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Asks for the metadata log from its beginning, again and again, and leaves the answers where they are.
async fn fetch_without_reading(address: &str, cluster_id: &str) -> Result<()> {
    let mut observer = Observer::connect(address, cluster_id, -1, MAX_BYTES).await?;
    for _ in 0..UNREAD_RESPONSES {
        observer.send_fetch().await?;
    }
    hold_connection_open(observer).await
}
