//! One YAKt process for an integration test, with blocking Kafka and HTTP requests. Every failure panics.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, DefaultPrincipalData, EnvelopeRequest,
    EnvelopeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, Request};

use crate::broker::heartbeat_request;
use crate::controller::{controller_properties, static_voters};
use crate::http::format_request;
use crate::ports;
use crate::process::{Process, Signal};

/// The cluster id of the nodes that [`Node::spawn`] starts.
pub const CLUSTER: &str = "the-cluster";

/// The last line of the startup banner has one of these texts.
const BANNER_ENDS: [&str; 2] = ["kafka-storage.sh format", "Brokers find the controllers"];
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_MAX: usize = 1_200;

/// A YAKt node that has printed its startup banner. It is killed when it is dropped.
pub struct Node {
    /// Its process.
    pub process: Process,
    /// The lines of its startup banner.
    pub banner: Vec<String>,
    /// The header `Authorization` of the HTTP requests of this value.
    pub authorization: Option<String>,
}

impl Node {
    /// Starts this program in this directory, with these lines in its configuration file besides the data directory and
    /// the HTTP listener. It logs to a file. It listens when this returns, but may not be ready.
    pub fn spawn(program: &Path, directory: &Path, log_level: &str, lines: &str) -> Self {
        let text = format!("yakt.http.listeners=http://127.0.0.1:0\nlog.dirs=data\n{lines}");
        std::fs::write(directory.join("node.properties"), text).unwrap();
        let log = directory.join("log");
        let mut command = Command::new(program);
        command
            .args(["run", "node.properties", "--cluster-id", CLUSTER])
            .current_dir(directory)
            .env_clear()
            .env("RUST_LOG", log_level)
            .stdout(Stdio::piped())
            .stderr(File::create(&log).unwrap());
        let mut process = Process::spawn(&mut command).unwrap();
        process.log_path = Some(log);
        Self::read_banner(process)
    }

    /// Starts a command that runs a node. Its standard error is a pipe that the caller may read.
    pub fn from_command(mut command: Command) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Self::read_banner(Process::spawn(&mut command).unwrap())
    }

    fn read_banner(mut process: Process) -> Self {
        let mut banner = Vec::new();
        for line in BufReader::new(process.child.stdout.take().unwrap()).lines() {
            banner.push(line.unwrap());
            if banner.last().is_some_and(|line| BANNER_ENDS.iter().any(|end| line.contains(end))) {
                return Self { process, banner, authorization: None };
            }
        }
        let stderr = process.child.stderr.take().map(|pipe| io::read_to_string(pipe).unwrap());
        process.child.wait().unwrap();
        panic!("the node did not start: {}", stderr.unwrap_or_else(|| process.read_log().unwrap()));
    }

    /// Sends the operator's token from now on. `directory` is that of [`Node::spawn`].
    pub fn with_token(mut self, directory: &Path) -> Self {
        let token = std::fs::read_to_string(directory.join("data/http-token")).unwrap();
        self.authorization = Some(format!("Bearer {}", token.trim_end()));
        self
    }

    /// The rest of the line of the banner that has this prefix.
    pub fn banner_value(&self, prefix: &str) -> &str {
        let line = self.banner.iter().find_map(|line| line.trim().strip_prefix(prefix));
        line.unwrap_or_else(|| panic!("no {prefix} in {:?}", self.banner)).trim()
    }

    /// Waits until the node is a caught-up member of a quorum with a leader.
    pub fn wait_until_ready(&self) {
        self.wait_for_response_text("/readyz", "HTTP/1.1 200");
    }

    /// Waits until the HTTP response for this path has this text.
    pub fn wait_for_response_text(&self, path: &str, text: &str) {
        for _ in 0..POLLS_MAX {
            if self.http_request("GET", path, "").contains(text) {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        panic!("{path} does not say {text:?}");
    }

    /// Waits until its log has this text.
    pub fn wait_for_log(&self, text: &str) {
        for _ in 0..POLLS_MAX {
            if self.process.read_log().unwrap().contains(text) {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        panic!("the log does not have {text:?}");
    }

    /// The address of its first Kafka listener.
    pub fn kafka_address(&self) -> &str {
        self.banner_value("Kafka").split([',', ' ']).next().unwrap()
    }

    /// Sends a request of a flexible version on a connection of its own.
    pub fn send_request<R: Request>(&self, request: &R, version: i16) -> R::Response {
        decode_response_body(self.send_frame(encode_request(request, version)), version)
    }

    /// Registers a broker and unfences it. Returns its heartbeat.
    pub fn start_broker(&self, registration: &BrokerRegistrationRequest) -> BrokerHeartbeatRequest {
        let response = self.send_request(registration, 4);
        assert_eq!(response.error_code, 0);
        let heartbeat = heartbeat_request(registration.broker_id, response.broker_epoch);
        assert!(!self.send_request(&heartbeat, 1).is_fenced);
        heartbeat
    }

    /// Sends a frame; returns the response frame.
    pub fn send_frame(&self, frame: Bytes) -> Bytes {
        let mut stream = TcpStream::connect(self.kafka_address()).unwrap();
        let length = (frame.len() as u32).to_be_bytes();
        stream.write_all(&length).unwrap();
        stream.write_all(&frame).unwrap();
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).unwrap();
        response.into()
    }

    /// Sends a frame that is not answered, and waits until the node has closed the connection.
    pub fn assert_closes_on(&self, frame: &[u8]) {
        let mut stream = TcpStream::connect(self.kafka_address()).unwrap();
        stream.write_all(&(frame.len() as u32).to_be_bytes()).unwrap();
        stream.write_all(frame).unwrap();
        assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap_or_default(), 0);
    }

    /// Sends a request in an envelope, as a broker does for this user.
    pub fn forward_request<R: Request>(
        &self,
        request: &R,
        version: i16,
        user: &'static str,
    ) -> R::Response {
        let response = self.forward_bytes(encode_request(request, version), user);
        assert_eq!(response.error_code, 0);
        decode_response_body(response.response_data.unwrap(), version)
    }

    /// Sends any bytes in an envelope.
    pub fn forward_bytes(&self, request: Bytes, user: &'static str) -> EnvelopeResponse {
        let mut principal = BytesMut::new();
        principal.put_i16(0);
        DefaultPrincipalData::default()
            .with_type("User".into())
            .with_name(user.into())
            .encode(&mut principal, 0)
            .unwrap();
        let envelope = EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(Some(principal.freeze()))
            .with_client_host_address(vec![127, 0, 0, 1].into());
        self.send_request(&envelope, 0)
    }

    /// The HTTP response for this path, with its head. The status must be 200.
    pub fn http_get(&self, path: &str) -> String {
        let response = self.http_request("GET", path, "");
        assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
        response
    }

    /// The JSON body for this path.
    pub fn get_json(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(self.http_get(path).split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    /// Sends an HTTP request; returns the response with its head.
    pub fn http_request(&self, method: &str, path: &str, body: &str) -> String {
        let address = self.banner_value("HTTP");
        let mut headers = vec![("Host", "localhost"), ("Content-Type", "application/json")];
        headers.extend(self.authorization.as_deref().map(|value| ("Authorization", value)));
        let request = format_request(address, method, path, &headers, body);
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Stops the process with SIGSTOP. Its kernel still accepts connections.
    pub fn freeze(&self) {
        self.process.send_signal(Signal::STOP).unwrap();
    }

    /// Kills the node with SIGKILL.
    pub fn kill(self) {
        drop(self);
    }

    /// Stops the node with SIGTERM, and returns its log file.
    pub fn stop(mut self) -> String {
        self.signal_and_wait(Signal::TERM);
        self.process.read_log().unwrap()
    }

    /// Stops the node with this signal, and returns its exit code.
    pub fn stop_with_signal(mut self, signal: Signal) -> Option<i32> {
        self.signal_and_wait(signal)
    }

    fn signal_and_wait(&mut self, signal: Signal) -> Option<i32> {
        self.process.send_signal(signal).unwrap();
        self.process.child.wait().unwrap().code()
    }
}

/// The lines of the files of the static voters 1 to 3, each with a free port, and the addresses of all.
pub fn three_voter_configs() -> ([String; 3], [String; 3]) {
    let addresses = [(); 3].map(|()| ports::free_address());
    let voters = static_voters((1..).zip(&addresses));
    let lines =
        std::array::from_fn(|index| controller_properties(index + 1, &addresses[index], &voters));
    (lines, addresses)
}

/// A request with the header of flexible versions.
pub fn encode_request<R: Request>(request: &R, version: i16) -> Bytes {
    encode_request_of("broker", request, version)
}

/// Works like [`encode_request`], with this client id.
pub fn encode_request_of<R: Request>(client_id: &str, request: &R, version: i16) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(R::KEY);
    frame.put_i16(version);
    frame.put_i32(1); // correlation id
    frame.put_i16(client_id.len() as i16);
    frame.put_slice(client_id.as_bytes());
    frame.put_u8(0); // no tags
    request.encode(&mut frame, version).unwrap();
    frame.freeze()
}

/// Decodes the response body that follows such a header.
pub fn decode_response_body<R: Decodable>(mut response: Bytes, version: i16) -> R {
    response.advance(4 + 1);
    R::decode(&mut response, version).unwrap()
}
