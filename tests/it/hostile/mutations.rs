//! Small mutations of valid input. The same seed gives the same mutations.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// Numbers that length fields and counts trip over, as bytes of every width.
const BOUNDARY_VALUES: &[&[u8]] = &[
    &[0x00],
    &[0x01],
    &[0x7f],
    &[0x80],
    &[0xff],
    &[0xff, 0xff],
    &[0x7f, 0xff],
    &[0x80, 0x00],
    &[0xff, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x80, 0x00, 0x00, 0x00],
    &[0x00, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0x80, 0x80, 0x80, 0x80, 0x80],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00],
];
/// Most changes made to one input.
const CHANGES_MAX: usize = 4;

/// Makes mutations.
pub(super) struct Mutator {
    random: SmallRng,
    bytes_max: usize,
}

impl Mutator {
    /// Makes inputs up to this length.
    pub(super) fn from_seed(seed: u64, bytes_max: usize) -> Self {
        Self { random: SmallRng::seed_from_u64(seed), bytes_max }
    }

    /// One of the seeds, changed in a few places.
    pub(super) fn mutate(&mut self, seeds: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = self.pick_seed(seeds);
        for _ in 0..self.random.random_range(1..=CHANGES_MAX) {
            self.apply_mutation(&mut bytes, seeds);
        }
        bytes.truncate(self.bytes_max);
        bytes
    }

    fn pick_seed(&mut self, seeds: &[Vec<u8>]) -> Vec<u8> {
        seeds.choose(&mut self.random).cloned().unwrap_or_default()
    }

    fn apply_mutation(&mut self, bytes: &mut Vec<u8>, seeds: &[Vec<u8>]) {
        let position = self.random.random_range(0..=bytes.len());
        match self.random.random_range(0..6) {
            0 if position < bytes.len() => bytes[position] ^= 1 << self.random.random_range(0..8),
            1 => {
                let value = BOUNDARY_VALUES.choose(&mut self.random).copied().unwrap_or_default();
                let end = (position + value.len()).min(bytes.len());
                bytes.splice(position..end, value.iter().copied());
            }
            2 => bytes.truncate(position),
            3 => {
                let length = self.random.random_range(0..=16.min(bytes.len() - position));
                let copied_bytes = bytes[position..position + length].to_vec();
                bytes.splice(position..position, copied_bytes);
            }
            4 => {
                let other_seed = self.pick_seed(seeds);
                let from = self.random.random_range(0..=other_seed.len());
                bytes.truncate(position);
                bytes.extend(&other_seed[from..]);
            }
            _ => {
                let length = self.random.random_range(0..=8.min(bytes.len() - position));
                bytes.drain(position..position + length);
            }
        }
    }
}
