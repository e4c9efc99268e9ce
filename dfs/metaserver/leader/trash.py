"""Decides when the trash purges files before their time, and reports that to the owner.

It has three causes.  The disks need the space (dfs.metaserver.background.space), the owner has set a limit, or the
tables have no space to grow.  In the last case the files with and without a name stay as many as they were when the
space ran out.  So a delete costs the trash nothing, and each new file ends the oldest deleted one.  Ending more would
not help, because tables do not shrink.
"""

from collections import Counter
from typing import NamedTuple

from attrs import evolve, frozen

from dfs.disk.watermarks import Fullness
from dfs.kv.engines import SEMIDBM
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import PurgeTrash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.space import PADDING, Margins, Need
from dfs.metaserver.leader.unfinished import unfinished
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables import queries, space, stored_bytes
from dfs.metaserver.tables.records import Head
from dfs.protocol.messages.space import SPARED_MS, TrashCause, TrashState
from dfs.protocol.redundancy import DEFAULT_COPIES
from dfs.protocol.values import NodeState

MIN_TRASH_FILES = 50_000  # that the trash may hold, however little space the tables have


class Limit(NamedTuple):
    files: int
    cause: TrashCause


def limit(leader: Leader, head: Head) -> Limit | None:
    """The most files that the trash may hold now, and why; None if there is no limit.  The first call that finds the
    tables short of space remembers how many files there are.
    """
    config = leader.services.config
    limits = []
    if config.trash_files is not None:
        limits.append(Limit(config.trash_files, TrashCause.SETTING))
    is_in_memory = config.store == SEMIDBM or leader.services.machine.is_provisional
    if not (is_in_memory or leader.disk_space.is_tight()):
        leader.max_files = None
    elif leader.max_files is None:
        leader.max_files = head.files + head.waiting + head.stand_ins
    if leader.max_files is not None:
        limits.append(Limit(max(MIN_TRASH_FILES, leader.max_files - head.files), TrashCause.TABLES))
    return min(limits, default=None)


@frozen
class OpenEnded:
    """The bytes that unfinished uploads of unknown size hold, such as those from a pipe or in parts.

    Such an upload may yet be refused, and must not have cost another bucket its trash then.  So its bytes count as free
    space for all trash but that of its own top folder.

    :ivar active: by top folder, the bytes of those that are being written.
    :ivar idle: the bytes of the others.
    """

    active: Counter[str]
    idle: int

    @classmethod
    async def count(cls, leader: Leader) -> OpenEnded:
        """Read all unfinished uploads.  Raises DFSError."""
        active = Counter[str]()
        idle = 0
        async for each in unfinished(leader):
            if each.is_idle:
                idle += each.open_ended
            elif each.open_ended:
                active[each.folder] += each.open_ended
        return cls(active, idle)

    def foreign_to(self, folder: str | None) -> int:
        """The active bytes to which the trash of this top folder does not yield.  None stands for the whole trash."""
        return self.active.total() - (0 if folder is None else self.active[folder])

    async def folders_with_trash(self, leader: Leader) -> list[str]:
        """The top folders that have both an active upload and files in the trash.  Raises DFSError."""
        read_stale = leader.services.database.read_stale
        return [folder for folder in self.active if await read_stale(space.trashed_bytes, folder)]


def counted(head: Head) -> int:
    """About what one copy of the bytes that only the trash holds takes of a disk."""
    stored = stored_bytes.total(head)
    return stored.trash + PADDING * stored.trash_contents


def freeable(leader: Leader, head: Head | None) -> int:
    """The most of that which the end of the trash would free, as far as the leader knows."""
    return 0 if head is None else max(0, counted(head) - leader.returning.unfreeable)


def margins_with(leader: Leader, trash: int) -> Margins:
    """The margins of the disks, if the end of the trash frees so many bytes."""
    return Margins(leader.services.roster, leader.views(), trash)


async def will_yield(leader: Leader, need: Need) -> bool:
    """Whether some of the trash will end for a writer that lacks this much space.  Raises DFSError."""
    margins = margins_with(leader, freeable(leader, await leader.head.read_stale()))
    if not margins.for_writer(need):
        return False
    uploads = await OpenEnded.count(leader)
    folders = (None, *await uploads.folders_with_trash(leader))
    return any(margins.without(uploads.foreign_to(folder)).for_writer(need) for folder in folders)


def expects_a_disk(leader: Leader) -> bool:
    """Whether some disk should soon be heard again, as after a reboot or an election.  Its space and its copies are
    missing only for a moment, so the trash ends meanwhile only for a writer that waits.
    """

    def is_expected(view: NodeView) -> bool:
        if view.state is NodeState.SUSPECT:  # one that has trouble answers, and may be avoided for good
            entry = leader.services.roster.entry(view.number)
            return entry is not None and not entry.trouble
        is_unheard = view.state is NodeState.ALIVE and not view.total
        return is_unheard or view.is_awaited or view.state is NodeState.MAINTENANCE

    return any(map(is_expected, leader.views()))


def yields_to_copies(leader: Leader, margins: Margins) -> bool:
    """Whether the trash ends for copies beyond the write quorum.  A chunk without redundancy is a reason only if no
    other disk can take its copy, and the owner has not accepted single copies by a write quorum of 1.
    """
    planner = leader.repair_planner
    accepts_singles = leader.services.config.write_quorum.of(DEFAULT_COPIES) == 1
    single = 0 if accepts_singles else planner.unplaceable_singles()
    return margins.is_worth_the_trash(evolve(planner.debt(), single=single))


def disks_to_keep_free(leader: Leader, margins: Margins, copies: int) -> int:
    """On how many disks the trash keeps space for new files, which should get so many ``copies``."""
    return copies if yields_to_copies(leader, margins) else leader.write_quorum(copies)


async def end_early(leader: Leader, files: tuple[int, ...], cause: TrashCause) -> int:
    """Purge these files from the trash before their time, and return how many were purged.  Raises DFSError."""
    command = PurgeTrash(files, True, cause)
    return (await leader.services.database.propose(command, Changed)).count


async def state(leader: Leader, head: Head) -> TrashState:
    """Describe the trash for the status: its size, its limit, and what cuts it short.  Raises DFSError."""
    read_stale = leader.services.database.read_stale
    files = head.waiting + head.stand_ins
    bound = limit(leader, head) if head.keep_ms > SPARED_MS else None
    threat = None
    if not expects_a_disk(leader) and await _lacks_disks(leader, head):
        threat = TrashCause.DISKS
    elif bound and files > bound.files:
        oldest = await read_stale(queries.next_in_trash, 1)  # none if a restore has spared them all
        threat = bound.cause if oldest else None
    cut = await leader.trash_cut.read_stale()
    is_recent = cut is not None and cut.until_ms > leader.now_ms()
    return TrashState(files, bound.files if bound else None, threat, cut if is_recent else None)


async def _lacks_disks(leader: Leader, head: Head) -> bool:
    """Whether fewer disks have free space than a new file needs for its first copies."""
    roster = leader.services.roster
    alive = [roster.entry(view.number) for view in leader.views() if view.state is NodeState.ALIVE]
    if not (short := sum(roster.fullness(entry) >= Fullness.YIELDING for entry in alive if entry)):
        return False
    copies = (await leader.services.database.read_stale(space.scheme_for, "")).written_copies
    return len(alive) - short < disks_to_keep_free(leader, margins_with(leader, freeable(leader, head)), copies)
