"""Tracks when each top folder next needs upkeep, so that no timer has to read all folders.

A leader reads the due times of all folders once.  From then on it reads only those of the folders that a log entry has
touched (dfs.metaserver.tables.touched).  A folder in which nothing will fall due takes neither time nor memory.

The times are not in the tables, as those of names are: a walk over the folders takes seconds, not hours.
"""

from collections.abc import Iterable, Sequence
from heapq import nsmallest

from attrs import evolve

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.files import snapshots
from dfs.metaserver.services import Services
from dfs.metaserver.tables import expiry, schema
from dfs.metaserver.tables.records import NEVER
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL
from dfs.runtime.locks import Lock

FOLDERS_AT_ONCE = 32  # in one read of the tables
MAX_FOLDERS = 100_000  # whose due times are kept

_PIN = schema.pin_of(LEVEL)
_WITH_UPKEEP = schema.FOLDERS, schema.REMOVALS, schema.EXPIRY
"""Nothing falls due in a folder that has a row in none of these, unless it inherits its history settings."""


class DueTimes:
    """The cluster times at which folders are due for one job.  Pure.

    :ivar horizon_ms: the folders that are due from then on may be missing, because there were too many.
    """

    def __init__(self) -> None:
        self.horizon_ms = NEVER
        self._times: dict[str, int] = {}
        self._earliest_ms = NEVER  # no folder is due before

    def set(self, folder: str, due_ms: int) -> None:
        """Set the time at which a folder is due.  NEVER removes the folder."""
        if due_ms >= NEVER:
            self._times.pop(folder, None)
            return
        self._times[folder] = due_ms
        self._earliest_ms = min(self._earliest_ms, due_ms)
        if len(self._times) > MAX_FOLDERS:
            kept = nsmallest(MAX_FOLDERS // 2, self._times.items(), key=lambda each: each[1])
            self._times = dict(kept)
            self.horizon_ms = min(self.horizon_ms, kept[-1][1])

    def due(self, now_ms: int) -> list[str]:
        """The folders whose time has come.  Each stays due until it is set again."""
        if now_ms < self._earliest_ms:
            return []
        self._earliest_ms = min(self._times.values(), default=NEVER)
        return [folder for folder, due_ms in self._times.items() if due_ms <= now_ms]


@record
class _Due:
    folder: str
    history_ms: int
    expiry_ms: int


@record
class _Basis:
    """What the due times of all folders depend on: the trash time, the default of their history settings, and whether
    the rules of this release apply yet.
    """

    keep_ms: int
    default_stamp: int
    is_upgraded: bool


class Agenda:
    """The due times of the top folders, during one leadership."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._history = DueTimes()
        self._expiry = DueTimes()
        self._lock = Lock()
        self._as_of = -1  # the log entry up to which all changes are known
        self._basis: _Basis | None = None  # with which the times were read; None: they must be read anew

    async def due_for_history(self) -> list[str]:
        """The folders for which TendHistory has work.  Raises RaftError."""
        await self._refresh()
        return self._history.due(self._services.clock.now_ms())

    async def due_for_expiry(self) -> list[str]:
        """The folders whose names lack due times, or whose multipart uploads may have expired.  Raises RaftError."""
        await self._refresh()
        return self._expiry.due(self._services.clock.now_ms())

    async def _refresh(self) -> None:
        services = self._services
        async with self._lock:
            applied = services.database.applied
            is_past_horizon = services.clock.now_ms() >= min(self._history.horizon_ms, self._expiry.horizon_ms)
            if applied == self._as_of and self._basis is not None and not is_past_horizon:
                return

            former = self._basis
            self._basis = None  # if this fails, the touched folders are forgotten
            touched, basis = await services.database.read_stale(self._take_touched, former)
            if touched is None or basis != former or is_past_horizon:
                await self._read_all()
            else:
                await self._read(sorted(touched))
            self._basis = basis
            self._as_of = applied

    def _take_touched(self, store: IKeyValueStore, former: _Basis | None) -> tuple[set[str] | None, _Basis]:
        machine = self._services.machine
        touched = machine.touched.take()
        is_upgraded = (former is not None and former.is_upgraded) or schema.MEMBERS.get(store, _PIN) is not None
        if former is None or touched is None or "" in touched:
            return touched, _Basis(machine.head.keep_ms, _default_stamp(store), is_upgraded)
        return touched, _Basis(machine.head.keep_ms, former.default_stamp, is_upgraded)

    async def _read_all(self) -> None:
        self._history = DueTimes()
        self._expiry = DueTimes()
        await self._read([""])
        after = ""
        while folders := await self._services.database.read_stale(_folders_after, after):
            await self._read(folders)
            after = folders[-1]

    async def _read(self, folders: Sequence[str]) -> None:
        services = self._services
        for first in range(0, len(folders), FOLDERS_AT_ONCE):
            page = folders[first : first + FOLDERS_AT_ONCE]
            for due in await services.database.read_stale(_due_times, page, services.clock.now_ms()):
                self._history.set(due.folder, due.history_ms)
                self._expiry.set(due.folder, due.expiry_ms)


def _default_stamp(store: IKeyValueStore) -> int:
    defaults = schema.FOLDERS.get(store, "")
    return defaults.default_stamp if defaults else 0


def _folders_after(store: IKeyValueStore, after: str) -> list[str]:
    """The next top folders in which something may fall due, in order."""
    pages = []
    tables = (*_WITH_UPKEEP, schema.USAGE) if _default_stamp(store) else _WITH_UPKEEP
    for table in tables:
        pairs = table.scan(store, FOLDERS_AT_ONCE, after=after.encode() + b"\0\xff")
        pages.append([table.parse(key)[0] for key, _ in pairs])
    folders = sorted({folder for page in pages for folder in page})

    # Behind the end of a full page, its table may have folders that were not read.
    ends = [page[-1] for page in pages if len(page) == FOLDERS_AT_ONCE]
    return [folder for folder in folders if not ends or folder <= min(ends)]


def _due_times(store: IKeyValueStore, folders: Iterable[str], now_ms: int) -> list[_Due]:
    state = Transaction.for_reading(store)
    state.head = evolve(state.head, time_ms=now_ms)
    return [_Due(each, snapshots.due_ms(state, each), expiry.folder_due_ms(store, each)) for each in folders]
