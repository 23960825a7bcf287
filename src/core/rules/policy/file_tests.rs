//! Files of rules as people write and save them.

use super::file::{decode, format_entries, parse};
use super::values::AllowedValues::{self, Numbers, Range, Texts};

#[test]
fn parse_error_names_line_and_remedy() {
    for (entry, reason) in [
        (
            "a.partition=3",
            "partition is not a field; the fields are topics, except, name, partitions,",
        ),
        ("a.retention.ms=7d", "Did you mean config.retention.ms?"),
        (
            "a.config.retension.ms=7d",
            "retension.ms is not a topic configuration. Did you mean retention.ms?",
        ),
        ("a.config.leader.replication.throttled.replicas=*", "rules do not apply to throttles"),
        ("a.topics=prod(", "it is not a valid regular expression: unclosed group"),
        ("a.topics=x)|(y", "it is not a valid regular expression"),
        ("a.topics=*", "it is not a valid regular expression"),
        ("a.topics=(?!x).*", "look-around"),
        ("a.topics=((x{999}){999}){999}", "its compiled form exceeds 1048576 bytes"),
        ("a.topics=orders,payments", "no topic name contains ','"),
        ("a.topics=orders | payments", "no topic name contains ' '"),
        ("a.topics=\"orders\"", "no topic name contains '\"'"),
        ("a.mode=warn # for now", "it must be enforce or warn"),
        ("b.protect=yes", "it must be true or false"),
        ("a.name", "the value is missing"),
        ("a.protect=false", "line 2 has the same key"),
        ("replication.factor=3..", "the name of a rule is missing, as in all.replication.factor"),
        ("[prod]", "a key must be RULE.FIELD"),
        ("b.topics=x", "rule b requires nothing"),
        ("a.partitions=1-5", "\"1-5\" is not a number"),
        ("a.partitions=1,000", "\"000\" is not a number"),
        ("a.partitions=..1,000", "\"1,000\" is not a number"),
        ("a.partitions=..1.000", "\"1.000\" is not a number"),
        ("a.partitions=3...5", "\".5\" is not a number"),
        ("a.partitions=5..3", "the lower end of the range is above the upper end"),
        ("a.partitions=..", "a range needs at least one end"),
        ("a.partitions=-1", "a count must be at least 1"),
        ("a.config.retention.ms=..1M", "the units are ms, s, m, h, d"),
        ("a.config.retention.ms=-1..7d", "-1 means unlimited"),
        ("a.config.cleanup.policy=compacted", "must be one of: compact, delete"),
        ("a.total.partitions=100", "it must be a maximum"),
    ] {
        let error =
            parse(&format!("# rules\r\na.protect=\\\r\n  true\r\n\r\n{entry}\r\n")).unwrap_err();
        assert!(
            error.starts_with(&format!("line 5: {entry}: ")) && error.contains(reason),
            "{error}"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
    assert!(parse("a.topics=x\na.total.partitions=..5").unwrap_err().starts_with("line 2: "));
    let many_rules: String = (0..8).map(|number| format!("r{number}.x=1\n")).collect();
    assert!(parse(&many_rules).unwrap_err().ends_with("\nand 3 more lines with errors"));
}

#[test]
fn joined_lines_are_refused() {
    let entries = [
        ("teams.name", "[a-z]+[.][a-z0-9.-]+"),
        ("prod.topics", "prod[.].*"),
        ("prod.except", "prod[.]tmp"),
        ("prod.protect", "true"),
        ("prod.config.cleanup.policy", "delete"),
        ("all.replication.factor", "3.."),
    ];
    for (separator, line_end) in [("=", ""), (":", ""), (" = ", ""), ("=", " "), ("=", r"\n")] {
        let lines = entries.map(|(key, value)| format!("{key}{separator}{value}"));
        assert_eq!(parse(&lines.join("\n")).unwrap().len(), entries.len());
        for (first, second) in lines.iter().flat_map(|it| lines.iter().map(move |next| (it, next)))
        {
            let error = parse(&format!("{first}{line_end}{second}")).unwrap_err();
            assert!(error.contains("contains a further entry"), "{error}");
        }
    }
    for pattern in ["(?:a.b)+", "a.b(?i:c)", "a.[[:alpha:]]+", "a.b[^=:]+", "[.a-z=]+"] {
        assert_eq!(parse(&format!("a.name={pattern}")).unwrap()["a.name"], pattern);
    }
}

/// Earlier releases have stored such values.
#[test]
fn stored_rule_with_joined_lines_is_compiled() {
    let entries = [("a.name".to_owned(), "[a-z]+|prod.protect=true".to_owned())];
    let compiled = super::rule::compile_rules(&entries.into());
    assert_eq!((compiled.rules.len(), compiled.errors), (1, Vec::new()));
    assert!(compiled.patterns.is_match(b"orders"));
}

#[test]
fn every_encoding_and_line_end_gives_the_same_rules() {
    let text = "# Größe\ngröße.partitions = ..12 \nprod.topics: prod[.].*\nprod.protect=true";
    let expected = "größe.partitions=..12\nprod.protect=true\nprod.topics=prod[.].*\n";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for bytes in [
        text.as_bytes().to_vec(),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        text.replace(' ', "\u{a0}").replace("\u{a0}=", "=").into_bytes(),
        format!("\u{feff}{text}\n\u{feff}# appended\n").into_bytes(),
        utf16(&format!("\u{feff}{}", text.replace('\n', "\r\n"))),
        [b"# Gr\xf6\xdfe\n", text.as_bytes()].concat(),
    ] {
        assert_eq!(
            format_entries(&parse(&decode(&bytes).unwrap()).unwrap()),
            expected,
            "{bytes:?}"
        );
    }
}

#[test]
fn entry_in_another_encoding_is_refused() {
    let error = parse(&decode(b"# f\xfcr\na.name=gr\xfcn").unwrap()).unwrap_err();
    assert!(error.starts_with("line 2: ") && error.ends_with("it is not in UTF-8"), "{error}");
}

#[test]
fn single_and_doubled_regex_backslashes_are_kept() {
    for text in [r"a.name=prod\.\d{1,3}", r"a.name=prod\\.\\d{1,3}"] {
        let entries = parse(text).unwrap();
        assert_eq!(entries["a.name"], r"prod\.\d{1,3}");
        assert_eq!(parse(&format_entries(&entries)).unwrap(), entries);
    }
}

#[test]
fn values_are_parsed_with_units() {
    for (field, text, expected) in [
        ("retention.ms", "7d", Numbers(vec![604_800_000.0])),
        ("retention.ms", "90m .. 1.5 D", Range(Some(5_400_000.0), Some(129_600_000.0))),
        ("retention.ms", "500ms, 30s, -1", Numbers(vec![500.0, 30_000.0, f64::INFINITY])),
        ("retention.bytes", "1GB..2GiB", Range(Some(1e9), Some(2_147_483_648.0))),
        ("max.message.bytes", "..1mib", Range(None, Some(1_048_576.0))),
        ("min.cleanable.dirty.ratio", "0.1..0.5", Range(Some(0.1), Some(0.5))),
        ("unclean.leader.election.enable", "FALSE", Texts(vec!["false".to_owned()])),
    ] {
        assert_eq!(AllowedValues::parse(field, text), Ok(expected), "{text}");
    }
}

#[test]
fn durations_are_stored_in_the_units_of_all_releases() {
    let stored = |value: &str| {
        parse(&format!("a.config.retention.ms={value}"))
            .map(|entries| entries["a.config.retention.ms"].clone())
    };
    for (value, expected) in [
        ("..1w", "..7d"),
        ("..3 days", "..3d"),
        ("1h30m .. 2 weeks", "90m..14d"),
        ("1 day 12 hours, 5s, -1", "36h, 5s, -1"),
        ("90m .. 1.5 D", "90m .. 1.5 D"),
    ] {
        assert_eq!(stored(value).as_deref(), Ok(expected));
    }
    for value in ["..1 month", "..1M", "..1.000s", "1,000s", "..1,5 days", "1h30"] {
        assert!(stored(value).unwrap_err().contains("the units are ms, s, m, h, d, w"), "{value}");
    }
    assert!(parse("a.config.retention.bytes=..1w").is_err());
}
