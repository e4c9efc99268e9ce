"""The ledger: counters in shared memory for the gateway processes of one `dfs serve`, and a socket that connects them.

The ledger has a row for each process, and the first gateway has row 0. A process writes only its own row, a whole word
at a time, so there is no lock that a killed process could leave behind. The price is that two processes may take the
last of something at the same moment. Neither the memory nor the socket has a name, so no other program can reach them.
"""

import mmap
import os
import socket
from enum import IntEnum, auto

WORD = 8


class Column(IntEnum):
    WANTED = 0  # the first gateway writes it in the rows of the others: 0, or a number that names one start
    CHANGES = auto()  # of buckets, so far; it never falls
    PROCESSES = auto()  # from here on: what the process holds or does at present
    REQUESTS = auto()
    CONNECTIONS = auto()
    GUESTS = auto()
    UPLOADS = auto()
    UPLOADS_WAITING = auto()
    SPOOL_FILES = auto()
    SPOOL_ERROR = auto()  # an errno, while no folder takes spool files
    USERS_HELD = auto()
    USERS_WAITING = auto()
    USERS_WAITERS = auto()
    USERS_DOWNLOADING = auto()
    USERS_PLANNED = auto()
    USERS_TURNS = auto()
    USERS_TURNS_WAITING = auto()
    GUESTS_HELD = auto()
    GUESTS_WAITING = auto()
    GUESTS_WAITERS = auto()
    GUESTS_DOWNLOADING = auto()
    GUESTS_PLANNED = auto()
    GUESTS_TURNS = auto()
    GUESTS_TURNS_WAITING = auto()


class Tally:
    """One counter of the ledger, summed over all processes.  This process writes only its own cell."""

    def __init__(self, cells: memoryview, row: int, own: int) -> None:
        self.cells = cells
        self._row = row
        self.own = own

    def set(self, value: int) -> None:
        self.own = self.cells[self._row] = value

    def add(self, count: int) -> None:
        self.own = self.cells[self._row] = self.own + count

    @property
    def elsewhere(self) -> int:
        return sum(self.cells) - self.cells[self._row]

    @property
    def total(self) -> int:
        return sum(self.cells) - self.cells[self._row] + self.own


class Ledger:
    """The counters that the gateway processes share, as the process with this ``row`` sees them.  By default it is that
    of a gateway that runs alone.

    :param descriptors: of the memory, and of the two ends of the lobby. They stay open for as long as `dfs serve` runs.
    """

    def __init__(self, rows: int = 1, row: int = 0, descriptors: tuple[int, ...] = ()) -> None:
        self.rows = rows
        self.row = row
        self._descriptors = descriptors
        self.is_shared = rows > 1
        length = WORD * rows * len(Column)
        words = memoryview(mmap.mmap(descriptors[0], length) if descriptors else bytearray(length)).cast("q")
        self._columns = {each: words[each * rows : (each + 1) * rows] for each in Column}
        self.wanted = self._columns[Column.WANTED]
        self._tallies = {each: Tally(self._columns[each], row, 0) for each in Column if each >= Column.PROCESSES}
        self.changes = Tally(self._columns[Column.CHANGES], row, self._columns[Column.CHANGES][row])

    @classmethod
    def create(cls, rows: int, memory: int) -> Ledger:
        """
        Create the shared ledger, before the first fork.

        :param memory: the descriptor of an empty file in memory.
        """
        os.ftruncate(memory, WORD * rows * len(Column))
        ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        return cls(rows, 0, (memory, *(end.detach() for end in ends)))

    @classmethod
    def parse(cls, text: str) -> Ledger:
        """Attach to an inherited ledger, given its description as text.  Raises ValueError, OSError."""
        rows, row, memory, inner, outer = map(int, text.split(","))
        return cls(rows, row, (memory, inner, outer))

    def text(self, row: int) -> str:
        """Describe the ledger as a text, from which a child process that inherited it attaches to this row by
        :meth:`parse`.
        """
        return ",".join(map(str, (self.rows, row, *self._descriptors)))

    def lobby(self) -> socket.socket:
        """
        This process's end of the lobby socket, which the caller closes.  The first gateway receives what the others
        send.
        """
        end = socket.socket(fileno=os.dup(self._descriptors[2 if self.row else 1]))
        end.setblocking(False)
        return end

    def __getitem__(self, column: Column) -> Tally:
        return self._tallies[column]

    def publish(self) -> None:
        """Write this process's row anew: at its start, and because it is cleared while the process does not answer."""
        for tally in self._tallies.values():
            tally.set(tally.own)

    def clear(self, row: int) -> None:
        """Zero the counters in the row of a process that has ended or hangs, which frees what it held."""
        for tally in self._tallies.values():
            tally.cells[row] = 0

    def want_none(self) -> None:
        for row in range(self.rows):
            self.wanted[row] = 0
