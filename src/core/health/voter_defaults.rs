//! Compares the keys of the voters' files that protect records. The file of the leader applies, so a difference takes effect at
//! the next failover.
//!
//! A difference is a note and no problem: every change of such a key passes through one, and waits for a healthy cluster after
//! each restart.

use std::collections::BTreeMap;

use super::NodeReport;
use super::remedies::fill_template;
use crate::base::ids::{BrokerId, QuorumView};
use crate::settings::{LOG_COMPARISON_KEY, Settings};

/// The values of these keys on one node.
pub fn protective_defaults(settings: &Settings) -> BTreeMap<String, String> {
    fn optional(value: Option<impl ToString>) -> String {
        value.map_or_else(|| "no value".to_owned(), |value| value.to_string())
    }
    let entries = [
        ("default.replication.factor", settings.default_replication_factor.to_string()),
        ("min.insync.replicas", settings.min_insync_replicas.to_string()),
        ("unclean.leader.election.enable", settings.unclean_leader_election_enable.to_string()),
        ("delete.topic.enable", settings.delete_topic_enable.to_string()),
        ("offsets.topic.replication.factor", optional(settings.offsets_topic_replication_factor)),
        (
            "transaction.state.log.replication.factor",
            optional(settings.transaction_state_log_replication_factor),
        ),
        ("transaction.state.log.min.isr", optional(settings.transaction_state_log_min_isr)),
        (
            "share.coordinator.state.topic.replication.factor",
            optional(settings.share_coordinator_state_topic_replication_factor),
        ),
        (
            "share.coordinator.state.topic.min.isr",
            optional(settings.share_coordinator_state_topic_min_isr),
        ),
        ("authorizer.class.name", optional(settings.authorizer_is_set.then_some("an authorizer"))),
        ("allow.everyone.if.no.acl.found", settings.allow_everyone_if_no_acl_found.to_string()),
        (LOG_COMPARISON_KEY, settings.compares_logs.to_string()),
    ];
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// One note for each key that has different values on the voters.
pub(super) fn describe_differences(quorum: &QuorumView, reports: &[NodeReport]) -> Vec<String> {
    let mut voters_by_entry = BTreeMap::<&str, BTreeMap<&str, Vec<BrokerId>>>::new();
    for report in reports.iter().filter(|it| quorum.voters.iter().any(|voter| voter.id == it.id()))
    {
        for (key, value) in &report.defaults {
            voters_by_entry.entry(key).or_default().entry(value).or_default().push(report.id());
        }
    }
    let note = |(key, voters_by_value): (&str, BTreeMap<&str, Vec<BrokerId>>)| {
        let groups = voters_by_value
            .iter()
            .map(|(value, ids)| fill_template("{controller} {has|have} ", ids) + value);
        let groups = groups.collect::<Vec<_>>().join("; ");
        format!(
            "The voters differ in {key}: {groups}. The leader applies its own file, so give all of them the same value."
        )
    };
    voters_by_entry.into_iter().filter(|(_, values)| values.len() > 1).map(note).collect()
}
