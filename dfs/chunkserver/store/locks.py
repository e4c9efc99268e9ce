"""Locks, one for each generation of a chunk that somebody works on."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from twisted.internet.defer import Deferred, DeferredList

from dfs.protocol.values import ChunkRef


class RefLocks:
    """A lock for each generation of a chunk; who waits gets it in the order of the requests."""

    def __init__(self) -> None:
        self._last: dict[ChunkRef, Deferred[None]] = {}
        """Of each that somebody works on: fires when the last who came for it is done."""

    def __len__(self) -> int:
        """The number of replicas that are locked now."""
        return len(self._last)

    @asynccontextmanager
    async def hold(self, *refs: ChunkRef) -> AsyncIterator[None]:
        """
        Lock these generations, to publish, delete or quarantine them.  A caller that wants any of them waits until all
        are released.
        """
        done: Deferred[None] = Deferred()
        before = {self._last[ref] for ref in refs if ref in self._last}
        self._last |= dict.fromkeys(refs, done)
        try:
            for each in before:
                await _after(each)
            yield
        except Exception:  # not `finally`: the garbage collector would resume the work of a server that has ended
            left = [_after(each) for each in before if not each.called]
            if left:  # cancelled while it waited: whoever comes later still waits for those before
                DeferredList(left).addCallback(lambda _: self._leave(refs, done))  # type: ignore[unused-awaitable]
            else:
                self._leave(refs, done)
            raise
        self._leave(refs, done)

    def _leave(self, refs: Collection[ChunkRef], done: Deferred[None]) -> None:
        for ref in refs:
            if self._last.get(ref) is done:
                del self._last[ref]
        done.callback(None)


def _after(done: Deferred[None]) -> Deferred[None]:
    """Fires when ``done`` has; may be cancelled without harm to others."""
    turn: Deferred[None] = Deferred()
    done.addCallback(lambda _: turn.callback(None))  # type: ignore[unused-awaitable]
    return turn
