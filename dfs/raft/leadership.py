"""Notifies observers when this member gains or loses the leadership.  It leads once the no-op of its term is
applied."""

from typing import Protocol, cast

from twisted.logger import Logger

from dfs.raft.core.types import Role, SoftState

_log = Logger()


class LeadershipObserver(Protocol):
    """An object that is notified when the member gains or loses the leadership; see RaftNode.watch_leadership."""

    def leadership_changed(self, leads: bool, term: int) -> None: ...


class Leadership:
    """Notifies observers, once for each change, that this member has gained or lost the leadership."""

    def __init__(self) -> None:
        self._observers: list[LeadershipObserver] = []
        self._soft_state: SoftState | None = None
        self._announced: int | None = None

    def watch(self, observer: object) -> None:
        """Add a LeadershipObserver."""
        self._observers.append(cast(LeadershipObserver, observer))

    def stands(self, soft_state: SoftState) -> None:
        """Record a new role, term or leader, and notify the observers if that ends this member's leadership."""
        self._soft_state = soft_state
        if self._announced is not None and (soft_state.role is not Role.LEADER or soft_state.term != self._announced):
            self.ended()

    def applied(self, term: int) -> None:
        """Announce the leadership if this is the first applied entry of this leader's own ``term``, which is its
        no-op."""
        state = self._soft_state
        if state is None or state.role is not Role.LEADER or term != state.term or self._announced == term:
            return
        self._announced = term
        self._notify(True, term)

    def ended(self) -> None:
        """Tell the observers that this member has lost the leadership or is stopping."""
        if self._announced is not None:
            term = self._announced
            self._announced = None
            self._notify(False, term)

    def _notify(self, leads: bool, term: int) -> None:
        for observer in self._observers:
            try:
                observer.leadership_changed(leads, term)
            except Exception:  # noqa: BLE001 - one observer's error is not the others'
                _log.failure("an observer of leadership failed")
