"""Markers: empty files in ``changed/`` that name what may differ from the saved index.

A marker is durable before the file or segment that it names is changed, and is deleted once a batch of the saved index
has the change.  It is a name and not a record in a file, because a journaling file system then makes it durable with
the sync that a new replica needs anyway.  Everything here blocks.  Names::

    <epoch>.<file id>.<index>.<generation>     a replica with a file of its own
    <epoch>.<segment>                          a segment

The epoch counts the batches, so a marker that is being deleted is never needed again.  While markers are left,
temporary files lie in the same folder, where a start finds them without listing the others.
"""

import re
from collections.abc import Iterable
from contextlib import suppress

from dfs.chunkserver.files.paths import Layout, is_temporary
from dfs.codec.record import record
from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.values import ChunkRef, FileId, Generation

_NAME = re.compile(r"([0-9]{1,18})\.([0-9]{1,20})(?:\.([0-9]{1,10})\.([0-9]{1,20}))?")


@record
class Marked:
    """The markers that a start found: the replicas and segments that may differ from the saved index.  ``epoch`` is
    above that of every marker.
    """

    names: frozenset[str]
    refs: frozenset[ChunkRef]
    segments: frozenset[int]
    epoch: int


def name_of(epoch: int, what: ChunkRef | int) -> str:
    """The file name of the marker for a replica's file, or for a segment."""
    return f"{epoch}.{what}" if isinstance(what, int) else f"{epoch}.{what.file_id}.{what.index}.{what.generation}"


def create(disk: IDisk, layout: Layout, name: str) -> None:
    """Create a marker.  It is not durable until its folder is synced.  Raises DiskError."""
    disk.open(f"{layout.changed}/{name}", create=True).close()


def leave(disk: IDisk, layout: Layout, names: Iterable[str]) -> None:
    """Create markers durably.  Raises DiskError."""
    for name in names:
        create(disk, layout, name)
    disk.sync_folder(layout.changed)


def remove(disk: IDisk, layout: Layout, names: Iterable[str]) -> None:
    """Remove markers without a sync.  One that reappears after a crash only costs an extra check.  Raises DiskError."""
    for name in names:
        with suppress(NotFound):
            disk.unlink(f"{layout.changed}/{name}")


def clean(disk: IDisk, layout: Layout) -> int:
    """Remove the temporary files that the previous process left among the markers.  Returns their count.  Raises
    DiskError.
    """
    names = [name for name in disk.list_folder(layout.changed) if is_temporary(name)]
    remove(disk, layout, names)
    return len(names)


def read(disk: IDisk, layout: Layout) -> Marked:
    """Sync the folder of markers, and read the markers in it.  Raises DiskError."""
    disk.sync_folder(layout.changed)
    found = [match for name in disk.list_folder(layout.changed) if (match := _NAME.fullmatch(name))]
    return Marked(
        frozenset(each[0] for each in found),
        frozenset(ChunkRef(FileId(int(each[2])), int(each[3]), Generation(int(each[4]))) for each in found if each[3]),
        frozenset(int(each[2]) for each in found if not each[3]),
        1 + max((int(each[1]) for each in found), default=0),
    )
