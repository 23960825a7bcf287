"""The README of the repository: its blocks with the marks of readme_marks.md, and what it must not have."""

import re
import tomllib
from dataclasses import replace
from pathlib import Path

import blocks

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "README.md"
MARKS = HERE / "readme_marks.md"
# A version of YAKt. The first number of an address or of a release of Kafka is not 0.
VERSION = re.compile(r"(?<![\d.])0\.\d+\.\d+")
COMMIT = re.compile(r"\b(?=[a-f]*\d)[0-9a-f]{7,40}\b")


def read() -> list[blocks.Block]:
    """The marks in their order, each with its block of the README. A block without a mark has the kind `unmarked`."""
    unmarked = blocks.read(PAGE)
    found: list[blocks.Block] = []
    for mark in blocks.read(MARKS):
        if not mark.text:
            found.append(mark)
        elif unmarked and unmarked[0].text and unmarked[0].text[0].startswith(mark.text[0]):
            found.append(replace(unmarked.pop(0), kind=mark.kind, hosts=mark.hosts, argument=mark.argument))
        else:
            raise SystemExit(f"{mark.place}: the next block of README.md does not begin with {mark.text[0]}")
    return found + unmarked


def wrong_text() -> list[str]:
    text = PAGE.read_text()
    version = tomllib.loads((PAGE.parent / "Cargo.toml").read_text())["package"]["version"]
    found = [f"README.md names the commit {it}" for it in COMMIT.findall(text)]
    if VERSION.findall(text) != [version]:
        found.append(f"README.md must name only the version {version} of Cargo.toml, and only once")
    if "<!--" in text:
        found.append(f"README.md has a comment: its marks belong into {MARKS.name}")
    return found
