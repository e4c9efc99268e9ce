"""The values that uploads, downloads, syncs, imports and mirrors return."""

from typing import Literal

from attrs import Factory, field, frozen

from dfs.protocol.errors import DFSError


@frozen
class UploadResult:
    """The result of an upload.

    :ivar digest: ``dfs1:`` + hex.
    :ivar sent: the bytes that this call stored.
    :ivar resumed: the bytes that an earlier attempt had stored.
    :ivar warning: a message if the upload should have been resumable, but was not.
    """

    name: str
    file_id: int
    size: int
    digest: str
    chunks: int
    degraded: bool
    sent: int
    resumed: int
    seconds: float
    warning: str = ""


@frozen
class DownloadResult:
    """
    The result of a download.  ``digest`` is ``dfs1:`` + hex; ``path`` is where the bytes are, "-" for a stream;
    ``short_circuit`` is how many bytes came from files of this machine's chunk servers, and not over the network.
    """

    name: str
    size: int
    digest: str
    seconds: float
    path: str
    short_circuit: int = 0


@frozen
class Pair:
    """A file of this machine and its name in the cluster."""

    path: str
    name: str


@frozen
class Ended:
    """The outcome for one of many files.  ``error`` is None on success, and ``skipped`` means that it was there
    already.
    """

    name: str
    path: str
    size: int
    skipped: bool
    error: DFSError | None


@frozen
class Mismatch:
    """A name that the target lacks (``missing``), has otherwise (``different``), or has alone (``extra``)."""

    kind: Literal["missing", "different", "extra"]
    name: str
    size: int


@frozen
class SyncResult:
    """
    The result of a sync: the ``files`` and ``bytes`` copied, and the files ``skipped`` as up to date or ``deleted``.

    :ivar differing: how many names a dry run would change.
    :ivar warnings: the first hundred, such as the settings of a bucket that were not copied.
    """

    files: int = 0
    bytes: int = 0
    skipped: int = 0
    deleted: int = 0
    differing: int = 0
    warnings: tuple[str, ...] = ()


@frozen
class ImportResult:
    """The result of an import: how many versions were ``copied`` (with their ``bytes``), ``updated`` in tags or locks,
    and ``deleted``.

    :ivar same: how many versions the comparison at the end found on both sides.
    :ivar differing: how many names it found to differ.  In a dry run, those are still to be imported.
    :ivar expired: how many versions are not here because a lifecycle rule deletes them.
    :ivar own: how many names only dfs has.
    :ivar left_out: a message for each setting or right that dfs cannot express.
    :ivar erased: how many versions a move has erased at the source.  The ``locked`` ones stay on both sides.
    :ivar may_hide: MinIO still has objects, and so may have an ``a/b`` behind an ``a``, which it does not list.
    """

    buckets: int = 0
    copied: int = 0
    bytes: int = 0
    updated: int = 0
    deleted: int = 0
    same: int = 0
    differing: int = 0
    expired: int = 0
    own: int = 0
    left_out: tuple[str, ...] = ()
    erased: int = 0
    locked: int = 0
    may_hide: bool = False


@frozen
class TargetTest:
    """What the test of a usable target has found.

    :ivar keeps_past: whether it keeps replaced and deleted files.  None if the keys may not ask.
    :ivar machine: whose `dfs serve` has tested it.  "" if the cluster has none, and this program has done it.
    :ivar holds: the name of the mirror whose copy lies there already, or "".
    :ivar messages: sentences for the owner: the result, and then any advice.
    :ivar warning: why the folder would be a poor backup, or "".  It is the first of the ``messages``.
    """

    keeps_past: bool | None
    machine: str
    holds: str
    messages: tuple[str, ...]
    warning: str = ""


@frozen
class MirrorSetUp:
    """A mirror that was added with its target.

    :ivar key: the backup key, or "" if the mirror needs none.  The cluster cannot show it again.
    :ivar messages: sentences for the owner: those of the ``test``, and who does the copying.
    """

    test: TargetTest
    messages: tuple[str, ...]
    key: str = field(repr=False)


@frozen
class RoundResult:
    """One round of a mirror, which copied ``folder`` as it was at ``time_ms``.

    :ivar refused: how many names could not be copied or deleted.  They are tried again.
    :ivar held_deletes: how many deletes wait for ``fs.mirrors.confirm``.
    :ivar compared_all: both sides were listed completely.
    :ivar finished: nothing was in the way, and no deletes are held.
    """

    folder: str
    time_ms: int
    files: int
    bytes: int
    deleted: int
    refused: int
    held_deletes: int
    compared_all: bool
    finished: bool
    seconds: float

    @property
    def is_complete(self) -> bool:
        """Whether the target has the whole folder as it was at ``time_ms``."""
        return self.finished and not self.refused


@frozen
class CheckResult:
    """How many names of a mirror are in each state.  Those that changed since the last round are ``pending``."""

    same: int
    pending: int
    missing: int
    different: int
    extra: int
    repaired: int

    @property
    def is_equal(self) -> bool:
        """Whether no difference is left."""
        return self.missing + self.different + self.extra <= self.repaired


@frozen
class RestoreResult:
    """A restore, from a backup that has every change before ``time_ms``.  That is None if a bucket has had no finished
    round.

    :ivar buckets, users: how many have come back.
    :ivar failed: how many files, buckets, locks and users could not be brought.  Each was named.
    :ivar missing: the backup lacks at least so many files that the mirror had recorded.
    :ivar has_rights: the users and the public access were restored too.  A cluster in use gets them only if asked.
    :ivar keys_left_out: how many keys of the backup do not work, because they have ended since.
    :ivar lagging: the buckets that are older than the mirror's last round, each with its own time, or 0.
    """

    time_ms: int | None
    buckets: int
    users: int
    failed: int
    missing: int
    has_rights: bool = False
    keys_left_out: int = 0
    lagging: dict[str, int] = Factory(dict)

    @property
    def is_complete(self) -> bool:
        return self.time_ms is not None and not self.failed and not self.missing


@frozen
class TrialResult:
    """The trial of a restore.  ``target`` holds ``folder`` (``*`` for all buckets) as of ``time_ms``, the time of its
    oldest bucket.  That is None if a bucket has had no finished round.

    :ivar buckets, files, bytes: what the target holds.
    :ivar users: how many the backup key has opened, without admin.  None if they were not tried.
    :ivar read_files, read_bytes: the sample that was read without an error.
    :ivar read_in_part: of so many long files in it, only the beginning was read.
    :ivar missing: the target lacks at least so many files that the mirror has recorded.
    :ivar failed: how many buckets and files could not be read, or are of no single moment.  Each was named.
    :ivar lagging: the buckets that are older than the mirror's last round, each with its own time, or 0.
    """

    target: str
    folder: str
    time_ms: int | None
    is_encrypted: bool
    buckets: int
    files: int
    bytes: int
    users: int | None
    read_files: int
    read_bytes: int
    read_in_part: int
    missing: int
    failed: int
    lagging: dict[str, int] = Factory(dict)

    @property
    def has_passed(self) -> bool:
        return self.time_ms is not None and not self.failed and not self.missing


@frozen
class PruneResult:
    """How many files were ``deleted`` at a mirror's target, and how many that the source lacks are ``left`` there.

    On a full disk, ``freed`` bytes of its past were erased.
    """

    deleted: int
    left: int
    freed: int = 0


@frozen
class LostResult:
    """A restore of the files that could not be read.

    :ivar restored: how many can be read again.
    :ivar failed: how many still cannot.  Each was named.
    """

    restored: int
    failed: int

    @property
    def is_complete(self) -> bool:
        return not self.failed


@frozen
class CopyTime:
    """An earlier state of a mirror's copy.

    :ivar at: the value of ``at`` that restores it: a time by the target's clock, or the label of a snapshot.
    :ivar time_ms: the moment of the source that it holds.
    """

    at: str
    time_ms: int
