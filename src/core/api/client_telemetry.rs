//! GetTelemetrySubscriptions (71) and PushTelemetry (72): YAKt collects no client metrics, and answers like a
//! broker without subscriptions (`ClientMetricsManager`, 4.3.1).
//!
//! If a node does not support these APIs, a Java client sends them to no other node either, although its
//! brokers may collect metrics.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};

use super::ReadRequest;
use crate::rules::ReadContext;

/// A client asks the same node while it is connected. Before this time ends, it closes a connection that it
/// uses for nothing else (`connections.max.idle.ms`, 9 minutes); then it probably asks a broker next.
const PUSH_INTERVAL_MS: i32 = 600_000;
/// ZSTD, LZ4, GZIP, SNAPPY.
const COMPRESSION_TYPES: [i8; 4] = [4, 3, 1, 2];
const METRICS_BYTES_MAX: i32 = 1024 * 1024;

impl ReadRequest for GetTelemetrySubscriptionsRequest {
    fn answer(&self, view: &ReadContext<'_>) -> GetTelemetrySubscriptionsResponse {
        let instance_id = Some(self.client_instance_id).filter(|id| !id.is_nil());
        GetTelemetrySubscriptionsResponse::default()
            .with_client_instance_id(instance_id.unwrap_or_else(|| (view.random)().uuid()))
            .with_accepted_compression_types(COMPRESSION_TYPES.to_vec())
            .with_push_interval_ms(PUSH_INTERVAL_MS)
            .with_telemetry_max_bytes(METRICS_BYTES_MAX)
            .with_delta_temporality(true)
    }
}

impl ReadRequest for PushTelemetryRequest {
    /// The client pushed metrics for a broker's subscription; the error makes it request its subscriptions
    /// again.
    fn answer(&self, _view: &ReadContext<'_>) -> PushTelemetryResponse {
        PushTelemetryResponse::default()
            .with_error_code(ResponseError::UnknownSubscriptionId.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::respond_with_empty_image;
    use crate::base::ids::Uuid;

    #[test]
    fn client_gets_instance_id_and_no_subscriptions() {
        let response = respond_with_empty_image(&GetTelemetrySubscriptionsRequest::default(), 0);
        assert!(response.error_code == 0 && !response.client_instance_id.is_nil());
        assert!(response.requested_metrics.is_empty() && response.push_interval_ms > 0);
        let id = Uuid::from_u128(7);
        let request = GetTelemetrySubscriptionsRequest::default().with_client_instance_id(id);
        assert_eq!(respond_with_empty_image(&request, 0).client_instance_id, id);
        assert_eq!(respond_with_empty_image(&PushTelemetryRequest::default(), 0).error_code, 117);
    }
}
