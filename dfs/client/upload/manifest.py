"""Manifests: the local records from which interrupted uploads are resumed (S40).

One JSON file per (cluster, name, local path, size, modification time) in
``$DFS_STATE`` or ``$XDG_STATE_HOME/dfs``.  It names the file id; which chunks are
durable is metadata's to say, and the local bytes are hashed again against what
it says.  A changed local file has another key, so it never mixes with old chunks.
"""

import hashlib
import json
import re
from itertools import islice
from typing import Any

from attrs import asdict, evolve

from dfs.client.errors import LocalFileError
from dfs.codec.record import record
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.values import NOTHING
from dfs.runtime.interfaces import IThreads

VERSION = 1
OURS = re.compile(r"[0-9a-f]{64}\.json(\.\d+\.new)?")  # what we may remove of a folder that others may use too
MAX_MANIFESTS = 1000  # manifests beyond this many are forgotten: the oldest that nobody will resume, else the oldest
STALE_AFTER = 7 * 86400.0  # seconds after which nobody is expected to resume an upload


@record
class Manifest:
    """
    The local record from which an interrupted upload is resumed.  ``state`` is ``open`` or ``committed``; ``modified``
    and ``size`` are the local file's.
    """

    cluster: str
    name: str
    path: str
    size: int
    modified: float
    file_id: int
    chunk_size: int
    state: str
    replaces: int = NOTHING

    def is_sound(self) -> bool:
        """Whether every field has the right type and range.  The file may have been damaged or written by hand."""
        texts = (self.cluster, self.name, self.path, self.state)
        numbers = (self.size, self.file_id, self.chunk_size, self.replaces)
        return (
            all(isinstance(text, str) for text in texts)
            and all(isinstance(number, int) and number >= 0 for number in numbers)
            and isinstance(self.modified, float)
            and self.state in ("open", "committed")
        )

    def key(self) -> str:
        """The key that names this manifest's file in the state folder."""
        return manifest_key(self.cluster, self.name, self.path, self.size, self.modified)


def manifest_key(cluster: str, name: str, path: str, size: int, modified: float) -> str:
    """The key that identifies an upload's manifest: 64 hex digits."""
    return hashlib.sha256(json.dumps([cluster, name, path, size, repr(modified)]).encode()).hexdigest()


class ManifestFolder:
    """Reads and writes manifests.  All methods are coroutines; the disk work is on a thread."""

    def __init__(self, disk: IDisk, threads: IThreads, folder: str) -> None:
        self._disk = disk
        self._threads = threads
        self._folder = folder

    async def load(self, key: str) -> Manifest | None:
        """
        Load a manifest.  Returns None if it is missing or invalid, so the upload starts anew.  Raises LocalFileError.
        """
        try:
            document: dict[str, Any] | None = await self._threads.run(self._read, key)
        except DiskError as error:
            raise self._unusable("read", error) from error
        if document is None or document.pop("version", None) != VERSION:
            return None
        try:
            manifest = Manifest(**document)
        except TypeError:
            return None
        return manifest if manifest.is_sound() and manifest.key() == key else None

    async def forget(self, key: str) -> None:
        """Remove a manifest, if there is one.  Raises LocalFileError."""
        try:
            await self._threads.run(self._disk.unlink, self._path(key))
        except NotFound:
            return
        except DiskError as error:
            raise self._unusable("remove", error) from error

    def _unusable(self, verb: str, error: DiskError) -> LocalFileError:
        return LocalFileError(
            f"cannot {verb} the upload's manifest: {error}", "set DFS_STATE to a writable folder, or use --no-resume"
        )

    def _read(self, key: str) -> dict[str, Any] | None:
        try:
            file = self._disk.open(self._path(key), False, False, False)
        except NotFound:
            return None
        try:
            document = json.loads(file.pread(file.size(), 0))
        except ValueError:
            return None
        finally:
            file.close()
        return document if isinstance(document, dict) else None

    async def save(self, manifest: Manifest) -> None:
        """Write a manifest durably.  Raises LocalFileError."""
        try:
            await self._threads.run(self._write, manifest)
        except DiskError as error:
            raise self._unusable("keep", error) from error

    def _write(self, manifest: Manifest) -> None:
        self._disk.make_folders(self._folder)
        target = self._path(manifest.key())
        temporary = f"{target}.{manifest.file_id}.new"
        file = self._disk.open(temporary, True)
        try:
            file.truncate(0)
            file.pwrite([json.dumps({"version": VERSION, **asdict(manifest)}, indent=1).encode()], 0)
            file.sync()
        finally:
            file.close()
        self._disk.rename(temporary, target)
        self._disk.sync_folder(self._folder)
        self._forget_old()

    def _forget_old(self) -> None:
        names = [name for name in self._disk.list_folder(self._folder) if OURS.fullmatch(name)]
        excess = len(names) - MAX_MANIFESTS
        if excess <= 0:
            return
        aged = sorted((self._age(name), name) for name in names)
        stale = aged[-1][0] - STALE_AFTER
        unwanted = (name for modified, name in aged if modified < stale or not self._is_open(name))
        for name in list(dict.fromkeys([*islice(unwanted, excess), *(name for _, name in aged)]))[:excess]:
            try:
                self._disk.unlink(f"{self._folder}/{name}")
            except NotFound:
                continue  # another process forgot it

    def _is_open(self, name: str) -> bool:
        """Whether a manifest describes an upload that may be resumed."""
        try:
            document = self._read(name.removesuffix(".json"))
        except DiskError:
            return False
        return document is not None and document.get("state") == "open"

    def _age(self, name: str) -> float:
        try:
            return self._disk.stat(f"{self._folder}/{name}").modified
        except NotFound:
            return 0.0

    async def finished(self, manifest: Manifest) -> None:
        """Mark an upload as committed, so that repeating it succeeds without sending anything."""
        await self.save(evolve(manifest, state="committed"))

    def _path(self, key: str) -> str:
        return f"{self._folder}/{key}.json"
