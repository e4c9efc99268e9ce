"""Downloads a file: its chunks are fetched in parallel into a temporary file, which is renamed when it is whole.

The temporary file lies beside the target, named after the file's id, so that a
download that was killed finds it again: each chunk in it is hashed, what matches
is kept, the rest is fetched (S41).  A file is immutable, so its id is enough.

The bytes are verified and synced before the file gets its time and name, so a power cut leaves no
file that looks whole and is not.  Until then only its owner may read a file that has a mode of its own.

To a stream (stdout) chunks are fetched ahead in parallel and written in order.
"""

import errno
import hashlib
import posixpath
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from stat import S_IFREG

from attrs import evolve
from zope.interface import implementer

from dfs.client.context import Context
from dfs.client.destination import FileDestination, MemoryDestination, PieceDestination
from dfs.client.download.chunk_map import ChunkMap, ChunkWalk, ReadSmall
from dfs.client.download.prefetch import STALL_TIMEOUT, Borrow, Prefetch
from dfs.client.download.read import read_into
from dfs.client.download.replicas import ChunkRange
from dfs.client.errors import ChunkUnreadable, FileGone, LocalFileError, OutputExists
from dfs.client.progress import Meter
from dfs.disk.errors import DiskError, DiskFull, Locked, NotFound, ReadOnly, SyncFailed
from dfs.disk.interfaces import FileStat, IDisk, IDiskFile, IDiskLock
from dfs.protocol.messages import ChunkInfo, FileInfo
from dfs.protocol.values import Properties, time_of
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import IThreads
from dfs.runtime.periodic import call_every

DOWNLOAD_PARALLEL = 4  # chunks in flight where nobody said how many
CODED_MEMORY = 128 << 20  # bytes of coded chunks that a download into a file holds at once
READ_LENGTH = 1 << 20
MAX_BASE_LENGTH = 200  # bytes of the target's name in the temporary one's: file systems allow 255


def chunk_is_there(file: IDiskFile, start: int, chunk: ChunkInfo) -> bool:
    """Whether the file holds a chunk's bytes already.  Blocks: runs on a thread."""
    digest = hashlib.sha256()
    for offset in range(0, chunk.length, READ_LENGTH):
        data = file.pread(min(READ_LENGTH, chunk.length - offset), start + offset)
        if offset == 0 and not any(data[:4096]):
            return False  # a hole, most likely: fetching is surer than hashing it
        digest.update(data)
    return digest.digest() == chunk.sha256


def partial_path(path: str, file_id: int) -> str:
    """The path of the temporary file that holds a download until it is whole."""
    folder, base = posixpath.split(path)
    short = base.encode(errors="surrogateescape")[:MAX_BASE_LENGTH].decode(errors="ignore")
    return posixpath.join(folder, f".{short}.{file_id:016x}.dfs-part")


def is_partial(base: str) -> bool:
    """Whether a file name is that of an unfinished download; see :func:`partial_path`."""
    return re.fullmatch(r"\..*\.[0-9a-f]{16}\.dfs-part", base, re.DOTALL) is not None


def unwritable(path: str, error: DiskError) -> LocalFileError:
    """The error for a download that cannot be written, with a hint.  It names the target, not the temporary file."""
    hint = "check the folder and its permissions"
    if isinstance(error, DiskFull):
        hint = "free some space, then run the same command again"
    elif isinstance(error, SyncFailed):
        hint = "check the disk, then run the same command again with --force"
    elif isinstance(error, NotFound):
        hint = "make the folder first"
    elif error.errno == errno.EFBIG:
        hint = "the folder's file system, or `ulimit -f`, allows no file of this size: choose another folder"
    elif error.errno == errno.ENAMETOOLONG:
        hint = "choose a shorter name with --out"
    return LocalFileError(f"cannot write {path}: {error.reason}", hint)


NO_LOCKS = (errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOLCK)
"""What file systems say that have no locks: NFS without a lock service, Lustre as it is often mounted."""


@implementer(IDiskLock)
class NoLock:
    """A stand-in where file locks are unavailable.  Two downloads to one name may then disturb each other."""

    def release(self) -> None:
        """Do nothing: no lock was taken."""


def final_properties(stored: Properties | None, replaced: FileStat | None) -> Properties:
    """The time and mode for a download.  Without a stored mode it takes that of the file that it replaces.  The mode 0
    leaves it to the umask.
    """
    stored = stored or Properties()
    return evolve(stored, mode=replaced.mode or S_IFREG) if replaced and not stored.mode else stored


def restore_properties(disk: IDisk, path: str, properties: Properties | None) -> None:
    """Give a downloaded file its modification time and mode, if the file system allows that.  Blocks."""
    if properties is not None:
        with suppress(DiskError):  # FAT has no permissions
            disk.restore(path, 0, properties.mode)
        with suppress(DiskError):  # some file systems let nobody set the time
            disk.restore(path, time_of(properties), 0)


def sync_folder(disk: IDisk, folder: str) -> None:
    """Make the names in a folder durable.  Blocks; raises DiskError."""
    with suppress(ReadOnly):  # a drop box may be written but not read, so nobody but its owner can sync it
        disk.sync_folder(folder)


def lock_partial(disk: IDisk, path: str, private: bool = True) -> IDiskLock:
    """Make the temporary file, and keep other downloads off it.  Blocks; raises Locked.

    :param private: only its owner may read it.  Otherwise it gets the mode that the umask gives.
    """
    try:
        return disk.lock(path, private=private)
    except DiskError as error:
        if error.errno not in NO_LOCKS:
            raise
        return NoLock()


def check_replaceable(disk: IDisk, path: str) -> FileStat:
    """Refuse to replace a folder, a pipe or a device, even with --force.  Blocks; raises OutputExists."""
    stat = disk.stat(path)
    if stat.is_folder or stat.is_stream:
        what = "a folder" if stat.is_folder else "a pipe or a device"
        raise OutputExists(f"{path} is {what}", "name another file to write with --out")
    return stat


class FileDownload:
    """Downloads one file to a local path, and resumes from the temporary file of an interrupted download."""

    def __init__(
        self,
        context: Context,
        info: FileInfo,
        path: str,
        force: bool,
        sync: bool,
        meter: Meter,
        only: ChunkInfo | None = None,
        read_small: ReadSmall | None = None,
    ) -> None:
        self._context = context
        self._disk: IDisk = context.disk
        self._threads: IThreads = context.runtime.threads
        self._info = info
        self._chunks = ChunkMap(context, info, only, read_small=read_small)
        self._path = path
        self._force = force
        self._sync = sync
        self._meter = meter
        self._partial = partial_path(path, info.file_id)
        self._memory = ByteSemaphore(CODED_MEMORY)

    async def run(self, parallel: int) -> None:
        """Download the file.  Raises LocalFileError, OutputExists, ChunkUnreadable, or a metadata server's error."""
        try:
            properties = final_properties(self._info.properties, await self._check_target())
            known = await self._threads.run(self._disk.exists, self._partial)
            # The lock comes before the file is opened: whoever holds it has the file that bears the name.
            lock = await self._threads.run(lock_partial, self._disk, self._partial, bool(properties.mode))
            try:
                if known and properties.mode:  # an earlier download may have had no reason to hide it
                    await self._threads.run(restore_properties, self._disk, self._partial, Properties(mode=0o600))
                await self._fill(parallel, known, properties)
            finally:
                lock.release()
        except Locked as error:
            raise LocalFileError(
                f"another download of {self._info.name!r} to {self._path} is running",
                "wait for it, or choose another --out",
            ) from error
        except DiskError as error:
            raise unwritable(self._path, error) from error

    async def _fill(self, parallel: int, known: bool, properties: Properties) -> None:
        """Fetch every chunk into the temporary file, and rename that.  With ``sync`` each step is durable before the
        next.
        """
        file = await self._threads.run(self._disk.open, self._partial, True)
        try:
            await self._threads.run(file.truncate, self._info.size)
            chunks = self._chunks.walk(skips_holes=not known)  # what an earlier try has left may be damaged
            write = partial(self._write, file, known)
            await gather(self._context.runtime.reactor, (chunks.work(write) for _ in range(parallel)))
            chunks.check()
            if self._info.holes and not known:
                self._meter.advance(self._info.holes)
            if self._sync:
                await self._threads.run(file.sync)
            await self._threads.run(file.close)  # a network file system may tell only here that it is full
        except SyncFailed:
            # What the kernel still shows of it may never have reached the disk: no later try builds on it.
            await self._threads.run(self._disk.unlink, self._partial)
            raise
        except ChunkUnreadable as error:
            # Without a byte of the file, or with some of one that is no more, it is only litter.
            is_empty = not known and not self._meter.done
            if isinstance(error, FileGone) or is_empty:
                await self._threads.run(self._disk.unlink, self._partial)
            raise
        finally:
            file.close()
        await self._check_target()
        await self._threads.run(restore_properties, self._disk, self._partial, properties)
        await self._threads.run(self._disk.rename, self._partial, self._path)
        if self._sync:
            await self._threads.run(sync_folder, self._disk, posixpath.dirname(self._path))

    async def _check_target(self) -> FileStat | None:
        """Returns the file that will be replaced, if there is one.  Raises OutputExists."""
        if not await self._threads.run(self._disk.exists, self._path):
            return None
        replaced: FileStat = await self._threads.run(check_replaceable, self._disk, self._path)
        if not self._force:
            raise OutputExists(f"{self._path} exists already", "choose another --out, or overwrite it with --force")
        return replaced

    async def _write(self, file: IDiskFile, known: bool, start: int, wanted: ChunkRange) -> None:
        if known and wanted.whole and await self._threads.run(chunk_is_there, file, start, wanted.chunk):
            self._meter.skip(wanted.length)
            return
        destination = FileDestination(file, start, wanted.offset, wanted.length)
        read = partial(read_into, self._context, wanted, destination, self._meter)
        # Shards are gathered in memory, and a copy is written as it comes.
        await (self._memory.holding(wanted.length, read) if wanted.chunk.stripe else read())


async def download_to_stream(
    context: Context,
    info: FileInfo,
    write: Callable[[bytearray], Awaitable[None]],
    parallel: int,
    meter: Meter,
    only: ChunkInfo | None = None,
    read_small: ReadSmall | None = None,
) -> None:
    """Stream a whole file to ``write``, and check its digest at the end."""
    chunks = ChunkMap(context, info, only, read_small=read_small).walk()
    await stream_chunks(context, chunks, MemoryDestination, lambda got: write(got.data), parallel, meter)
    chunks.check()


async def stream_chunks[InMemory: (MemoryDestination, PieceDestination)](
    context: Context,
    chunks: ChunkWalk,
    kind: type[InMemory],
    write: Callable[[InMemory], Awaitable[None]],
    parallel: int,
    meter: Meter | None = None,
    memory: int | None = None,
    borrow: Borrow | None = None,
) -> None:
    """Pass chunks to ``write`` in order.  Each is verified before its first byte is written.  The other arguments are
    those of :class:`Prefetch`.
    """
    prefetch = Prefetch(context, chunks, kind, parallel, meter, memory, borrow)
    try:
        while (portion := await prefetch.next()) is not None:
            if borrow is not None and prefetch.is_deep:
                with call_every(context.runtime.reactor, STALL_TIMEOUT, prefetch.shed):
                    await write(portion)
            else:
                await write(portion)
            del portion  # it no longer counts as held
    except Exception:
        await prefetch.cancel()
        raise
