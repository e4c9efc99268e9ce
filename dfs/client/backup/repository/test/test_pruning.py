"""Pruning frees what only expired snapshots use, and harms none that stays."""

import contextlib
import json
import random
from pathlib import Path

from dfs.client.backup import repository as package
from dfs.client.backup.repository import pruning, writer
from dfs.client.backup.repository.errors import Damaged, RepositoryLocked
from dfs.client.backup.repository.locks import STALE
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.pruning import plan_room, prune
from dfs.client.backup.repository.test.helpers import MemoryBackend, read_in, restic
from dfs.client.backup.repository.test.stories import DAY, StoryCase, noise, read_tree
from dfs.client.backup.repository.writer import writing
from dfs.client.errors import ChunkUnreadable, Unavailable
from dfs.test.marks import slow

IGNORED = ("locks/", "spare/")  # by `restic check --no-lock`
KEPT = {"letter": noise(1), "photos": {"a": noise(2)}, ".dfs-backup": {"users": noise(3, 500)}}


class PruningCase(StoryCase):
    """Snapshots 1 and 2 have expired.  The first shares a pack with those that stay, and the second has its own."""

    def setUp(self):
        super().setUp()
        self.back_up({**KEPT, "film": noise(4, 200_000)})
        self.shared = self.largest()
        self.back_up({**KEPT, "film": noise(5, 100_000)}, days_later=1)
        self.back_up({**KEPT, "film": noise(6)}, days_later=1)
        self.back_up({**KEPT, "film": noise(7)}, days_later=1)

    def largest(self):
        return max(self.backend.files, key=lambda path: len(self.backend.files[path]))

    def prune(self, repository=None, **options):
        return self.do(prune(repository or self.repository, DAY, **options))

    def assert_pruned(self):
        self.assertEqual(self.numbers(), [3, 4])
        self.assertLess(self.backend.size, 90_000)
        self.assertEqual(len(self.backend.paths("spare/snapshots")), 2)
        self.assert_restores()

    def assert_two_copies(self):
        """The loss of any one pack costs no folder, and none of the backup's own files."""
        sound = dict(self.backend.files)
        tree = self.do(self.repository.snapshots())[-1].tree
        for path in self.backend.paths("data"):
            self.backend.files = {each: content for each, content in sound.items() if each != path}
            repository = self.open()
            nodes = json.loads(self.do(repository.read(BlobType.TREE, tree)))["nodes"]
            own = self.do(read_tree(repository, bytes.fromhex(nodes[0]["subtree"])))
            self.assertEqual(own, KEPT[".dfs-backup"])


class PruningTests(PruningCase):
    def test_frees(self):
        """The expired snapshots go with their bytes, and a second pruning finds nothing to do."""
        pruned = self.prune()
        self.assertEqual(pruned.snapshots, 2)
        self.assertApproximates(pruned.freed, 300_000, 5000)
        self.assertEqual(pruned.until_ms, self.do(self.repository.snapshots())[0].time_ms)
        self.assert_pruned()
        before = dict(self.backend.files)
        self.assertEqual(self.prune(), pruning.Pruned())
        self.assertEqual(self.backend.files, before)

    def test_later_round(self):
        """A process that knew the pruned blobs stores them again."""
        self.prune(self.open())
        self.back_up(self.states[1])
        self.assert_restores()

    def test_reader(self):
        """A restore that began before a pruning finds the blobs in their new packs."""
        reader = self.open()
        newest = self.do(reader.snapshots())[-1]
        self.do(reader.refresh())
        self.prune()
        self.assertEqual(self.do(read_tree(reader, newest.tree)), self.states[4])

    def test_two_copies(self):
        """The blobs that a pruning copies keep their second copies."""
        self.prune()
        self.assert_two_copies()

    def test_killed(self):
        """After a kill at any write, all snapshots that are left restore, and the next pruning finishes the work."""
        whole = dict(self.backend.files)
        for changes in range(100):
            self.backend = MemoryBackend(whole)
            repository = self.open()
            self.backend.changes_left = changes
            with contextlib.suppress(Unavailable):
                self.prune(repository)
            if self.backend.changes_left >= 0:
                break
            self.backend.changes_left = None
            self.assert_restores()
            self.host.wall_offset += STALE + 1
            self.prune(self.open())
            self.assert_pruned()
        self.assertGreater(changes, 15)

    def test_missing_piece(self):
        """If a snapshot that stays lacks a piece, nothing is deleted."""
        del self.backend.files[self.shared]
        before = {path for path in self.backend.files if not path.startswith("index/")}
        self.assertRaises(Damaged, self.prune)
        self.assertLessEqual(before, self.backend.files.keys())

    def test_unreadable_folder(self):
        """If neither copy of a folder can be read, nothing below it is taken for unused."""
        for path in self.backend.paths("data"):
            if len(self.backend.files[path]) < 2000:
                self.backend.damage(path)
        before = self.backend.paths("data") + self.backend.paths("snapshots")
        self.assertRaises(Damaged, self.prune, self.open())
        self.assertLessEqual(set(before), self.backend.files.keys())

    def test_read_fails_once(self):
        """A folder whose two copies fail one read each is read again, and its files stay."""
        get = self.backend.get
        failed = set()

        async def fail_once(path, *arguments):
            if path.startswith("data/") and arguments and path not in failed and len(failed) < 4:
                failed.add(path)
                raise ChunkUnreadable("a loose cable")
            return await get(path, *arguments)

        self.backend.get = fail_once
        self.prune()
        self.assertEqual(len(failed), 4)
        self.assert_pruned()

    def test_damaged_piece(self):
        """A pack stays if a piece that is needed cannot be copied out of it."""
        self.backend.damage(self.shared, 210_000)
        self.assertRaises(Damaged, self.prune)
        self.assertIn(self.shared, self.backend.files)

    def test_bad_copy(self):
        """A pack stays if its replacement does not read back."""
        put = self.backend.put

        async def put_badly(path, content, uses_reserve=False):
            await put(path, content, uses_reserve)
            if path.startswith("data/"):
                self.backend.damage(path)

        self.backend.put = put_badly
        self.assertRaises(Damaged, self.prune)
        self.assert_restores()

    def test_unreadable_snapshot(self):
        """A snapshot that cannot be read might need anything, so nothing is deleted."""
        path = self.backend.paths("snapshots")[0]
        self.backend.damage(path)
        self.backend.damage(f"spare/{path}")
        before = dict(self.backend.files)
        self.assertIn(path, self.assertRaises(Damaged, self.prune, self.open()).message)
        self.assertEqual(self.backend.files, before)

    def test_full_disk(self):
        """A disk that has only its reserve left can be pruned."""
        self.backend.reserve = 5000
        self.backend.capacity = self.backend.size + 5000
        self.prune(is_full=True)
        self.assert_pruned()

    def test_full_bucket(self):
        """So can a bucket that is over its quota, and takes not even a lock."""
        self.backend.capacity = self.backend.size - 10_000
        self.prune(is_full=True)
        self.assert_pruned()

    def test_unfinished_round(self):
        """With ``only_if_expired``, the pieces of an unfinished round stay unless a snapshot has expired."""
        self.prune()

        async def send():
            async with writing(self.repository) as adding:
                await adding.add(BlobType.DATA, noise(8))
                await adding.flush()

        self.do(send())
        self.assertEqual(self.prune(only_if_expired=True).freed, 0)
        self.assertApproximates(self.prune().freed, 20_000, 200)

    def test_during_a_round(self):
        """Pruning is refused while a round runs."""
        other = self.open()

        async def both():
            async with writing(self.repository):
                await prune(other, DAY)

        self.assertRaises(RepositoryLocked, self.do, both())

    def test_room(self):
        """The fewest snapshots are chosen that free enough, and their pruning frees what was promised."""
        rooms = [self.do(plan_room(self.repository, 30 * DAY, needed)) for needed in (1, 250_000, 310_000, 10**6)]
        self.assertEqual([(each.snapshots, each.is_enough) for each in rooms], [(1, 1), (2, 1), (3, 1), (3, 0)])
        pruned = self.do(prune(self.repository, 30 * DAY, erase_up_to=rooms[1].erase_up_to, is_full=True))
        self.assertEqual((pruned.snapshots, pruned.until_ms), (2, rooms[1].until_ms))
        self.assertGreaterEqual(pruned.freed, rooms[1].freed)

    def test_room_for_the_copy(self):
        """The unused part of a pack counts only if its other part can be copied.  Else more snapshots must go."""
        rooms = [self.do(plan_room(self.repository, 30 * DAY, 150_000, free=free)) for free in (0, 50_000)]
        self.assertEqual([each.snapshots for each in rooms], [2, 1])

    def test_room_beside_a_hold(self):
        """What a held snapshot has is neither promised nor erased."""
        self.back_up(KEPT, holds=(1,))
        room = self.do(plan_room(self.repository, DAY, 250_000))
        self.assertFalse(room.is_enough)
        self.prune(erase_up_to=room.erase_up_to)
        self.assertEqual(self.numbers(), [1, 5])
        self.assert_restores()

    def test_small_files_are_joined(self):
        """The small packs and index files of many rounds become a few."""
        self.patch(pruning, "MAX_SMALL_PACKS", 20)
        for number in range(20):
            self.back_up({**KEPT, "note": bytes([number])})
        self.prune()
        self.assertLess(len(self.backend.paths("data")), 6)
        self.assertLess(len(self.backend.paths("index")), 3)
        self.assert_restores()

    def test_only_pruning_deletes(self):
        """Besides pruning, only locks and index files are deleted, and only in these modules."""
        deleting = {
            path.name
            for path in Path(package.__file__).parent.glob("*.py")
            if "backend.delete" in path.read_text("utf-8")
        }
        self.assertEqual(deleting, {"locks.py", "pruning.py", "repacking.py"})


@slow
class ResticTests(PruningCase):
    def test_kill_at_each_write(self):
        """Whenever a pruning is killed, restic finds the repository sound, and restores its newest snapshot."""
        states = []

        def note():
            state = {path: content for path, content in self.backend.files.items() if not path.startswith(IGNORED)}
            if state not in states:
                states.append(state)

        self.backend.on_change = note
        self.prune()
        self.assertGreater(len(states), 15)
        for self.backend.files in states:
            self.assert_restic_agrees(every_snapshot=False)

    def test_owner_runs_restic(self):
        """The owner's own snapshot stays, and dfs goes on after restic has forgotten and pruned its newest."""
        source = Path(self.mktemp())
        source.write_bytes(noise(9))
        self.restic("backup", str(source))
        restic(self.folder, "forget", "--prune", self.do(self.repository.snapshots())[-1].id.hex())
        self.backend.files = read_in(self.folder)
        self.back_up(self.states[4], days_later=1)
        self.prune()
        self.assertEqual([each.number for each in self.do(self.open().all_snapshots())], [0, 3, 4])
        self.assert_restic_agrees()
        self.assert_two_copies()

    def test_random_histories(self):
        """Rounds and prunings that are killed at random leave every snapshot whole."""
        self.patch(writer, "PACK_SIZE", 60_000)
        self.patch(pruning, "MAX_SMALL_PACKS", 12)
        chance = random.Random(5)
        files = {}
        for _ in range(60):
            files = {name: content for name, content in files.items() if chance.random() < 0.8}
            files |= {f"d{chance.randrange(9)}": {"f": noise(chance.randrange(30), 30_000)} for _ in range(3)}
            self.backend.changes_left = chance.choice([None, chance.randrange(25)])
            with contextlib.suppress(Unavailable):
                self.back_up(files, days_later=chance.random() + 0.01)
                self.prune()
            self.backend.changes_left = None
            self.assert_restores()
            if chance.random() < 0.3:
                self.repository = self.open()
        self.assert_restic_agrees()
