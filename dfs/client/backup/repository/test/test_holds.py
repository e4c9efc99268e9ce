"""The state before a loss stays until the owner confirms, also on a full target."""

from dfs.client.backup.repository import retention, runner
from dfs.client.backup.repository.pruning import prune
from dfs.client.backup.repository.store import open_repository
from dfs.client.backup.repository.test.running import RunnerCase
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.errors import DFSError
from dfs.client.sync.bucket import Full

PHOTOS = [f"photos/{number}.jpg" for number in range(30)]
SIZE = 10_000


class HoldCase(RunnerCase):
    def setUp(self):
        super().setUp()
        self.put_many([*PHOTOS, "photos/desktop.ini"], SIZE)
        self.round()
        self.originals = self.files()

    def encrypt(self, names):
        """Do as ransomware does."""
        self.put_many([f"{name}.locked" for name in names], SIZE)
        self.delete_many(names)

    def bring_back(self, names):
        for name in names:
            self.put(name, content=self.originals[name], folder="")

    def erase_all_that_may_go(self):
        async def erase():
            async with open_repository(self.backend, self.key, self.runtime) as repository:
                await prune(repository, 0, erase_up_to=1000)

        self.do(erase())


class AlarmTests(HoldCase):
    def test_confirmation(self):
        """The backup goes on, and the alarm lasts through later rounds.  A confirmation ends it at once."""
        self.encrypt(PHOTOS)
        self.assertEqual(self.round().held_deletes, 30)
        self.put("photos/new", folder="")
        self.round()
        self.assert_saved()
        self.assertEqual((self.status().state, self.status().held_deletes), ("current", 30))
        self.erase_all_that_may_go()
        self.assertEqual(self.saved(1), self.originals)

        self.put("new")
        self.serve()
        self.until(lambda: len(self.observer.rounds) == 4)
        self.do(self.fs.mirrors.confirm("m", count=30))
        self.until(lambda: len(self.observer.rounds) == 5, 20)
        self.assertEqual((self.status().held_deletes, self.snapshots()[-1].holds), (0, ()))

    def test_files_come_back(self):
        """The hold of a removed bucket ends with the return of its last file."""
        self.delete_many([*PHOTOS, "photos/desktop.ini"])
        self.round()
        self.assertEqual((self.status().held_deletes, self.manifest().catalog.buckets), (31, ["a/"]))
        self.bring_back(PHOTOS)
        self.assertEqual(self.round().held_deletes, 1)
        self.bring_back(["photos/desktop.ini"])
        self.assertTrue(self.round().is_complete)
        self.assertEqual((self.status().held_deletes, self.snapshots()[-1].holds), (0, ()))

    def test_slow_attack(self):
        """Losses add up over rounds.  The state before the first is held, and all its lost files are awaited."""
        for names in (PHOTOS[:9], PHOTOS[9:18]):
            self.world.run(2)
            self.put_many(names, SIZE)
            self.assertEqual(self.round().held_deletes, 0)
        self.put_many(PHOTOS[18:22], SIZE)
        self.assertEqual(self.round().held_deletes, 22)
        self.assertEqual(self.snapshots()[-1].holds, (1, 2, 3))

    def test_new_files_attacked_first(self):
        """Files that came after the oldest held state, and were lost before the alarm, are held too."""
        self.world.run(2)
        self.put_many(["photos/new.jpg"], SIZE)
        self.round()
        originals = self.files()
        self.encrypt(["photos/new.jpg", *PHOTOS[:11]])
        self.assertEqual(self.round().held_deletes, 0)
        self.encrypt(PHOTOS[11:])
        self.assertEqual(self.round().held_deletes, 31)
        self.erase_all_that_may_go()
        self.assertEqual(self.saved(2), originals)

    def test_no_loss(self):
        """Files that are moved, appended to, or have a second name are not lost."""
        self.do(self.fs.folders.rename("photos", "pictures"))
        self.assertEqual(self.round().held_deletes, 0)
        pictures = [name.replace("photos", "pictures") for name in PHOTOS]
        for name in pictures:
            self.do(self.fs.upload(b"more", name, append=True, replication=1))
        self.assertEqual(self.round().held_deletes, 0)
        for name in pictures:
            self.do(self.fs.copy(name, f"a/{name}"))
        self.round()
        self.delete_many(pictures)
        self.assertEqual(self.round().held_deletes, 0)

    def test_second_attack(self):
        """A confirmation covers only what was reported before it."""
        self.encrypt(PHOTOS)
        self.round()
        self.encrypt([f"{name}.locked" for name in PHOTOS])
        self.do(self.fs.mirrors.confirm("m"))
        self.assertEqual((self.round().held_deletes, self.snapshots()[-1].holds), (30, (2,)))
        self.do(self.fs.mirrors.confirm("m", always=True))
        self.delete_many([f"{name}.locked.locked" for name in PHOTOS])
        self.assertEqual((self.round().held_deletes, self.snapshots()[-1].holds), (0, ()))

    def test_last_copy(self):
        """The delete of one file is held if the cluster had lost it."""
        lose_files(self, PHOTOS[0])
        self.delete_many(PHOTOS[:2])
        self.assertEqual((self.round().held_deletes, self.snapshots()[-1].holds), (1, (1,)))


class FullTests(HoldCase):
    def fill(self):
        self.backend.reserve = 100_000
        self.backend.capacity = self.backend.size + self.backend.reserve + 10 * SIZE

    def test_ransomware(self):
        """Nothing erases the originals until the owner confirms.  Afterwards they can make room for the new files."""
        self.fill()
        self.encrypt(PHOTOS)
        self.assertRaises(DFSError, self.round)
        self.assertEqual(self.status().held_deletes, 30)
        self.assertIn(runner.FULL_AFTER_LOSS, self.status().problem)
        self.erase_all_that_may_go()
        self.assertEqual(self.saved(1), self.originals)

        self.do(self.fs.mirrors.confirm("m"))
        self.assertRaises(Full, self.round)
        self.assertEqual(self.status().held_deletes, 0)
        self.erase_all_that_may_go()
        self.assertTrue(self.round().is_complete)
        self.assert_saved()

    def test_left_out(self):
        """A bucket that is left out keeps its hold.  It takes no confirmation, so a full target asks for none."""
        self.fill()
        self.encrypt(PHOTOS)
        self.assertRaises(DFSError, self.round)
        self.do(self.fs.mirrors.leave_out("m", ["photos"]))
        self.put_many(["a/new"], 20 * SIZE)
        self.assertRaises(Full, self.round)
        self.assertEqual((self.status().held_deletes, self.snapshots()[-1].holds), (0, (1,)))
        self.assertNotIn("confirm", self.status().problem)

    def test_busy_file(self):
        """A full target names the file that has filled it, and is pruned as soon as a snapshot has expired."""
        self.put_many(["a/mail"], 6 * SIZE)
        self.round()
        self.fill()
        self.put_many(["a/mail"], 6 * SIZE)
        self.round()
        self.put_many(["a/mail"], 6 * SIZE)
        self.assertRaises(Full, self.round)
        self.assertIn("'a/mail'", self.status().problem)

        self.patch(retention, "_expired", lambda snapshots, keep_ms: {1, 2})
        self.assertTrue(self.round().is_complete)
        self.assertEqual((self.status().problem, self.snapshots()[0].number), ("", 3))

    def test_daily_pruning(self):
        """The first round of a day prunes."""
        self.patch(retention, "_expired", lambda snapshots, keep_ms: {1})
        self.put("new")
        self.round()
        self.assertEqual(self.snapshots()[0].number, 1)
        self.patch(runner, "DAY_MS", 1)
        self.put("newer")
        self.round()
        self.assertEqual(self.snapshots()[0].number, 2)
