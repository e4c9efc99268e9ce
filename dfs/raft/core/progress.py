"""Tracks the replication to one follower, on the leader (thesis 3.5, 10.2.1).

PROBE: where the logs agree is not known; one append at a time.  REPLICATE: appends are pipelined within a window.
SNAPSHOT: what it needs was compacted; a transfer brings it, and no entry is sent before that.

A follower that lost its tables but not its log gets a snapshot in addition to what its mode says.  It is probed and
sent entries like any other, and its acknowledgements count.  It cannot become leader.

Invariants: match < next; match only rises, unless the follower has forgotten entries; in mode SNAPSHOT there is a
transfer.
"""

import enum


class Mode(enum.StrEnum):
    """How the leader replicates to a follower: by probing, by streaming entries, or by a snapshot."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """The leader's record of one follower: how far its log matches, and what is in flight to it.

    :ivar heard: it answered at least once in this term.
    :ivar is_late: it needed a snapshot and has not caught up since: the log is kept for it.
    :ivar silent_ticks: since it last answered in this term (check-quorum).
    :ivar acked_round: the latest round it answered.
    :ivar is_prompt: that answer was among the first, which made the quorum.
    :ivar flights: (last index, bytes) of each append not acknowledged, in order.
    :ivar oldest: the last index of the first of them at the former heartbeat, 0 where there was none.
    :ivar paused: a probe is out; the next leaves on its answer or with a heartbeat.
    :ivar reading: the number of the disk read that will feed it, or None.
    :ivar put_off: a transfer failed since the last heartbeat; none is wanted before the next.
    :ivar lacks_tables: it said last that its tables were lost.
    :ivar snapshot_index: the mark of the transfer that was asked for, 0 before it started; None where there is none.
    :ivar leaving_index: the entry that removed it, 0 for a member; it does not count.
    :ivar leaving_ticks: for how much longer it is told so.
    :ivar farewell_round: its answer to this round says that it knows; 0 before there is one.
    :ivar contact: where a removed member is still reached.
    """

    __slots__ = (
        "acked_round", "contact", "farewell_round", "flight_bytes", "flights", "heard", "is_late", "is_prompt",
        "lacks_tables", "leaving_index", "leaving_ticks", "match", "mode", "next", "oldest", "paused", "put_off",
        "reading", "silent_ticks", "snapshot_index", "voter",
    )  # fmt: skip

    def __init__(self, next_index: int, voter: bool) -> None:
        self.mode = Mode.PROBE
        self.match = 0
        self.next = next_index
        self.voter = voter
        self.heard = False
        self.silent_ticks = 0
        self.acked_round = 0
        self.flights: list[tuple[int, int]] = []
        self.oldest = 0
        self.flight_bytes = 0
        self.paused = self.put_off = self.is_late = self.lacks_tables = self.is_prompt = False
        self.reading: int | None = None
        self.snapshot_index: int | None = None
        self.leaving_index = self.leaving_ticks = self.farewell_round = 0
        self.contact = ""

    def copy(self) -> Progress:
        """An independent copy."""
        other = Progress.__new__(Progress)
        for name in Progress.__slots__:
            setattr(other, name, getattr(self, name))
        other.flights = self.flights.copy()
        return other

    def fingerprint(self) -> tuple[object, ...]:
        """A hashable value, equal for equal states."""
        return (
            self.mode, self.match, self.next, self.heard, self.silent_ticks, self.acked_round,
            tuple(self.flights), self.oldest, self.paused, self.put_off, self.reading,
            self.snapshot_index, self.voter, self.leaving_index, self.leaving_ticks, self.farewell_round, self.is_late,
            self.lacks_tables, self.is_prompt,
        )  # fmt: skip

    def probe(self, next_index: int | None = None) -> None:
        """Switch to probing: forget the appends in flight, and continue at ``next_index`` or just after the match."""
        self.mode = Mode.PROBE
        self.next = max(self.match + 1, next_index or 0)
        self._land_all()
        self.paused = False
        self.reading = None
        if not self.lacks_tables:
            self.snapshot_index = None

    def replicate(self) -> None:
        """Switch to pipelined replication, now that the logs are known to agree at ``match``."""
        self.probe()
        self.mode = Mode.REPLICATE

    def snapshot(self) -> None:
        """Stop sending entries to this follower until it has received a snapshot."""
        self.probe()
        self.mode = Mode.SNAPSHOT
        self.is_late = True

    def sent(self, last: int, length: int) -> None:
        """Record that an append of ``length`` bytes, up to entry ``last``, was sent."""
        if self.mode is Mode.REPLICATE:
            self.flights.append((last, length))
            self.flight_bytes += length
            self.next = last + 1
        else:
            self.paused = True

    def acknowledged(self, index: int) -> bool:
        """Record that the follower holds the log durably up to ``index``.  Returns whether ``match`` advanced."""
        landed = 0
        for last, length in self.flights:
            if last > index:
                break
            self.flight_bytes -= length
            landed += 1
        if landed:
            del self.flights[:landed]
        self.next = max(self.next, index + 1)
        if index <= self.match:
            return False
        self.match = index
        return True

    def stuck(self) -> bool:
        """Whether the oldest append in flight is the same as at the last call.  Call it once per heartbeat."""
        former = self.oldest
        self.oldest = self.flights[0][0] if self.flights else 0
        return self.oldest != 0 and self.oldest == former

    def window_is_open(self, messages: int, length: int) -> bool:
        """Whether another append may be sent, given these limits on the messages and bytes in flight."""
        return len(self.flights) < messages and self.flight_bytes < length

    def _land_all(self) -> None:
        self.flights = []
        self.flight_bytes = 0
