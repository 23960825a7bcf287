"""Checks that every link between the Markdown files of the repository leads to a file, and to a heading or anchor in it,
and that the index of the manual links to each of its pages."""

import re
import subprocess
import sys
from pathlib import Path

REPOSITORY = Path(__file__).parents[3]
INDEX = "docs/README.md"
LINK = re.compile(r"\]\((?!https?:|mailto:)([^)\s]+)\)")


def anchors(page: Path) -> set[str]:
    """The explicit anchors of a page, and those that GitHub derives from its headings."""
    text = page.read_text()
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    derived = {re.sub(r"[^\w\- ]", "", it.lower()).replace(" ", "-") for it in headings}
    return derived | set(re.findall(r'<a id="([^"]+)"', text))


def resolves(page: Path, link: str) -> bool:
    path, _, anchor = link.partition("#")
    target = page.parent / path if path else page
    return target.exists() and (not anchor or anchor in anchors(target))


def main() -> None:
    names = subprocess.check_output(["git", "ls-files", "*.md"], cwd=REPOSITORY, text=True).splitlines()
    links = [(name, link) for name in names for link in LINK.findall((REPOSITORY / name).read_text())]
    failures = [f"{name}: {link} does not exist" for name, link in links if not resolves(REPOSITORY / name, link)]
    indexed = {f"docs/{link}" for name, link in links if name == INDEX} | {INDEX}
    failures += [f"{INDEX} has no link to {name}" for name in names if name.startswith("docs/") and name not in indexed]
    for it in failures:
        print(it)
    print(f"{int(not failures)} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
