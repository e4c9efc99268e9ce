"""Tracks the callers that wait for proposals, reads, membership changes and leadership transfers.

Each Deferred fires exactly once.
"""

from collections.abc import Callable
from heapq import heapify, heappop, heappush

from attrs import define, field
from twisted.internet.defer import Deferred

from dfs.raft.core import RaftCore
from dfs.raft.core.types import ChangeTaken, Proposed, ReadState, Refusal, Role
from dfs.raft.errors import (
    Busy,
    ChangeInProgress,
    ChangeRefused,
    NameUsedBefore,
    NotCaughtUp,
    NotLeader,
    OutcomeUnknown,
    RaftError,
    Stopped,
    TooManyMembers,
    TransferFailed,
    UnknownMember,
    WouldLoseQuorum,
)
from dfs.raft.membership import Configuration


def refusal_error(refusal: Refusal, leader: str | None) -> RaftError:
    """The exception for a proposal or read that the core refused."""
    if refusal is Refusal.BUSY:
        return Busy("too many changes are waiting; try again soon")
    return NotLeader(leader)


@define(eq=False)
class _Proposal:
    payload: bytes
    answer: Deferred[bytes]
    term: int = 0
    done: bool = False


class Proposals:
    """Tracks proposals from :meth:`add` until they are answered.  Queued ones are not in the log yet.

    A caller that cancels gives up the answer, not the command.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._queued_length = 0
        self._queued: list[_Proposal] = []
        self._appended: dict[int, _Proposal] = {}

    def __len__(self) -> int:
        return len(self._queued) + len(self._appended)

    def add(self, payload: bytes) -> Deferred[bytes]:
        """Queue a proposal for the next turn.  Raises Busy if too many bytes are queued."""
        if self._queued_length + len(payload) > self._limit:
            raise Busy("too many changes are waiting; try again soon")
        waiter = _Proposal(payload, Deferred(lambda _: setattr(waiter, "done", True)))
        self._queued.append(waiter)
        self._queued_length += len(payload)
        return waiter.answer

    def propose(self, propose: Callable[[list[bytes]], Proposed]) -> None:
        """Pass all queued proposals to the core in one batch, and fail those that it refuses."""
        if not self._queued:
            return
        queued = self._queued
        self._queued = []
        self._queued_length = 0
        proposed = propose([waiter.payload for waiter in queued])
        for position, waiter in enumerate(queued[: proposed.accepted]):
            waiter.payload = b""
            waiter.term = proposed.term
            index = proposed.first_index + position
            assert index not in self._appended, index
            self._appended[index] = waiter
        for waiter in queued[proposed.accepted :]:
            assert proposed.refusal is not None
            _fail(waiter, refusal_error(proposed.refusal, proposed.leader))

    def applied(self, index: int, term: int, answer: bytes) -> None:
        """Answer the proposal at ``index``, which was applied.  If the entry is of another term, it fails with
        OutcomeUnknown.
        """
        waiter = self._appended.pop(index, None)
        if waiter is None or waiter.done:
            return
        if waiter.term != term:
            _fail(waiter, OutcomeUnknown("another leader has replaced the entry"))
            return
        waiter.done = True
        waiter.answer.callback(answer)

    def unknown(self, first: int, last: int, reason: str) -> None:
        """Fail the proposals at entries ``first`` to ``last`` with OutcomeUnknown."""
        indexes = [index for index in self._appended if first <= index <= last]
        for index in sorted(indexes):
            _fail(self._appended.pop(index), OutcomeUnknown(reason))

    def stop(self) -> None:
        """Fail all proposals: queued ones with Stopped, and appended ones with OutcomeUnknown."""
        queued = self._queued
        self._queued = []
        self._queued_length = 0
        for waiter in queued:
            _fail(waiter, Stopped("the node is stopping; nothing was appended"))
        if self._appended:
            self.unknown(min(self._appended), max(self._appended), "the node stopped before the outcome was known")


def _fail(waiter: _Proposal, error: RaftError) -> None:
    if not waiter.done:
        waiter.done = True
        waiter.answer.errback(error)


class Reads:
    """Tracks linearizable reads until a quorum has confirmed them and the state machine has caught up.

    :param timeout_ticks: ticks that a confirmed read waits on a member that does not lead.
    """

    def __init__(self, timeout_ticks: int) -> None:
        self._timeout_ticks = timeout_ticks
        self._now = self._last = 0
        self._asked: dict[int, Deferred[int]] = {}
        self._confirmed: list[tuple[int, int, int, Deferred[int]]] = []  # index, number, last tick, answer

    def add(self, ask: Callable[[int], Refusal | None], leader: Callable[[], str | None]) -> Deferred[int]:
        """Begin a read.  If the core refuses it, the refusal is raised."""
        self._last += 1
        number = self._last
        refusal = ask(number)
        if refusal is not None:
            raise refusal_error(refusal, leader())
        answer: Deferred[int] = Deferred(lambda _: self._forget(number))
        self._asked[number] = answer
        return answer

    def confirmed(self, read: ReadState, applied: int) -> None:
        """Hold a read that a quorum has confirmed until ``read.index`` is applied."""
        answer = self._asked.pop(read.id, None)
        if answer is not None:
            heappush(self._confirmed, (read.index, read.id, self._now + self._timeout_ticks, answer))
            self.applied(applied)

    def applied(self, index: int) -> None:
        """Answer the confirmed reads that waited for the state machine to reach ``index``."""
        while self._confirmed and self._confirmed[0][0] <= index:
            answer = heappop(self._confirmed)[-1]
            if not answer.called:
                answer.callback(index)

    def tick(self, ticks: int, leads: bool, leader: str | None) -> None:
        """Time out the confirmed reads on a follower, which may never get the entries that they wait for.  A leader has
        them all.
        """
        self._now += ticks
        if leads or not self._confirmed:
            return
        late = [one for one in self._confirmed if one[2] <= self._now]
        if not late:
            return
        self._confirmed = [one for one in self._confirmed if one[2] > self._now]
        heapify(self._confirmed)
        for *_, answer in late:
            if not answer.called:
                answer.errback(NotLeader(leader))

    def lost(self, number: int, leader: str | None) -> None:
        """Fail a read with NotLeader, because the leadership changed before it was confirmed."""
        answer = self._asked.pop(number, None)
        if answer is not None:
            answer.errback(NotLeader(leader))

    def stop(self) -> None:
        """Fail all waiting reads with Stopped."""
        waiting = [*self._asked.values(), *(one[-1] for one in self._confirmed)]
        self._asked.clear()
        self._confirmed.clear()
        for answer in waiting:
            if not answer.called:
                answer.errback(Stopped("the node is stopping"))

    def _forget(self, number: int) -> None:
        self._asked.pop(number, None)


REFUSALS: dict[Refusal, type[ChangeRefused]] = {
    Refusal.CHANGE_IN_PROGRESS: ChangeInProgress,
    Refusal.NOT_CAUGHT_UP: NotCaughtUp,
    Refusal.WOULD_LOSE_QUORUM: WouldLoseQuorum,
    Refusal.UNKNOWN_MEMBER: UnknownMember,
    Refusal.NAME_USED_BEFORE: NameUsedBefore,
    Refusal.TOO_MANY_MEMBERS: TooManyMembers,
}


@define(eq=False)
class _Change:
    taken: ChangeTaken
    answer: Deferred[Configuration]


@define(eq=False)
class Changes:
    """Tracks the callers that wait for a membership change to be committed.  Each is answered once."""

    _waiting: list[_Change] = field(factory=list)

    def wait(self, taken: ChangeTaken) -> Deferred[Configuration]:
        """Fires with the configuration when the entry of ``taken`` was applied."""
        waiter = _Change(taken, Deferred(lambda _: self._waiting.remove(waiter)))
        self._waiting.append(waiter)
        return waiter.answer

    def applied(self, index: int, term: int) -> None:
        """Answer those who wait for the membership change at ``index``, which was applied with this ``term``."""
        for waiter in self._take(index, index):
            if waiter.taken.term == term:
                waiter.answer.callback(waiter.taken.configuration)
            else:
                waiter.answer.errback(OutcomeUnknown("another leader has replaced the entry"))

    def unknown(self, first: int, last: int, reason: str) -> None:
        """Fail those who wait for changes at entries ``first`` to ``last`` with OutcomeUnknown."""
        for waiter in self._take(first, last):
            waiter.answer.errback(OutcomeUnknown(reason))

    def deposed(self, commit_index: int) -> None:
        """On losing the leadership, fail all uncommitted changes with an unknown outcome, also a former leader's."""
        self.unknown(commit_index + 1, self._last(), "the leader changed before it was committed")

    def stop(self) -> None:
        """Fail all waiting changes with an unknown outcome."""
        self.unknown(0, self._last(), "the node stopped before the outcome was known")

    def _last(self) -> int:
        return max((one.taken.index for one in self._waiting), default=0)

    def _take(self, first: int, last: int) -> list[_Change]:
        found = [waiter for waiter in self._waiting if first <= waiter.taken.index <= last]
        self._waiting = [waiter for waiter in self._waiting if waiter not in found]
        return found


@define(eq=False)
class Removal:
    """Records whether this member knows that it was removed, and notifies those who wait for that."""

    known: bool = False
    _waiting: list[Deferred[None]] = field(factory=list)

    def wait(self) -> Deferred[None]:
        """Fires when this member knows that it was removed."""
        answer: Deferred[None] = Deferred(lambda _: self._waiting.remove(answer))
        self._waiting.append(answer)
        self._notify()
        return answer

    def learned(self) -> None:
        """Record that this member was removed, and wake the waiters."""
        self.known = True
        self._notify()

    def _notify(self) -> None:
        if self.known:
            waiting = self._waiting
            self._waiting = []
            for answer in waiting:
                answer.callback(None)


TRANSFER_TIMEOUTS = 2
"""Election time-outs after which nobody waits any longer: one for the transfer, one for the election."""


@define(eq=False)
class _Transfer:
    target: str
    term: int
    ticks: int
    answer: Deferred[str]


@define(eq=False)
class Transfers:
    """
    The callers that wait for a transfer of leadership.  Each waiter gets an answer within ``TRANSFER_TIMEOUTS``
    election time-outs.
    """

    _core: RaftCore
    _election_ticks: int
    _waiting: list[_Transfer] = field(factory=list)

    def wait(self, target: str) -> Deferred[str]:
        """Fires with ``target`` once it leads in a later term."""
        waiter = _Transfer(target, self._core.term, 0, Deferred(lambda _: self._waiting.remove(waiter)))
        self._waiting.append(waiter)
        return waiter.answer

    def poll(self, ticks: int = 0) -> None:
        """Advance the waiters by ``ticks``, and answer those whose outcome is known."""
        for waiter in list(self._waiting):
            waiter.ticks += ticks
            outcome = self._outcome(waiter)
            if outcome is not None:
                self._waiting.remove(waiter)
                if isinstance(outcome, str):
                    waiter.answer.callback(outcome)
                else:
                    waiter.answer.errback(outcome)

    def _outcome(self, waiter: _Transfer) -> str | RaftError | None:
        core = self._core
        if core.term > waiter.term and core.leader == waiter.target:
            return waiter.target
        if core.term == waiter.term and core.role is Role.LEADER:
            return None if core.transferee is not None else TransferFailed(f"{waiter.target} did not take over in time")
        if core.term > waiter.term and core.leader is not None:
            return TransferFailed(f"{core.leader} leads, not {waiter.target}")
        if waiter.ticks > TRANSFER_TIMEOUTS * self._election_ticks:
            return TransferFailed("no new leader is known yet")
        return None

    def stop(self) -> None:
        """Fail all waiters, because the node is stopping."""
        waiting = self._waiting
        self._waiting = []
        for waiter in waiting:
            waiter.answer.errback(Stopped("the node is stopping"))
