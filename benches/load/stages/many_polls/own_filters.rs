//! Measures what the stop of a broker costs while each of 10,000 streams watches another topic.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use testkit::client::check_error_code;
use testkit::cluster::{Environment, Subject};
use testkit::http;
use tokio::task::spawn_blocking;

use super::{BROKERS, LONG_SESSION_TIMEOUT, PROGRAMS, get_request};
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::process;
use crate::stages::topics::{Create, Delete, delete_request, topic_name};

const TOPICS_PER_REQUEST: u64 = 1_000;
const REQUESTS: u64 = PROGRAMS as u64 / TOPICS_PER_REQUEST;

/// The CPU seconds of the controller, from the broker's request until all streams have their events.
pub(super) async fn measure_broker_stop(env: &Environment) -> Result<f64> {
    let (mut cluster, brokers) =
        start(env, Subject::Yakt, 1, LONG_SESSION_TIMEOUT, BROKERS).await?;
    let mut client = cluster.connect().await?;
    let create = Create { topic_count: TOPICS_PER_REQUEST, partition_count: 1 };
    for number in 0..REQUESTS {
        create.check_response(&client.call_api(&create.build_request(number)).await?)?;
    }
    let node = &cluster.nodes[0];
    let address = node.http_address().await?;
    let mut streams = spawn_blocking(move || open_streams(&address)).await??;

    let broker = brokers.broker(0);
    brokers.stop_heartbeats(broker, &node.address).await?;
    let cpu_before = process::cpu_seconds(node.pid());
    let stop = broker.heartbeat_request().with_want_shut_down(true);
    check_error_code(client.call_api(&stop).await?.error_code)?;
    // A stream has all events of the stop when the deletion of its topic arrives. The streams take turns, so the last one
    // stands for all.
    let delete = Delete { topic_count: TOPICS_PER_REQUEST };
    let mut last_stream = streams.pop().context("no stream is open")?;
    let last_topic = std::iter::once(watched_topic(streams.len()));
    delete.check_response(&client.call_api(&delete_request(last_topic)).await?)?;
    spawn_blocking(move || read_until(&mut last_stream, "topic.delete")).await??;
    let cpu_seconds = process::cpu_seconds(node.pid()) - cpu_before;

    for indexes in Vec::from_iter(0..streams.len()).chunks(TOPICS_PER_REQUEST as usize) {
        let request = delete_request(indexes.iter().copied().map(watched_topic));
        delete.check_response(&client.call_api(&request).await?)?;
    }
    let count_elections = move || {
        streams.iter_mut().try_fold(0, |count, stream| {
            anyhow::Ok(
                count + read_until(stream, "topic.delete")?.matches("partition.leader").count(),
            )
        })
    };
    let election_count = spawn_blocking(count_elections).await??;
    ensure!((1..PROGRAMS).contains(&election_count), "the streams have {election_count} elections");
    Ok(cpu_seconds)
}

fn watched_topic(stream_index: usize) -> String {
    let index = stream_index as u64;
    topic_name(index / TOPICS_PER_REQUEST, index % TOPICS_PER_REQUEST)
}

fn open_streams(address: &str) -> Result<Vec<TcpStream>> {
    let open = |index| {
        let topic = watched_topic(index);
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(http::TIMEOUT))?;
        stream.write_all(get_request(&format!("/v1/watch?topic={topic}")).as_bytes())?;
        read_until(&mut stream, "event: hello")?;
        Ok(stream)
    };
    (0..PROGRAMS).map(open).collect()
}

fn read_until(stream: &mut TcpStream, expected: &str) -> Result<String> {
    let (mut buffer, mut text) = ([0; 4_096], String::new());
    while !text.contains(expected) {
        let count = stream.read(&mut buffer)?;
        ensure!(count > 0, "the node has closed a stream: {text}");
        text.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
    Ok(text)
}
