"""One seed of ``dfs sim --focus serve``: events happen, then all is mended, and the cluster must come to rest."""

from __future__ import annotations

import math
import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any

from twisted.internet.defer import Deferred

from dfs.client.errors import DFSError
from dfs.protocol.messages import ProblemKind
from dfs.protocol.values import NodeState
from dfs.raft.survivor import LogEnd, epoch_of
from dfs.runtime.local_cluster import CHUNKS, METADATA, disk_of, is_metadata_disk
from dfs.serve.members import VOTERS
from dfs.simulation.checks.logs import LogCheck
from dfs.simulation.serve.drives import ROOT, Drive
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


class Hunt:
    """:param keep: the numbers of the steps whose events happen; None is all."""

    def __init__(self, world: World, keep: Collection[int] | None = None) -> None:
        self.world, self.owner, self._keep = world, Owner(world), keep
        self.events: Counter[str] = Counter()
        self.operations: Counter[str] = Counter()
        self.violations: list[str] = []

    async def run(self) -> None:
        owner, dice = self.owner, Dice(self.world.random("machines"))
        await owner.add_machine(dice.pick([1, 2, 2, 2, 3, 3, 4, 5]), has_ssd=dice.chance(0.3))
        for step in range(STEPS):
            dice = Dice(self.world.random(f"step {step}"))
            await self._work(dice)
            if self._keep is None or step in self._keep:
                event = dice.weighted(EVENTS)
                self.world.note(f"step {step}: {event.__name__}")
                self.events[event.__name__.replace("_", " ")] += 1
                with suppress(DFSError):
                    await event(owner, dice.pick(owner.machines), dice)
                await owner.sleep(dice.pick(PAUSES))
            self._unplug_retired()
        await self.finish()

    async def _work(self, dice: Dice) -> None:
        owner = self.owner
        machine = dice.pick(owner.machines)
        self.operations["upload"] += await owner.store(machine, dice.content(dice.pick(LENGTHS)))
        if dice.chance(0.2):
            await owner.delete(machine, dice.pick(list(owner.ledger.files)))

    def _unplug_retired(self) -> None:
        for machine, path, drive in list(self.owner.drives()):
            if (record := record_of(drive)) and record.is_retired:
                self.operations["retire"] += 1
                del machine.drives[path]
                machine.system.mounts.pop(path, None)
                if not machine.drives:
                    machine.cut_power()
                    self.owner.machines.remove(machine)

    async def finish(self) -> None:
        """Mend all, do what `dfs serve` advises, and check what is there."""
        owner = self.owner
        self.world.note("step last: all is mended")
        epochs = {record.member_epoch for record in owner.records() if record.member}
        before = {drive: drive.logs() for _, _, drive in owner.drives()}
        for machine, path, drive in owner.drives():
            drive.files.crash_at(None)
            drive.files.volume.foreign = 0
            if not machine.is_mounted(path):
                machine.mount(path)
        for machine in owner.machines:
            was_left_out, machine.leaves_out = machine.leaves_out, False
            if machine.state is None or was_left_out:
                machine.start()
        await self._come_to_rest()
        async with owner.client() as client:
            final = await owner.epoch(client)
            self.violations += owner.ledger.violations(final, await owner.read_all(client))
        self._check_histories(final, epochs)
        for machine, path, drive in owner.drives():
            if path == machine.metadata and drive.files.exists(f"{ROOT}/{CHUNKS}"):
                self.violations.append(f"the metadata disk {drive.name} has chunks")
        self._check_set_aside(final, before)
        if not await owner.store(owner.machines[0], b"last"):
            self.violations.append("the cluster is at rest, but takes no upload")
        self.operations["recovery"] += len(owner.ledger.origins)

    async def _come_to_rest(self) -> None:
        owner, begun = self.owner, self.world.clock.now
        led = begun
        while complaint := await self._complaint():
            now = self.world.clock.now
            if now - begun > SETTLE:
                raise AssertionError(f"the cluster does not come to rest: {complaint}")
            led = led if complaint == NO_LEADER else now
            if now - led > 60.0:
                led = now
                self.operations["last recovery"] += 1
                if not owner.has_destroyed_a_disk:
                    raise AssertionError("every disk is back, but there is no leader")
                for machine in owner.machines:
                    if await owner.health() is None:
                        await owner.recover(machine)
            await owner.sleep(5.0)

    async def _complaint(self) -> str:
        """Why the cluster is not at rest, or ""."""
        owner = self.owner
        self._unplug_retired()
        if (health := await owner.health()) is None:
            return NO_LEADER
        try:
            async with owner.client() as client:
                nodes, seats = await client.operator.nodes(), await client.membership.members()
                coding = await client.folders.coding()
            places = {record.name: machine for machine, _, drive in owner.drives() if (record := record_of(drive))}
            for node in nodes:  # an old state may have disks that were retired since, or a retirement may be half done
                if node.name not in places or node.state in (NodeState.DRAINING, NodeState.DRAINED):
                    await owner.retire(node.name, 0.0)
                    return f"{node.name} does not leave"
        except DFSError as error:
            return error.message
        allowed = frozenset() if owner.ledger.is_whole and len(owner.ledger.origins) < 2 else REPORTS
        if any(machine.host.wall_offset for machine in owner.machines):
            allowed |= {ProblemKind.CLOCK}
        if problems := [each.summary for each in health.problems if each.kind not in allowed]:
            return " ".join(problems)
        if len(nodes) != sum(len(machine.data_paths) for machine in owner.machines):
            return f"only {[node.name for node in nodes]} are in use"
        if coding.waiting_bytes or coding.is_counting:
            return f"files are not stored as is set: {coding.obstacle}"
        members, drives = seats.members, len(list(owner.drives()))
        voters = [disk_of(member.name) for member in members if member.voter and member.alive]
        spread = len(members), len(voters), len({places.get(name) for name in voters})
        if spread != (*[min(VOTERS, drives)] * 2, min(VOTERS, len(owner.machines))):
            return f"the members are {[member.name for member in members]}"
        if drives > len(nodes) and not is_metadata_disk(disk_of(seats.leader or "")):
            return f"{seats.leader} leads, although there is a metadata disk"
        return ""

    def _check_histories(self, final: int, epochs: Collection[int]) -> None:
        """:param epochs: those of which a member was left when the events ended."""
        if final < max(epochs, default=0):
            self.violations.append(f"the history {final} has won over the later {max(epochs)}")
        for record in self.owner.records():
            if record.member_number > STEPS:
                self.violations.append(f"{record.name} has used up {record.member_number} names for its members")

    def _check_set_aside(self, final: int, before: Mapping[Drive, Mapping[str, LogEnd]]) -> None:
        """Each history that was given up has a folder that can be read, and no such folder changes.

        :param before: the logs on each drive when the events ended.
        """
        after = {drive: drive.logs() for drive in before}
        for drive, logs in before.items():
            for name in logs.keys() - {METADATA}:
                if after[drive].get(name) != logs[name]:
                    self.violations.append(f"{name} on {drive.name} has changed or is gone")
        kept = {epoch_of(end.term) for logs in after.values() for name, end in logs.items() if name != METADATA}
        promised = self.owner.ledger.promised_until
        for epoch in sorted({epoch_of(logs[METADATA].term) for logs in before.values() if METADATA in logs}):
            if all(promised(each, epoch) < math.inf for each in (final, *kept)):
                self.violations.append(f"nothing is kept of the history {epoch}")


NO_LEADER = "there is no leader"


def run_hunt(seed: int, keep: Collection[int] | None = None, write_trace: Callable[[str], Any] | None = None) -> Result:
    """See World for ``write_trace``."""
    began, world = time.perf_counter(), World(seed, write_trace)
    with LogCheck(world) as logs:
        hunt = Hunt(world, keep)
        try:
            world.run_until(Deferred.fromCoroutine(hunt.run()), 3 * 3600.0)
        except (AssertionError, TimedOut, DFSError) as error:
            hunt.violations.append(f"{type(error).__name__}: {error}")
    defects = [each.getTraceback() for machine in hunt.owner.machines for each in machine.defects]
    return result_of(world, began, hunt.events, hunt.operations, [*hunt.violations, *logs.failures, *defects])
