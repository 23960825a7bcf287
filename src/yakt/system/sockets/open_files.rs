//! The budget of open files of this process, and its division.
//!
//! Each part that opens files or sockets in numbers has a share, and the shares together stay within the limit of the
//! process. So connections that clients leak cannot take the files that the store and the voters need.
//!
//! Only the share of the clients is not fixed: HTTP listeners borrow what clients do not use of it.

use std::sync::{LazyLock, Mutex, MutexGuard};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use yakt_core::base::locks::lock;

/// Files that no share counts: standard streams, runtimes, listeners, the journal, up to 66 snapshots, and connections
/// that are about to close.
const FIXED_FILES: usize = 128;
/// So many files of the clients' share are never lent. The connections of brokers and controllers
/// also begin in that share.
const CLIENT_FILES_MIN: usize = 1_024;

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

/// The share of the clients, and who uses it.
pub(crate) struct ClientFiles {
    share: usize,
    usage: Mutex<ClientFileUsage>,
}

#[derive(Default)]
struct ClientFileUsage {
    clients: usize,
    lent: usize,
}

impl ClientFiles {
    /// The share in this process.
    pub(crate) fn of_process() -> &'static Self {
        static FILES: LazyLock<ClientFiles> =
            LazyLock::new(|| ClientFiles::new(OpenFileBudget::of_process().clients));
        &FILES
    }

    fn new(share: usize) -> Self {
        Self { share, usage: Mutex::default() }
    }

    fn usage(&self) -> MutexGuard<'_, ClientFileUsage> {
        lock(&self.usage)
    }

    /// Notes that connections of clients have begun or ended.
    pub(crate) fn adjust_client_count(&self, delta: isize) {
        let mut usage = self.usage();
        usage.clients = usage.clients.saturating_add_signed(delta);
    }

    /// The number of connections that clients may have now.
    pub(crate) fn clients_max(&self) -> usize {
        self.share - self.usage().lent
    }

    /// A loan that has no files yet.
    pub(crate) fn begin_loan(&self) -> FileLoan<'_> {
        FileLoan { lender: self, count: 0 }
    }
}

/// Files from the share of the clients. They return when this is dropped.
pub(crate) struct FileLoan<'a> {
    lender: &'a ClientFiles,
    count: usize,
}

impl FileLoan<'_> {
    /// Borrows or returns files, to have this many if they are free. Returns the size of the loan.
    pub(crate) fn resize(&mut self, wanted_count: usize) -> usize {
        let mut usage = self.lender.usage();
        let taken_count = usage.lent + usage.clients.max(CLIENT_FILES_MIN);
        let count = wanted_count.min(self.count + self.lender.share.saturating_sub(taken_count));
        usage.lent = usage.lent - self.count + count;
        self.count = count;
        count
    }
}

impl Drop for FileLoan<'_> {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_clients_do_not_use_are_lent() {
        let files = ClientFiles::new(5_000);
        let (mut first_loan, mut second_loan) = (files.begin_loan(), files.begin_loan());
        files.adjust_client_count(3_000);
        assert_eq!((first_loan.resize(1_500), second_loan.resize(1_500)), (1_500, 500));
        assert_eq!(files.clients_max(), 3_000);
        files.adjust_client_count(-3_000);
        assert_eq!(second_loan.resize(9_000), 3_500 - CLIENT_FILES_MIN);
        assert_eq!(files.clients_max(), CLIENT_FILES_MIN);
        drop(first_loan);
        assert_eq!((second_loan.resize(100), files.clients_max()), (100, 4_900));
        assert_eq!(ClientFiles::new(CLIENT_FILES_MIN - 1).begin_loan().resize(1), 0);
    }

    #[test]
    fn limit_of_20_000_files_allows_10_000_polls() {
        let budget = OpenFileBudget::divide(20_000);
        let lent_count = ClientFiles::new(budget.clients).begin_loan().resize(usize::MAX);
        assert_eq!(budget.http + lent_count, 12_290);
    }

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
