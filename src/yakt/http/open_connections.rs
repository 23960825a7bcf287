//! The connections of one HTTP listener, and which of them gives way at its limits.
//!
//! Most connections are *kept*: they stay open after a response, and their requests may wait for changes. The last ones
//! below the limit are *short*, so that programs that wait for changes do not block health checks. A short connection ends
//! after its first response, unless its poll or stream takes the place of a kept connection that is idle.
//!
//! No other request takes such a place, because closing a connection loses a request that is on its way.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use tokio::task::{self, AbortHandle};
use tokio::time::Instant;

use super::connection_activity::{ConnectionActivity, SILENCE_MAX};
use yakt_core::base::locks::lock;

/// Maximum number of connections of a listener.
pub(super) const CONNECTIONS_MAX: usize = 16_384;

/// Most short connections of a listener. A small share has a quarter of them.
pub(super) const SHORT_CONNECTIONS_MAX: usize = 64;

/// The connections that are not being closed. Clones share them.
#[derive(Clone, Default)]
pub(super) struct OpenConnections(Arc<Mutex<HttpConnectionTable>>);

#[derive(Default)]
struct HttpConnectionTable {
    connections: BTreeMap<task::Id, OpenConnection>,
    kept_count: usize,
    kept_max: usize,
    /// No kept connection was idle at the last search, so polls are refused without another one until this time.
    next_search: Option<Instant>,
}

struct OpenConnection {
    task: AbortHandle,
    activity: Arc<ConnectionActivity>,
    is_kept: Arc<AtomicBool>,
}

impl OpenConnections {
    pub(super) fn count(&self) -> usize {
        lock(&self.0).connections.len()
    }

    /// Sets the number of connections that may wait for changes.
    pub(super) fn set_kept_max(&self, kept_max: usize) {
        lock(&self.0).kept_max = kept_max;
    }

    /// Adds a connection, whose task `spawn` starts.
    pub(super) fn add(
        &self,
        spawn: impl FnOnce(Arc<ConnectionActivity>, Option<ShortConnection>) -> AbortHandle,
    ) {
        let mut table = lock(&self.0);
        let has_place = table.kept_count < table.kept_max;
        table.kept_count += usize::from(has_place);
        let is_kept = Arc::new(AtomicBool::new(has_place));
        let short_connection = (!has_place)
            .then(|| ShortConnection { connections: self.clone(), is_kept: Arc::clone(&is_kept) });
        let activity = Arc::new(ConnectionActivity::new());
        let task = spawn(Arc::clone(&activity), short_connection);
        table.connections.insert(task.id(), OpenConnection { task, activity, is_kept });
    }

    /// Removes a connection whose task has ended.
    pub(super) fn remove(&self, id: task::Id) {
        lock(&self.0).remove(id);
    }

    /// Closes the connection that has been idle longest, if any is idle.
    pub(super) fn close_longest_idle(&self) {
        lock(&self.0).close_longest_idle(|_| true);
    }
}

impl HttpConnectionTable {
    fn remove(&mut self, id: task::Id) -> Option<OpenConnection> {
        let connection = self.connections.remove(&id)?;
        self.kept_count -= usize::from(connection.is_kept.load(Relaxed));
        Some(connection)
    }

    /// Returns whether one of the selected connections was idle.
    fn close_longest_idle(&mut self, is_selected: impl Fn(&OpenConnection) -> bool) -> bool {
        let candidates = self.connections.iter().filter(|(_, connection)| is_selected(connection));
        let idle_times =
            candidates.filter_map(|(id, connection)| Some((connection.activity.idle_from()?, *id)));
        let longest_idle = idle_times.min().filter(|(from, _)| *from <= Instant::now());
        let connection = longest_idle.and_then(|(_, id)| self.remove(id));
        connection.inspect(|connection| connection.task.abort()).is_some()
    }

    /// Returns whether a place for a kept connection is free, if necessary after closing an idle one.
    fn free_a_place(&mut self) -> bool {
        if self.kept_count < self.kept_max {
            return true;
        }
        let now = Instant::now();
        if self.next_search.is_some_and(|time| now < time) {
            return false;
        }
        let has_closed = self.close_longest_idle(|connection| connection.is_kept.load(Relaxed));
        self.next_search = (!has_closed).then_some(now + SILENCE_MAX);
        has_closed
    }
}

/// Marks the requests of a connection that began as a short one.
#[derive(Clone)]
pub(super) struct ShortConnection {
    connections: OpenConnections,
    is_kept: Arc<AtomicBool>,
}

impl ShortConnection {
    /// Whether it has become a kept connection.
    pub(super) fn is_kept(&self) -> bool {
        self.is_kept.load(Relaxed)
    }

    /// Makes this a kept connection, for a poll or a stream. The error says why that cannot wait here, and the remedy.
    pub(super) fn keep(&self) -> Result<(), String> {
        let mut table = lock(&self.connections.0);
        if self.is_kept() {
            return Ok(());
        }
        if table.free_a_place() {
            table.kept_count += 1;
            self.is_kept.store(true, Relaxed);
            return Ok(());
        }
        let limit = table.kept_max;
        let lacks_files = limit + SHORT_CONNECTIONS_MAX < CONNECTIONS_MAX;
        let remedy = if lacks_files { ", or raise this node's limit of open files" } else { "" };
        Err(format!(
            "This listener has reached its limit of {limit} connections that can wait for changes. \
             Try again later, or use another node{remedy}."
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    use super::*;

    struct TestConnection {
        task: JoinHandle<()>,
        activity: Arc<ConnectionActivity>,
        short_connection: Option<ShortConnection>,
    }

    fn connect(connections: &OpenConnections) -> TestConnection {
        let (task, mut parts) = (tokio::spawn(std::future::pending()), None);
        connections.add(|activity, short_connection| {
            parts = Some((activity, short_connection));
            task.abort_handle()
        });
        let (activity, short_connection) = parts.unwrap();
        TestConnection { task, activity, short_connection }
    }

    #[tokio::test(start_paused = true)]
    async fn poll_takes_the_place_of_the_longest_idle_connection_but_not_of_one_in_use() {
        let connections = OpenConnections::default();
        connections.set_kept_max(3);
        let [busy, newer, older, silent, first, second, third] =
            [(); 7].map(|()| connect(&connections));
        let _request = busy.activity.begin_request();
        for connection in [&older, &newer] {
            drop(connection.activity.begin_request());
            connection.activity.note_flush();
            sleep(Duration::from_millis(300)).await;
        }
        let _polls = [&first, &second, &third].map(|poll| poll.activity.begin_request());
        let keep = |poll: &TestConnection| poll.short_connection.as_ref().unwrap().keep();
        // The next request of a distant program may still be on its way.
        assert!(keep(&first).unwrap_err().contains("limit of 3 connections"));

        let closed = async || {
            sleep(Duration::from_secs(5)).await;
            [&busy, &newer, &older, &silent].map(|connection| connection.task.is_finished())
        };
        assert_eq!(closed().await, [false; 4]);
        assert_eq!((keep(&first), keep(&first)), (Ok(()), Ok(())));
        assert_eq!(closed().await, [false, false, true, false]);
        assert!(keep(&second).is_ok() && keep(&third).is_err());
        assert_eq!(closed().await, [false, true, true, false]);
        connections.remove(first.task.id());
        assert_eq!(keep(&third), Ok(()));
    }
}
