"""The alarms of a metadata server: problems that an operator must know of now.  Each is sent with the status, and
logged once.
"""

from collections.abc import Callable, Container, Mapping

from twisted.logger import Logger

from dfs.protocol.limits import MAX_ALARMS
from dfs.protocol.messages import Alarm, ProblemKind

type Key = tuple[ProblemKind, str]

OF_FOLDERS = (ProblemKind.HALF_MOVED, ProblemKind.EVENTS_LOST, ProblemKind.WEAK_DENY, ProblemKind.LOOSE_PUBLIC)
"""The kinds whose subject is a top folder.  Only those who may see that folder get such an alarm."""

_log = Logger()


class Alarms:
    """Holds the active alarms, one for each kind and subject.  Beyond MAX_ALARMS a new alarm is only logged."""

    def __init__(self) -> None:
        self._messages: dict[Key, str] = {}
        self._servers: dict[Key, int] = {}
        self._folders: dict[Key, str] = {}

    def set(
        self, kind: ProblemKind, subject: str, message: str, critical: bool = False, server: int | None = None
    ) -> None:
        """Raise an alarm, or update its message.

        :param critical: it is logged as critical.
        :param server: the chunk server that it is about: once that one is removed the alarm ends.
        """
        key = kind, subject
        if self._messages.get(key) != message:
            log = _log.critical if critical else _log.error
            log("alarm: {sentence}", sentence=message)
        if key in self._messages or len(self._messages) < MAX_ALARMS:
            self._messages[key] = message
            if server is not None:
                self._servers[key] = server

    def clear(self, kind: ProblemKind, subject: str = "") -> None:
        """Clear an alarm, if it is active."""
        key = kind, subject
        message = self._messages.pop(key, None)
        self._servers.pop(key, None)
        self._folders.pop(key, None)
        if message is not None:
            _log.info("alarm cleared: {sentence}", sentence=message)

    def replace(self, kind: ProblemKind, messages: Mapping[str, str], folders: Mapping[str, str] | None = None) -> None:
        """
        Replace all alarms of a kind with ``messages``, which are keyed by subject.

        :param folders: by subject, the top folder that an alarm is about.  Only those who may see it get the alarm.
        """
        for key in [key for key in self._messages if key[0] is kind and key[1] not in messages]:
            self.clear(*key)
        for subject, message in messages.items():
            self.set(kind, subject, message)
            if folders and (kind, subject) in self._messages:
                self._folders[kind, subject] = folders[subject]

    def present(self, servers: Container[int], may_see: Callable[[str], bool] = lambda _: True) -> tuple[Alarm, ...]:
        """The present alarms, the oldest first.

        :param servers: the chunk servers that exist.
        :param may_see: whether the reader may know of a top folder.
        """
        for key in [key for key, server in self._servers.items() if server not in servers]:
            self.clear(*key)
        hidden = {key for key, folder in self._folders.items() if not may_see(folder)}
        hidden |= {(kind, subject) for kind, subject in self._messages if kind in OF_FOLDERS and not may_see(subject)}
        shown = ((key, message) for key, message in self._messages.items() if key not in hidden)
        return tuple(Alarm(kind.value, subject, message) for (kind, subject), message in shown)
