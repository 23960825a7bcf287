//! Describes changes of the voters for the log.

use std::fmt::Write;

use crate::ids::{BrokerId, Voter};
use crate::settings::listeners::join;

/// One sentence for each change of the voters; the voters themselves if there were none before.
pub(crate) fn describe_voter_changes(before: &[Voter], after: &[Voter]) -> Vec<String> {
    let ids: Vec<_> = after.iter().map(|voter| voter.id.0.to_string()).collect();
    let ids = ids.join(", ");
    if before.is_empty() {
        let initial_line =
            (!after.is_empty()).then(|| format!("the voters of the quorum are {ids}"));
        return initial_line.into_iter().collect();
    }
    let added_or_changed = after.iter().filter_map(|voter| {
        let address = voter
            .endpoints
            .first()
            .map(|endpoint| join(&endpoint.host, endpoint.port))
            .unwrap_or_default();
        let id = voter.id.0;
        match before.iter().find(|old| old.id == voter.id) {
            None => Some(format!("node {id} at {address} is now a voter")),
            // At the first start few directory ids are known.
            Some(old) if !old.directory_id.is_nil() && old.directory_id != voter.directory_id => {
                Some(format!("voter {id} now has a new directory"))
            }
            Some(old) if old.endpoints != voter.endpoints => {
                Some(format!("voter {id} is now at {address}"))
            }
            Some(_) => None,
        }
    });
    let is_removed = |old: &&Voter| !after.iter().any(|voter| voter.id == old.id);
    let removed = before.iter().filter(is_removed);
    let removed = removed.map(|voter| format!("node {} is no longer a voter", voter.id.0));
    let mut lines: Vec<String> = added_or_changed.chain(removed).collect();
    if let Some(last) = lines.last_mut() {
        write!(last, "; the voters are {ids}").expect("a String takes everything");
    }
    lines
}

/// What brokers need if this voter has moved. A broker prefers the voters in its own copy of the metadata log to
/// `controller.quorum.voters`.
pub(crate) fn advice_after_move(
    local_id: BrokerId,
    before: &[Voter],
    after: &[Voter],
) -> Option<String> {
    let address =
        |voter: &Voter| voter.endpoints.first().map(|endpoint| join(&endpoint.host, endpoint.port));
    let local_address =
        |voters: &[Voter]| voters.iter().find(|voter| voter.id == local_id).and_then(address);
    let (previous, current) = (local_address(before)?, local_address(after)?);
    let servers: Vec<_> = after.iter().filter_map(address).collect();
    (previous != current).then(|| {
        format!(
            "this controller has moved from {previous} to {current}. Brokers that reach no controller at an old \
             address need controller.quorum.bootstrap.servers={}: a changed controller.quorum.voters is not enough",
            servers.join(",")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Endpoint, Uuid};

    /// Voters by id, directory and port.
    fn voters(specs: &[(i32, u128, u16)]) -> Vec<Voter> {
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
    fn moved_controller_advises_broker_config() {
        let (before, after) =
            (voters(&[(1, 10, 1), (2, 20, 2)]), voters(&[(1, 10, 5), (2, 20, 2)]));
        let advice = advice_after_move(BrokerId(1), &before, &after).unwrap();
        assert!(advice.contains("need controller.quorum.bootstrap.servers=c:5,c:2:"), "{advice}");
        assert_eq!(advice_after_move(BrokerId(2), &before, &after), None);
        assert_eq!(advice_after_move(BrokerId(1), &[], &after), None);
    }

    #[test]
    fn added_removed_and_moved_voters_are_logged() {
        let before = [(1, 10, 1), (2, 20, 2)];
        let check = |after: &[(i32, u128, u16)], expected: &[&str]| {
            assert_eq!(describe_voter_changes(&voters(&before), &voters(after)), expected);
        };
        check(&before, &[]);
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
            describe_voter_changes(&[], &voters(&before)),
            ["the voters of the quorum are 1, 2"]
        );
    }
}
