//! A rule and its fields, compiled from entries `RULE.FIELD=VALUE`.

use std::collections::BTreeMap;
use std::sync::Arc;

use regex::bytes::{RegexSet, RegexSetBuilder, SetMatches};
use regex_automata::meta;
use regex_automata::util::syntax;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::PolicyEntries;
use super::values::{self, AllowedValues};
use crate::rules::configs::config_keys::TOPIC;
use crate::settings::suggestions::closest_name;

pub(super) const TOPICS: &str = "topics";
const EXCEPT: &str = "except";
pub(super) const NAME: &str = "name";
pub(super) const PARTITIONS: &str = "partitions";
pub(super) const REPLICATION_FACTOR: &str = "replication.factor";
pub(super) const PROTECT: &str = "protect";
pub(super) const TOTAL_PARTITIONS: &str = "total.partitions";
pub(super) const MODE: &str = "mode";
const CONFIG_PREFIX: &str = "config.";
const FIELDS: [&str; 8] =
    [TOPICS, EXCEPT, NAME, PARTITIONS, REPLICATION_FACTOR, PROTECT, TOTAL_PARTITIONS, MODE];

/// Longest name of a rule.
const NAME_BYTES_MAX: usize = 100;
/// Most bytes of one compiled expression, and of all together.
const PATTERN_BYTES_MAX: usize = 1 << 20;
const PATTERNS_BYTES_MAX: usize = 8 << 20;

/// What happens to a request that violates a rule.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum PolicyMode {
    /// It is refused, logged and counted.
    #[default]
    Enforce,
    /// It is logged and counted.
    Warn,
}

impl PolicyMode {
    /// As files, JSON and metrics name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Warn => "warn",
        }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        [Self::Enforce, Self::Warn].into_iter().find(|mode| mode.name().eq_ignore_ascii_case(text))
    }
}

/// What a range or a list of values applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitedField {
    Partitions,
    ReplicationFactor,
    /// A position in [`TOPIC`], and whether the key is a retention.
    Config(usize, bool),
}

impl LimitedField {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Partitions => PARTITIONS,
            Self::ReplicationFactor => REPLICATION_FACTOR,
            Self::Config(key, _) => TOPIC[key].name,
        }
    }
}

/// One rule. Expressions are positions in the set of all expressions.
#[derive(Debug, Default)]
pub(super) struct PolicyRule {
    pub(super) name: Arc<str>,
    pub(super) mode: PolicyMode,
    topics_pattern_index: Option<usize>,
    except_pattern_index: Option<usize>,
    /// The expression for the names of new topics, and its text.
    pub(super) name_pattern: Option<(usize, String)>,
    pub(super) limits: Vec<(LimitedField, AllowedValues)>,
    pub(super) is_protecting: bool,
    pub(super) total_partitions_max: Option<usize>,
}

/// The rules of some entries.
pub(super) struct CompiledRules {
    pub(super) rules: Vec<PolicyRule>,
    pub(super) patterns: RegexSet,
    /// The keys of invalid entries, each with the reason.
    pub(super) errors: Vec<(String, String)>,
}

/// Compiles the valid entries. A rule with an invalid `topics` or `except` is left out as a whole, because it would
/// apply to other topics than it should.
pub(super) fn compile_rules(entries: &PolicyEntries) -> CompiledRules {
    let mut by_name: BTreeMap<&str, Vec<(&String, &str, &str)>> = BTreeMap::new();
    let mut rules = Vec::new();
    let mut patterns = Vec::new();
    let mut errors = Vec::new();
    for (key, value) in entries {
        match split_key(key) {
            Ok((name, field)) => by_name.entry(name).or_default().push((key, field, value)),
            Err(reason) => errors.push((key.clone(), reason)),
        }
    }
    for (name, fields) in by_name {
        let mut rule = PolicyRule { name: name.into(), ..PolicyRule::default() };
        let has_scope = fields.iter().any(|(_, field, _)| [TOPICS, EXCEPT].contains(field));
        let mut is_usable = true;
        for (key, field, value) in &fields {
            if let Err(reason) = rule.set_field(field, value, has_scope, &mut patterns) {
                is_usable &= ![TOPICS, EXCEPT].contains(field);
                errors.push(((*key).clone(), reason));
            }
        }
        if fields.iter().all(|(_, field, _)| [TOPICS, EXCEPT, MODE].contains(field)) {
            let reason =
                format!("rule {name} requires nothing: add a field such as {name}.protect");
            errors.push((fields[0].0.clone(), reason));
        }
        rules.extend(is_usable.then_some(rule));
    }
    let anchored_patterns = patterns.iter().map(|(_, pattern)| format!(r"\A(?:{pattern})\z"));
    match RegexSetBuilder::new(anchored_patterns)
        .unicode(false)
        .size_limit(PATTERNS_BYTES_MAX)
        .build()
    {
        Ok(patterns) => CompiledRules { rules, patterns, errors },
        Err(_) => {
            let reason = "the regular expressions of all rules together are too large";
            errors.extend(patterns.into_iter().map(|(key, _)| (key, reason.to_owned())));
            rules.retain(|rule| {
                rule.topics_pattern_index.or(rule.except_pattern_index).is_none()
                    && rule.name_pattern.is_none()
            });
            CompiledRules { rules, patterns: RegexSet::empty(), errors }
        }
    }
}

impl PolicyRule {
    /// Whether the rule applies to a topic whose name has these matches.
    pub(super) fn applies_to_topic(&self, matches: &SetMatches) -> bool {
        self.topics_pattern_index.is_none_or(|index| matches.matched(index))
            && self.except_pattern_index.is_none_or(|index| !matches.matched(index))
    }

    /// Sets a field. `patterns` collects the distinct expressions, each with its first key.
    fn set_field(
        &mut self,
        field: &str,
        value: &str,
        has_scope: bool,
        patterns: &mut Vec<(String, String)>,
    ) -> Result<(), String> {
        if value.is_empty() {
            return Err("the value is missing".to_owned());
        }
        let mut pattern = || {
            // Rules often share an expression, and each match in the set takes time.
            if let Some(existing_index) =
                patterns.iter().position(|(_, existing_index)| existing_index == value)
            {
                return Ok(existing_index);
            }
            check_pattern(value)?;
            patterns.push((format!("{}.{field}", self.name), value.to_owned()));
            Ok::<_, String>(patterns.len() - 1)
        };
        match field {
            TOPICS => self.topics_pattern_index = Some(pattern()?),
            EXCEPT => self.except_pattern_index = Some(pattern()?),
            NAME => self.name_pattern = Some((pattern()?, value.to_owned())),
            MODE => self.mode = PolicyMode::parse(value).ok_or("it must be enforce or warn")?,
            PROTECT => {
                let parsed_flag = value.to_ascii_lowercase().parse();
                self.is_protecting = parsed_flag.map_err(|_| "it must be true or false")?;
            }
            TOTAL_PARTITIONS if has_scope => {
                return Err("it counts all topics, so its rule cannot have topics or except".into());
            }
            TOTAL_PARTITIONS => match AllowedValues::parse(field, value)? {
                AllowedValues::Range(None, Some(max_partitions)) => {
                    self.total_partitions_max = Some(max_partitions as usize);
                }
                _ => return Err("it must be a maximum, such as ..20000".to_owned()),
            },
            _ => {
                let field = parse_limited_field(field)?;
                self.limits.push((field, AllowedValues::parse(field.name(), value)?));
            }
        }
        Ok(())
    }
}

fn split_key(key: &str) -> Result<(&str, &str), String> {
    let is_name_char = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_');
    match key.split_once('.') {
        _ if FIELDS.contains(&key)
            || key.strip_prefix(CONFIG_PREFIX).and_then(values::topic_key_index).is_some() =>
        {
            Err(format!("the name of a rule is missing, as in all.{key}"))
        }
        Some((name, field))
            if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_name_char) =>
        {
            Ok((name, field))
        }
        _ => Err(format!(
            "a key must be RULE.FIELD, and the name of a rule has up to {NAME_BYTES_MAX} letters, digits, - and _"
        )),
    }
}

fn parse_limited_field(field: &str) -> Result<LimitedField, String> {
    let suggestion =
        |name: Option<&str>| name.map_or_else(String::new, |name| format!(" Did you mean {name}?"));
    match (field, field.strip_prefix(CONFIG_PREFIX)) {
        (PARTITIONS, _) => Ok(LimitedField::Partitions),
        (REPLICATION_FACTOR, _) => Ok(LimitedField::ReplicationFactor),
        (_, Some(name)) if values::is_throttle_key(name) => {
            Err("rules do not apply to throttles".into())
        }
        (_, Some(name)) => match values::topic_key_index(name) {
            Some(key) => Ok(LimitedField::Config(key, values::is_retention_key(name))),
            None => {
                let hint = suggestion(closest_name(name, TOPIC.iter().map(|key| key.name)));
                Err(format!("{name} is not a topic configuration.{hint}"))
            }
        },
        (_, None) => {
            let config = values::topic_key_index(field).map(|_| format!("{CONFIG_PREFIX}{field}"));
            let hint = suggestion(config.as_deref().or_else(|| closest_name(field, FIELDS)));
            Err(format!(
                "{field} is not a field; the fields are {}, config.KEY.{hint}",
                FIELDS.join(", ")
            ))
        }
    }
}

/// Refuses invalid expressions, and valid ones with characters that no topic name has: `orders, payments` would protect
/// neither topic.
fn check_pattern(pattern: &str) -> Result<(), String> {
    let mut is_in_count = false;
    for c in pattern.chars() {
        is_in_count = c == '{' || (is_in_count && c != '}');
        if !c.is_ascii_graphic() || "\"'#;/".contains(c) || (c == ',' && !is_in_count) {
            return Err(format!(
                "no topic name contains {c:?}. Write one regular expression, such as orders|payments[.].*"
            ));
        }
    }
    // `regex` has no switch for the full DFA, which it builds for each short expression in some 0.2 ms.
    let limits =
        meta::Config::new().nfa_size_limit(Some(PATTERN_BYTES_MAX)).dfa(false).utf8_empty(false);
    let bytes_syntax = syntax::Config::new().unicode(false).utf8(false);
    let result = meta::Builder::new().configure(limits).syntax(bytes_syntax).build(pattern);
    result.map(drop).map_err(|error| {
        let too_large = || format!("its compiled form exceeds {PATTERN_BYTES_MAX} bytes");
        let text = error.syntax_error().map_or_else(too_large, ToString::to_string);
        let reason = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
        format!("it is not a valid regular expression: {reason}")
    })
}
