"""Object lock.  The rules know no users, so a lock binds every door and every admin.

Replacing, renaming or deleting a name leaves a locked version behind, so these are allowed.  Only erasing a version,
dropping a snapshot and changing a lock can do harm, and each of them calls :func:`check_lock`.

A retention ends when the wall clock has passed its date *and* cluster time has passed its deadline.  So a clock that
jumps ahead frees nothing, and an outage makes a lock longer by its own length.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from attrs import evolve

from dfs.metaserver.tables.history import version_file
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, Locked
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.messages.folders import Locking, top_folder
from dfs.protocol.messages.history import LockSnapshot, SetLock
from dfs.protocol.values import LAST_DATE_MS, FileSpec, Lock, LockMode

SLACK_MS = 1000  # by which cluster time may lag behind wall time
UNLOCKED = Lock()


def _is_retained(state: Transaction, lock: Lock, deadline_ms: int) -> bool:
    return bool(lock.mode) and (state.wall_ms() < lock.until_ms or state.head.time_ms + SLACK_MS < deadline_ms)


def check_lock(state: Transaction, what: str, lock: Lock | None, deadline_ms: int, bypass: bool) -> None:
    """Raises Locked unless the lock allows its removal."""
    if lock is not None and lock.legal_hold:
        raise Locked(f"{what} is under a legal hold", hint="a user with the right `manage` can lift the hold")
    if lock is not None and _is_retained(state, lock, deadline_ms):
        if lock.mode is LockMode.COMPLIANCE:
            raise Locked(f"{what} is locked in compliance mode until {_date(lock)}", hint="nobody can shorten that")
        if not bypass:
            hint = "a user with the right `manage` can bypass the lock"
            raise Locked(f"{what} is locked in governance mode until {_date(lock)}", hint)


def date_of(wall_ms: int) -> datetime:
    """The same on every member, whatever its platform, and for any number."""
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=min(wall_ms, LAST_DATE_MS))


def _date(lock: Lock) -> str:
    return f"{date_of(lock.until_ms):%Y-%m-%dT%H:%M:%SZ}"


def check(state: Transaction, file: FileRecord, bypass: bool) -> None:
    """Raises Locked unless the version may be erased."""
    check_lock(state, f"this version of {quoted(file.name)}", lock_of(file), file.past.deadline_ms, bypass)


def lock_of(file: FileRecord) -> Lock:
    return (file.spec and file.spec.lock) or UNLOCKED


def without(file: FileRecord) -> FileRecord:
    """A lock belongs to one version, so it does not go along to the next."""
    return file if file.spec is None else _with_lock(file, UNLOCKED, 0)


def _with_lock(file: FileRecord, lock: Lock, deadline_ms: int) -> FileRecord:
    spec = evolve(file.spec or FileSpec(), lock=None if lock == UNLOCKED else lock)
    return evolve(file, spec=None if spec == FileSpec() else spec, history=evolve(file.past, deadline_ms=deadline_ms))


def check_wanted(state: Transaction, name: str, spec: FileSpec | None) -> None:
    """Whether a new file can have the lock that it asks for.  Raises BadRequest."""
    if spec is not None and (spec.lock is not None or not state.has_level(5)):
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
    if lock.mode is LockMode.COMPLIANCE and lock.until_ms > state.wall_ms() + longest_ms + SLACK_MS:
        raise BadRequest(f"a lock in compliance mode lasts at most {longest_ms / 86_400_000:.10g} days here")


def _deadline(state: Transaction, lock: Lock) -> int:
    return state.head.time_ms + max(0, lock.until_ms - state.wall_ms()) if lock.mode else 0


def begin(state: Transaction, file: FileRecord) -> FileRecord:
    """The file that gets its name now, with the lock that it asks for or its folder's default.  Raises BadRequest."""
    lock = lock_of(file)
    if lock is UNLOCKED and (state.folder(file.name).settings.locking is None or not file.past.version_id):
        return file
    locking = _locking(state, file.name)  # it may have ended with the folder since the upload began
    if locking.mode and not lock.mode:
        lock = Lock(locking.mode, min(state.wall_ms() + locking.default_ms, LAST_DATE_MS), lock.legal_hold)
    return _with_lock(file, lock, _deadline(state, lock))


def changed(
    state: Transaction, what: str, lock: Lock, deadline_ms: int, command: SetLock | LockSnapshot, longest_ms: int
) -> tuple[Lock, int]:
    """The lock and its deadline after the command.  A retention can always be extended.  Raises Locked, BadRequest."""
    if (wanted := command.retention) is not None:
        new = Lock(wanted.mode, wanted.until_ms, lock.legal_hold)
        if new.mode is not lock.mode or new.until_ms < lock.until_ms:
            check_lock(state, what, evolve(lock, legal_hold=False), deadline_ms, command.bypass)
            deadline_ms = 0
        if new != lock:
            _check_new(state, new, longest_ms)
        lock, deadline_ms = new, max(deadline_ms, _deadline(state, new))
    return lock if command.legal_hold is None else evolve(lock, legal_hold=command.legal_hold), deadline_ms


def set_lock(state: Transaction, command: SetLock) -> FileInfo:
    name, longest_ms = command.name, _locking(state, command.name).longest_ms
    found = state.named_file(name) if command.version_id is None else version_file(state.get, name, command.version_id)
    if found is None:
        raise FileNotFound(f"there is no file named {quoted(name)}")
    file_id, file = found
    what = f"this version of {quoted(name)}"
    file = _with_lock(file, *changed(state, what, lock_of(file), file.past.deadline_ms, command, longest_ms))
    state.put_file(file_id, file)
    return describe(file_id, file)


def new_lock(state: Transaction, lock: Lock | None) -> int:
    """The deadline of the lock of a new snapshot.  Raises BadRequest."""
    _check_new(state, lock or UNLOCKED, Locking().longest_ms)
    return _deadline(state, lock or UNLOCKED)
