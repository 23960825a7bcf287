//! `yakt.log`: the filter is checked, because an invalid one would suppress errors as well.

const LEVELS: [&str; 6] = ["error", "warn", "info", "debug", "trace", "off"];

/// Refuses a filter with a misspelt level, which would otherwise be taken for the name of a module.
pub(super) fn check_log_filter(filter: &str) -> Result<(), String> {
    // Fields of spans can contain commas and equals signs.
    if filter.contains(['[', '{']) {
        return Ok(());
    }
    let parts = filter.split(',').map(str::trim).filter(|part| !part.is_empty());
    match parts.into_iter().find(|part| !is_log_directive(part)) {
        None => Ok(()),
        Some(invalid_directive) => Err(format!(
            "it must be one of {}, or a module and its level like yakt::wire=debug,...; {invalid_directive} is neither",
            LEVELS.join(", ")
        )),
    }
}

fn is_log_directive(part: &str) -> bool {
    let is_level = |text: &str| {
        LEVELS.iter().any(|level| text.eq_ignore_ascii_case(level))
            || matches!(text, "0" | "1" | "2" | "3" | "4" | "5")
    };
    match part.rsplit_once('=') {
        Some((module, level)) => !module.trim().is_empty() && is_level(level.trim()),
        None => is_level(part) || part == "yakt" || part.contains("::"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_level_is_rejected() {
        for valid_filter in [
            "info",
            "DEBUG",
            "warn,yakt=info, openraft=off",
            "yakt::wire",
            "yakt[{x=1}]=debug",
            "3",
            "",
        ] {
            assert_eq!(check_log_filter(valid_filter), Ok(()), "{valid_filter}");
        }
        for invalid_filter in ["inof", "warn,yakt=inof", "=info", "yakt="] {
            assert!(
                check_log_filter(invalid_filter).unwrap_err().contains("it must be one of error, "),
                "{invalid_filter}"
            );
        }
    }
}
