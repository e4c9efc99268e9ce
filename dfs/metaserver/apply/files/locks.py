"""Object lock: retention and legal holds.  The rules know no users, so a lock binds every front end and every admin.

Replacing, renaming or deleting a name leaves a locked version behind, so these are allowed.  Only erasing a version,
dropping a snapshot and changing a lock can do harm, and each of them calls :func:`check_lock`.

A retention ends when the wall clock has passed its date *and* cluster time has passed its deadline.  So a clock that
jumps ahead frees nothing, and an outage makes a lock longer by its own length.  A date that came from a clock which was
far ahead is void, and the deadline alone ends that retention.
"""

from contextlib import suppress

from attrs import evolve

from dfs.codec.record import record
from dfs.metaserver.apply.files import due, feed, provenance
from dfs.metaserver.tables import clock
from dfs.metaserver.tables.history import version_file
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, Locked
from dfs.protocol.levels import LEVEL_5, LEVEL_6
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.messages.folders import Locking, top_folder
from dfs.protocol.messages.history import Cause, ChangeKind, LockSnapshot, SetLock
from dfs.protocol.values import LAST_DATE_MS, FileSpec, Lock, LockMode, Provenance

SLACK_MS = 1000  # by which cluster time may lag behind wall time
UNLOCKED = Lock()
MAX_LOCK_MS = Locking().longest_ms


@record
class Term:
    """An object lock, with the values that decide when it ends.

    :ivar deadline_ms: see History, and so ``is_default``.
    :ivar longest_ms: how long a new lock in compliance mode may last.
    """

    lock: Lock = UNLOCKED
    deadline_ms: int = 0
    is_default: bool = False
    longest_ms: int = MAX_LOCK_MS


def _is_date_void(state: Transaction, term: Term) -> bool:
    """Whether a lock's date came from a clock that was far ahead, and is to be ignored.  A default lock is a duration,
    so two days ahead suffice.  Any other date may be meant as it stands, unless no lock could reach so far.
    """
    allowed_ms = 2 * clock.DAY_MS if term.is_default else max(term.longest_ms, MAX_LOCK_MS)
    offset_ms = state.head.wall_offset_ms
    return state.has_level(LEVEL_6) and clock.is_date_void(term.lock.until_ms, term.deadline_ms, offset_ms, allowed_ms)


def _is_retained(state: Transaction, term: Term) -> bool:
    is_before_date = state.wall_ms() < term.lock.until_ms and not _is_date_void(state, term)
    return bool(term.lock.mode) and (is_before_date or state.head.time_ms + SLACK_MS < term.deadline_ms)


def check_lock(state: Transaction, what: str, term: Term, bypass: bool) -> None:
    """Raises Locked unless the lock allows its removal."""
    if term.lock.legal_hold:
        raise Locked(f"{what} is under a legal hold", hint="a user with the right `manage` can lift the hold")
    if _is_retained(state, term):
        if term.lock.mode is LockMode.COMPLIANCE:
            hint = "nobody can shorten that"
            raise Locked(f"{what} is locked in compliance mode until {_end(state, term)}", hint)
        if not bypass:
            hint = "a user with the right `manage` can bypass the lock"
            raise Locked(f"{what} is locked in governance mode until {_end(state, term)}", hint)


def _end(state: Transaction, term: Term) -> str:
    """When a lock ends, as text for a message: its date, or the time of its deadline if that is what ends it."""
    end_ms = term.lock.until_ms
    deadline_ms = term.deadline_ms + state.head.wall_offset_ms
    if _is_date_void(state, term) or (state.has_level(LEVEL_6) and deadline_ms > end_ms + clock.MINUTE_MS):
        end_ms = deadline_ms
    return f"{clock.date_of(end_ms):%Y-%m-%dT%H:%M:%SZ}"


def check(state: Transaction, file: FileRecord, bypass: bool) -> None:
    """Raises Locked unless the version may be erased."""
    if lock_of(file) is not UNLOCKED:
        check_lock(state, f"this version of {quoted(file.name)}", _term(state, file), bypass)


def check_null_version(state: Transaction, name: str, coming: Provenance) -> None:
    """Raises Locked if an imported null version would replace a locked one.  It replaces the existing null version even
    in a folder with locks.
    """
    if coming.is_null:
        with suppress(FileNotFound):
            check(state, version_file(state.get, name, 0)[1], False)


def _term(state: Transaction, file: FileRecord) -> Term:
    longest_ms = (state.folder(file.name).settings.locking or Locking()).longest_ms
    return Term(lock_of(file), file.past.deadline_ms, file.past.has_default_lock, longest_ms)


def lock_of(file: FileRecord) -> Lock:
    return (file.spec and file.spec.lock) or UNLOCKED


def without(file: FileRecord) -> FileRecord:
    """The file's record without its lock.  A lock belongs to one version, and does not pass to the next."""
    return file if file.spec is None else _with_lock(file, Term())


def _with_lock(file: FileRecord, term: Term) -> FileRecord:
    spec = evolve(file.spec or FileSpec(), lock=None if term.lock == UNLOCKED else term.lock)
    history = evolve(file.past, deadline_ms=term.deadline_ms, has_default_lock=term.is_default)
    return evolve(file, spec=None if spec == FileSpec() else spec, history=history)


def check_wanted(state: Transaction, name: str, spec: FileSpec | None) -> None:
    """Raises BadRequest unless a new file can have the lock and the imported time that its spec asks for.

    An imported lock is kept as it is, even if it has ended or is longer than a new one may be.
    """
    if spec is not None and spec.provenance:
        provenance.check(state, spec.provenance)
    if spec is not None and spec.lock is not None and spec.is_imported:
        _locking(state, name)
        if bool(spec.lock.mode) != bool(spec.lock.until_ms) or spec.lock.until_ms > LAST_DATE_MS:
            raise BadRequest("a retention needs a mode, and a date before the year 10000")
        _check_clock(state, spec.lock)
    elif spec is not None and (spec.lock is not None or not state.has_level(LEVEL_5)):
        _check_new(state, spec.lock or UNLOCKED, _locking(state, name).longest_ms)


def _locking(state: Transaction, name: str) -> Locking:
    locking = state.folder(name).settings.locking
    if locking is None or name == top_folder(name):
        raise BadRequest(f"{quoted(name)} cannot be locked", hint="enable object lock for its top folder first")
    return locking


def _check_new(state: Transaction, lock: Lock, longest_ms: int) -> None:
    if not lock.mode and lock.until_ms:
        raise BadRequest("a lock that has a date needs a mode: governance or compliance")
    if lock.mode and not state.wall_ms() < lock.until_ms <= LAST_DATE_MS:
        raise BadRequest("the date of a lock must lie in the future, and before the year 10000")
    _check_clock(state, lock)
    if lock.mode is LockMode.COMPLIANCE and lock.until_ms > state.wall_ms() + longest_ms + SLACK_MS:
        raise BadRequest(f"a lock in compliance mode lasts at most {longest_ms / 86_400_000:.10g} days here")


def _check_clock(state: Transaction, lock: Lock) -> None:
    if lock.mode and state.wall_ms() < clock.EARLIEST_MS <= lock.until_ms and state.has_level(LEVEL_6):
        year = clock.date_of(state.wall_ms()).year
        raise BadRequest(f"the cluster's clock shows {year}, so this lock would last too long", hint="set the clock")


def _deadline(state: Transaction, lock: Lock) -> int:
    return state.head.time_ms + max(0, lock.until_ms - state.wall_ms()) if lock.mode else 0


def begin(state: Transaction, file: FileRecord) -> FileRecord:
    """The record of a file that is getting its name, with the lock that it asks for, or else its folder's default.
    Raises BadRequest.
    """
    lock = lock_of(file)
    if lock is UNLOCKED and (state.folder(file.name).settings.locking is None or not file.past.version_id):
        return file
    locking = _locking(state, file.name)  # it may have ended with the folder since the upload began
    is_exact = file.spec is not None and file.spec.lock is not None and file.spec.is_imported
    is_default = bool(locking.mode and not lock.mode and not is_exact)
    if is_default:
        lock = Lock(locking.mode, min(state.wall_ms() + locking.default_ms, LAST_DATE_MS), lock.legal_hold)
    return _with_lock(file, Term(lock, _deadline(state, lock), is_default and state.has_level(LEVEL_6)))


def changed(state: Transaction, what: str, term: Term, command: SetLock | LockSnapshot) -> Term:
    """The lock that results from a command.  A retention can always be extended.  Raises Locked, BadRequest."""
    lock = term.lock
    deadline_ms = term.deadline_ms
    wanted = command.retention
    new = lock if wanted is None else Lock(wanted.mode, wanted.until_ms, lock.legal_hold)
    if new != lock or (
        wanted is not None and not state.has_level(LEVEL_6)
    ):  # the same date by another clock is no change
        may_weaken = new.mode is not lock.mode or new.until_ms < lock.until_ms
        if may_weaken and not _is_extension(state, term, new):
            check_lock(state, what, evolve(term, lock=evolve(lock, legal_hold=False)), command.bypass)
            deadline_ms = 0
        if new != lock:
            _check_new(state, new, term.longest_ms)
        term = Term(new, max(deadline_ms, _deadline(state, new)))
    return term if command.legal_hold is None else evolve(term, lock=evolve(new, legal_hold=command.legal_hold))


def _is_extension(state: Transaction, term: Term, new: Lock) -> bool:
    """Whether the new lock only extends one whose date is void: it has the same mode, and ends no earlier than the old
    deadline.
    """
    return new.mode is term.lock.mode and _is_date_void(state, term) and _deadline(state, new) >= term.deadline_ms


def set_lock(state: Transaction, command: SetLock) -> FileInfo:
    name = command.name
    _locking(state, name)
    found = state.named_file(name) if command.version_id is None else version_file(state.get, name, command.version_id)
    if found is None:
        raise FileNotFound(f"there is no file named {quoted(name)}")
    file_id, file = found
    what = f"this version of {quoted(name)}"
    file = _with_lock(file, changed(state, what, _term(state, file), command))
    file = provenance.amended(file, command.by_import)
    state.put_file(file_id, file)

    present = state.named_file(name)
    due.changed(state, name, present[1] if present else None)
    if present is not None and present[0] == file_id and state.folder(name).mirrored:  # whole mirrors copy locks
        feed.note(state, name, ChangeKind.PUT, file.past.version_id, file, Cause.PROPERTIES)
    return describe(file_id, file)


def new_lock(state: Transaction, lock: Lock | None) -> int:
    """Validate the lock of a new snapshot, and return its deadline in cluster time.  Raises BadRequest."""
    _check_new(state, lock or UNLOCKED, MAX_LOCK_MS)
    return _deadline(state, lock or UNLOCKED)
