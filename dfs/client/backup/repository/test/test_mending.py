"""A test finds damage, and a mend leaves a repository that restic calls sound."""

from dfs.client.backup.repository import writer
from dfs.client.backup.repository.mending import Mended, mend, verify_packs
from dfs.client.backup.repository.pruning import prune
from dfs.client.backup.repository.test.stories import DAY, StoryCase, noise
from dfs.test.marks import slow

FILES = {"letter": noise(1), "photos": {"a": noise(2), "b": noise(3)}}


class MendingTests(StoryCase):
    def setUp(self):
        super().setUp()
        self.back_up(FILES)
        self.sound = dict(self.backend.files)
        self.data_pack = max(self.sound, key=lambda path: len(self.sound[path]))

    def weekly_test(self, repository):
        return self.do(verify_packs(repository)).damaged, self.do(mend(repository))

    def test_sound(self):
        """Nothing is written to a sound repository."""
        self.assertEqual(self.weekly_test(self.repository), (0, Mended(0, 0, 0)))
        self.assertEqual(self.backend.files, self.sound)

    @slow
    def test_any_file(self):
        """Damage to any file but a pack of data is mended from the repository itself, by a new or an old process."""
        for path in sorted(self.sound.keys() - {self.data_pack}):
            for is_known in (False, True):
                self.backend.files = dict(self.sound)
                old = self.open()
                self.assertEqual(self.weekly_test(old), (0, Mended(0, 0, 0)))
                self.backend.damage(path)
                damaged, mended = self.weekly_test(old if is_known else self.open())
                self.assertEqual((damaged, mended), (path.startswith("data/"), Mended(1, 0, 0)), path)
                self.assertEqual(self.weekly_test(self.open()), (0, Mended(0, 0, 0)))
            self.assert_restic_agrees()

    @slow
    def test_piece(self):
        """A damaged piece is lacking until a round sends it, which also mends the older snapshot.  Only that piece is
        sent, and the damaged pack stays until a pruning.
        """
        self.backend.damage(self.data_pack)
        self.assertEqual(self.weekly_test(self.repository), (1, Mended(1, 1, 1)))
        self.assertIn(self.data_pack, self.backend.files)
        self.backend.sent = 0
        self.back_up(FILES, repository=self.open())
        self.assertApproximates(self.backend.sent, 21_000, 1000)
        self.assert_restic_agrees()
        self.do(prune(self.repository, DAY))
        self.assertNotIn(self.data_pack, self.backend.files)
        self.assert_restores()

    def test_piece_of_an_old_snapshot(self):
        """A piece that only an older snapshot needs is counted apart."""
        self.back_up({"photos": FILES["photos"]})
        self.backend.damage(self.data_pack)
        self.assertEqual(self.weekly_test(self.repository), (1, Mended(1, 0, 1)))

    def test_lost_index(self):
        """The index is made again from the packs, and no piece is copied for that."""
        del self.backend.files[self.backend.paths("index")[0]]
        self.assertEqual(self.do(mend(self.open())).lacking, 0)
        self.assertEqual(len(self.backend.paths("index")), 1)
        self.assertEqual(self.backend.paths("data"), sorted(path for path in self.sound if path.startswith("data/")))

    def test_turns(self):
        """Tests that each have time for one pack come to all in turn."""
        self.patch(writer, "PACK_SIZE", 1)
        self.back_up({"film": noise(4, 200_000)})
        seen = [b""]
        for _ in self.backend.paths("data"):
            seen.append(self.do(verify_packs(self.repository, 0, seen[-1])).last)
        self.assertEqual([each.hex() for each in seen[1:]], [path[8:] for path in self.backend.paths("data")])
        self.assertEqual(self.do(verify_packs(self.repository, 0, seen[-1])).last, seen[1])
