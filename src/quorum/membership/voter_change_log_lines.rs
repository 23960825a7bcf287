//! Describes changes of the voters for the log.

use std::fmt::Write;

use crate::ids::{BrokerId, Voter};
use crate::settings::listeners::join;

/// One sentence for each change of the voters; the voters themselves if there were none before.
pub(crate) fn of_voters(before: &[Voter], now: &[Voter]) -> Vec<String> {
    let ids: Vec<_> = now.iter().map(|voter| voter.id.0.to_string()).collect();
    let ids = ids.join(", ");
    if before.is_empty() {
        let first = (!now.is_empty()).then(|| format!("the voters of the quorum are {ids}"));
        return first.into_iter().collect();
    }
    let came = now.iter().filter_map(|voter| {
        let place = voter.endpoints.first().map(|it| join(&it.host, it.port)).unwrap_or_default();
        let id = voter.id.0;
        match before.iter().find(|old| old.id == voter.id) {
            None => Some(format!("node {id} at {place} is now a voter")),
            // At the first start few directory ids are known.
            Some(old) if !old.directory_id.is_nil() && old.directory_id != voter.directory_id => {
                Some(format!("voter {id} now has a new directory"))
            }
            Some(old) if old.endpoints != voter.endpoints => {
                Some(format!("voter {id} is now at {place}"))
            }
            Some(_) => None,
        }
    });
    let is_gone = |old: &&Voter| !now.iter().any(|voter| voter.id == old.id);
    let went = before.iter().filter(is_gone);
    let went = went.map(|voter| format!("node {} is no longer a voter", voter.id.0));
    let mut news: Vec<String> = came.chain(went).collect();
    if let Some(last) = news.last_mut() {
        write!(last, "; the voters are {ids}").expect("a String takes everything");
    }
    news
}

/// What brokers need if this voter has moved. A broker prefers the voters in its own copy of the metadata log to
/// `controller.quorum.voters`.
pub(crate) fn advice_after_move(own: BrokerId, before: &[Voter], now: &[Voter]) -> Option<String> {
    let address = |voter: &Voter| voter.endpoints.first().map(|it| join(&it.host, it.port));
    let own_address = |voters: &[Voter]| voters.iter().find(|it| it.id == own).and_then(address);
    let (previous, current) = (own_address(before)?, own_address(now)?);
    let servers: Vec<_> = now.iter().filter_map(address).collect();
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
    fn voters(all: &[(i32, u128, u16)]) -> Vec<Voter> {
        let voter = |(id, directory, port): &(i32, u128, u16)| Voter {
            id: BrokerId(*id),
            directory_id: Uuid::from_u128(*directory),
            endpoints: vec![Endpoint {
                name: "CONTROLLER".to_owned(),
                host: "c".to_owned(),
                port: *port,
            }],
        };
        all.iter().map(voter).collect()
    }

    #[test]
    fn moved_controller_names_the_key_for_brokers() {
        let (before, now) = (voters(&[(1, 10, 1), (2, 20, 2)]), voters(&[(1, 10, 5), (2, 20, 2)]));
        let advice = advice_after_move(BrokerId(1), &before, &now).unwrap();
        assert!(advice.contains("need controller.quorum.bootstrap.servers=c:5,c:2:"), "{advice}");
        assert_eq!(advice_after_move(BrokerId(2), &before, &now), None);
        assert_eq!(advice_after_move(BrokerId(1), &[], &now), None);
    }

    #[test]
    fn voters_that_come_go_and_move_are_reported() {
        let before = [(1, 10, 1), (2, 20, 2)];
        let check = |now: &[(i32, u128, u16)], expected: &[&str]| {
            assert_eq!(of_voters(&voters(&before), &voters(now)), expected);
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
        assert!(of_voters(&[], &[]).is_empty());
        assert_eq!(of_voters(&[], &voters(&before)), ["the voters of the quorum are 1, 2"]);
    }
}
