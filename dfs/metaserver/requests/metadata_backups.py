"""Requests of the client that backs the metadata up; see dfs.protocol.messages.metadata_backups."""

from collections.abc import Callable
from weakref import ref

from attrs import define, evolve

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import ExpireUpload
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import metadata_backups, space
from dfs.metaserver.tables.raft_snapshot import Source
from dfs.protocol import messages as m
from dfs.protocol.errors import Busy, PreconditionFailed
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages.metadata_backups import MAX_LOST
from dfs.protocol.metadata_backup_file import backup_key

READER_TIMEOUT = 10.0  # seconds without a read, after which another reader may take over
STALLED_AFTER = 600.0  # seconds without a read, after which a backup makes no progress


@define
class _Reading:
    """A client's progress through the snapshot stream.  ``last`` is the piece that ends at ``offset``."""

    reader: bytes
    source: Source
    heard: float
    offset: int = 0
    last: bytes | None = None


@record
class _Progress:
    """When the backup that is under way began, and until when it counts as making progress."""

    began: float
    until: float


class BackupRequests:
    """
    Handles the requests for metadata backups.  Only the tables' thread touches the open stream.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    :param reach: tells RaftNode.reach.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], reach: Callable[[], tuple[int, int]]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading
        self._reach = reach
        self._reading: _Reading | None = None
        self._due: tuple[ref[Leader], float] | None = None  # who first said so, and when
        self._progress: _Progress | None = None

    async def backups(self, request: m.GetBackups) -> m.Backups:
        leader = self._leading()
        services = self._services
        wall_ms = services.wall_ms()
        key_number = services.keys.current
        time_ms = leader.now_ms()
        reach = self._reach()

        def describe(store: IKeyValueStore) -> tuple[m.Backups, bool]:
            changes = services.machine.changes
            found = metadata_backups.describe(store, changes, wall_ms, key_number, time_ms, reach)
            return found, 0 < metadata_backups.newest_index(store) < changes.urgent

        found, lacks_urgent_change = await self._database.read_stale(describe)
        superseded = [folder for _, report in leader.machine_reports.values() for folder in report.superseded]
        found = evolve(found, superseded=tuple(superseded[: m.MAX_SUPERSEDED]))
        if not found.is_due and not lacks_urgent_change:  # behind a long backup, such a change may wait for days
            self._due = None
            return found
        if self._due is None or self._due[0]() is not leader:
            self._due = ref(leader), services.seconds()

        # The wait stands still while a backup makes progress.  If that one fails, its time counts after all.
        waited_until = services.seconds()
        if self._progress is not None and waited_until < self._progress.until:
            waited_until = self._progress.began
        return evolve(found, due_ms=max(0, int(1000 * (waited_until - self._due[1]))))

    async def open(self, request: m.OpenTables) -> m.TablesOpened:
        self._leading().is_backing_up = True
        services = self._services
        lineage, time_ms, state_hash = await self._database.read(self._open, request.reader, services.seconds())
        self._progress = _Progress(services.seconds(), services.seconds() + STALLED_AFTER)
        number = services.keys.current
        salt = services.runtime.entropy(16)
        moment = m.TablesMoment(lineage.index, time_ms, services.wall_ms(), number)
        position = lineage.position() if lineage.has_runs else None
        return m.TablesOpened(moment, state_hash, salt, backup_key(services.keys.secrets[number], salt), position)

    def _open(self, store: IKeyValueStore, reader: bytes, now: float) -> tuple[Lineage, int, bytes]:
        machine = self._services.machine
        other = self._reading
        if other is not None and other.reader != reader and other.source.is_open and now - other.heard < READER_TIMEOUT:
            raise Busy("another backup of the metadata is under way")
        self._reading = _Reading(reader, machine.open_backup(), now)
        return machine.lineage, machine.head.time_ms, machine.state_hash()

    async def read(self, request: m.ReadTables) -> m.TablesPiece:
        self._leading()
        now = self._services.seconds()
        piece = await self._database.read_stale(self._read, request, now)
        if self._progress is not None:
            began = self._progress.began
            reading_back = 0.0 if piece else 2 * (now - began)  # the leader sees nothing of that
            self._progress = _Progress(began, now + STALLED_AFTER + reading_back)
        return m.TablesPiece(piece)

    def _read(self, store: IKeyValueStore, request: m.ReadTables, now: float) -> bytes:
        reading = self._reading
        if reading is not None and reading.reader == request.reader:
            reading.heard = now
            if request.offset == reading.offset and reading.source.is_open:
                reading.last = reading.source.read(m.TABLES_PIECE)
                reading.offset += len(reading.last)
                if not reading.last:
                    reading.source.close()
            if reading.last is not None and request.offset == reading.offset - len(reading.last):
                return reading.last
        raise PreconditionFailed(
            "the backup was given up: the leader changed, it needed its tables for something else, or too many files "
            "changed meanwhile",
            "try again",
        )

    async def keep(self, request: m.KeepBackup) -> m.Done:
        """Record a finished backup.  Unfinished uploads of older backups are ended first, because their writers were
        killed or overtaken.  While a fork is open they stay, and expire after it.
        """
        self._leading().is_backing_up = False
        database = self._database
        start = 0
        while start < request.file_id and (rows := await database.read(space.uploads, start)):
            for file_id, upload in rows:
                if upload.part == m.BACKUP_PART and file_id < request.file_id and not database.is_forked:
                    await database.propose(ExpireUpload(file_id, upload.epoch), Changed)
            start = rows[-1][0] + 1
        await database.propose(evolve(request, lost=(await database.read(metadata_backups.lost))[:MAX_LOST]), Changed)
        self._progress = None
        return m.Done()
