"""For the mount: lists trees, and follows the leader's changed names (doc/adr/folder-cache.md)."""

from dfs.client.context.context import Context
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import ICounterReader
from dfs.protocol.messages import ListTree, NamesChanged, TreePage, WatchNames

MAX_PAGES = 200  # of one round.  A client that needs more falls behind, and begins anew


class WatchedNames:
    """One client's position in the changes below a folder.  Calls raise DFSError."""

    def __init__(self, context: Context, root: str) -> None:
        self._context = context
        self._root = root
        self._epoch = self._position = 0
        self._address = ""
        self._counter: ICounterReader | None = None
        self._seen: bytes | None = None  # the counter's value before the last round

    @property
    def is_of_present(self) -> bool:
        """Whether the client reads the present, and not an earlier state."""
        return self._context.when is None

    @property
    def is_unchanged(self) -> bool:
        """Whether shared memory shows that the last round has brought all changes that are acknowledged by now."""
        return self._counter is not None and self._seen is not None and self._counter.read() == self._seen

    async def tree(self, folder: str, token: bytes, is_deep: bool) -> TreePage | None:
        """A page of a folder.  None if the leader or the user's rights are not those of the last round.  They might be
        again by the next one, which would then not say that all is lost.
        """
        page = await self._context.ask(ListTree(self._root, folder, token, is_deep), TreePage)
        return page if page.epoch == self._epoch else None

    async def round(self) -> list[NamesChanged]:
        """Fetch all changes since the last round.  Only the first page can say that they are lost.  Run one round at a
        time, and apply its pages before the next use of :attr:`is_unchanged`.
        """
        counter = self._counter
        seen = None if counter is None else counter.read()
        pages: list[NamesChanged] = []
        request = WatchNames(self._root, self._epoch, self._position)
        while not pages or pages[-1].is_more:
            page = await self._context.ask(request, NamesChanged)
            pages = [page] if page.is_lost else [*pages, page]
            request = WatchNames(self._root, page.epoch if len(pages) < MAX_PAGES else 0, page.position)

        self._epoch, self._position = page.epoch, page.position
        self._open(page.counter)
        self._seen = seen if self._counter is counter else None
        return pages

    def _open(self, address: str) -> None:
        if address == self._address:
            return
        self._address = address
        if self._counter is not None:
            self._counter.close()
        self._counter = None
        if address and (machine := self._context.machine) is not None:
            try:
                self._counter = machine.open_counter(address)
            except DiskError:  # the leader runs in another container
                return
