"""Runs the census in the background, while somebody looks at the Safety page.

A census reads where every chunk lies, as `dfs fsck` does.  So it rests as long as it works, is repeated only after a
change, and is not made of large clusters.  The page then draws an estimate from the leader's sums.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Hashable
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.client.admin.survey import Part
from dfs.client.api import Client
from dfs.client.concurrency import after, at_most, pause
from dfs.gateway.console.cluster.census import Census
from dfs.gateway.console.cluster.layout import Layout, Status
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import Overview

MAX_COUNTED = 200_000  # chunks or files
MAX_COUNTED_IN_TROUBLE = 10_000  # more would take so long that the picture lagged behind healing
SLICE = 0.004  # seconds of work between two pauses
REST = 5  # between two counts, as a multiple of the time that the last one took
MOMENT = 1.0  # seconds for which the page waits for a count
MAX_AGE = 600.0
_log = Logger()


async def paced_survey(fs: Client, reactor: Any) -> AsyncIterator[Part]:
    """The survey in parts of at most 100 chunks, with pauses that leave half of the time to S3 requests."""
    began = reactor.seconds()
    async for part in fs.survey():
        for start in range(0, len(part.chunks) or 1, 100):
            is_last = part.last and start + 100 >= len(part.chunks)
            yield Part(part.info, part.chunks[start : start + 100], part.nodes, is_last)
            if (worked := reactor.seconds() - began) > SLICE:
                await pause(reactor, min(worked, 0.1))
                began = reactor.seconds()


def size_of(status: Status, overview: Overview) -> int:
    """About how many rows a survey has."""
    return int(max(overview.chunks, status["files"]))


@frozen
class _Result:
    """``census`` is None if the count failed.  It is wrong once ``states`` change, and old once ``sums`` do."""

    census: Census | None
    states: Hashable
    sums: Hashable
    ended: float
    seconds: float


class ChunkCounter:
    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._result = _Result(None, None, None, 0.0, 0.0)
        self._counting: Deferred[None] | None = None

    async def census(self, fs: Client, status: Status, overview: Overview, layout: Layout) -> Census | None:
        """The latest census, unless a disk has changed its state since, or healing has begun or ended."""
        in_trouble = bool(status["debt"]["chunks"])
        if size_of(status, overview) > (MAX_COUNTED_IN_TROUBLE if in_trouble else MAX_COUNTED):
            return None
        states = in_trouble, tuple((disk.name, disk.is_lost, disk.is_in_doubt) for disk in layout.disks)
        sums = status["files"], status["bytes"], status["debt"]["bytes"], overview.chunks, overview.replicas
        if self._counting is None and self._is_due(states, sums):
            counting = Deferred.fromCoroutine(self._count(fs, layout, states, sums))
            _ = counting.addErrback(lambda failure: _log.failure("the census of chunks failed", failure))
            self._counting = None if counting.called else counting
            await at_most(self._reactor, MOMENT, after(counting))
        return self._result.census if self._result.states == states else None

    def _is_due(self, states: Hashable, sums: Hashable) -> bool:
        last = self._result
        age = self._reactor.seconds() - last.ended
        is_outdated = last.census is None or last.sums != sums or age > MAX_AGE
        return last.states != states or (is_outdated and age >= REST * last.seconds)

    async def _count(self, fs: Client, layout: Layout, states: Hashable, sums: Hashable) -> None:
        began, census, finished = self._reactor.seconds(), Census(layout), None
        try:
            async for part in paced_survey(fs, self._reactor):
                census.take(part)
            finished = census
        except DFSError as error:  # the leader went away, or this gateway's login is no admin
            _log.debug("the chunks were not counted: {error}", error=error)
        finally:
            now = self._reactor.seconds()
            self._result, self._counting = _Result(finished, states, sums, now, now - began), None
