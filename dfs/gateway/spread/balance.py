"""Load balancing among gateway processes: how many are in use, and which one gets a connection.  Pure.

Requests that meet in one process share batches, so as few processes as possible are in use.  One more is taken when
those in use are busy, and the last one is given up when the others could do its work with ease.

A connection moves by being *shed*: its next response says ``Connection: close``, and the client's next connection goes
to the process with the fewest.  That works for TLS too, whose state cannot leave its process.
"""

from collections.abc import Mapping

from attrs import define

BUSY_LOAD = 0.75  # a load is the share of its time in which a process does not wait for work
EASY_LOAD = 0.5
CALM_ROUNDS = 10  # in a row, until a process is given up
SHED_ALL = 1 << 30  # connections to shed


@define
class Load:
    """
    The load of one gateway process.

    :ivar busy: the share of the last round in which it did not wait for work.
    :ivar active: its connections that have a request, or just had one.
    :ivar spare: those that it may close for a new connection.
    """

    busy: float = 0.0
    connections: int = 0
    active: int = 0
    spare: int = 0


class Balance:
    """Decides how many gateway processes run, and which one gets each connection.  The methods take the loads of the
    processes that answer, by their row in the ledger.

    :ivar width: the rows below it are in use.
    """

    def __init__(self, max_processes: int) -> None:
        self._max_processes = max_processes
        self.width = 1
        self._calm = 0

    def choose(self, loads: Mapping[int, Load], is_full: bool) -> int:
        """Choose the process that gets a new connection, count the connection in its load, and return its row.

        :param is_full: all together have as many connections as they may, so one of them has to close one.
        """
        if is_full:
            row = max(loads, key=lambda row: loads[row].spare)
            loads[row].spare -= 1
        else:
            row = min((row for row in loads if row < self.width), key=lambda row: loads[row].active)
        loads[row].active += 1
        loads[row].connections += 1
        return row

    def plan(self, loads: Mapping[int, Load]) -> dict[int, int]:
        """Adjust the number of processes in use, and return how many connections each must close in the next round.
        Call it once a round.
        """
        used = [load for row, load in loads.items() if row < self.width]
        work = sum(load.busy for load in used)
        active = sum(load.active for load in used)

        could_spare_one = work < EASY_LOAD * (self.width - 1) or active < self.width
        self._calm = self._calm + 1 if could_spare_one else 0
        if self.width < min(self._max_processes, active) and work >= BUSY_LOAD * self.width:
            self.width += 1
        elif self.width > 1 and self._calm >= CALM_ROUNDS:
            self.width -= 1
            self._calm = 0

        fair = -(-active // len(used))
        has_capacity = any(load.busy < BUSY_LOAD for load in used)
        shed = {}
        for row, load in loads.items():
            if row >= self.width:
                shed[row] = SHED_ALL
            elif has_capacity and load.busy >= BUSY_LOAD:
                shed[row] = max(0, load.active - fair)
            else:
                shed[row] = 0
        return shed
