"""Builds the Ready that tells the caller what to do, and takes in the answers of the disk and the state machine."""

from collections.abc import Sequence

from dfs.raft.core import config_change, election, read_index, replication
from dfs.raft.core.state import InFlight, State
from dfs.raft.core.types import CoreHalted, EntryRead, HardState, Membership, Outgoing, Ready, Role, SoftState
from dfs.raft.messages import Entry


def take_messages(s: State) -> Sequence[Outgoing] | None:
    """Take the messages that may be sent at once, as after a tick or a heartbeat.  Returns None if a whole Ready is
    due.
    """
    if _owes_more(s):
        return None
    messages = s.now
    s.now = []
    return messages


def owes(s: State) -> bool:
    """Whether a Ready may be due.  False is certain, and True is not."""
    return bool(s.now) or _owes_more(s)


def _owes_more(s: State) -> bool:
    """Whether any effect is pending other than messages that may be sent at once."""
    log = s.log
    hard = s.reported_hard
    soft_state = s.reported_soft
    return (
        (s.handed_apply < s.commit and s.is_apply_due)
        or log.handed != log.last_index
        or log.truncate_from is not None
        or log.reset_to is not None
        or hard.term != s.term
        or hard.vote != s.vote
        or soft_state.role is not s.role
        or soft_state.term != s.term
        or soft_state.leader != s.leader
        or bool(s.waiting_reads or s.forward_waiting)
        or _has_other_output(s)
    )


def take(s: State) -> Ready | None:
    """Collect all pending effects into a Ready, or return None if there are none.  That case, as after most ticks, is
    cheap.
    """
    if not owes(s):
        return None
    if s.role is Role.LEADER and read_index.wants_round(s):
        replication.read_round(s)
    read_index.send_forwarded(s)

    # Term, vote and role go into the Ready only if they differ from what the last one had.
    log = s.log
    hard = s.reported_hard
    soft_state = s.reported_soft
    if hard.term != s.term or hard.vote != s.vote:
        hard = HardState(s.term, s.vote)
    if soft_state.role is not s.role or soft_state.term != s.term or soft_state.leader != s.leader:
        soft_state = SoftState(s.role, s.term, s.leader)

    committed = _take_committed(s)
    writes = log.handed != log.last_index or hard is not s.reported_hard or log.truncate_from is not None
    writes = writes or log.reset_to is not None
    if not (writes or committed or soft_state is not s.reported_soft or s.now or _has_other_output(s)):
        return None

    ready = Ready(
        number=s.last_ready + 1,
        hard_state=hard if hard is not s.reported_hard else None,
        reset_to=log.reset_to,
        truncate_from=log.truncate_from,
        entries=log.take_unhanded(),
        messages_now=tuple(s.now),
        messages_after=tuple(s.after),
        committed=committed,
        reads=tuple(s.reads),
        reads_lost=tuple(s.reads_lost),
        unknown=s.unknown,
        entry_reads=tuple(s.entry_reads),
        snapshots_wanted=tuple(s.snapshots_wanted),
        snapshot_messages=tuple(s.snapshot_messages),
        soft_state=soft_state if soft_state is not s.reported_soft else None,
        commit_index=s.commit,
        reset_configuration=s.reset_configuration,
        membership=_membership(s) if s.membership_changed else None,
    )

    # All of that is now the caller's duty.
    s.reported_soft = soft_state
    s.reported_hard = hard
    s.last_ready += 1
    if writes:
        s.in_flight.append(InFlight(ready.number, hard, log.handed))

    log.reset_to = log.truncate_from = s.unknown = None
    s.reset_configuration = b""
    s.membership_changed = False
    s.now = []
    s.after = []
    s.reads = []
    s.reads_lost = []
    s.entry_reads = []
    s.snapshots_wanted = []
    s.snapshot_messages = []
    return ready


def _has_other_output(s: State) -> bool:
    return bool(
        s.after
        or s.reads
        or s.reads_lost
        or s.unknown
        or s.entry_reads
        or s.snapshots_wanted
        or s.snapshot_messages
        or s.membership_changed
    )


def _membership(s: State) -> Membership:
    """
    The members that the transport must reach.  Until a removal is committed everyone must reach the removed, who may be
    the leader that waits for their acknowledgements; after that only who tells it so.
    """
    leaving = {member: progress.contact for member, progress in s.progress.items() if progress.leaving_index}
    if not config_change.settled(s) and len(s.configurations) > 1:
        former = s.configurations[-2].configuration
        leaving.update((name, former.contact(name)) for name in former.members if name not in s.configuration.members)
    return Membership(s.configuration, tuple(sorted(leaving.items())))


def _take_committed(s: State) -> tuple[Entry, ...]:
    """Take the next batch of entries to apply.  They are committed and also durable here, so that no crash leaves the
    state machine ahead of its own log.
    """
    if s.needs_snapshot or s.installing is not None or s.applying_read is not None:
        return ()
    if len(s.apply_batches) >= s.config.apply_batches or not s.is_apply_due:
        return ()

    first = s.handed_apply + 1
    last = min(s.commit, s.log.durable)
    if first > last:
        s.fetched = ()
        return ()

    entries: tuple[Entry, ...] | None = s.fetched
    s.fetched = ()
    if not entries:
        entries = s.log.cached(first, last, s.config.apply_bytes)
    if entries is None:
        if first < s.log.first_index:
            raise CoreHalted(f"entry {first} is to be applied and was compacted")
        s.last_fetch += 1
        s.applying_read = s.last_fetch
        s.fetches[s.last_fetch] = None
        s.entry_reads.append(EntryRead(s.last_fetch, first, last, s.config.apply_bytes))
        return ()

    if entries:
        s.handed_apply = entries[-1].index
        s.apply_batches.append(s.handed_apply)
    return entries


def entries_read(s: State, number: int, entries: tuple[Entry, ...]) -> None:
    """Use the entries that an EntryRead fetched from the disk: send them to a follower, or keep them to be applied."""
    if number not in s.fetches:
        return
    member = s.fetches.pop(number)
    if member is not None:
        replication.fetched(s, number, member, entries)
        return
    s.applying_read = None
    if entries and entries[0].index == s.handed_apply + 1 and s.installing is None:
        s.fetched = entries


def persisted(s: State, number: int) -> None:
    """Record that every Ready up to ``number`` is durable, which may win an election or commit entries."""
    if number > s.last_ready:
        raise CoreHalted(f"Ready {number} is said to be durable and only {s.last_ready} were given")
    done = [f for f in s.in_flight if f.number <= number]
    if not done:
        return
    del s.in_flight[: len(done)]
    s.durable_hard = done[-1].hard_state
    # Truncations since have lowered what these may claim.
    s.log.mark_durable(done[-1].last_index)
    election.own_vote_durable(s)
    replication.advance_commit(s)


def applied(s: State, index: int) -> None:
    """Record that the state machine has applied the log up to ``index``."""
    if index > s.handed_apply:
        raise CoreHalted(f"{index} was applied, but only {s.handed_apply} was handed out")
    s.applied = max(s.applied, index)
    s.apply_batches = [last for last in s.apply_batches if last > index]
