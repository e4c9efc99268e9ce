"""The route from the cluster to a folder of another one."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import suppress

from attrs import frozen

from dfs.cli.sync import objects
from dfs.cli.sync.compare import Change, Entry
from dfs.cli.sync.route import PIECE, FlatRoute
from dfs.client.api import Client
from dfs.client.errors import DFSError, FileNotFound, Unavailable
from dfs.client.remote_file import RemoteFile
from dfs.protocol.messages import FileInfo
from dfs.runtime.options import REPLICATION

WINDOW = 8 << 20
"""Bytes of a large file that are read at a time.  Two chunks travel side by side, which keeps a far link busy."""


@frozen
class ToCluster(FlatRoute):
    """Copies files to ``target_prefix`` in the cluster of ``target``.  A copy is cut into the same chunks, so it has
    the same digest.  Its redundancy is that of its own folder."""

    target: Client
    target_prefix: str

    async def remove(self, change: Change) -> bool:
        with suppress(FileNotFound):
            await self.target.delete(self.target_prefix + change.path)
        return True

    async def is_same(self, path: str, one: Entry, other: Entry) -> bool:
        assert one.info is not None
        assert other.info is not None
        if _described(one.info) != _described(other.info):
            return False
        if not self.options.checksum:
            return objects.has_bytes_of(other.info, one.info)
        try:
            ours, theirs = await self.client.open(one.info.name), await self.target.open(other.info.name)
            for offset in range(0, ours.size, PIECE):
                if await ours.read_range(offset, PIECE) != await theirs.read_range(offset, PIECE):
                    return False
        except Unavailable:
            raise
        except DFSError:
            return False
        return ours.size == theirs.size

    async def _copy(self, change: Change, advance: Callable[[int], None]) -> int:
        async with await self.client.open(self.prefix + change.path) as file:
            info, name = file.info, self.target_prefix + change.path
            properties, former = objects.for_other_cluster(info), change.former and change.former.info
            if former and not self.options.checksum and objects.has_bytes_of(former, info):
                await self.target.set_properties(name, properties, if_version=former.file_id)
                return 0
            pieces = self._pieces(file, advance)
            await self.target.upload(
                b"".join([piece async for piece in pieces]) if file.size <= PIECE else pieces, name, replace=True,
                properties=lambda: properties,  # from a function, so that the ETag is kept
                replication=self.settings.chosen(REPLICATION), chunk_size=info.chunk_size or None,
            )  # fmt: skip
            return file.size

    async def _pieces(self, file: RemoteFile, advance: Callable[[int], None]) -> AsyncIterator[bytes]:
        length = max(WINDOW, file.info.chunk_size)
        for offset in range(0, file.size, length):
            piece = await self._read(file, offset, length)
            advance(len(piece))
            yield piece


def _described(info: FileInfo) -> object:
    properties = objects.for_other_cluster(info)
    return properties.modified_ns, objects.essence(properties)
