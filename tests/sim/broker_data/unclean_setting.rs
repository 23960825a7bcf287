//! An operator switches `unclean.leader.election.enable` on. For a partition that is already
//! offline, Kafka reads the setting at its next periodic check, at the next unfencing of any broker,
//! or when a member of the ISR or ELR restarts, or the directory of a replica fails.

use yakt::internals::controller::quorum_controller::ControllerEvent;
use yakt_core::api::erase;
use yakt_core::base::ids::{BrokerId, ConfigKind, Offset};
use yakt_core::image::PartitionView;

use super::cluster::Cluster;
use super::kafka_election::KafkaRule;
use super::oracle::Oracle;
use super::replication::partition_key;
use super::requests::set_config_request;
use super::topics::{ELECTION_TOPICS, TopicSpec};

/// `unclean.leader.election.interval.ms`. Few outages of a schedule last for Kafka's five minutes.
pub(super) const CHECK_INTERVAL_MS: i64 = 30_000;

/// Whether Kafka has read the current setting for an offline partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SettingState {
    Read,
    Unread,
    /// Only a periodic check has read it, which leaves no record.
    ReadPeriodically,
}

impl Oracle {
    pub(super) fn follow_unfencing(&mut self, broker: BrokerId, offset: Offset) {
        self.unfenced_at[broker.0 as usize] = offset;
        self.outages.values_mut().for_each(|outage| outage.setting = SettingState::Read);
    }

    /// The controller has failed, and Kafka's controller might have failed before its check.
    pub(super) fn forget_periodic_checks(&mut self) {
        for outage in self.outages.values_mut() {
            if outage.setting == SettingState::ReadPeriodically {
                outage.setting = SettingState::Unread;
                outage.kafka_leader.take_if(|leader| leader.choice.rule == KafkaRule::Unclean);
            }
        }
    }
}

impl Cluster {
    /// Whether the configuration of this partition's topic allows unclean elections.
    pub(super) fn allows_unclean(&self, partition: PartitionView<'_>) -> bool {
        self.oracle.is_unclean_switched_on || TopicSpec::of(partition).is_unclean
    }

    /// Sets the key for each topic, or as the default of the cluster.
    pub(super) fn switch_unclean_elections_on(&mut self) {
        if self.controller.is_none() || self.oracle.is_unclean_switched_on {
            return;
        }
        self.oracle.is_unclean_switched_on = true;
        for partition in self.image.partitions().filter(|it| !TopicSpec::of(*it).is_unclean) {
            if let Some(outage) = self.oracle.outages.get_mut(&partition_key(partition)) {
                (outage.setting, outage.has_changed_setting) = (SettingState::Unread, true);
            }
        }
        let resources = match self.random.below(2) {
            0 => vec![(ConfigKind::Broker, "")],
            _ => ELECTION_TOPICS.map(|topic| (ConfigKind::Topic, topic.name)).into(),
        };
        for (kind, name) in resources {
            let request =
                set_config_request(kind as i8, name, "unclean.leader.election.enable", "true");
            self.send_request(erase(request), 1);
        }
    }

    /// Kafka's periodic check runs at the same times as YAKt's.
    pub(super) fn run_periodic_unclean_check(&mut self) {
        let leadership_ms = self.now_ms - self.elected_at_ms;
        let is_due = leadership_ms > 0 && leadership_ms % CHECK_INTERVAL_MS == 0;
        if !is_due || !self.oracle.is_unclean_switched_on {
            return;
        }
        for outage in self.oracle.outages.values_mut() {
            if outage.setting == SettingState::Unread {
                outage.setting = SettingState::ReadPeriodically;
            }
        }
        self.note_kafka_choices(false);
        self.step_controller(ControllerEvent::Tick);
    }
}
