//! Planned changes of a running cluster: partition moves, topic policies, and stops of nodes.

mod moves;
mod nodes;
mod policy;

pub use moves::change_moves;
pub use nodes::{change_demotions, fetch_stop_report};
pub use policy::change_policy;
