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
//! requests: for these `rules/authorize.rs` uses only the principal.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::api;
use crate::controller::leader_router::KafkaRequest;
use crate::ids::ApiKey;
use crate::locks::lock;
use crate::metrics::CloseReason;
use crate::sasl::LoginRole;
use crate::time_and_random::Ticks;

use super::authorization;
use super::context::WireContext;
use super::possible_controller_hosts::VoterEndpoints;
use super::rejection_log::RejectionLog;
use super::session::ClientSession;

/// Host names of voters are resolved again after this time, when a connection comes from another address.
const RESOLVED_EVERY_MS: i64 = 1_000;
/// Longest wait for one host name.
const RESOLVED_WITHIN: Duration = Duration::from_secs(5);

/// Decides which connections may send controllers' private requests.
#[derive(Clone, Default)]
pub struct ControllerAccess(Arc<Mutex<VoterAddresses>>);

/// The addresses of the other voters' hosts, as far as they were resolved.
#[derive(Default)]
struct VoterAddresses {
    by_host: BTreeMap<String, Vec<IpAddr>>,
    resolved: Option<Ticks>,
    is_resolving: bool,
}

/// Whether an address is that of another voter.
#[derive(Debug, PartialEq)]
enum Origin {
    Voter,
    Other,
    /// Its host names are being resolved.
    Unknown,
}

impl ControllerAccess {
    /// An error closes the connection.
    pub(super) fn check(
        &self,
        context: &WireContext,
        rejection_logger: &RejectionLog,
        session: &mut ClientSession,
    ) -> Result<(), CloseReason> {
        if session.is_controller() || !context.settings.authorizer_is_set {
            return Ok(());
        }
        let is_proven = session.login_role() != Some(LoginRole::ControllerOnly);
        if is_proven && context.settings.super_users.contains(&*session.who().principal) {
            return Ok(());
        }
        let has_no_better_proof = match session.login_role() {
            Some(role) => [LoginRole::SameUser, LoginRole::ControllerOnly].contains(&role),
            None => !session.who().authenticated && !context.settings.authenticates(),
        };
        if has_no_better_proof {
            match self.origin(context, session) {
                Origin::Voter => {
                    session.set_voter_address();
                    return Ok(());
                }
                // The peer tries again at once.
                Origin::Unknown => return Err(CloseReason::NotNow),
                Origin::Other => {}
            }
        }
        if !is_proven {
            let who = &session.who().principal;
            let why = format!(
                "it sends requests of a controller, but is not on the host of another voter, and \
                 its password for {who} is not in the metadata log. Set it with kafka-configs, \
                 and add {who} to super.users"
            );
            rejection_logger.log_failed_authentication(session, &why);
            return Err(CloseReason::Peer);
        }
        let api = ApiKey::Envelope;
        let call =
            KafkaRequest { api, version: 0, body: Bytes::new(), caller: session.caller(None) };
        let row = api::find(api as i16).ok_or(CloseReason::Peer)?;
        let Err(refusal) = authorization::check(context, row, &call, |_| true) else {
            return Ok(());
        };
        rejection_logger.note_false_controller(session, &refusal);
        // Before the ACLs are known only `super.users` applies, and no refusal is final.
        Err(if authorization::are_acls_known(context, &call) {
            CloseReason::Peer
        } else {
            CloseReason::NotNow
        })
    }

    fn origin(&self, context: &WireContext, session: &ClientSession) -> Origin {
        let Ok(address) = session.who().host.parse::<IpAddr>() else { return Origin::Other };
        let mut voters = VoterEndpoints::of(&context.published.borrow(), &context.settings);
        if session.login_role().is_none() {
            // Every client may come from a load balancer among the servers to join.
            voters.to_join.clear();
        }
        let now = context.clock.ticks();
        let mut known = lock(&self.0);
        let is_there = |host: &str| known.by_host.get(host).is_some_and(|it| it.contains(&address));
        if voters.hosts().any(is_there) {
            return Origin::Voter;
        }
        let is_recent = |at: Ticks| now.ms_since(at) < RESOLVED_EVERY_MS;
        if !known.is_resolving && known.resolved.is_some_and(is_recent) {
            return Origin::Other;
        }
        if !known.is_resolving {
            known.is_resolving = true;
            let hosts = voters.hosts().map(str::to_owned).collect();
            tokio::spawn(self.clone().resolve(hosts, Arc::clone(&context.clock)));
        }
        Origin::Unknown
    }

    /// Resolves these hosts. A host that cannot be resolved keeps its old addresses.
    async fn resolve(self, hosts: Vec<String>, clock: Arc<dyn crate::time_and_random::Clock>) {
        let mut found = BTreeMap::new();
        for host in hosts {
            let asked = timeout(RESOLVED_WITHIN, lookup_host((host.as_str(), 0))).await;
            let addresses = asked
                .ok()
                .and_then(Result::ok)
                .map(|all| all.map(|address| address.ip().to_canonical()).collect::<Vec<_>>());
            found.extend(addresses.map(|addresses| (host, addresses)));
        }
        let mut known = lock(&self.0);
        known.by_host.extend(found);
        known.resolved = Some(clock.ticks());
        known.is_resolving = false;
    }
}
