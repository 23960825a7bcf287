//! Valid topic names, and names that collide.
//!
//! Metric names replace `.` by `_`, so `a.b` and `a_b` would have the same metrics. Kafka allows only one of
//! them to exist (`Topic`, `ReplicationControlManager.validateNewTopicNames`, 4.3.1).

use kafka_protocol::error::ResponseError;

use crate::base::refusal::Refusal;

/// Longest name of a topic, in characters.
pub(crate) const TOPIC_NAME_CHARS_MAX: usize = 249;

/// Checks that a topic can have this name; INVALID_TOPIC_EXCEPTION if not.
pub(crate) fn check_topic_name(name: &str) -> Result<(), Refusal> {
    let reason = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." || name == ".." {
        format!("'{name}' is not allowed")
    } else if name.len() > TOPIC_NAME_CHARS_MAX {
        format!(
            "the length of '{name}' is longer than the max allowed length {TOPIC_NAME_CHARS_MAX}"
        )
    } else if !name.bytes().all(is_legal_byte) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        )
    } else {
        return Ok(());
    };
    Err(Refusal::new(
        ResponseError::InvalidTopicException,
        format!("Topic name is invalid: {reason}"),
    ))
}

fn is_legal_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')
}

/// Whether this is an internal topic of Kafka (`Topic.isInternal`, 4.3.1).
pub fn is_internal(name: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state"].contains(&name)
}

/// Whether the name contains `.` or `_`, which are the same in metric names.
pub(crate) fn has_collision_chars(name: &str) -> bool {
    name.bytes().any(is_ambiguous_byte)
}

/// Whether both names are the same in metrics.
pub fn collide(name: &str, other_name: &str) -> bool {
    name.len() == other_name.len()
        && name.bytes().zip(other_name.bytes()).all(|(a, b)| is_same_metric_char(a, b))
}

fn is_ambiguous_byte(byte: u8) -> bool {
    matches!(byte, b'.' | b'_')
}

fn is_same_metric_char(left_byte: u8, right_byte: u8) -> bool {
    left_byte == right_byte || is_ambiguous_byte(left_byte) && is_ambiguous_byte(right_byte)
}

/// The first existing topic that collides with `name`, including the topic with that very name. `from`
/// returns the first existing name that is not less than its argument, in byte order.
///
/// The names that collide with `a.b_c` are not adjacent: there may be a million others between `a.b.c` and
/// `a_b_c`. So the search jumps: it looks up the smallest spelling, compares the result, and continues with
/// the next spelling after it. Each jump skips all names with the same prefix, so a real cluster needs two or
/// three.
pub(crate) fn find_collision<'a>(
    name: &str,
    from: impl Fn(&str) -> Option<&'a str>,
) -> Option<&'a str> {
    let mut spelling: Vec<u8> = name.bytes().map(normalize_byte).collect();
    loop {
        let existing_name = from(std::str::from_utf8(&spelling).ok()?)?;
        if collide(existing_name, name) {
            return Some(existing_name);
        }
        if !skip_to_next_spelling(&mut spelling, existing_name.as_bytes()) {
            return None;
        }
    }
}

fn normalize_byte(byte: u8) -> u8 {
    if byte == b'_' { b'.' } else { byte }
}

/// Changes `spelling` into the next spelling of the same name after `existing_name`, which is greater than `spelling`
/// and is not a spelling of it. False if there is none.
fn skip_to_next_spelling(spelling: &mut [u8], existing_name: &[u8]) -> bool {
    let prefix_len = spelling
        .iter()
        .zip(existing_name)
        .take_while(|(byte, existing_byte)| is_same_metric_char(**byte, **existing_byte))
        .count();
    spelling[..prefix_len].copy_from_slice(&existing_name[..prefix_len]);
    // At the first difference a greater character is sufficient. Otherwise some `.` before it must become
    // `_`.
    let can_increase = match (spelling.get(prefix_len), existing_name.get(prefix_len)) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(b'.' | b'_'), Some(existing_byte)) => *existing_byte < b'_',
        (Some(byte), Some(existing_byte)) => byte > existing_byte,
    };
    let suffix_start = if can_increase {
        if spelling[prefix_len] == b'.'
            && existing_name.get(prefix_len).is_some_and(|existing_byte| *existing_byte > b'.')
        {
            spelling[prefix_len] = b'_';
            prefix_len + 1
        } else {
            prefix_len
        }
    } else {
        let Some(dot) = spelling[..prefix_len].iter().rposition(|byte| *byte == b'.') else {
            return false;
        };
        spelling[dot] = b'_';
        dot + 1
    };
    spelling[suffix_start..].iter_mut().for_each(|byte| *byte = normalize_byte(*byte));
    true
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;
    use std::ops::Bound;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn legal_names_are_accepted() {
        let longest_name = "x".repeat(TOPIC_NAME_CHARS_MAX);
        for name in ["a", "A.b_c-9", "...", "_", "-", "__consumer_offsets", &longest_name] {
            assert_eq!(check_topic_name(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn illegal_names_are_rejected() {
        let too_long_name = "x".repeat(TOPIC_NAME_CHARS_MAX + 1);
        let huge = "é".repeat(16_000);
        for (name, reason) in [
            ("", "the empty string"),
            (".", "'.' is not allowed"),
            ("..", "'..' is not allowed"),
            (&too_long_name, "longer than the max allowed length 249"),
            (&huge, "longer than the max allowed length 249"),
            ("a b", "other than ASCII alphanumerics"),
            ("topic/1", "other than ASCII alphanumerics"),
            ("thé", "other than ASCII alphanumerics"),
            ("a\0", "other than ASCII alphanumerics"),
        ] {
            let refusal = check_topic_name(name).unwrap_err();
            assert_eq!(refusal.code, ResponseError::InvalidTopicException);
            assert!(refusal.text.contains(reason), "{}", refusal.text);
            assert!(refusal.text.len() <= 500, "fits every version of the protocol");
        }
    }

    /// The collision among these names, and the number of jumps.
    fn search_collision<'a>(names: &'a BTreeSet<String>, name: &str) -> (Option<&'a str>, usize) {
        let lookups = Cell::new(0);
        let collision = find_collision(name, |start| {
            lookups.set(lookups.get() + 1);
            let range = (Bound::Included(start), Bound::Unbounded);
            names.range::<str, _>(range).next().map(String::as_str)
        });
        (collision, lookups.get())
    }

    #[test]
    fn colliding_names_are_found() {
        let names: BTreeSet<String> =
            ["a.b", "a_c.d", "plain", "x-y", "a.b.c.d.e"].map(str::to_owned).into();
        for (name, expected) in [
            ("a_b", Some("a.b")),
            ("a.b", Some("a.b")),
            ("a.c_d", Some("a_c.d")),
            ("a_b_c_d_e", Some("a.b.c.d.e")),
            ("a_b_c_d", None),
            ("a_b_c_d_f", None),
            ("a-b", None),
            ("x_y", None),
            ("z.z", None),
        ] {
            assert_eq!(search_collision(&names, name).0, expected, "{name}");
        }
    }

    #[test]
    fn collision_search_needs_few_lookups() {
        let names: BTreeSet<String> = (0..100_000)
            .map(|index| format!("tenant_{:03}.events_{index:06}", index % 1000))
            .collect();
        let (collision, lookups) = search_collision(&names, "tenant.500_events_200000");
        assert_eq!(collision, None);
        assert!(lookups <= 6, "{lookups} leaps");
        let (collision, lookups) = search_collision(&names, "tenant.500_events.099500");
        assert_eq!(collision, Some("tenant_500.events_099500"));
        assert!(lookups <= 6, "{lookups} leaps");
    }

    proptest! {
        #[test]
        fn collision_search_matches_full_scan(
            names in proptest::collection::btree_set("[-0a._]{1,6}", 0..60),
            name in "[-0a._]{1,6}",
        ) {
            let scan_result = names.iter().find(|other_name| collide(other_name, &name)).map(String::as_str);
            prop_assert_eq!(search_collision(&names, &name).0, scan_result);
        }
    }
}
