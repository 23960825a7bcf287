//! The effect of each fault.

use yakt_core::base::ids::BrokerId;

use super::broker::CRASH_LOOP_MS;
use super::cluster::{BROKERS, Cluster};
use super::disk::DirectoryFailure;
use super::maintenance::MaintenanceStep;
use super::schedule::{FOR_EVER_MS, Fault, FaultEvent, Target};

/// No controller is active for this time during a failover.
const ELECTION_MS: i64 = 1_000;
/// After a power loss of all nodes, the brokers start at this interval.
const START_INTERVAL_MS: i64 = 1_500;
/// A follower with the last of these lags leaves the ISR.
const LAGS_MS: [i64; 3] = [2_000, 8_000, 40_000];
/// The share of its unflushed records that a broker loses with the power.
const LOST_PERCENTAGES: [usize; 4] = [10, 50, 50, 100];

impl Cluster {
    pub(super) fn inject_fault(&mut self, event: &FaultEvent) {
        let (fault, broker) = (event.fault, self.target_broker(event));
        let until_ms = self.now_ms + event.duration_ms;
        self.log_event(format!("{fault:?} of broker {broker} until {until_ms}"));
        match fault {
            Fault::Crash | Fault::NewDisk => self.kill_broker(broker, until_ms),
            Fault::PowerLoss | Fault::HostReplaced | Fault::Unregistration => {
                self.brokers[broker].silent_until_ms = until_ms;
                self.kill_broker(broker, until_ms);
            }
            Fault::StopAnd(change) => {
                self.brokers[broker].file_change = Some((change, until_ms));
                self.brokers[broker].begin_shutdown(self.now_ms);
            }
            Fault::CrashAnd(change) => {
                self.brokers[broker].file_change = Some((change, until_ms));
                self.kill_broker(broker, until_ms);
            }
            Fault::CrashLoop => {
                self.brokers[broker].crashes_until_ms = until_ms;
                self.kill_broker(broker, self.now_ms + CRASH_LOOP_MS);
            }
            Fault::NetworkLoss => self.brokers[broker].silent_until_ms = until_ms,
            Fault::Pause => self.brokers[broker].paused_until_ms = until_ms,
            Fault::Firewall => self.brokers[broker].resets_until_ms = until_ms,
            Fault::LaterFirewallRule => {
                self.brokers[broker].refuses_until_ms = until_ms;
                self.time_out_heartbeat(broker);
            }
            Fault::ReplicationFactor => self.operator.factor_request.begin(broker),
            Fault::Rebalance => self.operator.begin_rebalance(),
            Fault::ProtectedRemoval => self.operator.begin_protected_removal(broker),
            Fault::MetadataStall => self.brokers[broker].stalled_until_ms = until_ms,
            Fault::Restart => self.brokers[broker].begin_shutdown(self.now_ms),
            Fault::Decommission => self.operator.begin_decommission(broker),
            Fault::Demotion => {
                self.maintenance.begin(broker, MaintenanceStep::Demote, event.duration_ms)
            }
            Fault::Maintenance => {
                self.maintenance.begin(broker, MaintenanceStep::DemoteIfCanStop, event.duration_ms)
            }
            Fault::Restore => self.operator.delete_and_restore(until_ms),
            Fault::Failover => self.stop_controller(self.now_ms + ELECTION_MS),
            Fault::Outage | Fault::OutageWithNewDisk => {
                self.cut_power_of_all_nodes(fault, broker, until_ms)
            }
            Fault::CutFromPeers => self.brokers[broker].cut_off_until_ms = until_ms,
            Fault::Lag => {
                self.brokers[broker].lags_until_ms = until_ms;
                self.brokers[broker].lag_ms = LAGS_MS[self.random.below(LAGS_MS.len())];
            }
            Fault::DirectoryFailure | Fault::DirectoryReplacement => {
                let is_replaced = fault == Fault::DirectoryReplacement;
                let failure = DirectoryFailure { until_ms, is_replaced };
                self.brokers[broker].disk.fail_directory(self.random.below(2), failure);
            }
            Fault::Retention => self.expire_records(),
            Fault::DeleteRecords => self.delete_records(),
            Fault::UncleanElection => self.request_unclean_elections(),
            Fault::UncleanSetting => self.switch_unclean_elections_on(),
            Fault::ElectCommand => self.begin_elect_command(None),
            Fault::ElectCommandWithBroker => {
                self.begin_elect_command(Some(BrokerId(broker as i32)))
            }
            Fault::QueryErrors => self.brokers[broker].query_errors_until_ms = until_ms,
            Fault::QueriesHang => self.brokers[broker].queries_hang_until_ms = until_ms,
        }
        self.brokers[broker].is_gone |= event.duration_ms == FOR_EVER_MS;
        match fault {
            Fault::NewDisk | Fault::HostReplaced => self.brokers[broker].disk.replace(),
            Fault::PowerLoss => self.lose_unflushed_data(broker),
            Fault::Unregistration => self.unregister_broker(broker),
            Fault::NetworkLoss | Fault::Pause => {
                self.brokers[broker].failed_at_ms.get_or_insert(self.now_ms);
            }
            _ => {}
        }
    }

    fn target_broker(&self, event: &FaultEvent) -> usize {
        let leader_count = |index: &usize| self.image.leader_count(self.brokers[*index].id);
        let leader = (0..BROKERS).max_by_key(leader_count).filter(|index| leader_count(index) > 0);
        leader.filter(|_| event.target == Target::Leader).unwrap_or(event.broker)
    }

    /// All brokers and the controller lose power. The brokers lose different parts of their logs, and return one after the
    /// other.
    fn cut_power_of_all_nodes(&mut self, fault: Fault, first_broker: usize, until_ms: i64) {
        for turn in 0..BROKERS {
            let index = (first_broker + turn) % BROKERS;
            self.brokers[index].silent_until_ms = until_ms;
            self.kill_broker(index, until_ms + START_INTERVAL_MS * turn as i64);
            match turn {
                0 if fault == Fault::OutageWithNewDisk => self.brokers[index].disk.replace(),
                0 | 2 => self.lose_unflushed_data(index),
                _ => {}
            }
        }
        self.stop_controller(until_ms);
    }

    fn lose_unflushed_data(&mut self, index: usize) {
        let percent = LOST_PERCENTAGES[self.random.below(LOST_PERCENTAGES.len())];
        self.brokers[index].disk.lose_unflushed_data(percent, self.now_ms);
    }
}
