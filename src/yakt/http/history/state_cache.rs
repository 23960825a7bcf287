//! All past states that are in memory, and which of them requests use.
//!
//! A state stays here while any request uses it, so this one list accounts for all of them. Each counts in full, although
//! states can share unchanged parts. Only the thread that builds states adds and removes them, so that it can use the
//! memory that it has freed.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::image::Image;

/// Most states that are kept while no request uses them.
const UNUSED_STATES_MAX: usize = 3;
/// How long a state is kept after its last use.
const UNUSED_MS_MAX: i64 = 30_000;

/// A state of the past. Its memory counts as used until the last clone is dropped, so keep this, not only the image.
#[derive(Clone)]
pub(crate) struct PastState {
    pub(crate) image: Image,
    /// The leader at that time, if the log still names it.
    pub(crate) leader: Option<i32>,
    /// `None`: the image shares its memory with a published one.
    _lease: Option<Arc<StateLease>>,
}

impl PastState {
    /// A state that shares its memory with a published one.
    pub(super) fn from_published_image(image: Image, leader: Option<i32>) -> Self {
        Self { image, leader, _lease: None }
    }

    /// Leaves out an unfinished metadata transaction.
    pub(super) fn without_open_transaction(self) -> Self {
        Self { image: self.image.visible().clone(), ..self }
    }
}

/// The past states in memory.
pub(super) struct PastStateCache {
    states: Mutex<Vec<CachedState>>,
    /// The bytes of the states that requests use.
    pub(super) used_bytes: watch::Sender<usize>,
    /// `yakt.history.memory.bytes`.
    pub(super) bytes_max: usize,
    pub(super) clock: Arc<dyn Clock>,
}

struct CachedState {
    image: Image,
    leader: Option<i32>,
    lease_count: usize,
    last_used_at: Ticks,
}

/// Keeps the state with this end offset in the cache.
struct StateLease {
    cache: Arc<PastStateCache>,
    end_offset: Offset,
}

impl Drop for StateLease {
    fn drop(&mut self) {
        let mut states = lock(&self.cache.states);
        for state in states.iter_mut().filter(|state| state.image.end_offset() == self.end_offset) {
            state.lease_count -= 1;
            state.last_used_at = self.cache.clock.ticks();
        }
        self.cache.publish_used_bytes(&states);
    }
}

impl PastStateCache {
    pub(super) fn new(bytes_max: usize, clock: Arc<dyn Clock>) -> Arc<Self> {
        let used_bytes = watch::Sender::new(0);
        Arc::new(Self { states: Mutex::default(), used_bytes, bytes_max, clock })
    }

    /// The newest state with an end offset in this range.
    pub(super) fn newest_in_range(
        self: &Arc<Self>,
        range: RangeInclusive<Offset>,
    ) -> Option<PastState> {
        let mut states = lock(&self.states);
        let candidates =
            states.iter_mut().filter(|state| range.contains(&state.image.end_offset()));
        let state = candidates.max_by_key(|state| state.image.end_offset())?;
        state.lease_count += 1;
        let lease = StateLease { cache: Arc::clone(self), end_offset: state.image.end_offset() };
        let image = state.image.clone();
        let past = PastState { image, leader: state.leader, _lease: Some(Arc::new(lease)) };
        self.publish_used_bytes(&states);
        Some(past)
    }

    /// Adds a state, unless there is one with its end offset.
    pub(super) fn insert(self: &Arc<Self>, image: Image, leader: Option<i32>) -> PastState {
        let end_offset = image.end_offset();
        self.newest_in_range(end_offset..=end_offset).unwrap_or_else(|| {
            self.evict_while(|states| {
                states.iter().filter(|state| state.lease_count == 0).count() >= UNUSED_STATES_MAX
            });
            let last_used_at = self.clock.ticks();
            lock(&self.states).push(CachedState { image, leader, lease_count: 0, last_used_at });
            self.newest_in_range(end_offset..=end_offset).expect("only this thread removes states")
        })
    }

    /// Whether a new state of this size fits beside those that requests use.
    pub(super) fn can_fit(&self, bytes: usize) -> bool {
        self.used_bytes.borrow().saturating_add(bytes) <= self.bytes_max
    }

    /// Removes unused states until a new one of this size fits, or none is left.
    pub(super) fn evict_to_fit(&self, bytes: usize) {
        self.evict_while(|states| {
            total_bytes(states.iter()).saturating_add(bytes) > self.bytes_max
        });
    }

    /// Removes the state with this end offset, unless a request uses it.
    pub(super) fn remove_unused(&self, end_offset: Offset) {
        self.remove_selected_state(|states| {
            let is_match = |state: &CachedState| state.image.end_offset() == end_offset;
            states.iter().position(|state| state.lease_count == 0 && is_match(state))
        });
    }

    /// Removes the states that have not been used for a while.
    pub(super) fn remove_expired(&self) {
        let now = self.clock.ticks();
        self.evict_while(|states| {
            let is_old = |state: &CachedState| now.ms_since(state.last_used_at) >= UNUSED_MS_MAX;
            states.iter().any(|state| state.lease_count == 0 && is_old(state))
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.states).is_empty()
    }

    /// Removes unused states, the least recently used one first.
    fn evict_while(&self, must_evict: impl Fn(&[CachedState]) -> bool) {
        let select = |states: &[CachedState]| {
            let unused_states =
                states.iter().enumerate().filter(|(_, state)| state.lease_count == 0);
            let oldest_state = unused_states.min_by_key(|(_, state)| state.last_used_at);
            oldest_state.filter(|_| must_evict(states)).map(|(index, _)| index)
        };
        while self.remove_selected_state(select) {}
    }

    fn remove_selected_state(&self, select: impl FnOnce(&[CachedState]) -> Option<usize>) -> bool {
        let mut states = lock(&self.states);
        let removed_state = select(&states).map(|index| states.remove(index));
        // Freeing the state takes long, and the HTTP thread needs the lock.
        drop(states);
        removed_state.is_some()
    }

    fn publish_used_bytes(&self, states: &[CachedState]) {
        self.used_bytes
            .send_replace(total_bytes(states.iter().filter(|state| state.lease_count > 0)));
    }
}

fn total_bytes<'a>(states: impl Iterator<Item = &'a CachedState>) -> usize {
    states.map(|state| state.image.estimated_bytes()).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;
    use yakt_core::base::ids::{Millis, Stamp, Uuid};
    use yakt_core::records::{Record, TopicRecord};

    /// Each reading is a microsecond later.
    #[derive(Default)]
    struct SteppingClock(AtomicI64);

    impl Clock for SteppingClock {
        fn now(&self) -> Millis {
            0
        }
        fn ticks(&self) -> Ticks {
            Ticks(self.0.fetch_add(1, Ordering::Relaxed))
        }
    }

    /// All such images have the same size.
    fn image_ending_at(end_offset: Offset) -> Image {
        let mut image = Image::default();
        let topic = TopicRecord { name: "orders".to_owned(), topic_id: Uuid::from_u128(42) };
        image.apply(&Record::Topic(topic), Stamp { offset: end_offset - 1, time: 0 }).unwrap();
        image
    }

    fn end_offsets(cache: &PastStateCache) -> Vec<Offset> {
        lock(&cache.states).iter().map(|state| state.image.end_offset()).collect()
    }

    #[test]
    fn cache_evicts_unused_images_and_counts_shared_ones_once() {
        let bytes = image_ending_at(1).estimated_bytes();
        let cache = PastStateCache::new(3 * bytes, Arc::new(SteppingClock::default()));
        let first_state = cache.insert(image_ending_at(1), None);
        let shared_state = cache.newest_in_range(0..=1);
        drop((
            cache.insert(image_ending_at(2), None),
            cache.insert(image_ending_at(3), None),
            cache.newest_in_range(2..=2),
        ));
        assert!(cache.can_fit(2 * bytes) && !cache.can_fit(2 * bytes + 1));
        cache.evict_to_fit(bytes);
        assert_eq!(end_offsets(&cache), [1, 2]);
        drop(first_state);
        cache.remove_unused(1);
        cache.evict_to_fit(3 * bytes);
        assert_eq!(end_offsets(&cache), [1]);
        drop(shared_state);
        cache.evict_to_fit(3 * bytes);
        assert!(cache.is_empty());
    }

    #[test]
    fn unused_states_are_limited_and_expire() {
        let clock = Arc::new(SteppingClock::default());
        let cache = PastStateCache::new(usize::MAX, Arc::clone(&clock) as Arc<dyn Clock>);
        let used_state = cache.insert(image_ending_at(1), None);
        (2..=6).for_each(|end_offset| drop(cache.insert(image_ending_at(end_offset), None)));
        cache.remove_expired();
        assert_eq!(end_offsets(&cache), [1, 4, 5, 6]);
        clock.0.fetch_add(UNUSED_MS_MAX * 1_000, Ordering::Relaxed);
        cache.remove_expired();
        drop(used_state);
        cache.remove_expired();
        assert_eq!(end_offsets(&cache), [1], "its time counts from the end of its use");
    }
}
