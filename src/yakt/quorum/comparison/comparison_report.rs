//! The clock and the state hashes of a node as bytes. They are a part of the request and the response of Formats.
//!
//! ```text
//! system time i64 | hash version u8 | outvoted u8 | has a request u8, then its id i64 and offset i64
//! | count u8, each: end offset i64, hash u64 | more may follow
//! ```

use anyhow::Result;
use bytes::BufMut;

use crate::quorum::encoding::byte_reader::ByteReader;
use yakt_core::base::ids::{Millis, Offset};

/// What a node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ComparisonReport {
    /// The time of its operating system, without a correction.
    pub(crate) system_time: Millis,
    pub(crate) state: StateReport,
}

/// What a node reports about its state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateReport {
    pub(crate) hash_version: u8,
    /// Its state differs from that of a majority, so it must not lead.
    pub(crate) is_outvoted: bool,
    /// The newest request of a leader. Other nodes have none.
    pub(crate) request: Option<HashRequest>,
    /// Its last hashes, the newest first.
    pub(crate) hashes: Vec<StateHash>,
}

/// Asks all members to hash their first state that ends at or after an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HashRequest {
    /// Distinguishes two requests for the same offset.
    pub(crate) id: i64,
    pub(crate) offset: Offset,
}

/// The hash of the state with this end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateHash {
    pub(crate) end_offset: Offset,
    pub(crate) hash: u64,
}

impl ComparisonReport {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let StateReport { hash_version, is_outvoted, request, hashes } = &self.state;
        out.put_i64(self.system_time);
        out.extend([*hash_version, u8::from(*is_outvoted), u8::from(request.is_some())]);
        if let Some(request) = request {
            out.put_i64(request.id);
            out.put_i64(request.offset);
        }
        out.put_u8(hashes.len() as u8);
        for state_hash in hashes {
            out.put_i64(state_hash.end_offset);
            out.put_u64(state_hash.hash);
        }
    }

    /// The inverse of [`ComparisonReport::encode`].
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Self> {
        let system_time = input.read_i64()?;
        let mut state = StateReport {
            hash_version: input.read_u8()?,
            is_outvoted: input.read_bool()?,
            ..StateReport::default()
        };
        if input.read_bool()? {
            state.request = Some(HashRequest { id: input.read_i64()?, offset: input.read_i64()? });
        }
        for _ in 0..input.read_u8()? {
            state.hashes.push(StateHash { end_offset: input.read_i64()?, hash: input.read_u64()? });
        }
        Ok(Self { system_time, state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_encoding_is_stable_optional_and_extensible() {
        let state = StateReport {
            hash_version: 1,
            is_outvoted: true,
            request: Some(HashRequest { id: 3, offset: 4 }),
            hashes: vec![StateHash { end_offset: 5, hash: 6 }],
        };
        let report = ComparisonReport { system_time: 2, state };
        let mut bytes = Vec::new();
        report.encode(&mut bytes);
        let number = |value: u64| value.to_be_bytes().to_vec();
        let parts = [number(2), vec![1, 1, 1], number(3), number(4), vec![1], number(5), number(6)];
        assert_eq!(bytes, parts.concat());
        let decode =
            |bytes: &[u8]| ComparisonReport::decode(&mut ByteReader(bytes.to_vec().into()));
        assert!((1..bytes.len()).all(|length| decode(&bytes[..length]).is_err()));
        bytes.push(9);
        assert_eq!(decode(&bytes).unwrap(), report);
    }
}
