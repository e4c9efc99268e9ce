"""The roster of chunk servers: the address, free space and load that this metadata server last heard from each.

These are local hints, never replicated, and no decision about data rests on them alone: placement and status read them.
Heartbeats go to every metadata server, so a follower has them too, and a new leader places well from its first moment.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping

from attrs import define, field

from dfs.disk.probe import DiskState
from dfs.disk.watermarks import Fullness, Watermarks, WatermarksOf, watermarks_of
from dfs.metaserver.cluster.distances import Distances
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.racks import place_of
from dfs.metaserver.tables.records import NodeAdminRecord, NodeRecord, Standing
from dfs.protocol.errors import Forbidden
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_CHUNK_SERVERS
from dfs.protocol.messages import ChunkServerInfo, DiskInfo, Heartbeat, Register, ReportHealth
from dfs.protocol.messages.keys import RingHolder
from dfs.protocol.values import CHUNK_SIZE, NodeNumber, NodeState, Target


def _machine(record: NodeRecord) -> str:
    """The host of a node's address, or "" for a dead node, which shares its machine with no other."""
    return "" if record.standing == Standing.DEAD else record.machine


@define
class ChunkServerEntry:
    """
    What is known about one chunk server.  ``heard`` is monotonic seconds, None before its first heartbeat to this
    process; ``promised`` counts the transfers that it was given since, and ``promised_bytes`` what they will take.
    ``trouble``: why its disk is to be avoided, "" for nothing.  ``available``, ``is_freeing``, ``sync_us`` and
    ``is_busy`` are as in Heartbeat.
    ``pause``: the seconds after ``heard`` in which it was told to send no heartbeat.
    """

    record: NodeRecord
    life: NodeAdminRecord = field(factory=NodeAdminRecord)
    heard: float | None = None
    pause: float = 0.0
    total: int = 0
    available: int = 0
    is_freeing: bool = False
    sync_us: int = 0
    is_busy: bool = False
    used: int = 0
    chunks: int = 0
    quarantined: int = 0
    streams: int = 0
    promised: int = 0
    promised_bytes: int = 0
    trouble: str = ""
    scrubbed: int = 0
    to_scrub: int = 0
    quarantined_bytes: int = 0
    clients: int = 0
    client_rate: int = 0
    ring: int = 0
    disk: DiskInfo | None = None

    @property
    def device(self) -> tuple[str, int]:
        """A key that is equal for nodes that share a file system."""
        return self.record.machine, 0 if self.disk is None else self.disk.device

    @property
    def disk_state(self) -> DiskState:
        """The state of the node's disk.  It is SOUND until the node reports otherwise."""
        return DiskState.SOUND if self.disk is None else self.disk.state


class Opinions:
    """Gives the state of each node as this server sees it.  A state is computed only on demand, because there may be
    thousands.  Any thread may use this.

    :ivar slow: the nodes whose disks are slow.
    """

    def __init__(
        self, entries: Mapping[int, ChunkServerEntry], state_of: Callable[[int], NodeState], slow: frozenset[int]
    ) -> None:
        self.slow = slow
        self._entries = entries
        self._state_of = state_of

    def get(self, number: int, default: NodeState) -> NodeState:
        """The state of a node, or ``default`` if the node is unknown."""
        return self._state_of(number) if number in self._entries else default


class Roster:
    """Holds the last known state of each chunk server, by node number.  It is bounded, because nodes register only with
    the cluster's key.

    :ivar changed: nodes whose weight in placement may have changed; the reader empties it.
    :ivar full: the nodes with sound disks that have no space for uploads, by their latest report.
    :ivar stopped: the nodes that are in maintenance because their machine has stopped in order.
    :ivar tables: the length of the metadata tables, with which the watermarks of the disks grow.
    :ivar bad_paths: by reporter and node, the rate of a BadPath.
    :ivar slow: the nodes that count as slow by these reports.
    :ivar slow_disks: the nodes that count as slow by their sync times (dfs.metaserver.cluster.slow_disks).
    """

    def __init__(self, suspect_after: float, watermarks: WatermarksOf = watermarks_of) -> None:
        self._suspect_after = suspect_after
        self._watermarks = watermarks
        self.tables = 0
        self._entries: dict[int, ChunkServerEntry] = {}
        self._machines: dict[str, set[int]] = {}  # host -> its nodes that are not dead
        self._reports: dict[int, ReportHealth] = {}  # the latest of each node
        self.distances = Distances()
        self.changed: set[int] = set()
        self.full: set[int] = set()
        self.stopped: set[int] = set()
        self._in_maintenance: set[int] = set()
        self.bad_paths: dict[int, dict[int, int]] = {}
        self.slow: set[int] = set()
        self.slow_disks: frozenset[int] = frozenset()

    def __contains__(self, number: object) -> bool:
        return number in self._entries

    def numbers(self) -> tuple[int, ...]:
        return tuple(self._entries)

    def entry(self, number: int) -> ChunkServerEntry | None:
        return self._entries.get(number)

    def name(self, number: int) -> str:
        """A node's name for messages, or "node N" if it is no longer known."""
        entry = self._entries.get(number)
        return entry.record.name if entry is not None else f"node {number}"

    def check_speaker(self, peer: PeerInfo, number: int, incarnation: bytes) -> None:
        """Raise Forbidden unless a request is about the data folder that its sender proved when it connected."""
        entry = self._entries.get(number)
        is_other = entry is not None and entry.record.incarnation != incarnation
        if peer.incarnation != incarnation or is_other:
            raise Forbidden(f"{peer.name} sent a report for another node's folder")

    def locate(self, number: int, peer: PeerInfo) -> None:
        """Note from where a node has connected."""
        if entry := self._entries.get(number):
            self.distances.note(number, peer, entry.record.rack)

    def recorded(self, number: int, record: NodeRecord, life: NodeAdminRecord | None = None) -> None:
        """Update a node's entry from its records in the tables."""
        entry = self._entries.get(number)
        former = entry.record if entry is not None else None
        if former is None or (former.rack, former.standing) != (record.rack, record.standing):
            self.changed.add(number)
        if former is None or _machine(former) != _machine(record):
            self._leave_machine(number)
            self._join_machine(number, record)
        if entry is not None:
            entry.record = record
        elif len(self._entries) < MAX_CHUNK_SERVERS:
            entry = self._entries[number] = ChunkServerEntry(record)
        if entry is not None and life is not None:
            entry.life = life

        self.stopped.discard(number)
        self._in_maintenance.discard(number)
        if entry is not None and record.standing == Standing.MAINTENANCE:
            self._in_maintenance.add(number)
            if entry.life.is_awaited:
                self.stopped.add(number)

    def forget(self, number: int) -> None:
        """Drop a node that is no longer in the tables."""
        self.changed.add(number)
        self._leave_machine(number)
        self._entries.pop(number, None)
        self.full.discard(number)
        self.stopped.discard(number)
        self._in_maintenance.discard(number)
        self._reports.pop(number, None)
        self.bad_paths.pop(number, None)
        self.distances.forget(number)

    def keep(self, numbers: Collection[int]) -> None:
        """Drop all nodes except ``numbers``."""
        for number in self._entries.keys() - set(numbers):
            self.forget(number)

    def _leave_machine(self, number: int) -> None:
        if number not in self._entries:
            return
        machine = _machine(self._entries[number].record)
        nodes = self._machines.get(machine, set())
        nodes.discard(number)
        self.changed.update(nodes)
        if not nodes:
            self._machines.pop(machine, None)

    def _join_machine(self, number: int, record: NodeRecord) -> None:
        if machine := _machine(record):
            nodes = self._machines.setdefault(machine, set())
            self.changed.update(nodes)
            nodes.add(number)

    def machine_peers(self, number: int) -> frozenset[int]:
        """The other nodes that run on the same machine as this one."""
        return frozenset(self._machines.get(_machine(self._entries[number].record), ())) - {number}

    def living_on(self, host: str) -> frozenset[int]:
        """The nodes of a machine that are not recorded as dead."""
        return frozenset(self._machines.get(host, ()))

    def away(self) -> set[int]:
        """The nodes that are stopped, or whose whole machine the owner has put into maintenance."""
        return self.stopped.union(*(nodes for nodes in self._machines.values() if nodes <= self._in_maintenance))

    def survivors(self) -> int | None:
        """How many nodes are neither recorded as dead nor :meth:`away`.  None if that holds for all nodes."""
        living = sum(map(len, self._machines.values()))
        if self._in_maintenance:
            living -= len(self.away())
        return living if living < len(self._entries) else None

    def disks_with_space(self) -> list[int]:
        """For each machine, how many of its disks are not known to be full.  Dead ones count: they may return."""
        records = (entry.record for number, entry in self._entries.items() if number not in self.full)
        return [*Counter(record.machine for record in records).values()]

    def _note_space(self, number: int, entry: ChunkServerEntry) -> None:
        """Note whether a node is full.  A failed or read-only disk reports no free space either, and is not full."""
        if entry.total and entry.disk_state is DiskState.SOUND and not self.free_for_uploads(entry):
            self.full.add(number)
        else:
            self.full.discard(number)

    def place(self, number: int) -> str:
        """A node's rack, with its machine if it shares that with other nodes; see dfs.metaserver.placement.racks."""
        record = self._entries[number].record
        return place_of(record.rack, _machine(record) if self.machine_peers(number) else "")

    def registered(self, number: int, request: Register, now: float) -> None:
        """Note a node's registration, and the space that it reported."""
        entry = self._entries.get(number)
        if entry is not None:
            self.changed.add(number)
            entry.heard = now
            entry.total = request.total
            entry.available = request.available or 0
            self._note_space(number, entry)
            entry.promised = entry.promised_bytes = 0

    def beat(self, beat: Heartbeat, now: float, pause: float = 0.0) -> None:
        """Update a node's entry from its heartbeat.

        :param pause: so many seconds of silence are asked of it, and do not count against it.
        """
        entry = self._entries.get(beat.node)
        if entry is None or entry.record.incarnation != beat.incarnation:
            return
        self.changed.add(beat.node)
        entry.heard = now
        entry.pause = pause
        entry.promised = entry.promised_bytes = 0
        entry.total = beat.total
        entry.available = beat.available or 0
        self._note_space(beat.node, entry)
        entry.used = beat.used
        entry.is_freeing = beat.is_freeing
        entry.sync_us = beat.sync_us
        entry.is_busy = beat.is_busy
        entry.chunks = beat.chunks
        entry.quarantined = beat.quarantined
        entry.streams = beat.streams
        entry.clients = beat.clients
        entry.client_rate = beat.client_rate
        entry.ring = beat.ring

    def ring_holders(self, now: float) -> list[RingHolder]:
        """The key ring version of each node, or None for a silent node.  Of several nodes with one name, the newest
        counts.
        """
        rings = {
            entry.record.name: None if self._is_silent(entry, now) else entry.ring
            for _, entry in sorted(self._entries.items())
        }
        return [RingHolder(name, version) for name, version in rings.items()]

    def health(self, report: ReportHealth) -> None:
        """Note a node's report on its disk and its network paths."""
        entry = self._entries.get(report.node)
        if entry is not None:
            self.changed.add(report.node)
            entry.trouble = report.trouble
            entry.quarantined_bytes = report.quarantined
            entry.scrubbed = report.scrubbed
            entry.to_scrub = report.to_scrub
            entry.disk = report.disk
            self._note_space(report.node, entry)
            self.bad_paths[report.node] = {
                node: path.rate for path in report.bad_paths if (node := self.find(path.node)) is not None
            }

    def keep_report(self, report: ReportHealth) -> None:
        """Keep a node's report for the version and the disk's counts in it.  This includes nodes that are not in the
        roster yet, because an idle node does not repeat its report.
        """
        if report.node in self._entries or len(self._reports) < MAX_CHUNK_SERVERS:
            self._reports[report.node] = report

    def promise(self, numbers: tuple[int, ...], length: int, is_stream: bool = True) -> None:
        """Count a planned transfer of ``length`` bytes against these nodes, until their next heartbeat.

        :param is_stream: False for a short append, which is no load.  It changes a node's view only where it takes
            free space away (see :meth:`view`).
        """
        for number in numbers:
            entry = self._entries.get(number)
            if entry is not None:
                takes_space = entry.promised_bytes % CHUNK_SIZE + length >= CHUNK_SIZE
                if is_stream or takes_space:
                    self.changed.add(number)
                entry.promised += is_stream
                entry.promised_bytes += length

    def withdraw(self, numbers: tuple[int, ...], length: int, is_stream: bool = True) -> None:
        """Take back a transfer that :meth:`promise` has counted.  A heartbeat may have reset the counts in between."""
        for number in numbers:
            entry = self._entries.get(number)
            if entry is not None:
                self.changed.add(number)
                entry.promised = max(0, entry.promised - is_stream)
                entry.promised_bytes = max(0, entry.promised_bytes - length)

    def find(self, name: str) -> int | None:
        """The number of the node with this name, or None.  If several dead nodes had the name, it is the newest."""
        return next(reversed(self.find_all(name)), None)

    def find_all(self, name: str) -> list[int]:
        """The numbers of all nodes that have or had this name, the living one last.  A node whose folder was lost keeps
        its record.  A name with a number, as in chunk-1/7, means just that node.
        """
        name, _, number = name.partition("/")  # which is in no name
        found = [n for n, entry in self._entries.items() if entry.record.name == name and number in ("", str(n))]
        return sorted(found, key=lambda n: (self._entries[n].record.standing != Standing.DEAD, n))

    def replaced(self) -> list[tuple[int, NodeRecord]]:
        """The dead nodes that still have chunks on record, and whose name a living node with another folder has
        taken."""
        records = {number: entry.record for number, entry in self._entries.items()}
        living = {record.name for record in records.values() if record.standing != Standing.DEAD}
        dead = [(number, record) for number, record in records.items() if record.standing == Standing.DEAD]
        return [(number, record) for number, record in dead if record.chunks and record.name in living]

    def target(self, number: int) -> Target | None:
        """A node as the Target of a transfer, or None if it is unknown."""
        entry = self._entries.get(number)
        return None if entry is None else Target(NodeNumber(number), entry.record.name, entry.record.address)

    def states(self, state_of: Callable[[int], NodeState]) -> Opinions:
        """The states of all nodes as readers should see them.  They come from ``state_of``, but a node whose disk has
        failed is suspect even during a drain or maintenance.
        """

        def for_readers(number: int) -> NodeState:
            state = state_of(number)
            entry = self._entries.get(number)
            has_failed = entry is not None and entry.disk_state is DiskState.FAILED
            return NodeState.SUSPECT if has_failed and state is not NodeState.DEAD else state

        return Opinions(self._entries, for_readers, self.slow_disks)

    def opinions(self, now: float) -> Opinions:
        """The states of all nodes, as a follower sees them."""
        return self.states(lambda number: self.opinion(number, now))

    def opinion(self, number: int, now: float) -> NodeState:
        """The state of a node as a follower sees it, from its record and its last heartbeat.  For the status."""
        entry = self._entries[number]
        if entry.record.standing == Standing.DEAD:
            return NodeState.DEAD
        return self.shown(number, NodeState.SUSPECT if self._is_silent(entry, now) else NodeState.ALIVE)

    def _is_silent(self, entry: ChunkServerEntry, now: float) -> bool:
        return entry.heard is None or now - entry.heard - entry.pause >= self._suspect_after

    def shown(self, number: int, heard: NodeState) -> NodeState:
        """The state to show for a node.  A drain or maintenance takes precedence over ``heard``, the state by its
        heartbeats, unless that is dead.  A node whose disk has failed is suspect from its first report on.
        """
        entry = self._entries.get(number)
        if entry is None or heard is NodeState.DEAD:
            return heard
        if entry.record.standing in (Standing.ALIVE, Standing.DEAD):
            return NodeState.SUSPECT if entry.disk_state is DiskState.FAILED else heard
        return NodeState(entry.record.standing)

    def watermarks(self, entry: ChunkServerEntry) -> Watermarks:
        """The free-space thresholds of a node's disk."""
        return self._watermarks(entry.total, self.tables)

    def free_for_uploads(self, entry: ChunkServerEntry) -> int:
        """How many bytes uploads may still store on a node.  It is 0 if no chunk of the usual size fits."""
        usable = entry.available - self.watermarks(entry).uploads
        return usable if usable >= CHUNK_SIZE else 0

    def fullness(self, entry: ChunkServerEntry) -> Fullness:
        """How full a node's disk is, by its watermarks.  It is ROOMY until the node has reported its space."""
        if not entry.total:
            return Fullness.ROOMY
        passed = self.watermarks(entry).fullness(entry.available)
        return passed if self.free_for_uploads(entry) else max(passed, Fullness.FULL)

    def view(self, number: int, state: NodeState, settled: bool = True) -> NodeView:
        """
        A node as placement sees it.  A node whose space is not known gets nothing; one whose disk is in trouble counts
        as suspect.  One whose disk refuses writes counts as leaving: its replicas are sources, and each chunk gets
        another copy.  No drain is recorded for that, so it ends when the disk takes writes again.
        """
        entry = self._entries[number]
        if entry.disk_state is DiskState.READ_ONLY and state in (NodeState.ALIVE, NodeState.SUSPECT):
            state = NodeState.DRAINED
        elif entry.trouble and state is NodeState.ALIVE:
            state = NodeState.SUSPECT
        watermarks = self.watermarks(entry)
        left = entry.available - entry.promised_bytes
        # A chunk of any length needs space for a usual one, so a promise of less than that takes no space away.
        for_uploads = left + entry.promised_bytes % CHUNK_SIZE
        return NodeView(
            number=number,
            rack=self.place(number),
            state=state,
            total=entry.total,
            free=max(0, left - watermarks.healing),
            free_for_uploads=max(0, for_uploads - watermarks.uploads),
            streams=entry.streams + entry.promised,
            settled=settled,
            clients=entry.clients,
            client_rate=entry.client_rate,
            is_slow=number in self.slow or number in self.slow_disks,
            is_awaited=entry.life.is_awaited,
            held=entry.record.bytes,
        )

    def info(self, number: int, state: NodeState, repair_in_ms: int | None = None) -> ChunkServerInfo:
        """A node's entry in the status."""
        entry = self._entries[number]
        report = self._reports.get(number)
        return ChunkServerInfo(
            name=entry.record.name,
            address=entry.record.address,
            state=state,
            rack=entry.record.rack,
            used=entry.used,
            free=self.free_for_uploads(entry),
            chunks=entry.chunks,
            quarantined=entry.quarantined,
            quarantined_bytes=entry.quarantined_bytes,
            scrubbed=entry.scrubbed,
            to_scrub=entry.to_scrub,
            disk=entry.disk,
            fullness=self.fullness(entry),
            total=entry.total,
            version=report.version if report else "",
            stats=report.stats if report else None,
            sync_us=entry.sync_us,
            is_slow=number in self.slow_disks,
            repair_in_ms=repair_in_ms,
        )
