"""Deleted files that end early."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.background.housekeeping import make_room
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.messages import DeleteFile
from dfs.protocol.values import NodeState


class RoomTests(SynchronousTestCase):
    def waiting(self, free):
        """The names that still wait, where one disk of 100 chunks has so many free."""
        bench = Bench()
        bench.nodes(3)
        bench.do(commands.SetTrashTime(60_000))
        for name in "abcde":
            bench.store_file(name)
            bench.do(DeleteFile(bench.operation(), name, None))
            bench.time_ms += 1
        store = bench.machine.store
        database = SimpleNamespace(
            look=lambda query, *arguments: succeed(query(store, *arguments)),
            propose=lambda command, _: succeed(bench.do(command)),
        )
        view = SimpleNamespace(state=NodeState.ALIVE, total=100 * CHUNK, free=free * CHUNK)
        leader = SimpleNamespace(active=True, views=lambda: (view,), services=SimpleNamespace(database=database))
        self.successResultOf(Deferred.fromCoroutine(make_room(leader)))
        return "".join(each.info.name for each in queries.deleted_files(store, b"", 100).files)

    def test_no_more_than_is_missing(self):
        """A full disk takes the oldest deleted files along, in three copies each, and leaves the others."""
        self.assertEqual([self.waiting(free) for free in (5, 4, 1, 0)], ["abcde", "bcde", "cde", "cde"])
