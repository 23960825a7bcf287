//! Config providers: replaces `${provider:path:key}` in any value, once at start, with the providers of
//! `config.providers` (`ConfigTransformer`, 4.3.1).

pub mod kubernetes;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use super::java_regex::JavaRegex;
use super::{Settings, listeners, properties, supported_keys};
use crate::base::files::read_bounded;
use crate::base::ids::SECURITY_PROTOCOLS;
use crate::base::text::normalization::{self, InvalidText, check_not_replaced};
use kubernetes::{KubernetesProvider, ObjectReader, ObjectReference};

const PLAINTEXT: &str = SECURITY_PROTOCOLS[0];
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// Largest file in which values are looked up.
const FILE_BYTES_MAX: usize = 1 << 20;

type UnresolvedKeys = BTreeMap<String, String>;

/// The objects that have been read from the Kubernetes API so far.
type ObjectCache = RefCell<BTreeMap<ObjectReference, Result<BTreeMap<String, String>, String>>>;

/// Replaces the variables. One that cannot be looked up stays unchanged, as in Kafka, unless YAKt reads the
/// key: then it is an error, a sentence that names key, variable and reason. Kubernetes is asked only for keys
/// that YAKt reads. Returns notes on values that Kafka would read differently.
pub fn resolve(
    properties: &mut UnresolvedKeys,
    environment: &BTreeMap<String, String>,
    objects: ObjectReader<'_>,
) -> Result<Vec<String>, String> {
    let names = properties
        .get("config.providers")
        .map(String::as_str)
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    let providers: BTreeMap<String, ConfigProvider> = names
        .filter(|name| !name.is_empty())
        .map(|name| (name.to_owned(), ConfigProvider::from_properties(name, properties)))
        .collect();
    if providers.is_empty() {
        return Ok(Vec::new());
    }
    let cache = ObjectCache::default();
    let read_cached_object = |object: &ObjectReference| {
        cache.borrow_mut().entry(object.clone()).or_insert_with(|| objects(object)).clone()
    };
    let mut failures = Vec::new();
    let mut keys_with_mark = BTreeSet::new();
    let mut replace = |properties: &mut UnresolvedKeys, key: String| {
        let (resolved_value, failure) = substitute_variables(&properties[&key], |variable| {
            let provider = providers.get(variable.provider)?;
            let lookup_result = provider.lookup_value(variable, environment, &read_cached_object);
            Some(lookup_result.map(|ProvidedValue { text, marked_file }| {
                keys_with_mark.extend(marked_file.map(|file| (key.clone(), file)));
                text
            }))
        });
        failures.extend(failure.map(|reason| (key.clone(), reason)));
        properties.insert(key, resolved_value);
    };
    let needs_kubernetes = |value: &str| {
        let mut uses_kubernetes = false;
        substitute_variables(value, |variable| {
            let provider = providers.get(variable.provider);
            uses_kubernetes |= matches!(provider, Some(ConfigProvider::Kubernetes(_)));
            None
        });
        uses_kubernetes
    };
    let (kubernetes_keys, local_keys): (Vec<String>, Vec<String>) =
        properties.keys().cloned().partition(|key| needs_kubernetes(&properties[key]));
    local_keys.into_iter().for_each(|key| replace(properties, key));
    let is_used = used_key_filter(properties);
    kubernetes_keys.into_iter().filter(|key| is_used(key)).for_each(|key| replace(properties, key));
    if let Some((key, reason)) = failures.into_iter().find(|(key, _)| is_used(key)) {
        return Err(format!(
            "{key}: {reason}; write the value itself, or set {}",
            supported_keys::environment_name(&key)
        ));
    }
    let note = |(key, file): (String, PathBuf)| {
        format!(
            "{key}: {} begins with a byte order mark, which YAKt removes and Kafka does not, so brokers get \
             another value from it. Save the file as UTF-8 without the mark",
            file.display()
        )
    };
    Ok(keys_with_mark.into_iter().filter(|(key, _)| is_used(key)).map(note).collect())
}

/// Returns which keys YAKt reads with this configuration. Keys for authentication matter only if a listener
/// requires authentication.
fn used_key_filter(properties: &UnresolvedKeys) -> impl Fn(&str) -> bool + use<> {
    let get = |key: &str| properties.get(key).map(String::as_str).unwrap_or_default();
    let names = listeners::parse_names(get("controller.listener.names"));
    let names = names.unwrap_or_else(|_| Settings::default().controller_listener_names);
    let map = properties.get("listener.security.protocol.map");
    let map = map.and_then(|map| listeners::parse_protocols(map).ok());
    let is_plaintext = |name: &String| {
        listeners::protocol_of(name, map.as_ref(), &names)
            .is_none_or(|protocol| protocol == PLAINTEXT)
    };
    // The file of a client has `security.protocol` in the place of listeners.
    let is_secure = !names.iter().all(is_plaintext)
        || get("yakt.http.listeners").contains("https:")
        || properties
            .get("security.protocol")
            .is_some_and(|protocol| !protocol.trim().eq_ignore_ascii_case(PLAINTEXT));
    let prefixes = names.iter().map(|name| format!("listener.name.{}.", name.to_lowercase()));
    let prefixes: Vec<String> = prefixes.chain(["ssl.".to_owned(), "sasl.".to_owned()]).collect();
    move |key| {
        supported_keys::find(key).is_some()
            || is_secure && prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

/// `${provider:path:key}`, or without a path `${provider:key}`.
#[derive(Clone, Copy)]
struct Variable<'a> {
    text: &'a str,
    provider: &'a str,
    path: &'a str,
    key: &'a str,
}

impl<'a> Variable<'a> {
    /// `text` begins with `${`; the variable ends at the next closing brace.
    fn parse(text: &'a str) -> Option<Self> {
        let text = &text[..=text.find('}')?];
        let (provider, remaining_text) = text[2..text.len() - 1].split_once(':')?;
        let (path, key) = remaining_text.split_once(':').unwrap_or(("", remaining_text));
        Some(Self { text, provider, path, key })
    }
}

/// Replaces the variables of a value. `lookup` returns `None` for an unknown provider. Replaced text is not
/// searched for variables again. The second result is the first error.
fn substitute_variables(
    value: &str,
    mut lookup: impl FnMut(Variable<'_>) -> Option<Result<String, String>>,
) -> (String, Option<String>) {
    let mut resolved_value = String::new();
    let mut remaining_text = value;
    let mut failure = None;
    while let Some(start) = remaining_text.find("${") {
        resolved_value.push_str(&remaining_text[..start]);
        remaining_text = &remaining_text[start..];
        let Some(variable) = Variable::parse(remaining_text) else {
            break;
        };
        match lookup(variable) {
            Some(Ok(replacement)) => resolved_value.push_str(&replacement),
            Some(Err(reason)) => {
                resolved_value.push_str(variable.text);
                failure.get_or_insert_with(|| {
                    format!("{} cannot be resolved: {reason}", variable.text)
                });
            }
            None => resolved_value.push_str(variable.text),
        }
        remaining_text = &remaining_text[variable.text.len()..];
    }
    resolved_value.push_str(remaining_text);
    (resolved_value, failure)
}

/// A config provider with its restrictions.
enum ConfigProvider {
    /// `FileConfigProvider`: the path is that of a properties file.
    File(AllowedPaths),
    /// `DirectoryConfigProvider`: the path is a directory, and the key the name of a file in it.
    Directory(AllowedPaths),
    /// `EnvVarConfigProvider`: the key is an environment variable.
    Environment(Option<JavaRegex>),
    /// Strimzi's providers: the path is that of a Secret or a ConfigMap.
    Kubernetes(KubernetesProvider),
    /// The provider cannot be used, for this reason.
    Invalid(String),
}

/// The value of a variable.
struct ProvidedValue {
    text: String,
    /// Its file, if that has a byte order mark, which Java reads as a part of the value or of its key.
    marked_file: Option<PathBuf>,
}

impl From<String> for ProvidedValue {
    fn from(text: String) -> Self {
        Self { text, marked_file: None }
    }
}

/// `allowed.paths`: only files below these paths are read. Without the key, all files are allowed.
struct AllowedPaths(Option<Vec<PathBuf>>);

impl ConfigProvider {
    fn from_properties(name: &str, properties: &UnresolvedKeys) -> Self {
        let class_key = format!("config.providers.{name}.class");
        let parameter = |param: &str| {
            let value = properties.get(&format!("config.providers.{name}.param.{param}"));
            value.map(|value| value.trim()).filter(|value| !value.is_empty())
        };
        let allowed_paths = || {
            let list = parameter("allowed.paths")
                .map(|list| list.split(',').map(|path| normalize_path(path.trim())));
            AllowedPaths(list.map(Iterator::collect))
        };
        let class = properties.get(&class_key).map(|class| class.trim()).unwrap_or_default();
        if let Some(provider) = KubernetesProvider::from_class(class, parameter("separator")) {
            return Self::Kubernetes(provider);
        }
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => Self::File(allowed_paths()),
            Some("DirectoryConfigProvider") => Self::Directory(allowed_paths()),
            Some("EnvVarConfigProvider") => {
                match parameter("allowlist.pattern").map(JavaRegex::of_java).transpose() {
                    Ok(pattern) => Self::Environment(pattern),
                    Err(reason) => Self::Invalid(format!(
                        "config.providers.{name}.param.allowlist.pattern: {reason}"
                    )),
                }
            }
            _ if class.is_empty() => Self::Invalid(format!("{class_key} is not set")),
            _ => Self::Invalid(format!(
                "{class_key}={class}: YAKt has only Kafka's own FileConfigProvider, DirectoryConfigProvider and \
                 EnvVarConfigProvider, and Strimzi's for Kubernetes"
            )),
        }
    }

    fn lookup_value(
        &self,
        variable: Variable<'_>,
        environment: &BTreeMap<String, String>,
        objects: ObjectReader<'_>,
    ) -> Result<ProvidedValue, String> {
        let Variable { path, key, .. } = variable;
        match self {
            Self::Invalid(reason) => Err(reason.clone()),
            Self::Kubernetes(provider) => {
                let entries = objects(&provider.object_reference(path)?)?;
                provider.matching_values(&entries, key).map(ProvidedValue::from)
            }
            Self::Environment(pattern) => {
                if pattern.as_ref().is_some_and(|pattern| !pattern.whole.is_match(key)) {
                    return Err(format!("allowlist.pattern excludes {key}"));
                }
                let value = environment.get(key).filter(|_| path.is_empty());
                let value = value.ok_or("there is no such variable in the environment")?;
                check_not_replaced(value).map_err(|error| error.to_string())?;
                Ok(value.clone().into())
            }
            Self::File(allowed_paths) => {
                let file = Path::new(path);
                let bytes = allowed_paths.read_file(file)?;
                let content = normalization::decode_lossily(&bytes);
                let lines =
                    properties::lines(&content).map_err(|error| format!("{path}: {error:#}"))?;
                let entries = lines.into_iter().enumerate();
                let mut entries = entries.filter_map(|(index, line)| Some((index, line.entry?)));
                let (index, (_, text)) = entries
                    .rfind(|(_, (name, _))| name == key)
                    .ok_or_else(|| format!("{path} has no key {key}"))?;
                check_not_replaced(&text).map_err(|error| text_error(file, error))?;
                let is_after_mark = normalization::has_byte_order_mark(&bytes) && index == 0;
                Ok(ProvidedValue { text, marked_file: is_after_mark.then(|| file.to_owned()) })
            }
            Self::Directory(allowed_paths) => {
                if key.is_empty()
                    || Path::new(key).components().count() != 1
                    || normalize_path(key).as_os_str().is_empty()
                {
                    return Err("its last part must be the name of a file".to_owned());
                }
                let file = Path::new(path).join(key);
                let bytes = allowed_paths.read_file(&file)?;
                let has_mark = normalization::has_byte_order_mark(&bytes);
                let text =
                    normalization::decode(&bytes).map_err(|error| text_error(&file, error))?;
                Ok(ProvidedValue { text, marked_file: has_mark.then_some(file) })
            }
        }
    }
}

impl AllowedPaths {
    fn read_file(&self, path: &Path) -> Result<Vec<u8>, String> {
        let normalized_path = normalize_path(path);
        if self.0.as_ref().is_some_and(|allowed_paths| {
            !allowed_paths.iter().any(|prefix| normalized_path.starts_with(prefix))
        }) {
            return Err(format!("allowed.paths excludes {}", path.display()));
        }
        read_bounded(path, FILE_BYTES_MAX)
            .map_err(|error| format!("{} cannot be read: {error}", path.display()))
    }
}

fn text_error(path: &Path, error: InvalidText) -> String {
    format!("{}: {error}", path.display())
}

/// Removes `.` and `..` without accessing the disk.
fn normalize_path(path: impl AsRef<Path>) -> PathBuf {
    let mut normalized_path = PathBuf::new();
    for part in path.as_ref().components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => {
                normalized_path.pop();
            }
            part => normalized_path.push(part),
        }
    }
    normalized_path
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The result of `value` in this key, with providers for a directory that the texts call DIR.
    fn resolve_value(key: &str, value: &str, extra_lines: &str) -> Result<String, String> {
        resolve_with_notes(key, value, extra_lines).map(|(value, _)| value)
    }

    fn resolve_with_notes(
        key: &str,
        value: &str,
        extra_lines: &str,
    ) -> Result<(String, Vec<String>), String> {
        let directory = tempfile::tempdir().unwrap();
        let dir_path = directory.path().display().to_string();
        fs::create_dir(directory.path().join("secrets")).unwrap();
        fs::write(directory.path().join("secrets/a.properties"), "pw = s\\u00e4fe: x\nü=1\n")
            .unwrap();
        fs::write(directory.path().join("secrets/tls.key"), "one\ntwo\n").unwrap();
        for (name, bytes) in [
            ("latin-1", &b"# f\xfcr\npw=gr\xfcn\nascii=green"[..]),
            ("marked", "\u{feff}pw=grün\r\nsecond=2".as_bytes()),
            ("utf-16", b"\xff\xfep\0w\0=\0\xfc\0"),
        ] {
            fs::write(directory.path().join(name), bytes).unwrap();
        }
        let text = format!(
            "config.providers=file, dir,env,vault,none,secrets
            config.providers.secrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
            config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
            config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
            config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
            config.providers.vault.class=com.example.Vault
            {extra_lines}
            {key}={value}"
        );
        let text = text.replace("DIR", &dir_path);
        let entries = text.lines().filter_map(|line| line.trim().split_once('='));
        let mut properties: UnresolvedKeys =
            entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let environment = [("PASSWORD", "${env:PASSWORD}!"), ("LATIN_1", "gr\u{fffd}n")];
        let environment = environment.map(|(name, value)| (name.into(), value.into())).into();
        let result = resolve(&mut properties, &environment, &|object| match object.name.as_str() {
            "tls" => Ok([("a.key", "${env:PASSWORD}"), ("b.p12", "0\u{fffd}")]
                .map(|(name, value)| (name.into(), value.into()))
                .into()),
            _ => Err(format!("{object} does not exist")),
        });
        let shorten = |text: &String| text.replace(&dir_path, "DIR");
        let notes = result.map_err(|reason| shorten(&reason))?;
        Ok((shorten(&properties[key]), notes.iter().map(shorten).collect()))
    }

    #[test]
    fn variables_are_resolved_by_each_provider() {
        for (value, expected) in [
            ("${file:DIR/secrets/a.properties:pw}", "säfe: x"),
            ("a${file:DIR/secrets/a.properties:ü}b${env:PASSWORD}c", "a1b${env:PASSWORD}!c"),
            ("${dir:DIR/secrets:tls.key}", "one\ntwo\n"),
            ("${env::PASSWORD}", "${env:PASSWORD}!"),
            ("${secrets:kafka/tls:a.*}${env:PASSWORD}", "${env:PASSWORD}${env:PASSWORD}!"),
            ("${file:DIR/latin-1:ascii}", "green"),
            // Not variables of a provider, so they stay text.
            ("${x:y} ${HOME} ${", "${x:y} ${HOME} ${"),
        ] {
            assert_eq!(resolve_value("log.dirs", value, "").as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn unresolved_variable_fails_only_in_used_keys() {
        for (value, extra_lines, reason) in [
            (
                "${vault:a:b}",
                "",
                "config.providers.vault.class=com.example.Vault: YAKt has only Kafka's own",
            ),
            (
                "${none:a}",
                "",
                "config.providers.none.class is not set; write the value itself, or set KAFKA_LOG_DIRS",
            ),
            ("${file:DIR/secrets/a.properties:x}", "", "DIR/secrets/a.properties has no key x"),
            ("${file:DIR/b:x}", "", "DIR/b cannot be read: No such file"),
            ("${dir:DIR/secrets:../a}", "", "its last part must be the name of a file"),
            ("${dir:DIR/secrets:..}", "", "its last part must be the name of a file"),
            ("${file:DIR/latin-1:pw}", "", "DIR/latin-1: it is not in UTF-8"),
            ("${dir:DIR:latin-1}", "", "DIR/latin-1: it is not in UTF-8"),
            ("${env:LATIN_1}", "", "it is not in UTF-8"),
            ("${secrets:kafka/tls:*}", "", "b.p12: it is not in UTF-8"),
            ("${env:NOBODY}", "", "there is no such variable in the environment"),
            ("${secrets:kafka/other:a.key}", "", "Secret kafka/other does not exist"),
            ("${secrets:Kafka:a.key}", "", "Kafka is not the name of a Secret, or NAMESPACE/NAME"),
            (
                "${dir:DIR/open/../secrets:tls.key}",
                "config.providers.dir.param.allowed.paths=/srv,DIR/open",
                "allowed.paths excludes DIR/open/../secrets/tls.key",
            ),
            (
                "${env:PASSWORD}",
                "config.providers.env.param.allowlist.pattern=PASS|WORD",
                "allowlist.pattern excludes PASSWORD",
            ),
        ] {
            let variable = &value[..=value.find('}').unwrap()];
            let expected = format!("log.dirs: {variable} cannot be resolved: {reason}");
            let error = resolve_value("log.dirs", value, extra_lines).expect_err(value);
            assert!(error.starts_with(&expected), "{error}");
            // YAKt does not read the key, or the listener uses no certificate.
            assert_eq!(resolve_value("ssl.key.password", value, extra_lines).as_deref(), Ok(value));
            assert!(
                resolve_value("listener.name.external.ssl.key.password", value, extra_lines)
                    .is_ok()
            );
        }
        let ssl_config =
            "controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:SSL";
        for key in ["ssl.key.password", "listener.name.controller.ssl.key.password"] {
            assert!(resolve_value(key, "${vault:a:b}", ssl_config).unwrap_err().starts_with(key));
        }
        assert!(
            resolve_value("listener.name.external.ssl.key.password", "${vault:a:b}", ssl_config)
                .is_ok()
        );
        let allowed_paths_line = "config.providers.dir.param.allowed.paths=DIR/secrets";
        assert!(
            resolve_value("log.dirs", "${dir:DIR/secrets:tls.key}", allowed_paths_line).is_ok()
        );
    }

    #[test]
    fn byte_order_mark_is_removed_with_a_note_if_kafka_reads_another_value() {
        for (variable, expected, noted_file) in [
            ("${dir:DIR:marked}", "pw=grün\r\nsecond=2", Some("marked")),
            ("${dir:DIR:utf-16}", "pw=ü", Some("utf-16")),
            ("${file:DIR/marked:pw}", "grün", Some("marked")),
            ("${file:DIR/marked:second}", "2", None),
            ("${dir:DIR/secrets:tls.key}", "one\ntwo\n", None),
        ] {
            let (value, notes) = resolve_with_notes("log.dirs", variable, "").expect(variable);
            assert_eq!(value, expected);
            let subjects = notes.iter().filter_map(|note| note.split_once(" begins with a byte"));
            assert_eq!(
                subjects.map(|(subject, _)| subject.to_owned()).collect::<Vec<_>>(),
                Vec::from_iter(noted_file.map(|name| format!("log.dirs: DIR/{name}")))
            );
            let (_, notes) = resolve_with_notes("ssl.key.password", variable, "").expect(variable);
            assert!(notes.is_empty(), "YAKt does not read the key: {notes:?}");
        }
    }

    #[test]
    fn client_file_gets_values_from_secrets() {
        let mut properties: UnresolvedKeys = [
            ("config.providers", "secrets"),
            ("config.providers.secrets.class", "io.strimzi.kafka.KubernetesSecretConfigProvider"),
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", "${secrets:kafka/ca:ca.crt}"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
        let secret = |_: &ObjectReference| Ok([("ca.crt".to_owned(), "PEM".to_owned())].into());
        assert_eq!(resolve(&mut properties, &BTreeMap::new(), &secret), Ok(Vec::new()));
        assert_eq!(properties["ssl.truststore.certificates"], "PEM");
    }
}
