"""The rule that records the leader's wall clock, so that the tables know the wall time now and at each past stamp."""

from itertools import pairwise

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import SetClock
from dfs.metaserver.tables.clock import MINUTE_MS
from dfs.metaserver.tables.records import FORMER_MAX_CLOCKS, MAX_CLOCKS, NumberRecord
from dfs.metaserver.tables.schema import CLOCKS
from dfs.metaserver.tables.transaction import MAX_TIME_MS, Transaction
from dfs.protocol.levels import AGE_LEVEL, LEVEL_5, LEVEL_6


def set_clock(state: Transaction, command: SetClock) -> Changed:
    state.head.wall_offset_ms = max(1, min(command.wall_ms, MAX_TIME_MS) - state.head.time_ms)
    if state.has_level(LEVEL_5):
        limit = MAX_CLOCKS if state.has_level(AGE_LEVEL) else FORMER_MAX_CLOCKS
        if len(stamps := state.keys(CLOCKS, limit)) == limit:
            state.put(CLOCKS, _clock_to_drop(state, [stamp for (stamp,) in stamps]), None)
        state.put(CLOCKS, state.stamp(), NumberRecord(state.head.wall_offset_ms))
    return Changed(1)


def _clock_to_drop(state: Transaction, stamps: list[int]) -> int:
    """The stamp of the row to drop from a full CLOCKS table: the oldest, unless one was valid only briefly.  So a clock
    that jumps to and fro for an afternoon does not push out the record of earlier years.
    """
    length, stamp = min((later - stamp, stamp) for stamp, later in pairwise(stamps[1:]))
    return stamp if length < MINUTE_MS * 1000 and state.has_level(LEVEL_6) else stamps[0]
