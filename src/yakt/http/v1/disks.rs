//! `GET /v1/disks`: the log directories of the brokers, with their sizes and their free space.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::http::NodeContext;
use crate::http::history::node_lag::check_has_log;
use crate::http::response::{HttpError, JsonReply};
use crate::http::size_measurement::{LogDirJson, SizeCache, SizeMeasurement, sum_if_known};
use yakt_core::image::{BrokerRegistration, Image};

/// The disks of all brokers.
#[derive(Serialize, ToSchema)]
pub(crate) struct DisksJson {
    /// When the brokers were asked, in milliseconds since 1970; null: `yakt.moves.sizes` is false.
    #[schema(required = true)]
    measured_at: Option<i64>,
    /// The registered brokers, by id.
    brokers: Vec<BrokerDisksJson>,
}

/// The disks of a broker.
#[derive(Serialize, ToSchema)]
pub(super) struct BrokerDisksJson {
    /// Its id.
    id: i32,
    /// The size of its replicas; null: it has not reported, or a directory has failed.
    #[schema(required = true)]
    bytes: Option<u64>,
    /// The highest `used_percent` of its log directories; null: none has one.
    #[schema(required = true)]
    fullest_disk_percent: Option<u8>,
    /// Its log directories; empty if it has not reported.
    log_dirs: Vec<LogDirJson>,
    /// Why it has not reported; null: it has.
    #[schema(required = true)]
    unknown_reason: Option<String>,
}

impl BrokerDisksJson {
    pub(super) fn new(image: &Image, broker: &BrokerRegistration, sizes: &SizeMeasurement) -> Self {
        let report = sizes.log_dirs(image, broker);
        let dirs = report.unwrap_or_default();
        Self {
            id: broker.id.0,
            bytes: report.ok().and_then(|dirs| sum_if_known(dirs.iter().map(|dir| dir.bytes))),
            fullest_disk_percent: dirs.iter().filter_map(|dir| dir.used_percent).max(),
            log_dirs: dirs.to_vec(),
            unknown_reason: report.err().map(str::to_owned),
        }
    }
}

/// `GET /v1/disks`.
pub(crate) async fn get_disks(
    State(context): State<Arc<NodeContext>>,
    Extension(cache): Extension<SizeCache>,
) -> Result<JsonReply<DisksJson>, HttpError> {
    let state = context.current_state();
    check_has_log(&state)?;
    let image = &state.image;
    let sizes = cache.measure(image, context.clock.now()).await;
    context.health.report_now(&context.leader).await;
    let brokers =
        image.brokers().map(|broker| BrokerDisksJson::new(image, broker, &sizes)).collect();
    Ok(JsonReply::at_image_end(image, DisksJson { measured_at: sizes.measured_at, brokers }))
}
