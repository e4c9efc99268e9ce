"""Deleted files that end early."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.marks import marks_of
from dfs.metaserver.apply import commands
from dfs.metaserver.background import space
from dfs.metaserver.leader.space import ReturningSpace
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.messages import DeleteFile
from dfs.protocol.values import NodeState

TOTAL = 1 << 40
MARKS = marks_of(TOTAL)


class RoomTests(SynchronousTestCase):
    def waiting(self, missing):
        """The names that still wait, where the only disk is so many chunks below the mark of the trash."""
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
        disk = SimpleNamespace(total=TOTAL, available=MARKS.trash - missing * CHUNK)
        roster = SimpleNamespace(entry=lambda number: disk, marks=lambda entry: MARKS)
        config = SimpleNamespace(write_quorum=SimpleNamespace(of=lambda copies: 1))
        leader = SimpleNamespace(
            active=True,
            views=lambda: (SimpleNamespace(number=1, state=NodeState.ALIVE),),
            services=SimpleNamespace(database=database, roster=roster, seconds=lambda: 1.0, config=config),
            head=SimpleNamespace(look=lambda: database.look(queries.head)),
            copies=SimpleNamespace(lacks_room=lambda: False),
            returning=ReturningSpace(),
            is_freeing_space=lambda: False,
        )
        self.successResultOf(Deferred.fromCoroutine(space.round(leader)))
        return "".join(each.info.name for each in queries.deleted_files(store, b"", 100).files)

    def test_no_more_than_is_missing(self):
        """A full disk takes the oldest deleted files along, in three copies each, and leaves the others."""
        left = [self.waiting(missing) for missing in (0, 1, 3, 4, 5)]
        self.assertEqual(left, ["abcde", "bcde", "bcde", "cde", "cde"])
