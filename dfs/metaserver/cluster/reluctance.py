"""A member that had better not lead, such as one on a slow disk, hands the leadership on whenever it gets it.

It still campaigns and leads where nobody else can.  It never hands over to a witness.  Of the other members it does not
know whether they have a reason too.  So it tries them in turn, and the leadership ends up with one that has none.
Proposals wait during a transfer, so the pause between two tries doubles.
"""

import math
from collections.abc import Callable
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.raft.errors import RaftError
from dfs.raft.interfaces import RaftStatus
from dfs.runtime.disk_names import disk_of, is_witness

_log = Logger()

FIRST_PAUSE = 2.0
MAX_PAUSE = 300.0


class Member(Protocol):
    """The part of dfs.raft.node.RaftNode that hands the leadership on."""

    def status(self) -> RaftStatus: ...

    def transfer(self, to: str | None = None) -> Deferred[str]: ...


class Reluctance:
    """Hands the leadership on while this member has a reason not to lead.

    :param reason: returns that reason, for the log, or "" if there is none.
    """

    def __init__(self, raft: Member, seconds: Callable[[], float], reason: Callable[[], str]) -> None:
        self._raft = raft
        self._seconds = seconds
        self._reason = reason
        self._tried = ""
        self._tried_at = -math.inf
        self._pause = 0.0
        self._transfer: Deferred[None] | None = None

    def check(self) -> None:
        """Begin a transfer if one is due.  Call this about once a second."""
        now = self._seconds()
        if now - self._tried_at < self._pause or not (reason := self._reason()):
            return
        status = self._raft.status()
        ready = (each.name for each in status.progress if each.alive and each.caught_up)
        able = sorted(name for name in ready if name in status.members and not is_witness(disk_of(name)))
        if not able:  # also on a follower
            return

        is_repeated = now - self._tried_at < 2 * MAX_PAUSE
        self._pause = min(2 * self._pause, MAX_PAUSE) if is_repeated else FIRST_PAUSE
        self._tried_at = now
        self._tried = next((name for name in able if name > self._tried), able[0])
        self._transfer = Deferred.fromCoroutine(self._hand_over(status.node, self._tried, reason))

    async def _hand_over(self, node: str, successor: str, reason: str) -> None:
        try:
            await self._raft.transfer(successor)
        except RaftError as error:
            _log.info("{node} could not hand the leadership to {to}: {error}", node=node, to=successor, error=error)
        else:
            _log.info("{node} handed the leadership to {to}, because {reason}", node=node, to=successor, reason=reason)
