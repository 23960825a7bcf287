//! Finds out whether a client with a certificate is another controller of this quorum. Its public key decides
//! that, not a name.
//!
//! A controller uses the same certificate as a client and as a server. So a client is a controller if it has
//! the key of this node itself, or the key that a voter has at its own address
//! ([`ConnectionSecurity::holder_of`]). All others need what Kafka requires, an entry in `super.users` or an
//! ACL. What a controller may send is in `authorize_controller_requests.rs`.

use std::pin::Pin;

use rustls::pki_types::CertificateDer;

use crate::security::{ClientKey, ConnectionSecurity, ListenerSecurity};
use crate::settings::listeners::join;

use super::dispatch::Dispatcher;
use super::frame::PEER_KEY_MIN;
use super::possible_controller_hosts::VoterEndpoints;
use super::session::ClientSession;

/// What is known about a client's key.
pub(super) struct ControllerCheck {
    key: ClientKey,
    /// The voters were asked for their keys for this client.
    is_asked: bool,
}

impl ControllerCheck {
    /// For a client that showed this certificate; `None` where nothing depends on it.
    pub(super) fn new(
        listener: &ListenerSecurity,
        leaf: &CertificateDer<'_>,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> Option<Self> {
        let check = Self { key: ClientKey::of(leaf)?, is_asked: false };
        let is_needed = dispatcher.context.settings.authorizer_is_set;
        (is_needed && !check.decide_now(listener, session, dispatcher)).then_some(check)
    }

    /// Called before each request of a client that is not known as a controller, with the API key. Returns
    /// what to wait for before the request can be authorized.
    pub(super) fn before_request(
        &mut self,
        listener: &ListenerSecurity,
        api: Option<i16>,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> Option<Pin<Box<dyn Future<Output = ()> + Send>>> {
        if api.is_none_or(|api| api < PEER_KEY_MIN) || session.is_controller() {
            return None;
        }
        let settings = &dispatcher.context.settings;
        let is_super = settings.super_users.contains(&*session.who().principal);
        if is_super || self.decide_now(listener, session, dispatcher) || self.is_asked {
            return None;
        }
        self.is_asked = true;
        let voters = VoterEndpoints::of(&dispatcher.context.published.borrow(), settings);
        let security: ConnectionSecurity = dispatcher.security.clone();
        let all = [voters.known, voters.to_join].concat();
        Some(Box::pin(security.look_for_holder(self.key.clone(), all)))
    }

    /// Whether it is a controller, as far as is known now.
    fn decide_now(
        &self,
        listener: &ListenerSecurity,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> bool {
        let voters = VoterEndpoints::of(
            &dispatcher.context.published.borrow(),
            &dispatcher.context.settings,
        );
        let key_holder = match listener.has_key(&self.key) {
            true => Some("this node".to_owned()),
            false => {
                let voter = dispatcher.security.holder_of(&self.key, &voters.known);
                voter.map(|it| format!("the controller at {}", join(&it.host, it.port)))
            }
        };
        let invites = dispatcher.security.holder_of(&self.key, &voters.to_join);
        session.set_may_invite(invites.is_some());
        let Some(key_holder) = key_holder else { return false };
        session.set_controller();
        dispatcher.rejections.note_controller(session, &key_holder, &dispatcher.context.settings);
        true
    }
}
