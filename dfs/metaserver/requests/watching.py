"""Handles the requests by which mounts keep folders in memory (doc/adr/folder-cache.md)."""

import hashlib
from collections.abc import Callable

from dfs.codec.record import evolve
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import trees
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, Forbidden
from dfs.protocol.messages.rights import GET, Throughout
from dfs.protocol.rights.evaluation import Principal


class WatchRequests:
    """Handles ListTree and WatchNames.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    :param on_batch: to be called before the answers to applied entries are sent, once a mount watches.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], on_batch: Callable[[], None]) -> None:
        self._services = services
        self._leading = leading
        self._on_batch = on_batch

    def _check(self, root: str, folder: str) -> None:
        self._leading()
        if self._services.config.audit_reads:
            raise Forbidden("the audit log records reads, so a mount must ask for each")
        if not (folder.startswith(root) and {root[-1:], folder[-1:]} <= {"", "/"}):
            raise BadRequest(f"{folder!r} is not a folder within {root!r}")

    async def list_tree(self, request: m.ListTree, user: Principal) -> m.TreePage:
        """Raises BadRequest, Forbidden."""
        self._check(request.root, request.folder)
        epoch = _epoch(self._services.machine.changed_names.identity, user)
        if not user.visible.has_all(request.folder):
            return m.TreePage(is_withheld=True, epoch=epoch)
        page = await self._services.database.read(trees.tree_page, request, self._services.page_time)
        return evolve(page, is_readable=user.allows(GET, Throughout(request.folder)), epoch=epoch)

    async def watch_names(self, request: m.WatchNames, user: Principal) -> m.NamesChanged:
        """Raises BadRequest, Forbidden."""
        self._check(request.root, request.root)
        spare = b"" if self._services.machine.changed_names.identity else self._services.runtime.entropy(16)
        return await self._services.database.read(self._changes, request, user, spare)

    def _changes(self, store: IKeyValueStore, request: m.WatchNames, user: Principal, spare: bytes) -> m.NamesChanged:
        """Runs on the tables' thread.  ``spare`` is the identity for a ring that has not begun."""
        ring = self._services.machine.changed_names
        if not ring.identity:
            ring.begin(spare, self._on_batch)

        epoch = _epoch(ring.identity, user)
        names = ring.after(request.position) if ring.identity and request.epoch == epoch else None
        start = m.NamesChanged(epoch, ring.position, True) if names is None else m.NamesChanged(epoch, request.position)
        return trees.changes(store, request.root, user.visible, names or [], start, self._services.page_time)


def _epoch(ring: bytes, user: Principal) -> int:
    """A number that stands for a ring, and for the statements that hold for a user at this moment."""
    rights = "" if user.is_unlimited else repr((user.admin, user.describe()))
    return int.from_bytes(hashlib.sha256(ring + rights.encode()).digest()[:8])
