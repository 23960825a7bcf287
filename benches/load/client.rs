//! Kafka protocol client for one connection, with several requests in flight.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, ApiVersionsRequest, ApiVersionsResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use yakt::ids::Endpoint;
use yakt::security::ConnectionSecurity;
use yakt::sockets::ConnectionStream;

/// An answer that takes longer is an error.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two questions to a controller that does not lead yet.
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// No answer is bigger.
const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Every subject knows ApiVersions in this version; older ones leave out features that may be absent.
const API_VERSIONS: i16 = 4;

/// What a controller said about itself.
pub(crate) struct Versions {
    response: ApiVersionsResponse,
}

impl Versions {
    /// The newest version that both sides know.
    fn highest_common<R: Request>(&self) -> Result<i16> {
        let api = self.response.api_keys.iter().find(|api| api.api_key == R::KEY);
        let api = api.with_context(|| format!("api {} is not served", R::KEY))?;
        Ok(api.max_version.min(R::VERSIONS.max))
    }

    /// The oldest and the newest version of an API that the controller serves.
    pub(crate) fn range(&self, api_key: i16) -> Option<(i16, i16)> {
        let api = self.response.api_keys.iter().find(|api| api.api_key == api_key);
        api.map(|api| (api.min_version, api.max_version))
    }

    /// Features with the range of levels that the controller supports.
    pub(crate) fn features(&self) -> impl Iterator<Item = (StrBytes, i16, i16)> {
        let features = self.response.supported_features.iter();
        features.map(|feature| (feature.name.clone(), feature.min_version, feature.max_version))
    }
}

/// What all connections go through from now on; `None`: nothing.
pub(crate) fn set_security(security: Option<ConnectionSecurity>) {
    *shared_security() = security;
}

fn shared_security() -> MutexGuard<'static, Option<ConnectionSecurity>> {
    static SECURITY: Mutex<Option<ConnectionSecurity>> = Mutex::new(None);
    SECURITY.lock().unwrap_or_else(PoisonError::into_inner)
}

fn endpoint(address: &str) -> Result<Endpoint> {
    let (host, port) = address.rsplit_once(':').context("an address without port")?;
    Ok(Endpoint { name: String::new(), host: host.to_owned(), port: port.parse()? })
}

/// A connection.
pub(crate) struct Client {
    stream: ConnectionStream,
    versions: Arc<Versions>,
    correlation_id: i32,
    read_buffer: BytesMut,
    write_buffer: BytesMut,
}

impl Client {
    /// Connects and asks what is spoken.
    pub(crate) async fn connect(address: &str) -> Result<Self> {
        let versions = Arc::new(Versions { response: ApiVersionsResponse::default() });
        let mut client = Self::connect_with_versions(address, &versions).await?;
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("yakt-bench"))
            .with_client_software_version(StrBytes::from_static_str("1"));
        client.encode_request(&request, API_VERSIONS)?;
        client.send().await?;
        let response = tokio::time::timeout(
            REQUEST_TIMEOUT,
            client.read_response::<ApiVersionsRequest>(API_VERSIONS),
        );
        let response = response.await.context("ApiVersions is not answered")??;
        ensure!(response.error_code == 0, "ApiVersions: error {}", response.error_code);
        client.versions = Arc::new(Versions { response });
        Ok(client)
    }

    /// Another connection to the same kind of controller.
    pub(crate) async fn connect_with_versions(
        address: &str,
        versions: &Arc<Versions>,
    ) -> Result<Self> {
        let security = shared_security().clone();
        let stream = match security {
            Some(security) => security.connect(&[endpoint(address)?], REQUEST_TIMEOUT).await?,
            None => {
                let stream = tokio::time::timeout(REQUEST_TIMEOUT, TcpStream::connect(address));
                let stream = stream.await.context("connecting takes too long")??;
                stream.set_nodelay(true)?;
                ConnectionStream::Plain(stream)
            }
        };
        Ok(Self {
            stream,
            versions: Arc::clone(versions),
            correlation_id: 0,
            read_buffer: BytesMut::new(),
            write_buffer: BytesMut::new(),
        })
    }

    pub(crate) fn versions(&self) -> &Arc<Versions> {
        &self.versions
    }

    /// Asks, and waits for the answer.
    pub(crate) async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        self.enqueue(request)?;
        self.send().await?;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.receive::<R>()).await;
        response.with_context(|| format!("no answer to api {} in {REQUEST_TIMEOUT:?}", R::KEY))?
    }

    /// Asks again and again until the controller leads and says yes.
    pub(crate) async fn retry_until_allocated(
        &mut self,
        request: &AllocateProducerIdsRequest,
    ) -> Result<()> {
        let retries = async {
            while self.call(request).await?.error_code != 0 {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Ok(())
        };
        tokio::time::timeout(REQUEST_TIMEOUT, retries).await.context("nothing is granted")?
    }

    /// Puts a request behind those that [`Self::send`] will send.
    pub(crate) fn enqueue<R: Request>(&mut self, request: &R) -> Result<()> {
        self.encode_request(request, self.versions.highest_common::<R>()?)
    }

    /// Sends a body that is encoded already, behind a header of this version, and waits for the
    /// answer's frame: header and body.
    pub(crate) async fn exchange(
        &mut self,
        api_key: i16,
        version: i16,
        header_version: i16,
        body: &[u8],
    ) -> Result<Bytes> {
        self.encode_frame(api_key, version, header_version, |out| {
            out.put_slice(body);
            Ok(())
        })?;
        self.send().await?;
        let frame = tokio::time::timeout(REQUEST_TIMEOUT, self.read_frame()).await;
        frame.with_context(|| format!("no answer to api {api_key} in {REQUEST_TIMEOUT:?}"))?
    }

    fn encode_request<R: Request>(&mut self, request: &R, version: i16) -> Result<()> {
        self.encode_frame(R::KEY, version, R::header_version(version), |out| {
            request.encode(out, version)
        })
    }

    fn encode_frame(
        &mut self,
        api_key: i16,
        version: i16,
        header_version: i16,
        body: impl FnOnce(&mut BytesMut) -> Result<()>,
    ) -> Result<()> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(api_key)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("yakt-bench")));
        let start = self.write_buffer.len();
        self.write_buffer.put_i32(0);
        header.encode(&mut self.write_buffer, header_version)?;
        body(&mut self.write_buffer)?;
        let length = i32::try_from(self.write_buffer.len() - start - 4)?;
        self.write_buffer[start..start + 4].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    /// Sends what was begun.
    pub(crate) async fn send(&mut self) -> Result<()> {
        self.stream.write_all(&self.write_buffer).await?;
        self.stream.flush().await?;
        self.write_buffer.clear();
        Ok(())
    }

    /// The answer to the oldest request under way. Waits without end: callers bound it.
    pub(crate) async fn receive<R: Request>(&mut self) -> Result<R::Response> {
        let version = self.versions.highest_common::<R>()?;
        self.read_response::<R>(version).await
    }

    /// The same as it came, without its header, and its version.
    pub(crate) async fn receive_body<R: Request>(&mut self) -> Result<(Bytes, i16)> {
        let version = self.versions.highest_common::<R>()?;
        Ok((self.read_body::<R>(version).await?, version))
    }

    /// Whether a further answer has arrived whole.
    pub(crate) fn has_response(&self) -> bool {
        self.read_buffer.len() >= 4
            && (&self.read_buffer[..4]).get_i32() as usize <= self.read_buffer.len() - 4
    }

    async fn read_response<R: Request>(&mut self, version: i16) -> Result<R::Response> {
        let mut body = self.read_body::<R>(version).await?;
        R::Response::decode(&mut body, version).with_context(|| format!("answer to api {}", R::KEY))
    }

    async fn read_body<R: Request>(&mut self, version: i16) -> Result<Bytes> {
        let mut frame = self.read_frame().await?;
        ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
        Ok(frame)
    }

    async fn read_frame(&mut self) -> Result<Bytes> {
        while !self.has_response() {
            if self.read_buffer.len() >= 4 {
                let length = (&self.read_buffer[..4]).get_u32() as usize;
                ensure!(length <= FRAME_BYTES_MAX, "an answer of {length} bytes");
                self.read_buffer.reserve(length);
            } else {
                self.read_buffer.reserve(16 * 1024);
            }
            if self.stream.read_buf(&mut self.read_buffer).await? == 0 {
                bail!("the connection was closed");
            }
        }
        let length = self.read_buffer.get_u32() as usize;
        Ok(self.read_buffer.split_to(length).freeze())
    }
}

/// An error code as an error.
pub(crate) fn check_error_code(code: i16) -> Result<()> {
    match kafka_protocol::ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(error) => bail!("{error}"),
    }
}
