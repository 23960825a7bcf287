//! Short numbers for broker ids and their log directories, so that a row needs two bytes for a broker and one
//! for a directory. The numbers are valid in this process only.

use hashbrown::HashMap;
use rustc_hash::FxBuildHasher;

use crate::base::ids::{BrokerId, Uuid, directory};

/// A broker's number; [`NONE`](BrokerNumber::NONE) means no broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerNumber(pub(super) u16);

impl BrokerNumber {
    pub(super) const NONE: Self = Self(u16::MAX);
}

/// Broker ids and their directories by number. Numbers are never reassigned.
#[derive(Clone, Default)]
pub(super) struct Interner {
    brokers: Vec<InternedBroker>,
    numbers_by_id: HashMap<i32, u16, FxBuildHasher>,
}

#[derive(Clone)]
struct InternedBroker {
    id: BrokerId,
    directories: Vec<Uuid>,
}

/// The directory ids with a special meaning have the same numbers on every broker.
const RESERVED: [Uuid; 3] = [directory::MIGRATING, directory::UNASSIGNED, directory::LOST];

impl Interner {
    /// The broker's number, if it has one.
    pub(super) fn find_broker(&self, id: BrokerId) -> Option<BrokerNumber> {
        self.numbers_by_id.get(&id.0).map(|number| BrokerNumber(*number))
    }

    /// The number of this directory on this broker, if it has one.
    pub(super) fn find_directory(&self, broker: BrokerNumber, id: Uuid) -> Option<u8> {
        if let Some(number) = RESERVED.iter().position(|reserved_id| *reserved_id == id) {
            return Some(number as u8);
        }
        let directories = &self.brokers[usize::from(broker.0)].directories;
        directories
            .iter()
            .position(|directory_id| *directory_id == id)
            .map(|index| (index + RESERVED.len()) as u8)
    }

    /// Whether all numbers are used. Until then, every broker in a partition has one.
    pub(super) fn is_full(&self) -> bool {
        self.brokers.len() >= usize::from(BrokerNumber::NONE.0)
    }

    /// Assigns a number to the broker; `None` if all are used.
    pub(super) fn add_broker(&mut self, id: BrokerId) -> Option<BrokerNumber> {
        if self.is_full() {
            return None;
        }
        let number = self.brokers.len() as u16;
        self.brokers.push(InternedBroker { id, directories: Vec::new() });
        self.numbers_by_id.insert(id.0, number);
        Some(BrokerNumber(number))
    }

    /// Assigns a number to a directory of the broker; `None` if all are used.
    pub(super) fn add_directory(&mut self, broker: BrokerNumber, id: Uuid) -> Option<u8> {
        let directories = &mut self.brokers[usize::from(broker.0)].directories;
        let number = u8::try_from(directories.len() + RESERVED.len()).ok()?;
        directories.push(id);
        Some(number)
    }

    /// The broker with this number, which must be assigned.
    pub(super) fn broker(&self, number: BrokerNumber) -> BrokerId {
        self.brokers[usize::from(number.0)].id
    }

    /// The directories of this broker, in the order of their numbers.
    pub(super) fn directories(&self, broker: BrokerNumber) -> impl Iterator<Item = Uuid> {
        RESERVED.into_iter().chain(self.brokers[usize::from(broker.0)].directories.iter().copied())
    }

    /// The directory with this number on this broker; both must be assigned.
    pub(super) fn directory(&self, broker: BrokerNumber, number: u8) -> Uuid {
        let number = usize::from(number);
        RESERVED.get(number).copied().unwrap_or_else(|| {
            self.brokers[usize::from(broker.0)].directories[number - RESERVED.len()]
        })
    }
}
