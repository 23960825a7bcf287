//! The objects that a restore changes one by one, with the names that they have in the history.

use std::fmt;

use yakt_core::base::ids::{ConfigKind, ConfigResource, Offset, Uuid};
use yakt_core::describe::resource_name_format::{
    config_key, id, mechanism, quota_key, quota_user, resource_type,
};
use yakt_core::image::{Image, QuotaEntity};
use yakt_core::moves::ConfigsWithoutMoves;
use yakt_core::records::{AccessControlEntryRecord, UserScramCredentialRecord};
use yakt_core::rules::access::acls::TOPIC;
use yakt_core::rules::configs::config_keys::is_secret_at_broker;
use yakt_core::rules::policy::PROTECTED_PREFIX;
use yakt_core::rules::stored_state::{StoredFeature, StoredState};

/// A key, an ACL, a quota or a password.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    Config(ConfigResource, String),
    /// A key of the rules for topics, or the protection of a topic by name.
    Policy(String),
    Acl(AclBinding),
    Quota(QuotaEntity, String),
    /// The user and the mechanism.
    Password(String, i8),
}

/// An ACL without its id, which is new each time that it is created.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AclBinding {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

#[derive(Clone, Debug)]
pub(crate) enum SettingValue {
    Text(String),
    Rate(f64),
    /// The ACL exists, with this id.
    Acl(Uuid),
    Password(UserScramCredentialRecord),
}

/// A setting with another value than before; `None`: it does not exist.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Difference {
    pub setting: Setting,
    pub earlier: Option<SettingValue>,
    pub now: Option<SettingValue>,
    /// The end of the state that has the earlier value.
    pub earlier_offset: Offset,
}

/// The settings of one state. They lack what the controller's moves have set, and the state of other operations. They are
/// read from the image, because a copy would take more memory than the image itself.
pub(super) struct ImageSettings<'a> {
    image: &'a Image,
    configs: ConfigsWithoutMoves<'a>,
}

impl<'a> ImageSettings<'a> {
    pub(super) fn of(image: &'a Image) -> Self {
        Self { image, configs: ConfigsWithoutMoves::of(image) }
    }

    pub(super) fn get(&self, setting: &Setting) -> Option<SettingValue> {
        let (image, text) = (self.image, |value: &str| SettingValue::Text(value.to_owned()));
        match setting {
            Setting::Config(resource, key) => self.configs.value(resource, key).map(text),
            Setting::Policy(key) => StoredState::of(image).get(key).map(text),
            Setting::Acl(acl) => image.equal_acl(&acl.to_record()).map(SettingValue::Acl),
            Setting::Quota(entity, key) => {
                image.quota(entity)?.get(key).copied().map(SettingValue::Rate)
            }
            Setting::Password(user, mechanism) => {
                let credential = image.scram_credential(*mechanism, user)?;
                Some(SettingValue::Password(credential.value.clone()))
            }
        }
    }

    /// All settings that exist. An ACL that is stored twice occurs twice.
    pub(super) fn names(&self) -> impl Iterator<Item = Setting> {
        let image = self.image;
        let configs = image.configs().flat_map(|(resource, _)| self.keys_of(resource));
        let policy = StoredState::of(image).entries("").into_keys();
        let quotas = image.quotas().flat_map(|(entity, quotas)| {
            quotas.value.keys().map(|key| Setting::Quota(entity.clone(), key.clone()))
        });
        let passwords = image.scram_credentials();
        configs
            .chain(policy.filter_map(Setting::of_stored_key))
            .chain(quotas)
            .chain(image.acls().map(|entry| Setting::Acl(AclBinding::of(entry))))
            .chain(passwords.map(|it| Setting::Password(it.name.clone(), it.mechanism)))
    }

    pub(super) fn keys_of(&self, resource: &ConfigResource) -> impl Iterator<Item = Setting> {
        let keys = self.configs.get(resource).into_keys();
        keys.filter(|key| StoredFeature::of(resource, key).is_none())
            .map(|key| Setting::Config(resource.clone(), key))
    }
}

impl Setting {
    /// `None` for the state of an operation, which belongs to its time.
    pub(super) fn of_stored_key(key: &str) -> Option<Self> {
        let feature = StoredFeature::of_key(key)?;
        feature.row().is_restored.then(|| Self::Policy(key.to_owned()))
    }

    /// The name that `--topic` matches. For an ACL it can be a prefix or the wildcard.
    pub(crate) fn topic(&self) -> Option<&str> {
        match self {
            Self::Config(resource, _) if resource.kind == ConfigKind::Topic => Some(&resource.name),
            Self::Policy(key) => key.strip_prefix(PROTECTED_PREFIX),
            Self::Acl(acl) if acl.resource_type == TOPIC => Some(&acl.resource_name),
            _ => None,
        }
    }

    /// The principal that `--user` matches.
    pub(super) fn user(&self) -> Option<String> {
        match self {
            Self::Acl(acl) => Some(acl.principal.clone()),
            Self::Quota(entity, _) => quota_user(entity).map(|user| format!("User:{user}")),
            Self::Password(user, _) => Some(format!("User:{user}")),
            Self::Config(..) | Self::Policy(_) => None,
        }
    }

    /// The name of the key or the quota within its object.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Config(_, name) | Self::Policy(name) | Self::Quota(_, name) => Some(name),
            Self::Acl(_) | Self::Password(..) => None,
        }
    }

    pub(crate) fn is_secret(&self) -> bool {
        match self {
            Self::Config(resource, key) => is_secret_at_broker(resource.kind, key),
            Self::Password(..) => true,
            Self::Policy(_) | Self::Acl(_) | Self::Quota(..) => false,
        }
    }
}

impl AclBinding {
    pub(super) fn of(entry: &AccessControlEntryRecord) -> Self {
        Self {
            resource_type: entry.resource_type,
            resource_name: entry.resource_name.clone(),
            pattern_type: entry.pattern_type,
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: entry.operation,
            permission_type: entry.permission_type,
        }
    }

    pub(crate) fn to_record(&self) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid::nil(),
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
        }
    }
}

/// An ACL that was created again is the same one.
impl PartialEq for SettingValue {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Text(left), Self::Text(right)) => left == right,
            (Self::Rate(left), Self::Rate(right)) => left.total_cmp(right).is_eq(),
            (Self::Acl(_), Self::Acl(_)) => true,
            (Self::Password(left), Self::Password(right)) => left == right,
            _ => false,
        }
    }
}

/// The text of a key can be secret: see [`Setting::is_secret`].
impl fmt::Display for SettingValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Rate(rate) => write!(f, "{rate}"),
            Self::Acl(_) | Self::Password(_) => f.write_str("present"),
        }
    }
}

impl Difference {
    pub(super) fn earlier_text(&self) -> Option<String> {
        self.earlier.as_ref().map(ToString::to_string)
    }

    /// The key of its object in the history, which `--key` matches.
    pub(crate) fn history_key(&self) -> String {
        match (&self.setting, self.now.as_ref().or(self.earlier.as_ref())) {
            (Setting::Config(resource, _), _) => config_key(resource),
            (Setting::Policy(_), _) => {
                let topic = self.setting.topic();
                topic.map_or_else(|| config_key(&ConfigResource::cluster()), str::to_owned)
            }
            (Setting::Acl(_), Some(SettingValue::Acl(acl_id))) => id(*acl_id),
            (Setting::Acl(_), _) => unreachable!("an ACL that differs exists at one end"),
            (Setting::Quota(entity, _), _) => quota_key(entity),
            (Setting::Password(user, code), _) => format!("{}:{user}", mechanism(*code)),
        }
    }

    /// The action in the history that leads from the earlier value to the present one.
    pub(super) fn history_action(&self) -> &'static str {
        let [set, unset] = match &self.setting {
            Setting::Policy(_) if self.setting.topic().is_some() => {
                ["topic.protect", "topic.unprotect"]
            }
            Setting::Config(..) | Setting::Policy(_) => ["config.set", "config.unset"],
            Setting::Acl(_) => ["acl.add", "acl.remove"],
            Setting::Quota(..) => ["quota.set", "quota.unset"],
            Setting::Password(..) => ["credential.set", "credential.remove"],
        };
        if self.now.is_some() { set } else { unset }
    }
}

/// `topic orders`, or `all brokers`.
pub(crate) fn resource_text(ConfigResource { kind, name }: &ConfigResource) -> String {
    let kind = resource_type(*kind);
    if name.is_empty() { format!("all {kind}s") } else { format!("{kind} {name}") }
}
