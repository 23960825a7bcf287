"""The pages of the manual: which blocks run for a page, and whether all its blocks have a valid mark."""

import re
from pathlib import Path

import blocks
import readme

REPOSITORY = Path(__file__).resolve().parents[3]
MANUAL = REPOSITORY / "docs"
# The comments around a table that scripts/bench writes.
GENERATED = re.compile(r"<!-- (\w+: written by|end of) ")


def names() -> list[str]:
    """README.md is that of the repository. The manual's own is only an index."""
    return ["README.md", *sorted(it.name for it in MANUAL.glob("*.md") if it.name != "README.md")]


def path_of(name: str) -> Path:
    if name not in names():
        raise SystemExit(f"{name} is not a page of the manual")
    return readme.PAGE if name == "README.md" else MANUAL / name


def blocks_of(name: str) -> list[blocks.Block]:
    return readme.read() if name == "README.md" else blocks.read(path_of(name))


def with_steps() -> list[str]:
    """The pages that have something to run."""
    return [name for name in names() if any(it.hosts for it in blocks_of(name))]


def continued_by(name: str) -> list[str]:
    """The pages that run before this one, in their order."""
    earlier: list[str] = []
    while found := [it.argument for it in blocks_of(name) if it.kind == "continues"]:
        name = found[0]
        if name in earlier:
            raise SystemExit(f"{name} continues itself")
        earlier.insert(0, name)
    return earlier


def steps(wanted: list[str]) -> list[blocks.Block]:
    """What runs for these pages on one set of hosts, beginning with the pages that they continue."""
    order = dict.fromkeys(it for name in wanted for it in [*continued_by(name), name])
    found: list[blocks.Block] = []
    for name in order:
        for block in blocks_of(name):
            if block.kind == "continued from here" and name != wanted[-1]:
                break
            if block.kind == "steps of":
                found += numbered_steps(block.argument)
            elif block.hosts:
                found.append(block)
    return found


def numbered_steps(link: str) -> list[blocks.Block]:
    """What runs in the lists of the section PAGE.md#SECTION."""
    name, _, anchor = link.partition("#")
    page = path_of(name)
    section = ""
    numbers = set()
    for number, line in enumerate(page.read_text().splitlines(), 1):
        if line.startswith("#"):
            section = re.sub(r"[^\w -]", "", line.lower()).strip().replace(" ", "-")
        elif section == anchor:
            numbers.add(number)
    return [it for it in blocks.read(page) if it.line in numbers and it.hosts and it.is_in_list]


def wrong_marks(name: str) -> list[str]:
    page = path_of(name)
    lines = page.read_text().splitlines()
    found = [
        f"{name}:{number}: this mark is unknown"
        for number, line in enumerate(lines, 1)
        if line.lstrip().startswith("<!--") and not blocks.MARK.match(line) and not GENERATED.search(line)
    ]
    for block in blocks_of(name):
        if block.kind == "unmarked":
            found.append(f"{block.place}: {block.text[0]}: a mark is missing")
        elif block.kind == "not run" and not re.search(r"not\s+(tested|run)", visible_section(lines, block.line)):
            found.append(f'{block.place}: the block is not run, but its section does not say "not tested" or "not run"')
        elif block.kind == "run by" and not names_a_suite(block.argument):
            found.append(f"{block.place}: {block.argument} is not a suite")
        elif block.kind == "steps of" and not numbered_steps(block.argument):
            found.append(f"{block.place}: {block.argument} has no steps that run")
        elif not block.hosts and block.kind not in (*blocks.NOT_RUN_HERE, "steps of", "continues", "continued from here"):
            found.append(f"{block.place}: the mark names no host")
    return [f"{it} (tests/system/manual/blocks.py)" for it in found]


def visible_section(lines: list[str], number: int) -> str:
    """The text between the headings around a line, without the marks."""
    headings = [index for index, line in enumerate(lines) if line.startswith("#")]
    begin = max((it for it in headings if it < number), default=0)
    end = min((it for it in headings if it >= number), default=len(lines))
    return re.sub(r"<!--.*?-->", "", "\n".join(lines[begin:end])).lower()


def names_a_suite(text: str) -> bool:
    places = [REPOSITORY / "scripts" / "suites", REPOSITORY / "compat" / "cases", REPOSITORY]
    return any((place / word).exists() for word in re.findall(r"[\w/.-]+", text)[:1] for place in places)
