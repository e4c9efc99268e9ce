"""A backend in memory, a test case with a repository in it, and the real restic as its judge."""

import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.client.backup.repository.backend import Listed
from dfs.client.backup.repository.crypto import MasterKey, make_key_file
from dfs.client.backup.repository.store import create_repository, open_repository
from dfs.client.errors import FileNotFound, Unavailable
from dfs.client.sync.bucket import Full
from dfs.simulation.world.host import World

KEY = MasterKey(bytes(range(64)))
PASSWORD = "secret"
RESTIC = os.environ.get("DFS_TEST_RESTIC") or shutil.which("restic")


class MemoryBackend:
    """
    :ivar requests: counts the calls by their names.
    :ivar changes_left: after so many puts and deletes, every call raises Unavailable, as if the caller were killed.
    :ivar capacity, reserve: in bytes.
    :ivar on_change: is called after each put and delete.
    """

    title = "memory"

    def __init__(self, files=()):
        self.files = dict(files)
        self.requests = Counter()
        self.sent = self.fetched = 0
        self.changes_left = self.capacity = None
        self.reserve = 0
        self.on_change = lambda: None

    def _count(self, name):
        if self.changes_left is not None:
            self.changes_left -= name in ("put", "delete")
            if self.changes_left < 0:
                raise Unavailable("the line is cut")
        self.requests[name] += 1

    @property
    def size(self):
        return sum(map(len, self.files.values()))

    def paths(self, folder):
        return sorted(path for path in self.files if path.startswith(f"{folder}/"))

    def damage(self, path, offset=20):
        content = bytearray(self.files[path])
        content[offset] ^= 1
        self.files[path] = bytes(content)

    async def put(self, path, content, uses_reserve=False):
        self._count("put")
        if self.capacity is not None and self.size + len(content) > self.capacity - self.reserve * (not uses_reserve):
            raise Full("memory is full")
        self.files[path] = content
        self.sent += len(content)
        self.on_change()

    async def get(self, path, offset=0, length=None):
        self._count("get")
        if path not in self.files:
            raise FileNotFound(f"there is no {path}")
        content = self.files[path][offset : None if length is None else offset + length]
        self.fetched += len(content)
        return content

    async def list(self, folder):
        self._count("list")
        for path in reversed(self.paths(folder)):
            if path in self.files:
                yield Listed(path, len(self.files[path]), 0)

    async def delete(self, path):
        self._count("delete")
        self.files.pop(path, None)
        self.on_change()

    async def free_bytes(self):
        return None if self.capacity is None else max(0, self.capacity - self.reserve - self.size)


def restic(folder, *arguments, password=PASSWORD, status=0):
    """Run the real restic on a repository, and return its output."""
    if not RESTIC:
        raise SkipTest("restic is not installed")
    command = [RESTIC, "--no-cache", "--repo", str(folder), *arguments]
    environment = {"RESTIC_PASSWORD": password, "PATH": os.defpath}
    done = subprocess.run(command, env=environment, capture_output=True, timeout=120, check=False)
    assert done.returncode == status, (command, done.stdout, done.stderr)
    return done.stdout


def write_out(files, folder):
    """Make a folder that has exactly these files of a MemoryBackend."""
    shutil.rmtree(folder, ignore_errors=True)
    for path, content in files.items():
        Path(folder, path).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, path).write_bytes(content)
    Path(folder, "locks").mkdir(exist_ok=True)
    return folder


def read_in(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


class MachineCase(SynchronousTestCase):
    """One simulated machine, ``host``."""

    def setUp(self):
        self.world = World(1)
        self.host = self.world.host("owner")

    def do(self, work):
        """Run a coroutine to its end, and return its result or raise its error."""
        results = []
        Deferred.fromCoroutine(work).addBoth(results.append)
        self.assertTrue(self.world.clock.run_until_true(lambda: results, 3600))
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]


class RepositoryCase(MachineCase):
    """An empty repository in ``backend``, which is open as ``repository`` on a simulated machine."""

    def setUp(self):
        super().setUp()
        self.runtime = self.host.runtime
        self.backend = MemoryBackend()
        key_file = make_key_file(KEY, PASSWORD, self.runtime.entropy)
        self.do(create_repository(self.backend, KEY, key_file, self.runtime))
        self.repository = self.open()

    def open(self, backend=None):
        """Open the repository once more, as another process would."""
        opening = open_repository(backend or self.backend, KEY, self.runtime)
        repository = self.do(opening.__aenter__())
        self.addCleanup(lambda: self.do(opening.__aexit__(None, None, None)))
        return repository

    def restic(self, *arguments, status=0):
        """Run restic on a copy of the repository, and return its output.  ``self.folder`` has that copy."""
        self.folder = write_out(self.backend.files, os.path.abspath(self.mktemp()))
        return restic(self.folder, *arguments, status=status)
