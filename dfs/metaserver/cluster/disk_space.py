"""Free space on the disks of the metadata servers (doc/adr/disk-space.md).

Chunk servers leave a part of each disk to the member, and the member holds a reserve besides: behind the end of its
log, behind the end of its tables, and in its ballast.  If another program takes the member's part:

1. The member is *short* and raises an alarm.  Where a majority is short, new files are refused and all else goes on.
2. Once it has used most of its reserve too, it is *exhausted*.  Where a majority is, the metadata is read-only.
3. With still less its log waits.  A leader hands over, unless too many others are full too: then it serves reads.
"""

from collections import deque

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, Space
from dfs.disk.watermarks import LAST_PART, LOG_SEGMENT, LOG_WATERMARK, MAX_BACKLOG, MIB, Watermarks, WatermarksOf
from dfs.kv.errors import StoreError
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.apply.table import is_never_refused
from dfs.metaserver.cluster import ballast
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.config import MetaConfig
from dfs.protocol.errors import DFSError, Unavailable
from dfs.protocol.messages import DiskInfo, GetRoom, ProblemKind, RoomFound
from dfs.raft.node import RaftNode
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.periodic import Ticker

_log = Logger()

INTERVAL = 1.0
CALM_ROUNDS = 5  # while no member is short, the leader asks only every so many intervals
MIN_SPARE = 8 * MIB  # more than a member writes between two polls

READ_ONLY = "the disks that hold the metadata are full, so files can only be read, and not even deleted"


class DiskSpace:
    """Watches this server's disk, and keeps its reserve.

    :ivar tables: the length of the tables, as last measured.
    :ivar is_short: whether a quarter of this member's part is gone, with the reserve counted in, or its log waits.
    :ivar is_tight: whether it is short, or will be if the tables go on growing.
    """

    def __init__(self, config: MetaConfig, runtime: Runtime, disk: IDisk, alarms: Alarms) -> None:
        self.node = config.node
        self.tables = 0
        self.is_short = False
        self.is_tight = False
        self._disk = disk
        self._folder = config.folder
        self._alarms = alarms
        self._watermarks: WatermarksOf = config.marks
        self.ticker = Ticker(runtime.reactor, INTERVAL, self._tick, "disk space")
        self._polling: Deferred[None] | None = None
        self._is_running = False
        self._space: Space | None = None  # at the last poll
        self._earlier = deque[int](maxlen=ballast.QUIET_POLLS)  # the writable bytes at the last polls
        self._asked = self._held = 0  # the last length that was asked of the ballast, and what it held before that

    def start(self, executor: ISerialExecutor, machine: MetadataMachine, raft: RaftNode) -> None:
        """Start watching the disk.

        :param executor: the executor of the tables.
        """
        self._executor = executor
        self._machine = machine
        self._raft = raft
        self._is_running = True
        raft.allow_backlog(self._backlog)
        self.ticker.start(now=True)

    def stop(self) -> None:
        """Stop watching the disk.  Idempotent."""
        self.ticker.stop()
        self._is_running = False

    @property
    def voters(self) -> tuple[str, ...]:
        return self._raft.status().members if self._is_running else ()

    @property
    def is_exhausted(self) -> bool:
        """Whether this member has used up most of its reserve too.  Free space counts only on file systems that cannot
        allocate in advance, because another program may take it. btrfs may show free space and still refuse the log's
        write.
        """
        if not self.is_short or self._space is None:
            return False
        if self._raft.is_full:
            return True
        free = self._space.writable + self._held if self._has_only_ballast else 0
        for_tables = self._machine.reserved - self._watermarks(self._space.total, self.tables).log
        return free + min(self._raft.reserved, for_tables) < LAST_PART

    @property
    def _has_only_ballast(self) -> bool:
        return self._raft.reserved + self._machine.reserved < MIB

    @property
    def spare_for_log(self) -> int:
        """How many bytes of log the disk can spare.  Before the disk was first measured, this is the maximum."""
        if self._space is None:
            return MAX_BACKLOG
        return self._watermarks(self._space.total, self.tables).backlog(self._space.writable, MAX_BACKLOG)

    def _backlog(self) -> int:
        space = self._space
        tables = self.tables
        return 0 if space is None else self._watermarks(space.total, tables).backlog(space.writable, tables)

    def _tick(self, _ticks: int) -> None:
        if self._polling is None or self._polling.called:
            self._polling = Deferred.fromCoroutine(self._poll_disk())

    async def _poll_disk(self) -> None:
        """Measure the disk, renew the reserve, and update ``is_short``, ``is_tight`` and the alarm."""
        try:
            space, for_log = await self._executor.run(self._keep_reserve)
            if for_log and self._is_running:
                await self._raft.reserve(for_log)
        except (DiskError, StoreError) as error:  # the probe of the disk, or the next change, reports it
            _log.debug("the reserve could not be kept: {error}", error=error)
            return
        if not self._is_running:
            return

        own = space.writable + self._held + self._raft.reserved + self._machine.reserved
        part = self._watermarks(space.total, self.tables).member
        # On a small disk the reserve lasts only seconds.
        is_bare = space.writable + self._held < LOG_WATERMARK + LOG_SEGMENT
        needed = part if self.is_short else part * 3 // 4  # hysteresis
        self.is_short = is_bare or self._raft.is_full or own < needed
        self.is_tight = self.is_short or own < part * 5 // 4

        if self.is_short or space.writable < LOG_WATERMARK:
            self.ticker.rest(1)  # also on an idle cluster: uploads wait for space, and the ballast for quiet polls
        if self.is_short:
            message = f"{self.node} is short of space: the disk of {self._folder} is nearly full"
            self._alarms.set(ProblemKind.METADATA_SPACE, self.node, message)
        else:
            self._alarms.clear(ProblemKind.METADATA_SPACE, self.node)

    def _keep_reserve(self) -> tuple[Space, int]:
        """Renew the reserve of the tables and the ballast.  Returns the disk's space, and how much the log should
        reserve now, or 0.  Blocks.
        """
        before = max(self._earlier, default=0)
        space = self._disk.space(self._folder)
        self._space = space
        self._earlier.append(space.writable)
        watermarks = self._watermarks(space.total, self.tables)
        if for_tables := to_reserve(watermarks, space, self._machine.reserved, watermarks.tables_reserve):
            self._machine.store.reserve(for_tables)
            space = self._disk.space(self._folder)
        self._resize_ballast(watermarks, space, before)
        return space, to_reserve(watermarks, space, self._raft.reserved, watermarks.log_reserve)

    def _resize_ballast(self, watermarks: Watermarks, space: Space, before: int) -> None:
        held = ballast.held(self._disk, self._folder)
        length = 0 if self.is_exhausted else ballast.wanted(watermarks, held, space, before, self._has_only_ballast)
        if length != held and (length, held) != (self._asked, self._held):  # not again where nothing can be allocated
            ballast.resize(self._disk, self._folder, length)
            if space.writable < watermarks.log:
                _log.warn("the disk of {folder} is full, so the metadata member uses its reserve", folder=self._folder)
        self._asked = length
        self._held = held


def to_reserve(watermarks: Watermarks, space: Space, reserved: int, wanted: int) -> int:
    """How much the log or the tables should reserve now; 0 to leave it as it is.

    They leave enough free for a new segment of the log, and for the disk not to look overfull.  Only for the least
    reserve, without which the member would soon be exhausted, they take any free space.  They take a third at a time,
    so that each gets some: Berkeley DB allocates twice as much as it reserves."""
    free = space.writable
    least = wanted - watermarks.step + min(watermarks.step // 2, MIN_SPARE)
    length = max(
        min(wanted + MIB, reserved + (free - watermarks.member // 2 - LOG_SEGMENT) // 3),
        min(least + MIB, reserved + free // 3),
    )
    return length if length - reserved > MIB else 0


class ClusterDiskSpace:
    """
    The leader's view of whether a majority of the metadata servers has disk space.

    :ivar short: the members that are short, if the others that answer are no majority.
    :ivar disks: what each of the other members last said about its disk.
    :ivar is_read_only: it begins by itself, and ends with :meth:`allow_changes`.
    """

    def __init__(self, own: DiskSpace, peers: Peers, members: Members, alarms: Alarms) -> None:
        self._own = own
        self._peers = peers
        self._members = members
        self._alarms = alarms
        self.short: list[str] = []
        self.disks: dict[str, DiskInfo | None] = {}
        self.is_read_only = False
        self._answers: dict[str, RoomFound | None] = {}  # None for a member that did not answer
        self._asking: set[str] = set()
        self._voters: tuple[str, ...] = ()
        self._rounds = 0
        self._is_any_short = False

    def poll(self) -> None:
        """Poll the members if needed, and refuse changes if space is exhausted.  Called once in each interval."""
        self._rounds += 1
        if self._rounds % CALM_ROUNDS == 1 or self._is_any_short or self._own.is_short:
            self._ask_all()
            self._count()
            if self.is_exhausted():
                self._refuse_changes()

    def _ask_all(self) -> None:
        """Ask each member separately, so that a dead one does not delay the others' answers."""
        for member in sorted(self._members.keys() - self._asking - {self._own.node}):
            self._asking.add(member)
            _ = Deferred.fromCoroutine(self._ask(member))

    async def _ask(self, member: str) -> None:
        try:
            self._answers[member] = found = await self._peers.ask(member, GetRoom(), RoomFound)
            self.disks[member] = found.disk
        except DFSError, CancelledError:
            self._answers[member] = None
        finally:
            self._asking.discard(member)
        self._count()

    def _count(self) -> None:
        """Work out which voters are short of space."""
        self._voters = self._own.voters
        self._answers = {member: found for member, found in self._answers.items() if member in self._voters}
        short = [member for member, found in self._answers.items() if found and found.is_short]
        short += [self._own.node] if self._own.is_short else []
        self.short = sorted(short) if self._leaves_no_majority(len(short)) else []
        self._is_any_short = bool(short)

    def is_tight(self) -> bool:
        """Whether the tables should stop growing, for the sake of a member that the majority needs."""
        tight = sum(found.is_tight for found in self._answers.values() if found)
        return self._leaves_no_majority(tight + self._own.is_tight)

    def is_exhausted(self) -> bool:
        """Whether space has run out for a majority.  If this member is exhausted, the others that are short are taken
        to be too, since all write the same amount.
        """
        exhausted = sum(found.is_exhausted for found in self._answers.values() if found)
        return bool(self.short) and (self._own.is_exhausted or self._leaves_no_majority(exhausted))

    def check(self, command: commands.Command) -> None:
        """
        Check that there is space for a command before it is proposed.  Raises Unavailable, and not a final error: an
        earlier try may have taken effect.
        """
        if self.short and self.is_exhausted():
            self._refuse_changes()
        elif self.short and not self.is_read_only:
            self._ask_all()  # a second of changes could use up what the others keep for elections
        if self.is_read_only and not is_never_refused(command):
            raise Unavailable(READ_ONLY, hint="remove the files of other programs from these disks")

    def allow_changes(self) -> None:
        self.is_read_only = False
        self._alarms.clear(ProblemKind.METADATA_READ_ONLY)

    def _refuse_changes(self) -> None:
        self.is_read_only = True
        self._alarms.set(ProblemKind.METADATA_READ_ONLY, "", READ_ONLY)

    def _leaves_no_majority(self, count: int) -> bool:
        """Whether, without ``count`` members, those that answer would be no majority.  False if ``count`` is 0."""
        silent = sum(found is None for found in self._answers.values())
        return count > 0 and 2 * (count + silent) >= len(self._voters)
