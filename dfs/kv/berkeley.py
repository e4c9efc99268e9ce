"""Berkeley DB (libdb 5.3 through ``berkeleydb``) as the store for production.

A private transactional environment in the store's folder: one process, one thread at a
time, hence no lock region.  Our own lock is taken before it is opened, always with
recovery.  A batch is one transaction committed without a sync; :meth:`BerkeleyStore.sync`
flushes the engine's log; checkpoints now and then, each followed by the removal of log files,
bound both the disk (220,000 puts left 114 MiB of logs without) and the next recovery.
Log files are removed by us, once the files and names that replace them are durable; the
engine's automatic removal comes before that.

Guards against silence: pages carry the engine's checksums, :mod:`dfs.kv.page_check` refuses those that escape them,
a scan that runs out of records must be at the first or the last key, each value carries our
CRC-32C over key and value, and :mod:`dfs.kv.sync_checker` sees a failed fsync that the
engine retried and syncs the names of its files, which the engine does not.  What remains:
with damage in its log, recovery ends there, returns success and prints nothing.  The batches
that are left are a prefix; the applied index is stored in the same transactions, so the Raft
log is replayed from there.

The store's reserve lies behind the last page of the tables and behind the end of the engine's log.  Log files that the
engine has not begun yet are made empty, with all of their space allocated.  Its recovery would delete them, so they are
called ``spare.N`` meanwhile.  They are given up if the disk is too full for that recovery.

The engine shortens the tables whenever their last page becomes free, which would give their reserve away.  So a batch
that makes them longer ends by putting a record of ours, the *pin*, on the new last page.  Tables of layout 1 have no
pin until they grow.  If the engine shortens those, the store takes the reserve again at once.

==========  =====  ======================================================================
record      bytes  layout
==========  =====  ======================================================================
any key     4      CRC-32C of key and value
\\           n      value
empty key   4      CRC-32C of what follows
\\           1      version of the layout, 2
\\           8      how many keys there are, kept in each transaction
the pin     2052   like any record.  Its key is ``KEYS_END`` and a number, and its value is zeros
==========  =====  ======================================================================

Pages are 4 KiB, the block of the usual file systems: a larger page could be torn by a
power cut, and this log cannot mend a torn page.
"""

import ctypes
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, suppress
from errno import EIO, ENOSPC
from itertools import count as count_from
from itertools import islice
from struct import Struct
from typing import Any

from berkeleydb import db as bdb
from crc32c import crc32c
from twisted.logger import Logger
from zope.interface import implementer

from dfs.disk.errors import DiskError, DiskFull, NotFound, SyncFailed
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.preallocation import preallocate, take_back
from dfs.disk.watermarks import LOG_WATERMARK, watermarks_of
from dfs.kv import page_check
from dfs.kv.errors import StoreCorrupt
from dfs.kv.guard import Guard, check_batch
from dfs.kv.interfaces import KEYS_END, Batch, IKeyValueStore
from dfs.kv.page_check import PAGE, TABLES
from dfs.kv.snapshot import Pair, SnapshotSlot, StoreSnapshot
from dfs.kv.sync_checker import SyncChecker

_log = Logger()

CHECKS_PAGES = page_check.install()

LOG_FILE = 16 << 20  # shorter on a small disk
SPARE = "spare."
LOG_BUFFER = 1 << 20
CHECKPOINT_EVERY = 32 << 20  # bytes of keys and values; fewer on a small disk, which has no space for so many logs
LAYOUT = 2
RUINED = "a page or the log fails its checks, and the engine cannot recover what it held"

_CRC = Struct("!I")
_META = Struct("!BQ")
_META_KEY = b""
_FIRST_KEY = b"\x00"
_PIN = bytes(PAGE // 2)  # too long for a leaf, so the engine gives it a page of its own
_ENVIRONMENT = bdb.DB_CREATE | bdb.DB_INIT_MPOOL | bdb.DB_INIT_TXN | bdb.DB_INIT_LOG | bdb.DB_PRIVATE | bdb.DB_RECOVER


def keep(store: BerkeleyStore) -> None:
    """Hold an extra reference to a store until :func:`let_go`, so that Python never closes it, even at exit.

    To close the engine after a failure, or to let Python close it with its last reference, writes its pages, also those
    whose log records never reached the disk: no recovery would get over them.  So it is left as a crash leaves it.
    Python clears its modules when it ends; a reference that it does not know of outlives that.
    """
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(store))


def let_go(store: BerkeleyStore) -> None:
    """Drop the extra reference to a store that was closed cleanly."""
    ctypes.pythonapi.Py_DecRef(ctypes.py_object(store))


def seal(key: bytes, value: bytes) -> bytes:
    """Prefix a value with a checksum over its key and itself.  This is the form in which it is stored."""
    return _CRC.pack(crc32c(value, crc32c(key))) + value


def unseal(key: bytes, stored: bytes) -> bytes:
    """Verify and strip the checksum of a stored value.  Raises StoreCorrupt if it differs."""
    value = stored[_CRC.size :]
    if len(stored) < _CRC.size or _CRC.pack(crc32c(value, crc32c(key))) != stored[: _CRC.size]:
        raise StoreCorrupt(f"{TABLES}: the record of key {key[:64].hex()} fails its check")
    return value


@implementer(IKeyValueStore)
class BerkeleyStore:
    """A key-value store on Berkeley DB.  The caller must hold the folder's lock: recovery would destroy a store that
    another process has open.

    :param cache: bytes of the engine's page cache.
    """

    engine = "berkeleydb"

    def __init__(self, disk: IDisk, folder: str, cache: int) -> None:
        self._guard = Guard(f"berkeleydb store {folder}", disk, folder)
        self._disk = disk
        self._folder = folder
        self._slot = SnapshotSlot()
        self._logged = 0
        self._log_named = 0
        self.reserved = self._tables_allocated = 0
        self._reserved_in = 0  # the number of the log file, from whose start the next two are counted
        self._log_lasts = self._tables_last = 0
        self._sync_checker = SyncChecker(disk, folder)
        if not CHECKS_PAGES:
            _log.warn("this build of Berkeley DB does not let us check its pages, so a zeroed page can make it hang")
        with self._failing():
            disk.make_folders(folder)
            step = watermarks_of(disk.space(folder).total).step
            self._max_logged = step // 2
            self._log_length = min(LOG_FILE, step)
            self._hide_empty_logs()
            self._tables_allocated = self._preallocate(TABLES, 0)
            self._settle()
            with _recovering(disk, folder):
                self._environment = _recovered(folder, cache, self._log_length)
            keep(self)
            try:
                with _recovering(disk, folder):
                    self._db = _open_tables(self._environment)
                    self._count = self._load_count()
                self._settle()  # what recovery shows is what the caller builds on
                self._return_empty_logs()
                self._take_reserve_back()
                self.reserve(0)
            except BaseException:
                self._abandon()
                self._sync_checker.close()
                raise

    def _abandon(self) -> None:
        """Close the engine's files without a write, so that a process that goes on does not keep the disk mounted.

        An environment that is told to panic does nothing else when it is closed, and raises DBRunRecoveryError.
        """
        with suppress(bdb.DBError):
            self._environment.set_flags(bdb.DB_PANIC_ENVIRONMENT, True)
            self._environment.close()

    def _settle(self) -> None:
        """Sync whatever a killed process left in the page cache.  Recovery assumes that the log it reads is durable,
        and would sync pages that depend on records which a power cut could still lose.
        """
        # recovery may remove a file and make another of its name: nothing is known of it then
        self._sync_checker.close()
        self._sync_checker.watch()
        self._sync_checker.confirm()

    @contextmanager
    def _failing(self) -> Iterator[None]:
        """A context in which any error of the engine or the disk fails the store for good."""
        try:
            yield
        except (bdb.DBError, DiskError, StoreCorrupt) as error:
            raise self._guard.fail(error) from error

    def _load_count(self) -> int:
        stored = self._db.get(_META_KEY)
        if stored is not None:
            layout, count = _META.unpack(unseal(_META_KEY, stored))
            if not 1 <= layout <= LAYOUT:
                raise StoreCorrupt(f"{TABLES}: layout {layout} is not known to this version")
            return int(count)
        with closing(self._db.cursor()) as cursor:
            if cursor.first() is not None:
                raise StoreCorrupt(f"{TABLES}: the record that counts the keys is missing")
        return 0

    @property
    def file(self) -> IDiskFile | None:
        return self._sync_checker.file(TABLES)

    def get(self, key: bytes) -> bytes | None:
        self._guard.check()
        return self._get(key) if _FIRST_KEY <= key < KEYS_END else None

    def _get(self, key: bytes) -> bytes | None:
        try:
            stored = self._db.get(key)
            return None if stored is None else unseal(key, stored)
        except (bdb.DBError, StoreCorrupt) as error:
            raise self._guard.fail(self._translate(error)) from error

    def scan(self, start: bytes, end: bytes | None = None, limit: int = 1000, reverse: bool = False) -> list[Pair]:
        self._guard.check()
        with closing(self._walk_down(start, end) if reverse else self._walk(start, end)) as pairs:
            return list(islice(pairs, max(limit, 0)))

    def _walk(self, start: bytes, end: bytes | None = None) -> Generator[Pair]:
        """Yield the pairs from ``start`` to below ``end`` in key order, and verify that order.  After a lost write an
        older page with sound checksums remains, whose links may lead anywhere.
        """
        first = max(start, _FIRST_KEY)
        end = KEYS_END if end is None else min(end, KEYS_END)
        with self._reading() as cursor:
            pair = cursor.set_range(first)
            previous = _META_KEY
            while pair is not None and pair[0] < end:
                if pair[0] <= previous or pair[0] < first:
                    raise _broken_links(pair[0])
                yield pair[0], unseal(*pair)
                previous = pair[0]
                pair = cursor.next()

            # The cursor has run out of records, so it must have seen the last one.
            last = cursor.last() if pair is None else None
            if last is not None and last[0] > previous and last[0] >= first:
                raise _broken_links(previous)

    def _walk_down(self, start: bytes, end: bytes | None) -> Generator[Pair]:
        first = max(start, _FIRST_KEY)
        previous = KEYS_END if end is None else min(max(end, _FIRST_KEY), KEYS_END)
        with self._reading() as cursor:
            pair = cursor.last() if cursor.set_range(previous) is None else cursor.prev()
            while pair is not None and pair[0] >= first:
                if pair[0] >= previous:
                    raise _broken_links(pair[0])
                yield pair[0], unseal(*pair)
                previous = pair[0]
                pair = cursor.prev()
            if pair is None and self._count:  # the record of the count comes before all others
                raise _broken_links(previous)

    @contextmanager
    def _reading(self) -> Iterator[Any]:
        """A context that gives a cursor, and fails the store on an error of the engine."""
        try:
            with closing(self._db.cursor()) as cursor:
                yield cursor
        except (bdb.DBError, StoreCorrupt) as error:
            raise self._guard.fail(self._translate(error)) from error

    def _translate(self, error: Exception) -> Exception:
        """Turn an engine error that means a damaged page into StoreCorrupt.  The engine raises the same error when a
        full disk has no space for an evicted page; that one is returned unchanged.
        """
        is_damage = isinstance(error, bdb.DBRunRecoveryError | bdb.DBPageNotFoundError)
        with suppress(DiskError):
            if is_damage and self.reserved < LOG_WATERMARK:
                is_damage = self._disk.space(self._folder).writable >= LOG_WATERMARK
        return StoreCorrupt(f"{TABLES}: {RUINED} ({error})") if is_damage else error

    def apply(self, batch: Batch) -> None:
        self._guard.check()
        length = check_batch(batch)
        self._slot.before_change(batch.changes)
        if not batch.changes:
            return
        try:
            self._count = self._commit(batch)
            self._logged += length
            self._follow_log()
            if self._logged >= min(CHECKPOINT_EVERY, self._max_logged):
                self._checkpoint()
        except (bdb.DBError, DiskError, StoreCorrupt) as error:
            raise self._guard.fail(error) from error

    def _commit(self, batch: Batch) -> int:
        """Write a batch and the record count in one transaction.  Returns the new count."""
        database = self._db
        count = self._count
        pages = self._pages()
        transaction = self._environment.txn_begin()
        try:
            for key, value in batch.changes.items():
                existed = batch.stored.get(key)
                if existed is None:
                    existed = database.exists(key, transaction)
                count += (value is not None) - existed
                if value is not None:
                    database.put(key, seal(key, value), transaction)
                elif existed:
                    database.delete(key, transaction)
            has_grown = self._pages() > pages
            if has_grown or count != self._count or self._count == 0:
                database.put(_META_KEY, seal(_META_KEY, _META.pack(LAYOUT, count)), transaction)
            if has_grown:
                self._pin_last_page(transaction)
        except bdb.DBError as error:
            with suppress(bdb.DBError):  # an engine that has given up refuses this too
                transaction.abort()
            raise self._guard.fail(self._translate(error)) from error
        except BaseException:
            transaction.abort()
            raise
        transaction.commit(bdb.DB_TXN_NOSYNC)
        return count

    def _pages(self) -> int:
        """The number of pages in the database, including those that are only in the cache."""
        return int(self._db.stat(flags=bdb.DB_FAST_STAT)["pagecnt"])

    def _pin_last_page(self, transaction: Any) -> None:
        """Put a record of ours, a pin, on the last page, so that the engine never truncates the file and its reserved
        space.  Add pins until one lies on a new last page, and delete all others.  Those before it only use up the
        pages that this batch has freed: the engine makes no new page while one is free.
        """
        pages = self._pages()
        for number in count_from(pages):
            pin = KEYS_END + number.to_bytes(8)
            self._db.put(pin, seal(pin, _PIN), transaction)
            if self._pages() > pages:
                break
        with closing(self._db.cursor(transaction)) as cursor:
            pair = cursor.set_range(KEYS_END)
            while pair is not None:
                if pair[0] != pin:
                    cursor.delete()
                pair = cursor.next()

    def _follow_log(self) -> None:
        """Update the reserved space after a batch.  If the engine has begun another log file, first make its name
        durable, before any page depends on its records.

        The tables grow more slowly than the engine's log, so only the log counts against the reserve.
        """
        number, offset = self._log_end()
        if number != self._log_named and _log_name(number) in self._sync_checker.confirm_names():
            self._log_named = number
        if number != self._reserved_in:
            self.sync()  # or a recovery would end in the full file, and need space for another
            self.reserve(0)
        if self._take_reserve_back():
            self.reserve(0)
        self._count_reserve(offset)

    def _take_reserve_back(self) -> bool:
        """
        Allocate again the space that the engine has released.  Returns whether the engine had shortened the tables.
        """
        path = f"{self._folder}/{TABLES}"
        if self._disk.stat(path).allocated >= self._tables_allocated:
            return False
        if self._preallocate(TABLES, self._tables_allocated) < self._tables_allocated:
            self._sync_checker.watch()
            with _syncing(self._folder):
                self._environment.log_flush()  # the shorter tables may become durable only after the log that says why
            with closing(self._disk.open(path)) as file:
                take_back(self._disk, file, self._tables_allocated)
            self._sync_checker.confirm()  # last, because another program may be taking the space meanwhile
        return True

    def _count_reserve(self, offset: int) -> None:
        """Recompute ``reserved`` for this offset in the engine's log.  Even a database without reserved pages takes the
        few entries of an election, which change pages in place.
        """
        self.reserved = max(0, min(self._log_lasts - offset, LOG_WATERMARK + max(0, self._tables_last - offset)))

    def _log_end(self) -> tuple[int, int]:
        """Where the engine's log ends: the number of the log file, and the offset in it."""
        found = self._environment.log_stat()
        return found["cur_file"], found["cur_offset"]

    def reserve(self, length: int) -> None:
        self._guard.check()
        try:
            used = self._pages() * PAGE
            number, offset = self._log_end()
        except bdb.DBError as error:
            raise self._guard.fail(self._translate(error)) from error
        self._tables_allocated = self._preallocate(TABLES, used + length)
        in_log = -offset
        for later in count_from(number):
            allocated = self._preallocate(_log_name(later), self._log_length if in_log < length and length else 0)
            if allocated < self._log_length:  # a part of a file is of no use: recovery fills the rest with zeros
                break
            in_log += allocated - allocated % self._log_length
        self._reserved_in = number
        self._log_lasts = offset + in_log
        self._tables_last = offset + self._tables_allocated - used
        self._count_reserve(offset)

    def _preallocate(self, name: str, length: int) -> int:
        """Preallocate one of the engine's files.  Returns the bytes now allocated to it."""
        try:
            file = self._disk.open(f"{self._folder}/{name}", create=length > 0)
        except NotFound, DiskFull:
            return 0
        with closing(file):
            return preallocate(self._disk, file, length)

    def _hide_empty_logs(self) -> None:
        names = self._disk.list_folder(self._folder)
        spares = (name for name in map(f"{SPARE}{{}}".format, count_from()) if name not in names)
        for path in (f"{self._folder}/{name}" for name in names if name.startswith("log.")):
            if not self._disk.stat(path).length:
                self._disk.rename(path, f"{self._folder}/{next(spares)}")

    def _return_empty_logs(self) -> None:
        names = self._disk.list_folder(self._folder)
        later = (name for name in map(_log_name, count_from(self._log_end()[0] + 1)) if name not in names)
        for name in names:
            if name.startswith(SPARE):
                self._disk.rename(f"{self._folder}/{name}", f"{self._folder}/{next(later)}")

    def _checkpoint(self) -> None:
        self._sync_checker.watch()
        with _syncing(self._folder):
            self._environment.log_flush()
        self._sync_checker.confirm_names()  # pages may become durable only after the log that they count on
        with _syncing(self._folder):
            self._environment.txn_checkpoint(0, 0, bdb.DB_FORCE)
        self._sync_checker.confirm()
        self._environment.log_archive(bdb.DB_ARCH_REMOVE)
        self._logged = 0

    def sync(self) -> None:
        self._guard.check()
        with self._failing():
            self._sync_checker.watch()
            with _syncing(self._folder):
                self._environment.log_flush()
            self._sync_checker.confirm()

    def snapshot(self) -> StoreSnapshot:
        self._guard.check()
        return self._slot.open(self._walk, self._get, self._guard.check)

    def count(self) -> int:
        self._guard.check()
        return self._count

    def length(self) -> int:
        self._guard.check()
        with self._failing():
            return self._disk.stat(f"{self._folder}/{TABLES}").length

    def close(self) -> None:
        if self._guard.is_closed:
            return
        self._slot.close()
        try:
            if self._guard.failure is None:
                with self._failing():
                    self._checkpoint()
                    self._db.close()
                    self._environment.close()
                let_go(self)
        finally:
            if self._guard.failure is not None:
                self._abandon()
            self._guard.is_closed = True
            self._sync_checker.close()


def _log_name(number: int) -> str:
    return f"log.{number:010d}"


@contextmanager
def _syncing(folder: str) -> Iterator[None]:
    """A context that turns the engine's EIO into SyncFailed.  A full disk has another error number, and passes
    unchanged.
    """
    try:
        yield
    except bdb.DBError as error:
        if error.args and error.args[0] == EIO:
            raise SyncFailed(folder, str(error), EIO) from error
        raise


def _broken_links(key: bytes) -> StoreCorrupt:
    return StoreCorrupt(f"{TABLES}: the pages do not fit together at key {key[:64].hex()}")


@contextmanager
def _recovering(disk: IDisk, folder: str) -> Iterator[None]:
    """
    Translate a failed recovery into DiskFull or StoreCorrupt.  The engine reports both alike, and sound tables must not
    be set aside for a full disk.
    """
    try:
        yield
    except (bdb.DBRunRecoveryError, bdb.DBPageNotFoundError) as error:
        if disk.space(folder).writable < LOG_WATERMARK:
            _give_up_spares(disk, folder)
            raise DiskFull(folder, "the disk is too full to open the tables", ENOSPC) from error
        raise StoreCorrupt(f"{folder}: {RUINED} ({error})") from error


def _give_up_spares(disk: IDisk, folder: str) -> None:
    """Free the space of the empty log files for the next start.  On a file system that copies on write, the recovery
    needs new blocks and cannot use theirs.
    """
    for name in disk.list_folder(folder):
        if name.startswith(SPARE):
            disk.unlink(f"{folder}/{name}")


def _recovered(folder: str, cache: int, log_length: int) -> Any:
    """Open the engine's environment and run its recovery.  If that read an unchecked page, open it again, so that the
    page does not stay in the cache.
    """
    with page_check.recovery() as wrong:
        environment = _open_environment(folder, cache, log_length)
        if wrong:
            environment.close()
            environment = _open_environment(folder, cache, log_length)
    return environment


def _open_environment(folder: str, cache: int, log_length: int) -> Any:
    environment = bdb.DBEnv()
    environment.set_cachesize(cache >> 30, cache & ((1 << 30) - 1), 1)
    environment.set_lg_max(log_length)
    environment.set_lg_bsize(LOG_BUFFER)
    environment.open(folder, _ENVIRONMENT)
    return environment


def _open_tables(environment: Any) -> Any:
    database = bdb.DB(environment)
    database.set_flags(bdb.DB_CHKSUM)
    database.set_pagesize(PAGE)
    transaction = environment.txn_begin()
    try:
        database.open(TABLES, dbtype=bdb.DB_BTREE, flags=bdb.DB_CREATE, txn=transaction)
    except bdb.DBInvalidArgError as error:  # the arguments never change, so it means the file's first page
        transaction.abort()
        raise StoreCorrupt(f"{TABLES}: {RUINED} ({error})") from error
    except BaseException:
        transaction.abort()
        raise
    transaction.commit()
    return database
