"""Tracks the pairs of chunk servers between which copies have failed lately.  Pure, for one leadership.

One failed copy may have any cause, so other pairs are only preferred for a while.  A pair is reported to the operator
when copies fail repeatedly for want of a connection, although both nodes are heard.  Copies avoid such a pair, so its
source is ordered to probe the link.  The report ends when a probe connects.
"""

from collections.abc import Callable

from attrs import define

AVOID_SECONDS = 60.0  # for which a pair is avoided after a failure
FORGET_SECONDS = 900.0  # after which a failure does not count any more
FAILURES_TO_REPORT = 2  # without a connection, one after the other, from which on a pair is reported
PROBE_SECONDS = 10.0  # between two probes of a reported pair
MAX_LINKS = 1_000  # remembered
MAX_REPORTED = 16


@define
class _Link:
    since: float
    last: float
    unreachable: int = 0  # failures for want of a connection
    probed: float = 0.0


class BrokenLinks:
    """The links between chunk servers on which copies fail, by source and target number."""

    def __init__(self) -> None:
        self._links: dict[int, dict[int, _Link]] = {}
        self._count = 0

    def failed(self, source: int, target: int, now: float, is_unreachable: bool = False) -> None:
        """Record that a copy from ``source`` to ``target`` has failed.

        :param is_unreachable: it found no connection, or lost it.
        """
        link = self._links.get(source, {}).get(target)
        if link is None:
            if self._count >= MAX_LINKS:
                self._forget_old(now)
            if self._count >= MAX_LINKS:
                return
            link = self._links.setdefault(source, {})[target] = _Link(now, now)
            self._count += 1
        link.last = now
        if is_unreachable:
            link.since = link.since if link.unreachable else now
            link.unreachable += 1

    def succeeded(self, source: int, target: int) -> None:
        """Forget the failures of a pair, because a copy got through.  Idempotent."""
        targets = self._links.get(source)
        if targets is not None and targets.pop(target, None) is not None:
            self._count -= 1
            if not targets:
                del self._links[source]

    def forget(self, node: int) -> None:
        """Forget the broken links of a node that has died, was removed or has restarted."""
        for source, target in self._pairs():
            if node in (source, target):
                self.succeeded(source, target)

    def distrust(self, source: int, target: int, now: float) -> tuple[bool, bool]:
        """Return whether this pair failed a moment ago, and whether this source failed with several targets.  The
        second matters because a source whose copies fail at once is always idle, and would be chosen first.
        """
        recent = [to for to, link in self._links.get(source, {}).items() if now - link.last < AVOID_SECONDS]
        return target in recent, len(recent) > 1

    def reported(self, now: float, heard: Callable[[int], float]) -> list[tuple[int, int]]:
        """The pairs that an operator should know of as broken, at most MAX_REPORTED.

        :param heard: when a node was last heard: one that was silent since the first failure may simply be down.
        """
        found = []
        for source, target in self._pairs():
            link = self._links[source][target]
            is_recent = now - link.last < FORGET_SECONDS
            if link.unreachable >= FAILURES_TO_REPORT and is_recent and min(heard(source), heard(target)) > link.since:
                found.append((source, target))
        return sorted(found)[:MAX_REPORTED]

    def to_probe(self, now: float, heard: Callable[[int], float]) -> list[tuple[int, int]]:
        """The reported pairs whose link is due for a probe.  The caller orders the probes."""
        due = []
        for source, target in self.reported(now, heard):
            link = self._links[source][target]
            if now - max(link.last, link.probed) >= PROBE_SECONDS:
                link.probed = now
                due.append((source, target))
        return due

    def connected(self, source: int, target: int) -> None:
        """Record that a probe got through, which ends the report.  The probe carried no chunk, so the pair is still
        avoided for a while.
        """
        if link := self._links.get(source, {}).get(target):
            link.unreachable = 0

    def _pairs(self) -> list[tuple[int, int]]:
        return [(source, target) for source, targets in self._links.items() for target in targets]

    def _forget_old(self, now: float) -> None:
        for source, target in self._pairs():
            if now - self._links[source][target].last >= FORGET_SECONDS:
                self.succeeded(source, target)
