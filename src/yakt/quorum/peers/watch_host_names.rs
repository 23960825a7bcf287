//! Has the host names of the other controllers resolved before they are needed. A follower first connects to another
//! follower when the leader has failed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::quorum_context::QuorumContext;
use yakt_core::settings::Settings;

/// How soon the name of a new member is watched.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the node stops.
pub(crate) async fn watch_host_names(context: QuorumContext, settings: Arc<Settings>) {
    loop {
        let names = peer_host_names(&context, &settings);
        context.connection_security().name_resolver().watch_names(&names);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The hosts of the other members, of the other configured voters, and of the bootstrap servers; also this node's own, if
/// connections to these should come from it.
fn peer_host_names(context: &QuorumContext, settings: &Settings) -> BTreeSet<String> {
    let security = context.connection_security();
    let members = context
        .membership()
        .other_members()
        .into_iter()
        .filter_map(|id| context.membership().member(id));
    let member_hosts =
        members.filter_map(|member| Some(security.endpoint(&member.endpoints).ok()?.host.clone()));
    let voters = settings.controller_quorum_voters.iter();
    let voter_hosts = voters.filter(|(id, ..)| *id != settings.node_id).map(|(_, host, _)| host);
    let server_hosts = settings.controller_quorum_bootstrap_servers.iter().map(|(host, _)| host);
    let mut names: BTreeSet<_> =
        member_hosts.chain(voter_hosts.chain(server_hosts).cloned()).collect();
    names.extend(security.own_host().filter(|_| !names.is_empty()).map(str::to_owned));
    names
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::quorum::encoding::peer_messages::ReplicaKey;
    use crate::quorum::openraft_types::{Member, Membership};
    use crate::security::ConnectionSecurity;
    use yakt_core::base::ids::{BrokerId, Uuid};

    #[test]
    fn names_of_other_members_and_configured_servers_are_watched() {
        let local_key = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(1) };
        let security = ConnectionSecurity::none();
        let context = QuorumContext::new("c".to_owned(), local_key, security, BTreeMap::new());
        let members = [(1, "own"), (2, "voter"), (3, "learner")];
        let members = BTreeMap::from(members.map(|(id, host)| (id, Member::from_address(host, 1))));
        context.set_membership(&Membership::new(vec![BTreeSet::from([1, 2])], members).unwrap());
        let voter = |id, host: &str| (BrokerId(id), host.to_owned(), 1);
        let settings = Settings {
            node_id: BrokerId(1),
            controller_quorum_voters: vec![voter(1, "own"), voter(2, "configured")],
            controller_quorum_bootstrap_servers: vec![("bootstrap".to_owned(), 1)],
            ..Settings::default()
        };
        let names = Vec::from_iter(peer_host_names(&context, &settings));
        assert_eq!(names, ["bootstrap", "configured", "learner", "voter"]);
    }
}
