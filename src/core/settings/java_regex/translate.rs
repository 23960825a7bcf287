//! Translates the syntax of `java.util.regex.Pattern` (17) to that of Rust's engine. Java's classes and
//! letter cases are ASCII, `.` excludes every kind of line break, and sets have another syntax. Without a
//! translation some patterns would compile and have another meaning.

use std::fmt::Write;

type Range = (char, char);

const DIGITS: &[Range] = &[('0', '9')];
const WORD: &[Range] = &[('a', 'z'), ('A', 'Z'), ('_', '_'), ('0', '9')];
const SPACES: &[Range] = &[(' ', ' '), ('\t', '\r')];
const BLANKS: &[Range] = &[
    (' ', ' '),
    ('\t', '\t'),
    ('\u{A0}', '\u{A0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{180E}', '\u{180E}'),
    ('\u{2000}', '\u{200A}'),
    ('\u{202F}', '\u{202F}'),
    ('\u{205F}', '\u{205F}'),
    ('\u{3000}', '\u{3000}'),
];
const LINE_ENDS: &[Range] = &[('\n', '\r'), ('\u{85}', '\u{85}'), ('\u{2028}', '\u{2029}')];
/// The characters that `.` excludes.
const TERMINATORS: &[Range] =
    &[('\n', '\n'), ('\r', '\r'), ('\u{85}', '\u{85}'), ('\u{2028}', '\u{2029}')];
/// The classes that Java knows by name.
const CLASSES: [(&str, &[Range]); 13] = [
    ("Lower", &[('a', 'z')]),
    ("Upper", &[('A', 'Z')]),
    ("ASCII", &[('\0', '\x7F')]),
    ("Alpha", &[('a', 'z'), ('A', 'Z')]),
    ("Digit", DIGITS),
    ("Alnum", &[('a', 'z'), ('A', 'Z'), ('0', '9')]),
    ("Punct", &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')]),
    ("Graph", &[('!', '~')]),
    ("Print", &[(' ', '~')]),
    ("Blank", &[(' ', ' '), ('\t', '\t')]),
    ("Cntrl", &[('\0', '\x1F'), ('\x7F', '\x7F')]),
    ("XDigit", &[('0', '9'), ('a', 'f'), ('A', 'F')]),
    ("Space", SPACES),
];
/// Unicode's categories, by the first letter of their names.
const CATEGORIES: [(char, &str); 7] = [
    ('L', "ultmo"),
    ('M', "nce"),
    ('N', "dlo"),
    ('P', "cdseifo"),
    ('S', "mcko"),
    ('Z', "slp"),
    ('C', "cfo"),
];

/// The flags that `(?...)` has set.
#[derive(Clone, Copy, Default)]
struct Flags {
    is_case_insensitive: bool,
    is_dotall: bool,
    is_unix_lines: bool,
    is_multiline: bool,
    has_comments: bool,
}

/// The meaning of one character or escape.
enum Atom {
    Char(char),
    /// One of these letters, or all others.
    Set(&'static [Range], bool),
    /// A set of letters by the name of a category.
    Category(String, bool),
    /// No letter.
    Anchor(char),
}

/// Translates a pattern. The error says what is not supported.
pub(super) fn translate_java_pattern(pattern: &str) -> Result<String, String> {
    let chars = pattern.chars().collect();
    let flags = Flags::default();
    let mut translator = Translator { chars, position: 0, output: String::new(), flags };
    translator.translate_pattern()?;
    Ok(translator.output)
}

struct Translator {
    chars: Vec<char>,
    position: usize,
    output: String,
    flags: Flags,
}

impl Translator {
    fn remaining_chars(&self) -> &[char] {
        self.chars.get(self.position..).unwrap_or_default()
    }

    fn next_char(&mut self) -> Option<char> {
        let next_char = self.remaining_chars().first().copied();
        self.position += usize::from(next_char.is_some());
        next_char
    }

    /// Passes over this if it is next.
    fn skip_prefix(&mut self, text: &str) -> bool {
        let length = text.chars().count();
        let is_next = self.remaining_chars().iter().take(length).copied().eq(text.chars());
        self.position += if is_next { length } else { 0 };
        is_next
    }

    /// So many letters.
    fn take_chars(&mut self, count: usize) -> String {
        let text: String = self.remaining_chars().iter().take(count).collect();
        self.position += text.chars().count();
        text
    }

    /// The text before this character; the character is skipped.
    fn take_until(&mut self, end: char) -> Option<String> {
        let length = self.remaining_chars().iter().position(|ch| *ch == end)?;
        let text = self.take_chars(length);
        self.next_char();
        Some(text)
    }

    fn translate_pattern(&mut self) -> Result<(), String> {
        let mut outer_flags = Vec::new();
        let mut after_quantifier = false;
        while let Some(ch) = self.next_char() {
            let was_quantifier = std::mem::take(&mut after_quantifier);
            match ch {
                _ if self.flags.has_comments && is_space(ch) => {}
                '#' if self.flags.has_comments => {
                    let is_comment = |ch: &&char| !['\n', '\r'].contains(*ch);
                    self.position += self.remaining_chars().iter().take_while(is_comment).count();
                }
                '\\' if self.skip_prefix("Q") => {
                    for ch in self.read_quoted_chars() {
                        self.push_literal(ch);
                    }
                }
                '\\' => match self.parse_escape()? {
                    Atom::Char(ch) => self.push_literal(ch),
                    Atom::Anchor(anchor) => self.output.extend(['\\', anchor]),
                    set => {
                        self.output.push('[');
                        self.push_atom(&set);
                        self.output.push(']');
                    }
                },
                '[' => self.translate_class()?,
                '.' if self.flags.is_dotall => self.output.push_str("(?s:.)"),
                '.' if self.flags.is_unix_lines => self.output.push_str(r"[^\n]"),
                '.' => self.push_atom(&Atom::Set(TERMINATORS, true)),
                '^' | '$' if self.flags.is_multiline => {
                    self.output.extend(["(?m:", ch.encode_utf8(&mut [0; 4]), ")"])
                }
                '^' | '$' | '|' => self.output.push(ch),
                '(' => {
                    let flags_before = self.flags;
                    if self.translate_group()? {
                        outer_flags.push(flags_before);
                    }
                }
                ')' => {
                    self.flags = outer_flags.pop().ok_or("a ) closes no group")?;
                    self.output.push(')');
                }
                '+' if was_quantifier => {
                    return Err("possessive quantifiers are not supported".to_owned());
                }
                '*' | '+' | '?' => {
                    let is_lazy = was_quantifier && ch == '?';
                    if was_quantifier && !is_lazy
                        || is_lazy && matches!(self.remaining_chars(), ['*' | '+' | '?', ..])
                    {
                        return Err(format!("its quantifier {ch} has nothing to repeat"));
                    }
                    after_quantifier = !is_lazy;
                    self.output.push(ch);
                }
                '{' => {
                    let is_repetition = |text: &String| {
                        text.starts_with(|ch: char| ch.is_ascii_digit())
                            && text.chars().all(|ch| ch.is_ascii_digit() || ch == ',')
                    };
                    let repetition = self.take_until('}').filter(is_repetition);
                    let repetition =
                        repetition.ok_or("a { that is not a quantifier needs a backslash")?;
                    self.output.extend(["{", &repetition, "}"]);
                    after_quantifier = true;
                }
                other => self.push_literal(other),
            }
        }
        Ok(())
    }

    /// After `(`. Returns whether a group begins there, and not only flags.
    fn translate_group(&mut self) -> Result<bool, String> {
        if !self.skip_prefix("?") {
            self.output.push('(');
            return Ok(true);
        }
        if ["=", "!", "<=", "<!"].iter().any(|prefix| self.skip_prefix(prefix)) {
            return Err("lookahead and lookbehind are not supported".to_owned());
        }
        if self.skip_prefix(">") {
            return Err("independent groups, (?>...), are not supported".to_owned());
        }
        if self.skip_prefix("<") {
            let is_name = |text: &String| text.chars().all(|text| text.is_ascii_alphanumeric());
            let name = self.take_until('>').filter(is_name);
            let name = name.ok_or("the name of a group must be letters and digits")?;
            self.output.extend(["(?<", &name, ">"]);
            return Ok(true);
        }
        let mut flags = self.flags;
        let mut is_on = true;
        loop {
            match self.next_char().ok_or("unclosed group")? {
                '-' => is_on = false,
                'i' => flags.is_case_insensitive = is_on,
                's' => flags.is_dotall = is_on,
                'd' => flags.is_unix_lines = is_on,
                'm' => flags.is_multiline = is_on,
                'x' => flags.has_comments = is_on,
                end @ (')' | ':') => {
                    self.flags = flags;
                    self.output.push_str(if end == ':' { "(?:" } else { "" });
                    return Ok(end == ':');
                }
                other => return Err(format!("(?{other} is not supported")),
            }
        }
    }

    /// After `[`.
    fn translate_class(&mut self) -> Result<(), String> {
        self.output.push('[');
        if self.skip_prefix("^") {
            self.output.push('^');
        }
        let mut is_first = true;
        loop {
            let ch = self.next_char().ok_or("unclosed character class")?;
            let atom = match ch {
                // A `]` at the beginning does not end the set.
                ']' if !is_first => break,
                '[' => {
                    self.translate_class()?;
                    is_first = false;
                    continue;
                }
                '&' if self.skip_prefix("&") => {
                    // Java takes no letters there for all of them.
                    if is_first || self.remaining_chars().first() == Some(&']') {
                        return Err("&& needs letters on both sides".to_owned());
                    }
                    self.output.push_str("&&");
                    continue;
                }
                _ if self.flags.has_comments && is_space(ch) => continue,
                '\\' if self.skip_prefix("Q") => {
                    for ch in self.read_quoted_chars() {
                        self.push_range((ch, ch));
                    }
                    is_first = false;
                    continue;
                }
                '\\' => self.parse_escape()?,
                other => Atom::Char(other),
            };
            is_first = false;
            match (atom, self.remaining_chars()) {
                (Atom::Char(first_char), ['-', end, ..]) if !['[', ']'].contains(end) => {
                    self.next_char();
                    let last_char = match self.next_char() {
                        Some('\\') => self.parse_escape()?,
                        last => Atom::Char(last.unwrap_or_default()),
                    };
                    match last_char {
                        Atom::Char(last_char) if first_char <= last_char => {
                            self.push_range((first_char, last_char))
                        }
                        _ => {
                            return Err(
                                "a range of letters has no end, or one before its beginning"
                                    .to_owned(),
                            );
                        }
                    }
                }
                (Atom::Anchor(anchor), _) => {
                    return Err(format!("\\{anchor} is not supported in a character class"));
                }
                (atom, _) => self.push_atom(&atom),
            }
        }
        self.output.push(']');
        Ok(())
    }

    /// After `\Q`.
    fn read_quoted_chars(&mut self) -> Vec<char> {
        let mut chars = Vec::new();
        while !self.skip_prefix("\\E") {
            let Some(ch) = self.next_char() else { break };
            chars.push(ch);
        }
        chars
    }

    /// After a backslash.
    fn parse_escape(&mut self) -> Result<Atom, String> {
        let ch = self.next_char().ok_or("nothing follows its last backslash")?;
        let is_upper = ch.is_ascii_uppercase();
        let code = match ch {
            'd' | 'D' => return Ok(Atom::Set(DIGITS, is_upper)),
            'w' | 'W' => return Ok(Atom::Set(WORD, is_upper)),
            's' | 'S' => return Ok(Atom::Set(SPACES, is_upper)),
            'h' | 'H' => return Ok(Atom::Set(BLANKS, is_upper)),
            'v' | 'V' => return Ok(Atom::Set(LINE_ENDS, is_upper)),
            'p' | 'P' => return self.parse_property(is_upper),
            'A' | 'z' | 'b' | 'B' => return Ok(Atom::Anchor(ch)),
            't' => return Ok(Atom::Char('\t')),
            'n' => return Ok(Atom::Char('\n')),
            'r' => return Ok(Atom::Char('\r')),
            'f' => return Ok(Atom::Char('\x0C')),
            'a' => return Ok(Atom::Char('\x07')),
            'e' => return Ok(Atom::Char('\x1B')),
            'x' if self.skip_prefix("{") => self.take_until('}').unwrap_or_default(),
            'x' if self.remaining_chars().len() >= 2 => self.take_chars(2),
            'u' if self.remaining_chars().len() >= 4 => self.take_chars(4),
            '1'..='9' | 'k' => return Err("back references are not supported".to_owned()),
            other if other.is_ascii_alphanumeric() => {
                return Err(format!("\\{other} is not supported"));
            }
            other => return Ok(Atom::Char(other)),
        };
        let decoded_char = u32::from_str_radix(&code, 16).ok().and_then(char::from_u32);
        decoded_char.map(Atom::Char).ok_or_else(|| format!("{code} is not a character code"))
    }

    /// After `\p`.
    fn parse_property(&mut self, is_negated: bool) -> Result<Atom, String> {
        let name = if self.skip_prefix("{") {
            self.take_until('}').unwrap_or_default()
        } else {
            self.take_chars(1)
        };
        if let Some((_, ranges)) = CLASSES.iter().find(|(class_name, _)| *class_name == name) {
            return Ok(Atom::Set(ranges, is_negated));
        }
        let category = name.strip_prefix("Is").unwrap_or(&name);
        let mut chars = category.chars();
        let (first_char, second_char, third_char) = (chars.next(), chars.next(), chars.next());
        let entry = CATEGORIES.iter().find(|(entry, _)| Some(*entry) == first_char);
        match entry {
            Some((_, subcategories))
                if third_char.is_none()
                    && second_char.is_none_or(|ch| subcategories.contains(ch)) =>
            {
                Ok(Atom::Category(category.to_owned(), is_negated))
            }
            _ => Err(format!("\\p{{{name}}} is not supported")),
        }
    }

    fn push_literal(&mut self, character: char) {
        if self.flags.is_case_insensitive && character.is_ascii_alphabetic() {
            self.output.push('[');
            self.push_range((character, character));
            self.output.push(']');
        } else {
            self.output.push_str(&regex::escape(character.encode_utf8(&mut [0; 4])))
        }
    }

    /// Writes it as a part of a set, or as a set of its own if it is a negated one.
    fn push_atom(&mut self, atom: &Atom) {
        match atom {
            Atom::Char(ch) => self.push_range((*ch, *ch)),
            Atom::Set(ranges, is_negated) => {
                self.output.push_str(if *is_negated { "[^" } else { "" });
                ranges.iter().for_each(|range| self.push_range(*range));
                self.output.push_str(if *is_negated { "]" } else { "" });
            }
            Atom::Category(name, is_negated) => {
                let kind = if *is_negated { 'P' } else { 'p' };
                // Then Java treats letters of one case like those of the others.
                let is_case_category =
                    self.flags.is_case_insensitive && ["Lu", "Ll", "Lt"].contains(&&**name);
                let names: &[&str] = if is_case_category { &["Lu", "Ll", "Lt"] } else { &[name] };
                for name in names {
                    write!(self.output, "\\{kind}{{{name}}}").expect("a String takes everything");
                }
            }
            Atom::Anchor(_) => {}
        }
    }

    /// Writes it as a part of a set, in both cases if the flag requires it.
    fn push_range(&mut self, (first, last): Range) {
        let mut push = |first_char: char, last_char: char| {
            write!(self.output, "\\x{{{:X}}}-\\x{{{:X}}}", first_char as u32, last_char as u32)
                .expect("a String takes everything");
        };
        push(first, last);
        if !self.flags.is_case_insensitive {
            return;
        }
        for (from, to, convert_case) in [
            ('a', 'z', char::to_ascii_uppercase as fn(&char) -> char),
            ('A', 'Z', char::to_ascii_lowercase),
        ] {
            let (from, to) = (from.max(first), to.min(last));
            if from <= to {
                push(convert_case(&from), convert_case(&to));
            }
        }
    }
}

fn is_space(ch: char) -> bool {
    SPACES.iter().any(|(first_char, last_char)| (*first_char..=*last_char).contains(&ch))
}
