"""Tracks the buckets that have changed since a whole mirror (a mirror of all buckets) last copied them.

So a round, the lag and the status read only the buckets that have changed, however many there are.
"""

from attrs import evolve

from dfs.metaserver.apply import commands
from dfs.metaserver.tables.records import MirrorWork
from dfs.metaserver.tables.schema import MIRROR_BUCKETS, MIRROR_TARGETS, MIRROR_WORK, NAMES
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import top_folder

CHANGES_OF_USERS = (
    commands.AddKey, commands.RestoreAccount, commands.SetProvider, m.ChangeUser, m.ChangeTerms, m.ChangeKey,
    m.RevokeKeys, m.SetNamedPolicy, m.RemoveProvider, m.ChangeGroup, m.RemoveGroup, m.ChangeNotifyTarget, m.Protect,
    m.RequireEncryption,
)  # fmt: skip


def note_command(state: Transaction, command: commands.Command) -> None:
    """Give the whole mirrors work for a client's command that changes the users, or may change the settings of a top
    folder.
    """
    folder = getattr(command, "folder", None)
    if isinstance(command, CHANGES_OF_USERS):
        note(state, m.ALL_BUCKETS)
    elif folder is not None and folder == top_folder(folder) and "\0" not in folder:
        note(state, folder)


def note(state: Transaction, folder: str) -> None:
    """Record for every whole mirror that this bucket has changed."""
    for name in state.head.whole_mirrors:
        add(state, name, folder)


def is_left_out(state: Transaction, name: str, folder: str) -> bool:
    """Whether an admin has told this mirror to leave the bucket out."""
    record = state.get(MIRROR_TARGETS, name)
    return record is not None and folder in record.details.left_out


def is_exempt_copy(state: Transaction, folder: str) -> bool:
    """Whether the bucket is the target of a mirror, and needs no backup of its own."""
    return bool(folder) and state.folder(folder).settings.is_exempt and state.has(NAMES, folder + m.MIRROR_STATE)


def add(state: Transaction, name: str, folder: str) -> None:
    if folder != m.ALL_BUCKETS and is_exempt_copy(state, folder) and not state.has(MIRROR_BUCKETS, name, folder):
        return
    work = state.get(MIRROR_WORK, name, folder)
    if work is None and is_left_out(state, name, folder):
        return
    if work is None or not work.stamp:
        state.put(MIRROR_WORK, name, folder, MirrorWork(state.stamp(), state.wall_ms()))
    elif work.is_covered and not work.next_stamp:
        state.put(MIRROR_WORK, name, folder, evolve(work, next_stamp=state.stamp(), next_ms=state.wall_ms()))


def cover(state: Transaction, name: str, folder: str) -> None:
    """Record that a mirror's round has begun in a bucket, and includes all changes so far."""
    if (work := state.get(MIRROR_WORK, name, folder)) is not None:
        state.put(MIRROR_WORK, name, folder, MirrorWork(work.stamp, work.wall_ms, is_covered=True))


def finish(state: Transaction, name: str, folder: str, has_trouble: bool = False) -> bool:
    """Record that a mirror's round in a bucket is finished.  Returns whether work is left there.

    :param has_trouble: names were refused, or deletes are held.  So the bucket stays listed.
    """
    work = state.get(MIRROR_WORK, name, folder)
    if work is not None and work.has_changed:
        left = MirrorWork(work.next_stamp, work.next_ms) if work.is_covered else work
    elif has_trouble:
        left = MirrorWork(0, 0)
    else:
        state.put(MIRROR_WORK, name, folder, None)
        return False
    state.put(MIRROR_WORK, name, folder, left)
    return True
