"""Decides which problems have begun or ended between two polls of the cluster's health.  Pure."""

from collections.abc import Iterable

from attrs import define

from dfs.codec.record import record
from dfs.gateway.notify.evidence import Absent, Evidence
from dfs.health import Problem, ProblemKind, Tone

SETTLE_SECONDS = 10.0
"""Seconds for which a problem or its end must last before that is reported.  An election or a restart is shorter."""
RENOTIFY_AFTER = 3600.0
"""Seconds for which a problem must be milder before it is reported again that it got worse."""

OUTAGE = ProblemKind.NO_LEADER


@record
class Notice:
    """
    A notification to send.  ``event`` is "began", "ended", "test", or "message" for `dfs notify send`.  ``kind`` and
    ``subject`` are those of the problem, or "" if it is about none.
    """

    event: str
    message: str
    kind: str = ""
    subject: str = ""


def _began(problem: Problem) -> Notice:
    return Notice("began", problem.sentence, problem.kind.value, problem.subject)


def _ended(problem: Problem) -> Notice:
    return Notice("ended", f"Resolved: {problem.summary}", problem.kind.value, problem.subject)


@define
class _Absence:
    """
    A problem that is not listed any more.

    :ivar ended: since when it is known to have ended.
    """

    ended: float | None = None

    def is_settled(self, has_ended: bool, now: float) -> bool:
        """Record whether the problem has ended, and return whether it has for so long that its all-clear is due."""
        if not has_ended:
            self.ended = None
            return False
        if self.ended is None:
            self.ended = now
        return now - self.ended >= SETTLE_SECONDS


@define
class _Watched:
    """A problem that the gateway has seen, and what it has reported of it.

    :ivar reported: the problem as it was reported.
    :ivar news_since: since when there is something to report of it.
    :ivar worse_is_news: when it will be news that the problem is grave, as when nearly full disks refuse uploads.
    """

    latest: Problem
    absence: _Absence
    reported: Problem | None = None
    news_since: float | None = None
    worse_is_news: float = 0.0

    def see(self, problem: Problem, now: float) -> bool:
        """Record that the problem is present.  Returns whether a notice is due now."""
        self.latest = problem
        self.absence = _Absence()
        is_grave = problem.tone is Tone.MISSING
        if self.reported is not None and not (is_grave and now >= self.worse_is_news):
            self.news_since = None
        elif self.news_since is None:
            self.news_since = now
        is_due = self.news_since is not None and now - self.news_since >= SETTLE_SECONDS
        if is_due:
            self.reported = problem
            self.news_since = None
        if is_grave and self.news_since is None:
            self.worse_is_news = now + RENOTIFY_AFTER
        return is_due


class Problems:
    """Tracks the cluster's problems from poll to poll.  A problem stays the same one while its kind and subject do."""

    def __init__(self) -> None:
        self._watched: dict[tuple[ProblemKind, str], _Watched] = {}
        self._inherited: dict[Notice, _Absence] = {}

    def inherit(self, all_clears: Iterable[Notice]) -> None:
        """Take over the all-clears that the gateway owed before its restart, or that the former sender owed."""
        self._inherited |= {notice: _Absence() for notice in all_clears}

    def owed(self) -> list[Notice]:
        """The all-clears that are still to be sent: one for each reported problem that has not ended."""
        return [*self._inherited, *(_ended(each.reported) for each in self._watched.values() if each.reported)]

    def reported(self) -> list[Notice]:
        """A notice for each reported problem that is still open.  A new target gets these first."""
        return [_began(each.latest) for each in self._watched.values() if each.reported]

    def keep_only_outage(self) -> None:
        """Forget all problems but an outage, because another gateway reports them now."""
        self._watched = {key: each for key, each in self._watched.items() if each.latest.kind is OUTAGE}
        self._inherited = {notice: seen for notice, seen in self._inherited.items() if notice.kind == OUTAGE}

    def update(self, problems: Iterable[Problem], now: float, evidence: Evidence) -> list[Notice]:
        """Take in the present problems, and return the notices that are due.  Those of problems that began come
        first."""
        present = {(problem.kind, problem.subject): problem for problem in problems}
        notices = []
        for key, problem in present.items():
            if self._watched.setdefault(key, _Watched(problem, _Absence())).see(problem, now):
                notices.append(_began(problem))
        for key in [key for key in self._watched if key not in present]:
            watched = self._watched[key]
            watched.news_since = None
            absent = Absent(*key, watched.latest.disks)
            if watched.reported is None:
                del self._watched[key]
            elif watched.absence.is_settled(evidence.has_ended(absent), now):
                del self._watched[key]
                notices.append(_ended(watched.reported))
        return notices + self._end_inherited(now, evidence)

    def _end_inherited(self, now: float, evidence: Evidence) -> list[Notice]:
        """Return the inherited all-clears that are due.  A problem that goes on is reported again, and then gets its
        all-clear like any other.
        """
        watched = {(kind.value, subject): each for (kind, subject), each in self._watched.items()}
        ended = []
        for notice, absence in list(self._inherited.items()):
            again = watched.get((notice.kind, notice.subject))
            absent = Absent(notice.kind, notice.subject, None)
            if again and again.reported:
                del self._inherited[notice]
            elif again:
                self._inherited[notice] = _Absence()
            elif absence.is_settled(evidence.has_ended(absent), now):
                del self._inherited[notice]
                ended.append(notice)
        return ended
