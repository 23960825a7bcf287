//! `--initial-controllers id@host:port:directory-id,…`: the voters of a new quorum (`DynamicVoters.parse`,
//! 4.3.1).

use anyhow::{Context, ensure};

use yakt_core::base::ids::{BrokerId, Endpoint, Voter, directory, parse_base64};
use yakt_core::base::text::normalization::list;
use yakt_core::settings::listeners::{VOTERS_MAX, host_port};

/// Reads the option. `listener` is the name of the first controller listener, which all voters share.
pub(crate) fn parse(text: &str, listener: &str) -> anyhow::Result<Vec<Voter>> {
    let mut voters: Vec<Voter> = Vec::new();
    for entry in list(text) {
        let voter = parse_voter(entry, listener).with_context(|| {
            format!("--initial-controllers: it must be id@host:port:directory-id,..., but {entry} is not")
        })?;
        // A voter is the pair of both ids, so several may have the same directory id.
        ensure!(
            voters.iter().all(|other_voter| other_voter.id != voter.id),
            "--initial-controllers: each voter must have an id of its own, but that of {entry} is used twice"
        );
        voters.push(voter);
    }
    ensure!(!voters.is_empty(), "--initial-controllers: it must name at least one voter");
    ensure!(
        voters.len() <= VOTERS_MAX,
        "--initial-controllers: it must name at most {VOTERS_MAX} voters"
    );
    voters.sort_by_key(|voter| voter.id);
    Ok(voters)
}

fn parse_voter(entry: &str, listener: &str) -> Option<Voter> {
    let (id, remaining_text) = entry.split_once('@')?;
    let (address, directory_id) = remaining_text.rsplit_once(':')?;
    let id = id.parse().ok().filter(|id| *id >= 0)?;
    let (host, port) = host_port(address).filter(|(host, port)| !host.is_empty() && *port != 0)?;
    let directory_id = parse_base64(directory_id).filter(|id| !directory::is_reserved(*id))?;
    let endpoint = Endpoint { name: listener.to_owned(), host, port };
    Some(Voter { id: BrokerId(id), directory_id, endpoints: vec![endpoint] })
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "JEXY6aqzQY-32P5TStzaFg";
    const B: &str = "MvDxzVmcRsaTz33bUuRU6A";

    #[test]
    fn voters_are_sorted_by_id() {
        let voters =
            parse(&format!("1@[::1]:8083:{B},0@example.com:8082:{A}"), "CTRL").expect("valid");
        assert_eq!(voters.iter().map(|voter| voter.id.0).collect::<Vec<_>>(), [0, 1]);
        assert_eq!(voters[1].directory_id, parse_base64(B).expect("a uuid"));
        let endpoint = Endpoint { name: "CTRL".to_owned(), host: "::1".to_owned(), port: 8083 };
        assert_eq!(voters[1].endpoints, [endpoint]);
    }

    /// Base64 drops the last four bits of these ids.
    #[test]
    fn voters_may_have_the_same_directory_id() {
        let voters = parse("0@a:1:0000000000-00000000000,1@b:1:0000000000-00000000001", "CTRL");
        let voters = voters.expect("valid");
        assert_eq!((voters.len(), voters[0].directory_id), (2, voters[1].directory_id));
    }

    #[test]
    fn invalid_voters_are_rejected() {
        for invalid_option in [
            String::new(),
            format!("0@example.com:{A}"),
            format!("example.com:8082:{A}"),
            "0@example.com:8082:xyz".to_owned(),
            "0@example.com:8082:AAAAAAAAAAAAAAAAAAAAAQ".to_owned(),
            format!("-1@example.com:8082:{A}"),
            format!("0@a:1:{A},0@b:2:{B}"),
        ] {
            parse(&invalid_option, "CTRL").expect_err(&invalid_option);
        }
    }
}
