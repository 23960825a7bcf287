//! AlterUserScramCredentials (51): sets and removes SCRAM credentials; all valid changes are one batch.
//!
//! A user may be listed only once, for any mechanism. The response has Kafka's order: removed, set, then
//! refused credentials, each ordered by name (`ScramControlManager.alterCredentials`, 4.3.1).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::{WriteRequest, check_element_count, check_record_count, message};
use crate::base::features::gate;
use crate::base::refusal::{self, Refusal};
use crate::records::{Record, RemoveUserScramCredentialRecord};
use crate::rules::access::derive_scram_keys::{ITERATIONS, ScramHash};
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for AlterUserScramCredentialsRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<AlterUserScramCredentialsResponse>, Refusal> {
        check_element_count(self.deletions.len() + self.upsertions.len())?;
        let mut changes = CredentialChanges::default();
        for deletion in &self.deletions {
            changes.add_change(&deletion.name, || remove_credential(ctx, deletion));
        }
        for upsertion in &self.upsertions {
            changes.add_change(&upsertion.name, || upsert_credential(ctx, upsertion));
        }
        changes.into_decision()
    }

    fn refuse(&self, refusal: &Refusal) -> AlterUserScramCredentialsResponse {
        let deleted_users = self.deletions.iter().map(|deletion| &deletion.name);
        let users: BTreeSet<_> =
            deleted_users.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
        let results = users.into_iter().map(|user| user_result(user, Some(refusal)));
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

/// The change or the error of each user in the request.
#[derive(Default)]
struct CredentialChanges<'a>(BTreeMap<&'a StrBytes, Result<Record, Refusal>>);

impl<'a> CredentialChanges<'a> {
    /// A user that is listed again keeps its first error, or gets one.
    fn add_change(&mut self, user: &'a StrBytes, change: impl FnOnce() -> Result<Record, Refusal>) {
        let outcome = match self.0.remove(user) {
            None => change(),
            Some(Ok(_)) => Err(Refusal::new(
                ResponseError::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
            Some(error) => error,
        };
        self.0.insert(user, outcome);
    }

    fn into_decision(self) -> Result<Decision<AlterUserScramCredentialsResponse>, Refusal> {
        let mut removal_results = Vec::new();
        let mut upsert_results = Vec::new();
        let mut error_results = Vec::new();
        let mut records = Vec::new();
        for (user, outcome) in self.0 {
            let group = match &outcome {
                Ok(Record::RemoveUserScramCredential(_)) => &mut removal_results,
                Ok(_) => &mut upsert_results,
                Err(_) => &mut error_results,
            };
            group.push(user_result(user, outcome.as_ref().err()));
            records.extend(outcome);
        }
        check_record_count(&records)?;
        records.sort_by_key(|record| !matches!(record, Record::RemoveUserScramCredential(_)));
        let results = [removal_results, upsert_results, error_results].concat();
        let response = AlterUserScramCredentialsResponse::default().with_results(results);
        Ok(Decision::write(records, response))
    }
}

fn remove_credential(
    ctx: &DecisionContext<'_>,
    deletion: &ScramCredentialDeletion,
) -> Result<Record, Refusal> {
    check_user_and_mechanism(ctx, &deletion.name, deletion.mechanism)?;
    let mechanism = deletion.mechanism;
    let name = deletion.name.to_string();
    if ctx.image.scram_credential(mechanism, &name).is_none() {
        return Err(Refusal::new(
            ResponseError::ResourceNotFound,
            "Attempt to delete a user credential that does not exist",
        ));
    }
    Ok(RemoveUserScramCredentialRecord { name, mechanism }.into())
}

fn upsert_credential(
    ctx: &DecisionContext<'_>,
    upsertion: &ScramCredentialUpsertion,
) -> Result<Record, Refusal> {
    let mechanism = check_user_and_mechanism(ctx, &upsertion.name, upsertion.mechanism)?;
    let iterations = upsertion.iterations;
    if iterations < *ITERATIONS.start() {
        return Err(unacceptable_credential_error("Too few iterations"));
    }
    if iterations > *ITERATIONS.end() {
        return Err(unacceptable_credential_error("Too many iterations"));
    }
    // Java cannot make a key of an empty password, so Kafka returns UNKNOWN_SERVER_ERROR.
    if upsertion.salted_password.is_empty() {
        return Err(unacceptable_credential_error("The salted password must not be empty"));
    }
    let salt = upsertion.salt.to_vec();
    let salted_password = &upsertion.salted_password;
    let credential = mechanism.credential(&upsertion.name, salt, salted_password, iterations);
    Ok(credential.into())
}

fn check_user_and_mechanism(
    ctx: &DecisionContext<'_>,
    user: &str,
    mechanism: i8,
) -> Result<ScramHash, Refusal> {
    if ctx.image.features().metadata_version() < Some(gate::SCRAM) {
        return Err(refusal::unsupported_version(
            "The current metadata.version does not support SCRAM",
        ));
    }
    if user.is_empty() {
        return Err(unacceptable_credential_error("Username must not be empty"));
    }
    ScramHash::from_code(mechanism).ok_or_else(|| {
        let code = ResponseError::UnsupportedSaslMechanism;
        Refusal::new(code, "Unknown SCRAM mechanism")
    })
}

fn unacceptable_credential_error(reason: &'static str) -> Refusal {
    Refusal::new(ResponseError::UnacceptableCredential, reason)
}

fn user_result(user: &StrBytes, refusal: Option<&Refusal>) -> AlterUserScramCredentialsResult {
    AlterUserScramCredentialsResult::default()
        .with_user(user.clone())
        .with_error_code(refusal.map_or(0, Refusal::code))
        .with_error_message(refusal.and_then(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::REQUEST_ELEMENTS_MAX;
    use crate::base::features::METADATA_VERSION_MIN;
    use crate::rules::test_cluster::TestCluster;

    fn str_bytes(text: &str) -> StrBytes {
        StrBytes::from_string(text.to_owned())
    }

    /// `-user/mechanism` removes a credential. `user/mechanism/iterations` sets one with the password
    /// `secret`, or with an empty one if a slash follows.
    fn credentials_request(changes: &[&str]) -> AlterUserScramCredentialsRequest {
        let mut request = AlterUserScramCredentialsRequest::default();
        for change in changes {
            let fields: Vec<&str> = change.split('/').collect();
            let mechanism = fields[1].parse().unwrap();
            if let Some(user) = fields[0].strip_prefix('-') {
                let deletion = ScramCredentialDeletion::default()
                    .with_name(str_bytes(user))
                    .with_mechanism(mechanism);
                request.deletions.push(deletion);
            } else {
                let upsertion = ScramCredentialUpsertion::default()
                    .with_name(str_bytes(fields[0]))
                    .with_mechanism(mechanism)
                    .with_iterations(fields[2].parse().unwrap())
                    .with_salt("salt".into())
                    .with_salted_password(if fields.len() > 3 { "" } else { "secret" }.into());
                request.upsertions.push(upsertion);
            }
        }
        request
    }

    /// Sends the request, and checks `user:code` of the response and `name/mechanism` of the stored
    /// credentials.
    #[track_caller]
    fn assert_alter_credentials(
        fixture: &mut TestCluster,
        changes: &[&str],
        expected_results: &str,
        expected_credentials: &str,
    ) {
        let response = fixture.send_request(&credentials_request(changes), 0);
        let results = response.results.iter();
        let results = results.map(|result| format!("{}:{}", result.user, result.error_code));
        assert_eq!(results.collect::<Vec<_>>().join(" "), expected_results);
        let stored_credentials = fixture.image.scram_credentials();
        let stored_credentials = stored_credentials
            .map(|credential| format!("{}/{}", credential.name, credential.mechanism));
        assert_eq!(stored_credentials.collect::<Vec<_>>().join(" "), expected_credentials);
    }

    #[test]
    fn credentials_are_set_and_removed() {
        let mut fixture = TestCluster::new();
        assert_alter_credentials(
            &mut fixture,
            &["bob/2/8192", "alice/1/4096"],
            "alice:0 bob:0",
            "alice/1 bob/2",
        );
        assert_alter_credentials(
            &mut fixture,
            &["alice/2/16384"],
            "alice:0",
            "alice/1 alice/2 bob/2",
        );
        let changes = ["zoe/1/4096", "-bob/2", "-nobody/1"];
        assert_alter_credentials(
            &mut fixture,
            &changes,
            "bob:0 zoe:0 nobody:91",
            "alice/1 zoe/1 alice/2",
        );
        assert_alter_credentials(&mut fixture, &[], "", "alice/1 zoe/1 alice/2");
    }

    #[test]
    fn errors_are_reported_per_user() {
        let changes = [
            "/1/4096",
            "-/1",
            "low/1/4095",
            "high/2/16385",
            "odd/3/4096",
            "-odder/0",
            "empty/1/4096/",
            "-absent/2",
            "fine/1/4096",
        ];
        let expected = "fine:0 :93 absent:91 empty:93 high:93 low:93 odd:33 odder:33";
        assert_alter_credentials(&mut TestCluster::new(), &changes, expected, "fine/1");
    }

    #[test]
    fn duplicate_user_is_not_altered() {
        let mut fixture = TestCluster::new();
        assert_alter_credentials(&mut fixture, &["a/1/4096"], "a:0", "a/1");
        assert_alter_credentials(&mut fixture, &["-a/1", "-a/1"], "a:92", "a/1");
        assert_alter_credentials(&mut fixture, &["-a/1", "a/2/4096"], "a:92", "a/1");
        assert_alter_credentials(
            &mut fixture,
            &["b/1/4096", "b/2/4096", "b/1/4096"],
            "b:92",
            "a/1",
        );
        // Only the first error of a user is returned.
        assert_alter_credentials(&mut fixture, &["-a/2", "a/1/4096", "a/9/4096"], "a:91", "a/1");
    }

    #[test]
    fn old_metadata_version_rejects_scram() {
        let mut fixture = TestCluster::at_version(METADATA_VERSION_MIN);
        assert_alter_credentials(&mut fixture, &["-a/9", "b/1/4096"], "a:35 b:35", "");
        assert_alter_credentials(
            &mut TestCluster::at_version(gate::SCRAM),
            &["b/1/4096"],
            "b:0",
            "b/1",
        );
    }

    #[test]
    fn oversized_request_is_rejected() {
        let users: Vec<String> = (0..=10_000).map(|index| format!("u{index}/1/4096")).collect();
        let users: Vec<&str> = users.iter().map(String::as_str).collect();
        let response = TestCluster::new().send_request(&credentials_request(&users), 0);
        assert_eq!(response.results.len(), 10_001);
        assert!(response.results.iter().all(|result| result.error_code == 44));
        // Also if nothing would be written.
        assert_alter_credentials(
            &mut TestCluster::new(),
            &["-a/1"; REQUEST_ELEMENTS_MAX + 1],
            "a:44",
            "",
        );
    }

    #[test]
    fn salted_password_is_not_stored() {
        let mut fixture = TestCluster::new();
        assert_alter_credentials(&mut fixture, &["a/1/4096"], "a:0", "a/1");
        let record = fixture.image.scram_credential(1, "a").unwrap();
        assert!(record.stored_key.0 != b"secret" && record.server_key.0 != b"secret");
        assert_eq!(
            (record.salt.0.as_slice(), record.stored_key.0.len(), record.server_key.0.len()),
            (&b"salt"[..], 32, 32)
        );
    }
}
