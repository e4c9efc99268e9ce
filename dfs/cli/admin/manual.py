"""`dfs manual`: show a page of the manual.  It needs no cluster, so messages can send their reader here."""

import argparse
import sys
from difflib import get_close_matches
from pathlib import Path
lazy from pydoc import pager

from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, table
from dfs.manual import pages

NOT_FOUND = 3
HOW_TO_READ = """`dfs manual PAGE` shows a page, and `dfs manual PAGE SECTION` one section.
Begin with `dfs manual index`. The web console has the same pages under Help."""


def _short_name(name: str) -> str:
    """Return a page's name as it is typed.  A link such as ``../grow.md``, or ``doc/grow.md``, gives ``grow``."""
    return name.lower().removeprefix("../").removeprefix("doc/").removesuffix(".md")


def _pages() -> dict[str, Path]:
    return {_short_name(name): path for name, path in pages.files().items() if path.suffix == ".md"}


def read(page: str, section: str = "") -> str:
    """Return the text of a page, or of one section.  Raises CommandFailed if there is none.

    :param page: a name, or a link as the pages write it, such as ``grow.md#add-a-disk``.
    :param section: an anchor, or the words of a heading.
    """
    name, _, linked = page.partition("#")
    name = _short_name(name)
    known = _pages()
    if name not in known:
        near = get_close_matches(name, known, 1)
        guess = f"did you mean {near[0]}? " if near else ""
        raise CommandFailed(f"the manual has no page {name!r}", f"{guess}`dfs manual` lists the pages", NOT_FOUND)

    text = known[name].read_text(encoding="utf-8")
    wanted = pages.anchor(section or linked)
    if not wanted:
        return text
    if found := pages.section(text, wanted):
        return found

    anchors = ", ".join(pages.anchor(each.title) for each in pages.headings(text) if each.level <= 2)
    raise CommandFailed(f"the page {name} has no section {wanted!r}", f"its main sections: {anchors}", NOT_FOUND)


def _list_pages(as_json: bool) -> None:
    """Print the names and titles of the pages for users."""
    for_users = {name: path for name, path in _pages().items() if not name.startswith(("adr/", "internals/"))}
    titles = {name: pages.headings(path.read_text(encoding="utf-8"))[0].title for name, path in for_users.items()}
    if as_json:
        for name, title in titles.items():
            print_json({"page": name, "title": title})
    else:
        print(table([("page", "title"), *titles.items()]))
        print(f"\n{HOW_TO_READ}")


def manual(options: argparse.Namespace) -> int:
    """`dfs manual`: list the pages, or show one.  A terminal gets it through the user's pager."""
    if options.page is None:
        _list_pages(options.json)
        return 0

    text = read(options.page, " ".join(options.section))
    if options.json:
        print_json({"page": options.page, "text": text})
    elif sys.stdout.isatty():
        pager(text)
    else:
        sys.stdout.write(text)
    return 0


def _manual_flags(parser: Parser) -> None:
    parser.add_argument("page", nargs="?", help="a page such as grow, or a link such as grow.md#add-a-disk")
    parser.add_argument("section", nargs="*", help="a heading of that page, such as add-a-disk")


MANUAL = Command(manual, _manual_flags)
