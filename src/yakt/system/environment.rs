//! Everything that a running node gets from the operating system and that differs from run to run: tasks and threads, TCP,
//! host names, clocks, random seeds, and the time and space of disks.
//!
//! These are the seams of the simulation (`tests/sim/real_nodes`). The product uses [`system`] directly. In the library's tests, each
//! item first checks whether its caller runs on a simulated host. The simulation fails if a node spawns a task in another way.

pub(crate) mod allocator;
pub(crate) mod system;

#[cfg(test)]
pub(crate) use crate::real_nodes_sim::environment::*;
#[cfg(not(test))]
pub(crate) use system::*;
