"""What a writer stores comes back, by dfs and by restic, also after damage or a kill."""

from twisted.internet.defer import CancelledError

from dfs.client.backup.repository import writer
from dfs.client.backup.repository.crypto import MasterKey, make_key_file, open_key_file
from dfs.client.backup.repository.errors import Damaged, WrongKey
from dfs.client.backup.repository.index import Index, State
from dfs.client.backup.repository.mending import mend
from dfs.client.backup.repository.packs import BlobType, seal_blobs
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import is_repository, open_repository
from dfs.client.backup.repository.test.helpers import KEY, MemoryBackend, read_in
from dfs.client.backup.repository.test.stories import StoryCase, noise, read_tree
from dfs.client.errors import FileNotFound, Unavailable
from dfs.test.marks import slow

FILES = {"photos": {"a.jpg": noise(1, 120_000), "b.jpg": noise(2)}, "letter": b"Dear Anna, " * 9000, "empty": b""}


class StoreTests(StoryCase):
    def test_round_trip(self):
        """A snapshot comes back with its fields and files, and the target sees no name and no text."""
        made = self.back_up(FILES, is_partial=True, holds=(3, 5), files=4, size=7, added=9)
        self.assertEqual(self.do(self.open().snapshots()), [made])
        self.assert_restores()
        self.assertFalse([each for each in self.backend.files.values() if b"a.jpg" in each or b"Anna" in each])
        self.assertLess(self.backend.size, 150_000)

    def test_sealed_together(self):
        """Blobs that share the ciphers and the compressor get the bytes that each would get alone."""
        blobs = dict(enumerate([b"odd", b"Dear Anna, " * 9000, b"", noise(1, 1001), b"Dear Anna, " * 90]))
        nonces = [bytes([number]) * 16 for number in blobs]
        alone = [seal_blobs(KEY, [nonces[number]], {number: plain})[0] for number, plain in blobs.items()]
        self.assertEqual(seal_blobs(KEY, nonces, blobs), alone)

    def test_only_adds(self):
        """A second round sends only what is new, and changes no file of the first."""
        self.back_up(FILES)
        before = dict(self.backend.files)
        self.backend.sent = 0
        self.back_up({"moved": FILES["photos"], "new": b"x"}, repository=self.open())
        self.assertLess(self.backend.sent, 2500)
        self.assertLessEqual(before.items(), self.backend.files.items())
        self.assert_restores()

    def test_neighbours(self):
        """Blobs that lie side by side are read by one request."""
        self.back_up({"file": noise(3, 1_000_000)})
        repository = self.open()
        [snapshot] = self.do(repository.snapshots())
        self.do(repository.refresh())
        self.backend.requests.clear()
        self.do(read_tree(repository, snapshot.tree))
        self.assertEqual(self.backend.requests, {"get": 2})

    def test_rewritten(self):
        """A snapshot that has kept its tags and got another tree is none of dfs, so no round builds on it."""
        document = self.back_up(FILES).document()
        numbers = [Snapshot.of_document(b"", document | change).number for change in ({}, {"tree": "00" * 32})]
        self.assertEqual(numbers, [1, 0])

    def test_wrong_key(self):
        """Another key is refused, and so is a place without a repository."""
        other = open_repository(self.backend, MasterKey(bytes(64)), self.runtime)
        self.assertRaises(WrongKey, self.do, other.__aenter__())
        self.assertRaises(FileNotFound, self.open, MemoryBackend())
        self.assertEqual([self.do(is_repository(each)) for each in (self.backend, MemoryBackend())], [True, False])

    def test_key_file(self):
        """A key file opens with its password alone."""
        content = make_key_file(KEY, "right", self.runtime.entropy)
        tries = [(content, "right"), (content, "wrong"), (content[:50], "right"), (b"[]", "right")]
        self.assertEqual([open_key_file(*each) for each in tries], [KEY, None, None, None])

    def test_any_damaged_file(self):
        """Damage to any file but a pack of data costs nothing, and neither does the loss of an index or a tree pack."""
        self.back_up(FILES)
        sound = dict(self.backend.files)
        data_pack = max(sound, key=lambda path: len(sound[path]))
        for path in sound.keys() - {data_pack}:
            self.backend.files = dict(sound)
            self.backend.damage(path)
            self.assertEqual(self.numbers(), [1])
            self.assert_restores()
            if not path.startswith("snapshots/"):
                del self.backend.files[path]
                self.assert_restores()

    def test_file_in_the_place_of_another(self):
        """A sealed file under the name of another is damage, although the key opens it."""
        self.back_up({"letter": noise(1)})
        sound = dict(self.backend.files)
        index, snapshot = (self.backend.paths(folder)[0] for folder in ("index", "snapshots"))
        for path, other in ((index, snapshot), (snapshot, index), ("config", index)):
            self.backend.files = sound | {path: sound[other]}
            self.assertEqual(self.numbers(), [1])
            self.assert_restores()
            self.assertEqual(self.do(mend(self.open())).repaired, 1)

    def test_refresh_cancelled(self):
        """The packs of an index file that has gone are forgotten, even if its reading was cancelled at the end."""
        tree = self.back_up({"letter": noise(1)}).tree
        repository = self.open()
        ask = repository.ask

        async def cancelled(*arguments):
            await ask(*arguments)
            raise CancelledError

        repository.ask = cancelled
        self.assertRaises(CancelledError, self.do, repository.refresh())
        repository.ask = ask
        del self.backend.files[self.backend.paths("index")[0]]
        self.do(repository.refresh())
        self.assertEqual(self.do(repository.lacking(BlobType.TREE, [tree])), {tree})

    def test_damaged_piece(self):
        """A damaged piece is never given out, and the next round does not build on its pack."""
        snapshot = self.back_up(FILES)
        self.backend.damage(max(self.backend.files, key=lambda path: len(self.backend.files[path])))
        self.assertRaises(Damaged, self.do, read_tree(self.repository, snapshot.tree))
        self.back_up(FILES)
        self.assert_restores()

    def test_missing_pack(self):
        """A round does not build on a pack that the index names, and that has gone."""
        self.back_up(FILES)
        del self.backend.files[max(self.backend.files, key=lambda path: len(self.backend.files[path]))]
        self.back_up(FILES, repository=self.open())
        self.assert_restores()

    def test_outage(self):
        """The packs that were sent before an outage are not sent again."""
        self.patch(writer, "PACK_SIZE", 100_000)
        self.backend.changes_left = 9
        self.assertRaises(Unavailable, self.back_up, {"film": noise(4, 1_000_000)})
        self.backend.changes_left = None
        self.back_up({"film": noise(4, 1_000_000)})
        self.assertLess(self.backend.sent, 1_050_000)
        self.assertEqual(self.backend.paths("locks"), [])
        self.assert_restores()

    def test_long_round(self):
        """A long round saves its index as it goes, so another process goes on after a kill."""
        self.patch(writer, "PACK_SIZE", 100_000)
        self.patch(writer, "INDEX_INTERVAL", 0)
        self.backend.changes_left = 15
        self.assertRaises(Unavailable, self.back_up, {"film": noise(4, 1_000_000)})
        self.backend.changes_left = None
        self.backend.sent = 0
        self.back_up({"film": noise(4, 1_000_000)}, repository=self.open())
        self.assertLess(self.backend.sent, 600_000)
        self.assert_restores()


@slow
class ResticTests(StoryCase):
    def test_kill_at_each_write(self):
        """Whenever a round is killed, restic finds the repository sound, and restores its newest snapshot."""
        self.back_up(FILES)
        states = []
        self.backend.on_change = lambda: states.append(dict(self.backend.files))
        self.back_up({**FILES, "photos": {"c.jpg": noise(5)}})
        self.assertEqual(len(states), 8)
        for self.backend.files in states:
            self.assert_restic_agrees(every_snapshot=False)
            self.assert_restores()

    def test_own_backup_of_restic(self):
        """dfs reads what restic has added, and counts that snapshot as none of its own."""
        self.back_up(FILES)
        source = self.mktemp()
        with open(source, "wb") as file:
            file.write(noise(6))
        self.restic("backup", source)
        self.backend.files = read_in(self.folder)
        repository = self.open()
        self.assertEqual([each.number for each in self.do(repository.all_snapshots())], [0, 1])
        self.assertTrue(self.do(repository.read(BlobType.TREE, self.do(repository.all_snapshots())[0].tree)))
        self.do(repository.list_packs())
        self.assertEqual(self.do(repository.ask(Index.pack_ids, [State.DAMAGED], b"", 9)), [])
