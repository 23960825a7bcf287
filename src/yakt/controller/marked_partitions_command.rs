//! The operation with which `yakt hand-back` finds the [marked partitions](MarkedPartitions) before it migrates.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use super::large_reads::LargeReadQueue;
use super::operation::{Operation, OperationRun};
use yakt_core::api::yakt_only::required_acls::{ClusterPermissions, MIGRATE_TO_KAFKA};
use yakt_core::base::refusal::Refusal;
use yakt_core::rules::elections::marked_partitions::MarkedPartitions;

static REPORT_QUEUE: LazyLock<LargeReadQueue> = LazyLock::new(|| LargeReadQueue::new("marks"));

/// The request. It changes nothing.
#[derive(Serialize, Deserialize)]
pub(crate) struct FindMarkedPartitions {}

impl Operation for FindMarkedPartitions {
    type Report = MarkedPartitions;
    type Plan = ();
    const REPORT_NAME: &'static str = "MarkedPartitions";
    const OLDER_LEADER: &'static str = "it does not report them";

    fn name(&self) -> &'static str {
        "FindMarkedPartitions"
    }
    fn permissions(&self) -> ClusterPermissions {
        MIGRATE_TO_KAFKA
    }
    fn writes(&self) -> bool {
        false
    }

    async fn preview(run: &OperationRun<Self>) -> Result<(MarkedPartitions, ()), Refusal> {
        // The report must know the marks that were just decided.
        run.confirm_leader().await?;
        Ok((run.read(&REPORT_QUEUE, |_, view| MarkedPartitions::of(view.image)).await?, ()))
    }

    async fn commit(
        _: &OperationRun<Self>,
        preview: MarkedPartitions,
        (): (),
    ) -> Result<MarkedPartitions, Refusal> {
        Ok(preview)
    }
}
