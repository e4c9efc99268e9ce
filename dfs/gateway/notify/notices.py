"""Which problems began or ended.  Pure."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define, frozen

from dfs.client.health import Problem, ProblemKind, Tone

SETTLE = 10.0
"""Seconds for which a problem must last, or be gone, before that is told.  An election or a restart is shorter."""
CALM = 3600.0
"""Seconds for which a problem must be milder before it is told again that it got worse."""

OUTAGE = ProblemKind.NO_LEADER


@frozen
class Notice:
    """``event`` is "began", "ended" or "test".  ``kind`` and ``subject`` are those of the problem, "" in a test."""

    event: str
    message: str
    kind: str = ""
    subject: str = ""


def _began(problem: Problem) -> Notice:
    return Notice("began", problem.sentence, problem.kind.value, problem.subject)


def _ended(problem: Problem) -> Notice:
    return Notice("ended", f"Resolved: {problem.summary}", problem.kind.value, problem.subject)


def _hides(other: Problem, problem: Problem) -> bool:
    """Whether Health may leave a problem out because ``other`` explains it.  Then it has not ended."""
    if problem.kind in (ProblemKind.HEALING, ProblemKind.CONVERSION):
        return bool(other.disks)
    return other.kind is ProblemKind.MACHINE and not set(other.disks).isdisjoint(problem.disks)


@define
class _Watched:
    """:ivar told: the problem as it was told.
    :ivar news_since: since when there is something to tell of it.
    :ivar worse_is_news: when it will be news that the problem is grave, as when nearly full disks refuse uploads.
    """

    latest: Problem
    last_seen: float
    told: Problem | None = None
    news_since: float | None = None
    worse_is_news: float = 0.0

    def see(self, problem: Problem, now: float) -> bool:
        """Returns whether to tell of it now."""
        self.latest, self.last_seen = problem, now
        is_grave = problem.tone is Tone.MISSING
        if self.told is not None and not (is_grave and now >= self.worse_is_news):
            self.news_since = None
        elif self.news_since is None:
            self.news_since = now
        is_due = self.news_since is not None and now - self.news_since >= SETTLE
        if is_due:
            self.told, self.news_since = problem, None
        if is_grave and self.news_since is None:
            self.worse_is_news = now + CALM
        return is_due


class Problems:
    """The problems of the last looks.  A problem stays the same one while its kind and subject do."""

    def __init__(self) -> None:
        self._watched: dict[tuple[ProblemKind, str], _Watched] = {}
        self._inherited: dict[Notice, float] = {}  # with the time until which the problem may have lasted

    def inherit(self, all_clears: Iterable[Notice], now: float) -> None:
        """Take over what the gateway owed before its restart."""
        self._inherited = dict.fromkeys(all_clears, now)

    def owed(self) -> list[Notice]:
        """The all-clears of all that was told and has not ended."""
        return [*self._inherited, *(_ended(each.told) for each in self._watched.values() if each.told)]

    def told(self) -> list[Notice]:
        """What a target that is new must hear."""
        return [_began(each.latest) for each in self._watched.values() if each.told]

    def keep_only_outage(self) -> None:
        """Forget the other problems, because another gateway tells them now."""
        self._watched = {key: each for key, each in self._watched.items() if each.latest.kind is OUTAGE}
        self._inherited = {notice: seen for notice, seen in self._inherited.items() if notice.kind == OUTAGE}

    def look(self, problems: Iterable[Problem], now: float, is_complete: bool) -> list[Notice]:
        """:param is_complete: the leader answered.  Otherwise a problem that is not named may well go on."""
        present = {(problem.kind, problem.subject): problem for problem in problems}
        notices = []
        for key, problem in present.items():
            if self._watched.setdefault(key, _Watched(problem, now)).see(problem, now):
                notices.append(_began(problem))
        for key in [key for key in self._watched if key not in present]:
            watched = self._watched[key]
            watched.news_since = None
            if watched.told is None:
                del self._watched[key]
            elif not is_complete or any(_hides(other, watched.latest) for other in present.values()):
                watched.last_seen = now
            elif now - watched.last_seen >= SETTLE:
                del self._watched[key]
                notices.append(_ended(watched.told))
        may_hide = any(each.kind is ProblemKind.MACHINE for each in present.values())
        return notices + self._end_inherited(now, is_complete and not may_hide)

    def _end_inherited(self, now: float, is_certain: bool) -> list[Notice]:
        """A problem that goes on is told again, and then gets its all-clear like any other."""
        watched, ended = {(kind.value, subject): each for (kind, subject), each in self._watched.items()}, []
        for notice, last_seen in list(self._inherited.items()):
            again = watched.get((notice.kind, notice.subject))
            if again and again.told:
                del self._inherited[notice]
            elif again or not is_certain:
                self._inherited[notice] = now
            elif now - last_seen >= SETTLE:
                del self._inherited[notice]
                ended.append(notice)
        return ended
