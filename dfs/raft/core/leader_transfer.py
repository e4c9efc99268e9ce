"""Transfers leadership to another member (thesis 3.10).

The leader accepts no proposals during a transfer.  Once the target has the whole log, it is told to campaign at once,
and its vote requests carry a flag that overrides sticky votes.  If the target does not answer, or an election time-out
passes, the leader continues as before.

A voter that lost its tables cannot be a target, because it could not serve.  After a failed transfer the next one is
refused for a while, since repeated transfers would block proposals nearly all the time.  ``State.transfer_elapsed`` is
negative during that wait.

A member without tables is elected only if it holds entries that the others lack.  It appends nothing, sends them its
log, and hands over to the first member that can serve.
"""

from dfs.raft.core import config_change
from dfs.raft.core.state import LAST_RESORT_TIMEOUTS, State
from dfs.raft.core.types import Refusal, Role, TransferTaken
from dfs.raft.messages import TimeoutNow

REST_TIMEOUTS = 5
"""For so many election time-outs after a transfer was given up none is begun: writes have most of the time."""


def begin(s: State, to: str | None) -> TransferTaken:
    """Transfer leadership to ``to``, or to the voter with the longest log among those that can lead."""
    if s.role is not Role.LEADER:
        return TransferTaken(to or "", Refusal.NOT_LEADER, "this member is not the leader")
    if to == s.me:
        return TransferTaken(to)
    if s.transferee is not None:
        if to in (None, s.transferee):
            return TransferTaken(s.transferee)
        return TransferTaken(to or "", Refusal.BUSY, f"{s.transferee} is already taking over")
    if to is not None and to not in s.configuration.voters:
        return TransferTaken(to, Refusal.UNKNOWN_MEMBER, f"{to} is not a voter of this cluster")

    target = to if to is not None else best(s)
    if target is None:
        return TransferTaken("", Refusal.NOT_CAUGHT_UP, "no other member could lead now: try again later")
    if not config_change.alive(s, target):
        return TransferTaken(target, Refusal.NOT_ALIVE, f"{target} does not answer")
    if not config_change.caught_up(s, target):
        reason = f"{target} has not caught up with the others yet and cannot lead: try again later"
        return TransferTaken(target, Refusal.NOT_CAUGHT_UP, reason)
    if s.transfer_elapsed < 0:
        return TransferTaken(target, Refusal.BUSY, "a transfer has just failed: try again soon")

    s.transferee = target
    s.transfer_elapsed = 0
    s.trace(f"hands term {s.term} over to {target}")
    send_timeout_now(s)
    return TransferTaken(target)


def best(s: State) -> str | None:
    """Choose the best successor: the caught-up voter with the longest log, and among equals the first by name.  None if
    no voter has caught up.
    """
    able = [member for member in sorted(s.progress) if s.progress[member].voter and config_change.caught_up(s, member)]
    return max(able, key=lambda member: s.progress[member].match, default=None)


def acknowledged(s: State, member: str) -> None:
    """Continue a leadership transfer after ``member`` has acknowledged entries, if it is the target."""
    if member == s.transferee:
        send_timeout_now(s)


def send_timeout_now(s: State) -> None:
    """Tell the target to campaign if it has caught up; repeated with each heartbeat, since the message may be lost."""
    if s.transferee is not None and s.progress[s.transferee].match == s.log.last_index:
        s.send(s.transferee, TimeoutNow(s.term))


def tick(s: State) -> None:
    """
    Advance a leadership transfer, or the pause after one, by a tick.  A transfer ends after an election time-out, or
    when its target is gone.
    """
    if s.transferee is None:
        s.transfer_elapsed = min(s.transfer_elapsed + 1, 0)
        if s.needs_snapshot:
            _last_resort(s)
        return
    s.transfer_elapsed += 1
    if s.transfer_elapsed >= s.config.election_ticks or not config_change.alive(s, s.transferee):
        end(s)


def _last_resort(s: State) -> None:
    """
    Transfer leadership from a leader without tables to any member that has tables and the whole log.  If none catches
    up in time, step down: the others may be able to elect a member that this one cannot reach.
    """
    begin(s, None)
    s.elapsed += 1
    if s.elapsed > LAST_RESORT_TIMEOUTS * s.config.election_ticks:
        s.step_down("nobody can take over")


def end(s: State) -> None:
    """Give up a leadership transfer, and refuse new ones for a while."""
    s.trace(f"gives up handing over to {s.transferee}")
    s.transferee = None
    s.transfer_elapsed = -REST_TIMEOUTS * s.config.election_ticks
