"""The runtime that servers are given: thread pools, clock and randomness.  The simulator passes its own.

Time and sockets are Twisted's own reactor slices (IReactorTime, IReactorTCP);
production passes the global reactor with a monotonic clock installed, the
simulator passes a reactor of its own.
"""

import random
from collections.abc import Callable
from typing import Any

from attrs import Factory, frozen
from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from dfs.runtime.budget import CODING_MEMORY, Budget
from dfs.runtime.names import Names


class ISerialExecutor(Interface):
    """A thread that runs calls in order.  It owns a resource such as a store, a log or a file."""

    name = Attribute("For logs and traces.")
    depth = Attribute("How many calls are queued or running, an int.")

    def run(function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """
        Call ``function`` on the executor's thread, after all earlier calls.  The Deferreds fire in order, on the
        reactor thread.  Cancelling gives up the result, not the work.
        """

    def busy_with() -> tuple[object, float]:
        """The place in the code at which the executor's thread is, and the CPU seconds that it has used so far.  The
        place is None while it is idle.  Two places are equal if the thread is still at the same instruction of the same
        Python call.
        """

    def stop() -> Deferred[None]:
        """Refuse further calls.  The Deferred fires when the last queued one has ended."""


class IThreads(Interface):
    """The thread pool through which all blocking work goes, so that the simulator can replace it."""

    def run(function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call ``function`` on a pooled thread.  The Deferred fires on the reactor thread.  No order is promised."""

    def serial_executor(name: str) -> ISerialExecutor:
        """Make a serial executor: one thread that runs calls in order.  It lives until its ``stop``."""

    def stop() -> Deferred[None]:
        """Stop the pool and all executors.  The Deferred fires when every thread has ended."""


UNBOUNDED = 1 << 20
"""File descriptors where nobody counts them."""


type LocalServers = dict[tuple[bytes, str], Any]


@frozen
class Runtime:
    """Everything that a node takes from its environment: the reactor, threads, clocks and randomness.

    :ivar reactor: provides IReactorTime and IReactorTCP; ``seconds()`` is monotonic.
    :ivar random: for time-outs, jitter and choices; only ``random()`` and ``getrandbits()`` of it
        are used, directly or not, so that a seed draws the same on every machine.
    :ivar wall_time: seconds since the epoch, for display only; it may step.
    :ivar entropy: ``entropy(n)`` gives n unguessable bytes for keys, nonces and ids.
    :ivar descriptors: how many files and connections may be open at once.
    :ivar names: the host names that were looked up.
    :ivar own_hosts: the hosts that this machine advertises, each with the IP address to which connections go instead.
    :ivar seals_loopback: whether connections within this machine are encrypted too.
    :ivar cores: processors of the machine.
    :ivar memory: bytes of the machine, or the limit of its container.
    :ivar pages_read: tells how many pages the calling thread has had read from disks so far.
    :ivar budget: the memory for coding jobs.  All servers of a process have the same one.
    :ivar neighbours: the local Raft members, which run in this process, by cluster id and name, each as a
        :class:`dfs.raft.quiescence.LocalMember`.
    :ivar chunk_servers: those that run in this process, by cluster id and name, each as a
        :class:`dfs.protocol.interfaces.IShortCircuit`.
    :ivar change_counters: by cluster id, the :class:`dfs.metaserver.cluster.change_counter.ChangeCounter` of the
        members that run in this process.
    """

    reactor: Any
    threads: IThreads
    random: random.Random
    wall_time: Callable[[], float]
    entropy: Callable[[int], bytes]
    descriptors: int = UNBOUNDED
    names: Names = Factory(lambda self: Names(self.reactor, self.threads.run), takes_self=True)
    seals_loopback: bool = False
    cores: int = 2
    memory: int = 8 << 30
    pages_read: Callable[[], int] = lambda: 0
    budget: Budget = Factory(lambda: Budget(CODING_MEMORY))
    neighbours: LocalServers = Factory(dict)
    chunk_servers: dict[tuple[bytes, str], Any] = Factory(dict)
    change_counters: dict[bytes, Any] = Factory(dict)
    own_hosts: dict[str, str] = Factory(dict)
