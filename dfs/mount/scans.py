"""Fetches names ahead for a program that looks up one file after the other in byte order, as ``git status`` does.

A scan belongs to one thread.  Its names answer only that thread, only for files that are there, and each only once.

Names that nobody looks up cost time, so a scan pays for them with credit, which is counted in names.  It earns a little
for each file that it finds in order, and the price of a request for each request that it saves.  So a program that
skips most names loses at most a twelfth, and one that keeps no order loses nothing.
"""

from __future__ import annotations

from contextlib import suppress

from attrs import Factory, define

from dfs.client.api import Client
from dfs.client.errors import Forbidden
from dfs.mount.inodes import Inode, Inodes
from dfs.protocol.messages import FileInfo

MAX_AGE = 0.1  # seconds for which fetched names answer look-ups
MIN_NAMES = 8  # fetched at once
MAX_NAMES = 128
REQUEST_PRICE = 24  # names that take as much CPU time as a request
ORDER_CREDIT = 2  # for a file that was found in order
MAX_CREDIT = 1024
MAX_SCANS = 32  # git has up to 20 threads


@define
class Scan:
    """The look-ups of one thread.

    :ivar last: the name of the last file that it found.
    :ivar files: those of ``folder`` that were fetched ahead at ``asked_at``, by their whole names.
    """

    last: str = ""
    credit: int = 0
    folder: Inode | None = None
    asked_at: float = 0.0
    files: dict[str, FileInfo] = Factory(dict)


class Scans:
    """The scans of the threads that have found a file most recently."""

    def __init__(self, client: Client, inodes: Inodes) -> None:
        self._client = client
        self._inodes = inodes
        self._scans: dict[int, Scan] = {}

    def take(self, thread: int, folder: Inode, part: str) -> Inode | None:
        """The inode of a file that was fetched ahead for this thread, or None if the cluster must be asked."""
        scan = self._scans.get(thread)
        if scan is None or scan.folder is not folder or (info := scan.files.pop(folder.name + part, None)) is None:
            return None
        is_fresh = max(folder.edited_at, self._inodes.reactor.seconds() - MAX_AGE) < scan.asked_at
        known = folder.child(part)
        if not is_fresh or (known is not None and known.version != info.file_id):  # the known one may be newer
            return None
        scan.last = info.name
        scan.credit = min(MAX_CREDIT, scan.credit + REQUEST_PRICE)
        return self._inodes.learn(folder, part, info, scan.asked_at)

    async def found(self, thread: int, folder: Inode, name: str) -> None:
        """Note that the cluster has found a file for this thread, and fetch the names behind it if there is credit."""
        former = self._scans.pop(thread, None) or Scan()
        scan = self._scans[thread] = Scan(name, former.credit + ORDER_CREDIT if former.last < name else 0)
        if len(self._scans) > MAX_SCANS:
            del self._scans[next(iter(self._scans))]
        if scan.credit >= REQUEST_PRICE + MIN_NAMES:
            scan.credit -= REQUEST_PRICE
            with suppress(Forbidden):  # this user may list some names of the folder, but not all
                await self._fetch(scan, folder)

    async def _fetch(self, scan: Scan, folder: Inode) -> None:
        scan.folder = folder
        scan.asked_at = self._inodes.reactor.seconds()
        page = await self._client.folders.page(folder.name, after=scan.last, limit=min(MAX_NAMES, scan.credit))
        scan.credit -= len(page.files) + len(page.folders)

        # A folder hides a file of its name, and may be on the next page.
        end = max([*page.folders[-1:], *(info.name for info in page.files[-1:])], default="")
        for info in page.files:
            marker = f"{info.name}/"
            if marker not in page.folders and (marker < end or not page.token):
                scan.files[info.name] = info
