//! Counts the objects that a search looks at, so that tests can check costs without a clock.
//! Builds with debug assertions have it, because a test of the other crate uses it.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}

/// How often `work` reads the stamp of a topic, of a partition, or of an object in an index, on this thread.
pub fn measure_visits(work: impl FnOnce()) -> usize {
    let visits_before = VISITS.get();
    work();
    VISITS.get() - visits_before
}
