"""Temporary files for the request bodies that do not stay in memory: those of slow senders, and all while memory is
short.

A file holds at most one chunk.  It has no name, so a crash leaves nothing behind.  It is encrypted with a key that only
this process has, so the plain bytes reach no disk, whether the cluster's disks are encrypted or not.  Each block has a
CRC, because the client's checksums were compared before the bytes went to the disk.

The disks are shared with chunk servers and metadata members.  So the files stay above the watermark for uploads
(:mod:`dfs.disk.watermarks`).  Each write asks the file system, because other processes write there too.
"""

import errno
import os
import tempfile
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import BinaryIO

from attrs import define
from crc32c import crc32c
from cryptography.hazmat.primitives.ciphers import Cipher, CipherContext, algorithms, modes
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.client.errors import LocalFileError
from dfs.client.upload.sources import READ_LENGTH
from dfs.disk.watermarks import watermarks_of
from dfs.protocol.errors import Busy
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.ledger import Column, Ledger
from dfs.runtime.timeout import deadline

MIN_FREE_SPACE = 256 << 20  # bytes that a disk must have free above its upload watermark, to take a new file
LEFT_FREE = 128 << 20  # bytes above that watermark that no file grows into, so that other uploads can be stored
RETRY_AFTER = 10.0  # seconds for which a folder is left alone after a failure
DISK_TIMEOUT = 60.0  # seconds that one call may take, with its wait for the folder's thread
KEY_LENGTH = 16
AES_BLOCK = 16
_log = Logger()


@define
class _Folder:
    """A folder that takes temporary files.  Each has a thread of its own, so a disk that hangs holds up only its own
    files.
    """

    path: str
    executor: ISerialExecutor | None = None
    error: int = 0  # the errno of its last failure; 0 while it works
    retry_at: float = 0.0

    @property
    def depth(self) -> int:
        """The number of calls that the folder's thread has yet to finish."""
        return self.executor.depth if self.executor else 0


def _require_free_space(path_or_descriptor: str | int, count: int) -> None:
    """Raise OSError unless the disk of this path or descriptor takes ``count`` more bytes of uploads.  Blocks."""
    space = os.statvfs(path_or_descriptor)
    watermark = watermarks_of(space.f_blocks * space.f_frsize).uploads
    if space.f_bavail * space.f_frsize < watermark + count:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _create(folder: str) -> BinaryIO:
    """Open a file without a name.  Blocks; raises OSError."""
    _require_free_space(folder, MIN_FREE_SPACE)
    return tempfile.TemporaryFile(dir=folder, buffering=0)


def _close(file: BinaryIO) -> None:
    """Close a temporary file.  Blocks.  An error does not matter, since nobody wants the bytes any more."""
    with suppress(OSError):
        file.close()


class Spool:
    """Creates temporary files for request bodies, in several folders by turns."""

    def __init__(self, runtime: Runtime, folders: Sequence[str], ledger: Ledger) -> None:
        self._runtime = runtime
        self._folders = deque(map(_Folder, folders))
        self._open_files = ledger[Column.SPOOL_FILES]
        self._error = ledger[Column.SPOOL_ERROR]
        self._is_stopped = False

    def is_usable(self) -> bool:
        """Whether any folder is believed to work.  This call also starts a probe of those that failed a while ago."""
        now = self._runtime.reactor.seconds()
        for folder in self._folders:
            if folder.error and now >= folder.retry_at and not folder.depth:
                folder.retry_at = now + RETRY_AFTER
                _ = Deferred.fromCoroutine(self._probe(folder))
        return any(not folder.error for folder in self._folders)

    async def open(self) -> SpoolFile | None:
        """Create a temporary file, which the caller closes.  None if no folder takes one."""
        self._folders.rotate()
        working = [folder for folder in self._folders if not folder.error]
        for folder in sorted(working, key=lambda each: each.depth):
            if file := await self._open_in(folder):
                return file
        return None

    async def _probe(self, folder: _Folder) -> None:
        if file := await self._open_in(folder):
            file.close()
            self.set_error(folder, 0)

    async def _open_in(self, folder: _Folder) -> SpoolFile | None:
        if self._is_stopped:
            return None
        folder.executor = folder.executor or self._runtime.threads.serial_executor(f"spool {folder.path}")
        try:
            file = await self.run(folder, _create, folder.path)
        except OSError as error:
            self.set_error(folder, error.errno or errno.EIO)
            return None
        self._open_files.add(1)
        return SpoolFile(self, folder, file, self._runtime.entropy(KEY_LENGTH))

    async def run[T](self, folder: _Folder, function: Callable[..., T], *arguments: object) -> T:
        """Call the function on the folder's thread.  Raises OSError, also if the disk hangs."""
        assert folder.executor is not None
        try:
            result: T = await deadline(folder.executor.run(function, *arguments), DISK_TIMEOUT, self._runtime.reactor)
        except DeadlineExceeded:
            raise TimeoutError(errno.ETIMEDOUT, "the disk does not answer") from None
        return result

    def set_error(self, folder: _Folder, number: int) -> None:
        """Note that a folder has failed with this errno, or with 0 that it works again."""
        if number and not folder.error:
            _log.warn("slow uploads cannot be kept in {path}: {reason}", path=folder.path, reason=os.strerror(number))
        folder.error = number
        folder.retry_at = self._runtime.reactor.seconds() + RETRY_AFTER
        self._error.set(number if all(each.error for each in self._folders) else 0)

    def discard(self, folder: _Folder, file: BinaryIO) -> None:
        """Close a file on its folder's thread: freeing its blocks may wait for the disk."""
        self._open_files.add(-1)
        if folder.executor is not None and not self._is_stopped:
            _ = folder.executor.run(_close, file)

    def stop(self) -> None:
        """End the threads, without waiting for a disk that hangs."""
        self._is_stopped = True
        for folder in self._folders:
            if folder.executor is not None:
                _ = folder.executor.stop()


class SpoolFile:
    """An encrypted temporary file.  Its bytes are appended first, and then read any number of times."""

    def __init__(self, spool: Spool, folder: _Folder, file: BinaryIO, key: bytes) -> None:
        self._spool = spool
        self._folder = folder
        self._file = file
        self._key = key
        self._encryptor = self._cipher_at(0)
        self._crcs: list[int] = []  # of each block of READ_LENGTH plain bytes
        self._length = 0

    def _cipher_at(self, offset: int) -> CipherContext:
        """The cipher for the bytes from this offset on.  In counter mode the same call encrypts and decrypts.  The key
        is used for one file only.
        """
        counter = (offset // AES_BLOCK).to_bytes(AES_BLOCK)
        return Cipher(algorithms.AES(self._key), modes.CTR(counter)).encryptor()

    async def append(self, pieces: Sequence[bytes]) -> None:
        """Write the pieces, none of which may cross a multiple of READ_LENGTH.  Raises Busy."""
        try:
            await self._spool.run(self._folder, self._write_or_close, pieces)
        except OSError as error:
            self._spool.set_error(self._folder, error.errno or errno.EIO)
            raise Busy(f"the gateway could not keep the body on its disk: {error.strerror}; try again") from None

    def _write_or_close(self, pieces: Sequence[bytes]) -> None:
        """Write the pieces, and close the file if that fails.  A file that fails gives its space back at once, or the
        writes that wait behind this one would fail too.
        """
        try:
            self._write(pieces)
        except OSError:
            _close(self._file)
            raise

    def _write(self, pieces: Sequence[bytes]) -> None:
        _require_free_space(self._file.fileno(), LEFT_FREE + sum(map(len, pieces)))
        for piece in pieces:
            within = self._length % READ_LENGTH
            assert 0 < len(piece) <= READ_LENGTH - within
            self._crcs.append(crc32c(piece, self._crcs.pop() if within else 0))
            self._length += len(piece)

            unwritten = memoryview(self._encryptor.update(piece))
            while unwritten:
                unwritten = unwritten[self._file.write(unwritten) :]

    async def read_all(self) -> bytes:
        """Read and verify all bytes.  Raises LocalFileError."""
        try:
            return await self._spool.run(self._folder, lambda: b"".join(map(self._block, range(len(self._crcs)))))
        except TimeoutError as error:
            raise LocalFileError(f"the gateway cannot read the body: {error.strerror}", "send it again") from None

    def read(self, offset: int, length: int) -> memoryview:
        """Read and verify a range.  Blocks: runs on a thread.  Raises LocalFileError."""
        first, within = divmod(offset, READ_LENGTH)
        blocks = [self._block(number) for number in range(first, (offset + length - 1) // READ_LENGTH + 1)]
        return memoryview(b"".join(blocks))[within : within + length]

    def _block(self, number: int) -> bytes:
        start = number * READ_LENGTH
        try:
            stored = os.pread(self._file.fileno(), min(READ_LENGTH, self._length - start), start)
        except (OSError, ValueError) as error:  # the second if its request has ended meanwhile
            raise LocalFileError(f"the gateway cannot read the body from its disk: {error}", "send it again") from error
        block = self._cipher_at(start).update(stored)
        if crc32c(block) != self._crcs[number]:
            raise LocalFileError("the gateway's disk has damaged the body", "send it again")
        return block

    def close(self) -> None:
        """Close the file, which frees its space.  Call it once."""
        self._spool.discard(self._folder, self._file)
