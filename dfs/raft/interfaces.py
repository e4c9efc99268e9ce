"""What Raft asks of the world, and what it gives.

Raft knows nothing of files, chunks or frames.  It owns its messages, their
encoding and its log; whoever embeds it carries opaque bytes between members
(:class:`IRaftTransport`) and applies opaque commands (:class:`IStateMachine`).

Indexes and terms are ints, 1 for the first entry; entry 1 holds the founders'
configuration and the cluster id.  Entries that hold a configuration are never shown to the state machine.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import frozen
from zope.interface import Attribute, Interface

from dfs.codec.record import record
from dfs.raft.core.types import SnapshotMark as SnapshotMark


@record
class Command:
    """A committed entry for the state machine.  ``payload`` is what ``propose`` was given;
    b"" is a leader's no-op of its own term and is applied like any other (it changes the applied index only)."""

    index: int
    term: int
    payload: bytes


@frozen
class MemberProgress:
    """What a leader knows of another member.

    :ivar match: the last entry that it is known to hold durably.
    :ivar alive: it answered within an election time-out.
    :ivar caught_up: a learner that may be promoted; true of a voter in the same state.
    :ivar trouble: why it could not be given the snapshot that it needs, twice or more; "" as a rule.
    """

    name: str
    match: int
    alive: bool
    caught_up: bool
    trouble: str = ""


@frozen
class RaftStatus:
    """A member's view, for `dfs status`: it is answered at once, also during an election.

    :ivar members: the voters of the active configuration.
    :ivar learners: its learners.
    :ivar removed: this member was removed, for good.
    :ivar lacks_tables: this member's tables were lost and are not here anew yet.
    :ivar progress: on a leader, of every other member.
    """

    node: str
    role: str  # follower, pre-candidate, candidate, leader
    term: int
    leader: str | None
    last_index: int
    commit_index: int
    applied_index: int
    members: tuple[str, ...]
    learners: tuple[str, ...] = ()
    removed: bool = False
    lacks_tables: bool = False
    progress: tuple[MemberProgress, ...] = ()


class IRaftTransport(Interface):
    """Carries messages to other members, at most once each, in any order, perhaps never.

    What comes from a name that is not among the members may be given to ``RaftNode.receive`` as well, if the sender
    has proven that name: a member that was removed and does not know it is told so, and a member that was
    let in a moment ago may be heard before ``members_changed``.
    """

    def send(member: str, payload: bytes) -> None:
        """Queue one message (at most 1 MiB + 4 KiB).  Never raises, never blocks; it may drop, and does so where
        ``member`` is not known."""

    def members_changed(members: Mapping[str, str]) -> None:
        """Who is to be reached from now on, this node among them, each with its contact; "" where none is known.
        Called on the reactor thread during ``RaftNode.start``, before anything is sent, and whenever it changes: a
        configuration takes effect when it is appended (and may be taken back), and one that is being removed stays
        here until it was told or a few election time-outs went by."""


class ISnapshotSource(Interface):
    """A state machine's snapshot being read."""

    mark = Attribute("SnapshotMark: exactly what was applied when it was opened.")

    def read(limit: int) -> bytes:
        """The next at most ``limit`` bytes of the stream; b"" at the end (the stream carries its own checks)."""

    def close() -> None:
        """Release the snapshot.  Idempotent."""


class ISnapshotSink(Interface):
    """A state machine's replacement being received, beside the one in use."""

    def write(piece: bytes) -> None:
        """Append a piece."""

    def commit() -> SnapshotMark:
        """Verify everything, then atomically become the state; the former state is gone only after that
        is durable.  Raises ValueError where a check fails: the former state stays."""

    def abort() -> None:
        """Throw the pieces away; idempotent."""


class IStateMachine(Interface):
    """The replicated state.  Every method blocks and is called on one executor, one call at a time.

    ``apply`` is deterministic: no clock, no chance, no hash order, no locale.
    """

    reserved = Attribute("How many bytes it can write on a disk without free space.  Any thread may read this.")

    def is_slight(payload: bytes) -> bool:
        """Whether a start may need this command, and it writes next to nothing.  Any thread may call this."""

    def applied() -> SnapshotMark:
        """The last entry in the state (index 0, term 0 when new), read from the store's own records,
        which change in the same transaction as the tables."""

    def durable_index() -> int:
        """The applied index that a crash cannot undo: the log may be compacted up to it."""

    def apply(commands: Sequence[Command]) -> list[bytes]:
        """Apply in order, as one transaction or several that each carry their applied index; one answer a command.
        Raises only when the store failed (fatal)."""

    def sync() -> int:
        """Make the state durable; return the new durable index."""

    def open_snapshot() -> ISnapshotSource:
        """A consistent stream of the state as it is now; at most one at a time."""

    def receive_snapshot() -> ISnapshotSink:
        """Begin to receive a replacement; a former unfinished one is thrown away."""

    def close() -> None:
        """Sync and release."""
