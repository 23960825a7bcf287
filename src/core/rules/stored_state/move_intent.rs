//! What the operator has requested, as keys of the stored state (`rules/stored_state.rs`).
//!
//! | key | value |
//! |---|---|
//! | `yakt.decommission` | brokers, separated by commas: `3`, `3;to=7`, `3;fewer-racks` |
//! | `yakt.decommission.epochs` | the same brokers and those that are gone, each with its broker epoch: `3:120,4:-1` |
//! | `yakt.rebalance` | `*`, or topics |
//! | `yakt.rebalance.limited` | the same with options: `*;leaders-only;exclude=a,b` |
//! | `yakt.replication.factor` | topics, each with its factor and its id: `a:3:ID,b:2:ID:fewer-racks` |
//! | `yakt.moves.disk.checks` | see `disk_checks.rs` |
//! | `yakt.moves.paused` | the reason |
//! | `yakt.moves.throttle` | bytes per second |
//!
//! A decommission outlasts the registration of its broker, because a broker that has stopped may only be restarting. Older
//! releases delete its entry in `yakt.decommission` when they unregister it. They keep `yakt.decommission.epochs`, also
//! when they cancel a decommission. The epoch distinguishes the two cases: a cancellation leaves the registration as it is.
//!
//! A rebalance with options has a key of its own, because an older release would ignore the options and move everything.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::{BrokerEpoch, BrokerId, TopicId};
use crate::base::text::normalization::list;
use crate::image::{Image, TopicView};
use crate::records::Record;
use crate::rules::stored_state::StoredState;
use crate::rules::stored_state::disk_checks::{self, CheckedOperation};

pub const DECOMMISSION: &str = "yakt.decommission";
pub(crate) const EPOCHS: &str = "yakt.decommission.epochs";
pub const REBALANCE: &str = "yakt.rebalance";
pub(crate) const LIMITED_REBALANCE: &str = "yakt.rebalance.limited";
pub(crate) const FACTORS: &str = "yakt.replication.factor";
pub(crate) const DISK_CHECKS: &str = "yakt.moves.disk.checks";
pub(crate) const PAUSED: &str = "yakt.moves.paused";
pub const THROTTLE: &str = "yakt.moves.throttle";
/// The cluster-wide rates from before the operation, as `leader/follower`. It exists while the controller's are set.
pub(crate) const SAVED_RATES: &str = "yakt.moves.saved.rates";
/// The summary of the last operation.
pub(crate) const LAST_OPERATION: &str = "yakt.moves.last";
/// All keys of moves.
pub const KEYS: [&str; 10] = [
    DECOMMISSION,
    EPOCHS,
    REBALANCE,
    LIMITED_REBALANCE,
    FACTORS,
    DISK_CHECKS,
    PAUSED,
    THROTTLE,
    SAVED_RATES,
    LAST_OPERATION,
];
const LEADERS_ONLY: &str = "leaders-only";
const EXCLUDE: &str = "exclude=";
const ALL_TOPICS: &str = "*";
const FEWER_RACKS: &str = "fewer-racks";
const NOT_REGISTERED: BrokerEpoch = -1;

/// What the operator has requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveIntent {
    /// The brokers to empty.
    pub decommissions: BTreeMap<BrokerId, Decommission>,
    /// Decommissioned brokers that are empty and unregistered. One that registers is among the `decommissions` again.
    pub removed_brokers: BTreeSet<BrokerId>,
    /// The topics to rebalance; an empty set means all. `None`: no rebalance.
    pub rebalance: Option<BTreeSet<String>>,
    /// The options of the rebalance.
    pub rebalance_limits: RebalanceLimits,
    /// The topics whose replication factor is being changed, by name.
    pub factors: BTreeMap<String, FactorChange>,
    /// The operations that copy only to disks of known size.
    pub disk_checks: BTreeSet<CheckedOperation>,
    /// Why no move may start.
    pub paused: Option<String>,
    /// The requested throttle in bytes per second.
    pub throttle: Option<u64>,
}

/// The options of one broker's decommission.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decommission {
    /// The broker that replaces it.
    pub to: Option<BrokerId>,
    /// Whether a partition may end up in fewer racks, or with more replicas in one rack.
    pub allows_fewer_racks: bool,
}

/// What a rebalance must leave as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebalanceLimits {
    /// Whether it changes only leaders, and copies nothing.
    pub is_leaders_only: bool,
    /// Topics that it does not change. They count in the load of their brokers.
    pub excluded_topics: BTreeSet<String>,
}

/// The requested replication factor of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FactorChange {
    /// The id of the topic. A later topic of the same name is not changed.
    pub topic_id: TopicId,
    /// The number of replicas of each partition.
    pub factor: usize,
    /// Whether a new replica may share a rack although another rack has a broker that is unavailable.
    pub allows_fewer_racks: bool,
}

impl MoveIntent {
    /// The stored intent. Entries that this release cannot read are ignored.
    pub fn of(image: &Image) -> Self {
        let config = StoredState::of(image);
        // Both keys exist if an older release has accepted a rebalance since. That request is the newer one.
        let rebalance = config.get(REBALANCE).or_else(|| config.get(LIMITED_REBALANCE));
        let (rebalance, limits) = rebalance.and_then(parse_rebalance).unzip();
        let mut intent = Self {
            decommissions: list(stored_decommissions(image)).filter_map(parse_entry).collect(),
            removed_brokers: BTreeSet::new(),
            rebalance,
            rebalance_limits: limits.unwrap_or_default(),
            factors: list(config.get(FACTORS).unwrap_or_default())
                .filter_map(parse_factor)
                .collect(),
            disk_checks: disk_checks::parse(config.get(DISK_CHECKS).unwrap_or_default()),
            paused: config.get(PAUSED).map(str::to_owned),
            throttle: config.get(THROTTLE).and_then(|text| text.parse().ok()),
        };
        for (broker, epoch) in list(stored_epochs(image)).filter_map(parse_epoch) {
            intent.add_earlier_decommission(image, broker, epoch);
        }
        intent
    }

    /// Adds a broker that was decommissioned when it had this epoch.
    fn add_earlier_decommission(&mut self, image: &Image, broker: BrokerId, epoch: BrokerEpoch) {
        if self.is_leaving(broker) {
            return;
        }
        if is_removed(image, broker) {
            self.removed_brokers.insert(broker);
        } else if current_epoch(image, broker) != epoch {
            self.decommissions.insert(broker, Decommission::default());
            // An older release may also have cancelled the decommission before the restart, so the operator decides.
            if image.replica_count(broker) > 0 {
                let id = broker.0;
                self.paused.get_or_insert_with(|| format!(
                    "broker {id} was decommissioned, has registered again and has replicas. To keep it, use \
                     `yakt decommission {id} --cancel`"
                ));
            }
        }
    }

    /// Counts a decommissioned broker as gone.
    pub(crate) fn mark_removed(&mut self, broker: BrokerId) {
        self.decommissions.remove(&broker);
        self.removed_brokers.insert(broker);
    }

    /// Whether no operation is requested.
    pub fn is_idle(&self) -> bool {
        self.decommissions.is_empty() && self.rebalance.is_none() && self.factors.is_empty()
    }

    /// Whether this broker is being decommissioned.
    pub fn is_leaving(&self, broker: BrokerId) -> bool {
        self.decommissions.contains_key(&broker)
    }

    /// Whether this topic is being rebalanced.
    pub fn rebalances(&self, topic: &str) -> bool {
        self.counts_in_rebalance(topic) && !self.rebalance_limits.excluded_topics.contains(topic)
    }

    /// Whether the rebalance counts this topic in the load of the brokers.
    pub(crate) fn counts_in_rebalance(&self, topic: &str) -> bool {
        self.rebalance.as_ref().is_some_and(|topics| topics.is_empty() || topics.contains(topic))
    }

    /// Whether a rebalance is requested, and waits for no other operation.
    pub(crate) fn is_rebalance_due(&self, image: &Image) -> bool {
        self.rebalance.is_some() && self.factors.is_empty() && !self.is_emptying(image)
    }

    /// The requested replication factor of this topic.
    pub(crate) fn requested_factor(&self, topic: TopicView<'_>) -> Option<FactorChange> {
        self.factors.get(topic.name()).copied().filter(|change| change.topic_id == topic.id())
    }

    /// Whether a change of replication factors is requested, and all partitions have theirs or are deleted.
    pub(crate) fn are_factors_reached(&self, image: &Image) -> bool {
        let is_reached = |change: &FactorChange| {
            let mut partitions =
                image.topic(change.topic_id).into_iter().flat_map(TopicView::partitions);
            partitions.all(|partition| {
                !partition.is_reassigning() && partition.replica_count() == change.factor
            })
        };
        !self.factors.is_empty() && self.factors.values().all(is_reached)
    }

    /// Whether a broker that is being decommissioned still has replicas. A rebalance waits for that.
    pub(crate) fn is_emptying(&self, image: &Image) -> bool {
        self.decommissions.keys().any(|broker| image.replica_count(*broker) > 0)
    }

    /// The disk checks whose operations have not ended.
    pub(crate) fn current_disk_checks(&self) -> impl Iterator<Item = CheckedOperation> {
        self.disk_checks.iter().copied().filter(|operation| match operation {
            CheckedOperation::Decommission(id) => {
                self.is_leaving(*id) || self.removed_brokers.contains(id)
            }
            CheckedOperation::Rebalance => self.rebalance.is_some(),
            CheckedOperation::FactorChange(id) => {
                self.factors.values().any(|it| it.topic_id == *id)
            }
        })
    }

    /// The records that make this the stored intent. Pause and throttle end with the last operation.
    pub fn records(&self, image: &Image) -> Vec<Record> {
        let entries: Vec<_> = self.decommissions.iter().map(format_entry).collect();
        let factors: Vec<_> = self.factors.iter().map(format_factor).collect();
        let limits = &self.rebalance_limits;
        let rebalance = self.rebalance.as_ref().map(|topics| format_rebalance(topics, limits));
        let is_limited = *limits != RebalanceLimits::default();
        let leaving_epochs = self.decommissions.keys().map(|id| (id, current_epoch(image, *id)));
        let epochs: BTreeMap<_, _> = self
            .removed_brokers
            .iter()
            .map(|id| (id, NOT_REGISTERED))
            .chain(leaving_epochs)
            .collect();
        let epochs: Vec<_> = epochs.iter().map(|(id, epoch)| format!("{}:{epoch}", id.0)).collect();
        let values = [
            (DECOMMISSION, (!entries.is_empty()).then(|| entries.join(","))),
            (EPOCHS, (!epochs.is_empty()).then(|| epochs.join(","))),
            (REBALANCE, rebalance.clone().filter(|_| !is_limited)),
            (LIMITED_REBALANCE, rebalance.filter(|_| is_limited)),
            (FACTORS, (!factors.is_empty()).then(|| factors.join(","))),
            (DISK_CHECKS, disk_checks::format(self.current_disk_checks())),
            (PAUSED, self.paused.clone().filter(|_| !self.is_idle())),
            (THROTTLE, self.throttle.filter(|_| !self.is_idle()).map(|rate| rate.to_string())),
        ];
        let state = StoredState::of(image);
        values.into_iter().filter_map(|(key, value)| state.change(key, value)).collect()
    }
}

/// The stored text of the decommissions, to notice a change cheaply.
pub(crate) fn stored_decommissions(image: &Image) -> &str {
    StoredState::of(image).get(DECOMMISSION).unwrap_or_default()
}

/// The stored text of the epochs of decommissioned brokers, to notice a change cheaply.
pub fn stored_epochs(image: &Image) -> &str {
    StoredState::of(image).get(EPOCHS).unwrap_or_default()
}

/// Whether this broker is unregistered and has no replicas.
pub fn is_removed(image: &Image, broker: BrokerId) -> bool {
    image.broker(broker).is_none() && image.replica_count(broker) == 0
}

fn current_epoch(image: &Image, broker: BrokerId) -> BrokerEpoch {
    image.broker(broker).map_or(NOT_REGISTERED, |broker| broker.epoch)
}

fn parse_epoch(entry: &str) -> Option<(BrokerId, BrokerEpoch)> {
    let (broker, epoch) = entry.split_once(':')?;
    Some((BrokerId(broker.parse().ok()?), epoch.parse().ok()?))
}

pub fn parse_entry(entry: &str) -> Option<(BrokerId, Decommission)> {
    let mut parts = entry.split(';');
    let broker = BrokerId(parts.next()?.parse().ok()?);
    let mut options = Decommission::default();
    for part in parts {
        match part.strip_prefix("to=") {
            Some(to) => options.to = Some(BrokerId(to.parse().ok()?)),
            None => options.allows_fewer_racks |= part == FEWER_RACKS,
        }
    }
    Some((broker, options))
}

fn format_entry((broker, options): (&BrokerId, &Decommission)) -> String {
    let mut parts = vec![broker.0.to_string()];
    parts.extend(options.to.map(|to| format!("to={}", to.0)));
    parts.extend(options.allows_fewer_racks.then(|| FEWER_RACKS.to_owned()));
    parts.join(";")
}

/// `None` if an option is unknown: without it, the rebalance might move what it must not.
pub(crate) fn parse_rebalance(text: &str) -> Option<(BTreeSet<String>, RebalanceLimits)> {
    let names = |text| list(text).filter(|name| *name != ALL_TOPICS).map(str::to_owned).collect();
    let mut parts = text.split(';');
    let topics = names(parts.next()?);
    let mut limits = RebalanceLimits::default();
    for part in parts {
        match part {
            LEADERS_ONLY => limits.is_leaders_only = true,
            _ => limits.excluded_topics = names(part.strip_prefix(EXCLUDE)?),
        }
    }
    Some((topics, limits))
}

fn format_rebalance(topics: &BTreeSet<String>, limits: &RebalanceLimits) -> String {
    let names =
        |topics: &BTreeSet<String>| topics.iter().map(String::as_str).collect::<Vec<_>>().join(",");
    let mut parts = vec![if topics.is_empty() { ALL_TOPICS.to_owned() } else { names(topics) }];
    parts.extend(limits.is_leaders_only.then(|| LEADERS_ONLY.to_owned()));
    parts.extend(
        (!limits.excluded_topics.is_empty())
            .then(|| format!("{EXCLUDE}{}", names(&limits.excluded_topics))),
    );
    parts.join(";")
}

pub(crate) fn parse_factor(entry: &str) -> Option<(String, FactorChange)> {
    let mut parts = entry.split(':');
    let name = parts.next()?.to_owned();
    let factor = parts.next()?.parse().ok().filter(|factor| *factor > 0)?;
    let topic_id = parts.next()?.parse().ok()?;
    Some((
        name,
        FactorChange {
            topic_id,
            factor,
            allows_fewer_racks: parts.any(|option| option == FEWER_RACKS),
        },
    ))
}

fn format_factor((name, change): (&String, &FactorChange)) -> String {
    let mut parts =
        vec![name.clone(), change.factor.to_string(), change.topic_id.simple().to_string()];
    parts.extend(change.allows_fewer_racks.then(|| FEWER_RACKS.to_owned()));
    parts.join(":")
}
