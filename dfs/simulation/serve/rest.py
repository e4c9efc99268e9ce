"""The end of a run: the owner inspects every machine, and does what status or the log advises, until the cluster is at
rest, with nothing left to do.
"""

import enum
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress

from dfs.client.errors import DFSError
from dfs.health import Health
from dfs.protocol.messages import NodeInfo, ProblemKind
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import disk_of, is_metadata_disk, is_witness
from dfs.simulation.serve.clones import remove_clones, unused_clones
from dfs.simulation.serve.drives import CAPACITY
from dfs.simulation.serve.holdings import record_of
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner

VOTERS = 3
LEAVING = (NodeState.DRAINING, NodeState.DRAINED)
REST_TIMEOUT = 400.0
"""Virtual seconds from the end of the events until the cluster must be at rest."""

POLL_INTERVAL = 3.0
LEADER_TIMEOUT = 30.0
"""Seconds without any leader, after which the owner takes the missing members for lost."""

MEETING_TIMEOUT = 75.0
"""Seconds in which machines that can reach each other must have found each other."""

REPORTS = frozenset((ProblemKind.METADATA_SET_ASIDE, ProblemKind.UNKNOWN_REPLICAS))
"""What may be left of a history that a recovery has given up."""

LOSSES = frozenset((ProblemKind.UNREADABLE, ProblemKind.HEALING, ProblemKind.CONVERSION))
"""What follows if an older state names files whose bytes are gone.  The ledger says which may be."""

type Work = Callable[[ServedMachine], Awaitable[None]]


class Unrest(enum.Enum):
    """A reason why the cluster is not at rest that needs a step by the owner."""

    NO_LEADER = "a machine has no leader"
    FORKED = "a fork is open"
    CLONES = "a disk is there twice"
    UNKNOWN = "some replicas are unknown"


class Rest:
    """Follows the product's advice until the cluster is at rest.  All faults of drives and links must have ended.

    :param operations: counts what the owner types.
    :param has_trash_ended_early: tells whether full drives have ended the trash, which status shows for a day.
    """

    def __init__(self, owner: Owner, operations: Counter[str], has_trash_ended_early: Callable[[], bool]) -> None:
        self._owner = owner
        self._operations = operations
        self._has_trash_ended_early = has_trash_ended_early
        self._health: dict[ServedMachine, Health | None] = {}

    async def reach(self, other_branch: bool, work: Work | None) -> None:
        """Poll the cluster, and follow its advice, until it is at rest.  Raises AssertionError after REST_TIMEOUT.

        :param other_branch: the owner first chooses against the served branch of a fork.
        :param work: what the clients of a machine do while it shows a fork.
        """
        owner = self._owner
        clock = owner.world.clock
        begun = led_at = clock.now
        has_rebuilt = False
        while unrest := await self._unrest():
            if clock.now - begun > REST_TIMEOUT:
                reason = unrest.value if isinstance(unrest, Unrest) else unrest
                raise AssertionError(f"the cluster does not come to rest: {reason}")
            if unrest is not Unrest.NO_LEADER:
                led_at = clock.now

            if unrest is Unrest.NO_LEADER:
                timeout = MEETING_TIMEOUT if any(self._health.values()) else LEADER_TIMEOUT
                if clock.now - led_at > timeout:
                    await self._recover()
                    led_at = clock.now
            elif unrest is Unrest.FORKED:
                if work is not None:
                    await work(self._showing(ProblemKind.FORKED)[0])
                await self._choose(other_branch)
                other_branch = has_rebuilt = False
            elif unrest is Unrest.CLONES:
                await self._unplug_clones()
            elif unrest is Unrest.UNKNOWN and has_rebuilt:
                return
            elif unrest is Unrest.UNKNOWN:
                with suppress(DFSError):
                    await owner.rebuild()
                    has_rebuilt = True
            elif not owner.ledger.is_whole and clock.now - begun > MEETING_TIMEOUT:
                self._operations["split brain"] += await owner.reunite()
            await owner.sleep(POLL_INTERVAL)

    # ---- steps

    async def _recover(self) -> None:
        owner = self._owner
        self._operations["last recovery"] += 1
        if not owner.may_need_recovery:
            raise AssertionError("every disk is back, but there is no leader")
        for machine in owner.machines:
            refusals = len(machine.refusals)
            if await owner.recover_if_advised(machine) and len(machine.refusals) == refusals:
                return

    async def _choose(self, other_branch: bool) -> None:
        """End a fork by choosing a branch.  A pause before that gives the product time to do what it must not do while
        a fork is open.
        """
        self._operations["fork"] += 1
        await self._owner.sleep(DEAD_AFTER)
        await self._owner.inspect_machines()
        for machine in self._showing(ProblemKind.FORKED):
            if await self._owner.choose(other_branch, machine):
                return

    async def _unplug_clones(self) -> None:
        """Have the owner remove the clones of one machine, if they stay unused."""
        await self._owner.sleep(DEAD_AFTER)
        if await self._unrest() is not Unrest.CLONES:
            return
        for machine, health in self._health.items():
            if health is not None and unused_clones(machine):
                await remove_clones(self._owner, machine, health)
                return

    # ---- looking

    def _showing(self, kind: ProblemKind) -> list[ServedMachine]:
        """Return the machines whose latest status had a problem of this kind."""
        return [
            machine
            for machine, health in self._health.items()
            if health is not None and any(problem.kind is kind for problem in health.problems)
        ]

    async def _unrest(self) -> Unrest | str:
        """Poll all machines, and return why the cluster is not at rest, or "" if it is."""
        owner = self._owner
        self._operations["retire"] += owner.shelve_retired()
        for machine in owner.machines:
            if machine.state is None:  # as its service manager would
                machine.start()
        serving = await owner.inspect_machines()
        self._health = {each: await owner.health(each) if each in serving else None for each in owner.machines}

        if self._showing(ProblemKind.FORKED) and not owner.ledger.is_whole:
            return Unrest.FORKED
        if not all(self._health.values()):
            return Unrest.NO_LEADER
        if any(machine.state and machine.state.namesakes() for machine in owner.machines):
            return "a disk is not served, because another one has its name"
        if any(map(unused_clones, owner.machines)):
            return Unrest.CLONES
        if self._showing(ProblemKind.UNKNOWN_REPLICAS) and owner.ledger.is_whole:
            return "replicas are unknown, although no drive was put back"

        try:
            for machine, health in self._health.items():
                if health is None:
                    continue
                if problem := await self._problem_at(machine, health):
                    return problem
        except DFSError as error:
            return error.message

        if paths := [path for machine in owner.machines for path in _failed_disks(machine)]:
            return f"{paths} are not served again"
        if any(health and health.healing and health.healing.owed_inventories for health in self._health.values()):
            return "status is still counting the data on a disk"
        return Unrest.UNKNOWN if self._showing(ProblemKind.UNKNOWN_REPLICAS) else ""

    async def _problem_at(self, at: ServedMachine, health: Health) -> Unrest | str:
        """Return what is wrong with the cluster as seen from this machine, or "".  Advice to undrain, retire or discard
        is followed on the way.  Raises DFSError.
        """
        owner = self._owner
        async with owner.client(at) as client:
            nodes = await client.operator.nodes()
            membership = await client.membership.members()
            coding = await client.folders.coding()

        machine_of = {record.name: machine for machine, _, drive in owner.drives() if (record := record_of(drive))}
        has_losses = not owner.ledger.is_whole and any(each.kind is ProblemKind.UNREADABLE for each in health.problems)
        awaited = {node.name for node in nodes if has_losses and node.left_chunks} - machine_of.keys()
        nodes = [node for node in nodes if node.name not in awaited]  # these may have had the last copies

        unknown = {each.subject for each in health.problems if each.kind is ProblemKind.UNKNOWN_REPLICAS}
        if any(node.removing and node.name in unknown for node in nodes):
            return Unrest.UNKNOWN  # it is not removed while it holds them
        stuck = _advised(health, "dfs", "node", "undrain")
        if stuck and not owner.ledger.is_whole:
            await owner.undrain(at, stuck[0])  # a recovery may have raised the number of copies
            return f"the drain of {stuck[0]} is stuck"
        if leaving := self._next_to_retire(nodes, health, set(machine_of)):
            await owner.retire(leaving, 0.0)
            return f"{leaving} does not leave"

        allowed = self._allowed_problems(has_losses)
        problems = [each for each in health.problems if each.kind not in allowed and each.subject not in awaited]
        if problems:
            return " ".join(each.summary for each in problems)
        data_disks = sum(len(machine.data_paths) for machine in owner.machines)
        if len(nodes) != data_disks:
            await self._clear_removed_disks(nodes, health)
            return f"only {[node.name for node in nodes]} are in use"
        is_converting = coding.waiting_bytes or coding.is_counting
        if is_converting and not has_losses:
            return f"files are not stored as is set: {coding.obstacle}"

        drives = len(list(owner.drives()))
        voters = [disk_of(member.name) for member in membership.members if member.voter and member.alive]
        has_all_members = len(membership.members) == len(voters) == min(VOTERS, drives)
        is_spread = len({machine_of.get(name) for name in voters}) == min(VOTERS, len(owner.machines))
        if not (has_all_members and is_spread):
            return f"the members are {[member.name for member in membership.members]}"
        if is_witness(disk_of(membership.leader or "")):
            return f"the witness {membership.leader} leads"
        has_metadata_disk = drives > len(nodes) + owner.has_witness
        if has_metadata_disk and not is_metadata_disk(disk_of(membership.leader or "")):
            return f"{membership.leader} leads, although there is a metadata disk"
        return ""

    async def _clear_removed_disks(self, nodes: list[NodeInfo], health: Health) -> None:
        """Discard the metadata folders on removed disks, as status advises.  Such a disk is not retired while that
        folder lies on it.
        """
        names = {node.name for node in nodes}
        await self._owner.discard(health, lambda drive: bool((record := record_of(drive)) and record.name not in names))

    def _next_to_retire(self, nodes: list[NodeInfo], health: Health, present: set[str]) -> str:
        """Return a disk whose `dfs retire` has not ended in this state, or a missing one that status says to retire; or
        "".
        """
        advised = _advised(health, "dfs", "retire")
        for node in nodes:
            is_missing = node.name not in present
            is_unfinished = node.name in self._owner.retiring and (is_missing or node.state in LEAVING)
            if is_unfinished or (is_missing and node.name in advised):
                return node.name
        return ""

    def _allowed_problems(self, has_losses: bool) -> set[ProblemKind]:
        owner = self._owner
        allowed = set() if owner.ledger.is_whole else set(REPORTS)
        if has_losses:
            allowed |= LOSSES
        if any(machine.host.wall_offset for machine in owner.machines):
            allowed.add(ProblemKind.CLOCK)
        if owner.has_started_a_clone:  # the leader shows that until the real disk registers again
            allowed.add(ProblemKind.CLONE)
        if any(machine.capacity < CAPACITY for machine in owner.machines):
            allowed.add(ProblemKind.FULL)
        if self._has_trash_ended_early():
            allowed.add(ProblemKind.TRASH)
        return allowed


def _advised(health: Health, *argv: str) -> list[str]:
    """Return the further arguments of each command that status advises and that begins with ``argv``."""
    commands = [command for problem in health.problems for step in problem.advice for command in step.commands]
    return [name for command in commands if command[: len(argv)] == argv for name in command[len(argv) :]]


def _failed_disks(machine: ServedMachine) -> list[str]:
    """The disks that `dfs serve` has found failed and has not taken back.  The leader may not have noticed yet."""
    return [disk.path for disk, _ in machine.state.in_use() if disk.problem] if machine.state else []
