//! The `sasl.*` keys of one listener: its mechanisms and users, and the login of this node to other
//! controllers (`JaasContext.loadServerContext`, `SaslChannelBuilder`, 4.3.1).

pub mod oauth;
pub mod oauth_client;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use super::jaas::JaasEntry;
use super::per_listener_keys::PerListenerKeys;
use crate::base::ids::Secret;
use crate::base::text::normalization::list;
use oauth::OauthKeys;
use oauth_client::OauthClientKeys;

pub(super) const ENABLED: &str = "sasl.enabled.mechanisms";
pub(super) const OUTBOUND_MECHANISM: &str = "sasl.mechanism.controller.protocol";
pub(super) const JAAS: &str = "sasl.jaas.config";
/// The prefix of the options that define users in a PLAIN entry.
const USER_PREFIX: &str = "user_";
/// The option of an entry that Kafka does not have, and ignores.
const SECONDARY_PASSWORD: &str = "secondary_password";
/// Kafka's default.
const KERBEROS: &str = "GSSAPI";

/// How clients authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// A password in the configuration.
    Plain,
    /// A salted password hash in the metadata log.
    ScramSha256,
    /// SCRAM with the longer hash.
    ScramSha512,
    /// A token that an identity provider signed.
    OauthBearer,
}

impl Mechanism {
    /// All supported mechanisms.
    pub const ALL: [Self; 4] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OauthBearer];

    /// The name that clients and configurations know it by.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OauthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism of exactly this name.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Whether its passwords are those in the metadata.
    pub fn is_scram(self) -> bool {
        matches!(self, Self::ScramSha256 | Self::ScramSha512)
    }

    /// The login module of its JAAS entries.
    pub(super) fn login_module(self) -> &'static str {
        match self {
            Self::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
            Self::ScramSha256 | Self::ScramSha512 => {
                "org.apache.kafka.common.security.scram.ScramLoginModule"
            }
            Self::OauthBearer => {
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
            }
        }
    }

    fn supported_names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }
}

/// The SASL configuration of one listener.
#[derive(Clone, Debug)]
pub struct SaslKeys {
    /// `sasl.enabled.mechanisms`, with the keys of each.
    pub enabled: Vec<EnabledMechanism>,
    /// `sasl.mechanism.controller.protocol` and its login; only if this node connects to other controllers
    /// through this listener.
    pub outbound: Option<OutboundLogin>,
    /// `connection.failed.authentication.delay.ms`: how long a failed login waits for its answer.
    pub connection_failed_authentication_delay_ms: i64,
    /// `sasl.server.max.receive.size`: the longest frame of a client that is not in yet.
    pub sasl_server_max_receive_size: usize,
    /// Notes for the log at start: valid values that may not have the intended effect.
    pub notes: Vec<String>,
}

/// A mechanism that clients may choose.
#[derive(Clone, Debug)]
pub struct EnabledMechanism {
    /// Which one.
    pub mechanism: Mechanism,
    /// `connections.max.reauth.ms`: clients must re-authenticate after this time; 0: never.
    pub connections_max_reauth_ms: i64,
    /// `username` and `password` of its entry: the login of controllers to each other.
    pub own: Option<LoginCredentials>,
    /// `secondary_password` of its entry: other controllers may log in with this one, too, while all of them get another
    /// password one by one.
    pub secondary_password: Option<Secret>,
    /// `user_NAME` in PLAIN's entry: the passwords of the users.
    pub users: BTreeMap<String, Secret>,
    /// The rules for tokens, for OAUTHBEARER.
    pub oauth: Option<OauthKeys>,
}

/// The login of this node to other controllers.
#[derive(Clone, Debug)]
pub enum OutboundLogin {
    /// It uses one password at each of them.
    Password(Mechanism, LoginCredentials),
    /// OAUTHBEARER: a token, which has to be got first.
    Token(Box<OauthClientKeys>),
}

/// A user and the password that proves it.
#[derive(Clone, PartialEq, Eq)]
pub struct LoginCredentials {
    /// The name, without a type in front.
    pub username: String,
    /// The password.
    pub password: Secret,
}

/// The name alone is for logs.
impl fmt::Debug for LoginCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.username)
    }
}

impl SaslKeys {
    /// Whether connections to controllers log in with SCRAM.
    pub fn logs_in_by_scram(&self) -> bool {
        matches!(self.outbound, Some(OutboundLogin::Password(mechanism, _)) if mechanism.is_scram())
    }

    /// Reads the keys of a SASL listener. `is_outbound`: this node connects to other controllers through it. The
    /// error names the key and contains no password.
    pub fn read(listener_keys: &PerListenerKeys<'_>, is_outbound: bool) -> Result<Self, String> {
        let mechanisms = enabled_mechanisms(listener_keys)?;
        let is_oauth_or_plain =
            |mechanism: &Mechanism| matches!(mechanism, Mechanism::OauthBearer | Mechanism::Plain);
        super::principal_builder::check_builder_class(
            listener_keys,
            mechanisms.iter().any(is_oauth_or_plain),
        )?;
        let mechanisms = mechanisms
            .into_iter()
            .map(|mechanism| EnabledMechanism::read(listener_keys, mechanism));
        let mechanisms: Vec<EnabledMechanism> = mechanisms.collect::<Result<_, _>>()?;
        let outbound = is_outbound.then(|| outbound_login(listener_keys)).transpose()?;
        let idle_ms =
            read_number(listener_keys, "connections.max.idle.ms", -1..=i64::MAX, 600_000)?;
        // A client that waits longer for a response than for an idle connection would never get one.
        let delay_ms_max = if idle_ms < 0 { i64::MAX } else { idle_ms.saturating_sub(1).max(0) };
        let notes = outbound
            .as_ref()
            .and_then(|outbound| outbound_login_problem(listener_keys, &mechanisms, outbound));
        Ok(Self {
            enabled: mechanisms,
            outbound,
            connection_failed_authentication_delay_ms: read_number(
                listener_keys,
                "connection.failed.authentication.delay.ms",
                0..=delay_ms_max,
                100.min(delay_ms_max),
            )?,
            sasl_server_max_receive_size: read_number(
                listener_keys,
                "sasl.server.max.receive.size",
                1..=i64::from(i32::MAX),
                524_288,
            )? as usize,
            notes: notes.into_iter().collect(),
        })
    }

    /// Works like `read`, but for a process that only connects to others.
    pub fn to_dial(listener_keys: &PerListenerKeys<'_>) -> Result<Self, String> {
        Ok(Self {
            enabled: Vec::new(),
            outbound: Some(outbound_login(listener_keys)?),
            connection_failed_authentication_delay_ms: 0,
            sasl_server_max_receive_size: 0,
            notes: Vec::new(),
        })
    }

    /// The rules for tokens, if they are accepted.
    pub fn oauth(&self) -> Option<&OauthKeys> {
        self.of(Mechanism::OauthBearer)?.oauth.as_ref()
    }

    /// The keys of this mechanism, if it is enabled.
    pub fn of(&self, mechanism: Mechanism) -> Option<&EnabledMechanism> {
        self.enabled.iter().find(|enabled_mechanism| enabled_mechanism.mechanism == mechanism)
    }
}

impl EnabledMechanism {
    fn read(listener_keys: &PerListenerKeys<'_>, mechanism: Mechanism) -> Result<Self, String> {
        let name = mechanism.name();
        let entry = jaas_entry(listener_keys, mechanism, mechanism == Mechanism::Plain)?;
        let oauth = match mechanism {
            Mechanism::OauthBearer => Some(OauthKeys::read(listener_keys, entry.as_ref())?),
            _ => {
                reject_custom_class(
                    listener_keys,
                    mechanism,
                    "sasl.server.callback.handler.class",
                )?;
                None
            }
        };
        let connections_max_reauth_ms =
            match mechanism_value(listener_keys, mechanism, "connections.max.reauth.ms") {
                Some((key, value)) => parse_integer(&key, value, -1..=i64::MAX)?,
                None => 0,
            };
        let mut users = BTreeMap::new();
        for (option, password) in entry.iter().flat_map(JaasEntry::options) {
            if let Some(user) =
                option.strip_prefix(USER_PREFIX).filter(|_| mechanism == Mechanism::Plain)
            {
                if user.is_empty() || password.is_empty() {
                    return Err(format!(
                        "{}: user_NAME=\"password\" must have a name and a password",
                        listener_keys.name_of(name, JAAS)
                    ));
                }
                users.insert(user.to_owned(), password.as_bytes().to_vec().into());
            }
        }
        let credentials = entry.as_ref().and_then(entry_credentials);
        let secondary_password = entry.as_ref().and_then(|entry| entry.get(SECONDARY_PASSWORD));
        let secondary_password = secondary_password.filter(|password| !password.is_empty());
        let secondary_password =
            secondary_password.map(|password| password.as_bytes().to_vec().into());
        Ok(Self {
            mechanism,
            connections_max_reauth_ms,
            own: credentials,
            secondary_password,
            users,
            oauth,
        })
    }
}

/// `sasl.enabled.mechanisms`, each once.
pub(super) fn enabled_mechanisms(
    listener_keys: &PerListenerKeys<'_>,
) -> Result<Vec<Mechanism>, String> {
    let mut mechanisms = Vec::new();
    let configured_value = listener_keys.get(ENABLED);
    for name in list(configured_value.unwrap_or(KERBEROS)) {
        let mechanism = parse_mechanism(name).map_err(|reason| match configured_value {
            Some(value) => format!("{}={value}: {reason}", listener_keys.found_as(ENABLED)),
            None => format!("{} is not set: {reason}", listener_keys.name(ENABLED)),
        })?;
        if !mechanisms.contains(&mechanism) {
            mechanisms.push(mechanism);
        }
    }
    if mechanisms.is_empty() {
        let key = listener_keys.found_as(ENABLED);
        let names = Mechanism::supported_names();
        return Err(format!(
            "{key} is empty, so no client could log in; it must name some of {names}"
        ));
    }
    Ok(mechanisms)
}

/// The mechanism with this name; the error lists the supported ones.
fn parse_mechanism(name: &str) -> Result<Mechanism, String> {
    Mechanism::of_name(name).ok_or_else(|| {
        let names = Mechanism::supported_names();
        match Mechanism::ALL
            .into_iter()
            .find(|mechanism| mechanism.name().eq_ignore_ascii_case(name))
        {
            Some(suggestion) => format!("{name} must be written {}", suggestion.name()),
            None if name == KERBEROS => {
                format!(
                    "GSSAPI (Kerberos), Kafka's default, is not supported; YAKt supports {names}"
                )
            }
            None => format!("YAKt does not support {name}; it supports {names}"),
        }
    })
}

/// The mechanism and the user of this node's login to other controllers.
fn outbound_login(listener_keys: &PerListenerKeys<'_>) -> Result<OutboundLogin, String> {
    let configured_value = listener_keys.get(OUTBOUND_MECHANISM);
    let mechanism = parse_mechanism(configured_value.unwrap_or(KERBEROS)).map_err(|reason| {
        match configured_value {
            Some(value) => format!("{OUTBOUND_MECHANISM}={value}: {reason}"),
            None => format!("{OUTBOUND_MECHANISM} is not set: {reason}"),
        }
    })?;
    reject_custom_class(listener_keys, mechanism, "sasl.login.class")?;
    if mechanism == Mechanism::OauthBearer {
        let entry = jaas_entry(listener_keys, mechanism, true)?;
        return Ok(OutboundLogin::Token(Box::new(OauthClientKeys::read(
            listener_keys,
            entry.as_ref(),
        )?)));
    }
    reject_custom_class(listener_keys, mechanism, "sasl.login.callback.handler.class")?;
    let key = listener_keys.name_of(mechanism.name(), JAAS);
    let entry = jaas_entry(listener_keys, mechanism, true)?;
    if entry.as_ref().and_then(|entry| entry.get("tokenauth")) == Some("true") {
        return Err(format!(
            "{key}: tokenauth must not be set, since a delegation token expires and the \
             controllers could no longer connect"
        ));
    }
    let login = entry.as_ref().and_then(entry_credentials);
    let login = login.ok_or_else(|| {
        format!(
            "{key}: it must have username=\"...\" and password=\"...\", with which this node logs \
             in to the other controllers"
        )
    })?;
    Ok(OutboundLogin::Password(mechanism, login))
}

fn entry_credentials(entry: &JaasEntry) -> Option<LoginCredentials> {
    let option = |name| entry.get(name).filter(|value| !value.is_empty());
    let username = option("username")?;
    let password = option("password")?;
    Some(LoginCredentials {
        username: username.to_owned(),
        password: password.as_bytes().to_vec().into(),
    })
}

/// Why another controller with the same configuration would refuse this login, if it would.
fn outbound_login_problem(
    listener_keys: &PerListenerKeys<'_>,
    mechanisms: &[EnabledMechanism],
    outbound: &OutboundLogin,
) -> Option<String> {
    let (mechanism, login) = match outbound {
        OutboundLogin::Password(mechanism, login) => (*mechanism, Some(login)),
        OutboundLogin::Token(_) => (Mechanism::OauthBearer, None),
    };
    let name = mechanism.name();
    let Some(enabled_mechanism) =
        mechanisms.iter().find(|candidate| candidate.mechanism == mechanism)
    else {
        return Some(format!(
            "{OUTBOUND_MECHANISM}={name}, but {} does not contain it: controllers with this configuration \
             refuse each other",
            listener_keys.found_as(ENABLED)
        ));
    };
    let login = login.filter(|_| mechanism == Mechanism::Plain)?;
    let is_accepted = enabled_mechanism.users.get(&login.username) == Some(&login.password);
    (!is_accepted).then(|| {
        format!(
            "{}: it has no user_{user} with the password of username=\"{user}\": controllers with this configuration \
             refuse each other",
            listener_keys.name_of(name, JAAS),
            user = login.username
        )
    })
}

/// The JAAS entry of a mechanism. It may be missing if none is needed, unless there is one under a similar
/// name.
fn jaas_entry(
    listener_keys: &PerListenerKeys<'_>,
    mechanism: Mechanism,
    is_needed: bool,
) -> Result<Option<JaasEntry>, String> {
    let key = listener_keys.name_of(mechanism.name(), JAAS);
    let Some(text) = listener_keys.of(mechanism.name(), JAAS) else {
        let template = format!("{key}={} required ...;", mechanism.login_module());
        return match find_misnamed_entry(listener_keys, mechanism, &key) {
            Some(misnamed_key) => Err(format!(
                "{misnamed_key} has no effect on this listener; its name must be {key}"
            )),
            None if is_needed => Err(format!("{} needs a line {template}", mechanism.name())),
            None => Ok(None),
        };
    };
    let entry = JaasEntry::parse(text).map_err(|reason| format!("{key}: {reason}"))?;
    if entry.module != mechanism.login_module() {
        return Err(format!("{key}: its module must be {}", mechanism.login_module()));
    }
    Ok(Some(entry))
}

/// An entry that is probably meant for this mechanism but has a wrong name.
fn find_misnamed_entry<'a>(
    listener_keys: &PerListenerKeys<'a>,
    mechanism: Mechanism,
    key: &str,
) -> Option<&'a str> {
    let unprefixed_key = format!("{}.{JAAS}", mechanism.name().to_lowercase());
    let listener_key = listener_keys.name(JAAS);
    let normalize = |name: &str| -> String {
        name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_lowercase()
    };
    let is_similar = |name: &&str| {
        normalize(name) == normalize(key) || [JAAS, &unprefixed_key, &listener_key].contains(name)
    };
    // The longest matching name is the likeliest.
    listener_keys.given().filter(is_similar).max_by_key(|name| name.len())
}

/// A Java class cannot be run, and its decisions cannot be guessed.
fn reject_custom_class(
    listener_keys: &PerListenerKeys<'_>,
    mechanism: Mechanism,
    key: &str,
) -> Result<(), String> {
    match listener_keys.of(mechanism.name(), key) {
        None | Some("") => Ok(()),
        Some(class) => {
            let key = listener_keys.name_of(mechanism.name(), key);
            Err(format!("{key}={class}: it must be empty, since YAKt cannot run Java classes"))
        }
    }
}

/// The value of a key for one mechanism, and the name of the key.
fn mechanism_value<'a>(
    listener_keys: &PerListenerKeys<'a>,
    mechanism: Mechanism,
    key: &str,
) -> Option<(String, &'a str)> {
    let name = mechanism.name();
    let mechanism_entry =
        listener_keys.of(name, key).map(|value| (listener_keys.name_of(name, key), value));
    mechanism_entry
        .or_else(|| listener_keys.get(key).map(|value| (listener_keys.found_as(key), value)))
}

fn read_number(
    listener_keys: &PerListenerKeys<'_>,
    key: &str,
    range: RangeInclusive<i64>,
    default: i64,
) -> Result<i64, String> {
    let value = listener_keys
        .get(key)
        .map(|value| parse_integer(&listener_keys.found_as(key), value, range));
    value.unwrap_or(Ok(default))
}

fn parse_integer(key: &str, value: &str, range: RangeInclusive<i64>) -> Result<i64, String> {
    value.parse().ok().filter(|number| range.contains(number)).ok_or_else(|| {
        let (min_value, max_value) = (range.start(), range.end());
        format!("{key}={value}: it must be a whole number from {min_value} to {max_value}")
    })
}

#[cfg(test)]
mod tests;
