"""One seed of ``dfs sim --focus serve``: random events happen, then all faults end, and the cluster must recover
fully."""

import time
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, succeed
from twisted.logger import LogEvent

from dfs.client.admin.audit import Gap
from dfs.client.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.protocol.values import MIN_CHUNK_SIZE
from dfs.raft.core import OtherHistory
from dfs.runtime.disk_names import CHUNKS
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.serve import decisions, events, images, mirrors, space, unequal
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.events import Event
from dfs.simulation.serve.holdings import gives_file, is_shut_out
from dfs.simulation.serve.indexes import check_indexes
from dfs.simulation.serve.launcher import DEAD_AFTER, Lifetimes
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.mix import Mix, draw_mix, draw_ordinary_mix, with_failing_vpn, with_odd_drives, with_sites
from dfs.simulation.serve.open_files import Programs
from dfs.simulation.serve.owner import Owner
from dfs.simulation.serve.redundancy import check_redundancy
from dfs.simulation.serve.rest import Rest, Work
from dfs.simulation.serve.sites import check_sites
from dfs.simulation.thresholds.draw import REAL, draw_thresholds
from dfs.simulation.thresholds.table import Needs
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

STEPS = 6
AGEING_STEPS = (0, 2, 4)
"""The steps of a mix's ageing events.  The first finds a healthy cluster, and leaves an old one to the others."""

PAUSES = (0.05, 0.5, 3.0, 3.0, 5.0, 1.5 * DEAD_AFTER)
LENGTHS = (100, 100, 70_000)
SLOW_LENGTH = 2 * MIN_CHUNK_SIZE + 100
MAX_MEMBER_NAMES = 12
MIRROR_CHANCE = 0.15
MIRROR_CHANCE_OF_MACHINES = 0.6  # few seeds have several, and only those can have a takeover


class Hunt:
    """One simulated run of `dfs serve`: the steps of a seed, and the checks at its end.  Scripted scenarios use only
    :meth:`finish`.

    :param keep: the numbers of the steps whose events happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.world = world
        self.owner = Owner(world)
        self.events: Counter[str] = Counter()
        self.operations: Counter[str] = Counter()
        self._programs = Programs(self.owner, self.operations)
        self._keep = keep
        self._violations: list[str] = []
        self._uploads: list[Deferred[bool]] = []
        self._programs_work: Deferred[None] = succeed(None)
        self._ended_early = 0  # files of the trash

    @property
    def violations(self) -> list[str]:
        owner = self.owner
        return [*owner.ledger.violations, *owner.served.violations, *self._programs.violations, *self._violations]

    def observe(self, event: LogEvent) -> None:
        """Watch the product's log, and check the events that are allowed only for a reason, such as an early end of the
        trash.
        """
        if "so the trash ends early" in (event.get("log_format") or ""):
            self._check_early_end(event["count"])
        if isinstance(event.get("cause"), OtherHistory) and self.owner.ledger.is_whole:
            self._violations.append("a member has met another history, although no drive was put back")

    def _check_early_end(self, count: int) -> None:
        """Check that the trash was allowed to end early just now."""
        if objection := space.why_trash_must_stay(self.owner):
            self._violations.append(f"the trash ended early, although {objection}")
        else:
            self._ended_early += count
            self.owner.ledger.end_trash()

    # ---- the steps

    async def run(self, is_ordinary: bool) -> None:
        dice = Dice(self.world.random("mix"))
        mix = draw_ordinary_mix(dice, self.owner.thresholds) if is_ordinary else draw_mix(dice)
        if is_ordinary:
            mix = with_odd_drives(mix, Dice(self.world.random("drives")))
            mix = with_sites(mix, Dice(self.world.random("sites")))
            mix = with_failing_vpn(mix, Dice(self.world.random("vpn")))
        self.world.note(f"mix: {mix}")
        try:
            await self._begin(mix, dice)
            chance = MIRROR_CHANCE if len(mix.disks) == 1 else MIRROR_CHANCE_OF_MACHINES
            if has_mirror := is_ordinary and Dice(self.world.random("mirror")).chance(chance):
                self.events["a target is stored"] += 1
                await mirrors.store_target(self.owner)
            for step in range(STEPS):
                await self._step(step, mix)
            await self.finish(dice.chance(0.5), partial(self._work, dice=dice, delete_chance=0.8))
            if is_ordinary:
                assert self.owner.ledger.is_whole, "ordinary events have needed a recovery"
                await check_sites(self.owner)
                await check_indexes(self.owner)
                await check_redundancy(self.owner)
            if self.owner.has_witness:
                await unequal.switch_each_off(self.owner)
            if health := await self.owner.health():
                self.operations["discard"] += await self.owner.discard(health)
            if has_mirror:
                self.events["a mirror is taken over"] += await mirrors.check_takeover(self.owner)
            if mix.smaller_disks and len(self.owner.machines) == 1:
                self.events["the trash fills the smaller disks"] += 1
                await unequal.fill_with_trash(self.owner, dice)
            if is_ordinary:
                await self._try_space(mix, Dice(self.world.random("space")))
        except (AssertionError, DFSError) as error:
            self._violations.append(f"{type(error).__name__}: {error}")

    async def _try_space(self, mix: Mix, dice: Dice) -> None:
        """Let edits meet full drives in some runs, and compare the figures of space with the drives.  This comes last,
        because it empties the trash.
        """
        owner = self.owner
        does_trash_last = mix.lifetimes == Lifetimes()
        await owner.sleep(DEAD_AFTER)  # in which the leader hears that drives have space again
        if does_trash_last and dice.chance(0.5):
            self.events["a file is edited beside outgrown disks"] += await space.edit_beside_outgrown_drives(
                owner, dice
            )
        elif does_trash_last:
            self.events["former states fill the disks"] += await space.fill_with_edits(owner, dice)
        await space.check_figures(owner)

    async def _begin(self, mix: Mix, dice: Dice) -> None:
        """Found a cluster that has a past: files, and perhaps several leaders."""
        owner = self.owner
        owner.lifetimes = mix.lifetimes
        owner.settles = False
        owner.sites = iter(mix.sites)
        owner.has_vpn = mix.has_vpn
        for number, disks in enumerate(mix.disks):
            if not number:
                await owner.add_machine(disks, mix.has_ssd, sizes=[unequal.SMALLER_CAPACITY] * mix.smaller_disks)
            elif not mix.small_drives or any(mix.disks[number + 1 :]):
                await owner.add_machine(disks)
            elif disks:
                if 0 in mix.disks:  # only stored files can keep a code from changing
                    await self._work(owner.machines[0], dice, delete_chance=0.0)
                await unequal.add_small_machine(owner, disks, mix.small_drives)
            else:
                await unequal.add_witness(owner, is_small_machine_full=dice.chance(0.5))
        await self._work(owner.machines[0], dice)
        for _ in range(dice.below(3)):
            with suppress(DFSError):
                await events.leadership_moves(owner, owner.machines[0], dice)
        if mix.takes_images:
            owner.take_image()

    async def _step(self, step: int, mix: Mix) -> None:
        owner = self.owner
        dice = Dice(self.world.random(f"step {step}"))
        serving = await owner.inspect_machines()
        if serving:
            await self._work(dice.pick(serving), dice)
            if mix.is_ordinary:
                programs = Dice(self.world.random(f"programs {step}"))
                await self._programs_work
                await self._programs.work(programs.pick(serving), programs)
                if programs.chance(0.5):  # they go on during the step's event
                    self._programs_work = Deferred.fromCoroutine(self._programs.work(programs.pick(serving), programs))
            if dice.chance(mix.slow_uploads):
                upload = owner.store_slowly(dice.pick(serving), dice.content(SLOW_LENGTH), dice.pick([1.0, 4.0, 15.0]))
                self._uploads.append(Deferred.fromCoroutine(upload))
            await owner.sleep(dice.pick([0.0, 0.5, 0.5]))
            await owner.inspect_machines()
        if self._keep is not None and step not in self._keep:
            return

        if step in AGEING_STEPS[: len(mix.ageing)]:
            await self._happen(step, mix.ageing[AGEING_STEPS.index(step)], dice)
        elif mix.takes_images and dice.chance(0.25):
            await self._happen(step, images.image_is_taken, dice)
        else:
            if mix.cuts_links:
                events.redraw_links(owner, dice)
                self.events["links are cut"] += owner.switch.has_cuts
            await self._happen(step, dice.pick(dice.pick(mix.kinds)), dice)
            if dice.chance(mix.panic):
                await self._happen(step, events.owner_recovers_unasked, dice)
            await owner.sleep(dice.pick(PAUSES))
        if dice.chance(mix.haste):
            response = events.owner_replaces_when_told if mix.is_ordinary else events.owner_follows_advice
            await self._happen(step, response, dice)
        self.operations["retire"] += owner.shelve_retired()

    async def _happen(self, step: int, event: Event, dice: Dice) -> None:
        self.world.note(f"step {step}: {event.__name__}")
        self.events[event.__name__.replace("_", " ")] += 1
        with suppress(DFSError):
            await event(self.owner, dice.pick(self.owner.machines), dice)
        self.owner.served.review()
        for machine in self.owner.machines:
            self.owner.served.note_clones(machine)

    async def _work(self, machine: ServedMachine, dice: Dice, delete_chance: float = 0.25) -> None:
        """Do a client's work of one step: mostly an upload, and perhaps another change."""
        owner = self.owner
        if dice.chance(0.85) or not owner.ledger.files:
            self.operations["upload"] += await owner.store(machine, dice.content(dice.pick(LENGTHS)))
        name = dice.pick(list(owner.ledger.files))
        if dice.chance(delete_chance):
            await owner.delete(machine, name)
        elif dice.chance(0.3):
            await owner.rename(machine, name)
        elif dice.chance(0.3):
            await (owner.revoke(machine, dice.pick(owner.users)) if owner.users else owner.add_user(machine))
        elif dice.chance(0.2):
            with suppress(DFSError):
                async with owner.client(machine) as client:
                    await client.backups.make()

    # ---- the end

    async def finish(self, other_branch: bool = False, work: Work | None = None) -> None:
        """End all faults, follow the advice of `dfs serve`, and check what the cluster then serves.  Raises
        AssertionError or DFSError.

        :param other_branch: the owner first chooses against the served branch of a fork.
        :param work: what clients do while a fork is open.
        """
        owner = self.owner
        self.world.note("step last: all is mended")
        self._mend()
        await self._programs_work
        for upload in self._uploads:
            self.operations["slow upload"] += await upload
        if not owner.ledger.is_whole:
            await owner.sleep(DEAD_AFTER)  # in which drives that have just returned are compared
        if owner.stand_ins:
            await owner.sleep(DEAD_AFTER)
            await owner.inspect_machines()
            for stand_in in list(owner.stand_ins):
                owner.dismiss(stand_in)
        rest = Rest(owner, self.operations, lambda: bool(self._ended_early))
        await rest.reach(other_branch, work)
        if await self._has_unlisted_pieces():
            await owner.await_inventories()
            await rest.reach(False, None)

        async with owner.client() as client:
            state = await owner.served_state(client)
            found = await owner.read_all(client)
            gaps: list[Gap] = []
            lines = [line async for line in client.users.audit(missed=lambda member, error: None, gap=gaps.append)]
        self._programs.check_end(found)
        owner.ledger.check_end(state, {name: each for name, each in found.items() if name not in self._programs.files})
        owner.ledger.check_audit_log(state, lines, admits_gap=any(not gap.member for gap in gaps))
        await self._check_trash()
        self._check_disks()
        if not await owner.store(owner.machines[0], b"last"):
            self._violations.append("the cluster is at rest, but takes no upload")

    async def _has_unlisted_pieces(self) -> bool:
        """Whether an event has left nothing of an upload but its pieces, and it is not listed.  If a lost branch wrote
        those to a chunk server of this one, only the next inventory shows them.  Raises DFSError.
        """
        ledger = self.owner.ledger
        pieces = ledger.holdings(self.owner.data_drives()).replicas
        whole = [each for each in ledger.lost_uploads() if each.file and gives_file(pieces, each.file)]
        if not whole:
            return False
        async with self.owner.client() as client:
            state = await self.owner.served_state(client)
        return not all(each.is_shown_by(state) for each in whole)

    def _mend(self) -> None:
        owner = self.owner
        owner.switch.heal()
        for machine, path, drive in owner.drives():
            drive.files.crash_at(None)
            drive.files.thaw()
            drive.recover()
            drive.files.volume.foreign = 0
            if not machine.is_mounted(path):
                machine.mount(path)
        for shelved in [each for each in owner.shelf if not is_shut_out(each.drive)]:
            owner.bring_back(shelved)
        for machine in owner.machines:
            was_left_out = machine.leaves_out
            machine.leaves_out = False
            if machine.state is None or was_left_out:
                machine.start()

    async def _check_trash(self) -> None:
        """Check that no file has left the trash before its time, unless status reports that.  Raises DFSError."""
        owner = self.owner
        if not owner.ledger.is_whole or owner.lifetimes.trash < self.world.clock.now:
            return
        erased = await owner.erased()
        is_told = bool(erased and await owner.problems(ProblemKind.TRASH))
        if len(erased) > (self._ended_early if is_told else 0):
            self._violations.append(f"{erased} left the trash early, and the owner was not told of all")

    def _check_disks(self) -> None:
        for machine, path, drive in self.owner.drives():
            if path == machine.metadata and drive.files.exists(f"{ROOT}/{CHUNKS}"):
                self._violations.append(f"the metadata disk {drive.name} has chunks")
        for record in self.owner.records():
            if record.member_number > MAX_MEMBER_NAMES:
                self._violations.append(f"{record.name} has used up {record.member_number} names for its members")


def run_hunt(
    seed: int,
    keep: Collection[int] | None = None,
    write_trace: Callable[[str], Any] | None = None,
    is_real: bool = False,
    is_ordinary: bool = False,
) -> Result:
    """Simulate `dfs serve` with one seed, and return the result.  See World for ``write_trace``.

    :param is_real: the seed draws no small thresholds.
    :param is_ordinary: it has only ordinary events.  An even seed has only those anyway.
    """
    began = time.perf_counter()
    is_ordinary = is_ordinary or seed % 2 == 0
    offers = Needs.SERVE | Needs.ONE_HISTORY if is_ordinary else Needs.SERVE
    thresholds = REAL if is_real else draw_thresholds(seed, offers)
    world = World(seed, write_trace)
    timeouts = []
    with LogCheck(world) as logs, decisions.counting() as counts, thresholds.in_force():
        hunt = Hunt(world, keep)
        hunt.owner.thresholds = thresholds
        logs.observe = hunt.observe
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run(is_ordinary)), 3600.0)
        except TimedOut as error:
            timeouts.append(f"TimedOut: {error}")
    defects = [each.getTraceback() for machine in hunt.owner.all_machines for each in machine.defects]
    violations = [*hunt.violations, *timeouts, *logs.failures, *defects]
    result = result_of(world, began, hunt.events, hunt.operations, violations)
    return evolve(result, decisions=dict(counts), thresholds=thresholds.values, is_ordinary=is_ordinary)
