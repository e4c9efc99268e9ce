"""A test case in which a simulated cluster is backed up to a repository in memory."""

from functools import partial
from random import Random

from twisted.internet.defer import CancelledError, Deferred

from dfs.client.backup import calls
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import MirrorOptions, Setup
from dfs.client.backup.repository import copying, draft, round, runner
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.manifest import load_manifest
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.store import create_repository, open_repository
from dfs.client.backup.repository.test.helpers import MemoryBackend
from dfs.client.backup.repository.trees import TreeReader
from dfs.client.backup.stored import run_mirror
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.sync.observer import SyncObserver
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.concurrency import gather

PIECE = 1 << 16
"""Stands in for the length of a piece."""


class Observer(SyncObserver):
    def __init__(self):
        self.failures = []
        self.warnings = []
        self.rounds = []

    def failed(self, name, error):
        self.failures.append(name)

    def warn(self, message, hint=""):
        self.warnings.append(message)

    def round_ended(self, result):
        self.rounds.append(result)


class RunnerCase(UsbCase):
    """The cluster has a/kept, a/old and a/gone, and no trash.  Its mirror "m" writes to ``backend``."""

    KEEP_DELETED = 0.0

    def setUp(self):
        super().setUp()
        self.random = Random(1)
        self.runtime = self.host.runtime
        self.observer = Observer()
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.patch(copying, "PIECE_LENGTH", PIECE)
        self.patch(draft, "PIECE_LENGTH", PIECE)
        self.patch(round, "LONG_FILE", 4 * PIECE)
        self.do(self.fs.mirrors.remove("m"))
        self.password = self.do(self.fs.mirrors.set_up("m", Target("/mnt/usb/backup"))).key

        self.key = master_key(BackupKey.parse(self.password).mirror_key)
        self.backend = MemoryBackend()
        key_file = self.do(self.fs.mirrors.open_target("m")).target.key_file
        self.do(create_repository(self.backend, self.key, key_file, self.runtime))
        self.patch(runner, "backend_of", lambda location: self.backend)

    def running(self, name="m", **options):
        connect = partial(self.client, self.cluster.login)
        setup = Setup(self.runtime, connect, connect, self.observer, drives=self.socket)
        return run_mirror(setup, MirrorOptions(name, "", **options))

    def round(self, **options):
        """Run `dfs mirror run --once`, and return its result."""
        return self.world.run_until(Deferred.fromCoroutine(self.running(once=True, **options)), 3600)

    def serve(self, **options):
        """Keep the mirror running, as `dfs serve` does."""
        work = Deferred.fromCoroutine(self.running(**options))
        work.addErrback(lambda failure: failure.trap(CancelledError))
        self.addCleanup(self.world.run_until, work, 60)
        self.addCleanup(work.cancel)

    def until(self, condition, seconds=600):
        self.assertTrue(self.world.clock.run_until_true(condition, self.world.clock.now + seconds))

    def status(self):
        return self.do(self.fs.mirrors.list())[0]

    def put_many(self, names, size=100):
        """Store files with random bytes."""
        uploads = [self.fs.upload(self.random.randbytes(size), name, replace=True, replication=1) for name in names]
        self.do(gather(self.runtime.reactor, uploads))

    def delete_many(self, names):
        self.do(gather(self.runtime.reactor, map(self.fs.delete, names)))

    def files(self):
        """The bytes of each file of the cluster."""

        async def read():
            return {info.name: await self.fs.read(info.name) async for info in self.fs.list()}

        return self.do(read())

    def with_repository(self, work):
        async def run():
            async with open_repository(MemoryBackend(self.backend.files), self.key, self.runtime) as repository:
                return await work(repository)

        return self.do(run())

    def snapshots(self):
        return self.with_repository(lambda repository: repository.snapshots())

    def _tree(self, number):
        return [each.tree for each in self.snapshots() if number in (None, each.number)][-1]

    def manifest(self, number=None):
        tree = self._tree(number)
        return self.with_repository(lambda repository: load_manifest(repository, self.runtime.threads, tree))

    def nodes(self, number=None):
        """The BackedUpFiles of a snapshot, by default of the newest."""
        tree = self._tree(number)

        async def walk(repository):
            return {key: file async for key, file in TreeReader(repository, self.runtime.threads, tree).walk()}

        return self.with_repository(walk)

    def saved(self, number=None):
        """The bytes of each file of a snapshot, by default of the newest."""
        nodes = self.nodes(number)

        async def read(repository):
            return {
                key: file.inline + b"".join([each async for each in repository.read_many(BlobType.DATA, file.content)])
                for key, file in nodes.items()
            }

        return self.with_repository(read)

    def assert_saved(self):
        """The newest snapshot is whole, and has exactly the cluster's files."""
        self.assertFalse(self.snapshots()[-1].is_partial)
        self.assertEqual(self.saved(), self.files())
