"""The queries of a mount's folder cache: pages of a tree, and the present state of changed names."""

from collections.abc import Iterator

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import folders, moving, queries
from dfs.metaserver.tables.paging import PageBudget, TimeLimit
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import MAX_WATCHED_DEPTH, FileInfo, FolderEntry, ListTree, NamesChanged, TreePage
from dfs.protocol.rights.evaluation import Visible
from dfs.protocol.values import length_of

PAGE_ENTRIES = MAX_PAGE - MAX_WATCHED_DEPTH - 2  # the last name of a page may bring all its folders
SCAN_NAMES = 128


def _folders_of(name: str, top: str) -> Iterator[str]:
    """The folders from ``top`` down that hold a name.  A marker lies in its own folder."""
    end = len(top)
    for _ in range(top.count("/"), MAX_WATCHED_DEPTH + 1):
        yield name[:end]
        end = name.find("/", end) + 1
        if not end:
            return


def _bytes_of(name: str, info: FileInfo | None) -> int:
    return 2 * len(name.encode()) + queries.ROW_BYTES + (length_of(info.properties) if info else 0)


class _Page:
    """Collects the files and folders of one answer."""

    def __init__(self, store: IKeyValueStore, time: TimeLimit) -> None:
        self._store = store
        self._seen: set[str] = set()
        self.budget = PageBudget(PAGE_ENTRIES, time)
        self.files: list[FileInfo] = []
        self.folders: list[FolderEntry] = []
        self.gone: list[str] = []

    @property
    def is_full(self) -> bool:
        return self.budget.left < 0 or self.budget.is_full

    def add_file(self, info: FileInfo) -> None:
        self.files.append(info)
        self.budget.add(_bytes_of(info.name, info))

    def add(self, name: str) -> None:
        """Add the present state of a file or a folder, unless the page has it."""
        if name in self._seen:
            return
        self._seen.add(name)
        found = queries.named_file(self._store, name) if name else None
        info = queries.describe(*found, True) if found else None
        self.budget.add(_bytes_of(name, info))

        if name[-1:] in ("", "/"):
            self._add_folder(name, info)
        elif info is not None:
            self.files.append(info)
        else:
            self.gone.append(name)

    def _add_folder(self, name: str, marker: FileInfo | None) -> None:
        """Older releases noted no times of folders.  Without a marker either, the time is that of the first file."""
        changed_ms = folders.changed_ms(self._store, name)
        if marker is not None:
            self.folders.append(FolderEntry(name, marker, changed_ms))
        elif first := queries.list_files(self._store, name, b"", 1).files:
            self.folders.append(FolderEntry(name, None, changed_ms or first[0].last_change_ms))
        else:
            self.gone.append(name)


def tree_page(store: IKeyValueStore, request: ListTree, time: TimeLimit) -> TreePage:
    """A page of a folder that the user may list whole."""
    top = request.folder
    if any(top.startswith(each) or each.startswith(top) for each in moving.folders(store)):
        return TreePage(is_withheld=True)

    page = _Page(store, time)
    token = request.token
    while True:
        found = queries.list_files(store, top, token, SCAN_NAMES, "" if request.is_deep else "/", True)
        entries = {info.name: info for info in found.files} | dict.fromkeys(found.folders)
        for name in sorted(entries):
            if page.is_full:
                return TreePage(tuple(page.files), tuple(page.folders), token)
            for folder in _folders_of(name, top):
                page.add(folder)
            if (info := entries[name]) is not None and not name.endswith("/"):
                page.add_file(info)
            token = name.encode() + (b"" if info else queries.AFTER_ALL)
        if not found.token:
            return TreePage(tuple(page.files), tuple(page.folders))


def changes(
    store: IKeyValueStore, root: str, visible: Visible, names: list[bytes], start: NamesChanged, time: TimeLimit
) -> NamesChanged:
    """A page of the changed ``names`` that the user may list.  They follow on the position of ``start``."""
    page = _Page(store, time)
    count = 0
    for name in map(bytes.decode, names):
        if page.is_full:
            break
        count += 1
        if name.startswith(root) and visible.has(name):
            for folder in filter(visible.has_all, _folders_of(name, root)):
                page.add(folder)
            if name[-1:] not in ("", "/"):
                page.add(name)

    half_moved = (each for each in moving.folders(store) if each.startswith(root) or root.startswith(each))
    return NamesChanged(
        start.epoch,
        start.position + count,
        start.is_lost,
        count < len(names),
        tuple(page.files),
        tuple(page.folders),
        tuple(page.gone),
        tuple(filter(visible.has_some, half_moved)),
    )
