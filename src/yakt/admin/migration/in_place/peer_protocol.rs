//! Requests between voters that run `yakt migrate-in-place`, on the controller listener.
//!
//! A request is an ApiVersions request with a tagged field. Controllers of Kafka and of YAKt ignore the field, so their
//! response shows which of them runs at an address. The migration answers with a tagged field, and closes the
//! connections of all other clients. No request changes anything.
//!
//! A report with an objection comes with an error message. A voter of 0.7.0 would ignore the objection and seal, but it
//! waits after an error.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::stages::{PeerState, VoterReport};
use crate::client::kafka_client::{HostAndPort, KafkaClient};
use crate::security::{ConnectionSecurity, ListenerSecurity};
use crate::system::environment::{TcpListener, TcpStream};
use crate::system::sockets::{self, ConnectionStream, transfer};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::ids::header::RequestFrameHeader;
use yakt_core::settings::Settings;

/// The first version of ApiVersions with tagged fields.
const VERSION: i16 = 3;
/// The tag of a request and of its result, far above those of Kafka.
const TAG: i32 = 10_000;
/// The tag of an error message.
const ERROR_TAG: i32 = 10_001;
/// Maximum size of a request.
const REQUEST_BYTES_MAX: usize = 1024;
/// Maximum size of a part of a file.
const CHUNK_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Further connections are closed at once.
const CONNECTIONS_MAX: usize = 256;
/// A connection is closed if it sends no first request for this long, or only a part of any request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection gets this time for each further request. The last response may still be on its way through a slow link.
const NEXT_REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// Pause after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Serialize, Deserialize)]
enum MigrationRequest {
    /// The [`VoterReport`].
    Report,
    /// The names and sizes of the exported files.
    ListFiles,
    /// A part of one of them.
    ReadFile { name: String, position: u64 },
}

/// Answers the other voters.
pub(crate) struct ReportServer {
    /// The settings of this node.
    pub settings: Arc<Settings>,
    /// The security of the controller listener.
    pub security: ListenerSecurity,
    /// The current report.
    pub report: watch::Receiver<VoterReport>,
    /// The folder with the exported log, once there is one.
    pub exported: PathBuf,
}

impl ReportServer {
    /// Serves until the future is dropped.
    pub(crate) async fn serve(self, listener: TcpListener) {
        let server = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            if connections.len() < CONNECTIONS_MAX {
                let server = Arc::clone(&server);
                connections.spawn(async move { server.serve_connection(socket).await });
            }
        }
    }

    /// Ends with the error that closes the connection.
    async fn serve_connection(&self, socket: TcpStream) -> Result<()> {
        sockets::set_stream_options(&socket)?;
        let mut stream = self.security.accept(socket);
        self.serve_request(&mut stream, REQUEST_TIMEOUT).await?;
        let is_authorized = self.authorize_peer(&stream).is_ok();
        let wait_limit = if is_authorized { NEXT_REQUEST_TIMEOUT } else { REQUEST_TIMEOUT };
        loop {
            self.serve_request(&mut stream, wait_limit).await?;
        }
    }

    async fn serve_request(
        &self,
        stream: &mut ConnectionStream,
        wait_limit: Duration,
    ) -> Result<()> {
        let length = transfer::read_length(stream, wait_limit).await? as usize;
        ensure!(length <= REQUEST_BYTES_MAX, "a request of {length} bytes");
        let mut frame = vec![0; length];
        timeout(REQUEST_TIMEOUT, stream.read_exact(&mut frame)).await??;
        let (correlation_id, request) = parse_request(frame.into())?;
        let result = self.authorize_peer(stream).and_then(|()| self.handle_request(&request));
        let fields = result
            .unwrap_or_else(|error| BTreeMap::from([(ERROR_TAG, format!("{error:#}").into())]));
        let mut body = BytesMut::new();
        body.put_i32(correlation_id);
        let response = ApiVersionsResponse::default();
        response.with_unknown_tagged_fields(fields).encode(&mut body, VERSION)?;
        let frame = [&u32::try_from(body.len())?.to_be_bytes(), &*body].concat();
        Ok(transfer::write_bytes(stream, &frame, sockets::UNREAD_WAIT_MAX).await?)
    }

    /// The log has credentials, and no ACL can be read while the controllers are stopped.
    fn authorize_peer(&self, stream: &ConnectionStream) -> Result<()> {
        let principal = match &self.security.tls {
            Some(tls) => tls.principal(stream.certificates()).map_err(anyhow::Error::msg)?,
            None => "User:ANONYMOUS".to_owned(),
        };
        ensure!(
            !self.settings.authorizer_is_set || self.settings.super_users.contains(&principal),
            "{principal} is not in its super.users"
        );
        Ok(())
    }

    /// The tagged fields of the response.
    fn handle_request(&self, request: &MigrationRequest) -> Result<BTreeMap<i32, Bytes>> {
        let mut fields = BTreeMap::new();
        let result = match request {
            MigrationRequest::Report => {
                let report = self.report.borrow();
                fields.extend(report.objection.as_ref().map(|it| (ERROR_TAG, it.cause().into())));
                serde_json::to_vec(&*report)?
            }
            MigrationRequest::ListFiles => {
                let mut files = Vec::new();
                for entry in fs::read_dir(&self.exported).context("it has exported nothing")? {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    files.push((name, entry.metadata()?.len()));
                }
                serde_json::to_vec(&files)?
            }
            MigrationRequest::ReadFile { name, position } => {
                let mut file = File::open(checked_file_path(&self.exported, name)?)?;
                file.seek(SeekFrom::Start(*position))?;
                let mut chunk = Vec::new();
                file.take(CHUNK_BYTES_MAX).read_to_end(&mut chunk)?;
                chunk
            }
        };
        fields.insert(TAG, result.into());
        Ok(fields)
    }
}

fn parse_request(mut frame: Bytes) -> Result<(i32, MigrationRequest)> {
    let header = RequestFrameHeader::take(&mut frame).ok().context("an invalid header")?;
    let is_known = (header.key, header.version) == (ApiKey::ApiVersions as i16, VERSION);
    ensure!(is_known, "a request for a controller");
    let fields = ApiVersionsRequest::decode(&mut frame, VERSION)?.unknown_tagged_fields;
    let request = fields.get(&TAG).context("a request for a controller")?;
    Ok((header.correlation_id, serde_json::from_slice(request)?))
}

/// The path of a file directly in this folder.
fn checked_file_path(folder: &Path, name: &str) -> Result<PathBuf> {
    ensure!(
        Path::new(name).file_name().is_some_and(|file_name| file_name == name),
        "{name} is not a file name"
    );
    Ok(folder.join(name))
}

async fn send_migration_request(
    peer: &mut KafkaClient,
    migration_request: &MigrationRequest,
) -> Result<ApiVersionsResponse> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name("yakt".into())
        .with_client_software_version(env!("CARGO_PKG_VERSION").into())
        .with_unknown_tagged_field(TAG, serde_json::to_vec(migration_request)?.into());
    let response = peer.send(VERSION, &request).await?;
    let fields = &response.unknown_tagged_fields;
    if let Some(message) = fields.get(&ERROR_TAG).filter(|_| !fields.contains_key(&TAG)) {
        bail!("{}", String::from_utf8_lossy(message));
    }
    ensure!(response.error_code == 0, "error {}", response.error_code);
    Ok(response)
}

/// Finds out what runs at this address. It does not ask a YAKt node whether it has a log.
pub(crate) async fn ask_peer(security: &ConnectionSecurity, address: &HostAndPort) -> PeerState {
    let probe = async {
        let mut peer = KafkaClient::connect(security, address).await?;
        let response = send_migration_request(&mut peer, &MigrationRequest::Report).await?;
        // YAKt's elections do not use Kafka's requests.
        let has_vote = response.api_keys.iter().any(|api| api.api_key == ApiKey::Vote as i16);
        anyhow::Ok(match response.unknown_tagged_fields.get(&TAG) {
            Some(report) => PeerState::Migrating(serde_json::from_slice(report)?),
            None if has_vote => PeerState::Kafka,
            None => PeerState::Yakt { has_log: false },
        })
    };
    probe.await.unwrap_or_else(|error| PeerState::Unknown(format!("{error:#}")))
}

/// Copies the exported files of the voter at this address into a folder.
pub(crate) async fn download(
    security: &ConnectionSecurity,
    address: &HostAndPort,
    folder: &Path,
) -> Result<()> {
    let mut peer = KafkaClient::connect(security, address).await?;
    let mut fetch = async |request: MigrationRequest| {
        let mut response = send_migration_request(&mut peer, &request).await?;
        response.unknown_tagged_fields.remove(&TAG).context("it does not migrate any more")
    };
    let files: Vec<(String, u64)> =
        serde_json::from_slice(&fetch(MigrationRequest::ListFiles).await?)?;
    for (name, size) in files {
        let path = checked_file_path(folder, &name)?;
        let context = || format!("cannot write {}", path.display());
        let mut file = File::create(&path).with_context(context)?;
        let mut position = 0;
        while position < size {
            let chunk = fetch(MigrationRequest::ReadFile { name: name.clone(), position }).await?;
            ensure!(!chunk.is_empty(), "{name} ends at byte {position} of {size}");
            file.write_all(&chunk).with_context(context)?;
            position += chunk.len() as u64;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::objection::Objection;
    use super::super::stages::{MigrationStage, MigrationTarget};
    use super::*;

    /// A server on a free port, with the folder `exported` in this directory.
    async fn start_server(
        settings: Settings,
        directory: &Path,
        objection: Option<Objection>,
    ) -> HostAndPort {
        let report = VoterReport {
            cluster_id: "c".to_owned(),
            node_id: 1,
            voters: vec![1],
            target: MigrationTarget::Kafka,
            stage: MigrationStage::Exported,
            log: None,
            objection,
        };
        let server = ReportServer {
            settings: Arc::new(settings),
            security: ListenerSecurity::default(),
            report: watch::channel(report).1,
            exported: directory.join("exported"),
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(server.serve(listener));
        ("127.0.0.1".to_owned(), port)
    }

    #[tokio::test]
    async fn only_exported_files_are_served_to_peers() {
        let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let content: Vec<u8> = (0..=250).cycle().take(CHUNK_BYTES_MAX as usize + 9).collect();
        fs::create_dir(from.path().join("exported")).unwrap();
        fs::write(from.path().join("exported/0.log"), &content).unwrap();
        fs::write(from.path().join("other"), "x").unwrap();
        let security = ConnectionSecurity::none();
        let address = start_server(Settings::default(), from.path(), None).await;
        assert!(matches!(ask_peer(&security, &address).await, PeerState::Migrating(_)));
        download(&security, &address, to.path()).await.unwrap();
        assert!(fs::read(to.path().join("0.log")).unwrap() == content);

        let mut peer = KafkaClient::connect(&security, &address).await.unwrap();
        let escaping_request =
            MigrationRequest::ReadFile { name: "../other".to_owned(), position: 0 };
        let error = send_migration_request(&mut peer, &escaping_request).await.unwrap_err();
        assert_eq!(error.to_string(), "../other is not a file name");
        peer.send(VERSION, &ApiVersionsRequest::default()).await.expect_err("a broker's request");
    }

    #[tokio::test]
    async fn objection_is_an_error_for_older_releases() {
        let root = tempfile::tempdir().unwrap();
        let security = ConnectionSecurity::none();
        for objection in [None, Some(Objection::of_voter(1, true))] {
            let address = start_server(Settings::default(), root.path(), objection.clone()).await;
            let state = ask_peer(&security, &address).await;
            assert!(matches!(state, PeerState::Migrating(it) if it.objection == objection));
            let mut peer = KafkaClient::connect(&security, &address).await.unwrap();
            let response = send_migration_request(&mut peer, &MigrationRequest::Report).await;
            let has_error = response.unwrap().unknown_tagged_fields.contains_key(&ERROR_TAG);
            assert_eq!(has_error, objection.is_some());
        }
    }

    #[test]
    fn report_of_an_older_release_has_no_objection() {
        let text = r#"{"cluster_id":"c","node_id":1,"voters":[1],"target":"Kafka","stage":"Stopped","log":null}"#;
        assert_eq!(serde_json::from_str::<VoterReport>(text).unwrap().objection, None);
    }

    #[tokio::test]
    async fn authorizer_restricts_access_to_super_users() {
        let root = tempfile::tempdir().unwrap();
        let settings = Settings { authorizer_is_set: true, ..Settings::default() };
        let address = start_server(settings, root.path(), None).await;
        let expected = PeerState::Unknown("User:ANONYMOUS is not in its super.users".to_owned());
        assert_eq!(ask_peer(&ConnectionSecurity::none(), &address).await, expected);
    }
}
