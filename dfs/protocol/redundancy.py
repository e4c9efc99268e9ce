"""How a chunk is protected against lost disks.  Metadata servers and clients judge a chunk by the same rules."""

from __future__ import annotations

from attrs import frozen

from dfs.codec.fields import U8


@frozen
class Scheme:
    """A chunk is stored as ``data + parity`` pieces on different disks, and any ``data`` of them give its bytes.
    With ``data`` 1 each piece is a whole copy."""

    data: U8
    parity: U8

    @classmethod
    def copies(cls, count: int) -> Scheme:
        return cls(1, count - 1)

    @property
    def pieces(self) -> int:
        return self.data + self.parity

    def tolerance(self, live: int) -> int:
        """How many more pieces may be lost while ``live`` are left.  It is negative if the chunk cannot be read."""
        return live - self.data

    def is_whole(self, live: int) -> bool:
        return live >= self.pieces
