"""A full target can be pruned whatever came before, and that harms neither a hold nor a later snapshot."""

from dfs.client.backup.repository import writer
from dfs.client.backup.repository.pruning import plan_room, prune
from dfs.client.backup.repository.test.stories import DAY, StoryCase, noise
from dfs.client.backup.repository.test.test_holds import PHOTOS, SIZE, HoldCase
from dfs.client.errors import Unavailable
from dfs.client.sync.bucket import Full
from dfs.test.marks import slow


class QuotaTests(StoryCase):
    """The target is a bucket: it has no reserve, and does not tell how much room is left."""

    def setUp(self):
        super().setUp()
        self.patch(writer, "PACK_SIZE", 40_000)

        async def unknown():
            return None

        self.backend.free_bytes = unknown

    def test_copies_in_steps(self):
        """Room for one pack is enough to free the unused halves of many."""
        files = {f"{number:02d}": noise(number) for number in range(16)}
        self.back_up(files)
        self.back_up(dict(list(files.items())[::2]))
        self.backend.capacity = self.backend.size + 30_000
        self.assertGreater(self.do(prune(self.repository, DAY, erase_up_to=1, is_full=True)).freed, 160_000)
        self.assert_restores()

    def test_killed_before_the_index(self):
        """The next round does not build on packs that a killed pruning has deleted, although the index names them."""
        first = self.back_up({"film": noise(2, 50_000), "letter": noise(1)})
        del self.backend.files[f"snapshots/{first.id.hex()}"]
        self.back_up({"letter": noise(1)})
        self.backend.capacity = self.backend.size - 1000
        self.assertRaises(Full, self.back_up, {"film": noise(3)})
        packs = self.backend.paths("data")

        def kill():
            if self.backend.paths("data") != packs:
                self.backend.changes_left = 0

        self.backend.on_change = kill
        self.assertRaises(Unavailable, self.do, prune(self.open(), DAY))
        self.backend.on_change = lambda: None
        self.backend.changes_left = self.backend.capacity = None
        self.back_up({"film": noise(2, 50_000)})
        self.assert_restores()

    def test_lock_takes_the_first_room(self):
        """A pruning that had no room for its lock writes it after the first deletion, because a round could begin."""
        self.back_up({"film": noise(2, 200_000), "letter": noise(1)})
        self.back_up({"letter": noise(1)})
        self.backend.capacity = self.backend.size - 5000
        packs = len(self.backend.paths("data"))
        states = set()  # how many packs were gone, and whether there was a lock

        def note():
            states.add((packs - len(self.backend.paths("data")), bool(self.backend.paths("locks"))))

        self.backend.on_change = note
        self.do(prune(self.open(), DAY, erase_up_to=1))
        self.assertNotIn((2, False), states)
        self.assertIn((2, True), states)


class DamageTests(StoryCase):
    def test_damaged_past(self):
        """An old snapshot that lacks a piece bars all pruning, so it is among those that must go to make room."""
        self.back_up({"film": noise(1)})
        before = set(self.backend.files)
        self.back_up({"film": noise(2)})
        del self.backend.files[max(self.backend.files.keys() - before, key=lambda path: len(self.backend.files[path]))]
        self.back_up({"film": noise(3)})
        self.back_up({"film": noise(4)})

        room = self.do(plan_room(self.repository, DAY, 1000))
        self.do(prune(self.repository, DAY, erase_up_to=room.erase_up_to))
        self.assertEqual(self.numbers(), [3, 4])


class RoundTests(HoldCase):
    def fill_up(self):
        self.backend.reserve = 300_000  # it holds a pack, as the real one does
        self.backend.capacity = self.backend.size + self.backend.reserve

    def test_hold_outlasts_its_snapshot(self):
        """A hold goes on after the whole snapshot that first had it was erased to make room."""
        self.encrypt(PHOTOS)
        self.round()
        self.fill_up()
        self.delete_many(["a/gone"])
        self.put_many(["photos/new"], SIZE)
        self.assertRaises(Full, self.round)
        self.erase_all_that_may_go()
        self.assertEqual([(each.number, each.is_partial) for each in self.snapshots()], [(1, False), (3, True)])

        self.backend.capacity = None
        self.round()
        self.assert_saved()
        self.assertEqual(self.snapshots()[-1].holds, (1,))

    @slow
    def test_loss_after_an_erasure(self):
        """Without a whole snapshot to compare with, a loss is still held once, however often the round is tried."""
        self.fill_up()
        self.delete_many(["a/gone"])
        self.put_many(["photos/new"], SIZE)
        self.assertRaises(Full, self.round)
        self.erase_all_that_may_go()
        self.encrypt(PHOTOS)
        for _ in range(3):
            self.assertRaises(Full, self.round)
            self.assertEqual((self.status().held_deletes, self.snapshots()[-1].holds), (30, (2,)))

    @slow
    def test_sends_once(self):
        """A target that stays full is not pruned after each try, which would send the same pieces for ever."""
        self.patch(writer, "PACK_SIZE", SIZE)
        self.fill_up()
        self.backend.capacity += 5 * SIZE
        self.put_many([f"photos/new-{number}" for number in range(10)], SIZE)
        self.serve()
        self.until(lambda: len(self.observer.rounds) >= 3)
        packs = self.backend.paths("data")
        self.until(lambda: len(self.observer.rounds) >= 5)
        self.assertLessEqual(set(packs), self.backend.files.keys())

    @slow
    def test_unused_bytes(self):
        """A round frees the bytes that no snapshot uses, although none has expired."""
        self.delete_many(PHOTOS[:10])
        self.round()
        del self.backend.files[f"snapshots/{self.snapshots()[0].id.hex()}"]  # as `restic forget` or a killed pruning
        self.fill_up()
        self.put_many(["photos/new"], SIZE)
        self.round()
        self.assert_saved()
