//! Decodes any bytes as everything that this module reads from outside: frames of peers, and files that may
//! be damaged or come from another machine. Only tests and fuzzing call it.

use bytes::{BufMut, Bytes};

use super::divergence::LogReport;
use super::encoding::byte_reader::ByteReader;
use super::encoding::peer_messages;
use super::encoding::raft_values;
use super::openraft_types::EntryPayload;
use super::peers::hard_states::HardStateMessage;
use super::snapshot::RaftStateFile;
use yakt_core::records::batch::Batch;

/// Decodes the bytes as each of these. None may panic, or use more memory than a small multiple of the input.
pub fn read(bytes: &[u8]) {
    let input = || ByteReader(Bytes::copy_from_slice(bytes));
    drop(peer_messages::read_request_header(&mut input()));
    drop(peer_messages::read_response_header(&mut input()));
    drop(peer_messages::read_append_request(&mut input(), u8::MAX));
    drop(peer_messages::read_append_response(&mut input()));
    drop(peer_messages::read_vote_request(&mut input()));
    drop(peer_messages::read_vote_response(&mut input()));
    drop(peer_messages::read_transfer_request(&mut input()));
    drop(peer_messages::read_transfer_response(&mut input()));
    drop(peer_messages::read_snapshot_request(&mut input()));
    drop(peer_messages::read_hello_response(&mut input()));
    drop(peer_messages::read_formats(&mut input()));
    drop(HardStateMessage::decode(&mut input()));
    drop(LogReport::decode(&mut input()));
    drop(peer_messages::read_shutdown_flag(&mut input()));
    drop(raft_values::decode_vote(bytes));
    drop(raft_values::decode_log_id(bytes));
    drop(raft_values::decode_sessionless_brokers(&Bytes::copy_from_slice(bytes)));
    // The checksum is corrected, because a checksum detects damage, not malice.
    fuzz_entry(append_crc(bytes, crc32c::crc32c(&ENTRY_INDEX.to_be_bytes())));
    drop(RaftStateFile::decode(append_crc(bytes, 0)));
}

const ENTRY_INDEX: u64 = 9;

fn fuzz_entry(bytes: Bytes) {
    let Ok(entry) = raft_values::decode_entry(ENTRY_INDEX, bytes) else {
        return;
    };
    if let EntryPayload::Normal(change) = entry.payload {
        let batch = Batch(change.batch);
        let _ = (batch.epoch(), batch.base_offset(), batch.verify());
    }
}

fn append_crc(bytes: &[u8], initial_crc: u32) -> Bytes {
    let mut out = bytes.to_vec();
    out.put_u32(crc32c::crc32c_append(initial_crc, bytes));
    out.into()
}
