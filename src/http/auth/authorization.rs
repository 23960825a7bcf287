//! Identifies the caller of a request, and checks whether it may use the route.
//!
//! Plain HTTP on loopback trusts callers without credentials, because they are users of this machine. All
//! other callers, and those that log in, are authorized by the same ACLs as Kafka requests.

use std::sync::{Arc, OnceLock};

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::authentication::HttpAuthenticator;
use crate::api::yakt_only::check_permission;
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::http::HttpContext;
use crate::http::response::{HttpError, MissingPermission};
use crate::ids::ApiKey;
use crate::metrics::LoginFailure;
use crate::rules::authorize::{AclOperation, AclResource};
use crate::rules::{Caller, CallerKind, ReadContext};
use crate::settings::listeners::HttpListener;
use crate::settings::{ANONYMOUS, Settings};

/// What a route requires of its caller, if there is an authorizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteAccess {
    /// Nothing, not even a login.
    Nothing,
    /// It needs no login, but a caller that logs in may see more.
    OptionalLogin,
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

    /// Whether callers without a login may do everything.
    fn is_trusted(&self) -> bool {
        !self.listener.is_tls && self.listener.is_loopback()
    }
}

/// The caller of a request.
pub(crate) struct HttpCaller {
    /// The caller, as decisions see it.
    pub(crate) caller: Caller,
    is_tls: bool,
    /// Whether the listener accepts writes from this caller at all. ACLs apply as well.
    may_write: bool,
    /// Whether the listener would accept writes after a login.
    may_write_after_login: bool,
    /// Whether the caller may read the credentials of others.
    may_read_secrets: bool,
}

impl HttpCaller {
    fn new(
        settings: &Settings,
        connection_info: &ConnectionInfo,
        principal: Option<String>,
    ) -> Self {
        let is_tls = connection_info.listener.is_tls;
        let accepts_writes =
            |is_authenticated| settings.takes_writes(&connection_info.listener, is_authenticated);
        let may_write = accepts_writes(principal.is_some());
        let may_write_after_login = accepts_writes(true);
        // Without an authorizer all users that log in may do everything, as in Kafka. But no Kafka request
        // returns the credentials of others.
        let is_super_user =
            principal.as_ref().is_some_and(|principal| settings.super_users.contains(principal));
        let may_read_secrets = settings.authorizer_is_set || is_super_user || accepts_writes(false);
        let host = &connection_info.client_host;
        let caller = match principal {
            Some(principal) => Caller { authenticated: true, ..named_caller(&principal, host) },
            None if connection_info.is_trusted() => trusted_caller(host),
            None => named_caller(ANONYMOUS, host),
        };
        Self { caller, is_tls, may_write, may_write_after_login, may_read_secrets }
    }

    /// The context in which the caller's reads are authorized.
    pub(crate) fn read_context<'a>(
        &'a self,
        state: &'a PublishedState,
        settings: &'a Settings,
    ) -> ReadContext<'a> {
        view(state, settings, &self.caller, 0)
    }

    /// Whether a login could give the caller more permissions.
    fn can_log_in(&self) -> bool {
        self.is_tls && !self.caller.authenticated
    }

    /// Refuses callers that may not read salted passwords and the like.
    pub(crate) fn check_may_read_secrets(&self) -> Result<(), HttpError> {
        self.check_may_write("Snapshots contain credentials and cannot be downloaded over HTTP")?;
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

    /// Refuses callers whose writes the listener does not accept. `message_prefix` begins the message.
    pub(crate) fn check_may_write(&self, message_prefix: &str) -> Result<(), HttpError> {
        if self.may_write {
            Ok(())
        } else if self.can_log_in() && self.may_write_after_login {
            let text = format!("{message_prefix} unless you log in.");
            Err(HttpError::new(StatusCode::UNAUTHORIZED, text))
        } else {
            let text = format!("{message_prefix}: yakt.http.writes is false.");
            Err(HttpError::new(StatusCode::FORBIDDEN, text))
        }
    }
}

/// A caller without a login that may do everything.
pub(crate) fn trusted_caller(host: &str) -> Caller {
    Caller::new(CallerKind::TrustedClient, host)
}

/// A caller to which ACLs apply.
pub(crate) fn named_caller(principal: &str, host: &str) -> Caller {
    Caller { principal: principal.into(), ..Caller::new(CallerKind::HttpClient, host) }
}

/// Runs before the handler of a route.
pub(crate) struct AuthLayer {
    pub(crate) context: HttpContext,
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
        let mut response = layer.handle_request(&connection_info, request, next_handler).await;
        if response.status() == StatusCode::UNAUTHORIZED && layer.authenticator.accepts_tokens() {
            super::super::response::add_bearer_challenge(&mut response);
        }
        response
    }

    async fn handle_request(
        &self,
        connection_info: &ConnectionInfo,
        mut request: Request,
        next_handler: Next,
    ) -> Response {
        let client = match self.authenticate(connection_info, request.headers()).await {
            Ok(principal) => principal,
            // A wrong password does not hide what is public.
            Err(_) if self.access == RouteAccess::OptionalLogin => None,
            Err(error) => return error.into_response(),
        };
        let client = Arc::new(HttpCaller::new(&self.context.settings, connection_info, client));
        let mut response = match self.check_access(&client) {
            Ok(()) => {
                request.extensions_mut().insert(Arc::clone(&client));
                next_handler.run(request).await
            }
            Err(error) => error.into_response(),
        };
        if client.can_log_in() && response.extensions().get::<MissingPermission>().is_some() {
            // Browsers ask for a user and a password only after this status.
            super::super::response::add_basic_challenge(&mut response);
        }
        response
    }

    /// The authenticated principal, if there is one.
    async fn authenticate(
        &self,
        connection_info: &ConnectionInfo,
        headers: &HeaderMap,
    ) -> Result<Option<String>, HttpError> {
        let context = &self.context;
        let is_tls = connection_info.listener.is_tls;
        let host = &connection_info.client_host;
        // Without an authorizer, plain HTTP ignores logins: proxies forward credentials that are meant for
        // themselves.
        let checks_login = is_tls || context.settings.authorizer_is_set;
        if let Some(header) = headers.get(header::AUTHORIZATION).filter(|_| checks_login) {
            if !is_tls && !connection_info.is_trusted() {
                if context.settings.super_users.contains(ANONYMOUS) {
                    return Ok(None);
                }
                let text = "Passwords are accepted over https only; this one was sent \
                            unencrypted: change it, and use https.";
                return Err(HttpError::new(StatusCode::FORBIDDEN, text));
            }
            return self.authenticator.authenticate_header(context, header, host).await.map(Some);
        }
        match connection_info.certificate_principal.get() {
            None => Ok(None),
            Some(Ok(principal)) => Ok(Some(principal.clone())),
            Some(Err(reason)) => {
                context.metrics.login_failed(LoginFailure::Credentials);
                let text =
                    format!("No principal could be mapped from the client certificate: {reason}.");
                Err(HttpError::new(StatusCode::FORBIDDEN, text))
            }
        }
    }

    fn check_access(&self, client: &HttpCaller) -> Result<(), HttpError> {
        let settings = &self.context.settings;
        // As on Kafka's listeners, callers have to log in even for what the ACLs allow everyone.
        let requires_login =
            settings.authorizer_is_set && !settings.super_users.contains(ANONYMOUS);
        if self.access != RouteAccess::OptionalLogin && requires_login && client.can_log_in() {
            let text = "Log in with a client certificate, or with a user name and a password.";
            return Err(HttpError::new(StatusCode::UNAUTHORIZED, text));
        }
        let RouteAccess::Cluster(api, operation) = self.access else { return Ok(()) };
        let state = self.context.current_state();
        Ok(check_permission(
            &client.read_context(&state, &self.context.settings),
            api,
            operation,
            AclResource::Cluster,
        )?)
    }
}
