"""One program on one simulated host: started, stopped, killed, crashed and started again on the same disk.

The program is what production builds, from the host's runtime and disk and nothing else.  What twistd does around it is
here: a fatal error ends the process, SIGTERM stops the service and then ends it.  A metadata server with damaged tables
starts itself again.
"""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.disk.interfaces import IDisk
from dfs.runtime.interfaces import Runtime
from dfs.runtime.supervisor import ExitCause
from dfs.simulation.world.host import SimulatedHost

KILL_TIMEOUT = 20.0
"""Virtual seconds after SIGTERM until the process is killed, as an init system does."""


class Program(Protocol):
    """A server as production builds it: a Twisted service."""

    running: Any

    def startService(self) -> None: ...

    def stopService(self) -> Any: ...


type Build = Callable[[Runtime, IDisk, Callable[[str], None]], Program]
"""Runtime, disk, and what to call with a message when the process cannot go on."""


class SimulatedNode:
    """A server program on its simulated host, which can be started, stopped, killed and crashed.

    :ivar build: makes the program.
    :ivar program: what is running now; None while it is down.
    :ivar fatal: the errors with which it ended by itself, in order.
    :ivar exit_cause: of the last of those.
    :ivar boots: how often it was started.
    :ivar stopping: it has received SIGTERM and has not ended yet.
    """

    def __init__(self, host: SimulatedHost, build: Build) -> None:
        self.host = host
        self.program: Any = None
        self.fatal: list[str] = []
        self.exit_cause = ExitCause.OTHER
        self.boots = 0
        self.stopping = False
        self.build = build

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def up(self) -> bool:
        return self.program is not None

    def start(self) -> None:
        """Start the server from what its disk holds.  Does nothing if it is running; kills it first if it is
        stopping."""
        if self.program is not None and not self.stopping:
            return
        if self.boots:
            self.host.restart()
        self.boots += 1
        self.host.on_down.append(self._down)
        self.program = self.build(self.host.runtime, self.host.disk, self._fatal)
        self.program.startService()

    def kill(self) -> None:
        """Kill the server's process, as kill -9 does."""
        self.host.kill()

    def crash(self) -> None:
        """Cut the power of the server's host."""
        self.host.crash()

    def stop(self) -> Deferred[None]:
        """Send SIGTERM; fires when the process has ended, by itself or killed after a while."""
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        program = self.program
        if program is None or self.stopping:
            return
        self.stopping = True
        ended: Deferred[None] = Deferred()
        self.host.on_down.append(lambda: ended.callback(None))
        self.host.reactor.callLater(KILL_TIMEOUT, self.host.kill)
        stopping: Deferred[Any] = Deferred.fromCoroutine(stop_program(program))
        stopping.addBoth(self._stopped, program)  # type: ignore[unused-awaitable]
        await ended

    def _stopped(self, result: object, program: Program) -> None:
        if isinstance(result, Failure):
            self.host.world.note(f"{self.name} failed to stop: {result.value}")
        if self.program is program:
            self.host.kill()

    def _fatal(self, reason: object) -> None:
        """Record a fatal error and end the process, as twistd does.  A member with damaged tables is restarted."""
        message = str(reason)
        self.fatal.append(message)
        self.exit_cause = getattr(self.program, "exit_cause", ExitCause.OTHER)
        self.host.world.note(f"{self.name} ends: {message}")
        is_restarted = getattr(self.program, "is_damaged", False) and not self.stopping
        self.host.reactor.callLater(0, self._restart if is_restarted else self.host.kill)

    def _restart(self) -> None:
        self.host.kill()
        self.start()

    def _down(self) -> None:
        self.program = None
        self.stopping = False


def leave_counters(counters: Mapping[bytes, Any], member: str) -> None:
    """Take a member whose host went down out of the change counters that it shares with the members of other hosts.  So
    a counter ends with the last of them, as it would with their process.
    """
    for counter in counters.values():
        if member in counter.members:
            counter.leave(member)


async def stop_program(program: Program) -> None:
    """Stop a service and wait for it."""
    await as_deferred(program.stopService())


def as_deferred(result: Any) -> Deferred[Any]:
    """Return the result of ``stopService``, which may be None, as a Deferred."""
    if isinstance(result, Deferred):
        return result
    done: Deferred[Any] = Deferred()
    done.callback(result)
    return done
