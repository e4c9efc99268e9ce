"""The stored target of a mirror, and how `dfs serve` comes to run and test it (doc/adr/mirror.md).

The cluster keeps where a mirror copies to, and the secrets for that place.  It still never talks to the target.  Each
`dfs serve` asks the leader for its work with ClaimMirrors, and starts a process for each mirror or test that it gets.

Every secret is a field of bytes, which the audit log leaves out.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U64, AtMost, Blob, Since, Text
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import LEVEL_10, LEVEL_11
from dfs.protocol.messages.batches import Refusal
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.users import UserName
from dfs.protocol.values import Name

MAX_MIRRORS = 100
MAX_MIRROR_TEXT = 1024
MAX_TARGET_WORD = 255
MAX_TARGET_SECRET = 256
MAX_KEY_FILE = 1024
MAX_LEFT_OUT = 100  # buckets of one mirror
MAX_LEFT_OUT_LENGTH = 8192  # of all their names
MAX_TARGET_TESTS = 8  # that the leader keeps
MAX_LISTED_SNAPSHOTS = 24  # of one repository

MirrorName = Annotated[str, Text(64)]
MirrorText = Annotated[str, Text(MAX_MIRROR_TEXT)]
TargetWord = Annotated[str, Text(MAX_TARGET_WORD)]
LeftOut = Annotated[tuple[Name, ...], AtMost(MAX_LEFT_OUT)]


@record
class MirrorTarget:
    """Where a mirror copies to, without the secrets.

    :ivar address: ``s3://BUCKET/PREFIX``, or the absolute path of a folder.
    :ivar is_encrypted: the files are encrypted with the ``encryption`` of the TargetSecrets.
    :ivar machine: the machine that has the folder.  No other runs the mirror.
    :ivar folder_id: identifies the folder, so that neither another disk nor the empty mount point is taken for it.
    :ivar keep_ms: for how long a folder or a repository keeps replaced and deleted files.  With 0 that decides.
    :ivar limit: bytes a second, or 0.
    :ivar interval_ms: between two rounds.  With None the mirror chooses.
    :ivar former_owner: the mirror whose copy lay there, and which an admin has let this one take over.
    :ivar key_file: makes the target a repository, and opens that for `restic`.  It is no secret: it lies at the target
        too, and its password is the backup key.
    """

    address: MirrorText
    endpoint_url: TargetWord = ""
    region: TargetWord = ""
    access_key: TargetWord = ""
    is_encrypted: bool = False
    machine: TargetWord = ""
    folder_id: TargetWord = ""
    keep_ms: U64 = 0
    limit: U64 = 0
    interval_ms: U64 | None = None
    former_owner: TargetWord = ""
    key_file: Annotated[bytes, Blob(MAX_KEY_FILE), Since(LEVEL_11)] = b""

    @property
    def is_repository(self) -> bool:
        """Whether the target holds snapshots in restic's format, and not a copy of each file.  It is encrypted then."""
        return bool(self.key_file)

    @property
    def is_folder(self) -> bool:
        return self.address.startswith("/")

    def takes_turns_with(self, other: MirrorTarget | None) -> bool:
        """Whether another mirror's target is the same folder of the same machine, so that only one can be there."""
        return other is not None and self.is_folder and (self.address, self.machine) == (other.address, other.machine)


@record
class TargetSecrets:
    """The secrets of a stored target.  The cluster seals them, and does not look into them.

    :ivar secret_key: belongs to the ``access_key`` of the target.
    :ivar encryption: what the runner needs to encrypt the files.
    """

    secret_key: Annotated[bytes, Blob(MAX_TARGET_SECRET)] = b""
    encryption: Annotated[bytes, Blob(MAX_TARGET_SECRET)] = b""


def completed_secrets(
    given: TargetSecrets, target: MirrorTarget, stored: TargetSecrets, former: MirrorTarget
) -> TargetSecrets:
    """Fill the secrets that were not given for ``target`` with those that are stored for the ``former`` one.  A secret
    key is used only with the service and the access key that it was given for.
    """
    is_same_key = (former.endpoint_url, former.access_key) == (target.endpoint_url, target.access_key)
    secret_key = given.secret_key or (stored.secret_key if is_same_key else b"")
    return TargetSecrets(secret_key, given.encryption or stored.encryption)


def check_secrets(secrets: TargetSecrets, target: MirrorTarget) -> None:
    """Raises BadRequest if a bucket has no secret key."""
    if not target.is_folder and not secrets.secret_key:
        raise BadRequest(f"the secret of the access key {target.access_key} is missing", "give it too")


class RemovableState(enum.IntEnum):
    """The state of the disk that holds a folder target."""

    UNKNOWN = 0  # also for a target that is no folder, and for the system's disk at rest
    ABSENT = 1
    WRITING = 2
    SAFE_TO_UNPLUG = 3


@record
class BackupTest:
    """The outcome of reading a mirror's copy: of ``files`` that were compared, ``wrong`` are missing or damaged at the
    target, among them ``example``.

    :ivar is_of_all: all files were read, and not a sample.
    :ivar stamp, at_ms: when the cluster stored it.  In a request, ``stamp`` is that of the test which was stored when
        this one began.
    :ivar next_name, next_offset: the file and the byte in it at which the next weekly test goes on.
    """

    files: U64 = 0
    wrong: U64 = 0
    example: Name = ""
    is_of_all: bool = False
    stamp: U64 = 0
    at_ms: U64 = 0
    next_name: Annotated[Name, Since(LEVEL_10)] = ""
    next_offset: Annotated[U64, Since(LEVEL_10)] = 0


@record
class BackupSnapshot:
    """One whole snapshot of a repository.

    :ivar files, size: of all that it has.
    :ivar added: the bytes that its round has sent to the target.
    :ivar is_held: it stays until the owner confirms a loss.
    """

    time_ms: U64
    files: U64
    size: U64
    added: U64
    is_held: bool


@record
class BackupHistory:
    """How many whole snapshots a repository has, and some of them, newest first.  The oldest is among these."""

    count: U64 = 0
    listed: Annotated[tuple[BackupSnapshot, ...], AtMost(MAX_LISTED_SNAPSHOTS)] = ()


@record
class MirrorDetails:
    """What the cluster keeps beside a Mirror record.  A recovery resets the mirror's progress, and leaves this alone.

    :ivar target: None unless one is stored.
    :ivar left_out: the buckets that a mirror of all buckets does not copy.
    :ivar machine: the machine whose `dfs serve` runs the mirror, or "".
    :ivar edition: changes with the target and its secrets, so that the runner is started anew.
    :ivar disk, test, history: as the runner has last noted them.
    :ivar accepts_plain, accepts_no_history: the owner has said --no-encrypt, or --no-history.
    :ivar shares_disk: the target is a folder on a disk of the cluster, so it does not count as a backup.
    """

    target: MirrorTarget | None = None
    left_out: LeftOut = ()
    machine: TargetWord = ""
    edition: U64 = 0
    disk: RemovableState = RemovableState.UNKNOWN
    test: BackupTest | None = None
    accepts_plain: Annotated[bool, Since(LEVEL_10)] = False
    accepts_no_history: Annotated[bool, Since(LEVEL_10)] = False
    shares_disk: Annotated[bool, Since(LEVEL_10)] = False
    history: Annotated[BackupHistory | None, Since(LEVEL_11)] = None

    @property
    def is_encrypted(self) -> bool:
        return self.target is not None and self.target.is_encrypted

    @property
    def is_repository(self) -> bool:
        return self.target is not None and self.target.is_repository


@record
class NewMirror:
    """The fields of AddMirror, for a mirror that ConfigureMirror adds."""

    folder: Name
    user: UserName
    alarm_ms: U64
    public_key: Annotated[bytes, Blob(32)]


@record
class ConfigureMirror:
    """Give a mirror a stored target, or change which buckets it leaves out.  With ``new`` the mirror is added too.

    :ivar target: None leaves the target as it is.  A secret that is empty stays as it is too.
    :ivar machine: the one that has tested the target, and is the first to run the mirror.
    """

    operation: Operation
    name: MirrorName
    new: NewMirror | None
    target: MirrorTarget | None
    secrets: TargetSecrets
    machine: TargetWord
    leave_out: LeftOut
    include: LeftOut


@record
class AddMirrorDisk:
    """Add the mirror ``name`` for a further disk, which takes turns with that of the mirror ``like``.  It gets the
    folder, the user, the alarm time, the keys and the left-out buckets of that one.
    """

    operation: Operation
    name: MirrorName
    like: MirrorName
    target: MirrorTarget


@record
class NoteMirror:
    """The process that runs a mirror records the state of the target's disk, the result of a test of the copy, or the
    snapshots of a repository.  What the owner accepts is recorded in this way too.  What is None stays as it is, and
    so does an acceptance.
    """

    operation: Operation
    name: MirrorName
    folder: Name
    disk: RemovableState | None
    test: BackupTest | None
    accepts_plain: Annotated[bool, Since(LEVEL_10)] = False
    accepts_no_history: Annotated[bool, Since(LEVEL_10)] = False
    shares_disk: Annotated[bool | None, Since(LEVEL_10)] = None
    history: Annotated[BackupHistory | None, Since(LEVEL_11)] = None


@record
class GetMirrorTarget:
    """Fetch a stored target with its secrets.  This takes the cluster's key.

    :ivar machine: that of the `dfs serve` which asks.  It is refused if the mirror has moved to another.
    :ivar test: unless it is 0, fetch the target of the TestTarget with this number instead.
    """

    name: MirrorName
    machine: TargetWord
    test: U64


@record
class OpenedTarget:
    """A target with its secrets.  ``is_served``: a `dfs serve` that is alive runs its mirror.  ``prepares`` is that of
    a TestTarget.
    """

    target: MirrorTarget
    secrets: TargetSecrets
    is_served: bool
    prepares: bool


@record
class ClaimMirrors:
    """The `dfs serve` of a machine says that it is alive, and asks for its work."""

    machine: TargetWord


@record
class ServedMirror:
    """A mirror that has a stored target, with the ``machine`` and the ``edition`` of its MirrorDetails."""

    name: MirrorName
    machine: TargetWord
    edition: U64


@record
class ClaimedMirrors:
    """All mirrors that have a stored target, and the numbers of the tests that the asking machine is to run."""

    mirrors: Annotated[tuple[ServedMirror, ...], AtMost(MAX_MIRRORS)]
    tests: Annotated[tuple[U64, ...], AtMost(MAX_TARGET_TESTS)]


@record
class TestTarget:
    """Have a `dfs serve` test a target.  The client repeats this until the answer has a verdict.

    :ivar number: random, and not 0.
    :ivar name: the mirror whose stored secrets stand in for empty ones, or "".
    :ivar prepares: the target is about to be stored, so a folder is marked as one, and a new bucket gets versioning.
    """

    number: U64
    name: MirrorName
    target: MirrorTarget
    secrets: TargetSecrets
    prepares: bool


@record
class TargetVerdict:
    """What the test of a target has found.

    :ivar refusal: why the target cannot be used, or None.
    :ivar keeps_past: whether it keeps replaced and deleted files, if that is known.
    :ivar folder_id: for MirrorTarget.
    :ivar owner: the cluster and the name of the mirror whose copy lies there, or "".  That copied ``owner_folder``.
    :ivar warning: what an admin should know of a target that can be used.
    :ivar free: the bytes that are free on the disk of a folder that has no copy yet.  Otherwise it is None.
    :ivar key_id: of the backup key that opens the users in that copy, or b"" if it has none.
    :ivar is_encrypted_mirror: that copy is encrypted, and is no repository.
    """

    refusal: Refusal | None = None
    keeps_past: bool | None = None
    folder_id: TargetWord = ""
    owner: TargetWord = ""
    owner_folder: Name = ""
    warning: MirrorText = ""
    free: Annotated[U64 | None, Since(LEVEL_10)] = None
    key_id: Annotated[bytes, Blob(8), Since(LEVEL_10)] = b""
    is_encrypted_mirror: Annotated[bool, Since(LEVEL_11)] = False


@record
class TargetTestState:
    """How far a TestTarget is.  Without ``is_served`` the cluster has no `dfs serve`, and no verdict will come.
    ``machine`` is the one that tests, or "" until one has taken the test.
    """

    is_served: bool
    machine: TargetWord
    verdict: TargetVerdict | None


@record
class ReportTargetTest:
    """A `dfs serve` gives the verdict of the TestTarget with this number."""

    number: U64
    verdict: TargetVerdict
