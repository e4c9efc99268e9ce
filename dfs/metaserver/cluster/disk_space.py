"""Free space on the disks of the metadata servers (doc/adr/disk-space.md).

Chunk servers leave a part of each disk to the member, and the member holds a reserve besides.  If something takes from
both, the member is *short* and raises an alarm.  Where a majority is short, new files are refused and all else goes on:
reads and deletions need little space, and deletions free some.  With still less the Raft log waits, and a leader hands
leadership over, so one full disk stops nobody.
"""

from __future__ import annotations

from contextlib import suppress

from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, Space
from dfs.disk.marks import MarksOf
from dfs.metaserver.cluster import reserve
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.config import MetaConfig
from dfs.protocol.messages import DiskInfo, GetRoom, ProblemKind, RoomFound
from dfs.runtime.interfaces import ILane, Runtime
from dfs.runtime.ticker import Ticker

_log = Logger()

INTERVAL = 1.0
LAST_BYTES = 256 << 10  # with fewer, the tables get the reserve even while another program still writes


class DiskSpace:
    """Watches this server's disk, and keeps its reserve.  All that blocks runs on the lane of the tables.

    :ivar tables: the length of the tables, as last measured.
    :ivar is_short: whether a quarter of this member's part is gone, with the reserve counted in.
    """

    def __init__(self, config: MetaConfig, runtime: Runtime, disk: IDisk, alarms: Alarms) -> None:
        self.node, self.tables, self.is_short = config.node, 0, False
        self._disk, self._folder, self._alarms = disk, config.folder, alarms
        self._marks: MarksOf = config.marks
        self._ticker = Ticker(runtime.reactor, INTERVAL, self._tick, "disk space")
        self._lane: ILane | None = None
        self._is_looking = False
        self._writable = 0  # at the last look
        self._asked = (0, 0)  # the last length that was asked for, and what the reserve held then

    def start(self, lane: ILane) -> None:
        self._lane = lane
        self._ticker.start(now=True)

    def stop(self) -> None:
        """Idempotent."""
        self._ticker.stop()
        self._lane = None

    def before_write(self) -> None:
        """The tables cannot wait, and a write that fails would end the server.  Blocks."""
        with suppress(DiskError):  # the write will meet it too
            if (space := self._disk.space(self._folder)).writable < LAST_BYTES:
                self._resize(space, space.writable)

    def _tick(self, _ticks: int) -> None:
        if self._lane is not None and not self._is_looking:
            self._is_looking = True
            self._lane.run(self._look).addCallback(self._found)  # type: ignore[unused-awaitable]

    def _look(self) -> bool | None:
        """Whether the member is short.  None if the disk does not answer, which its probe reports.  Blocks."""
        try:
            space = self._disk.space(self._folder)
            before, self._writable = self._writable, space.writable
            own = space.writable + self._resize(space, before)
        except DiskError as error:
            _log.debug("the free space is not known: {error}", error=error)
            return None
        part = self._marks(space.total, self.tables).member
        return own < (part if self.is_short else part * 3 // 4)

    def _resize(self, space: Space, before: int) -> int:
        """Give the reserve the length that it should have now.  Returns the length that it had."""
        marks, held = self._marks(space.total, self.tables), reserve.held(self._disk, self._folder)
        length = reserve.wanted(marks, held, space, before)
        if length != held and (length, held) != self._asked:  # not again where the file system reserves nothing
            reserve.resize(self._disk, self._folder, length)
            if space.writable < marks.log:
                _log.warn("the disk of {folder} is full, so the metadata member uses its reserve", folder=self._folder)
        self._asked = length, held
        return held

    def _found(self, is_short: bool | None) -> None:
        self._is_looking = False
        if is_short is None or self._lane is None:
            return
        self.is_short = is_short
        if is_short:
            sentence = f"{self.node}: the disk of {self._folder} is full, and little is left for metadata"
            self._alarms.set(ProblemKind.METADATA_SPACE, self.node, sentence)
        else:
            self._alarms.clear(ProblemKind.METADATA_SPACE, self.node)


class ClusterDiskSpace:
    """For one leadership: whether a majority of the metadata servers has space.

    :ivar short: the members that are short, if the others are no majority.
    :ivar disks: what each of the other members last said about its disk.
    """

    def __init__(self, own: DiskSpace, peers: Peers, members: Members) -> None:
        self._own, self._peers, self._members = own, peers, members
        self.short: list[str] = []
        self.disks: dict[str, DiskInfo | None] = {}

    async def ask(self) -> bool:
        """Ask the others.  A server that does not answer is not known to be full."""
        answers = await self._peers.ask_all(GetRoom(), RoomFound)
        self.disks |= {member: found.disk for member, found in answers.items()}
        short = [member for member, found in answers.items() if found.is_short]
        short += [self._own.node] if self._own.is_short else []
        self.short = sorted(short) if 2 * len(short) >= len(self._members) else []
        return False
