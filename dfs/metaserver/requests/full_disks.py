"""What a writer is told when its chunk has no place because the disks are full.

The state machine only sees that too few nodes were chosen.  The leader knows why.  The error stays Unavailable, so the
writer goes on trying, and succeeds if coding or a deletion frees space meanwhile.
"""

from __future__ import annotations

from attrs import evolve

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.placement.policy import has_room
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import Refusal, UploadsGranted
from dfs.protocol.values import CHUNK_SIZE, NodeState


def refusal(leader: Leader, replication: int) -> Unavailable | None:
    """None unless enough disks work for the write quorum, but too few of them have room."""
    quorum = leader.services.config.write_quorum.of(replication)
    working = [view for view in leader.views() if view.state is NodeState.ALIVE and view.total]
    full = sum(not has_room(view, CHUNK_SIZE) for view in working)
    if not len(working) - full < quorum <= len(working):
        return None
    sentence = f"the disks are full: {full} of {len(working)} have no room, and the write quorum is {quorum}"
    if leader.conversions.running:
        return Unavailable(f"{sentence}; erasure coding is converting files", hint="try again when it has freed space")
    return Unavailable(sentence, hint="add a disk, delete files, or see what `dfs redundancy / auto --dry-run` saves")


def explained(leader: Leader, replication: int, granted: UploadsGranted) -> UploadsGranted:
    """The same for the files of a batch."""
    if len(granted.targets) >= granted.quorum or (error := refusal(leader, replication)) is None:
        return granted
    better = Refusal(error.code, error.message, error.hint)
    outcomes = (
        evolve(each, refusal=better) if each.refusal and each.refusal.code == error.code else each
        for each in granted.outcomes
    )
    return evolve(granted, outcomes=tuple(outcomes))
