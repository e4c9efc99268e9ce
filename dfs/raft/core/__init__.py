"""The Raft algorithm: pure, deterministic, copyable.

::

    core.py              RaftCore: all inputs and outputs
    types.py             the values in and out; Ready says what its receiver has to do
    state.py             everything a member remembers; which message may leave before the disk answers
    log.py               terms, the newest entries, what is durable
    election.py          pre-vote, votes, stickiness
    replication.py       the leader's side; progress.py: what it knows of a follower
    follower.py          the follower's side
    read_index.py        linearizable reads
    snapshots.py         the leader's record of snapshot transfers
    config_change.py     which configuration counts, how the next one begins
    leader_transfer.py   transfer of leadership
    ready.py             from state to Ready and back
"""

from dfs.raft.core.core import RaftCore
from dfs.raft.core.types import (
    Config,
    Configuration,
    CoreHalted,
    EntryRead,
    HardState,
    LogView,
    OtherHistory,
    Outgoing,
    Proposed,
    RandomSource,
    ReadState,
    Ready,
    Refusal,
    Role,
    SnapshotMark,
    SnapshotMessage,
    SnapshotWanted,
    SoftState,
    Unknown,
)

__all__ = [
    "SnapshotMessage",
    "RandomSource",
    "Config",
    "Configuration",
    "CoreHalted",
    "OtherHistory",
    "EntryRead",
    "HardState",
    "LogView",
    "Outgoing",
    "Proposed",
    "RaftCore",
    "ReadState",
    "Ready",
    "Refusal",
    "Role",
    "SnapshotMark",
    "SnapshotWanted",
    "SoftState",
    "Unknown",
]
