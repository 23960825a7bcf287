//! Identifies the caller of a request, and checks whether it may use the route.
//!
//! A request without credentials has the rights of the same client at the Kafka listeners: none if they all require a
//! login, and otherwise those of `User:ANONYMOUS`. Users are authorized by the same ACLs as their Kafka requests. Only
//! the [operator's token](crate::security::operator_token) gives full access.

use std::sync::{Arc, OnceLock};

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::authentication::{HttpAuthenticator, MatchedCredential, UserLogin};
use super::login::{LoginMethod, ask_for_login, password_challenge};
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::http::response::{AccessRefusal, HttpError};
use crate::http::{NodeContext, deferred_response};
use yakt_core::api::yakt_only::check_permission;
use yakt_core::base::ids::{ApiKey, Millis, NO_BROKER, Offset};
use yakt_core::base::metrics::LoginFailure;
use yakt_core::image::Image;
use yakt_core::rules::access::authorize::{AclOperation, AclResource};
use yakt_core::rules::access::omitted_authorizer;
use yakt_core::rules::{Caller, CallerKind, ReadContext};
use yakt_core::settings::listeners::HttpListener;
use yakt_core::settings::{ANONYMOUS, Settings};

/// What a route requires of its caller, if there is an authorizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteAccess {
    /// Nothing, not even a login.
    Nothing,
    /// It needs no login, but a caller that logs in may see more.
    OptionalLogin,
    /// A login where the cluster requires one, and no permission.
    Login,
    /// The permission for the Kafka API of this name: this operation on the cluster.
    Cluster(ApiKey, AclOperation),
    /// Permissions for each resource in the request, which are checked by the handler, or by the decision on
    /// the leader. The text is for the documentation.
    Each(&'static str),
}

impl RouteAccess {
    /// A sentence for the documentation.
    pub(crate) fn required_permission(self) -> Option<String> {
        let permission = match self {
            Self::Nothing | Self::OptionalLogin => return None,
            Self::Login => "none".to_owned(),
            Self::Cluster(_, operation) => format!("{operation:?} on the cluster"),
            Self::Each(permission) => permission.to_owned(),
        };
        Some(format!("Required permission if authorizer.class.name is set: {permission}."))
    }
}

/// The connection of a request.
pub(crate) struct ConnectionInfo {
    /// The listener that accepted it.
    pub(crate) listener: HttpListener,
    /// The client's address.
    pub(crate) client_host: String,
    /// The principal of the client's certificate, or why it has none.
    pub(crate) certificate_principal: OnceLock<Result<String, String>>,
}

impl ConnectionInfo {
    /// Plain HTTP on loopback, for requests without a connection.
    fn loopback() -> Self {
        let listener = HttpListener::plain("localhost", 0);
        Self { listener, client_host: String::new(), certificate_principal: OnceLock::new() }
    }

    /// Whether it is plain HTTP that only the programs of this machine can reach.
    fn is_plain_loopback(&self) -> bool {
        !self.listener.is_tls && self.listener.is_loopback()
    }

    /// Whether a password cannot be read on its way.
    pub(super) fn protects_passwords(&self) -> bool {
        self.listener.is_tls || self.listener.is_loopback()
    }
}

/// Who a request has proved to come from.
enum Identity {
    Anonymous,
    Operator,
    User(UserLogin, LoginMethod),
}

/// The caller of a request.
pub(crate) struct HttpCaller {
    /// The caller, as decisions see it.
    pub(crate) caller: Caller,
    credential: MatchedCredential,
    /// Whether it has no credentials, and no rights without them.
    pub(crate) must_log_in: bool,
    /// Whether credentials could give it more permissions.
    can_log_in: bool,
    /// Whether the listener accepts writes from this caller at all. ACLs apply as well.
    may_write: bool,
    /// Whether the listener would accept writes after a login.
    may_write_after_login: bool,
    /// Whether the caller may read the credentials of others.
    may_read_secrets: bool,
    pub(super) login_method: LoginMethod,
    /// Whether the connection protects a password.
    pub(super) accepts_passwords: bool,
    /// The last offset of the past state that the request reads, if it reads one.
    past_offset: OnceLock<Offset>,
}

impl HttpCaller {
    fn new(settings: &Settings, connection_info: &ConnectionInfo, identity: Identity) -> Self {
        let (host, is_tls) = (&connection_info.client_host, connection_info.listener.is_tls);
        let requires_login = settings.requires_login(host);
        let accepts_writes =
            |is_authenticated| settings.takes_writes(&connection_info.listener, is_authenticated);
        // Without an authorizer all users that log in may do everything, as in Kafka. But no Kafka request
        // returns the credentials of others.
        let may_read_secrets =
            settings.authorizer_is_set || (accepts_writes(false) && !requires_login);
        let anonymous = Self {
            caller: named_caller(ANONYMOUS, host),
            credential: MatchedCredential::Fixed,
            must_log_in: false,
            can_log_in: false,
            may_write: accepts_writes(false),
            may_write_after_login: accepts_writes(true),
            may_read_secrets,
            login_method: LoginMethod::None,
            accepts_passwords: connection_info.protects_passwords(),
            past_offset: OnceLock::new(),
        };
        match identity {
            Identity::Operator => Self {
                caller: Caller::operator(host),
                may_write: settings.takes_operator_writes(),
                may_read_secrets: true,
                login_method: LoginMethod::Operator,
                ..anonymous
            },
            Identity::User(UserLogin { principal, credential }, login_method) => Self {
                login_method,
                caller: Caller { authenticated: true, ..named_caller(&principal, host) },
                credential,
                may_write: accepts_writes(true),
                may_read_secrets: may_read_secrets || settings.super_users.contains(&principal),
                ..anonymous
            },
            // The users of this machine can read the whole log as the observer does. It does not know the super users.
            Identity::Anonymous
                if settings.node_id == NO_BROKER
                    && !requires_login
                    && connection_info.is_plain_loopback() =>
            {
                Self { caller: Caller::operator(host), ..anonymous }
            }
            Identity::Anonymous => Self {
                // With HTTPS, callers have to log in even for what the ACLs allow everyone.
                must_log_in: requires_login
                    || (is_tls
                        && settings.authorizer_is_set
                        && !settings.super_users.contains(ANONYMOUS)),
                can_log_in: is_tls || settings.authorizer_is_set,
                ..anonymous
            },
        }
    }

    /// Whether its credentials would still be accepted. A response that waits or has no end must ask again.
    pub(crate) fn is_login_current(&self, image: &Image, now: Millis) -> bool {
        self.credential.is_current(image, now)
    }

    /// The context in which the caller's reads are authorized.
    pub(crate) fn read_context<'a>(
        &'a self,
        state: &'a PublishedState,
        settings: &'a Settings,
    ) -> ReadContext<'a> {
        let past_offset = self.past_offset.get().copied();
        ReadContext { past_offset, ..view(state, settings, &self.caller, 0) }
    }

    /// Makes all further checks of this request those for a past state with this end offset.
    pub(in crate::http) fn read_past_state(&self, end_offset: Offset) {
        let past_offset = *self.past_offset.get_or_init(|| end_offset - 1);
        debug_assert_eq!(past_offset, end_offset - 1, "a request reads one past state");
    }

    /// Refuses all but the operator on a node that falls under the rule of [`omitted_authorizer`]. The fault is this
    /// node's, so the status lets programs try another one.
    pub(crate) fn check_authorizer_is_not_omitted(
        &self,
        state: &PublishedState,
        settings: &Settings,
    ) -> Result<(), HttpError> {
        omitted_authorizer::check_caller(&self.read_context(state, settings))
            .map_err(|it| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, it.text.into_owned()))
    }

    /// Refuses callers that may not read salted passwords and the like.
    pub(crate) fn check_may_read_secrets(&self) -> Result<(), HttpError> {
        self.check_listener_takes_writes(
            "Snapshots contain credentials and cannot be downloaded over HTTP",
        )?;
        if self.may_read_secrets {
            return Ok(());
        }
        let text = format!(
            "Snapshots contain credentials, and {} is not in super.users. Add it there, or set \
             authorizer.class.name and allow it Alter on the cluster.",
            self.caller.principal
        );
        Err(HttpError::new(StatusCode::FORBIDDEN, text))
    }

    /// Refuses callers whose writes the listener does not accept.
    pub(crate) fn check_may_write(&self) -> Result<(), HttpError> {
        self.check_listener_takes_writes("This node takes no writes over HTTP")
    }

    /// Refuses callers whose writes the listener does not accept. `message_prefix` begins the message.
    fn check_listener_takes_writes(&self, message_prefix: &str) -> Result<(), HttpError> {
        if self.may_write {
            Ok(())
        } else if self.can_log_in && self.may_write_after_login {
            let text = format!("{message_prefix} unless you log in.");
            Err(HttpError::new(StatusCode::UNAUTHORIZED, text))
        } else {
            let text = format!("{message_prefix}: yakt.http.writes is false.");
            Err(HttpError::new(StatusCode::FORBIDDEN, text))
        }
    }
}

/// A caller to which ACLs apply.
fn named_caller(principal: &str, host: &str) -> Caller {
    Caller { principal: principal.into(), ..Caller::new(CallerKind::HttpClient, host) }
}

/// Runs before the handler of a route.
pub(crate) struct AuthLayer {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) authenticator: Arc<HttpAuthenticator>,
    pub(crate) access: RouteAccess,
}

impl AuthLayer {
    /// Identifies the caller, and calls the handler if the caller may use the route.
    pub(crate) async fn authorize(
        State(layer): State<Arc<Self>>,
        request: Request,
        next_handler: Next,
    ) -> Response {
        let connection_info = request.extensions().get::<Arc<ConnectionInfo>>().cloned();
        let connection_info =
            connection_info.unwrap_or_else(|| Arc::new(ConnectionInfo::loopback()));
        let challenge = password_challenge(&connection_info, request.headers());
        let (response, can_log_in) =
            layer.handle_request(&connection_info, request, next_handler).await;
        deferred_response::map(response, move |mut response| {
            match response.extensions_mut().remove::<AccessRefusal>() {
                // Browsers ask for a user and a password only after this status.
                Some(AccessRefusal(reason))
                    if can_log_in || response.status() == StatusCode::UNAUTHORIZED =>
                {
                    ask_for_login(&reason, &connection_info, challenge)
                }
                _ => response,
            }
        })
    }

    /// The response, and whether credentials could give the caller more permissions.
    async fn handle_request(
        &self,
        connection_info: &ConnectionInfo,
        mut request: Request,
        next_handler: Next,
    ) -> (Response, bool) {
        let identity = match self.authenticate(connection_info, request.headers()).await {
            Ok(identity) => identity,
            // A wrong password does not hide what is public.
            Err(_) if self.access == RouteAccess::OptionalLogin => Identity::Anonymous,
            Err(error) => return (error.into_response(), false),
        };
        let client = Arc::new(HttpCaller::new(&self.context.settings, connection_info, identity));
        let response = match self.check_access(&client) {
            Ok(()) => {
                request.extensions_mut().insert(Arc::clone(&client));
                next_handler.run(request).await
            }
            Err(error) => error.into_response(),
        };
        (response, client.can_log_in)
    }

    async fn authenticate(
        &self,
        connection_info: &ConnectionInfo,
        headers: &HeaderMap,
    ) -> Result<Identity, HttpError> {
        let (context, settings) = (&self.context, &self.context.settings);
        let host = &connection_info.client_host;
        let header = headers.get(header::AUTHORIZATION);
        // Every listener takes it, because a tunnel or a published port does not end at the loopback address.
        if let Some(header) = header
            && let Some(result) =
                self.authenticator.check_operator_token(context, header, host).await
        {
            return result.map(|()| Identity::Operator);
        }
        // On an open cluster, plain HTTP ignores logins: proxies forward credentials that are meant for themselves.
        let requires_login = settings.requires_login(host);
        let checks_login =
            connection_info.listener.is_tls || settings.authorizer_is_set || requires_login;
        if let Some(header) = header.filter(|_| checks_login) {
            if !connection_info.protects_passwords() {
                if !requires_login && settings.super_users.contains(ANONYMOUS) {
                    return Ok(Identity::Anonymous);
                }
                let text = "Passwords are accepted over https only; this one was sent \
                            unencrypted: change it, and use https.";
                return Err(HttpError::new(StatusCode::FORBIDDEN, text));
            }
            let login = self.authenticator.authenticate_header(context, header, host).await;
            return login.map(|login| {
                let is_token = matches!(login.credential, MatchedCredential::SignedToken(_));
                Identity::User(
                    login,
                    if is_token { LoginMethod::Token } else { LoginMethod::Password },
                )
            });
        }
        match connection_info.certificate_principal.get() {
            None => Ok(Identity::Anonymous),
            Some(Ok(principal)) => {
                let (principal, credential) = (principal.clone(), MatchedCredential::Fixed);
                Ok(Identity::User(UserLogin { principal, credential }, LoginMethod::Certificate))
            }
            Some(Err(reason)) => {
                context.metrics.login_failed(LoginFailure::Credentials);
                let text =
                    format!("No principal could be mapped from the client certificate: {reason}.");
                Err(HttpError::new(StatusCode::FORBIDDEN, text))
            }
        }
    }

    fn check_access(&self, client: &HttpCaller) -> Result<(), HttpError> {
        if self.access != RouteAccess::OptionalLogin && client.must_log_in {
            return Err(HttpError::new(StatusCode::UNAUTHORIZED, "This cluster requires a login."));
        }
        let state = self.context.current_state();
        let shows_only_status = matches!(
            self.access,
            RouteAccess::OptionalLogin
                | RouteAccess::Login
                | RouteAccess::Cluster(ApiKey::DescribeQuorum, _)
        );
        if !shows_only_status {
            client.check_authorizer_is_not_omitted(&state, &self.context.settings)?;
        }
        let RouteAccess::Cluster(api, operation) = self.access else { return Ok(()) };
        Ok(check_permission(
            &client.read_context(&state, &self.context.settings),
            api,
            operation,
            AclResource::Cluster,
        )?)
    }
}
