"""Leader election and failover: pre-vote, votes, stickiness, and when to campaign (thesis 3.4, 3.6.1, 4.2.3, 9.6).

Pre-vote, check-quorum and stickiness are always on: each of them alone lets a badly connected member either
unseat leaders for ever or keep a deposed one.
"""

from dfs.raft.core import config_change, read_index, replication
from dfs.raft.core.state import State
from dfs.raft.core.types import Role
from dfs.raft.messages import RemovedNotice, TimeoutNow, VoteReply, VoteRequest

DRAIN_TICKS = 2
"""After a stall the loop turns at least so often before a campaign, which empties the sockets."""

RANK_TICKS = 2
"""Between the pre-campaigns of the followers of a leader that is seen to be gone, so that votes do not split."""

EARLY_CAMPAIGNS = 3
"""So often a member that has just started asks again soon, because the others may not have been listening yet."""


def started(s: State) -> None:
    """Shorten the first election timer of a member that has just started, perhaps with all the others.  Voters
    pre-campaign in their order.  If there is a leader, those who hear it ignore that.
    """
    if s.is_voter:
        s.early_campaigns = EARLY_CAMPAIGNS
        s.timeout = min(s.timeout, 1 + RANK_TICKS * s.configuration.voters.index(s.me))


def tick_unled(s: State) -> None:
    """Advance a non-leader's election timer by one tick, and campaign if it has run out."""
    s.elapsed += 1
    s.heard_ticks += 1
    read_index.tick_forwarded(s)
    if s.elapsed >= s.timeout:
        campaign(s)


def campaign(s: State) -> None:
    """Begin a pre-vote: ask the voters whether this member would win an election.  Nothing durable changes."""
    if not s.may_campaign or s.disk_slow:
        s.draw_timeout()
        return

    s.role = Role.PRE_CANDIDATE
    s.leader = None
    s.lose_forwarded()
    s.draw_timeout()
    if s.early_campaigns:
        s.early_campaigns -= 1
        s.timeout = min(s.timeout, RANK_TICKS * len(s.configuration.voters))

    s.trace(f"pre-campaigns for term {s.term + 1} with {s.log.last_index}/{s.log.last_term}")
    s.votes = {s.me: True}
    _ask(s, VoteRequest(s.term + 1, s.log.last_index, s.log.last_term, pre=True))
    _tally(s)


def elect(s: State, transfer: bool = False) -> None:
    """Begin a real election in the next term: a majority would vote for this member, or the leader has asked it to
    take over.  Its own vote counts once it is durable."""
    s.term += 1
    s.early_campaigns = 0
    s.leader = None
    s.lose_forwarded()
    s.vote = s.me
    s.role = Role.CANDIDATE
    s.votes = {}
    s.draw_timeout()
    s.trace(f"campaigns in term {s.term}")
    _ask(s, VoteRequest(s.term, s.log.last_index, s.log.last_term, pre=False, transfer=transfer))


def timeout_now_received(s: State, sender: str, message: TimeoutNow) -> None:
    """Begin an election at once because the leader is transferring leadership, if this member is a voter that may
    lead."""
    follows = s.role is Role.FOLLOWER and s.leader == sender and message.term == s.term
    if follows and s.is_voter and s.may_campaign and not s.disk_slow:
        s.trace(f"takes over from {sender}")
        elect(s, transfer=True)


def _ask(s: State, request: VoteRequest) -> None:
    for member in s.configuration.voters:
        if member != s.me:
            s.send(member, request)


def own_vote_durable(s: State) -> None:
    """Count a candidate's vote for itself, now that its term and vote are synced."""
    if s.role is Role.CANDIDATE and (s.durable_hard.term, s.durable_hard.vote) == (s.term, s.me):
        s.votes[s.me] = True
        _tally(s)


def asked(s: State, sender: str, request: VoteRequest) -> None:
    """Answer a request for a vote or pre-vote.  It may be of any term, and come from outside the local
    configuration."""
    if sender in s.configuration.removed and config_change.settled(s):
        s.send(sender, RemovedNotice(s.term))  # it can win nothing any more
        return

    sticky = s.role is Role.LEADER or s.heard_ticks < s.config.election_ticks
    if request.term > s.term and sticky and not request.transfer:
        return  # a leader is heard: whoever asks does not hear it (thesis 4.2.3)
    if request.term > s.term and not request.pre:
        s.follow(request.term, None)

    current = (request.last_term, request.last_index) >= (s.log.last_term, s.log.last_index)  # in this order
    if request.pre:
        granted = request.term > s.term and current
        s.send(sender, VoteReply(request.term if granted else s.term, granted, pre=True))
        return

    may_vote = request.term == s.term and s.role in (Role.FOLLOWER, Role.PRE_CANDIDATE) and s.vote in (None, sender)
    # Also where this member is no voter as far as it knows: the candidate may know better, and it alone counts.
    granted = may_vote and current
    if granted:
        s.vote = sender
        s.follow(s.term, s.leader)
        s.trace(f"votes for {sender} in term {s.term}")
    s.send(sender, VoteReply(s.term, granted, pre=False))


def voted(s: State, sender: str, reply: VoteReply) -> None:
    """Count a reply to this member's vote or pre-vote request.  Each voter counts once, for this phase and term
    only."""
    phase = Role.PRE_CANDIDATE if reply.pre else Role.CANDIDATE
    term = s.term + 1 if reply.pre and reply.granted else s.term
    if s.role is phase and reply.term == term and sender in s.configuration.voters:
        s.votes[sender] = reply.granted
        _tally(s)


def _tally(s: State) -> None:
    if sum(s.votes.get(voter, False) for voter in s.configuration.voters) < s.configuration.quorum:
        return
    if s.role is Role.PRE_CANDIDATE:
        elect(s)
        return

    s.role = Role.LEADER
    s.leader = s.me
    s.votes = {}
    s.trace(f"leads term {s.term}")
    replication.lead(s)


def leader_refused(s: State, member: str) -> None:
    """Campaign early, because the connection to the leader was refused.  The first of the other voters pre-campaigns at
    once, and each next one a little later.
    """
    if s.role is not Role.FOLLOWER or s.leader != member or not s.is_voter:
        return
    s.leader = None
    s.lose_forwarded()
    s.heard_ticks = s.config.election_ticks
    rank = [voter for voter in s.configuration.voters if voter != member].index(s.me)
    s.timeout = s.elapsed + RANK_TICKS * rank
    if rank == 0 and not s.disk_slow:
        campaign(s)
        s.timeout = RANK_TICKS * len(s.configuration.voters)  # the others may learn a moment later


def stalled(s: State, ticks: int) -> None:
    """Adjust the timers after the local event loop stood still for ``ticks``.  That is not silence of the others, whose
    messages may wait in the sockets.  So on a busy machine every time-out stretches to as many turns of the loop as it
    has ticks.

    Only the first stalls after a message put a campaign off, or a loop that is always late would never begin one.
    """
    if s.role is Role.LEADER:
        s.heartbeat_elapsed = s.config.heartbeat_ticks  # the others have waited meanwhile
    elif s.heard_ticks < s.timeout:
        s.elapsed = min(s.elapsed, max(s.timeout - DRAIN_TICKS, 0))
    s.heard_ticks += ticks


def disk_slow(s: State, slow: bool) -> None:
    """Record whether a sync has taken longer than an election time-out.  A member does not campaign meanwhile.  A
    leader stays for now, because all disks stall at times, and an election costs more than a stall (see
    replication.tick_leader).
    """
    s.disk_slow = slow
    if slow and s.role in (Role.PRE_CANDIDATE, Role.CANDIDATE):
        s.step_down("the disk is slow")


def removed(s: State, sender: str) -> None:
    """Accept another member's notice that this one was removed, so that it takes no further part."""
    if s.role is not Role.LEADER and not s.was_notified_of_removal:
        s.trace(f"is told by {sender} that it was removed")
        s.was_notified_of_removal = s.membership_changed = True
        if s.role is not Role.FOLLOWER:
            s.follow(s.term, None)
