//! Identifies the client of a connection before its first request, by its certificate or its login, and again
//! at each re-authentication.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use tokio::time::timeout;

use crate::security::ListenerSecurity;
use crate::security::sasl::{
    ClockReading, ExpectedFrame, ImageCredentials, SaslServer, SaslServerStep, SaslSharedState,
};
use crate::system::sockets::ConnectionStream;
use yakt_core::base::metrics::{CloseReason, LoginFailure};

use super::dispatch::Dispatcher;
use super::frame::{FrameBuffer, put_frame};
use super::identify_controller_by_certificate::ControllerCheck;
use super::session::ClientSession;

/// The authentication of one connection.
pub(super) struct ConnectionAuthenticator {
    security: ListenerSecurity,
    sasl_server: Option<Box<SaslServer>>,
    /// A frame of the login that is to be taken once more.
    retry_frame: Option<Bytes>,
    is_authenticated: bool,
    /// Of a client that showed a certificate and is not a controller so far.
    controller_check: Option<ControllerCheck>,
}

/// Maximum wait until an identity provider's new keys are fetched.
const KEY_REFRESH_TIMEOUT: Duration = Duration::from_secs(25);

/// The next step of a connection.
pub(super) enum AuthStep {
    /// A request.
    Request,
    /// Nothing, until more has arrived or earlier requests are answered.
    Nothing,
    /// Nothing until this has come about.
    Wait(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Close the connection after this time, with this last response.
    Close { delay: Duration, final_response: Option<Bytes> },
}

impl ConnectionAuthenticator {
    pub(super) fn new(security: ListenerSecurity, logins: &Arc<SaslSharedState>) -> Self {
        let sasl_server = security.sasl.clone().map(|keys| {
            let login = SaslServer::new(keys, Arc::clone(logins));
            Box::new(login.with_signing_keys(security.signing_keys.clone()))
        });
        // Without authentication, every client is anonymous from the start.
        let is_authenticated = !security.authenticates;
        Self { security, sasl_server, retry_frame: None, is_authenticated, controller_check: None }
    }

    /// Whether requests come without any question.
    pub(super) fn requires_no_authentication(&self) -> bool {
        self.is_authenticated && self.sasl_server.is_none()
    }

    /// Passes received bytes to the login, and appends its responses to `out`. `is_idle`: all earlier
    /// requests have a response.
    pub(super) fn process_input(
        &mut self,
        stream: &ConnectionStream,
        inbox: &mut FrameBuffer,
        out: &mut BytesMut,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
        is_idle: bool,
    ) -> Result<AuthStep, CloseReason> {
        if self.sasl_server.is_none() && !self.is_authenticated {
            if stream.is_handshaking() {
                return Ok(AuthStep::Nothing);
            }
            self.authenticate_by_certificate(stream, session, dispatcher)?;
        }
        let Some(login) = &mut self.sasl_server else {
            let check = self.controller_check.as_mut();
            let key_lookup = check.and_then(|check| {
                check.identify_before_request(&self.security, inbox.key(), session, dispatcher)
            });
            return Ok(key_lookup.map_or(AuthStep::Request, AuthStep::Wait));
        };
        let context = &dispatcher.context;
        loop {
            let now = ClockReading::of(&*context.clock);
            // During a login, frames may have no API key.
            let size_limit = login.frame_bytes_max();
            let key = if size_limit.is_some() { None } else { inbox.key() };
            match login.expected_frame(key.unwrap_or(-1), now.ticks) {
                ExpectedFrame::Request => return Ok(AuthStep::Request),
                ExpectedFrame::SessionExpired if key.is_none() => return Ok(AuthStep::Nothing),
                ExpectedFrame::SessionExpired => {
                    context.metrics.login_failed(LoginFailure::Overdue);
                    return Err(CloseReason::Login);
                }
                ExpectedFrame::Login if !is_idle => return Ok(AuthStep::Nothing),
                ExpectedFrame::Login => {}
            }
            let buffered_bytes = inbox.len();
            let size_limit = size_limit.unwrap_or(dispatcher.frame_bytes_max);
            let frame = match self.retry_frame.take() {
                Some(frame) => Some(frame),
                None => inbox.next_frame(size_limit)?,
            };
            let Some(frame) = frame else { return Ok(AuthStep::Nothing) };
            session.memory.release_bytes(buffered_bytes.saturating_sub(inbox.len()));
            let published_state = Arc::clone(&context.published.borrow());
            let secret_key = context.settings.delegation_token_secret_key.as_ref();
            let credentials = ImageCredentials { image: &published_state.image, secret_key };
            match login.take(frame.clone(), &credentials, now) {
                SaslServerStep::Send(response) => append_frame(&response, out),
                SaslServerStep::Again => {
                    self.retry_frame = Some(frame);
                    if let Some(refresh) = self
                        .security
                        .signing_keys
                        .as_ref()
                        .and_then(|signing_keys| signing_keys.request_refresh())
                    {
                        let refresh = timeout(KEY_REFRESH_TIMEOUT, refresh);
                        return Ok(AuthStep::Wait(Box::pin(refresh.map(drop))));
                    }
                }
                SaslServerStep::Authenticated(response, identity) => {
                    append_frame(&response, out);
                    context.metrics.logins.inc();
                    self.is_authenticated = true;
                    session.set_login(&identity);
                    dispatcher.rejections.clear_failed_authentication(session);
                }
                SaslServerStep::Close(failure) => {
                    context.metrics.login_failed(failure.reason);
                    dispatcher.rejections.log_failed_authentication(session, &failure.why);
                    let delay_ms = u64::try_from(failure.after_ms).unwrap_or_default();
                    let delay = Duration::from_millis(delay_ms);
                    return Ok(AuthStep::Close { delay, final_response: failure.answer });
                }
            }
        }
    }

    fn authenticate_by_certificate(
        &mut self,
        stream: &ConnectionStream,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> Result<(), CloseReason> {
        let Some(tls) = &self.security.tls else { return Ok(()) };
        let certificates = stream.certificates();
        let principal = tls.principal(certificates).map_err(|reason| {
            dispatcher.context.metrics.login_failed(LoginFailure::Credentials);
            dispatcher.rejections.log_failed_authentication(session, &reason);
            CloseReason::Login
        })?;
        self.is_authenticated = true;
        let Some(leaf) = certificates.and_then(<[_]>::first) else {
            session.mark_anonymous();
            return Ok(());
        };
        session.set_principal(&principal, false);
        self.controller_check = ControllerCheck::new(&self.security, leaf, session, dispatcher);
        dispatcher.rejections.clear_failed_authentication(session);
        Ok(())
    }
}

pub(super) fn append_frame(frame: &[u8], out: &mut BytesMut) {
    let write_result: Result<(), ()> = put_frame(out, |out| {
        out.extend_from_slice(frame);
        Ok(())
    });
    debug_assert!(write_result.is_ok(), "nothing in it can fail");
}
