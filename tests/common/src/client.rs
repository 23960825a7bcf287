//! Kafka protocol client for one connection, with several requests in flight.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, ApiVersionsRequest, ApiVersionsResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// A response that takes longer is an error.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two requests to a controller that does not lead yet.
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// The largest response.
const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Every subject knows ApiVersions in this version; older ones leave out features that may be absent.
const API_VERSIONS: i16 = 4;

/// The API versions and features that a controller supports.
pub struct Versions {
    response: ApiVersionsResponse,
}

impl Versions {
    /// The newest version that both sides know.
    fn highest_common_version<R: Request>(&self) -> Result<i16> {
        let api = self.response.api_keys.iter().find(|api| api.api_key == R::KEY);
        let api = api.with_context(|| format!("api {} is not served", R::KEY))?;
        Ok(api.max_version.min(R::VERSIONS.max))
    }

    /// The oldest and the newest version of an API that the controller serves.
    pub fn version_range(&self, api_key: i16) -> Option<(i16, i16)> {
        let api = self.response.api_keys.iter().find(|api| api.api_key == api_key);
        api.map(|api| (api.min_version, api.max_version))
    }

    /// Features with the range of levels that the controller supports.
    pub fn supported_features(&self) -> impl Iterator<Item = (StrBytes, i16, i16)> {
        let features = self.response.supported_features.iter();
        features.map(|feature| (feature.name.clone(), feature.min_version, feature.max_version))
    }
}

/// A byte stream to a server.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// Opens a connection to an address, for example with TLS and SASL.
pub type Connector =
    Arc<dyn Fn(String) -> BoxFuture<'static, Result<Box<dyn Stream>>> + Send + Sync>;

/// Sets how all clients connect from now on; `None` is plain TCP.
pub fn set_connector(connector: Option<Connector>) {
    *shared_connector() = connector;
}

fn shared_connector() -> MutexGuard<'static, Option<Connector>> {
    static CONNECTOR: Mutex<Option<Connector>> = Mutex::new(None);
    CONNECTOR.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A connection.
pub struct Client {
    stream: Box<dyn Stream>,
    versions: Arc<Versions>,
    correlation_id: i32,
    read_buffer: BytesMut,
    write_buffer: BytesMut,
}

impl Client {
    /// Connects and requests the API versions.
    pub async fn connect(address: &str) -> Result<Self> {
        let versions = Arc::new(Versions { response: ApiVersionsResponse::default() });
        let mut client = Self::connect_with_versions(address, &versions).await?;
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("yakt-bench"))
            .with_client_software_version(StrBytes::from_static_str("1"));
        client.encode_request(&request, API_VERSIONS)?;
        client.send_enqueued_requests().await?;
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
    pub async fn connect_with_versions(address: &str, versions: &Arc<Versions>) -> Result<Self> {
        let connector = shared_connector().clone();
        let stream: Box<dyn Stream> = match connector {
            Some(connect) => connect(address.to_owned()).await?,
            None => {
                let stream = tokio::time::timeout(REQUEST_TIMEOUT, TcpStream::connect(address));
                let stream = stream.await.context("connecting takes too long")??;
                stream.set_nodelay(true)?;
                Box::new(stream)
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

    /// The response of the server to ApiVersions.
    pub fn versions(&self) -> &Arc<Versions> {
        &self.versions
    }

    /// Sends a request, and waits for the response.
    pub async fn call_api<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        self.enqueue_request(request)?;
        self.send_enqueued_requests().await?;
        let response = tokio::time::timeout(REQUEST_TIMEOUT, self.receive_response::<R>()).await;
        response.with_context(|| format!("no answer to api {} in {REQUEST_TIMEOUT:?}", R::KEY))?
    }

    /// Repeats the request until the controller is active and allocates the ids.
    pub async fn retry_id_allocation(
        &mut self,
        request: &AllocateProducerIdsRequest,
    ) -> Result<()> {
        let retries = async {
            while self.call_api(request).await?.error_code != 0 {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Ok(())
        };
        tokio::time::timeout(REQUEST_TIMEOUT, retries).await.context("nothing is granted")?
    }

    /// Puts a request behind those that [`Self::send_enqueued_requests`] will send.
    pub fn enqueue_request<R: Request>(&mut self, request: &R) -> Result<()> {
        self.encode_request(request, self.versions.highest_common_version::<R>()?)
    }

    /// Sends a body that is encoded already, behind a header of this version, and waits for the
    /// response frame: header and body.
    pub async fn exchange_raw_body(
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
        self.send_enqueued_requests().await?;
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

    /// Sends the enqueued requests.
    pub async fn send_enqueued_requests(&mut self) -> Result<()> {
        self.stream.write_all(&self.write_buffer).await?;
        self.stream.flush().await?;
        self.write_buffer.clear();
        Ok(())
    }

    /// The response to the oldest request in flight. It has no timeout: callers set one.
    pub async fn receive_response<R: Request>(&mut self) -> Result<R::Response> {
        let version = self.versions.highest_common_version::<R>()?;
        self.read_response::<R>(version).await
    }

    /// The body of that response, not decoded, and its version.
    pub async fn receive_body<R: Request>(&mut self) -> Result<(Bytes, i16)> {
        let version = self.versions.highest_common_version::<R>()?;
        Ok((self.read_body::<R>(version).await?, version))
    }

    /// Whether a complete response is in the buffer.
    pub fn has_response(&self) -> bool {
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
pub fn check_error_code(code: i16) -> Result<()> {
    match kafka_protocol::ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(error) => bail!("{error}"),
    }
}
