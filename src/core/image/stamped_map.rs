//! A map of values with the stamp of their last change, for quotas, SCRAM credentials and delegation tokens.
//! The values are Kafka's own records.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;

use crate::base::ids::{Offset, Stamp};
use crate::records::{ClientQuotaRecord, EntityData};

/// A value with the stamp of its last change. Dereferences to the value.
#[derive(Clone, Debug, PartialEq)]
pub struct Stamped<T> {
    /// The value.
    pub value: T,
    /// When it changed last.
    pub stamp: Stamp,
}

impl<T> Deref for Stamped<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

/// A map from key to stamped value. Clone is O(1).
#[derive(Clone)]
pub(super) struct StampedMap<K, V> {
    pub(super) map: OrdMap<K, Arc<Stamped<V>>>,
    /// Offset of the newest change.
    pub(super) last_change_offset: Offset,
}

impl<K, V> Default for StampedMap<K, V> {
    fn default() -> Self {
        Self { map: OrdMap::new(), last_change_offset: 0 }
    }
}

impl<K: Ord + Clone, V> StampedMap<K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&Stamped<V>> {
        self.map.get(key).map(|value| &**value)
    }
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &Stamped<V>)> {
        self.map.iter().map(|(key, value)| (key, &**value))
    }
    pub(super) fn len(&self) -> usize {
        self.map.len()
    }
    pub(super) fn put(&mut self, key: K, value: V, stamp: Stamp) {
        self.last_change_offset = self.last_change_offset.max(stamp.offset);
        self.map.insert(key, Arc::new(Stamped { value, stamp }));
    }
    pub(super) fn remove(&mut self, key: &K) -> Option<Arc<Stamped<V>>> {
        self.map.remove(key)
    }
}

/// A quota entity: parts like (`user`, `alice`), sorted by type; `None` is the default entity of that type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity(pub Vec<(String, Option<String>)>);

impl QuotaEntity {
    /// Entity type: the user that sends the requests.
    pub const USER: &str = "user";
    /// Entity type: the client id of the requests.
    pub(crate) const CLIENT_ID: &str = "client-id";
    /// Entity type: the address that connections come from. It cannot be combined with other types.
    pub const IP: &str = "ip";

    /// The entity in a record or request, with parts in any order.
    pub fn new(parts: &[EntityData]) -> Self {
        let part = |data: &EntityData| (data.entity_type.clone(), data.entity_name.clone());
        let mut parts: Vec<_> = parts.iter().map(part).collect();
        parts.sort();
        Self(parts)
    }
    /// Whether this entity type exists.
    pub fn is_part(kind: &str) -> bool {
        [Self::USER, Self::CLIENT_ID, Self::IP].contains(&kind)
    }
    /// The parts as records hold them.
    pub fn to_data(&self) -> Vec<EntityData> {
        let part = |(entity_type, entity_name): &(String, Option<String>)| EntityData {
            entity_type: entity_type.clone(),
            entity_name: entity_name.clone(),
        };
        self.0.iter().map(part).collect()
    }
}

/// The quotas of one entity by key, for example `producer_byte_rate`.
pub type Quotas = BTreeMap<String, f64>;

/// ClientQuotaRecord: sets or removes a key. Returns the entity if that was its last key.
pub(super) fn apply_quota(
    quotas: &mut StampedMap<QuotaEntity, Quotas>,
    record: &ClientQuotaRecord,
    stamp: Stamp,
) -> Option<QuotaEntity> {
    let entity = QuotaEntity::new(&record.entity);
    let old_quota = quotas.get(&entity);
    // An older stamp is possible only while a snapshot is loaded key by key.
    let stamp = old_quota.map_or(stamp, |old_quota| old_quota.stamp.max(stamp));
    let mut new_values = old_quota.map(|old_quota| old_quota.value.clone()).unwrap_or_default();
    if record.remove {
        new_values.remove(&record.key)?;
    } else {
        new_values.insert(record.key.clone(), record.value);
    }
    if new_values.is_empty() {
        quotas.remove(&entity);
        return Some(entity);
    }
    quotas.put(entity, new_values, stamp);
    None
}
