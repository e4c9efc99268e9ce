"""Frames: the bytes of a connection, without any input or output.

Header (16 bytes), then the body::

    offset size
       0     4   length of the body
       4     4   CRC-32C of bytes 8 to 15 and the body; of a BLOCK, of bytes 8 to 15 and its head
       8     1   version, 1
       9     1   type (FrameType)
      10     2   code: of a message (REQUEST, RESPONSE) or an error (FAILURE, ABORT), else 0
      12     4   request id; a stream has the id of the request that opened it

Body of a BLOCK: its head, then the data, which only its own CRCs cover::

       0     8   offset in the chunk
       8     4   length of the data, 1 byte to 1 MiB
      12    4n   CRC-32C of each 64 KiB of the data

A sealed frame is the next Noise message of its direction, behind its length::

       0     4   length of what follows
       4     n   the whole frame, encrypted
     4+n    16   tag

Problem: at 250 MiB/s a copy of the data is a tenth of a core, and joining what
is there with what arrives is quadratic.  Design: as soon as the head of a BLOCK is there
and sound, a buffer of its length is taken, and whoever has the socket receives straight
into it (:meth:`FrameDecoder.receive_buffers`); so the data of a block leave as one memoryview that
nobody copied.  Behind the block lies a little more room, so that the next head comes along.
Heads and small bodies are joined.  Receives of a few bytes are merged in powers of two, so
that a peer that drips bytes costs no more memory than one that does not.

A long sealed frame is received into one buffer in the same way and decrypted into another; nothing of it is looked at
before its tag was checked.

Invariants: a frame's length is checked against the limit in force before its
body is waited for; nothing but a DFSError is raised, after which the decoder is dead;
memory is bounded by one frame and one receive; a BLOCK that nobody wants (its stream is
over) takes none, so that a stranger whose puts are refused cannot have us hold a MiB for each connection.
"""

import enum
import struct
from collections import deque
from collections.abc import Callable, Sequence

from attrs import define
from crc32c import crc32c

from dfs.codec.record import record
from dfs.protocol.connection.buffers import BUFFERS, WASTE
from dfs.protocol.errors import BadRequest, DFSError, VersionMismatch
from dfs.protocol.interfaces import Block
from dfs.protocol.limits import MAX_BLOCK_BODY, MAX_BODY, MAX_HELLO_BODY
from dfs.protocol.security.noise import TAG_LENGTH, CipherState, NotAuthentic
from dfs.protocol.values import BLOCK, PIECE

VERSION = 1
HEADER_LENGTH = 16
COVERED_FROM = 8
BLOCK_HEAD_LENGTH = 12

_HEADER = struct.Struct(">IIBBHI")
HEADER_LENGTH = _HEADER.size
_COVERED = struct.Struct(">BBHI")
_BLOCK_HEAD = struct.Struct(">QI")
_END = struct.Struct(">Q")
_PREFIX = 4  # the length before a sealed frame
_COPY_BELOW = 64 << 10  # a shorter frame is sealed and opened faster with a copy
_MERGE_BELOW = 16 << 10
_BEHIND = 8 << 10  # room behind a block: for the next one's head, or for all frames of a file of 4 KiB
_WRONG_SUM = "a frame's checksum does not match its bytes"


class FrameType(enum.IntEnum):
    """The type of a frame, as its header states it."""

    HELLO = 1
    WELCOME = 2
    PROOF = 3
    REQUEST = 4
    RESPONSE = 5
    FAILURE = 6
    CANCEL = 7
    BLOCK = 8
    END = 9
    ABORT = 10
    MESSAGE = 11
    PING = 12


_TYPES = {int(member): member for member in FrameType}
BLOCK_TYPE = int(FrameType.BLOCK)


@record
class Frame:
    """A received frame.  A BLOCK that is wanted has its ``block``, and every other type has its ``body``."""

    type: FrameType
    code: int
    request: int
    body: bytes
    block: Block | None = None


def encode_frame(type: FrameType, code: int, request: int, body: bytes = b"") -> bytes:
    """Encode a frame of any type but BLOCK."""
    if len(body) > MAX_BODY:
        raise BadRequest(f"a frame of {len(body)} bytes is above the limit of {MAX_BODY}")
    checksum = crc32c(body, crc32c(_COVERED.pack(VERSION, type, code, request)))
    return _HEADER.pack(len(body), checksum, VERSION, type, code, request) + body


def block_frame(request: int, block: Block) -> list[bytes | memoryview]:
    """Encode a BLOCK frame as a list of buffers to send, without copying its data."""
    head = _BLOCK_HEAD.pack(block.offset, block.length) + struct.pack(f">{len(block.crcs)}I", *block.crcs)
    checksum = crc32c(head, crc32c(_COVERED.pack(VERSION, FrameType.BLOCK, 0, request)))
    header = _HEADER.pack(len(head) + block.length, checksum, VERSION, FrameType.BLOCK, 0, request)
    return [header + head, *block.pieces]


def seal(cipher: CipherState, pieces: Sequence[bytes | memoryview]) -> bytes | memoryview:
    """Encrypt one frame.  This uses up a nonce, so every sealed frame must be sent, in order."""
    length = sum(map(len, pieces)) + TAG_LENGTH
    if length < _COPY_BELOW:
        return length.to_bytes(_PREFIX) + cipher.encrypt(b"".join(pieces))
    sealed = BUFFERS.take(_PREFIX + length)
    sealed[:_PREFIX] = length.to_bytes(_PREFIX)
    cipher.encrypt_into(pieces, sealed[_PREFIX:])
    return sealed


def encode_block(request: int, block: Block) -> bytes:
    """Encode a BLOCK frame as one byte string."""
    return b"".join(block_frame(request, block))


def encode_end(request: int, length: int, sha256: bytes) -> bytes:
    """Encode the END frame of a stream of ``length`` bytes.  ``sha256`` has 32 bytes, or is empty for a range."""
    return encode_frame(FrameType.END, 0, request, _END.pack(length) + sha256)


def decode_end(body: bytes) -> tuple[int, bytes]:
    """Decode the body of an END frame into the stream's length and its SHA-256."""
    if len(body) not in (8, 40):
        raise BadRequest(f"an END frame has {len(body)} bytes instead of 8 or 40")
    return _END.unpack_from(body)[0], body[8:]


@define
class _Filling:
    """A buffer that is being received into, for an encrypted frame or the data of a BLOCK.  ``unfilled`` is the part of
    ``data`` that is still empty.  The other fields are a BLOCK's; one that is not ``wanted`` is received into WASTE.
    """

    data: memoryview
    unfilled: memoryview
    request: int = 0
    offset: int = 0
    crcs: tuple[int, ...] = ()
    wanted: bool = True


class FrameDecoder:
    """Cuts a stream of bytes into frames.  Feed it by :meth:`receive`, or by :meth:`receive_buffers` and
    :meth:`filled`, and take the frames from :meth:`next_frame`.

    :ivar limit: the longest body of a frame that is no BLOCK; raised when Hello is finished.
    :ivar blocks: whether BLOCK frames may come at all.
    :ivar wanted: whether anyone still wants a BLOCK of this stream; asked once its head is there.  May raise DFSError.
    :ivar cipher: once it is set, all further frames are sealed.
    :ivar missing: bytes that the block or sealed frame that is being filled still waits for, 0 without one.
    :ivar unread: bytes that wait to be looked at.  After a frame, 0 means that no other one follows yet.
    """

    def __init__(self) -> None:
        self.limit = MAX_HELLO_BODY
        self.blocks = False
        self.cipher: CipherState | None = None
        self.wanted: Callable[[int], bool] = lambda stream_id: True
        self._chunks: deque[bytes] = deque()
        self._at = 0  # offset in the first chunk
        self.unread = self.missing = 0
        self._header: tuple[int, int, int, int, int, int] | None = None
        self._dead: DFSError | None = None
        self._filling: _Filling | None = None
        self._behind = memoryview(b"")

    @property
    def buffered(self) -> int:
        """Bytes received and not yet handed out as frames."""
        filling = self._filling
        held = 0 if filling is None else HEADER_LENGTH + len(filling.data) - len(filling.unfilled)
        return self.unread + held + (HEADER_LENGTH if self._header is not None else 0)

    def receive_buffers(self) -> list[memoryview]:
        """The buffers to receive the next bytes into, in order: the rest of the present block, and a small one for what
        follows.
        """
        if not self._behind:
            self._behind = memoryview(bytearray(_BEHIND))
        return [self._behind] if self._filling is None else [self._filling.unfilled, self._behind]

    def filled(self, count: int) -> None:
        """Record that ``count`` bytes were received into :meth:`receive_buffers`."""
        if self._filling is not None:
            within = min(count, self.missing)
            self._filling.unfilled = self._filling.unfilled[within:]
            self.missing -= within
            count -= within
        if count:
            self.receive(bytes(self._behind[:count]))

    def receive(self, data: bytes) -> None:
        """Take bytes that have arrived.  A block's data are copied into its buffer, and all else is kept as it is."""
        if self._filling is not None:
            unfilled = self._filling.unfilled
            within = min(len(data), self.missing)
            unfilled[:within] = data[:within]
            self._filling.unfilled = unfilled[within:]
            self.missing -= within
            data = data[within:]
        if not data:
            return
        self.unread += len(data)
        chunks = self._chunks
        while len(chunks) > 1 and len(chunks[-1]) <= len(data) and len(chunks[-1]) + len(data) <= _MERGE_BELOW:
            data = chunks.pop() + data
        chunks.append(data)

    def next_frame(self) -> Frame | None:
        """The next whole frame, None if more bytes are needed.  Raises DFSError (BadRequest, VersionMismatch) when the
        bytes are no frame; then and ever after, since nothing tells where the next one would begin."""
        if self._header is None and self._filling is None and self._dead is None:
            if self.unread < (HEADER_LENGTH if self.cipher is None else _PREFIX):
                return None
        if self._dead is not None:
            raise self._dead
        try:
            if self.cipher is not None:
                return self._next_sealed(self.cipher)
            is_between = self._header is None and self._filling is None
            return (self._whole_frame() if is_between else None) or self._next_frame()
        except DFSError as error:
            self._dead = error
            self._chunks.clear()
            self.unread = self.missing = 0
            self._filling = None
            raise

    def _whole_frame(self) -> Frame | None:
        """
        The fast path: decode a valid frame, other than a BLOCK, that lies wholly in the first buffer.  Otherwise
        consume nothing and return None; the slow path reports errors.
        """
        data = self._chunks[0]
        at = self._at
        start = at + HEADER_LENGTH
        if len(data) < start:
            return None
        length, checksum, version, type, code, request = _HEADER.unpack_from(data, at)
        end = start + length
        if len(data) < end or version != VERSION or type not in _TYPES or type == BLOCK_TYPE or length > self.limit:
            return None
        body = data[start:end]
        if crc32c(body, crc32c(data[at + COVERED_FROM : start])) != checksum:
            return None
        self.unread -= end - at
        if end == len(data):
            self._chunks.popleft()
            end = 0
        self._at = end
        return Frame(_TYPES[type], code, request, body)

    def _next_frame(self) -> Frame | None:
        if self._filling is not None:
            return self._filled_block(self._filling)
        if self._header is None:
            if self.unread < HEADER_LENGTH:
                return None
            self._header = _HEADER.unpack(self._take(HEADER_LENGTH))
            self._check_header(self._header)
        length, checksum, version, type, code, request = self._header
        covered = crc32c(_COVERED.pack(version, type, code, request))
        if type == FrameType.BLOCK:
            return self._begin_block(length, checksum, covered, request)
        if self.unread < length:
            return None
        self._header = None
        body = self._take(length)
        if crc32c(body, covered) != checksum:
            raise BadRequest(_WRONG_SUM)
        return Frame(_TYPES[type], code, request, body)

    def _next_sealed(self, cipher: CipherState) -> Frame | None:
        message: bytes | memoryview
        if self._filling is None:
            if len(self._chunks[0]) < self._at + _PREFIX:  # the length came in pieces
                self.receive(self._take(self.unread))
            length = int.from_bytes(self._chunks[0][self._at : self._at + _PREFIX])
            if not 0 <= length - HEADER_LENGTH - TAG_LENGTH <= (MAX_BLOCK_BODY if self.blocks else self.limit):
                raise BadRequest(f"an encrypted frame has the invalid length {length}")
            if length <= min(self.unread - _PREFIX, _COPY_BELOW):
                message = self._take(_PREFIX + length)[_PREFIX:]
            else:
                unfilled = BUFFERS.take(_PREFIX + length)
                self._fill(_Filling(unfilled, unfilled))
        if self.missing:
            return None
        if self._filling is not None:
            message = self._filling.data[_PREFIX:]
            self._filling = None
        try:
            if len(message) <= _COPY_BELOW:
                data = memoryview(cipher.decrypt(bytes(message)))
            else:
                data = cipher.decrypt_into(memoryview(message), BUFFERS.take(len(message)))
        except NotAuthentic:
            raise BadRequest("a frame was changed, dropped or repeated on its way") from None
        return self._opened_frame(data)

    def _opened_frame(self, data: memoryview) -> Frame:
        """Parse the frame in the decrypted bytes of an encrypted one."""
        length, checksum, version, type, code, request = header = _HEADER.unpack_from(data)
        if version != VERSION or type not in _TYPES or type == BLOCK_TYPE or length > self.limit:
            self._check_header(header)
        if len(data) != HEADER_LENGTH + length:
            raise BadRequest(f"a body of {length} bytes does not match its encrypted frame of {len(data)}")
        end = HEADER_LENGTH + (_head_length(length) if type == BLOCK_TYPE else length)
        if crc32c(data[COVERED_FROM:end]) != checksum:
            raise BadRequest(_WRONG_SUM)
        if type != BLOCK_TYPE:
            return Frame(_TYPES[type], code, request, bytes(data[HEADER_LENGTH:]))
        offset, length, crcs = _decode_head(data[HEADER_LENGTH:end], length)
        block = Block(offset, length, crcs, (data[end:],)) if self.wanted(request) else None
        return Frame(FrameType.BLOCK, 0, request, b"", block)

    def _check_header(self, header: tuple[int, ...]) -> None:
        length, _, version, type, _, _ = header
        if version != VERSION:
            raise VersionMismatch(
                f"a frame of version {version}; this node reads version {VERSION}",
                hint="check that the address is a dfs server's; if so, upgrade the older of the two",
            )
        if type not in _TYPES:
            raise BadRequest(f"a frame of the unknown type {type}")
        if type == FrameType.BLOCK:
            if not self.blocks:
                raise BadRequest("a BLOCK on a connection that is not for bulk data")
            if not BLOCK_HEAD_LENGTH < length <= MAX_BLOCK_BODY:
                raise BadRequest(f"a BLOCK frame has the invalid length {length}")
        elif length > self.limit:
            raise BadRequest(f"a frame of {length} bytes is above the limit of {self.limit}")

    def _begin_block(self, frame_length: int, checksum: int, covered: int, request: int) -> Frame | None:
        """Parse a BLOCK's head once it has arrived, and start receiving its data.  Returns the frame if all is
        there."""
        head_length = _head_length(frame_length)
        if self.unread < head_length:
            return None
        self._header = None
        head = self._take(head_length)
        offset, length, crcs = _decode_head(head, frame_length)
        if crc32c(head, covered) != checksum:
            raise BadRequest(_WRONG_SUM)
        wanted = self.wanted(request)
        data = BUFFERS.take(length) if wanted else WASTE[:length]
        return self._filled_block(self._fill(_Filling(data, data, request, offset, crcs, wanted)))

    def _fill(self, filling: _Filling) -> _Filling:
        """Start filling a buffer with the bytes that have already arrived."""
        self._filling = filling
        while filling.unfilled and self.unread:
            view = self._view(len(filling.unfilled))
            filling.unfilled[: len(view)] = view
            filling.unfilled = filling.unfilled[len(view) :]
        self.missing = len(filling.unfilled)
        return filling

    def _filled_block(self, filling: _Filling) -> Frame | None:
        if filling.unfilled:
            return None
        self._filling = None
        data = filling.data
        block = Block(filling.offset, len(data), filling.crcs, (data,)) if filling.wanted else None
        return Frame(FrameType.BLOCK, 0, filling.request, b"", block)

    def _take(self, length: int) -> bytes:
        """Consume the next ``length`` buffered bytes, and return them as one byte string."""
        if not length:
            return b""
        first = self._chunks[0]
        at = self._at
        left = len(first) - at - length
        if left < 0:
            return b"".join(self._views(length))
        self.unread -= length
        if left:
            self._at += length
            return first[at : at + length]
        self._chunks.popleft()
        self._at = 0
        return first[at:]

    def _views(self, length: int) -> list[memoryview]:
        """Consume the next ``length`` buffered bytes, and return views of them."""
        views = []
        while length:
            views.append(self._view(length))
            length -= len(views[-1])
        return views

    def _view(self, length: int) -> memoryview:
        """Consume up to ``length`` bytes of the first buffer, and return a view of them."""
        first = self._chunks[0]
        view = memoryview(first)[self._at : self._at + length]
        self.unread -= len(view)
        self._at += len(view)
        if self._at == len(first):
            self._chunks.popleft()
            self._at = 0
        return view


def _head_length(frame_length: int) -> int:
    """The length of a BLOCK's head with its checksums, given the length of its body, which was checked before."""
    count = -(-(frame_length - BLOCK_HEAD_LENGTH) // (PIECE + 4))
    return BLOCK_HEAD_LENGTH + 4 * count


def _decode_head(head: bytes | memoryview, frame_length: int) -> tuple[int, int, tuple[int, ...]]:
    """Decode the head of a BLOCK into its offset, length and checksums."""
    offset, length = _BLOCK_HEAD.unpack_from(head)
    count = -(-length // PIECE)
    if not 0 < length <= BLOCK or frame_length != BLOCK_HEAD_LENGTH + 4 * count + length or offset % PIECE:
        raise BadRequest(f"a BLOCK of {length} bytes at offset {offset} does not match its frame of {frame_length}")
    return offset, length, struct.unpack_from(f">{count}I", head, BLOCK_HEAD_LENGTH)
