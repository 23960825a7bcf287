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
use yakt_core::settings::listeners::join;

use super::dispatch::Dispatcher;
use super::frame::PEER_KEY_MIN;
use super::possible_controller_hosts::VoterEndpoints;
use super::session::ClientSession;

/// What is known about a client's key.
pub(super) struct ControllerCheck {
    key: ClientKey,
    /// The voters were asked for their keys for this client.
    has_queried_voters: bool,
}

impl ControllerCheck {
    /// For a client that showed this certificate; `None` where nothing depends on it.
    pub(super) fn new(
        listener: &ListenerSecurity,
        leaf: &CertificateDer<'_>,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> Option<Self> {
        let check = Self { key: ClientKey::of(leaf)?, has_queried_voters: false };
        let is_needed = dispatcher.context.settings.authorizer_is_set;
        (is_needed && !check.identify_controller(listener, session, dispatcher)).then_some(check)
    }

    /// Called before each request of a client that is not known as a controller, with the API key. Returns
    /// what to wait for before the request can be authorized.
    pub(super) fn identify_before_request(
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
        let is_super_user = settings.super_users.contains(&*session.identity().principal);
        if is_super_user
            || self.identify_controller(listener, session, dispatcher)
            || self.has_queried_voters
        {
            return None;
        }
        self.has_queried_voters = true;
        let voters = VoterEndpoints::new(&dispatcher.context.published.borrow(), settings);
        let security: ConnectionSecurity = dispatcher.security.clone();
        let endpoints = [voters.known_controllers, voters.bootstrap_servers].concat();
        Some(Box::pin(security.look_for_holder(self.key.clone(), endpoints)))
    }

    /// Whether it is a controller, as far as is known now.
    fn identify_controller(
        &self,
        listener: &ListenerSecurity,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
    ) -> bool {
        let voters = VoterEndpoints::new(
            &dispatcher.context.published.borrow(),
            &dispatcher.context.settings,
        );
        let key_holder = if listener.has_key(&self.key) {
            Some("this node".to_owned())
        } else {
            let voter = dispatcher.security.holder_of(&self.key, &voters.known_controllers);
            voter.map(|endpoint| {
                format!("the controller at {}", join(&endpoint.host, endpoint.port))
            })
        };
        let inviter = dispatcher.security.holder_of(&self.key, &voters.bootstrap_servers);
        session.set_can_add_voter(inviter.is_some());
        let Some(key_holder) = key_holder else { return false };
        session.mark_controller();
        dispatcher.rejections.log_accepted_controller(
            session,
            &key_holder,
            &dispatcher.context.settings,
        );
        true
    }
}
