//! Reloads stores when their files change, so that a certificate is renewed by replacing its file.

use std::fs::metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use super::{StoreEvent, store_reader};
use yakt_core::settings::tls::{StoreKeys, StoreLocation};

/// The last known state of the stores.
#[derive(Debug)]
pub(super) struct StoreWatch {
    pub(super) key_store: WatchedStore,
    pub(super) trust_store: WatchedStore,
}

impl StoreWatch {
    /// The events since the last call.
    pub(super) fn take_events(&mut self) -> Vec<StoreEvent> {
        [&mut self.trust_store, &mut self.key_store]
            .into_iter()
            .flat_map(|store| std::mem::take(&mut store.events))
            .collect()
    }
}

/// What is built from a store and can be rebuilt.
pub(super) trait ReloadableStore {
    /// Whether both have the same effect.
    fn is_equivalent(&self, other_store: &Self) -> bool;
    /// The message when it comes into use.
    fn loaded_message(&self) -> String;
}

/// The event if the new content differs.
pub(super) fn reload_event<T: ReloadableStore>(
    store: Option<&StoreKeys>,
    old_store: Option<&Arc<T>>,
    new_store: Option<&Arc<T>>,
) -> Option<StoreEvent> {
    let new_store = new_store.filter(|new_store| {
        !old_store.is_some_and(|old_store| old_store.is_equivalent(new_store))
    })?;
    Some(StoreEvent::Loaded(store_reader::store_error(store?, &new_store.loaded_message())))
}

/// The last known state of one store.
#[derive(Debug, Default)]
pub(super) struct WatchedStore {
    stamps: Vec<FileStamp>,
    failure: Option<String>,
    events: Vec<StoreEvent>,
}

/// Changes when a file is written or replaced, also behind a symbolic link.
#[derive(Debug, PartialEq, Eq)]
struct FileStamp {
    device: u64,
    inode: u64,
    size_bytes: u64,
    modified_at: (i64, i64),
}

impl FileStamp {
    /// Those of the store's files that exist.
    fn from_store(store: &StoreKeys) -> Vec<Self> {
        let files = match &store.content {
            StoreLocation::Text(_) => Vec::new(),
            StoreLocation::File(path) if path.is_dir() => {
                vec![path.join(store_reader::KEY_FILE), path.join(store_reader::CERTIFICATE_FILE)]
            }
            StoreLocation::File(path) => vec![path.clone()],
        };
        files.iter().filter_map(|file| Self::from_file(file)).collect()
    }

    fn from_file(path: &Path) -> Option<Self> {
        let stat = metadata(path).ok()?;
        let modified_at = (stat.mtime(), stat.mtime_nsec());
        Some(Self { device: stat.dev(), inode: stat.ino(), size_bytes: stat.size(), modified_at })
    }
}

impl WatchedStore {
    /// The stamp of the file now. It is taken before the file is read, so that a concurrent change is noticed
    /// next time.
    pub(super) fn new(store: Option<&StoreKeys>) -> Self {
        Self { stamps: store.map(FileStamp::from_store).unwrap_or_default(), ..Self::default() }
    }

    /// Adds an event for the next call.
    pub(super) fn add_event(&mut self, event: Option<StoreEvent>) {
        self.events.extend(event);
    }

    /// Reads the store again if its file has changed, and returns the new content if it differs from `old_store`
    /// and is valid.
    pub(super) fn reload_if_changed<T: ReloadableStore>(
        &mut self,
        store: Option<&StoreKeys>,
        old_store: Option<&Arc<T>>,
        load: impl FnOnce(&StoreKeys) -> Result<T, String>,
    ) -> Option<Arc<T>> {
        let store = store?;
        let stamps = FileStamp::from_store(store);
        // After a failure the file is read again each time, because a missing permission does not change the
        // stamp.
        if self.stamps == stamps && self.failure.is_none() {
            return None;
        }
        self.stamps = stamps;
        match load(store) {
            Ok(new_store) => {
                self.failure = None;
                let new_store = Arc::new(new_store);
                let event = reload_event(Some(store), old_store, Some(&new_store))?;
                self.events.push(event);
                Some(new_store)
            }
            Err(reason) => {
                // The same error is reported once.
                if self.failure.as_ref() != Some(&reason) {
                    self.events
                        .push(StoreEvent::Kept(format!("{reason}; the old content stays in use")));
                }
                self.failure = Some(reason);
                None
            }
        }
    }
}
