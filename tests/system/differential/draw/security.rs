//! ACLs, SCRAM credentials, delegation tokens.

use anyhow::Result;
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, CreateDelegationTokenRequest,
    DeleteAclsRequest, DescribeAclsRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use kafka_protocol::protocol::StrBytes;
use sha2::Sha512;

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// `delegation.token.secret.key` of both subjects.
pub(crate) const TOKEN_SECRET: &str = "the tokens' secret";
/// Owner of the first token. Kafka 4.3.1 does not find it again: its publisher takes the first change
/// of tokens after the start for the state before it.
const FIRST_OWNER: &str = "User:first";
/// The principals of ACLs, credentials and tokens.
pub(crate) const PRINCIPALS: &[&str] = &["User:alice", "User:bob", "User:*"];

/// Hosts of ACLs. With a slash they are ranges, from metadata.version 4.4-IV1 on.
const HOSTS: &[&str] = &[
    "*",
    "*",
    "*",
    "127.0.0.1",
    "not a host",
    "",
    "10.0.0.0/8",
    "010.0.0.1/08",
    "2001:db8::/32",
    "10.0.0.0/33",
    "10.0.0/8",
    "::ffff:10.0.0.0/104",
    "host/8",
];

/// CreateAcls.
pub(crate) fn draw_create_acls(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let creations = generator.pick_several(|generator| {
        // ANY and UNKNOWN are for filters; UNKNOWN closes the connection, so it comes seldom.
        let is_invalid = generator.percent_chance(8);
        AclCreation::default()
            .with_resource_type(if is_invalid {
                generator.pick_one(&[0, 1, 9])
            } else {
                generator.pick_one(&[2, 2, 2, 3, 4, 5, 6, 7])
            })
            .with_resource_name(acl_name(generator))
            .with_resource_pattern_type(if is_invalid {
                generator.pick_one(&[1, 2, 3])
            } else {
                generator.pick_one(&[3, 3, 4])
            })
            .with_principal(str_bytes(generator.pick_one(&[
                "User:alice",
                "User:alice",
                "User:bob",
                "User:*",
                "alice",
                "",
                "Group:x",
            ])))
            .with_host(str_bytes(generator.pick_one(HOSTS)))
            .with_operation(if is_invalid {
                generator.pick_one(&[1, 2, 16])
            } else {
                generator.pick_one(&[2, 3, 4, 5, 6, 7, 8, 9, 10, 11])
            })
            .with_permission_type(if is_invalid {
                generator.pick_one(&[1, 2, 3])
            } else {
                generator.pick_one(&[2, 3, 3, 3])
            })
    });
    let mut creations: Vec<AclCreation> = creations;
    // Kafka fails on values meant for filters, and then fails all other entries too: see the epilogue.
    let is_filter_value = |creation: &AclCreation| {
        matches!(creation.resource_pattern_type, 1 | 2)
            || matches!(creation.resource_type, 0 | 1 | 9)
    };
    if let Some(invalid_creation) = creations.iter().find(|creation| is_filter_value(creation)) {
        creations = vec![invalid_creation.clone()];
    }
    let request = CreateAclsRequest::default().with_creations(creations);
    let version = generator.random_version::<CreateAclsRequest>();
    EncodedRequest::new(&request, version)
}

/// CreateAcls of an ACL with nothing wrong in it, and of one whose pattern is for filters.
pub(crate) fn create_valid_and_any_pattern() -> Result<EncodedRequest> {
    let (literal_acl, any_pattern_acl) =
        (valid_acl("t"), valid_acl("t").with_resource_pattern_type(1));
    let request = CreateAclsRequest::default().with_creations(vec![literal_acl, any_pattern_acl]);
    EncodedRequest::new(&request, 3)
}

/// An ACL for a topic, with nothing wrong in it.
pub(crate) fn valid_acl(topic: &str) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(str_bytes(topic))
        .with_resource_pattern_type(3)
        .with_principal(str_bytes("User:eve"))
        .with_host(str_bytes("*"))
        .with_operation(3)
        .with_permission_type(3)
}

fn acl_name(generator: &mut Generator<'_>) -> StrBytes {
    let long_name = "x".repeat(1_000);
    str_bytes(generator.pick_one(&[
        "t1",
        "t2",
        "t",
        "*",
        "kafka-cluster",
        "kafka-cluster",
        "User:alice",
        "",
        &long_name,
    ]))
}

/// DeleteAcls.
pub(crate) fn draw_delete_acls(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut filters =
        generator.pick_several(|generator| acl_filter(generator).into_delete_filter());
    // Kafka cannot read a request with one of type UNKNOWN, and deletes nothing.
    if let Some(unknown_filter) = filters.iter().find(|filter| filter.resource_type_filter == 0) {
        filters = vec![unknown_filter.clone()];
    }
    let request = DeleteAclsRequest::default().with_filters(filters);
    let version = generator.random_version::<DeleteAclsRequest>();
    EncodedRequest::new(&request, version)
}

/// DeleteAcls of all there are.
pub(crate) fn delete_all_acls() -> Result<EncodedRequest> {
    let request = DeleteAclsRequest::default().with_filters(vec![ANY.into_delete_filter()]);
    EncodedRequest::new(&request, 3)
}

/// DescribeAcls.
pub(crate) fn draw_describe_acls(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = acl_filter(generator).into_describe_request();
    let version = generator.random_version::<DescribeAclsRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeAcls of all there are.
pub(crate) fn describe_all_acls() -> Result<EncodedRequest> {
    EncodedRequest::new(&ANY.into_describe_request(), 3)
}

struct Filter {
    resource_type: i8,
    name: Option<StrBytes>,
    pattern_type: i8,
    principal: Option<StrBytes>,
    host: Option<StrBytes>,
    operation: i8,
    permission: i8,
}

/// Matches everything.
const ANY: Filter = Filter {
    resource_type: 1,
    name: None,
    pattern_type: 1,
    principal: None,
    host: None,
    operation: 1,
    permission: 1,
};

impl Filter {
    fn into_delete_filter(self) -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(self.resource_type)
            .with_resource_name_filter(self.name)
            .with_pattern_type_filter(self.pattern_type)
            .with_principal_filter(self.principal)
            .with_host_filter(self.host)
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }

    fn into_describe_request(self) -> DescribeAclsRequest {
        DescribeAclsRequest::default()
            .with_resource_type_filter(self.resource_type)
            .with_resource_name_filter(self.name)
            .with_pattern_type_filter(self.pattern_type)
            .with_principal_filter(self.principal)
            .with_host_filter(self.host)
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }
}

fn acl_filter(generator: &mut Generator<'_>) -> Filter {
    let is_unknown_type = generator.percent_chance(3);
    Filter {
        resource_type: if is_unknown_type { 0 } else { generator.pick_one(&[1, 1, 2, 2, 3, 4, 7]) },
        name: generator.percent_chance(50).then(|| acl_name(generator)),
        pattern_type: generator.pick_one(&[1, 1, 2, 3, 4]),
        principal: generator.percent_chance(30).then(|| str_bytes(generator.pick_one(PRINCIPALS))),
        host: generator.percent_chance(20).then(|| str_bytes("*")),
        operation: generator.pick_one(&[1, 1, 1, 2, 3, 8]),
        permission: generator.pick_one(&[1, 1, 2, 3]),
    }
}

/// AlterUserScramCredentials.
pub(crate) fn draw_alter_scram(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let deletions = if generator.percent_chance(50) {
        generator.pick_several(scram_deletion)
    } else {
        Vec::new()
    };
    let upsertions = if generator.percent_chance(75) {
        generator.pick_several(scram_upsertion)
    } else {
        Vec::new()
    };
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(deletions)
        .with_upsertions(upsertions);
    EncodedRequest::new(&request, 0)
}

fn scram_user(generator: &mut Generator<'_>) -> (StrBytes, i8) {
    let mechanism = if generator.percent_chance(8) {
        generator.pick_one(&[0, 3, 9, -1])
    } else {
        generator.pick_one(&[1, 2])
    };
    let long_name = "x".repeat(1_000);
    (
        str_bytes(generator.pick_one(&["alice", "alice", "bob", "carol", "dave", "", &long_name])),
        mechanism,
    )
}

fn scram_deletion(generator: &mut Generator<'_>) -> ScramCredentialDeletion {
    let (name, mechanism) = scram_user(generator);
    ScramCredentialDeletion::default().with_name(name).with_mechanism(mechanism)
}

fn scram_upsertion(generator: &mut Generator<'_>) -> ScramCredentialUpsertion {
    let (name, mechanism) = scram_user(generator);
    let bytes = |slice: &[u8]| Bytes::copy_from_slice(slice);
    ScramCredentialUpsertion::default()
        .with_name(name)
        .with_mechanism(mechanism)
        .with_iterations(generator.pick_one(&[4096, 8192, 16_384, 4095, 16_385, 0, -1]))
        .with_salt(bytes(generator.pick_one(&[b"salt".as_slice(), b"", b"pepper"])))
        .with_salted_password(bytes(generator.pick_one(&[
            b"password".as_slice(),
            b"another",
            b"x",
        ])))
}

/// Sometimes forwarded for a client, as it comes from a broker; else refused for its protocol.
fn maybe_forward(generator: &mut Generator<'_>, encoded_request: EncodedRequest) -> EncodedRequest {
    if generator.percent_chance(15) {
        return encoded_request;
    }
    encoded_request.with_forwarded_principal(generator.pick_one(&[
        "User:alice",
        "User:alice",
        "User:bob",
        "User:ANONYMOUS",
    ]))
}

/// CreateDelegationToken.
pub(crate) fn draw_create_token(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let renewers = if generator.percent_chance(50) {
        generator.pick_several(token_renewer)
    } else {
        Vec::new()
    };
    let mut request = CreateDelegationTokenRequest::default()
        .with_renewers(renewers)
        .with_max_lifetime_ms(generator.pick_one(&[-1, 0, 100_000_000, i64::MAX]));
    let has_other_owner = generator.percent_chance(25);
    if has_other_owner {
        request.owner_principal_type =
            Some(str_bytes(generator.pick_one(&["User", "User", "Group"])));
        request.owner_principal_name = Some(str_bytes(generator.pick_one(&["alice", "bob", ""])));
    }
    let version = generator.random_version::<CreateDelegationTokenRequest>();
    let encoded_request = EncodedRequest::new(&request, version)?;
    if has_other_owner {
        // Other users than super users may not: see rights.rs.
        return Ok(encoded_request.with_forwarded_principal("User:ANONYMOUS"));
    }
    Ok(maybe_forward(generator, encoded_request))
}

/// The first token, as the fixed beginning of a run makes it.
pub(crate) fn create_first_token(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
    Ok(EncodedRequest::new(&request, 1)?.with_forwarded_principal(FIRST_OWNER))
}

fn token_renewer(generator: &mut Generator<'_>) -> CreatableRenewers {
    CreatableRenewers::default()
        .with_principal_type(str_bytes(
            generator.pick_one(&["User", "User", "User", "User", "Group"]),
        ))
        .with_principal_name(str_bytes(generator.pick_one(&["alice", "bob", ""])))
}

/// The proof of a token that exists, or of none.
fn token_hmac(generator: &mut Generator<'_>) -> Result<Bytes> {
    let tokens = generator.image.delegation_tokens();
    let mut candidates: Vec<_> = tokens.filter(|token| token.value.owner != FIRST_OWNER).collect();
    if candidates.is_empty() || generator.percent_chance(10) {
        return Ok(Bytes::from_static(b"no such token"));
    }
    // Their ids are made by chance; the order in which they were written is not.
    candidates.sort_by_key(|token| token.stamp.offset);
    let token = generator.pick_one(&candidates);
    let mut hmac = Hmac::<Sha512>::new_from_slice(TOKEN_SECRET.as_bytes())?;
    hmac.update(token.value.token_id.as_bytes());
    Ok(Bytes::copy_from_slice(&hmac.finalize().into_bytes()))
}

/// RenewDelegationToken.
pub(crate) fn draw_renew_token(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = RenewDelegationTokenRequest::default()
        .with_hmac(token_hmac(generator)?)
        .with_renew_period_ms(generator.pick_one(&[-1, 0, 10_000_000, i64::MAX]));
    let version = generator.random_version::<RenewDelegationTokenRequest>();
    let encoded_request = EncodedRequest::new(&request, version)?;
    Ok(maybe_forward(generator, encoded_request))
}

/// ExpireDelegationToken.
pub(crate) fn draw_expire_token(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = ExpireDelegationTokenRequest::default()
        .with_hmac(token_hmac(generator)?)
        .with_expiry_time_period_ms(generator.pick_one(&[-1, -1, 10_000_000, 20_000_000, 0]));
    let version = generator.random_version::<ExpireDelegationTokenRequest>();
    let encoded_request = EncodedRequest::new(&request, version)?;
    Ok(maybe_forward(generator, encoded_request))
}
