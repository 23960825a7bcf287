//! What a node has found wrong with itself: its disk, its links, its clock, its state.
//!
//! The part that notices a cause sets a finding, and clears it when the cause has ended. Each node reports its findings to the
//! leader, and the list of the cluster's problems has one problem for each kind (`health.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::explanation::Explanation;
use crate::base::locks::lock;

/// Most findings of one node. A kind has one for each voter, host name or file at most.
const FINDINGS_MAX: usize = 100;

/// The kind of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// This leader has entries, and commits none of them.
    StalledCommits,
    /// Syncs of the metadata log are slow, or do not return.
    SlowDisk,
    /// Entries do not reach another voter, or brokers do not reach this leader.
    SlowLink,
    /// A running voter does not answer at the address that the quorum has for it.
    UnreachableAddress,
    /// TLS or the login of this node fails at a running voter.
    FailedLogin,
    /// TLS or the login of this node fails at a running broker.
    FailedLoginAtBrokers,
    /// The look-up of a host name is slow, or fails.
    NameResolution,
    /// The clock differs from those of the other voters, or has jumped.
    WrongClock,
    /// The state differs from that of the other voters at the same offset.
    DifferentState,
    /// A snapshot or a log entry on the disk is damaged.
    DamagedStorage,
    /// A task that only reports has panicked.
    FailedTask,
    /// The leader changes often.
    FrequentElections,
    /// The metadata has ACLs, and the configuration lacks `authorizer.class.name`.
    OmittedAuthorizer,
    /// A setting has no effect, and records are less safe for it.
    IneffectiveSetting,
    /// Another setting has no effect, or may be a mistake. `yakt status` shows that, and the cluster is healthy all the same.
    Note,
}

/// One finding of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnFinding {
    pub kind: FindingKind,
    pub observation: String,
    pub command: Option<String>,
}

/// One finding, as nodes report it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFinding {
    /// The name of its problem. A leader of another release may not know it.
    pub problem: String,
    /// What was observed, without a subject node and without a full stop: "a sync has not returned for 12 s".
    pub observation: String,
    /// The command that corrects it, if only this node can know that.
    #[serde(default)]
    pub command: Option<String>,
}

/// The current findings of one node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct NodeFindings(Arc<Mutex<BTreeMap<(FindingKind, String), Explanation>>>);

impl NodeFindings {
    /// Sets or replaces the finding of this kind about `subject`: a voter, a host name, a file, or nothing. Returns whether it is
    /// new, so that the caller logs it once.
    pub fn set(
        &self,
        kind: FindingKind,
        subject: &str,
        observation: impl Into<Explanation>,
    ) -> bool {
        let mut findings = lock(&self.0);
        let key = (kind, subject.to_owned());
        if findings.len() >= FINDINGS_MAX && !findings.contains_key(&key) {
            return false;
        }
        findings.insert(key, observation.into()).is_none()
    }

    /// Removes a finding. Returns whether it was set.
    pub fn clear(&self, kind: FindingKind, subject: &str) -> bool {
        lock(&self.0).remove(&(kind, subject.to_owned())).is_some()
    }

    /// The kind of each finding. Unlike the observations, these stay the same while the causes last.
    pub fn kinds(&self) -> Vec<FindingKind> {
        lock(&self.0).keys().map(|(kind, _)| *kind).collect()
    }

    /// All findings, in the order of their kinds.
    pub fn all(&self) -> Vec<OwnFinding> {
        let finding =
            |((kind, _), observation): (&(FindingKind, String), &Explanation)| OwnFinding {
                kind: *kind,
                observation: observation.text.clone(),
                command: observation.command.clone(),
            };
        lock(&self.0).iter().map(finding).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_is_new_once_and_ends_when_cleared() {
        let findings = NodeFindings::default();
        assert!(findings.set(FindingKind::SlowLink, "2", "first".to_owned()));
        assert!(!findings.set(FindingKind::SlowLink, "2", "second".to_owned()));
        let expected = OwnFinding {
            kind: FindingKind::SlowLink,
            observation: "second".to_owned(),
            command: None,
        };
        assert_eq!(findings.all(), [expected]);
        assert!(!findings.clear(FindingKind::SlowLink, "3"));
        assert!(findings.clear(FindingKind::SlowLink, "2"));
        assert_eq!(findings.all(), []);
    }
}
