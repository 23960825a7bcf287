//! The patterns by which the history and `yakt restore` select names.

use serde::Deserialize;

/// A name as a whole, the prefix before a `*`, or the text between two, in any case.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub enum NamePattern {
    Whole(String),
    Prefix(String),
    /// In lowercase.
    Part(String),
}

impl From<String> for NamePattern {
    fn from(pattern: String) -> Self {
        let Some(prefix) = pattern.strip_suffix('*') else { return Self::Whole(pattern) };
        match prefix.strip_prefix('*') {
            Some(part) => Self::Part(part.to_lowercase()),
            None => Self::Prefix(prefix.to_owned()),
        }
    }
}

impl NamePattern {
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Whole(whole_name) => name == whole_name,
            Self::Prefix(prefix) => name.starts_with(prefix),
            Self::Part(part) => name.to_lowercase().contains(part),
        }
    }

    /// Whether it matches this principal, such as `User:alice`, with or without its type.
    pub fn matches_user(&self, principal: &str) -> bool {
        let (Self::Whole(text) | Self::Prefix(text) | Self::Part(text)) = self;
        principal.strip_prefix("User:").is_some_and(|name| self.matches(name))
            || (text.contains(':') && self.matches(principal))
    }
}
