"""Scripted scenarios: a whole cluster on virtual time, something that happens to it, and what must hold.

A scenario is a coroutine over an :class:`Environment`; it raises AssertionError for what must not be.  Unless it says
otherwise, at its end everything is started and all faults end; then the cluster must become whole, and everything that
was stored must be readable byte for byte.  The same scenario runs as a test and under ``dfs sim --scenario``, with any
seed.
"""

import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from attrs import field, frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.errors import DFSError
from dfs.simulation.checks.durability import DurabilityCheck
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.cluster import ClusterClient, ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.cluster.replica_view import ReplicaView
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

SCENARIO_TIMEOUT = 3 * 3600.0
"""Virtual seconds that a scenario may take."""

SETTLE = 120.0
"""Virtual seconds from the end of the script until the cluster must be whole."""


@frozen
class Scenario:
    """A scripted scenario.

    :ivar line: the line of doc/internals/failures.md that it shows (``S24``).
    :ivar script: what happens.
    :ivar heals: whether the cluster must become whole at the end.
    :ivar expected: classes of logged failures that the scenario causes on purpose.
    """

    line: str
    name: str
    script: Callable[[Environment], Coroutine[Deferred[Any], Any, None]]
    settings: ClusterSettings = field(factory=ClusterSettings)
    heals: bool = True
    expected: tuple[type[BaseException], ...] = ()


class Environment:
    """The running cluster and the client that a scenario works with, and the files that it has stored so far."""

    def __init__(self, world: World, settings: ClusterSettings) -> None:
        self.world = world
        self.cluster = SimulatedCluster(world, settings)
        self.durability = DurabilityCheck(self.cluster)
        self.replicas = ReplicaView(self.cluster)
        self.dice = Dice(world.random("stage"))
        self.stored: dict[str, bytes] = {}
        self.counts: Counter[str] = Counter()
        self.client: ClusterClient

    async def begin(self) -> None:
        """Start the cluster, and wait until it is ready."""
        self.cluster.start()
        self.durability.watch()
        await self.cluster.wait_ready()
        self.client = self.cluster.client()

    # What scenarios use.

    def content(self, length: int) -> bytes:
        """Return ``length`` random bytes."""
        return self.dice.content(length)

    async def put(self, name: str, length: int = 200_000, client: ClusterClient | None = None, **options: Any) -> Any:
        """Store a file of random bytes; returns its UploadResult.  From then on it must be readable."""
        content = self.content(length)
        result = await (client or self.client).upload(content, name, **options)
        self.stored[name] = content
        self.counts["upload"] += 1
        return result

    async def check_readable(self, client: ClusterClient | None = None) -> None:
        """Check that everything that was stored is there, byte for byte, and that no other name is listed."""
        reader = client or self.cluster.client()
        for name, content in self.stored.items():
            found = await reader.download(name)
            self.counts["download"] += 1
            check(found == content, f"{name!r} came back as other bytes")
        names = await reader.names()
        check(names == sorted(self.stored), f"the names are {names}, not {sorted(self.stored)}")

    async def leader(self) -> SimulatedNode:
        """Wait until a metadata server leads, and return it."""
        return await self.cluster.wait_leader()

    async def followers(self) -> list[SimulatedNode]:
        """Return the running metadata servers other than the leader."""
        leader = await self.leader()
        return [node for node in self.cluster.meta.values() if node is not leader and node.up]

    async def sleep(self, seconds: float) -> None:
        """Let virtual time pass."""
        await self.cluster.sleep(seconds)

    async def until(self, predicate: Callable[[], Any], timeout: float, what: str) -> None:
        await self.cluster.until(predicate, timeout, what)

    def heal(self) -> None:
        """Start everything that is down, and end all cuts."""
        self.world.heal()
        self.world.network.restore()
        self.cluster.start()


def check(condition: object, message: str) -> None:
    """Raise AssertionError with this message unless the condition holds."""
    if not condition:
        raise AssertionError(message)


async def refused(doing: Awaitable[Any], *errors: type[BaseException]) -> Any:
    """Wait for an operation that must fail with one of ``errors``; returns the error."""
    try:
        result = await doing
    except errors as error:
        return error
    raise AssertionError(f"it should have been refused with {[error.__name__ for error in errors]}, not {result!r}")


def ending(doing: Deferred[Any]) -> list[Any]:
    """Return a list that will get the result or the error of ``doing`` when it ends.  The error counts as handled."""
    ends: list[Any] = []

    def ended(result: Any) -> None:
        ends.append(result.value if isinstance(result, Failure) else result)

    doing.addBoth(ended)  # type: ignore[unused-awaitable]
    return ends


async def outcome(doing: Awaitable[Any]) -> Any:
    """Wait for an operation, and return its result or its DFSError."""
    try:
        return await doing
    except DFSError as error:
        return error


async def perform(scenario: Scenario, env: Environment) -> None:
    """Carry out a scenario, and the checks at its end."""
    await env.begin()
    await scenario.script(env)
    if scenario.heals:
        env.heal()
        await env.durability.settled(SETTLE)
        await env.check_readable()


def run_scenario(scenario: Scenario, seed: int, write_trace: Callable[[str], Any] | None = None) -> Result:
    """Carry out a scenario in a world of its own; see World for ``write_trace``."""
    began = time.perf_counter()
    world = World(seed, write_trace)
    with LogCheck(world, scenario.expected) as logs:
        env = Environment(world, scenario.settings)
        durability = env.durability
        try:
            world.run_until(Deferred.fromCoroutine(perform(scenario, env)), SCENARIO_TIMEOUT)
        except (AssertionError, TimedOut, DFSError) as error:
            durability.violated(f"{scenario.line} {scenario.name}: {type(error).__name__}: {error}")
        durability.stop()
    for message in logs.failures:
        durability.violated(message)
    return result_of(world, began, {scenario.line: 1}, env.counts, durability.violations)
