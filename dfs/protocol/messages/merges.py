"""Merges: an append replaces the many small pieces at the end of its file by one (doc/adr/merges.md).

The writer asks for a plan, stores those bytes anew as the only part of a multipart upload, and names that upload in the
``merge`` of its append (dfs.protocol.values.Merge).
"""

from dfs.codec.fields import U64
from dfs.codec.record import record
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.values import Name

MERGED_PART = 1  # the number of the part that has the merged bytes


@record
class PlanMerge:
    """Ask which bytes of a file the next append should merge.  The answer is Done if none."""

    name: Name


@record
class MergePlan:
    """The bytes of ``file`` from ``start`` to its end are worth merging.  ``extents`` is the list that it shows."""

    file: FileInfo
    extents: U64
    start: U64
