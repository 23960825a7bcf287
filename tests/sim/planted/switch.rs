//! The switch of the planted faults. `scripts/suites/planted-faults` adds it to a copy of the library, as the module `planted`.

use std::sync::LazyLock;

static PLANTED_FAULT: LazyLock<Option<u32>> =
    LazyLock::new(|| std::env::var("PLANTED_FAULT").ok()?.parse().ok());

/// Whether the variable `PLANTED_FAULT` has this number.
pub(crate) fn is_on(number: u32) -> bool {
    *PLANTED_FAULT == Some(number)
}
