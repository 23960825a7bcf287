//! Records the error codes that each API returned, and compares them with `coverage.txt`.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use yakt::refusal::CONTROLLER_ID_NOT_REGISTERED;

use super::tree::Node;

const TEXT: &str = include_str!("coverage.txt");
/// Stands between the API, the codes, and why no run can see them.
const NEVER: &str = "never";
/// The same where it is left to chance whether a run sees them.
const PERHAPS: &str = "perhaps";

type Codes = BTreeSet<i16>;

/// Pairs of API and error code.
pub(crate) struct Coverage {
    wanted: BTreeMap<&'static str, Codes>,
    excused: Vec<Excuse>,
    seen: BTreeMap<String, Codes>,
}

/// Codes of an API, and why no run sees them, or only some.
struct Excuse {
    api: &'static str,
    codes: Codes,
    by_chance: bool,
    reason: &'static str,
}

impl Default for Coverage {
    fn default() -> Self {
        let (mut wanted, mut excused) = (BTreeMap::new(), Vec::new());
        let lines = TEXT.lines().filter(|it| !it.is_empty() && !it.starts_with('#'));
        for line in lines {
            let (head, rest) = line.split_once(':').expect("a line has a colon");
            let excuse = |by_chance, (api, listed): (&'static str, &str)| Excuse {
                api: api.trim(),
                codes: codes(listed),
                by_chance,
                reason: rest.trim(),
            };
            if let Some(never) = head.split_once(NEVER) {
                excused.push(excuse(false, never));
            } else if let Some(perhaps) = head.split_once(PERHAPS) {
                excused.push(excuse(true, perhaps));
            } else {
                wanted.insert(head, codes(rest));
            }
        }
        Self { wanted, excused, seen: BTreeMap::new() }
    }
}

impl Coverage {
    /// Notes the codes of an answer of Kafka's.
    pub(crate) fn note(&mut self, api: &str, answer: &Node) {
        answer.clone().walk(&mut |_, field, node| {
            if field.ends_with("error_code")
                && let Some(code) = node.text().and_then(|it| it.parse().ok())
            {
                self.seen.entry(api.to_owned()).or_default().insert(code);
            }
        });
    }

    /// Prints a line for each API: which codes were seen, which were not, and which cannot be; and if
    /// they are asked for, the reasons below it.
    pub(crate) fn report(&self, with_reasons: bool) {
        println!("Error codes that Kafka answered (tests/differential/coverage.txt):");
        for api in self.apis() {
            let seen = self.seen(api);
            let missing = &self.wanted(api) - &seen;
            let by_chance = &self.excused(api, true) - &seen;
            let parts = [
                ("seen", seen),
                ("not seen", missing),
                ("left to chance", by_chance),
                ("out of reach", self.excused(api, false)),
            ];
            let parts = parts.iter().filter(|(_, codes)| !codes.is_empty());
            let parts: Vec<String> =
                parts.map(|(what, codes)| format!("{what} {}", list(codes, number))).collect();
            println!("  {api}: {}", parts.join("; "));
            if with_reasons {
                self.excuses(api).for_each(|it| println!("    {}", it.say(number)));
            }
        }
    }

    /// What is not as `coverage.txt` says, a sentence each.
    pub(crate) fn gaps(&self) -> Vec<String> {
        let missing = self.wanted.iter().map(|(api, wanted)| (api, wanted - &self.seen(api)));
        let missing = missing.filter(|(_, codes)| !codes.is_empty());
        let missing = missing
            .map(|(api, codes)| format!("{api} was not seen to answer {}", list(&codes, name)));
        let beyond = self.seen.iter().map(|(api, seen)| {
            let listed = &self.wanted(api) | &self.excused(api, true);
            (api, seen - &listed)
        });
        let beyond = beyond.filter(|(_, codes)| !codes.is_empty());
        let beyond = beyond.map(|(api, codes)| {
            format!("{api} answers {}, which coverage.txt does not say", list(&codes, name))
        });
        missing.chain(beyond).collect()
    }

    /// The table of `tests/differential/README.md`: what every run of ten seeds sees, and what none can.
    pub(crate) fn table(&self) -> String {
        let mut table =
            "| request | answers seen | out of reach |\n| --- | --- | --- |\n".to_owned();
        for api in self.apis() {
            let excuses: Vec<String> = self.excuses(api).map(|it| it.say(name)).collect();
            let seen = list(&self.wanted(api), name);
            table += &format!("| {api} | {seen} | {} |\n", excuses.join("; "));
        }
        table
    }

    /// Whatever a line of `coverage.txt` begins with. "every other" comes last by itself.
    fn apis(&self) -> BTreeSet<&'static str> {
        self.wanted.keys().copied().chain(self.excused.iter().map(|it| it.api)).collect()
    }

    fn wanted(&self, api: &str) -> Codes {
        self.wanted.get(api).cloned().unwrap_or_default()
    }

    fn seen(&self, api: &str) -> Codes {
        self.seen.get(api).cloned().unwrap_or_default()
    }

    fn excuses(&self, api: &str) -> impl Iterator<Item = &Excuse> {
        self.excused.iter().filter(move |it| it.api == api)
    }

    fn excused(&self, api: &str, by_chance: bool) -> Codes {
        let excuses = self.excuses(api).filter(|it| it.by_chance == by_chance);
        excuses.flat_map(|it| &it.codes).copied().collect()
    }
}

impl Excuse {
    fn say(&self, word: fn(i16) -> String) -> String {
        let by_chance = if self.by_chance { "by chance " } else { "" };
        format!("{by_chance}{}: {}", list(&self.codes, word), self.reason)
    }
}

fn list(codes: &Codes, word: fn(i16) -> String) -> String {
    let words: Vec<String> = codes.iter().map(|code| word(*code)).collect();
    words.join(" ")
}

/// As `coverage.txt` writes it: short.
fn number(code: i16) -> String {
    code.to_string()
}

/// As Kafka spells it: `INVALID_REQUEST`. The crate writes names in camel case, and does not know the newest.
fn name(code: i16) -> String {
    if code == CONTROLLER_ID_NOT_REGISTERED.code() {
        return "CONTROLLER_ID_NOT_REGISTERED".to_owned();
    }
    let error = match ResponseError::try_from_code(code) {
        None => return "NONE".to_owned(),
        Some(ResponseError::Unknown(code)) => return code.to_string(),
        Some(error) => error.to_string(),
    };
    let mut name = String::new();
    for it in error.chars() {
        if it.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.extend(it.to_uppercase());
    }
    name
}

fn codes(text: &str) -> Codes {
    let words = text.split_whitespace();
    words.map(|it| it.parse().expect("coverage.txt: a code is a number")).collect()
}
