//! Describes changes of the voters for the log.

use std::fmt::Write;

use crate::system::sockets::host_name;
use yakt_core::base::ids::{BrokerId, Voter};
use yakt_core::settings::listeners::LOCALHOST;
use yakt_core::settings::listeners::join;

/// The procedure for a broker that cannot use the listener names or addresses in the log.
pub(crate) const BROKER_REPAIR_SECTION: &str =
    "\"A broker does not find the controllers\" in docs/operate.md";

/// One sentence for each change of the voters; the voters themselves if there were none before.
pub(crate) fn describe_voter_changes(old_voters: &[Voter], new_voters: &[Voter]) -> Vec<String> {
    let ids: Vec<_> = new_voters.iter().map(|voter| voter.id.0.to_string()).collect();
    let ids = ids.join(", ");
    if old_voters.is_empty() {
        let initial_line =
            (!new_voters.is_empty()).then(|| format!("the voters of the quorum are {ids}"));
        return initial_line.into_iter().collect();
    }
    let change_lines = new_voters.iter().filter_map(|voter| {
        let address = voter
            .endpoints
            .first()
            .map(|endpoint| join(&endpoint.host, endpoint.port))
            .unwrap_or_default();
        let id = voter.id.0;
        match old_voters.iter().find(|old_voter| old_voter.id == voter.id) {
            None => Some(format!("node {id} at {address} is now a voter")),
            // At the first start few directory ids are known.
            Some(old_voter)
                if !old_voter.directory_id.is_nil()
                    && old_voter.directory_id != voter.directory_id =>
            {
                Some(format!("voter {id} now has a new directory"))
            }
            Some(old_voter) if old_voter.endpoints != voter.endpoints => {
                Some(format!("voter {id} is now at {address}"))
            }
            Some(_) => None,
        }
    });
    let is_removed = |old_voter: &&Voter| !new_voters.iter().any(|voter| voter.id == old_voter.id);
    let removed_voters = old_voters.iter().filter(is_removed);
    let removal_lines =
        removed_voters.map(|voter| format!("node {} is no longer a voter", voter.id.0));
    let mut lines: Vec<String> = change_lines.chain(removal_lines).collect();
    if let Some(last_line) = lines.last_mut() {
        write!(last_line, "; the voters are {ids}").expect("a String takes everything");
    }
    lines
}

/// What brokers need if this voter has moved or renamed a listener. A broker prefers the voters in its own copy of the
/// metadata log to `controller.quorum.voters`.
pub(crate) fn advice_after_address_change(
    local_id: BrokerId,
    old_voters: &[Voter],
    new_voters: &[Voter],
) -> Option<String> {
    let address =
        |voter: &Voter| voter.endpoints.first().map(|endpoint| join(&endpoint.host, endpoint.port));
    let old_voter = old_voters.iter().find(|voter| voter.id == local_id)?;
    let new_voter = new_voters.iter().find(|voter| voter.id == local_id)?;
    let (old_address, new_address) = (address(old_voter)?, address(new_voter)?);
    let servers = new_voters.iter().filter_map(address).collect::<Vec<_>>().join(",");
    // Formatting writes "localhost" for a listener on all interfaces, and the first start replaces that by the host name.
    let has_moved = !new_voter.endpoints.iter().any(|it| {
        join(&it.host, it.port) == old_address
            || join(LOCALHOST, it.port) == old_address && it.host == host_name()
    });
    let after_move = has_moved.then(|| {
        format!(
            "this controller has moved from {old_address} to {new_address}. Brokers that reach no controller at an old \
             address need controller.quorum.bootstrap.servers={servers}: a changed controller.quorum.voters is not enough"
        )
    });
    let advice = [after_move, advice_after_rename(old_voter, new_voter, &servers)];
    advice.into_iter().flatten().reduce(|first, second| format!("{first}. Also, {second}"))
}

/// A starting broker takes the leader from its `quorum-state`, and exits if its copy of the log lacks its listener name for
/// that voter. Without the file it asks the bootstrap servers.
fn advice_after_rename(old_voter: &Voter, new_voter: &Voter, servers: &str) -> Option<String> {
    let names =
        |voter: &Voter| voter.endpoints.iter().map(|it| it.name.clone()).collect::<Vec<_>>();
    let (old_names, new_names) = (names(old_voter), names(new_voter));
    let name = new_names.first()?;
    let is_renamed =
        !old_names.contains(name) || old_names.iter().any(|it| !new_names.contains(it));
    is_renamed.then(|| {
        format!(
            "the listener names of this controller have changed from {} to {}. A broker that uses a removed name, or that \
             is stopped now, can fail at its next start with \"Unknown endpoint for leader\". Stop such a broker, give it \
             controller.listener.names={name} and controller.quorum.bootstrap.servers={servers}, and delete its file \
             __cluster_metadata-0/quorum-state. See {BROKER_REPAIR_SECTION}",
            old_names.join(","),
            new_names.join(",")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{Endpoint, Uuid};

    /// Voters by id, directory and port.
    fn voters_from_specs(specs: &[(i32, u128, u16)]) -> Vec<Voter> {
        let voter = |(id, directory, port): &(i32, u128, u16)| Voter {
            id: BrokerId(*id),
            directory_id: Uuid::from_u128(*directory),
            endpoints: vec![Endpoint {
                name: "CONTROLLER".to_owned(),
                host: "c".to_owned(),
                port: *port,
            }],
        };
        specs.iter().map(voter).collect()
    }

    #[test]
    fn address_change_advises_new_bootstrap_servers() {
        let (old_voters, new_voters) = (
            voters_from_specs(&[(1, 10, 1), (2, 20, 2)]),
            voters_from_specs(&[(1, 10, 5), (2, 20, 2)]),
        );
        let advice = advice_after_address_change(BrokerId(1), &old_voters, &new_voters).unwrap();
        assert!(advice.contains("need controller.quorum.bootstrap.servers=c:5,c:2:"), "{advice}");
        assert_eq!(advice_after_address_change(BrokerId(2), &old_voters, &new_voters), None);
        assert_eq!(advice_after_address_change(BrokerId(1), &[], &new_voters), None);
    }

    #[test]
    fn host_name_in_place_of_localhost_is_no_move() {
        let at = |host: &str, port| {
            let mut voters = voters_from_specs(&[(1, 10, port)]);
            host.clone_into(&mut voters[0].endpoints[0].host);
            voters
        };
        let has_moved = |(host, port)| {
            advice_after_address_change(BrokerId(1), &at(LOCALHOST, 1), &at(host, port)).is_some()
        };
        assert_eq!(
            [(host_name(), 1), (host_name(), 2), ("other.example", 1)].map(has_moved),
            [false, true, true]
        );
    }

    #[test]
    fn added_removed_and_moved_voters_are_logged() {
        let old_voters = [(1, 10, 1), (2, 20, 2)];
        let check = |new_voters: &[(i32, u128, u16)], expected: &[&str]| {
            assert_eq!(
                describe_voter_changes(
                    &voters_from_specs(&old_voters),
                    &voters_from_specs(new_voters)
                ),
                expected
            );
        };
        check(&old_voters, &[]);
        check(
            &[(1, 10, 1), (2, 20, 2), (3, 30, 3)],
            &["node 3 at c:3 is now a voter; the voters are 1, 2, 3"],
        );
        check(&[(1, 10, 1)], &["node 2 is no longer a voter; the voters are 1"]);
        check(
            &[(1, 10, 5), (2, 21, 2)],
            &["voter 1 is now at c:5", "voter 2 now has a new directory; the voters are 1, 2"],
        );
        assert!(describe_voter_changes(&[], &[]).is_empty());
        assert_eq!(
            describe_voter_changes(&[], &voters_from_specs(&old_voters)),
            ["the voters of the quorum are 1, 2"]
        );
    }
}
