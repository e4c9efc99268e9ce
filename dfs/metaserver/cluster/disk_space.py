"""Free space on the disks of the metadata servers.

A server whose disk has little space left raises an alarm.  Where a majority has little, new files are refused and all
else goes on: reads, deletions and the ends of uploads need almost no space, and deletions free some.  Where still less
is free the Raft log waits (``spare_length``), and a leader hands leadership over: one full disk stops nobody.
"""

from __future__ import annotations

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import DiskInfo, GetRoom, ProblemKind, RoomFound

LITTLE = 2  # times the free space at which the log waits
ENOUGH = 3  # times that: a segment of the log, which comes and goes, makes no difference


class DiskSpace:
    """Of this server's disk.

    :param node: this server's name, for the alarm.
    :param spare: free bytes at which the log waits; 0: nothing is checked.
    :ivar is_short: whether there is little space.
    """

    def __init__(self, disk: IDisk, folder: str, node: str, spare: int, alarms: Alarms) -> None:
        self._disk, self._folder, self.node, self._alarms = disk, folder, node, alarms
        self._spare = spare
        self.is_short = False

    def measure(self) -> int | None:
        """The free bytes; None where nothing is checked or the disk does not answer: then the log, which asks it too,
        ends the server.  Blocks for a moment."""
        try:
            return self._disk.space(self._folder).free if self._spare else None
        except DiskError:
            return None

    def found(self, free: int | None) -> None:
        """So many bytes were free."""
        if free is None or LITTLE * self._spare <= free < ENOUGH * self._spare:
            return
        self.is_short = free < ENOUGH * self._spare
        if self.is_short:
            least = LITTLE * self._spare >> 20
            sentence = f"{self.node}: less than {least} MiB are free in {self._folder}; free some space there"
            self._alarms.set(ProblemKind.METADATA_SPACE, self.node, sentence)
        else:
            self._alarms.clear(ProblemKind.METADATA_SPACE, self.node)


class ClusterDiskSpace:
    """For one leadership: whether a majority of the metadata servers has space.

    :ivar disks: what each of the other members last said about its disk.
    """

    def __init__(self, own: DiskSpace, peers: Peers, members: Members) -> None:
        self._own, self._peers, self._members = own, peers, members
        self._short: list[str] = []
        self.disks: dict[str, DiskInfo | None] = {}

    async def ask(self) -> bool:
        """Ask the others.  A server that does not answer is not known to be full."""
        answers = await self._peers.ask_all(GetRoom(), RoomFound)
        self.disks |= {member: found.disk for member, found in answers.items()}
        short = [member for member, found in answers.items() if found.is_short]
        short += [self._own.node] if self._own.is_short else []
        self._short = sorted(short) if 2 * len(short) >= len(self._members) else []
        return False

    def check(self) -> None:
        """Before a new file.  Raises Unavailable."""
        if self._short:
            raise Unavailable(
                f"the disks of {', '.join(self._short)} are too full to accept new files",
                hint="free some space there; `dfs status` names the folders",
            )
