"""The warnings and errors that the source logs, as they look in a log."""

import re
from pathlib import Path

SOURCE = Path(__file__).parents[3] / "src"
MACRO = re.compile(r"\b(?:tracing::)?(warn|error)!\(")
FORMAT = re.compile(r"\b(format)!\(")
LITERAL = re.compile(r'"((?:[^"\\]|\\.)*)"', re.DOTALL)
PLACEHOLDER = re.compile(r"\{[^{}]*\}")
# Every sentence that these files make is logged as a warning.
ALL_ARE_WARNINGS = ("core/settings/startup_notes.rs",)


def messages() -> dict[str, str]:
    """Each text with `…` in place of its values, and the file that logs it."""
    found: dict[str, str] = {}
    for name, code in sources().items():
        macro = FORMAT if name in ALL_ARE_WARNINGS else MACRO
        for call in macro.finditer(code):
            if literal := LITERAL.search(arguments(code, call.end())):
                found[as_logged(literal.group(1))] = name
    # A message that another file has made.
    found.pop("…", None)
    return found


def all_texts() -> str:
    """All literals of the source, one a line."""
    return "\n".join(as_logged(it.group(1)) for code in sources().values() for it in LITERAL.finditer(code))


def sources() -> dict[str, str]:
    """The source without its tests, by file."""
    assert all((SOURCE / name).exists() for name in ALL_ARE_WARNINGS)
    found: dict[str, str] = {}
    for file in sorted(SOURCE.rglob("*.rs")):
        name = file.relative_to(SOURCE)
        if name.stem != "tests" and "tests" not in name.parts:
            found[str(name)] = file.read_text().split("#[cfg(test)]\nmod tests {")[0]
    return found


def arguments(code: str, begin: int) -> str:
    """The text up to the parenthesis that closes the macro."""
    depth, end = 1, begin
    while depth and end < len(code):
        if code[end] == '"':
            end = LITERAL.match(code, end).end()  # type: ignore[union-attr]
            continue
        depth += {"(": 1, ")": -1}.get(code[end], 0)
        end += 1
    return code[begin : end - 1]


def as_logged(literal: str) -> str:
    text = re.sub(r"\\\n\s*", "", literal).replace('\\"', '"')
    return PLACEHOLDER.sub("…", text)


if __name__ == "__main__":
    for text, file in messages().items():
        print(f"{file}\t{text}")
