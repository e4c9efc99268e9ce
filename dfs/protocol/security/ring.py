"""The cluster's keys as one value, and the three steps of a rotation.  Pure.

A key is *added*, so that nodes accept it; then it is made *current*, so that they dial and sign with it; then the
others are *retired*.  Each step gives a ring of a higher version, and a node takes any ring above its own.

A ring that was never changed is written as its one key of 32 bytes, which all releases read.  Any other::

    offset size
       0     1   format, 1
       1    16   cluster id, which stays that of the first key
      17     4   steps so far
      21     4   number of the current key
      25     2   count of keys, then of each its number (4) and its bytes (32)
      -4     4   the beginning of the SHA-256 of all before
"""

import hashlib
from typing import Annotated

from attrs import evolve, field, frozen

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U32, AtMost, Bytes16, Bytes32
from dfs.protocol.errors import BadRequest, Forbidden
from dfs.protocol.values import KEY_LENGTH, cluster_id_of

MAX_KEYS = 8


@frozen
class ClusterKey:
    number: U32
    secret: Bytes32 = field(repr=False)


@frozen
class Ring:
    """The cluster's key ring.  ``keys`` are in the order of their numbers."""

    cluster: Bytes16
    steps: U32
    current: U32
    keys: Annotated[tuple[ClusterKey, ...], AtMost(MAX_KEYS)]

    @classmethod
    def decode(cls, data: bytes) -> Ring:
        """Parse an encoded key ring, or a single bare key.  Raises Forbidden."""
        if len(data) == KEY_LENGTH:
            return cls(cluster_id_of(data), 0, 0, (ClusterKey(0, data),))
        try:
            ring = _CODEC.decode(data[:-4])
        except Malformed:
            raise Forbidden(f"these {len(data)} bytes are not a cluster key") from None
        if ring.current not in (key.number for key in ring.keys) or ring.encode() != data:
            raise Forbidden("the cluster key is damaged")
        return ring

    def encode(self) -> bytes:
        if not self.steps:
            return self.keys[0].secret
        data = _CODEC.encode(self)
        return data + hashlib.sha256(data).digest()[:4]

    @property
    def version(self) -> int:
        """A number that rises with each step of a key rotation, and is 0 before the first.  The checksum orders the
        rings of two rotations that began at the same time.
        """
        return self.steps and self.steps << 32 | int.from_bytes(self.encode()[-4:])

    @property
    def newest(self) -> int:
        return self.keys[-1].number

    def added(self, secret: bytes) -> Ring:
        """A copy of the ring with one more key.  Raises BadRequest if it is full."""
        if len(self.keys) >= MAX_KEYS:
            raise BadRequest(f"the cluster already holds {MAX_KEYS} keys", hint="run `dfs key retire` first")
        return evolve(self, steps=self.steps + 1, keys=(*self.keys, ClusterKey(self.newest + 1, secret)))

    def switched(self) -> Ring:
        return evolve(self, steps=self.steps + 1, current=self.newest)

    def retired(self) -> Ring:
        return evolve(self, steps=self.steps + 1, keys=tuple(key for key in self.keys if key.number >= self.current))


_CODEC = Codec(Ring, version=1)
