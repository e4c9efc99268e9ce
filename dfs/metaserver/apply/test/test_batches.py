"""Many small files in one entry: each part alone, the whole once, and by the short circuit as by the general rules."""

import random
from typing import Any

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import Batch, prefix_end, scan_all
from dfs.kv.memory import MemoryStore
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.chunks import batches
from dfs.metaserver.requests.files import open_files
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.transaction import UploadBegan, UploadCommitted
from dfs.metaserver.test.bench import CHUNK, Bench, NodeStates, sha
from dfs.protocol.errors import (
    BadRequest,
    FileExists,
    FileNotFound,
    SessionExpired,
    StaleEpoch,
    Unavailable,
    UploadGone,
)
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.messages import (
    ChunkCommit,
    CommitOutcome,
    DeleteFiles,
    DurableReplica,
    FilesCommitted,
    FilesDeleted,
    FinishOutcome,
    GetFile,
    GrantedUpload,
    NewUpload,
    SetQuota,
    UploadsFinished,
    UploadsGranted,
)
from dfs.protocol.messages.files import DeleteFile
from dfs.protocol.messages.users import ADMIN
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import ANYTHING, NOTHING, FileId, Generation, NodeNumber, file_digest
from dfs.test.marks import slow

FINISHED = FinishOutcome.FINISHED


class TogetherTests(SynchronousTestCase):
    """CreateUploads and CommitFiles."""

    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.nodes(4)

    def command(self, *parts: tuple[str, int], nodes: tuple[int, ...] = (3, 1, 2)) -> commands.CreateUploads:
        uploads = tuple(NewUpload(name, size) for name, size in parts)
        return commands.CreateUploads(self.bench.operation(), CHUNK, 3, 2, 7, nodes, uploads)

    def create(self, *parts: tuple[str, int], nodes: tuple[int, ...] = (3, 1, 2)) -> UploadsGranted:
        answer = self.bench.do(self.command(*parts, nodes=nodes))
        assert isinstance(answer, UploadsGranted)
        return answer

    def granted(self, answer: UploadsGranted) -> list[GrantedUpload]:
        return [outcome.granted for outcome in answer.outcomes if outcome.granted is not None]

    def write(self, upload: GrantedUpload, length: int) -> None:
        written = self.bench.written(upload.file_id, 0, upload.generation, (3, 1, 2), length)
        self.assertEqual(self.bench.commit(written), (CommitOutcome.COMMITTED,))

    def finished(self, upload: GrantedUpload, size: int, epoch: int = 1) -> commands.FinishedUpload:
        count = 1 if size else 0
        return commands.FinishedUpload(upload.file_id, epoch, size, count, file_digest(sha(0) * count))

    def commit(self, *files: commands.FinishedUpload) -> FilesCommitted:
        answer = self.bench.do(commands.CommitFiles(self.bench.operation(), 8, files))
        assert isinstance(answer, FilesCommitted)
        return answer

    def codes(self, answer: UploadsGranted | FilesCommitted) -> list[int]:
        return [0 if outcome.refusal is None else outcome.refusal.code for outcome in answer.outcomes]

    def test_files_of_one_batch(self) -> None:
        """Small files and an empty one begin by one entry at the same nodes and end by one entry, each whole (S45)."""
        index = self.bench.index
        answer = self.create(("a", 10), ("b", 0), ("c", MAX_SMALL))
        self.assertEqual([target.name for target in answer.targets], ["chunk-3", "chunk-1", "chunk-2"])
        a, b, c = self.granted(answer)
        self.assertEqual((b.generation, len({a.file_id, b.file_id, c.file_id})), (0, 3))
        self.assertGreater(c.generation, a.generation)
        self.write(a, 10)
        self.write(c, MAX_SMALL)
        committed = self.commit(self.finished(a, 10), self.finished(b, 0), self.finished(c, MAX_SMALL))
        self.assertEqual(self.codes(committed), [0, 0, 0])
        self.assertEqual((self.bench.machine.head.files, self.bench.machine.head.uploads), (3, 0))
        self.assertEqual(self.bench.index - index, 4)

    def test_a_bad_part_is_alone(self) -> None:
        """A part that is refused leaves no trace and takes none of the others along, whatever its place (S26)."""
        self.bench.store_file("there")
        before = self.bench.machine.head
        answer = self.create(("a", 1), ("there", 1), ("", 1), ("big", MAX_SMALL + 1), ("b", 1))
        self.assertEqual(self.codes(answer), [0, FileExists.code, BadRequest.code, BadRequest.code, 0])
        after = self.bench.machine.head
        self.assertEqual((after.uploads - before.uploads, after.file_counter - before.file_counter), (2, 2))
        self.assertEqual(after.generation - before.generation, 2)
        a, b = self.granted(answer)
        self.write(a, 1)
        stale = self.finished(a, 1, epoch=2)
        ended = evolve(stale, file_id=FileId(a.file_id + 1000))
        unwritten = self.finished(b, 1)
        committed = self.commit(stale, ended, unwritten, self.finished(a, 1))
        self.assertEqual(self.codes(committed), [StaleEpoch.code, UploadGone.code, BadRequest.code, 0])

    def test_a_name_twice_in_a_batch(self) -> None:
        """Two uploads of one name may begin together; the first to be committed has it, the other is told (S46)."""
        a, b = self.granted(self.create(("same", 0), ("same", 0)))
        self.assertEqual(self.codes(self.commit(self.finished(a, 0), self.finished(b, 0))), [0, FileExists.code])
        self.assertEqual(self.bench.machine.head.files, 1)

    def test_said_again(self) -> None:
        """A batch whose answer was lost has the same answer, to the byte, and one effect (S26, R44)."""
        create = self.command(("a", 1), ("b", 0), ("", 0))
        first = self.bench.raw(create)
        self.assertEqual(self.bench.raw(create), first)
        self.assertEqual(self.bench.machine.head.uploads, 2)
        answer = self.bench.do(create)
        (_, b) = self.granted(answer)
        commit = commands.CommitFiles(self.bench.operation(), 8, (self.finished(b, 0),))
        first = self.bench.raw(commit)
        self.assertEqual(self.bench.raw(commit), first)
        self.bench.do(commands.CommitFiles(self.bench.operation(), 8, ()))
        self.assertRaises(SessionExpired, self.bench.do, commit)
        self.assertEqual(self.bench.machine.head.files, 1)

    def test_too_few_nodes(self) -> None:
        """Below the write quorum each part says so and nothing begins, but for empty files, which need no node."""
        answer = self.create(("a", 1), ("b", 0), ("c", 1), nodes=(1,))
        self.assertEqual(self.codes(answer), [Unavailable.code, 0, Unavailable.code])
        self.assertEqual(self.bench.machine.head.uploads, 1)

    def test_cut_alike(self) -> None:
        """The same parts in one batch and one by one leave the same tables."""
        other = Bench()
        other.nodes(4)
        self.create(("a", 1), ("b", 2), ("c", 0))
        one = self.bench.machine.store
        for name, size in (("a", 1), ("b", 2), ("c", 0)):
            uploads = (NewUpload(name, size),)
            other.do(commands.CreateUploads(other.operation(), CHUNK, 3, 2, 7, (3, 1, 2), uploads))
        two = other.machine.store
        for table in (schema.UPLOADS.letter, schema.CHUNKS.letter, schema.NODES.letter):
            pairs = one.scan(table, prefix_end(table), 100)
            self.assertEqual(pairs, two.scan(table, prefix_end(table), 100))
        self.assertEqual(len(one.scan(schema.UPLOADS.letter, prefix_end(schema.UPLOADS.letter), 100)), 3)

    def finish(self, *written: ChunkCommit) -> list[FinishOutcome]:
        answer = self.bench.do(commands.FinishUploads(8, written))
        assert isinstance(answer, UploadsFinished)
        return list(answer.outcomes)

    def word(self, upload: GrantedUpload, length: int) -> ChunkCommit:
        return self.bench.written(upload.file_id, 0, upload.generation, (3, 1, 2), length)

    def test_finished_with_its_chunk(self) -> None:
        """The commit of the only chunk of an upload is the commit of its file, once however often it is said; the
        client's own commit of it is as good (S26)."""
        a, b = self.granted(self.create(("a", 10), ("b", 20)))
        words = self.word(a, 10), self.word(b, 20)
        self.assertEqual(self.finish(*words), [FINISHED, FINISHED])
        self.assertEqual(self.finish(*words), [FINISHED, FINISHED])
        self.assertEqual((self.bench.machine.head.files, self.bench.machine.head.uploads), (2, 0))
        info = queries.get_file(self.bench.machine.store, "a", None)
        self.assertEqual((info.size, info.count, info.digest), (10, 1, file_digest(sha(0))))
        self.assertEqual(self.codes(self.commit(self.finished(a, 10))), [0])

    def test_not_finished(self) -> None:
        """A chunk that is not all of its upload, is stale, or is of an upload that ended, finishes nothing; a name that
        was taken meanwhile leaves the chunk committed, and the writer is told when it commits (S36, S46)."""
        a, b, c, d = self.granted(self.create(("a", 10), ("same", 10), ("same", 10), ("gone", 10)))
        self.bench.do(DeleteFile(self.bench.operation(), None, d.file_id))
        stale = evolve(self.word(a, 10), generation=Generation(a.generation + 100))
        outcomes = self.finish(self.word(a, 9), self.word(b, 10), self.word(c, 10), self.word(d, 10), stale)
        COMMITTED, STALE, GONE = FinishOutcome.COMMITTED, FinishOutcome.STALE, FinishOutcome.GONE
        self.assertEqual(outcomes, [COMMITTED, FINISHED, COMMITTED, GONE, STALE])
        self.assertEqual(self.bench.machine.head.files, 1)
        self.assertEqual(self.codes(self.commit(self.finished(c, 10))), [FileExists.code])

    def test_taken_over(self) -> None:
        """The word of a chunk that a former writer stored, said again after another one took the upload over, makes no
        name appear: that is for the writer who has the upload to say (S46)."""
        a, b = self.granted(self.create(("same", 10), ("same", 10)))
        first, second = self.word(a, 10), self.word(b, 10)
        self.assertEqual(self.finish(first, second), [FINISHED, FinishOutcome.COMMITTED])
        self.bench.do(DeleteFile(self.bench.operation(), "same", None))
        self.bench.do(commands.ResumeUpload(self.bench.operation(), b.file_id, ()))
        self.assertEqual(self.finish(second), [FinishOutcome.COMMITTED])
        self.assertEqual(self.bench.machine.head.files, 0)
        self.assertEqual(self.codes(self.commit(self.finished(b, 10, epoch=2))), [0])

    def test_deleted(self) -> None:
        """Files of a batch end by one entry, each whole or not at all: one that is not there takes none of the others
        along, one that is named twice ends once, and the answer said again is the same (S26, S36)."""
        a, b = self.bench.store_file("a"), self.bench.store_file("b", 2)
        parts = ("a", None), ("none", None), (None, b.file_id), ("a", None), (None, None)
        command = DeleteFiles(self.bench.operation(), tuple(GetFile(*part) for part in parts))
        answer = self.bench.do(command)
        assert isinstance(answer, FilesDeleted)
        self.assertEqual([each.info for each in answer.outcomes], [a, None, b, None, None])
        codes = [each.refusal and each.refusal.code for each in answer.outcomes]
        self.assertEqual(codes, [None, FileNotFound.code, None, FileNotFound.code, BadRequest.code])
        head = self.bench.machine.head
        self.assertEqual((head.files, head.file_bytes, head.garbage), (0, 0, 2))
        self.assertEqual(self.bench.do(command), answer)
        self.assertEqual(self.bench.machine.head.garbage, 2)

    def test_deleted_by_version(self) -> None:
        """A file of a batch stays if its name has another version than the one given."""
        a, _, c = (self.bench.store_file(name) for name in "abc")
        files = tuple(GetFile(name, None) for name in "abc")
        answer = self.bench.do(DeleteFiles(self.bench.operation(), files, versions=(a.file_id, a.file_id)))
        assert isinstance(answer, FilesDeleted)
        self.assertEqual([each.info for each in answer.outcomes], [a, None, c])
        self.assertEqual(self.bench.machine.head.files, 1)

    def test_open(self) -> None:
        """Files are opened by name or id with their only chunk; one that is not there stands for itself (S42)."""
        self.bench.store_file("one")
        two = self.bench.store_file("two", 2)
        gone = GetFile("none", None)
        answer = open_files(
            self.bench.machine.store,
            b"c" * 16,
            Principal(ADMIN),
            (GetFile("one", None), gone, GetFile(None, two.file_id)),
            NodeStates(),
        )
        found = [(file.info and file.info.name, file.chunk and file.chunk.index) for file in answer.files]
        self.assertEqual(found, [("one", 0), (None, None), ("two", None)])


NODES = 5
SEEDS = 60


class Honest(MemoryStore):
    """A store that is told nothing false about what it holds."""

    def apply(self, batch: Batch) -> None:
        for key, held in batch.stored.items():
            assert held == (self.get(key) is not None), key
        super().apply(batch)


class History:
    """Small files and what may happen to them, decided by a seed and by what was answered."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.bench = Bench(Honest)
        self.bench.nodes(NODES)
        self.bench.do(commands.CountNames())
        self.range = self.bench.do(commands.ReserveRange(60))
        self.granted: list[commands.ReservedUpload] = []
        self.answers: list[bytes] = []

    def pick(self, limit: int) -> int:
        return int(self.chance.random() * limit)

    def nodes(self) -> tuple[int, ...]:
        """Three mostly; now and then two, one twice, or one that there is not."""
        nodes = self.chance.sample(range(1, NODES + 1), 3)
        if not self.pick(6):
            nodes[2] = (nodes[0], 99)[self.pick(2)]
        return tuple(nodes[: 3 - (not self.pick(8))])

    def name(self) -> str:
        return "top/" + "abcdefghijkl"[self.pick(12)]

    def word(self) -> ChunkCommit:
        """Mostly of a new file; else of one that was told of before."""
        upload = NewUpload(self.name(), 10 * self.pick(9), (NOTHING, NOTHING, ANYTHING, 1)[self.pick(4)])
        file_id = self.range.first + 2 * len(self.granted) + 1
        self.granted.append(commands.ReservedUpload(file_id, CHUNK, 3, 2 + self.pick(2), self.nodes(), upload))
        at = len(self.granted) - 1 if self.pick(4) else self.pick(len(self.granted))
        file_id, length = self.granted[at].file_id, self.granted[at].upload.size + (not self.pick(9))
        replicas = tuple(DurableReplica(NodeNumber(node), 1 + self.pick(50)) for node in self.nodes())
        return ChunkCommit(file_id, int(not self.pick(20)), self.range.generation + at, length, sha(at), replicas)

    def disturbance(self) -> commands.Command:
        node = 1 + self.pick(NODES)
        return (
            lambda: commands.NodeDied(node),
            lambda: commands.NodeReturned(node),
            lambda: commands.DrainNode(node),
            lambda: commands.UndrainNode(node),
            lambda: DeleteFiles(self.bench.operation(), (GetFile(self.name(), None),)),
            lambda: SetQuota(self.bench.operation(), "top/", 100 * self.pick(9)),
        )[self.pick(6)]()

    def run(self, steps: int) -> None:
        for _ in range(steps):
            words = tuple(self.word() for _ in range(self.pick(5)))
            command = commands.CreateFiles(8, words, tuple(self.granted[-20:])) if words else self.disturbance()
            self.answers.append(self.bench.raw(command))

    def outcome(self) -> object:
        """Answers, records, and what healing hears of."""
        machine = self.bench.machine
        events = [each for each in machine.take_events()[0] if not isinstance(each, UploadBegan | UploadCommitted)]
        return self.answers, list(scan_all(machine.store, b"")), events


class OrdinaryTests(SynchronousTestCase):
    """Histories lived twice: with the short circuit and without."""

    @slow
    def test_equal(self) -> None:
        """Whatever happened before, the short circuit answers and records the same as the general rules, and tells the
        store nothing false (R34, S38)."""
        taken: list[bool] = []
        add = batches.add_ordinary

        def noted(*asked: Any) -> bool:
            taken.append(add(*asked))
            return taken[-1]

        for seed in range(SEEDS):
            short, general = History(seed), History(seed)
            self.patch(batches, "add_ordinary", noted)
            short.run(30)
            self.patch(batches, "add_ordinary", lambda *asked: False)
            general.run(30)
            self.assertEqual(short.outcome(), general.outcome(), f"seed {seed}")
        self.assertGreater(taken.count(True), 3 * SEEDS)
        self.assertGreater(taken.count(False), 5 * SEEDS)
