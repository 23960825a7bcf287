//! The JAAS file that `KAFKA_OPTS` names with `-Djava.security.auth.login.config`. Like Kafka, YAKt looks for
//! a login there if `sasl.jaas.config` has none (`JaasContext.load`, 4.4.0).

use std::collections::BTreeMap;

use super::jaas::{self, JaasEntry};
use super::listeners::{parse_names, parse_protocols, protocol_of};
use super::per_listener_keys::PerListenerKeys;
use super::sasl::{self, JAAS, Mechanism};
use crate::files::read_small_text;
use crate::text_normalization::list;

const OPTION: &str = "-Djava.security.auth.login.config=";

type Properties = BTreeMap<String, String>;

/// Adds the logins of that file to the keys, each as the `sasl.jaas.config` that it replaces. Existing keys
/// take precedence. The error contains no password.
pub fn resolve(properties: &mut Properties, environment: &Properties) -> Result<(), String> {
    let options = environment.get("KAFKA_OPTS").map(String::as_str).unwrap_or_default();
    // Java uses the last one. A second `=` means "only this file".
    let path =
        options.split_whitespace().filter_map(|option| option.strip_prefix(OPTION)).next_back();
    let Some(path) = path.map(|path| path.trim_start_matches('=')) else { return Ok(()) };
    let needed_logins = missing_logins(properties);
    if needed_logins.is_empty() {
        return Ok(());
    }
    let path = path.strip_prefix("file:").unwrap_or(path);
    let file_error = |reason: String| format!("KAFKA_OPTS has {OPTION}{path}: {reason}");
    let text = read_small_text(path);
    let text = text.map_err(|error| file_error(format!("the file cannot be read: {error}")))?;
    let sections = jaas::sections(&text).map_err(file_error)?;
    for MissingLogin { config_key: key, sections: names, mechanism } in needed_logins {
        let Some(entries) = names.iter().find_map(|name| sections.get(name)) else {
            return Err(file_error(format!("the file must have a section {}", names.join(" or "))));
        };
        let entry = entries.iter().find(|entry| entry.module == mechanism.login_module());
        properties.extend(entry.map(JaasEntry::text).map(|text| (key, text)));
    }
    Ok(())
}

/// A login that no key has.
struct MissingLogin {
    /// The key that would have it.
    config_key: String,
    /// The sections of a JAAS file that may contain it; the first existing one applies.
    sections: Vec<String>,
    mechanism: Mechanism,
}

fn missing_logins(properties: &Properties) -> Vec<MissingLogin> {
    let text =
        |key: &str| properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    if let Some(protocol) = text("security.protocol") {
        // The configuration of a client.
        let mechanism = text("sasl.mechanism").and_then(Mechanism::of_name);
        let needs_login =
            protocol.to_uppercase().starts_with("SASL_") && !properties.contains_key(JAAS);
        let sections = vec!["KafkaClient".to_owned()];
        let missing_mechanism = mechanism.filter(|_| needs_login);
        let missing_login = missing_mechanism.map(|mechanism| MissingLogin {
            config_key: JAAS.to_owned(),
            sections,
            mechanism,
        });
        return missing_login.into_iter().collect();
    }
    // Invalid values are reported when these keys are parsed.
    let names = parse_names(text("controller.listener.names").unwrap_or("CONTROLLER"));
    let map = text("listener.security.protocol.map").map(parse_protocols).transpose();
    let (Ok(names), Ok(map)) = (names, map) else { return Vec::new() };
    let uses_sasl = |name: &&String| {
        protocol_of(name, map.as_ref(), &names)
            .is_some_and(|protocol| protocol.starts_with("SASL_"))
    };
    let missing_for_listener = |name: &String| {
        let listener_keys = PerListenerKeys::new(properties, name);
        let enabled_names = list(listener_keys.get(sasl::ENABLED).unwrap_or_default());
        let used_names: Vec<&str> =
            enabled_names.chain(listener_keys.get(sasl::OUTBOUND_MECHANISM)).collect();
        let used_mechanisms =
            Mechanism::ALL.into_iter().filter(|mechanism| used_names.contains(&mechanism.name()));
        let used_mechanisms =
            used_mechanisms.filter(|mechanism| listener_keys.of(mechanism.name(), JAAS).is_none());
        let listener_logins = used_mechanisms.map(|mechanism| MissingLogin {
            config_key: listener_keys.name_of(mechanism.name(), JAAS),
            sections: vec![
                format!("{}.KafkaServer", name.to_lowercase()),
                "KafkaServer".to_owned(),
            ],
            mechanism,
        });
        listener_logins.collect::<Vec<_>>()
    };
    names.iter().filter(uses_sasl).flat_map(missing_for_listener).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "\
        KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=general user_a=general; };\n\
        controller.KafkaServer {\n\
          org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=own user_a=own;\n\
          org.apache.kafka.common.security.scram.ScramLoginModule required username=b password=other;\n\
        };\n\
        KafkaClient { org.apache.kafka.common.security.plain.PlainLoginModule required username=c password=client; };";

    /// The passwords that result from these lines and the file, by key.
    fn resolve_passwords(lines: &[&str], file: &str) -> Result<Vec<(String, String)>, String> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("jaas.conf");
        std::fs::write(&path, file).expect("written");
        let options = format!("-Xmx1g {OPTION}/not/this {OPTION}{} -Da=b", path.display());
        let environment = [("KAFKA_OPTS".to_owned(), options)].into();
        let lines = lines.iter().filter_map(|line| line.split_once('='));
        let mut properties: Properties =
            lines.map(|(key, value)| (key.into(), value.into())).collect();
        resolve(&mut properties, &environment)?;
        let entries = properties.into_iter().filter(|(key, _)| key.ends_with(JAAS));
        let password = |(key, text): (String, String)| {
            let entry = JaasEntry::parse(&text).expect("valid");
            (key, entry.get("password").unwrap_or_default().to_owned())
        };
        Ok(entries.map(password).collect())
    }

    #[test]
    fn jaas_file_supplies_missing_logins() {
        const PLAIN: &str = "sasl.enabled.mechanisms=PLAIN";
        const SASL: &str =
            "listener.security.protocol.map=CONTROLLER:SASL_SSL,C2:SASL_PLAINTEXT,C3:SSL";
        let login = |listener: &str, mechanism: &str, password: &str| {
            (format!("listener.name.{listener}.{mechanism}.{JAAS}"), password.to_owned())
        };
        let controller_login = login("controller", "plain", "own");
        assert_eq!(resolve_passwords(&[SASL, PLAIN], FILE), Ok(vec![controller_login.clone()]));
        let names = "controller.listener.names=CONTROLLER,C2,C3";
        let both_logins = vec![login("c2", "plain", "general"), controller_login.clone()];
        assert_eq!(resolve_passwords(&[SASL, PLAIN, names], FILE), Ok(both_logins));
        let outbound_mechanism = "sasl.mechanism.controller.protocol=SCRAM-SHA-512";
        let scram = login("controller", "scram-sha-512", "other");
        assert_eq!(
            resolve_passwords(&[SASL, PLAIN, outbound_mechanism], FILE),
            Ok(vec![controller_login, scram])
        );
        let key = "listener.name.controller.plain.sasl.jaas.config=a.B required password=key;";
        assert_eq!(
            resolve_passwords(&[SASL, PLAIN, key], "no JAAS"),
            Ok(vec![login("controller", "plain", "key")])
        );
        // No login is required.
        assert_eq!(resolve_passwords(&[PLAIN], "no JAAS"), Ok(Vec::new()));
        let client = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN"];
        assert_eq!(
            resolve_passwords(&client, FILE),
            Ok(vec![(JAAS.to_owned(), "client".to_owned())])
        );
        for (file, expected) in [
            ("KafkaClient { };", "must have a section controller.KafkaServer or KafkaServer"),
            ("KafkaServer { a.B required secret };", "section KafkaServer: its option 1"),
        ] {
            let error = resolve_passwords(&[SASL, PLAIN], file).expect_err(expected);
            assert!(error.contains(expected) && !error.contains("secret"), "{error}");
        }
    }
}
