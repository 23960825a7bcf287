//! The seed corpus: valid input written by Kafka, its clients and YAKt.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use serde_json::Value;
use yakt_core::base::ids::Uuid;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};

/// Longer ones teach nothing new.
const BYTES_MAX: usize = 2_048;

/// The seeds of a target.
pub(crate) fn target_seeds(name: &str) -> Vec<Vec<u8>> {
    match name {
        "requests" => request_seeds(),
        "batches" => recorded_batches().map(|batch| batch.0.to_vec()).collect(),
        "records" => record_seeds(),
        "snapshots" => read_files("golden/snapshots"),
        "peers" => PEERS.iter().map(|text| decode_hex(text)).collect(),
        "properties" => PROPERTIES.iter().map(|text| text.as_bytes().to_vec()).collect(),
        "rules" => vec![RULES.as_bytes().to_vec()],
        "http" => http_seeds(),
        "certificates" => certificate_seeds(),
        "certificate_chains" => super::targets::certificate_chains::chain_seeds(),
        "names" => NAMES.iter().map(|text| text.as_bytes().to_vec()).collect(),
        "logins" => LOGINS.iter().map(|bytes| bytes.to_vec()).collect(),
        "peer_logins" => PEER_LOGINS.iter().map(|bytes| bytes.to_vec()).collect(),
        "apaches_directories" => {
            let states = QUORUM_STATES.iter().map(|text| text.as_bytes().to_vec());
            states.chain(read_files("golden/snapshots")).collect()
        }
        "jaas" => JAAS.iter().map(|text| text.as_bytes().to_vec()).collect(),
        _ => Vec::new(),
    }
}

/// As controllers with static and with dynamic voters write them.
const QUORUM_STATES: &[&str] = &[
    r#"{"clusterId":"","leaderId":3001,"leaderEpoch":7,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":3001},{"voterId":3002}],"data_version":0}"#,
    r#"{"leaderId":-1,"leaderEpoch":1007,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#,
];

/// Recorded data, also where `fuzz/` is the package.
fn data_path(name: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = package.ancestors().map(|ancestor| ancestor.join("tests/data"));
    let data_dir = folders.into_iter().find(|folder| folder.exists());
    data_dir.expect("the repository has tests/data").join(name)
}

/// All files of a folder.
fn read_files(folder: &str) -> Vec<Vec<u8>> {
    let mut paths: Vec<_> =
        fs::read_dir(data_path(folder)).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| fs::read(path).unwrap()).collect()
}

/// Whole frames without their length.
fn request_seeds() -> Vec<Vec<u8>> {
    let text = fs::read_to_string(data_path("golden/requests.txt")).unwrap();
    let recorded_frames = text.lines().filter_map(|line| line.split(' ').next_back());
    let mut frames: BTreeSet<Vec<u8>> = recorded_frames.map(decode_hex).collect();
    for file in ["golden/fetches.jsonl", "clients/metadata.jsonl"] {
        let text = fs::read_to_string(data_path(file)).unwrap();
        frames.extend(text.lines().map(|line| {
            let line: Value = serde_json::from_str(line).unwrap();
            decode_hex(line["request_hex"].as_str().unwrap())
        }));
    }
    for file in ["decisions/brokers.jsonl", "decisions/topics-and-configs.jsonl"] {
        let text = fs::read_to_string(data_path("golden").join(file)).unwrap();
        frames.extend(text.lines().map(frame_recorded_body));
    }
    frames.retain(|frame| frame.len() <= BYTES_MAX);
    frames.into_iter().collect()
}

/// A recorded body behind a header of its own.
fn frame_recorded_body(line: &str) -> Vec<u8> {
    let line: Value = serde_json::from_str(line).unwrap();
    let number = |field: &str| line[field].as_i64().unwrap() as i16;
    let mut frame = Vec::new();
    frame.extend(number("api").to_be_bytes());
    frame.extend(number("version").to_be_bytes());
    frame.extend([0, 0, 0, 1, 0xff, 0xff]);
    frame.extend(header_tagged_fields(number("api"), number("version")));
    frame.extend(decode_hex(line["request"].as_str().unwrap()));
    frame
}

/// Flexible headers end with tagged fields: none.
fn header_tagged_fields(api: i16, version: i16) -> Vec<u8> {
    let api = yakt_core::base::ids::ApiKey::try_from(api).unwrap();
    if api.request_header_version(version) >= 2 { vec![0] } else { Vec::new() }
}

fn recorded_batches() -> impl Iterator<Item = Batch> {
    read_files("golden/log").into_iter().flat_map(|bytes| {
        let batches = Batch::split(bytes.into(), CutTail::Refuse).unwrap();
        batches.into_iter().filter(|batch| batch.len() <= BYTES_MAX)
    })
}

/// Each record once.
fn record_seeds() -> Vec<Vec<u8>> {
    let mut records = BTreeSet::new();
    for batch in recorded_batches().filter(|batch| !batch.is_control()) {
        for raw_record in batch.raw_records() {
            records.insert(raw_record.unwrap().value.to_vec());
        }
    }
    records.into_iter().collect()
}

fn decode_hex(text: &str) -> Vec<u8> {
    let byte = |index| u8::from_str_radix(&text[index..index + 2], 16).unwrap();
    let text: Bytes = (0..text.len()).step_by(2).map(byte).collect();
    text.to_vec()
}

/// What peers say, body by body, and what lies in the log; `quorum` promises these bytes for ever.
const PEERS: &[&str] = &[
    // Append, Vote, HandOver, an address.
    "0000000000000007000000000000000301010000000000000006000000000000000800000000010000000000000009\
     0000000e010000000000000005006414dd27",
    "0000000000000007000000000000000301010000000000000006000000000000000801",
    "00000000000000070000000000000003010000000000000002010000000000000006000000000000000800",
    "0100016300000000000000010000000000000000000000000000000a00000000000000020000000000000000\
     0000000000000000",
    // Snapshot: begin, chunk, end.
    "000000000000000007000000000000000301010000000000000006000000000000000800000000000000000000000001\
     0000000000000002",
    "010100000000000000037879",
    "020000000000000007000000000000000301",
    // Answers.
    "00",
    "01",
    "020000000000000007000000000000000301",
    "0000000000000007000000000000000301010100000000000000060000000000000008",
    // Entries without their checksum: blank, a change, a membership.
    "01000000000000000500",
    "010000000000000005010000000200000011000000020006557365723a6100016300130000000700010000000007\
     6261746368",
    "010000000000000005020100010000000000000003000100000000000000030000000000000000000000000000010201\
     000a434f4e54524f4c4c455200033a3a312385",
];

/// HTTP requests, once with unknown ids and once with those of the recorded cluster.
fn http_seeds() -> Vec<Vec<u8>> {
    let unknown_id = "L8yzvSMmSgCYTYFrEhJw8w".to_owned();
    let (mut topic, mut broker) = (unknown_id.clone(), unknown_id.clone());
    for record in recorded_snapshot() {
        match record {
            Record::Topic(topic_record) => topic = encode_uuid(topic_record.topic_id),
            Record::RegisterBroker(registration) => {
                broker = encode_uuid(registration.incarnation_id)
            }
            _ => {}
        }
    }
    let fill_ids = |topic: &str, broker: &str| {
        let filled_requests =
            HTTP.iter().map(|text| text.replace("TOPIC", topic).replace("BROKER", broker));
        filled_requests.map(String::into_bytes).collect::<Vec<_>>()
    };
    [fill_ids(&unknown_id, &unknown_id), fill_ids(&topic, &broker)].concat()
}

/// What the recorded cluster is made of that [`super::targets`] asks.
fn recorded_snapshot() -> Vec<Record> {
    let file = data_path("golden/snapshots/00000000000000003400-0000000005.checkpoint");
    let batches = Batch::split(fs::read(file).unwrap().into(), CutTail::Refuse).unwrap();
    let decode = |batch: &Batch| batch.decode().unwrap();
    batches.iter().flat_map(decode).collect()
}

fn encode_uuid(id: Uuid) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(id)
}

/// A line with method and path, then the body.
const HTTP: &[&str] = &[
    "POST /register_broker\n{\"type\": \"metadata\", \"name\": \"RegisterBrokerRecord\", \"fields\": \
     {\"brokerId\": 7, \"brokerHost\": \"127.0.0.1\", \"brokerPort\": \"9092\", \"securityProtocol\": \
     \"PLAINTEXT\", \"rackId\": \"r\", \"brokerStatus\": \"ALIVE\"}}",
    "POST /get_broker_by_id\n{\"internalUUID\": \"BROKER\"}",
    "POST /create_topic\n{\"name\": \"TopicRecord\", \"fields\": {\"name\": \"Likes\"}}",
    "POST /get_topic_by_name\n{\"topic_name\": \"Likes\"}",
    "POST /create_partition\n{\"name\": \"PartitionRecord\", \"fields\": {\"partitionId\": 9, \
     \"topicUUID\": \"TOPIC\", \"replicas\": [0, 1], \"ISR\": [0, 1], \"leader\": 0}}",
    "POST /add_replica\n{\"name\": \"PartitionRecord\", \"fields\": {\"partitionId\": 0, \
     \"topicUUID\": \"TOPIC\", \"addingReplicas\": 2}}",
    "POST /remove_replica\n{\"name\": \"PartitionRecord\", \"fields\": {\"partitionId\": 0, \
     \"topicUUID\": \"TOPIC\", \"removingReplicas\": [1]}}",
    "POST /record_producer\n{\"name\": \"ProducerIdsRecord\", \"fields\": {\"brokerId\": \"BROKER\"}}",
    "POST /register_broker_change\n{\"name\": \"RegistrationChangeBrokerRecord\", \"fields\": \
     {\"brokerId\": \"BROKER\", \"brokerHost\": \"h\", \"brokerPort\": \"9093\", \"securityProtocol\": \
     \"PLAINTEXT\", \"brokerStatus\": \"FENCED\"}}",
    "DELETE /unregister_broker\n{\"brokerId\": \"BROKER\"}",
    "POST /broker_mgmt\n{\"timestamp\": 1700000000.5}",
    "POST /broker_mgmt\n{\"timestamp\": -1e300}",
    "POST /client_mgmt\n{\"offset\": 42}",
    "GET /v1/deltas?after=3000&limit=10&kinds=topic\n",
    "GET /v1/deltas?since=1700000000000&wait=1\n",
    "GET /v1/topics?from=a&limit=2\n",
    "GET /v1/topics/Likes\n",
    "GET /v1/snapshots/00000000000000003400-0000000005\n",
    "GET /v1/brokers?consistent=true\n",
];

/// A file of rules for topics.
const RULES: &str = "# Größe\r\na.topics=x\\.y|z{1,3}\na.partitions=3,6\na.config.retention.ms=1.5h..\\\n -1\n\
    a.config.cleanup.policy=compact\nb.total.partitions=..9\nb.mode: warn\n";

/// Files of a controller.
const PROPERTIES: &[&str] = &[
    "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://127.0.0.1:9093\n\
     advertised.listeners=CONTROLLER://host:9093\ncontroller.listener.names=CONTROLLER\n\
     controller.quorum.bootstrap.servers=127.0.0.1:9093,host:9094\nlog.dirs=/tmp/a,/tmp/b\n",
    "controller.quorum.voters=1@a:9093,2@b:9093,3@[::1]:9093\nbroker.session.timeout.ms=9000\n\
     yakt.http.listeners=127.0.0.1:5012\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT\n",
    "# comment\n! another\nkey\\ with\\:odd = v\\u00e9lo \\\n   and more\nnum.partitions : 3\n",
];

/// A certificate as PEM and DER, and a Java keystore that has it twice: as trusted, and with a private key.
fn certificate_seeds() -> Vec<Vec<u8>> {
    let der = BASE64_STANDARD.decode(CERTIFICATE.replace(' ', "")).unwrap();
    let pem = format!("-----BEGIN CERTIFICATE-----\n{CERTIFICATE}\n-----END CERTIFICATE-----\n");
    let part = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let entry_header = |tag: u32| [&tag.to_be_bytes()[..], b"\0\x01a", &[0; 8]].concat();
    let certificate = [&b"\0\x05X.509"[..], &part(&der)].concat();
    let key =
        [&decode_hex("3052300e060a2b060104012a021101010500")[..], &[4, 64], &[7; 64]].concat();
    let count = |count: u32| count.to_be_bytes();
    let store = [&decode_hex("feedfeed")[..], &count(2), &count(2), &entry_header(2), &certificate];
    let store =
        [&store.concat()[..], &entry_header(1), &part(&key), &count(1), &certificate, &[0; 20]];
    vec![der, pem.into_bytes(), store.concat()]
}

const CERTIFICATE: &str = "MIICJTCCAcqgAwIBAgIUP5ZZNfIkCm1Lbr2XaFeFdVfOUfUwCgYIKoZIzj0EAwIw \
     WzETMBEGA1UECgwKQWNtZSwgSW5jLjEdMAoGA1UECwwDb3BzMA8GCgmSJomT8ixk \
     AQEMATcxDzANBgNVBAMMBmthZmthMTEUMBIGCSqGSIb3DQEJARYFYUBiLmMwHhcN \
     MjYxMjIwMTQwMzA3WhcNMzYxMjE3MTQwMzA3WjBbMRMwEQYDVQQKDApBY21lLCBJ \
     bmMuMR0wCgYDVQQLDANvcHMwDwYKCZImiZPyLGQBAQwBNzEPMA0GA1UEAwwGa2Fm \
     a2ExMRQwEgYJKoZIhvcNAQkBFgVhQGIuYzBZMBMGByqGSM49AgEGCCqGSM49AwEH \
     A0IABKlAudD0vbnFttmIYzhhMiu6Jko48LTFIvqtuVRf8Hms3ZLjKDgy5hcuMgua \
     WQiUkWcMizfljJierROU9Phhq/ejbDBqMB0GA1UdDgQWBBTkvE8VCZpTIai3zYA5 \
     /MVxbOrc8TAfBgNVHSMEGDAWgBTkvE8VCZpTIai3zYA5/MVxbOrc8TAPBgNVHRMB \
     Af8EBTADAQH/MBcGA1UdEQQQMA6CBmthZmthMYcEfwAAATAKBggqhkjOPQQDAgNJ \
     ADBGAiEAl0PvsnncO41tT/auSvspUBwiS1Yhstz2RPNnvSRk1nUCIQDb1uEr/Qba \
     nGPCtpG+A36VHW1uz3QWNfenkD0d4kLLFg==";

const NAMES: &[&str] = &[
    "RULE:^CN=(.*?),OU=(?<unit>.*?),.*$/$1@${unit}/L,RULE:^.*[Cc]n=([a-zA-Z0-9.-]*).*$/$1/U,DEFAULT\nCN=a,OU=b,O=c",
    "RULE:.*/x$0/\nCN=a\\, b ${env:A}",
    "RULE:\\Qa\\E\\w+?\\d{1,3}\\/(a|b)*/\\$1/ , DEFAULT\n${env::A}${x:y:z}",
];

/// What clients say until they are in: frames with their length, then tokens alone, then keys of an issuer.
const LOGINS: &[&[u8]] = &[
    b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff\
      \0\0\0\x11\0\x11\0\x01\0\0\0\x02\xff\xff\0\x05PLAIN\
      \0\0\0\x12\0\x24\0\x01\0\0\0\x03\xff\xff\0\0\0\x04\0c\0p\
      \0\0\0\x11\0\x11\0\x01\0\0\0\x04\xff\xff\0\x05PLAIN",
    b"\0\0\0\x19\0\x11\0\x01\0\0\0\x02\xff\xff\0\x0dSCRAM-SHA-256\
      \0\0\0\x18\0\x24\0\x01\0\0\0\x03\xff\xff\0\0\0\x0an,,n=c,r=x",
    b"\0\0\0\x11\0\x11\0\0\0\0\0\x02\xff\xff\0\x05PLAIN\0\0\0\x04\0c\0p",
    b"\0c\0p",
    b"n,a=c,n=c,r=x,tokenauth=true",
    b"c=biws,r=xAAAA,p=AAAA",
    // {"alg":"RS256"}.{"sub":"a","iat":1,"exp":9999999999}.
    b"n,,\x01auth=Bearer eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIiwiaWF0IjoxLCJleHAiOjk5OTk5OTk5OTl9.AAAA\x01\x01",
    br#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB", "kid": "a", "use": "sig", "alg": "RS256"},
        {"kty": "EC", "crv": "P-256", "x": "AQAB", "y": "AQAB"}]}"#,
];

/// Responses to a controller that authenticates, after the correlation id. The SCRAM response asks for too few
/// iterations, so that the target does not hash 10,000 times.
const PEER_LOGINS: &[&[u8]] = &[
    b"\0\0\0\0\0\x01\0\x05PLAIN",
    b"\0\x21\0\0\0\x01\0\x05PLAIN",
    b"\0\x22\0\0\0\0",
    b"\0\0\0\0\0\0\0\x10r=xy,s=AAAA,i=16\0\0\0\0\0\0\0\0",
    b"\0\x3a\0\x04text\0\0\0\0\0\0\0\0\0\0\0\0",
];

/// Login modules with their options.
const JAAS: &[&str] = &[
    "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"c\" password='p' user_c=p;",
    "a.B OPTIONAL /* x */ \"user_a@b\" = \"\\\\ \\\" \\101\\n\" // y\n c=d-e.f$ ;",
];
