"""Finds keys, defaults, metrics and actions in the Rust source.

A pattern matches less, without an error, when the source is renamed, moved or formatted otherwise. So each result is compared
with a second source in both directions: the output of the binary, a table, or the declared length of an array.
"""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

REPOSITORY = Path(__file__).parents[3]
SOURCE = REPOSITORY / "src"
SETTINGS = SOURCE / "core/settings"

KEY_ROW = re.compile(r'SupportedKey::(text|number|flag)_key\(\s*"([^"]+)"(.*?),?\s*"((?:[^"\\]|\\.)*)"\),\n', re.DOTALL)
ASSIGNED_FIELD = re.compile(r"settings\.(\w+) = ")
FIELD_DEFAULT = re.compile(r"pub (\w+): [^=]+ = (.+),\n")
CONSTANT = re.compile(r"const (\w+): \w+ = (.+);\n")
SECURITY_ROW = re.compile(r'^    security_key\("([^"]+)", "([^"]*)", "([^"]+)"\),$', re.MULTILINE)
SECURITY_KEY = re.compile(r'"((?:ssl|sasl|connections?|principal)\.[a-z.]+[a-z])"')
# The readers of OAuth keys name them without sasl.oauthbearer.
OAUTH_KEY_SUFFIX = re.compile(r'"(?!ssl\.|sasl\.)([a-z]+(?:\.[a-z]+)+)"')
METRIC_NAME = re.compile(r'"(yakt_\w+)"')

# Beginnings of keys, which the source completes.
KEY_PREFIXES = {"ssl.keystore", "ssl.truststore", "sasl.oauthbearer.client.credentials.client"}
# Keys that the source puts together, or names by one word, so that no pattern finds them.
COMPOSED_KEYS = {
    *(f"ssl.{store}.{part}" for store in ("keystore", "truststore") for part in ("type", "location", "password")),
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.scope",
}


class SupportedKey(NamedTuple):
    """A row of supported_keys.rs. `default` is None unless its field has a number or a flag as its default."""

    name: str
    kind: str
    default: str | None
    description: str


class SecurityKey(NamedTuple):
    """A row of security_keys.rs."""

    name: str
    default: str
    description: str


def require_all(names: Iterable[str], known_names: Iterable[str], problem: str) -> None:
    """Ends the program if one of the names is not known."""
    if missing_names := sorted(set(names) - set(known_names)):
        raise SystemExit(f"{problem}: {', '.join(missing_names)}")


def require_same_names(pattern: str, matches: Iterable[str], other_source: str, names: Iterable[str]) -> None:
    matches, names = set(matches), set(names)
    require_all(names, matches, f"{other_source} has names that {pattern} of source_patterns.py does not match")
    require_all(matches, names, f"{other_source} lacks names that {pattern} of source_patterns.py matches")


def read_without_tests(*files: Path) -> str:
    return "".join(file.read_text().split("#[cfg(test)]\nmod tests")[0] for file in files)


def read_string_array(file: Path, name: str) -> list[str]:
    array = re.search(rf"const {name}: \[&str; (\d+)\] =\s*\[(.*?)\];", file.read_text(), re.DOTALL)
    strings = re.findall(r'"([^"]+)"', array.group(2)) if array else []
    if array is None or len(strings) != int(array.group(1)):
        raise SystemExit(f"{file.relative_to(REPOSITORY)} has no array of string literals named {name}")
    return strings


def read_field_defaults() -> dict[str, str]:
    """The defaults of the fields of `Settings`, where they are numbers or flags."""
    code = SETTINGS.with_suffix(".rs").read_text()
    constants = dict(CONSTANT.findall(code)) | {"i32::MAX": str(2**31 - 1)}
    defaults = {}
    for field, expression in FIELD_DEFAULT.findall(code):
        value = constants.get(expression, expression)
        if re.fullmatch(r"[\d_ *<]+", value):
            defaults[field] = str(eval(value))
        elif value in ("true", "false"):
            defaults[field] = value
        elif node_id := re.fullmatch(r"BrokerId\((\d+)\)", value):
            defaults[field] = node_id.group(1)
    return defaults


def read_supported_keys(run_help: str) -> list[SupportedKey]:
    """`run_help`: the output of `yakt run --help`, in which each of these keys is followed by its variable."""
    defaults = read_field_defaults()
    keys = []
    for kind, name, setter, description in KEY_ROW.findall((SETTINGS / "supported_keys.rs").read_text()):
        field = ASSIGNED_FIELD.search(setter)
        default = defaults.get(field.group(1)) if field else None
        keys.append(SupportedKey(name, kind, default, description))
    help_keys = re.findall(r"^  ([a-z.]+) \([A-Z_]+\)$", run_help, re.MULTILINE)
    require_same_names("KEY_ROW", (key.name for key in keys), "yakt run --help", help_keys)
    return keys


def read_security_keys(run_help: str) -> list[SecurityKey]:
    """The table, which must have exactly the keys that the source reads."""
    keys = [SecurityKey(*row) for row in SECURITY_ROW.findall((SETTINGS / "security_keys.rs").read_text())]
    names = {key.name for key in keys}
    require_same_names("SECURITY_ROW", names, "yakt run --help", re.findall(r"^  ([a-z.]+)$", run_help, re.MULTILINE))
    oauth_code = read_without_tests(SETTINGS / "sasl" / "oauth.rs", SETTINGS / "sasl" / "oauth_client.rs")
    code = oauth_code + read_without_tests(*(SETTINGS / name for name in ("tls.rs", "sasl.rs", "principal_builder.rs")))
    used_keys = {*SECURITY_KEY.findall(code), *(f"sasl.oauthbearer.{suffix}" for suffix in OAUTH_KEY_SUFFIX.findall(oauth_code))}
    used_keys -= {*KEY_PREFIXES, *read_string_array(SETTINGS / "tls.rs", "JAVA_ONLY_KEYS")}
    used_keys -= {key.name for key in read_supported_keys(run_help)}
    require_same_names("SECURITY_KEY or OAUTH_KEY_SUFFIX", used_keys | COMPOSED_KEYS, "src/core/settings/security_keys.rs", names)
    return keys


def check_metric_names(page: str) -> None:
    """The page must have exactly the metrics of YAKt's own that the source exports."""
    folder = SOURCE / "yakt/http/metrics_page"
    code = read_without_tests(folder.with_suffix(".rs"), *folder.rglob("*.rs"))
    page_names = re.findall(r"^\| `(yakt_\w+)` \|", page, re.MULTILINE)
    require_same_names("METRIC_NAME", METRIC_NAME.findall(code), "/metrics with CONDITIONAL_METRICS", page_names)


def read_actions() -> list[str]:
    return read_string_array(SOURCE / "core/describe.rs", "ACTIONS")


def read_kafka_apis() -> list[str]:
    """The names of the supported APIs, in the order of their keys."""
    return re.findall(r"Request>\(ApiKey::(\w+), \d", (REPOSITORY / "src/core/api/supported_apis.rs").read_text())


def read_broker_only_apis() -> set[str]:
    """The names of the APIs that a controller answers only with an error."""
    files = [it for it in (REPOSITORY / "src/core/api/broker_only").glob("*.rs") if it.name != "tests.rs"]
    names = {name for file in files for name in re.findall(r"\b(\w+)Request\b", file.read_text())}
    require_all(["Produce", "JoinGroup", "EndTxn"], names, "src/core/api/broker_only lacks APIs")
    return names
