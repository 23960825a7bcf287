//! Keeps a broker process that is not registered from changing the replicas of the registered one.
//!
//! A broker takes the epoch for AssignReplicasToDirs from the metadata log. So a second process with the same `node.id` has a valid
//! epoch, although its registration is refused. Its directories are not registered, and Kafka takes them for failed ones.
//!
//! Here a directory that is not registered counts as failed only if it belongs to the registered process:
//!
//! - a heartbeat has reported its failure, which every later heartbeat repeats, also to a new leader; or
//! - the request comes from the host whose registration this leader has accepted, and no refused registration has named it.
//!
//! Otherwise the whole request is refused. A broker repeats it with a back-off, so the assignments of a new disk count once its
//! process has registered.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::AssignReplicasToDirsRequest;

use yakt_core::api::BrokerRequest;
use yakt_core::base::ids::{BrokerId, Uuid, base64, directory};
use yakt_core::base::refusal::Refusal;
use yakt_core::image::Image;
use yakt_core::rules::elections::leader_eligibility::is_online;

/// Most failed, and most refused directories that are kept for a broker.
const DIRECTORIES_MAX: usize = 1_000;
/// With this many entries beyond the number of registered brokers, those of unregistered ones are removed.
const UNREGISTERED_MAX: usize = 100;

/// What the requests to this leader have shown of each broker's directories.
#[derive(Default)]
pub(super) struct DirectoryOwners(BTreeMap<BrokerId, KnownDirectories>);

#[derive(Default)]
struct KnownDirectories {
    /// `None`: an earlier leader has accepted the registration, and may have refused others.
    registered_host: Option<String>,
    failed: BTreeSet<Uuid>,
    refused: BTreeSet<Uuid>,
}

impl DirectoryOwners {
    /// Notes a decided request of a broker at this host.
    pub(super) fn note_request(
        &mut self,
        image: &Image,
        request: BrokerRequest<'_>,
        host: &str,
        refusal: Option<&Refusal>,
    ) {
        if self.0.len() >= image.brokers().len() + UNREGISTERED_MAX {
            self.0.retain(|id, _| image.broker(*id).is_some());
        }
        if let BrokerRequest::Registration(request) = request {
            let known = self.0.entry(request.broker_id).or_default();
            match refusal.map(|refusal| refusal.code) {
                None => {
                    known.registered_host = Some(host.to_owned());
                    known.failed.clear();
                    known.refused.retain(|id| !request.log_dirs.contains(id));
                }
                Some(ResponseError::ClusterAuthorizationFailed) => {}
                Some(_) => add_directories(&mut known.refused, &request.log_dirs),
            }
        } else if let BrokerRequest::Heartbeat(request) = request
            && refusal.is_none()
        {
            let known = self.0.entry(request.broker_id).or_default();
            add_directories(&mut known.failed, &request.offline_log_dirs);
        }
    }

    /// Refuses a request from this host that names a directory of another process than the registered one.
    pub(super) fn check(
        &self,
        image: &Image,
        request: &AssignReplicasToDirsRequest,
        host: &str,
    ) -> Result<(), Refusal> {
        // The decision refuses a broker that is not registered.
        let Some(broker) = image.broker(request.broker_id) else { return Ok(()) };
        let is_own = |id: Uuid| {
            is_online(broker, id)
                || directory::is_reserved(id)
                || self.0.get(&broker.id).is_some_and(|known| {
                    let is_registered_host = known.registered_host.as_deref() == Some(host);
                    known.failed.contains(&id) || is_registered_host && !known.refused.contains(&id)
                })
        };
        let Some(other) = request.directories.iter().find(|it| !is_own(it.id)) else {
            return Ok(());
        };
        let text = format!(
            "Directory {} does not belong to the registered process of broker {}.",
            base64(other.id),
            broker.id.0
        );
        Err(Refusal::new(ResponseError::StaleBrokerEpoch, text))
    }
}

/// At the limit, the new directories replace the earlier ones.
fn add_directories(directories: &mut BTreeSet<Uuid>, new_ids: &[Uuid]) {
    if directories.len() + new_ids.len() > DIRECTORIES_MAX {
        directories.clear();
    }
    directories.extend(new_ids.iter().take(DIRECTORIES_MAX));
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::assign_replicas_to_dirs_request::DirectoryData;
    use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest};

    use super::*;
    use yakt_core::base::refusal;
    use yakt_core::rules::access::authorize::AclResource;
    use yakt_core::rules::test_cluster::{TestCluster, directory_id};

    #[test]
    fn unregistered_directory_counts_only_for_the_registered_process() {
        let image = TestCluster::new().with_brokers(1).image;
        let (id, own, other) = (BrokerId(1), directory_id(1), directory_id(7));
        let registration =
            |dir| BrokerRegistrationRequest::default().with_broker_id(id).with_log_dirs(vec![dir]);
        let counts = |owners: &DirectoryOwners, dir, host| {
            let request = AssignReplicasToDirsRequest::default()
                .with_broker_id(id)
                .with_directories(vec![DirectoryData::default().with_id(dir)]);
            owners.check(&image, &request, host).is_ok()
        };
        let mut owners = DirectoryOwners::default();
        assert!(counts(&owners, own, "a") && counts(&owners, directory::LOST, "a"));
        assert!(!counts(&owners, other, "a"), "an earlier leader may have refused it");
        owners.note_request(&image, BrokerRequest::Registration(&registration(own)), "a", None);
        let denial = AclResource::Cluster.refusal();
        owners.note_request(
            &image,
            BrokerRequest::Registration(&registration(other)),
            "b",
            Some(&denial),
        );
        assert!(counts(&owners, other, "a") && !counts(&owners, other, "b"));
        let refusal = refusal::duplicate_broker_registration();
        owners.note_request(
            &image,
            BrokerRequest::Registration(&registration(other)),
            "a",
            Some(&refusal),
        );
        owners.note_request(&image, BrokerRequest::Registration(&registration(own)), "a", None);
        let heartbeat =
            BrokerHeartbeatRequest::default().with_broker_id(id).with_offline_log_dirs(vec![other]);
        owners.note_request(&image, BrokerRequest::Heartbeat(&heartbeat), "a", Some(&refusal));
        assert!(!counts(&owners, other, "a"));
        for mut owners in [owners, DirectoryOwners::default()] {
            owners.note_request(&image, BrokerRequest::Heartbeat(&heartbeat), "a", None);
            assert!(counts(&owners, other, "a"), "it has failed");
        }
    }
}
