//! A proxy in front of a node's listener, for faults that hit only some of the connections to a node, and none of those from it.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, split};
use tokio::sync::Notify;

use super::*;
use crate::real_nodes_sim::process::Process;
use crate::system::environment::{TcpStream, bind_socket, spawn};
use yakt_core::base::locks::lock;

// API keys of the requests between controllers.
pub(super) const APPEND: i16 = 20_000;
pub(super) const HELLO: i16 = 20_005;
pub(super) const FORMATS: i16 = 20_007;

/// The node listens here, and the proxy at the port that the node advertises.
const NODE_PORT: u16 = 19_093;

/// Whether a request closes its connection, by the API keys of the previous request and of this one.
type Rule = Box<dyn FnMut(Option<i16>, i16) -> bool + Send>;

pub(super) struct Proxy {
    process: Arc<Process>,
    rule: Mutex<Option<Rule>>,
    close_signal: Notify,
}

impl Cluster {
    /// Puts a proxy in front of a node that has not started yet. It outlives the node's process.
    pub(super) fn add_proxy(&self, host: Host) -> Arc<Proxy> {
        let node_address = SocketAddr::new(host.address().ip(), NODE_PORT);
        self.configure(host, &format!("listeners=CONTROLLER://{node_address}"));
        let (rule, close_signal) = Default::default();
        let proxy = Arc::new(Proxy { process: Process::new(host), rule, close_signal });
        let shared_proxy = Arc::clone(&proxy);
        proxy.process.spawn(async move {
            let listener = bind_socket(host.address()).and_then(|it| it.listen(1)).unwrap();
            while let Ok((client, _)) = listener.accept().await {
                spawn(Arc::clone(&shared_proxy).relay(client, node_address));
            }
        });
        proxy
    }

    /// The same for all nodes. The result gives the proxy of a host.
    pub(super) fn add_proxies(&self) -> impl Fn(Host) -> Arc<Proxy> + use<> {
        let proxies: Vec<_> = self.initial_voters().map(|host| self.add_proxy(host)).collect();
        move |host| Arc::clone(&proxies[host.0 - 1])
    }
}

impl Proxy {
    pub(super) fn close_at(&self, rule: impl FnMut(Option<i16>, i16) -> bool + Send + 'static) {
        *lock(&self.rule) = Some(Box::new(rule));
    }

    pub(super) fn pass_all(&self) {
        *lock(&self.rule) = None;
    }

    pub(super) fn close_connections(&self) {
        self.close_signal.notify_waiters();
    }

    pub(super) fn end(&self) {
        self.process.kill();
    }

    async fn relay(self: Arc<Self>, client: TcpStream, node_address: SocketAddr) -> io::Result<()> {
        let (mut from_client, mut to_client) = split(client);
        let (mut from_node, mut to_node) = split(TcpStream::connect(node_address).await?);
        let relay_requests = async {
            let mut previous_key = None;
            loop {
                let length = from_client.read_u32().await?;
                let mut frame = vec![0; length as usize];
                from_client.read_exact(&mut frame).await?;
                let key = i16::from_be_bytes([frame[0], frame[1]]);
                if lock(&self.rule).as_mut().is_some_and(|rule| rule(previous_key, key)) {
                    return Ok(());
                }
                previous_key = Some(key);
                to_node.write_all(&[&length.to_be_bytes(), &frame[..]].concat()).await?;
            }
        };
        tokio::select! {
            result = relay_requests => result,
            result = copy(&mut from_node, &mut to_client) => result.map(drop),
            () = self.close_signal.notified() => Ok(()),
        }
    }
}
