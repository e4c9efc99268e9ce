"""Messages about folders: removing and renaming them, and their usage, quota and rules of expiry (lifecycle).

A folder's name ends in ``/``.  A top folder has no other ``/``; the top folder "" stands for all names without one.
"""

import enum
from collections.abc import Iterable
from typing import Annotated

from dfs.codec.fields import U16, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import DEFAULT_HISTORY_LEVEL, LEVEL_5, LEVEL_6, LEVEL_8, LEVEL_11
from dfs.protocol.limits import MAX_PAGE, Token
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.public import Public
from dfs.protocol.redundancy import Policy
from dfs.protocol.values import TAG, LockMode, Name, OwnProperty, Properties

MAX_RULES = 100  # of one top folder
MAX_FILTER_TAGS = 10  # of one rule; a file has no more
MAX_FILTER_BYTES = 32 << 10  # of the tags in all rules of a top folder, so that the rules fit into a message twice
NO_AGE_MS = 1  # the least ``older_after_ms`` of a rule, since 0 is never
MAX_REMOVALS = 8  # of one top folder, whose settings are kept
MAX_HOLDERS = 5  # of rights, that an answer names
SCRATCH = ".dfs-"  # begins the names of top folders that dfs makes for itself, such as that of `dfs bench`


def top_folder(name: str) -> str:
    """The first component of a name with its slash, such as ``a/`` for ``a/b/c``.  It is "" for a name without a
    slash."""
    return name[: name.find("/") + 1]


class Versioning(enum.IntEnum):
    OFF = 0
    ENABLED = 1
    SUSPENDED = 2


@record
class Locking:
    """The object lock configuration of a top folder that allows locks.  A new version that asks for no retention gets
    one of ``mode`` for ``default_ms``.  No lock in compliance mode reaches further ahead than ``longest_ms``.
    """

    mode: LockMode = LockMode.NONE
    default_ms: U64 = 0
    longest_ms: U64 = 3653 * 86_400_000


@record
class Schedule:
    """A schedule of snapshots: take one ``every_ms``, and keep the newest ``count`` of them.  With ``after_rounds`` a
    snapshot that is due waits until a mirror has finished a round into the folder.
    """

    every_ms: U64
    count: U16
    after_rounds: Annotated[bool, Since(LEVEL_6)] = False


@record
class HistorySettings:
    """The settings for a top folder's history, which only an admin changes.  Every moment within ``window_ms`` can be
    read, and with ``feed`` its changes are recorded.

    Those of the folder "" are the default, and hold for the files outside buckets.  A bucket inherits the default's
    window unless it has its own or ``is_window_off``, and the default's schedules unless it has its own or
    ``are_schedules_off``.
    """

    window_ms: U64 = 0
    schedules: Annotated[tuple[Schedule, ...], AtMost(4)] = ()
    feed: bool = False
    is_window_off: Annotated[bool, Since(DEFAULT_HISTORY_LEVEL)] = False
    are_schedules_off: Annotated[bool, Since(DEFAULT_HISTORY_LEVEL)] = False

    @property
    def inherits_window(self) -> bool:
        return not (self.window_ms or self.is_window_off)

    @property
    def inherits_schedules(self) -> bool:
        return not (self.schedules or self.are_schedules_off)

    def in_force(self, default: HistorySettings) -> HistorySettings:
        """These settings of a bucket, with what it inherits from the default."""
        window_ms = default.window_ms if self.inherits_window else self.window_ms
        schedules = default.schedules if self.inherits_schedules else self.schedules
        return HistorySettings(window_ms, schedules, self.feed)


@record
class PastUsage:
    """The files and bytes that a top folder's versions, trash and snapshots hold.

    ``versions`` are older S3 versions and delete markers.  ``trashed`` files are in the trash, with the former names of
    renamed files.  ``held`` files are kept by the window or a snapshot.

    ``version_bytes`` is what the versions count for the quota: the sizes that they show.  The other figures are stored
    bytes, each once and without redundancy.  Bytes that a present file shows count in none of them.  Only in the
    metadata's own tables are ``trashed_bytes`` and ``held_bytes`` the sizes that the files show.
    """

    versions: U64 = 0
    version_bytes: U64 = 0
    trashed: U64 = 0
    trashed_bytes: U64 = 0
    held: U64 = 0
    held_bytes: U64 = 0
    stored_version_bytes: Annotated[U64 | None, Since(LEVEL_11)] = None  # if it differs from ``version_bytes``

    @property
    def version_space(self) -> int:
        """The stored bytes that the versions hold."""
        return self.version_bytes if self.stored_version_bytes is None else self.stored_version_bytes


@record
class FolderSettings:
    """The settings of a top folder, apart from its quota and its rules of expiry.

    ``properties`` hold the CORS rules, tags and region of a bucket.  ``policy`` is its redundancy.  One that
    ``is_exempt`` needs no backup.
    """

    properties: Properties | None = None
    public: Public = Public()
    history: HistorySettings = HistorySettings()
    versioning: Versioning = Versioning.OFF
    locking: Locking | None = None
    policy: Policy | None = None
    is_exempt: Annotated[bool, Since(LEVEL_8)] = False


@record
class FolderRemoval:
    """A record that a top folder was removed or renamed at this stamp, and that its former settings are still kept."""

    stamp: U64
    was_public: bool


@record
class GetFolder:
    folder: Name


@record
class FolderInfo:
    """A top folder.  It ``exists`` while any name or version lies in it, but it can have settings before that.

    ``created_ms`` is the wall time of its marker, or of its first file if it has no marker.  The oldest of the
    ``removals`` comes first.  ``past`` is empty for a user who may not list the whole folder.

    ``settings`` are the folder's own.  ``default_history`` is what buckets inherit, or None until all metadata servers
    know of defaults."""

    exists: bool
    has_marker: bool
    created_ms: U64
    settings: FolderSettings
    past: PastUsage = PastUsage()
    removals: Annotated[tuple[FolderRemoval, ...], AtMost(MAX_REMOVALS)] = ()
    default_history: Annotated[HistorySettings | None, Since(DEFAULT_HISTORY_LEVEL)] = None

    @property
    def history(self) -> HistorySettings:
        """The history settings that are in force: the folder's own, and those that it inherits."""
        return self.settings.history.in_force(self.default_history or HistorySettings())


@record
class SetFolderProperties:
    """Replace the properties of a top folder.  It is refused unless the present ones are ``former``."""

    operation: Operation
    folder: Name
    properties: Properties
    former: Properties


@record
class RemoveFolder:
    """Delete the folder's marker and end its settings, unless other names lie below it.

    It is refused while the folder has older versions, unless it ``leaves_versions``."""

    operation: Operation
    folder: Name
    leaves_versions: Annotated[bool, Since(LEVEL_6)] = False


@record
class RestoreSettings:
    """Give a top folder the settings that it lost by the removal of this stamp, except public access and those that
    were set again.  That removal and all later ones are forgotten."""

    operation: Operation
    folder: Name
    stamp: U64


@record
class RenameFolder:
    """Move every name below ``folder`` to below ``target``.  ``replace``: also where a file has the new name.

    ``exclusive``: as rename(2), refuse with FolderNotEmpty unless the target is missing or empty.  Of several such
    renames to one target only one succeeds.

    ``leaves_settings``: a top folder's settings do not go along.  The leader sets it for a user who lacks a right on
    the target."""

    operation: Operation
    folder: Name
    target: Name
    replace: bool
    exclusive: Annotated[bool, Since(LEVEL_5)] = False
    leaves_settings: Annotated[bool, Since(LEVEL_5)] = False


@record
class FolderRename:
    """The progress of a folder's rename: ``moved`` names with so many ``bytes``, and ``left`` names that could not be
    moved.  ``number`` is 0 once it is over.
    """

    number: U64
    moved: U64
    bytes: U64
    left: U64


@record
class GetFolderRename:
    folder: Name
    number: U64


@record
class GetRightHolders:
    """Ask whose rights name a folder, or a name in it.  Those rights do not follow a rename."""

    folder: Name


@record
class RightHolders:
    """How many users, policies and keys have rights that name a folder.  An admin also gets the ``first`` of them, as
    in "the user ann".
    """

    count: U64
    first: Annotated[tuple[Name, ...], AtMost(MAX_HOLDERS)]


@record
class ListUsage:
    """List the usage of the top folders that begin with ``prefix`` and have files or a quota, after ``token`` (b"" at
    first).
    """

    prefix: Name
    token: Token


@record
class Usage:
    """The number and total size of the files in a top folder, and its quota.  Replicas and the trash do not count.

    ``past`` is None unless it has older versions, or files that a window or a snapshot holds.  ``bytes`` adds up
    the sizes that the files show, and ``space`` counts the bytes that they share once.
    """

    folder: Name
    files: U64
    bytes: U64
    quota: U64 | None
    past: Annotated[PastUsage | None, Since(LEVEL_5)] = None
    stored_bytes: Annotated[U64 | None, Since(LEVEL_11)] = None  # if it differs from ``bytes``

    @property
    def space(self) -> int:
        """The stored bytes of the files, without redundancy."""
        return self.bytes if self.stored_bytes is None else self.stored_bytes


def quota_bytes(present: int, past: PastUsage | None) -> int:
    """The bytes that count against a quota: those that the user can erase, in present files and older versions."""
    return present + (past.version_bytes if past else 0)


@record
class UsagePage:
    """A page of the usage of top folders.  ``token`` is b"" at the end."""

    folders: Annotated[tuple[Usage, ...], AtMost(MAX_PAGE)]
    token: Token


@record
class SetQuota:
    """Limit the bytes of a top folder; None lifts the limit."""

    operation: Operation
    folder: Name
    quota: U64 | None


@record
class ExpiryFilter:
    """Limits a rule of expiry to the files that have all these S3 tags, and whose size lies strictly between these
    numbers of bytes.
    """

    tags: Annotated[tuple[OwnProperty, ...], AtMost(MAX_FILTER_TAGS)] = ()
    larger_than: U64 | None = None
    smaller_than: U64 | None = None

    @staticmethod
    def of(
        tags: Iterable[tuple[str, str]] = (), larger_than: int | None = None, smaller_than: int | None = None
    ) -> ExpiryFilter | None:
        """
        Build a filter from sizes and (key, value) tags in any order.  None if there is no condition.  Raises
        BadRequest.
        """
        made = ExpiryFilter(tuple(OwnProperty(*tag) for tag in sorted(tags)), larger_than, smaller_than)
        made.check()
        return None if made == ExpiryFilter() else made

    def check(self) -> None:
        """Raises BadRequest if no file could match."""
        if not len({tag.key for tag in self.tags}) == len(self.tags) <= MAX_FILTER_TAGS:
            raise BadRequest(f"a rule has up to {MAX_FILTER_TAGS} tags, with different keys")
        for tag in self.tags:
            if not 0 < len(tag.key) <= 128 or len(tag.key.encode()) > 255 or len(tag.value) > 256:
                raise BadRequest("the key of a tag has 1 to 128 characters, and its value up to 256")
        if self.smaller_than is not None and self.smaller_than <= (self.larger_than or 0):
            raise BadRequest("no file has such a size: the upper limit must be above the lower one, and above 0")

    def matches(self, size: int, properties: Properties | None) -> bool:
        own = properties.own if properties else ()
        return (
            (self.larger_than is None or size > self.larger_than)
            and (self.smaller_than is None or size < self.smaller_than)
            and all(OwnProperty(TAG + tag.key, tag.value) in own for tag in self.tags)
        )


@record
class ExpiryRule:
    """A lifecycle rule of a top folder.  Files whose names begin with ``prefix`` are deleted ``after_ms`` after they
    were stored, and multipart uploads are aborted ``uploads_after_ms`` after they began; 0 is never.  ``name`` is the
    rule's ID in S3.

    An older version is erased ``older_after_ms`` after it was replaced, unless it is among the newest ``keep_older``
    of them.  With ``lone_markers`` a delete marker goes when it is the only version left.

    With a ``filter`` only the files and versions that match it expire.  A delete marker has neither tags nor a size, so
    such a rule erases one only when it is the last version.
    """

    prefix: Name
    after_ms: U64
    uploads_after_ms: U64 = 0
    name: Annotated[str, Text(255)] = ""
    enabled: bool = True
    older_after_ms: Annotated[U64, Since(LEVEL_5)] = 0
    keep_older: Annotated[U16, Since(LEVEL_5)] = 0
    lone_markers: Annotated[bool, Since(LEVEL_5)] = False
    filter: Annotated[ExpiryFilter | None, Since(LEVEL_6)] = None

    def check(self) -> None:
        """Raises BadRequest if the filter is invalid, or is combined with aborting uploads."""
        if self.filter is not None:
            self.filter.check()
            if self.uploads_after_ms:
                raise BadRequest("a rule with tags or sizes cannot abort uploads; make that a rule of its own")

    def matches(self, size: int, properties: Properties | None) -> bool:
        """Whether a file with this size and these properties passes the rule's filter."""
        return self.filter is None or self.filter.matches(size, properties)

    @property
    def has_action(self) -> bool:
        return bool(self.after_ms or self.uploads_after_ms or self.older_after_ms or self.lone_markers)

    @property
    def keeps_only_newest(self) -> bool:
        """Whether all older versions but the newest ``keep_older`` are erased, whatever their age."""
        return self.older_after_ms == NO_AGE_MS and self.keep_older > 0


@record
class Expiry:
    """All lifecycle rules of one top folder."""

    rules: Annotated[tuple[ExpiryRule, ...], AtMost(MAX_RULES)]


@record
class GetExpiry:
    folder: Name


@record
class SetExpiry:
    """Replace the lifecycle rules of a top folder.  It is refused unless the present ones are ``former``, or that is
    None.
    """

    operation: Operation
    folder: Name
    expiry: Expiry
    former: Expiry | None
