"""Checks that a mirror's source still has all the changes that its target was given (S88).

A source that was put back to a snapshot does not know that it was.  Its mirror would replace newer files by old ones.
So the state keeps a position of the source's lineage, which covers all that was written to the target.

The position of a quiet bucket, or of a target that lay in a drawer, gets too old to compare.  The stamps of the rounds
decide then, as they do for a state without a position.
"""

from dfs.client.backup.target.state import State
from dfs.client.base import BaseClient
from dfs.protocol.lineage import Lineage, contains, is_too_old
from dfs.protocol.messages import Mirror, MirrorStep
from dfs.protocol.messages.mirrors import waiting
from dfs.runtime.errors import CommandFailed


async def lineage_of(client: BaseClient) -> Lineage | None:
    """The cluster's lineage, or None if it has begun no run yet."""
    lineage = (await client.monitor.lineage()).lineage
    return lineage if lineage.has_runs else None


def may_be_newer(state: State, mirror: Mirror, served: Lineage | None) -> bool:
    """Whether the target may have changes that the source lacks, and no admin has given them up."""
    is_anew = state.added != mirror.added
    if is_anew and mirror.is_confirmed_anew:
        return False

    position = state.source_position
    if position is not None and not (served and is_too_old(served, position)):
        return served is None or not contains(served, position)
    if is_anew:
        return position is None and state.added > mirror.added
    is_later = state.position_ms > max(mirror.position_ms, mirror.round_ms)
    return state.position > max(mirror.position, mirror.round) or is_later


async def check_descent(client: BaseClient, name: str, state: State | None) -> Lineage | None:
    """Check that the target is not newer than the source, and return the source's lineage.  If it may be newer, this
    makes the mirror wait and raises CommandFailed.

    :param state: it was loaded before the call, so another process cannot have taken it beyond what is read here.
    """
    mirror = (await client.mirrors.find(name)).mirror
    served = await lineage_of(client)
    if state is None or not may_be_newer(state, mirror, served):
        return served
    refusal = waiting(name)
    await client.mirrors.move(mirror, 0, MirrorStep.WAIT)
    raise CommandFailed(refusal.message, refusal.hint)
