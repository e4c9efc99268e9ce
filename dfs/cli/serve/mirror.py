"""A mirror, or the test of a target, as one of the servers of `dfs serve`.  dfs.cli.serve.host says what such a module
provides.
"""

import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from attrs import evolve
from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.cli.connect import key_login, settings_of
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror.clusters import setup_of
from dfs.cli.mirror.copying import Journal, mirror_options, parse_run
from dfs.cli.output import Bar, printable
from dfs.client.backup.stored import run_mirror, run_test
from dfs.client.errors import DFSError
from dfs.client.logins import Login
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.serve.mirrors import STORED, TEST

_log = Logger()

STOP_PATIENCE = 15.0
"""Seconds for which a runner that the leader no longer wants waits for `dfs serve` to stop it."""


class Options:
    """The arguments of a hosted mirror: the cluster's key file, the addresses of its members, and then the words of
    a MirrorJob.  Those are the arguments of `dfs mirror run`, unless they begin with STORED or TEST.
    """

    def parseOptions(self, words: Sequence[str]) -> None:
        self._key_file = words[0]
        self._meta = tuple(words[1].split(","))
        self.machine = ""
        self.test = 0
        job = words[2:]
        if job[0] == STORED:
            _, self.machine, *job = job
        elif job[0] == TEST:
            self.test = int(job[1])
            job = ["test"]  # any name will do: a test takes only the settings from the command
        self.command = parse_run(job)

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
    """Runs one mirror or one test as a Twisted service.

    :param end: ends this server with a message.  `dfs serve` starts it again after a while.
    """

    def __init__(self, work: Callable[[], Awaitable[object]], end: Callable[[str], None]) -> None:
        self._work = work
        self._end = end

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._running = Deferred.fromCoroutine(self._run())

    async def _run(self) -> None:
        try:
            await self._work()
        except CancelledError:
            return
        except (CommandFailed, DFSError, UsageError) as error:
            self._end(f"{error}; {error.hint}" if error.hint else str(error))
        except Exception as error:  # noqa: BLE001 - without this the mirror would stand still in silence
            _log.failure("the mirror failed")
            self._end(f"{type(error).__name__}: {error}")

    def stopService(self) -> Deferred[None]:
        super().stopService()  # type: ignore[no-untyped-call]
        self._running.cancel()
        return self._running


async def _until_stopped(runtime: Runtime, work: Callable[[], Awaitable[object]]) -> None:
    """Do work that the leader has given this machine.  It fails when its mirror is removed, changed or moved.  That is
    no error, so the failure is raised only if `dfs serve` does not stop this server soon after.
    """
    try:
        await work()
    except CommandFailed, DFSError:
        await pause(runtime.reactor, STOP_PATIENCE)
        raise


def build(options: Options, runtime: Runtime, end: Callable[[str], None], files: object) -> MirrorService:
    journal = LogJournal(False, Bar("", sys.stderr, False), False)
    setup = setup_of(options.command, options.settings, runtime, journal, options.login)
    if options.test:
        return MirrorService(partial(_until_stopped, runtime, partial(run_test, setup, options.test)), end)
    run = partial(run_mirror, setup, mirror_options(options.command), options.machine)
    return MirrorService(partial(_until_stopped, runtime, run) if options.machine else run, end)
