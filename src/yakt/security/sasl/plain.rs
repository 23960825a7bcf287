//! PLAIN: user name and password in clear text (`PlainSaslServer`, `PlainServerCallbackHandler`, 4.3.1).

use super::verify_credentials::{LoginRejection, VerifiedProof};
use super::{LoginRole, constant_time_eq, name_for_log};
use yakt_core::base::metrics::LoginFailure;
use yakt_core::settings::sasl::{EnabledMechanism, LoginCredentials};

/// The message of this login.
pub(super) fn encode_message(login: &LoginCredentials) -> Vec<u8> {
    [&[0][..], login.username.as_bytes(), &[0], &login.password.0].concat()
}

/// Checks the message `[authzid] NUL user NUL password`.
pub(super) fn verify_message(
    token: &[u8],
    enabled_mechanism: &EnabledMechanism,
    is_controller_client: bool,
) -> Result<VerifiedProof, LoginRejection> {
    let parts: Vec<&[u8]> = token.split(|byte| *byte == 0).collect();
    let [authzid, user, password] = parts[..] else {
        let text = "Authentication failed: a PLAIN token has three parts";
        return Err(LoginRejection::with_client_message(
            text,
            "its PLAIN message does not have three parts".to_owned(),
        )
        .with_reason(LoginFailure::Malformed));
    };
    let missing_field_error = |field: &str| {
        let text = format!("Authentication failed: {field} not specified");
        LoginRejection::with_client_message(text, format!("it sent no {field}"))
    };
    if user.is_empty() {
        return Err(missing_field_error("username"));
    }
    if password.is_empty() {
        return Err(missing_field_error("password"));
    }
    let user = String::from_utf8_lossy(user);
    let expected = enabled_mechanism.users.get(&*user);
    // The time must not reveal whether the user exists.
    let is_user_password = constant_time_eq(expected.map_or(&[], |secret| &secret.0), password);
    let node_login = enabled_mechanism.own.as_ref();
    let is_node_password =
        constant_time_eq(node_login.map_or(&[], |node_login| &node_login.password.0), password);
    let secondary = enabled_mechanism.secondary_password.as_ref();
    let is_secondary = constant_time_eq(secondary.map_or(&[], |secret| &secret.0), password);
    let is_node_user = node_login.is_some_and(|node_login| node_login.username == *user);
    let role = if is_user_password && is_node_user && (is_node_password || is_secondary) {
        LoginRole::Controller
    } else if is_user_password {
        LoginRole::User
    } else if is_node_user && is_secondary && is_controller_client {
        LoginRole::ControllerOnly
    } else {
        let reason = match expected {
            Some(_) => format!("the password of user {} is wrong", name_for_log(&user)),
            None => format!("the JAAS entry of PLAIN has no user {}", name_for_log(&user)),
        };
        let text = "Authentication failed: Invalid username or password";
        return Err(LoginRejection::with_client_message(text, reason));
    };
    if !authzid.is_empty() && authzid != user.as_bytes() {
        return Err(LoginRejection::authzid_mismatch(&user));
    }
    Ok(VerifiedProof::for_user(&user, role))
}
