//! DescribeUserScramCredentials (50): the mechanisms and iteration counts of users, never salts or keys
//! (`ScramImage.describe`, 4.3.1).

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::api::ReadRequest;
use crate::rules::ReadContext;
use crate::rules::access::derive_scram_keys::ScramHash;

impl ReadRequest for DescribeUserScramCredentialsRequest {
    /// Null or an empty list means all users. A user that is listed twice or has no credentials gets an
    /// error.
    fn answer(&self, view: &ReadContext<'_>) -> DescribeUserScramCredentialsResponse {
        let mut user_counts: BTreeMap<&str, usize> = BTreeMap::new();
        for user in self.users.iter().flatten() {
            *user_counts.entry(&user.name).or_default() += 1;
        }
        if user_counts.is_empty() {
            user_counts = view.image.scram_credentials().map(|entry| (&*entry.name, 1)).collect();
        }
        let results = user_counts.into_iter().map(|(user, count)| {
            let result = DescribeUserScramCredentialsResult::default()
                .with_user(user.to_owned().into())
                .with_error_message(Some("".into()));
            let credentials = ScramHash::ALL
                .iter()
                .filter_map(|hash| view.image.scram_credential(*hash as i8, user));
            let infos = credentials.map(|credential| {
                CredentialInfo::default()
                    .with_mechanism(credential.mechanism)
                    .with_iterations(credential.iterations)
            });
            match Some(infos.collect::<Vec<_>>()).filter(|infos| !infos.is_empty()) {
                _ if count > 1 => user_error_result(
                    result,
                    ResponseError::DuplicateResource,
                    format!(
                        "Cannot describe SCRAM credentials for the same user twice in a single \
                         request: {user}"
                    ),
                ),
                Some(infos) => result.with_credential_infos(infos),
                None => user_error_result(
                    result,
                    ResponseError::ResourceNotFound,
                    format!("Attempt to describe a user credential that does not exist: {user}"),
                ),
            }
        });
        DescribeUserScramCredentialsResponse::default()
            .with_error_message(Some("".into()))
            .with_results(results.collect())
    }

    fn max_items_in_response(&self, view: &ReadContext<'_>) -> usize {
        match self.users.as_deref().unwrap_or_default() {
            [] => view.image.credential_count(),
            users => users.len(),
        }
    }
}

fn user_error_result(
    result: DescribeUserScramCredentialsResult,
    error: ResponseError,
    text: String,
) -> DescribeUserScramCredentialsResult {
    result.with_error_code(error.code()).with_error_message(Some(text.into()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;

    use super::*;
    use crate::api::testing::ReadFixture;
    use crate::records::UserScramCredentialRecord;

    /// Checks `user!error:mechanism/iterations` of every user in the response.
    #[track_caller]
    fn assert_described_users(users: Option<&[&str]>, expected: &str) {
        let credential = |name: &str, mechanism, iterations| {
            let record = UserScramCredentialRecord {
                name: name.to_owned(),
                mechanism,
                iterations,
                ..UserScramCredentialRecord::default()
            };
            record.into()
        };
        let fixture = ReadFixture::from_records(vec![
            credential("frank", 2, 8192),
            credential("alice", 1, 4096),
            credential("alice", 2, 5000),
        ]);
        let user_name = |name: &&str| UserName::default().with_name((*name).to_owned().into());
        let users = users.map(|users| users.iter().map(user_name).collect());
        let request = DescribeUserScramCredentialsRequest::default().with_users(users);
        let actual = fixture.respond(&request, 0).results.into_iter().map(|result| {
            let infos = result
                .credential_infos
                .iter()
                .map(|info| format!("{}/{}", info.mechanism, info.iterations));
            format!("{}!{}:{}", result.user, result.error_code, infos.collect::<Vec<_>>().join(","))
        });
        assert_eq!(actual.collect::<Vec<_>>().join(" "), expected);
    }

    #[test]
    fn users_are_described_with_their_mechanisms() {
        let all_users = "alice!0:1/4096,2/5000 frank!0:2/8192";
        assert_described_users(None, all_users);
        assert_described_users(Some(&[]), all_users);
        assert_described_users(Some(&["frank"]), "frank!0:2/8192");
        assert_described_users(
            Some(&["nobody", "alice", "frank", "frank"]),
            "alice!0:1/4096,2/5000 frank!92: nobody!91:",
        );
    }
}
