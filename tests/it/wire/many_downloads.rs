//! Many brokers request a snapshot from a real node at once, and read their responses late.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use kafka_protocol::messages::fetch_snapshot_request::{
    PartitionSnapshot, SnapshotId as SnapshotIdOnWire, TopicSnapshot,
};
use kafka_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse, TopicName};
use testkit::node::{Node, decode_response_body, encode_request};
use yakt::feed::snapshot_file;
use yakt::ids::METADATA_TOPIC;

use crate::binary::{start_standalone, temp_directory};
use crate::requests;

/// Few enough for a limit of 1,024 open files.
const BROKERS: usize = 300;

fn peak_memory_bytes(node: &Node) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", node.process.id())).unwrap();
    let peak_kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak_kib.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
}

#[test]
fn responses_share_the_memory_of_their_chunk() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    assert!(node.http_request("POST", "/register_broker", broker).starts_with("HTTP/1.1 200"));
    let created = node.send_request(&requests::create_topic_request("orders", 9_000, 1), 7);
    assert_eq!(created.topics[0].error_code, 0);
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 200"));
    let id = snapshot_file::list(&root.path().join("data")).unwrap().pop().unwrap();
    let content = fs::read(root.path().join("data").join(id.file_name())).unwrap();

    let id_on_wire =
        SnapshotIdOnWire::default().with_epoch(id.epoch).with_end_offset(id.end_offset);
    let partition = PartitionSnapshot::default()
        .with_current_leader_epoch(id.epoch)
        .with_snapshot_id(id_on_wire);
    let topic = TopicSnapshot::default()
        .with_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![partition]);
    let request = FetchSnapshotRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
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
        assert_eq!(partition.current_leader.leader_epoch, id.epoch);
    }
    let growth = peak_memory_bytes(&node) - memory_before;
    assert!(growth < BROKERS * content.len() / 8, "{growth} bytes for {} each", content.len());
}
