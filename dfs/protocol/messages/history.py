"""Messages about the past of files: moments, windows, snapshots, S3 versions, locks and the feed of changes.

Each change of a name has a *stamp*: a number that only rises, about the cluster time in microseconds.  A moment, a
snapshot, a version id and a place in the feed are all stamps.  The version id 0 is S3's "null".  A ``folder`` is a top
folder, and times in ``_ms`` are wall times or durations.  doc/adr/history.md has the design.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U16, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_6, LEVEL_7, LEVEL_10, LEVEL_11
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages.files import Delimiter, FileInfo, Operation
from dfs.protocol.messages.folders import HistorySettings, Locking, Versioning
from dfs.protocol.values import FromElsewhere, Lock, LockMode, Name, Properties, Provenance

MAX_SNAPSHOTS = 1000  # of one folder
FEED_MS = 7 * 86_400_000
FEED_ROWS = 200_000  # of one folder

SnapshotLabel = Annotated[str, Text(255)]


@record
class GetMoment:
    """Look up a moment in a folder's past: that of the snapshot with this ``label``, else that of ``wall_ms``, else the
    present.  The folder "" stands for all folders.  A file outside buckets has no folder, so its name stands for one.
    """

    folder: Name
    wall_ms: U64 | None
    label: SnapshotLabel


@record
class Moment:
    """A moment in the past of a folder.  Unless it ``is_exact``, some files of that time may be gone; all moments from
    ``exact_from_ms`` on are exact."""

    folder: Name
    stamp: U64
    wall_ms: U64
    is_exact: bool
    exact_from_ms: U64


@record
class SetHistory:
    """Replace the history settings of a folder, or with the folder "" the default of all buckets.  It is refused unless
    the present ones are ``former``.
    """

    operation: Operation
    folder: Name
    history: HistorySettings
    former: HistorySettings


@record
class DropHistory:
    """Drop from a folder's window of history all files that lost their name up to this stamp.  Snapshots keep
    theirs."""

    operation: Operation
    folder: Name
    stamp: U64


@record
class PurgeFile:
    """Remove a file from the trash for good.  Unlike DeleteFile it never deletes one that was restored meanwhile."""

    operation: Operation
    file_id: U64


@record
class ListFormer:
    """List the earlier files of a name that are still kept, oldest first: those that lost it after the stamp
    ``after``.

    If ``newest`` is not 0, the page has at most so many files, newest first.  It then begins below the stamp ``after``,
    or for 0 at the newest file.
    """

    name: Name
    after: U64
    newest: Annotated[U16, Since(LEVEL_10)] = 0


@record
class FormerFile:
    """A file that had a name from its last change until the stamp ``until``, at ``until_ms``."""

    info: FileInfo
    until: U64
    until_ms: U64


@record
class FormerPage:
    """A page of the earlier files of a name.  An empty page is the last."""

    files: Annotated[tuple[FormerFile, ...], AtMost(MAX_PAGE)]


# ---- snapshots


@record
class Snapshot:
    """A folder as it was at one moment.  ``every_ms`` is the period of the schedule that took it, or 0.  The
    snapshot of a ``mirror`` ends only by that mirror."""

    label: SnapshotLabel
    stamp: U64
    wall_ms: U64
    every_ms: U64 = 0
    lock: Lock | None = None
    mirror: Annotated[str, Text(64)] = ""


@record
class CreateSnapshot:
    """Take a snapshot of a top folder at the exact moment ``stamp``, or now."""

    operation: Operation
    folder: Name
    label: SnapshotLabel
    stamp: U64 | None
    lock: Lock | None


@record
class DropSnapshot:
    operation: Operation
    folder: Name
    label: SnapshotLabel
    bypass: bool


@record
class LockSnapshot:
    """Change the lock of a snapshot, as SetLock does for a version."""

    operation: Operation
    folder: Name
    label: SnapshotLabel
    retention: Retention | None
    legal_hold: bool | None
    bypass: bool


@record
class ListSnapshots:
    folder: Name


@record
class Snapshots:
    """The snapshots of a top folder, oldest first."""

    snapshots: Annotated[tuple[Snapshot, ...], AtMost(MAX_SNAPSHOTS)]


# ---- S3 versions


@record
class SetVersioning:
    """Enable or suspend versioning.  It cannot be turned off again, nor suspended if the folder allows locks."""

    operation: Operation
    folder: Name
    versioning: Versioning


@record
class Version:
    """A version of a name.  A delete marker has no ``info``.  In a listing, ``stamp`` is when it was made."""

    name: Name
    version_id: U64
    is_latest: bool
    changed_ms: U64
    info: FileInfo | None
    stamp: Annotated[U64, Since(LEVEL_6)] = 0
    marker_provenance: FromElsewhere = None

    @property
    def provenance(self) -> Provenance | None:
        """The origin of a version that was imported from another service, or None."""
        return self.info.spec.provenance if self.info and self.info.spec else self.marker_provenance


@record
class ListVersions:
    """List S3 versions by name, the newest of each first.  The page begins behind the version ``after_id`` of the name
    ``after``, or with None behind all its versions.  ``delimiter`` is as in ListFiles.
    """

    prefix: Name
    delimiter: Delimiter
    after: Name
    after_id: U64 | None
    limit: U16


@record
class VersionPage:
    """
    A page of versions.  If there are ``more``, the next page is asked for with ``after`` and ``after_id``.  For a null
    version that is the stamp by which it is ordered, so the place holds when the version is erased or replaced
    meanwhile.

    If the ``folders`` are top folders, ``created_ms`` has the time of each, as in FolderInfo.
    """

    versions: Annotated[tuple[Version, ...], AtMost(MAX_PAGE)]
    folders: Annotated[tuple[Name, ...], AtMost(MAX_PAGE)]
    more: bool
    after: Name
    after_id: U64 | None
    created_ms: Annotated[tuple[U64, ...], AtMost(MAX_PAGE), Since(LEVEL_10)] = ()


@record
class MarkDeleted:
    """Delete a name in a folder that has versions, and answer with the delete marker.  The name need not be there.
    Refused where it has another file than ``file_id``; 0 is any, or with a ``provenance`` none."""

    operation: Operation
    name: Name
    file_id: U64
    provenance: FromElsewhere = None


@record
class EraseVersion:
    """Remove one version or delete marker.  ``bypass``: even if a lock in governance mode protects it."""

    operation: Operation
    name: Name
    version_id: U64
    bypass: bool


@record
class EraseOlderVersion:
    """Remove a version or delete marker that was listed with this time, unless it has become the newest of its name.
    The id alone is not enough, because the id 0 is used again while versioning is suspended."""

    operation: Operation
    name: Name
    version_id: U64
    changed_ms: U64


# ---- locks


@record
class SetLocking:
    """Allow locks in a folder, for good, and set its default.  Versioning must be enabled."""

    operation: Operation
    folder: Name
    locking: Locking


@record
class Retention:
    """The retention of an object lock: its mode, and the wall time at which it ends."""

    mode: LockMode
    until_ms: U64


@record
class SetLock:
    """Change the lock of a version, or with None of the present file.  What is None stays as it is."""

    operation: Operation
    name: Name
    version_id: U64 | None
    retention: Retention | None
    legal_hold: bool | None
    bypass: bool
    by_import: Annotated[bool, Since(LEVEL_6)] = False  # see Provenance.is_amended


# ---- the feed


class ChangeKind(enum.IntEnum):
    PUT = 1  # the name has a new file, or new properties
    DELETED = 2  # the name has no file any more
    ERASED = 3  # an older version is gone; the name has what it had


class Cause(enum.IntEnum):
    """The kind of operation that led to a change in the feed."""

    PLAIN = 0  # an upload, an append, a restore or a delete; and any change before level 7
    COPY = 1  # also a rename, and a file that is composed of others
    MULTIPART = 2
    PROPERTIES = 3  # the file stays
    TAGS = 4  # the file stays, with other S3 tags
    NO_TAGS = 5  # the file stays, and has lost its tags
    MARKER = 6  # a delete that left a delete marker
    IMPORT = 7  # `dfs import` has brought what happened elsewhere


@record
class Change:
    """One entry in a folder's feed of changes.  ``properties`` are not stored: see ListChanges.

    :ivar is_draft: the name has got a draft.  A backup copies it, but it is no event.
    """

    stamp: U64
    name: Name
    kind: ChangeKind
    wall_ms: U64
    version_id: U64
    size: U64
    etag: Annotated[str, Text(255)]
    cause: Annotated[Cause, Since(LEVEL_7)] = Cause.PLAIN
    properties: Annotated[Properties | None, Since(LEVEL_7)] = None
    is_draft: Annotated[bool, Since(LEVEL_11)] = False


@record
class ListChanges:
    """List the changes in a folder after a stamp, or with None from now on.  HistoryGone: the feed lacks some of them.

    With ``properties``, a file that still has its name comes with those that it has now, except for its tags.
    """

    folder: Name
    after: U64 | None
    properties: Annotated[bool, Since(LEVEL_7)] = False


@record
class ChangePage:
    """A page of a folder's feed of changes.  ``position`` is the ``after`` of the next request.

    A recovery that loses changes issues their stamps again.  So a reader saves a stamp with ``offset`` added, and has
    missed changes if what it saved is below ``first``.  Both are 0 until such a recovery.
    """

    changes: Annotated[tuple[Change, ...], AtMost(MAX_PAGE)]
    position: U64
    more: bool
    offset: Annotated[U64, Since(LEVEL_6)] = 0
    first: Annotated[U64, Since(LEVEL_6)] = 0
