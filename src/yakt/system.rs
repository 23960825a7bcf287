//! What a process gets from the operating system and from its build.

pub(crate) mod environment;
pub(crate) mod sockets;
pub(crate) mod clock;
pub(crate) mod entropy;
pub(crate) mod build_info;
