"""One seed of ``dfs sim --focus locks``: two mounts count under a lock, while they and the leader are killed, paused
and cut off.

They have the mount's own claims, and send what a mount sends.  A step reads a list, and stores it with one more line
and *without* a condition, so only the lock and its fence keep the lines of the other mount.  The checks:

- whoever has the lock reads every step that was acknowledged;
- only a mount that was itself paused or cut off loses its lock;
- at the end, each mount still gets its turns beside the other.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from twisted.internet.defer import Deferred

from dfs.client.api import Client, claims_of, fenced_by_holder
from dfs.client.claims import Claims, Grant, Holder, Refused
from dfs.client.errors import DFSError, Fenced
from dfs.protocol.messages import HOLDER_LEASE, ClaimMode
from dfs.runtime.concurrency import pause
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.cluster import ClusterSettings, HostDown, SimulatedCluster
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

LOCK = "shop/lock"
LIST = "shop/orders"
STEPS = 5
FINAL_TURNS = 3  # that each mount must get after the faults
PATIENCE = 3600.0  # as of a mount's stores
LEADER_FAULTS = "the leader is killed", "the leader is cut off", "the leader is paused", "all members restart"
SETTINGS = ClusterSettings(chunk_servers=1, tick=0.1, heartbeat_interval=2.0, suspect_after=20.0, dead_after=600.0)


class Mount:
    """A mount with one program, which counts until it is killed.

    :ivar is_excused: a fault has silenced it since it began.
    """

    def __init__(self, hunt: Hunt, number: int) -> None:
        self._hunt = hunt
        self._dice = Dice(hunt.world.random(f"mount {number}"))
        self._tries = 0
        self.client = hunt.cluster.client()
        self.has_lock = self.is_excused = False
        self.turns = 0

    def start(self) -> None:
        self.has_lock = self.is_excused = False
        self.client.run(self._run()).addErrback(lambda failure: failure.trap(HostDown))  # type: ignore[unused-awaitable]

    async def _run(self) -> None:
        files = self.client.files.with_patience(PATIENCE)
        claims = claims_of(files)
        claims.on_lost = self._lost
        while True:
            grants: list[Grant] = []
            with suppress(Refused, Fenced):
                await self._step(files, claims, grants)
            self.has_lock = False
            for grant in grants:
                claims.release(grant)
            await self._think(0.0, 0.0, 0.3)

    def _lost(self, holder: Holder) -> None:
        self._hunt.operations["lost lock"] += 1
        if not self.is_excused:
            self._hunt.violations.append(f"{self.client.host.name} has lost its lock, although it was never silent")

    def _think(self, *choices: float) -> Deferred[None]:
        return pause(self.client.host.reactor, self._dice.pick(choices))

    async def _step(self, files: Client, claims: Claims, grants: list[Grant]) -> None:
        """Add a line, as `flock` does or, with a shared lock first, as SQLite does.  Raises Refused, Fenced."""
        hunt = self._hunt

        async def take(mode: ClaimMode) -> None:
            grant = await claims.take(LOCK, mode, is_conversion=bool(grants))
            assert grant is not None
            grants.append(grant)

        is_converting = self._dice.chance(0.4)
        await take(ClaimMode.SHARED if is_converting else ClaimMode.EXCLUSIVE)
        self.has_lock = True
        old = await hunt.read(files)
        if is_converting:
            await take(ClaimMode.EXCLUSIVE)
        await self._think(0.2, 1.0, 4.0)

        self._tries += 1
        line = f"{self.client.host.name}:{self._tries}".encode()
        new = old + line + b"\n"
        fenced = fenced_by_holder(files, grants[0].holder.id)
        if self._dice.chance(0.5):
            await fenced.upload(new, LIST, replication=1, replace=True)
        else:
            await files.upload(new, f"{LIST}.{line.decode()}", replication=1)
            await fenced.rename(f"{LIST}.{line.decode()}", LIST, replace=True)
        hunt.acknowledged.add(line)
        hunt.operations["step"] += 1
        self.turns += 1


class Hunt:
    """One run: the mounts, the faults of a seed, and the checks.

    :param keep: the numbers of the steps whose faults happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None) -> None:
        self.world = world
        self.cluster = SimulatedCluster(world, SETTINGS)
        self.acknowledged: set[bytes] = set()
        self.faults: Counter[str] = Counter()
        self.operations: Counter[str] = Counter()
        self.violations: list[str] = []
        self._keep = keep
        self._mounts = [Mount(self, number) for number in range(2)]

    async def read(self, files: Client) -> bytes:
        """Read the list, and check it."""
        wanted = set(self.acknowledged)
        while True:
            with suppress(DFSError):  # a mount that was cut off while it read finds that version gone
                content = await files.read(LIST)
                break
        if lost := wanted - set(content.splitlines()):
            self.violations.append(f"acknowledged steps are lost: {sorted(lost)}")
            self.acknowledged -= lost
        return content

    async def run(self) -> None:
        cluster = self.cluster
        cluster.start()
        await cluster.wait_ready()
        owner = await cluster.client().enter()
        await owner.upload(b"", LIST, replication=1)
        for mount in self._mounts:
            await mount.client.enter()
            mount.start()

        for step in range(STEPS):
            dice = Dice(self.world.random(f"step {step}"))
            await cluster.sleep(dice.pick([0.5, 2.0, 5.0]))
            if self._keep is None or step in self._keep:
                fault = dice.pick([self._kill_mount, self._silence_mount, self._silence_mount, *[self._end_leader] * 3])
                await fault(dice)

        wanted = [mount.turns + FINAL_TURNS for mount in self._mounts]

        def have_had_turns() -> bool:
            return all(mount.turns >= turns for mount, turns in zip(self._mounts, wanted, strict=True))

        await cluster.until(have_had_turns, 4 * HOLDER_LEASE, "turns of both mounts", 0.5)
        await self.read(owner)

    def _victim(self, dice: Dice) -> Mount:
        return dice.pick([each for each in self._mounts if each.has_lock] or self._mounts)

    def _note(self, fault: str) -> None:
        self.world.note(fault)
        self.faults[fault] += 1

    async def _kill_mount(self, dice: Dice) -> None:
        self._note("a mount is killed")
        mount = self._victim(dice)
        mount.client.open()
        mount.start()

    async def _silence_mount(self, dice: Dice) -> None:
        """Cut a mount off or pause it, for less than its lease or for more.  The leader may change meanwhile."""
        mount = self._victim(dice)
        seconds = dice.pick([3.0, HOLDER_LEASE + 10, HOLDER_LEASE + 10])
        mount.is_excused |= seconds > HOLDER_LEASE
        if dice.chance(0.6):
            self._note("a mount is cut off")
            self.world.isolate(mount.client.host.name)
        else:
            self._note("a mount is paused")
            mount.client.host.pause(seconds)
        if dice.chance(0.3):
            self._note("the leader is killed")
            leader = await self.cluster.wait_leader()
            leader.kill()
            leader.start()
        await self.cluster.sleep(seconds)
        self.world.heal()

    async def _end_leader(self, dice: Dice) -> None:
        leader = await self.cluster.wait_leader()
        how = dice.pick(LEADER_FAULTS)
        self._note(how)
        if how == "the leader is cut off":
            for other in self.cluster.meta.values():
                if other is not leader:
                    self.world.partition(leader.host.name, other.host.name)
        elif how == "the leader is paused":
            leader.host.pause(5.0)
        else:
            for member in self.cluster.meta.values() if how == "all members restart" else [leader]:
                member.kill()
                member.start()
        await self.cluster.sleep(5.0)
        self.world.heal()


def run_hunt(
    seed: int,
    keep: Collection[int] | None = None,
    write_trace: Callable[[str], Any] | None = None,
    is_real: bool = False,
) -> Result:
    """Simulate the locks of two mounts with one seed, and return the result.  It draws no thresholds."""
    began = time.perf_counter()
    world = World(seed, write_trace)
    with LogCheck(world) as logs:
        hunt = Hunt(world, keep)
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run()), 3600.0)
        except (TimedOut, AssertionError, DFSError) as error:
            hunt.violations.append(f"{type(error).__name__}: {error}")
    return result_of(world, began, hunt.faults, hunt.operations, [*hunt.violations, *logs.failures])
