"""What is remembered of the tables, and when they are asked again."""

from collections.abc import Callable
from typing import Any, cast

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.errors import StoreFailed
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.database import Cached, Database
from dfs.protocol.errors import Unavailable
from dfs.raft.errors import Stopped


class Tables:
    """A Raft member whose executor answers at once, and the tables behind it, which hold one number."""

    reads_at_once = is_machine_idle = False

    def __init__(self) -> None:
        self.applied_index = self.number = self.asked = self.warmed = 0
        self.stopped = False

    @property
    def store(self) -> Tables:
        return self

    def warm_tables(self) -> None:
        self.warmed += 1

    def propose(self, payload: bytes) -> Deferred[bytes]:
        raise NotImplementedError

    def read_index(self) -> Deferred[int]:
        return succeed(self.applied_index)

    def query(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        if self.stopped:
            return fail(Stopped("the node does not serve"))
        self.asked += 1
        return succeed(function(*arguments))


class FailureTests(SynchronousTestCase):
    def test_tables_that_fail(self) -> None:
        """The server is told why it must end.  Whoever asked learns only that it stops, which is no defect to log."""
        tables, told = Tables(), list[Any]()
        tables.reads_at_once = True
        self.patch(tables, "query", lambda *_: fail(StoreFailed("the disk is gone")))
        database = Database(tables, cast(MetadataMachine, tables), Clock(), lambda: 0, {}, told.append)
        self.failureResultOf(Deferred.fromCoroutine(database.read(repr)), Unavailable)
        self.failureResultOf(Deferred.fromCoroutine(database.read_stale(repr)), Stopped)
        self.assertEqual([each.type for each in told], [StoreFailed, StoreFailed])


class CachedTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.tables = Tables()
        machine = cast(MetadataMachine, self.tables)
        database = Database(self.tables, machine, Clock(), lambda: 0, {}, lambda failure: None)
        self.cached = Cached(database, lambda store: cast(Tables, store).number)

    def look(self) -> int:
        return self.successResultOf(Deferred.fromCoroutine(self.cached.read_stale()))

    def test_warms_tables(self) -> None:
        """A query gives cold tables the chance to be read ahead."""
        self.look()
        self.assertEqual(self.tables.warmed, 1)

    def test_asked_when_something_was_applied(self) -> None:
        """The tables are read once for each index that is applied, and what is found is never older than that."""
        self.assertEqual((self.look(), self.look(), self.tables.asked), (0, 0, 1))
        self.tables.applied_index, self.tables.number = 7, 70
        self.assertEqual((self.look(), self.look(), self.tables.asked), (70, 70, 2))

    def test_applied_meanwhile(self) -> None:
        """What is applied while the tables are read is read again: it may not have been in what was found."""
        question = self.tables.query

        def query(function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
            found = question(function, *arguments)
            self.tables.applied_index = self.tables.number = 1
            return found

        self.patch(self.tables, "query", query)
        self.assertEqual((self.look(), self.look()), (0, 1))

    def test_a_look_that_failed(self) -> None:
        """A look that failed counts as none."""
        self.tables.stopped = True
        self.failureResultOf(Deferred.fromCoroutine(self.cached.read_stale()), Stopped)
        self.tables.stopped = False
        self.tables.number = 3
        self.assertEqual(self.look(), 3)
