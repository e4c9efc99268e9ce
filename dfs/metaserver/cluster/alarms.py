"""Alarms: what an operator must know now.  Sentences in `dfs status`, each also logged once."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping

from twisted.logger import Logger

from dfs.protocol.limits import MAX_ALARMS

_log = Logger()


class Alarms:
    """By key, so that one problem gives one sentence; beyond the limit an alarm is only logged."""

    def __init__(self) -> None:
        self._sentences: dict[str, str] = {}
        self._servers: dict[str, int] = {}
        self._folders: dict[str, str] = {}
        self._groups: dict[str, set[str]] = {}

    def set(self, key: str, sentence: str, critical: bool = False, server: int | None = None) -> None:
        """The alarm begins, or goes on.

        :param critical: it is logged as critical.
        :param server: the chunk server that it is about: once that one is removed the alarm ends.
        """
        if self._sentences.get(key) != sentence:
            tell = _log.critical if critical else _log.error
            tell("alarm: {sentence}", sentence=sentence)
        if key in self._sentences or len(self._sentences) < MAX_ALARMS:
            self._sentences[key] = sentence
            if server is not None:
                self._servers[key] = server

    def clear(self, key: str) -> None:
        """The alarm ends; idempotent."""
        sentence = self._sentences.pop(key, None)
        self._servers.pop(key, None)
        self._folders.pop(key, None)
        if sentence is not None:
            _log.info("alarm cleared: {sentence}", sentence=sentence)

    def replace(self, group: str, sentences: Mapping[str, str], folders: Mapping[str, str] | None = None) -> None:
        """These are all alarms of the group now, by key: the others of it end.

        :param folders: by key, the top folder that an alarm is about.  Only those who may see it are shown the alarm.
        """
        for key in self._groups.get(group, set()) - sentences.keys():
            self.clear(key)
        for key, sentence in sentences.items():
            self.set(key, sentence)
        self._folders |= {key: folder for key, folder in (folders or {}).items() if key in sentences}
        self._groups[group] = set(sentences)

    def sentences(self, servers: Container[int], may_see: Callable[[str], bool] = lambda _: True) -> tuple[str, ...]:
        """The present alarms, the oldest first.

        :param servers: the chunk servers that exist.
        :param may_see: whether the reader may know of a top folder.
        """
        for key in [key for key, server in self._servers.items() if server not in servers]:
            self.clear(key)
        hidden = {key for key, folder in self._folders.items() if not may_see(folder)}
        return tuple(sentence for key, sentence in self._sentences.items() if key not in hidden)
