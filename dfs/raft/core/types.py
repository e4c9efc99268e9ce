"""The values that go into the core and come out of it."""

import enum
from typing import Protocol

from attrs import define, frozen

from dfs.codec.record import record
from dfs.raft.membership import Configuration as Configuration
from dfs.raft.messages import Entry, Message, SnapshotPiece, SnapshotReply


class CoreHalted(Exception):
    """An invariant of this node's own state is broken: stop the node, keep its disk for study.
    Every later call raises it again."""


class OtherHistory(CoreHalted):
    """The leader has another entry where this node has a committed one.  So a majority has forgotten entries, as after
    its disks were put back to an older state."""


class RandomSource(Protocol):
    """A source of random numbers, such as ``random.Random``."""

    def random(self) -> float:
        """A random number in [0, 1)."""


class Role(enum.StrEnum):
    """A member's role in its current term."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


@frozen
class SnapshotMark:
    """The last entry that a snapshot, or the removed part of a log, covers; (0, 0) is before the first entry."""

    index: int
    term: int


@frozen
class Config:
    """The limits and timers of the Raft core.  The caller sets the length of a tick, 50 ms by default."""

    me: str
    election_ticks: int = 10  # a leader unheard for so long is given up; the timer is drawn from [this, 2 x this]
    heartbeat_ticks: int = 2
    max_lag_ticks: int = 200  # for so long a leader's slow disk may lag behind a quorum of the others
    message_bytes: int = 256 << 10
    window_messages: int = 8
    window_bytes: int = 4 << 20
    uncommitted_bytes: int = 64 << 20
    cache_bytes: int = 4 << 20  # of the newest entries; older ones are read from the log
    apply_bytes: int = 1 << 20
    apply_batches: int = 2  # handed out and not yet reported applied
    waiting_reads: int = 10_000


@frozen
class HardState:
    """A member's term and vote, which must be durable before it acts on them."""

    term: int = 0
    vote: str | None = None


@frozen
class LogView:
    """The log on disk as found at start.

    :ivar boundary: the last entry that is no longer there.
    :ivar runs: (first index, term) of each run of equal terms after the boundary, ascending.
    :ivar last_checksum: of the last entry, 0 where there is none.
    :ivar tail: some of the last entries, to fill the cache; it ends at ``last_index`` or is empty.
    :ivar configurations: the entries after the boundary that hold a configuration, ascending.
    """

    boundary: SnapshotMark = SnapshotMark(0, 0)
    last_index: int = 0
    runs: tuple[tuple[int, int], ...] = ()
    last_checksum: int = 0
    tail: tuple[Entry, ...] = ()
    configurations: tuple[Entry, ...] = ()


class Refusal(enum.StrEnum):
    """The reason why a proposal, read, membership change or transfer was refused.  Nothing was appended."""

    NOT_LEADER = "not leader"
    BUSY = "busy"
    CHANGE_IN_PROGRESS = "change in progress"
    NOT_CAUGHT_UP = "not caught up"
    WOULD_LOSE_QUORUM = "would lose the quorum"
    UNKNOWN_MEMBER = "unknown member"
    NAME_USED_BEFORE = "name used before"
    TOO_MANY_MEMBERS = "too many members"
    NOT_ALIVE = "not alive"


@record
class Proposed:
    """The result of proposing a batch of payloads.  The first ``accepted`` of them got the indexes from ``first_index``
    on.  The others were refused for ``refusal``, which is None if all were accepted.
    """

    first_index: int
    term: int
    accepted: int
    refusal: Refusal | None = None
    leader: str | None = None


@frozen
class ChangeTaken:
    """The result of asking for a membership change.  It was refused with a reason, or appended at ``index``, or already
    made by the entry at ``index``.  The change is done when that entry of ``term`` is committed.
    """

    index: int
    term: int
    configuration: Configuration
    refusal: Refusal | None = None
    reason: str = ""
    appended: bool = False


@frozen
class TransferTaken:
    """The member that leadership is being transferred to, or why there is no transfer."""

    to: str
    refusal: Refusal | None = None
    reason: str = ""


@frozen
class Membership:
    """The members that the transport must reach: the active configuration, and the (name, contact) of removed ones
    until their removal is committed and they were told.
    """

    configuration: Configuration
    leaving: tuple[tuple[str, str], ...] = ()


@record
class Outgoing:
    """A message, and the member that it is for."""

    to: str
    message: Message


@record
class ReadState:
    """A confirmed read: it may be answered once the state machine has applied ``index``."""

    id: int
    index: int


@frozen
class EntryRead:
    """A request to the caller to read entries ``first`` to ``last`` from the log on disk.  It reads at least one, stops
    past ``limit`` bytes, and passes them to ``entries_read(number, entries)``, or () if they are gone.
    """

    number: int
    first: int
    last: int
    limit: int


@frozen
class SnapshotWanted:
    """A request to the caller to send ``member`` a snapshot of at least ``index``, because it needs compacted entries
    or has lost its tables.  Report ``snapshot_started``, then ``snapshot_sent`` or ``snapshot_failed``.
    """

    member: str
    index: int


@frozen
class SnapshotMessage:
    """A piece of a snapshot, or an answer to one.  Its term was checked; the caller's transfer handles it."""

    sender: str
    message: SnapshotPiece | SnapshotReply


@frozen
class SoftState:
    """A member's role, term and leader.  Unlike the HardState it need not be stored.  The name is etcd's."""

    role: Role
    term: int
    leader: str | None


@frozen
class Unknown:
    """A range of entries whose outcome is unknown: they were proposed here in ``term``, and leadership was lost before
    they were committed.  Their proposers get *outcome unknown*, not *failed*.
    """

    first: int
    last: int
    term: int


@define(unsafe_hash=True)
class Ready:
    """The effects that the caller must carry out after some inputs: writes, messages, and entries to apply.  Readys are
    numbered from 1; several may be in flight.  Nobody changes one, so it may be hashed; it is not frozen because making
    that many frozen fields took a twentieth of a member's time.

    The order within one: send ``messages_now``; write ``reset_to``, ``truncate_from``, ``entries`` and
    ``hard_state`` as *one* atomic transaction of the log and sync it; then send ``messages_after`` and call
    ``persisted(number)``.  Writes of successive Readys are made in their order and may share a sync; a Ready that
    writes nothing counts as persisted when all before it are.  Everything else may be done at once.

    :ivar hard_state: to write, or None where it did not change.
    :ivar reset_to: throw the whole log away and begin anew after this mark, or None.
    :ivar reset_configuration: the payload of the configuration as of ``reset_to``, to be kept with it; else b"".
    :ivar truncate_from: remove this and all later entries before appending, or None.
    :ivar entries: to append; contiguous; write their ``encoded`` bytes unchanged.
    :ivar messages_now: may leave before the disk answers.
    :ivar messages_after: leave only when this Ready and all before it are durable.
    :ivar committed: to apply, in order, after those of all earlier Readys; then call ``applied(last index)``.  They
        are durable here.  Entries of kind CONFIGURATION are not shown to the state machine.
    :ivar reads: confirmed reads.
    :ivar reads_lost: ids of reads that will not be answered because leadership went away.
    :ivar unknown: proposals whose outcome is not known here any more, or None.
    :ivar entry_reads: entries wanted from the log.
    :ivar snapshots_wanted: transfers to begin.
    :ivar snapshot_messages: for the snapshot transfer.
    :ivar soft_state: None where role, term and leader did not change.
    :ivar membership: whom to reach from now on; None where it did not change.
    :ivar commit_index: a hint worth storing lazily; it is never needed.
    """

    number: int
    hard_state: HardState | None
    reset_to: SnapshotMark | None
    truncate_from: int | None
    entries: tuple[Entry, ...]
    messages_now: tuple[Outgoing, ...]
    messages_after: tuple[Outgoing, ...]
    committed: tuple[Entry, ...]
    reads: tuple[ReadState, ...]
    reads_lost: tuple[int, ...]
    unknown: Unknown | None
    entry_reads: tuple[EntryRead, ...]
    snapshots_wanted: tuple[SnapshotWanted, ...]
    snapshot_messages: tuple[SnapshotMessage, ...]
    soft_state: SoftState | None
    commit_index: int
    reset_configuration: bytes = b""
    membership: Membership | None = None

    @property
    def writes(self) -> bool:
        """Whether this Ready has anything to write to the disk."""
        return (
            bool(self.entries)
            or self.hard_state is not None
            or self.truncate_from is not None
            or self.reset_to is not None
        )
