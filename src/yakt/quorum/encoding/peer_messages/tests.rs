//! The bytes of every message between peers, which must never change.

use super::*;
use crate::quorum::encoding::log_format_version;
use crate::quorum::openraft_types::{EntryPayload, StoredMembership, log_id};

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The bytes never change, they are read back as what they were, and no shorter run of
/// them is.
#[track_caller]
fn assert_stable_encoding<T: std::fmt::Debug>(
    value: T,
    encode: impl Fn(&mut Vec<u8>, &T),
    take: impl Fn(&mut ByteReader) -> Result<T>,
    golden: &str,
) {
    let mut bytes = Vec::new();
    encode(&mut bytes, &value);
    assert_eq!(to_hex(&bytes), golden);
    let decoded_value = take(&mut ByteReader(bytes.clone().into())).unwrap();
    assert_eq!(format!("{decoded_value:?}"), format!("{value:?}"));
    for length in 0..bytes.len() {
        let truncated_bytes = Bytes::from(bytes[..length].to_vec());
        assert!(
            take(&mut ByteReader(truncated_bytes)).is_err(),
            "{length} bytes are taken for the whole"
        );
    }
}

const VOTE_HEX: &str = "0000000000000007000000000000000301";
const ID_HEX: &str = "0100000000000000060000000000000008";

#[test]
fn request_encoding_is_stable() {
    let vote = Vote::new_committed(7, 3);
    let entry = LogEntry { log_id: log_id(5, 9), payload: EntryPayload::Blank };
    let append = AppendEntriesRequest {
        vote,
        prev_log_id: Some(log_id(6, 8)),
        entries: vec![entry],
        leader_commit: None,
    };
    let entries = "00000001" /* count */
        .to_owned()
        + "0000000000000009"
        + "0000000e"
        + "010000000000000005006414dd27";
    let take = |input: &mut ByteReader| read_append_request(input, log_format_version::OLDEST);
    assert_stable_encoding(
        append,
        write_append_request,
        take,
        &format!("{VOTE_HEX}{ID_HEX}00{entries}"),
    );
    let mut request = VoteRequest::new(vote, Some(log_id(6, 8)));
    request.leadership_transfer_from = Some(request.vote);
    assert_stable_encoding(
        request,
        write_vote_request,
        read_vote_request,
        &format!("{VOTE_HEX}{ID_HEX}01"),
    );
    assert_stable_encoding(
        TransferLeaderRequest::new(vote, 2, Some(log_id(6, 8))),
        write_transfer_request,
        read_transfer_request,
        &format!("{VOTE_HEX}0000000000000002{ID_HEX}"),
    );
    let header = PeerRequestHeader {
        cluster_id: "c".into(),
        from: ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(0xa) },
        to: ReplicaKey { node_id: 2, directory_id: Uuid::nil() },
    };
    assert_stable_encoding(
        header,
        write_request_header,
        read_request_header,
        "01000163\
         00000000000000010000000000000000000000000000000a\
         000000000000000200000000000000000000000000000000",
    );
}

#[test]
fn snapshot_step_encoding_is_stable() {
    let vote = Vote::new_committed(7, 3);
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(6, 8)),
        last_membership: StoredMembership::default(),
    };
    assert_stable_encoding(
        SnapshotStep::Begin { vote, meta, file_sizes: [1, 2] },
        write_snapshot_request,
        read_snapshot_request,
        &format!("00{VOTE_HEX}{ID_HEX}00000000{:016x}{:016x}", 1, 2),
    );
    assert_stable_encoding(
        SnapshotStep::End { vote },
        write_snapshot_request,
        read_snapshot_request,
        &format!("02{VOTE_HEX}"),
    );
    let chunk =
        SnapshotStep::Chunk { file_index: 1, position: 3, bytes: Bytes::from_static(b"xy") };
    let mut bytes = Vec::new();
    write_snapshot_request(&mut bytes, &chunk);
    assert_eq!(to_hex(&bytes), "010100000000000000037879");
    assert_eq!(read_snapshot_request(&mut ByteReader(bytes.into())).unwrap(), chunk);
}

#[test]
fn response_encoding_is_stable() {
    let vote = Vote::new_committed(7, 3);
    let higher_vote = AppendResponse::HigherVote(vote);
    assert_stable_encoding(
        AppendResponse::Success,
        write_append_response,
        read_append_response,
        "00",
    );
    assert_stable_encoding(
        AppendResponse::Conflict,
        write_append_response,
        read_append_response,
        "01",
    );
    assert_stable_encoding(
        higher_vote,
        write_append_response,
        read_append_response,
        &format!("02{VOTE_HEX}"),
    );
    assert_stable_encoding(
        VoteResponse::new(vote, Some(log_id(6, 8)), true),
        write_vote_response,
        read_vote_response,
        &format!("{VOTE_HEX}01{ID_HEX}"),
    );
    assert_stable_encoding(Ok(()), write_transfer_response, read_transfer_response, "00");
    let hello = HelloResponse { is_empty: true, has_same_voters: false, is_only_voter: true };
    assert_stable_encoding(
        hello,
        |out, hello| write_hello_response(out, *hello),
        read_hello_response,
        "010001",
    );
    let formats = SupportedFormats { oldest_format: 1, newest_format: 3, written_format: 2 };
    assert_stable_encoding(
        formats,
        |out, formats| write_formats(out, *formats),
        read_formats,
        "010302",
    );
    let identity = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(0xa) };
    let bytes = encode_response(PeerStatus::UnknownSender, identity, |_| {});
    assert_eq!(to_hex(&bytes), "0300000000000000010000000000000000000000000000000a");
    let mut input = ByteReader(bytes);
    assert_eq!(read_response_header(&mut input).unwrap(), (PeerStatus::UnknownSender, identity));
}

#[test]
fn requests_use_kafka_framing() {
    let frame = encode_request(HELLO, request_version(HELLO), 5, |out| out.put_u8(9));
    assert_eq!(to_hex(&frame), "0000000b4e2500000000".to_owned() + "0005ffff09");
    let frame = encode_request(FORMATS, request_version(FORMATS), 5, |_| {});
    assert_eq!(to_hex(&frame), "0000000a4e2700010000".to_owned() + "0005ffff");
}
