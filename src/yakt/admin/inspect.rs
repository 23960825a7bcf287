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
pub(crate) use doctor::{Finding, Severity, examine};
pub(crate) use export::Export;
pub(crate) use export::export;
pub(crate) use metadata_source::{MetadataSource, directory_settings};
pub(crate) use probe_voters::{ProbedVoter, probe_voters};
pub(crate) use status::status;
pub(crate) use status::status_over_http;
pub(crate) use status::{ClusterStatus, QuorumStatus, VoterStatus};
pub(crate) use watch_changes::{ChangeQuery, ChangesEnd, WatchEvent};
