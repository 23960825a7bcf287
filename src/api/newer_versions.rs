//! Request versions that kafka-protocol does not know yet; they are decoded as the newest known one.
//!
//! BrokerHeartbeat 2 differs from 1 by one tagged field, which 1 keeps as unknown; the response is the same.
//! Without this version, no broker would ever be unfenced. AddRaftVoter 1 has another field: whether the
//! response waits for the commit. YAKt always waits, so other clients get a correct response, only later.
//! ApiVersions 5 names the cluster and the node that the client expects (KIP-1242). A broker refuses clients
//! that expect another one. A controller does not compare them, and clients often reach YAKt through a host
//! name that stands for all its nodes.
//!
//! A later release of kafka-protocol cannot replace this file: released programs need the version that `Cargo.toml` names.

use bytes::{Bytes, BytesMut};

use crate::ids::ApiKey;
use crate::ids::header::take_varint;

/// The version for kafka-protocol, if `newest_version` is the newest that it knows.
pub(super) fn codec_version(version: i16, newest_version: i16) -> i16 {
    version.min(newest_version)
}

/// The body converted to the version that kafka-protocol knows.
pub(super) fn downgrade_body(key: i16, version: i16, body: Bytes) -> anyhow::Result<Bytes> {
    if key == ApiKey::AddRaftVoter as i16 && version == 1 {
        let position = ack_when_committed_position(&body);
        let position = position.ok_or_else(|| anyhow::anyhow!("ack_when_committed is missing"))?;
        return Ok(remove_byte(&body, position));
    }
    if key == ApiKey::ApiVersions as i16 && version == 5 {
        let converted_body = without_cluster_and_node_id(&body);
        return converted_body.ok_or_else(|| anyhow::anyhow!("cluster_id or node_id is missing"));
    }
    Ok(body)
}

/// ApiVersions without `cluster_id` and `node_id`. If only one of them is set, Kafka returns the same error
/// as for a missing software name, so the name is removed, too (`ApiVersionsRequest.isValid`, 4.4.0).
fn without_cluster_and_node_id(body: &[u8]) -> Option<Bytes> {
    let mut reader = BodyReader(body);
    reader.skip_string()?; // client_software_name
    reader.skip_string()?; // client_software_version
    let software = body.strip_suffix(reader.0)?;
    let has_cluster_id = *reader.0.first()? != 0;
    reader.skip_string()?;
    let has_node_id = i32::from_be_bytes(*reader.0.first_chunk()?) != -1;
    let software = if has_cluster_id == has_node_id { software } else { &[1, 1] };
    Some([software, &[0]].concat().into())
}

/// The position of `ack_when_committed` in AddRaftVoter: after all fields of version 0, before the tagged
/// section.
fn ack_when_committed_position(body: &[u8]) -> Option<usize> {
    let mut reader = BodyReader(body);
    reader.skip_string()?; // cluster_id
    reader.skip_bytes(4 + 4 + 16)?; // timeout_ms, voter_id, voter_directory_id
    let listeners = reader.read_varint()?.saturating_sub(1);
    for _ in 0..listeners {
        reader.skip_string()?; // name
        reader.skip_string()?; // host
        reader.skip_bytes(2)?; // port
        reader.skip_tags()?;
    }
    let BodyReader(remaining_bytes) = reader;
    (!remaining_bytes.is_empty()).then(|| body.len() - remaining_bytes.len())
}

/// The remaining bytes of a body.
struct BodyReader<'a>(&'a [u8]);

impl BodyReader<'_> {
    fn skip_bytes(&mut self, bytes: usize) -> Option<()> {
        self.0 = self.0.get(bytes..)?;
        Some(())
    }
    fn read_varint(&mut self) -> Option<usize> {
        take_varint(&mut self.0).map(|value| value as usize)
    }
    /// The encoded length of a string is one higher; 0 means null.
    fn skip_string(&mut self) -> Option<()> {
        let length = self.read_varint()?.saturating_sub(1);
        self.skip_bytes(length)
    }
    fn skip_tags(&mut self) -> Option<()> {
        for _ in 0..self.read_varint()? {
            self.read_varint()?;
            let size = self.read_varint()?;
            self.skip_bytes(size)?;
        }
        Some(())
    }
}

fn remove_byte(body: &[u8], position: usize) -> Bytes {
    let (head, tail) = body.split_at(position);
    let mut out = BytesMut::with_capacity(body.len());
    out.extend_from_slice(head);
    out.extend_from_slice(tail.get(1..).unwrap_or_default());
    out.freeze()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::add_raft_voter_request::Listener;
    use kafka_protocol::messages::{AddRaftVoterRequest, ApiVersionsRequest};
    use kafka_protocol::protocol::Encodable;

    use crate::api::decode;
    use crate::ids::Uuid;

    use super::*;

    #[test]
    fn api_versions_5_needs_both_ids_or_neither() {
        let decode_software = |target_ids: &[u8]| {
            let body = [b"\x02k\x024", target_ids, &[0]].concat();
            let decoded_request =
                decode::<ApiVersionsRequest>(body.into(), 5).expect("it can be read");
            format!(
                "{}{}",
                decoded_request.client_software_name.as_str(),
                decoded_request.client_software_version.as_str()
            )
        };
        assert_eq!(decode_software(b"\0\xff\xff\xff\xff"), "k4");
        assert_eq!(decode_software(b"\x03id\0\0\0\x07"), "k4");
        assert_eq!(decode_software(b"\x03id\xff\xff\xff\xff"), "");
        assert_eq!(decode_software(b"\0\0\0\0\x07"), "");
        assert!(decode::<ApiVersionsRequest>(Bytes::from_static(b"\x02k\x024\0\0"), 5).is_err());
    }

    #[test]
    fn add_raft_voter_v1_decodes_as_v0() {
        let listener = Listener::default()
            .with_name("CONTROLLER".into())
            .with_host("host".into())
            .with_port(9093);
        for listeners in [vec![], vec![listener.clone()], vec![listener.clone(), listener]] {
            for cluster_id in [None, Some("cluster".into())] {
                let request = AddRaftVoterRequest::default()
                    .with_cluster_id(cluster_id)
                    .with_voter_id(3001)
                    .with_voter_directory_id(Uuid::from_u128(7))
                    .with_listeners(listeners.clone());
                let mut body = BytesMut::new();
                request.encode(&mut body, 0).expect("it can be said");
                let tags = body.split_off(body.len() - 1);
                for ack_when_committed in [0, 1] {
                    let body = [&body[..], &[ack_when_committed], &tags[..]].concat();
                    let decoded_request: AddRaftVoterRequest =
                        decode(body.into(), 1).expect("it can be read");
                    assert_eq!(decoded_request, request);
                }
                let truncated_body = Bytes::copy_from_slice(&body);
                assert!(decode::<AddRaftVoterRequest>(truncated_body, 1).is_err());
            }
        }
    }
}
