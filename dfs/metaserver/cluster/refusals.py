"""Raises alarms about servers that are refused in the handshake (Hello).  Without them such a server would look
dead."""

from collections.abc import Callable

from dfs.metaserver.cluster.alarms import Alarms
from dfs.protocol.messages import ProblemKind

ALARM_LIFETIME = 15.0
"""Seconds for which an alarm outlasts a refusal.  A server that still runs tries again sooner."""


class Refusals:
    """The servers that this member has refused lately."""

    def __init__(self, alarms: Alarms, seconds: Callable[[], float]) -> None:
        self._alarms = alarms
        self._seconds = seconds
        self._latest: dict[str, tuple[ProblemKind, float]] = {}

    def refused(self, kind: ProblemKind, name: str, message: str) -> None:
        """Raise the alarm about a server, or prolong it."""
        if name in self._latest and self._latest[name][0] is not kind:
            self.forget(name)
        self._latest[name] = kind, self._seconds()
        self._alarms.set(kind, name, message)

    def forget(self, name: str) -> None:
        """End the alarm about a server, if there is one."""
        if name in self._latest:
            self._alarms.clear(self._latest.pop(name)[0], name)

    def expire(self) -> None:
        """End the alarms about servers that no longer try to connect."""
        for name in [name for name, (_, came) in self._latest.items() if came <= self._seconds() - ALARM_LIFETIME]:
            self.forget(name)
