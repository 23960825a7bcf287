//! One request, encoded, with all that is needed to read its answer.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use testkit::client::{Client, REQUEST_TIMEOUT};
use yakt_core::base::ids::ApiKey;

use super::tree::Node;

/// Time limit for a response. It ends before that of the client, which would fail the run.
const RESPONSE_TIMEOUT: Duration = REQUEST_TIMEOUT.saturating_sub(Duration::from_secs(5));

/// A request to one subject.
pub(crate) struct EncodedRequest {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    /// What it asks.
    pub(crate) field_tree: Node,
    /// Replicas are placed by chance: what comes out is compared by its shape, and these topics are
    /// deleted again.
    pub(crate) randomly_placed_topics: Vec<String>,
    /// Sent first, each compared for itself.
    pub(crate) preceding_requests: Vec<Self>,
    /// The name by which `known.txt` calls it: its API, or a scene of the epilogue.
    pub(crate) scenario: String,
    /// The principal of a forwarded request.
    forwarded_principal: Option<String>,
    response_version: i16,
    header_version: i16,
    body: Bytes,
    response_decoder: fn(Bytes, i16) -> Result<Node>,
}

/// What came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Response(Node),
    /// The connection was closed.
    Closed,
    /// Nothing, although the connection stands.
    TimedOut,
}

impl EncodedRequest {
    /// In the version that was asked for, or the nearest one that can carry what is in it.
    pub(crate) fn new<R>(request: &R, preferred_version: i16) -> Result<Self>
    where
        R: Request + Debug,
        R::Response: Debug,
    {
        let newer_versions = preferred_version..=R::VERSIONS.max;
        let older_versions = (R::VERSIONS.min..preferred_version).rev();
        let mut candidates = newer_versions.chain(older_versions).filter_map(|version| {
            let mut body = BytesMut::new();
            request.encode(&mut body, version).ok()?;
            Some((version, body.freeze()))
        });
        let (version, body) =
            candidates.next().with_context(|| format!("{request:?} fits no version"))?;
        let api = ApiKey::try_from(R::KEY).ok().context("an API without a name")?;
        Ok(Self {
            api,
            version,
            scenario: format!("{api:?}"),
            response_version: version,
            field_tree: Node::from_debug(request)?,
            randomly_placed_topics: Vec::new(),
            preceding_requests: Vec::new(),
            forwarded_principal: None,
            header_version: R::header_version(version),
            body,
            response_decoder: decode_response::<R>,
        })
    }

    /// Says that it is of a version that the wire crate does not know: the same bytes.
    pub(crate) fn with_declared_version(mut self, version: i16) -> Self {
        self.version = version;
        self
    }

    /// Says that what comes of it is known by a name of its own.
    pub(crate) fn with_scenario(mut self, name: &str) -> Self {
        name.clone_into(&mut self.scenario);
        self
    }

    /// Says in which version it is answered, where that is not its own.
    pub(crate) fn with_response_version(mut self, version: i16) -> Self {
        self.response_version = version;
        self
    }

    /// As a broker passes it on for a client that authenticated as this.
    pub(crate) fn with_forwarded_principal(mut self, principal: &str) -> Self {
        self.forwarded_principal = Some(principal.to_owned());
        self
    }

    pub(crate) fn is_forwarded(&self) -> bool {
        self.forwarded_principal.is_some()
    }

    pub(crate) async fn send(&self, client: &mut Client) -> Result<Reply> {
        let reply = async {
            match &self.forwarded_principal {
                None => self.send_directly(client).await,
                Some(principal) => self.send_forwarded(client, principal).await,
            }
        };
        let Ok(reply) = tokio::time::timeout(RESPONSE_TIMEOUT, reply).await else {
            return Ok(Reply::TimedOut);
        };
        match reply {
            Ok(node) => Ok(Reply::Response(node)),
            Err(error) if error.to_string().contains("connection was closed") => Ok(Reply::Closed),
            Err(error) if error.downcast_ref::<std::io::Error>().is_some() => Ok(Reply::Closed),
            Err(error) => Err(error.context(format!("{:?} {}", self.api, self.field_tree))),
        }
    }

    async fn send_directly(&self, client: &mut Client) -> Result<Node> {
        let frame = client.exchange_raw_body(
            self.api as i16,
            self.version,
            self.header_version,
            &self.body,
        );
        (self.response_decoder)(frame.await?, self.response_version)
    }

    async fn send_forwarded(&self, client: &mut Client, principal: &str) -> Result<Node> {
        let envelope = EnvelopeRequest::default()
            .with_request_data(encode_inner_request(self.api, self.version, &self.body)?)
            .with_request_principal(Some(principal_bytes(principal)?))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
        let mut body = BytesMut::new();
        envelope.encode(&mut body, 0)?;
        let (key, header) = (EnvelopeRequest::KEY, EnvelopeRequest::header_version(0));
        let mut frame = client.exchange_raw_body(key, 0, header, &body).await?;
        ResponseHeader::decode(&mut frame, EnvelopeResponse::header_version(0))?;
        let response = EnvelopeResponse::decode(&mut frame, 0)?;
        match response.response_data {
            Some(inner_response) if response.error_code == 0 => {
                (self.response_decoder)(inner_response, self.response_version)
            }
            _ => Node::from_debug(&response),
        }
    }
}

fn decode_response<R>(mut frame: Bytes, version: i16) -> Result<Node>
where
    R: Request,
    R::Response: Debug,
{
    ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
    let response = R::Response::decode(&mut frame, version)?;
    ensure!(frame.is_empty(), "{} bytes behind the answer {response:?}", frame.len());
    Node::from_debug(&response)
}

/// A request as an Envelope carries it: header and body.
pub(crate) fn encode_inner_request(api: ApiKey, version: i16, body: &[u8]) -> Result<Bytes> {
    let mut request_bytes = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_correlation_id(1)
        .with_client_id(Some("forwarded".into()));
    header.encode(&mut request_bytes, api.request_header_version(version))?;
    request_bytes.put_slice(body);
    Ok(request_bytes.freeze())
}

/// What `DefaultKafkaPrincipalBuilder.serialize` makes of `User:name`.
pub(crate) fn principal_bytes(principal: &str) -> Result<Bytes> {
    let (kind, name) = principal.split_once(':').context("a principal without type")?;
    let data = DefaultPrincipalData::default()
        .with_type(kind.to_owned().into())
        .with_name(name.to_owned().into());
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    data.encode(&mut bytes, 0)?;
    Ok(bytes.freeze())
}
