"""Membership changes: which configuration is active, and when the next one may begin (thesis 4.1, 4.2).

A configuration is active from the moment its entry is appended, committed or not, and ceases to be with the entry's
truncation.  ``State.configurations`` holds, in the order of the log, the latest at or below the boundary and
every one after it; the last is active.

A change is safe under three conditions: the previous change is committed, the new configuration differs by one voter,
and this leader has committed an entry in its own term.  Without the last, leaders of two terms could commit changes
whose majorities do not overlap.  Two more keep the group available: a new voter has caught up, and enough voters
answer.
"""

from collections.abc import Mapping

from dfs.raft.codec import CodecError
from dfs.raft.core import read_index
from dfs.raft.core.progress import Mode, Progress
from dfs.raft.core.state import Adopted, State
from dfs.raft.core.types import ChangeTaken, CoreHalted, Refusal, Role
from dfs.raft.membership import (
    AddLearner,
    Change,
    Configuration,
    Promote,
    decode_configuration,
    encode_configuration,
    fits,
    with_contacts,
    with_learner,
    with_promoted,
    without,
    without_removed,
)
from dfs.raft.messages import Entry, EntryKind

LEAVING_TIMEOUTS = 10
"""For so many election time-outs a removed member is told so by the leader that removed it."""


def acceptable(s: State, entry: Entry) -> bool:
    """Whether an entry from the leader may be stored.  A CONFIGURATION entry must decode, and belong to this
    cluster."""
    if entry.kind is not EntryKind.CONFIGURATION:
        return True
    try:
        return decode_configuration(entry.payload).cluster == s.configuration.cluster
    except CodecError:
        return False


def appended(s: State, entry: Entry) -> None:
    """Activate the configuration in a newly appended entry, if it has one."""
    if entry.kind is EntryKind.CONFIGURATION:
        s.configurations.append(Adopted(entry.index, entry.payload, decode_configuration(entry.payload)))
        _activate(s)


def truncated(s: State, index: int) -> None:
    """Undo the configurations in entries from ``index`` on, after the log was truncated there."""
    if s.configurations[-1].index < index:
        return
    while s.configurations[-1].index >= index:
        s.configurations.pop()
        if not s.configurations:
            raise CoreHalted(f"truncation at {index} leaves no configuration")
    s.trace(f"goes back to the configuration of {s.configurations[-1].index}")
    _activate(s)


def begun_anew(s: State, index: int, payload: bytes) -> None:
    """Replace all configurations with the one of a snapshot at ``index``, after which the log begins again."""
    s.configurations = [Adopted(index, payload, decode_configuration(payload))]
    _activate(s)


def compacted(s: State, index: int) -> None:
    """Forget the configurations at or below ``index`` after a compaction, except the latest, which still applies."""
    while len(s.configurations) > 1 and s.configurations[1].index <= index:
        del s.configurations[0]


def payload_at(s: State, index: int) -> bytes:
    """The payload of the configuration as of ``index``, at or after the boundary; b"" where there was none yet."""
    return [adopted.payload for adopted in s.configurations if adopted.index <= index or not adopted.index][-1]


def settled(s: State) -> bool:
    """Whether the active configuration is known to be committed."""
    return s.configurations[-1].index <= s.commit


def _activate(s: State) -> None:
    configuration = s.configurations[-1].configuration
    if configuration == s.configuration:
        return
    s.configuration = configuration
    s.membership_changed = True
    learners = "".join(f" (+{learner})" for learner in configuration.learners)
    s.trace(f"counts {' '.join(configuration.voters) or 'nobody'}" + learners)
    if s.role is Role.LEADER:
        _follow_up(s)


def _follow_up(s: State) -> None:
    """Update the leader's progress records to match the active configuration."""
    configuration = s.configuration
    index = s.configurations[-1].index
    for member in configuration.members:
        if member != s.me and member not in s.progress:
            s.progress[member] = Progress(s.log.last_index + 1, voter=False)
    for member, progress in s.progress.items():
        progress.voter = member in configuration.voters
        if member not in configuration.members and not progress.leaving_index:
            progress.leaving_index = index
            progress.leaving_ticks = LEAVING_TIMEOUTS * s.config.election_ticks
            progress.contact = s.configurations[-2].configuration.contact(member) if len(s.configurations) > 1 else ""


def lead(s: State) -> None:
    """Create a new leader's progress records: for all members, and for those whose removal is not committed yet."""
    s.progress = {}
    if not settled(s) and len(s.configurations) > 1:
        for member in s.configurations[-2].configuration.members:
            if member != s.me:
                s.progress[member] = Progress(s.log.last_index + 1, voter=False)
    _follow_up(s)


def tick_leaving(s: State) -> None:
    """Forget removed members once they have learned of their removal, or the time for telling them is over."""
    for member, progress in list(s.progress.items()):
        if not progress.leaving_index:
            continue
        progress.leaving_ticks -= 1
        committed = s.commit >= progress.leaving_index
        if committed and not progress.farewell_round and progress.match >= progress.leaving_index:
            progress.farewell_round = s.round + 1

        is_notified = progress.farewell_round and progress.acked_round >= progress.farewell_round
        if is_notified or (committed and progress.leaving_ticks <= 0):
            del s.progress[member]
            s.membership_changed = True
            s.trace(f"lets go of {member}")


def alive(s: State, member: str) -> bool:
    """Whether a member answered this leader within an election time-out."""
    progress = s.progress.get(member)
    return member == s.me or (
        progress is not None and progress.heard and progress.silent_ticks < s.config.election_ticks
    )


def caught_up(s: State, member: str) -> bool:
    """Whether a member is alive, has its tables, is replicated to from the log, and holds all that was committed a
    heartbeat ago.  Promoting it then delays no commit, and it could lead.
    """
    progress = s.progress.get(member)
    return (
        progress is not None
        and alive(s, member)
        and progress.mode is Mode.REPLICATE
        and not progress.lacks_tables
        and progress.match >= s.commit_before
    )


def refuses(s: State) -> tuple[Refusal, str] | None:
    """The refusal and message if the leader cannot begin any membership change now, else None."""
    if not settled(s):
        return Refusal.CHANGE_IN_PROGRESS, "the previous change is not finished yet: try again soon"
    if not read_index.own_term_committed(s):
        return Refusal.CHANGE_IN_PROGRESS, "the leader has only just been elected: try again soon"
    if s.transferee is not None:
        return Refusal.CHANGE_IN_PROGRESS, f"{s.transferee} is taking over as the leader: send the request there"
    return None


def next_configuration(s: State, change: Change, known: Mapping[str, str]) -> Configuration | tuple[Refusal, str]:
    """The configuration that a change would lead to, or a refusal with its message.  It is the active one if nothing
    would change.
    """
    configuration = s.configuration
    name = change.name
    if isinstance(change, AddLearner):
        return _let_in(configuration, name, change.contact, known)

    if isinstance(change, Promote):
        if name in configuration.voters:
            return configuration
        if name not in configuration.learners:
            return Refusal.UNKNOWN_MEMBER, f"{name} is not a learner of this cluster"
        if not caught_up(s, name):
            return Refusal.NOT_CAUGHT_UP, f"{name} has not caught up with the others yet: try again later"
        larger = with_promoted(configuration, name)
        if not fits(larger):
            return (
                Refusal.TOO_MANY_MEMBERS,
                f"the limit of {len(configuration.voters)} voters is reached: {name} cannot become one",
            )
        return _live(s, larger)

    # The change is a Remove.
    if name in configuration.removed:
        return configuration
    if name not in configuration.members:
        return Refusal.UNKNOWN_MEMBER, f"{name} is not a member of this cluster"
    if name in configuration.learners:
        return without(configuration, name)
    return _live(s, without(configuration, name))


def _let_in(
    configuration: Configuration, name: str, contact: str, known: Mapping[str, str]
) -> Configuration | tuple[Refusal, str]:
    if name in configuration.removed:
        return (
            Refusal.NAME_USED_BEFORE,
            f"{name} was removed, and a name cannot be used again: give the server a new one",
        )
    if name in configuration.members:
        there = configuration.contact(name) or known.get(name, "")
        if contact in (there, configuration.contact(name)):
            return configuration
        return Refusal.NAME_USED_BEFORE, f"{name} is already a member, at {there}: give the new server another name"
    larger = with_contacts(with_learner(configuration, name, contact), known)
    if not fits(larger):
        larger = without_removed(larger)
    if not fits(larger):
        return Refusal.TOO_MANY_MEMBERS, f"the list of members has no room for {name}"
    return larger


def _live(s: State, configuration: Configuration) -> Configuration | tuple[Refusal, str]:
    """Return the configuration if it would be available, else a refusal (R56).

    A majority of its voters must be alive, and one of them able to lead.  Voters that lost their tables would commit
    the change, but nobody could then send tables to them, nor to one that lacks what they have compacted.
    """
    living = [voter for voter in configuration.voters if alive(s, voter)]
    if not configuration.voters or len(living) < configuration.quorum:
        return (
            Refusal.WOULD_LOSE_QUORUM,
            f"{len(living)} of the {len(configuration.voters)} voters would be alive, and {configuration.quorum} are "
            "needed",
        )
    if not any(voter == s.me or caught_up(s, voter) for voter in living):
        return (
            Refusal.NOT_CAUGHT_UP,
            f"none of {', '.join(living)} could lead yet, because they are still catching up: try again later",
        )
    return configuration


def taken(s: State, change: Change, known: Mapping[str, str]) -> ChangeTaken | bytes:
    """Decide on a membership change.  Returns the payload of the entry to append, or the final answer if none is needed
    or allowed.
    """
    if not s.serves:
        return _refused(s, (Refusal.NOT_LEADER, "this member is not the leader"))
    wanted = next_configuration(s, change, known)
    if wanted == s.configuration:
        last = s.configurations[-1]
        return ChangeTaken(last.index, s.log.term(last.index) or s.term, s.configuration)
    refused = refuses(s)
    if refused is None and isinstance(wanted, Configuration):
        return encode_configuration(wanted)
    return _refused(s, refused or wanted)


def _refused(s: State, why: Configuration | tuple[Refusal, str]) -> ChangeTaken:
    assert isinstance(why, tuple), why
    return ChangeTaken(0, s.term, s.configuration, *why)
