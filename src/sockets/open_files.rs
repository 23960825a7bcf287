//! The budget of open files of this process, and its division.
//!
//! Each part that opens files or sockets in numbers has a share, and the shares together stay within the limit of the
//! process. So connections that clients leak cannot take the files that the store and the voters need.

use std::sync::LazyLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Files that no share counts: standard streams, runtimes, listeners, the journal, up to 66 snapshots, and connections
/// that are about to close.
const FIXED_FILES: usize = 128;

/// How many files each part of a node may have open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenFileBudget {
    /// Tables of the store that stay open between reads.
    pub(crate) store_tables: usize,
    /// Connections from other controllers. Half as many are left for the connections to them.
    pub(crate) controllers: usize,
    /// Connections from brokers.
    pub(crate) brokers: usize,
    /// Idle connections to brokers, which show that their processes have ended.
    pub(crate) watched_brokers: usize,
    /// Connections for requests to brokers: so many for sizes, and so many for configurations.
    pub(crate) broker_requests: usize,
    /// Connections to all HTTP listeners.
    pub(crate) http: usize,
    /// Connections from clients to the Kafka listeners, and those whose class is not known yet.
    pub(crate) clients: usize,
}

impl OpenFileBudget {
    /// The budget of this process. The first call raises the soft limit of open files to the hard limit, as a JVM does.
    pub(crate) fn of_process() -> Self {
        static BUDGET: LazyLock<OpenFileBudget> = LazyLock::new(|| {
            let limit = getrlimit(Resource::Nofile);
            // If this fails, the current limit applies.
            let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
            let files = getrlimit(Resource::Nofile).current.and_then(|files| files.try_into().ok());
            OpenFileBudget::divide(files.unwrap_or(usize::MAX))
        });
        *BUDGET
    }

    /// Divides this limit. Clients get what the other parts leave.
    fn divide(limit: usize) -> Self {
        let files = limit - FIXED_FILES.min(limit / 2);
        let share = |divisor: usize, most: usize| (files / divisor).clamp(1, most);
        let budget = Self {
            // fjall needs ten, and uses 900 by default.
            store_tables: share(16, 900).max(10),
            controllers: share(8, 128),
            brokers: share(4, 4_096),
            watched_brokers: share(16, 4_096),
            broker_requests: share(32, 64),
            http: share(8, 8_192),
            clients: 0,
        };
        Self { clients: files.saturating_sub(budget.total()).max(1), ..budget }
    }

    fn total(&self) -> usize {
        self.store_tables
            + self.controllers
            + self.controllers / 2
            + self.brokers
            + self.watched_brokers
            + 2 * self.broker_requests
            + self.http
            + self.clients
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_stay_within_the_limit() {
        for limit in (256..70_000).step_by(61).chain([512, 1_024, usize::MAX]) {
            assert_eq!(OpenFileBudget::divide(limit).total(), limit - FIXED_FILES, "{limit}");
        }
        let connections = |limit| {
            let budget = OpenFileBudget::divide(limit);
            [budget.controllers, budget.brokers, budget.http, budget.clients]
        };
        assert_eq!(connections(512), [48, 96, 48, 96]);
        assert_eq!(connections(1_024), [112, 224, 112, 224]);
        assert_eq!(connections(65_536), [128, 4_096, 8_176, 47_828]);
        assert_eq!(connections(0), [1; 4]);
    }
}
