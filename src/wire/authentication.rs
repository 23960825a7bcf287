//! Identifies the client of a connection before its first request, by its certificate or its login, and again
//! at each re-authentication.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use tokio::time::timeout;

use crate::metrics::{CloseReason, LoginFailure};
use crate::sasl::{
    ClockReading, ExpectedFrame, ImageCredentials, SaslServer, SaslServerStep, SaslSharedState,
};
use crate::security::ListenerSecurity;
use crate::sockets::ConnectionStream;

use super::dispatch::Dispatcher;
use super::frame::{FrameBuffer, put_frame};
use super::identify_controller_by_certificate::ControllerCheck;
use super::session::ClientSession;

/// The authentication of one connection.
pub(super) struct ConnectionAuthenticator {
    security: ListenerSecurity,
    login: Option<Box<SaslServer>>,
    /// A frame of the login that is to be taken once more.
    again: Option<Bytes>,
    is_known: bool,
    /// Of a client that showed a certificate and is no controller so far.
    controller: Option<ControllerCheck>,
}

/// Maximum wait until an identity provider's new keys are fetched.
const PROVIDER_WAIT_MAX: Duration = Duration::from_secs(25);

/// The next step of a connection.
pub(super) enum AuthStep {
    /// A request.
    Request,
    /// Nothing, until more has arrived or earlier requests are answered.
    Nothing,
    /// Nothing until this has come about.
    Wait(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Close the connection after this time, with this last response.
    Close(Duration, Option<Bytes>),
}

impl ConnectionAuthenticator {
    pub(super) fn new(security: ListenerSecurity, logins: &Arc<SaslSharedState>) -> Self {
        let login = security.sasl.clone().map(|keys| {
            let login = SaslServer::new(keys, Arc::clone(logins));
            Box::new(login.with_signing_keys(security.signing_keys.clone()))
        });
        // Without authentication, every client is anonymous from the start.
        let is_known = !security.authenticates;
        Self { security, login, again: None, is_known, controller: None }
    }

    /// Whether the client is authenticated, or no authentication is required.
    pub(super) fn is_known(&self) -> bool {
        self.is_known
    }

    /// Whether requests come without any question.
    pub(super) fn is_open(&self) -> bool {
        self.is_known && self.login.is_none()
    }

    /// Passes received bytes to the login, and appends its responses to `out`. `is_idle`: all earlier
    /// requests have a response.
    pub(super) fn next(
        &mut self,
        stream: &ConnectionStream,
        inbox: &mut FrameBuffer,
        out: &mut BytesMut,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
        is_idle: bool,
    ) -> Result<AuthStep, CloseReason> {
        if self.login.is_none() && !self.is_known {
            if stream.is_handshaking() {
                return Ok(AuthStep::Nothing);
            }
            self.take_certificate(stream, session, dispatcher)?;
        }
        let Some(login) = &mut self.login else {
            let check = self.controller.as_mut();
            let asked = check
                .and_then(|it| it.before_request(&self.security, inbox.key(), session, dispatcher));
            return Ok(asked.map_or(AuthStep::Request, AuthStep::Wait));
        };
        let context = &dispatcher.context;
        loop {
            let now = ClockReading::of(&*context.clock);
            // During a login, frames may have no API key.
            let longest = login.frame_bytes_max();
            let key = if longest.is_some() { None } else { inbox.key() };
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
            let arrived = inbox.len();
            let longest = longest.unwrap_or(dispatcher.frame_bytes_max);
            let frame = match self.again.take() {
                Some(frame) => Some(frame),
                None => inbox.next_frame(longest)?,
            };
            let Some(frame) = frame else { return Ok(AuthStep::Nothing) };
            session.memory.release_bytes(arrived.saturating_sub(inbox.len()));
            let published = Arc::clone(&context.published.borrow());
            let secret_key = context.settings.delegation_token_secret_key.as_ref();
            let known = ImageCredentials { image: &published.image, secret_key };
            match login.take(frame.clone(), &known, now) {
                SaslServerStep::Send(answer) => put(&answer, out),
                SaslServerStep::Again => {
                    self.again = Some(frame);
                    if let Some(asked) =
                        self.security.signing_keys.as_ref().and_then(|it| it.request_refresh())
                    {
                        let asked = timeout(PROVIDER_WAIT_MAX, asked);
                        return Ok(AuthStep::Wait(Box::pin(asked.map(drop))));
                    }
                }
                SaslServerStep::Authenticated(answer, identity) => {
                    put(&answer, out);
                    context.metrics.logins.inc();
                    self.is_known = true;
                    session.has_logged_in(&identity);
                    dispatcher.rejections.clear_failed_authentication(session);
                }
                SaslServerStep::Close(ending) => {
                    context.metrics.login_failed(ending.reason);
                    dispatcher.rejections.log_failed_authentication(session, &ending.why);
                    let after = u64::try_from(ending.after_ms).unwrap_or_default();
                    return Ok(AuthStep::Close(Duration::from_millis(after), ending.answer));
                }
            }
        }
    }

    fn take_certificate(
        &mut self,
        stream: &ConnectionStream,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> Result<(), CloseReason> {
        let Some(tls) = &self.security.tls else { return Ok(()) };
        let certificates = stream.certificates();
        let principal = tls.principal(certificates).map_err(|why| {
            dispatcher.context.metrics.login_failed(LoginFailure::Credentials);
            dispatcher.rejections.log_failed_authentication(session, &why);
            CloseReason::Login
        })?;
        self.is_known = true;
        let Some(leaf) = certificates.and_then(<[_]>::first) else {
            session.set_anonymous();
            return Ok(());
        };
        session.set_principal(&principal, false);
        self.controller = ControllerCheck::new(&self.security, leaf, session, dispatcher);
        dispatcher.rejections.clear_failed_authentication(session);
        Ok(())
    }
}

pub(super) fn put(frame: &[u8], out: &mut BytesMut) {
    let written: Result<(), ()> = put_frame(out, |out| {
        out.extend_from_slice(frame);
        Ok(())
    });
    debug_assert!(written.is_ok(), "nothing in it can fail");
}
