//! Maps the subject of a certificate to a principal: `ssl.principal.mapping.rules`, as Kafka applies them
//! (`SslPrincipalMapper`, 4.3.1), including the behaviour of Java's `replaceAll`.

use regex::{Captures, Regex};

use crate::settings::java_regex::JavaRegex;

/// Most rules in one list.
const RULES_MAX: usize = 256;
/// Maximum length of a resulting name in bytes, since a replacement may repeat its match.
const NAME_BYTES_MAX: usize = 64 * 1024;

/// The rules in their order; the first that fits counts.
#[derive(Clone, Debug)]
pub struct PrincipalMappingRules(Vec<PrincipalMappingRule>);

impl Default for PrincipalMappingRules {
    /// The subject as it is.
    fn default() -> Self {
        Self(vec![PrincipalMappingRule::Default])
    }
}

#[derive(Clone, Debug)]
enum PrincipalMappingRule {
    Default,
    Replace { pattern: JavaRegex, replacement: Vec<ReplacementPart>, case: LetterCase },
}

#[derive(Clone, Copy, Debug)]
enum LetterCase {
    Unchanged,
    Lower,
    Upper,
}

/// A part of a replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ReplacementPart {
    Text(String),
    Group(usize),
    Named(String),
}

impl PrincipalMappingRules {
    /// Parses `DEFAULT` and `RULE:pattern/replacement/[L|U]`, separated by commas. The error says what is
    /// allowed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut remaining_text = text.trim();
        while !remaining_text.is_empty() {
            let after_rule = match remaining_text.strip_prefix("RULE:") {
                Some(rule) => {
                    let (pattern, rule) =
                        split_at_slash(rule).ok_or_else(|| malformed_rule_error(remaining_text))?;
                    let (replacement, rule) =
                        split_at_slash(rule).ok_or_else(|| malformed_rule_error(remaining_text))?;
                    let (case, rule) = match rule.as_bytes().first() {
                        Some(b'L') => (LetterCase::Lower, &rule[1..]),
                        Some(b'U') => (LetterCase::Upper, &rule[1..]),
                        _ => (LetterCase::Unchanged, rule),
                    };
                    rules.push(PrincipalMappingRule::new_replace_rule(pattern, replacement, case)?);
                    rule
                }
                None if remaining_text.starts_with(',') => remaining_text,
                None => {
                    rules.push(PrincipalMappingRule::Default);
                    remaining_text
                        .strip_prefix("DEFAULT")
                        .ok_or_else(|| malformed_rule_error(remaining_text))?
                }
            };
            let after_rule = after_rule.trim_start();
            remaining_text = match after_rule.strip_prefix(',') {
                Some(next_rules) => next_rules.trim_start(),
                None if after_rule.is_empty() => after_rule,
                None => return Err(malformed_rule_error(remaining_text)),
            };
            if rules.len() > RULES_MAX {
                return Err(format!("it must have at most {RULES_MAX} rules"));
            }
        }
        Ok(Self(rules))
    }

    /// The name that the first fitting rule makes of this subject.
    pub fn name_of(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.map_subject(subject))
    }
}

fn malformed_rule_error(rule: &str) -> String {
    let rule = rule.split(',').next().unwrap_or(rule);
    format!(
        "its rules must be DEFAULT or RULE:pattern/replacement/ with L or U at the end, but {rule} is not"
    )
}

/// Up to the next slash without a backslash before it.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let end = text.find(|ch: char| {
        let is_end = ch == '/' && !is_escaped;
        is_escaped = ch == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..end], &text[end + 1..]))
}

impl PrincipalMappingRule {
    fn new_replace_rule(
        pattern: &str,
        replacement: &str,
        case: LetterCase,
    ) -> Result<Self, String> {
        let pattern_error = |reason| format!("its pattern {pattern} cannot be used: {reason}");
        let pattern = JavaRegex::of_java(pattern).map_err(pattern_error)?;
        let replacement = parse_replacement(replacement, &pattern.part)?;
        Ok(Self::Replace { pattern, replacement, case })
    }

    fn map_subject(&self, subject: &str) -> Option<String> {
        let Self::Replace { pattern, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        if !pattern.whole.is_match(subject) {
            return None;
        }
        let name = replace_all(&pattern.part, subject, replacement)?;
        Some(match case {
            LetterCase::Unchanged => name,
            LetterCase::Lower => name.to_lowercase(),
            LetterCase::Upper => name.to_uppercase(),
        })
    }
}

/// `String.replaceAll`. Unlike in Rust, an empty rest directly after a match is another match.
fn replace_all(pattern: &Regex, subject: &str, replacement: &[ReplacementPart]) -> Option<String> {
    let mut name = String::new();
    let mut copied_end = 0;
    let mut from = 0;
    while let Some(captures) = pattern.captures_at(subject, from) {
        let whole_match = captures.get(0)?;
        name.push_str(&subject[copied_end..whole_match.start()]);
        replacement.iter().for_each(|part| part.append_to_name(&mut name, &captures));
        if name.len() > NAME_BYTES_MAX {
            return None;
        }
        copied_end = whole_match.end();
        from = copied_end;
        if whole_match.is_empty() {
            let Some(ch) = subject[copied_end..].chars().next() else {
                break;
            };
            from += ch.len_utf8();
        }
    }
    name.push_str(&subject[copied_end..]);
    Some(name)
}

impl ReplacementPart {
    fn append_to_name(&self, name: &mut String, captures: &Captures<'_>) {
        let group = match self {
            Self::Text(text) => return name.push_str(text),
            Self::Group(number) => captures.get(*number),
            Self::Named(group) => captures.name(group),
        };
        name.push_str(group.map_or("", |group| group.as_str()));
    }
}

/// The parts of a replacement. As in Kafka, `$4` is plain text if the pattern has fewer groups.
fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<ReplacementPart>, String> {
    let replacement_error =
        |reason: &str| format!("its replacement {text} cannot be used: {reason}");
    let groups = pattern.captures_len() - 1;
    let mut parts = Vec::new();
    let mut literal = String::new();
    let mut chars = text.chars();
    while let Some(ch) = chars.next() {
        let part = match ch {
            '\\' => {
                literal.push(
                    chars
                        .next()
                        .ok_or_else(|| replacement_error("nothing follows its last backslash"))?,
                );
                continue;
            }
            '$' if chars.as_str().starts_with('{') => {
                let (name, remaining_text) =
                    chars.as_str()[1..].split_once('}').unwrap_or_default();
                if !pattern.capture_names().any(|group| group == Some(name)) {
                    return Err(replacement_error("the pattern has no group of that name"));
                }
                chars = remaining_text.chars();
                ReplacementPart::Named(name.to_owned())
            }
            '$' => {
                let digits = chars.as_str();
                let first_digit = digits.chars().next().and_then(|ch| ch.to_digit(10));
                let mut number = first_digit.ok_or_else(|| {
                    replacement_error("a $ that is not a group needs a backslash")
                })?;
                if number as usize > groups {
                    if groups == 0 {
                        return Err(replacement_error("the pattern has no group"));
                    }
                    literal.push('$');
                    continue;
                }
                chars.next();
                while let Some(next_digit) =
                    chars.as_str().chars().next().and_then(|ch| ch.to_digit(10))
                {
                    let extended_number = number.saturating_mul(10).saturating_add(next_digit);
                    if extended_number as usize > groups {
                        break;
                    }
                    number = extended_number;
                    chars.next();
                }
                ReplacementPart::Group(number as usize)
            }
            other => {
                literal.push(other);
                continue;
            }
        };
        if !literal.is_empty() {
            parts.push(ReplacementPart::Text(std::mem::take(&mut literal)));
        }
        parts.push(part);
    }
    if !literal.is_empty() {
        parts.push(ReplacementPart::Text(literal));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_maps_to(rules: &str, subject: &str, name: Option<&str>) {
        let actual = PrincipalMappingRules::parse(rules).expect("good rules").name_of(subject);
        assert_eq!(actual.as_deref(), name, "{rules} of {subject}");
    }

    const SUBJECT: &str = "CN=kafka1,OU=ops,O=Acme,L=Ort,ST=Bayern,C=DE";

    /// Each as Kafka 4.3.1 maps it.
    #[test]
    fn principal_names_match_kafka() {
        assert_maps_to("DEFAULT", SUBJECT, Some(SUBJECT));
        assert_maps_to("RULE:.*/x/", SUBJECT, Some("xx"));
        assert_maps_to("RULE:^CN=(.*?),.*$/$1/", SUBJECT, Some("kafka1"));
        assert_maps_to("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U", SUBJECT, Some("KAFKA1@OPS"));
        assert_maps_to("RULE:^CN=(.*?),.*$/$1 $4/L , DEFAULT", SUBJECT, Some("kafka1 $4"));
        assert_maps_to("RULE:^CN=b$/x/, RULE:^CN=([^,]+),.*$/$1/,DEFAULT", SUBJECT, Some("kafka1"));
        assert_maps_to("RULE:^CN=b$/x/ ,DEFAULT", SUBJECT, Some(SUBJECT));
        assert_maps_to("RULE:^CN=b$/x/", SUBJECT, None);
        assert_maps_to("RULE:CN=kafka1/x/", SUBJECT, None);
        assert_maps_to("", SUBJECT, None);
        assert_maps_to(r"RULE:^CN=a\/b(.*)$/c\/d$1/", "CN=a/b,O=x", Some("c/d,O=x"));
        assert_maps_to("RULE:(?<who>CN=.*?),.*/${who}/", SUBJECT, Some("CN=kafka1"));
    }

    #[test]
    fn rule_matching_follows_java_semantics() {
        assert_maps_to(r"RULE:^CN=(\w+)$/$1/", "CN=größe", None);
        assert_maps_to(r"RULE:^CN=(\w+)$/$1/", "CN=a_1", Some("a_1"));
        assert_maps_to(r"RULE:^CN=([\w.-]+)$/$1/", "CN=a.b-1", Some("a.b-1"));
        assert_maps_to(r"RULE:^CN=\Qa.b\E(.*)$/$1/", "CN=a.bc", Some("c"));
        assert_maps_to(r"RULE:^CN=\Qa.b\E(.*)$/$1/", "CN=axbc", None);
        assert_maps_to(r"RULE:^CN=(\d+)\-(.+?)$/$2/", "CN=12-x", Some("x"));
        assert_maps_to("RULE:CN=.*/x/", "CN=a\rb", None);
        assert_maps_to("RULE:a*/-/", "baac", None);
        assert_maps_to("RULE:[a-c]*?/-/", "ab", Some("-a-b-"));
    }

    /// Features of Java that Rust's engine lacks, or has only with large tables.
    const UNSUPPORTED_PATTERNS: [&str; 17] = [
        r"\p{Lower}*+",
        "a{2}+",
        "a?+",
        r"\101",
        r"\0101",
        r"\cA",
        r"a\Z",
        r"\R",
        "(?u)a",
        r"(?U)\w",
        "(?iu)ö",
        r"\p{IsLatin}+",
        r"\p{IsAlphabetic}+",
        r"\p{javaLowerCase}+",
        r"\p{InGreek}+",
        "[a&&]",
        "[&&a]",
    ];

    /// `tests/data/patterns/Judge.java` describes how the file was created.
    #[test]
    fn patterns_match_recorded_java_results() {
        let java_results = include_str!("../../../../tests/data/patterns/judged.tsv");
        let mut mismatches = Vec::new();
        for line in java_results.lines() {
            let [pattern, text, java] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
            let text = text.replace("\\n", "\n").replace("\\r", "\r");
            let actual = match PrincipalMappingRule::new_replace_rule(
                pattern,
                "<$0>",
                LetterCase::Unchanged,
            ) {
                Err(_) if UNSUPPORTED_PATTERNS.contains(&pattern) => continue,
                Err(reason) => format!("error {reason}"),
                Ok(rule) => rule
                    .map_subject(&text)
                    .map_or_else(|| "no".to_owned(), |name| format!("yes {name}")),
            };
            let actual = actual.replace('\n', "\\n").replace('\r', "\\r");
            if actual != java && !(actual.starts_with("error") && java.starts_with("error")) {
                mismatches.push(format!("{line}, ours: {actual}"));
            }
        }
        assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    }

    #[test]
    fn unsupported_rules_are_rejected() {
        for (rules, reason) in [
            ("default", "its rules must be DEFAULT or RULE:pattern/replacement/"),
            ("RULE:a/b", "but RULE:a/b is not"),
            ("RULE:a/b/l,DEFAULT", "but RULE:a/b/l is not"),
            ("RULE:a/b/L DEFAULT", "is not"),
            ("RULE:^(?!CN=x).*$/b/", "lookahead and lookbehind are not supported"),
            ("RULE:(?<=a)b/b/", "lookahead and lookbehind are not supported"),
            (r"RULE:(a)\1/b/", "back references are not supported"),
            ("RULE:a*+/b/", "possessive quantifiers are not supported"),
            ("RULE:(a/b/", "its pattern (a cannot be used: unclosed group"),
            ("RULE:a/$1/", "the pattern has no group"),
            ("RULE:(a)/$x/", "a $ that is not a group needs a backslash"),
            ("RULE:(a)/${x}/", "the pattern has no group of that name"),
            ("RULE:((a{1000}){1000}){1000}/b/", "size"),
        ] {
            let error = PrincipalMappingRules::parse(rules).expect_err(rules);
            assert!(error.contains(reason), "{rules}: {error}");
        }
    }
}
