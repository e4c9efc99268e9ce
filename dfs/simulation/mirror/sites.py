"""The source cluster, the target cluster, and the process of the mirror between them."""

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.admin.mirror_records import ALARM_AFTER
from dfs.client.api import Client, ClientOptions, connect
from dfs.client.backup.options import POLL_INTERVAL, MirrorOptions, Setup
from dfs.client.backup.stored import run_mirror
from dfs.client.sync.options import SCHEME, TransferOptions
from dfs.protocol.messages import ProblemKind
from dfs.protocol.security.logins import Login
from dfs.runtime.concurrency import pause
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import raft_term
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults import Faults, network, processes
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.mirror.usb import UsbSocket
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import SimulatedHost, World

NAME = "offsite"
FOLDER = "photos/"
COPY = "copy/"
DAY = 86_400.0
PERIOD = 2.5 * POLL_INTERVAL  # of a mirror that keeps the default pace
DISK_INTERVAL = 2.0  # between the rounds to a USB disk

SETTINGS = ClusterSettings(
    chunk_servers=1, tick=0.4, heartbeat_interval=2.0, suspect_after=4.5, dead_after=9.0, probe_interval=30.0,
    lease=60.0, upload_ttl=DAY, sync_interval=10.0, scrub_period=7 * DAY,
)  # fmt: skip
"""Slow, so that the minutes between the rounds cost little."""

TRANSFER = TransferOptions(replication=1)
FAULTS = [
    (table[kind][0], weight)
    for table, weights in (
        (processes.KINDS, {"kill_leader": 3.0, "power_cut": 2.0, "crash_at": 2.0, "pause": 1.0}),
        (network.KINDS, {"cut_pair": 1.0, "split": 1.0, "isolate": 2.0, "reset": 1.0}),
    )
    for kind, weight in weights.items()
]


class CountedCaller:
    """Wraps a client's requests to the leader, and calls ``sent`` at each."""

    def __init__(self, caller: Any, sent: Callable[[], None]) -> None:
        self._caller = caller
        self._sent = sent

    def __getattr__(self, name: str) -> Any:
        return getattr(self._caller, name)

    def call(self, *arguments: Any, **options: Any) -> Any:
        self._sent()
        return self._caller.call(*arguments, **options)


class MortalClient(Client):
    """A client that behaves like that of a killed process: it closes nothing, not even when the garbage collector ends
    its coroutines.
    """

    async def close(self) -> None:
        if self._context.runtime.reactor.running:
            await super().close()


def client_of(host: SimulatedHost, cluster: SimulatedCluster, login: Login | None = None, **options: Any) -> Client:
    given = ClientOptions(state_folder="/state", login=login or cluster.login, **options)
    return connect(cluster.meta_addresses, runtime=host.runtime, disk=host.disk, options=given)


class MirrorProcess:
    """A simulated process that runs `dfs mirror run`.

    :ivar interval: its --interval.  With None it keeps the default pace, with periods of half of ``alarm_after``.
    :ivar alarm_after: what the mirror is to be added with.
    :ivar login: for the source.  It allows only to read and list.
    :ivar socket: if it is set, the disk in it has the stored target.
    :ivar names: of the mirrors that it runs.  Each disk has one.
    :ivar ends: why it ended by itself, which it never should.
    """

    def __init__(self, world: World, source: SimulatedCluster, target: SimulatedCluster) -> None:
        self.host = world.host("mirror")
        self._source = source
        self._target = target
        is_paced = world.seed % 3 == 2
        self.interval = None if is_paced else POLL_INTERVAL
        self.alarm_after = 2 * PERIOD if is_paced else ALARM_AFTER
        self.login: Login | None = None
        self.socket: UsbSocket | None = None
        self.names = [NAME]
        self.ends: list[str] = []
        self._traps: list[tuple[int, Callable[[], object]]] = []
        self._requests = 0
        self._runs: list[Deferred[Any]] = []  # kept, so that the collector does not run the `finally` of a killed one
        self.host.kill()

    def start(self) -> None:
        if not self.host.up:
            clients = partial(self._client, self._source, self.login), partial(self._client, self._target, None)
            setup = Setup(self.host.restart(), *clients, transfer=TRANSFER)
            options = MirrorOptions(NAME, SCHEME + COPY, interval=self.interval)
            if self.socket is not None:
                self.socket.end_process()
                setup = evolve(setup, drives=self.socket)
                options = evolve(options, target="", interval=DISK_INTERVAL)
            for name in self.names:
                run = Deferred.fromCoroutine(run_mirror(setup, evolve(options, name=name)))
                self._runs.append(run.addErrback(lambda failure: self.ends.append(f"the mirror ended: {failure}")))

    def after_requests(self, count: int, delay: float, act: Callable[[], object]) -> None:
        """Call ``act`` when the mirror has sent so many further requests, and ``delay`` seconds have passed."""
        self._traps.append((self._requests + count, partial(self.host.world.clock.callLater, delay, act)))

    def _client(self, cluster: SimulatedCluster, login: Login | None) -> Client:
        context = client_of(self.host, cluster, login)._context
        caller: Any = CountedCaller(context.caller, self._sent)
        return MortalClient(evolve(context, caller=caller))

    def _sent(self) -> None:
        self._requests += 1
        for number, spring in self._traps:
            if number == self._requests:
                spring()


class Sites:
    """The source and target clusters of a mirror, with their clients and faults.

    :ivar files: a client of the source, and ``copies`` one of the target.  Both wait out any outage.
    :ivar violations: broken promises, one message each.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        dice = Dice(world.random("sites"))
        self.source = SimulatedCluster(world, evolve(SETTINGS, meta_nodes=dice.pick([1, 1, 1, 3])), "source-")
        members = dice.pick([1] * 11 + [3])
        trash = dice.pick([0.0, 7 * DAY])  # without one, only snapshots keep files
        self.target = SimulatedCluster(world, evolve(SETTINGS, meta_nodes=members, keep_deleted=trash), "target-")
        self.mirror = MirrorProcess(world, self.source, self.target)
        self.laptop = world.host("laptop")
        self.files = client_of(self.laptop, self.source, patience=30 * DAY)
        self.copies = client_of(self.laptop, self.target, patience=30 * DAY)
        self._faults = Faults(self.source), Faults(self.target)
        self.operations: Counter[str] = Counter()
        self.violations: list[str] = []
        for context in self.contexts:
            context.cluster.start()
            context.active = True

    @property
    def now(self) -> float:
        """The true time, in seconds since the world began."""
        return self.world.clock.now

    @property
    def contexts(self) -> list[FaultContext]:
        """The fault contexts of the source and of the target, in this order."""
        return [faults.context for faults in self._faults]

    @property
    def nodes(self) -> dict[str, SimulatedNode]:
        """The servers of both clusters."""
        return self.source.nodes | self.target.nodes

    def leader(self) -> tuple[int, float] | None:
        """Return the term of the source's leader, and by how many seconds its clock is ahead.  None if there is none,
        or it is paused.
        """
        node = self.source.leader()
        return None if node is None or node.host.paused else (raft_term(node.program), node.host.wall_offset)

    async def enter(self) -> None:
        for cluster, client in (self.source, self.files), (self.target, self.copies):
            await cluster.wait_ready()
            await client.__aenter__()
        await self.sleep(3.0)  # the members agree on their feature level
        self.mirror.login = await self.files.users.add(NAME, [f"{FOLDER}:read,list"])

    async def sleep(self, seconds: float) -> None:
        """Wait for so many seconds of the users' time, which stands still in a blackout."""
        await pause(self.laptop.reactor, seconds)

    async def until(self, is_so: Callable[[], Awaitable[object]], seconds: float, what: str) -> None:
        """Poll until ``is_so`` holds.  Raises AssertionError after ``seconds``."""
        for _ in range(int(seconds / 2)):
            if await is_so():
                return
            await self.sleep(2.0)
        raise AssertionError(f"not within {seconds:g} s: {what}")

    def check(self, is_kept: object, violation: str) -> None:
        if not is_kept:
            self.violations.append(violation)
            self.world.note(f"VIOLATION {violation}")

    async def check_no_alarm(self) -> None:
        """Check that the alarm of a mirror which has caught up ends, whatever errors it has met."""

        async def is_silent() -> bool:
            problems = (await self.files.monitor.health(counts=False)).problems
            return all(each.kind is not ProblemKind.MIRROR for each in problems)

        await self.until(is_silent, 120.0, "the alarm of a mirror that has caught up ends")

    # ---- faults

    def draw_fault(self, number: int, dice: Dice) -> None:
        """Inflict a random fault on one of the clusters or on the mirror: at once, or between two of the mirror's
        requests.
        """
        context = dice.pick(self.contexts)
        fault = self._kill_mirror if dice.chance(0.4) else dice.weighted(FAULTS)
        context.deciding(number, dice, lambda: None)
        act = context.bound(partial(fault, context))
        if dice.chance(0.2):
            act()
        else:
            self.mirror.after_requests(1 + dice.below(30), dice.between(0.0, 0.005), act)

    def _kill_mirror(self, context: FaultContext) -> None:
        context.note("kill of the mirror", "")
        context.dice.pick([self.mirror.host.kill, self.mirror.host.crash])()
        context.later(0.1, 3.0, self.mirror.start)

    async def blackout(self, seconds: float) -> None:
        """Switch all servers and the mirror off for so many seconds, while the users wait.  That takes no time to
        simulate.
        """
        self.contexts[0].note("blackout", f"{seconds:.0f}")
        for context in self.contexts:
            context.active = False  # so no earlier fault ends by starting a server
        for node in self.nodes.values():
            node.crash()
        self.mirror.host.crash()
        self.laptop.pause(seconds)
        await self.source.sleep(seconds)
        self.heal()
        for context in self.contexts:
            context.active = True

    def heal(self) -> None:
        """End all faults but wrong clocks."""
        for faults in self._faults:
            faults.heal()
        self.mirror.start()
