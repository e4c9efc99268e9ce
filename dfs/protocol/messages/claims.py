"""Claims, by which file locks and O_EXCL hold across mounts (doc/adr/mount.md).

A mount registers as a *holder*, which takes one log entry.  Its claims are only in the leader's memory.  The holder's
id is a fence (see Operation): once the holder is removed, the changes that carry it are refused.

A holder numbers its claims, and never uses a number twice.  So a request that comes late or twice ends no newer claim.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U64, AtMost
from dfs.codec.record import record
from dfs.protocol.messages.files import Operation
from dfs.protocol.values import Name

HOLDER_LEASE = 30.0
"""Seconds of silence after which a holder is removed, if it is in the way of another."""
MAX_HELD_CLAIMS = 4096  # of one holder
RECLAIMED_AT_ONCE = 12  # so many of the longest names fit into MAX_STRANGER_BODY
FIRST_HOLDER = 1 << 63  # a holder draws its id from here on, far above the file ids


class ClaimMode(enum.IntEnum):
    """What a claim is for.  One for a creation conflicts only with another such, and with one on its folder."""

    SHARED = 1
    EXCLUSIVE = 2
    CREATION = 3
    FOLDER = 4  # the creation of this name and of any other in its folder.  It is granted at once or not at all


class ClaimOutcome(enum.IntEnum):
    OK = 1
    TAKEN = 2  # another holder has the name
    DEADLOCK = 3  # and waits for the asker to give up a shared claim
    RECOVERING = 4  # a new leader has not heard all holders yet, or another holder has the folder: ask again
    RECLAIM = 5  # the leader does not know this holder's claims: send Reclaim, and ask again
    LOST = 6  # the holder was removed
    FULL = 7  # a limit on claims or holders is reached


@record
class NameClaim:
    number: U64
    name: Name
    mode: ClaimMode


def claimed_folder(name: str) -> str:
    """The folder that a claim of the mode FOLDER on this name covers."""
    return name[: name.rfind("/") + 1]


@record
class AddHolder:
    """Register a holder for the user who asks."""

    operation: Operation
    holder: U64


@record
class RemoveHolder:
    """Remove a holder with all its claims.  It can be repeated."""

    holder: U64


@record
class KeepClaims:
    """Renew a holder's lease, and end those of its claims up to the number ``last`` that are not ``kept``.

    :ivar term: that of the leader who knows the holder's claims.
    """

    holder: U64
    term: U64
    last: U64
    kept: Annotated[tuple[U64, ...], AtMost(MAX_HELD_CLAIMS)]


@record
class TakeClaim:
    """Do what ``keep`` says, and then ask for a claim.  The leader waits a moment for a name that is taken.

    :ivar is_conversion: the asker has another claim on the name, and will not give that up while it waits.
    """

    keep: KeepClaims
    claim: NameClaim
    is_conversion: bool


@record
class Reclaim:
    """Tell the leader of ``term`` of the claims that former leaders have granted, a page at a time."""

    holder: U64
    term: U64
    claims: Annotated[tuple[NameClaim, ...], AtMost(RECLAIMED_AT_ONCE)]
    is_last: bool


@record
class FindClaim:
    """Ask whether a name is TAKEN by an exclusive claim of another than ``holder``, which may be 0."""

    holder: U64
    name: Name


@record
class ClaimAnswer:
    """The answer to all requests about claims.

    :ivar version: the id of the file that had the name when the claim was granted, or 0.
    """

    outcome: ClaimOutcome
    term: U64
    version: U64 = 0
