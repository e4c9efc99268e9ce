"""Read index: linearizable reads without the log (thesis 6.4).

A read waits until the leader has committed in its own term.  Then a round of heartbeats is begun *after* the
request; the commit index of that moment is captured; a quorum of answers to that round or a later one confirms
that nobody else could have committed beyond it before the request.  All reads that wait when a round begins share
it; while one is out the next ones gather, so a busy leader sends few rounds.

A follower sends the leader one request for all of its waiting reads; later reads wait for the next request.  An answer
counts only if it matches the request, the term and the leader.  The reads fail if none comes within an election
time-out.
"""

from collections.abc import Callable

from dfs.raft.core.progress import Mode
from dfs.raft.core.state import Forwarded, State
from dfs.raft.core.types import ReadState, Refusal, Role
from dfs.raft.messages import ReadReply, ReadRequest


def ask(s: State, number: int) -> Refusal | None:
    """Begin a linearizable read, under an id that the caller never uses again.  Returns a Refusal, or None if it was
    accepted.
    """
    if not s.serves:
        return _forward(s, number)
    if len(s.waiting_reads) + sum(len(ids) for _, _, ids in s.round_reads) >= s.config.waiting_reads:
        return Refusal.BUSY
    s.waiting_reads.append(number)
    return None


def _forward(s: State, number: int) -> Refusal | None:
    if s.role is not Role.FOLLOWER or s.leader is None or s.needs_snapshot:
        return Refusal.NOT_LEADER
    if len(s.forward_waiting) + len(s.forward_out[1] if s.forward_out else ()) >= s.config.waiting_reads:
        return Refusal.BUSY
    s.forward_waiting.append(number)
    return None


def send_forwarded(s: State) -> None:
    """Send the leader one request for all of this follower's waiting reads, unless a request is outstanding."""
    if s.forward_waiting and s.forward_out is None and s.leader is not None:
        s.last_forward += 1
        s.forward_out = (s.last_forward, tuple(s.forward_waiting))
        s.forward_waiting = []
        s.forward_elapsed = 0
        s.send(s.leader, ReadRequest(s.term, s.epoch, s.last_forward))


def tick_forwarded(s: State) -> None:
    """
    Advance the forwarded read request by a tick.  It is resent periodically, in case a message was lost, and abandoned
    after an election time-out.
    """
    if s.forward_out is None or s.leader is None:
        return
    s.forward_elapsed += 1
    if s.forward_elapsed >= s.config.election_ticks:
        s.reads_lost.extend(s.forward_out[1])
        s.forward_out = None
    elif s.forward_elapsed % (2 * s.config.heartbeat_ticks) == 0:
        s.send(s.leader, ReadRequest(s.term, s.epoch, s.forward_out[0]))


def asked(s: State, sender: str, request: ReadRequest) -> None:
    """Queue a follower's read request with the leader's own reads, replacing that follower's older one."""
    if s.role is not Role.LEADER or sender not in s.progress:
        return
    others = [one for one in s.waiting_reads if isinstance(one, int) or one.member != sender]
    s.waiting_reads = [*others, Forwarded(sender, request.epoch, request.number)]


def answered(s: State, sender: str, reply: ReadReply) -> None:
    """Confirm the forwarded reads, if the leader's reply matches the outstanding request."""
    if s.role is not Role.FOLLOWER or sender != s.leader or s.forward_out is None:
        return
    if (reply.epoch, reply.number) == (s.epoch, s.forward_out[0]):
        s.reads.extend(ReadState(number, reply.index) for number in s.forward_out[1])
        s.forward_out = None
        s.awaited = max(s.awaited, reply.index)


def wants_round(s: State) -> bool:
    """Whether reads are waiting that need a round of heartbeats now, instead of with the next regular one."""
    return bool(s.waiting_reads) and not s.round_reads and own_term_committed(s)


def own_term_committed(s: State) -> bool:
    """Whether an entry of the current term is committed.  Until then a leader does not know the commit index."""
    return s.log.term(s.commit) == s.term


def needs_none(s: State, follows: Callable[[str], bool]) -> bool:
    """Whether a read may be answered without a round of heartbeats: all commits are applied, and a round would tell
    nothing new.  That holds if a quorum is seen to be in this term, because a member leaves its term before it votes in
    a later one.

    :param follows: whether that member is seen to follow this leader in this term, at this very moment.
    """
    if not (s.serves and s.applied >= s.commit and own_term_committed(s)):
        return False
    return sum([voter == s.me or follows(voter) for voter in s.configuration.voters]) >= s.configuration.quorum


def begin_round(s: State) -> None:
    """Assign all waiting reads to the quorum round that begins now."""
    if s.waiting_reads and own_term_committed(s):
        s.round_reads.append((s.round, s.commit, tuple(s.waiting_reads)))
        s.waiting_reads = []


def prompt_quorum(s: State) -> list[str]:
    """The voters that answered the last round first, if they make a quorum with the leader, else []. A round for reads
    goes only to them.  A follower's read needs a round to all, because that round also tells the follower what is
    committed.
    """
    prompt = [name for name, one in s.progress.items() if one.is_prompt and one.voter and one.mode is Mode.REPLICATE]
    is_own = all(isinstance(one, int) for one in s.waiting_reads)
    return prompt if is_own and len(prompt) + s.is_voter >= s.configuration.quorum else []


def quorum_round(s: State) -> int:
    """The latest round of heartbeats that a quorum of voters has answered."""
    rounds = [progress.acked_round for progress in s.progress.values() if progress.voter]
    if s.is_voter:
        rounds.append(s.round)
    rounds.sort(reverse=True)
    return rounds[s.configuration.quorum - 1]


def confirm(s: State) -> None:
    """Confirm every waiting read whose round of heartbeats a quorum has answered."""
    if not s.round_reads:
        return
    confirmed = quorum_round(s)
    while s.round_reads and s.round_reads[0][0] <= confirmed:
        _, index, ids = s.round_reads.pop(0)
        for one in ids:
            if isinstance(one, int):
                s.reads.append(ReadState(one, index))
            else:
                s.send(one.member, ReadReply(s.term, one.epoch, one.number, index))
