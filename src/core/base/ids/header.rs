//! Request and response headers: the bytes between a frame's length and its body.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::protocol::StrBytes;

use super::{ApiKey, varint};
use crate::base::ids::close_reason::CloseReason;

/// API keys from this one on are used between YAKt nodes only, and never advertised.
pub const PEER_KEY_MIN: i16 = 20_000;
/// The four bytes of a frame's length.
pub const PREFIX_BYTES: usize = 4;

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestFrameHeader {
    /// The API's number.
    pub key: i16,
    /// The version that the body is written in.
    pub version: i16,
    /// Repeated in the response.
    pub correlation_id: i32,
    /// The name that the client chose for itself.
    pub client_id: Option<StrBytes>,
}

impl RequestFrameHeader {
    /// Reads the header and leaves the body in `frame`. The API key and version determine the header version:
    /// flexible ones end with tagged fields. Requests between YAKt nodes have none.
    pub fn take(frame: &mut Bytes) -> Result<Self, CloseReason> {
        let key = frame.try_get_i16().map_err(|_| CloseReason::Header)?;
        let version = frame.try_get_i16().map_err(|_| CloseReason::Header)?;
        let correlation_id = frame.try_get_i32().map_err(|_| CloseReason::Header)?;
        let flexible = match ApiKey::try_from(key) {
            Ok(api) => api.request_header_version(version) >= 2,
            Err(()) if key >= PEER_KEY_MIN => false,
            Err(()) => return Err(CloseReason::UnknownApi),
        };
        let client_id = take_nullable_string(frame)?;
        if flexible {
            skip_tagged_fields(frame)?;
        }
        Ok(Self { key, version, correlation_id, client_id })
    }
}

/// The client id keeps the non-compact encoding even in flexible headers.
fn take_nullable_string(frame: &mut Bytes) -> Result<Option<StrBytes>, CloseReason> {
    let length = frame.try_get_i16().map_err(|_| CloseReason::Header)?;
    if length == -1 {
        return Ok(None);
    }
    let length = usize::try_from(length).map_err(|_| CloseReason::Header)?;
    let text = take_bytes(frame, length)?;
    StrBytes::from_utf8(text).map(Some).map_err(|_| CloseReason::Header)
}

fn skip_tagged_fields(frame: &mut Bytes) -> Result<(), CloseReason> {
    let number = |frame: &mut Bytes| take_varint(frame).ok_or(CloseReason::Header);
    for _ in 0..number(frame)? {
        let _tag = number(frame)?;
        let length = number(frame)? as usize;
        take_bytes(frame, length)?;
    }
    Ok(())
}

fn take_bytes(frame: &mut Bytes, length: usize) -> Result<Bytes, CloseReason> {
    if length > frame.len() {
        return Err(CloseReason::Header);
    }
    Ok(frame.split_to(length))
}

/// An unsigned varint of one to five bytes; `None` if it does not end.
pub(crate) fn take_varint(bytes: &mut impl Buf) -> Option<u32> {
    varint::take(bytes, 5).ok().map(|value| value as u32)
}

/// The correlation id of a response, and the version of its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseFrameHeader {
    /// From the request's header.
    pub correlation_id: i32,
    /// Response header version 1 ends with tagged fields; version 0 does not. ApiVersions always uses version
    /// 0, so that clients can read it before they know the supported versions.
    pub flexible: bool,
}

impl ResponseFrameHeader {
    /// The header of the response to this request.
    pub fn request(header: &RequestFrameHeader, api: ApiKey) -> Self {
        let flexible = api.response_header_version(header.version) >= 1;
        Self { correlation_id: header.correlation_id, flexible }
    }

    /// Writes the header without the frame's length.
    pub fn put(self, out: &mut BytesMut) {
        out.put_i32(self.correlation_id);
        if self.flexible {
            out.put_u8(0);
        }
    }

    /// The body of a whole frame that begins with this header.
    pub fn body_of(self, frame: &[u8]) -> &[u8] {
        let header = size_of::<i32>().saturating_add(usize::from(self.flexible));
        let body = frame.get(PREFIX_BYTES.saturating_add(header)..);
        body.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_header(bytes: &[u8]) -> Result<(RequestFrameHeader, usize), CloseReason> {
        let mut frame = Bytes::copy_from_slice(bytes);
        RequestFrameHeader::take(&mut frame).map(|header| (header, frame.len()))
    }

    #[test]
    fn request_header_layout_depends_on_version() {
        let start = |key: i16, version: i16| {
            [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 9]].concat()
        };
        let check = |key, version, header_tail: &[u8], client_id: Option<&'static str>, body| {
            let client_id = client_id.map(StrBytes::from_static_str);
            let parsed_header = parse_header(&[start(key, version), header_tail.to_vec()].concat());
            assert_eq!(
                parsed_header,
                Ok((RequestFrameHeader { key, version, correlation_id: 9, client_id }, body))
            );
        };
        check(3, 1, &[0, 1, b'c', 0, 0, 0, 0], Some("c"), 4);
        check(3, 1, &[0xff, 0xff, 0], None, 1);
        check(3, 9, &[0, 0, 0, 7], Some(""), 1);
        check(3, 9, &[0, 1, b'c', 1, 5, 2, 0, 0, 7, 7], Some("c"), 2);
        // A newer, unknown version of ApiVersions has request header 2, as in Kafka.
        check(18, 99, &[0, 1, b'c', 0, 7], Some("c"), 1);
        check(PEER_KEY_MIN, 0, &[0xff, 0xff, 7, 7], None, 2);
        for (header_tail, reason) in [
            (&[][..], CloseReason::Header),
            (&[0, 5, b'c'], CloseReason::Header),
            (&[0xff, 0xfe], CloseReason::Header),
            (&[0, 1, 0xff], CloseReason::Header),
            (&[0, 0], CloseReason::Header),
            (&[0, 0, 1, 1], CloseReason::Header),
            (&[0, 0, 0xff, 0xff, 0xff, 0xff, 0xff], CloseReason::Header),
        ] {
            assert_eq!(
                parse_header(&[start(3, 9), header_tail.to_vec()].concat()),
                Err(reason),
                "{header_tail:?}"
            );
        }
        assert_eq!(parse_header(&start(999, 0)), Err(CloseReason::UnknownApi));
        assert_eq!(parse_header(&start(-1, 0)), Err(CloseReason::UnknownApi));
        assert_eq!(parse_header(&[0, 3, 0]), Err(CloseReason::Header));
    }

    #[test]
    fn response_header_depends_on_version() {
        let flexible = |api: ApiKey, version| {
            let header =
                RequestFrameHeader { key: api as i16, version, correlation_id: 0, client_id: None };
            ResponseFrameHeader::request(&header, api).flexible
        };
        assert!(!flexible(ApiKey::ApiVersions, 4));
        assert!(flexible(ApiKey::Metadata, 9));
        assert!(!flexible(ApiKey::Metadata, 8));
        assert!(flexible(ApiKey::BrokerHeartbeat, 2));
    }
}
