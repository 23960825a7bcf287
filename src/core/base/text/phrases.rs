//! Counts and lists in messages.

use crate::base::ids::{BrokerId, listed};

/// Most items that a list names if it can be shortened.
pub const NAMED_MAX: usize = 10;

/// `1 replica`, `2 replicas`.
pub fn count_text(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", plural_ending(count))
}

/// `broker 1`, or `brokers 1, 2`.
pub fn nodes_text(noun: &str, ids: &[BrokerId]) -> String {
    format!("{noun}{} {}", plural_ending(ids.len()), listed(ids.iter().copied()))
}

/// The first items, and the number of the others: `a, b and 3 more`.
pub fn first_few(items: impl IntoIterator<Item = String>) -> String {
    let mut items = items.into_iter();
    let text = items.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => text,
        omitted_count => format!("{text} and {omitted_count} more"),
    }
}

/// [`first_few`] for ids.
pub fn first_ids(ids: impl IntoIterator<Item = BrokerId>) -> String {
    first_few(ids.into_iter().map(|id| id.0.to_string()))
}

fn plural_ending(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// The name that is most like this text, whatever its case.
pub fn nearest_name<'a>(text: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    const COMPARED_CHARS_MAX: usize = 100;
    let text: String = text.chars().take(COMPARED_CHARS_MAX).flat_map(char::to_lowercase).collect();
    let scored_names =
        names.into_iter().map(|name| (strsim::jaro_winkler(&text, &name.to_lowercase()), name));
    scored_names.min_by(|(left, _), (right, _)| right.total_cmp(left)).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular_and_long_lists_are_shortened() {
        assert_eq!(
            [0, 1, 2].map(|it| count_text(it, "topic")),
            ["0 topics", "1 topic", "2 topics"]
        );
        assert_eq!(nodes_text("broker", &[BrokerId(1)]), "broker 1");
        assert_eq!(nodes_text("broker", &[1, 2].map(BrokerId)), "brokers 1, 2");
        assert_eq!(first_ids((1..=10).map(BrokerId)), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10");
        assert_eq!(first_ids((1..=12).map(BrokerId)), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more");
    }
}
