//! Registrations of brokers and controllers (`ClusterControlManager`, `ClusterImage`, 4.4.0).

use std::sync::Arc;

use imbl::OrdMap;

use crate::base::ids::{BrokerEpoch, BrokerId, Offset, Stamp, Uuid, security_protocol};
use crate::records::{
    BrokerEndpoint, BrokerFeature, BrokerRegistrationChangeRecord, ControllerEndpoint,
    ControllerFeature, RegisterBrokerRecord, RegisterControllerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord,
};

use super::error::ApplyError;

/// A registered broker.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerRegistration {
    /// Its id.
    pub id: BrokerId,
    /// Base offset of the batch that registered it.
    pub epoch: BrokerEpoch,
    /// New with each start of its process.
    pub incarnation_id: Uuid,
    /// Its listeners, as it sent them.
    pub end_points: Vec<BrokerEndpoint>,
    /// The levels it supports of each feature, as it sent them.
    pub features: Vec<BrokerFeature>,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Fenced: it must neither lead nor be in an ISR.
    pub fenced: bool,
    /// In controlled shutdown: its leaderships move to other brokers.
    pub in_controlled_shutdown: bool,
    /// Its online log directories, sorted as Kafka sorts uuids.
    pub log_dirs: Vec<Uuid>,
    /// Log directories that take no new replicas; `None` until the broker has reported them.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// Left from ZooKeeper migrations; always false for 4.x brokers.
    pub is_migrating_zk_broker: bool,
    /// Offset of its RegisterBrokerRecord: a broker is caught up once it has read beyond it.
    pub registered_at: Offset,
    /// When it changed last.
    pub stamp: Stamp,
}

impl BrokerRegistration {
    /// Neither fenced nor in controlled shutdown.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
    /// Its listener of this name.
    pub fn end_point(&self, listener: &str) -> Option<&BrokerEndpoint> {
        self.end_points.iter().find(|endpoint| endpoint.name == listener)
    }
    /// The lowest and highest level of this feature that it supports.
    pub fn supports(&self, feature: &str) -> Option<(i16, i16)> {
        let supported_feature =
            self.features.iter().find(|supported_feature| supported_feature.name == feature)?;
        Some((supported_feature.min_supported_version, supported_feature.max_supported_version))
    }
    /// The record that creates exactly this registration.
    pub fn to_record(&self) -> RegisterBrokerRecord {
        RegisterBrokerRecord {
            broker_id: self.id,
            is_migrating_zk_broker: self.is_migrating_zk_broker,
            incarnation_id: self.incarnation_id,
            broker_epoch: self.epoch,
            end_points: self.end_points.clone(),
            features: self.features.clone(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.log_dirs.clone(),
            cordoned_log_dirs: self.cordoned_log_dirs.clone(),
        }
    }
}

/// A registered controller.
#[derive(Clone, Debug, PartialEq)]
pub struct ControllerRegistration {
    /// Its node id.
    pub id: BrokerId,
    /// New with each start of its process.
    pub incarnation_id: Uuid,
    /// Left from ZooKeeper migrations.
    pub zk_migration_ready: bool,
    /// Its listeners.
    pub end_points: Vec<ControllerEndpoint>,
    /// The levels it supports of each feature.
    pub features: Vec<ControllerFeature>,
    /// When it registered.
    pub stamp: Stamp,
}

impl ControllerRegistration {
    /// The lowest and highest level of this feature that it supports.
    pub fn supports(&self, feature: &str) -> Option<(i16, i16)> {
        let supported_feature =
            self.features.iter().find(|supported_feature| supported_feature.name == feature)?;
        Some((supported_feature.min_supported_version, supported_feature.max_supported_version))
    }
    /// The record that creates exactly this registration.
    pub fn to_record(&self) -> RegisterControllerRecord {
        RegisterControllerRecord {
            controller_id: self.id,
            incarnation_id: self.incarnation_id,
            zk_migration_ready: self.zk_migration_ready,
            end_points: self.end_points.clone(),
            features: self.features.clone(),
        }
    }
}

/// All registrations.
#[derive(Clone, Default)]
pub(super) struct ClusterImage {
    pub(super) brokers: OrdMap<BrokerId, Arc<BrokerRegistration>>,
    pub(super) controllers: OrdMap<BrokerId, Arc<ControllerRegistration>>,
}

impl ClusterImage {
    /// RegisterBrokerRecord: replaces the whole registration and changes nothing else.
    pub(super) fn register_broker(
        &mut self,
        record: &RegisterBrokerRecord,
        stamp: Stamp,
    ) -> Result<Option<Arc<BrokerRegistration>>, ApplyError> {
        if record.end_points.iter().any(|endpoint| endpoint.name.is_empty()) {
            return Err(ApplyError::BadListener(record.broker_id));
        }
        let broker = BrokerRegistration {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            end_points: record.end_points.clone(),
            features: record.features.clone(),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: sort_like_java(&record.log_dirs),
            cordoned_log_dirs: record.cordoned_log_dirs.clone(),
            is_migrating_zk_broker: record.is_migrating_zk_broker,
            registered_at: stamp.offset,
            stamp,
        };
        Ok(self.brokers.insert(record.broker_id, Arc::new(broker)))
    }

    /// UnregisterBrokerRecord: removes the registration; replicas and configurations stay.
    pub(super) fn unregister_broker(
        &mut self,
        record: &UnregisterBrokerRecord,
    ) -> Result<Arc<BrokerRegistration>, ApplyError> {
        let broker = self.registration_with_epoch(record.broker_id, record.broker_epoch)?;
        self.brokers.remove(&record.broker_id);
        Ok(broker)
    }

    /// FenceBrokerRecord, UnfenceBrokerRecord: only in old logs.
    pub(super) fn set_fenced(
        &mut self,
        id: BrokerId,
        epoch: BrokerEpoch,
        fenced: bool,
        stamp: Stamp,
    ) -> Result<(), ApplyError> {
        let broker = self.registration_with_epoch(id, epoch)?;
        self.brokers.insert(
            id,
            Arc::new(BrokerRegistration { fenced, stamp, ..BrokerRegistration::clone(&broker) }),
        );
        Ok(())
    }

    /// BrokerRegistrationChangeRecord: absent fields keep their values.
    pub(super) fn change_registration(
        &mut self,
        record: &BrokerRegistrationChangeRecord,
        stamp: Stamp,
    ) -> Result<(), ApplyError> {
        let broker = self.registration_with_epoch(record.broker_id, record.broker_epoch)?;
        let mut broker = BrokerRegistration { stamp, ..BrokerRegistration::clone(&broker) };
        match record.fenced {
            -1 => broker.fenced = false,
            0 => {}
            1 => broker.fenced = true,
            other => return Err(ApplyError::BadField("fenced", i64::from(other))),
        }
        match record.in_controlled_shutdown {
            0 => {}
            1 => broker.in_controlled_shutdown = true,
            other => {
                return Err(ApplyError::BadField("inControlledShutdown", i64::from(other)));
            }
        }
        if !record.log_dirs.is_empty() {
            broker.log_dirs = sort_like_java(&record.log_dirs);
        }
        if let Some(cordoned_dirs) = &record.cordoned_log_dirs {
            broker.cordoned_log_dirs = Some(cordoned_dirs.clone());
        }
        self.brokers.insert(record.broker_id, Arc::new(broker));
        Ok(())
    }

    /// RegisterControllerRecord: replaces the whole registration.
    pub(super) fn register_controller(
        &mut self,
        record: &RegisterControllerRecord,
        stamp: Stamp,
    ) -> Result<(), ApplyError> {
        let is_invalid = |endpoint: &ControllerEndpoint| {
            endpoint.name.is_empty() || security_protocol(endpoint.security_protocol).is_none()
        };
        if record.end_points.iter().any(is_invalid) {
            return Err(ApplyError::BadListener(record.controller_id));
        }
        let controller = ControllerRegistration {
            id: record.controller_id,
            incarnation_id: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            end_points: record.end_points.clone(),
            features: record.features.clone(),
            stamp,
        };
        self.controllers.insert(record.controller_id, Arc::new(controller));
        Ok(())
    }

    /// UnregisterControllerRecord: removes the registration.
    pub(super) fn unregister_controller(
        &mut self,
        record: &UnregisterControllerRecord,
    ) -> Result<(), ApplyError> {
        let id = record.controller_id;
        self.controllers.remove(&id).map(drop).ok_or(ApplyError::UnknownController(id))
    }

    /// Sets the offset of the registration when a snapshot is loaded: it is not in the record.
    pub(super) fn set_registration_offset(&mut self, id: BrokerId, registration_offset: Offset) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            *broker = Arc::new(BrokerRegistration {
                registered_at: registration_offset,
                ..BrokerRegistration::clone(broker)
            });
        }
    }

    fn registration_with_epoch(
        &self,
        id: BrokerId,
        epoch: BrokerEpoch,
    ) -> Result<Arc<BrokerRegistration>, ApplyError> {
        let broker = self.brokers.get(&id).ok_or(ApplyError::UnknownBroker(id))?;
        if broker.epoch != epoch {
            return Err(ApplyError::BrokerEpoch {
                broker: id,
                expected: broker.epoch,
                found: epoch,
            });
        }
        Ok(broker.clone())
    }
}

/// Java orders UUIDs by their two halves as signed integers.
fn sort_like_java(ids: &[Uuid]) -> Vec<Uuid> {
    let mut ids = ids.to_vec();
    ids.sort_unstable_by_key(|id| {
        let (high_bits, low_bits) = id.as_u64_pair();
        (high_bits as i64, low_bits as i64)
    });
    ids
}
