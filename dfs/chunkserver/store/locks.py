"""Locks that serialise the writes and removals of each generation of a chunk."""

from collections.abc import Sequence

from twisted.internet.defer import Deferred, DeferredList, succeed

from dfs.protocol.values import ChunkRef


class RefLocks:
    """A lock for each generation of a chunk.  Waiters get it in the order of their requests.

    Every small put passes here, and hardly any meets another.  So a lock that nobody waits for is only an entry in a
    dict, without a Deferred.
    """

    def __init__(self) -> None:
        self._last: dict[ChunkRef, Hold] = {}  # the last who came for each generation

    def __len__(self) -> int:
        """The number of replicas that are locked now."""
        return len(self._last)

    def hold(self, *refs: ChunkRef) -> Hold:
        """
        Lock these generations, to publish, delete or quarantine them.  A caller that wants any of them waits until all
        are released.
        """
        return Hold(self._last, refs)


class Hold:
    """The context for ``async with`` that :meth:`RefLocks.hold` returns."""

    def __init__(self, last: dict[ChunkRef, Hold], refs: Sequence[ChunkRef]) -> None:
        self._last = last
        self._refs = refs
        self._waiters: list[Deferred[None]] = []
        self._is_released = False

    async def __aenter__(self) -> None:
        before = []
        for ref in self._refs:
            if (earlier := self._last.setdefault(ref, self)) is not self:
                before.append(earlier)
                self._last[ref] = self

        try:
            for earlier in before:
                await earlier._released()
        except Exception:  # cancelled while it waited: whoever comes later still waits for those before
            left = DeferredList([earlier._released() for earlier in before])
            left.addCallback(lambda _: self._release())  # type: ignore[unused-awaitable]
            raise

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        # Not after GeneratorExit: the garbage collector would resume the work of a server that has ended.
        if error is None or isinstance(error, Exception):
            self._release()

    def _released(self) -> Deferred[None]:
        """Fires when this hold has ended.  It may be cancelled without harm to others."""
        if self._is_released:
            return succeed(None)
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        return waiter

    def _release(self) -> None:
        self._is_released = True
        for ref in self._refs:
            if (latest := self._last.pop(ref, self)) is not self:
                self._last[ref] = latest
        for waiter in self._waiters:
            waiter.callback(None)
