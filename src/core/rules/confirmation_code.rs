//! The code with which an operator confirms a harmful step. It follows from what the command has shown, so it is void as
//! soon as that changes.

use xxhash_rust::xxh3::xxh3_64;

/// The code of the plan that this text describes. The text must not have what may change while the operator reads the plan.
pub fn confirmation_code(plan: &str) -> String {
    format!("{:08x}", xxh3_64(plan.as_bytes()) >> 32)
}
