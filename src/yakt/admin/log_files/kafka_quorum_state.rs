//! Apache's `quorum-state`: the epoch of a controller, and the voters if the log does not name them.

use anyhow::{Context, Result};
use serde_json::Value;

use yakt_core::base::ids::{BrokerId, Epoch};

/// Name of the file, in the directory of the metadata log.
pub const FILE: &str = "quorum-state";

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaQuorumState {
    /// The latest epoch in which it took part, with or without a record in the log.
    pub epoch: Epoch,
    /// The voters of `controller.quorum.voters`; empty if the log names them.
    pub voters: Vec<BrokerId>,
}

impl KafkaQuorumState {
    /// Reads the file's text (`QuorumStateData`, versions 0 and 1).
    pub fn parse(text: &[u8]) -> Result<Self> {
        let json: Value = serde_json::from_slice(text).context("it is no JSON")?;
        let number = |value: &Value, key: &str| {
            let number = value.get(key).and_then(Value::as_i64);
            let number =
                number.and_then(|value| i32::try_from(value).ok()).filter(|value| *value >= 0);
            number.with_context(|| format!("it has no {key}"))
        };
        let epoch = number(&json, "leaderEpoch")?;
        let voters = json.get("currentVoters").and_then(Value::as_array);
        let voters = voters.into_iter().flatten();
        let voters = voters.map(|voter| Ok(BrokerId(number(voter, "voterId")?)));
        Ok(Self { epoch, voters: voters.collect::<Result<_>>()? })
    }
}

/// The file's text for a controller that knows this epoch and has not voted in it.
pub fn text(epoch: Epoch) -> String {
    format!(
        r#"{{"leaderId":-1,"leaderEpoch":{epoch},"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}}"#
    )
}

/// Works like `text`, but with these voters, if the log does not name them.
pub(crate) fn text_with(epoch: Epoch, voters: impl Iterator<Item = BrokerId>) -> String {
    let voters =
        voters.map(|id| format!(r#"{{"voterId":{}}}"#, id.0)).collect::<Vec<_>>().join(",");
    format!(
        r#"{{"clusterId":"","leaderId":-1,"leaderEpoch":{epoch},"votedId":-1,"appliedOffset":0,"currentVoters":[{voters}],"data_version":0}}"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_quorum_state_versions_are_parsed() {
        let voters = vec![BrokerId(3001), BrokerId(3002)];
        let static_quorum = text_with(7, voters.iter().copied());
        assert_eq!(
            KafkaQuorumState::parse(static_quorum.as_bytes()).unwrap(),
            KafkaQuorumState { epoch: 7, voters }
        );
        let dynamic = text(1007);
        assert_eq!(
            KafkaQuorumState::parse(dynamic.as_bytes()).unwrap(),
            KafkaQuorumState { epoch: 1007, voters: vec![] }
        );
        for invalid_json in
            ["", "{}", "[]", r#"{"leaderEpoch":-1}"#, r#"{"leaderEpoch":4294967296}"#]
        {
            KafkaQuorumState::parse(invalid_json.as_bytes()).expect_err(invalid_json);
        }
    }
}
