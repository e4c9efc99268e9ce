"""The messages that Raft members exchange, and log entries, as values.

The encoding is in :mod:`dfs.raft.codec`.  Every message carries the sender's term; who sent it is known from
the connection and is passed beside it.  A pre-vote carries the term that its sender *would* campaign in.

Source: Raft thesis 3.4 to 3.8, 6.4 (read index), 9.6 (pre-vote), 4.2.3 (vote stickiness).
"""

import enum

from attrs import field, frozen

from dfs.codec.fields import U64, Bit
from dfs.codec.record import record


class EntryKind(enum.IntEnum):
    """The kind of content of a log entry."""

    NOOP = 0  # a leader's first entry of its term (thesis 6.4); its payload is empty
    COMMAND = 1  # for the state machine
    CONFIGURATION = 2  # who belongs (dfs.raft.membership); never shown to the state machine


@frozen
class Entry:
    """One entry of the log, encoded once: ``encoded`` is what goes to the disk and to peers, byte for byte.

    :ivar previous: the ``checksum`` of the entry before, 0 where its proposer did not know it.
    :ivar checksum: CRC-32C over all other bytes of ``encoded``.
    """

    index: int = field(eq=False)
    term: int = field(eq=False)
    kind: EntryKind = field(eq=False)
    previous: int = field(eq=False, repr=False)
    checksum: int = field(eq=False, repr=False)
    encoded: bytes = field(repr=False)

    @property
    def payload(self) -> bytes:
        """A copy of the bytes that were proposed, without the entry's header."""
        return self.encoded[ENTRY_HEADER_LENGTH:]


ENTRY_HEADER_LENGTH = 30
"""Bytes of an encoded entry before its payload (dfs.raft.codec has the table)."""


@frozen
class VoteRequest:
    """A candidate asks for a vote in ``term``; with ``pre`` it asks whether it would get it (thesis 9.6).

    :ivar transfer: the former leader asked for this election, so a voter does not insist on hearing it.
    """

    term: U64
    last_index: U64
    last_term: U64
    pre: Bit
    transfer: Bit = False


@frozen
class VoteReply:
    """A voter's answer to a VoteRequest.  A granted pre-vote answers in the term asked for; everything else in the
    voter's own term.
    """

    term: U64
    granted: Bit
    pre: Bit


@record
class AppendRequest:
    """The leader's request to append entries after (previous_index, previous_term).  Without entries it is a heartbeat
    or a probe.

    :ivar commit: the leader's commit index; the follower takes at most what this message verified.
    :ivar round: echoed in the reply: it confirms leadership as of the sending of that round.
    """

    term: int
    previous_index: int
    previous_term: int
    commit: int
    round: int
    entries: tuple[Entry, ...] = ()


@record
class AppendReply:
    """A follower's answer to an AppendRequest: whether its log matched, and how far.

    :ivar wants_snapshot: the follower's tables were lost: it holds the entries and cannot apply them.
    :ivar index: accepted: the last index verified *and durable*; refused: the previous index refused.
    :ivar hint_index: refused: the last index at which its log may agree with the leader's; accepted: 0.
    :ivar hint_term: refused: the term of the entry at ``hint_index``; accepted: 0.
    """

    term: U64
    accepted: Bit
    wants_snapshot: Bit
    round: U64
    index: U64
    hint_index: U64 = 0
    hint_term: U64 = 0


@frozen
class SnapshotPiece:
    """A piece of the snapshot that ends at entry (index, mark_term).  It has at most 1 MiB.

    :ivar configuration: the payload of the configuration as of (index, mark_term), in the piece at offset 0 only.
    """

    term: int
    index: int
    mark_term: int
    offset: int
    last: bool
    configuration: bytes
    data: bytes = field(repr=False)


class SnapshotProgress(enum.IntEnum):
    """The state of a snapshot transfer, as a follower reports it in its reply to a piece."""

    WANTED = 0  # go on at ``offset``
    INSTALLED = 1  # verified, switched to and durable
    REFUSED = 2  # a check failed or it is not needed: end this transfer


@frozen
class SnapshotReply:
    """An answer to a piece of the snapshot whose mark is at ``index``: ``offset`` is the next byte wanted."""

    term: U64
    index: U64
    offset: U64
    progress: SnapshotProgress


@frozen
class TimeoutNow:
    """The leader hands over: the receiver, which has caught up, campaigns at once (thesis 3.10)."""

    term: U64


@frozen
class ReadRequest:
    """A follower asks the leader for a read index, for all its reads that wait (thesis 6.4).  ``epoch`` is drawn
    when the follower starts and ``number`` rises, so that no request is ever mistaken for another one."""

    term: U64
    epoch: U64
    number: U64


@frozen
class ReadReply:
    """The leader's answer to a ReadRequest.  A quorum confirmed, in a round begun after the request came, that
    ``index`` covers all that was committed.
    """

    term: U64
    epoch: U64
    number: U64
    index: U64


@frozen
class RemovedNotice:
    """Tells a member that it was removed from the group.  The sender knows that the removal is committed."""

    term: U64


type Message = (
    VoteRequest | VoteReply | AppendRequest | AppendReply | SnapshotPiece | SnapshotReply
    | TimeoutNow | ReadRequest | ReadReply | RemovedNotice
)  # fmt: skip
