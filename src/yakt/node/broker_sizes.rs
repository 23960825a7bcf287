//! The sizes by which moves are planned.

use std::sync::Arc;

use crate::client::broker_client::BrokerConnector;
use crate::client::log_dirs::{LogDirsResult, query_log_dirs};
use crate::controller::BoxedFuture;
use crate::controller::move_service::SizeSource;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::moves::sizes::ReplicaSizes;
use yakt_core::observations::NodeObservations;

/// Asks brokers over their client listeners.
pub(super) struct LogDirsClient(BrokerConnector);

impl SizeSource for LogDirsClient {
    fn measure(&self, image: Image, sizes: ReplicaSizes) -> BoxedFuture<ReplicaSizes> {
        Box::pin(query_log_dirs(self.0.clone(), image, sizes, add_result))
    }
}

impl LogDirsClient {
    /// `None` if `yakt.moves.sizes` is false.
    pub(super) fn new_size_source(
        connector: Option<BrokerConnector>,
        observations: &Arc<NodeObservations>,
        clock: &Arc<dyn Clock>,
    ) -> Option<Box<dyn SizeSource>> {
        Some(Box::new(Self(connector?.with_observations(observations, clock))))
    }
}

fn add_result(sizes: &mut ReplicaSizes, image: &Image, broker: BrokerId, result: LogDirsResult) {
    match result {
        Ok(response) => sizes.add(image, broker, &response),
        Err(reason) => sizes.add_failure(broker, reason),
    }
}
