"""Finds keys, defaults, metrics and actions in the Rust source."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).parents[2]
SETTINGS = REPOSITORY / "src" / "settings"

ROW = re.compile(r'SupportedKey::(text|number|flag)\(\s*"([^"]+)"(.*?),?\s*"((?:[^"\\]|\\.)*)"\),\n', re.DOTALL)
FIELD = re.compile(r"pub (\w+): [^=]+ = (.+),\n")
SECURITY_ROW = re.compile(r'^    key\("([^"]+)", "([^"]*)", "([^"]+)"\),$', re.MULTILINE)


def defaults() -> dict[str, str]:
    """The defaults of the fields of `Settings`, where they are numbers or flags."""
    code = SETTINGS.with_suffix(".rs").read_text()
    constants = {"SEGMENT_BYTES": "100 * 1024 * 1024", "i32::MAX": str(2**31 - 1)}
    found = {}
    for name, value in FIELD.findall(code):
        for constant, number in constants.items():
            value = value.replace(constant, number)
        if re.fullmatch(r"[\d_ *<]+", value):
            found[name] = str(eval(value))
        elif value in ("true", "false"):
            found[name] = value
        elif number := re.fullmatch(r"BrokerId\((\d+)\)", value):
            found[name] = number.group(1)
    return found


def missing_security_keys() -> list[str]:
    """Keys that the source reads and the table lacks."""
    listed = {name for name, _, _ in SECURITY_ROW.findall((SETTINGS / "security_keys.rs").read_text())}
    files = [SETTINGS / "tls.rs", SETTINGS / "sasl.rs"]
    code = "".join(file.read_text().split("#[cfg(test)]")[0] for file in files)
    read = set(re.findall(r'"((?:ssl|sasl)\.[a-z.]+[a-z])"', code)) - {"ssl.keystore", "ssl.truststore"}
    only_java = set(re.findall(r'"([^"]+)"', code.split("const JAVA_ONLY_KEYS")[1].split("];")[0]))
    oauth = "".join(
        (SETTINGS / "sasl" / it).read_text().split("#[cfg(test)]")[0] for it in ("oauth.rs", "oauth_client.rs")
    )
    read |= {f"sasl.oauthbearer.{it}" for it in re.findall(r'(?:text|key_or_option|number)\(\s*"([a-z.]+)"', oauth) if "." in it}
    return sorted(read - only_java - listed)


def missing_metrics(text: str) -> list[str]:
    """YAKt's own metrics that the source exports and the page lacks."""
    code = (REPOSITORY / "src" / "http" / "metrics_page.rs").read_text().split("#[cfg(test)]\nmod tests {")[0]
    return sorted({it for it in re.findall(r'"(yakt_\w+)"', code) if f"| `{it}` |" not in text})


def actions() -> str:
    code = (REPOSITORY / "src" / "describe.rs").read_text()
    listed = code.split("pub const ACTIONS")[1].split("];")[0]
    return ", ".join(f"`{name}`" for name in re.findall(r'"([^"]+)"', listed))
