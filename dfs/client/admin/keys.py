"""Rotation of the cluster's key, by whoever holds its key file (dfs.protocol.security.ring has the steps).

Each step is written to the key file before any node sees it, and begins when all nodes that answer have the one
before.  So the file always opens the cluster, and a rotation that was interrupted goes on when it is run again.
"""

from collections.abc import Callable, Sequence
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from dfs.client.errors import LocalFileError
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.errors import BadRequest, Unavailable
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import GetRing, SpreadRing
from dfs.protocol.security.keys import KeyRing, key_file_text, new_cluster_key, replace_file
from dfs.protocol.security.ring import Ring
from dfs.protocol.values import Role
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import ROTATION_SUFFIX

POLL_INTERVAL = 0.25


@frozen
class KeyState:
    """The state of the cluster's key ring.  ``absent``: the nodes that do not answer, and so may lack the ring."""

    ring: Ring
    absent: tuple[str, ...]


class Rotation:
    """
    Rotates and retires cluster keys.  All methods raise DFSError.

    :param cluster_key: what the key file at ``path`` holds.
    :param patience: seconds that the nodes have for one step.

    :ivar prepare: see replace_file.  Its OSError becomes a LocalFileError, and its other errors pass.
    """

    def __init__(
        self, runtime: Runtime, disk: IDisk, path: str, cluster_key: bytes, meta: Sequence[str], patience: float = 30.0
    ) -> None:
        self._runtime = runtime
        self._disk = disk
        self._path = path
        self._step_timeout = patience
        self.prepare: Callable[[str], None] = lambda new: None
        self._keys = KeyRing(cluster_key)
        identity = Identity(Role.META, "dfs key", self._keys.cluster, runtime.entropy(16), self._keys)
        self._caller = LeaderCaller(runtime, identity, meta)

    def close(self) -> Deferred[None]:
        return self._caller.stop()

    async def update(self) -> KeyState:
        """Bring the key file and the nodes to the newest ring that one of them has."""
        return await self._spread(self._keys.ring)

    async def rotate(self) -> KeyState:
        """Sign with a new key from now on.  The older ones stay valid."""
        ring = (await self.update()).ring
        if ring.current == ring.newest:
            ring = (await self._spread(ring.added(new_cluster_key(self._runtime.entropy)))).ring
        return await self._spread(ring.switched())

    async def retire(self, force: bool = False) -> KeyState:
        """Revoke the keys that are older than the current one.  Without ``force`` this is refused while a node is
        silent.
        """
        state = await self.update()
        if state.ring.keys[0].number == state.ring.current:
            return state
        if state.absent and not force:
            raise BadRequest(
                f"no answer from {', '.join(state.absent)}, which may hold only an old key",
                hint=f"start or remove it first; or give --force, and copy {self._path} there before it starts",
            )
        return await self._spread(state.ring.retired())

    async def _spread(self, ring: Ring) -> KeyState:
        reactor = self._runtime.reactor
        deadline = reactor.seconds() + self._step_timeout
        await self._save(ring)
        while True:
            if newer := (await self._ask(GetRing(self._keys.version))).ring:
                await self._save(Ring.decode(newer))
            ring = self._keys.ring
            found = await self._ask(SpreadRing(ring.encode() if ring.steps else b""))
            late = [holder.name for holder in found.holders if holder.version not in (None, ring.version)]
            if not late and found.resealed:
                return KeyState(ring, tuple(holder.name for holder in found.holders if holder.version is None))
            if reactor.seconds() >= deadline:
                raise Unavailable(
                    f"{', '.join(late) or 'the leader'} did not take the new key within {self._step_timeout:g} s",
                    hint="its log says why; then run the same command again",
                )
            await deferLater(reactor, POLL_INTERVAL)

    async def _ask(self, request: object) -> Any:
        return await self._caller.call(request, timeout=10.0, patience=self._step_timeout)

    async def _save(self, ring: Ring) -> None:
        if ring == self._keys.ring:
            return
        try:
            text = key_file_text(ring.encode())
            await self._runtime.threads.run(replace_file, self._disk, self._path, text, self.prepare, ROTATION_SUFFIX)
        except (DiskError, OSError) as error:
            raise LocalFileError(f"cannot write {self._path}: {error}", "give a copy in a folder of yours") from error
        self._keys.replace(ring)
