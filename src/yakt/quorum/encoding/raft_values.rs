//! The encoding of everything that raft stores or sends: entries, votes, log ids, memberships.
//!
//! Golden tests fix these encodings. They are never derived from the structs of a library, which may change with
//! its next version. All numbers are big-endian. Strings carry a u16 length.
//!
//! ```text
//! entry       format u8 (log_format_version.rs), term u64, kind u8, body, crc32c u32 (over index u64 and all before it)
//!   blank       kind 0, no body
//!   normal      kind 1, run u32, origins (u32 length), sessionless (u32 length), batch (the rest)
//!   membership  kind 2, membership
//! log id      term u64, index u64            optional: u8 0 or 1 before it
//! vote        term u64, node id u64, committed u8
//! membership  configs u8, each: voters u16, ids u64…; nodes u16, each: id u64, directory id 16 bytes,
//!             endpoints u8, each: name, host, port u16
//! origins     each: records u32, principal, client id, from format 2 on host, api i16 (-2: HTTP; -1 and below -2:
//!             periodic tasks, which format 1 does not distinguish)
//! sessionless nothing, or: count u16, each: kind u8 = 0, broker i32
//! ```

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::byte_reader::ByteReader;
use super::log_format_version;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::quorum::openraft_types::{
    BatchEntry, EntryPayload, LogEntry, LogId, Member, Membership, StoredMembership, Vote, log_id,
    log_term,
};
use yakt_core::base::ids::{ApiKey, BrokerId};

const KIND_BLANK: u8 = 0;
const KIND_NORMAL: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// The kind of data that can accompany a batch: sessionless brokers.
const SESSIONLESS: u8 = 0;

/// Since this format an origin includes the host and the API or periodic task.
const HOST_FORMAT_MIN: u8 = 2;

/// The API number of an origin that came over HTTP.
const API_HTTP: i16 = -2;
const API_COMMAND: i16 = -11;
const BACKGROUND_TASK_CODES: [(i16, BackgroundTask); 12] = [
    (-1, BackgroundTask::Unknown),
    (-3, BackgroundTask::Term),
    (-4, BackgroundTask::SilentBroker),
    (-5, BackgroundTask::Leaderless),
    (-6, BackgroundTask::PreferredLeaders),
    (-7, BackgroundTask::UncleanElection),
    (-8, BackgroundTask::ExpiredTokens),
    (-9, BackgroundTask::InternalTopics),
    (-10, BackgroundTask::Idle),
    (-12, BackgroundTask::CrashedBroker),
    (-13, BackgroundTask::PartitionMoves),
    (-14, BackgroundTask::Demotion),
];

/// An entry as it is stored.
pub(crate) fn encode_entry(entry: &LogEntry) -> Vec<u8> {
    let mut out = Vec::with_capacity(entry_size_hint(entry));
    write_entry(&mut out, entry);
    out
}

/// The approximate size of an encoded entry in bytes.
pub(crate) fn entry_size_hint(entry: &LogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(change) => change.size_hint(),
        _ => 256,
    }
}

/// The format in which an entry is stored and sent. The encoding of raft's own entries has never changed.
pub(crate) fn entry_format(entry: &LogEntry) -> u8 {
    match &entry.payload {
        EntryPayload::Normal(change) => change.format,
        _ => log_format_version::OLDEST,
    }
}

/// Appends an entry as it is stored and sent.
pub(crate) fn write_entry(out: &mut Vec<u8>, entry: &LogEntry) {
    let start = out.len();
    out.put_u8(entry_format(entry));
    out.put_u64(log_term(&entry.log_id));
    match &entry.payload {
        EntryPayload::Blank => out.put_u8(KIND_BLANK),
        EntryPayload::Normal(change) => {
            out.put_u8(KIND_NORMAL);
            out.put_u32(change.run);
            out.put_u32(change.origins.len() as u32);
            out.put_slice(&change.origins);
            out.put_u32(change.sessionless.len() as u32);
            out.put_slice(&change.sessionless);
            out.put_slice(&change.batch);
        }
        EntryPayload::Membership(membership) => {
            out.put_u8(KIND_MEMBERSHIP);
            write_membership(out, membership);
        }
    }
    let crc = entry_crc(entry.log_id.index, out.get(start..).unwrap_or_default());
    out.put_u32(crc);
}

/// Decodes the entry at `index`. The batch is a slice of `bytes`, not a copy.
pub(crate) fn decode_entry(index: u64, mut bytes: Bytes) -> Result<LogEntry> {
    ensure!(bytes.len() >= 14, "entry {index} is {} bytes long: too short", bytes.len());
    let crc = bytes.split_off(bytes.len() - 4).get_u32();
    ensure!(crc == entry_crc(index, &bytes), "entry {index} has a wrong checksum");
    let mut input = ByteReader(bytes);
    let format = input.read_u8()?;
    ensure!(format >= log_format_version::OLDEST, "entry {index} has no format");
    let term = input.read_u64()?;
    let payload = match input.read_u8()? {
        KIND_BLANK => EntryPayload::Blank,
        KIND_NORMAL => {
            let run = input.read_u32()?;
            let origins = input.read_u32()? as usize;
            let origins = input.read_bytes(origins)?;
            let sessionless_len = input.read_u32()? as usize;
            let sessionless_bytes = input.read_bytes(sessionless_len)?;
            let batch = std::mem::take(&mut input.0);
            EntryPayload::Normal(BatchEntry {
                format,
                run,
                origins,
                sessionless: sessionless_bytes,
                batch,
            })
        }
        KIND_MEMBERSHIP => EntryPayload::Membership(input.read_membership()?),
        kind => bail!("entry {index} is of unknown kind {kind}"),
    };
    input.expect_end().with_context(|| format!("entry {index}"))?;
    Ok(LogEntry { log_id: log_id(term, index), payload })
}

/// The log id of an encoded entry; the rest is not decoded.
pub(crate) fn peek_log_id(index: u64, bytes: &[u8]) -> Result<LogId> {
    let term = bytes.get(1..9).and_then(|term| term.try_into().ok());
    let term = term.with_context(|| format!("entry {index} is too short"))?;
    Ok(log_id(u64::from_be_bytes(term), index))
}

fn entry_crc(index: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&index.to_be_bytes()), bytes)
}

/// Appends an optional log id.
pub(crate) fn write_log_id(out: &mut impl BufMut, id: Option<&LogId>) {
    out.put_u8(u8::from(id.is_some()));
    if let Some(id) = id {
        out.put_u64(log_term(id));
        out.put_u64(id.index);
    }
}

/// Appends a vote.
pub(crate) fn write_vote(out: &mut impl BufMut, vote: &Vote) {
    out.put_u64(vote.leader_id.term);
    out.put_u64(vote.leader_id.voted_for);
    out.put_u8(u8::from(vote.committed));
}

/// Encodes one vote.
pub(crate) fn encode_vote(vote: &Vote) -> Vec<u8> {
    let mut out = Vec::with_capacity(17);
    write_vote(&mut out, vote);
    out
}

/// Encodes one optional log id.
pub(crate) fn encode_log_id(id: Option<&LogId>) -> Vec<u8> {
    let mut out = Vec::with_capacity(17);
    write_log_id(&mut out, id);
    out
}

/// Appends a string of at most 65,535 bytes.
pub(crate) fn write_string(out: &mut impl BufMut, text: &str) {
    let len = u16::try_from(text.len());
    out.put_u16(len.expect("settings, format and the Kafka listener accept only shorter texts"));
    out.put_slice(text.as_bytes());
}

/// Appends a membership.
pub(crate) fn write_membership(out: &mut impl BufMut, membership: &Membership) {
    let configs = membership.get_joint_config();
    out.put_u8(configs.len() as u8);
    for config in configs {
        out.put_u16(config.len() as u16);
        for id in config {
            out.put_u64(*id);
        }
    }
    out.put_u16(membership.nodes().count() as u16);
    for (id, member) in membership.nodes() {
        out.put_u64(*id);
        write_member(out, member);
    }
}

/// Appends a stored membership: the log id of its entry, then the membership.
pub(crate) fn write_stored_membership(out: &mut impl BufMut, stored_membership: &StoredMembership) {
    write_log_id(out, stored_membership.log_id().as_ref());
    write_membership(out, stored_membership.membership());
}

/// Appends a member: directory id and endpoints.
pub(crate) fn write_member(out: &mut impl BufMut, member: &Member) {
    out.put_u128(member.directory_id.as_u128());
    let count = u8::try_from(member.endpoints.len());
    out.put_u8(count.expect("settings and AddRaftVoter take ENDPOINTS_MAX at most"));
    for endpoint in &member.endpoints {
        write_string(out, &endpoint.name);
        write_string(out, &endpoint.host);
        out.put_u16(endpoint.port);
    }
}

/// Encodes who caused how many records of a batch, in this format.
pub(crate) fn encode_origins(format: u8, origins: &[(u32, RecordOrigin)]) -> Bytes {
    // A principal or client id can have any length and must not prevent the write.
    const TEXT_MAX: usize = 1_024;
    let mut out = BytesMut::new();
    let has_details = format >= HOST_FORMAT_MIN;
    for (records, origin) in origins {
        out.put_u32(*records);
        let texts = [&origin.principal, &origin.client_id, &origin.host];
        for text in texts.into_iter().take(if has_details { 3 } else { 2 }) {
            let mut len = text.len().min(TEXT_MAX);
            while !text.is_char_boundary(len) {
                len -= 1;
            }
            write_string(&mut out, &text[..len]);
        }
        out.put_i16(match origin.source {
            ChangeSource::Kafka(api) => api as i16,
            ChangeSource::Newer(api) => api,
            ChangeSource::Http => API_HTTP,
            ChangeSource::Command => API_COMMAND,
            ChangeSource::BackgroundTask(task) => {
                task_code(if has_details { task } else { BackgroundTask::Unknown })
            }
        });
    }
    out.freeze()
}

fn task_code(task: BackgroundTask) -> i16 {
    let entry = BACKGROUND_TASK_CODES.iter().find(|(_, candidate)| *candidate == task);
    entry.map_or(-1, |(number, _)| *number)
}

/// The inverse of [`encode_origins`].
pub(crate) fn decode_origins(format: u8, bytes: &Bytes) -> Result<Vec<(u32, RecordOrigin)>> {
    let mut input = ByteReader(bytes.clone());
    let mut origins = Vec::new();
    while !input.0.is_empty() {
        let records = input.read_u32()?;
        let principal = input.read_string()?.into();
        let client_id = input.read_string()?.into();
        let host =
            if format >= HOST_FORMAT_MIN { input.read_string()?.into() } else { Arc::default() };
        let source = source_from_code(input.read_u16()? as i16);
        origins.push((records, RecordOrigin { principal, client_id, host, source }));
    }
    Ok(origins)
}

fn source_from_code(number: i16) -> ChangeSource {
    match ApiKey::try_from(number) {
        Ok(api) => ChangeSource::Kafka(api),
        Err(_) if number == API_HTTP => ChangeSource::Http,
        Err(_) if number == API_COMMAND => ChangeSource::Command,
        Err(_) if number >= 0 => ChangeSource::Newer(number),
        Err(_) => {
            let task = BACKGROUND_TASK_CODES.iter().find(|(candidate, _)| *candidate == number);
            ChangeSource::BackgroundTask(task.map_or(BackgroundTask::Unknown, |(_, task)| *task))
        }
    }
}

/// Encodes the brokers that became sessionless with this entry; empty if there are none.
pub(crate) fn encode_sessionless_brokers(brokers: &[BrokerId]) -> Bytes {
    if brokers.is_empty() {
        return Bytes::new();
    }
    let mut out = BytesMut::new();
    let count = u16::try_from(brokers.len());
    out.put_u16(count.expect("a decision makes one, and its batch takes no further decision"));
    for broker in brokers {
        out.put_u8(SESSIONLESS);
        out.put_i32(broker.0);
    }
    out.freeze()
}

/// The inverse of [`encode_sessionless_brokers`].
pub(crate) fn decode_sessionless_brokers(bytes: &Bytes) -> Result<Vec<BrokerId>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut input = ByteReader(bytes.clone());
    let count = usize::from(input.read_u16()?);
    let mut brokers = Vec::with_capacity(count.min(input.0.len()));
    for _ in 0..count {
        let kind = input.read_u8()?;
        ensure!(kind == SESSIONLESS, "the batch has additional data of unknown kind {kind}");
        brokers.push(BrokerId(input.read_u32()? as i32));
    }
    input.expect_end().context("sessionless brokers")?;
    Ok(brokers)
}

/// Decodes a vote from the store.
pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote> {
    let mut input = ByteReader(Bytes::copy_from_slice(bytes));
    let vote = input.read_vote()?;
    input.expect_end().context("vote")?;
    Ok(vote)
}

/// Decodes an optional log id from the store.
pub(crate) fn decode_log_id(bytes: &[u8]) -> Result<Option<LogId>> {
    let mut input = ByteReader(Bytes::copy_from_slice(bytes));
    let id = input.read_log_id()?;
    input.expect_end().context("log id")?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use yakt_core::base::ids::{Endpoint, Uuid};

    fn to_hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn sample_membership() -> Membership {
        let member = Member {
            directory_id: Uuid::from_u128(0x0102),
            endpoints: vec![Endpoint { name: "CONTROLLER".into(), host: "::1".into(), port: 9093 }],
        };
        Membership::new(vec![BTreeSet::from([3])], BTreeMap::from([(3, member)])).unwrap()
    }

    fn sample_change(format: u8) -> BatchEntry {
        let source = ChangeSource::Kafka(ApiKey::CreateTopics);
        let principal = "User:a".into();
        let client_id = "c".into();
        let origin = RecordOrigin { principal, client_id, host: "::1".into(), source };
        BatchEntry {
            format,
            run: 2,
            origins: encode_origins(format, &[(2, origin)]),
            sessionless: encode_sessionless_brokers(&[BrokerId(7)]),
            batch: Bytes::from_static(b"batch"),
        }
    }

    #[track_caller]
    fn assert_entry_encoding(payload: EntryPayload, golden: &str) {
        let entry = LogEntry { log_id: log_id(5, 9), payload };
        let bytes = encode_entry(&entry);
        assert_eq!(to_hex(&bytes), golden);
        let decoded_entry = decode_entry(9, Bytes::from(bytes.clone())).unwrap();
        assert_eq!(decoded_entry, entry);
        for position in 0..bytes.len() {
            let mut damaged_bytes = bytes.clone();
            damaged_bytes[position] ^= 0x40;
            assert!(
                decode_entry(9, damaged_bytes.into()).is_err(),
                "damage at byte {position} is not seen"
            );
            assert!(decode_entry(9, Bytes::from(bytes[..position].to_vec())).is_err());
        }
        assert!(decode_entry(10, bytes.into()).is_err(), "an entry at another index is not seen");
    }

    #[test]
    fn entry_encoding_is_stable() {
        assert_entry_encoding(EntryPayload::Blank, "010000000000000005006414dd27");
        assert_entry_encoding(
            EntryPayload::Normal(sample_change(1)),
            "010000000000000005010000000200000011000000020006557365723a61000163001300000007000100000000076261746368ee6f6048",
        );
        assert_entry_encoding(
            EntryPayload::Normal(sample_change(2)),
            "020000000000000005010000000200000016000000020006557365723a6100016300033a3a3100130000000700010000000007626174636882eb2aa7",
        );
        assert_entry_encoding(
            EntryPayload::Membership(sample_membership()),
            "010000000000000005020100010000000000000003000100000000000000030000000000000000000000000000010201000a434f4e54524f4c4c455200033a3a312385a10844e8",
        );
    }

    #[test]
    fn vote_and_log_id_encoding_is_stable() {
        let vote = Vote::new_committed(7, 3);
        assert_eq!(to_hex(&encode_vote(&vote)), "0000000000000007000000000000000301");
        assert_eq!(decode_vote(&encode_vote(&vote)).unwrap(), vote);
        for id in [None, Some(log_id(2, 8))] {
            assert_eq!(decode_log_id(&encode_log_id(id.as_ref())).unwrap(), id);
        }
        assert_eq!(
            to_hex(&encode_log_id(Some(&log_id(2, 8)))),
            "0100000000000000020000000000000008"
        );
        let change = sample_change(2);
        assert_eq!(decode_sessionless_brokers(&change.sessionless).unwrap(), [BrokerId(7)]);
    }

    #[test]
    fn long_principal_is_truncated_at_char_boundary() {
        let origin = RecordOrigin {
            principal: "ä".repeat(600).into(),
            ..RecordOrigin::background_task(BackgroundTask::Idle)
        };
        let decoded_origins =
            decode_origins(2, &encode_origins(2, &[(1, origin.clone())])).unwrap();
        let (_, decoded_origin) = &decoded_origins[0];
        assert_eq!(
            (decoded_origin.principal.chars().count(), decoded_origin.source),
            (512, origin.source)
        );
    }

    #[test]
    fn change_source_codes_are_stable() {
        for (source, format1_hex, format2_hex) in [
            (ChangeSource::Kafka(ApiKey::CreateTopics), "0013", "0013"),
            (ChangeSource::Newer(9_999), "270f", "270f"),
            (ChangeSource::Http, "fffe", "fffe"),
            (ChangeSource::Command, "fff5", "fff5"),
            (ChangeSource::BackgroundTask(BackgroundTask::Unknown), "ffff", "ffff"),
            (ChangeSource::BackgroundTask(BackgroundTask::Term), "ffff", "fffd"),
            (ChangeSource::BackgroundTask(BackgroundTask::SilentBroker), "ffff", "fffc"),
            (ChangeSource::BackgroundTask(BackgroundTask::Leaderless), "ffff", "fffb"),
            (ChangeSource::BackgroundTask(BackgroundTask::PreferredLeaders), "ffff", "fffa"),
            (ChangeSource::BackgroundTask(BackgroundTask::UncleanElection), "ffff", "fff9"),
            (ChangeSource::BackgroundTask(BackgroundTask::ExpiredTokens), "ffff", "fff8"),
            (ChangeSource::BackgroundTask(BackgroundTask::InternalTopics), "ffff", "fff7"),
            (ChangeSource::BackgroundTask(BackgroundTask::Idle), "ffff", "fff6"),
            (ChangeSource::BackgroundTask(BackgroundTask::CrashedBroker), "ffff", "fff4"),
            (ChangeSource::BackgroundTask(BackgroundTask::PartitionMoves), "ffff", "fff3"),
            (ChangeSource::BackgroundTask(BackgroundTask::Demotion), "ffff", "fff2"),
        ] {
            let host = "h".into();
            let origins = [(
                1,
                RecordOrigin {
                    source,
                    host,
                    ..RecordOrigin::background_task(BackgroundTask::Idle)
                },
            )];
            assert_eq!(
                to_hex(&encode_origins(1, &origins)),
                format!("0000000100000000{format1_hex}")
            );
            let bytes = encode_origins(2, &origins);
            assert_eq!(to_hex(&bytes), format!("0000000100000000000168{format2_hex}"));
            assert_eq!(decode_origins(2, &bytes).unwrap(), origins);
        }
    }

    #[test]
    fn format_1_omits_host_and_task() {
        let source = ChangeSource::BackgroundTask(BackgroundTask::Idle);
        let origin = RecordOrigin {
            principal: "User:a".into(),
            ..RecordOrigin::background_task(BackgroundTask::Idle)
        };
        let origin = RecordOrigin { host: "h".into(), source, ..origin };
        let decoded_origins =
            decode_origins(1, &encode_origins(1, &[(3, origin.clone())])).unwrap();
        let source = ChangeSource::BackgroundTask(BackgroundTask::Unknown);
        assert_eq!(decoded_origins, [(3, RecordOrigin { host: "".into(), source, ..origin })]);
    }
}
