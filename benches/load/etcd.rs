//! Starts three members of etcd, and reads a key over gRPC, its fastest interface.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use axum::http::Request;
use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use testkit::ports::free_address;
use testkit::process::Process;
use tokio::net::TcpStream;

const MEMBERS: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const START_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The messages of Protocol Buffers: a range of the key `a`, and a put of the value `b` under it.
const RANGE: &[u8] = b"\x0a\x01a";
const PUT: &[u8] = b"\x0a\x01a\x12\x01b";

/// Dropping it ends the members.
pub(crate) struct EtcdCluster {
    _members: Vec<Process>,
    pub(crate) follower_address: String,
}

/// The first line of `etcd --version`; `None`: etcd is not installed.
pub(crate) fn version() -> Option<String> {
    let output = Command::new("etcd").arg("--version").output().ok()?;
    String::from_utf8_lossy(&output.stdout).lines().next().map(str::to_owned)
}

impl EtcdCluster {
    /// Returns when the key is written.
    pub(crate) async fn start(directory: &Path) -> Result<Self> {
        let addresses: Vec<_> = (0..MEMBERS).map(|_| (free_address(), free_address())).collect();
        let peers =
            addresses.iter().enumerate().map(|(id, (_, peer))| format!("{id}=http://{peer}"));
        let peers = peers.collect::<Vec<_>>().join(",");
        let mut members = Vec::new();
        for (id, (client, peer)) in addresses.iter().enumerate() {
            let mut command = Command::new("etcd");
            command.current_dir(directory).args([
                format!("--name={id}"),
                format!("--initial-cluster={peers}"),
                format!("--listen-peer-urls=http://{peer}"),
                format!("--initial-advertise-peer-urls=http://{peer}"),
                format!("--listen-client-urls=http://{client}"),
                format!("--advertise-client-urls=http://{client}"),
            ]);
            members.push(Process::spawn_with_log(
                &mut command,
                &directory.join(format!("etcd-{id}.log")),
            )?);
        }
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline {
            for (address, _) in &addresses {
                if write_at_follower(address).await.is_ok() {
                    return Ok(Self { _members: members, follower_address: address.clone() });
                }
            }
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
        anyhow::bail!("etcd did not start: {}", members[0].log_tail())
    }
}

async fn write_at_follower(address: &str) -> Result<()> {
    EtcdReader::connect(address).await?.call("Put", PUT).await?;
    let metrics = testkit::http::http_get(address, "/metrics").await?;
    ensure!(metrics.body.contains("\netcd_server_is_leader 0"), "this member leads");
    Ok(())
}

/// One connection.
pub(crate) struct EtcdReader(SendRequest<Bytes>);

impl EtcdReader {
    pub(crate) async fn connect(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = h2::client::handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// A linearizable read, which is etcd's default.
    pub(crate) async fn read(&self) -> Result<()> {
        self.call("Range", RANGE).await
    }

    async fn call(&self, method: &str, message: &[u8]) -> Result<()> {
        let request = Request::post(format!("http://etcd/etcdserverpb.KV/{method}"))
            .header("content-type", "application/grpc")
            .body(())?;
        let (response, mut body) = self.0.clone().ready().await?.send_request(request, false)?;
        let mut frame = vec![0];
        frame.put_u32(message.len() as u32);
        frame.put_slice(message);
        body.send_data(frame.into(), true)?;
        let mut body = response.await?.into_body();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        let trailers = body.trailers().await?.context("etcd has refused the request")?;
        ensure!(trailers["grpc-status"] == "0", "{trailers:?}");
        Ok(())
    }
}
