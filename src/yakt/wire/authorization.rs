//! Checks whether a caller may send a request at all, where this is not part of a decision: for reads, Fetch
//! and quorum requests, Envelopes, and writes on a node that does not lead. The rows in
//! `api/supported_apis.rs` name the required ACLs, and this node's published state contains the ACLs. Without
//! an authorizer there is no overhead.

use std::future::ready;
use std::sync::Arc;

use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest};

use super::context::{WireContext, read_context};
use super::outcome::RequestOutcome;
use super::session::ClientSession;
use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::{AsyncApiHandler, LeaderRouter};
use crate::controller::read_context::view;
use crate::feed::{PublishedState, fetch};
use yakt_core::api::{self, AnyResponse, ApiAccess, ApiResult, SupportedApi};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal::Refusal;
use yakt_core::observations::refusals::{ClientIdentity, DeniedRequest};
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::access::omitted_authorizer;

/// The result of [`authorize_request`].
pub(super) enum Authorization {
    /// The caller may send the request.
    Allow,
    /// It may not, and gets this response.
    Deny { refusal: Refusal, response: Box<dyn AnyResponse> },
    /// The connection closes without a response, so that the client tries another controller.
    Close,
}

impl Authorization {
    /// The outcome of the request, unless it is allowed.
    pub(super) fn rejection_outcome(self) -> Option<RequestOutcome> {
        match self {
            Self::Allow => None,
            Self::Deny { refusal, response } => Some(RequestOutcome::Refused(refusal, response)),
            Self::Close => Some(RequestOutcome::Close(CloseReason::NotNow)),
        }
    }
}

/// A handler with an authorization check before it.
struct AuthorizedHandler {
    handler: Arc<dyn AsyncApiHandler>,
    context: WireContext,
}

impl AsyncApiHandler for AuthorizedHandler {
    fn serve(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        match authorize_request(&self.context, &kafka_request) {
            Authorization::Allow => self.handler.serve(kafka_request),
            Authorization::Deny { refusal, response } => {
                Box::pin(ready(Some(Err((refusal, response)))))
            }
            Authorization::Close => Box::pin(ready(None)),
        }
    }
}

/// Adds an authorization check to the handler of quorum requests. The router also calls that handler, if the
/// leader does not respond.
pub(super) fn with_authorization(context: WireContext) -> WireContext {
    if context.settings.authorizer_is_declined {
        return context;
    }
    let handler = Arc::clone(&context.leader.quorum);
    let quorum = Arc::new(AuthorizedHandler { handler, context: context.clone() });
    WireContext { leader: LeaderRouter { quorum, ..context.leader }, ..context }
}

fn authorizes(context: &WireContext) -> bool {
    context.settings.authorizer_is_set || is_authorizer_omitted(context)
}

/// Whether this node falls under the rule of [`omitted_authorizer`] now.
pub(super) fn is_authorizer_omitted(context: &WireContext) -> bool {
    context.settings.lacks_authorizer_key()
        && omitted_authorizer::is_omitted(&context.settings, &context.published.borrow().image)
}

/// Checks whether the caller may send this request, if `is_checked_here` is true for the published state.
pub(super) fn check_authorization(
    context: &WireContext,
    row: &SupportedApi,
    kafka_request: &KafkaRequest,
    is_checked_here: impl FnOnce(&PublishedState) -> bool,
) -> Result<(), Refusal> {
    if !authorizes(context) {
        return Ok(());
    }
    let published_state = Arc::clone(&context.published.borrow());
    if is_checked_here(&published_state) {
        row.check(&read_context(context, &published_state, kafka_request))
    } else {
        Ok(())
    }
}

/// Whether the client is known to have CLUSTER_ACTION, which brokers need. The request itself is authorized later.
pub(super) fn has_cluster_action(context: &WireContext, session: &ClientSession) -> bool {
    if session.is_controller_only() {
        return false;
    }
    if !context.settings.authorizer_is_set {
        return true;
    }
    let published_state = Arc::clone(&context.published.borrow());
    let view = view(&published_state, &context.settings, session.identity(), 0);
    let authorizer = RequestAuthorizer::of(&view, ApiKey::Envelope);
    // Before any metadata is loaded the ACLs are unknown.
    authorizer.allows_everything()
        || published_state.image.end_offset() > 0
            && authorizer.may_also(AclOperation::ClusterAction, AclResource::Cluster)
}

/// Whether the ACLs are known: before any metadata is loaded, they are not.
pub(super) fn are_acls_known(context: &WireContext, kafka_request: &KafkaRequest) -> bool {
    let published_state = Arc::clone(&context.published.borrow());
    published_state.image.end_offset() > 0
        || RequestAuthorizer::of(
            &read_context(context, &published_state, kafka_request),
            kafka_request.api,
        )
        .allows_everything()
}

/// Authorizes a request that is not a write. It is called when the earlier requests of the connection are answered,
/// so a request that waited behind them is checked against the newest ACLs.
pub(super) fn authorize_request(
    context: &WireContext,
    kafka_request: &KafkaRequest,
) -> Authorization {
    if !authorizes(context) {
        return Authorization::Allow;
    }
    let Some(row) =
        api::find(kafka_request.api as i16).filter(|row| row.needs != ApiAccess::Nothing)
    else {
        return Authorization::Allow;
    };
    let published_state = Arc::clone(&context.published.borrow());
    // Without known ACLs, the caller can neither be allowed nor be denied permanently.
    if !are_acls_known(context, kafka_request) {
        return Authorization::Close;
    }
    let view = read_context(context, &published_state, kafka_request);
    let mut result = row.check(&view);
    if context.settings.lacks_authorizer_key() && is_fetch_of_a_tool(kafka_request) {
        result = result.and_then(|()| omitted_authorizer::check_caller(&view));
    }
    let Err(refusal) = result else { return Authorization::Allow };
    note_denied_broker(context, &published_state, kafka_request);
    // A broker ends its process if its Fetch is refused (`KafkaRaftClient`, 4.4.0). A missing line in one
    // controller's file must not do that, so the request gets no response, and the broker tries another
    // controller.
    let is_fetch = matches!(kafka_request.api, ApiKey::Fetch | ApiKey::FetchSnapshot);
    let has_brokers = published_state.image.brokers().len() > 0;
    if is_fetch && has_brokers && context.settings.refuses_all_brokers().is_some() {
        return Authorization::Close;
    }
    match row.refuse(kafka_request.body.clone(), kafka_request.version, &refusal) {
        Some(response) => Authorization::Deny { refusal, response },
        None => Authorization::Close,
    }
}

/// Whether the request reads the metadata log or a snapshot without a replica id, as backups do.
fn is_fetch_of_a_tool(kafka_request: &KafkaRequest) -> bool {
    let replica = match kafka_request.api {
        ApiKey::Fetch => (kafka_request.request::<FetchRequest>())
            .map(|request| fetch::replica(&request, kafka_request.version).0),
        ApiKey::FetchSnapshot => {
            kafka_request.request::<FetchSnapshotRequest>().map(|request| request.replica_id)
        }
        _ => None,
    };
    replica.is_some_and(|id| id.0 < 0)
}

/// Notes the sender of a denied Fetch for the health of the cluster. Tools fetch without a replica id.
fn note_denied_broker(context: &WireContext, state: &PublishedState, kafka_request: &KafkaRequest) {
    if kafka_request.api == ApiKey::Fetch
        && let Some(request) = kafka_request.request::<FetchRequest>()
        && let (broker, _) = fetch::replica(&request, kafka_request.version)
        && broker.0 >= 0
    {
        let client =
            ClientIdentity::new(&kafka_request.caller.principal, &kafka_request.caller.host);
        let fetch = DeniedRequest {
            denied_at: context.clock.ticks(),
            end_offset: state.image.end_offset(),
        };
        context.observations.broker_logins.note_denied(broker, client, fetch);
    }
}
