"""A large store starts from its saved index and its markers alone, and finds what a look at everything would find."""

import errno
from collections.abc import Callable
from random import Random
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, maybeDeferred

from dfs.chunkserver.files import numbers
from dfs.chunkserver.files.segment_format import SMALL
from dfs.chunkserver.store import index, saved
from dfs.chunkserver.test.fakes import ENDED, InlineThreads, fake_runtime, put
from dfs.chunkserver.test.packed import PACK, PackedCase, bytes_of, ref
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.probe import SOUND
from dfs.protocol.errors import Busy, DiskFailed
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk
from dfs.test.marks import slow

FILE = SMALL + 1  # the length of a replica that is not packed
LENGTHS = (FILE, 1000, 5000)  # the last leaves a hole


class ShuffledThreads(InlineThreads):
    """While held, calls run one at a time in the order that the test draws.  After a power cut none is answered."""

    is_dead = False

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        if not self.held:
            return maybeDeferred(function, *arguments)
        result: Deferred[Any] = Deferred()

        def call() -> None:
            try:
                outcome = function(*arguments)
            except SimulatedCrash:
                self.is_dead = True
            except Exception:
                result.errback()
            else:
                result.callback(outcome)

        self.waiting.append(call)
        return result


class MarkerTests(PackedCase):
    rules = evolve(PACK, segment_size=16 << 10)

    def setUp(self) -> None:
        self.patch(index, "BLOCK_RECORDS", 4)
        self.patch(saved, "MIN_REPLICAS", 1)
        self.patch(saved, "MIN_FILES_TO_SKIP_LISTING", 0)
        super().setUp()
        self.put(1, 2, 3, 4, 5, 6, 7)
        self.put(11, 12, 13, length=FILE)
        self.run_now(self.store.saved.save())

    def touched(self) -> list[str]:
        """Start again; the replicas and segments that the start has opened, and the folders of replicas it listed."""
        paths: list[str] = []

        def noting(real: Callable[..., Any]) -> Callable[..., Any]:
            return lambda path, *more, **named: (paths.append(path), real(path, *more, **named))[1]

        patches = [self.patch(self.disk, name, noting(getattr(self.disk, name))) for name in ("open", "list_folder")]
        self.restart()
        for patch in patches:
            patch.restore()
        return sorted({path for path in paths if "/chunks/" in path or path.endswith(".seg")})

    def listed(self) -> object:
        store = self.store
        replicas = [(each, store.index.location(each.ref)) for each in store.index.page(b"", 999)[0]]
        usage = {number: (each.length, each.gone) for number, each in store.packed.usage.items() if each.whole}
        return replicas, store.index.ranges(b"", 9, 999), store.index.bytes, store.index.files, usage

    def test_clean_stop(self) -> None:
        """After a stop the start opens no replica and no segment, and lists no folder of replicas."""
        self.run_now(self.store.close())
        before = self.listed()
        self.assertEqual((self.touched(), self.listed()), ([], before))

    def test_killed(self) -> None:
        """After a kill it looks only at what has changed since the last batch, and removes temporary files."""
        self.put(14, length=FILE)
        self.run_now(self.store.saved.save())
        self.put(15, length=FILE)
        for file_id in (1, 11):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.successResultOf(self.store.begin(ref(16), FILE, FILE).append([]))
        before = self.listed()
        wanted = [self.layout.path(ref(11)), self.layout.path(ref(15)), self.segment(1), self.segment(3)]
        self.assertEqual((self.touched(), self.listed(), self.report.cleaned), (sorted(wanted), before, 1))
        self.run_now(self.store.saved.save())
        self.assertEqual(self.disk.list_folder(self.layout.changed), [])

    def test_idle(self) -> None:
        """Without changes a save does not touch the disk."""
        before = self.disk.operations
        self.run_now(self.store.saved.save())
        self.assertEqual(self.disk.operations, before)

    def test_folder_removed(self) -> None:
        """Without the folder of markers a start lists the folders, and finds a file that the index does not have."""
        self.put(14, length=FILE)
        self.disk.remove_tree(self.layout.changed)
        self.restart()
        self.assertTrue(self.holds(14, FILE))

    def test_unreadable_file_is_not_forgotten(self) -> None:
        """A file that the disk did not read at one start is looked for by the next."""
        self.put(14, length=FILE)
        fault = self.disk.inject("pread", self.layout.path(ref(14)), count=None)
        self.restart()
        self.run_now(self.store.close())
        self.assertFalse(self.holds(14, FILE))
        self.disk.recover(fault)
        self.restart()
        self.assertTrue(self.holds(14, FILE))
        self.flushLoggedErrors()

    def put_while_disk_fails(self, file_id: int, length: int, operation: str) -> None:
        """The disk counts as failed from that step of the put on, and works again when the put was refused."""
        disk, real = self.store.disk, getattr(self.disk, operation)

        def failing(path: str, *more: Any, **named: Any) -> Any:
            disk.translate(DiskError(path, "read-only", errno.EROFS))
            return real(path, *more, **named)

        patch = self.patch(self.disk, operation, failing)
        putting = put(self.store, ref(file_id), bytes_of(file_id, length))
        self.failureResultOf(Deferred.fromCoroutine(putting), DiskFailed)
        patch.restore()
        disk.probed(SOUND)

    def test_refused_file_is_not_forgotten(self) -> None:
        """A put that fails behind its rename leaves a file.  The next start lists it, so that it can be deleted."""
        self.put_while_disk_fails(14, FILE, "rename")
        self.run_now(self.store.close())
        self.test_idle()
        self.restart()
        self.assertTrue(self.holds(14, FILE))
        self.run_now(self.store.saved.save())
        self.assertEqual(self.disk.list_folder(self.layout.changed), [])

    def test_refused_record_is_not_forgotten(self) -> None:
        """The same for a packed replica, although its segment is closed in order."""
        self.run_now(self.store.close())
        self.put_while_disk_fails(8, 1000, "sync_folder")
        self.put(9)
        self.run_now(self.store.close())
        self.restart()
        self.assertTrue(self.holds(8))

    def test_no_room_for_a_marker(self) -> None:
        """A removal needs no room.  The replica that the index then lists after a kill is neither reported nor taken
        for stored."""
        fault = self.disk.inject("open", self.layout.changed, DiskFull, errno.ENOSPC, count=None)
        for file_id in (1, 11, 12):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.disk.recover(fault)
        self.restart()
        self.failureResultOf(Deferred.fromCoroutine(put(self.store, ref(12), bytes_of(12, FILE))), Busy)
        self.put(12, length=FILE)
        reported = self.run_now(self.store.hashes.of_all(self.store.index.page(b"", 99)[0]))
        self.assertEqual([each.file_id for each in reported], [2, 3, 4, 5, 6, 7, 12, 13])
        self.assertTrue(self.holds(12, FILE))
        self.flushLoggedErrors()

    @slow
    def test_power_cuts(self) -> None:
        """Puts, removals, compactions and saves run side by side until the power is cut or the process killed.  The
        start believes the index, keeps what was acknowledged, and lists what one without an index would list."""
        self.patch(numbers, "RANGE", 10)
        self.patch(saved, "MIN_LOG_BYTES", 1500)
        for seed in range(25):
            self.disk, chance, expected = SimulatedDisk(), Random(seed), dict[int, bool]()
            self.store = self.start()
            self.put(99)
            self.run_now(self.store.saved.save())
            for _ in range(3):
                self.work_until_cut(chance, expected)
                self.disk.crash(chance) if chance.random() < 0.7 else self.disk.end_process()
                self.disk.crash_at(None)
                self.assertEqual([path for path in self.touched() if len(path) == len(self.layout.chunks) + 4], [])
                for file_id, is_there in expected.items():
                    self.assertEqual(self.holds(file_id, LENGTHS[file_id % 3]), is_there, (seed, file_id))
            self.restart()
            believed = self.listed()
            self.disk.unlink(self.layout.index)
            self.restart()
            self.assertEqual(believed, self.listed(), seed)
        self.flushLoggedErrors()

    def work_until_cut(self, chance: Random, expected: dict[int, bool]) -> None:
        """``expected`` says of each file whether it must be there; it lacks those that are being changed."""
        self.disk.end_process()
        store = self.start(threads := ShuffledThreads())
        store.quarantine.time_ms = lambda: chance.getrandbits(40)  # the fake entropy repeats in each process
        busy: set[int] = set()
        threads.held = True
        self.disk.crash_at(chance.randrange(50, 700))

        async def work(file_id: int) -> None:
            """File 0 stands for a save, file -1 for a compaction."""
            busy.add(file_id)
            expected.pop(file_id, None)
            listed = store.index.get(ref(max(0, file_id)))
            if file_id <= 0:
                await (Compactor(fake_runtime(), store).round() if file_id else store.saved.save())
            elif listed is None:
                await put(store, ref(file_id), bytes_of(file_id, LENGTHS[file_id % 3]))
            elif chance.random() < 0.7:
                await store.delete(listed.ref, ENDED)
            else:
                await store.trim(listed.ref, listed.number, "surplus")
            if file_id > 0:
                expected[file_id] = listed is None
            busy.remove(file_id)

        running = []
        while not threads.is_dead:
            if len(busy) < 4 and (file_id := chance.choice((-1, 0, 0, *range(1, 13)))) not in busy:
                running.append(Deferred.fromCoroutine(work(file_id)))
            elif threads.waiting:
                threads.waiting.pop(chance.randrange(len(threads.waiting)))()
        for each in running:
            if each.called:
                self.successResultOf(each)
