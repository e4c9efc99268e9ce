"""Drafts: the stores of a file that a program keeps open (doc/adr/drafts.md).

While a draft has its name, it is a file like any other, except that it has no default lock and is no event.  It stops
being the present draft in one of two ways:

- It is *superseded* by the next store of the same open file.  Then it does not stay as an S3 version.  The first draft
  of an hour goes to the trash and the history.  The others are *fleeting*: dfs.metaserver.apply.files.past keeps them
  only for open readers and snapshots.
- It is *closed*, and is an ordinary version from then on.  Its writer's ``close`` does that.  So does every other
  change that takes its name, and the leader if the draft stays unchanged for an hour, because its mount may have died.
"""

from dfs.codec.record import evolve
from dfs.metaserver.apply.files import due, feed, locks
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.schema import OPEN_DRAFTS
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import CloseDraft, Done
from dfs.protocol.messages.history import ChangeKind
from dfs.protocol.values import FileSpec, StoreReason, check_name

KEPT_EVERY = 3600 * 1_000_000  # stamps, which are microseconds


def can_be_superseded(file: FileRecord) -> bool:
    """Whether a present file is a draft that nobody has locked."""
    return file.is_draft and locks.lock_of(file) is locks.UNLOCKED


def supersedes(file: FileRecord, former: FileRecord) -> bool:
    """Whether a new file supersedes the one that has its name."""
    return file.draft is not None and file.draft.continues and can_be_superseded(former)


def following(state: Transaction, file: FileRecord, superseded: FileRecord) -> FileRecord:
    """The record of a file that supersedes a draft.  It is fleeting if it is a draft of the same hour."""
    is_same_hour = superseded.since // KEPT_EVERY == state.stamp() // KEPT_EVERY
    return evolve(file, history=evolve(file.past, is_fleeting=True)) if is_same_hour else file


def begin(state: Transaction, file: FileRecord) -> FileRecord:
    """The record of a file that is getting its name, as a draft or with its lock.  Raises BadRequest.

    A folder with a default retention protects all that a program has synced, so only an unasked store is a draft there.
    """
    if file.draft is None:
        return locks.begin(state, file)
    locking = state.folder(file.name).settings.locking
    is_retained = file.draft.reason is StoreReason.SYNCED and locking is not None and bool(locking.mode)
    if is_retained or file.draft.reason is StoreReason.CLOSED or not can_be_superseded(file):
        return locks.begin(state, without(file))
    return file


def without(file: FileRecord) -> FileRecord:
    """A file's record without the marks of a draft."""
    if file.spec is None or file.draft is None:
        return file
    spec = evolve(file.spec, draft=None)
    history = file.history and evolve(file.past, is_fleeting=False)
    return evolve(file, spec=None if spec == FileSpec() else spec, history=history)


def closed(state: Transaction, file: FileRecord) -> FileRecord:
    """The record of a present file as an ordinary version.  A draft gets its folder's default lock now."""
    if not file.is_draft:
        return file
    return without(file) if locks.lock_of(file).mode else locks.begin(state, without(file))


def index(state: Transaction, file: FileRecord, step: int) -> None:
    """Add a draft that gets its name to OPEN_DRAFTS, or with ``step`` -1 remove it."""
    if file.is_draft:
        state.put(OPEN_DRAFTS, file.since, file.name, MARK if step > 0 else None)


def close(state: Transaction, command: CloseDraft) -> Done:
    """Make a draft an ordinary version, with its event.  Does nothing if the name has another file, or no draft."""
    check_name(command.name)
    found = state.named_file(command.name)
    if found is None or found[0] != command.file_id or not found[1].is_draft:
        return Done()
    index(state, found[1], -1)
    file = closed(state, found[1])
    state.put_file(command.file_id, file)
    due.changed(state, file.name, file)
    feed.note(state, file.name, ChangeKind.PUT, file.past.version_id, file)
    return Done()
