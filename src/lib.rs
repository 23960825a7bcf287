//! YAKt: a KRaft controller quorum for Apache Kafka.
//!
//! # A controller in a test
//!
//! [`Node`] runs a controller inside a Rust program. Brokers and admin clients connect to it as to Apache Kafka's controller.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> anyhow::Result<()> {
//! let directory = tempfile::tempdir()?;
//! let node = yakt::Node::builder(directory.path())
//!     .property("num.partitions", 3)
//!     .start()
//!     .await?;
//! // The node is formatted and ready, on a free port.
//! let connection = std::net::TcpStream::connect(node.kafka_address())?;
//! println!("controller.quorum.bootstrap.servers={}", connection.peer_addr()?);
//! node.stop().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # The modules
//!
//! The rest of this documentation is for those who work on YAKt itself.
//!
//! A request is decided, which gives records. Committed records change the image. Reads are answered from the
//! image.
//!
//! All writes go through [`controller::leader_router::LeaderRouter`]. All reads use a
//! [`feed::PublishedState`]: the committed image and the metadata log, immutable and cloned in O(1). The code
//! between the two is synchronous, so tests need no async runtime.
//!
//! The modules are in reading order, which is also the order of dependency: a module may import only modules
//! above it (`tests/it/tidy.rs` has the table). ARCHITECTURE.md describes them.
//!
//! | modules | contents |
//! |---|---|
//! | [`ids`] [`text_normalization`] [`text_escaping`] [`time_and_random`] [`features`] [`refusal`] [`settings`] [`input_grammar`] [`locks`] [`metrics`] [`sockets`] | what all modules may use |
//! | [`files`] | reads with a size limit; durable writes, renames and syncs |
//! | [`tls`] | Kafka's `ssl.*` stores as rustls configurations; the principal of a certificate |
//! | [`records`] | Kafka's metadata records and record batches |
//! | [`image`] | the metadata state, changed only by records |
//! | [`rules`] [`api`] | decisions as pure functions: what several APIs share, and one file for each Kafka API |
//! | [`sasl`] | both sides of a SASL login as state machines without a socket |
//! | [`security`] | TLS and SASL on sockets; requests to identity providers |
//! | [`describe`] | changes of metadata as text |
//! | [`mod@format`] | data directories: `kafka-storage format` |
//! | [`feed`] | what brokers fetch: committed batches and snapshots |
//! | [`client`] | clients of running controllers |
//! | [`controller`] | the active controller, and the way to it |
//! | [`quorum`] | openraft and fjall: the Raft log, replication, elections, snapshots |
//! | [`wire`] [`http`] | the two listeners: Kafka's protocol, and JSON over HTTP |
//! | [`node`] | start and stop of a node |
//! | [`admin`] [`cli`] | what the commands do, by task; their options and output |

#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the developers' book is built with --document-private-items"
)]

mod build_info;
pub mod ids;
pub mod text_normalization;
pub mod text_escaping;
mod text_phrases;
mod environment;
pub mod time_and_random;
pub mod clock;
pub mod entropy;
pub mod features;
pub mod refusal;
pub mod files;
pub mod settings;
pub mod input_grammar;
pub mod locks;
mod observations;
pub mod metrics;
pub mod sockets;

pub mod tls;

pub mod records;
pub mod image;

pub mod rules;
pub mod sasl;
pub mod security;
pub mod api;
pub mod describe;

pub mod format;

pub mod feed;
pub mod client;
pub mod controller;
pub mod quorum;

pub mod wire;
pub mod http;

pub mod node;
pub mod admin;
pub mod cli;

mod embedded;
pub use embedded::{Node, NodeBuilder};

// Two simulations use items that are not public. That of what brokers store shares a file with the integration tests.
#[cfg(test)]
extern crate self as yakt;
#[cfg(test)]
#[path = "../tests/sim/broker_data/sim.rs"]
mod broker_data_sim;
#[cfg(test)]
#[path = "../tests/sim/real_nodes/sim.rs"]
mod real_nodes_sim;
