//! The sources of settings: a file, the environment and `--override`. If several set a key, the last one
//! applies.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};

use super::config_providers::kubernetes::ObjectReader;
use super::formation_checks::CONTROLLER_KEYS;
use super::sasl::JAAS;
use super::suggestions::{KafkaKeys, OPEN_ENDED, closest_name};
use super::{
    Settings, config_providers, formation_checks, image_variables, jaas_file, parse_properties,
    supported_keys,
};
use crate::base::files::read_small_file;
use crate::base::text::normalization;

impl Settings {
    /// Reads a properties file (`None`: the built-in defaults), the environment and `key=value` overrides.
    /// `kafka_keys` are the keys of Kafka that YAKt does not use, `objects` reads Secrets and ConfigMaps. The error is one sentence that names the key,
    /// the value and what is allowed. Problems that only prevent the creation of a cluster are in
    /// [`Settings::formation_errors`].
    pub fn load(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
        overrides: &[String],
        kafka_keys: KafkaKeys<'_>,
        objects: ObjectReader<'_>,
    ) -> anyhow::Result<Self> {
        Self::load_from_sources(true, file, environment, overrides, kafka_keys, objects)
    }

    /// Works like `load`, but for a process that only works on directories: certificates and logins may be missing, as for
    /// `kafka-storage format`.
    pub fn load_offline(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
        kafka_keys: KafkaKeys<'_>,
        objects: ObjectReader<'_>,
    ) -> anyhow::Result<Self> {
        Self::load_from_sources(false, file, environment, &[], kafka_keys, objects)
    }

    fn load_from_sources(
        needs_security: bool,
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (String, String)>,
        overrides: &[String],
        kafka_keys: KafkaKeys<'_>,
        objects: ObjectReader<'_>,
    ) -> anyhow::Result<Self> {
        let file_properties = file.map(read_file).transpose()?.unwrap_or_default();
        let source =
            file.map_or_else(|| "the environment".into(), |path| path.display().to_string());
        if let Some(reason) = formation_checks::non_kafka_config_error(&file_properties, kafka_keys)
        {
            bail!("{source} is not the configuration of a controller: {reason}");
        }
        let mut properties = file_properties.clone();
        let environment: BTreeMap<String, String> = environment.into_iter().collect();
        let misspellings = misspelled_variables(&environment, kafka_keys);
        let variables = properties_from_environment(environment.clone(), kafka_keys);
        if needs_security {
            check_encoding_of_logins(&variables)?;
        }
        let variable_note = add_variables(&mut properties, variables);
        let base_properties = properties.clone();
        for text in overrides {
            let (key, value) = text
                .split_once('=')
                .with_context(|| format!("--override {text}: it must be key=value"))?;
            properties.insert(normalization::trim(key).to_owned(), value.to_owned());
        }
        let provider_notes = config_providers::resolve(&mut properties, &environment, objects)
            .map_err(anyhow::Error::msg)?;
        let jaas_result = jaas_file::resolve(&mut properties, &environment);
        jaas_result.or_else(|reason| {
            if needs_security { Err(anyhow::Error::msg(reason)) } else { Ok(()) }
        })?;
        check_roles(file, &properties)?;
        let missing_keys = formation_checks::missing_controller_keys(
            &source,
            &base_properties,
            &properties,
            kafka_keys,
        )
        .map(|missing_keys| {
            misspellings.iter().fold(missing_keys, |missing_keys, misspelling| {
                format!("{missing_keys}; {misspelling}")
            })
        });
        let unsupported = image_variables::unsupported_variables(&environment, kafka_keys);
        // These variables may have been meant to set what is missing.
        let with_notes = |error: anyhow::Error| {
            unsupported.iter().fold(error, |error, note| anyhow::anyhow!("{error:#}. {note}"))
        };
        let mut settings = Self::parse(properties).map_err(with_notes)?;
        // Missing keys are the likely cause of the error, so they are reported first.
        if let Err(error) = settings.check_consistency(needs_security) {
            return Err(with_notes(missing_keys.map_or(error, anyhow::Error::msg)));
        }
        settings.keep_comma_in_directory();
        if file.is_some() && file_properties.is_empty() {
            settings.formation_errors.push(format!("{source} has no keys"));
        }
        settings.formation_errors.extend(missing_keys);
        settings.formation_errors.extend(formation_checks::implausible_values(&settings));
        settings.add_startup_notes(kafka_keys);
        settings.notes.extend(provider_notes);
        settings.notes.extend(misspellings);
        settings.notes.extend(variable_note);
        settings.notes.extend(unsupported);
        Ok(settings)
    }

    /// Earlier versions treated a comma in `log.dir` as part of the name. Such an existing directory remains
    /// in use.
    fn keep_comma_in_directory(&mut self) {
        let Some(name) = self.given.get("log.dir").map(|name| Path::new(name.trim())) else {
            return;
        };
        if !self.given.contains_key("log.dirs") && name.join("meta.properties").exists() {
            let is_first = self.log_dirs.first() == Some(&self.metadata_log_dir);
            self.log_dirs = vec![name.to_owned()];
            if is_first {
                self.metadata_log_dir = name.to_owned();
            }
        }
    }
}

/// Whether these environment variables describe a controller. Then the configuration file in the container
/// image is ignored, as with Kafka's image, because a missing variable together with that file would create a
/// quorum of one node. `advertised.listeners` alone does not count.
pub fn describe_controller<'a>(variables: impl IntoIterator<Item = &'a str>) -> bool {
    let key = |name: &str| {
        let name = name.strip_prefix("KAFKA_CFG_").or_else(|| name.strip_prefix("KAFKA_"))?;
        Some(supported_keys::name_in_environment(name))
    };
    let is_controller_key =
        |key: String| key != "advertised.listeners" && CONTROLLER_KEYS.contains(&key.as_str());
    variables.into_iter().filter_map(key).any(is_controller_key)
}

/// The keys of a file and of the environment as they are written: unchecked, and with the variables of config providers.
pub fn read_unresolved(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    kafka_keys: KafkaKeys<'_>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut properties = file.map(read_file).transpose()?.unwrap_or_default();
    add_variables(&mut properties, properties_from_environment(environment, kafka_keys));
    Ok(properties)
}

/// Lets the keys of the environment replace those of a file, except that an empty one removes no authorizer: templates
/// leave a variable empty when its value was forgotten. Returns the note about such a variable.
fn add_variables(
    properties: &mut BTreeMap<String, String>,
    mut variables: BTreeMap<String, String>,
) -> Option<String> {
    const KEY: &str = "authorizer.class.name";
    let is_ignored = variables.get(KEY).is_some_and(String::is_empty)
        && properties.get(KEY).is_some_and(|class| !normalization::trim(class).is_empty());
    variables.retain(|key, _| !is_ignored || key != KEY);
    properties.extend(variables);
    is_ignored.then(|| format!("{KEY} is empty in the environment, so the file's value applies"))
}

fn read_file(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let text = read_small_file(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse_properties(&text).with_context(|| format!("cannot read {}", path.display()))
}

/// Refuses a login from an environment variable that is not in UTF-8, because a changed password would be valid.
fn check_encoding_of_logins(variables: &BTreeMap<String, String>) -> anyhow::Result<()> {
    variables.iter().filter(|(key, _)| key.ends_with(JAAS)).try_for_each(|(key, value)| {
        normalization::check_not_replaced(value)
            .with_context(|| format!("{key} in the environment"))
    })
}

/// Refuses the configuration of a broker, or of a combined broker and controller, and explains the
/// alternative.
fn check_roles(file: Option<&Path>, properties: &BTreeMap<String, String>) -> anyhow::Result<()> {
    let roles = properties.get("process.roles").map_or("", |roles| roles.trim());
    let has_role = |expected: &str| roles.split(',').any(|role| role.trim() == expected);
    match (has_role("broker"), has_role("controller"), file) {
        (false, ..) => Ok(()),
        (true, true, Some(file)) => bail!(
            "process.roles={roles}: YAKt is only the controller. `yakt split {file}` writes one file \
             for it and one for the broker, which needs another node.id. To keep the server as it is, and \
             get YAKt's console and history for it while it runs, use `yakt observe {file}`",
            file = crate::base::text::escaping::quote_shell_argument(file.display())
        ),
        (true, true, None) => bail!(
            "process.roles={roles}: YAKt is only the controller. Set process.roles=controller, and \
             start the broker separately with process.roles=broker, another node.id and its own log.dirs"
        ),
        (true, false, _) => bail!(
            "process.roles={roles}: this is the configuration of a broker, for \
             kafka-server-start.sh; YAKt needs that of a controller"
        ),
    }
}

/// Environment variables that have no effect and are probably misspelt. They may belong to other programs, so
/// they do not prevent the start.
fn misspelled_variables(
    environment: &BTreeMap<String, String>,
    kafka_keys: KafkaKeys<'_>,
) -> Vec<String> {
    let variables =
        environment.keys().filter(|name| name.starts_with("KAFKA_") || name.starts_with("YAKT_"));
    let misspelling = |name: &String| {
        let variable = supported_keys::environment_name(closest_name(name, kafka_keys.all())?);
        // One key can be close to another, as log.dir is to log.dirs.
        let is_exact = kafka_keys.all().map(supported_keys::environment_name).any(|known_name| {
            known_name == *name || known_name.replacen("KAFKA_", "KAFKA_CFG_", 1) == *name
        });
        (!is_exact).then(|| {
            format!("{name} in the environment has no effect; the name must be {variable}")
        })
    };
    variables.filter_map(misspelling).collect()
}

/// The known keys in the environment, with the names of Apache's container image (`KAFKA_NODE_ID`) or
/// Bitnami's (`KAFKA_CFG_NODE_ID`); the first takes precedence. Other variables are ignored, because
/// Kubernetes, for example, sets `YAKT_PORT`.
pub(super) fn properties_from_environment(
    environment: impl IntoIterator<Item = (String, String)>,
    kafka_keys: KafkaKeys<'_>,
) -> BTreeMap<String, String> {
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    let lookup = |key: &str| {
        let name = supported_keys::environment_name(key);
        let bitnami_name = name.strip_prefix("KAFKA_").map(|name| format!("KAFKA_CFG_{name}"));
        let value = environment.get(&name).or_else(|| environment.get(&bitnami_name?))?;
        Some((key.to_owned(), normalization::trim(value).to_owned()))
    };
    let mut properties: BTreeMap<String, String> = kafka_keys.all().filter_map(lookup).collect();
    for prefix in ["KAFKA_CFG_", "KAFKA_"] {
        let entries = environment
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?, value)));
        let entries = entries.map(|(name, value)| {
            (supported_keys::name_in_environment(name), normalization::trim(value).to_owned())
        });
        properties.extend(
            entries.filter(|(key, _)| OPEN_ENDED.iter().any(|prefix| key.starts_with(prefix))),
        );
    }
    properties
}

#[cfg(test)]
mod tests;
