"""The packed index of replicas."""

import random
import tracemalloc

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store import index as index_module
from dfs.chunkserver.store.index import ListedReplica, ReplicaIndex
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import ChunkRef, FileId, Generation
from dfs.test.marks import slow


def held(file_id: int, index: int, generation: int, number: int = 1) -> ListedReplica:
    return ListedReplica(FileId(file_id), index, Generation(generation), 100, number)


class ReplicaIndexTests(SynchronousTestCase):
    def test_against_a_dict(self) -> None:
        """After thousands of random adds and removes it holds exactly what a dict would, in order."""
        chance = random.Random(5)
        index = ReplicaIndex()
        model: dict[ChunkRef, ListedReplica] = {}
        for number in range(6000):
            ref = ChunkRef(FileId(chance.randrange(40)), chance.randrange(60), Generation(1 + chance.randrange(2)))
            if chance.random() < 0.3:
                self.assertEqual(index.remove(ref), model.pop(ref, None) is not None)
            else:
                model[ref] = held(ref.file_id, ref.index, ref.generation, number)
                index.add(model[ref])
        self.assertEqual(len(index), len(model))
        self.assertEqual(index.bytes, 100 * len(model))
        self.assertGreater(len(index._blocks), 2)
        for ref in list(model)[:200]:
            self.assertEqual(index.get(ref), model[ref])
        everything, upto = index.page(b"", 10**6)
        self.assertEqual(everything, [model[ref] for ref in sorted(model)])
        self.assertEqual(upto, b"\xff" * 12)

    def test_pages_cover_everything_once(self) -> None:
        """Pages follow one another without gap or overlap, and keep a chunk's generations together."""
        index = ReplicaIndex()
        for number in range(50):
            for generation in (1, 2, 3):
                index.add(held(1, number, generation))
        after, seen = b"", []
        while after != b"\xff" * 12:
            page, after = index.page(after, 10)
            self.assertLessEqual(len(page), 12)
            seen += page
        self.assertEqual(len(seen), 150)
        self.assertEqual(len({(one.index, one.generation) for one in seen}), 150)

    def test_generations(self) -> None:
        """All generations of one chunk are found, and no neighbour's."""
        index = ReplicaIndex()
        for position in (1, 2, 3):
            for generation in (4, 9):
                index.add(held(5, position, generation))
        found = [(one.index, one.generation) for one in index.generations(FileId(5), 2)]
        self.assertEqual(found, [(2, 4), (2, 9)])

    @slow
    def test_memory(self) -> None:
        """A mixture of packed copies and shards, as one of twelve disks gets it, costs at most 25 bytes a replica."""
        chance, index, count = random.Random(1), ReplicaIndex(), 5000
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for number in range(count):
            file_id, generation = FileId(7 << 48 | 3 * number + 10**7), Generation(4 * number + 10**8)
            shard = Scheme(4, 2).indexes(chance.randrange(8))[chance.randrange(6)]
            location = RecordLocation(250 + number // 500, 4096 * chance.randrange(16384)) if number % 2 else None
            length = chance.randrange(1 << 16 if location else 1 << 24)
            index.add(ListedReplica(file_id, 0 if location else shard, generation, length, 10**7 + number), location)
        spent = tracemalloc.get_traced_memory()[0]
        del index
        self.assertLess((spent - tracemalloc.get_traced_memory()[0]) / count, 25)

    @slow
    def test_any_values(self) -> None:
        """Fields of any size come back as they went in, through splits and merges; a snapshot stays as it was."""
        self.patch(index_module, "BLOCK_RECORDS", 16)
        chance, index = random.Random(2), ReplicaIndex()

        def draw(bits: int) -> int:
            return chance.choice((0, 1, 255, 256, 2**bits - 1, chance.getrandbits(bits)))

        model: dict[ChunkRef, tuple[ListedReplica, RecordLocation | None]] = {}
        for step in range(1500):
            one = ListedReplica(FileId(draw(64)), draw(32), Generation(draw(64)), draw(32), draw(64))
            self.assertEqual((index.get(one.ref), index.location(one.ref)), model.get(one.ref, (None, None)))
            if model and chance.random() < (0.2 if step < 800 else 0.8):
                self.assertTrue(index.remove(ref := chance.choice(sorted(model))))
                del model[ref]
            else:
                model[one.ref] = one, chance.choice((None, RecordLocation(draw(32) or 1, draw(32))))
                index.add(*model[one.ref])
            if step == 800:
                snapshot, then = index.snapshot(), index.page(b"", 9999)
        self.assertEqual(index.page(b"", 9999)[0], [model[ref][0] for ref in sorted(model)])
        self.assertEqual(index.files, sum(location is None for _, location in model.values()))
        (restored := ReplicaIndex()).restore(snapshot)
        self.assertEqual(restored.page(b"", 9999), then)

    def test_generations_look_at_few_records(self) -> None:
        """To tell the generations of one chunk takes the same few records however many replicas there are."""
        index = ReplicaIndex()
        for file_id in range(3000):
            for generation in (1, 2):
                index.add(held(file_id, 0, generation))
        looked: list[bytes] = []
        real = index_module._listed

        def counted(record: bytes) -> ListedReplica:
            looked.append(record)
            return real(record)

        self.patch(index_module, "_listed", counted)
        found = index.generations(FileId(5), 0)
        self.assertEqual([each.generation for each in found], [1, 2])
        self.assertLessEqual(len(looked), 3)
