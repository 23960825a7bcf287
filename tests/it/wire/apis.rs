//! The wire crate's own types for each API: what a client sends and how it reads the answer.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::UnregisterControllerRequest;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, Message, Request, StrBytes};
use yakt_core::base::ids::ApiKey;

/// One API as a client knows it.
pub(super) struct Api {
    /// An ordinary request in this version.
    pub(super) sample_request: fn(i16) -> anyhow::Result<Bytes>,
    /// Decodes a request and encodes it again.
    pub(super) reencode_request: fn(Bytes, i16) -> anyhow::Result<Bytes>,
    /// Reads an answer to its last byte; the text shows it.
    pub(super) read_response: fn(Bytes, i16) -> anyhow::Result<String>,
}

fn encode_message<M: Message + Encodable>(message: &M, version: i16) -> anyhow::Result<Bytes> {
    let mut out = BytesMut::new();
    message.encode(&mut out, version)?;
    Ok(out.freeze())
}

fn decode_message<M: Message + Decodable>(mut body: Bytes, version: i16) -> anyhow::Result<M> {
    let message = M::decode(&mut body, version)?;
    anyhow::ensure!(body.is_empty(), "{} bytes are left over", body.len());
    Ok(message)
}

fn api_for_request<R: Request + Default>() -> Api
where
    R::Response: std::fmt::Debug,
{
    Api {
        sample_request: |version| encode_message(&R::default(), version),
        reencode_request: |body, version| {
            encode_message(&decode_message::<R>(body, version)?, version)
        },
        read_response: |body, version| {
            Ok(format!("{:?}", decode_message::<R::Response>(body, version)?))
        },
    }
}

macro_rules! requests {
    ($($key:ident $request:ident)*) => {
        /// What the crate knows of this API.
        pub(super) fn api(key: ApiKey) -> Api {
            let api = match key {
                $(ApiKey::$key => api_for_request::<$request>(),)*
                other => panic!("{other:?} is new: add it to this list"),
            };
            match key {
                ApiKey::ApiVersions => Api { sample_request: api_versions_body, ..api },
                ApiKey::Produce => Api { sample_request: produce_body, ..api },
                ApiKey::AddRaftVoter => Api { sample_request: add_raft_voter_body, ..api },
                _ => api,
            }
        }
    };
}

fn api_versions_body(version: i16) -> anyhow::Result<Bytes> {
    let request = ApiVersionsRequest::default();
    if version < 3 {
        return encode_message(&request, version);
    }
    let name = StrBytes::from_static_str("test");
    let request =
        request.with_client_software_name(name.clone()).with_client_software_version(name);
    let mut body = encode_message(&request, version)?.to_vec();
    if version == 5 {
        // Before the tags: no cluster id, and node -1.
        body.splice(body.len() - 1..body.len() - 1, [0, 0xff, 0xff, 0xff, 0xff]);
    }
    Ok(body.into())
}

/// The crate knows version 0 only; version 1 says before the tags whether to wait for the commit.
fn add_raft_voter_body(version: i16) -> anyhow::Result<Bytes> {
    let mut body = encode_message(&AddRaftVoterRequest::default(), 0)?.to_vec();
    if version == 1 {
        body.insert(body.len() - 1, 1);
    }
    Ok(body.into())
}

/// With the default acks of 0 no answer is expected.
fn produce_body(version: i16) -> anyhow::Result<Bytes> {
    encode_message(&ProduceRequest::default().with_acks(1), version)
}

include!("requests.in");
