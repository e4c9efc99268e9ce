"""The rule by which the tables know the wall time: now, and at each stamp of the past."""

from __future__ import annotations

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import SetClock
from dfs.metaserver.tables.records import MAX_CLOCKS, NumberRecord
from dfs.metaserver.tables.schema import CLOCKS
from dfs.metaserver.tables.transaction import MOST_MS, Transaction


def set_clock(state: Transaction, command: SetClock) -> Changed:
    state.head.wall_offset_ms = max(1, min(command.wall_ms, MOST_MS) - state.head.time_ms)
    if state.has_level(5):
        if len(stamps := state.keys(CLOCKS, MAX_CLOCKS)) == MAX_CLOCKS:
            state.put(CLOCKS, *stamps[0], None)
        state.put(CLOCKS, state.stamp(), NumberRecord(state.head.wall_offset_ms))
    return Changed(1)
