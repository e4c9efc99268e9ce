"""Serves a chunk of which partial grants open only some windows (doc/adr/partial-grants.md).

Problem: a reader gets more than it asks for.  Streams carry whole pieces, and a lost shard is decoded from the same
range of the other shards, which hold other bytes of the chunk.

Design: the bytes outside the windows are *blinded*: XORed with a pad that only servers can derive from the first grant.
The erasure code is linear, so the server of a parity shard adds the parity of the data shards' pads.  The reader thus
sees the shards of a chunk whose hidden bytes are encrypted, and decodes the windows as usual.  Reads with different
further grants share a pad.  Comparing them shows it only where one of those grants opens the bytes anyway.

Nothing is decoded from a batch, so it has only copies, and zeros for their hidden bytes.

Invariant: bytes that a request names are blinded only if the request says that it expects that.
"""

import hashlib
import hmac
from collections.abc import Sequence

from attrs import evolve, frozen
from Crypto.Cipher import AES
from Crypto.Util.strxor import strxor

from dfs.chunkserver.transfer.send import Source
from dfs.codec import erasure
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.digests import Digest
from dfs.protocol.errors import Forbidden
from dfs.protocol.interfaces import Block
from dfs.protocol.messages import GetChunk
from dfs.protocol.redundancy import data_of, position_of
from dfs.protocol.security.partial_grants import Window
from dfs.runtime.interfaces import IThreads


@frozen
class Blinding:
    """The windows that a read's grants open of one chunk, and the ``key`` of the pad for the rest."""

    windows: Sequence[Window]
    key: bytes
    threads: IThreads

    def source(self, request: GetChunk, replica: Source, length: int) -> Source:
        """Wrap an open replica of ``length`` bytes.  Raises Forbidden if the request names hidden bytes, and would take
        their blinded form for the true one.
        """
        # An earlier attempt to write the chunk may have other bytes, so it must not get the same pad.
        key = hmac.digest(self.key, request.generation.to_bytes(8, "big"), "sha256")
        blinded = _BlindedReplica(evolve(self, key=key), replica, request.index, length)
        if not request.is_blinded and not blinded.is_open(request.offset, request.length):
            raise Forbidden(
                "the grant to read is for another range of this chunk; if a disk is away, upgrade this client"
            )
        return blinded

    def with_zeros(self, copy: memoryview) -> tuple[memoryview, bytes]:
        """A whole copy with zeros for its hidden bytes, and the SHA-256 of the stored ones.  Blocks."""
        shown = memoryview(bytearray(len(copy)))
        for start, end in self.windows:
            shown[start:end] = copy[start:end]
        return shown, hashlib.sha256(copy).digest()


@frozen
class _BlindedReplica:
    """A copy or a shard, as the holder of a partial grant reads it."""

    _blinding: Blinding
    _replica: Source
    _index: int
    _length: int

    def is_open(self, offset: int, length: int) -> bool:
        """Whether this range of the replica lies within one window.  No range of a parity shard does."""
        position = position_of(self._index)
        is_data = position < data_of(self._index)
        first = position * self._length + offset
        return is_data and any(window.covers(first, length) for window in self._blinding.windows)

    async def read(self, offset: int, length: int, digest: Digest | None = None) -> list[Block]:
        blocks = await self._replica.read(offset, length, digest)
        if self.is_open(offset, length):
            return blocks
        blinded: list[Block] = await self._blinding.threads.run(self._blind, blocks)
        return blinded

    def _blind(self, blocks: list[Block]) -> list[Block]:
        """Add the pad to verified blocks, and give them new checksums.  Runs on a thread."""
        position = position_of(self._index)
        data = data_of(self._index)
        blinded = []
        for block in blocks:
            if position < data:
                pad = self._pad(position, block)
            else:
                (pad,) = erasure.parity([self._pad(each, block) for each in range(data)], [position])
            blinded += cut_blocks(memoryview(strxor(b"".join(block.pieces), bytes(pad))), block.offset)
        return blinded

    def _pad(self, position: int, block: Block) -> bytearray:
        """The pad of the data shard at ``position``, for the range of this block.  It is zero within the windows."""
        index = self._index - position_of(self._index) + position
        counter = block.offset // AES.block_size
        cipher = AES.new(self._blinding.key, AES.MODE_CTR, nonce=index.to_bytes(8, "big"), initial_value=counter)
        pad = bytearray(cipher.encrypt(bytes(block.length)))

        first = position * self._length + block.offset
        for window in self._blinding.windows:
            start = max(window.start - first, 0)
            end = min(window.end - first, block.length)
            if start < end:
                pad[start:end] = bytes(end - start)
        return pad
