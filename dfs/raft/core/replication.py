"""The leader's side of replication: what to send, what an answer means, what is committed (thesis 3.5, 3.6)."""

from collections.abc import Mapping, Sequence

from dfs.raft.codec import encode_entry
from dfs.raft.core import config_change, leader_transfer, read_index
from dfs.raft.core.progress import Mode, Progress
from dfs.raft.core.state import State
from dfs.raft.core.types import ChangeTaken, CoreHalted, EntryRead, Proposed, Refusal, Role, SnapshotWanted
from dfs.raft.membership import Change
from dfs.raft.messages import ENTRY_HEADER_LENGTH, AppendReply, AppendRequest, Entry, EntryKind, TimeoutNow


def propose(s: State, payloads: Sequence[bytes]) -> Proposed:
    """Append commands to the leader's log, as many as the limit of uncommitted bytes lets in."""
    first = s.log.last_index + 1
    if not s.serves:
        return Proposed(first, s.term, 0, Refusal.NOT_LEADER, s.leader)
    if s.transferee is not None:
        return Proposed(first, s.term, 0, Refusal.BUSY, s.me)  # the shell holds them back until it ended

    accepted = 0
    for payload in payloads:
        # One proposal is always let in, or a limit below its size would refuse it for ever.
        if (
            s.uncommitted_bytes
            and s.uncommitted_bytes + ENTRY_HEADER_LENGTH + len(payload) > s.config.uncommitted_bytes
        ):
            break
        _append_own(s, EntryKind.COMMAND, payload)
        accepted += 1

    if accepted:
        broadcast(s)
    refusal = Refusal.BUSY if accepted < len(payloads) else None
    return Proposed(first, s.term, accepted, refusal, s.me)


def change(s: State, wanted: Change, known: Mapping[str, str]) -> ChangeTaken:
    """Begin a change of the membership; it is active at once."""
    found = config_change.taken(s, wanted, known)
    if isinstance(found, ChangeTaken):
        return found
    _append_own(s, EntryKind.CONFIGURATION, found)
    broadcast(s)
    return ChangeTaken(s.log.last_index, s.term, s.configuration, appended=True)


def lead(s: State) -> None:
    """Set up a new leader: progress records for the others, and a no-op entry of its own term (thesis 6.4).  Without
    tables it commits nothing, and leaves no entry that would keep a better one from being elected after it.
    """
    config_change.lead(s)
    s.round = 0
    s.heartbeat_elapsed = 0
    s.first_own_index = s.log.last_index + 1
    if s.serves:
        _append_own(s, EntryKind.NOOP, b"")
    s.commit_before = s.commit_then = s.log.last_index
    broadcast(s)


def _append_own(s: State, kind: EntryKind, payload: bytes) -> None:
    log = s.log
    entry = encode_entry(log.last_index + 1, s.term, kind, payload, log.last_checksum)
    log.append((entry,))
    config_change.appended(s, entry)
    if kind is EntryKind.COMMAND:
        s.uncommitted.append((entry.index, len(entry.encoded)))
        s.uncommitted_bytes += len(entry.encoded)


def broadcast(s: State) -> None:
    """Send new entries to every follower that can take them."""
    for member in s.progress:
        send_appends(s, member)


def heartbeat(s: State) -> None:
    """Begin a round of heartbeats to all members.  A quorum of answers proves that this member still led when it
    began."""
    s.round += 1
    read_index.begin_round(s)
    for member, progress in s.progress.items():
        progress.put_off = False
        progress.is_late = progress.is_late and not config_change.caught_up(s, member)
        if progress.mode is Mode.PROBE:
            _send_probe(s, member, progress, with_entries=False)
        else:
            _send_heartbeat(s, member, progress)
    read_index.confirm(s)


def read_round(s: State) -> None:
    """Begin a round of heartbeats to confirm the waiting reads.  A quorum is enough, so it goes only to those who were
    prompt last time.  If one of them stays silent, the next heartbeat confirms the reads.
    """
    if not (asked := read_index.prompt_quorum(s)):
        return heartbeat(s)
    s.round += 1
    read_index.begin_round(s)
    for member in asked:
        _send_heartbeat(s, member, s.progress[member])


def send_appends(s: State, member: str) -> None:
    """Send one follower as many entries as its mode and its window allow."""
    progress = s.progress[member]
    if progress.mode is Mode.PROBE:
        if not progress.paused and progress.reading is None:
            _send_probe(s, member, progress, with_entries=True)
        return
    config = s.config
    while (
        progress.mode is Mode.REPLICATE
        and progress.reading is None
        and progress.next <= s.log.last_index
        and progress.window_is_open(config.window_messages, config.window_bytes)
    ):
        entries = s.log.cached(progress.next, s.log.last_index, config.message_bytes)
        if entries is None:
            _fetch(s, member, progress)
        else:
            _send_entries(s, member, progress, entries)


def _send_probe(s: State, member: str, progress: Progress, with_entries: bool) -> None:
    if progress.next - 1 < s.log.boundary.index:
        _want_snapshot(s, member, progress)
        return
    entries: tuple[Entry, ...] | None = ()
    if with_entries:
        entries = s.log.cached(progress.next, s.log.last_index, s.config.message_bytes)
    # Entries too old for the cache are read once it is known that they are the ones needed.
    _send_entries(s, member, progress, entries or ())


def _send_entries(s: State, member: str, progress: Progress, entries: tuple[Entry, ...]) -> None:
    previous = progress.next - 1
    previous_term = s.log.term(previous)
    if previous_term is None:
        raise CoreHalted(f"no term for {previous}, which {member} is to be sent after")
    s.send(member, AppendRequest(s.term, previous, previous_term, s.commit, s.round, entries))
    length = sum(len(entry.encoded) for entry in entries)
    progress.sent(entries[-1].index if entries else previous, length)


def _send_heartbeat(s: State, member: str, progress: Progress) -> None:
    # It asserts the match, which the member surely has; with the match compacted it asserts, and so commits,
    # nothing at all.
    previous = progress.match if progress.match >= s.log.boundary.index else 0
    previous_term = (s.log.term(previous) or 0) if previous else 0
    s.send(member, AppendRequest(s.term, previous, previous_term, min(s.commit, previous), s.round))


def _want_snapshot(s: State, member: str, progress: Progress) -> None:
    if progress.put_off:
        # With the next heartbeat, and not a word until then, or the two would talk as fast as the network does.
        progress.paused = True
        return
    if progress.leaving_index or s.needs_snapshot or not config_change.alive(s, member):
        # A snapshot for a dead member would only cost; and who has no tables can make none for anybody.
        _send_heartbeat(s, member, progress)
        progress.paused = True
        progress.put_off = s.needs_snapshot
        return
    progress.snapshot()
    _ask_for_transfer(s, member, progress)
    _send_heartbeat(s, member, progress)


def _ask_for_transfer(s: State, member: str, progress: Progress) -> None:
    """
    Request a snapshot for a member, unless one is under way.  That one suffices, because the log is kept from its mark
    on.
    """
    if progress.snapshot_index is None:
        progress.snapshot_index = 0
        s.snapshots_wanted.append(SnapshotWanted(member, s.log.boundary.index))
        s.trace(f"wants a snapshot of at least {s.log.boundary.index} sent to {member}")


def _fetch(s: State, member: str, progress: Progress) -> None:
    if progress.next <= s.log.boundary.index:
        progress.probe()
        _want_snapshot(s, member, progress)
        return
    s.last_fetch += 1
    progress.reading = s.last_fetch
    s.fetches[s.last_fetch] = member
    last = min(s.log.durable, s.log.last_index)
    s.entry_reads.append(EntryRead(s.last_fetch, progress.next, last, s.config.message_bytes))


def fetched(s: State, number: int, member: str, entries: tuple[Entry, ...]) -> None:
    """Send a follower the entries that were read from the disk for it, unless its progress has changed meanwhile."""
    progress = s.progress.get(member)
    if progress is None or progress.reading != number:
        return
    progress.reading = None
    current = entries and entries[0].index == progress.next and s.log.term(entries[-1].index) == entries[-1].term
    if current and progress.mode is Mode.REPLICATE:
        _send_entries(s, member, progress, entries)
    elif progress.mode is Mode.REPLICATE:
        progress.probe()
    send_appends(s, member)


def heard(s: State, member: str) -> Progress | None:
    """Note that a member has answered, and return its progress record, or None if it is unknown."""
    progress = s.progress.get(member)
    if progress is not None:
        progress.heard = True
        progress.silent_ticks = 0
    return progress


def answered(s: State, member: str, reply: AppendReply) -> None:
    """Handle a follower's reply to an append of the current term."""
    if s.role is not Role.LEADER or reply.round > s.round:
        return
    progress = heard(s, member)
    if progress is None:
        return

    if reply.round > progress.acked_round:
        progress.is_prompt = read_index.quorum_round(s) < reply.round
        progress.acked_round = reply.round
        read_index.confirm(s)

    progress.lacks_tables = reply.wants_snapshot
    if progress.lacks_tables and s.serves and not progress.put_off and not progress.leaving_index:
        # It cannot apply what it holds.  What follows in its log is sent meanwhile, and it counts for that.
        _ask_for_transfer(s, member, progress)

    if reply.accepted:
        _accepted(s, member, progress, reply)
    else:
        _refused(s, member, progress, reply)


def _accepted(s: State, member: str, progress: Progress, reply: AppendReply) -> None:
    if reply.index > s.log.last_index:
        return  # it claims what was never sent

    news = progress.acknowledged(reply.index)
    if progress.mode is Mode.SNAPSHOT:
        if progress.match < max(s.log.boundary.index, progress.snapshot_index or 0, 1):
            return
        progress.replicate()
    elif progress.mode is Mode.PROBE:
        if reply.index < progress.next - 1:
            # A bare heartbeat, or an old acknowledgement: where the logs agree is still open.
            # (One that is leaving gets no snapshot, and the next word with the next heartbeat, not at once.)
            if progress.next - 1 < s.log.boundary.index and not progress.leaving_index:
                _want_snapshot(s, member, progress)
            return
        progress.replicate()

    if news:
        advance_commit(s)
    if member in s.progress:  # else it was the commit that ended this leadership
        leader_transfer.acknowledged(s, member)
        send_appends(s, member)


def _refused(s: State, member: str, progress: Progress, reply: AppendReply) -> None:
    if progress.mode is Mode.SNAPSHOT or reply.index <= progress.match:
        return
    if progress.mode is Mode.PROBE and reply.index != progress.next - 1:
        return  # an answer to an older probe
    if progress.mode is Mode.REPLICATE and reply.index >= progress.next:
        return
    agreed = s.log.agreement(min(reply.hint_index, reply.index - 1), reply.hint_term)
    s.trace(f"was refused {reply.index} by {member}, asks again at {max(agreed, progress.match)}")
    progress.probe(agreed + 1)
    send_appends(s, member)


def member_ends_at(s: State, member: str, index: int) -> None:
    """Probe a follower again whose log ends at ``index``, below what it had acknowledged.  What was committed stays
    so."""
    progress = s.progress.get(member) if s.role is Role.LEADER else None
    if progress is not None and index < progress.match:
        s.trace(f"hears that the log of {member} ends at {index}, not at {progress.match}")
        progress.match = 0
        if progress.mode is not Mode.SNAPSHOT:
            progress.probe(index + 1)


def advance_commit(s: State) -> None:
    """Commit what a majority holds durably, if its last entry is of this term (thesis 3.6.2)."""
    if s.role is not Role.LEADER:
        return
    held = [progress.match for progress in s.progress.values() if progress.voter]
    if s.is_voter:
        held.append(s.log.durable)
    held.sort(reverse=True)
    index = held[s.configuration.quorum - 1]
    if index > s.commit and s.log.term(index) == s.term:
        s.commit_to(index)
        while s.uncommitted and s.uncommitted[0][0] <= index:
            s.uncommitted_bytes -= s.uncommitted.popleft()[1]
        if not s.is_voter and config_change.settled(s):
            step_aside(s, "it was removed")


def step_aside(s: State, why: str) -> None:
    """Give up the leadership: send a last heartbeat, ask the most up-to-date voter to campaign, and step down."""
    if s.role is not Role.LEADER:
        return
    heartbeat(s)
    successor = leader_transfer.best(s)
    if successor is not None:
        s.send(successor, TimeoutNow(s.term))
    s.step_down(why)


def tick_leader(s: State) -> None:
    """Advance a leader by one tick, and send the heartbeats that are due.  Check-quorum: a leader unheard by a majority
    for an election time-out steps down (thesis 6.2).

    A leader with a slow disk hands over only if the others commit without it, so that they can do better.  Its lag
    adds up over syncs: a disk that is always slow loses the lead, and one that stalls now and then does not.
    """
    heard = 1 if s.is_voter else 0
    for progress in s.progress.values():
        progress.silent_ticks += 1
        if progress.voter and progress.silent_ticks < s.config.election_ticks:
            heard += 1
    if heard < s.configuration.quorum:
        s.step_down("no quorum answered")
        return

    if s.disk_slow and s.commit > s.log.durable:
        s.lag_ticks += 1
    else:
        s.lag_ticks = max(0, s.lag_ticks - 1)
    if s.lag_ticks > s.config.max_lag_ticks:
        step_aside(s, "its disk does not keep up with the others")
        return

    leader_transfer.tick(s)
    if s.role is not Role.LEADER:
        return
    config_change.tick_leaving(s)

    s.heartbeat_elapsed += 1
    if s.heartbeat_elapsed >= s.config.heartbeat_ticks:
        s.heartbeat_elapsed = 0
        s.commit_before = s.commit_then
        s.commit_then = s.commit
        heartbeat(s)
        _probe_stuck_followers(s)
        leader_transfer.send_timeout_now(s)


def _probe_stuck_followers(s: State) -> None:
    """Ask each follower whose oldest append is unanswered since the last heartbeat whether it has all that was sent, in
    case a message was lost.  This does not stand in for the heartbeat, as the answer may have to wait for the
    follower's disk.
    """
    for member, progress in s.progress.items():
        if progress.stuck():
            previous = progress.next - 1
            s.send(member, AppendRequest(s.term, previous, s.log.term(previous) or 0, s.commit, s.round))


def member_reset(s: State, member: str) -> None:
    """Go back to probing a follower whose connection was lost, with the appends in flight.  Where the logs agree is as
    open as before: a member that was away since this leader began may hold all of it, and would be sent a snapshot for
    nothing.
    """
    progress = s.progress.get(member)
    if s.transferee == member:
        leader_transfer.end(s)
    if progress is not None and progress.mode is not Mode.SNAPSHOT:
        progress.probe(progress.next if progress.mode is Mode.PROBE else None)
        progress.paused = True
