//! Leaves the steps that could lock out a registered broker, a controller or the caller.
//!
//! The metadata does not name the users of nodes, and a broker can have another user at other brokers than at the
//! controllers. But each needs ClusterAction, and gets another login only by a start or by a dynamic key. So every
//! user counts that has had this right in the earlier state, or before the last such event.

use std::collections::BTreeSet;

use super::setting::AclBinding;
use super::{Difference, RestorePlan, Setting};
use crate::admin::backup::comparison::Comparison;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::broker_files::BrokerFile;
use crate::client::coordinator_requests;
use crate::client::leader_search::ELECTION_WAIT;
use crate::client::log_fetcher::LeaderConnection;
use yakt_core::base::ids::{ConfigKind, Offset, security_protocol};
use yakt_core::image::Image;
use yakt_core::image::acls::WILDCARD;
use yakt_core::records::Record;
use yakt_core::rules::access::acls::{ALL, ALL_USERS, ALLOW, CLUSTER, DENY, GROUP};
use yakt_core::rules::access::authorize::AclOperation::{self, Alter, ClusterAction};
use yakt_core::rules::configs::config_keys::is_broker_access_key;
use yakt_core::settings::{ANONYMOUS, Settings};

const NODE_REASON: &str =
    "it could lock out a broker or a controller. If none needs it, change it with Kafka's tools";
const CALLER_REASON: &str = "it could lock out the user of this command";
/// What this command needs on the cluster.
const CALLER_OPERATIONS: [AclOperation; 2] = [ClusterAction, Alter];

/// What is known of the logins and the rights that are not in the metadata.
#[derive(Debug, Default)]
pub(crate) struct ClusterLogins {
    pub(super) caller: CallerLogin,
    /// `None`: any user may be one.
    pub(super) super_users: Option<BTreeSet<String>>,
    /// Whether a resource without ACLs is known to be closed.
    pub(super) denies_by_default: bool,
}

#[derive(Debug, Default, PartialEq)]
pub(super) enum CallerLogin {
    Principal(String),
    /// The certificate or the token of a controller, whose user is protected anyway.
    OfController,
    /// Only the server knows the name that it gives to a certificate or a token.
    #[default]
    Unknown,
}

impl ClusterLogins {
    /// `node` has the file of a controller, if the command has one. `is_node_login`: the command logs in with that file.
    pub(crate) async fn read(
        controllers: &BootstrapControllers,
        image: &Image,
        node: Option<&Settings>,
        is_node_login: bool,
    ) -> Self {
        let security = &controllers.security;
        let principal = security.password_user().map(|user| match image.delegation_token(&user) {
            Some(token) => token.owner.clone(),
            None => format!("User:{user}"),
        });
        let caller = match principal {
            Some(principal) => CallerLogin::Principal(principal),
            None if !security.logs_in() => CallerLogin::Principal(ANONYMOUS.to_owned()),
            None if is_node_login => CallerLogin::OfController,
            None => CallerLogin::Unknown,
        };
        // Default settings, as without any file, say nothing about the authorizer of the cluster.
        if let Some(settings) = node.filter(|settings| settings.authorizer_is_set) {
            return Self {
                caller,
                super_users: Some(settings.super_users.clone()),
                denies_by_default: !settings.allow_everyone_if_no_acl_found,
            };
        }
        // A controller reports that its file has such a key, but not the value.
        let file = match LeaderConnection::find(controllers, ELECTION_WAIT).await {
            Ok(mut leader) => BrokerFile::fetch_from_leader(&mut leader).await.ok(),
            Err(_) => None,
        };
        let lacks_key = |key: &str| file.as_ref().is_some_and(|it| !it.entries.contains_key(key));
        Self {
            caller,
            denies_by_default: lacks_key("allow.everyone.if.no.acl.found"),
            ..Self::default()
        }
    }
}

/// The ACLs for the cluster in one state.
struct ClusterAcls {
    entries: BTreeSet<AclBinding>,
    /// Whether everyone may have all rights, because there is no entry.
    may_be_open: bool,
}

impl ClusterAcls {
    fn of(image: &Image, logins: &ClusterLogins) -> Self {
        let entries = image.acls().filter(|entry| entry.resource_type == CLUSTER);
        let entries: BTreeSet<_> = entries.map(|entry| AclBinding::of(entry)).collect();
        Self { may_be_open: entries.is_empty() && !logins.denies_by_default, entries }
    }

    /// Whether an entry of this type applies to the user at a host for which `at_host` holds.
    fn has(
        &self,
        permission: i8,
        user: &str,
        operation: AclOperation,
        at_host: impl Fn(&str) -> bool,
    ) -> bool {
        let mut entries = self.entries.iter().filter(|it| it.permission_type == permission);
        entries.any(|entry| applies(entry, user, operation) && at_host(&entry.host))
    }

    /// Whether the user has this right at some host.
    fn may_allow(&self, user: &str, operation: AclOperation) -> bool {
        (self.may_be_open || self.has(ALLOW, user, operation, |_| true))
            && !self.has(DENY, user, operation, |host| host == WILDCARD)
    }
}

fn applies(entry: &AclBinding, user: &str, operation: AclOperation) -> bool {
    [user, ALL_USERS].contains(&&*entry.principal)
        && [ALL, operation as i8].contains(&entry.operation)
}

struct LockoutCheck<'a> {
    image: &'a Image,
    logins: &'a ClusterLogins,
    earlier_acls: ClusterAcls,
    acls: ClusterAcls,
    planned_acls: ClusterAcls,
    /// The last start of a node, or change of a broker's keys for logins.
    login_offset: Offset,
    /// The users whose right to act as a node is no newer than that. `User:*` stands for all.
    established_users: BTreeSet<&'a str>,
    /// The users with which controllers log in at brokers: only they need an ACL for the group `yakt`.
    users_at_brokers: BTreeSet<&'a str>,
}

impl RestorePlan {
    /// Whether a step changes an ACL or a password.
    pub(crate) fn changes_access(&self) -> bool {
        self.steps().any(|step| matches!(step.setting, Setting::Acl(_) | Setting::Password(..)))
    }

    pub(crate) fn leave_lockouts(&mut self, comparison: &Comparison, logins: &ClusterLogins) {
        let image = &comparison.current;
        let mut planned_acls = ClusterAcls { may_be_open: false, ..ClusterAcls::of(image, logins) };
        for step in self.steps() {
            match &step.setting {
                Setting::Acl(acl) if acl.resource_type != CLUSTER => {}
                Setting::Acl(acl) if step.earlier.is_some() => {
                    _ = planned_acls.entries.insert(acl.clone())
                }
                Setting::Acl(acl) => _ = planned_acls.entries.remove(acl),
                _ => {}
            }
        }
        let login_offset = last_login_offset(comparison);
        let grants = || image.acls().filter(|entry| entry.permission_type == ALLOW);
        let established = grants().filter(|entry| {
            entry.resource_type == CLUSTER
                && [ALL, ClusterAction as i8].contains(&entry.operation)
                && entry.stamp.offset <= login_offset
        });
        let at_brokers = grants().filter(|entry| {
            entry.resource_type == GROUP && entry.resource_name == coordinator_requests::KEY
        });
        let check = LockoutCheck {
            image,
            logins,
            earlier_acls: ClusterAcls::of(&comparison.earlier, logins),
            acls: ClusterAcls::of(image, logins),
            planned_acls,
            login_offset,
            established_users: established.map(|entry| &*entry.principal).collect(),
            users_at_brokers: at_brokers.map(|entry| &*entry.principal).collect(),
        };
        self.leave_steps(|step| check.reason(step).map(str::to_owned));
    }
}

fn last_login_offset(Comparison { current, later_records, .. }: &Comparison) -> Offset {
    let brokers = current.brokers().filter(|broker| !current.is_sessionless(broker.id));
    let starts = brokers.map(|broker| broker.registered_at);
    let starts = starts.chain(current.controllers().map(|controller| controller.stamp.offset));
    let changes = later_records.iter().filter_map(|(offset, record)| match record {
        Record::Config(config) => {
            let kind = ConfigKind::from_code(config.resource_type)?;
            is_broker_access_key(kind, &config.name).then_some(*offset)
        }
        _ => None,
    });
    starts.chain(changes).max().unwrap_or(-1)
}

impl LockoutCheck<'_> {
    fn reason(&self, step: &Difference) -> Option<&'static str> {
        match &step.setting {
            Setting::Acl(acl) => self.acl_reason(acl, step.earlier.is_some()),
            Setting::Password(user, mechanism) if step.now.is_some() => {
                self.password_reason(user, *mechanism)
            }
            _ => None,
        }
    }

    fn acl_reason(&self, acl: &AclBinding, is_created: bool) -> Option<&'static str> {
        let takes_right = is_created == (acl.permission_type == DENY);
        if takes_right && self.users_at_brokers.contains(&*acl.principal) {
            return Some(NODE_REASON);
        }
        if acl.resource_type != CLUSTER {
            return None;
        }
        let loses = |user: &str, operation: AclOperation| {
            let keeps_at = |host: &str| {
                self.planned_acls.has(ALLOW, user, operation, |it| [host, WILDCARD].contains(&it))
            };
            let is_hit = takes_right && applies(acl, user, operation);
            self.acls.may_allow(user, operation)
                && ((is_hit && (is_created || !keeps_at(&acl.host)))
                    || (self.acls.may_be_open && !keeps_at(WILDCARD)))
        };
        // An entry for all users, and the first entry of an open cluster, also concern users that no entry names.
        let mut users = BTreeSet::from([&*acl.principal, ALL_USERS]);
        users.extend(self.acls.entries.iter().map(|entry| &*entry.principal));
        if let CallerLogin::Principal(caller) = &self.logins.caller {
            users.insert(caller);
        }
        if users.iter().any(|user| loses(user, ClusterAction) && self.has_right_of_node(user)) {
            return Some(NODE_REASON);
        }
        let locks_out_caller = |user: &&str| {
            CALLER_OPERATIONS.into_iter().any(|operation| loses(user, operation))
                && self.may_be_caller(user)
                && !self.is_super_user(user)
        };
        users.iter().any(locks_out_caller).then_some(CALLER_REASON)
    }

    fn password_reason(&self, name: &str, mechanism: i8) -> Option<&'static str> {
        let user = format!("User:{name}");
        if matches!(&self.logins.caller, CallerLogin::Principal(caller) if *caller == user) {
            return Some(CALLER_REASON);
        }
        let is_known_to_have_right = self.is_super_user(&user)
            || self.users_at_brokers.contains(&*user)
            || (self.has_right_of_node(&user)
                && self.acls.entries.iter().any(|it| it.principal == user));
        // Without these, nothing tells the user of a node from others. A node can then have the present password only if
        // it has got another login since, or is stopped.
        let may_have_right = self.logins.super_users.is_none() || self.has_right_of_node(&user);
        let credential = self.image.scram_credential(mechanism, name);
        let may_be_in_use = credential.is_some_and(|it| it.stamp.offset <= self.login_offset)
            || self.image.brokers().any(|it| it.fenced && !self.image.is_sessionless(it.id));
        (self.has_sasl_listener() && (is_known_to_have_right || (may_have_right && may_be_in_use)))
            .then_some(NODE_REASON)
    }

    fn has_right_of_node(&self, user: &str) -> bool {
        let is_established = self.acls.may_be_open
            || self.earlier_acls.may_allow(user, ClusterAction)
            || [user, ALL_USERS].iter().any(|it| self.established_users.contains(it));
        is_established && self.acls.may_allow(user, ClusterAction)
    }

    fn may_be_caller(&self, user: &str) -> bool {
        match &self.logins.caller {
            CallerLogin::Principal(caller) => caller == user,
            CallerLogin::OfController => false,
            CallerLogin::Unknown => {
                CALLER_OPERATIONS.iter().all(|it| self.acls.may_allow(user, *it))
            }
        }
    }

    fn is_super_user(&self, user: &str) -> bool {
        self.logins.super_users.as_ref().is_some_and(|users| users.contains(user))
    }

    /// Without one, no node logs in with a password.
    fn has_sasl_listener(&self) -> bool {
        let of_brokers = self.image.brokers().flat_map(|it| &it.end_points);
        let of_controllers = self.image.controllers().flat_map(|it| &it.end_points);
        let mut protocols = (of_brokers.map(|listener| listener.security_protocol))
            .chain(of_controllers.map(|listener| listener.security_protocol));
        protocols
            .any(|number| security_protocol(number).is_none_or(|name| name.starts_with("SASL")))
    }
}

#[cfg(test)]
mod tests;
