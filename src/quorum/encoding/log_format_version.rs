//! Which log formats a node reads, and which one the quorum writes.
//!
//! A format is the encoding of a log entry, on disk and between controllers (`raft_values.rs`). Each entry names its
//! own. The leader asks all members for the newest format that they read (`membership/peer_status_exchange.rs`) and
//! writes the newest that all of them do. So a new format comes into use when the last node runs a release that reads
//! it, and until then each node can go back to the previous release. Once an entry of a format is in the log, the store
//! records that (`meta/format`), and older releases refuse to open it.
//!
//! If a follower cannot read the format that its leader writes, both log the same message, which names the release that
//! the follower needs.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};

use crate::locks::lock;

/// The format that every release can read.
pub(crate) const OLDEST: u8 = 1;
/// Releases that read this format support the migration to other controllers.
pub(crate) const QUORUM_TRANSFER_SINCE: u8 = 2;
/// Maximum number of nodes whose incompatibility is remembered. A quorum has far fewer.
const LOGGED_NODES_MAX: usize = 1_000;

/// The log formats of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SupportedFormats {
    /// The oldest format that it reads.
    pub(crate) oldest: u8,
    /// The newest format that it reads. It writes this one if all members read it.
    pub(crate) newest: u8,
    /// The newest format in its log.
    pub(crate) written: u8,
}

impl SupportedFormats {
    /// The formats of the first release, which does not report them.
    pub(crate) const UNREPORTED: Self = Self { oldest: OLDEST, newest: OLDEST, written: OLDEST };

    fn reads(&self, format: u8) -> bool {
        (self.oldest..=self.newest).contains(&format)
    }
}

/// The formats of this node, and the common format of all members. Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct LogFormatVersion(Arc<LogFormatVersionInner>);

#[derive(Debug)]
struct LogFormatVersionInner {
    newest: u8,
    /// The newest format in this node's log.
    written: AtomicU8,
    /// The newest format that all members read, as far as this leader knows.
    agreed: AtomicU8,
    /// Nodes whose incompatibility was logged.
    told: Mutex<BTreeSet<u64>>,
}

impl LogFormatVersion {
    /// For a node that reads formats up to `newest`, and whose log has entries up to format `written`.
    pub(crate) fn new(newest: u8, written: u8) -> Self {
        Self(Arc::new(LogFormatVersionInner {
            newest,
            written: AtomicU8::new(written.max(OLDEST)),
            agreed: AtomicU8::new(OLDEST),
            told: Mutex::default(),
        }))
    }

    /// The formats that this node reports.
    pub(crate) fn own(&self) -> SupportedFormats {
        let written = self.0.written.load(Ordering::Acquire);
        SupportedFormats { oldest: OLDEST, newest: self.0.newest, written }
    }

    /// The format of the next entry if this node leads.
    pub(crate) fn next_entry_format(&self) -> u8 {
        self.own().written.max(self.0.agreed.load(Ordering::Acquire))
    }

    /// Notes the format of an appended entry. Returns whether it is newer than all before.
    pub(crate) fn appended(&self, format: u8) -> bool {
        self.0.written.fetch_max(format, Ordering::AcqRel) < format
    }

    /// Sets the newest format that all members read.
    pub(crate) fn set_common(&self, format: u8) {
        self.0.agreed.store(format, Ordering::Release);
    }

    /// Logs once when `node` and this one become incompatible, and once when they are compatible again.
    pub(crate) fn log_incompatibility(&self, node: u64, problem: Option<&str>) {
        let mut told = lock(&self.0.told);
        match problem {
            Some(problem) if told.len() < LOGGED_NODES_MAX && told.insert(node) => {
                tracing::error!("{problem}");
            }
            None if told.remove(&node) => {
                tracing::info!("node {node} supports the current log format again");
            }
            _ => {}
        }
    }
}

/// Why a follower cannot read the log of this leader, and the remedy. Both nodes log the same text.
pub(crate) fn describe_incompatibility(
    (leader, leaders): (u64, SupportedFormats),
    (follower, followers): (u64, SupportedFormats),
) -> Option<String> {
    let (written, SupportedFormats { oldest, newest, .. }) = (leaders.written, followers);
    (!followers.reads(written)).then(|| {
        format!(
            "node {follower} cannot read the log: it supports log formats {oldest} to {newest}, \
             and the leader, node {leader}, writes format {written}. Start node {follower} with \
             the release that node {leader} runs"
        )
    })
}

/// The error for data that a newer YAKt wrote.
#[derive(Debug, thiserror::Error)]
#[error(
    "{what} is of format {format}, and this YAKt reads formats up to {newest}: start the release that wrote it, or a \
     newer one"
)]
pub(crate) struct NewerFormatError {
    what: String,
    format: u8,
    newest: u8,
}

impl NewerFormatError {
    /// Returns an error if the format is newer than `newest`.
    pub(crate) fn check(what: impl Into<String>, format: u8, newest: u8) -> Result<(), Self> {
        if format <= newest { Ok(()) } else { Err(Self { what: what.into(), format, newest }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_a_format_that_was_taken_up() {
        let level = LogFormatVersion::new(3, 0);
        assert_eq!(level.next_entry_format(), OLDEST);
        level.set_common(2);
        assert_eq!(level.next_entry_format(), 2);
        level.set_common(OLDEST);
        assert_eq!(level.next_entry_format(), OLDEST, "nothing was written yet: each may go back");
        assert!(level.appended(2) && !level.appended(2));
        assert_eq!((level.next_entry_format(), level.own().written), (2, 2));
    }

    #[test]
    fn an_incompatible_log_format_is_reported_with_the_remedy() {
        let of = |oldest, newest, written| SupportedFormats { oldest, newest, written };
        let cut_off = |leaders, followers| describe_incompatibility((1, leaders), (2, followers));
        assert_eq!(cut_off(of(1, 2, 1), SupportedFormats::UNREPORTED), None);
        assert_eq!(cut_off(of(1, 2, 2), of(1, 3, 1)), None);
        for (followers, range) in
            [(SupportedFormats::UNREPORTED, "1 to 1"), (of(3, 4, 3), "3 to 4")]
        {
            let said = cut_off(of(1, 2, 2), followers).unwrap();
            assert!(said.contains("node 2 cannot read the log") && said.contains(range), "{said}");
            assert!(said.ends_with("Start node 2 with the release that node 1 runs"), "{said}");
        }
    }
}
