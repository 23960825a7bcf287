//! Login modules with their options, parsed like Java's tokenizer: one in `sasl.jaas.config` (`JaasConfig`, 4.3.1), and the
//! sections of a JAAS file (`sun.security.provider.ConfigFile`).
//!
//! Error messages contain no values, and no word that may be part of one: the second half of an unquoted
//! password with a blank looks like the next option.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// A login module and its options.
#[derive(Clone, PartialEq, Eq)]
pub struct JaasEntry {
    /// The name of the Java class.
    pub module: String,
    options: BTreeMap<String, String>,
}

/// Hides the options, because they contain passwords.
impl fmt::Debug for JaasEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry").field("module", &self.module).finish_non_exhaustive()
    }
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

impl JaasEntry {
    /// Parses `Module flag key="value" ...;`. The error describes the problem without any value.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut tokens = JaasTokenizer::new(text);
        let Some(JaasToken::Word(module)) = tokens.next_token()? else {
            return Err("it must begin with a login module, a Java class".to_owned());
        };
        let entry = Self::parse_after_module(module, &mut tokens)?;
        match tokens.next_token()? {
            None => Ok(entry),
            Some(_) => Err("it must have one login module, and nothing after its ;".to_owned()),
        }
    }

    /// Reads the rest of an entry after its login module, up to the `;`.
    fn parse_after_module(module: String, tokens: &mut JaasTokenizer<'_>) -> Result<Self, String> {
        match tokens.next_token()? {
            Some(JaasToken::Word(flag))
                if FLAGS.iter().any(|known_flag| flag.eq_ignore_ascii_case(known_flag)) => {}
            _ => return Err(format!("one of {} must follow the module", FLAGS.join(", "))),
        }
        let mut options = BTreeMap::new();
        let mut option_count = 0;
        loop {
            match tokens.next_token()? {
                Some(JaasToken::Symbol(';')) => break,
                Some(JaasToken::Word(key)) => {
                    let has_value = tokens.next_token()? == Some(JaasToken::Symbol('='));
                    let Some(JaasToken::Word(value)) = tokens.next_token()?.filter(|_| has_value)
                    else {
                        return Err(invalid_option_error(option_count + 1));
                    };
                    option_count += 1;
                    options.insert(key, value);
                }
                Some(JaasToken::Symbol(_)) => return Err(invalid_option_error(option_count + 1)),
                None => return Err(tokens.unterminated_error()),
            }
        }
        Ok(Self { module, options })
    }

    /// The text that [`Self::parse`] reads as this entry.
    pub fn text(&self) -> String {
        let quote = |text: &str| {
            let escaped_chars = text.chars().map(|ch| match ch {
                '"' | '\\' => format!("\\{ch}"),
                '\n' => "\\n".to_owned(),
                '\r' => "\\r".to_owned(),
                _ => ch.to_string(),
            });
            format!("\"{}\"", escaped_chars.collect::<String>())
        };
        let options = self.options.iter();
        let options = options.map(|(name, value)| format!(" {}={}", quote(name), quote(value)));
        format!("{} required{};", self.module, options.collect::<String>())
    }

    /// This entry with the results of `convert` as its values. The error names the option.
    pub(super) fn map_values(
        &self,
        convert: impl Fn(&str, &str) -> Result<String, String>,
    ) -> Result<Self, String> {
        let options = self.options().map(|(option, value)| match convert(option, value) {
            Ok(value) => Ok((option.to_owned(), value)),
            Err(reason) => Err(format!("option {option}: {reason}")),
        });
        Ok(Self { module: self.module.clone(), options: options.collect::<Result<_, _>>()? })
    }

    /// This entry with those options of a later entry that it lacks.
    pub(super) fn merge(self, later: Self) -> Self {
        Self { options: later.options.into_iter().chain(self.options).collect(), ..self }
    }

    /// The value of this option.
    pub fn get(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(String::as_str)
    }

    /// All options with their values, ordered by name.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(option, value)| (option.as_str(), value.as_str()))
    }
}

/// Reads a JAAS file: the login modules of each section, by its name. The error shows no value.
pub fn sections(text: &str) -> Result<BTreeMap<String, Vec<JaasEntry>>, String> {
    let mut tokens = JaasTokenizer::new(text);
    tokens.is_asterisk_allowed = true;
    let mut sections = BTreeMap::new();
    while let Some(token) = tokens.next_token()? {
        let JaasToken::Word(name) = token else {
            return Err("a section must begin with its name, as in KafkaServer { ... };".to_owned());
        };
        let section_error = |reason: String| format!("section {name}: {reason}");
        if tokens.next_token()? != Some(JaasToken::Symbol('{')) {
            return Err(section_error("a { must follow its name".to_owned()));
        }
        let mut entries = Vec::new();
        loop {
            match tokens.next_token()? {
                Some(JaasToken::Word(module)) => {
                    entries.push(
                        JaasEntry::parse_after_module(module, &mut tokens)
                            .map_err(section_error)?,
                    );
                }
                Some(JaasToken::Symbol('}')) => break,
                _ => {
                    return Err(section_error(
                        "it must have login modules, and a } at its end".to_owned(),
                    ));
                }
            }
        }
        if tokens.next_token()? != Some(JaasToken::Symbol(';')) {
            return Err(section_error("a ; must follow its }".to_owned()));
        }
        if sections.insert(name.clone(), entries).is_some() {
            return Err(format!("section {name} appears twice"));
        }
    }
    Ok(sections)
}

#[derive(Debug, PartialEq)]
enum JaasToken {
    /// A name or a value, quoted or not.
    Word(String),
    /// Any other character, including the first one of a number.
    Symbol(char),
}

struct JaasTokenizer<'a> {
    chars: Peekable<Chars<'a>>,
    /// Whether a comment was skipped; it may be part of an unquoted password.
    has_comment: bool,
    /// Whether `*` is part of a word, which is the case only in a JAAS file.
    is_asterisk_allowed: bool,
}

impl<'a> JaasTokenizer<'a> {
    fn new(text: &'a str) -> Self {
        Self { chars: text.chars().peekable(), has_comment: false, is_asterisk_allowed: false }
    }

    fn next_token(&mut self) -> Result<Option<JaasToken>, String> {
        while let Some(ch) = self.chars.next() {
            match ch {
                ch if ch <= ' ' => {}
                '/' => self.skip_comment(),
                '"' | '\'' => {
                    return self.read_quoted_string(ch).map(|word| Some(JaasToken::Word(word)));
                }
                ch if is_word_start(ch) || self.is_asterisk_allowed && ch == '*' => {
                    let mut word = ch.to_string();
                    let allows_asterisk = self.is_asterisk_allowed;
                    let is_word_char =
                        |ch: &char| is_word_part(*ch) || allows_asterisk && *ch == '*';
                    while let Some(ch) = self.chars.next_if(is_word_char) {
                        word.push(ch);
                    }
                    return Ok(Some(JaasToken::Word(word)));
                }
                other => return Ok(Some(JaasToken::Symbol(other))),
            }
        }
        Ok(None)
    }

    /// Skips `/* ... */`, `// ...`, and, as in Java's tokenizer, everything from a single slash to the end of
    /// the line.
    fn skip_comment(&mut self) {
        self.has_comment = true;
        let mut previous_char = ' ';
        let is_block_comment = self.chars.next_if_eq(&'*').is_some();
        for ch in self.chars.by_ref() {
            if is_block_comment && previous_char == '*' && ch == '/'
                || !is_block_comment && matches!(ch, '\n' | '\r')
            {
                return;
            }
            previous_char = ch;
        }
    }

    fn read_quoted_string(&mut self, quote: char) -> Result<String, String> {
        let mut word = String::new();
        while let Some(ch) = self.chars.next() {
            match ch {
                ch if ch == quote => return Ok(word),
                '\n' | '\r' => break,
                '\\' => word.extend(self.read_escape()),
                ch => word.push(ch),
            }
        }
        Err("a quote in it is not closed".to_owned())
    }

    fn read_escape(&mut self) -> Option<char> {
        Some(match self.chars.next()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                // At most three octal digits, up to 377.
                let digits_max = if first <= '3' { 2 } else { 1 };
                let mut code = first as u32 - '0' as u32;
                for _ in 0..digits_max {
                    let Some(digit) = self.chars.next_if(|ch| ('0'..='7').contains(ch)) else {
                        break;
                    };
                    code = code * 8 + (digit as u32 - '0' as u32);
                }
                char::from_u32(code)?
            }
            other => other,
        })
    }

    fn unterminated_error(&self) -> String {
        if self.has_comment {
            "it must end with a ; (outside of quotes a / begins a comment)".to_owned()
        } else {
            "it must end with a ;".to_owned()
        }
    }
}

fn invalid_option_error(position: usize) -> String {
    format!(
        "its option {position} cannot be read: options are key=\"value\" with blanks between them, and a value with a \
         blank or a sign in it, or a digit in front, needs the quotes"
    )
}

fn is_word_start(ch: char) -> bool {
    ch.is_ascii_alphabetic() || matches!(ch, '_' | '$' | '\u{a0}'..)
}

fn is_word_part(ch: char) -> bool {
    is_word_start(ch) || ch.is_ascii_digit() || matches!(ch, '.' | '-')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The options of an entry with module and flag, as `key=value`.
    fn parse_options(text: &str) -> Result<String, String> {
        let entry = JaasEntry::parse(&format!("a.B required {text}"))?;
        let options = entry.options().map(|(option, value)| format!("{option}={value}"));
        Ok(options.collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn option_values_are_parsed_as_in_java() {
        for (input, expected) in [
            ("username=\"c\" password='p';", "password=p username=c"),
            ("password=a1234;", "password=a1234"),
            ("password = a.b-c_d$é ;", "password=a.b-c_d$é"),
            ("\"user_a@b\"=\"pw\";", "user_a@b=pw"),
            ("a=\"x\" a=\"y\";", "a=y"),
            (r#"a="\"\\\t\101\0";"#, "a=\"\\\tA\0"),
            (r#"a="\4777";"#, "a='77"),
            ("a=\"x;/*y*/ // z\";", "a=x;/*y*/ // z"),
            ("/* user=u */ a=b // c\n ;", "a=b"),
            ("a=b / c\n;", "a=b"),
            ("// c\r a=b / c\r;", "a=b"),
            // Only a JAAS file has system properties.
            ("a=\"${user.dir}${/}\";", "a=${user.dir}${/}"),
            (";", ""),
            ("a='';", "a="),
        ] {
            assert_eq!(parse_options(input).as_deref(), Ok(expected), "{input}");
        }
        for flag in ["REQUIRED", "Optional", "requisite", "sufficient"] {
            let entry = JaasEntry::parse(&format!("\n a.B\t{flag} ;")).expect(flag);
            assert_eq!((entry.module.as_str(), entry.get("a")), ("a.B", None));
        }
    }

    #[test]
    fn invalid_entry_is_rejected_without_leaking_values() {
        for (input, expected) in [
            ("password=7secret;", "option 1 cannot"),
            ("password=-secret;", "option 1 cannot"),
            ("password=.secret;", "option 1 cannot"),
            ("a=b password=se#cret;", "option 3 cannot"),
            ("a=b password=the secret;", "option 3 cannot"),
            ("a=b, password=secret;", "option 2 cannot"),
            ("a=b password secret;", "option 2 cannot"),
            ("a=b password=;", "option 2 cannot"),
            ("password=secret", "end with a ;"),
            ("password=the/secret;", "outside of quotes a / begins a comment"),
            ("password=\"secret;", "a quote in it is not closed"),
            ("password=\"sec\nret\";", "a quote in it is not closed"),
            ("password=secret; a.B required;", "one login module"),
        ] {
            let error = parse_options(input).expect_err(input);
            assert!(error.contains(expected), "{input}: {error}");
            assert!(!error.contains("secret"), "{input}: {error}");
        }
        for invalid_entry in ["", ";", "a.B", "a.B needed a=b;", "a.B a=b;", "7.B required;"] {
            JaasEntry::parse(invalid_entry).expect_err(invalid_entry);
        }
    }

    #[test]
    fn entry_round_trips_through_text() {
        let text = r#"a.B required password="a\"\\b\n c" user_é=x;"#;
        let entry = JaasEntry::parse(text).expect("valid");
        assert_eq!(JaasEntry::parse(&entry.text()), Ok(entry));
    }

    #[test]
    fn file_is_parsed_into_sections() {
        let file = "// brokers\nKafkaServer {\n  a.Plain required\n  username=\"c\"\n  password=\"p*\";\n  a.Scram required;\n};\n\
                    controller.KafkaServer { a.Plain required password=a*b; };\n";
        let parsed_sections = sections(file).expect("valid");
        let password = |section: &str| parsed_sections[section][0].get("password");
        assert_eq!(parsed_sections["KafkaServer"].len(), 2);
        assert_eq!(password("KafkaServer"), Some("p*"));
        assert_eq!(password("controller.KafkaServer"), Some("a*b"));
        assert_eq!(sections(" /* nothing */ "), Ok(BTreeMap::new()));
        for (invalid_file, expected) in [
            ("KafkaServer a.B required;", "section KafkaServer: a { must follow"),
            ("KafkaServer { a.B required password=secret }", "section KafkaServer: its option 2"),
            ("KafkaServer { a.B required; }", "a ; must follow its }"),
            ("KafkaServer { a.B required;", "a } at its end"),
            ("KafkaServer { a.B password=secret; };", "one of required"),
            ("{ a.B required; };", "must begin with its name"),
            ("A { a.B required; }; A { a.B required; };", "section A appears twice"),
        ] {
            let error = sections(invalid_file).expect_err(invalid_file);
            assert!(
                error.contains(expected) && !error.contains("secret"),
                "{invalid_file}: {error}"
            );
        }
    }

    #[test]
    fn debug_output_hides_passwords() {
        let entry = JaasEntry::parse("a.B required password=secret;").expect("valid");
        assert_eq!(format!("{entry:?}"), "Entry { module: \"a.B\", .. }");
    }
}
