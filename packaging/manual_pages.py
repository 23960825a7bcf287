"""The pages of the manual. The packages have all of them, because messages name some, and those link to the others."""

from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent


def by_path() -> dict[str, Path]:
    """Each page by its path in a package."""
    pages = sorted((REPOSITORY / "docs").rglob("*.md"))
    return {f"usr/share/doc/yakt/{page.relative_to(REPOSITORY)}": page for page in pages}
