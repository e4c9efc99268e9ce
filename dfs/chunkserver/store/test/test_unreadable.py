"""What a disk does not read for a while and reads again is served again, without a new start (S11, S23)."""

import errno

from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files.writer import ChunkWriter
from dfs.chunkserver.store.damage import MAX_UNREADABLE
from dfs.chunkserver.test.fakes import ENDED, put
from dfs.chunkserver.test.storecase import CONTENT
from dfs.chunkserver.upkeep.test.test_quarantine import ADMIT, KEEP, KeepingCase
from dfs.disk.errors import DiskError
from dfs.disk.real import RealFile
from dfs.protocol.errors import DiskFailed
from dfs.protocol.values import ChunkRef, FileId, Generation

COUNT = MAX_UNREADABLE + 3
REFS = [ChunkRef(FileId(1), index, Generation(1)) for index in range(COUNT)]
LAST = REFS[-1]


class UnreadTests(KeepingCase):
    def setUp(self) -> None:
        super().setUp()
        self.is_torn = True
        self.torn = ".chunk"
        real = RealFile.pread

        def pread(file: RealFile, length: int, offset: int) -> bytes:
            if self.is_torn and self.torn in file.path.removeprefix(self.root):
                raise DiskError(file.path, "Input/output error", errno.EIO)
            return real(file, length, offset)

        for ref in REFS:
            self.put(ref)
        self.patch(RealFile, "pread", pread)
        self.verdict = ADMIT

    def miss_all(self) -> None:
        """Every replica is read, in vain: those beyond the limit stay where they are."""
        for ref in REFS:
            self.failureResultOf(Deferred.fromCoroutine(self.store.open_reader(ref)), Unreadable)
        self.assertEqual((len(self.store.index), len(self.store.unreadable.paths)), (0, COUNT - MAX_UNREADABLE))
        self.flushLoggedErrors()

    def test_cable_is_back(self) -> None:
        """Nothing moves while the disk does not answer; when it does, every replica is served again, and the disk is no
        longer said to be in trouble."""
        self.miss_all()
        self.age(20)
        self.assertEqual((len(self.store.unreadable.paths), self.left(LAST)), (3, [self.layout.name(LAST)]))
        self.is_torn = False
        self.age(80)
        self.assertEqual((len(self.store.index), self.store.unreadable.paths, self.files()), (COUNT, {}, []))
        self.assertEqual((self.read(LAST), self.store.damage.trouble), (CONTENT, ""))

    def test_write_fails_behind_its_rename(self) -> None:
        """The file that nobody lists leaves for the quarantine without a restart."""
        self.is_torn, ref = False, ChunkRef(FileId(2), 0, Generation(1))

        def refuse(*arguments: object) -> None:
            raise DiskError(self.root, "Input/output error", errno.EIO)

        patch = self.patch(ChunkWriter, "sync_name", refuse)
        self.failureResultOf(Deferred.fromCoroutine(put(self.store, ref, CONTENT)), DiskFailed)
        patch.restore()
        self.assertEqual(self.left(ref), [self.layout.name(ref)])
        self.verdict = KEEP
        self.age(80)
        self.assertEqual((self.left(ref), len(self.store.quarantine.of(ref))), ([], 1))

    def test_all_at_once(self) -> None:
        """However long quarantined replicas wait for their turn, these do not: nobody else may have their chunks."""
        self.miss_all()
        self.is_torn = False
        self.successResultOf(Deferred.fromCoroutine(self.keeper.round()))
        self.assertEqual(len(self.store.index), COUNT - MAX_UNREADABLE)

    def test_left_alone_by_a_start(self) -> None:
        """The same for what a start could not read."""
        self.is_torn = False
        for ref in REFS[3:]:
            self.successResultOf(Deferred.fromCoroutine(self.store.delete(ref, ENDED)))
        self.is_torn = True
        self.restart()
        self.assertEqual((len(self.store.index), len(self.store.unreadable.paths)), (0, 3))
        self.is_torn = False
        self.age(80)
        self.assertEqual(len(self.store.index), 3)
        self.flushLoggedErrors()

    def test_copied_here_anew(self) -> None:
        """A copy that was made meanwhile has the same name, and stays."""
        self.miss_all()
        self.is_torn = False
        held = self.put(LAST)
        self.age(80)
        self.assertEqual((self.store.index.get(LAST), self.read(LAST)), (held, CONTENT))

    def test_deleted_meanwhile(self) -> None:
        """An order to delete reaches what the disk did not read when it came, wherever it is (S15)."""
        self.miss_all()
        for ref in REFS:
            self.successResultOf(
                Deferred.fromCoroutine(self.keeper.garbage(ref.file_id, ref.index, ref.generation, ENDED))
            )
        self.assertEqual((self.left(LAST), self.files()), ([], []))
        self.is_torn = False
        self.age(80)
        self.assertEqual((len(self.store.index), self.store.unreadable.paths), (0, {}))

    def test_new_copy_is_read_back(self) -> None:
        """S17: what was set aside stays until the copy that is to replace it was read, and is whole."""
        self.is_torn = False
        self.aside()
        (source,) = self.files()
        self.is_torn, self.torn = True, "/chunks/"
        self.age(30)
        self.assertIn(source, self.files())
        self.assertEqual(self.served, [])
        self.flushLoggedErrors()
