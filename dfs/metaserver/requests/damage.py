"""Handles reports of damaged replicas and failing disks, and decides what becomes of quarantined replicas.

A chunk server's word is proof only of the replica whose number it names: a record of a higher number, or of another
generation, stays.  A client's word is a hint: the node reads its replica again.  Every member hears how the disks
do, so a new leader avoids what the old one avoided.

Before bytes in quarantine are deleted, survivors are counted, never assumed: a replica counts only at another node,
recorded there, alive now, and of a node whose whole inventory this leader has seen.  What metadata does not know is
kept, what is of another history is kept, and nothing is deleted once a node holds what this history never issued.

The exception is a replica that metadata itself had trimmed, after it had verified the others.  Metadata has no record
of it from then on, so no order follows when its file ends.  It goes when its time is over.
"""

from collections.abc import Callable, Collection

from twisted.logger import Logger

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import Lost, NoteEvent, RemoveReplicas
from dfs.metaserver.cluster.disk_alarms import disk_alarm
from dfs.metaserver.healing.verifications import VERIFY_TIMEOUT
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages import DamageKind, Done, EventKind, JobKind, QuarantineVerdict
from dfs.protocol.redundancy import piece_name
from dfs.protocol.values import Generation, NodeState, may_delete

_log = Logger()

MAX_NAME = 150  # characters of a name in an event

_WORDS = {
    DamageKind.CORRUPT: "is corrupt",
    DamageKind.UNREADABLE: "cannot be read",
    DamageKind.MISSING: "is missing",
}


class DamageRequests:
    """Handles reports of damage and health, and decides on quarantined replicas.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    :param leader: the same, or None.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], leader: Callable[[], Leader | None]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._leader = leader

    async def report_damage(self, peer: PeerInfo, report: m.ReportDamage) -> Done:
        """Handle a chunk server's report of a damaged replica.  Raises DFSError."""
        leader = self._leading()
        name = self._services.roster.name(report.node)
        self._services.roster.check_speaker(peer, report.node, report.incarnation)
        found = await self._database.read_stale(find, report)
        leader.check()
        _log.error(
            "{node}: {piece} of {file} (file {file_id}, generation {generation}) {what} at offset {offset}",
            node=name,
            piece=piece_name(report.index),
            file=repr(found.file) if found.file else "no committed file",
            file_id=report.file_id,
            generation=report.generation,
            what=_WORDS[report.kind],
            offset=report.offset,
        )

        if found.recorded is not None:
            lost = Lost(report.file_id, report.index, found.recorded)
            await self._database.propose(RemoveReplicas(report.node, report.number, (lost,)), Changed)
            leader.check()
            leader.wake(PeriodicJob.REPAIR)
            await self._database.propose(_event(report, found), Changed)
            leader.check()
        return Done()

    async def report_corrupt(self, request: m.ReportCorrupt) -> Done:
        """Handle a client's report of bad bytes: order the node to verify its replica, if that is recorded there."""
        leader = self._leading()
        node = self._services.roster.find(request.node)
        if node is None:
            raise BadRequest(f"there is no chunk server {request.node!r}")
        chunk = await self._database.read(queries.copies, request.file_id, request.index)
        leader.check()
        if chunk is not None and chunk.generation == request.generation and node in chunk.nodes:
            verify(leader, node, request.file_id, request.index, request.generation, is_hint=True)
        return Done()

    async def report_health(self, peer: PeerInfo, report: m.ReportHealth) -> Done:
        roster = self._services.roster
        alarms = self._services.alarms
        roster.check_speaker(peer, report.node, report.incarnation)
        roster.health(report)
        roster.keep_report(report)
        name = peer.name  # a member that has just joined may not know its number yet
        if message := disk_alarm(name, report, self._services.config.dead_after):
            alarms.set(m.ProblemKind.DISK, name, message, server=report.node)
        else:
            alarms.clear(m.ProblemKind.DISK, name)  # also that of the disk which this one has replaced
        leader = self._leader()
        if leader is not None and leader.loaded:
            leader.node_changed(report.node)
        return Done()

    async def judge_quarantined(self, peer: PeerInfo, request: m.JudgeQuarantined) -> m.QuarantineJudged:
        """Tell a chunk server what to do with its quarantined replicas, by a linearizable read.  Raises DFSError."""
        leader = self._leading()
        roster = self._services.roster
        roster.check_speaker(peer, request.node, request.incarnation)
        alive = frozenset(number for number in roster.numbers() if leader.state(number) is NodeState.ALIVE)
        proven = frozenset(filter(leader.may_delete, alive))
        verdicts = await self._database.read(quarantine_verdicts, request, alive, proven)
        leader.check()
        return m.QuarantineJudged(verdicts)


def verify(
    leader: Leader, node: int, file_id: int, index: int, generation: int, is_hint: bool, sha256: bytes = bytes(32)
) -> None:
    """Order a node to verify its replica, because a client (``is_hint``) or a chunk server saw bad bytes."""
    now = leader.services.seconds()
    number = leader.verifications.ask(node, (file_id, index, generation), is_hint, now)
    if number is not None:
        leader.jobs.put(
            node, make_job(number, JobKind.VERIFY, file_id, index, generation, 0, sha256), now + VERIFY_TIMEOUT
        )


# ---- damage


@record
class _Found:
    """What the tables record of a damaged replica.  ``file`` is its file's name, or "" if that is not committed (any
    more).  ``recorded`` is the number under which this very replica is recorded, or None.  ``length`` is the replica's.
    """

    file: str
    recorded: int | None
    length: int = 0


def find(store: IKeyValueStore, report: m.ReportDamage) -> _Found:
    """Read what the tables record of a damaged replica."""
    try:
        name = queries.get_file(store, None, report.file_id).name
    except FileNotFound:
        name = ""
    chunk = queries.chunk(store, report.file_id, report.index)
    record = queries.replica(store, report.node, report.file_id, report.index)
    if record is None or chunk is None or chunk.generation != report.generation:
        return _Found(name, None)
    return _Found(name, record.number if record.number <= report.number else None, record.length)


def _event(report: m.ReportDamage, found: _Found) -> NoteEvent:
    """The event for one damaged replica: its file, its chunk, and the offset of the bad bytes."""
    file = repr(found.file[:MAX_NAME]) if found.file else "no committed file"
    where = "" if report.offset is None else f" at offset {report.offset}"
    detail = f"{piece_name(report.index)} of {file} {_WORDS[report.kind]}{where}"
    return NoteEvent(int(EventKind.REPLICA_LOST), report.node, 1, found.length, detail)


# ---- quarantine


def quarantine_verdicts(
    store: IKeyValueStore, request: m.JudgeQuarantined, alive: Collection[int], proven: Collection[int]
) -> tuple[QuarantineVerdict, ...]:
    """
    Decide for each quarantined replica whether it is kept, served again, or deleted.

    :param alive: nodes that are alive.
    :param proven: those whose replicas count as survivors.
    """
    head = queries.head(store)
    issued = Generation(head.generation if head is not None else 0)
    return tuple(_verdict_on(store, request.node, issued, each, alive, proven) for each in request.replicas)


def _verdict_on(
    store: IKeyValueStore,
    node: int,
    issued: Generation,
    aside: m.SetAside,
    alive: Collection[int],
    proven: Collection[int],
) -> QuarantineVerdict:
    """Decide whether one quarantined replica is kept, served again, or deleted."""
    if not may_delete(issued, aside.generation):
        return QuarantineVerdict.KEEP

    may_go = aside.expired and node in proven
    if queries.garbage(store, aside.file_id) is not None:
        return QuarantineVerdict.DELETE if may_go else QuarantineVerdict.KEEP

    # A trimmed replica is not on the record, so no order to delete it follows when its file ends.
    copies = queries.in_force(store, aside.file_id, aside.index)
    if copies is None and aside.was_trimmed and not queries.is_known(store, aside.file_id):
        return QuarantineVerdict.DELETE if may_go else QuarantineVerdict.KEEP
    if copies is None or aside.generation > copies.generation:
        return QuarantineVerdict.KEEP

    alive_elsewhere = sum(other in alive for other in copies.nodes if other != node)
    is_needed_here = node not in copies.nodes and alive_elsewhere < copies.wanted
    if is_needed_here and _is_wanted(aside, copies):
        return QuarantineVerdict.ADMIT

    # The reporting node counts as a survivor only with another piece of the chunk.
    counted = [each for each in proven if each != node or copies.index != aside.index or each in copies.others]
    if may_go and copies.is_whole_on(counted):
        return QuarantineVerdict.DELETE
    return QuarantineVerdict.KEEP


def _is_wanted(aside: m.SetAside, copies: ChunkCopies) -> bool:
    """Whether a quarantined replica is intact and has the committed bytes."""
    reported = (aside.index, aside.generation, aside.length, aside.sha256)
    return aside.whole and reported == (copies.index, copies.generation, copies.length, copies.sha256)
