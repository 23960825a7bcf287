//! Config providers: replaces `${provider:path:key}` in any value, once at start, with the providers of
//! `config.providers` (`ConfigTransformer`, 4.3.1).

pub mod kubernetes;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use super::java_regex::JavaRegex;
use super::{Settings, listeners, properties, supported_keys};
use crate::ids::SECURITY_PROTOCOLS;
use crate::text_normalization::{self, Text};
use kubernetes::{KubernetesProvider, ObjectReader, ObjectReference};

const PLAINTEXT: &str = SECURITY_PROTOCOLS[0];
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// Largest file in which values are looked up.
const FILE_BYTES_MAX: u64 = 1 << 20;

type UnresolvedKeys = BTreeMap<String, String>;

/// The objects that have been read from the Kubernetes API so far.
type ObjectsRead = RefCell<BTreeMap<ObjectReference, Result<BTreeMap<String, String>, String>>>;

/// Replaces the variables. One that cannot be looked up stays unchanged, as in Kafka, unless YAKt reads the
/// key: then it is an error, a sentence that names key, variable and reason. Kubernetes is asked only for keys
/// that YAKt reads.
pub fn resolve(
    given: &mut UnresolvedKeys,
    environment: &BTreeMap<String, String>,
    objects: ObjectReader<'_>,
) -> Result<(), String> {
    let names = given
        .get("config.providers")
        .map(String::as_str)
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    let providers: BTreeMap<String, ConfigProvider> = names
        .filter(|name| !name.is_empty())
        .map(|name| (name.to_owned(), ConfigProvider::named(name, given)))
        .collect();
    if providers.is_empty() {
        return Ok(());
    }
    let read = ObjectsRead::default();
    let read_once = |object: &ObjectReference| {
        read.borrow_mut().entry(object.clone()).or_insert_with(|| objects(object)).clone()
    };
    let mut failures = Vec::new();
    let mut replace = |given: &mut UnresolvedKeys, key: String| {
        let (filled, failure) = fill(&given[&key], |variable| {
            let provider = providers.get(variable.provider)?;
            Some(provider.get(variable, environment, &read_once))
        });
        failures.extend(failure.map(|why| (key.clone(), why)));
        given.insert(key, filled);
    };
    let needs_kubernetes = |value: &str| {
        let found = Cell::new(false);
        fill(value, |variable| {
            let provider = providers.get(variable.provider);
            found.set(found.get() || matches!(provider, Some(ConfigProvider::Kubernetes(_))));
            None
        });
        found.get()
    };
    let (remote, local): (Vec<String>, Vec<String>) =
        given.keys().cloned().partition(|key| needs_kubernetes(&given[key]));
    local.into_iter().for_each(|key| replace(given, key));
    let is_read = reader(given);
    remote.into_iter().filter(|key| is_read(key)).for_each(|key| replace(given, key));
    match failures.into_iter().find(|(key, _)| is_read(key)) {
        None => Ok(()),
        Some((key, why)) => Err(format!(
            "{key}: {why}; write the value itself, or set {}",
            supported_keys::environment_name(&key)
        )),
    }
}

/// Returns which keys YAKt reads with this configuration. Keys for authentication matter only if a listener
/// requires authentication.
fn reader(given: &UnresolvedKeys) -> impl Fn(&str) -> bool + use<> {
    let get = |key: &str| given.get(key).map(String::as_str).unwrap_or_default();
    let names = listeners::parse_names(get("controller.listener.names"));
    let names = names.unwrap_or_else(|_| Settings::default().controller_listener_names);
    let map = given.get("listener.security.protocol.map");
    let map = map.and_then(|map| listeners::parse_protocols(map).ok());
    let is_plain = |name: &String| {
        listeners::protocol_of(name, map.as_ref(), &names).is_none_or(|it| it == PLAINTEXT)
    };
    // The file of a client has `security.protocol` in the place of listeners.
    let is_secure = !names.iter().all(is_plain)
        || get("yakt.http.listeners").contains("https:")
        || given
            .get("security.protocol")
            .is_some_and(|it| !it.trim().eq_ignore_ascii_case(PLAINTEXT));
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
    fn read(text: &'a str) -> Option<Self> {
        let text = &text[..=text.find('}')?];
        let (provider, rest) = text[2..text.len() - 1].split_once(':')?;
        let (path, key) = rest.split_once(':').unwrap_or(("", rest));
        Some(Self { text, provider, path, key })
    }
}

/// Replaces the variables of a value. `look_up` returns `None` for an unknown provider. Replaced text is not
/// searched for variables again. The second result is the first error.
fn fill(
    value: &str,
    look_up: impl Fn(Variable<'_>) -> Option<Result<String, String>>,
) -> (String, Option<String>) {
    let (mut filled, mut rest, mut failure) = (String::new(), value, None);
    while let Some(start) = rest.find("${") {
        filled.push_str(&rest[..start]);
        rest = &rest[start..];
        let Some(variable) = Variable::read(rest) else {
            break;
        };
        match look_up(variable) {
            Some(Ok(found)) => filled.push_str(&found),
            Some(Err(why)) => {
                filled.push_str(variable.text);
                failure
                    .get_or_insert_with(|| format!("{} cannot be resolved: {why}", variable.text));
            }
            None => filled.push_str(variable.text),
        }
        rest = &rest[variable.text.len()..];
    }
    filled.push_str(rest);
    (filled, failure)
}

/// A config provider with its restrictions.
enum ConfigProvider {
    /// `FileConfigProvider`: the path is that of a properties file.
    File(Allowed),
    /// `DirectoryConfigProvider`: the path is a directory, and the key the name of a file in it.
    Directory(Allowed),
    /// `EnvVarConfigProvider`: the key is an environment variable.
    Environment(Option<JavaRegex>),
    /// Strimzi's providers: the path is that of a Secret or a ConfigMap.
    Kubernetes(KubernetesProvider),
    /// The provider cannot be used, for this reason.
    None(String),
}

/// `allowed.paths`: only files below these paths are read. Without the key, all files are allowed.
struct Allowed(Option<Vec<PathBuf>>);

impl ConfigProvider {
    fn named(name: &str, given: &UnresolvedKeys) -> Self {
        let class_key = format!("config.providers.{name}.class");
        let parameter = |name_of: &str| {
            let value = given.get(&format!("config.providers.{name}.param.{name_of}"));
            value.map(|value| value.trim()).filter(|value| !value.is_empty())
        };
        let allowed = || {
            let list = parameter("allowed.paths")
                .map(|list| list.split(',').map(|path| normal(path.trim())));
            Allowed(list.map(Iterator::collect))
        };
        let class = given.get(&class_key).map(|class| class.trim()).unwrap_or_default();
        if let Some(provider) = KubernetesProvider::of_class(class, parameter("separator")) {
            return Self::Kubernetes(provider);
        }
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => Self::File(allowed()),
            Some("DirectoryConfigProvider") => Self::Directory(allowed()),
            Some("EnvVarConfigProvider") => {
                match parameter("allowlist.pattern").map(JavaRegex::of_java).transpose() {
                    Ok(pattern) => Self::Environment(pattern),
                    Err(why) => Self::None(format!(
                        "config.providers.{name}.param.allowlist.pattern: {why}"
                    )),
                }
            }
            _ if class.is_empty() => Self::None(format!("{class_key} is not set")),
            _ => Self::None(format!(
                "{class_key}={class}: YAKt has only Kafka's own FileConfigProvider, DirectoryConfigProvider and \
                 EnvVarConfigProvider, and Strimzi's for Kubernetes"
            )),
        }
    }

    fn get(
        &self,
        variable: Variable<'_>,
        environment: &BTreeMap<String, String>,
        objects: ObjectReader<'_>,
    ) -> Result<String, String> {
        let Variable { path, key, .. } = variable;
        match self {
            Self::None(why) => Err(why.clone()),
            Self::Kubernetes(provider) => provider.value(&objects(&provider.object(path)?)?, key),
            Self::Environment(pattern) => {
                if pattern.as_ref().is_some_and(|pattern| !pattern.whole.is_match(key)) {
                    return Err(format!("allowlist.pattern excludes {key}"));
                }
                let value = environment.get(key).filter(|_| path.is_empty());
                value
                    .cloned()
                    .ok_or_else(|| "there is no such variable in the environment".to_owned())
            }
            Self::File(allowed) => {
                let text = allowed.read(Path::new(path))?;
                let lines =
                    properties::lines(&text).map_err(|error| format!("{path}: {error:#}"))?;
                let mut entries = lines.into_iter().filter_map(|line| line.entry);
                let value = entries.rfind(|(name, _)| name == key);
                value.map(|(_, value)| value).ok_or_else(|| format!("{path} has no key {key}"))
            }
            Self::Directory(allowed) => {
                if key.is_empty()
                    || Path::new(key).components().count() != 1
                    || normal(key).as_os_str().is_empty()
                {
                    return Err("its last part must be the name of a file".to_owned());
                }
                allowed.read(&Path::new(path).join(key))
            }
        }
    }
}

impl Allowed {
    fn read(&self, path: &Path) -> Result<String, String> {
        let whole = normal(path);
        if self.0.as_ref().is_some_and(|allowed| !allowed.iter().any(|it| whole.starts_with(it))) {
            return Err(format!("allowed.paths excludes {}", path.display()));
        }
        let mut bytes = Vec::new();
        let read =
            |bytes: &mut Vec<u8>| File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(bytes);
        read(&mut bytes).map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(format!("{} has more than {FILE_BYTES_MAX} bytes", path.display()));
        }
        match text_normalization::read(&bytes) {
            Ok(Text::Letters(letters)) => Ok(letters),
            Ok(Text::Bytes(bytes)) => Ok(String::from_utf8_lossy(bytes).into_owned()),
            Err(error) => Err(format!("{}: {error}", path.display())),
        }
    }
}

/// Removes `.` and `..` without accessing the disk.
fn normal(path: impl AsRef<Path>) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.as_ref().components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => {
                normal.pop();
            }
            part => normal.push(part),
        }
    }
    normal
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// The result of `value` in this key, with providers for a directory that the texts call DIR.
    fn filled(key: &str, value: &str, more: &str) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let place = directory.path().display().to_string();
        fs::create_dir(directory.path().join("secrets")).unwrap();
        fs::write(directory.path().join("secrets/a.properties"), "pw = s\\u00e4fe: x\nü=1\n")
            .unwrap();
        fs::write(directory.path().join("secrets/tls.key"), "one\ntwo\n").unwrap();
        let text = format!(
            "config.providers=file, dir,env,vault,none,secrets
            config.providers.secrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
            config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
            config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
            config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
            config.providers.vault.class=com.example.Vault
            {more}
            {key}={value}"
        );
        let text = text.replace("DIR", &place);
        let entries = text.lines().filter_map(|line| line.trim().split_once('='));
        let mut given: UnresolvedKeys =
            entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let environment = [("PASSWORD".to_owned(), "${env:PASSWORD}!".to_owned())].into();
        let result = resolve(&mut given, &environment, &|object| match object.name.as_str() {
            "tls" => Ok([("a.key".to_owned(), "${env:PASSWORD}".to_owned())].into()),
            _ => Err(format!("{object} does not exist")),
        });
        result.map(|()| given[key].replace(&place, "DIR")).map_err(|why| why.replace(&place, "DIR"))
    }

    #[test]
    fn values_come_from_where_they_are() {
        for (value, expected) in [
            ("${file:DIR/secrets/a.properties:pw}", "säfe: x"),
            ("a${file:DIR/secrets/a.properties:ü}b${env:PASSWORD}c", "a1b${env:PASSWORD}!c"),
            ("${dir:DIR/secrets:tls.key}", "one\ntwo\n"),
            ("${env::PASSWORD}", "${env:PASSWORD}!"),
            ("${secrets:kafka/tls:a.*}${env:PASSWORD}", "${env:PASSWORD}${env:PASSWORD}!"),
            // Not variables of a provider, so they stay text.
            ("${x:y} ${HOME} ${", "${x:y} ${HOME} ${"),
        ] {
            assert_eq!(filled("log.dirs", value, "").as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn what_cannot_be_looked_up_matters_where_it_is_read() {
        for (value, more, why) in [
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
            let expected = format!("log.dirs: {variable} cannot be resolved: {why}");
            let error = filled("log.dirs", value, more).expect_err(value);
            assert!(error.starts_with(&expected), "{error}");
            // YAKt does not read the key, or the listener uses no certificate.
            assert_eq!(filled("ssl.key.password", value, more).as_deref(), Ok(value));
            assert!(filled("listener.name.external.ssl.key.password", value, more).is_ok());
        }
        let secure =
            "controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:SSL";
        for key in ["ssl.key.password", "listener.name.controller.ssl.key.password"] {
            assert!(filled(key, "${vault:a:b}", secure).unwrap_err().starts_with(key));
        }
        assert!(filled("listener.name.external.ssl.key.password", "${vault:a:b}", secure).is_ok());
        let allowed = "config.providers.dir.param.allowed.paths=DIR/secrets";
        assert!(filled("log.dirs", "${dir:DIR/secrets:tls.key}", allowed).is_ok());
    }

    #[test]
    fn client_file_gets_values_from_secrets() {
        let mut given: UnresolvedKeys = [
            ("config.providers", "secrets"),
            ("config.providers.secrets.class", "io.strimzi.kafka.KubernetesSecretConfigProvider"),
            ("security.protocol", "SSL"),
            ("ssl.truststore.certificates", "${secrets:kafka/ca:ca.crt}"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
        let secret = |_: &ObjectReference| Ok([("ca.crt".to_owned(), "PEM".to_owned())].into());
        assert_eq!(resolve(&mut given, &BTreeMap::new(), &secret), Ok(()));
        assert_eq!(given["ssl.truststore.certificates"], "PEM");
    }
}
