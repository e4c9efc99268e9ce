"""One seed of ``dfs sim --focus mirror``: events and faults, then calm, and at last the end of the source."""

import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from math import inf
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.backup.options import POLL_INTERVAL
from dfs.client.backup.rounds.rounds import MASS_DELETE
from dfs.client.errors import DFSError
from dfs.runtime.concurrency import gather
from dfs.runtime.errors import CommandFailed
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.mirror.ages import Ages
from dfs.simulation.mirror.backup import Backup
from dfs.simulation.mirror.buckets import BucketHunt
from dfs.simulation.mirror.clocks import WrongClocks
from dfs.simulation.mirror.damage import FRAGILE, damage_a_copy, is_tested_soon
from dfs.simulation.mirror.events import EVENTS, Event, Owner
from dfs.simulation.mirror.losses import lose_a_file
from dfs.simulation.mirror.moments import Moments
from dfs.simulation.mirror.removable import RemovableHunt
from dfs.simulation.mirror.sites import COPY, FOLDER, NAME, Sites
from dfs.simulation.thresholds.draw import REAL, draw_thresholds
from dfs.simulation.thresholds.table import Needs
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import World

STEPS = 10
PAUSES = (0.1, 2.0, POLL_INTERVAL, 1.5 * POLL_INTERVAL)


class Hunt:
    """One simulated run of the mirror of a folder: its steps, and the checks at its end.

    :param keep: the numbers of the steps that happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.sites = sites = Sites(world)
        self._world = world
        self._keep = keep
        self._owner = Owner(sites)
        self._clocks = WrongClocks(sites)
        self._moments = Moments(sites, self._clocks)
        self._ages = Ages(sites)
        self._is_calm = False
        self.events: Counter[str] = Counter()

    async def run(self) -> None:
        sites = self.sites
        owner = self._owner
        dice = Dice(self._world.random("beginning"))
        if dice.chance(0.2):
            self._clocks.draw(dice)
        await sites.enter()
        await self._moments.prepare()
        await self._ages.prepare()
        await (backup := Backup(owner)).prepare(dice)
        await owner.add(dice, MASS_DELETE * 3 // 2 if (is_large := dice.chance(0.1)) else 4)
        await sites.files.mirrors.add(NAME, FOLDER, user=NAME, alarm_after=sites.mirror.alarm_after)
        sites.mirror.start()
        probes = self._repeat(self._moments.step), self._repeat(self._ages.step)
        await gather(sites.laptop.reactor, [self._steps(is_large), *probes])
        await self._ages.finish()
        await self._moments.finish()
        await owner.catch_up()
        await sites.check_no_alarm()
        copy = await owner.folder.read(sites.copies, COPY)
        sites.check(copy == owner.folder.tree, "after calm the target is not equal to the source")
        if is_tested_soon(len(copy)):
            await self._damage_a_copy(Dice(self._world.random("damage")))
        if (loss := Dice(self._world.random("loss"))).chance(0.5):
            await lose_a_file(owner, loss)
        await (backup.put_source_back if dice.chance(0.25) else backup.destroy_source)(dice)
        await backup.check_snapshots()
        await backup.check_promotion()

    async def _damage_a_copy(self, dice: Dice) -> None:
        content = dice.content(300)
        await self._owner.folder.write({FRAGILE: content})
        await self._owner.catch_up()
        await damage_a_copy(self.sites, COPY + FRAGILE, content, dice)
        await self._owner.catch_up()

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        while not self._is_calm:
            await step()

    async def _steps(self, is_large: bool) -> None:
        for step in range(STEPS):
            dice = Dice(self._world.random(f"step {step}"))
            if self._keep is None or step in self._keep:
                event = dice.pick([Owner.mass_delete, Owner.slow_delete]) if is_large and step == 1 else None
                await self._step(step, event or dice.weighted(EVENTS), dice)
        self.sites.heal()
        self._clocks.correct_all()
        self._is_calm = True

    async def _step(self, step: int, event: Event, dice: Dice) -> None:
        self._world.note(f"step {step}: {event.__name__}")
        self.events[event.__name__.replace("_", " ")] += 1
        if dice.chance(0.4):
            self._clocks.draw(dice)
        if dice.chance(0.6):
            self.sites.draw_fault(step, Dice(self._world.random(f"fault {step}")))
        await event(self._owner, dice)
        await self.sites.sleep(dice.pick(PAUSES))


async def _watch(sites: Sites) -> None:
    """Fail the run with AssertionError after a virtual hour, not counting blackouts.  Its clients would wait for
    ever."""
    for _ in range(60):
        await sites.sleep(60.0)
    raise AssertionError("the run does not end")


def run_hunt(
    seed: int,
    keep: Collection[int] | None = None,
    write_trace: Callable[[str], Any] | None = None,
    is_real: bool = False,
) -> Result:
    """Simulate a mirror with one seed, and return the result.  One seed in four has a mirror of all buckets, and one in
    eight a backup on USB disks.  See World for ``write_trace``.

    :param is_real: the seed draws no small thresholds.
    """
    began = time.perf_counter()
    has_all_buckets = seed % 4 == 1
    offers = Needs.ONE_HISTORY if has_all_buckets else Needs.NOTHING  # the source of one bucket may be put back
    thresholds = REAL if is_real else draw_thresholds(seed, offers)
    world = World(seed, write_trace)
    with LogCheck(world) as logs, thresholds.in_force():
        hunt: Hunt | BucketHunt | RemovableHunt
        if seed % 8 == 3:
            hunt = RemovableHunt(world, keep)
        else:
            hunt = BucketHunt(world, keep, thresholds) if has_all_buckets else Hunt(world, keep)
        sites = hunt.sites
        ended: Deferred[None] = Deferred()
        for part in hunt.run(), _watch(sites):
            Deferred.fromCoroutine(part).chainDeferred(ended)  # type: ignore[unused-awaitable]
        try:
            world.run_until(ended, inf)
        except (AssertionError, DFSError, CommandFailed) as error:
            sites.violations.append(f"{type(error).__name__}: {error}")
        sites.mirror.host.kill()
    faults = sum((context.counts for context in sites.contexts), hunt.events)
    ends = [*sites.mirror.ends, *(f"{name} ended: {why}" for name, node in sites.nodes.items() for why in node.fatal)]
    result = result_of(world, began, faults, sites.operations, [*sites.violations, *ends, *logs.failures])
    return evolve(result, thresholds=thresholds.values)
