"""Ties a data folder to one cluster, by the founding id that metadata named at the first registration.

One key may have founded two clusters by mistake, where founders were given different member lists.  A server that
spoke to both would take orders from two sources of truth, so it stays with the first one it met: nodes of another
founding refuse it in Hello, and it refuses them.

The file ``founding`` in the data folder, kept twice (see dfs.disk.small_files), big endian::

    offset size
       0     1   version, 1
       1     3   magic, "DFF"
       4    16   founding
      20     4   CRC-32C of bytes 0 to 19
"""

from collections.abc import Callable

from crc32c import crc32c
from twisted.logger import Logger

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files.identity import explain
from dfs.disk import failed_sync, small_files
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DiskFailed, WrongCluster
from dfs.protocol.interfaces import IConnection
from dfs.runtime.interfaces import IThreads

_log = Logger()

HEAD = bytes([1]) + b"DFF"
LENGTH = 24


def _encode(founding: bytes) -> bytes:
    return HEAD + founding + crc32c(HEAD + founding).to_bytes(4, "big")


def _is_sound(content: bytes) -> bool:
    return len(content) == LENGTH and content == _encode(content[4:20])


def read_founding(disk: IDisk, root: str) -> bytes:
    """Read the folder's 16-byte founding id, or b"" before its first registration.  It mends a damaged copy.  Blocks.
    Raises RefusedStart.
    """
    path = f"{root}/founding"
    try:
        if not small_files.exists(disk, path):
            return b""
        if not _is_sound(content := small_files.read_either(disk, path, _is_sound)):
            raise RefusedStart(
                f"{path} is damaged: check that --meta names this server's own cluster, then delete it and its copy"
            )
        with failed_sync.marked(disk, root):
            small_files.mend(disk, path, content)
    except DiskError as error:
        raise RefusedStart(explain(root, error)) from error
    return content[4:20]


def write_founding(disk: IDisk, root: str, founding: bytes) -> None:
    """
    Write the founding id durably.  A failed sync keeps the folder from being started again.  Blocks.  Raises DiskError.
    """
    with failed_sync.marked(disk, root):
        small_files.write_both(disk, f"{root}/founding", _encode(founding))


class Founding:
    """
    The founding id of the cluster that this folder belongs to.

    :param known: as read from the folder.
    :param pinned: called with the founding once it is known, from where on all our Hellos name it.
    """

    def __init__(
        self, disk: IDisk, threads: IThreads, root: str, known: bytes, pinned: Callable[[bytes], None]
    ) -> None:
        self.known = known
        self._disk = disk
        self._threads = threads
        self._root = root
        self._pinned = pinned

    def check(self, connection: IConnection) -> None:
        """Close the connection and raise WrongCluster if the peer has another founding id.  That can happen if the
        handshake came before this server knew its own.
        """
        theirs = connection.peer.founding
        if self.known and theirs and theirs != self.known:
            connection.close()
            raise WrongCluster(
                f"{connection.peer.name} belongs to another cluster with the same key, not to the one that this server "
                "joined",
                hint="stop the wrong cluster; each cluster needs its own key",
            )

    async def change(self, founding: bytes) -> None:
        """Durably store another cluster's founding id, which takes effect at the next start.  Raises DiskFailed."""
        try:
            await self._threads.run(write_founding, self._disk, self._root, founding)
        except DiskError as error:
            raise DiskFailed(f"the cluster's founding record could not be written: {error}") from error

    async def registered(self, connection: IConnection) -> None:
        """At the first accepted registration, adopt and save the founding id of that metadata server."""
        self.check(connection)
        founding = connection.peer.founding
        if self.known or not founding:
            return
        self.known = founding
        self._pinned(founding)
        try:
            await self._threads.run(write_founding, self._disk, self._root, founding)
        except DiskError as error:
            _log.warn(
                "the cluster's founding record could not be saved and will be fetched again: {error}", error=error
            )
