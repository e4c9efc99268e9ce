"""Shows the snapshots of a bucket as read-only folders.

| path | what it is |
|---|---|
| ``.snapshot/LABEL/`` | the folder that holds ``.snapshot``, as that snapshot keeps it |
| ``.snapshot/.by-time/@GMT-2026.03.01-12.00.00/`` | the same, named as Samba's ``shadow_copy2`` expects |

No listing shows ``.snapshot`` or ``.by-time``, so ``find``, ``du`` and ``rm -r`` never enter them.  A stored file or
folder of the name ``.snapshot`` comes first.  The name is free wherever there is no snapshot to show.

Each inode from ``.snapshot`` down has a :class:`~dfs.mount.inodes.View`, with the client that reads it.  So the rest of
the mount serves a snapshot as it serves the present, and the cluster checks the user's rights.
"""

import errno
import stat as modes
import time

from dfs.client.api import Client
from dfs.client.errors import Forbidden
from dfs.mount.inodes import Inode, Inodes, View, refusal, serial_of
from dfs.mount.names import Name
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Moment, Snapshot
from dfs.protocol.values import Properties

SNAPSHOTS = ".snapshot"
BY_TIME = ".by-time"
TIME_FORMAT = "@GMT-%Y.%m.%d-%H.%M.%S"
INDEX_MODE = 0o555


def time_name(snapshot: Snapshot) -> str:
    return time.strftime(TIME_FORMAT, time.gmtime(snapshot.wall_ms // 1000))


def label_name(snapshot: Snapshot) -> str:
    """The name of a snapshot in ``.snapshot``: its label, or its time if no folder can have the label as its name."""
    is_usable = "/" not in snapshot.label and snapshot.label not in (".", "..", BY_TIME)
    return snapshot.label if is_usable else time_name(snapshot)


def is_index(folder: Inode) -> bool:
    """Whether this is ``.snapshot`` or ``.by-time``, whose entries are snapshots."""
    return folder.view is not None and folder.view.stamp is None


class Snapshots:
    """Looks up ``.snapshot`` and the folders in it.  Calls raise OSError and DFSError."""

    def __init__(self, client: Client, inodes: Inodes) -> None:
        self._client = client
        self._inodes = inodes

    async def index_in(self, folder: Inode) -> Inode | None:
        """The ``.snapshot`` of a bucket, or of a mount's root within a bucket.  None for any other folder, and if the
        bucket has no snapshot that this user may see.
        """
        bucket = top_folder(folder.name)
        is_top = folder.name == bucket or folder is self._inodes.root
        if not bucket or not is_top or folder.view is not None:
            return None
        try:
            snapshots = await self._client.history.snapshots(bucket)
        except Forbidden:
            return None
        return self._index(folder, SNAPSHOTS) if snapshots else None

    async def look_up(self, index: Inode, part: str) -> Inode:
        """Find a name in ``.snapshot`` or ``.by-time``, or raise ENOENT."""
        if part == BY_TIME and index.dentry.part == SNAPSHOTS:
            return self._index(index, BY_TIME)
        snapshot = (await self.named(index)).get(part)
        if snapshot is None:
            raise refusal(errno.ENOENT)

        name = index.name
        past = self._client.at(Moment(top_folder(name), snapshot.stamp, snapshot.wall_ms, True, snapshot.wall_ms))
        markers = [info async for info in past.list(name, 1) if info.name == name]
        properties = (markers[0].properties if markers else None) or Properties()
        return self._folder(index, part, View(past, name, snapshot.stamp), properties, snapshot.wall_ms * 10**6)

    async def named(self, index: Inode) -> dict[str, Snapshot]:
        """The entries of ``.snapshot`` or ``.by-time``.  Of two snapshots of one second, the time names the later."""
        name_of = time_name if index.dentry.part == BY_TIME else label_name
        return {name_of(each): each for each in await self._client.history.snapshots(top_folder(index.name))}

    def _index(self, parent: Inode, part: str) -> Inode:
        view = View(self._client, parent.name, None)
        return self._folder(parent, part, view, Properties(mode=INDEX_MODE), parent.changed_ns)

    def _folder(self, parent: Inode, part: str, view: View, properties: Properties, changed_ns: int) -> Inode:
        """Find or create the inode that begins a view.  A label that now names another snapshot gets a new one."""
        inode = parent.child(part)
        if inode is None or inode.view != view:
            inode = self._inodes.add(
                parent, part, modes.S_IFDIR, properties, changed_ns, _serial(parent, part, view.stamp)
            )
            inode.view = view
        return inode


def _serial(parent: Inode, part: str, stamp: int | None) -> int:
    return serial_of(f"{parent.serial}/{part}/{stamp}", 0)


class SnapshotListing:
    """An open ``.snapshot`` or ``.by-time``.  It has the calls of :class:`~dfs.mount.listing.Listing`."""

    valid_for = 0.0

    def __init__(self, snapshots: Snapshots, folder: Inode) -> None:
        self._snapshots = snapshots
        self._folder = folder
        self._named: dict[str, Snapshot] | None = None

    async def open(self) -> bool:
        """The kernel keeps no listing of snapshots."""
        return False

    def close(self) -> None:
        """It holds nothing."""

    async def names(self, position: int, limit: int) -> list[Name]:
        if self._named is None or not position:
            self._named = await self._snapshots.named(self._folder)
        return [Name(part, modes.S_IFDIR) for part in [".", "..", *self._named][position : position + limit]]

    def serial(self, name: Name) -> int:
        if self._named and name.part in self._named:
            return _serial(self._folder, name.part, self._named[name.part].stamp)
        parent = self._folder.dentry.parent
        return parent.serial if parent and name.part == ".." else self._folder.serial

    def inode(self, name: Name) -> None:
        """The kernel looks each snapshot up, because its mode and owner take a request."""
