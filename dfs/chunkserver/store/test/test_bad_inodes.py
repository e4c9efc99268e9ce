"""Files whose inode or blocks the file system itself finds damaged: it has errors of its own for them."""

import errno

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import RefusedStart, Unreadable
from dfs.chunkserver.files.segment_format import BODY, SMALL
from dfs.chunkserver.server import ChunkServer
from dfs.chunkserver.test.packed import PackedCase, ref
from dfs.chunkserver.test.world import Cluster

LONG = SMALL + 1


class BadInodeTests(PackedCase):
    def setUp(self) -> None:
        super().setUp()
        self.put(1, 2, length=LONG)
        self.put(3, 4)

    def check_lost(self, file_id: int) -> None:
        """Who reads it is told, and it is off the list, over restarts too; all others are served."""
        left = [each for each in self.held() if each != file_id]
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(file_id))), Unreadable)
        self.assertEqual((self.held(), self.store.disk.failure), (left, ""))
        self.restart()
        self.assertEqual(self.held(), left)
        self.flushLoggedErrors()

    def test_replica(self) -> None:
        """S11: a replica of which the file system says that it is damaged is lost, and stops no start."""
        for file_id, number in ((1, errno.EUCLEAN), (2, errno.EBADMSG)):
            path = self.layout.path(ref(file_id))
            for operation in ("open", "stat", "rename", "unlink"):
                self.disk.inject(operation, path, number=number, count=None)
            self.check_lost(file_id)
        self.assertTrue(self.holds(4))

    def test_record(self) -> None:
        """S11: so is a packed one."""
        at = self.offset(3) + BODY
        self.disk.inject("pread", self.segment(), number=errno.EBADMSG, count=None, area=(at, at + 1))
        self.check_lost(3)
        self.assertTrue(self.holds(4))

    def test_segment(self) -> None:
        """S11: a segment that cannot be opened is left alone by a start, which lists the other replicas, and again by
        one that can open it."""
        self.disk.inject("open", self.segment(), number=errno.EUCLEAN, count=None)
        self.restart()
        self.assertEqual((self.held(), self.report.damaged), ([1, 2], 1))
        self.disk.recover()
        self.restart()
        self.assertEqual(self.held(), [1, 2, 3, 4])
        self.flushLoggedErrors()

    def test_temporary(self) -> None:
        """S09: so is what a killed write left."""
        path = self.layout.temporary(ref(1), bytes(8))
        self.disk.open(path, create=True).close()
        self.disk.inject("unlink", path, number=errno.EUCLEAN, count=None)
        self.restart()
        self.assertEqual((len(self.held()), self.report.unreadable), (4, 1))
        self.flushLoggedErrors()

    def test_quarantine(self) -> None:
        """S11: what is set aside and damaged in this way is counted, and stops no start."""
        held = self.store.index.get(ref(1))
        assert held is not None
        self.run_now(self.store.trim(ref(1), held.number, "surplus"))
        self.disk.inject("stat", f"{self.layout.quarantine}/", number=errno.EUCLEAN, count=None)
        self.restart()
        (entry,) = self.store.quarantine.all()
        self.assertEqual((entry.ref, entry.length, self.held()), (ref(1), 0, [2, 3, 4]))
        self.flushLoggedErrors()

    def test_refusal_names_the_file(self) -> None:
        """Where an error of the disk refuses the start the operator reads which file it was."""
        cluster = Cluster(1)
        first, told = cluster.servers[1], list[str]()
        cluster.world.hosts["chunk-1"].disk.inject("list_folder", "/srv/other/quarantine")
        second = ChunkServer(evolve(first.config, data="/srv/other"), first.runtime, first.disk, told.append)
        second.startService()
        with self.assertRaises(RefusedStart):
            cluster.world.run_until(second.ready)
        self.assertIn("/srv/other/quarantine: Input/output error", told[0])
        self.flushLoggedErrors()
