//! Generates requests that any connection may send: `ApiVersions`, SASL on a listener without SASL, and malformed
//! envelopes. Also covers APIs that Kafka's controllers advertise but do not answer.

use anyhow::Result;
use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsRequest, DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
    EnvelopeRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::Message;
use yakt_core::base::ids::ApiKey;

use super::{Generator, str_bytes};
use crate::encoded_request::{EncodedRequest, encode_inner_request, principal_bytes};

/// An unknown version of ApiVersions.
const UNKNOWN_VERSION: i16 = 9;
/// The first version of ApiVersions with the cluster id that the client expects.
const CLUSTER_ID_VERSION_MIN: i16 = 5;
/// What every envelope carries that is not spoilt elsewhere.
const PRINCIPAL: &str = "User:ANONYMOUS";

/// ApiVersions.
pub(crate) fn draw_api_versions(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let long_name = "x".repeat(1_000);
    let names: &[&str] = &["kcat", "a-b.c", "-kcat", "kcat-", "k cat", "", "é", &long_name];
    let request = ApiVersionsRequest::default()
        .with_client_software_name(str_bytes(generator.pick_one(names)))
        .with_client_software_version(str_bytes(
            generator.pick_one(&["1", "1", "1.2-3", "", ".1"]),
        ));
    if generator.percent_chance(10) {
        let newest_version = ApiVersionsRequest::VERSIONS.max;
        let encoded_request =
            EncodedRequest::new(&request, newest_version)?.with_declared_version(UNKNOWN_VERSION);
        return Ok(encoded_request.with_response_version(0));
    }
    let version = generator.random_version::<ApiVersionsRequest>();
    if version < 3 {
        return EncodedRequest::new(&ApiVersionsRequest::default(), version);
    }
    if version < CLUSTER_ID_VERSION_MIN {
        return EncodedRequest::new(&request, version);
    }
    // Cluster id and node id, or neither: null and -1.
    let cluster_id = generator.pick_one(&[None, None, Some("another"), Some("")]).map(str_bytes);
    let node_id = generator.pick_one(&[-1, -1, 3000, 7]);
    EncodedRequest::new(&request.with_cluster_id(cluster_id).with_node_id(node_id), version)
}

/// SaslHandshake, to a listener without SASL.
pub(crate) fn draw_sasl_handshake(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = SaslHandshakeRequest::default()
        .with_mechanism(str_bytes(generator.pick_one(&["PLAIN", "NOSUCH", ""])));
    let version = generator.random_version::<SaslHandshakeRequest>();
    EncodedRequest::new(&request, version)
}

/// SaslAuthenticate, to a listener without SASL.
pub(crate) fn draw_sasl_authenticate(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from_static(b"\0a\0b"));
    let version = generator.random_version::<SaslAuthenticateRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeDelegationToken, of nobody's.
pub(crate) fn draw_describe_tokens(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = DescribeDelegationTokenRequest::default().with_owners(Some(Vec::new()));
    let version = generator.random_version::<DescribeDelegationTokenRequest>();
    EncodedRequest::new(&request, version)
}

/// DescribeUserScramCredentials.
pub(crate) fn draw_describe_scram(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    // To a request without a list Kafka does not answer at all: see the epilogue.
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new()));
    EncodedRequest::new(&request, 0)
}

/// DescribeUserScramCredentials of all users.
pub(crate) fn describe_all_scram(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    EncodedRequest::new(&DescribeUserScramCredentialsRequest::default().with_users(None), 0)
}

/// An Envelope with something wrong in it.
pub(crate) fn draw_invalid_envelope(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let api = ApiKey::ListPartitionReassignments;
    // No timeout, an empty list of topics (null would ask for all, in any order), no tagged fields.
    let valid_request = encode_inner_request(api, 0, &[0, 0, 0, 0, 1, 0])?;
    let mut request = EnvelopeRequest::default()
        .with_request_data(valid_request)
        .with_request_principal(Some(principal_bytes(PRINCIPAL)?))
        .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
    let data = &mut request.request_data;
    match generator.random_below(13) {
        0 => request.request_principal = None,
        1 => request.request_principal = Some(Bytes::from_static(b"\0\0\xff")),
        2 => request.request_principal = Some(Bytes::from_static(b"\0\x09\x05User\x02a\0\0")),
        3 => request.client_host_address = Bytes::from_static(&[127, 0, 0]),
        4 => request.client_host_address = Bytes::new(),
        5 => *data = encode_inner_request(ApiKey::ApiVersions, 0, &[])?,
        6 => *data = encode_inner_request(ApiKey::Envelope, 0, &[0, 0, 0, 0])?,
        7 => *data = encode_inner_request(ApiKey::CreateTopics, 99, &[])?,
        8 => data.truncate(1),
        9 => data.truncate(data.len() - 4),
        10 => data.clear(),
        // An API of number 999.
        11 => *data = Bytes::from_static(&[3, 231, 0, 0, 0, 0, 0, 1, 255, 255]),
        _ => request.client_host_address = Bytes::from_static(&[0; 16]),
    }
    EncodedRequest::new(&request, EnvelopeRequest::VERSIONS.max)
}
