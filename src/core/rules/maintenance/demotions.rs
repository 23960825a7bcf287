//! The demoted brokers, as keys of the stored state (`rules/stored_state.rs`).
//!
//! | value of `yakt.demoted.ID` | meaning |
//! |---|---|
//! | `true` | the broker is demoted |
//! | `true;request=UUID` | the same, by the request of `--if-can-stop` with this id, which can thus be repeated |
//! | `returning` | the demotion is cancelled; the key is deleted when the broker leads its partitions again |

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::base::ids::{BrokerId, ConfigResource, Offset, Uuid};
use crate::image::Image;
use crate::records::Record;
use crate::rules::stored_state::{StoredFeature, StoredState};

/// The beginning of the keys.
pub(crate) const DEMOTION_PREFIX: &str = "yakt.demoted.";
/// The warning for a migration to Apache's controllers that cannot write records.
pub const EXPORT_WARNING: &str = "this cluster has demoted brokers. Kafka's controllers ignore that, but keep it in the \
    metadata: the brokers are demoted again after a migration to YAKt";
const DEMOTED: &str = "true";
const RETURNING: &str = "returning";

/// Whether a broker is demoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DemotionState {
    /// It is an ordinary broker.
    None,
    /// It leads only where no other replica is in sync.
    Demoted,
    /// It is an ordinary broker again, and is elected where it is the preferred leader when it has caught up.
    Returning,
}

impl DemotionState {
    /// The state that this stored value stands for.
    pub fn of(value: Option<&str>) -> Self {
        match value {
            None => Self::None,
            Some(RETURNING) => Self::Returning,
            Some(_) => Self::Demoted,
        }
    }
}

/// The demotions of an image.
#[derive(Clone, Copy)]
pub struct Demotions<'a> {
    stored_state: StoredState<'a>,
    /// Whether there is none, so that an election looks up no key.
    is_empty: bool,
}

impl<'a> Demotions<'a> {
    /// Those of this image.
    pub fn of(image: &'a Image) -> Self {
        let stored_state = StoredState::of(image);
        Self { stored_state, is_empty: !stored_state.has_prefix(DEMOTION_PREFIX) }
    }

    /// The state of this broker.
    pub fn state(self, broker: BrokerId) -> DemotionState {
        DemotionState::of(self.config_value(broker))
    }

    /// Whether this broker leads only where no other replica is in sync.
    pub fn is_demoted(self, broker: BrokerId) -> bool {
        self.state(broker) == DemotionState::Demoted
    }

    /// Whether the request with this id has demoted this broker.
    pub(crate) fn is_demoted_by_request(self, broker: BrokerId, request_id: Uuid) -> bool {
        self.config_value(broker) == Some(&demotion_value(Some(request_id)))
    }

    /// Whether a request of `--if-can-stop` has demoted this broker.
    pub(crate) fn has_stop_approval(self, broker: BrokerId) -> bool {
        self.config_value(broker).is_some_and(|value| value.contains(";request="))
    }

    /// The brokers that are demoted or returning, in the order of their ids.
    pub fn brokers(self) -> Vec<BrokerId> {
        let keys = self.stored_state.entries(DEMOTION_PREFIX).into_keys();
        let mut brokers: Vec<_> = keys.filter_map(parse_key).collect();
        brokers.sort_unstable();
        brokers
    }

    /// The demoted brokers, in the order of their ids.
    pub fn demoted_brokers(self) -> Vec<BrokerId> {
        self.brokers().into_iter().filter(|id| self.is_demoted(*id)).collect()
    }

    /// The first of these replicas that is not demoted, or else the first one.
    pub(crate) fn preferred_replica(self, replicas: &[BrokerId]) -> Option<BrokerId> {
        replicas.iter().find(|id| !self.is_demoted(**id)).or_else(|| replicas.first()).copied()
    }

    /// A broker that has read this offset knows all demotions and cancellations.
    pub(super) fn last_change_offset(self) -> Offset {
        self.stored_state.offset().filter(|_| !self.is_empty).unwrap_or(0)
    }

    /// The record that demotes a broker, unless it is demoted.
    pub(crate) fn demotion_record(
        self,
        broker: BrokerId,
        request_id: Option<Uuid>,
    ) -> Option<Record> {
        self.change(broker, Some(demotion_value(request_id))).filter(|_| !self.is_demoted(broker))
    }

    /// The record that cancels the demotion of a broker, if it is demoted.
    pub fn cancel(self, broker: BrokerId) -> Option<Record> {
        self.change(broker, Some(RETURNING.to_owned())).filter(|_| self.is_demoted(broker))
    }

    /// The record that deletes the key of a broker, if it has one. No leader returns because of it.
    pub fn remove(self, broker: BrokerId) -> Option<Record> {
        self.change(broker, None)
    }

    fn change(self, broker: BrokerId, value: Option<String>) -> Option<Record> {
        self.stored_state.change(&demotion_key(broker), value)
    }

    fn config_value(self, broker: BrokerId) -> Option<&'a str> {
        if self.is_empty { None } else { self.stored_state.get(&demotion_key(broker)) }
    }
}

/// The broker whose demotion this key stores.
pub(crate) fn broker_from_key(resource: &ConfigResource, key: &str) -> Option<BrokerId> {
    parse_key(key).filter(|_| StoredFeature::of(resource, key).is_some())
}

/// Whether this record may change a demotion.
pub fn is_demotion_record(record: &Record) -> bool {
    matches!(record, Record::Config(config) if config.name.starts_with(DEMOTION_PREFIX))
}

fn demotion_key(broker: BrokerId) -> String {
    format!("{DEMOTION_PREFIX}{}", broker.0)
}

pub(crate) fn parse_key(text: &str) -> Option<BrokerId> {
    let broker = BrokerId(text.strip_prefix(DEMOTION_PREFIX)?.parse().ok()?);
    (demotion_key(broker) == text).then_some(broker)
}

fn demotion_value(request_id: Option<Uuid>) -> String {
    request_id.map_or_else(|| DEMOTED.to_owned(), |id| format!("{DEMOTED};request={id}"))
}
