"""The contract of Backend, for each of its providers, and what only a disk or a bucket has to bear."""

import errno
import os
from itertools import count
from random import Random
from types import SimpleNamespace

from attrs import evolve
from botocore.session import Session
from twisted.internet.defer import Deferred, execute

from dfs.client.backup.disk import names, volume
from dfs.client.backup.disk.drives import RealDrives
from dfs.client.backup.disk.service import LINGER, InUse
from dfs.client.backup.disk.volume import DiskAway, Mark
from dfs.client.backup.options import Setup
from dfs.client.backup.repository import on_disk
from dfs.client.backup.repository.keys import key_file_for
from dfs.client.backup.repository.on_service import BucketBackend
from dfs.client.backup.repository.opening import backend_of, create_at, find_repository
from dfs.client.backup.repository.test.helpers import MachineCase, MemoryBackend, restic
from dfs.client.backup.target.locations import open_location
from dfs.client.backup.target.state import STATE, IsRepository, State
from dfs.client.errors import ChunkUnreadable, DFSError, FileNotFound
from dfs.client.sync import boto_service, sides
from dfs.client.sync.bucket import WRITE_GAP, BadAnswer, Full
from dfs.client.sync.options import ServiceKeys, TransferOptions
from dfs.client.sync.route import RateLimit
from dfs.client.sync.test.line import Line
from dfs.client.sync.test.services import ALL_LIMITS, AMAZON, StandIn
from dfs.client.sync.test.test_services import LOADER
from dfs.protocol.security.backup_keys import BackupKey
from dfs.simulation.mirror.usb import UsbSocket
from dfs.test.marks import slow

PACK = f"data/ab/{'ab' * 32}"
OTHER_PACK = f"data/cd/{'cd' * 32}"
KEY = BackupKey(bytes(range(32)), is_for_encryption=True)
USB = "/mnt/usb"


class BackendCase(MachineCase):
    def setUp(self):
        super().setUp()
        self.setup = Setup(self.host.runtime, None, None)
        self.backend = self.make()

    def locate(self, address):
        opening = open_location(self.setup, address)
        location = self.do(opening.__aenter__())
        self.addCleanup(lambda: self.do(opening.__aexit__(None, None, None)))
        return location

    def sizes(self, folder):
        async def sizes():
            return {each.path: each.size async for each in self.backend.list(folder)}

        return self.do(sizes())


class Contract:
    def test_ranges(self):
        """A file is read whole or in part.  A range is cut at the end of the file."""
        self.do(self.backend.put(PACK, b"0123456789"))
        cases = {(): b"0123456789", (3,): b"3456789", (3, 2): b"34", (8, 5): b"89", (10, 1): b"", (3, 0): b""}
        self.assertEqual({each: self.do(self.backend.get(PACK, *each)) for each in cases}, cases)

    def test_missing(self):
        """A missing file cannot be read, and can be deleted.  A missing folder has no files."""
        self.assertRaises(FileNotFound, self.do, self.backend.get(PACK))
        self.do(self.backend.delete(PACK))
        self.assertEqual(self.sizes("data"), {})

    def test_list_and_delete(self):
        """A listing has all files below its folder and no others, until they are deleted."""
        for path in (PACK, OTHER_PACK, "database/x", "config"):
            self.do(self.backend.put(path, b"123"))
        self.assertEqual(self.sizes("data"), {PACK: 3, OTHER_PACK: 3})
        self.do(self.backend.delete(PACK))
        self.assertEqual(self.sizes("data"), {OTHER_PACK: 3})
        self.assertRaises(FileNotFound, self.do, self.backend.get(PACK))

    def test_put_again(self):
        """A second put replaces the file, so a damaged one can be mended."""
        self.do(self.backend.put("config", b"damaged"))
        self.do(self.backend.put("config", b"sound"))
        self.assertEqual(self.do(self.backend.get("config")), b"sound")


class TargetContract(Contract):
    """For the providers that ``self.address`` leads to."""

    def create(self):
        self.do(create_at(self.locate(self.address), KEY.mirror_key, key_file_for(KEY, self.host.runtime.entropy)))
        self.world.run(WRITE_GAP)  # B2 may reorder the writes of two processes within that time

    def find(self, path=""):
        found = self.do(find_repository(self.locate(self.address + path)))
        return found and (found.location.title, found.path, found.key_id)

    def test_found(self):
        """An address that leads into a repository finds its top, also if the label is damaged."""
        self.assertIsNone(self.find())
        self.create()
        self.assertEqual(self.find(), (f"{self.address}/", "", KEY.mirror_key.id))
        self.assertEqual(self.find("/photos/2026"), (f"{self.address}/", "photos/2026/", KEY.mirror_key.id))
        self.do(self.backend.put(STATE, b"\0\0"))
        self.assertEqual(self.find("/photos"), (f"{self.address}/", "photos/", ""))

    def test_mirrored_repository(self):
        """A mirror's copy of a bucket that holds a repository is still a mirror."""
        self.create()
        for settings in ({}, {"long": "x" * 5000}):
            self.do(self.backend.put(STATE, State("cluster", "a/", "m", 1, 1, settings=settings).encode()))
            self.assertIsNone(self.find())

    def test_no_mirror(self):
        """A mirror that looks for its state is told that a repository lies there."""
        self.create()
        self.assertRaises(IsRepository, self.do, self.locate(self.address).load())

    def test_limit(self):
        """Even the first file waits for the rate limit."""
        self.setup = evolve(self.setup, limit=RateLimit(self.host.runtime.reactor, 1 << 16))
        began = self.host.runtime.reactor.seconds()
        self.do(backend_of(self.locate(self.address)).put(PACK, bytes(5 << 16)))
        self.assertGreaterEqual(self.host.runtime.reactor.seconds() - began, 4)


class MemoryTests(Contract, BackendCase):
    def make(self):
        return MemoryBackend()


class RealDiskTests(Contract, BackendCase):
    def make(self):
        self.address = os.path.abspath(self.mktemp())
        volume.prepare(RealDrives(), self.address, Mark("disk"))
        return backend_of(self.locate(self.address))

    @slow
    def test_restic(self):
        """The backup key's line is the password of a new repository."""
        self.do(create_at(self.locate(self.address), KEY.mirror_key, key_file_for(KEY, self.host.runtime.entropy)))
        self.assertIn(b"no errors were found", restic(self.address, "check", password=KEY.line()))


class UsbTests(TargetContract, BackendCase):
    address = USB

    def make(self):
        self.socket = UsbSocket(Random(1), self.host.wall_time)
        self.disk = self.socket.new_disk()
        self.socket.plug_in(self.disk)
        volume.prepare(self.socket, USB, Mark("disk"))
        self.setup = evolve(self.setup, drives=self.socket)
        return backend_of(self.locate(USB))

    def test_pulled(self):
        """Wherever the disk is pulled, a file is whole or missing, and it is there if its put has returned.  The next
        put removes what is left of the torn one.
        """
        for step in count(1):
            self.backend = self.make()
            self.socket.pull_at(step)
            try:
                self.do(self.backend.put(PACK, b"x" * 9000))
            except DFSError:
                allowed = [{}, {PACK: 9000}]
            else:
                allowed = [{PACK: 9000}]
            self.disk.crash_at(None)
            self.socket.plug_in(self.disk)
            self.backend = backend_of(self.locate(USB))
            found = self.sizes("data")
            self.assertIn(found, allowed, step)
            self.do(self.backend.put("config", b"other"))
            self.assertEqual([self.do(self.backend.get(each)) for each in found], [b"x" * 9000] * len(found))
            self.assertNotIn(on_disk.INCOMING, self.disk.list_folder(USB))
            if {} not in allowed:
                break

    def test_away(self):
        """Neither the empty mount point nor another disk passes for a repository without files, or is written to."""
        self.do(self.backend.put(PACK, b"1"))
        self.socket.pull()
        for _ in ("mount point", "other disk"):
            self.assertRaises(DiskAway, self.sizes, "data")
            self.assertRaises(DiskAway, self.do, self.backend.get(PACK))
            self.assertRaises(DiskAway, self.do, self.backend.put(PACK, b"1"))
            self.socket.plug_in(self.socket.new_disk())
            volume.prepare(self.socket, USB, Mark("other"))
        self.assertTrue(self.socket.is_mount_point_empty)

    def test_lock(self):
        """A writer keeps others out until its calls end.  Then the disk is let go, and has nothing but plain files."""
        self.do(self.backend.put("config", b"1"))
        self.assertEqual(self.do(backend_of(self.locate(USB)).get("config")), b"1")
        self.world.run(LINGER + 1)
        self.assertEqual(self.socket.holders, 0)
        self.assertEqual(self.disk.list_folder(USB), [names.MARK, names.LOCK, "config"])
        self.disk.lock(f"{USB}/{names.LOCK}")
        self.assertRaises(InUse, self.do, self.backend.put("config", b"2"))

    def test_reserve(self):
        """Only a file that may use the reserve gets the last space.  One that does not fit leaves nothing behind."""
        self.disk.capacity = 800_000
        free = self.do(self.backend.free_bytes())
        self.assertEqual(free, self.disk.free - 100_000)
        self.assertRaises(Full, self.do, self.backend.put(PACK, bytes(free + 1)))
        self.assertRaises(Full, self.do, self.backend.put(PACK, bytes(800_000), uses_reserve=True))
        self.assertNotIn(on_disk.INCOMING, self.disk.list_folder(USB))
        self.do(self.backend.put(PACK, bytes(free + 1), uses_reserve=True))

    def test_damage(self):
        """A bad sector or a damaged inode concerns only its file."""
        for path in (PACK, OTHER_PACK):
            self.do(self.backend.put(path, b"123"))
        self.disk.bad_sector(f"{USB}/{PACK}", 0)
        self.assertRaises(ChunkUnreadable, self.do, self.backend.get(PACK))
        self.disk.inject("stat", f"{USB}/{PACK}", number=errno.EUCLEAN)
        self.assertEqual(self.sizes("data"), {PACK: 0, OTHER_PACK: 3})


@slow
class BucketTests(TargetContract, BackendCase):
    address = "s3://backup/p"

    def make(self, profile=ALL_LIMITS):
        self.patch(sides, "PoolThreads", lambda reactor, size: SimpleNamespace(run=execute, stop=lambda: None))
        self.patch(boto_service, "Session", self.session)
        self.service = StandIn(evolve(profile, page=1), clock=self.host.runtime.wall_time)
        self.addCleanup(self.service.stop)
        transfer = TransferOptions(endpoint_url=self.service.url, keys=ServiceKeys("key", "secret", ""))
        self.setup = evolve(self.setup, transfer=transfer)
        return backend_of(self.locate(self.address))

    def session(self, **arguments):
        session = Session(**arguments)
        session.register_component("data_loader", LOADER)
        return session

    def test_bad_line(self):
        """Failed requests are repeated, and a download that breaks off goes on where it was."""
        content = Random(1).randbytes(1 << 20)
        self.sizes("data")
        self.service.line = Line(seed=1, failures=0.5, clock=self.service.clock)
        self.do(self.backend.put(PACK, content))
        self.service.line = line = Line(break_after=200_000, clock=self.service.clock)
        self.assertEqual(self.do(self.backend.get(PACK, 5, 900_000)), content[5:900_005])
        self.assertLess(line.received, 1_300_000)

    def test_parallel(self):
        """With --parallel 1, a second pack waits for the first, and a lock does not."""
        self.setup = evolve(self.setup, transfer=evolve(self.setup.transfer, parallel=1))
        location = self.locate(self.address)
        sent = []

        async def hang(at, send):
            sent.append(at["Key"].removeprefix("p/"))
            await Deferred()

        self.patch(location.bucket.service, "write", hang)
        backend = backend_of(location)
        for path in (PACK, OTHER_PACK, "locks/a"):
            self.assertNoResult(Deferred.fromCoroutine(backend.put(path, b"1")))
        self.assertEqual(sent, [PACK, "locks/a"])

    def test_range_ignored(self):
        """The beginning of a file is not taken for a later part."""
        self.do(self.backend.put(PACK, b"0123456789"))
        whole = {"content-length": "10"}
        self.service.tamper = lambda request, answer: evolve(answer, status=200, headers=whole, body=b"0123456789")
        self.assertEqual(self.do(self.backend.get(PACK, 0, 2)), b"01")
        self.assertRaises(BadAnswer, self.do, self.backend.get(PACK, 3, 2))

    def test_past(self):
        """A view of the past has the files that an intruder has replaced or deleted since."""
        self.backend = self.make(AMAZON)
        for path in (PACK, "config"):
            self.do(self.backend.put(path, b"sound"))
        self.world.run(2.0)
        bucket = evolve(self.locate(self.address).bucket, until_ms=int(self.service.clock() * 1000))
        self.world.run(2.0)
        self.do(self.backend.put("config", b"ruined"))
        self.do(self.backend.put(OTHER_PACK, b"new"))
        self.do(self.backend.delete(PACK))

        self.backend = BucketBackend(bucket, "then", None)
        self.assertEqual(self.sizes("data"), {PACK: 5})
        self.assertEqual([self.do(self.backend.get(each, 1)) for each in (PACK, "config")], [b"ound"] * 2)
        self.assertRaises(FileNotFound, self.do, self.backend.get(OTHER_PACK))
