//! Random numbers that differ from run to run.

use rand::TryRng;
use rand::rngs::SysRng;

use crate::system::environment;
use yakt_core::base::time_and_random::RandomSource;

/// A source that the operating system has seeded, or the simulation.
pub(crate) fn random_source() -> RandomSource {
    RandomSource::new(environment::random_generator())
}

/// Cryptographically secure random bytes from the operating system, for secrets and nonces.
pub(crate) fn secure_random_bytes() -> [u8; 32] {
    let mut bytes = [0; 32];
    SysRng.try_fill_bytes(&mut bytes).expect("the operating system has random bytes");
    bytes
}
