"""Tables that outgrow semidbm are converted to another engine, while their member goes on (doc/adr/stores.md).

All members have the same records, so all want to convert at the same moment.  Each first says that it converts, and
then asks the others.  If one says so too, it waits, and no two members wait equally long.  A member that does not
answer holds up nobody: taking turns only spreads the load, and safety does not depend on it.
"""

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.kv.engines import BERKELEYDB
from dfs.kv.errors import NotConverted
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.disk_space import DiskSpace
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.config import MetaConfig
from dfs.protocol.messages import GetRoom, ProblemKind, RoomFound
from dfs.runtime.concurrency import when
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.runtime.periodic import Ticker

_log = Logger()

INTERVAL = 1.0
RETRY_TICKS = 300
OVERDUE_FACTOR = 10
"""A conversion that fails raises an alarm once the tables are so many times as large as they should have become."""


def convert_at_start(config: MetaConfig, machine: MetadataMachine) -> None:
    """Convert tables out of semidbm before the server starts, if they are too large already or Berkeley DB is now
    available.  Blocks.
    """
    if not machine.is_provisional:
        return
    if machine.store.count() > config.convert_above or machine.successor() == BERKELEYDB:
        try:
            while machine.convert_next():
                pass
        except NotConverted as error:
            _log.warn("{node}: the tables stay in semidbm for now: {error}", node=config.node, error=error)


class StoreGrowth:
    """Converts this member's tables to another engine once they outgrow semidbm.  Used on the reactor thread.

    :param failed: called when the tables in use have failed, which ends the server.
    :ivar has_turn: it converts, or is asking the others whether it may.
    """

    def __init__(
        self,
        config: MetaConfig,
        runtime: Runtime,
        members: Members,
        peers: Peers,
        space: DiskSpace,
        alarms: Alarms,
        failed: Callable[[Failure], None],
    ) -> None:
        self._config = config
        self._members = members
        self._peers = peers
        self._space = space
        self._alarms = alarms
        self._failed = failed
        self.ticker = Ticker(runtime.reactor, INTERVAL, self._tick, "store growth")
        self.has_turn = self._is_working = False
        self._rest = 0  # ticks
        self._small_at = -1  # the last applied entry when the tables were found small enough

    def start(self, executor: ISerialExecutor, machine: MetadataMachine) -> None:
        """Start watching the size of the tables.

        :param executor: the executor of the tables.
        """
        self._executor = executor
        self._machine = machine
        if machine.is_provisional:
            self.ticker.start()

    def stop(self) -> None:
        """Stop the ticker.  Idempotent.  Closing the tables removes an unfinished copy."""
        self.ticker.stop()

    def _tick(self, ticks: int) -> None:
        if self._is_working:
            return
        self._rest = max(0, self._rest - ticks)
        if not self._machine.is_provisional:  # a snapshot may end that too
            self.has_turn = False
            self._alarms.clear(ProblemKind.METADATA_STORE, self._config.node)
            self.stop()
        elif not self._rest and self._machine.head.index != self._small_at:
            self._is_working = True
            when(Deferred.fromCoroutine(self._work()), lambda _: None, self._failed)

    async def _work(self) -> None:
        index = self._machine.head.index
        count = await self._executor.run(lambda: self._machine.store.count())
        if count <= self._config.convert_above:
            self._small_at = index
        try:
            if count > self._config.convert_above and (self.has_turn or await self._take_turn()):
                while self.ticker.running and await self._executor.run(self._step):
                    pass
        except NotConverted as error:
            self._put_off(count, error)
        self.has_turn = self._machine.is_converting
        self._is_working = False

    async def _take_turn(self) -> bool:
        self.has_turn = True
        answers = await self._peers.ask_all(GetRoom(), RoomFound)
        if any(found.is_converting for found in answers.values()):
            self._rest = 1 + sum(member < self._config.node for member in self._members)
        return not self._rest

    def _step(self) -> bool:
        """
        Convert the next slice of the tables, on the executor.  The copy must not take the space with which files can
        still be deleted.
        """
        if self._space.is_short:
            self._machine.abandon_conversion()
            raise NotConverted("its disk is full")
        return self._machine.convert_next()

    def _put_off(self, count: int, error: NotConverted) -> None:
        self._rest = RETRY_TICKS
        node = self._config.node
        message = f"{node} cannot move its metadata out of the store semidbm, which needs RAM for each file: {error}"
        if count > OVERDUE_FACTOR * self._config.convert_above:
            self._alarms.set(ProblemKind.METADATA_STORE, node, message)
        else:
            _log.warn("{sentence}", sentence=message)
