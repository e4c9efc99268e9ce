"""Which problems began or ended.  Pure."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define, frozen

from dfs.client.health.words import without_figures

SETTLE = 10.0
"""Seconds for which a problem must last, or be gone, before that is told.  An election or a restart is shorter."""


@frozen
class Notice:
    """``event`` is "began", "ended" or "test"."""

    event: str
    message: str


@define
class _Problem:
    sentence: str
    first_seen: float
    last_seen: float
    is_told: bool = False


class Problems:
    """The problems of the last looks."""

    def __init__(self) -> None:
        self._by_subject: dict[str, _Problem] = {}

    def told(self) -> list[Notice]:
        """What a target that is new must hear."""
        return [Notice("began", each.sentence) for each in self._by_subject.values() if each.is_told]

    def look(self, sentences: Iterable[str], now: float, is_complete: bool) -> list[Notice]:
        """:param is_complete: the leader answered.  Otherwise a problem that is not named may well go on."""
        present = {without_figures(sentence): sentence for sentence in sentences}
        notices = []
        for subject, sentence in present.items():
            problem = self._by_subject.setdefault(subject, _Problem(sentence, now, now))
            problem.sentence, problem.last_seen = sentence, now
            if not problem.is_told and now - problem.first_seen >= SETTLE:
                problem.is_told = True
                notices.append(Notice("began", sentence))
        for subject in [subject for subject in self._by_subject if subject not in present]:
            problem = self._by_subject[subject]
            if not problem.is_told:
                del self._by_subject[subject]
            elif not is_complete:
                problem.last_seen = now
            elif now - problem.last_seen >= SETTLE:
                notices.append(Notice("ended", self._by_subject.pop(subject).sentence))
        return notices
