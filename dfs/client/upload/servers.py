"""Remembers which chunk servers have failed an upload or are far from it, to place its later chunks better."""

from collections.abc import Iterable

from dfs.client.context import Context
from dfs.protocol.limits import MAX_NODES
from dfs.protocol.messages import Placement, Preference

FAILURE_TTL = 30.0  # seconds after which a server that failed is tried again


class KnownServers:
    """The chunk servers that an upload's placements have named, and which of them failed."""

    def __init__(self, context: Context) -> None:
        self._paths = context.pool.paths
        self._seconds = context.runtime.reactor.seconds
        self._addresses: dict[str, str] = {}
        self._failed: dict[str, float] = {}
        self._cut_off = ""

    def failed(self, names: Iterable[str]) -> None:
        """Record that a put failed because of these servers, or went on without them."""
        self._failed |= dict.fromkeys(names, self._seconds())

    def cut_off(self, name: str) -> None:
        """Record a primary that reached none of the other servers.  It counts as distant, so the next attempt has
        another.
        """
        self._cut_off = name

    def could_be_better(self, placement: Placement) -> bool:
        """Whether a placement names a server that failed, or has a better candidate for its primary."""
        self._addresses |= {target.name: target.address for target in placement.targets}
        while len(self._addresses) > MAX_NODES:
            del self._addresses[next(iter(self._addresses))]
        names = [target.name for target in placement.targets]
        if any(name in names for name in self._lately_failed()):
            return True
        if placement.scheme is not None:  # it has no primary, and needs every server
            return any(self._paths.is_silent(target.address) for target in placement.targets)
        return self._is_distant(names[0]) and not all(map(self._is_distant, names))

    def preference(self) -> Preference | None:
        """The failed and the distant servers that the leader should avoid in the next placement, or None if there are
        none.
        """
        failed = self._lately_failed()
        distant = tuple(filter(self._is_distant, self._addresses))
        if self._cut_off in failed and self._cut_off not in distant:
            distant = (*distant, self._cut_off)[-MAX_NODES:]
        return Preference(failed, distant) if failed or distant else None

    def _lately_failed(self) -> tuple[str, ...]:
        return tuple(name for name, at in self._failed.items() if self._seconds() - at < FAILURE_TTL)[-MAX_NODES:]

    def _is_distant(self, name: str) -> bool:
        paths = self._paths
        address = self._addresses[name]
        others = self._addresses.values()
        return paths.is_silent(address) or paths.is_slow(address, others) or paths.is_far(address, others)
