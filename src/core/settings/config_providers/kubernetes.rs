//! The config providers of Strimzi for Kubernetes: values from Secrets and ConfigMaps
//! (`io.strimzi.kafka.KubernetesSecretConfigProvider`, kafka-kubernetes-config-provider 1.2.2).
//!
//! The path of a variable is `NAMESPACE/NAME`, or `NAME` in the pod's own namespace. Its key is a glob pattern: the values of
//! all entries that match it are joined in the order of their names.

use std::collections::BTreeMap;
use std::fmt;

use globset::GlobBuilder;

use crate::base::text::normalization::check_not_replaced;

const PACKAGE: &str = "io.strimzi.kafka.";

/// Reads the entries of an object from the Kubernetes API. An error is a clause for a sentence.
pub(crate) type ObjectReader<'a> =
    &'a dyn Fn(&ObjectReference) -> Result<BTreeMap<String, String>, String>;

/// A Secret or a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectReference {
    /// Its kind.
    pub kind: ObjectKind,
    /// `None`: the namespace of this pod.
    pub namespace: Option<String>,
    /// Its name.
    pub name: String,
}

/// The kinds of objects that hold configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKind {
    /// Its values are encoded in base64.
    Secret,
    /// Its values are text.
    ConfigMap,
}

/// Such as `Secret kafka/certificates`.
impl fmt::Display for ObjectReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, namespace, name } = self;
        match namespace {
            Some(namespace) => write!(f, "{kind:?} {namespace}/{name}"),
            None => write!(f, "{kind:?} {name}"),
        }
    }
}

/// One of the two providers.
pub(super) struct KubernetesProvider {
    kind: ObjectKind,
    /// Separates the values if several entries match.
    separator: String,
}

impl KubernetesProvider {
    /// The provider of this Java class, if it is one of them.
    pub(super) fn from_class(class: &str, separator: Option<&str>) -> Option<Self> {
        let kind = match class.strip_prefix(PACKAGE)? {
            "KubernetesSecretConfigProvider" => ObjectKind::Secret,
            "KubernetesConfigMapConfigProvider" => ObjectKind::ConfigMap,
            _ => return None,
        };
        Some(Self { kind, separator: separator.unwrap_or("\n").to_owned() })
    }

    /// The object that a variable with this path means.
    pub(super) fn object_reference(&self, path: &str) -> Result<ObjectReference, String> {
        let (namespace, name) = match path.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, path),
        };
        let is_name = |text: &str| {
            let is_allowed_byte = |byte: u8| {
                byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(&byte)
            };
            !text.is_empty()
                && text.bytes().all(is_allowed_byte)
                && !text.bytes().all(|byte| byte == b'.')
        };
        if !is_name(name) || !namespace.is_none_or(is_name) {
            return Err(format!("{path} is not the name of a {:?}, or NAMESPACE/NAME", self.kind));
        }
        Ok(ObjectReference {
            kind: self.kind,
            namespace: namespace.map(str::to_owned),
            name: name.to_owned(),
        })
    }

    /// The values of the entries that match this key. Without a match the value is empty, as in Strimzi's provider.
    pub(super) fn matching_values(
        &self,
        entries: &BTreeMap<String, String>,
        key: &str,
    ) -> Result<String, String> {
        let pattern = GlobBuilder::new(key).literal_separator(true).backslash_escape(true).build();
        let pattern = pattern.map_err(|error| error.to_string())?.compile_matcher();
        let mut values = Vec::new();
        // Other entries may be binary, such as key stores.
        for (name, value) in entries.iter().filter(|(name, _)| pattern.is_match(name)) {
            check_not_replaced(value).map_err(|error| format!("{name}: {error}"))?;
            values.push(value.as_str());
        }
        Ok(values.join(&self.separator))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kubernetes_provider(class: &str, separator: Option<&str>) -> KubernetesProvider {
        KubernetesProvider::from_class(&format!("{PACKAGE}{class}"), separator)
            .expect("a known class")
    }

    /// The expected values are those of Strimzi's provider 1.2.2.
    #[test]
    fn key_is_a_glob_over_entry_names() {
        let entries = [("b.crt", "B"), ("a.crt", "A"), ("a.key", "K"), ("c", "C"), ("a-b.crt", "")];
        let entries = entries.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let secret = kubernetes_provider("KubernetesSecretConfigProvider", None);
        for (key, expected) in [
            ("a.crt", "A"),
            ("*.crt", "\nA\nB"),
            ("?.crt", "A\nB"),
            ("[ab].crt", "A\nB"),
            ("[!a].crt", "B"),
            ("a.{key,crt}", "A\nK"),
            ("a\\.crt", "A"),
            ("A.crt", ""),
            ("missing", ""),
        ] {
            assert_eq!(secret.matching_values(&entries, key).as_deref(), Ok(expected), "{key}");
        }
        let config_map = kubernetes_provider("KubernetesConfigMapConfigProvider", Some(";"));
        assert_eq!(config_map.matching_values(&entries, "?.*").as_deref(), Ok("A;K;B"));
        assert!(secret.matching_values(&entries, "[a").is_err());
    }

    #[test]
    fn path_is_parsed_as_object_reference() {
        let secret = kubernetes_provider("KubernetesSecretConfigProvider", None);
        let display = |path| secret.object_reference(path).map(|object| object.to_string());
        assert_eq!(display("kafka/tls.1").as_deref(), Ok("Secret kafka/tls.1"));
        assert_eq!(display("tls").as_deref(), Ok("Secret tls"));
        for path in ["", "/a", "a/", "a/b/c", "a/../b", "..", "A", "a b", "a?x", "a%2f"] {
            assert!(display(path).is_err(), "{path}");
        }
    }

    #[test]
    fn unknown_provider_class_is_not_matched() {
        for class in ["KubernetesSecretConfigProvider", "io.strimzi.kafka.EnvVarConfigProvider"] {
            assert!(KubernetesProvider::from_class(class, None).is_none());
        }
    }
}
