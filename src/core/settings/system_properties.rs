//! Java's system properties, which `KAFKA_OPTS` sets with `-D`, and their expansion in a JAAS file and in its
//! path (`sun.security.util.PropertyExpander`, JDK 17).

use std::collections::BTreeMap;

use crate::base::text::normalization::check_not_replaced;

/// The system properties that Kafka's process would have. The values can be passwords.
pub(super) struct SystemProperties(BTreeMap<String, String>);

impl SystemProperties {
    /// The properties that describe the user and the system, and those of `KAFKA_OPTS`. Kafka's scripts split that variable
    /// at blanks, and keep its quotes. If a property is set twice, the last value applies.
    pub(super) fn from_environment(environment: &BTreeMap<String, String>) -> Self {
        let variable = |name: &str| environment.get(name).map(String::as_str);
        let directory = std::env::current_dir().ok();
        let predefined = [
            ("file.separator", Some("/")),
            ("path.separator", Some(":")),
            ("user.dir", directory.as_ref().and_then(|directory| directory.to_str())),
            ("user.home", variable("HOME")),
            ("user.name", variable("USER")),
        ];
        let predefined = predefined.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let options = variable("KAFKA_OPTS").unwrap_or_default().split_ascii_whitespace();
        let definitions = options.filter_map(|option| option.strip_prefix("-D"));
        let definitions = definitions.map(|text| text.split_once('=').unwrap_or((text, "")));
        let properties = predefined.chain(definitions);
        Self(properties.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// The value of this property.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Replaces `${name}` with the value of that property, and `${/}` with a slash. `${{...}}` and a `${` that is not
    /// closed stay unchanged. The error does not name the property, because the text may be meant as a password.
    pub(super) fn expand(&self, text: &str) -> Result<String, String> {
        let mut expanded_text = String::new();
        let mut remaining_text = text;
        while let Some((before, after)) = remaining_text.split_once("${") {
            let is_literal = after.starts_with('{');
            let Some((name, after)) = after.split_once(if is_literal { "}}" } else { "}" }) else {
                break;
            };
            if is_literal {
                expanded_text += &remaining_text[..remaining_text.len() - after.len()];
            } else {
                expanded_text.extend([before, self.replacement(name)?]);
            }
            remaining_text = after;
        }
        expanded_text += remaining_text;
        if expanded_text.is_empty() && !text.is_empty() {
            return Err(
                "the system property in it is empty; give it a value in KAFKA_OPTS".to_owned()
            );
        }
        Ok(expanded_text)
    }

    fn replacement(&self, name: &str) -> Result<&str, &'static str> {
        let value = if name == "/" { Some("/") } else { self.get(name) };
        let value = value
            .ok_or("a system property ${NAME} in it is not set; add -DNAME=VALUE to KAFKA_OPTS")?;
        check_not_replaced(value).or(Err("a system property in it is not in UTF-8"))?;
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> Result<String, String> {
        let options = "-Xmx1g -Da=first\t-Da=A -Dnested=${a} -Dempty= -Dflag\n-Dquoted=\"x=y\" \
                       -Duser.name=set -Dlatin=gr\u{fffd}n";
        let environment = [("KAFKA_OPTS", options), ("HOME", "/home/k"), ("USER", "k")];
        let environment = environment.map(|(name, value)| (name.into(), value.into())).into();
        SystemProperties::from_environment(&environment).expand(text)
    }

    /// The expected values are those of Java 17.
    #[test]
    fn properties_are_expanded_as_in_java() {
        for (text, expected) in [
            ("x${a}y${a}", "xAyA"),
            ("$${a}", "$A"),
            ("${a}${", "A${"),
            ("${{a}}${a}", "${{a}}A"),
            ("${{a}}}${a}", "${{a}}}A"),
            ("${nested}", "${a}"),
            ("${flag}x${empty}", "x"),
            ("${quoted}", "\"x=y\""),
            ("${user.home}${/}${user.name}${file.separator}${path.separator}", "/home/k/set/:"),
        ] {
            assert_eq!(expand(text).as_deref(), Ok(expected), "{text}");
        }
        for text in ["", "pa$$word", "$a", "{a}", "${a", "${{a}}", "${{a}${a}"] {
            assert_eq!(expand(text).as_deref(), Ok(text));
        }
    }

    #[test]
    fn property_without_a_usable_value_is_refused() {
        for (text, expected) in [
            ("the${secret}word", "is not set"),
            ("${}", "is not set"),
            ("${ a}", "is not set"),
            ("${a:default}", "is not set"),
            ("${HOME}", "is not set"),
            ("${empty}", "is empty"),
            ("${flag}", "is empty"),
            ("${latin}", "is not in UTF-8"),
        ] {
            let error = expand(text).expect_err(text);
            assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
