//! The entries of lists in arguments, such as `1,2` or `"orders, payments"`. clap splits them at the commas.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use yakt_core::base::text::normalization::trim;

/// The remedy for a list that the shell has split at its spaces.
pub(super) const LIST_HINT: &str = "Write a list with commas and without spaces, such as 1,2";

/// Parses the id of a node, or the number of a partition.
pub(super) fn parse_number_entry(text: &str) -> Result<i32, String> {
    trim(text).parse().map_err(|_| format!("it must be a number. {LIST_HINT}"))
}

/// Parses the name of a topic. An empty one is refused: it may be an unset variable, and no topics often means all.
pub(super) fn parse_name_entry(text: &str) -> Result<String, String> {
    match trim(text) {
        "" => Err(format!("the name is empty. {LIST_HINT}")),
        name => Ok(name.to_owned()),
    }
}

/// Whether an argument that names no file is more likely an id or a topic than a path.
pub(super) fn is_like_entry(argument: &str) -> bool {
    !argument.is_empty() && !argument.contains(['/', '.'])
}

/// [`LIST_HINT`] if a command with a list of ids has got one argument too many.
pub(super) fn hint_for_usage_error(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let has_list = error.get(ContextKind::Usage)?.to_string().contains("<ID,...>");
    (error.kind() == ErrorKind::UnknownArgument && has_list && !argument.starts_with('-'))
        .then(|| format!("{LIST_HINT}."))
}
