//! The memory of a real node from which many brokers download a snapshot.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as SnapshotIdOnWire, TopicSnapshot,
};
use kafka_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse, TopicName};
use testkit::node::{Node, decode_response_body, encode_request};
use yakt::internals::feed::snapshot_file;
use yakt_core::base::ids::METADATA_TOPIC;

use crate::binary::{start_standalone, temp_directory};
use crate::requests;

/// Few enough for a limit of 1,024 open files.
const BROKERS: usize = 300;

fn peak_memory_bytes(node: &Node) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", node.process.id())).unwrap();
    let peak_kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak_kib.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
}

/// Returns the node, the request for its snapshot, which is one chunk, and the bytes of that file.
fn start_with_snapshot(root: &Path) -> (Node, FetchSnapshotRequest, Vec<u8>) {
    let node = start_standalone(root, "info", "");
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    let created = node.send_request(&requests::create_topic_request("orders", 9_000, 1), 7);
    assert_eq!(created.topics[0].error_code, 0);
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
    let id = snapshot_file::list(&root.join("data")).unwrap().pop().unwrap();
    let content = fs::read(root.join("data").join(id.file_name())).unwrap();

    let id_on_wire =
        SnapshotIdOnWire::default().with_epoch(id.epoch).with_end_offset(id.end_offset);
    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(id.epoch)
        .with_snapshot_id(id_on_wire);
    let topic = TopicSnapshot::default()
        .with_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![partition]);
    let request = FetchSnapshotRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
    (node, request, content)
}

/// Each chunk is allocated on one thread and freed on another: see `src/yakt/system/environment/allocator.rs`.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn memory_of_sent_chunks_is_used_again() {
    let root = temp_directory();
    let (node, request, content) = start_with_snapshot(root.path());
    let memory_before = peak_memory_bytes(&node);
    for _ in 0..BROKERS {
        let response = node.send_request(&request, 1);
        assert!(response.topics[0].partitions[0].unaligned_records == content);
    }
    let growth = peak_memory_bytes(&node).saturating_sub(memory_before);
    assert!(growth < 16 << 20, "{growth} bytes for {} each", content.len());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
fn responses_share_the_memory_of_their_chunk() {
    let root = temp_directory();
    let (node, request, content) = start_with_snapshot(root.path());
    let epoch = request.topics[0].partitions[0].current_leader_epoch;
    let frame = encode_request(&request, 1);
    let frame = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
    let connect = |_| {
        let stream = TcpStream::connect(node.kafka_address()).unwrap();
        rustix::net::sockopt::set_socket_recv_buffer_size(&stream, 128 * 1024).unwrap();
        stream
    };
    let mut streams: Vec<_> = (0..BROKERS).map(connect).collect();
    let memory_before = peak_memory_bytes(&node);
    streams.iter_mut().for_each(|stream| stream.write_all(&frame).unwrap());
    for stream in &mut streams {
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).unwrap();
        let response: FetchSnapshotResponse = decode_response_body(response.into(), 1);
        let partition = &response.topics[0].partitions[0];
        assert!(partition.unaligned_records == content);
        assert_eq!(partition.current_leader.leader_epoch, epoch);
    }
    let growth = peak_memory_bytes(&node) - memory_before;
    assert!(growth < BROKERS * content.len() / 8, "{growth} bytes for {} each", content.len());
}
