"""MkDocs hooks that let the site be built from pages which are written to be read in the repository."""

import posixpath
import re
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

from dfs.manual import pages

LINK = re.compile(r"!?\[([^\]]*)\]\(([^)\s#:]+)(#[^)\s]*)?\)")
"""A link to a file: its text, its path and its anchor."""


def on_config(config: MkDocsConfig) -> None:
    """Give the headings the anchors that they have in the repository and in the console."""
    config.mdx_configs.setdefault("toc", {})["slugify"] = lambda title, separator: pages.anchor(title)


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Add the changelog, which lies outside doc/."""
    text = (pages.root() / pages.CHANGELOG).read_text(encoding="utf-8")
    files.append(File.generated(config, pages.CHANGELOG, content=text))


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Point each link at its place in the site.  A link to a source file becomes plain text."""
    name = page.file.src_uri
    folder = "" if name == pages.CHANGELOG else posixpath.dirname(f"doc/{name}")

    def relink(link: re.Match[str]) -> str:
        target = posixpath.normpath(posixpath.join(folder, link[2]))
        if target.startswith("doc/") or target == pages.CHANGELOG:
            path = posixpath.relpath(target.removeprefix("doc/"), posixpath.dirname(name) or ".")
            return link[0].replace(f"]({link[2]}", f"]({path}")
        is_source_file = (pages.root() / target).exists()
        return link[1] if is_source_file else link[0]  # MkDocs reports a link that leads nowhere

    return LINK.sub(relink, markdown)
