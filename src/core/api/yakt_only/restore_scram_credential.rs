//! Restores a user's SCRAM credential from an earlier state. Kafka's own request needs the salted password,
//! which the metadata does not contain.

use std::fmt;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::base::features::gate;
use crate::base::refusal::{self, Refusal};
use crate::records::UserScramCredentialRecord;
use crate::rules::access::derive_scram_keys::{ITERATIONS, ScramHash};
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext};

/// The credential with the fields of its record.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreScramCredential {
    name: String,
    mechanism: i8,
    salt: Vec<u8>,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
    iterations: i32,
}

/// Omits the keys, which are secret.
impl fmt::Debug for RestoreScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SetUser({:?})", self.name)
    }
}

impl From<UserScramCredentialRecord> for RestoreScramCredential {
    fn from(record: UserScramCredentialRecord) -> Self {
        Self {
            name: record.name,
            mechanism: record.mechanism,
            salt: record.salt.0,
            stored_key: record.stored_key.0,
            server_key: record.server_key.0,
            iterations: record.iterations,
        }
    }
}

impl RestoreScramCredential {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let Self { name, mechanism, salt, stored_key, server_key, iterations } = self.clone();
        if metadata_version(ctx.image) < gate::SCRAM {
            return Err(refusal::unsupported_version(
                "At this metadata.version no user has a SCRAM credential.",
            ));
        }
        let is_known = ScramHash::from_code(mechanism).is_some();
        let is_complete = !name.is_empty() && !stored_key.is_empty() && !server_key.is_empty();
        if !is_known || !is_complete || !ITERATIONS.contains(&iterations) {
            let text = format!("The SCRAM credential for {name} is invalid.");
            return Err(Refusal::new(ResponseError::UnacceptableCredential, text));
        }
        let record = UserScramCredentialRecord {
            name,
            mechanism,
            salt: salt.into(),
            stored_key: stored_key.into(),
            server_key: server_key.into(),
            iterations,
        };
        Ok(Decision::write(vec![record.into()], YaktResponse::Nothing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn scram_credential_is_validated_and_restored() {
        let mut fixture = TestCluster::new().clear_records();
        let credential = ScramHash::Sha256.credential("alice", vec![1; 8], b"salted", 4_096);
        let request = RestoreScramCredential::from(credential.clone());
        assert_eq!(format!("{request:?}"), r#"SetUser("alice")"#);
        let decision = request.decide(&fixture.decision_context(0)).expect("it may");
        fixture.apply_decision(decision);
        let stored_credential = fixture.image.scram_credential(credential.mechanism, "alice");
        assert_eq!(stored_credential.map(|entry| &entry.value), Some(&credential));
        for invalid_request in [
            RestoreScramCredential { mechanism: 7, ..request.clone() },
            RestoreScramCredential { iterations: 1, ..request.clone() },
            RestoreScramCredential { stored_key: Vec::new(), ..request.clone() },
            RestoreScramCredential::default(),
        ] {
            let refusal =
                invalid_request.decide(&fixture.decision_context(0)).expect_err("it is refused");
            assert_eq!(refusal.code, ResponseError::UnacceptableCredential);
        }
    }
}
