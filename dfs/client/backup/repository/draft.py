"""The next snapshot while a round builds it: the files of the newest one, and the changes so far.

A partial snapshot also has the pieces of the long files that were under way, as files in UNFINISHED.  So pruning keeps
those pieces, and the next try need not read them.
"""

import hashlib
from collections.abc import AsyncIterator, Iterable, Mapping

from attrs import evolve

from dfs.client.backup.repository.manifest import Manifest, encode
from dfs.client.backup.repository.nodes import OWN_FOLDER, PIECE_LENGTH, BackedUpFile
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.trees import TreeReader, edit
from dfs.client.backup.repository.writer import Writer
from dfs.client.errors import Unavailable

UNFINISHED = f"{OWN_FOLDER}unfinished/"

MAX_PENDING = 5000
"""Changes that wait for the next edit of the trees.  A long file counts once more for each PIECES_A_CHANGE."""

PIECES_A_CHANGE = 16


class Draft:
    """
    :param root: the tree to begin with, or None for no files.
    :param newest: the newest snapshot of the repository, if it has one.
    """

    def __init__(self, writer: Writer, root: bytes | None, newest: Snapshot | None) -> None:
        self.writer = writer
        self.root = root
        self.newest = newest
        self._threads = writer.repository.runtime.threads
        self._pending: dict[str, BackedUpFile | None] = {}
        self._weight = 0
        self._unfinished: dict[str, BackedUpFile] = {}

    def tree(self) -> TreeReader:
        """A reader of the changes that were applied."""
        return TreeReader(self.writer, self._threads, self.root)

    # ---- files

    def put(self, key: str, file: BackedUpFile | None) -> None:
        """Give a key a file, or remove it.  Call ``apply`` once ``is_due``."""
        self._pending[key] = file
        self._weight += 1 + (len(file.content) // PIECES_A_CHANGE if file else 0)
        if self._unfinished and (own := _own_key(key)) in self._unfinished:
            del self._unfinished[own]
            self._pending[own] = None

    @property
    def is_due(self) -> bool:
        return self._weight >= MAX_PENDING

    async def apply(self) -> None:
        """Write the trees that the waiting changes touch."""

        async def changes() -> AsyncIterator[tuple[str, BackedUpFile | None]]:
            for key in sorted(pending):
                yield key, pending[key]

        pending, self._pending = self._pending, {}
        self._weight = 0
        if pending:
            self.root = await edit(self.writer, self._threads, self.root, changes())

    # ---- files under way

    async def load_unfinished(self) -> None:
        self._unfinished = {key: file async for key, file in self.tree().walk(UNFINISHED)}

    def unfinished(self, key: str) -> BackedUpFile | None:
        """The pieces that an earlier try has stored of a file, in any order."""
        return self._unfinished.get(_own_key(key)) if self._unfinished else None

    async def keep_unfinished(self, files: Iterable[tuple[str, Mapping[bytes, bytes]]]) -> None:
        """Add to the pieces of files that are under way.  Each is given with its blobs by their sources."""
        for key, new in files:
            former = self.unfinished(key) or BackedUpFile(0, ())
            blobs = dict(zip(former.sources, former.content, strict=True)) | dict(new)
            lacking = await self.writer.lacking(BlobType.DATA, former.content)
            blobs = {source: blob for source, blob in blobs.items() if blob not in lacking}
            file = BackedUpFile(len(blobs) * PIECE_LENGTH, tuple(blobs.values()), sources=tuple(blobs))
            self._pending[_own_key(key)] = self._unfinished[_own_key(key)] = file

    # ---- the snapshot

    async def commit(self, manifest: Manifest, is_partial: bool) -> None:
        """Write a snapshot.  Raises Unavailable if another has appeared since the draft began."""
        if not is_partial:
            self._pending |= dict.fromkeys(self._unfinished)
            self._unfinished = {}
        for name, content in (await self._threads.run(encode, manifest)).items():
            pieces = (content[start : start + PIECE_LENGTH] for start in range(0, len(content), PIECE_LENGTH))
            blobs = [await self.writer.add(BlobType.DATA, piece, twice=True) for piece in pieces]
            self._pending[OWN_FOLDER + name] = BackedUpFile(len(content), tuple(blobs))
        await self.apply()
        totals = await self.tree().totals()
        await self.writer.flush()

        await self._check_is_newest()
        assert self.root is not None
        number = self.newest.number + 1 if self.newest else 1
        snapshot = Snapshot(self.root, manifest.begun_ms, number, is_partial, manifest.held_snapshots)
        snapshot = evolve(snapshot, files=totals.files, size=totals.size, added=self.writer.added_bytes)
        self.newest = await self.writer.commit(snapshot)

    async def _check_is_newest(self) -> None:
        repository = self.writer.repository
        found = [each.id for each in (await repository.snapshots())[-1:]]
        if found != ([self.newest.id] if self.newest else []):
            raise Unavailable(f"another process has changed the snapshots of {repository.title}", "try again")


def _own_key(key: str) -> str:
    return UNFINISHED + hashlib.sha256(key.encode()).hexdigest()
