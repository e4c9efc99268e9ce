"""Everything a member remembers, and the two primitives that all else is made of: ``send`` and ``follow``.

``send`` decides whether a message may leave before the disk answers.  That one decision is most of the safety:
a message leaves at once only if term and vote are durable and it claims no entry that is
not.

The other modules of this package are functions over this state, one idea each.
"""

from collections import deque
from collections.abc import Callable

from attrs import frozen

from dfs.raft.core.log import Log
from dfs.raft.core.progress import Progress
from dfs.raft.core.types import (
    Config,
    Configuration,
    EntryRead,
    HardState,
    Outgoing,
    RandomSource,
    ReadState,
    Role,
    SnapshotMark,
    SnapshotMessage,
    SnapshotWanted,
    SoftState,
    Unknown,
)
from dfs.raft.membership import encode_configuration
from dfs.raft.messages import AppendReply, Entry, Message

LAST_RESORT_TIMEOUTS = 8
"""After so many election time-outs without a leader one whose tables are lost campaigns too: whoever could have led
would have been elected, so it may be the only one that holds the newest entry."""


@frozen
class Adopted:
    """A configuration with the index and payload of its log entry.  The index is 0 before there was such an entry."""

    index: int
    payload: bytes
    configuration: Configuration


@frozen
class Forwarded:
    """A follower's request for a read index, as the leader holds it."""

    member: str
    epoch: int
    number: int


@frozen
class InFlight:
    """The term, vote and last index that a Ready will have made durable once its write is synced."""

    number: int
    hard_state: HardState
    last_index: int


class State:
    """All mutable state of one Raft member.

    :ivar durable_hard: term and vote as synced.
    :ivar handed_apply: the last committed entry given out to be applied.
    :ivar is_appending: the leader's last message brought entries.
    :ivar awaited: the last entry that a read waits for, or that was committed at the latest heartbeat.
    :ivar elapsed: ticks of the election timer, which fires at ``timeout``.
    :ivar heard_ticks: since the leader was heard, for vote stickiness; not reset by elections.
    :ivar early_campaigns: how many more pre-campaigns follow each other quickly, after a start (election.started).
    :ivar lag_ticks: how long a leader's slow disk has lagged behind the others, less the time in which it kept up.
    :ivar why_resigned: the reason for which its last leadership ended.
    :ivar round: the number of heartbeat rounds begun in this term.
    :ivar round_reads: (round, commit index captured, ids) of each round awaiting a quorum.
    :ivar uncommitted: (index, bytes) of each proposal not committed, in order.
    :ivar fetches: disk reads asked for: number to member, or to None for the applier.
    :ivar configurations: the latest at or below the boundary and all later ones; the last is active (config_change.py).
    :ivar membership_changed: whom to reach was not told since it changed.
    :ivar was_notified_of_removal: another member said that this one was removed.
    :ivar needs_snapshot: the tables end before the log begins: nothing is applied before one is installed, and an
        election begun as a last resort only, to hand the log over (leader_transfer.py).
    :ivar commit_before: what was committed at the heartbeat before last, for R54; ``commit_then`` at the last one.
    :ivar transferee: whom leadership is being handed to, for ``transfer_elapsed`` ticks so far; below zero that counts
        the rest after a transfer that was given up.
    :ivar forward_waiting: reads that wait for the request in ``forward_out``: its number, their ids; sent
        ``forward_elapsed`` ticks ago.
    """

    def __init__(
        self,
        config: Config,
        configuration: Configuration,
        hard: HardState,
        log: Log,
        chance: RandomSource,
        trace: Callable[[str], None] | None,
    ) -> None:
        self.config = config
        payload = encode_configuration(configuration) if configuration.voters else b""
        self.configurations = [Adopted(log.boundary.index, payload, configuration)]
        self.configuration = configuration
        self.membership_changed = True
        self.was_notified_of_removal = False
        self.needs_snapshot = False
        self.chance = chance
        self.trace_line = trace

        self.term = hard.term
        self.vote = hard.vote
        self.durable_hard = hard
        self.log = log
        self.role = Role.FOLLOWER
        self.leader: str | None = None

        self.commit = 0
        self.applied = 0
        self.handed_apply = 0
        self.is_appending = False
        self.awaited = 0
        self.apply_batches: list[int] = []
        self.applying_read: int | None = None
        self.installing: SnapshotMark | None = None
        self.installing_configuration = b""
        self.reset_configuration = b""

        self.progress: dict[str, Progress] = {}
        self.votes: dict[str, bool] = {}
        self.elapsed = 0
        self.timeout = 0
        self.heard_ticks = config.election_ticks
        self.early_campaigns = 0
        self.heartbeat_elapsed = 0
        self.disk_slow = False
        self.lag_ticks = 0
        self.why_resigned = ""

        self.round = 0
        self.waiting_reads: list[int | Forwarded] = []
        self.round_reads: list[tuple[int, int, tuple[int | Forwarded, ...]]] = []
        self.epoch = 0
        self.last_forward = 0
        self.forward_waiting: list[int] = []
        self.forward_out: tuple[int, tuple[int, ...]] | None = None
        self.forward_elapsed = 0

        self.transferee: str | None = None
        self.transfer_elapsed = 0
        self.commit_before = self.commit_then = 0

        self.uncommitted: deque[tuple[int, int]] = deque()
        self.uncommitted_bytes = 0
        self.first_own_index = 0
        self.fetches: dict[int, str | None] = {}
        self.fetched: tuple[Entry, ...] = ()
        self.last_fetch = 0
        self.last_ready = 0
        self.in_flight: list[InFlight] = []
        self.reported_soft = SoftState(Role.FOLLOWER, hard.term, None)
        self.reported_hard = hard

        # what the next Ready takes
        self.now: list[Outgoing] = []
        self.after: list[Outgoing] = []
        self.reads: list[ReadState] = []
        self.reads_lost: list[int] = []
        self.unknown: Unknown | None = None
        self.entry_reads: list[EntryRead] = []
        self.snapshots_wanted: list[SnapshotWanted] = []
        self.snapshot_messages: list[SnapshotMessage] = []

    def copy(self) -> State:
        """An independent copy: containers are copied, values are shared."""
        other = State.__new__(State)
        other.__dict__.update(self.__dict__)
        for name, value in self.__dict__.items():
            if isinstance(value, list | dict | deque):
                setattr(other, name, value.copy())
        other.log = self.log.copy()
        other.progress = {member: progress.copy() for member, progress in self.progress.items()}
        return other

    def fingerprint(self) -> tuple[object, ...]:
        """A hashable value: equal for states that behave alike.  Numbers of Readys do not count."""
        shift = self.last_ready
        return (
            self.term, self.vote, self.durable_hard, self.log.fingerprint(), self.role, self.leader, self.commit,
            self.applied, self.handed_apply, tuple(self.apply_batches), self.applying_read, self.installing,
            tuple((member, self.progress[member].fingerprint()) for member in sorted(self.progress)),
            tuple(sorted(self.votes.items())), self.elapsed, self.timeout, self.heard_ticks, self.heartbeat_elapsed,
            self.disk_slow, self.round, tuple(self.waiting_reads), tuple(self.round_reads), tuple(self.uncommitted),
            self.first_own_index, tuple(self.fetches.items()), self.fetched,
            tuple((i.number - shift, i.hard_state, i.last_index) for i in self.in_flight),
            self.reported_soft, self.reported_hard,
            tuple(self.now), tuple(self.after), tuple(self.reads), tuple(self.reads_lost), self.unknown,
            tuple(self.entry_reads), tuple(self.snapshots_wanted), tuple(self.snapshot_messages),
            tuple((adopted.index, adopted.payload) for adopted in self.configurations), self.membership_changed,
            self.was_notified_of_removal, self.needs_snapshot, self.installing_configuration, self.reset_configuration,
            self.last_forward, tuple(self.forward_waiting), self.forward_out, self.forward_elapsed,
            self.transferee, self.transfer_elapsed, self.commit_before, self.commit_then, self.is_appending,
            self.early_campaigns,
            max(self.awaited, self.handed_apply), self.lag_ticks,
        )  # fmt: skip

    @property
    def me(self) -> str:
        """The name of this member."""
        return self.config.me

    @property
    def is_voter(self) -> bool:
        """Whether this member is a voter in the active configuration."""
        return self.config.me in self.configuration.voters

    @property
    def may_campaign(self) -> bool:
        """Whether this member may stand for election.  A voter may, and so may one whose removal is not known to be
        committed, because the others may need its log (thesis 4.2.2).
        """
        early = self.heard_ticks < LAST_RESORT_TIMEOUTS * self.config.election_ticks
        if self.was_notified_of_removal or (self.needs_snapshot and early):
            return False
        last = self.configurations[-1]
        uncommitted = last.index > self.commit and len(self.configurations) > 1
        return self.is_voter or (uncommitted and self.me in self.configurations[-2].configuration.voters)

    @property
    def serves(self) -> bool:
        """Whether this member leads and has its tables, so that it can answer requests and make snapshots."""
        return self.role is Role.LEADER and not self.needs_snapshot

    @property
    def is_apply_due(self) -> bool:
        """
        Whether committed entries should be applied now.  While entries keep coming a follower applies them at the next
        heartbeat, unless a read waits.  One batch costs far less than its entries one by one, and does not hold up the
        syncs that the leader waits for.
        """
        is_fed = self.is_appending and self.role is Role.FOLLOWER and self.heard_ticks <= self.config.heartbeat_ticks
        return not is_fed or self.awaited > self.handed_apply

    @property
    def removed(self) -> bool:
        """Whether this member knows that it was removed for good."""
        if self.me in self.configuration.members:
            return self.was_notified_of_removal
        committed = self.configurations[-1].index <= self.commit
        return self.was_notified_of_removal or (committed and self.me in self.configuration.removed)

    def commit_to(self, index: int) -> None:
        """Advance the commit index to ``index``.  If that commits the active configuration, the members that it removed
        need no longer be reached.
        """
        if self.commit < self.configurations[-1].index <= index:
            self.membership_changed = True
        self.commit = index

    def trace(self, line: str) -> None:
        """Add a line about a state transition to the trace, if tracing is on."""
        if self.trace_line is not None:
            self.trace_line(f"{self.config.me} {line}")

    def send(self, to: str, message: Message, claims: int = 0) -> None:
        """Queue a message, to be sent at once or, if it depends on unsynced state, after the next sync.  ``claims``:
        the last entry that it says this member holds durably.
        """
        if self.term == self.durable_hard.term and self.vote == self.durable_hard.vote and claims <= self.log.durable:
            self.now.append(Outgoing(to, message))
            return
        if self.after and isinstance(message, AppendReply) and message.accepted:
            # With appends pipelined only the last of several acknowledgements matters.
            last = self.after[-1]
            former = last.message
            if (
                last.to == to
                and isinstance(former, AppendReply)
                and former.accepted
                and (former.term, former.round, former.index) <= (message.term, message.round, message.index)
                and former.index <= message.index
            ):
                self.after[-1] = Outgoing(to, message)
                return
        self.after.append(Outgoing(to, message))

    def draw_timeout(self) -> None:
        """Restart the election timer, with a random length between one and two election time-outs."""
        least = self.config.election_ticks
        self.elapsed = 0
        self.timeout = least + int(self.chance.random() * (least + 1))

    def step_down(self, why: str) -> None:
        """Stop leading or campaigning by this member's own decision."""
        self.trace(f"steps down in term {self.term}: {why}")
        self.follow(self.term, None, why)

    def follow(self, term: int, leader: str | None, why: str = "another member is in a later term") -> None:
        """Become a follower in ``term``, at least the present one; what only a leader or candidate has is dropped."""
        if self.role is Role.LEADER:
            is_planned = self.transferee is not None and term > self.term
            self.why_resigned = f"it was asked to hand over to {self.transferee}" if is_planned else why
            self._resign()
        if term > self.term or leader != self.leader:
            self.lose_forwarded()
        if term > self.term:
            self.term = term
            self.vote = None
            self.leader = None  # hints never outlive their term
        if self.role is not Role.FOLLOWER or leader != self.leader:
            self.trace(f"follows {leader} in term {term}")
        self.role = Role.FOLLOWER
        self.leader = leader
        self.votes = {}
        self.draw_timeout()

    def lose_forwarded(self) -> None:
        """Fail the reads that were forwarded to the leader or wait for that, because the leader may have changed."""
        self.reads_lost.extend(self.forward_waiting)
        if self.forward_out is not None:
            self.reads_lost.extend(self.forward_out[1])
        self.forward_waiting = []
        self.forward_out = None

    def _resign(self) -> None:
        first = max(self.commit + 1, self.first_own_index)
        if first <= self.log.last_index:
            self.unknown = Unknown(first, self.log.last_index, self.term)
        waiting = [one for _, _, ones in self.round_reads for one in ones] + self.waiting_reads
        self.reads_lost.extend(one for one in waiting if isinstance(one, int))
        self.round_reads = []
        self.waiting_reads = []
        self.uncommitted = deque()
        self.uncommitted_bytes = 0
        self.fetches = {number: member for number, member in self.fetches.items() if member is None}
        self.entry_reads = [read for read in self.entry_reads if read.number in self.fetches]
        self.snapshots_wanted = []
        self.transferee = None
        self.lag_ticks = 0
        self.membership_changed = self.membership_changed or any(p.leaving_index for p in self.progress.values())
        self.progress = {}
        self.heard_ticks = self.config.election_ticks  # a leader that steps down insists on nobody
