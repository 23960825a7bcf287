//! Commands that read a cluster, a configuration or a log, and change none of them.

mod status;
mod probe_voters;
mod config_without_secrets;
mod doctor;
mod metadata_source;
mod watch_changes;
mod export;
pub(crate) mod observe;

pub(crate) use config_without_secrets::format_without_secrets;
pub use doctor::{Finding, Severity, examine};
pub use export::{Export, export};
pub use metadata_source::MetadataSource;
pub(crate) use probe_voters::{ProbedVoter, probe_voters};
pub use status::{ClusterStatus, QuorumStatus, VoterStatus};
pub use status::{status, status_over_http};
pub use watch_changes::{ChangeQuery, ChangesEnd, WatchEvent};
