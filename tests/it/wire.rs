//! Black-box tests of the Kafka listener: raw frames over real sockets, with fakes behind the listener.

mod apis;
mod bad_input;
mod many_connections;
mod many_downloads;
mod many_reads;
mod disconnects;
mod golden;
mod envelopes;
mod unknown_topics;
mod pipelining;
mod quotas;
mod authorization;
mod secured;
mod server;
mod versions;
