//! The HTTP door from outside: real sockets, the real controller, and a quorum that is a vector.

mod client;
mod deltas;
mod follower;
mod https;
mod limits;
mod lists;
mod metrics;
mod moves;
mod node;
mod original;
mod past;
mod people;
mod plan;
mod rights;
mod schema;
mod v1;
