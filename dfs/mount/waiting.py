"""The changes that a mount with write-back has answered but not stored, and the order in which they are stored.  Pure.

The changes of one round go in stages, and a stage begins when the one before has ended:

| stage | changes | why not earlier |
|---|---|---|
| 1 | files; new folders that get nothing in this round | |
| 2 | files that replace a version which was read, one by one | an earlier file may be a copy of that version |
| 3 | the other new folders | a new name in a folder would undo the time that it was given |
| 4 | deletes, in the order of their calls | an earlier file may be the replacement |
| 5 | attributes of stored folders | a delete would undo the time too |
"""

import enum
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from itertools import groupby

from attrs import Factory, define

from dfs.mount.inodes import Inode


class Kind(enum.Enum):
    """What a change stores.  The value names it in a message."""

    FILE = "the file"
    FOLDER = "the folder"
    DELETE = "the delete of"


async def _nothing(_: object) -> None:
    """Do nothing."""


@define(eq=False)
class Change:
    """One change that waits.

    :ivar key: the open file, the folder's inode, or for a delete the parent and the part.
    :ivar store: stores the inode's state of that moment, or deletes it.
    :ivar end: called afterwards, with the error if it has failed or was given up.
    :ivar size: the bytes of a file at its ``close``.
    :ivar fence: that of a delete.  A batch has only one.
    :ivar destroys: it takes away stored bytes for which an earlier file may be the replacement.
    :ivar needs_earlier: no round may take it without all changes that stand before it.
    :ivar number: counts the changes of the mount.
    :ivar pinned: the inodes that must not be forgotten meanwhile.
    """

    kind: Kind
    key: Hashable
    inode: Inode
    store: Callable[[], Awaitable[None]]
    end: Callable[[Exception | None], Awaitable[None]] = _nothing
    size: int = 0
    fence: int = 0
    destroys: bool = False
    needs_earlier: bool = False
    number: int = 0
    added_at: float = 0.0
    pinned: list[Inode] = Factory(list)


def succeed(inode: Inode, former: Inode) -> None:
    """Let the store of a new file replace the version that a former one has stored."""
    inode.version = former.version
    inode.replaced_size = former.replaced_size if former.is_dirty else former.size


def folders_above(inode: Inode) -> Iterable[Inode]:
    """Yield the folders above an inode, the innermost first."""
    while (parent := inode.dentry.parent) is not None:
        yield parent
        inode = parent


def ripe(queue: Sequence[Change], added_before: float) -> Sequence[Change]:
    """The front of the queue that a round takes.  The youngest changes stay, since they may still be added to."""
    end = len(queue)
    while end and queue[end - 1].added_at >= added_before and not queue[end - 1].needs_earlier:
        end -= 1
    return queue[:end]


def stages(changes: Sequence[Change]) -> list[list[Change]]:
    """Divide the changes of a round into its stages."""
    files, folders, deletes = ([each for each in changes if each.kind is kind] for kind in Kind)
    new_folders = [each for each in folders if not each.inode.version]
    filled = {folder for each in (*files, *new_folders) for folder in folders_above(each.inode)}

    first = [each for each in files if not each.destroys] + [each for each in new_folders if each.inode not in filled]
    one_by_one = [[each] for each in files if each.destroys]
    marked = [each for each in new_folders if each.inode in filled]
    deleted = [list(run) for _, run in groupby(deletes, lambda each: each.fence)]
    changed = [each for each in folders if each.inode.version]

    last = [marked, *deleted, changed] if deleted else [marked + changed]
    return [stage for stage in (first, *one_by_one, *last) if stage]
