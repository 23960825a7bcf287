//! What brokers have reported of their configuration files. The metadata does not have these values.
//!
//! `node/broker_files.rs` asks the brokers, and rules read the answers through `rules/configs/broker_values.rs`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::locks::lock;

/// The file of each broker that has answered or failed to.
pub type ReportedFiles = BTreeMap<BrokerId, ReportedFile>;

/// What one process of a broker applies where nothing is set dynamically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedFile {
    /// The registration of that process. A broker reads its file only when it starts.
    pub broker_epoch: BrokerEpoch,
    /// The values by topic key, or the reason why the broker has not reported them.
    pub values: Result<BTreeMap<&'static str, String>, String>,
}

/// The files that this node knows. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct BrokerFileReports(Arc<Mutex<ReportsState>>);

#[derive(Debug, Default)]
struct ReportsState {
    files: Arc<ReportedFiles>,
    has_collector: bool,
    is_requested: bool,
}

impl BrokerFileReports {
    /// The files as they are known now.
    pub fn current(&self) -> Arc<ReportedFiles> {
        Arc::clone(&lock(&self.0).files)
    }

    pub fn replace(&self, files: ReportedFiles) {
        lock(&self.0).files = Arc::new(files);
    }

    /// Notes that a task collects the files.
    pub fn begin_collection(&self) {
        lock(&self.0).has_collector = true;
    }

    /// Has the files collected from now on, even if nothing in the metadata depends on them. Returns whether a task does so.
    pub fn request(&self) -> bool {
        let mut state = lock(&self.0);
        state.is_requested = true;
        state.has_collector
    }

    pub fn is_requested(&self) -> bool {
        lock(&self.0).is_requested
    }
}
