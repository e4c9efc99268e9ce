"""Finds the pages of the manual, and the sections of a page.

A file is named by its path in the repository, such as ``doc/grow.md``, so the links between pages hold in a wheel too.
"""

import re
from pathlib import Path
from typing import NamedTuple

INDEX = "doc/index.md"
CHANGELOG = "CHANGELOG.md"
MEDIA_TYPES = {".md": "text/markdown", ".png": "image/png", ".svg": "image/svg+xml"}
_HEADING = re.compile(r"(#+) (.+)")


class Heading(NamedTuple):
    """A heading of a page.  ``line`` counts from 0."""

    line: int
    level: int
    title: str


def root() -> Path:
    """Return the folder that holds ``doc/``: the copy in the wheel, or else the checkout."""
    package = Path(__file__).parent
    packed = package / "files"
    return packed if packed.is_dir() else package.parents[1]


def files() -> dict[str, Path]:
    """Return all pages and pictures, by name.  Names from outside are looked up here, and never joined to a path."""
    folder = root()
    paths = [*sorted((folder / "doc").rglob("*")), folder / CHANGELOG]
    wanted = (path for path in paths if path.suffix in MEDIA_TYPES and path.is_file())
    return {path.relative_to(folder).as_posix(): path for path in wanted}


def anchor(title: str) -> str:
    """Return the anchor of a heading, as GitHub makes it."""
    return re.sub(r"[^\w\- ]", "", title.lower()).strip().replace(" ", "-")


def headings(text: str) -> list[Heading]:
    """Return the headings of a page.  A comment in a block of code is none."""
    found = []
    is_code = False
    for number, line in enumerate(text.splitlines()):
        if line.startswith("```"):
            is_code = not is_code
        elif not is_code and (match := _HEADING.fullmatch(line)):
            found.append(Heading(number, len(match[1]), match[2]))
    return found


def section(text: str, wanted: str) -> str | None:
    """Return the section with this anchor, with its heading and its subsections, or None if the page has none."""
    found = headings(text)
    first = next((each for each in found if anchor(each.title) == wanted), None)
    if first is None:
        return None
    end = next((each.line for each in found if each.line > first.line and each.level <= first.level), None)
    return "\n".join(text.splitlines()[first.line : end]).rstrip() + "\n"
