//! Measures how soon one change reaches 10,000 waiting polls or streams, and the writes beside them.
//!
//! The node answers in the order of the requests. So one thread reads blocking sockets in that order,
//! at about two system calls for a response, and checks the texts after the time is taken. An
//! unoptimized build of this client is fast enough.

mod own_filters;
mod slow_readers;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::cluster::{Environment, Subject};
use testkit::http;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::BROKERS;
use super::scale::LONG_SESSION_TIMEOUT;
use super::topics::{Allocate, CREATE_ONE_TOPIC, topic_name};
use crate::canary::{Canary, request_latencies};
use crate::closed_loop::Job;
use crate::fake_brokers::start;
use crate::http_reader::HttpReader;
use crate::process;
use crate::results::Results;
use crate::stats::Samples;

const PROGRAMS: usize = 10_000;
const CHANGES: u64 = 10;
/// The time in which the node reads the next polls, before the next change.
const CHANGE_PAUSE: Duration = Duration::from_secs(2);
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
const HTTP_WRITE: &str = r#"{"name":"ProducerIdsRecord","fields":{"brokerId":1}}"#;

#[derive(Clone, Copy, PartialEq, Eq)]
enum FollowMode {
    Poll,
    Stream,
}

pub(super) async fn measure_many_polls(env: &Environment, results: &mut Results) -> Result<()> {
    for (mode, name) in [(FollowMode::Poll, "deltas"), (FollowMode::Stream, "watch")] {
        for (figure, value) in measure_mode(env, mode).await? {
            results.record(Subject::Yakt, &format!("many.{name}.{figure}"), value);
        }
    }
    let cpu_seconds = own_filters::measure_broker_stop(env).await?;
    results.record(Subject::Yakt, "many.filters.cpu", cpu_seconds);
    results.record(Subject::Yakt, "many.slow.mb", slow_readers::measure_memory(env).await?);
    Ok(())
}

async fn measure_mode(env: &Environment, mode: FollowMode) -> Result<[(&'static str, f64); 4]> {
    let (mut cluster, brokers) =
        start(env, Subject::Yakt, 1, LONG_SESSION_TIMEOUT, BROKERS).await?;
    let mut client = cluster.connect().await?;
    let node = &cluster.nodes[0];
    let address = node.http_address().await?;
    let mut http_writer = HttpReader::connect(&address).await?;
    let mb_before = process::resident_mb(node.pid());
    let mut programs = spawn_blocking(move || Programs::connect(&address, mode)).await??;

    let [mut delays, mut kafka_writes, mut http_writes] = <[Samples; 3]>::default();
    for number in 0..CHANGES {
        sleep(CHANGE_PAUSE).await;
        let canary =
            Canary::start(&node.address, Allocate(brokers.broker(0)), WRITE_INTERVAL, 0).await;
        let sent_at = Instant::now();
        CREATE_ONE_TOPIC
            .check_response(&client.call_api(&CREATE_ONE_TOPIC.build_request(number)).await?)?;
        let mut delivery = spawn_blocking(move || {
            programs.receive_change().map(|()| (programs, sent_at.elapsed()))
        });
        let delay;
        (programs, delay) = loop {
            if let Ok(result) = timeout(WRITE_INTERVAL, &mut delivery).await {
                break result??;
            }
            let start = Instant::now();
            http_writer.send("POST", "/record_producer", HTTP_WRITE).await?.require_ok()?;
            http_writes.push(start.elapsed());
        };
        delays.push(delay);
        kafka_writes.append(request_latencies(&canary.stop().await?));
        programs.check_responses(&topic_name(number, 0))?;
    }
    Ok([
        ("all", delays.quantile_ms(1.0)),
        ("write", kafka_writes.quantile_ms(0.99)),
        ("http_write", http_writes.quantile_ms(0.99)),
        ("kb", (process::resident_mb(node.pid()) - mb_before) * 1_000.0 / PROGRAMS as f64),
    ])
}

/// The connections of all programs, each with what it has received.
struct Programs {
    mode: FollowMode,
    connections: Vec<(TcpStream, String)>,
}

impl Programs {
    /// Returns when all programs have their first response, and wait for a change.
    fn connect(address: &str, mode: FollowMode) -> Result<Self> {
        let request = match mode {
            FollowMode::Poll => poll_request("0"),
            FollowMode::Stream => get_request("/v1/watch?action=topic"),
        };
        let mut programs = Self { mode, connections: Vec::new() };
        for _ in 0..PROGRAMS {
            let mut stream =
                TcpStream::connect(address).context("the stage needs 20,000 open files")?;
            stream.set_read_timeout(Some(http::TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            programs.connections.push((stream, String::new()));
        }
        programs.receive_change()?;
        programs.check_responses("HTTP/1.1 200")?;
        Ok(programs)
    }

    /// Reads a response or an event from each connection. Each poll is followed by the next one at once.
    fn receive_change(&mut self) -> Result<()> {
        let end = match self.mode {
            FollowMode::Poll => "\r\n0\r\n\r\n",
            FollowMode::Stream => "}\n\n\r\n",
        };
        let (mut buffer, mut next_poll) = ([0; 4_096], String::new());
        for (stream, response) in &mut self.connections {
            while !response.ends_with(end) {
                let count = stream.read(&mut buffer)?;
                ensure!(count > 0, "the node has closed a connection: {response}");
                response.push_str(str::from_utf8(&buffer[..count])?);
            }
            if self.mode == FollowMode::Poll {
                if next_poll.is_empty() {
                    next_poll = poll_request(response.split('"').nth(3).context("no cursor")?);
                }
                stream.write_all(next_poll.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Fails unless all programs have received this text, and discards the responses.
    fn check_responses(&mut self, text: &str) -> Result<()> {
        for (_, response) in &mut self.connections {
            ensure!(response.contains(text), "a program has not received {text}: {response}");
            response.clear();
        }
        Ok(())
    }
}

fn poll_request(cursor: &str) -> String {
    get_request(&format!("/v1/deltas?kinds=topic&wait=60&after={cursor}"))
}

fn get_request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")
}
