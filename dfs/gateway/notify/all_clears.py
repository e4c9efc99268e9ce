"""Keeps the *all-clears* that are owed, which are the notices that a reported problem has ended: in a file, and in
messages for the next sender.

A repair often includes a restart, as when a disk is swapped, and meanwhile another gateway may become the sender.
"""

import hashlib
import json
from collections.abc import Iterable, Sequence
from contextlib import closing

from twisted.logger import Logger

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.gateway.notify.notices import OUTAGE, Notice
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages.notify import MAX_OWED, AllClear
from dfs.protocol.security.keys import replace_file
from dfs.runtime.interfaces import IThreads

_log = Logger()


def to_share(owed: Iterable[Notice]) -> tuple[AllClear, ...]:
    """The owed all-clears to hand to the next sender.  That of an outage is left out: the gateway that reported the
    outage reports its end.
    """
    shared = (AllClear(each.kind, _cut(each.subject), _cut(each.message)) for each in owed if each.kind != OUTAGE)
    return tuple(shared)[:MAX_OWED]


def from_shared(owed: Iterable[AllClear]) -> list[Notice]:
    return [Notice("ended", each.message, each.kind, each.subject) for each in owed]


def _cut(text: str) -> str:
    return text.encode(errors="replace")[:MAX_MESSAGE_TEXT].decode(errors="ignore")


class AllClearFile:
    """
    Saves the owed all-clears, in one file for each cluster and gateway.  If it cannot be used, that is logged and
    notices go on without it.
    """

    def __init__(self, disk: IDisk, threads: IThreads, state_folder: str) -> None:
        self._disk = disk
        self._threads = threads
        self._folder = f"{state_folder}/notices"
        self._path = ""
        self._saved: Sequence[Notice] = []

    async def load(self, cluster: bytes, gateway: str) -> Sequence[Notice]:
        self._path = f"{self._folder}/{hashlib.sha256(cluster + gateway.encode()).hexdigest()[:32]}.json"
        try:
            rows = json.loads(await self._threads.run(self._read))
            self._saved = [Notice("ended", str(message), str(kind), str(subject)) for kind, subject, message in rows]
        except NotFound:
            self._saved = []
        except (DiskError, ValueError, TypeError) as error:
            _log.warn("{path} cannot be read, so all-clears may be missing: {error}", path=self._path, error=error)
        return self._saved

    async def save(self, owed: Sequence[Notice]) -> None:
        if owed == self._saved:
            return
        self._saved = owed
        rows = [(each.kind, each.subject, each.message) for each in owed]
        try:
            await self._threads.run(self._write, json.dumps(rows).encode())
        except DiskError as error:
            _log.warn("a restart would lose all-clears: {error}; set DFS_STATE to a writable folder", error=error)

    def _read(self) -> bytes:
        with closing(self._disk.open(self._path, False, False, False)) as file:
            return bytes(file.pread(file.size(), 0))

    def _write(self, content: bytes) -> None:
        self._disk.make_folders(self._folder)
        replace_file(self._disk, self._path, content)
