//! The story commands for authorization and authentication.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::*;
use yakt_core::api::erase;
use yakt_core::base::ids::Secret;
use yakt_core::rules::Caller;
use yakt_core::rules::access::delegation_tokens;
use yakt_core::settings::Settings;

use super::single_leader::LeaderFixture;
use crate::requests::{self, ALLOW, DENY, READ, TOPIC, str_bytes};

const SECRET_KEY: &[u8] = b"story";
const ANY: i8 = 1;

/// What makes ACLs and tokens possible.
pub(super) fn security_settings() -> Settings {
    Settings {
        authorizer_is_set: true,
        delegation_token_secret_key: Some(secret_key()),
        ..Settings::default()
    }
}

fn secret_key() -> Secret {
    SECRET_KEY.to_vec().into()
}

impl LeaderFixture {
    /// Plays a command of this file; `None` if it is none.
    pub(super) fn run_security_command(&mut self, args: &[&str]) -> Option<Vec<String>> {
        let option = |name: &str| {
            let mut options = args.iter().filter_map(|arg| arg.split_once('='));
            options.find(|(key, _)| *key == name).map(|(_, value)| value)
        };
        let ms = |name: &str| {
            option(name).map_or(-1, |hours| hours.parse::<i64>().expect("hours") * 3_600_000)
        };
        Some(match args {
            ["allow", principal, "to-read", topic] => self.create_acl(principal, topic, ALLOW),
            ["deny", principal, "to-read", topic] => self.create_acl(principal, topic, DENY),
            ["remove-acls", "topic", topic] => self.remove_acls(topic),
            ["set-password", user, ..] => {
                let mut request = requests::set_password_request(user, b"salt", b"salted");
                if let Some(iterations) = option("iterations") {
                    request.upsertions[0].iterations = iterations.parse().expect("a number");
                }
                self.send_request(erase(request), 0)
            }
            ["forget-password", user] => {
                let deletion =
                    ScramCredentialDeletion::default().with_name(str_bytes(user)).with_mechanism(1);
                let request =
                    AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
                self.send_request(erase(request), 0)
            }
            ["create-token", user, ..] => {
                let renewer = |name| {
                    CreatableRenewers::default()
                        .with_principal_type("User".into())
                        .with_principal_name(str_bytes(name))
                };
                let request = CreateDelegationTokenRequest::default()
                    .with_renewers(option("renewer").map(renewer).into_iter().collect())
                    .with_max_lifetime_ms(ms("hours"));
                self.send_as_caller(forwarded_caller(user), erase(request), 3)
            }
            ["renew-token", user, ..] => {
                let request = RenewDelegationTokenRequest::default()
                    .with_hmac(self.newest_token_hmac())
                    .with_renew_period_ms(ms("hours"));
                self.send_as_caller(forwarded_caller(user), erase(request), 2)
            }
            ["expire-token", user, ..] => {
                let request = ExpireDelegationTokenRequest::default()
                    .with_hmac(self.newest_token_hmac())
                    .with_expiry_time_period_ms(ms("hours"));
                self.send_as_caller(forwarded_caller(user), erase(request), 2)
            }
            _ => return None,
        })
    }

    fn create_acl(&mut self, principal: &str, topic: &str, permission_type: i8) -> Vec<String> {
        let request =
            requests::create_acl_request((TOPIC, topic), principal, READ, permission_type);
        self.send_request(erase(request), 3)
    }

    fn remove_acls(&mut self, topic: &str) -> Vec<String> {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(2)
            .with_resource_name_filter(Some(str_bytes(topic)))
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        self.send_request(erase(request), 3)
    }

    /// What proves the newest token; of none what proves nothing.
    fn newest_token_hmac(&self) -> Bytes {
        let newest_token =
            self.committed_image.delegation_tokens().max_by_key(|token| token.stamp.offset);
        let id = newest_token.map_or("", |token| token.token_id.as_str());
        delegation_tokens::hmac(&secret_key(), id).into()
    }
}

/// A user that a broker has authenticated.
fn forwarded_caller(user: &str) -> Caller {
    Caller { principal: format!("User:{user}").into(), forwarded: true, ..Caller::internal() }
}
