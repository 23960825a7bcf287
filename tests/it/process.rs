//! Runs a node as a separate process that logs to a file, and provides a client that sends it Kafka frames.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::{Decodable, Encodable, Request};

/// The cluster that every such node is.
pub(super) const CLUSTER: &str = "the-cluster";

/// The program of this tree.
pub(super) const YAKT: &str = env!("CARGO_BIN_EXE_yakt");

/// A running node. It is ended when this is dropped.
pub(super) struct Node {
    process: Child,
    log: PathBuf,
    kafka: String,
    http: String,
}

impl Node {
    /// Starts a quorum of one, node 3000, with its data in this directory, and these lines in its file beside
    /// what it needs.
    pub(super) fn start(directory: &Path, log_level: &str, extra_config: &str) -> Self {
        let text = format!(
            "process.roles=controller\nnode.id=3000\nlisteners=CONTROLLER://127.0.0.1:0\n{extra_config}\n"
        );
        let node = Self::spawn(Path::new(YAKT), directory, log_level, &text);
        node.wait_until_ready();
        node
    }

    /// Starts this program with these lines in its file, beside where its data and HTTP are. It is up then, but
    /// need not be of any use yet.
    pub(super) fn spawn(program: &Path, directory: &Path, log_level: &str, lines: &str) -> Self {
        let text = format!("yakt.http.listeners=http://127.0.0.1:0\nlog.dirs=data\n{lines}");
        std::fs::write(directory.join("node.properties"), text).unwrap();
        let log = directory.join("log");
        let mut process = Command::new(program)
            .args(["run", "node.properties", "--cluster-id", CLUSTER])
            .current_dir(directory)
            .env_clear()
            .env("RUST_LOG", log_level)
            .stdout(Stdio::piped())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let (mut kafka, mut http) = (String::new(), String::new());
        for line in lines.map_while(Result::ok) {
            let value_after =
                |prefix| line.trim().strip_prefix(prefix).map(|value| value.trim().to_owned());
            kafka = value_after("Kafka").unwrap_or(kafka);
            http = value_after("HTTP").unwrap_or(http);
            if line.contains("kafka-storage.sh format") {
                // The first of several listeners.
                let kafka = kafka.split([',', ' ']).next().unwrap().to_owned();
                return Self { process, log, kafka, http };
            }
        }
        process.wait().unwrap();
        panic!("it did not come up: {}", std::fs::read_to_string(log).unwrap());
    }

    pub(super) fn wait_until_ready(&self) {
        self.wait_for("/readyz", "HTTP/1.1 200");
    }

    /// Until its answer there holds this text.
    #[expect(clippy::disallowed_methods, reason = "another process tells us only when asked")]
    pub(super) fn wait_for(&self, path: &str, text: &str) {
        for _ in 0..1_200 {
            if self.http("GET", path, "").contains(text) {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("{path} does not say {text:?}");
    }

    /// Waits until its log has this text.
    #[expect(clippy::disallowed_methods, reason = "a file reports no changes")]
    pub(super) fn wait_for_log(&self, text: &str) {
        for _ in 0..1_200 {
            if std::fs::read_to_string(&self.log).unwrap().contains(text) {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("the log does not have {text:?}");
    }

    /// Where it takes Kafka's frames.
    pub(super) fn kafka(&self) -> &str {
        &self.kafka
    }

    /// Sends a request of a flexible version on a connection of its own.
    pub(super) fn request<R: Request>(&self, request: &R, version: i16) -> R::Response {
        body(self.send(framed(request, version)), version)
    }

    /// Sends a frame; gives back the whole answer.
    pub(super) fn send(&self, frame: Bytes) -> Bytes {
        let mut stream = TcpStream::connect(&self.kafka).unwrap();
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
    pub(super) fn assert_closes_on(&self, frame: &[u8]) {
        let mut stream = TcpStream::connect(&self.kafka).unwrap();
        stream.write_all(&(frame.len() as u32).to_be_bytes()).unwrap();
        stream.write_all(frame).unwrap();
        assert_eq!(stream.read_to_end(&mut Vec::new()).unwrap_or_default(), 0);
    }

    /// The same as a broker does for this user.
    pub(super) fn forward<R: Request>(
        &self,
        request: &R,
        version: i16,
        user: &'static str,
    ) -> R::Response {
        let response = self.forward_bytes(framed(request, version), user);
        assert_eq!(response.error_code, 0);
        body(response.response_data.unwrap(), version)
    }

    /// The same with any bytes in the place of the request.
    pub(super) fn forward_bytes(&self, request: Bytes, user: &'static str) -> EnvelopeResponse {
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
        self.request(&envelope, 0)
    }

    /// The body of what is there, with its head.
    pub(super) fn get(&self, path: &str) -> String {
        let response = self.http("GET", path, "");
        assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
        response
    }

    /// The JSON that is there.
    pub(super) fn json(&self, path: &str) -> serde_json::Value {
        serde_json::from_str(self.get(path).split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    pub(super) fn http(&self, method: &str, path: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Ends it as kill -9 does.
    pub(super) fn kill(self) {
        drop(self);
    }

    /// Ends it in good order, and gives all that it logged.
    pub(super) fn stop(mut self) -> String {
        let pid = self.process.id().to_string();
        Command::new("kill").args(["-s", "TERM", &pid]).status().unwrap();
        self.process.wait().unwrap();
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap()).into_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill().ok(); // it may have ended
        self.process.wait().ok();
    }
}

/// The lines of the files of the static voters 1 to 3, each with a free port, and the addresses of all.
pub(super) fn three_voters() -> ([String; 3], [String; 3]) {
    let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", crate::ports::allocate()));
    let voters = (1..).zip(&addresses).map(|(id, address)| format!("{id}@{address}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let lines = std::array::from_fn(|index| {
        let (id, address) = (index + 1, &addresses[index]);
        format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://{address}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters={voters}\n"
        )
    });
    (lines, addresses)
}

/// A request with the header of flexible versions.
pub(super) fn framed<R: Request>(request: &R, version: i16) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(R::KEY);
    frame.put_i16(version);
    frame.put_i32(1); // correlation id
    frame.put_i16(6);
    frame.put_slice(b"broker"); // client id
    frame.put_u8(0); // no tags
    request.encode(&mut frame, version).unwrap();
    frame.freeze()
}

/// Decodes the response body that follows such a header.
pub(super) fn body<R: Decodable>(mut response: Bytes, version: i16) -> R {
    response.advance(4 + 1);
    R::decode(&mut response, version).unwrap()
}
