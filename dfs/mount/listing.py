"""An open folder: its names by their position, with one page of them in memory."""

from __future__ import annotations

import stat as modes
from typing import NamedTuple

from dfs.client.api import Client
from dfs.mount.inodes import FRESH, LONGEST_PART, Inode, Inodes, type_of
from dfs.protocol.messages import FileInfo


class Name(NamedTuple):
    part: str
    type: int
    info: FileInfo | None = None


class Listing:
    """The first page is what the cluster does not know: ``.``, ``..`` and new files that are still being written.
    Names that no folder can hold are left out, and so is a file that has the name of a folder."""

    def __init__(self, client: Client, inodes: Inodes, folder: Inode) -> None:
        self._client, self._inodes = client, inodes
        self.folder = folder
        self._page: list[Name] = []
        self._local: set[str] = set()
        self._start = 0
        self._after: str | None = None
        self._asked_at = 0.0

    async def names(self, position: int, most: int) -> list[Name]:
        """Some from this position on, none at the end."""
        if position < self._start or not position or not self._local:
            new = [each for each in self.folder.children.values() if each.is_dirty and not each.version]
            self._page = [Name(".", modes.S_IFDIR), Name("..", modes.S_IFDIR), *(Name(e.part, e.type) for e in new)]
            self._local, self._start, self._after = {each.part for each in self._page}, 0, ""
        while position >= self._start + len(self._page) and self._after is not None:
            await self._turn(self._after)
        return self._page[position - self._start : position - self._start + most]

    def inode(self, name: Name) -> Inode | None:
        """Saves the kernel a look-up, unless the page may be out of date."""
        is_fresh = max(self.folder.edited_at, self._inodes.reactor.seconds() - FRESH) < self._asked_at
        return self._inodes.learn(self.folder, name.part, name.info, self._asked_at) if name.info and is_fresh else None

    async def _turn(self, after: str) -> None:
        prefix, asked_at = self.folder.name, self._inodes.reactor.seconds()
        page = await self._client.folders.page(prefix, after=after and prefix + after)
        found = {}
        for info in page.files:
            part = info.name[len(prefix) :]
            found[part] = Name(part, type_of(info.properties) if info.properties else modes.S_IFREG, info)
        for name in page.folders:
            part = name[len(prefix) : -1]
            found[part] = Name(part, modes.S_IFDIR)
        last = max([*page.folders[-1:], *(info.name for info in page.files[-1:])], default="")
        self._after = (last[len(prefix) :] or None) if page.token else None
        self._start, self._asked_at = self._start + len(self._page), asked_at
        self._page = [
            name for part, name in found.items() if part not in self._local and 0 < len(part.encode()) <= LONGEST_PART
        ]
