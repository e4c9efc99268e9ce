"""Looks up and lists the names of a mount: in the folder cache, or else by asking the cluster."""

import errno
import stat as modes

from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.mount import names
from dfs.mount.callers import UNKNOWN, process_of
from dfs.mount.folder_cache import FolderCache
from dfs.mount.inodes import CACHE_SECONDS, Inode, Inodes, refusal
from dfs.mount.listing import Listing, folder_state
from dfs.mount.loans import Loans
from dfs.mount.names import Name
from dfs.mount.snapshots import SNAPSHOTS, SnapshotListing, Snapshots, is_index
from dfs.protocol.values import MAX_NAME
from dfs.runtime.timeout import wait_at_most

LOOKUP_NAMES = 4  # names asked for in a look-up: "a.txt" lies between "a" and "a/"
REFRESH_TIMEOUT = 1.0  # seconds that the `stat` of a known folder waits for the cluster


class Lookup:
    """Finds the inodes of names.  Calls raise OSError and DFSError."""

    def __init__(self, client: Client, inodes: Inodes, cache: FolderCache) -> None:
        self._client = client
        self._inodes = inodes
        self._cache = cache
        self._snapshots = Snapshots(client, inodes)
        self.loans = Loans(cache, inodes)

    async def load_root(self) -> None:
        """Load the root folder's attributes."""
        root = self._inodes.root
        if (state := await folder_state(self._client, root.name)) is not None:
            self._inodes.update_folder(root, state, self._inodes.reactor.seconds())

    async def refresh(self, inode: Inode) -> None:
        """Ask for the attributes of a folder if they are old.  The kernel looks up neither the root nor a working
        directory again.

        Without an answer the old attributes stay, so that the mount point can be examined and unmounted in an outage.
        """
        reactor = self._inodes.reactor
        is_old = reactor.seconds() - max(inode.checked_at, inode.edited_at) >= CACHE_SECONDS
        if inode.is_folder and is_old and not (inode.view or inode.is_removed or inode.is_outdated):
            await wait_at_most(reactor, REFRESH_TIMEOUT, Deferred.fromCoroutine(self._reload(inode)))

    async def _reload(self, folder: Inode) -> None:
        asked_at = self._inodes.reactor.seconds()
        kept = await self._cache.get(folder)
        state = kept.state if kept else await folder_state(self._client, folder.name)
        if state is not None and not self._inodes.is_ahead(folder, asked_at):
            self._inodes.update_folder(folder, state, asked_at)

    async def look_up(self, folder: Inode, part: str, opening: bool, thread: int = UNKNOWN) -> Inode:
        """Find the inode of a name in a folder by the rules of :mod:`~dfs.mount.names`, or raise ENOENT.  ``opening``
        is that of :meth:`Inodes.learn`.

        A process finds a name that it has made only in that form.  So a copy of a folder with both forms keeps both.
        """
        if is_index(folder):
            return await self._snapshots.look_up(folder, part)
        for spelling in names.spellings(part):
            if (inode := await self._find(folder, spelling, opening)) is not None:
                dentry = inode.dentry
                if spelling != part:
                    dentry.is_exact = dentry.creator != UNKNOWN and dentry.creator == process_of(thread)
                    if dentry.is_exact:
                        continue
                    dentry.has_alias |= not inode.is_folder  # the kernel moves a folder's name
                return inode
        folder.name_of(part)  # a name that cannot be created is too long, not missing
        raise refusal(errno.ENOENT)

    async def _find(self, folder: Inode, part: str, opening: bool) -> Inode | None:
        """Find the inode of exactly this name."""
        known = folder.child(part)
        if known is not None and known.is_dirty:
            return known
        if part in folder.leaving or len((folder.name + part).encode()) >= MAX_NAME:
            return None

        asked_at = self._inodes.reactor.seconds()
        if (kept := await self._cache.for_look_up(folder)) is not None:
            name = kept.find(part)
        else:
            was_folder = known is not None and known.is_folder
            name = await self._ask_folder(folder, Name(part, modes.S_IFDIR)) if was_folder else None
            name = name or await self._ask(folder, part) or await self._ask_substitute(folder, part)
        if name is not None and part not in folder.leaving:
            inode = self._inodes.learn(folder, name, asked_at, opening)
            if kept is not None:
                self.loans.lend(inode, name)
            return inode

        if (known := folder.child(part)) is not None and self._inodes.is_ahead(known, asked_at):
            return known
        if part == SNAPSHOTS and (index := await self._snapshots.index_in(folder)):
            return index
        if known is not None:
            known.is_outdated = True
        return None

    async def _ask(self, folder: Inode, part: str) -> Name | None:
        """Ask the cluster for the folder of this name, or else for the file."""
        name = folder.name + part
        page = await self._reader_of(folder).folders.page(name, limit=LOOKUP_NAMES)
        may_be_folder = f"{name}/" in page.folders or (page.token and names.last_of(page) < f"{name}/")
        if may_be_folder and (found := await self._ask_folder(folder, Name(part, modes.S_IFDIR))):
            return found
        return names.file_entry(part, page.files[0], False) if page.files and page.files[0].name == name else None

    async def _ask_folder(self, folder: Inode, name: Name) -> Name | None:
        state = await folder_state(self._reader_of(folder), f"{folder.name}{name.in_cluster}/")
        return name._replace(state=state) if state else None

    async def _ask_substitute(self, folder: Inode, part: str) -> Name | None:
        """Ask the cluster for the file or folder that ``part`` is the substitute of."""
        stem = names.stem_of(part)
        if stem is None:
            return None
        if part == names.substitute(stem, True):
            return await self._ask_folder(folder, Name(part, modes.S_IFDIR, stem))

        page = await self._reader_of(folder).folders.page(folder.name + stem)
        for name in names.entries(folder.name, page, [f"{info.name}/" for info in page.files]):
            if name.part == part:
                return await self._ask_folder(folder, name) if name.info is None else name
        return None

    def _reader_of(self, folder: Inode) -> Client:
        return folder.view.client if folder.view else self._client

    def listing(self, folder: Inode) -> Listing | SnapshotListing:
        if is_index(folder):
            return SnapshotListing(self._snapshots, folder)
        return Listing(self._reader_of(folder), self._inodes, folder, self._cache, self.loans)

    async def in_any_case(self, folder: Inode, part: str) -> str:
        """The entry of a folder that is equal to ``part`` but for its case.  Raises ENODATA if there is none, and
        ENOTSUP if the folder is not kept, so that the caller must list it.
        """
        unstored = folder.unstored()  # first, because one may be stored after the cache has caught up
        leaving = {*folder.leaving}
        kept = await self._cache.for_listing(folder)
        if kept is None:
            raise refusal(errno.ENOTSUP)
        wanted = names.without_case(part)
        found = [each.dentry.part for each in unstored if names.without_case(each.dentry.part) == wanted]
        found += [each for each in kept.in_any_case(part) if each not in leaving and kept.find(each)]
        if not found:
            raise refusal(errno.ENODATA)
        return part if part in found else found[0]

    async def is_empty(self, folder: Inode) -> bool:
        """Whether a folder has no entry, counting this mount's changes that are not stored yet."""
        return len(await self.listing(folder).names(0, 3)) < 3
