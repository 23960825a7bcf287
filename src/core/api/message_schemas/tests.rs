//! Compares the schemas with kafka-protocol: every body that it encodes must be accepted, in every version of
//! every request, and every truncated, inflated or extended body must be refused.

use std::ops::RangeInclusive;

use crate::base::ids::ApiKey;
use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, Message, Request, VersionRange};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

/// What a listener allows all large requests together.
const BIG_BYTES_MAX: usize = 512 * 1024 * 1024;

/// Number of random bodies for each version of each request.
const BODIES: u64 = 24;

/// The request after decoding and encoding, and the number of bytes left over.
type Recoded = (Bytes, usize);

/// kafka-protocol's decoder and encoder for one request.
struct Codec {
    versions: VersionRange,
    /// Decodes and encodes a body, and returns the number of bytes left over.
    recode: fn(&[u8], i16) -> anyhow::Result<Recoded>,
}

fn request_codec<R: Request>() -> Codec {
    fn decode_and_encode<R: Request>(body: &[u8], version: i16) -> anyhow::Result<(Bytes, usize)> {
        let mut body = Bytes::copy_from_slice(body);
        let request = <R as Decodable>::decode(&mut body, version)?;
        let mut encoded_body = BytesMut::new();
        Encodable::encode(&request, &mut encoded_body, version)?;
        Ok((encoded_body.freeze(), body.remaining()))
    }
    Codec { versions: <R as Message>::VERSIONS, recode: decode_and_encode::<R> }
}

macro_rules! requests {
    ($($key:ident $request:ident)*) => {
        fn codec_of(key: ApiKey) -> Codec {
            match key {
                $(ApiKey::$key => request_codec::<$request>(),)*
                other => panic!("{other:?} has a shape and no codec here"),
            }
        }
    };
}

include!("../../../../tests/it/wire/requests.in");

/// Encodes a random body by its schema, and stores the positions of its lengths and counts.
struct Writer {
    rng: SmallRng,
    version: i16,
    is_flexible: bool,
    /// Minimum and maximum number of elements of a list. If the minimum is not zero, no field is null.
    element_count_range: RangeInclusive<usize>,
    body: Vec<u8>,
    /// Position and size of every length.
    length_fields: Vec<(usize, usize)>,
}

impl Writer {
    fn random(
        schema: &MessageSchema,
        version: i16,
        seed: u64,
        element_count_range: RangeInclusive<usize>,
    ) -> Self {
        let is_flexible = version >= schema.flexible_since;
        let rng = SmallRng::seed_from_u64(seed);
        let body = Vec::new();
        let length_fields = Vec::new();
        let mut writer =
            Self { rng, version, is_flexible, element_count_range, body, length_fields };
        writer.write_fields(schema.fields);
        writer
    }

    fn write_fields(&mut self, fields: &'static [SchemaField]) {
        let present_fields: Vec<_> =
            fields.iter().filter(|field| field.is_in(self.version)).collect();
        present_fields
            .iter()
            .filter(|field| field.tag.is_none())
            .for_each(|field| self.write_field(field));
        if !self.is_flexible {
            return;
        }
        let mut tagged_fields: Vec<_> =
            present_fields.iter().filter(|field| field.tag.is_some()).collect();
        tagged_fields.retain(|_| self.rng.random());
        let unknown_tag_count = self.rng.random_range(0..2);
        self.write_varint(tagged_fields.len() as u32 + unknown_tag_count);
        for field in tagged_fields {
            self.write_varint(field.tag.unwrap());
            let mut field_writer = Self {
                rng: SmallRng::seed_from_u64(self.rng.random()),
                body: Vec::new(),
                length_fields: Vec::new(),
                element_count_range: self.element_count_range.clone(),
                ..*self
            };
            field_writer.write_field(field);
            self.write_varint(field_writer.body.len() as u32);
            self.body.extend(field_writer.body);
        }
        for _ in 0..unknown_tag_count {
            self.write_varint(77);
            self.write_bytes(5, 4, false);
        }
    }

    fn write_field(&mut self, field: &SchemaField) {
        let may_be_null = field.may_be_null(self.version) && *self.element_count_range.start() == 0;
        let null = may_be_null && self.rng.random_ratio(1, 4);
        match field.kind {
            FieldType::Bool => self.write_fixed_width(1),
            FieldType::Fixed(width) => self.write_fixed_width(width),
            FieldType::Float => self.write_fixed_width(8),
            FieldType::String if null => self.write_length(None, 2),
            FieldType::String => self.write_string(),
            FieldType::Bytes if null => self.write_length(None, 4),
            FieldType::Bytes => self.write_bytes(9, 4, true),
            FieldType::Struct(fields) => {
                if field.may_be_null(self.version) {
                    self.body.push(if null { 0xff } else { 1 });
                }
                if !null {
                    self.write_fields(fields);
                }
            }
            FieldType::Array(_) if null => self.write_length(None, 4),
            FieldType::Array(item) => {
                let count = self.rng.random_range(self.element_count_range.clone());
                self.write_length(Some(count), 4);
                for _ in 0..count {
                    match item {
                        ElementType::Fixed(width) => self.write_fixed_width(width),
                        ElementType::String => self.write_string(),
                        ElementType::Struct(fields) => self.write_fields(fields),
                    }
                }
            }
        }
    }

    fn write_fixed_width(&mut self, width: usize) {
        // Small numbers, so that a boolean is 0 or 1 and survives the round trip.
        let start = self.body.len();
        self.body.resize(start + width, 0);
        *self.body.last_mut().unwrap() = self.rng.random_range(0..2);
    }

    fn write_string(&mut self) {
        let length = self.rng.random_range(0..12);
        self.write_length(Some(length), 2);
        self.body.extend(std::iter::repeat_n(b's', length));
    }

    fn write_bytes(&mut self, max_length: usize, width: usize, is_field: bool) {
        let length = self.rng.random_range(0..max_length);
        if is_field {
            self.write_length(Some(length), width)
        } else {
            self.write_varint(length as u32)
        }
        self.body.extend(std::iter::repeat_n(7, length));
    }

    fn write_length(&mut self, length: Option<usize>, width: usize) {
        let start = self.body.len();
        match (self.is_flexible, width) {
            (true, _) => self.write_varint(length.map_or(0, |length| length as u32 + 1)),
            (false, 2) => self.body.extend(length.map_or(-1, |length| length as i16).to_be_bytes()),
            (false, _) => self.body.extend(length.map_or(-1, |length| length as i32).to_be_bytes()),
        }
        self.length_fields.push((start, self.body.len() - start));
    }

    fn write_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.body.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.body.push(value as u8);
    }
}

/// A request in which every list has one element.
pub(in crate::api) fn sample_request(key: ApiKey, version: i16) -> Bytes {
    let schema = find(key).expect("it has a shape");
    Writer::random(schema, version, 0, 1..=1).body.into()
}

/// Calls `check` with every request, version and some random bodies.
fn for_each_random_body(check: impl Fn(&MessageSchema, i16, Writer, &Codec)) {
    for schema in REQUEST_SCHEMAS {
        let codec = codec_of(schema.key);
        for version in codec.versions.min..=codec.versions.max {
            for seed in 0..BODIES {
                check(schema, version, Writer::random(schema, version, seed, 0..=3), &codec);
            }
        }
    }
}

#[test]
fn schemas_are_sorted_and_flexible_versions_match() {
    assert!(REQUEST_SCHEMAS.is_sorted_by_key(|schema| schema.key as i16));
    for schema in REQUEST_SCHEMAS {
        let versions = codec_of(schema.key).versions;
        for version in versions.min..=versions.max {
            let flexible = schema.key.request_header_version(version) == 2;
            assert_eq!(version >= schema.flexible_since, flexible, "{:?} {version}", schema.key);
        }
    }
}

#[test]
fn every_supported_api_has_a_schema() {
    for row in crate::api::TABLE {
        assert!(find(row.key).is_some(), "{:?} is answered and has no shape", row.key);
    }
}

#[test]
fn encoded_requests_are_accepted_and_round_trip() {
    for_each_random_body(|schema, version, random, codec| {
        let context = || format!("{:?} {version}: {:02x?}", schema.key, random.body);
        check_body(schema.key, version, &random.body)
            .unwrap_or_else(|error| panic!("{error}: {}", context()));
        let (encoded_body, remaining_bytes) = (codec.recode)(&random.body, version)
            .unwrap_or_else(|error| panic!("the crate cannot read it: {error}: {}", context()));
        assert_eq!(remaining_bytes, 0, "the crate stopped early: {}", context());
        check_body(schema.key, version, &encoded_body)
            .unwrap_or_else(|error| panic!("{error}: {}", context()));
        let (reencoded_body, _) = (codec.recode)(&encoded_body, version).unwrap();
        assert_eq!(reencoded_body, encoded_body, "{}", context());
    });
}

#[test]
fn truncation_is_rejected_and_trailing_bytes_ignored() {
    for_each_random_body(|schema, version, random, codec| {
        let (encoded_body, _) = (codec.recode)(&random.body, version).unwrap();
        for end in 0..encoded_body.len() {
            let truncated_body = &encoded_body[..end];
            assert!(
                check_body(schema.key, version, truncated_body).is_err(),
                "{:?} {version} {truncated_body:x?}",
                schema.key
            );
        }
        let extended_body = [&encoded_body[..], &[0]].concat();
        assert_eq!(
            check_body(schema.key, version, &extended_body),
            check_body(schema.key, version, &encoded_body)
        );
    });
}

#[test]
fn oversized_lengths_are_rejected() {
    const COMPACT_LENGTHS: [&[u8]; 4] = [
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0xff, 0xff],
        &[0x80, 0x80, 0x80, 0x80, 0x10],
        &[0xff, 0xff, 0x03],
    ];
    const INT32_LENGTHS: [&[u8]; 3] = [&[0x7f, 0xff, 0xff, 0xff], &[0x80, 0, 0, 0], &[0, 1, 0, 0]];
    const INT16_LENGTHS: [&[u8]; 2] = [&[0x7f, 0xff], &[0x80, 0]];
    for_each_random_body(|schema, version, random, _| {
        for (start, width) in &random.length_fields {
            let bad_lengths: &[&[u8]] = match (random.is_flexible, width) {
                (true, _) => &COMPACT_LENGTHS,
                (false, 2) => &INT16_LENGTHS,
                (false, _) => &INT32_LENGTHS,
            };
            for bad_length in bad_lengths {
                let head = &random.body[..*start];
                let tail = &random.body[start + width..];
                let body = [head, bad_length, tail].concat();
                let result = check_body(schema.key, version, &body);
                assert!(result.is_err(), "{:?} {version} {body:x?}", schema.key);
            }
        }
    });
}

/// If the check accepted a false count, kafka-protocol would reserve gigabytes here and abort.
#[test]
fn accepted_bodies_decode_safely() {
    let mut accepted_count = 0;
    for_each_random_body(|schema, version, mut random, codec| {
        for _ in 0..8 {
            let mut body = random.body.clone();
            for _ in 0..random.rng.random_range(1..4) {
                let Some(index) =
                    (0..body.len()).collect::<Vec<_>>().choose(&mut random.rng).copied()
                else {
                    continue;
                };
                body[index] = *[0, 1, 2, 3, 0x7f, 0x80, 0xff].choose(&mut random.rng).unwrap();
            }
            if let Ok((memory_estimate, end)) = check_and_measure_body(schema.key, version, &body) {
                // At worst, every byte is an element, or one of the three bytes of an unknown tagged field.
                let element_bytes = STRUCT_BYTES + RESPONSE_ELEMENT_BYTES;
                assert!(memory_estimate <= STRUCT_BYTES + body.len() * element_bytes, "{body:x?}");
                // The decoder must not read beyond the checked bytes.
                if let Ok((_, remaining_bytes)) = (codec.recode)(&body, version) {
                    assert_eq!(body.len() - remaining_bytes, end, "{:?} {version}", schema.key);
                }
            }
        }
    });
    let rngs = (0..200_000).map(SmallRng::seed_from_u64);
    for mut rng in rngs {
        let schema = REQUEST_SCHEMAS.choose(&mut rng).unwrap();
        let codec = codec_of(schema.key);
        let version = rng.random_range(codec.versions.min..=codec.versions.max);
        let body: Vec<u8> = (0..rng.random_range(0..24)).map(|_| rng.random::<u8>() >> 3).collect();
        if check_body(schema.key, version, &body).is_ok() {
            accepted_count += 1;
            let _ = (codec.recode)(&body, version);
        }
    }
    assert!(
        accepted_count > 100,
        "garbage hardly ever passes ({accepted_count}): this test shows nothing"
    );
}

#[test]
fn errors_report_field_and_offset() {
    let check = |key, version, body: &[u8], field, offset, violation| {
        assert_eq!(
            check_body(key, version, body),
            Err(MalformedBody { field, offset, what: violation })
        );
    };
    let huge_count = [0x7f, 0xff, 0xff, 0xff, 0];
    check(ApiKey::Metadata, 1, &huge_count, "topics", 4, SchemaViolation::TooShort);
    check(ApiKey::Metadata, 0, &[0xff; 4], "topics", 4, SchemaViolation::Null);
    check(
        ApiKey::CreateTopics,
        2,
        &[0xff, 0xff, 0xff, 0xfe],
        "topics",
        4,
        SchemaViolation::NegativeLength,
    );
    check(
        ApiKey::ApiVersions,
        3,
        &[0xff; 6],
        "client_software_name",
        5,
        SchemaViolation::BadVarint,
    );
    // offline_log_dirs has tag 0 from version 1 on.
    let tag = [&[0; 22][..], &[1, 0, 1, 1]].concat();
    check(ApiKey::BrokerHeartbeat, 0, &tag, "offline_log_dirs", 25, SchemaViolation::Tag);
    assert!(check_body(ApiKey::BrokerHeartbeat, 1, &tag).is_ok());
    let long_tag = [&[0; 22][..], &[1, 0, 2, 1, 0]].concat();
    check(
        ApiKey::BrokerHeartbeat,
        1,
        &long_tag,
        "offline_log_dirs",
        26,
        SchemaViolation::TagLength,
    );
    check(ApiKey::InitializeShareGroupState, 0, &[], "request", 0, SchemaViolation::UnknownApi);
}

#[test]
#[ignore = "it takes long"]
fn memory_estimate_admits_large_but_not_huge_requests() {
    use alter_partition_request::{BrokerState, PartitionData, TopicData};
    use elect_leaders_request::TopicPartitions;

    fn request_memory_bytes<R: Request>(request: &R, version: i16) -> usize {
        let mut body = BytesMut::new();
        Encodable::encode(request, &mut body, version).unwrap();
        let key = ApiKey::try_from(R::KEY).unwrap();
        body.len() + check_body(key, version, &body).unwrap()
    }
    let partition =
        PartitionData::default().with_new_isr_with_epochs(vec![BrokerState::default(); 3]);
    let topic = TopicData::default().with_partitions(vec![partition; 500_000]);
    assert!(
        request_memory_bytes(&AlterPartitionRequest::default().with_topics(vec![topic]), 3)
            < BIG_BYTES_MAX
    );
    // As many partitions as fit into a frame; the response has an element for each.
    let topic = TopicPartitions::default().with_partitions(vec![0; 25_000_000]);
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
    assert!(request_memory_bytes(&request, 2) > BIG_BYTES_MAX);
}

#[test]
fn add_raft_voter_1_is_decoded_with_either_acknowledgement() {
    // No cluster id, a timeout, the voter 3001 with its directory id, and no listeners.
    let fields = [&[0, 0, 0, 0, 9, 0, 0, 0x0b, 0xb9][..], &[7; 16], &[1]].concat();
    for ack_when_committed in [false, true] {
        let body = [&fields[..], &[ack_when_committed.into(), 0]].concat();
        assert!(check_body(ApiKey::AddRaftVoter, 1, &body).is_ok());
        let request: AddRaftVoterRequest = crate::api::decode(body.into(), 1).unwrap();
        assert_eq!((request.voter_id, request.ack_when_committed), (3001, ack_when_committed));
    }
}
