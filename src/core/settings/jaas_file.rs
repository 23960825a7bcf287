//! The JAAS file that `KAFKA_OPTS` names with `-Djava.security.auth.login.config`. Like Kafka, YAKt looks for
//! a login there if `sasl.jaas.config` has none (`JaasContext.load`, 4.4.0).

use std::collections::BTreeMap;

use super::jaas::{self, JaasEntry};
use super::listeners::{parse_names, parse_protocols, protocol_of};
use super::per_listener_keys::PerListenerKeys;
use super::sasl::{self, JAAS, Mechanism};
use super::system_properties::SystemProperties;
use crate::base::files::read_small_file;
use crate::base::text::normalization::{check_not_replaced, decode_lossily, list};

const PATH_PROPERTY: &str = "java.security.auth.login.config";

type Properties = BTreeMap<String, String>;

/// Adds the logins of that file to the keys, each as the `sasl.jaas.config` that it replaces. Existing keys
/// take precedence. The error contains no password.
pub fn resolve(properties: &mut Properties, environment: &Properties) -> Result<(), String> {
    let system_properties = SystemProperties::from_environment(environment);
    let Some(location) = system_properties.get(PATH_PROPERTY) else { return Ok(()) };
    let needed_logins = missing_logins(properties);
    if needed_logins.is_empty() {
        return Ok(());
    }
    let file_error =
        |reason: String| format!("KAFKA_OPTS has -D{PATH_PROPERTY}={location}: {reason}");
    let content = read_file(location, &system_properties).map_err(file_error)?;
    let sections = jaas::sections(&content).map_err(file_error)?;
    for MissingLogin { config_key: key, sections: names, mechanism } in needed_logins {
        let Some((section, entries)) = names.iter().find_map(|name| sections.get_key_value(name))
        else {
            return Err(file_error(format!("the file must have a section {}", names.join(" or "))));
        };
        let Some(entry) = entry_for(mechanism, entries) else { continue };
        // Java expands all entries. Those for other programs can name properties that only a JVM has.
        let entry = entry.map_values(|option, value| {
            let check_result = check_not_replaced(option).and_then(|()| check_not_replaced(value));
            check_result.map_err(|error| error.to_string())?;
            system_properties.expand(value)
        });
        let entry = entry.map_err(|reason| file_error(format!("section {section}: {reason}")))?;
        properties.insert(key, entry.text());
    }
    Ok(())
}

/// The entries of this mechanism as one. The first one that has an option sets it (`JaasContext.configEntryOption`, 4.4.0).
fn entry_for(mechanism: Mechanism, section: &[JaasEntry]) -> Option<JaasEntry> {
    let mut entries = section.iter().filter(|it| it.module == mechanism.login_module()).cloned();
    match mechanism {
        // Kafka takes only one entry, and the options of two could belong to two identity providers.
        Mechanism::OauthBearer => entries.next(),
        _ => entries.reduce(JaasEntry::merge),
    }
}

fn read_file(location: &str, system_properties: &SystemProperties) -> Result<String, String> {
    // A second `=` means "only this file".
    let location = system_properties.expand(location.trim_start_matches('='))?;
    let bytes = read_small_file(location.strip_prefix("file:").unwrap_or(&location));
    let bytes = bytes.map_err(|error| format!("the file cannot be read: {error}"))?;
    Ok(decode_lossily(&bytes))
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
    fn resolve_passwords(
        lines: &[&str],
        file: impl AsRef<[u8]>,
    ) -> Result<Vec<(String, String)>, String> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("jaas.conf");
        std::fs::write(&path, file).expect("written");
        let options = format!(
            "-Xmx1g -D{PATH_PROPERTY}=/not/this -D{PATH_PROPERTY}=${{dir}}${{/}}jaas.conf -Ddir={} \
             -Dpassword=a\"\\n;ü",
            directory.path().display()
        );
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

    #[test]
    fn all_entries_of_a_module_count_and_the_first_value_applies() {
        let [plain, oauth] =
            [Mechanism::Plain, Mechanism::OauthBearer].map(Mechanism::login_module);
        let file = format!(
            "KafkaServer {{ {plain} required user_a=first; {oauth} required scope=first user_c=other; \
             {plain} required username=a password=own user_a=second user_b=second; {oauth} required clientId=x; }};"
        );
        let section = &jaas::sections(&file).unwrap()["KafkaServer"];
        let options = |mechanism| {
            let entry = entry_for(mechanism, section).unwrap();
            entry.options().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>()
        };
        let expected = ["password=own", "user_a=first", "user_b=second", "username=a"];
        assert_eq!(options(Mechanism::Plain), expected);
        assert_eq!(options(Mechanism::OauthBearer), ["scope=first", "user_c=other"]);
        let lines =
            ["listener.security.protocol.map=CONTROLLER:SASL_SSL", "sasl.enabled.mechanisms=PLAIN"];
        assert_eq!(resolve_passwords(&lines, file).unwrap()[0].1, "own");
    }

    const CLIENT_SECTION: &str = "// für Broker\nKafkaClient {\n\
        org.apache.kafka.common.security.plain.PlainLoginModule required OPTIONS;\n};\n";

    fn client_password(file: impl AsRef<[u8]>) -> Result<String, String> {
        let client = ["security.protocol=SASL_SSL", "sasl.mechanism=PLAIN"];
        resolve_passwords(&client, file).map(|mut passwords| passwords.remove(0).1)
    }

    #[test]
    fn system_properties_are_expanded_in_the_values_of_used_entries() {
        let password = |options: &str| {
            let unused_section = "Client { a.Kerberos required keyTab=\"${java.home}\"; };";
            client_password(CLIENT_SECTION.replace("OPTIONS", options) + unused_section)
        };
        assert_eq!(password(r#"password="${password}""#).as_deref(), Ok(r#"a"\n;ü"#));
        assert_eq!(password(r#""user_${x}"=a password=pa$$ /* ${x} */"#).as_deref(), Ok("pa$$"));
        let error = password(r#"password=a user_b="${secret}""#).expect_err("it is not set");
        let expected = "section KafkaClient: option user_b: a system property ${NAME} in it is not";
        assert!(error.contains(expected) && !error.contains("secret"), "{error}");
    }

    #[test]
    fn file_is_read_as_editors_save_it() {
        let latin_1 = |text: &str| text.chars().map(|ch| ch as u8).collect::<Vec<_>>();
        let text = CLIENT_SECTION.replace("OPTIONS", "password=\"grün\"");
        let with_mark = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for bytes in [
            text.replace('\n', "\r").into_bytes(),
            [latin_1("/* ü */ // ü\n"), text.clone().into_bytes()].concat(),
            with_mark.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            with_mark.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            with_mark.into_bytes(),
        ] {
            assert_eq!(client_password(&bytes).as_deref(), Ok("grün"), "{}", bytes.escape_ascii());
        }
        for (bytes, expected) in [
            (latin_1(&text), "section KafkaClient: option password: it is not in UTF-8"),
            (latin_1(&CLIENT_SECTION.replace("OPTIONS", "user_ü=a")), "it is not in UTF-8"),
            (text.encode_utf16().flat_map(u16::to_le_bytes).collect(), "a { must follow its name"),
        ] {
            let error = client_password(bytes).expect_err(expected);
            assert!(error.ends_with(expected), "{error}");
        }
    }
}
