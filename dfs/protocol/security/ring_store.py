"""Stores a node's key ring when it is newer than its key file, which may be read-only or shared.

``keys`` in the data folder holds the ring once for each key that the key file may have at the next start, encrypted
with that key.  So a copy of the folder alone gives no key away.
"""

import hmac
from collections.abc import Callable, Container
from contextlib import suppress
from itertools import product
from typing import Annotated

from attrs import frozen
from twisted.logger import Logger

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import AtMost, Bytes32
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DiskFailed, WrongCluster
from dfs.protocol.messages.keys import MAX_RING_LENGTH, RingBytes
from dfs.protocol.security.keys import KeyRing, replace_file
from dfs.protocol.security.noise import CipherState, NotAuthentic
from dfs.protocol.security.ring import Ring
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock

_log = Logger()

FILE_NAME = "keys"
MAX_COPIES = 32


@frozen
class StoredRing:
    """The content of the ``keys`` file: the ring, encrypted once with each key that may have to open it.  The ``salt``
    is new at each write, so that no key encrypts twice.
    """

    salt: Bytes32
    copies: Annotated[tuple[RingBytes, ...], AtMost(MAX_COPIES)]


_CODEC = Codec(StoredRing, version=1)


def _cipher(key: bytes, salt: bytes) -> CipherState:
    return CipherState(hmac.digest(key, b"dfs stored ring 1" + salt, "sha256"))


class RingStore:
    """
    Keeps a server's key ring on disk.

    :param cluster_key: what the key file holds.

    :ivar changed: is told the numbers of the keys after a newer ring was taken.
    """

    def __init__(self, runtime: Runtime, disk: IDisk, folder: str, cluster_key: bytes) -> None:
        self.keys = KeyRing(cluster_key)
        self.changed: Callable[[Container[int]], None] = lambda held: None
        self._runtime = runtime
        self._disk = disk
        self._path = f"{folder}/{FILE_NAME}"
        self._openers = list(self.keys.secrets.values())
        self._writing = Lock()

    def load(self) -> None:
        """
        Load the stored ring at start-up.  Blocks.  A node whose stored ring is lost asks the others, while its key is
        valid.
        """
        try:
            ring = self._read() if self._disk.exists(self._path) else self.keys.ring
        except (DiskError, Malformed) as error:
            _log.warn("{path} is ignored, and only the key file is used: {error}", path=self._path, error=error)
            return
        if ring.version > self.keys.version:
            self.keys.replace(ring)

    def _read(self) -> Ring:
        file = self._disk.open(self._path, writable=False)
        try:
            stored = _CODEC.decode(file.pread(MAX_COPIES * MAX_RING_LENGTH, 0))
        finally:
            file.close()
        for key, copy in product(self._openers, stored.copies):
            with suppress(NotAuthentic):
                return Ring.decode(_cipher(key, stored.salt).decrypt(copy))
        raise Malformed("it was written with other keys, or is damaged")

    async def take(self, data: bytes) -> None:
        """Store an encoded key ring and then use it, if it is newer than ours.  b"" is ignored.  Raises DFSError."""
        if data:
            await self._writing.run(self._take, Ring.decode(data))

    async def _take(self, ring: Ring) -> None:
        if ring.cluster != self.keys.cluster:
            raise WrongCluster("these keys belong to another cluster")
        if ring.version <= self.keys.version:
            return
        held = [key.secret for key in (*self.keys.ring.keys, *ring.keys)]
        first, *others = dict.fromkeys(self._openers + held)
        self._openers = [first, *others[1 - MAX_COPIES :]]
        salt = self._runtime.entropy(32)
        stored = StoredRing(salt, tuple(_cipher(key, salt).encrypt(ring.encode()) for key in self._openers))
        try:
            await self._runtime.threads.run(replace_file, self._disk, self._path, _CODEC.encode(stored))
        except DiskError as error:
            raise DiskFailed(f"the new cluster key cannot be stored in {self._path}: {error}") from error
        self.keys.replace(ring)
        _log.info(
            "this server holds cluster keys {held} and signs with {current}",
            held=sorted(self.keys.secrets),
            current=ring.current,
        )
        self.changed(self.keys.secrets)
