//! Encodes and decodes the requests and responses of a login, without their length.

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::RequestHeader;
use kafka_protocol::protocol::{Decodable, Encodable};

use yakt_core::base::ids::ApiKey;
use yakt_core::base::ids::header::{RequestFrameHeader, ResponseFrameHeader};

/// The version in which a controller requests a mechanism. After it, tokens have headers.
pub(super) const HANDSHAKE_VERSION: i16 = 1;
/// The first version with a session lifetime. Its headers have no tagged fields.
pub(super) const AUTHENTICATE_VERSION: i16 = 1;

/// The response to this request; `None` if the version cannot express it.
pub(super) fn encode_response(
    header: &RequestFrameHeader,
    api: ApiKey,
    version: i16,
    body: &impl Encodable,
) -> Option<Bytes> {
    let mut out = BytesMut::new();
    ResponseFrameHeader::request(header, api).put(&mut out);
    body.encode(&mut out, version).ok()?;
    Some(out.freeze())
}

/// A request in a version without tagged fields.
pub(super) fn encode_request(
    client_id: &'static str,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    body: &impl Encodable,
) -> Bytes {
    const EXPECT_MESSAGE: &str = "a login's requests have what their version has";
    let header = RequestHeader::default()
        .with_request_api_key(api as i16)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(client_id.into()));
    let mut out = BytesMut::new();
    header.encode(&mut out, api.request_header_version(version)).expect(EXPECT_MESSAGE);
    body.encode(&mut out, version).expect(EXPECT_MESSAGE);
    out.freeze()
}

/// The body of the response with this correlation id, in a version without tagged fields.
pub(super) fn decode_response_body<R: Decodable>(
    mut response: Bytes,
    correlation_id: i32,
    version: i16,
) -> Result<R, &'static str> {
    match response.try_get_i32() {
        Ok(actual) if actual == correlation_id => {}
        Ok(_) => return Err("it sent an unexpected response"),
        Err(_) => return Err("its response is too short"),
    }
    R::decode(&mut response, version).map_err(|_| "its response is invalid")
}
