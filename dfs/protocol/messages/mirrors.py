"""Mirrors: what the source cluster knows of a copy of a top folder in another place (doc/adr/mirror.md).

The cluster keeps a mirror's position and the snapshots that it reads.  It never talks to the target: a client does,
round by round.  Stamps are those of dfs.protocol.messages.history.

A *whole* mirror has the folder ALL_BUCKETS.  It keeps one further Mirror for each bucket, under the same name, and a
MoveMirror chooses among them by its folder.  The folder "" stands for the files outside buckets.
"""

import enum
import re
import shlex
from typing import Annotated

from dfs.codec.fields import U64, AtMost, Blob, Bytes32, Since, Text
from dfs.codec.record import record
from dfs.protocol.errors import PreconditionFailed
from dfs.protocol.levels import LEVEL_6, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.folders import Usage
from dfs.protocol.messages.mirror_targets import MAX_MIRROR_TEXT, MAX_MIRRORS, MirrorDetails, MirrorName
from dfs.protocol.messages.users import PIECE_LENGTH, UserName
from dfs.protocol.values import Name

DEFAULT_ALARM_MS = 3_600_000
RESTORED = (1 << 64) - 1
ALL_BUCKETS = "*"
MIRROR_NAME = re.compile(r"[A-Za-z0-9][\w.-]*", re.ASCII)
MIRROR_STATE = ".dfs-mirror.json"  # the file by which a copy is known
MAX_WHOLE_MIRRORS = 8
MAX_MIRROR_BUCKETS = 100  # on one page
MAX_UNPROTECTED = 200  # buckets that one answer names


@record
class MirrorReport:
    """The last report of the process that runs a mirror.  ``problem`` is why its last round failed.  ``refused`` names
    could not be copied or deleted, and ``held_deletes`` wait for ConfirmDeletes.  ``keeps_past``: whether the target
    has snapshots, a window or versions, if that is known.
    """

    target: Annotated[str, Text(MAX_MIRROR_TEXT)] = ""
    problem: Annotated[str, Text(MAX_MIRROR_TEXT)] = ""
    refused: U64 = 0
    held_deletes: U64 = 0
    keeps_past: Annotated[bool | None, Since(LEVEL_6)] = None


@record
class Mirror:
    """The source cluster's record of a mirror: who runs it, and how far it has copied.

    :ivar user: who may run it, besides admins.
    :ivar alarm_ms: a longer lag is an alarm, and so is an error that lasts longer.
    :ivar added: the stamp at which it was added.
    :ivar position: the snapshot of the last finished round, or 0.  ``position_ms`` is its wall time, or that of
        ``added``.
    :ivar round: the snapshot of the round that is under way, or 0.  The folder had ``round_files`` files then.
    :ivar runner: a random number of the process that runs it.
    :ivar doubted: the stamp until which a second process may have written to the target.  RESTORED if
        changes may have been lost: the target may be newer than the tables, so the mirror waits for an admin.
    :ivar confirmed: an admin has confirmed the deletes up to this stamp, or 0.
    :ivar held_at: the snapshot of the round that counted the ``held_deletes`` of the report, or 0.
    """

    name: MirrorName
    folder: Name
    user: UserName
    alarm_ms: U64
    added: U64
    position: U64 = 0
    position_ms: U64 = 0
    round: U64 = 0
    round_ms: U64 = 0
    round_files: U64 = 0
    runner: U64 = 0
    doubted: U64 = 0
    confirmed: U64 = 0
    report: MirrorReport = MirrorReport()
    held_at: Annotated[U64, Since(LEVEL_6)] = 0

    @property
    def is_whole(self) -> bool:
        """Whether this is a mirror of all buckets and the users."""
        return self.folder == ALL_BUCKETS

    @property
    def is_confirmed_anew(self) -> bool:
        """Whether an admin has let the mirror go on after it waited for a restore, and no round has finished since."""
        return self.doubted == self.added and not self.position


def mirrored_prefix(folder: str) -> str:
    """The prefix of all names that a mirror of this folder reads."""
    return "" if folder == ALL_BUCKETS else folder


def waiting(name: str) -> PreconditionFailed:
    """The error for a mirror that waits for an admin because the metadata was restored: its ``doubted`` is RESTORED."""
    return PreconditionFailed(
        f"the mirror {name} waits, because the metadata was recovered or put back and its target may have newer files",
        hint="fetch what you miss from the target with `dfs mirror restore`, "
        f"then run `dfs mirror confirm {shlex.quote(name)}`, "
        "after which the mirror overwrites the target's files that differ",
    )


@record
class AddMirror:
    """Add a mirror of a top folder, and turn the folder's feed on.  A whole mirror needs the ``public_key`` with which
    the users are sealed for its target."""

    operation: Operation
    name: MirrorName
    folder: Name
    user: UserName
    alarm_ms: U64
    public_key: Annotated[bytes, Blob(32), Since(LEVEL_8)] = b""


@record
class RemoveMirror:
    """Remove a mirror and its snapshots.  A whole mirror goes in steps, so this is repeated while it is listed."""

    operation: Operation
    name: MirrorName


@record
class ConfirmDeletes:
    """Confirm the deletes that a mirror holds back, so that it makes them at its target.  With ``always`` it never
    holds any back again.

    A mirror that waits after a restore begins anew instead.  Refused if ``count`` is neither 0 nor the number that is
    held.  Of a whole mirror, only the deletes in ``bucket`` are confirmed, if that is given.
    """

    operation: Operation
    name: MirrorName
    always: bool
    count: Annotated[U64, Since(LEVEL_6)] = 0
    bucket: Annotated[Name | None, Since(LEVEL_8)] = None


class MirrorStep(enum.IntEnum):
    BEGIN = 1  # become the runner; take a snapshot for a round, unless one is under way
    RENEW = 2  # replace the round's snapshot with one of the present
    FINISH = 3  # the round's snapshot becomes the position
    REPORT = 4  # store only the report
    DOUBT = 5  # this process has lost the mirror to another, and may have written to the target since
    WAIT = 6  # the target may have changes that the cluster lacks; from level 7 on


@record
class MoveMirror:
    """The process that runs a mirror records one step of it, such as the beginning or the end of a round.  Only the
    runner may RENEW and FINISH.  Without a ``report`` the last one stays.
    """

    operation: Operation
    name: MirrorName
    folder: Name
    runner: U64
    step: MirrorStep
    report: MirrorReport | None


@record
class FinishRound:
    """A mirror tells the target's cluster that it has finished a round into ``prefix``.  The top folder takes the
    snapshots that are due by its schedules with ``after_rounds``.  However often this is sent, they are not thinned out
    any sooner.
    """

    operation: Operation
    prefix: Name


@record
class ListMirrors:
    """List the mirrors whose folder the user may list."""


@record
class MirrorLag:
    """
    A mirror and its lag.  ``lag_ms`` is the age of the oldest change that the target may lack, or None if it lacks
    none.  ``lacks_from_ms`` is the wall time of that change.  ``key_id`` is the id of the backup key of a mirror of
    all buckets.
    """

    mirror: Mirror
    lag_ms: U64 | None
    details: Annotated[MirrorDetails, Since(LEVEL_9)] = MirrorDetails()
    is_test_due: Annotated[bool, Since(LEVEL_9)] = False
    lacks_from_ms: Annotated[U64 | None, Since(LEVEL_10)] = None
    key_id: Annotated[bytes, Blob(8), Since(LEVEL_11)] = b""


@record
class MirrorList:
    mirrors: Annotated[tuple[MirrorLag, ...], AtMost(MAX_MIRRORS)]


# ---- whole mirrors


@record
class ListMirrorBuckets:
    """List the buckets for which a whole mirror has work, from ``start`` on.  With ``only``, show just that bucket,
    whether or not there is work."""

    name: MirrorName
    start: Name
    only: bool


@record
class MirrorBucket:
    """One bucket of a mirror of all buckets.  ``mirror.added`` is 0 before its first step, and ``has_changed`` is true
    if the bucket has changed since its last snapshot.
    """

    mirror: Mirror
    has_changed: bool


@record
class MirrorBucketPage:
    """A page of the buckets for which a mirror of all buckets has work.

    :ivar next: the start of the next page, or None.
    :ivar is_listed: the mirror has found all buckets that were there when it began.  Each BEGIN finds some more.
    :ivar users_changed: since the last FINISH.
    :ivar saved: the round of that FINISH, which the target has recorded too.
    """

    buckets: Annotated[tuple[MirrorBucket, ...], AtMost(MAX_MIRROR_BUCKETS)]
    next: Name | None
    is_listed: bool
    users_changed: bool
    saved: U64


@record
class GetSealedUsers:
    """Fetch a piece of the users, sealed for a whole mirror.  The piece is empty if their digest is ``known``."""

    name: MirrorName
    known: Bytes32
    offset: U64


@record
class SealedUsers:
    """A piece of the encrypted backup of the users; see dfs.protocol.security.backup_keys.

    :ivar digest: changes with the users, and with the key.
    :ivar edition: pieces fit together only if they have the same one.
    :ivar has_users: there is a user besides admin, or a group, a policy or a provider.
    :ivar has_keys: admin has keys besides the one that follows from the cluster's.
    """

    digest: Bytes32
    edition: Bytes32
    has_users: bool
    has_keys: bool
    length: U64
    piece: Annotated[bytes, Blob(PIECE_LENGTH)]


# ---- buckets without a backup


@record
class SetExempt:
    """Mark a top folder as needing no backup, or take that mark away.  Whole mirrors still copy it, unless it is
    itself the target of a mirror."""

    operation: Operation
    folder: Name
    on: bool


@record
class ListUnprotected:
    """List the buckets that hold data, are not exempt, and have no finished round of a mirror.  The user sees only
    those that it may list."""


@record
class Unprotected:
    """The first buckets, by name, that have no backup.  With ``is_cut`` there may be more."""

    buckets: Annotated[tuple[Usage, ...], AtMost(MAX_UNPROTECTED)]
    is_cut: bool
