//! Generates requests of users with partial permissions, to compare what is denied and what is hidden. The requests are
//! forwarded as a broker does for its clients, and the ACLs change continuously.

use anyhow::Result;
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;

use super::{Generator, NEVER_FORWARDED, security, str_bytes};
use crate::encoded_request::EncodedRequest;

/// The callers. The ACLs of other requests also use the first one.
const USERS: &[&str] = &["User:alice", "User:alice", "User:bob", "User:carol"];
/// Draws of requests that nobody passes on, before one of them is sent after all.
const DRAWS_MAX: usize = 8;

/// The next request, mostly of a user.
pub(crate) fn draw_user_request(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    if generator.percent_chance(10) {
        return draw_create_acls(generator);
    }
    if generator.percent_chance(2) {
        return security::delete_all_acls();
    }
    let mut encoded_request = super::draw_request(generator)?;
    for _ in 0..DRAWS_MAX {
        if is_forwardable(&encoded_request) {
            return Ok(encoded_request.with_forwarded_principal(generator.pick_one(USERS)));
        }
        encoded_request = super::draw_request(generator)?;
    }
    Ok(encoded_request)
}

/// Tokens are, too, where they are drawn.
fn is_forwardable(encoded_request: &EncodedRequest) -> bool {
    !NEVER_FORWARDED.contains(&encoded_request.api) || encoded_request.is_forwarded()
}

/// CreateAcls of some that apply to what is asked for.
fn draw_create_acls(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let creations = generator.pick_several(|generator| {
        let (kind, name) = match generator.random_below(10) {
            0..=5 => (2, generator.pick_one(&["t1", "t2", "t3", "t", "a", "a.b", "*"])),
            6 | 7 => (4, "kafka-cluster"),
            8 => (3, "*"),
            _ => (7, generator.pick_one(&["User:bob", "User:", "*"])),
        };
        let is_prefix = kind != 4 && name != "*" && generator.percent_chance(40);
        AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_resource_pattern_type(if is_prefix { 4 } else { 3 })
            .with_principal(str_bytes(generator.pick_one(&[
                "User:alice",
                "User:bob",
                "User:carol",
                "User:*",
            ])))
            .with_host(str_bytes(generator.pick_one(&[
                "*",
                "*",
                "*",
                "127.0.0.1",
                "127.0.0.0/8",
                "10.0.0.1",
            ])))
            .with_operation(2 + generator.random_below(14) as i8)
            .with_permission_type(if generator.percent_chance(20) { 2 } else { 3 })
    });
    let request = CreateAclsRequest::default().with_creations(creations);
    EncodedRequest::new(&request, 3)
}
