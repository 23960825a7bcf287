//! Which log formats a node reads, and which one the quorum writes.
//!
//! A format is the encoding of a log entry, on disk and between controllers (`raft_values.rs`). Each entry names its
//! own. The leader asks all members for the newest format that they read (`membership/peer_status_exchange.rs`) and
//! writes the newest that all of them do. So a new format comes into use when the last node runs a release that reads
//! it, and until then each node can go back to the previous release. Once an entry of a format is in the log, the store
//! records that (`meta/format`), and older releases refuse to open it.
//!
//! Format 3 is encoded like format 2. It keeps away the releases that would overlook the state of moves, policies and
//! demotions (`rules/stored_state.rs`).
//!
//! If a follower cannot read the format that its leader writes, both log the same message, which names the release that
//! the follower needs.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};

use yakt_core::base::locks::lock;

/// The format that every release can read.
pub(crate) const OLDEST: u8 = 1;
/// Maximum number of nodes whose incompatibility is remembered. A quorum has far fewer.
const LOGGED_NODES_MAX: usize = 1_000;

/// The log formats of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SupportedFormats {
    /// The oldest format that it reads.
    pub(crate) oldest_format: u8,
    /// The newest format that it reads. It writes this one if all members read it.
    pub(crate) newest_format: u8,
    /// The newest format in its log.
    pub(crate) written_format: u8,
}

impl SupportedFormats {
    fn can_read(&self, format: u8) -> bool {
        (self.oldest_format..=self.newest_format).contains(&format)
    }
}

/// The formats of this node, and the common format of all members. Clones share one state.
#[derive(Clone, Debug)]
pub(crate) struct LogFormatVersion(Arc<LogFormatVersionInner>);

#[derive(Debug)]
struct LogFormatVersionInner {
    newest_format: u8,
    /// The newest format in this node's log.
    written_format: AtomicU8,
    /// The newest format that all members read, as far as this leader knows.
    common_format: AtomicU8,
    /// Nodes whose incompatibility was logged.
    logged_nodes: Mutex<BTreeSet<u64>>,
}

impl LogFormatVersion {
    /// For a node that reads formats up to `newest_format`, and whose log has entries up to format `written_format`.
    pub(crate) fn new(newest_format: u8, written_format: u8) -> Self {
        Self(Arc::new(LogFormatVersionInner {
            newest_format,
            written_format: AtomicU8::new(written_format.max(OLDEST)),
            common_format: AtomicU8::new(OLDEST),
            logged_nodes: Mutex::default(),
        }))
    }

    /// The formats that this node reports.
    pub(crate) fn supported_formats(&self) -> SupportedFormats {
        let written_format = self.0.written_format.load(Ordering::Acquire);
        SupportedFormats {
            oldest_format: OLDEST,
            newest_format: self.0.newest_format,
            written_format,
        }
    }

    /// The format of the next entry if this node leads.
    pub(crate) fn next_entry_format(&self) -> u8 {
        self.supported_formats().written_format.max(self.0.common_format.load(Ordering::Acquire))
    }

    /// Notes the format of an appended entry. Returns whether it is newer than all before.
    pub(crate) fn record_appended_format(&self, format: u8) -> bool {
        self.0.written_format.fetch_max(format, Ordering::AcqRel) < format
    }

    /// Sets the newest format that all members read.
    pub(crate) fn set_common_format(&self, format: u8) {
        self.0.common_format.store(format, Ordering::Release);
    }

    /// Logs once when `node` and this one become incompatible, and once when they are compatible again.
    pub(crate) fn log_incompatibility(&self, node: u64, problem: Option<&str>) {
        let mut logged_nodes = lock(&self.0.logged_nodes);
        match problem {
            Some(problem) if logged_nodes.len() < LOGGED_NODES_MAX && logged_nodes.insert(node) => {
                tracing::error!("{problem}");
            }
            None if logged_nodes.remove(&node) => {
                tracing::info!("node {node} supports the current log format again");
            }
            _ => {}
        }
    }
}

/// Why a follower cannot read the log of this leader, and the remedy. Both nodes log the same text.
pub(crate) fn describe_incompatibility(
    (leader, leader_formats): (u64, SupportedFormats),
    (follower, follower_formats): (u64, SupportedFormats),
) -> Option<String> {
    let (written_format, SupportedFormats { oldest_format, newest_format, .. }) =
        (leader_formats.written_format, follower_formats);
    (!follower_formats.can_read(written_format)).then(|| {
        format!(
            "node {follower} cannot read the log: it supports log formats {oldest_format} to {newest_format}, \
             and the leader, node {leader}, writes format {written_format}. Start node {follower} with \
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
    pub(crate) fn check_format(
        subject: impl Into<String>,
        format: u8,
        newest_format: u8,
    ) -> Result<(), Self> {
        if format <= newest_format {
            Ok(())
        } else {
            Err(Self { what: subject.into(), format, newest: newest_format })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_format_is_never_downgraded() {
        let log_format = LogFormatVersion::new(3, 0);
        assert_eq!(log_format.next_entry_format(), OLDEST);
        log_format.set_common_format(2);
        assert_eq!(log_format.next_entry_format(), 2);
        log_format.set_common_format(OLDEST);
        assert_eq!(
            log_format.next_entry_format(),
            OLDEST,
            "nothing was written yet: each may go back"
        );
        assert!(log_format.record_appended_format(2) && !log_format.record_appended_format(2));
        assert_eq!(
            (log_format.next_entry_format(), log_format.supported_formats().written_format),
            (2, 2)
        );
    }

    #[test]
    fn incompatible_format_is_reported_with_remedy() {
        let formats = |oldest_format, newest_format, written_format| SupportedFormats {
            oldest_format,
            newest_format,
            written_format,
        };
        let describe = |leader_formats, follower_formats| {
            describe_incompatibility((1, leader_formats), (2, follower_formats))
        };
        assert_eq!(describe(formats(1, 2, 1), formats(1, 1, 1)), None);
        assert_eq!(describe(formats(1, 2, 2), formats(1, 3, 1)), None);
        for (follower_formats, range) in
            [(formats(1, 1, 1), "1 to 1"), (formats(3, 4, 3), "3 to 4")]
        {
            let message = describe(formats(1, 2, 2), follower_formats).unwrap();
            assert!(
                message.contains("node 2 cannot read the log") && message.contains(range),
                "{message}"
            );
            assert!(
                message.ends_with("Start node 2 with the release that node 1 runs"),
                "{message}"
            );
        }
    }
}
