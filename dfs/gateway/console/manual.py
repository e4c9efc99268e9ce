"""Serves the manual as web pages, without a login and without the cluster (doc/adr/manual.md).

The address of a page is its path in the repository, so the links between pages need no change.  Every address in a
page is relative, because a proxy may put the gateway below a path.
"""

import posixpath
from collections.abc import Container
from html import escape
from pathlib import Path
from urllib.parse import urlsplit

lazy from markdown_it import MarkdownIt  # only a gateway whose manual is read pays for this import
lazy from markdown_it.token import Token

from dfs import __version__
from dfs.gateway.http import HttpError, Response
from dfs.manual import pages
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock

MAX_LISTED_LEVEL = 2  # deeper headings are not in a page's table of contents
PAGE = """<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width">
  <title>{title} · dfs</title>
  <link rel="icon" href="data:,">
  <link rel="stylesheet" href="{console}console.css">
  <link rel="stylesheet" href="{console}manual.css">
</head>
<body>
  <header>
    <a id="mark" href="{console}">dfs</a>
    <nav id="pages" aria-label="Pages"><a href="{console}">Console</a><a href="{index}">Manual</a></nav>
  </header>
  <main class="manual">
    <article>{body}</article>
    <nav aria-label="On this page">{contents}</nav>
  </main>
  <footer>dfs {version}</footer>
</body>
</html>
"""


class Manual:
    """The manual's pages and pictures.  Nothing is read before the first request.

    Anyone may ask, so each file is rendered once, and one at a time.  The cache is bounded by the manual's size.
    """

    def __init__(self, threads: IThreads) -> None:
        self._threads = threads
        self._lock = Lock()
        self._files: dict[str, Path] = {}
        self._bodies: dict[str, bytes] = {}

    async def respond(self, name: str) -> Response:
        """Answer with the file of this name, such as ``doc/grow.md``.  Raises HttpError if there is none."""
        if not name:
            return Response(302, {"Location": pages.INDEX})
        async with self._lock:
            if not self._files:
                self._files = await self._threads.run(pages.files)
            if name not in self._files:
                raise HttpError(404, "The manual has no such page. Help in the console leads to its index.")
            if name not in self._bodies:
                self._bodies[name] = await self._threads.run(self._load, name)
        suffix = self._files[name].suffix
        media_type = "text/html; charset=utf-8" if suffix == ".md" else pages.MEDIA_TYPES[suffix]
        return Response(200, {"Content-Type": media_type}, self._bodies[name])

    def _load(self, name: str) -> bytes:
        path = self._files[name]
        if path.suffix != ".md":
            return path.read_bytes()
        return render(name, path.read_text(encoding="utf-8"), self._files).encode()


def render(name: str, text: str, served: Container[str]) -> str:
    """Return a page of the manual as an HTML document that needs no script and no inline style.

    :param served: the names of the manual's files.  A link to any other file of the repository becomes plain text.
    """
    markdown = MarkdownIt("commonmark", {"html": False}).enable("table")
    tokens = markdown.parse(text)
    for position, token in enumerate(tokens):
        if token.type == "heading_open":
            token.attrSet("id", pages.anchor(tokens[position + 1].content))
        elif "style" in token.attrs:  # the alignment of a cell; the console's policy forbids inline styles
            token.attrs = {"class": "number"} if token.attrs["style"] == "text-align:right" else {}
        elif token.children:
            token.children = _without_source_links(token.children, name, served)
    body = markdown.renderer.render(tokens, markdown.options, {})
    for tag in ("pre", "table"):  # these scroll sideways on a phone, which a keyboard must be able to do too
        body = body.replace(f"<{tag}>", f'<{tag} tabindex="0">')

    first, *others = pages.headings(text)
    links = (
        f'<a href="#{pages.anchor(each.title)}">{markdown.renderInline(each.title)}</a>'
        for each in others
        if each.level <= MAX_LISTED_LEVEL
    )
    up = "../" * name.count("/")
    return PAGE.format(
        title=escape(first.title.replace("`", "")),
        console=f"{up}../",
        index=f"{up}{pages.INDEX}",
        body=body,
        contents="".join(links),
        version=__version__,
    )


def _without_source_links(tokens: list[Token], page: str, served: Container[str]) -> list[Token]:
    """Drop the links to files that only a checkout has, and keep their text."""
    kept = []
    is_dropped = False
    for token in tokens:
        if token.type == "link_open":
            address = urlsplit(str(token.attrs["href"]))
            is_file = bool(address.path) and not address.scheme
            target = posixpath.normpath(posixpath.join(posixpath.dirname(page), address.path))
            is_dropped = is_file and target not in served
        if not (is_dropped and token.type in ("link_open", "link_close")):
            kept.append(token)
    return kept
