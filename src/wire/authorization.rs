//! Checks whether a caller may send a request at all, where this is not part of a decision: for reads, Fetch
//! and quorum requests, Envelopes, and writes on a node that does not lead. The rows in
//! `api/supported_apis.rs` name the required ACLs, and this node's published state contains the ACLs. Without
//! an authorizer there is no overhead.

use std::future::ready;
use std::sync::Arc;

use super::context::{WireContext, view};
use crate::api::{self, ApiAccess, ApiResult, SupportedApi};
use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::{AsyncApiHandler, LeaderRouter};
use crate::feed::PublishedState;
use crate::ids::ApiKey;
use crate::refusal::Refusal;
use crate::rules::authorize::RequestAuthorizer;

/// A handler with an authorization check before it.
struct AuthorizedHandler {
    handler: Arc<dyn AsyncApiHandler>,
    context: WireContext,
}

impl AsyncApiHandler for AuthorizedHandler {
    fn serve(&self, call: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        match denial_response(&self.context, &call) {
            Some(response) => Box::pin(ready(response)),
            None => self.handler.serve(call),
        }
    }
}

/// Adds authorization checks to the handlers that have none of their own.
pub(super) fn with_authorization(context: WireContext) -> WireContext {
    if !context.settings.authorizer_is_set {
        return context;
    }
    let authorized = |handler: &Arc<dyn AsyncApiHandler>| -> Arc<dyn AsyncApiHandler> {
        Arc::new(AuthorizedHandler { handler: Arc::clone(handler), context: context.clone() })
    };
    let leader =
        LeaderRouter { quorum: authorized(&context.leader.quorum), ..context.leader.clone() };
    WireContext { feed: authorized(&context.feed), leader, ..context }
}

/// Checks whether the caller may send this request, if `is_checked_here` is true for the published state.
pub(super) fn check(
    context: &WireContext,
    row: &SupportedApi,
    call: &KafkaRequest,
    is_checked_here: impl FnOnce(&PublishedState) -> bool,
) -> Result<(), Refusal> {
    if !context.settings.authorizer_is_set {
        return Ok(());
    }
    let published = Arc::clone(&context.published.borrow());
    if is_checked_here(&published) { row.check(&view(context, &published, call)) } else { Ok(()) }
}

/// Whether the ACLs are known: before any metadata is loaded, they are not.
pub(super) fn are_acls_known(context: &WireContext, call: &KafkaRequest) -> bool {
    let published = Arc::clone(&context.published.borrow());
    published.image.end_offset() > 0
        || RequestAuthorizer::of(&view(context, &published, call), call.api).allows_everything()
}

/// The response to a caller that may not send this request, if it is no write.
pub(super) fn denial_response(
    context: &WireContext,
    call: &KafkaRequest,
) -> Option<Option<ApiResult>> {
    if !context.settings.authorizer_is_set {
        return None;
    }
    let row = api::find(call.api as i16).filter(|row| row.needs != ApiAccess::Nothing)?;
    let published = Arc::clone(&context.published.borrow());
    let view = view(context, &published, call);
    // Without known ACLs, the caller can neither be allowed nor be denied permanently.
    if !are_acls_known(context, call) {
        return Some(None);
    }
    let refusal = row.check(&view).err()?;
    // A broker ends its process if its Fetch is refused (`KafkaRaftClient`, 4.4.0). A missing line in one
    // controller's file must not do that, so the request gets no response, and the broker tries another
    // controller.
    let is_fetch = matches!(call.api, ApiKey::Fetch | ApiKey::FetchSnapshot);
    let has_brokers = published.image.brokers().len() > 0;
    if is_fetch && has_brokers && context.settings.refuses_all_brokers().is_some() {
        return Some(None);
    }
    let response = row.refuse(call.body.clone(), call.version, &refusal);
    Some(response.map(|response| Err((refusal, response))))
}
