"""`dfs mirror run` as one of the servers of `dfs serve`; dfs.cli.serve.host says what such a module provides."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence

from attrs import evolve
from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.cli.connect import key_login, settings_of
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror.clusters import setup_of
from dfs.cli.mirror.copying import Journal, mirror_options, parse_run
from dfs.cli.output import Bar, printable
from dfs.client.logins import Login
from dfs.client.sync.mirror.whole import MirrorRunner
from dfs.runtime.interfaces import Runtime

_log = Logger()


class Options:
    """The arguments of a hosted mirror: the cluster's key file, the addresses of its members, and then those of `dfs
    mirror run`.
    """

    def parseOptions(self, words: Sequence[str]) -> None:
        self._key_file = words[0]
        self._meta = tuple(words[1].split(","))
        self.command = parse_run(words[2:])

    def try_start(self) -> None:
        self.settings = settings_of(self.command)

    def login(self) -> Login:
        """Derive admin's login from the key file.  The key file is in memory, and is read each time because the key may
        be changed.
        """
        return evolve(key_login(self._key_file), meta=self._meta)


class LogJournal(Journal):
    def warn(self, message: str, hint: str = "", code: int = 0) -> None:
        _log.warn("{text}", text=printable(f"{message}; {hint}" if hint else message))

    def say(self, text: str, **document: object) -> None:
        _log.info("{text}", text=printable(text))


class MirrorService(Service):
    """Runs one mirror as a Twisted service.

    :param end: ends this server with a message.  `dfs serve` starts it again after a while.
    """

    def __init__(self, runner: MirrorRunner, end: Callable[[str], None]) -> None:
        self._runner = runner
        self._end = end

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._running = Deferred.fromCoroutine(self._run())

    async def _run(self) -> None:
        try:
            await self._runner.run()
        except CancelledError:
            return
        except (CommandFailed, UsageError) as error:
            self._end(f"{error}; {error.hint}" if error.hint else str(error))
        except Exception as error:  # noqa: BLE001 - without this the mirror would stand still in silence
            _log.failure("the mirror failed")
            self._end(f"{type(error).__name__}: {error}")

    def stopService(self) -> Deferred[None]:
        super().stopService()  # type: ignore[no-untyped-call]
        self._running.cancel()
        return self._running


def build(options: Options, runtime: Runtime, end: Callable[[str], None], files: object) -> MirrorService:
    journal = LogJournal(False, Bar("", sys.stderr, False), False)
    setup = setup_of(options.command, options.settings, runtime, journal, options.login)
    return MirrorService(MirrorRunner(setup, mirror_options(options.command)), end)
