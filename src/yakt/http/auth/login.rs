//! What a client learns about its login: who it is, and how it can log in.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::authorization::{ConnectionInfo, HttpCaller};
use crate::http::NodeContext;
use crate::http::response::{HttpError, JsonReply};
use yakt_core::base::ids::is_loopback;

/// A page with a login form of its own sends this header.
const OWN_FORM_HEADER: &str = "x-requested-with";

/// How a caller has proved who it is: token is a signed token, and operator the operator's token.
#[derive(Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoginMethod {
    None,
    Password,
    Token,
    Certificate,
    Operator,
}

/// The caller of a request.
#[derive(Serialize, ToSchema)]
pub(crate) struct LoginJson {
    /// Its principal, as in ACLs and in the history.
    principal: String,
    /// How it has logged in.
    method: LoginMethod,
    /// Whether this listener protects a password on its way.
    accepts_passwords: bool,
}

/// `GET /v1/login`.
pub(crate) async fn get_login(
    State(context): State<Arc<NodeContext>>,
    Extension(client): Extension<Arc<HttpCaller>>,
) -> JsonReply<LoginJson> {
    let login = LoginJson {
        principal: client.caller.principal.to_string(),
        method: client.login_method,
        accepts_passwords: client.accepts_passwords,
    };
    JsonReply::at_image_end(&context.current_state().image, login)
}

/// The challenge that asks for a password; `None`: the password would cross the network unencrypted. A browser answers
/// `Basic` with its dialog, so a page with its own form gets another scheme. In a tunnel, the dialog takes the operator's
/// token as the password.
pub(super) fn password_challenge(
    connection_info: &ConnectionInfo,
    headers: &HeaderMap,
) -> Option<&'static str> {
    let is_protected = connection_info.protects_passwords();
    match headers.contains_key(OWN_FORM_HEADER) {
        true => is_protected.then_some("Password realm=\"yakt\""),
        false => (is_protected || is_tunnelled(headers)).then_some("Basic realm=\"yakt\""),
    }
}

/// Whether the client has connected to its own machine, as with `kubectl port-forward` or a published port.
fn is_tunnelled(headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()?.parse().ok());
    host.is_some_and(|host: Authority| is_loopback(host.host().trim_matches(['[', ']'])))
}

/// The status 401, with the ways to get in.
pub(super) fn ask_for_login(
    reason: &str,
    connection_info: &ConnectionInfo,
    password_challenge: Option<&'static str>,
) -> Response {
    let users = match connection_info.listener.is_tls {
        true => {
            "Log in with a user name and a password, or with a client certificate if this listener asks for one."
        }
        false if connection_info.protects_passwords() => "Log in with a user name and a password.",
        false => "Users can log in only at an https:// listener.",
    };
    let text = format!(
        "{reason} {users} An operator runs `yakt token` on this node, and sends the result as a Bearer token, or as \
         the password of any user name. See docs/secure-http.md."
    );
    let mut response = HttpError::new(StatusCode::UNAUTHORIZED, text).into_response();
    for challenge in password_challenge.into_iter().chain(["Bearer realm=\"yakt\""]) {
        response
            .headers_mut()
            .append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    response
}
