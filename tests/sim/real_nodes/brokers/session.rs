//! Registration, heartbeats and the controlled shutdown of a broker (`BrokerLifecycleManager`).

use std::time::Duration;

use anyhow::{Result, ensure};
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};
use testkit::broker::heartbeat_request;
use tokio::time::{sleep, timeout};

use super::{Broker, REQUEST_TIMEOUT, RETRY_PAUSE};
use crate::broker_data_sim::requests::broker_registration;
use crate::real_nodes_sim::clients::connect;
use crate::real_nodes_sim::cluster::CLUSTER_ID;
use crate::real_nodes_sim::hosts::{Host, PORT};
use crate::real_nodes_sim::process::Process;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::Uuid;

/// `broker.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

impl Broker {
    pub(super) async fn keep_session(self) {
        loop {
            sleep(RETRY_PAUSE).await;
            let leader = self.state().memory.leader;
            if let Some(leader) = leader {
                self.send_heartbeats(leader).await.ok();
            }
        }
    }

    /// Registers if necessary, and sends heartbeats until another node leads or a request fails.
    async fn send_heartbeats(&self, leader: Host) -> Result<()> {
        let mut connection =
            timeout(REQUEST_TIMEOUT, connect(&self.all.security, leader)).await??;
        if self.state().memory.epoch.is_none() {
            let request = self.registration();
            let response = timeout(REQUEST_TIMEOUT, connection.send(4, &request)).await??;
            ensure!(response.error_code == 0, "the registration is refused");
            let mut state = self.state();
            (state.memory.epoch, state.disk.clean_shutdown_epoch) =
                (Some(response.broker_epoch), None);
        }
        while self.state().memory.leader == Some(leader) {
            let request = self.heartbeat();
            let response = timeout(REQUEST_TIMEOUT, connection.send(1, &request)).await??;
            ensure!(response.error_code == 0, "the heartbeat is refused");
            if response.should_shut_down {
                self.state().disk.shut_down(request.broker_epoch);
                world::note(self.host, "has shut down");
                Process::current().expect("it runs").kill();
            } else if !response.is_fenced {
                self.state().memory.serving_since.get_or_insert_with(world::elapsed);
            }
            let is_waiting = response.is_fenced || request.want_shut_down;
            sleep(if is_waiting { RETRY_PAUSE } else { HEARTBEAT_INTERVAL }).await;
        }
        Ok(())
    }

    fn heartbeat(&self) -> BrokerHeartbeatRequest {
        let state = &mut *self.state();
        state.memory.is_ready = state.memory.is_ready
            || state.has_read_registration(self.id())
                && state.disk.follow_assignments(self.id(), &state.image).is_empty();
        heartbeat_request(self.id(), state.memory.epoch.expect("it is registered"))
            .with_current_metadata_offset(state.image.end_offset() - 1)
            .with_want_fence(!state.memory.is_ready)
            .with_want_shut_down(state.memory.is_stopping)
    }

    fn registration(&self) -> BrokerRegistrationRequest {
        let state = self.state();
        let incarnation = Uuid::from_u64_pair(self.host.0 as u64, state.start_count);
        let mut request = broker_registration(self.host.id(), CLUSTER_ID, incarnation)
            .with_log_dirs(state.disk.online_directories())
            .with_previous_broker_epoch(state.disk.clean_shutdown_epoch.unwrap_or(-1));
        request.listeners[0].host = self.host.address().ip().to_string().into();
        request.listeners[0].port = PORT;
        request
    }
}
