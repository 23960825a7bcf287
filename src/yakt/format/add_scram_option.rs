//! `--add-scram 'SCRAM-SHA-256=[name=alice,password=secret]'`: users that exist from the start of the cluster
//! (`ScramParser`, `ScramFormatter`, 4.3.1).

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use yakt_core::base::time_and_random::RandomSource;
use yakt_core::records::UserScramCredentialRecord;
use yakt_core::rules::access::derive_scram_keys::{
    ITERATIONS, SALT_SOURCE_BYTES, ScramHash, text_salt,
};

/// Reads one option and derives the stored keys. Without a salt in the option, a random one is used.
pub(crate) fn parse(
    option: &str,
    random: &RandomSource,
) -> anyhow::Result<UserScramCredentialRecord> {
    parse_scram_credential(option, random)
        .with_context(|| format!("--add-scram {}", mechanism_name(option)))
}

fn parse_scram_credential(
    option: &str,
    random: &RandomSource,
) -> anyhow::Result<UserScramCredentialRecord> {
    let (mechanism, config) = option.split_once('=').context("there is no equals sign in it")?;
    let mechanism = match mechanism {
        "SCRAM-SHA-256" => ScramHash::Sha256,
        "SCRAM-SHA-512" => ScramHash::Sha512,
        other => bail!("{other} is not supported; use SCRAM-SHA-256 or SCRAM-SHA-512"),
    };
    let mut fields = parse_fields(config)?;
    let name = fields.remove("name").context("it must have a name")?;
    ensure!(!name.is_empty(), "its name must not be empty");
    let iterations = match fields.remove("iterations") {
        None => *ITERATIONS.start(),
        Some(text) => {
            text.parse().ok().filter(|count| ITERATIONS.contains(count)).with_context(|| {
                let (min_iterations, max_iterations) = (ITERATIONS.start(), ITERATIONS.end());
                format!("iterations must be {min_iterations} to {max_iterations}")
            })?
        }
    };
    let explicit_salt =
        fields.remove("salt").map(|text| decode_base64("salt", &text)).transpose()?;
    let salted_password = match (fields.remove("password"), fields.remove("saltedpassword")) {
        (Some(_), Some(_)) => bail!("it must have either password or saltedpassword, not both"),
        (None, None) => bail!("it must have password or saltedpassword"),
        (None, Some(_)) if explicit_salt.is_none() => bail!("saltedpassword needs its salt"),
        (None, Some(salted)) => PasswordInput::Salted(decode_base64("saltedpassword", &salted)?),
        (Some(password), None) => PasswordInput::Plain(password),
    };
    if let Some(unknown_field) = fields.keys().next() {
        bail!("{unknown_field} is not a valid field");
    }
    let salt = explicit_salt.unwrap_or_else(|| random_salt(random));
    let salted_password = match salted_password {
        PasswordInput::Salted(salted) => salted,
        PasswordInput::Plain(password) => {
            mechanism.salted_password(password.as_bytes(), &salt, iterations)
        }
    };
    Ok(mechanism.credential(&name, salt, &salted_password, iterations))
}

enum PasswordInput {
    Salted(Vec<u8>),
    Plain(String),
}

/// Reads `[name=alice,salt="N3E=",password=secret]`. Values can be in quotes.
fn parse_fields(config: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let bracket_contents =
        config.trim().strip_prefix('[').and_then(|remaining_text| remaining_text.strip_suffix(']'));
    let mut remaining_text = bracket_contents
        .context("the value after the equals sign must be enclosed in [ and ]")?
        .trim();
    let mut fields = BTreeMap::new();
    while !remaining_text.is_empty() {
        let (key, text_after) =
            remaining_text.split_once('=').context("its fields must be key=value")?;
        let (value, text_after) = match text_after.trim_start().strip_prefix('"') {
            Some(quoted_text) => quoted_text.split_once('"').context("a quote is not closed")?,
            None => text_after.split_at(text_after.find(',').unwrap_or(text_after.len())),
        };
        let key = key.trim().to_owned();
        ensure!(!fields.contains_key(&key), "{key} is given twice");
        fields.insert(key, value.trim().to_owned());
        let text_after = text_after.trim_start();
        ensure!(
            text_after.is_empty() || text_after.starts_with(','),
            "its fields must be separated by commas"
        );
        remaining_text = text_after.strip_prefix(',').unwrap_or(text_after).trim_start();
    }
    Ok(fields)
}

fn decode_base64(key: &str, text: &str) -> anyhow::Result<Vec<u8>> {
    STANDARD.decode(text).with_context(|| format!("{key} must be base64"))
}

/// A salt must be unique, but not secret.
fn random_salt(random: &RandomSource) -> Vec<u8> {
    text_salt(&[(); SALT_SOURCE_BYTES].map(|()| random.below(256) as u8))
}

/// Only the mechanism of the option, because the rest may contain a password in any spelling.
fn mechanism_name(option: &str) -> &str {
    option.split(['=', '[']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_record(option: &str) -> anyhow::Result<UserScramCredentialRecord> {
        parse(option, &RandomSource::seeded(1))
    }

    #[test]
    fn keys_match_rfc_7677() {
        let user = parse_record(
            r#"SCRAM-SHA-256=[name=user,password=pencil,salt="W22ZaJ0SNY7soEsUEjb6gQ=="]"#,
        );
        let user = user.expect("valid");
        // The server signature of the example in RFC 7677 is computed with this server key.
        assert_eq!(
            STANDARD.encode(&user.stored_key.0),
            "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY="
        );
        assert_eq!(
            STANDARD.encode(&user.server_key.0),
            "wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
        assert_eq!((user.mechanism, user.iterations), (1, 4096));
    }

    #[test]
    fn salted_password_is_used_unchanged() {
        let salted_password = ScramHash::Sha512.salted_password(b"secret", b"7q", 8192);
        let explicit = parse_record(&format!(
            r#"SCRAM-SHA-512=[name=alice,iterations=8192,salt="N3E=",saltedpassword="{}"]"#,
            STANDARD.encode(&salted_password)
        ));
        let derived_record =
            parse_record("SCRAM-SHA-512=[name=alice,iterations=8192,salt=N3E=,password=secret]");
        assert_eq!(explicit.expect("valid"), derived_record.expect("valid"));
    }

    #[test]
    fn generated_salts_are_unique_texts_as_in_kafka() {
        let random = RandomSource::seeded(1);
        let salts = [(); 5].map(|()| {
            let user =
                parse("SCRAM-SHA-512=[password=secret, name=alice]", &random).expect("valid");
            assert_eq!((user.name.as_str(), user.stored_key.0.len()), ("alice", 64));
            String::from_utf8(user.salt.0).expect("text")
        });
        for (index, salt) in salts.iter().enumerate() {
            assert!((20..=26).contains(&salt.len()) && !salts[..index].contains(salt), "{salts:?}");
            assert!(
                salt.chars().all(|ch| ch.is_ascii_digit() || ch.is_ascii_lowercase()),
                "{salt}"
            );
        }
    }

    #[test]
    fn errors_omit_the_password() {
        let check = |option: &str, expected: &str| {
            let error = format!("{:#}", parse_record(option).expect_err(option));
            assert_eq!(error, format!("--add-scram {expected}"));
        };
        check("alice", "alice: there is no equals sign in it");
        check("MD5=[name=a]", "MD5: MD5 is not supported; use SCRAM-SHA-256 or SCRAM-SHA-512");
        check("SCRAM-SHA-256=[name=a]", "SCRAM-SHA-256: it must have password or saltedpassword");
        check(
            "SCRAM-SHA-256=[name=a,Password=x]",
            "SCRAM-SHA-256: it must have password or saltedpassword",
        );
        check("SCRAM-SHA-256=[password=p]", "SCRAM-SHA-256: it must have a name");
        check(
            "SCRAM-SHA-256=name=a",
            "SCRAM-SHA-256: the value after the equals sign must be enclosed in [ and ]",
        );
        check(
            "SCRAM-SHA-256=[name=a,iterations=1,password=p]",
            "SCRAM-SHA-256: iterations must be 4096 to 16384",
        );
        check(
            "SCRAM-SHA-256=[name=a,saltedpassword=YQ==]",
            "SCRAM-SHA-256: saltedpassword needs its salt",
        );
        check("SCRAM-SHA-256=[name=a,password=\"p]", "SCRAM-SHA-256: a quote is not closed");
        check(
            "SCRAM-SHA-256=[name=a,rounds=1,password=p]",
            "SCRAM-SHA-256: rounds is not a valid field",
        );
    }
}
