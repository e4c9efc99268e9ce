"""Lets the kernel keep names and listings for minutes, so that ``stat`` and ``readdir`` need not ask the mount.

A *loan* is a file's name and attributes, taken from the folder cache.  Any change of that name in the cluster recalls
it.  While loans are out, the mount polls for changes, and it recalls all of them if the leader does not answer.  A
folder is never lent, because a recall would detach it from the processes and mounts within it.

A listing is kept in the kernel's pages of its folder.  Each ``opendir`` decides whether they still hold.
"""

from collections import OrderedDict
from collections.abc import Collection

from dfs.mount.folder_cache import FolderCache
from dfs.mount.inodes import Dentry, Inode, Inodes
from dfs.mount.names import Name, spellings

LOAN_SECONDS = 600.0
POLL_INTERVAL = 0.4  # seconds; one poll finds a change, and the next tells the kernel
MAX_UNCHECKED = 2.0  # seconds without news from the leader, after which all loans are recalled
MAX_LOANS = 200_000
MARGIN = 5.0  # seconds by which the kernel may begin to count later


class Loans:
    """The names and listings that the kernel keeps for long.

    :ivar listers: the folders with a handle that reads or fills the kernel's listing.  Each has only one.
    """

    def __init__(self, cache: FolderCache, inodes: Inodes) -> None:
        self._cache = cache
        self._inodes = inodes
        self._seconds = inodes.reactor.seconds
        self._loans = OrderedDict[str, Dentry]()  # by name in the cluster, the oldest first
        self._has_news = False
        self.listers: set[Inode] = set()
        cache.on_change = self._changed

    def lend(self, inode: Inode, name: Name) -> None:
        """Lend an inode that was just learnt from a kept folder, unless the mount knows better or it has aliases."""
        info = name.info
        dentry = inode.dentry
        if info is None or inode.info is not info or inode.is_dirty or dentry.lock.locked or dentry.was_locked:
            return
        is_plain = name.stored_part is None and len(spellings(name.part)) == 1
        if not is_plain or dentry in self._inodes.recalled or len(self._loans) >= MAX_LOANS:
            return
        if (former := self._loans.pop(info.name, dentry)) is not dentry:
            self.recall(former)
        self._loans[info.name] = dentry
        dentry.lent_until = self._seconds() + LOAN_SECONDS

    def recall(self, dentry: Dentry) -> None:
        """End a loan, if there is one."""
        if dentry.lent_until and dentry.inodes and not dentry.is_removed:
            self._inodes.recall(dentry)
        dentry.lent_until = 0.0

    def _changed(self, names: Collection[str] | None) -> None:
        self._has_news = True
        for name in list(self._loans) if names is None else names:
            if (dentry := self._loans.pop(name.removesuffix("/"), None)) is not None:  # a folder hides a file
                self.recall(dentry)

    def poll(self) -> None:
        """Look for changes while the kernel keeps anything.  Call it every POLL_INTERVAL."""
        now = self._seconds()
        while self._loans and next(iter(self._loans.values())).lent_until + MARGIN < now:
            self._loans.popitem(last=False)[1].lent_until = 0.0
        if not (self._loans or self.listers):
            return

        self._cache.poll()
        if self._loans and now - self._cache.checked_at > MAX_UNCHECKED:
            self._changed(None)
        if self._has_news:  # a rewind of an open folder does not ask the mount
            for folder in self.listers:
                self._inodes.invalidate(folder, 0)
        self._has_news = False
