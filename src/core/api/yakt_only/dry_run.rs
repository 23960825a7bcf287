//! Decides an administrative request without executing it, and returns its response and its records.
//!
//! A dry run has its own request type, so that leaders of older releases refuse it instead of executing the
//! request.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::api::message_schemas;
use crate::api::message_schemas::ANSWERS;
use crate::api::{AnyWriteRequest, ApiHandler, find};
use crate::base::features::METADATA_VERSION_MIN;
use crate::base::ids::ApiKey;
use crate::base::refusal::{self, Refusal};
use crate::records::Record;
use crate::records::batch::Batch;
use crate::rules::{Decision, DecisionContext, ReadContext};

/// Most memory that a decoded request may take.
const DECODED_BYTES_MAX: usize = 16 << 20;

/// A Kafka request in its encoded form.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DryRunRequest {
    api: i16,
    version: i16,
    /// The request body in base64.
    body: String,
}

/// The result of a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DryRunResult {
    /// The response in the request's version, in base64.
    answer: String,
    /// A batch of the records, in base64; `None` if nothing would be written.
    batch: Option<String>,
    /// Whether these are all records: changes to a broker with very many partitions are written in several
    /// batches.
    pub is_whole: bool,
}

impl DryRunRequest {
    /// A dry run of a request of this API and version.
    pub fn new(api: ApiKey, version: i16, body: &[u8]) -> Self {
        Self { api: api as i16, version, body: STANDARD.encode(body) }
    }

    /// Decides the request with the same rules and permissions as the real one. Writes nothing and uses no
    /// quota.
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let request = self.decode_request().ok_or_else(|| {
            refusal::unsupported_version("The leader does not plan this request in this version.")
        })?;
        let view = ReadContext { version: self.version, ..ctx.view };
        let decision = match request.decide(&DecisionContext { view, ..*ctx }) {
            // Without permission for the request, the caller gets no more information than from the real one.
            Err(refusal) if is_authorization_error(&refusal) => return Err(refusal),
            Err(refusal) => Decision::answer(request.refuse(&refusal)),
            Ok(decision) => decision,
        };
        let Decision { mut records, plan, response, .. } = decision;
        let is_complete = plan.is_none();
        records.extend(plan.into_iter().flat_map(|plan| plan.last));
        let mut encoded_body = BytesMut::new();
        response.append_to(&mut encoded_body, self.version).map_err(|_| refusal::internal())?;
        let batch = (!records.is_empty()).then(|| encode_batch(ctx, &records)).transpose()?;
        let result =
            DryRunResult { answer: STANDARD.encode(encoded_body), batch, is_whole: is_complete };
        Ok(Decision::answer(YaktResponse::Planned(result)))
    }

    fn decode_request(&self) -> Option<Box<dyn AnyWriteRequest>> {
        let row = find(self.api).filter(|row| row.versions.contains(&self.version))?;
        let ApiHandler::Write(decode) = row.kind else { return None };
        ANSWERS.iter().find(|schema| schema.key == row.key)?;
        let body = STANDARD.decode(&self.body).ok()?;
        let decoded_bytes = message_schemas::check_body(row.key, self.version, &body).ok()?;
        (decoded_bytes <= DECODED_BYTES_MAX).then(|| decode(body.into(), self.version).ok())?
    }
}

fn is_authorization_error(refusal: &Refusal) -> bool {
    use ResponseError::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    [ClusterAuthorizationFailed, TopicAuthorizationFailed].contains(&refusal.code)
}

fn encode_batch(ctx: &DecisionContext<'_>, records: &[Record]) -> Result<String, Refusal> {
    let image = ctx.image;
    let version = image.features().metadata_version().unwrap_or(METADATA_VERSION_MIN);
    let batch = Batch::build(image.end_offset(), image.last_epoch(), ctx.now, version, records);
    let batch = batch.map_err(|error| {
        refusal::invalid_request(format!("What this would write cannot be written: {error}."))
    })?;
    Ok(STANDARD.encode(batch.0))
}

impl DryRunResult {
    /// The response body. An error means that the leader's result is invalid.
    pub fn answer(&self) -> anyhow::Result<Vec<u8>> {
        Ok(STANDARD.decode(&self.answer)?)
    }

    /// The records that would be written.
    pub fn metadata_records(&self) -> anyhow::Result<Vec<Record>> {
        let Some(batch) = &self.batch else { return Ok(Vec::new()) };
        let batch = Batch(Bytes::from(STANDARD.decode(batch)?));
        batch.verify()?;
        Ok(batch.decode()?)
    }
}
