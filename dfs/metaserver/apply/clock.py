"""The rule by which the tables know the wall time."""

from __future__ import annotations

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import SetClock
from dfs.metaserver.tables.transaction import Transaction


def set_clock(state: Transaction, command: SetClock) -> Changed:
    state.head.wall_offset_ms = max(1, command.wall_ms - state.head.time_ms)
    return Changed(1)
