"""The interfaces that an application implements to use Raft, and the values that it gets back.

Raft knows nothing of files, chunks or frames.  It owns its messages, their
encoding and its log; whoever embeds it carries opaque bytes between members
(:class:`IRaftTransport`) and applies opaque commands (:class:`IStateMachine`).

Indexes and terms are ints, 1 for the first entry; entry 1 holds the founders'
configuration and the cluster id.  Entries that hold a configuration are never shown to the state machine.
"""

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
    """The leader's view of another member's replication, for status reports.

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
    """One member's view of the group, for `dfs status`.  It is available at once, even during an election.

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
        """Set the members to reach from now on, by name, with their contacts ("" if unknown).  This node is among them.
        Called on the reactor thread during ``RaftNode.start``, before anything is sent, and whenever it changes: a
        configuration takes effect when it is appended (and may be taken back), and one that is being removed stays here
        until it was told or a few election time-outs went by.
        """


class ISnapshotSource(Interface):
    """A snapshot of the state machine that is open for reading."""

    mark = Attribute("SnapshotMark: exactly what was applied when it was opened.")

    def read(limit: int) -> bytes:
        """Read up to ``limit`` more bytes of the snapshot, or b"" at its end.  The stream carries its own checksums."""

    def close() -> None:
        """Release the snapshot.  Idempotent."""


class ISnapshotSink(Interface):
    """Receives a snapshot that will replace the state machine, which stays in use meanwhile."""

    def write(piece: bytes) -> None:
        """Append the next piece of the snapshot."""

    def commit() -> SnapshotMark:
        """Verify the snapshot, and atomically make it the state.  The former state is removed only after that is
        durable.  Raises ValueError where a check fails: the former state stays.
        """

    def abort() -> None:
        """Discard the pieces received so far.  Idempotent."""


class IStateMachine(Interface):
    """The application's state, which Raft replicates.  Every method blocks and is called on one executor, one call at a
    time.

    ``apply`` is deterministic: no clock, no chance, no hash order, no locale.
    """

    reserved = Attribute("How many bytes it can write on a disk without free space.  Any thread may read this.")

    def is_slight(payload: bytes) -> bool:
        """Whether this command may use the last free bytes of the disk: a start may need it, and it writes next to
        nothing.  Any thread may call this.
        """

    def applied() -> SnapshotMark:
        """The index and term of the last applied entry, or (0, 0) if there is none.  They are stored in the same
        transaction as the tables.
        """

    def durable_index() -> int:
        """The applied index that a crash cannot undo: the log may be compacted up to it."""

    def apply(commands: Sequence[Command]) -> list[bytes]:
        """Apply the commands in order, and return one answer for each.  They form one transaction, or several that each
        store their applied index.  Raises only when the store failed (fatal).
        """

    def sync() -> int:
        """Make the state durable; return the new durable index."""

    def open_snapshot() -> ISnapshotSource:
        """Open a consistent snapshot of the current state for reading.  At most one is open at a time."""

    def receive_snapshot() -> ISnapshotSink:
        """Begin to receive a snapshot that will replace the state.  An unfinished earlier one is discarded."""

    def close() -> None:
        """Sync the state, and close it."""
