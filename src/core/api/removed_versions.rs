//! Request versions that Kafka 4.0 removed, and that brokers of 3.9 forward for their clients.
//!
//! kafka-protocol does not have them. So the bytes of such a request are converted to the oldest version of the API
//! table, and those of the response are converted back. As in Kafka, the versions are advertised and served only in a
//! cluster with a broker of 3.9: such a broker offers its clients no version that the controller does not advertise.

use anyhow::Context;
use bytes::{Buf, Bytes, BytesMut};

use crate::base::ids::ApiKey;
use crate::image::Image;
use crate::rules::brokers::kafka_3_9;
use BodyPart::{Array, Dropped, Fixed, Inserted, Rest, Text};

/// A removed version, and how it differs from the oldest version of the API table.
pub struct RemovedVersion {
    api: ApiKey,
    version: i16,
    request_layout: &'static [BodyPart],
    response_layout: &'static [BodyPart],
}

/// A part of a body without tagged fields, and what the conversion does with it.
enum BodyPart {
    /// This many bytes are copied.
    Fixed(usize),
    /// A string or null is copied.
    Text,
    /// The count is copied, and each element is converted.
    Array(&'static [Self]),
    /// All remaining bytes are copied.
    Rest,
    /// The input lacks this field of one byte; it gets this value.
    Inserted(u8),
    /// The output lacks this field.
    Dropped(&'static Self),
}

const THROTTLE_TIME: BodyPart = Dropped(&Fixed(4));
/// The only pattern type of ACLs in version 0.
const LITERAL: BodyPart = Inserted(3);
/// Name, partitions and replication factor, assignments, configurations.
const TOPICS: BodyPart =
    Array(&[Text, Fixed(6), Array(&[Fixed(4), Array(&[Fixed(4)])]), Array(&[Text, Text])]);
/// Resource type and name, principal, host, operation and permission: of an ACL, and of a filter.
const ACLS: BodyPart = Array(&[Fixed(1), Text, LITERAL, Text, Text, Fixed(2)]);
/// The error, and an ACL.
const DELETED_ACLS: BodyPart =
    Array(&[Fixed(2), Text, Fixed(1), Text, Dropped(&Fixed(1)), Text, Text, Fixed(2)]);

/// From the schemas of Kafka 3.9.2.
#[rustfmt::skip]
const REMOVED: &[RemovedVersion] = &[
    // Without validate_only, and without error messages.
    removed_version(ApiKey::CreateTopics, 0, &[TOPICS, Fixed(4), Inserted(0)], &[THROTTLE_TIME, Array(&[Text, Fixed(2), Dropped(&Text)])]),
    removed_version(ApiKey::CreateTopics, 1, &[Rest], &[THROTTLE_TIME, Rest]),
    removed_version(ApiKey::DeleteTopics, 0, &[Rest], &[THROTTLE_TIME, Rest]),
    removed_version(ApiKey::CreateAcls, 0, &[ACLS], &[Rest]),
    removed_version(ApiKey::DeleteAcls, 0, &[ACLS], &[Fixed(4), Array(&[Fixed(2), Text, DELETED_ACLS])]),
    removed_version(ApiKey::CreateDelegationToken, 0, &[Rest], &[Rest]),
    removed_version(ApiKey::RenewDelegationToken, 0, &[Rest], &[Rest]),
    removed_version(ApiKey::ExpireDelegationToken, 0, &[Rest], &[Rest]),
];

const fn removed_version(
    api: ApiKey,
    version: i16,
    request_layout: &'static [BodyPart],
    response_layout: &'static [BodyPart],
) -> RemovedVersion {
    RemovedVersion { api, version, request_layout, response_layout }
}

impl RemovedVersion {
    /// This version of this API, if it is a removed one.
    pub fn find(api: ApiKey, version: i16) -> Option<&'static Self> {
        REMOVED.iter().find(|removed_version| {
            removed_version.api == api && removed_version.version == version
        })
    }

    /// Whether this cluster serves the removed versions.
    pub fn serves_removed_versions(image: &Image) -> bool {
        kafka_3_9::has_any_3_9_broker(image)
    }

    /// The version that requests are converted to.
    pub fn converted_version(&self) -> i16 {
        *super::find(self.api as i16).expect("only supported APIs have a row").versions.start()
    }

    /// The request in that version, not checked against its schema yet. `None` if the body ends too early.
    pub fn convert_request(&self, mut body: &[u8]) -> Option<Bytes> {
        let mut out = BytesMut::with_capacity(body.len());
        convert_parts(self.request_layout, &mut body, &mut out)?;
        Some(out.freeze())
    }

    /// Appends a response of that version in the removed one.
    pub fn put_response(&self, mut body: &[u8], out: &mut BytesMut) -> anyhow::Result<()> {
        convert_parts(self.response_layout, &mut body, out).context("the response ends too early")
    }
}

/// Every element of an array takes input, so the length of the input bounds the work and the output. Negative lengths
/// are copied; the check of the schema refuses them.
fn convert_parts(parts: &[BodyPart], input: &mut &[u8], out: &mut BytesMut) -> Option<()> {
    for part in parts {
        match part {
            Fixed(length) => copy_bytes(*length, input, out).map(drop)?,
            Text => {
                let length = copy_bytes(2, input, out)?.get_i16();
                copy_bytes(usize::try_from(length).unwrap_or(0), input, out)?;
            }
            Array(element) => {
                let count = copy_bytes(4, input, out)?.get_i32();
                (0..count).try_for_each(|_| convert_parts(element, input, out))?;
            }
            Rest => copy_bytes(input.len(), input, out).map(drop)?,
            Inserted(value) => out.extend_from_slice(&[*value]),
            Dropped(field) => {
                let length_before = out.len();
                convert_parts(std::slice::from_ref(*field), input, out)?;
                out.truncate(length_before);
            }
        }
    }
    Some(())
}

fn copy_bytes<'a>(length: usize, input: &mut &'a [u8], out: &mut BytesMut) -> Option<&'a [u8]> {
    let (bytes, remaining_bytes) = input.split_at_checked(length)?;
    *input = remaining_bytes;
    out.extend_from_slice(bytes);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        ApiVersionsRequest, CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest,
        DeleteTopicsRequest,
    };

    use super::*;
    use crate::api::{AnyResponse, ReadRequest, WriteRequest, check_request, decode};
    use crate::rules::brokers::kafka_3_9::tests::cluster_with_levels;
    use crate::rules::test_cluster::TestCluster;

    /// Topic `n` with partition 0 on broker 1 and `flush.ms=5`, and the timeout.
    const CREATE: &[u8] =
        b"\0\0\0\x01\0\x01n\xff\xff\xff\xff\xff\xff\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\x01\
                            \0\0\0\x01\0\x08flush.ms\0\x015\0\0\x10\0";
    /// `User:a` may read topic `t` from any host.
    const ACL: &[u8] = b"\x02\0\x01t\0\x06User:a\0\x01*\x03\x03";
    const COUNT_OF_ONE: &[u8] = b"\0\0\0\x01";

    /// The response to a request of a removed version.
    fn send_request<R: WriteRequest>(
        cluster: &mut TestCluster,
        version: i16,
        body: &[u8],
    ) -> Vec<u8> {
        let api = ApiKey::try_from(R::KEY).unwrap();
        let removed_version = RemovedVersion::find(api, version).unwrap();
        let version = removed_version.converted_version();
        let body = removed_version.convert_request(body).unwrap();
        assert!(check_request(api, version, &body).is_ok());
        let response = cluster.send_request(&decode::<R>(body, version).unwrap(), version);
        let mut encoded_response = BytesMut::new();
        let mut out = BytesMut::new();
        response.append_to(&mut encoded_response, version).unwrap();
        removed_version.put_response(&encoded_response, &mut out).unwrap();
        out.to_vec()
    }

    #[test]
    fn removed_versions_create_and_delete_topics() {
        let mut cluster = cluster_with_levels(&[21]);
        // In version 1 this byte is validate_only. In version 0 it is beyond the last field.
        let body = [CREATE, b"\x01"].concat();
        let validate_response = send_request::<CreateTopicsRequest>(&mut cluster, 1, &body);
        assert_eq!(validate_response, b"\0\0\0\x01\0\x01n\0\0\xff\xff");
        assert!(cluster.image.topic_by_name("n").is_none());
        assert_eq!(
            send_request::<CreateTopicsRequest>(&mut cluster, 0, &body),
            b"\0\0\0\x01\0\x01n\0\0"
        );
        let already_exists = send_request::<CreateTopicsRequest>(&mut cluster, 0, CREATE);
        assert_eq!(already_exists, b"\0\0\0\x01\0\x01n\0\x24");
        let delete_response =
            send_request::<DeleteTopicsRequest>(&mut cluster, 0, b"\0\0\0\x01\0\x01n\0\0\x10\0");
        assert_eq!(delete_response, b"\0\0\0\x01\0\x01n\0\0");
        assert!(cluster.image.topic_by_name("n").is_none());
    }

    #[test]
    fn version_0_acls_have_literal_pattern() {
        let mut cluster = cluster_with_levels(&[21]);
        cluster.settings.authorizer_is_set = true;
        let request = [COUNT_OF_ONE, ACL].concat();
        send_request::<CreateAclsRequest>(&mut cluster, 0, &request);
        let types: Vec<_> = cluster.image.acls().map(|acl| acl.pattern_type).collect();
        assert_eq!(types, [3]);
        let delete_response = send_request::<DeleteAclsRequest>(&mut cluster, 0, &request);
        assert!(delete_response.ends_with(ACL), "{delete_response:?}");
        assert_eq!(cluster.image.acl_count(), 0);
    }

    #[test]
    fn truncated_body_is_rejected() {
        let removed_version = RemovedVersion::find(ApiKey::CreateTopics, 0).unwrap();
        assert!(
            (0..CREATE.len()).all(|end| removed_version.convert_request(&CREATE[..end]).is_none())
        );
        assert_eq!(removed_version.convert_request(b"\x7f\xff\xff\xff"), None);
    }

    #[test]
    fn removed_versions_are_advertised_with_3_9_broker() {
        for (levels, is_served) in [([21, 33], true), ([25, 33], false)] {
            let response = ApiVersionsRequest::default()
                .answer(&cluster_with_levels(&levels).decision_context(0).view);
            for removed_version in REMOVED {
                let api =
                    response.api_keys.iter().find(|api| api.api_key == removed_version.api as i16);
                let min_version = if is_served { 0 } else { removed_version.converted_version() };
                assert_eq!(api.unwrap().min_version, min_version);
                let mut older_versions = 0..removed_version.converted_version();
                assert!(
                    older_versions.all(|version| RemovedVersion::find(
                        removed_version.api,
                        version
                    )
                    .is_some())
                );
            }
        }
    }
}
