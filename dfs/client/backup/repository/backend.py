"""The calls by which a disk or a bucket holds the files of a repository, and the paths of those files."""

import hashlib
import re
from collections.abc import AsyncIterator
from typing import NamedTuple, Protocol

CONFIG = "config"
KEYS = "keys"
PACKS = "data"
INDEX = "index"
SNAPSHOTS = "snapshots"
LOCKS = "locks"
SPARE = "spare"
"""Has a second copy of the config, the key file and each snapshot, under their own paths.  restic ignores it."""

_ID = re.compile("[0-9a-f]{64}")


class Listed(NamedTuple):
    """A file of a repository.  Its path begins at the top."""

    path: str
    size: int
    modified_ms: int


class Backend(Protocol):
    """The place of a repository.  All calls raise DFSError; Unavailable says that the place cannot be reached now."""

    @property
    def title(self) -> str:
        """The address, for messages."""

    async def put(self, path: str, content: bytes, uses_reserve: bool = False) -> None:
        """Store a file whole or not at all.  It is durable on return.  Raises Full.

        :param uses_reserve: the file may take the space that is kept free for pruning.
        """

    async def get(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        """Read a file or a range, which is short if the file ends within it.  Raises FileNotFound, and ChunkUnreadable
        for a bad sector.
        """

    def list(self, folder: str) -> AsyncIterator[Listed]:
        """All files below a folder, in any order.  A missing folder has none."""

    async def delete(self, path: str) -> None:
        """Delete a file durably.  A missing one is no error."""

    async def free_bytes(self) -> int | None:
        """The space that is left, if the place tells it."""


def id_of(content: bytes | memoryview) -> bytes:
    """The id of a file or a blob: the SHA-256 of its bytes."""
    return hashlib.sha256(content).digest()


def path_of(folder: str, file_id: bytes) -> str:
    name = file_id.hex()
    return f"{folder}/{name[:2]}/{name}" if folder == PACKS else f"{folder}/{name}"


async def files_in(backend: Backend, folder: str) -> AsyncIterator[tuple[bytes, Listed]]:
    """The files of a folder with their ids.  Other names, such as those that a file manager leaves, are passed over."""
    async for listed in backend.list(folder):
        name = listed.path.rpartition("/")[2]
        if _ID.fullmatch(name) and listed.path == path_of(folder, file_id := bytes.fromhex(name)):
            yield file_id, listed
