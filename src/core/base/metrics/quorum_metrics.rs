//! What a node measures of its disk and of its links to the other controllers.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::{Gauge, Timer};

/// The quorum sets these values, and the metrics page reads them.
#[derive(Debug, Default)]
pub struct QuorumMetrics {
    /// The syncs of the metadata log.
    pub sync_time: Timer,
    /// For how long the current sync has been running; 0 if there is none.
    pub sync_running_ms: Gauge,
    /// The last round trip to each controller that has answered recently, in seconds, by node id.
    pub round_trip_seconds: Mutex<BTreeMap<u64, f64>>,
}
