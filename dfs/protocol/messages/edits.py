"""Edits: a new version of a file shares what did not change (doc/adr/edits.md).

The writer asks for a plan.  A small edit is then one upload with a dfs.protocol.values.Patch, and a large one is a
multipart upload.
"""

from typing import Annotated

from dfs.codec.fields import U64, AtMost
from dfs.codec.record import record
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.values import FileId, Name

RANGES_AT_ONCE = 64  # in one PlanEdit


@record
class ByteRange:
    start: U64
    end: U64


@record
class PlanEdit:
    """Ask which bytes near the ``changed`` ranges an edit should store again.  ``version`` is 0 for a new file."""

    name: Name
    version: U64
    changed: Annotated[tuple[ByteRange, ...], AtMost(RANGES_AT_ONCE)]


@record
class EditPlan:
    """The ranges of a file that are worth merging with an edit's changes.

    :ivar takes_patch: one log entry can edit the file.  It cannot if the file has a long flat list.
    """

    merged: Annotated[tuple[ByteRange, ...], AtMost(MAX_PAGE)]
    takes_patch: bool


@record
class GetPatched:
    """Look up the version of ``name`` that the committed upload ``patch`` has made, also if it was replaced since."""

    name: Name
    patch: FileId
