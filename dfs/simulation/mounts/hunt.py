"""One seed of ``dfs sim --focus mounts``: two mounts read while names and rights change, and while the leader fails.

One mount is admin's.  It makes some of the changes, in half of the seeds with --write-back.  The other is that of a
restricted user.  In half of the seeds all run on one machine, so the mounts use the counter in shared memory.

:mod:`.readers` checks each answer.  At the end each kept folder must equal the cluster's listing, and the cache's count
of bytes must be right.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.metaserver.tables import moving
from dfs.mount import folder_cache
from dfs.mount.kept_folder import KeptFolder
from dfs.mount.listing import folder_state
from dfs.runtime.concurrency import gather
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.mounts.changes import GRANTS, USER, Changes, first_names, rules_of
from dfs.simulation.mounts.kernel import Kernel
from dfs.simulation.mounts.model import Model, content_of
from dfs.simulation.mounts.readers import LISTED, MAX_SILENT_AGE, Readers
from dfs.simulation.thresholds.draw import REAL, draw_thresholds
from dfs.simulation.thresholds.table import Needs
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

STEPS = 3
PROGRAMS = 2  # on each mount that read at random
LARGE_FOLDER = 260  # names, which a rename moves in two log entries
MAX_VIOLATIONS = 10
RECOVERY_SECONDS = 10.0  # after a fault, in which connections may still be made anew
FAULTS = (
    "the leader is killed",
    "the leader is paused",
    "the leader is cut off",
    "the leader loses power",
    "all members restart",
    "all servers lose power",
    "a mount is cut off",
)
SETTINGS = ClusterSettings(
    chunk_servers=1, tick=0.1, heartbeat_interval=2.0, suspect_after=20.0, dead_after=600.0, patience=300.0
)


class Hunt:
    """One run: the mounts, the changes, the faults of a seed, and the checks.

    :param keep: the numbers of the steps whose faults happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None) -> None:
        self.world = world
        self._dice = dice = Dice(world.random("cluster"))
        settings = evolve(
            SETTINGS,
            short_circuit=dice.chance(0.5),
            page_time=dice.pick([0.0, SETTINGS.page_time, SETTINGS.page_time]),
            trailing_entries=dice.pick([4, SETTINGS.trailing_entries]),
        )
        self.cluster = SimulatedCluster(world, settings)
        self.faults = Counter[str]()
        self.operations = Counter[str]()
        self.violations: list[str] = []
        self._keep = keep
        self._mounts: list[Readers] = []
        self._is_stopped = False

    def _fail(self, violation: str) -> None:
        if len(self.violations) < MAX_VIOLATIONS:
            self.violations.append(f"{self.world.clock.now:.3f} {violation}")

    async def run(self) -> None:
        cluster = self.cluster
        cluster.start()
        await cluster.wait_ready()
        writer = await cluster.client().enter()
        reactor = cluster.clients[0].host.reactor
        has_large_folder = self._dice.chance(0.25) and cluster.settings.page_time  # or each name would be a page
        names = first_names(self._dice, large=LARGE_FOLDER if has_large_folder else 0)
        await gather(reactor, (writer.upload(content_of(it.size), name, replication=1) for name, it in names.items()))
        model = Model(self.world.clock.seconds, names, GRANTS[0])

        admin = cluster.login
        for login in admin, await writer.users.add(USER, rules_of(model.rights)):
            cluster.login = login
            writes_back = login is admin and self._dice.chance(0.5)
            kernel = Kernel(await cluster.client().enter(), self._fail, writes_back)
            self._mounts.append(Readers(kernel, model, login is not admin, self.operations, self._fail))
            self._mounts[-1].is_paged = not cluster.settings.page_time
        cluster.login = admin

        changes = Changes(Dice(self.world.random("changes")), model, writer, self._mounts[0].kernel, self.operations)
        programs = [
            mount.run(Dice(self.world.random(f"program {number}")))
            for number, mount in enumerate(self._mounts * PROGRAMS)
        ]
        for number, mount in enumerate(self._mounts):
            programs.append(mount.follow(Dice(self.world.random(f"follower {number}")), self._is_half_moved))
        await gather(reactor, [self._run_faults(), *programs, self._change(changes, model)])

        for mount in self._mounts:
            for path in LISTED:
                await mount.names(path, 4096)
            await self._check_cache(mount.kernel, writer)
            self.operations.update({f"{kind} from the kernel": count for kind, count in mount.kernel.hits.items()})
        if any(counter.reads for counter in cluster.machine.counters.values()):
            self.operations["run with the counter"] += 1

    def _is_half_moved(self) -> bool:
        leader = self.cluster.leader()
        return leader is not None and bool(moving.folders(store_of(leader.program)))

    async def _change(self, changes: Changes, model: Model) -> None:
        """Make changes in bursts.  The pauses let the kernel keep names for long."""
        dice = Dice(self.world.random("pauses"))
        while not self._is_stopped:
            await changes.make_one()
            await self.cluster.sleep(dice.pick([0.0, 0.0, 0.0, 0.05, 0.2, 0.6]))
        model.wake()

    async def _run_faults(self) -> None:
        for step in range(STEPS):
            dice = Dice(self.world.random(f"step {step}"))
            await self.cluster.sleep(dice.pick([2.0, 4.0] if step else [5.0]))
            for _ in range(dice.pick([0, 0, 2000])):  # some faults wait for a rename, for two seconds at most
                if self._is_half_moved():
                    self.operations["fault during a rename"] += 1
                    break
                await self.cluster.sleep(0.001)
            if self._keep is None or step in self._keep:
                await self._fault(dice.pick(FAULTS), dice.pick([0.5, 2.0, 5.0]), dice)
        await self.cluster.sleep(4.0)
        self._is_stopped = True
        for mount in self._mounts:
            mount.is_stopped = True

    async def _fault(self, fault: str, seconds: float, dice: Dice) -> None:
        cluster = self.cluster
        leader = await cluster.wait_leader()
        self.world.note(fault)
        self.faults[fault] += 1
        for mount in self._mounts:
            mount.troubled_until = self.world.clock.now + seconds + RECOVERY_SECONDS + MAX_SILENT_AGE

        match fault:
            case "the leader is killed":
                leader.kill()
            case "the leader is paused":
                leader.host.pause(seconds)
            case "the leader is cut off":  # the mounts still reach it
                for other in cluster.meta.values():
                    if other is not leader:
                        self.world.partition(leader.host.name, other.host.name)
            case "the leader loses power":
                leader.crash()
            case "all members restart":
                for member in cluster.meta.values():
                    member.kill()
            case "all servers lose power":
                for node in cluster.nodes.values():
                    node.crash()
            case "a mount is cut off":
                self.world.isolate(dice.pick(cluster.clients[1:]).host.name)
        await cluster.sleep(seconds)
        self.world.heal()
        cluster.start()

    async def _check_cache(self, kernel: Kernel, admin: Client) -> None:
        cache = kernel.files.cache
        if not await cache.catch_up():  # the user may be refused for a while, and then nothing is kept
            return
        folders = list(cache._folders.values())
        total = sum(each.size for each in folders)
        if not cache._size == total <= folder_cache.MAX_BYTES:
            self._fail(f"the cache counts {cache._size} bytes, and its folders have {total}")
        for kept in folders:
            self.operations["kept folder"] += 1
            stored = await _stored(admin, kept)
            for what in "state", "files", "folders", "size":
                if (ours := getattr(kept, what)) != (theirs := getattr(stored, what)):
                    self._fail(f"{what} of the kept folder {kept.name!r}: {ours!r:.600} in place of {theirs!r:.600}")


async def _stored(client: Client, kept: KeptFolder) -> KeptFolder:
    """A folder as the cluster's ordinary listings show it."""
    name = kept.name
    stored = KeptFolder(name, kept.is_readable)
    stored.set_state(await folder_state(client, name))
    page = await client.folders.page(name)
    for info in page.files:
        if info.name != name:
            stored.set_file(info.name.removeprefix(name), info)
    for folder in page.folders:
        stored.set_folder(folder.removeprefix(name)[:-1], await folder_state(client, folder))
    return stored


def run_hunt(
    seed: int,
    keep: Collection[int] | None = None,
    write_trace: Callable[[str], Any] | None = None,
    is_real: bool = False,
) -> Result:
    """Simulate two mounts and a writer with one seed, and return the result.

    :param is_real: the seed draws no small thresholds.
    """
    began = time.perf_counter()
    world = World(seed, write_trace)
    thresholds = REAL if is_real else draw_thresholds(seed, Needs.MOUNTS)
    with LogCheck(world) as logs, thresholds.in_force():
        hunt = Hunt(world, keep)
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run()), 3600.0)
        except (TimedOut, AssertionError, DFSError, OSError) as error:
            hunt.violations.append(f"{type(error).__name__}: {error}")
    result = result_of(world, began, hunt.faults, hunt.operations, [*hunt.violations, *logs.failures])
    return evolve(result, thresholds=thresholds.values)
