//! Keeps the resident memory near what is in use, where one thread allocates large buffers and another one frees them.
//!
//! mimalloc gives such a buffer back to its thread only at every hundredth allocation of that thread that takes the slow path
//! (`_mi_malloc_generic`, 2.3.2). So each thread that reads chunks of 1 MiB would keep up to 100 MiB. The interval is no option, and a call
//! of `mi_collect` needs unsafe code. `tests/it/wire/many_downloads.rs` fails if a later version needs another remedy.

use std::hint::black_box;

/// mimalloc collects once in this many allocations on its slow path.
const ALLOCATIONS_PER_COLLECTION: usize = 100;
/// Every allocation of more than 1 KiB takes the slow path.
const SLOW_PATH_BYTES: usize = 2 * 1024;

/// Lets this thread use the memory again that other threads have freed.
pub(crate) fn reclaim_freed_memory() {
    for _ in 0..ALLOCATIONS_PER_COLLECTION {
        black_box(Vec::<u8>::with_capacity(SLOW_PATH_BYTES));
    }
}
