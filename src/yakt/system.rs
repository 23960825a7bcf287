//! What a process gets from the operating system and from its build.

pub(crate) mod environment;
pub(crate) mod sockets;
pub(crate) mod worker_threads;
pub(crate) mod turn_queue;
pub(crate) mod response_memory;
pub(crate) mod clock;
pub(crate) mod entropy;
pub(crate) mod build_info;
