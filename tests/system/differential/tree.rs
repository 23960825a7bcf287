//! Parses the `Debug` output of responses and records into trees.
//!
//! `Debug` is the only format, with field names, that all structs of the wire crate and all records share. `Some` and
//! newtypes are unwrapped, and `None` becomes `null`.

use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use yakt_core::records::Record;

/// The `Debug` output for redacted bytes.
const HIDDEN: &str = "(hidden)";
/// Of a longer list only the beginning is shown.
const DISPLAYED_ITEMS_MAX: usize = 50;

/// A value of whatever type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Node {
    /// A number, a uuid, a quoted text, an enum's bare name, `null`.
    Leaf(String),
    List(Vec<Self>),
    Struct(String, Vec<(String, Self)>),
}

impl Node {
    /// The tree of a value.
    pub(crate) fn from_debug(value: &impl fmt::Debug) -> Result<Self> {
        let text = format!("{value:?}");
        let mut parser = Parser { remaining_text: &text };
        let node = parser.parse_value();
        node.with_context(|| format!("in {text}"))
    }

    /// The tree of a record, with what `Debug` hides.
    pub(crate) fn from_record(record: &Record) -> Result<Self> {
        let mut node = Self::from_debug(record)?;
        if let (Record::UserScramCredential(credential), Self::Struct(_, fields)) =
            (record, &mut node)
        {
            for (name, value) in fields {
                *value = match name.as_str() {
                    "salt" => Self::from_debug(&credential.salt)?,
                    "stored_key" => Self::from_debug(&credential.stored_key)?,
                    "server_key" => Self::from_debug(&credential.server_key)?,
                    _ => continue,
                };
            }
        }
        Ok(node)
    }

    pub(crate) fn leaf(text: impl Into<String>) -> Self {
        Self::Leaf(text.into())
    }

    pub(crate) fn null() -> Self {
        Self::leaf("null")
    }

    /// The field of this name, if this is a struct that has it.
    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        let Self::Struct(_, fields) = self else {
            return None;
        };
        fields.iter().find(|(part, _)| part == name).map(|(_, part)| part)
    }

    /// The text of a leaf, without its quotes.
    pub(crate) fn text(&self) -> Option<&str> {
        let Self::Leaf(text) = self else { return None };
        Some(text.trim_matches('"'))
    }

    /// Changes every node: leaves first, what holds them last. The function is told the field that
    /// a node is the value of (for elements: the field of their list) and the struct around it.
    pub(crate) fn walk(&mut self, visit: &mut impl FnMut(&str, &str, &mut Self)) {
        self.walk_field("", "", visit);
    }

    fn walk_field(
        &mut self,
        owner: &str,
        field: &str,
        visit: &mut impl FnMut(&str, &str, &mut Self),
    ) {
        match self {
            Self::Leaf(_) => {}
            Self::List(items) => {
                items.iter_mut().for_each(|item| item.walk_field(owner, field, visit))
            }
            Self::Struct(name, fields) => {
                for (field, value) in fields {
                    value.walk_field(name, field, visit);
                }
            }
        }
        visit(owner, field, self);
    }
}

/// On one line; a field that says nothing (null, an empty list) is left out.
impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leaf(text) if text.len() > 300 => {
                let end = (0..=60).rev().find(|index| text.is_char_boundary(*index));
                write!(f, "{}…({} bytes)", &text[..end.unwrap_or(0)], text.len())
            }
            Self::Leaf(text) => f.write_str(text),
            Self::List(items) => {
                f.write_str("[")?;
                let displayed_items = items.iter().take(DISPLAYED_ITEMS_MAX);
                write_items(f, displayed_items, |f, item| write!(f, "{item}"))?;
                if items.len() > DISPLAYED_ITEMS_MAX {
                    write!(f, ", …({} in all)", items.len())?;
                }
                f.write_str("]")
            }
            Self::Struct(name, fields) => {
                write!(f, "{name} {{")?;
                let non_empty = fields.iter().filter(|(_, value)| !value.is_empty_value());
                write_items(f, non_empty, |f, (name, value)| write!(f, "{name}: {value}"))?;
                f.write_str("}")
            }
        }
    }
}

impl Node {
    fn is_empty_value(&self) -> bool {
        *self == Self::null() || *self == Self::List(Vec::new())
    }
}

fn write_items<T>(
    f: &mut fmt::Formatter<'_>,
    items: impl IntoIterator<Item = T>,
    write: impl Fn(&mut fmt::Formatter<'_>, T) -> fmt::Result,
) -> fmt::Result {
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            f.write_str(", ")?;
        }
        write(f, item)?;
    }
    Ok(())
}

struct Parser<'a> {
    remaining_text: &'a str,
}

impl<'a> Parser<'a> {
    fn parse_value(&mut self) -> Result<Node> {
        self.remaining_text = self.remaining_text.trim_start();
        if self.remaining_text.starts_with('"') || self.remaining_text.starts_with("b\"") {
            return self.parse_quoted_string();
        }
        if self.skip_token(HIDDEN) {
            return Ok(Node::leaf(HIDDEN));
        }
        if self.skip_token("[") {
            return Ok(Node::List(self.parse_items("]", Self::parse_value)?));
        }
        if self.skip_token("{") {
            // A map; its entries are not needed here.
            self.parse_items("}", |parser| {
                parser.parse_value()?;
                ensure!(parser.skip_token(":"), "no colon at {}", parser.remaining_text);
                parser.parse_value()
            })?;
            return Ok(Node::null());
        }
        let word = self.parse_word()?;
        self.remaining_text = self.remaining_text.trim_start();
        if self.skip_token("{") {
            let fields = self.parse_items("}", |parser| {
                let name = parser.parse_word()?.to_owned();
                ensure!(parser.skip_token(":"), "no colon at {}", parser.remaining_text);
                Ok((name, parser.parse_value()?))
            })?;
            return Ok(Node::Struct(word.to_owned(), fields));
        }
        if self.skip_token("(") {
            let mut items = self.parse_items(")", Self::parse_value)?;
            return match (items.pop(), items.is_empty()) {
                (Some(item), true) => Ok(item),
                (last_item, _) => Ok(Node::List(items.into_iter().chain(last_item).collect())),
            };
        }
        Ok(if word == "None" { Node::null() } else { Node::leaf(word) })
    }

    fn parse_items<T>(
        &mut self,
        end: &str,
        parse_item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        loop {
            if self.skip_token(end) {
                return Ok(items);
            }
            items.push(parse_item(self)?);
            if !self.skip_token(",") {
                ensure!(self.skip_token(end), "no {end} at {}", self.remaining_text);
                return Ok(items);
            }
        }
    }

    fn skip_token(&mut self, token: &str) -> bool {
        let remaining_text = self.remaining_text.trim_start();
        let remainder = remaining_text.strip_prefix(token);
        self.remaining_text = remainder.unwrap_or(remaining_text);
        remainder.is_some()
    }

    fn parse_word(&mut self) -> Result<&'a str> {
        let remaining_text = self.remaining_text.trim_start();
        let end = remaining_text.find(|ch: char| !(ch.is_alphanumeric() || "_-.+".contains(ch)));
        let (word, remaining_text) = remaining_text.split_at(end.unwrap_or(remaining_text.len()));
        ensure!(!word.is_empty(), "no word at {remaining_text}");
        self.remaining_text = remaining_text;
        Ok(word)
    }

    fn parse_quoted_string(&mut self) -> Result<Node> {
        let start = self.remaining_text.find('"').context("no quote")? + 1;
        let mut is_escaped = false;
        for (index, ch) in self.remaining_text[start..].char_indices() {
            if ch == '"' && !is_escaped {
                let (text, remaining_text) = self.remaining_text.split_at(start + index + 1);
                self.remaining_text = remaining_text;
                return Ok(Node::leaf(text));
            }
            is_escaped = ch == '\\' && !is_escaped;
        }
        bail!("no end of the text at {}", self.remaining_text)
    }
}
