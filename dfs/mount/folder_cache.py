"""Keeps whole folders in memory, and learns from the leader what has changed (doc/adr/folder-cache.md).

Each use first catches up, so it sees all that was acknowledged before it began.  Where the cache cannot promise that,
it has no answer, and its caller asks the cluster:

| case | then |
|---|---|
| a folder is a snapshot, very large or deep, or the user may list only a part of it | it is not kept |
| a folder is half moved | those above and below it are not used meanwhile |
| the leader answers slowly, or not at all | nothing is used meanwhile |
| the leader or the user's rights are others, or too many names have changed | all is dropped |
| the leader is of 0.8.0, records reads, or refuses the user | all is dropped, and it is asked again after a minute |
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Iterable

from twisted.internet.defer import Deferred

from dfs.client.errors import DFSError, Forbidden
from dfs.client.watched_names import WatchedNames
from dfs.mount.inodes import Inode, Inodes
from dfs.mount.kept_folder import KeptFolder
from dfs.mount.names import FolderState
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import MAX_WATCHED_DEPTH, NamesChanged, TreePage

MAX_BYTES = 128 << 20  # of all folders
MAX_FOLDER_BYTES = MAX_BYTES // 2  # of one, which are about 85,000 names
LOADS_BY_MISSES = {8: 2 << 20, 512: MAX_FOLDER_BYTES}
"""After so many look-ups in a folder that is not kept, it is loaded if it has no more than so many bytes."""
MAX_LOADS = 8  # at once
MAX_REPLAYED = 20_000  # changes during a load, beyond which it is given up
MAX_NOTED = 4096  # folders whose misses or failed loads are remembered
SLOW_SECONDS = 1.0  # after so long without the leader's answer, callers ask for themselves
TRUSTED_SECONDS = 1.0  # after an answer, for which shared memory is believed.  Rights can end without a change
HOLD_OFF_SECONDS = 60.0  # after a refusal, in which the same is not tried again


def split(name: str) -> tuple[str, str]:
    """The folder of a file or of a folder, and the last part of its name."""
    cut = name.rfind("/", 0, -1) + 1
    return name[:cut], name[cut:].removesuffix("/")


class _Load:
    """The folders that a load has found so far, and the changes that the cache has had meanwhile."""

    def __init__(self) -> None:
        self.found: dict[str, KeptFolder] = {}
        self.changes: list[NamesChanged] = []
        self.changed = 0
        self.is_void = False

    def add(self, page: TreePage, is_deep: bool) -> None:
        for each in page.folders if is_deep else ():
            if each.name.count("/") < MAX_WATCHED_DEPTH:
                self.found.setdefault(each.name, KeptFolder(each.name, page.is_readable))
        _set_entries(self.found, page)


def _set_entries(folders: dict[str, KeptFolder], page: TreePage | NamesChanged) -> None:
    """Put the folders and files of a page into those of ``folders`` that hold them."""
    for each in page.folders:
        _set_folder(folders, each.name, FolderState(each.marker, each.changed_ms))
    for info in page.files:
        folder, part = split(info.name)
        if (kept := folders.get(folder)) is not None:
            kept.set_file(part, info)


def _set_folder(folders: dict[str, KeptFolder], name: str, state: FolderState | None) -> None:
    if (own := folders.get(name)) is not None:
        own.set_state(state)
    folder, part = split(name)
    if name and (parent := folders.get(folder)) is not None:
        parent.set_folder(part, state)


class FolderCache:
    """The kept folders of one mount.

    :ivar checked_at: it has all changes that were acknowledged before this time of the reactor's clock.
    :ivar on_change: is given the changed names, or None if any may have changed.  A folder's name ends with a slash.
    """

    def __init__(self, watched: WatchedNames, inodes: Inodes) -> None:
        self._watched = watched
        self._inodes = inodes
        self._reactor = inodes.reactor
        self._root = inodes.root.name
        self._folders = OrderedDict[str, KeptFolder]()  # the least recently used first
        self._size = 0
        self._moving: tuple[str, ...] = ()
        self._loads: dict[str, _Load] = {}
        self._misses = Counter[str]()
        self._refused_until: dict[str, float] = {}
        self._held_off_until = self._answered_at = self.checked_at = -HOLD_OFF_SECONDS
        self._is_asking = self._is_slow = False
        self._waiting: list[Deferred[bool]] = []  # for the round under way
        self._waiting_for_next: list[Deferred[bool]] = []
        self.on_change: Callable[[Collection[str] | None], None] = lambda names: None

    # ---- use

    async def get(self, folder: Inode) -> KeptFolder | None:
        """A folder as it is now, if it is kept."""
        name = folder.name
        if folder.view is None and self._find(name) is not None and await self.catch_up():
            return self._find(name)
        return None

    async def for_look_up(self, folder: Inode) -> KeptFolder | None:
        """Like :meth:`get`, but a folder that has had many look-ups is loaded.  Those in its subfolders count too."""
        if (kept := await self.get(folder)) is not None or folder.view is not None:
            return kept
        if len(self._misses) > MAX_NOTED:
            self._misses.clear()
        name = folder.name
        for each in (name,) if name == self._root else (split(name)[0], name):
            self._misses[each] += 1
            if (max_bytes := LOADS_BY_MISSES.get(self._misses[each])) and self._find(name) is None:
                await self._load(each, max_bytes)
                return await self.get(folder)
        return None

    async def for_listing(self, folder: Inode) -> KeptFolder | None:
        """Like :meth:`get`, but a folder that is not kept is loaded."""
        name = folder.name
        if (kept := await self.get(folder)) is not None or folder.view is not None:
            return kept
        return self._find(name) if await self._load(name, MAX_FOLDER_BYTES) else None

    def peek(self, name: str) -> KeptFolder | None:
        """A kept folder, which may lack the latest changes."""
        return self._folders.get(name)

    def _find(self, name: str) -> KeptFolder | None:
        if self._moving and any(name.startswith(each) or each.startswith(name) for each in self._moving):
            return None
        if (kept := self._folders.get(name)) is not None:
            self._folders.move_to_end(name)
            return kept
        if name == self._root or name.count("/") >= MAX_WATCHED_DEPTH:
            return None
        folder, part = split(name)
        parent = self._folders.get(folder)
        return None if parent is None or part in parent.folders else self._keep(KeptFolder(name, parent.is_readable))

    def _keep(self, folder: KeptFolder) -> KeptFolder:
        if folder.name not in self._folders:
            folder.is_kept = True
            self._folders[folder.name] = folder
            self._size += folder.size
            self._misses.pop(folder.name, None)
        kept = self._folders[folder.name]
        self._evict()
        return kept

    def _evict(self) -> None:
        while self._size > MAX_BYTES:
            _, oldest = self._folders.popitem(last=False)
            oldest.is_kept = False
            self._size -= oldest.size

    def _drop_all(self) -> None:
        for folder in self._folders.values():
            folder.is_kept = False
        for load in self._loads.values():
            load.is_void = True
        self._folders.clear()
        self._misses.clear()
        self._refused_until.clear()
        self._size = 0
        self.on_change(None)

    # ---- loading

    async def _load(self, name: str, max_bytes: int) -> bool:
        """Load a folder, and the subfolders that its first names complete.  Returns whether that has worked, and the
        cache has caught up.  Raises DFSError if the cluster is away.
        """
        is_refused = self._refused_until.get(name, 0.0) > self._reactor.seconds()
        is_busy = name in self._loads or len(self._loads) >= MAX_LOADS
        if is_refused or is_busy or name.count("/") >= MAX_WATCHED_DEPTH or not self._watched.is_of_present:
            return False

        self._loads[name] = _Load()
        try:
            if not await self.catch_up():
                return False
            load = self._loads[name] = _Load()  # what came before does not concern it
            pages = await self._read(name, max_bytes, load)
        except Forbidden, UnknownRequest:  # the next round drops the cache, and the caller's own request says why
            return False
        finally:
            del self._loads[name]

        if load.is_void:
            return False
        for folder in reversed(load.found.values()):
            self._keep(folder)
        self._apply(load.changes)
        return name in load.found and (pages == 1 or await self.catch_up())  # each page has a moment of its own

    async def _read(self, name: str, max_bytes: int, load: _Load) -> int:
        """Read a folder into ``load``, which then has only whole folders.  Returns the number of pages.

        Names are flat, so the first pages bring whole subfolders at little cost.
        """
        token = b""
        pages = entries = 0
        while not load.is_void:
            is_deep = entries < MAX_PAGE // 2
            page = await self._watched.tree(name, token, is_deep)
            if page is None:
                load.is_void = True
                break
            top = load.found.setdefault(name, KeptFolder(name, page.is_readable))
            load.add(page, is_deep)
            token = page.token
            pages += 1
            entries += len(page.files) + len(page.folders)

            if page.is_withheld:
                load.found.clear()
            elif not token:
                break
            elif is_deep and (entries >= MAX_PAGE // 2 or top.size > max_bytes):
                unfinished = [each for each in load.found if each != name and token.startswith(each.encode())]
                for each in unfinished:
                    del load.found[each]
            if page.is_withheld or top.size > max_bytes:
                load.found.pop(name, None)
                if page.is_withheld or max_bytes == MAX_FOLDER_BYTES:
                    self._refuse(name)
                break
        return pages

    def _refuse(self, name: str) -> None:
        if len(self._refused_until) > MAX_NOTED:
            self._refused_until.clear()
        self._refused_until[name] = self._reactor.seconds() + HOLD_OFF_SECONDS

    # ---- catching up

    async def catch_up(self) -> bool:
        """Get all changes that are acknowledged by now.  Returns False if the cache must not be used."""
        now = self._reactor.seconds()
        if now - self._answered_at < TRUSTED_SECONDS and self._watched.is_unchanged:
            self.checked_at = now
            return True
        if self._is_slow or now < self._held_off_until:
            return False
        waiter = Deferred[bool]()
        self._waiting_for_next.append(waiter)
        self._begin_asking()
        return await waiter

    def poll(self) -> None:
        """Begin to catch up, without waiting.  While shared memory shows no change, the leader is seldom asked."""
        now = self._reactor.seconds()
        if now - self._answered_at < HOLD_OFF_SECONDS and self._watched.is_unchanged:
            self.checked_at = now
        elif now >= self._held_off_until:
            self._begin_asking()

    def _begin_asking(self) -> None:
        if not self._is_asking:
            self._is_asking = True
            Deferred.fromCoroutine(self._ask())  # type: ignore[unused-awaitable]  # it tells its waiters

    async def _ask(self) -> None:
        """Run rounds until nobody waits.  A caller needs a round that began after its call."""
        try:
            while True:
                self._waiting = self._waiting_for_next
                self._waiting_for_next = []
                timer = self._reactor.callLater(SLOW_SECONDS, self._too_slow)
                has_worked = False
                try:
                    has_worked = await self._round()
                finally:
                    if timer.active():
                        timer.cancel()
                self._is_slow = False
                if not has_worked:
                    self._dismiss()
                waiting = self._waiting
                self._waiting = []
                _answer(waiting, True)
                if not self._waiting_for_next:
                    return
        finally:
            self._is_asking = False

    def _too_slow(self) -> None:
        self._is_slow = True
        self._dismiss()

    def _dismiss(self) -> None:
        """Let all who wait ask for themselves."""
        waiting = self._waiting + self._waiting_for_next
        self._waiting = []
        self._waiting_for_next = []
        _answer(waiting, False)

    async def _round(self) -> bool:
        asked_at = self._reactor.seconds()
        try:
            pages = await self._watched.round()
        except Forbidden, UnknownRequest:
            self._held_off_until = self._reactor.seconds() + HOLD_OFF_SECONDS
            self._drop_all()
            return False
        except DFSError:  # each caller meets it in its own request
            return False

        if pages[0].is_lost:
            self._drop_all()
        self._moving = pages[-1].moving
        self._apply(pages)
        changed = [name for page in pages for name in _names_in(page)]
        for load in self._loads.values() if changed else ():
            load.changed += len(changed)
            load.is_void |= load.changed > MAX_REPLAYED
            load.changes += [] if load.is_void else pages
        self._answered_at = self.checked_at = asked_at
        if changed:
            self.on_change(changed)
        return True

    def _apply(self, pages: Iterable[NamesChanged]) -> None:
        """Apply changes.  They hold present states, so the latest ones can be applied once more."""
        for page in pages:
            for each in page.folders:
                if self._is_known(each.name):
                    self._find(each.name)  # a new folder is kept from the start, if its parent is
            places = {place for name in _names_in(page) for place in (name, split(name)[0])}
            touched = [self._folders[place] for place in places & self._folders.keys()]
            self._size -= sum(each.size for each in touched)

            for name in page.gone:
                if name[-1:] in ("", "/"):
                    _set_folder(self._folders, name, None)
                elif (kept := self._folders.get(split(name)[0])) is not None:
                    kept.set_file(split(name)[1], None)
            _set_entries(self._folders, page)

            self._size += sum(each.size for each in touched)
            self._evict()

    def _is_known(self, name: str) -> bool:
        """Whether the kernel knows a folder that is not kept.  Of a new one that means that this mount has made it."""
        if name in self._folders:
            return False
        inode: Inode | None = self._inodes.root
        for part in name.removeprefix(self._root).split("/")[:-1]:
            inode = inode.child(part) if inode else None
        return inode is not None


def _names_in(page: NamesChanged) -> list[str]:
    return [*page.gone, *(each.name for each in page.folders), *(info.name for info in page.files)]


def _answer(waiting: list[Deferred[bool]], is_usable: bool) -> None:
    for waiter in waiting:
        if not waiter.called:  # or it was cancelled
            waiter.callback(is_usable)
