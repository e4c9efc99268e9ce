"""The path of these classes in version 0.1, for programs that import them from here."""

from dfs.protocol.messages import (
    Event,
    EventKind,
    NodeAnswer,
    NodeChange,
    NodeFill,
    NodeInfo,
    RebalanceAction,
    Rebalanced,
    Redundancy,
)

__all__ = [
    "Event",
    "EventKind",
    "NodeAnswer",
    "NodeChange",
    "NodeFill",
    "NodeInfo",
    "RebalanceAction",
    "Rebalanced",
    "Redundancy",
]
