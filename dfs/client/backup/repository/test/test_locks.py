"""Pruning and writing exclude each other, and a dead holder stops nobody for long."""

from dfs.client.backup.repository.errors import RepositoryLocked
from dfs.client.backup.repository.locks import STALE, holding
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.test.stories import StoryCase, write_tree
from dfs.client.backup.repository.writer import writing
from dfs.runtime.concurrency import pause
from dfs.test.marks import slow


class LockTests(StoryCase):
    async def hold_both(self, first, second, seconds=0):
        other = self.other
        async with holding(self.repository, first):
            await pause(self.runtime.reactor, seconds)
            async with holding(other, second):
                return len(self.backend.paths("locks"))

    def setUp(self):
        super().setUp()
        self.other = self.open()

    def leave_lock(self, is_exclusive):
        """Leave the lock of a process that was killed."""

        async def files():
            async with holding(self.other, is_exclusive):
                return dict(self.backend.files)

        self.backend.files = self.do(files())

    def test_exclusion(self):
        """Only two shared locks go together, and no lock is left afterwards."""
        self.assertEqual(self.do(self.hold_both(False, False)), 2)
        for kinds in ((True, True), (True, False), (False, True)):
            self.assertRaises(RepositoryLocked, self.do, self.hold_both(*kinds))
        self.assertEqual(self.backend.paths("locks"), [])

    def test_renewed(self):
        """The lock of a holder that lives never becomes stale."""
        self.assertRaises(RepositoryLocked, self.do, self.hold_both(True, False, 5 * STALE))

    def test_stale(self):
        """The lock of a killed pruning ends by itself, also if the clock was set back."""
        for jump in (STALE + 1, -STALE - 1):
            self.leave_lock(True)
            self.assertRaises(RepositoryLocked, self.back_up, {})
            self.host.wall_offset += jump
            self.back_up({})
            self.assertEqual(self.backend.paths("locks"), [])

    def test_lost(self):
        """A writer whose lock was taken for stale writes no snapshot, because its blobs may have been pruned."""

        async def write():
            async with writing(self.repository) as writer:
                tree = await write_tree(writer, {"a": b"a"})
                await writer.flush()
                self.host.wall_offset += STALE + 1
                async with holding(self.other, True):
                    pass
                await writer.commit(Snapshot(tree, 0, 1))

        self.assertRaises(RepositoryLocked, self.do, write())
        self.assertEqual(self.numbers(), [])

    @slow
    def test_restic_obeys(self):
        """restic does not prune during a round."""
        self.back_up({"a": b"a"})
        self.restic("prune")
        self.leave_lock(False)
        self.assertIn("already locked", str(self.assertRaises(AssertionError, self.restic, "prune")))
