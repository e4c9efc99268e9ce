"""Encryption at rest: a disk whose files are encrypted with AES-256-XTS.  doc/adr/encryption-at-rest.md gives the
reasons.

A file on the disk below, big endian::

    offset size
         0   68   header
      4096   68   the same again, in another page
      8192  n+16  the n bytes of the file, encrypted, then filler

    header:
         0    1   version, 1
         1    3   magic, "DFE"
         4   32   salt, random
        36   32   HMAC-SHA256 of "dfs file header" and bytes 0 to 35, with the folder key

The file's key is the HMAC-SHA512 of "dfs file key" and the salt, with the folder key.  The data unit of XTS has 64 KiB,
and its tweak is its number in the file.  XTS encrypts each block of 16 bytes by itself, so:

- Any range can be written again with other bytes.  Two versions show only which blocks are equal.
- A write changes no block outside its range, and a block never crosses a sector.  A torn write therefore damages
  nothing that it would leave alone in a plain file.

The last block is padded with zeros, which the 16 extra bytes have room for.  So the length on the disk tells the exact
length, and no ciphertext is stolen.  An empty file has no header.  Gaps are filled with encrypted zeros, not holes.

Unlike a plain file, a range that was not synced before a power cut may read as noise instead of zeros.  A punched
hole always does.  A file whose header is lost reads as zeros, and gets a new one at its next write.
Nothing here detects damage or forgery: the checksums above this layer find damage.
Only one open file at a time may change a file's length.
"""

import hmac
import io
import mmap
import threading
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from itertools import chain

from attrs import evolve
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from twisted.python.components import proxyForInterface
from zope.interface import implementer

from dfs.disk.errors import MEDIA_ERRORS, DiskError
from dfs.disk.interfaces import FileStat, IDisk, IDiskFile, ISharedSync

HEAD = b"\x01DFE"
SALT = 32
HEADER = len(HEAD) + SALT + 32
COPIES = (0, 4096)
START = 8192
BLOCK = 16
UNIT = 64 << 10
BATCH = 1 << 20
ZEROS = memoryview(bytes(UNIT))

type Piece = bytes | memoryview | bytearray


class _Scratch(threading.local):
    """A reusable buffer for ciphertext, one for each thread.  The page faults of new memory would cost more than the
    cipher.
    """

    def __init__(self) -> None:
        self.buffer = memoryview(mmap.mmap(-1, BATCH + UNIT + BLOCK, mmap.MAP_PRIVATE))  # untouched pages cost nothing


_scratch = _Scratch()


def _length(stored: int) -> int:
    """The plaintext length of a file that takes ``stored`` bytes on disk."""
    return max(0, stored - START - BLOCK)


def _zeros(length: int) -> Iterator[memoryview]:
    return (ZEROS[: length - at] for at in range(0, length, UNIT))


def _units(pieces: Iterable[Piece], offset: int) -> Iterator[tuple[int, Piece]]:
    """
    Cut the pieces at the boundaries of data units, and yield each unit with its offset.  Only a unit of several pieces
    is copied.
    """
    parts: list[memoryview] = []
    start = offset
    for piece in pieces:
        view = memoryview(piece).cast("B")
        while view:
            part = view[: UNIT - offset % UNIT]
            view = view[len(part) :]
            offset = offset + len(part)
            parts.append(part)
            if offset % UNIT == 0:
                yield start, parts[0] if len(parts) == 1 else b"".join(parts)
                parts = []
                start = offset
    if parts:
        yield start, b"".join(parts)


def _cipher(key: algorithms.AES, offset: int) -> Cipher[modes.XTS]:
    """The XTS cipher for the data unit that contains this offset.  The library always begins at the start of a unit, so
    a range that begins later needs zeros in front, whose result is dropped.
    """
    return Cipher(key, modes.XTS((offset // UNIT).to_bytes(16, "little")))


def _encrypted(key: algorithms.AES, pieces: Iterable[Piece], offset: int) -> Iterator[memoryview]:
    """Encrypt pieces that consist of whole cipher blocks, and yield the ciphertext in batches.  Each batch is
    overwritten by the next.
    """
    buffer = _scratch.buffer
    first = offset % UNIT
    used = 0
    for start, content in _units(pieces, offset):
        context = _cipher(key, start).encryptor()
        skip = start % UNIT
        used += context.update_into(b"".join((ZEROS[:skip], content)) if skip else content, buffer[used:])
        if used >= BATCH:
            yield buffer[first:used]
            first = used = 0
    if used:
        yield buffer[first:used]


def _decrypted(key: algorithms.AES, blocks: memoryview, offset: int, length: int) -> bytes:
    """Decrypt the ``length`` bytes at ``offset``, given the whole cipher blocks that contain them.

    The cipher writes straight into the result: a BytesIO hands out its own buffer as bytes, without a copy.
    """
    result = io.BytesIO(bytes(length + 2 * BLOCK))  # the library wants a block to spare
    used = 0
    with result.getbuffer() as buffer:
        for start, content in _units([blocks], offset - offset % BLOCK):
            context = _cipher(key, start).decryptor()
            if used or offset % UNIT == 0:
                used += context.update_into(content, buffer[used:])
            else:
                first = memoryview(context.update(b"".join((ZEROS[: start % UNIT], content))))[offset % UNIT :]
                used = len(first)
                buffer[:used] = first
    result.truncate(length)
    return result.getvalue()


@implementer(IDiskFile)
class EncryptedFile:
    """An open file that encrypts what is written and decrypts what is read.  Made by :meth:`EncryptedDisk.open`
    only."""

    def __init__(self, file: IDiskFile, folder_key: bytes, entropy: Callable[[int], bytes]) -> None:
        self.path = file.path
        self._file = file
        self._folder_key = folder_key
        self._entropy = entropy
        self._key: algorithms.AES | None = None  # once its header is known to be written
        self._distrusts_cache = False
        self._writing = threading.Lock()  # ranges that do not overlap may share a block

    @property
    def below(self) -> IDiskFile:
        """The underlying file, which holds the ciphertext."""
        return self._file

    def _header(self, salt: bytes) -> bytes:
        return HEAD + salt + hmac.digest(self._folder_key, b"dfs file header" + HEAD + salt, "sha256")

    def _key_of(self, salt: bytes) -> algorithms.AES:
        return algorithms.AES(hmac.digest(self._folder_key, b"dfs file key" + salt, "sha512"))

    def stored_key(self) -> algorithms.AES | None:
        """
        The file's key, derived from its header, or None if no header is valid.  Raises DiskError if a copy that might
        be valid cannot be read.
        """
        if self._key is not None:
            return self._key
        unread = None
        for offset in COPIES:
            try:
                header = self._file.pread(HEADER, offset)
            except DiskError as error:
                if error.errno not in MEDIA_ERRORS:
                    raise
                unread = error
                continue
            salt = header[len(HEAD) : len(HEAD) + SALT]
            if hmac.compare_digest(header, self._header(salt)):
                self._key = self._key_of(salt)
                return self._key
        if unread is not None:
            raise unread
        return None

    def size(self) -> int:
        return _length(self._file.size())

    def pread(self, length: int, offset: int) -> bytes:
        key = self.stored_key()
        skip = offset % BLOCK
        # Past the cache, the filler would cost a further page, and the next read would have to go back for that page.
        is_inside = self._distrusts_cache and not (offset + length) % UNIT and offset + length <= self.size()
        filler = 0 if is_inside else BLOCK
        stored = self._file.pread(skip + length + filler, START + offset - skip)
        end = len(stored) - filler
        if end <= skip:
            return b""
        if key is None:
            return bytes(end - skip)
        return _decrypted(key, memoryview(stored)[: end + -end % BLOCK], offset, end - skip)

    def pwrite(self, pieces: Sequence[Piece], offset: int) -> int:
        length = sum(memoryview(piece).nbytes for piece in pieces)
        if length:
            with self._writing:
                self._write(pieces, offset, offset + length)
        return length

    def _write(self, pieces: Iterable[Piece], offset: int, end: int) -> None:
        """Encrypt and write a range, along with any gap before it, the rest of its first and last block, and a header
        if the file has none.
        """
        size = self.size()
        key = self.stored_key()
        if key is None and size:  # a new header ends the old bytes for good, so ask the disk itself once more
            self._file.distrust_cache()
            key = self.stored_key()

        start = min(offset, size)
        before = self.pread(start % BLOCK, start - start % BLOCK) if start % BLOCK else b""
        after = self.pread(-end % BLOCK, end) if end % BLOCK and end < size else b""
        plain = chain([before], _zeros(offset - start), pieces, [after.ljust(-end % BLOCK, b"\0")])
        at = START + start - len(before)

        first = []
        if key is None:
            salt = self._entropy(SALT)
            key = self._key_of(salt)
            header = self._header(salt)
            first = [(header.ljust(COPIES[1], b"\0") + header).ljust(START, b"\0")]
            if at > START:
                self._file.pwrite(first, 0)
                first = []

        for batch in _encrypted(key, plain, at - START):
            is_new_end = at + len(batch) >= START + end > START + size
            filler = [bytes(BLOCK - -end % BLOCK)] if is_new_end else []
            self._file.pwrite([*first, batch, *filler], 0 if first else at)
            at = at + len(batch)
            first = []
        self._key = key

    def allocate(self, length: int) -> None:
        self._file.allocate(START + length + BLOCK)

    def truncate(self, length: int) -> None:
        if not length:
            self._key = None
            self._file.truncate(0)
        elif length > self.size():
            self._write((), length, length)
        else:
            self._file.truncate(START + length + BLOCK)

    def punch_hole(self, length: int, offset: int) -> bool:
        return self._file.punch_hole(length, START + offset)

    def sync(self) -> None:
        self._file.sync()

    def bypass_cache(self, bypasses: bool = True) -> None:
        self._file.bypass_cache(bypasses)

    def begin_writeback(self, length: int, offset: int) -> None:
        self._file.begin_writeback(length, START + offset)

    def read_ahead(self, length: int, offset: int) -> None:
        self._file.read_ahead(length, START + offset)

    def distrust_cache(self) -> None:
        """Make further reads bypass the page cache.  The header is read again too, so that a verification finds damage
        to it.
        """
        self._file.distrust_cache()
        self._distrusts_cache = True
        self._key = None

    def close(self) -> None:
        self._file.close()


@implementer(ISharedSync)
class EncryptedDisk(proxyForInterface(IDisk, "_disk")):  # type: ignore[misc]
    """Encrypts the content of files.  Names, times and lengths stay readable.

    :param folder_key: 32 random bytes.
    :param entropy: gives unguessable bytes, on any thread.
    :param clear: the paths of files that are not encrypted.
    """

    def __init__(
        self, disk: IDisk, folder_key: bytes, entropy: Callable[[int], bytes], clear: Container[str] = ()
    ) -> None:
        self._disk = disk
        self._folder_key = folder_key
        self._entropy = entropy
        self._clear = clear

    def open(self, path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> IDiskFile:
        file = self._disk.open(path, create, exclusive, writable)
        if path in self._clear:
            return file
        encrypted = EncryptedFile(file, self._folder_key, self._entropy)
        try:
            if not writable:  # a header that cannot be read is one error, not one for each page that a scan tries
                encrypted.stored_key()
        except DiskError:
            file.close()
            raise
        return encrypted

    def sync_together(self, files: Sequence[IDiskFile]) -> bool:
        below = [file.below if isinstance(file, EncryptedFile) else file for file in files]
        return ISharedSync.providedBy(self._disk) and ISharedSync(self._disk).sync_together(below)

    def sync_folders_together(self, paths: Sequence[str]) -> bool:
        return ISharedSync.providedBy(self._disk) and ISharedSync(self._disk).sync_folders_together(paths)

    def stat(self, path: str) -> FileStat:
        found = self._disk.stat(path)
        return found if found.is_folder or path in self._clear else evolve(found, length=_length(found.length))
