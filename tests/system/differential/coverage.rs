//! Records the error codes that each API returned, and compares them with `coverage.txt`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::tree::Node;

const TEXT: &str = include_str!("coverage.txt");
/// Stands between the API, the codes, and why no run can see them.
const NEVER: &str = "never";
/// The same where it is left to chance whether a run sees them.
const PERHAPS: &str = "perhaps";

type Codes = BTreeSet<i16>;

/// Pairs of API and error code.
pub(crate) struct Coverage {
    expected_codes: BTreeMap<&'static str, Codes>,
    exemptions: Vec<Exemption>,
    seen_codes: BTreeMap<String, Codes>,
}

/// Codes of an API, and why no run sees them, or only some.
struct Exemption {
    api: &'static str,
    codes: Codes,
    is_random: bool,
    reason: &'static str,
}

impl Default for Coverage {
    fn default() -> Self {
        let (mut expected, mut exemptions) = (BTreeMap::new(), Vec::new());
        let lines = TEXT.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        for line in lines {
            let (head, line_tail) = line.split_once(':').expect("a line has a colon");
            let exemption = |is_random, (api, listed_codes): (&'static str, &str)| Exemption {
                api: api.trim(),
                codes: parse_codes(listed_codes),
                is_random,
                reason: line_tail.trim(),
            };
            if let Some(never_entry) = head.split_once(NEVER) {
                exemptions.push(exemption(false, never_entry));
            } else if let Some(perhaps) = head.split_once(PERHAPS) {
                exemptions.push(exemption(true, perhaps));
            } else {
                expected.insert(head, parse_codes(line_tail));
            }
        }
        Self { expected_codes: expected, exemptions, seen_codes: BTreeMap::new() }
    }
}

impl Coverage {
    /// Notes the codes of an answer of Kafka's.
    pub(crate) fn record_response(&mut self, api: &str, response: &Node) {
        response.clone().walk(&mut |_, field, node| {
            if field.ends_with("error_code")
                && let Some(code) = node.text().and_then(|text| text.parse().ok())
            {
                self.seen_codes.entry(api.to_owned()).or_default().insert(code);
            }
        });
    }

    /// Prints a line for each API: which codes were seen, which were not, and which cannot be; and if
    /// they are asked for, the reasons below it.
    pub(crate) fn print_report(&self, with_reasons: bool) {
        println!("Error codes that Kafka answered (tests/system/differential/coverage.txt):");
        for api in self.listed_apis() {
            let seen_codes = self.seen_codes(api);
            let missing_codes = &self.expected_codes(api) - &seen_codes;
            let random_codes = &self.exempt_codes(api, true) - &seen_codes;
            let parts = [
                ("seen", seen_codes),
                ("not seen", missing_codes),
                ("left to chance", random_codes),
                ("out of reach", self.exempt_codes(api, false)),
            ];
            let parts = parts.iter().filter(|(_, codes)| !codes.is_empty());
            let parts: Vec<String> = parts
                .map(|(label, codes)| format!("{label} {}", join_codes(codes, format_error_code)))
                .collect();
            println!("  {api}: {}", parts.join("; "));
            if with_reasons {
                self.api_exemptions(api).for_each(|exemption| {
                    println!("    {}", exemption.describe(format_error_code))
                });
            }
        }
    }

    /// What is not as `coverage.txt` says, a sentence each.
    pub(crate) fn gap_messages(&self) -> Vec<String> {
        let missing_by_api = self
            .expected_codes
            .iter()
            .map(|(api, expected)| (api, expected - &self.seen_codes(api)));
        let missing_by_api = missing_by_api.filter(|(_, codes)| !codes.is_empty());
        let missing_messages = missing_by_api.map(|(api, codes)| {
            format!("{api} was not seen to answer {}", join_codes(&codes, error_name))
        });
        let unlisted_by_api = self.seen_codes.iter().map(|(api, seen_codes)| {
            let listed_codes = &self.expected_codes(api) | &self.exempt_codes(api, true);
            (api, seen_codes - &listed_codes)
        });
        let unlisted_by_api = unlisted_by_api.filter(|(_, codes)| !codes.is_empty());
        let unlisted_messages = unlisted_by_api.map(|(api, codes)| {
            format!(
                "{api} answers {}, which coverage.txt does not say",
                join_codes(&codes, error_name)
            )
        });
        missing_messages.chain(unlisted_messages).collect()
    }

    /// The table of `tests/system/differential/README.md`: what every run of ten seeds sees, and what none can.
    pub(crate) fn markdown_table(&self) -> String {
        let mut table =
            "| request | answers seen | out of reach |\n| --- | --- | --- |\n".to_owned();
        for api in self.listed_apis() {
            let exemptions: Vec<String> =
                self.api_exemptions(api).map(|exemption| exemption.describe(error_name)).collect();
            let code_names = join_codes(&self.expected_codes(api), error_name);
            table += &format!("| {api} | {code_names} | {} |\n", exemptions.join("; "));
        }
        table
    }

    /// Whatever a line of `coverage.txt` begins with. "every other" comes last by itself.
    fn listed_apis(&self) -> BTreeSet<&'static str> {
        self.expected_codes
            .keys()
            .copied()
            .chain(self.exemptions.iter().map(|exemption| exemption.api))
            .collect()
    }

    fn expected_codes(&self, api: &str) -> Codes {
        self.expected_codes.get(api).cloned().unwrap_or_default()
    }

    fn seen_codes(&self, api: &str) -> Codes {
        self.seen_codes.get(api).cloned().unwrap_or_default()
    }

    fn api_exemptions(&self, api: &str) -> impl Iterator<Item = &Exemption> {
        self.exemptions.iter().filter(move |exemption| exemption.api == api)
    }

    fn exempt_codes(&self, api: &str, is_random: bool) -> Codes {
        let exemptions =
            self.api_exemptions(api).filter(|exemption| exemption.is_random == is_random);
        exemptions.flat_map(|exemption| &exemption.codes).copied().collect()
    }
}

impl Exemption {
    fn describe(&self, format_code: fn(i16) -> String) -> String {
        let label = if self.is_random { "by chance " } else { "" };
        format!("{label}{}: {}", join_codes(&self.codes, format_code), self.reason)
    }
}

fn join_codes(codes: &Codes, format_code: fn(i16) -> String) -> String {
    let tokens: Vec<String> = codes.iter().map(|code| format_code(*code)).collect();
    tokens.join(" ")
}

/// As `coverage.txt` writes it: short.
fn format_error_code(code: i16) -> String {
    code.to_string()
}

/// As Kafka spells it: `INVALID_REQUEST`.
fn error_name(code: i16) -> String {
    match ResponseError::try_from_code(code) {
        None => "NONE".to_owned(),
        Some(ResponseError::Unknown(code)) => code.to_string(),
        Some(error) => heck::AsShoutySnakeCase(error.to_string()).to_string(),
    }
}

fn parse_codes(text: &str) -> Codes {
    let tokens = text.split_whitespace();
    tokens.map(|token| token.parse().expect("coverage.txt: a code is a number")).collect()
}
