"""Opens small files without a request, and fetches the next ones in a batch while a program walks a tree.

The bytes are kept by file id.  A file never changes, so they cannot be out of date.
"""

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Iterator
from itertools import islice

from attrs import Factory, define
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.mount.folder_cache import FolderCache, split
from dfs.mount.inodes import Inode, Inodes
from dfs.protocol.messages import FileInfo
from dfs.runtime.flow_switch import FlowSwitch

MAX_CACHED_SIZE = 1 << 20  # of a file that is opened without a request, because the kernel has its pages
MAX_FETCHED_SIZE = 128 << 10  # of one that is fetched ahead
FIRST_WINDOW = 16  # files that are fetched after two opens in a row.  Each further window is twice as long
MAX_WINDOW = 128
MAX_FILES = 2 * MAX_WINDOW  # that are held or under way
MAX_STEPS = 4 * MAX_WINDOW  # files and folders that the search for one window passes
IN_A_ROW = 0.25  # seconds between two opens that count as a walk


@define(eq=False)
class _Fetch:
    done: FlowSwitch = Factory(FlowSwitch)
    content: bytes | None = None


class SmallFiles:
    """The small files of one mount whose bytes are at hand."""

    def __init__(self, client: Client, inodes: Inodes, cache: FolderCache) -> None:
        self._client = client
        self._seconds = inodes.reactor.seconds
        self._cache = cache
        self._fetches = OrderedDict[int, _Fetch]()  # by file id, the oldest first
        self._under_way = 0
        self._missed_at = -IN_A_ROW
        self._window = FIRST_WINDOW
        self._trigger = 0  # the open of this file id begins the next window
        self._last = ""  # the name with which the last window ended

    async def may_open(self, inode: Inode) -> bool:
        """Whether an ``open`` for reading needs no request: the file's name has this version, the user may read it, and
        its bytes are at hand or under way.
        """
        parent = inode.dentry.parent
        if parent is None or inode.view is not None or inode.size > MAX_CACHED_SIZE:
            return False
        if inode.cached < inode.size and not self._follow(inode):
            return False
        kept = await self._cache.get(parent)
        info = kept.files.get(inode.dentry.in_cluster) if kept is not None and kept.is_readable else None
        if info is None or info.file_id != inode.version:
            return False
        inode.info = info
        return True

    async def take(self, version: int, end: int) -> bytes | None:
        """The bytes of a file that was fetched ahead, for a read up to ``end``.  None if there are none."""
        fetch = self._fetches.get(version)
        if fetch is None:
            return None
        await fetch.done.passed()
        if fetch.content is None or end >= len(fetch.content):  # from now on the kernel has them
            self._fetches.pop(version, None)
        return fetch.content

    def _follow(self, inode: Inode) -> bool:
        """Note an open that needs bytes, and begin a window if one is due.  Returns whether they are being fetched."""
        if inode.version == self._trigger:
            self._window = min(2 * self._window, MAX_WINDOW)
            self._begin(self._last, skip=1)
        elif inode.version not in self._fetches and inode.size <= MAX_FETCHED_SIZE:
            now = self._seconds()
            if now - self._missed_at < IN_A_ROW:
                self._window = FIRST_WINDOW
                self._begin(inode.name, skip=0)
            self._missed_at = now
        return inode.version in self._fetches

    def _begin(self, name: str, skip: int) -> None:
        steps = islice(self._walk_from(name), skip, MAX_STEPS)
        small = (info for info in steps if info is not None and 0 < info.size <= MAX_FETCHED_SIZE)
        window = [*islice(small, min(self._window, MAX_FILES - self._under_way))]
        self._trigger, self._last = (window[len(window) // 4].file_id, window[-1].name) if window else (0, "")
        for info in window:
            if info.file_id not in self._fetches:
                fetch = self._fetches[info.file_id] = _Fetch()
                Deferred.fromCoroutine(self._fetch(info, fetch))  # type: ignore[unused-awaitable]
        while len(self._fetches) > MAX_FILES:
            self._fetches.popitem(last=False)

    async def _fetch(self, info: FileInfo, fetch: _Fetch) -> None:
        """The client joins the fetches of one turn into batches."""
        fetch.done.shut()
        self._under_way += 1
        try:
            file = await self._client.open(info.name)
            if file.info.file_id == info.file_id:
                fetch.content = await file.read_range()
        except DFSError:  # a program that reads this file asks again, and gets the error then
            return
        finally:
            self._under_way -= 1
            fetch.done.open()

    def _walk_from(self, name: str) -> Iterator[FileInfo | None]:
        """A file and those after it, in the order of the listings, as far as the kept folders go.  Each folder on the
        way is a None.
        """
        folder, part = split(name)
        kept = self._cache.peek(folder)
        if kept is None or not kept.is_readable:
            return
        files = kept.sorted_parts[0]
        yield from (kept.files[files[at]] for at in range(bisect_left(files, part), len(files)))

        first = 0
        while kept is not None and kept.is_readable:
            folders = kept.sorted_parts[1]
            for at in range(first, len(folders)):
                yield from self._walk(f"{kept.name}{folders[at]}/")
            folder, part = split(kept.name)
            kept = self._cache.peek(folder) if kept.name else None
            first = bisect_right(kept.sorted_parts[1], part) if kept else 0

    def _walk(self, folder: str) -> Iterator[FileInfo | None]:
        yield None
        if (kept := self._cache.peek(folder)) is not None:
            files, folders = kept.sorted_parts
            yield from (kept.files[part] for part in files)
            for part in folders:
                yield from self._walk(f"{folder}{part}/")
