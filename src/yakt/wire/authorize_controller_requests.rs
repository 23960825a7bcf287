//! Decides which connections may send the private requests of YAKt's controllers: Raft messages, and requests
//! that a follower forwards to the leader. Such a connection can act for any client. Without an authorizer
//! all clients may send them. With one, these may:
//!
//! 1. a client that has proved to be a controller, by its certificate or by this node's own login if Kafka
//!    accepts it;
//! 2. a principal with CLUSTER_ACTION, by `super.users` or an ACL, as Apache requires of controllers;
//! 3. a connection from the host of another voter, if controllers have no better proof: the first controller
//!    listener
//!    has no authentication, the client has a token for the same user as this node, or its password is only
//!    valid
//!    between controllers.
//!
//! Without the third rule a quorum with `User:ANONYMOUS` could not elect a leader until each node has it in
//! `super.users`, and a password could not be changed node by node. The rule does not apply to Kafka's own
//! requests: for these `rules/access/authorize.rs` uses only the principal.
//!
//! Commands like `yakt rebalance` send a private request, too. Every client may send it, since it is authorized for the
//! user of the connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use crate::controller::kafka_request::KafkaRequest;
use crate::controller::read_context;
use crate::security::name_resolver::NameResolver;
use crate::security::sasl::LoginRole;
use crate::system::environment::spawn;
use yakt_core::api;
use yakt_core::base::ids::{ApiKey, COMMAND_CLIENT_ID};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::{Caller, CallerKind};

use super::authorization;
use super::context::WireContext;
use super::possible_controller_hosts::VoterEndpoints;
use super::rejection_log::RejectionLog;
use super::session::ClientSession;

/// Host names of voters are resolved again after this time, when a connection comes from another address.
const RESOLVE_INTERVAL_MS: i64 = 1_000;
/// Longest wait for one host name. A resolver waits 5 s for each name server that is down.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Decides which connections may send controllers' private requests.
#[derive(Clone, Default)]
pub struct ControllerAccess {
    voter_addresses: Arc<Mutex<VoterAddresses>>,
    resolver: NameResolver,
}

/// The addresses of the other voters' hosts, as far as they were resolved.
#[derive(Default)]
struct VoterAddresses {
    addresses_by_host: BTreeMap<String, Vec<IpAddr>>,
    resolved_at: Option<Ticks>,
    is_resolving: bool,
}

/// What a client needs to send the requests of controllers.
#[derive(Debug, PartialEq)]
enum Admission {
    /// Nothing more: it is a controller or a super user, it is on the host of a voter, or there is no authorizer.
    Granted,
    /// An ACL for CLUSTER_ACTION.
    NeedsAcl,
    /// It is not known yet, because the host names of the voters are being resolved.
    Resolving,
}

impl ControllerAccess {
    /// The resolver knows the addresses of the voters before they connect, also while DNS is down.
    pub(super) fn new(resolver: NameResolver) -> Self {
        Self { voter_addresses: Arc::default(), resolver }
    }

    /// An error closes the connection.
    pub(super) fn check_request(
        &self,
        context: &WireContext,
        rejection_logger: &RejectionLog,
        session: &mut ClientSession,
    ) -> Result<(), CloseReason> {
        match self.decide_admission(context, session) {
            Admission::Granted => return Ok(()),
            Admission::Resolving if authorization::has_cluster_action(context, session) => {
                return Ok(());
            }
            // The peer tries again at once.
            Admission::Resolving => return Err(CloseReason::NotNow),
            Admission::NeedsAcl => check_login(rejection_logger, session)?,
        }
        let api = ApiKey::Envelope;
        let kafka_request =
            KafkaRequest { api, version: 0, body: Bytes::new(), caller: session.caller(None) };
        let row = api::find(api as i16).ok_or(CloseReason::Peer)?;
        let Err(refusal) =
            authorization::check_authorization(context, row, &kafka_request, |_| true)
        else {
            return Ok(());
        };
        rejection_logger.log_unauthorized_controller(session, &refusal);
        // Before the ACLs are known only `super.users` applies, and no refusal is final.
        Err(if authorization::are_acls_known(context, &kafka_request) {
            CloseReason::Peer
        } else {
            CloseReason::NotNow
        })
    }

    /// Whether the client is known to be allowed the requests of controllers. Logs no refusal.
    pub(super) fn is_authorized(&self, context: &WireContext, session: &mut ClientSession) -> bool {
        session.can_add_voter()
            || self.decide_admission(context, session) == Admission::Granted
            || authorization::has_cluster_action(context, session)
    }

    /// The caller of a command: the user of the connection. One that may send the requests of controllers could act for
    /// any client, and so needs no further permission. An error closes the connection.
    pub(super) fn command_caller(
        &self,
        context: &WireContext,
        rejection_logger: &RejectionLog,
        session: &mut ClientSession,
    ) -> Result<Caller, CloseReason> {
        let caller = Caller::clone(&session.caller(Some(&COMMAND_CLIENT_ID.into())));
        if authorization::is_authorizer_omitted(context) {
            return Ok(caller);
        }
        let is_trusted = self.decide_admission(context, session) == Admission::Granted || {
            check_login(rejection_logger, session)?;
            let published_state = Arc::clone(&context.published.borrow());
            let view = read_context::view(&published_state, &context.settings, &caller, 0);
            // Before any metadata is loaded the ACLs are unknown.
            published_state.image.end_offset() > 0
                && RequestAuthorizer::of(&view, ApiKey::Envelope)
                    .may_also(AclOperation::ClusterAction, AclResource::Cluster)
        };
        Ok(if is_trusted { caller.with_kind(CallerKind::TrustedClient) } else { caller })
    }

    /// [`Admission::Granted`] if the client may send the requests of controllers without an ACL.
    fn decide_admission(&self, context: &WireContext, session: &mut ClientSession) -> Admission {
        let settings = &context.settings;
        let is_super_user = !session.is_controller_only()
            && settings.super_users.contains(&*session.identity().principal);
        if session.is_controller() || !settings.authorizer_is_set || is_super_user {
            return Admission::Granted;
        }
        let is_identified_by_host = match session.login_role() {
            Some(role) => [LoginRole::SameUser, LoginRole::ControllerOnly].contains(&role),
            None => !session.identity().authenticated && !settings.authenticates(),
        };
        let admission = if is_identified_by_host {
            self.decide_host_admission(context, session)
        } else {
            Admission::NeedsAcl
        };
        if admission == Admission::Granted {
            session.set_voter_address();
        }
        admission
    }

    /// [`Admission::Granted`] if the client is on the host of another voter.
    fn decide_host_admission(&self, context: &WireContext, session: &ClientSession) -> Admission {
        let Ok(address) = session.identity().host.parse::<IpAddr>() else {
            return Admission::NeedsAcl;
        };
        let mut voters = VoterEndpoints::new(&context.published.borrow(), &context.settings);
        if session.login_role().is_none() {
            // Every client may come from a load balancer among the servers to join.
            voters.bootstrap_servers.clear();
        }
        let now = context.clock.ticks();
        let mut cache = lock(&self.voter_addresses);
        let is_client_address = |known: &SocketAddr| known.ip().to_canonical() == address;
        let has_address = |host: &str| {
            cache.addresses_by_host.get(host).is_some_and(|addresses| addresses.contains(&address))
                || self.resolver.known_addresses(host, 0).iter().any(is_client_address)
        };
        if voters.hosts().any(has_address) {
            return Admission::Granted;
        }
        let is_recent = |resolved_at: Ticks| now.ms_since(resolved_at) < RESOLVE_INTERVAL_MS;
        if !cache.is_resolving && cache.resolved_at.is_some_and(is_recent) {
            return Admission::NeedsAcl;
        }
        if !cache.is_resolving {
            cache.is_resolving = true;
            let hosts = voters.hosts().map(str::to_owned).collect();
            spawn(self.clone().resolve_hosts(hosts, Arc::clone(&context.clock)));
        }
        Admission::Resolving
    }

    /// Resolves these hosts at the same time, so that a slow name delays no other voter. A host that cannot be resolved
    /// keeps its old addresses.
    async fn resolve_hosts(
        self,
        hosts: BTreeSet<String>,
        clock: Arc<dyn yakt_core::base::time_and_random::Clock>,
    ) {
        let Self { voter_addresses, resolver } = &self;
        let lookups = hosts.iter().map(|host| async move {
            if let Ok(addresses) = resolver.resolve(host, 0, RESOLVE_TIMEOUT).await {
                let addresses =
                    addresses.iter().map(|address| address.ip().to_canonical()).collect();
                lock(voter_addresses).addresses_by_host.insert(host.clone(), addresses);
            }
        });
        join_all(lookups).await;
        let mut cache = lock(voter_addresses);
        cache.resolved_at = Some(clock.ticks());
        cache.is_resolving = false;
    }
}

/// Refuses a password that is only valid between controllers, on a connection from another host.
fn check_login(
    rejection_logger: &RejectionLog,
    session: &ClientSession,
) -> Result<(), CloseReason> {
    if !session.is_controller_only() {
        return Ok(());
    }
    let principal = &session.identity().principal;
    let reason = format!(
        "it sends requests of a controller, but is not on the host of another voter, and its \
         password for {principal} is not in the metadata log. If it is a voter, its connections must \
         come from the address that the quorum has for it, without NAT. If the quorum has a leader, \
         you can instead set the password with kafka-configs, and add {principal} to super.users"
    );
    rejection_logger.log_failed_authentication(session, &reason);
    Err(CloseReason::Peer)
}
