"""One seed of ``dfs sim --focus serve``: events happen, then all is mended, and the cluster must come to rest."""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import LogEvent

from dfs.client.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.protocol.redundancy import DEFAULT_COPIES
from dfs.protocol.values import NodeState
from dfs.runtime.local_cluster import CHUNKS, disk_of, is_metadata_disk
from dfs.serve.members import VOTERS
from dfs.serve.sides import RIVALS_FRESH
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.serve import images
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.events import EVENTS
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import Owner, record_of
from dfs.simulation.workload.plan import Result, result_of
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import TimedOut, World

STEPS = 12
PAUSES = (0.05, 0.5, 2.0, 1.5 * DEAD_AFTER, 3 * DEAD_AFTER)
LENGTHS = (100, 70_000)
SETTLE = 400.0
"""Virtual seconds from the end of the events until the cluster must be at rest."""

REPORTS = frozenset((ProblemKind.METADATA_SET_ASIDE, ProblemKind.UNKNOWN_REPLICAS))
"""What may be left of a history that a recovery has given up."""

LOSSES = frozenset((ProblemKind.UNREADABLE, ProblemKind.HEALING, ProblemKind.CONVERSION))
"""What follows if an older state names files whose bytes are gone.  The ledger says which may be."""


class Hunt:
    """With an odd seed, drives are also copied, put back and lent.

    :param keep: the numbers of the steps whose events happen; None is all.
    """

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.world, self.owner, self._keep = world, Owner(world), keep
        self.events: Counter[str] = Counter()
        self.operations: Counter[str] = Counter()
        self.violations: list[str] = []
        self._ended_early = 0  # files of the trash

    def observe(self, event: LogEvent) -> None:
        """The trash may end early only at a moment when full drives leave too few others for a new file."""
        if "so the trash ends early" in (event.get("log_format") or ""):
            full = [bool(drive.files.volume.foreign) for drive in self.owner.data_drives()]
            self._ended_early += event["count"]
            if not any(full) or full.count(False) >= DEFAULT_COPIES:
                self.violations.append("the trash ended early, although the drives have room")

    async def run(self) -> None:
        owner, dice = self.owner, Dice(self.world.random("machines"))
        await owner.add_machine(dice.pick([1, 2, 2, 2, 3, 3, 4, 5]), has_ssd=dice.chance(0.3))
        events = EVENTS
        if self.world.seed % 2:
            events += images.EVENTS
            owner.take_image()
        for step in range(STEPS):
            dice = Dice(self.world.random(f"step {step}"))
            await self._work(dice)
            if self._keep is None or step in self._keep:
                event = dice.weighted(events)
                self.world.note(f"step {step}: {event.__name__}")
                self.events[event.__name__.replace("_", " ")] += 1
                with suppress(DFSError):
                    await event(owner, dice.pick(owner.machines), dice)
                await self._watch(dice.pick(PAUSES))
            self._unplug_retired()
        await self.finish(other_side=dice.chance(0.5))

    async def _work(self, dice: Dice) -> None:
        owner = self.owner
        machine = dice.pick(owner.machines)
        self.operations["upload"] += await owner.store(machine, dice.content(dice.pick(LENGTHS)))
        name = dice.pick(list(owner.ledger.files))
        if dice.chance(0.2):
            await owner.delete(machine, name)
        elif dice.chance(0.3):
            await owner.rename(machine, name)
        elif dice.chance(0.1):
            with suppress(DFSError):
                async with owner.client(machine) as client:
                    await client.backups.make()

    async def _watch(self, seconds: float) -> None:
        """Let time pass, in which no last witness of a change may be erased."""
        owner, drives = self.owner, [drive for _, _, drive in self.owner.drives()]
        if owner.ledger.is_whole:
            await owner.sleep(seconds)
            return
        held, contents = owner.held(drives), owner.on_disk(drives)
        await owner.sleep(seconds)
        held, contents = held - owner.held(drives), contents - owner.on_disk(drives)
        held |= {name for name, file in owner.ledger.files.items() if file.content in contents}
        with suppress(DFSError):
            for word in owner.ledger.silently_missing(await owner.names(), held) if held else ():
                self.violations.append(f"the last witness of {word} was erased")

    def _unplug_retired(self) -> None:
        for machine, path, drive in list(self.owner.drives()):
            if (record := record_of(drive)) and record.is_retired:
                self.operations["retire"] += 1
                del machine.drives[path]
                machine.system.mounts.pop(path, None)
                if not machine.drives:
                    machine.cut_power()
                    self.owner.machines.remove(machine)

    async def finish(self, other_side: bool = False) -> None:
        """Mend all, do what `dfs serve` advises, and check what is there.

        :param other_side: the owner first chooses against the served side of a fork.
        """
        owner = self.owner
        self.world.note("step last: all is mended")
        for machine, path, drive in owner.drives():
            drive.files.crash_at(None)
            drive.files.volume.foreign = 0
            if not machine.is_mounted(path):
                machine.mount(path)
        for machine in owner.machines:
            was_left_out, machine.leaves_out = machine.leaves_out, False
            if machine.state is None or was_left_out:
                machine.start()
        await self._come_to_rest(other_side)
        async with owner.client() as client:
            found = await owner.read_all(client)
        self.violations += owner.ledger.violations(found, owner.on_disk(owner.mounted()))
        await self._check_no_step_back()
        erased = await owner.erased() if owner.ledger.is_whole else []
        if len(erased) > (self._ended_early if erased and await owner.problems(ProblemKind.TRASH) else 0):
            self.violations.append(f"{erased} left the trash early, and the owner was not told of all")
        for machine, path, drive in owner.drives():
            if path == machine.metadata and drive.files.exists(f"{ROOT}/{CHUNKS}"):
                self.violations.append(f"the metadata disk {drive.name} has chunks")
        for record in owner.records():
            if record.member_number > STEPS:
                self.violations.append(f"{record.name} has used up {record.member_number} names for its members")
        if not await owner.store(owner.machines[0], b"last"):
            self.violations.append("the cluster is at rest, but takes no upload")

    async def _check_no_step_back(self) -> None:
        """Raises DFSError."""
        owner = self.owner
        for word in owner.ledger.silently_missing(await owner.names(), owner.held(owner.mounted())):
            self.violations.append(f"a drive holds {word}, but it is not served, and no fork was shown")

    async def _come_to_rest(self, other_side: bool) -> None:
        owner, begun = self.owner, self.world.clock.now
        led, has_rebuilt = begun, False
        if not owner.ledger.is_whole:
            await self._watch(2 * DEAD_AFTER)
        for machine in owner.machines:  # its disks have come back
            if machine.state is None and re.search("the recovery failed.*Input/output", "".join(machine.refusals[-1:])):
                machine.start()
        while complaint := await self._complaint():
            now = self.world.clock.now
            if now - begun > SETTLE:
                raise AssertionError(f"the cluster does not come to rest: {complaint}")
            led = led if complaint == NO_LEADER else now
            if now - led > 60.0:
                led = now
                await self._recover()
            elif complaint == FORKED:
                self.operations["fork"] += 1
                await self._watch(DEAD_AFTER)
                await owner.choose(other_side)
                other_side = has_rebuilt = False
            elif complaint == TWINS:
                await self._unplug_twins()
            elif complaint == UNKNOWN and not has_rebuilt:
                has_rebuilt = True
                await owner.rebuild()
            elif complaint == UNKNOWN:
                return
            elif not owner.ledger.is_whole and now - begun > 2 * RIVALS_FRESH:
                self.operations["split brain"] += await owner.reunite()
            await self._watch(5.0)

    async def _recover(self) -> None:
        owner = self.owner
        self.operations["last recovery"] += 1
        if owner.ledger.has_all_bytes and not owner.has_destroyed_a_disk and not self.events["drive is lent"]:
            raise AssertionError("every disk is back, but there is no leader")
        for machine in owner.machines:
            if await owner.health() is None:
                await owner.recover(machine)
        if len(owner.machines) > 1:  # another machine may have recovered long ago, and asks rarely by now
            await self._watch(RIVALS_FRESH)

    async def _unplug_twins(self) -> None:
        with suppress(DFSError):
            await self._watch(DEAD_AFTER)
            if await self.owner.problems(ProblemKind.FORKED):
                return
            await self._check_no_step_back()
            for machine in self.owner.machines:
                if twins := machine.state.unused_twins() if machine.state else []:
                    for twin in twins:
                        del machine.drives[twin.path], machine.system.mounts[twin.path]
                    machine.start()

    async def _complaint(self) -> str:
        """Why the cluster is not at rest, or ""."""
        owner = self.owner
        self._unplug_retired()
        if (health := await owner.health()) is None:
            return NO_LEADER
        kinds = {problem.kind for problem in health.problems}
        if ProblemKind.FORKED in kinds and not owner.ledger.is_whole:
            return FORKED
        if any(machine.state and machine.state.unused_twins() for machine in owner.machines):
            return TWINS
        has_losses = ProblemKind.UNREADABLE in kinds and not owner.ledger.is_whole
        try:
            async with owner.client() as client:
                nodes, seats = await client.operator.nodes(), await client.membership.members()
                coding = await client.folders.coding()
            places = {record.name: machine for machine, _, drive in owner.drives() if (record := record_of(drive))}
            awaited = {node.name for node in nodes if has_losses and node.left_chunks} - places.keys()
            nodes = [node for node in nodes if node.name not in awaited]  # these may have the last copies
            unknown = [each for each in health.problems if each.kind is ProblemKind.UNKNOWN_REPLICAS]
            for node in nodes:  # an old state may have disks that were retired since, or a retirement may be half done
                if node.removing and any(each.subject == node.name for each in unknown):
                    return UNKNOWN  # it is not removed while it holds them
                if node.name not in places or node.state in (NodeState.DRAINING, NodeState.DRAINED):
                    await owner.retire(node.name, 0.0)
                    return f"{node.name} does not leave"
        except DFSError as error:
            return error.message
        allowed = frozenset() if owner.ledger.is_whole else REPORTS
        if has_losses:
            allowed |= LOSSES
        if any(machine.host.wall_offset for machine in owner.machines):
            allowed |= {ProblemKind.CLOCK}
        if problems := [each for each in health.problems if each.kind not in allowed and each.subject not in awaited]:
            return " ".join(each.summary for each in problems)
        if len(nodes) != sum(len(machine.data_paths) for machine in owner.machines):
            return f"only {[node.name for node in nodes]} are in use"
        if (coding.waiting_bytes or coding.is_counting) and ProblemKind.UNREADABLE not in kinds:
            return f"files are not stored as is set: {coding.obstacle}"
        members, drives = seats.members, len(list(owner.drives()))
        voters = [disk_of(member.name) for member in members if member.voter and member.alive]
        spread = len(members), len(voters), len({places.get(name) for name in voters})
        if spread != (*[min(VOTERS, drives)] * 2, min(VOTERS, len(owner.machines))):
            return f"the members are {[member.name for member in members]}"
        if drives > len(nodes) and not is_metadata_disk(disk_of(seats.leader or "")):
            return f"{seats.leader} leads, although there is a metadata disk"
        return UNKNOWN if ProblemKind.UNKNOWN_REPLICAS in kinds else ""


NO_LEADER, FORKED = "there is no leader", "a fork is open"
TWINS, UNKNOWN = "a disk is there twice", "some replicas are unknown"


def run_hunt(seed: int, keep: Collection[int] | None = None, write_trace: Callable[[str], Any] | None = None) -> Result:
    """See World for ``write_trace``."""
    began, world = time.perf_counter(), World(seed, write_trace)
    with LogCheck(world) as logs:
        hunt = Hunt(world, keep)
        logs.observe = hunt.observe
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run()), 3 * 3600.0)
        except (AssertionError, TimedOut, DFSError) as error:
            hunt.violations.append(f"{type(error).__name__}: {error}")
    defects = [each.getTraceback() for machine in hunt.owner.machines for each in machine.defects]
    return result_of(world, began, hunt.events, hunt.operations, [*hunt.violations, *logs.failures, *defects])
