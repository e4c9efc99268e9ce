"""The table of engines: which there are, which can be used here, how each is opened."""

from importlib import import_module

from dfs.disk import failed_sync
from dfs.disk.interfaces import IDisk
from dfs.kv.errors import StoreFailed, WrongStore
from dfs.kv.interfaces import IKeyValueStore
lazy from dfs.kv.memory import MemoryStore
lazy from dfs.kv.semidbm_store import SemidbmStore
lazy from dfs.kv.sqlite_store import SqliteStore

BERKELEYDB = "berkeleydb"
SEMIDBM = "semidbm"
SQLITE = "sqlite"
MEMORY = "memory"
AUTO = "auto"
ENGINES = (BERKELEYDB, SQLITE, SEMIDBM, MEMORY)
CACHE = 64 << 20  # bytes of page cache, where the engine has one
_OPTIONAL = {BERKELEYDB: "dfs.kv.berkeley", SQLITE: "dfs.kv.sqlite_store"}


def is_installed(engine: str) -> bool:
    """
    Whether an engine is available.  False for berkeleydb without its extra, and for sqlite in a Python that was built
    without it.
    """
    if engine not in _OPTIONAL:
        return engine in ENGINES
    try:
        import_module(_OPTIONAL[engine])
    except ImportError:
        return False
    return True


def large_engine() -> str | None:
    """The best installed engine whose memory use does not grow with the store, or None."""
    return next(filter(is_installed, (BERKELEYDB, SQLITE)), None)


def open_engine(engine: str, disk: IDisk, folder: str, cache: int = CACHE) -> IKeyValueStore:
    """Open or create a store of this engine in its own folder.  The caller holds the lock on that folder.

    Raises StoreFailed where a sync failed in it since the machine was started.
    """
    with failed_sync.marked(disk, folder):
        disk.make_folders(folder)
    if doubt := failed_sync.reason_to_refuse(disk, folder):
        raise StoreFailed(doubt)
    if engine == MEMORY:
        return MemoryStore(disk, folder)
    if engine == SEMIDBM:
        return SemidbmStore(disk, folder)
    if engine == SQLITE:
        if not is_installed(SQLITE):
            raise WrongStore(f"{folder}: needs the module sqlite3 with SQLite 3.24 or newer, which this Python lacks")
        return SqliteStore(disk, folder, cache)
    if engine != BERKELEYDB:
        raise WrongStore(f"there is no store engine {engine!r}; there are {', '.join(ENGINES)}")
    try:
        from dfs.kv.berkeley import BerkeleyStore  # noqa: PLC0415 - the library may be missing
    except ImportError as error:
        raise WrongStore(
            f"{folder}: needs berkeleydb, which is not installed; install it as `dfs manual serve berkeley-db` says"
        ) from error
    return BerkeleyStore(disk, folder, cache)
